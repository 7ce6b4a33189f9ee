//! Applies one overlay network's desired state to its namespace on this node. [`DesiredOverlay`] computes the plans.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::apply::{NetError, NetNamespace, io};
use crate::overlay_config::OverlayConfig;
use crate::plan::overlay::{
    self, BRIDGE, INGRESS, OverlayNetwork, OverlayPort, RemotePort, ingress_veth_name, veth_name,
};
use crate::plan::{DesiredOverlay, Mac, NetPlan, Observed, Underlay, diff};
use crate::rules::conntrack::only_adds_backends;
use crate::rules::{OverlayRules, Protocol, VirtualService};

/// An overlay network that this node has joined.
pub(super) struct Joined {
    pub desired: DesiredOverlay,
    pub namespace: NetNamespace,
    /// The namespace that carries the VXLAN packets: the node's own namespace or, if the network is encrypted, the ESP
    /// tunnel's namespace.
    pub underlay: Arc<NetNamespace>,
    /// The source address of the VXLAN packets, from [`OverlayConfig::source_in`].
    pub source: IpAddr,
    pin: PathBuf,
    /// The network namespace that each endpoint's container had when it was attached. Used to detect that a container
    /// has exited and its PID has been reused.
    inside: BTreeMap<String, NamespaceId>,
    /// The load balancer backends that may have open connections. This includes backends that have been taken out of
    /// the load balancer but still exist.
    backends: BTreeSet<IpAddr>,
    /// The firewall rules that are loaded in the kernel. This is `None` until the conntrack entries that contradict
    /// those rules have been deleted.
    applied: Option<OverlayRules>,
}

/// The device and inode numbers that identify a namespace.
type NamespaceId = (u64, u64);

fn namespace_id(pid: u32) -> Result<NamespaceId, NetError> {
    let path = format!("/proc/{pid}/ns/net");
    let found = std::fs::metadata(&path).map_err(io(format!("stat network namespace {path}")))?;
    Ok((found.dev(), found.ino()))
}

impl Joined {
    pub fn new(
        network: OverlayNetwork,
        namespace: NetNamespace,
        underlay: Arc<NetNamespace>,
        source: IpAddr,
        pin: PathBuf,
    ) -> Self {
        let desired = DesiredOverlay::new(network);
        Self {
            desired,
            namespace,
            underlay,
            source,
            pin,
            inside: BTreeMap::new(),
            backends: BTreeSet::new(),
            applied: None,
        }
    }

    /// Returns the plan for the namespace, including the containers' veth pairs.
    pub fn plan(&self, config: &OverlayConfig) -> NetPlan {
        self.desired.plan(self.vxlan_endpoint(config))
    }

    fn vxlan_endpoint(&self, config: &OverlayConfig) -> Underlay {
        Underlay { data_path: self.source, port: config.port }
    }

    /// Applies the plan to the namespace, but doesn't recreate missing veth pairs, because their containers may have
    /// exited.
    pub async fn settle(&self, config: &OverlayConfig) -> Result<(), NetError> {
        let plan = self.plan(config);
        let observed = self.namespace.observe(&plan).await.map_err(self.context())?;
        self.execute_plan(plan, &observed).await
    }

    /// Like [`Self::settle`], but skips the sysctls. Use it to update the addresses and the neighbour and forwarding
    /// tables.
    ///
    /// Reading sysctls needs a new thread, and on a busy machine, starting that thread would delay traffic to a new
    /// container. Skipping the sysctls is safe, because [`Self::settle`] sets them whenever the network's configuration
    /// changes.
    pub async fn settle_tables(&self, config: &OverlayConfig) -> Result<(), NetError> {
        let plan = self.desired.tables(self.vxlan_endpoint(config));
        let observed = self.namespace.observe(&plan).await.map_err(self.context())?;
        if DesiredOverlay::has_its_links(&observed) {
            self.execute_plan(plan, &observed).await
        } else {
            // Another program deleted the links. Recreate them with `settle`, because new links also need their sysctls
            // set.
            self.settle(config).await
        }
    }

    /// Replaces the peers. The previous plan stands in for the kernel's tables, because listing neighbours scans the
    /// entries of every namespace on the machine.
    pub async fn update_peers(&mut self, config: &OverlayConfig, peers: &BTreeSet<RemotePort>) -> Result<(), NetError> {
        if self.desired.peers.as_ref() == Some(peers) {
            return Ok(());
        }

        let before = self.plan(config);
        if self.desired.peers.replace(peers.clone()).is_none() {
            // An earlier daemon may have left entries behind.
            return self.settle_tables(config).await;
        }

        let after = self.plan(config);
        let installed = Observed { neighbors: before.neighbors, forwarding: before.forwarding, ..Observed::default() };
        let tables = NetPlan { neighbors: after.neighbors, forwarding: after.forwarding, ..NetPlan::default() };
        self.namespace.execute_all(&diff(&installed, &tables), &self.underlay).await.map_err(self.context())
    }

