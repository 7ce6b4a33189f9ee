//! The Tokio task that owns a node's overlay networks. It updates the data plane in response to commands and gossip.
//!
//! A network's desired state is always recomputed from the managers' network configuration, the gossip records and the
//! local endpoints. The data plane receives the whole desired state and applies the difference. The order of updates
//! therefore doesn't matter, and a retry repairs any failure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use overlay_network::dns::DnsServers;
use overlay_network::rules::IngressRules;
use overlay_network::{OverlayConfig, OverlayDriver, OverlayPort};
use swarm_gossip::Event;
use swarm_gossip::view::{NetworkStatus, NetworkView, network_view};
use swarm_types::{
    EndpointKind, EndpointRecord, JoiningContainer, Network, NetworkId, NetworkPeer, NodeId, SwarmAttachment,
};
use tokio::sync::{mpsc, oneshot};
use tracing::{info, warn};

use super::facts::{FactsFile, NetworkFacts};
use super::{Folders, Gateway, plan};
use crate::gossip_io::{GossipHandle, in_use};

/// The gossip port, as in Docker.
const GOSSIP_PORT: u16 = 7946;

/// The subsystem name of the keys for encrypted networks.
const ENCRYPTION: &str = "networking:ipsec";

/// The delay before a failed change is retried.
const RETRY: Duration = Duration::from_secs(1);

/// How long the data plane is left untouched after a restart. The records are incomplete until the other nodes have
/// resent theirs, and reconciling earlier would break working connections.
const RESTART_GRACE: Duration = Duration::from_secs(2);

/// The interval between full reconciliations, which restore links or rules that were removed by hand.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);

/// The maximum time that a stopping swarm task waits for the other nodes to acknowledge its removal from the load
/// balancer. Docker always waits for the full time. Here the wait ends as soon as all nodes have updated their
/// kernel state and acknowledged, which takes milliseconds unless a node is busy or dead.
const ACK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stopping swarm task keeps serving after its removal from the load balancers, for the connections that
/// were already on their way.
const DRAIN_DELAY: Duration = Duration::from_millis(500);

/// A request to the reconciler.
pub(super) enum Command {
    Facts(Option<Box<NetworkFacts>>),
    Join(Box<JoiningContainer>, oneshot::Sender<Result<(), JoinError>>),
    Serve { container: String, serving: bool, done: oneshot::Sender<()> },
    Leave { container: String, network: Option<NetworkId>, done: oneshot::Sender<()> },
    Status(NetworkId, oneshot::Sender<Option<NetworkStatus>>),
    Known(oneshot::Sender<Vec<Arc<Network>>>),
}

/// Why a container couldn't join its networks.
#[derive(Debug, thiserror::Error)]
pub(super) enum JoinError {
    #[error("the node is shutting down")]
    ShuttingDown,
    #[error("this node is not part of a swarm")]
    NoSwarm,
    #[error("network {name}: {source}")]
    Network { name: String, source: NetworkError },
}

