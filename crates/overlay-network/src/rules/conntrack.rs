//! Deletes conntrack entries that no longer agree with the NAT rules.
//!
//! NAT rules only see the first packet of a flow, and later packets follow the flow's conntrack entry. That works for
//! TCP, where connections end. A UDP flow only ends when it goes idle, so a busy client would keep sending to a backend
//! that is gone. But an answer also needs its request's entry, so a backend that is only draining keeps its flows, as
//! in Docker.
//!
//! To list one namespace's entries, the kernel locks every bucket of the machine-wide table in turn. That takes tens of
//! milliseconds even if there are few entries, so this module lists the entries as rarely as possible. A filter
//! in the request wouldn't shorten that walk. Conntrack events could replace it, but the kernel has one flag for the
//! listeners of all namespaces, so closing our socket could stop another program's events.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::PoisonError;

use netlink::conntrack::{self, Connection};
use nix::libc;

use super::lower::expressions::protocol_number;
use super::table::Family;
use super::{NodeRules, OverlayRules, Protocol};
use crate::apply::remembered::Listing;
use crate::apply::{NetError, NetNamespace, netlink};

/// The most connections that a [`Listing`] may have to be kept. Each takes about 250 bytes.
const MAX_KEPT_CONNECTIONS: usize = 128;

/// Returns the IP statistics of the calling thread's namespace. Like conntrack, they ignore bridged packets.
fn packet_counters(family: Family) -> Option<Vec<u64>> {
    let path = match family {
        Family::V4 => "/proc/thread-self/net/snmp",
        Family::V6 => "/proc/thread-self/net/snmp6",
    };
    let text = std::fs::read_to_string(path).ok()?;

    let words = text.lines().filter(|line| line.starts_with("Ip")).flat_map(str::split_ascii_whitespace);
    let counters: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
    (!counters.is_empty()).then_some(counters)
}

/// Returns whether the calling thread's namespace is known to have no conntrack entries.
fn conntrack_is_empty() -> bool {
    std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count").is_ok_and(|count| count.trim() == "0")
}

/// A flow's destination before and after NAT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Flow {
    /// The address and port that the client sent to.
    original: (IpAddr, u16),
    /// The address and port after DNAT. Equal to `original` if the flow wasn't translated.
    translated: (IpAddr, u16),
}

impl Flow {
    fn of(connection: &Connection) -> Self {
        Self { original: connection.asked.destination, translated: connection.answer.source }
    }

    fn is_translated(&self) -> bool {
        self.original != self.translated
    }

    /// Returns whether an overlay's rules would no longer send this flow to its current destination.
    fn is_stale_in_overlay(&self, rules: &OverlayRules) -> bool {
        let (original, port) = self.original;
        let mut service = rules.services.iter().find(|service| service.virtual_ips.contains(&original));
        if service.is_none() && rules.ingress_interface.is_some() {
            let is_port = |other: &super::ServicePort| other.protocol == Protocol::Udp && other.published == port;
            service = rules.services.iter().find(|service| service.ports.iter().any(is_port));
        }

        match service {
            Some(service) => !service.backends.contains(&self.translated.0),
            // No service matches this flow. If NAT was applied to it, it belongs to a service that has been removed.
            None => self.is_translated(),
        }
    }

    /// Returns whether a node's rules would no longer send this flow to its current destination.
    fn is_stale_on_node(&self, rules: &NodeRules) -> bool {
        let targets = self.published_targets(rules);
        if self.is_translated() {
            !targets.contains(&self.translated) && is_on_a_bridge(rules, self.translated.0)
        } else {
            // If a flow to a published port has no NAT, it began before the port was published, so it is stale. The
            // exception is a flow that is addressed directly to a container, which never needs NAT.
            !targets.is_empty() && !is_on_a_bridge(rules, self.original.0)
        }
    }

