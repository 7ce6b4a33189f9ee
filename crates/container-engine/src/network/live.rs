//! `docker network connect` and `disconnect`, for running and stopped containers. Container creation uses this module's
//! validation too. The messages and the order of the checks match Docker 28.5.

use container_runtime::{ContainerId, Error, Kind, Result, Status};

use super::super::{Engine, Entry, lock};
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
        let local = self.find_network(&wanted.network)?;
        if let Some(local) = &local {
            local.check_connectable()?;
            self.check_join(&record.network, &record.attachments(), local)?;
        }
        let name = local.as_ref().map_or(wanted.network.clone(), |local| local.name.clone());
        check_endpoint(&name, local.as_ref(), &wanted)?;
        if !running {
            // As in Docker, accept an unknown network, because it may be created before the container starts.
            let wanted = local.map_or(wanted.clone(), |local| ResolvedNetwork::Local(local).named(&wanted));
            return self.record_attachment(&id, &entry, wanted, options);
        }
        let on = |one: &&Endpoint| {
            one.network == name || one.network_id == name || local.as_ref().is_some_and(|l| l.id == one.network_id)
        };
        if let Some(endpoint) = record.endpoints.iter().filter(|one| !one.is_added_gateway()).find(on) {
            return Err(forbidden(format!(
                "endpoint with name {} already exists in network {}",
                inspect.name, endpoint.network
            )));
        }
        let pid = inspect.state.pid.and_then(|pid| u32::try_from(pid).ok());
        let pid = pid.ok_or_else(|| internal("cannot connect the container to the network: its PID is unknown"))?;
        let found = self.find_for(&id, &entry, &wanted).await?;
        let (name, interface) = (found.name().to_owned(), options.interface().unwrap_or_default());
        lock(&entry.network_options).set(&name, options);
        let joined = self.join_one(&id, &entry, pid, (found.named(&wanted), found, interface)).await;
        joined.inspect_err(|_| lock(&entry.network_options).remove(&name, ""))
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

    async fn join_one(&self, id: &ContainerId, entry: &Entry, pid: u32, mut new: PlannedEndpoint) -> Result<()> {
        let before = entry.record().clone();
        let used: Vec<String> = before.endpoints.iter().map(|one| one.interface.clone()).collect();
        if new.2.is_empty() {
            new.2 = free_interface(&used);
        }
        let (wanted, network_id) = (new.0.clone(), new.1.id());
        let mut all = vec![new];
        if matches!(all[0].1, ResolvedNetwork::Swarm(_)) {
            // A request to join a swarm network must list all of the container's swarm networks, so add the existing
            // ones.
            for endpoint in before.endpoints.iter().filter(|one| one.is_swarm()) {
                let attachment = before.attachments().into_iter().find(|one| one.network_id == endpoint.network_id);
                let attachment = attachment.unwrap_or_else(|| Attachment::to(&endpoint.network_id));
                let found = self.find_for(id, entry, &attachment).await?;
                all.push((attachment, found, endpoint.interface.clone()));
            }
        }
        {
            let mut record = entry.record();
            let mut attachments = record.attachments();
            attachments.retain(|one| one.network != wanted.network);
            attachments.push(wanted);
            record.attachments = Some(attachments);
        }
        let joined = async {
            let mut endpoints = self.join_all(id, entry, pid, &all, self.is_serving(id)).await?;
            endpoints.retain(|new| !before.endpoints.iter().any(|old| old.network_id == new.network_id));
            entry.record().endpoints.extend(endpoints.clone());
            self.configure_interfaces(entry, pid, &endpoints).await?;
            self.update_default_route(id, entry, pid).await?;
            self.configure_dns(id, entry, pid).await
        };
        if let Err(error) = joined.await {
            self.leave_one(id, entry, &network_id).await;
            let mut record = entry.record();
            (record.endpoints, record.attachments) = (before.endpoints, before.attachments);
            return Err(error);
        }
        self.save(id)?;
        let endpoint = entry.record().endpoints.iter().find(|one| one.network_id == network_id).cloned();
        if let Some(endpoint) = endpoint {
            self.emit_endpoint_event(id, &endpoint, "connect");
        }
        Ok(())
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
        let is_meant = |name_of: &str, id_of: &str| {
            name_of == name
                || (!id_of.is_empty() && (id_of == network || local.as_ref().is_some_and(|l| l.id == id_of)))
        };
        let endpoint = record.endpoints.iter().filter(|one| !one.is_added_gateway());
        let endpoint = endpoint.into_iter().find(|one| is_meant(&one.network, &one.network_id)).cloned();
        if inspect.state.status != Status::Running || (local.is_none() && endpoint.is_none() && force) {
            let mut attachments = record.attachments();
            let before = attachments.len();
            attachments.retain(|one| !is_meant(&one.network, &one.network_id));
            if attachments.len() == before {
                return Err(internal(format!("container {id} is not connected to the network {name}")));
            }
            entry.record().attachments = Some(attachments);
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
        self.leave_one(&id, &entry, &endpoint.network_id).await;
        lock(&entry.network_options).remove(&endpoint.network, &endpoint.network_id);
        let orphaned = {
            let mut record = entry.record();
            record.endpoints.retain(|one| one.id != endpoint.id);
            let kept = record.attachments().into_iter().filter(|one| !is_meant(&one.network, &one.network_id));
            record.attachments = Some(kept.collect());
            // The `docker_gwbridge` endpoint is only needed while the container is on an overlay network.
            let orphaned = !record.endpoints.iter().any(Endpoint::is_swarm);
            let count_before = record.endpoints.len();
            record.endpoints.retain(|one| !(orphaned && one.is_added_gateway()));
            record.endpoints.len() < count_before
        };
        if orphaned {
            self.inner.networks.gateway_detach(id.as_str()).await;
        }
        if let Some(pid) = inspect.state.pid.and_then(|pid| u32::try_from(pid).ok()) {
            self.update_default_route(&id, &entry, pid).await?;
            self.configure_dns(&id, &entry, pid).await?;
        }
        if endpoint.has_names() && !endpoint.is_swarm() {
            self.update_names(&endpoint.network_id, &endpoint.network);
        }
        self.save(&id)?;
        self.emit_endpoint_event(&id, &endpoint, "disconnect");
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

/// Validates endpoint settings against a network, reporting all errors together.
fn check_endpoint(name: &str, network: Option<&LocalNetwork>, wanted: &Attachment) -> Result<()> {
    let mut errors = Vec::new();
    let (v4, v6) = (wanted.wish.ipv4, wanted.wish.ipv6);
    if PREDEFINED.contains(&name) || name == "default" {
        if v4.is_some() || v6.is_some() {
            errors.push("user specified IP address is supported on user defined networks only".to_owned());
        }
        if !wanted.aliases.is_empty() {
            errors.push("network-scoped alias is supported only for containers in user defined networks".to_owned());
        }
    }
    if let Some(network) = network {
        for ip in v4.map(std::net::IpAddr::V4).into_iter().chain(v6.map(std::net::IpAddr::V6)) {
            let mut subnets = network.configured.iter().filter(|subnet| subnet.is_ipv6() == ip.is_ipv6()).peekable();
            if subnets.peek().is_none() {
                errors.push(
                    "user specified IP address is supported only when connecting to networks with user configured subnets"
                        .to_owned(),
                );
            } else if !subnets.any(|subnet| subnet.contains(ip)) {
                errors.push(format!("no configured subnet or ip-range contain the IP address {ip}"));
            }
        }
    }
    match errors.is_empty() {
        true => Ok(()),
        false => Err(Error::new(Kind::InvalidArgument, format!("invalid endpoint settings:\n{}", errors.join("\n")))),
    }
}
