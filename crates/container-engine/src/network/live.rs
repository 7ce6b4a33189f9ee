//! `docker network connect` and `disconnect`, for running and stopped containers. Container creation uses this module's
//! validation too. The messages and the order of the checks match Docker 28.5.

use container_runtime::{ContainerId, Error, Kind, Result, Status};

use super::super::{Engine, Entry, Record, lock};
use super::define::{forbidden, invalid};
use super::internal;
use super::options::EndpointOptions;
use super::plug::{PlannedEndpoint, ResolvedNetwork, free_interface};
use super::registry::{LocalNetwork, PREDEFINED};
use crate::attachment::{Attachment, Endpoint};

const SHARED: &str =
    "container sharing network namespace with another container or host cannot be connected to any other network";
const TO_HOST: &str = "cannot connect container to host network - container must be created in host network mode";
const FROM_HOST: &str = "cannot disconnect container from host network - container was created in host network mode";
const WITH_NONE: &str =
    "container cannot be connected to multiple networks with one of the networks in private (none) mode";

/// Recognizes the network that a user named among a container's attachments and endpoints.
struct NetworkSelector<'a> {
    /// The name of the local network, or else what the user gave.
    name: &'a str,
    /// What the user gave, which may be the ID of a swarm network.
    term: &'a str,
    local: Option<&'a LocalNetwork>,
}

impl NetworkSelector<'_> {
    fn matches(&self, name: &str, id: &str) -> bool {
        let same_id = id == self.term || self.local.is_some_and(|local| local.id == id);
        name == self.name || (!id.is_empty() && same_id)
    }

    fn find_endpoint<'e>(&self, endpoints: &'e [Endpoint]) -> Option<&'e Endpoint> {
        endpoints
            .iter()
            .find(|endpoint| !endpoint.is_added_gateway() && self.matches(&endpoint.network, &endpoint.network_id))
    }

    /// Returns the attachments to all other networks.
    fn others(&self, mut attachments: Vec<Attachment>) -> Vec<Attachment> {
        attachments.retain(|attachment| !self.matches(&attachment.network, &attachment.network_id));
        attachments
    }
}

impl Engine {
    /// Connects a container to a network. `wanted.network` is the network's name, ID or unique ID prefix.
    pub async fn connect_network(&self, container: &str, wanted: Attachment) -> Result<()> {
        self.connect_network_with(container, wanted, EndpointOptions::default()).await
    }

    /// Like [`connect_network`](Self::connect_network), but with links and driver options.
    pub async fn connect_network_with(
        &self,
        container: &str,
        wanted: Attachment,
        options: EndpointOptions,
    ) -> Result<()> {
        options.check()?;
        let id = self.resolve(container)?;
        let entry = self.entry(&id)?;
        let _busy = entry.busy.lock().await;
        let inspect = self.inner.runtime.inspect(&id)?;
        let record = entry.record().clone();

        let running = inspect.state.status == Status::Running;
        if running && record.network.starts_with("container:") {
            return Err(invalid(SHARED));
        }

        // `local` is `None` for a swarm network or an unknown one.
        let local = self.find_network(&wanted.network)?;
        if let Some(local) = &local {
            local.check_connectable()?;
            self.check_join(&record.network, &record.attachments(), local)?;
        }
        let name = local.as_ref().map_or(wanted.network.clone(), |local| local.name.clone());
        check_endpoint(&name, local.as_ref(), &wanted)?;

        if !running {
            // As in Docker, accept an unknown network, because it may be created before the container starts.
            let attachment = match local {
                Some(local) => ResolvedNetwork::Local(local).named(&wanted),
                None => wanted,
            };
            return self.record_attachment(&id, &entry, attachment, options);
        }

        let selector = NetworkSelector { name: &name, term: &name, local: local.as_ref() };
        if let Some(endpoint) = selector.find_endpoint(&record.endpoints) {
            return Err(forbidden(format!(
                "endpoint with name {} already exists in network {}",
                inspect.name, endpoint.network
            )));
        }

        let pid = inspect.state.pid.and_then(|pid| u32::try_from(pid).ok());
        let pid = pid.ok_or_else(|| internal("cannot connect the container to the network: its PID is unknown"))?;
        self.connect_running(&id, &entry, pid, &wanted, options).await
    }

    /// Connects a running container, and stores the endpoint's options unless that fails.
    async fn connect_running(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        wanted: &Attachment,
        options: EndpointOptions,
    ) -> Result<()> {
        let network = self.find_for(id, entry, wanted).await?;
        let resolved_name = network.name().to_owned();
        let interface = options.interface().unwrap_or_default();
        let planned = PlannedEndpoint { attachment: network.named(wanted), network, interface };

        lock(&entry.network_options).set(&resolved_name, options);
        let joined = self.join_one(id, entry, pid, planned).await;
        joined.inspect_err(|_| lock(&entry.network_options).remove(&resolved_name, ""))
    }