    /// Returns the destinations to which a node's published UDP ports may send this flow.
    fn published_targets(&self, rules: &NodeRules) -> Vec<(IpAddr, u16)> {
        let (address, port) = self.original;
        let mut targets = Vec::new();

        for published in &rules.published {
            let same_port = published.protocol == Protocol::Udp && published.host_port == port;
            let same_address = published.host_ip.is_none_or(|host| host.is_unspecified() || host == address);
            if same_port && same_address && published.to.is_ipv4() == address.is_ipv4() {
                targets.push((published.to.ip(), published.to.port()));
            }
        }

        if let Some(ingress) = &rules.ingress
            && ingress.ports.contains(&(Protocol::Udp, port))
        {
            targets.extend(ingress.to.iter().map(|to| (*to, port)));
        }
        targets
    }
}

fn is_on_a_bridge(rules: &NodeRules, address: IpAddr) -> bool {
    rules.bridges.iter().flat_map(|bridge| &bridge.subnets).any(|subnet| subnet.contains(address))
}

impl NetNamespace {
    /// Deletes the conntrack entries of UDP flows to these backends, so that each flow's next packet is balanced again.
    /// Returns the number deleted.
    ///
    /// [`NetNamespace::apply_overlay_rules`] does this for backends that were removed from a service.
    pub async fn flush_udp_conntrack(&self, backends: &BTreeSet<IpAddr>) -> Result<usize, NetError> {
        self.flush_conntrack(Protocol::Udp, backends).await
    }

    /// Deletes the conntrack entries of one protocol's flows to these backends. Returns the number deleted. TCP clients
    /// of a removed container then get a reset instead of a timeout.
    pub async fn flush_conntrack(&self, protocol: Protocol, backends: &BTreeSet<IpAddr>) -> Result<usize, NetError> {
        self.flush_backends(&[protocol], backends).await
    }

    /// Like [`Self::flush_conntrack`], but handles several protocols while listing the conntrack table only once.
    pub(crate) async fn flush_backends(
        &self,
        protocols: &[Protocol],
        backends: &BTreeSet<IpAddr>,
    ) -> Result<usize, NetError> {
        let open = self.open_connections(backends.iter().copied())?;
        self.forget(&open, protocols, |flow| flow.is_translated() && backends.contains(&flow.translated.0))
    }

    /// Deletes the conntrack entries of UDP flows that `rules` would send to a different destination, except those to
    /// `draining` backends. Returns the backends that had connections or flows.
    pub(crate) fn flush_stale_backends(
        &self,
        rules: &OverlayRules,
        draining: &BTreeSet<IpAddr>,
    ) -> Result<BTreeSet<IpAddr>, NetError> {
        // List only the IP versions (IPv4, IPv6) for which the load balancer has an address, because NAT can't apply to
        // other flows.
        let open = self.open_connections(rules.load_balancer.iter().copied())?;
        let is_stale = |flow: &Flow| flow.is_stale_in_overlay(rules) && !draining.contains(&flow.translated.0);
        self.forget(&open, &[Protocol::Udp], is_stale)?;
        Ok(open.iter().map(|one| Flow::of(one).translated.0).collect())
    }

    pub(super) fn flush_stale_ports(&self, rules: &NodeRules) -> Result<usize, NetError> {
        let subnets = rules.bridges.iter().flat_map(|bridge| &bridge.subnets);
        let open = self.open_connections(subnets.map(|subnet| subnet.address))?;
        self.forget(&open, &[Protocol::Udp], |flow| flow.is_stale_on_node(rules))
    }

    /// Lists the open connections in the address families of `addresses`.
    ///
    /// Closed connections are skipped, because deleting their entries isn't safe. If the client reused its port in the
    /// meantime, we would delete the entry of the client's new connection.
    fn open_connections(&self, addresses: impl Iterator<Item = IpAddr>) -> Result<Vec<Connection>, NetError> {
        let families: BTreeSet<Family> = addresses.map(Family::of).collect();
        let mut open = Vec::new();
        for family in families {
            open.extend(self.open_connections_in(family)?);
        }
        Ok(open)
    }

