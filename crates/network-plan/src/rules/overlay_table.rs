//! Compiles [`OverlayRules`] into an nftables table.
//!
//! Each service has a chain that balances connections round-robin across its backends. Verdict maps dispatch virtual
//! IPs and published ports to these chains, so the cost per packet doesn't depend on the number of services. Balanced
//! connections are SNATed to the node's load balancer address, so that replies return here for reverse translation. NAT
//! chains see only the first packet of a connection; conntrack handles the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::model::network;
use super::table::*;
use super::text::protocol_keyword;
use super::{OverlayRules, Protocol, VirtualService};

/// The table's name.
pub const TABLE: &str = "swarmlab";
/// The maximum length of the service name within a chain name. Docker allows 63 characters.
const MAX_NAME_LENGTH: usize = 63;

/// Returns the table that implements `rules`, or `None` if no table is needed.
///
/// Two services can claim the same virtual IP or published port when a removed service's address is reassigned before
/// that service's last tasks have exited. A service with backends then takes precedence, and ties are broken by name.
///
/// A service refuses IPv4 connections unless it has an IPv4 backend and the node has an IPv4 load balancer address. The
/// same goes for IPv6.
pub fn table(rules: &OverlayRules) -> Option<Table> {
    let mut services: Vec<&VirtualService> = rules.services.iter().collect();
    // `false` sorts first, so services with backends make their claims first.
    services.sort_by_key(|service| (service.backends.is_empty(), *service));

    let mut builder = Builder::default();
    for service in services {
        let name = builder.name(&service.name);
        let backends = |family| reachable_backends(rules, service, family);
        builder.add_virtual_ips(service, &name, &backends);
        if rules.ingress_interface.is_some() {
            builder.add_ports(service, &name, &backends);
        }
    }
    if builder.sets.is_empty() {
        return None;
    }

    // Add the NAT chains even if there are no backends. The chains keep conntrack active, so existing connections
    // survive the removal of the last backend.
    let interface = rules.ingress_interface.as_deref();
    let mut chains = vec![Chain::nat("prerouting", Hook::Prerouting, DSTNAT, prerouting(&builder, interface))];
    let refused = refused(&builder, interface);
    if !refused.is_empty() {
        chains.push(Chain::filter("input", Hook::Input, FILTER, refused));
    }
    chains.push(Chain::nat("postrouting", Hook::Postrouting, SRCNAT, postrouting(rules)));
    chains.append(&mut builder.chains);
    Some(Table { name: TABLE.into(), sets: builder.sets, chains })
}

/// Returns a service's backends in one family, sorted. There are none if the load balancer has no such address.
fn reachable_backends(rules: &OverlayRules, service: &VirtualService, family: Family) -> Vec<IpAddr> {
    let in_family = |address: &IpAddr| Family::of(*address) == family;
    if !rules.load_balancer.iter().any(in_family) {
        return Vec::new();
    }
    let backends: BTreeSet<IpAddr> = service.backends.iter().copied().filter(in_family).collect();
    backends.into_iter().collect()
}

const PORTS: &str = "ports";
const REFUSED_PORTS: &str = "refused-ports";

fn services_map(family: Family) -> &'static str {
    match family {
        Family::V4 => "services",
        Family::V6 => "services6",
    }
}

fn refused_set(family: Family) -> &'static str {
    match family {
        Family::V4 => "refused",
        Family::V6 => "refused6",
    }
}

/// The sets and chains of a table under construction.
#[derive(Default)]
struct Builder {
    names: BTreeSet<String>,
    addresses: BTreeSet<IpAddr>,
    taken: BTreeSet<(Protocol, u16)>,
    sets: Vec<Set>,
    chains: Vec<Chain>,
}

