//! Connects containers to swarm networks. The engine has no swarm logic itself, so the node supplies a
//! [`SwarmNetworks`].
//!
//! The container of a swarm task already has its addresses when it is created. For a standalone container (`docker run
//! --network`), addresses are requested when the container starts and released when it exits.

use std::future::Future;
use std::pin::Pin;

use container_runtime::{ContainerId, HealthStatus, Result};
use overlay_network::EndpointInfo;
use swarm_types::{EndpointKind, JoiningContainer, NetworkId, SwarmAttachment};

use super::super::{Engine, Entry};

/// The engine's interface to the swarm's networks.
pub trait SwarmNetworks: Send + Sync + 'static {
    /// Reserves addresses for a container on a swarm network, given by name or ID. If `addresses` is empty, free
    /// addresses are chosen.
    ///
    /// Returns the attachment and a reservation to pass to `release`. Fails with `NotFound` if the network doesn't
    /// exist or the node isn't in a swarm.
    fn reserve<'a>(
        &'a self,
        container: &'a str,
        network: &'a str,
        addresses: Vec<String>,
    ) -> SwarmFuture<'a, Result<(SwarmAttachment, String)>>;

    /// Releases reserved addresses. This doesn't wait for confirmation, because the managers may be unreachable for a
    /// long time.
    fn release(&self, container: &str, reservations: Vec<String>);

    /// Connects a container to its networks. This call is idempotent, so it also works for a running container after a
    /// daemon restart.
    fn join(&self, joining: JoiningContainer) -> SwarmFuture<'_, Result<()>>;

    /// Disconnects a container from one network, or from all if `network` is `None`. Does nothing if it isn't
    /// connected.
    fn leave<'a>(&'a self, container: &'a str, network: Option<NetworkId>) -> SwarmFuture<'a, ()>;
}

/// The boxed future that [`SwarmNetworks`] methods return.
pub type SwarmFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

impl Engine {
    /// Returns a container's attachment to a swarm network, given by name or ID. If the container has no addresses on
    /// that network yet, this reserves them.
    pub(super) async fn swarm_attachment(
        &self,
        id: &ContainerId,
        entry: &Entry,
        network: &str,
        addresses: Vec<String>,
    ) -> Result<SwarmAttachment> {
        let is_wanted = |one: &&SwarmAttachment| one.name == network || one.network.to_string() == network;
        let known = entry.record().swarm.iter().find(is_wanted).cloned();
        if let Some(known) = known {
            return Ok(known);
        }

        let (attachment, reservation) = self.inner.swarm.reserve(id.as_str(), network, addresses).await?;
        {
            let mut record = entry.record();
            record.swarm.push(attachment.clone());
            record.swarm_attachments.push(reservation);
        }
        self.save(id)?;
        Ok(attachment)
    }

    /// Connects a container to its overlay networks, using the given interface names. This call is idempotent.
    pub(super) async fn join_swarm(
        &self,
        id: &ContainerId,
        entry: &Entry,
        pid: u32,
        attachments: Vec<(SwarmAttachment, String)>,
        serving: bool,
    ) -> Result<()> {
        let kind = if entry.record().task.is_some() { EndpointKind::Task } else { EndpointKind::Container };
        let name = self.inner.runtime.inspect(id)?.name;
        self.inner
            .swarm
            .join(JoiningContainer { container: id.to_string(), name, pid, kind, attachments, serving })
            .await
    }

    /// Returns whether a container should receive traffic: it is healthy or has no health check.
    pub(super) fn is_serving(&self, id: &ContainerId) -> bool {
        let inspect = self.inner.runtime.inspect(id);
        let health = inspect.ok().and_then(|inspect| inspect.state.health);
        health.is_none_or(|health| health.status == HealthStatus::Healthy)
    }

    /// Disconnects a container from all overlay networks. A standalone container's addresses are released.
    pub(super) async fn leave_swarm(&self, id: &ContainerId, entry: &Entry) {
        if entry.record().swarm.is_empty() {
            return;
        }
        self.inner.swarm.leave(id.as_str(), None).await;
        let reservations = {
            let mut record = entry.record();
            let reservations = std::mem::take(&mut record.swarm_attachments);
            if !reservations.is_empty() {
                record.swarm.clear();
            }
            reservations
        };
        self.release_addresses(id, reservations);
    }

    /// Disconnects a container from one overlay network.
    pub(super) async fn leave_overlay(&self, id: &ContainerId, entry: &Entry, network: &str) {
        let (attachment, reservation) = {
            let mut record = entry.record();
            let Some(at) = record.swarm.iter().position(|known| known.network.to_string() == network) else { return };
            let attachment = record.swarm.remove(at);
            // A standalone container also has address reservations, which are listed in the same order as its
            // attachments.
            let reservation = (at < record.swarm_attachments.len()).then(|| record.swarm_attachments.remove(at));
            (attachment, reservation)
        };

        self.inner.swarm.leave(id.as_str(), Some(attachment.network)).await;
        self.release_addresses(id, reservation.into_iter().collect());
    }

    fn release_addresses(&self, id: &ContainerId, reservations: Vec<String>) {
        if !reservations.is_empty() {
            self.inner.swarm.release(id.as_str(), reservations);
        }
    }

    /// Returns whether a container still holds an address reservation.
    pub fn has_reservation(&self, container: &str, reservation: &str) -> bool {
        let entry = self.resolve(container).and_then(|id| self.entry(&id));
        entry.is_ok_and(|entry| entry.record().swarm_attachments.iter().any(|one| one == reservation))
    }
}

/// Returns the endpoint information for an overlay attachment. An overlay endpoint has no gateway.
pub(super) fn info_of(attachment: &SwarmAttachment) -> Option<EndpointInfo> {
    let first = attachment.addresses.first()?;
    let mac = overlay_network::Mac::of_ip(first.address);
    Some(EndpointInfo { addresses: attachment.addresses.clone(), gateways: Vec::new(), mac })
}