    fn open_connections_in(&self, family: Family) -> Result<Vec<Connection>, NetError> {
        let mut listings = self.conntrack_listings.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = listings.extract_if(.., |listing| listing.family == family).next();
        let Some(counters) = self.within(|| (!conntrack_is_empty()).then(|| packet_counters(family)))? else {
            return Ok(Vec::new());
        };

        let open = match previous {
            Some(previous) if Some(&previous.counters) == counters.as_ref() => previous.open,
            _ => self.list_open_connections(family)?,
        };

        if let Some(counters) = counters
            && open.len() <= MAX_KEPT_CONNECTIONS
        {
            listings.push(Listing { family, counters, open: open.clone() });
        }
        Ok(open)
    }

    fn list_open_connections(&self, family: Family) -> Result<Vec<Connection>, NetError> {
        let family = match family {
            Family::V4 => libc::AF_INET,
            Family::V6 => libc::AF_INET6,
        };
        let found = self.filter()?.ask(&conntrack::list(family)).map_err(netlink("list conntrack entries"))?;
        Ok(found.iter().filter_map(Connection::read).filter(|one| !one.ended).collect())
    }

    fn forget(
        &self,
        open: &[Connection],
        protocols: &[Protocol],
        is_stale: impl Fn(&Flow) -> bool,
    ) -> Result<usize, NetError> {
        let mut deleted = 0;
        let chosen =
            open.iter().filter(|one| protocols.iter().any(|protocol| one.protocol == protocol_number(*protocol)));
        for connection in chosen.filter(|connection| is_stale(&Flow::of(connection))) {
            match self.filter()?.execute(&connection.forget()) {
                Ok(()) => deleted += 1,
                // The entry expired or was deleted in the meantime.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(netlink("delete conntrack entry")(error)),
            }
        }
        Ok(deleted)
    }
}