/// Why a change to one network failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum NetworkError {
    #[error("this node has not received the network from the managers")]
    Unknown,
    #[error("overlay networks are unavailable on this machine; run `swarmlab doctor`")]
    NoDriver,
    #[error("the container was not assigned an IPv4 address")]
    NoAddress,
    #[error(transparent)]
    Plan(#[from] plan::Unusable),
    #[error(transparent)]
    Driver(#[from] overlay_network::NetError),
    /// A message from the [`Gateway`].
    #[error("{0}")]
    Gateway(String),
}

/// Reconciles the data plane with the desired state of the node's networks.
pub(super) struct NetworkReconciler {
    folders: Folders,
    file: FactsFile,
    gateway: Arc<dyn Gateway>,
    dns: DnsServers,
    facts: Option<Box<NetworkFacts>>,
    driver: Option<OverlayDriver>,
    gossip: Option<GossipHandle>,
    events: Option<mpsc::UnboundedReceiver<Event>>,
    /// How many of `events` have been handled.
    handled_events: u64,
    records: Records,
    peers: BTreeMap<NodeId, NetworkPeer>,
    local: BTreeMap<String, JoiningContainer>,
    /// The networks that need to be reconciled.
    dirty: BTreeSet<NetworkId>,
    /// The networks that have a namespace on this node.
    present: BTreeSet<NetworkId>,
    /// The networks whose kernel state has been read and repaired since the last audit, failure or change of
    /// configuration. Gossip about them only needs its difference applied.
    verified: BTreeSet<NetworkId>,
    /// The ingress rules that were last applied through [`Gateway`]. `None` if they may no longer be in place.
    ingress_rules: Option<Option<IngressRules>>,
    /// Replies to send once the data plane is up to date.
    waiting: Vec<oneshot::Sender<Result<(), JoinError>>>,
    retry: bool,
    /// The time before which the data plane must not be reconciled.
    hold_until: Option<tokio::time::Instant>,
    /// Whether to check for leftover namespaces.
    sweep: bool,
}

impl NetworkReconciler {
    pub fn new(folders: Folders, gateway: Arc<dyn Gateway>, dns: DnsServers) -> Self {
        Self {
            file: FactsFile::in_dir(&folders.state_dir),
            folders,
            gateway,
            dns,
            facts: None,
            driver: None,
            gossip: None,
            events: None,
            handled_events: 0,
            records: BTreeMap::new(),
            peers: BTreeMap::new(),
            local: BTreeMap::new(),
            dirty: BTreeSet::new(),
            present: BTreeSet::new(),
            verified: BTreeSet::new(),
            // No rules are in place. A plain `None` would mean that their state is unknown.
            ingress_rules: Some(None),
            waiting: Vec::new(),
            retry: false,
            hold_until: None,
            sweep: false,
        }
    }

    pub async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        if let Some(facts) = self.file.read() {
            self.apply_facts(Box::new(facts)).await;
            // After a reboot, there are no working connections to protect.
            if self.driver.as_ref().is_some_and(OverlayDriver::has_networks) {
                self.hold_until = Some(tokio::time::Instant::now() + RESTART_GRACE);
            }
            self.reconcile().await;
        }

        let mut audit = tokio::time::interval_at(tokio::time::Instant::now() + AUDIT_INTERVAL, AUDIT_INTERVAL);
        audit.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                command = inbox.recv() => match command {
                    Some(command) => self.command(command).await,
                    None => return,
                },
                Some(event) = next(&mut self.events) => self.handle_gossip(event),
                () = tokio::time::sleep(RETRY), if self.retry => {}
                _ = audit.tick() => self.audit(),
            }

            // Drain all pending commands and events first, so that a burst needs only one pass over the data plane.
            loop {
                if let Ok(command) = inbox.try_recv() {
                    self.command(command).await;
                } else if let Some(event) = self.events.as_mut().and_then(|events| events.try_recv().ok()) {
                    self.handle_gossip(event);
                } else {
                    break;
                }
            }
            self.reconcile().await;
        }
    }

    /// Schedules a reconciliation of the whole data plane, including the ingress rules.
    fn audit(&mut self) {
        self.verified.clear();
        self.dirty.extend(self.present.iter().copied());
        if matches!(self.ingress_rules, Some(Some(_))) {
            self.ingress_rules = None;
        }
        self.sweep = true;
    }

    /// Removes the namespaces of networks that this node no longer participates in.
    ///
    /// A daemon that crashes before it removes a deleted network leaves such a namespace behind. The cleanup doesn't
    /// run until the first full reconciliation (`audit`), by which time the running containers have been recovered.
    async fn sweep(&mut self) -> Result<(), overlay_network::NetError> {
        let Some(facts) = &self.facts else { return Ok(()) };
        let known = facts.networks.iter().map(|network| network.id);
        let keep =
            known.chain(self.used_networks()).chain(self.present.iter().copied()).map(|id| id.to_string()).collect();
        let Some(driver) = &mut self.driver else { return Ok(()) };
        driver.retain(&keep).await
    }

    /// Returns the networks that local containers are attached to.
    fn used_networks(&self) -> impl Iterator<Item = NetworkId> {
        self.local.values().flat_map(|joining| &joining.attachments).map(|(attachment, _)| attachment.network)
    }

    async fn command(&mut self, command: Command) {
        match command {
            Command::Facts(Some(facts)) => self.update_facts(facts).await,
            Command::Facts(None) => self.tear_down().await,
            Command::Join(joining, reply) => match self.join(*joining).await {
                // Reply after reconciling, so that the container starts with a working network.
                Ok(()) => self.waiting.push(reply),
                Err(error) => drop(reply.send(Err(error))),
            },
            Command::Serve { container, serving, done } => self.serve(&container, serving, done),
            Command::Leave { container, network, done } => {
                self.leave(&container, network).await;
                let _ = done.send(());
            }

            Command::Status(network, reply) => drop(reply.send(self.status(network))),
            Command::Known(reply) => {
                let known = self.facts.as_ref().map(|facts| facts.networks.clone());
                let _ = reply.send(known.unwrap_or_default());
            }
        }
    }

    async fn update_facts(&mut self, facts: Box<NetworkFacts>) {
        if self.facts.as_ref() == Some(&facts) {
            return;
        }
        match &self.facts {
            Some(before) if before.has_different_identity(&facts) => self.tear_down().await,
            Some(before) if before.has_different_addresses(&facts) => self.change_addresses(&facts).await,
            _ => {}
        }
        if let Err(error) = self.file.write(&facts) {
            warn!("{error}");
        }
        self.apply_facts(facts).await;
    }

    /// Moves the node to new addresses. Its containers stay attached, and are announced again when gossip restarts.
    async fn change_addresses(&mut self, facts: &NetworkFacts) {
        info!("this node now advertises {}, and receives overlay traffic at {}", facts.address, facts.data_path);
        self.stop_gossip().await;
        self.records.retain(|owner, _| *owner == facts.node);
        if let Some(driver) = &mut self.driver
            && let Err(error) = driver.set_data_path(facts.data_path)
        {
            warn!("failed to move the overlay networks to the new address: {error}");
        }
    }

    /// Applies the initial or an updated network configuration from the managers.
    async fn apply_facts(&mut self, facts: Box<NetworkFacts>) {
        if self.driver.is_none() {
            let config = OverlayConfig {
                data_path: facts.data_path,
                port: facts.data_path_port,
                netns_dir: self.folders.netns_dir.clone(),
                users: self.folders.users.clone(),
            };
            match OverlayDriver::open(config).await {
                Ok(driver) => self.driver = Some(driver),
                Err(error) => warn!("overlay networks are unavailable on this node: {error}"),
            }
        }
        if let Some(driver) = &mut self.driver {
            driver.set_secrets(in_use(&facts.keys, ENCRYPTION));
        }

        match &self.gossip {
            Some(gossip) => {
                gossip.keys(facts.keys.clone());
                gossip.seeds(seeds(&facts));
            }
            None => self.start_gossip(&facts).await,
        }

        // Reconcile the networks of both the old and the new configuration.
        let before = self.facts.take();
        self.verified.clear();
        self.dirty.extend(before.iter().flat_map(|before| &before.networks).map(|network| network.id));
        self.dirty.extend(facts.networks.iter().map(|network| network.id));
        self.announce_load_balancers(before.as_deref(), &facts);
        self.facts = Some(facts);
    }

    /// Announces this node's new or changed load balancer addresses, and withdraws those that it no longer has.
    fn announce_load_balancers(&mut self, before: Option<&NetworkFacts>, facts: &NetworkFacts) {
        for (id, attachment) in &facts.attachments {
            let known = before.and_then(|before| before.attachments.get(id));
            if known != Some(attachment) {
                let record = EndpointRecord {
                    network: *id,
                    id: balancer_id(facts.node),
                    kind: EndpointKind::LoadBalancer,
                    name: String::new(),
                    addresses: attachment.addresses.iter().map(|cidr| cidr.address).collect(),
                    aliases: Vec::new(),
                    service: None,
                    serving: false,
                };
                publish(&self.gossip, &mut self.records, facts.node, record);
            }
        }

        let old_networks = before.iter().flat_map(|before| before.attachments.keys());
        for id in old_networks.filter(|id| !facts.attachments.contains_key(id)) {
            withdraw(&self.gossip, &mut self.records, facts.node, *id, &balancer_id(facts.node));
        }
    }

    async fn start_gossip(&mut self, facts: &NetworkFacts) {
        let me = NetworkPeer {
            id: facts.node,
            name: facts.name.clone(),
            addr: SocketAddr::new(facts.address, GOSSIP_PORT),
            data_path: facts.data_path,
        };
        self.peers.insert(facts.node, me.clone());

        let wildcard = match facts.address {
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        match GossipHandle::start(me, wildcard, GOSSIP_PORT, facts.keys.clone()).await {
            Ok((gossip, events)) => {
                gossip.seeds(seeds(facts));
                for record in self.records.values().flat_map(BTreeMap::values) {
                    gossip.publish(record.clone());
                }
                self.handled_events = 0;
                gossip.applied(0);
                self.gossip = Some(gossip);
                self.events = Some(events);
            }
            Err(error) => {
                warn!("failed to listen on gossip port {GOSSIP_PORT}: {error}; retrying");
                self.retry = true;
            }
        }
    }

    async fn stop_gossip(&mut self) {
        if let Some(gossip) = self.gossip.take() {
            gossip.leave().await;
        }
        self.events = None;
        self.peers.clear();
    }

    /// Tears down all networks after the node has left the swarm.
    async fn tear_down(&mut self) {
        for (container, _) in std::mem::take(&mut self.local) {
            self.dns.stop(&container);
        }
        for network in std::mem::take(&mut self.present) {
            self.dns.update(|names| names.remove_network(&network.to_string()));
        }

        self.stop_gossip().await;
        self.records.clear();
        self.dirty.clear();
        self.verified.clear();
        self.facts = None;

        self.apply_ingress_rules(None).await;
        self.gateway.release_ingress();
        if let Some(mut driver) = self.driver.take()
            && let Err(error) = driver.retain(&BTreeSet::new()).await
        {
            warn!("failed to remove the overlay networks: {error}");
        }

        if let Err(error) = self.file.remove() {
            warn!("{error}");
        }
    }

    fn handle_gossip(&mut self, event: Event) {
        self.handled_events += 1;
        match event {
            Event::Up(peer) => {
                info!("node {} ({}) joined the gossip cluster", peer.name, peer.id);
                if let Some(records) = self.records.get(&peer.id) {
                    self.dirty.extend(records.keys().map(|(network, _)| *network));
                }
                self.peers.insert(peer.id, peer);
            }

            Event::Down(node) => {
                if let Some(peer) = self.peers.remove(&node) {
                    info!("node {} ({node}) left the gossip cluster", peer.name);
                }
                if let Some(records) = self.records.remove(&node) {
                    self.dirty.extend(records.keys().map(|(network, _)| *network));
                }
            }

            Event::Changed { owner, record } => {
                self.dirty.insert(record.network);
                self.records.entry(owner).or_default().insert((record.network, record.id.clone()), record);
            }

            Event::Removed { owner, network, id } => {
                self.dirty.insert(network);
                if let Some(records) = self.records.get_mut(&owner) {
                    records.remove(&(network, id));
                }
            }
        }
    }

    /// Attaches a container to its networks, and stops at the first failure.
    async fn join(&mut self, mut joining: JoiningContainer) -> Result<(), JoinError> {
        // Collect the networks that the container is attached to, starting with those from earlier joins.
        let earlier_attachments = self.local.get(&joining.container).into_iter().flat_map(|known| &known.attachments);
        let mut attached: BTreeSet<NetworkId> = earlier_attachments.map(|(attachment, _)| attachment.network).collect();

        let mut result = Ok(());
        for (attachment, interface) in &joining.attachments {
            result = self.attach(&joining, attachment, interface).await;
            if result.is_err() {
                self.verified.remove(&attachment.network);
                break;
            }
            attached.insert(attachment.network);
        }

        // Record the attachments that succeeded even if others failed, because `leave` only undoes what is recorded
        // here.
        joining.attachments.retain(|(attachment, _)| attached.contains(&attachment.network));
        if result.is_ok() || !joining.attachments.is_empty() {
            self.local.insert(joining.container.clone(), joining);
        }
        result
    }

    /// Attaches a container to one network and announces the endpoint to the other nodes.
    async fn attach(
        &mut self,
        joining: &JoiningContainer,
        attachment: &SwarmAttachment,
        interface: &str,
    ) -> Result<(), JoinError> {
        let Some(facts) = &self.facts else { return Err(JoinError::NoSwarm) };
        let node = facts.node;
        let id = attachment.network;
        let failed = |source| JoinError::Network { name: attachment.name.clone(), source };
        self.ensure(id).await.map_err(failed)?;

        let hosts: Vec<_> = attachment.addresses.iter().map(|cidr| cidr.address).collect();
        let mac = plan::mac(&hosts).ok_or_else(|| failed(NetworkError::NoAddress))?;
        let port = OverlayPort {
            endpoint: joining.container.clone(),
            pid: joining.pid,
            interface: interface.to_owned(),
            addresses: attachment.addresses.clone(),
            mac,
        };
        let Some(driver) = &mut self.driver else { return Err(failed(NetworkError::NoDriver)) };
        driver.attach(&id.to_string(), &port).await.map_err(|error| failed(error.into()))?;

        self.dirty.insert(id);
        let record = record(joining, attachment, hosts);
        publish(&self.gossip, &mut self.records, node, record);
        Ok(())
    }

    /// Announces whether a container takes its service's traffic. Dropping `done` also tells the caller to continue.
    fn serve(&mut self, container: &str, serving: bool, done: oneshot::Sender<()>) {
        let Some(facts) = &self.facts else { return };
        let Some(joining) = self.local.get_mut(container) else { return };
        joining.serving = serving;

        let mut published = Vec::new();
        for (attachment, _) in joining.attachments.iter().filter(|(attachment, _)| attachment.service.is_some()) {
            let hosts = attachment.addresses.iter().map(|cidr| cidr.address).collect();
            let record = record(joining, attachment, hosts);
            published.push((record.network, record.id.clone()));
            self.dirty.insert(record.network);
            publish(&self.gossip, &mut self.records, facts.node, record);
        }

        // Only a stopping task has to wait until the other nodes have acknowledged the change. A starting task doesn't,
        // because each node simply begins routing to the task once it learns about it.
        if !serving
            && !published.is_empty()
            && let Some(gossip) = self.gossip.clone()
        {
            let (reconciled, is_reconciled) = oneshot::channel();
            self.waiting.push(reconciled);
            tokio::spawn(async move {
                for (network, id) in published {
                    gossip.settled(network, id, ACK_TIMEOUT).await;
                }
                let _ = is_reconciled.await;
                tokio::time::sleep(DRAIN_DELAY).await;
                let _ = done.send(());
            });
        }
    }

    /// Detaches a container from `network`, or from all of its networks if that is `None`.
    async fn leave(&mut self, container: &str, network: Option<NetworkId>) {
        let Some(local) = self.local.get_mut(container) else { return };
        let leaves = |attachment: &SwarmAttachment| network.is_none_or(|id| attachment.network == id);
        let detached: Vec<_> = local.attachments.extract_if(.., |(attachment, _)| leaves(attachment)).collect();
        if local.attachments.is_empty() {
            self.local.remove(container);
        }

        for (attachment, _) in detached {
            let id = attachment.network;
            if let Some(driver) = &mut self.driver
                && let Err(error) = driver.detach(&id.to_string(), container).await
            {
                warn!(%container, network = %attachment.name, "failed to detach the container from the network: {error}");
                self.verified.remove(&id);
            }
            if let Some(facts) = &self.facts {
                withdraw(&self.gossip, &mut self.records, facts.node, id, container);
            }
            self.dirty.insert(id);
        }
    }

    /// Reconciles all networks that are marked as `dirty`.
    async fn reconcile(&mut self) {
        self.retry = false;

        // Start gossip if an earlier attempt failed.
        if self.gossip.is_none()
            && let Some(facts) = self.facts.clone()
        {
            self.retry = true;
            self.start_gossip(&facts).await;
        }

        // Skip reconciling for a grace period after a restart.
        let on_hold = self.hold_until.is_some_and(|until| tokio::time::Instant::now() < until);
        if on_hold {
            self.retry = true;
        } else {
            self.update_data_plane().await;
        }

        if let Some(gossip) = &self.gossip {
            gossip.applied(self.handled_events);
        }
        for reply in self.waiting.drain(..) {
            let _ = reply.send(Ok(()));
        }
    }

    async fn update_data_plane(&mut self) {
        for id in std::mem::take(&mut self.dirty) {
            if let Err(error) = self.reconcile_network(id).await {
                warn!(network = %id, "failed to update the network's data plane: {error}; retrying");
                self.dirty.insert(id);
                self.retry = true;
            }
        }

        if std::mem::take(&mut self.sweep)
            && let Err(error) = self.sweep().await
        {
            warn!("failed to remove leftover network namespaces: {error}");
        }
    }

    /// Reconciles one network's namespace, peers, services and DNS names, or removes the network.
    async fn reconcile_network(&mut self, id: NetworkId) -> Result<(), NetworkError> {
        // A verified network's kernel state has already been checked and repaired, so its setup can be skipped. The
        // network loses that status unless this pass reaches the end.
        let was_verified = self.verified.remove(&id);
        let Some(network) = self.network(id).filter(|network| plan::is_overlay(network)) else {
            return self.remove_if_unused(id).await;
        };
        if self.driver.is_none() {
            return Ok(());
        }

        let view = self.view(id);
        if network.spec.ingress && !self.present.contains(&id) && plan::published(&view).is_empty() {
            // Don't create the ingress namespace until a port is published. Creating or removing a namespace with a
            // bridge stalls networking on the whole machine, and most lab nodes never need the ingress namespace.
            // `docker_gwbridge` is still created up front, as in Docker Engine.
            self.gateway.ingress_link().await.map_err(NetworkError::Gateway)?;
            self.apply_ingress_rules(None).await;
            return Ok(());
        }

        if !was_verified {
            self.ensure(id).await?;
        }
        let Some(driver) = &mut self.driver else { return Ok(()) };
        let key = id.to_string();
        driver.update(&key, &plan::peers(&view), &plan::services(&view)).await?;

        // The ingress network has published ports, and the others have DNS names.
        if network.spec.ingress {
            let link = self.gateway.ingress_link().await.map_err(NetworkError::Gateway)?;
            if !was_verified {
                driver.connect_ingress(&key, &link).await?;
            }
            let rules =
                IngressRules { bridge: link.bridge, to: vec![link.address.address], ports: plan::published(&view) };
            let has_ports = !rules.ports.is_empty();
            self.apply_ingress_rules(has_ports.then_some(rules)).await;
        } else {
            self.dns.update(|names| names.set_network(&key, plan::names(&view, &network.spec.annotations.name)));
        }

        self.verified.insert(id);
        Ok(())
    }

    async fn remove_if_unused(&mut self, id: NetworkId) -> Result<(), NetworkError> {
        let is_used = self.used_networks().any(|used| used == id);
        if !is_used && self.present.remove(&id) {
            let key = id.to_string();
            self.dns.update(|names| names.remove_network(&key));
            if let Some(driver) = &mut self.driver {
                driver.remove(&key).await?;
            }
        }
        Ok(())
    }

    async fn apply_ingress_rules(&mut self, rules: Option<IngressRules>) {
        if self.ingress_rules.as_ref() == Some(&rules) {
            return;
        }
        match self.gateway.hand_over(rules.clone()).await {
            Ok(()) => self.ingress_rules = Some(rules),
            Err(error) => {
                warn!("failed to route published ports to the ingress network: {error}; retrying");
                self.dirty.extend(self.present.iter().copied());
                self.retry = true;
            }
        }
    }

    /// Creates or repairs a network's namespace.
    async fn ensure(&mut self, id: NetworkId) -> Result<(), NetworkError> {
        let network = self.network(id).ok_or(NetworkError::Unknown)?;
        let attachment = self.facts.as_ref().and_then(|facts| facts.attachments.get(&id));
        let overlay = plan::overlay(&network, attachment)?;
        let driver = self.driver.as_mut().ok_or(NetworkError::NoDriver)?;
        driver.ensure(&overlay).await?;
        self.present.insert(id);
        Ok(())
    }

    fn network(&self, id: NetworkId) -> Option<Arc<Network>> {
        self.facts.as_ref()?.networks.iter().find(|network| network.id == id).cloned()
    }

    fn view(&self, id: NetworkId) -> NetworkView {
        let Some(facts) = &self.facts else { return NetworkView::default() };
        let records = self.records.iter().flat_map(|(owner, records)| records.values().map(|record| (*owner, record)));
        network_view(facts.node, id, records, &self.peers)
    }

    fn status(&self, id: NetworkId) -> Option<NetworkStatus> {
        let network = self.network(id)?;
        let node = self.facts.as_ref()?.node;

        let mut peers = Vec::new();
        let mut endpoints = Vec::new();
        for peer in self.peers.values() {
            let records = self.records.get(&peer.id).into_iter().flat_map(BTreeMap::values);
            let before = endpoints.len();
            endpoints
                .extend(records.filter(|record| record.network == id).map(|record| (peer.clone(), record.clone())));
            if endpoints.len() > before {
                peers.push(peer.clone());
            }
        }
        Some(NetworkStatus { node, network, peers, services: self.view(id).services, endpoints })
    }
}

