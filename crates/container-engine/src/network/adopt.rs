//! Restores container networking after a daemon restart. Running containers get their addresses, ports and DNS server
//! back, and all other endpoints are discarded.

use container_runtime::{ContainerId, Status};
use overlay_network::{EndpointInfo, EndpointRequest, Mac};

use super::super::{Engine, Entry};

impl Engine {
    /// Restores the endpoints of running containers and discards the rest.
    pub(in super::super) async fn adopt_endpoints(&self) {
        let mut live = self.inner.runtime.list();
        live.retain(|container| matches!(container.state.status, Status::Running | Status::SetUp));
        let live_ids: Vec<&ContainerId> = live.iter().map(|container| &container.id).collect();
        self.forget_endpoints_except(&live_ids);

        self.adopt_leases(&live_ids).await;
        for inspect in &live {
            let pid = inspect.state.pid.and_then(|pid| u32::try_from(pid).ok());
            if let Ok(entry) = self.entry(&inspect.id)
                && let Some(pid) = pid
            {
                self.restore_networking(&inspect.id, &entry, pid).await;
            }
        }

        let driver = self.inner.networks.driver.lock().await;
        if let Ok(driver) = &*driver {
            self.inner.networks.apply_rules(driver).await;
        }
    }

    fn forget_endpoints_except(&self, live_ids: &[&ContainerId]) {
        for (id, entry) in self.inner.runtime.all_metadata() {
            if !live_ids.contains(&&id) {
                let mut record = entry.record();
                record.endpoints.clear();
                record.published.clear();
            }
        }
    }

    async fn adopt_leases(&self, running: &[&ContainerId]) {
        let mut driver = self.inner.networks.driver.lock().await;
        let Ok(driver) = &mut *driver else { return };
        if let Err(error) = driver.reconcile(|_, owner| running.iter().any(|id| id.as_str() == owner)).await {
            tracing::warn!("failed to clean up the local networks: {error}");
        }

        for id in running {
            let Ok(entry) = self.entry(id) else { continue };
            let endpoints = entry.record().endpoints.clone();
            for endpoint in endpoints.iter().filter(|endpoint| endpoint.driver == "bridge") {
                let Some(info) = &endpoint.info else { continue };
                // Reserve the endpoint's addresses again, in case the bridge driver has lost track of them. Repeating
                // an existing reservation is harmless.
                if let Err(error) = driver.reserve(&endpoint.network_id, id.as_str(), &request_for(info)) {
                    tracing::warn!(container = %id, "failed to reserve the container's address on {}: {error}", endpoint.network);
                }
            }
        }
    }

    async fn restore_networking(&self, id: &ContainerId, entry: &Entry, pid: u32) {
        self.republish(id, entry);
        self.sync_port_rules(id, entry).await;

        let record = entry.record().clone();
        let mut attachments = Vec::new();
        for attachment in &record.swarm {
            let network_id = attachment.network.to_string();
            if let Some(endpoint) = record.endpoints.iter().find(|endpoint| endpoint.network_id == network_id) {
                attachments.push((attachment.clone(), endpoint.interface.clone()));
            }
        }
        if !attachments.is_empty()
            && let Err(error) = self.join_swarm(id, entry, pid, attachments, self.is_serving(id)).await
        {
            tracing::warn!(container = %id, "failed to restore the container's swarm networks: {error}");
        }

        if let Err(error) = self.start_dns(id, entry, pid).await {
            tracing::warn!(container = %id, "failed to restart the container's DNS server: {error}");
        }
        self.names_changed(id);
    }
}

/// Returns an endpoint request that asks for the same addresses as in `info`.
fn request_for(info: &EndpointInfo) -> EndpointRequest {
    let derived = info.addresses.first().map(|cidr| Mac::of_ip(cidr.address));
    EndpointRequest {
        ipv4: info.ipv4().map(|(ip, _)| ip),
        ipv6: info.ipv6().map(|(ip, _)| ip),
        mac: Some(info.mac).filter(|mac| derived != Some(*mac)),
    }
}