/// Returns whether the only change is that backends were added to services that already had backends. In that case, no
/// existing flow needs to be redirected.
pub(crate) fn only_adds_backends(before: &OverlayRules, after: &OverlayRules) -> bool {
    let mut without_new = after.clone();
    for (service, old) in without_new.services.iter_mut().zip(&before.services) {
        service.backends.retain(|backend| old.backends.is_empty() || old.backends.contains(backend));
    }
    before != after && *before == without_new
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::rules::{IngressRules, PublishedPort, ServicePort, VirtualService};

    fn flow(original: &str, translated: &str) -> Flow {
        let end = |text: &str| text.parse::<std::net::SocketAddr>().map(|at| (at.ip(), at.port())).unwrap();
        Flow { original: end(original), translated: end(translated) }
    }

    #[test]
    fn a_flow_is_stale_when_its_backend_is_removed() {
        let port = |protocol, published| ServicePort { protocol, published, target: 53 };
        let rules = OverlayRules {
            services: vec![VirtualService {
                name: "dns".into(),
                virtual_ips: vec!["10.0.0.2".parse().unwrap()],
                backends: vec!["10.0.0.5".parse().unwrap()],
                ports: vec![port(Protocol::Udp, 5353), port(Protocol::Tcp, 8080)],
            }],
            ingress_interface: Some("eth1".into()),
            ..OverlayRules::default()
        };

        // The arguments are a UDP flow's destination before and after NAT.
        let is_stale = |original, translated| flow(original, translated).is_stale_in_overlay(&rules);
        assert!(!is_stale("10.0.0.2:53", "10.0.0.5:53"));
        assert!(is_stale("10.0.0.2:53", "10.0.0.6:53"), "the destination is not a backend");
        assert!(is_stale("10.0.0.2:53", "10.0.0.2:53"), "the flow began while there was no backend");
        assert!(is_stale("10.0.0.3:53", "10.0.0.5:53"), "the service was removed");
        assert!(!is_stale("172.18.0.2:5353", "10.0.0.5:53"));
        assert!(is_stale("172.18.0.2:5353", "10.0.0.6:53"));
        assert!(is_stale("172.18.0.2:8080", "10.0.0.5:53"), "the port is only published for TCP");
        assert!(!is_stale("10.0.0.7:53", "10.0.0.7:53"), "the flow is unrelated to any service");

        // Only the ingress network serves published ports.
        let inside = OverlayRules { ingress_interface: None, ..rules.clone() };
        assert!(flow("172.18.0.2:5353", "10.0.0.5:53").is_stale_in_overlay(&inside));
    }

    #[test]
    fn only_adding_a_backend_leaves_flows_alone() {
        let rules = |backends: &[u8]| OverlayRules {
            services: vec![VirtualService {
                name: "dns".into(),
                virtual_ips: vec!["10.0.0.2".parse().unwrap()],
                backends: backends.iter().map(|host| IpAddr::from([10, 0, 0, *host])).collect(),
                ports: Vec::new(),
            }],
            ..OverlayRules::default()
        };
        assert!(only_adds_backends(&rules(&[5]), &rules(&[4, 5])));
        for (before, after) in [(&[][..], &[5][..]), (&[5], &[6]), (&[5, 6], &[5]), (&[5], &[5])] {
            assert!(!only_adds_backends(&rules(before), &rules(after)), "{before:?} to {after:?}");
        }
        assert!(!only_adds_backends(&rules(&[5]), &OverlayRules::default()));
    }

    #[test]
    fn a_flow_is_stale_when_its_port_leads_elsewhere() {
        let bridge = crate::rules::BridgeRules {
            name: "docker0".into(),
            subnets: vec!["172.17.0.0/16".parse().unwrap(), "172.18.0.0/16".parse().unwrap()],
            masquerade: true,
            internal: false,
        };
        let port = |host_ip: Option<&str>, host_port, to: &str| PublishedPort {
            protocol: Protocol::Udp,
            host_ip: host_ip.map(|host| host.parse().unwrap()),
            host_port,
            to: to.parse().unwrap(),
            bridge: "docker0".into(),
        };

        let rules = NodeRules {
            bridges: vec![bridge],
            published: vec![
                port(None, 53, "172.17.0.2:53"),
                port(Some("127.0.0.1"), 54, "172.17.0.3:53"),
                port(Some("0.0.0.0"), 55, "172.17.0.4:53"),
            ],
            ingress: Some(IngressRules {
                bridge: "docker_gwbridge".into(),
                to: vec!["172.18.0.2".parse().unwrap()],
                ports: [(Protocol::Udp, 30000), (Protocol::Tcp, 30001)].into(),
            }),
        };

        // The arguments are a UDP flow's destination before and after NAT.
        let is_stale = |original, translated| flow(original, translated).is_stale_on_node(&rules);
        assert!(!is_stale("192.0.2.1:53", "172.17.0.2:53"));
        assert!(is_stale("192.0.2.1:53", "172.17.0.3:53"), "the port belongs to another container");
        assert!(is_stale("192.0.2.1:53", "192.0.2.1:53"), "the flow began before the port was published");
        assert!(is_stale("192.0.2.1:54", "172.17.0.3:53"), "the port is only published on 127.0.0.1");
        assert!(!is_stale("127.0.0.1:54", "172.17.0.3:53"));
        assert!(!is_stale("192.0.2.1:55", "172.17.0.4:53"), "0.0.0.0 stands for every address");
        assert!(is_stale("192.0.2.1:56", "172.17.0.2:53"), "the port is no longer published");
        assert!(!is_stale("192.0.2.1:30000", "172.18.0.2:30000"));
        assert!(is_stale("192.0.2.1:30001", "172.18.0.2:30001"), "the ingress port is only published for TCP");
        assert!(
            !is_stale("192.0.2.1:56", "192.0.2.1:56") && !is_stale("172.17.0.2:53", "172.17.0.2:53"),
            "the flows are unrelated to published ports"
        );
        assert!(!is_stale("192.0.2.1:99", "203.0.113.9:99"), "another program translated the flow");
    }
}
