//! Name resolution for containers: `/etc/hosts`, `resolv.conf` and the embedded DNS server. As in Docker, user-defined
//! networks have DNS but the default `bridge` doesn't.

use std::collections::BTreeSet;
use std::net::IpAddr;

use container_runtime::{ContainerId, NameService, Result};
use overlay_network::dns::{DnsServers, DnsView, NameEntry};

use super::super::{Engine, Entry};
use super::internal;
use crate::attachment::{Attachment, Endpoint};

impl Engine {
    pub(super) fn dns(&self) -> &DnsServers {
        self.inner.networks.dns()
    }

    /// Writes `hosts` and `resolv.conf`, and starts or updates the DNS server. Call this whenever the endpoints change.
    pub(super) async fn configure_dns(&self, id: &ContainerId, entry: &Entry, pid: u32) -> Result<()> {
        let endpoints = entry.record().endpoints.clone();
        self.write_hosts(id, entry)?;

        // Rewrite `hosts` in every container that has links, because one may point to this container's old address.
        for (other_id, other_entry) in self.inner.runtime.all_metadata() {
            let has_links = !other_entry.options_on("bridge", "").links.is_empty();
            if has_links {
                // The other container may be in the middle of its removal.
                let _ = self.write_hosts(&other_id, &other_entry);
            }
        }

        if endpoints.iter().any(Endpoint::has_server) {
            self.inner.runtime.set_name_service(id, NameService::Embedded)?;
            self.start_dns(id, entry, pid).await?;
        } else if let Some(info) = endpoints.iter().find_map(|endpoint| endpoint.info.as_ref()) {
            let ipv6 = info.ipv6().is_some();
            self.stop_dns(id);
            self.inner.runtime.set_name_service(id, NameService::Direct { ipv6 })?;
        }
        self.names_changed(id);
        Ok(())
    }

    fn write_hosts(&self, id: &ContainerId, entry: &Entry) -> Result<()> {
        let endpoints = entry.record().endpoints.clone();
        let own = endpoints.iter().filter(|endpoint| endpoint.is_own_address());
        let addresses: Vec<IpAddr> = own.flat_map(Endpoint::addresses).collect();
        if addresses.is_empty() {
            return Ok(());
        }
        self.inner.runtime.set_own_addresses_with(id, &addresses, self.linked_hosts(entry))
    }

    /// Stops the container's DNS server.
    pub(super) fn stop_dns(&self, id: &ContainerId) {
        self.dns().stop(id.as_str());
        self.dns().update(|names| names.remove_network(id.as_str()));
    }

    /// Starts the container's DNS server, or updates it for the container's current networks.
    pub(super) async fn start_dns(&self, id: &ContainerId, entry: &Entry, pid: u32) -> Result<()> {
        let endpoints = entry.record().endpoints.clone();
        if !endpoints.iter().any(Endpoint::has_server) {
            return Ok(());
        }

        let mut links = Vec::new();
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.has_names()) {
            let options = entry.options_on(&endpoint.network, &endpoint.network_id);
            for (target, alias) in options.links() {
                links.push((endpoint.network_id.clone(), target.into(), alias.into()));
            }
        }
        self.dns().update(|names| names.set_links(id.as_str(), links));

        let view = DnsView {
            networks: search_order(id, &endpoints),
            upstream: self.inner.runtime.resolution(id, NameService::Embedded)?.upstream,
            forward: endpoints.iter().any(Endpoint::has_gateway),
        };
        self.dns().start(id.as_str(), pid, view).await.map_err(internal)
    }

    /// Rebuilds a local network's DNS records from the containers that are connected to it.
    pub(super) fn update_names(&self, network_id: &str, network: &str) {
        let mut entries = Vec::new();
        for (id, entry) in self.inner.runtime.all_metadata() {
            let record = entry.record().clone();
            let Some(endpoint) = record.endpoints.iter().find(|one| one.network_id == network_id) else { continue };
            let Ok(inspect) = self.inner.runtime.inspect(&id) else { continue };
            let attachment = record.attachments().into_iter().find(|one| one.network_id == network_id);
            entries.push(NameEntry {
                names: dns_names(&inspect.name, id.short(), inspect.config.hostname.as_deref(), attachment.as_ref()),
                addresses: endpoint.addresses(),
                reverse: Some(format!("{}.{network}", inspect.name)),
            });
        }
        self.dns().update(|names| names.set_network(network_id, entries));
    }

    /// Rebuilds the DNS records of a container's local networks, for example after a rename.
    pub(in super::super) fn names_changed(&self, id: &ContainerId) {
        let Ok(entry) = self.entry(id) else { return };
        let endpoints = entry.record().endpoints.clone();
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.has_names() && !endpoint.is_swarm()) {
            self.update_names(&endpoint.network_id, &endpoint.network);
        }
    }
}

/// Lists the ID and name of each network that a container's DNS server searches. The container's links come first: they
/// form a pseudo-network that has the container's ID. Then, as in Docker, swarm networks precede local ones.
fn search_order(id: &ContainerId, endpoints: &[Endpoint]) -> Vec<(String, String)> {
    let (swarm, local): (Vec<_>, Vec<_>) =
        endpoints.iter().filter(|endpoint| endpoint.has_names()).partition(|endpoint| endpoint.is_swarm());
    let mut networks = vec![(id.to_string(), id.to_string())];
    for endpoint in swarm.into_iter().chain(local) {
        networks.push((endpoint.network_id.clone(), endpoint.network.clone()));
    }
    networks
}

/// Returns a container's DNS names on a network, in Docker's order. The first one is used for reverse lookups.
pub fn dns_names(name: &str, short_id: &str, hostname: Option<&str>, attachment: Option<&Attachment>) -> Vec<String> {
    let aliases = attachment.iter().flat_map(|attachment| attachment.aliases.iter().map(String::as_str));
    let all = std::iter::once(name).chain(aliases).chain([short_id]).chain(hostname);
    let mut seen = BTreeSet::new();
    all.filter(|name| !name.is_empty() && seen.insert(*name)).map(str::to_owned).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn dns_names_list_name_aliases_id_and_hostname_without_duplicates() {
        let attachment = Attachment { aliases: vec!["db".into(), "web".into()], ..Attachment::default() };
        let names = dns_names("web", "0123456789ab", Some("host1"), Some(&attachment));
        assert_eq!(names, ["web", "db", "0123456789ab", "host1"]);
    }
}