/// Waits for the next gossip event. Never completes if gossip isn't running.
async fn next(events: &mut Option<mpsc::UnboundedReceiver<Event>>) -> Option<Event> {
    match events {
        Some(events) => events.recv().await,
        None => std::future::pending().await,
    }
}

fn balancer_id(node: NodeId) -> String {
    format!("lb-{node}")
}

fn record(joining: &JoiningContainer, attachment: &SwarmAttachment, addresses: Vec<IpAddr>) -> EndpointRecord {
    EndpointRecord {
        network: attachment.network,
        id: joining.container.clone(),
        kind: joining.kind,
        name: joining.name.clone(),
        addresses,
        aliases: attachment.aliases.clone(),
        service: attachment.service.clone(),
        serving: joining.serving,
    }
}

type Records = BTreeMap<NodeId, BTreeMap<(NetworkId, String), EndpointRecord>>;

fn publish(gossip: &Option<GossipHandle>, records: &mut Records, me: NodeId, record: EndpointRecord) {
    let local = records.entry(me).or_default();
    let key = (record.network, record.id.clone());
    if local.get(&key) == Some(&record) {
        return;
    }
    local.insert(key, record.clone());
    if let Some(gossip) = gossip {
        gossip.publish(record);
    }
}

fn withdraw(gossip: &Option<GossipHandle>, records: &mut Records, me: NodeId, network: NetworkId, id: &str) {
    let known = records.get_mut(&me).is_some_and(|local| local.remove(&(network, id.to_owned())).is_some());
    if known && let Some(gossip) = gossip {
        gossip.withdraw(network, id.to_owned());
    }
}

/// Returns the gossip addresses of the managers, other than this node.
fn seeds(facts: &NetworkFacts) -> Vec<SocketAddr> {
    let others = facts.managers.iter().filter(|ip| **ip != facts.address);
    others.map(|ip| SocketAddr::new(*ip, GOSSIP_PORT)).collect()
}