impl Builder {
    /// Returns a unique, sanitized name for a service's chains.
    fn name(&mut self, service: &str) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        let wanted: String = service.chars().take(MAX_NAME_LENGTH).map(plain).collect();
        let mut name = wanted.clone();
        let mut number = 2;
        while !self.names.insert(name.clone()) {
            name = format!("{wanted}_{number}");
            number += 1;
        }
        name
    }

    fn insert(&mut self, set: &str, key: Vec<Kind>, element: Vec<Datum>, target: Target) {
        let index = match self.sets.iter().position(|existing| existing.name == set) {
            Some(index) => index,
            None => {
                let mapped = if target == Target::Nothing { Mapped::Nothing } else { Mapped::Chain };
                self.sets.push(Set { name: set.into(), key, mapped, elements: BTreeMap::new() });
                self.sets.len() - 1
            }
        };
        if let Some(existing) = self.sets.get_mut(index) {
            existing.elements.insert(element, target);
        }
    }

    /// Sends a service's virtual IPs to a chain that balances them, or refuses them if there are no backends.
    fn add_virtual_ips(&mut self, service: &VirtualService, name: &str, backends: &impl Fn(Family) -> Vec<IpAddr>) {
        let chain = format!("service-{name}");
        let mut rules = Vec::new();
        for family in Family::ALL {
            // Claim the addresses that no earlier service has.
            let mut claimed = Vec::new();
            for &address in &service.virtual_ips {
                if Family::of(address) == family && self.addresses.insert(address) {
                    claimed.push(address);
                }
            }
            if claimed.is_empty() {
                continue;
            }

            let backends = backends(family);
            let (set, target) = if backends.is_empty() {
                (refused_set(family), Target::Nothing)
            } else {
                rules.push(Rule::new([Match::Family(family)], Action::Balance(backends, None)));
                (services_map(family), Target::Chain(chain.clone()))
            };
            for address in claimed {
                self.insert(set, vec![Kind::Address(family)], vec![Datum::Address(address)], target.clone());
            }
        }

        if !rules.is_empty() {
            self.chains.push(Chain::new(chain, rules));
        }
    }

    /// Sends each published port to a chain that balances it, or refuses it if there are no backends. Skips the ports
    /// that an earlier service has taken.
    fn add_ports(&mut self, service: &VirtualService, name: &str, backends: &impl Fn(Family) -> Vec<IpAddr>) {
        for port in &service.ports {
            if !self.taken.insert((port.protocol, port.published)) {
                continue;
            }

            let chain = format!("port-{}-{}-{name}", protocol_keyword(port.protocol), port.published);
            let mut rules = Vec::new();
            for family in Family::ALL {
                let backends = backends(family);
                if !backends.is_empty() {
                    let matches = [Match::Family(family), Match::Transport(BTreeSet::from([port.protocol]))];
                    rules.push(Rule::new(matches, Action::Balance(backends, Some(port.target))));
                }
            }

            let element = vec![Datum::Protocol(port.protocol), Datum::Port(port.published)];
            let key = vec![Kind::Protocol, Kind::Port];
            if rules.is_empty() {
                self.insert(REFUSED_PORTS, key, element, Target::Nothing);
            } else {
                self.insert(PORTS, key, element, Target::Chain(chain.clone()));
                self.chains.push(Chain::new(chain, rules));
            }
        }
    }

    fn has(&self, set: &str) -> bool {
        self.sets.iter().any(|existing| existing.name == set)
    }
}

fn any_transport() -> Match {
    Match::Transport(BTreeSet::from([Protocol::Tcp, Protocol::Udp, Protocol::Sctp]))
}

fn port_fields() -> Vec<Field> {
    vec![Field::Protocol, Field::Port(End::Destination)]
}

/// Returns the rules that dispatch a connection to its service's chain.
fn prerouting(builder: &Builder, ingress: Option<&str>) -> Vec<Rule> {
    let mut rules = Vec::new();
    if let Some(interface) = ingress
        && builder.has(PORTS)
    {
        let from = Match::interface_is(Side::In, interface);
        rules.push(Rule::new([from], Action::Choose(port_fields(), PORTS.into())));
    }
    for family in Family::ALL.into_iter().filter(|family| builder.has(services_map(*family))) {
        let field = Field::Address(family, End::Destination);
        rules.push(Rule::new([any_transport()], Action::Choose(vec![field], services_map(family).into())));
    }
    rules
}

/// Returns the rules that reject connections to services without backends. The kernel would normally reject those
/// connections anyway, because nothing listens in this namespace. Explicit rules are better because they show up in
/// `nft list`, and they also work if a process does listen here.
fn refused(builder: &Builder, ingress: Option<&str>) -> Vec<Rule> {
    let mut conditions = Vec::new();
    if let Some(interface) = ingress
        && builder.has(REFUSED_PORTS)
    {
        let from = Match::interface_is(Side::In, interface);
        conditions.push(vec![from, Match::Member(port_fields(), REFUSED_PORTS.into())]);
    }
    for family in Family::ALL.into_iter().filter(|family| builder.has(refused_set(*family))) {
        let field = Field::Address(family, End::Destination);
        conditions.push(vec![Match::Member(vec![field], refused_set(family).into())]);
    }

    let mut rules = Vec::new();
    for matches in conditions {
        let tcp = Match::Transport([Protocol::Tcp].into());
        let others = Match::Transport([Protocol::Udp, Protocol::Sctp].into());
        rules.push(Rule::new([matches.clone(), vec![tcp]].concat(), Action::Reset));
        rules.push(Rule::new([matches, vec![others]].concat(), Action::Unreachable));
    }
    rules
}

/// Returns the SNAT rules. The new source address is the load balancer address in the destination's subnet. If that
/// subnet has no load balancer address, the rules use the first load balancer address of the same IP version.
fn postrouting(rules: &OverlayRules) -> Vec<Rule> {
    let mut found = Vec::new();
    for family in Family::ALL {
        let addresses: Vec<IpAddr> =
            rules.load_balancer.iter().copied().filter(|address| Family::of(*address) == family).collect();

        // With a single address, the fallback rule below is enough.
        if addresses.len() > 1 {
            found.extend(snat_by_subnet(rules, &addresses));
        }

        if let Some(first) = addresses.first() {
            found.push(Rule::new([Match::Family(family), Match::Translated], Action::Source(*first)));
        }
    }
    found
}

/// Returns the rules that make each address the source of translated connections to its own subnet.
fn snat_by_subnet(rules: &OverlayRules, addresses: &[IpAddr]) -> Vec<Rule> {
    let mut found = Vec::new();
    for address in addresses {
        for subnet in rules.subnets.iter().filter(|subnet| subnet.contains(*address)) {
            let (base, prefix) = network(*subnet);
            let matches = [Match::Network(End::Destination, base, prefix), Match::Translated];
            found.push(Rule::new(matches, Action::Source(*address)));
        }
    }
    found
}