    /// Records an attachment, which takes effect when the container next starts. An existing attachment to the same
    /// network is left unchanged.
    fn record_attachment(
        &self,
        id: &ContainerId,
        entry: &Entry,
        wanted: Attachment,
        options: EndpointOptions,
    ) -> Result<()> {
        {
            let mut record = entry.record();
            let mut attachments = record.attachments();
            if !attachments.iter().any(|known| known.network == wanted.network) {
                lock(&entry.network_options).set(&wanted.network, options);
                attachments.push(wanted);
            }
            record.attachments = Some(attachments);
        }
        self.save(id)
    }

    /// Connects a running container to one more network. A failure restores its record.
    async fn join_one(&self, id: &ContainerId, entry: &Entry, pid: u32, mut new: PlannedEndpoint) -> Result<()> {
        let before = entry.record().clone();
        if new.interface.is_empty() {
            let used: Vec<String> = before.endpoints.iter().map(|endpoint| endpoint.interface.clone()).collect();
            new.interface = free_interface(&used);
        }
        let new_attachment = new.attachment.clone();
        let network_id = new.network.id();

        // A request to join a swarm network must list all of the container's swarm networks.
        let is_swarm = matches!(new.network, ResolvedNetwork::Swarm(_));
        let mut planned = vec![new];
        if is_swarm {
            planned.extend(self.current_overlays(id, entry, &before).await?);
        }

        // Record the attachment. The block releases the record's lock before the next await.
        {
            let mut record = entry.record();
            let mut attachments = record.attachments();
            attachments.retain(|one| one.network != new_attachment.network);
            attachments.push(new_attachment);
            record.attachments = Some(attachments);
        }

        if let Err(error) = self.add_endpoints(id, entry, pid, &planned, &before.endpoints).await {
            self.leave_one(id, entry, &network_id).await;
            let mut record = entry.record();
            record.endpoints = before.endpoints;
            record.attachments = before.attachments;
            return Err(error);
        }

        self.save(id)?;
        let endpoint = entry.record().endpoints.iter().find(|one| one.network_id == network_id).cloned();
        if let Some(endpoint) = endpoint {
            self.emit_endpoint_event(id, &endpoint, "connect");
        }
        Ok(())
    }

    /// Returns the container's existing overlay endpoints, in the form in which they can be requested again.
    async fn current_overlays(&self, id: &ContainerId, entry: &Entry, record: &Record) -> Result<Vec<PlannedEndpoint>> {
        let mut overlays = Vec::new();
        for endpoint in record.endpoints.iter().filter(|endpoint| endpoint.is_swarm()) {
            let attachment = record.attachments().into_iter().find(|known| known.network_id == endpoint.network_id);
            let attachment = attachment.unwrap_or_else(|| Attachment::to(&endpoint.network_id));
            let network = self.find_for(id, entry, &attachment).await?;
            overlays.push(PlannedEndpoint { attachment, network, interface: endpoint.interface.clone() });
        }
        Ok(overlays)
    }

    /// Joins the planned networks, and records and configures the endpoints that aren't among the `existing` ones.
    async fn add_endpoints(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        planned: &[PlannedEndpoint],
        existing: &[Endpoint],
    ) -> Result<()> {
        let mut endpoints = self.join_all(id, entry, pid, planned, self.is_serving(id)).await?;
        endpoints.retain(|new| !existing.iter().any(|old| old.network_id == new.network_id));
        entry.record().endpoints.extend(endpoints.clone());
        self.configure_endpoints(id, entry, pid, &endpoints).await
    }

    async fn leave_one(&self, id: &ContainerId, entry: &Entry, network_id: &str) {
        self.leave_overlay(id, entry, network_id).await;
        let mut driver = self.inner.networks.driver.lock().await;
        if let Ok(driver) = &mut *driver
            && driver.lookup(network_id, id.as_str()).is_some()
            && let Err(error) = driver.detach(network_id, id.as_str()).await
        {
            tracing::warn!(container = %id, "failed to remove the container's veth pair: {error}");
        }
    }

    /// Disconnects a container from a network. With `force`, this works even if the network no longer exists.
    pub async fn disconnect_network(&self, container: &str, network: &str, force: bool) -> Result<()> {
        let id = self.resolve(container)?;
        let entry = self.entry(&id)?;
        let _busy = entry.busy.lock().await;
        let inspect = self.inner.runtime.inspect(&id)?;
        let local = self.find_network(network)?;
        let record = entry.record().clone();
        let name = local.as_ref().map_or(network, |local| &local.name);
        let selector = NetworkSelector { name, term: network, local: local.as_ref() };
        let endpoint = selector.find_endpoint(&record.endpoints);

        // If the container is stopped or the network is gone, only the container's record changes.
        let network_is_gone = local.is_none() && endpoint.is_none();
        if inspect.state.status != Status::Running || (network_is_gone && force) {
            let remaining = selector.others(record.attachments());
            let was_connected = remaining.len() < record.attachments().len();
            if !was_connected {
                return Err(internal(format!("container {id} is not connected to the network {name}")));
            }
            entry.record().attachments = Some(remaining);
            lock(&entry.network_options).remove(name, local.as_ref().map_or("", |local| &local.id));
            return self.save(&id);
        }

        if record.network == "host" && local.as_ref().is_some_and(|local| local.driver == "host") {
            return Err(invalid(FROM_HOST));
        }
        let Some(endpoint) = endpoint else {
            return Err(match local {
                Some(local) => internal(format!("container {id} is not connected to network {}", local.name)),
                None => Error::new(Kind::NotFound, format!("network {network} not found")),
            });
        };
        let pid = inspect.state.pid.and_then(|pid| u32::try_from(pid).ok());
        self.remove_endpoint(&id, &entry, pid, endpoint, &selector).await
    }