    /// Replaces the services. The rules come first, so that the first connection to a new virtual IP reaches a backend.
    pub async fn update_services(
        &mut self,
        config: &OverlayConfig,
        services: &[VirtualService],
    ) -> Result<(), NetError> {
        if self.desired.services.as_deref() == Some(services) {
            return Ok(());
        }

        let before = self.desired.services.replace(services.to_vec());
        self.apply_rules().await?;

        if before.is_some_and(|before| virtual_ips(&before) == virtual_ips(services)) {
            return Ok(());
        }
        self.settle_tables(config).await
    }

    async fn execute_plan(&self, plan: NetPlan, observed: &Observed) -> Result<(), NetError> {
        let plan = self.desired.without_missing_veths(plan, observed);
        self.namespace.execute_all(&diff(observed, &plan), &self.underlay).await.map_err(self.context())
    }

    /// Repairs the parts of the network that [`Self::settle`] doesn't: it reloads the firewall rules, and restores veth
    /// pairs that are missing or have no carrier.
    pub async fn repair(&mut self, config: &OverlayConfig, node: &NetNamespace) -> Result<(), NetError> {
        self.apply_rules().await?;
        if self.desired.ingress.is_some() {
            self.connect_ingress(node).await?;
        }

        let near = self.namespace.observe(&NetPlan::default()).await.map_err(self.context())?;
        let has_carrier = |endpoint: &str| near.links.get(&veth_name(endpoint)).is_some_and(|link| link.carrier);
        let broken = self.desired.ports.values().filter(|port| !has_carrier(&port.endpoint));
        let alive = |port: &&OverlayPort| namespace_id(port.pid).ok().as_ref() == self.inside.get(&port.endpoint);
        let broken: Vec<OverlayPort> = broken.filter(alive).cloned().collect();
        for port in broken {
            // A failure in one container must not fail the whole network.
            if let Err(error) = self.attach(config, &port).await {
                tracing::warn!(endpoint = port.endpoint, "failed to repair a container's interface: {error}");
            }
        }
        Ok(())
    }

    pub async fn apply_rules(&mut self) -> Result<(), NetError> {
        let Some(rules) = self.desired.rules() else { return Ok(()) };
        let before = self.applied.take();
        let changed = self.namespace.replace_overlay_rules(&rules).await.map_err(self.context())?;

        if changed && !before.is_some_and(|before| only_adds_backends(&before, &rules)) {
            let serving = self.serving();
            let draining = &self.backends - &serving;
            let connected = self.namespace.flush_stale_backends(&rules, &draining).map_err(self.context())?;

            // Stop tracking backends that have no connections and no longer belong to any service, because they can't
            // get new connections.
            self.backends.retain(|backend| connected.contains(backend) || serving.contains(backend));
        }
        self.applied = Some(rules);
        Ok(())
    }

    /// Returns the backends that get new connections.
    fn serving(&self) -> BTreeSet<IpAddr> {
        self.desired.services.iter().flatten().flat_map(|service| service.backends.iter().copied()).collect()
    }

    /// Deletes the conntrack entries of backends that no longer exist, so that a connection is reset instead of timing
    /// out, and a UDP flow is balanced again. A backend that has left the load balancer but still exists keeps both.
    pub async fn flush_removed_backends(&mut self) -> Result<(), NetError> {
        let serving = self.serving();
        let peers = self.desired.peers.iter().flatten().flat_map(|peer| peer.addresses.iter().copied());
        let ports = self.desired.ports.values().flat_map(|port| &port.addresses).map(|cidr| cidr.address);
        let current: BTreeSet<IpAddr> = peers.chain(ports).chain(serving.iter().copied()).collect();
        let gone: BTreeSet<IpAddr> = self.backends.difference(&current).copied().collect();

        let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
        self.namespace.flush_backends(&protocols, &gone).await.map_err(self.context())?;
        self.backends.retain(|backend| !gone.contains(backend));
        self.backends.extend(serving);
        Ok(())
    }

    /// Connects a container to the network's bridge with a veth pair.
    pub async fn attach(&mut self, config: &OverlayConfig, port: &OverlayPort) -> Result<(), NetError> {
        check(port).map_err(|error| NetError::Invalid(format!("network {}: {error}", self.desired.network.id)))?;
        let inside = NetNamespace::of_pid(port.pid)?;
        let identity = namespace_id(port.pid)?;

        let name = veth_name(&port.endpoint);
        self.remove_stale_veth(&name, &inside, port).await?;
        self.namespace.apply(&overlay::veth(&self.desired.network, port)).await.map_err(self.context())?;
        inside.apply(&overlay::interface(&self.desired.network, port)).await.map_err(self.context())?;
        inside.wait_operational(&[&port.interface], &port.addresses).await.map_err(self.context())?;
        self.namespace.wait_operational(&[&name, BRIDGE], &[]).await.map_err(self.context())?;

        self.inside.insert(port.endpoint.clone(), identity);
        let before = self.desired.ports.insert(port.endpoint.clone(), port.clone());

        // A local container overrides another node's claim to its addresses, which changes the tables.
        let has_new_addresses =
            before.is_none_or(|before| before.mac != port.mac || before.addresses != port.addresses);
        if has_new_addresses && self.desired.is_claimed(port) {
            self.settle(config).await?;
        }
        Ok(())
    }

    /// Deletes the veth `name` unless it already leads to the port's interface. Its other end may have been renamed, or
    /// belong to an earlier container process.
    async fn remove_stale_veth(&self, name: &str, inside: &NetNamespace, port: &OverlayPort) -> Result<(), NetError> {
        let near = self.namespace.observe(&NetPlan::default()).await?;
        let far = inside.observe(&NetPlan::default()).await?;
        if is_pair(&near, name, &far, &port.interface) {
            return Ok(());
        }

        if far.links.contains_key(&port.interface) {
            return Err(NetError::Invalid(format!(
                "network {}: the container of process {} already has another interface named {}",
                self.desired.network.id, port.pid, port.interface
            )));
        }
        self.namespace.delete_link(name).await
    }

    pub async fn detach(&mut self, config: &OverlayConfig, endpoint: &str) -> Result<(), NetError> {
        self.namespace.delete_veth(&veth_name(endpoint)).await.map_err(self.context())?;
        self.inside.remove(endpoint);
        if let Some(gone) = self.desired.ports.remove(endpoint)
            && self.desired.is_claimed(&gone)
        {
            self.settle(config).await?;
        }
        Ok(())
    }

    pub async fn connect_ingress(&self, node: &NetNamespace) -> Result<(), NetError> {
        let Some(ingress) = &self.desired.ingress else { return Ok(()) };
        let name = ingress_veth_name(&self.desired.network.id);

        let near = node.observe(&NetPlan::default()).await?;
        let far = self.namespace.observe(&NetPlan::default()).await?;
        if !is_pair(&near, &name, &far, INGRESS) {
            node.delete_link(&name).await?;
            // We own the whole namespace, so it is safe to delete whichever link has this name.
            self.namespace.delete_link(INGRESS).await?;
        }

        node.apply(&overlay::ingress_veth(&self.desired.network, ingress, &self.pin)).await.map_err(self.context())?;
        self.namespace.apply(&overlay::ingress_interface(ingress)).await.map_err(self.context())?;
        self.namespace.wait_operational(&[INGRESS], &[]).await.map_err(self.context())?;
        node.wait_operational(&[&name, &ingress.bridge], &[]).await.map_err(self.context())
    }

    /// Returns a function that adds the network's ID to an error.
    fn context(&self) -> impl Fn(NetError) -> NetError {
        let network = self.desired.network.id.clone();
        move |error| match error {
            NetError::Netlink { what, why, code } => {
                NetError::Netlink { what: format!("network {network}: {what}"), why, code }
            }
            NetError::Io { what, source } => NetError::Io { what: format!("network {network}: {what}"), source },
            other => other,
        }
    }
}

fn virtual_ips(services: &[VirtualService]) -> BTreeSet<IpAddr> {
    services.iter().flat_map(|service| service.virtual_ips.iter().copied()).collect()
}

/// Returns whether two links are the ends of the same veth pair.
fn is_pair(near: &Observed, near_name: &str, far: &Observed, far_name: &str) -> bool {
    match (near.links.get(near_name), far.links.get(far_name)) {
        (Some(near), Some(far)) => near.peer == Some(far.index) && far.peer == Some(near.index),
        _ => false,
    }
}

/// The part of an [`OverlayPort`] that can't be used.
#[derive(Debug, thiserror::Error)]
enum InvalidPort {
    #[error("{0:?} is not a valid interface name: use 1 to 15 bytes without whitespace, '/' or ':'")]
    Interface(String),
    #[error("{0:?} is not a valid endpoint ID")]
    Endpoint(String),
    #[error("{0} is not a unicast MAC address")]
    Mac(Mac),
}

fn check(port: &OverlayPort) -> Result<(), InvalidPort> {
    let name = &port.interface;
    if name.is_empty() || name.len() > 15 || name.contains(|c: char| c == '/' || c == ':' || c.is_whitespace()) {
        return Err(InvalidPort::Interface(name.clone()));
    }
    if !port.endpoint.contains(|c: char| c.is_ascii_alphanumeric()) {
        return Err(InvalidPort::Endpoint(port.endpoint.clone()));
    }
    if port.mac.0[0] & 1 == 1 || port.mac.0 == [0; 6] {
        return Err(InvalidPort::Mac(port.mac));
    }
    Ok(())
}