    /// Removes one endpoint of a running container, and updates its default route and DNS for the remaining ones.
    async fn remove_endpoint(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: Option<u32>,
        endpoint: &Endpoint,
        selector: &NetworkSelector<'_>,
    ) -> Result<()> {
        self.leave_one(id, entry, &endpoint.network_id).await;
        lock(&entry.network_options).remove(&endpoint.network, &endpoint.network_id);
        let gateway_removed = {
            let mut record = entry.record();
            record.endpoints.retain(|other| other.id != endpoint.id);
            record.attachments = Some(selector.others(record.attachments()));
            remove_unneeded_gateway(&mut record.endpoints)
        };
        if gateway_removed {
            self.inner.networks.gateway_detach(id.as_str()).await;
        }

        if let Some(pid) = pid {
            self.update_default_route(id, entry, pid).await?;
            self.configure_dns(id, entry, pid).await?;
        }
        if endpoint.has_names() && !endpoint.is_swarm() {
            self.update_names(&endpoint.network_id, &endpoint.network);
        }

        self.save(id)?;
        self.emit_endpoint_event(id, endpoint, "disconnect");
        Ok(())
    }

    /// Disconnects standalone containers from overlay networks after the node has left the swarm, as Docker does.
    pub async fn leave_overlays(&self) {
        for (id, entry) in self.inner.runtime.all_metadata() {
            let record = entry.record().clone();
            for endpoint in record.endpoints.iter().filter(|one| record.task.is_none() && one.is_swarm()) {
                if let Err(error) = self.disconnect_network(id.as_str(), &endpoint.network_id, true).await {
                    tracing::warn!(container = %id, network = endpoint.network, "failed to disconnect the container after leaving the swarm: {error}");
                }
            }
        }
    }

    /// Checks that `new` can be combined with the container's network mode and existing attachments.
    fn check_join(&self, mode: &str, attachments: &[Attachment], new: &LocalNetwork) -> Result<()> {
        if mode != "host" && new.driver == "host" {
            return Err(invalid(TO_HOST));
        }
        for attachment in attachments {
            let Ok(Some(known)) = self.find_network(attachment.key()) else { continue };
            if known.id == new.id {
                continue;
            }
            if known.driver == "host" || new.driver == "host" {
                return Err(invalid(SHARED));
            }
            if known.driver == "null" || new.driver == "null" {
                return Err(invalid(WITH_NONE));
            }
        }
        Ok(())
    }

    /// Validates a new container's endpoint settings against the networks that already exist.
    pub(in super::super) fn check_attachments(&self, attachments: &[Attachment]) -> Result<()> {
        for attachment in attachments {
            let known = self.find_network(attachment.key())?;
            check_endpoint(&attachment.network, known.as_ref(), attachment).map_err(|error| {
                invalid(format!("invalid config for network {}: {}", attachment.network, error.message))
            })?;
        }
        Ok(())
    }
}

/// Removes the `docker_gwbridge` endpoint if no overlay endpoint is left to need it. Returns whether it did.
fn remove_unneeded_gateway(endpoints: &mut Vec<Endpoint>) -> bool {
    if endpoints.iter().any(Endpoint::is_swarm) {
        return false;
    }
    let had_gateway = endpoints.iter().any(Endpoint::is_added_gateway);
    endpoints.retain(|endpoint| !endpoint.is_added_gateway());
    had_gateway
}

/// Validates endpoint settings against a network, reporting all errors together.
fn check_endpoint(name: &str, network: Option<&LocalNetwork>, wanted: &Attachment) -> Result<()> {
    let mut errors = Vec::new();
    let addresses = wanted.requested_addresses();
    if PREDEFINED.contains(&name) || name == "default" {
        if !addresses.is_empty() {
            errors.push("user specified IP address is supported on user defined networks only".to_owned());
        }
        if !wanted.aliases.is_empty() {
            errors.push("network-scoped alias is supported only for containers in user defined networks".to_owned());
        }
    }

    if let Some(network) = network {
        for ip in addresses {
            let subnets: Vec<_> = network.configured.iter().filter(|subnet| subnet.is_ipv6() == ip.is_ipv6()).collect();
            if subnets.is_empty() {
                errors.push(
                    "user specified IP address is supported only when connecting to networks with user configured subnets"
                        .to_owned(),
                );
            } else if !subnets.iter().any(|subnet| subnet.contains(ip)) {
                errors.push(format!("no configured subnet or ip-range contain the IP address {ip}"));
            }
        }
    }

    match errors.is_empty() {
        true => Ok(()),
        false => Err(Error::new(Kind::InvalidArgument, format!("invalid endpoint settings:\n{}", errors.join("\n")))),
    }
}
