//! Compiles [`NodeRules`] into an nftables table and the sysctls that it needs.
//!
//! The table is equivalent to Docker's rules. The `forward` chain filters traffic, `published` does DNAT to containers
//! and the ingress network, and `postrouting` does SNAT. Only the first packet of a connection traverses more than one
//! rule.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::model::network;
use super::table::*;
use super::{BridgeRules, IngressRules, NodeRules, PublishedPort};

/// The table's name.
pub const TABLE: &str = "swarmlab";

const BRIDGES: &str = "bridges";
const INTERNAL: &str = "internal-bridges";
const SAME: &str = "same-bridge";
const INGRESS: &str = "ingress-ports";

/// Returns the table that implements `rules`, or `None` if no table is needed.
///
/// If two containers publish the same port, the first in sort order wins. A published port is skipped if its host
/// address and the container's address have different IP versions, because NAT can't translate between them.
pub fn table(rules: &NodeRules) -> Option<Table> {
    let ingress = rules.ingress.as_ref().filter(|ingress| !ingress.ports.is_empty() && !ingress.to.is_empty());
    if rules.bridges.is_empty() && rules.published.is_empty() && ingress.is_none() {
        return None;
    }

    let bridges: BTreeMap<&str, &BridgeRules> =
        rules.bridges.iter().map(|bridge| (bridge.name.as_str(), bridge)).collect();
    let sets = sets(rules, &bridges, ingress);
    let chains = chains(&sets, &bridges, ingress);
    Some(Table { name: TABLE.into(), sets, chains })
}

/// Returns the table's sets and maps, leaving out empty ones.
fn sets(rules: &NodeRules, bridges: &BTreeMap<&str, &BridgeRules>, ingress: Option<&IngressRules>) -> Vec<Set> {
    let mut sets = Vec::new();

    let interfaces = open_bridges(rules);
    if !interfaces.is_empty() {
        sets.push(members(BRIDGES, [Kind::Interface], interfaces.iter().map(|name| vec![interface(name)])));
    }

    let internal = bridges.values().filter(|bridge| bridge.internal);
    let internal: Vec<Vec<Datum>> = internal.map(|bridge| vec![interface(&bridge.name)]).collect();
    if !internal.is_empty() {
        sets.push(members(INTERNAL, [Kind::Interface], internal));
    }

    if !bridges.is_empty() {
        let both = bridges.keys().map(|name| vec![interface(name), interface(name)]);
        sets.push(members(SAME, [Kind::Interface, Kind::Interface], both));
    }

    if let Some(ingress) = ingress {
        let ports = ingress.ports.iter().map(|(protocol, port)| vec![Datum::Protocol(*protocol), Datum::Port(*port)]);
        sets.push(members(INGRESS, [Kind::Protocol, Kind::Port], ports));
    }

    sets.extend(published_maps(&rules.published));
    sets
}

/// Returns the table's chains, whose rules refer only to the sets that exist.
fn chains(sets: &[Set], bridges: &BTreeMap<&str, &BridgeRules>, ingress: Option<&IngressRules>) -> Vec<Chain> {
    let has_set = |name: &str| sets.iter().any(|set| set.name == name);
    let dnat_rules = published(ingress.map_or(&[], |ingress| &ingress.to), &has_set);
    let mut chains = vec![
        Chain::filter("raw-prerouting", Hook::Prerouting, RAW, raw_prerouting()),
        Chain::filter("forward", Hook::Forward, FILTER, forward(&has_set)),
    ];

    if !dnat_rules.is_empty() {
        let jump_if_local = Rule::new([Match::LocalDestination], Action::Jump("published".into()));
        chains.extend([
            Chain::nat("prerouting", Hook::Prerouting, DSTNAT, vec![jump_if_local.clone()]),
            Chain::nat("output", Hook::Output, DSTNAT, vec![jump_if_local]),
        ]);
    }

    let snat_rules = postrouting(bridges, &has_set);
    if !snat_rules.is_empty() {
        chains.push(Chain::nat("postrouting", Hook::Postrouting, SRCNAT, snat_rules));
    }

    if !dnat_rules.is_empty() {
        chains.push(Chain::new("published", dnat_rules));
    }
    chains
}

/// Returns the sysctls that the rules need, as (path under `/proc/sys`, value).
///
/// The sysctls enable IP forwarding and traffic between 127.0.0.1 and containers. They also keep bridged traffic out of
/// netfilter; otherwise a container couldn't reach itself through the node's address. When the list is applied, sysctls
/// that don't exist (because a bridge or kernel module is missing) are skipped.
pub fn settings(rules: &NodeRules) -> Vec<(String, String)> {
    if table(rules).is_none() {
        return Vec::new();
    }

    let mut settings: Vec<(String, String)> = [
        ("net/ipv4/ip_forward", "1"),
        ("net/bridge/bridge-nf-call-iptables", "0"),
        ("net/bridge/bridge-nf-call-ip6tables", "0"),
    ]
    .map(|(key, value)| (key.into(), value.into()))
    .into();

    let mut subnets = rules.bridges.iter().filter(|bridge| !bridge.internal).flat_map(|bridge| &bridge.subnets);
    if subnets.any(|subnet| subnet.is_ipv6()) {
        settings.push(("net/ipv6/conf/all/forwarding".into(), "1".into()));
    }

    for bridge in open_bridges(rules) {
        settings.push((format!("net/ipv4/conf/{bridge}/route_localnet"), "1".into()));
    }
    settings
}

/// Returns the bridges that may receive connections from outside.
fn open_bridges(rules: &NodeRules) -> BTreeSet<&str> {
    let internal: BTreeSet<&str> =
        rules.bridges.iter().filter(|bridge| bridge.internal).map(|bridge| bridge.name.as_str()).collect();
    let named = rules.bridges.iter().map(|bridge| bridge.name.as_str());
    let published = rules.published.iter().map(|port| port.bridge.as_str());
    let ingress = rules.ingress.iter().map(|ingress| ingress.bridge.as_str());
    named.chain(published).chain(ingress).filter(|name| !internal.contains(name)).collect()
}

fn interface(name: &str) -> Datum {
    Datum::Interface(name.into())
}

fn members<const N: usize>(name: &str, key: [Kind; N], elements: impl IntoIterator<Item = Vec<Datum>>) -> Set {
    let elements = elements.into_iter().map(|element| (element, Target::Nothing)).collect();
    Set { name: name.into(), key: key.into(), mapped: Mapped::Nothing, elements }
}

/// The host addresses on which a port is published.
#[derive(Clone, Copy)]
enum Binding {
    OneAddress,
    AllAddresses,
}

/// Returns the name of an nftables map of published ports.
fn published_map_name(family: Family, binding: Binding) -> &'static str {
    match (family, binding) {
        (Family::V4, Binding::AllAddresses) => "published-ports",
        (Family::V6, Binding::AllAddresses) => "published-ports6",
        (Family::V4, Binding::OneAddress) => "published-addresses",
        (Family::V6, Binding::OneAddress) => "published-addresses6",
    }
}

fn published_maps(published: &[PublishedPort]) -> Vec<Set> {
    let mut published: Vec<&PublishedPort> = published.iter().collect();
    published.sort();

    let mut maps = Vec::new();
    for family in Family::ALL {
        maps.push(published_map(&published, family, Binding::OneAddress));
        maps.push(published_map(&published, family, Binding::AllAddresses));
    }
    maps.retain(|map| !map.elements.is_empty());
    maps
}

/// Returns the map from host ports to containers, for the ports of one family and binding. The first claim wins.
fn published_map(published: &[&PublishedPort], family: Family, binding: Binding) -> Set {
    let mut elements = BTreeMap::new();
    for port in published {
        let Some(key) = published_element_key(port, family, binding) else { continue };

        let container = vec![Datum::Address(port.to.ip()), Datum::Port(port.to.port())];
        elements.entry(key).or_insert(Target::Values(container));
    }

    Set {
        name: published_map_name(family, binding).into(),
        key: published_key(family, binding).into_iter().map(Field::kind).collect(),
        mapped: Mapped::Values(vec![Kind::Address(family), Kind::Port]),
        elements,
    }
}

/// Returns a port's key in the map for `family` and `binding`, or `None` if it doesn't belong in that map.
fn published_element_key(port: &PublishedPort, family: Family, binding: Binding) -> Option<Vec<Datum>> {
    if Family::of(port.to.ip()) != family || port.host_ip.is_some_and(|host| Family::of(host) != family) {
        return None;
    }

    let host = port.host_ip.filter(|address| !address.is_unspecified());
    let mut key = match (binding, host) {
        (Binding::OneAddress, Some(address)) => vec![Datum::Address(address)],
        (Binding::AllAddresses, None) => Vec::new(),
        _ => return None,
    };
    key.extend([Datum::Protocol(port.protocol), Datum::Port(port.host_port)]);
    Some(key)
}

/// Returns the packet fields by which a published port is looked up.
fn published_key(family: Family, binding: Binding) -> Vec<Field> {
    let port = Field::Port(End::Destination);
    match binding {
        Binding::OneAddress => vec![Field::Address(family, End::Destination), Field::Protocol, port],
        Binding::AllAddresses => vec![Field::Protocol, port],
    }
}

/// Returns the DNAT rules for connections to the node's own addresses. Connections to `::1` aren't translated, because
/// the kernel can't route them from the loopback interface to a container. The `route_localnet` sysctl allows that only
/// for IPv4.
fn published(ingress: &[IpAddr], has_set: &impl Fn(&str) -> bool) -> Vec<Rule> {
    let mut rules = Vec::new();
    for family in Family::ALL {
        let family_rules = published_in_family(family, ingress, has_set);

        // Exempt `::1` ahead of any IPv6 rules.
        if family == Family::V6 && !family_rules.is_empty() {
            let loopback = Match::Network(End::Destination, IpAddr::V6(Ipv6Addr::LOCALHOST), 128);
            rules.push(Rule::new([loopback], Action::Return));
        }
        rules.extend(family_rules);
    }
    rules
}

fn published_in_family(family: Family, ingress: &[IpAddr], has_set: &impl Fn(&str) -> bool) -> Vec<Rule> {
    let mut rules = Vec::new();

    // The routing mesh comes first, then the ports of individual containers.
    if let Some(to) = ingress.iter().find(|to| Family::of(**to) == family) {
        let port = [Field::Protocol, Field::Port(End::Destination)];
        let matches = [Match::Family(family), Match::Member(port.into(), INGRESS.into())];
        rules.push(Rule::new(matches, Action::Destination(*to)));
    }
    for binding in [Binding::OneAddress, Binding::AllAddresses] {
        let map = published_map_name(family, binding);
        if has_set(map) {
            let fields = published_key(family, binding);
            rules.push(Rule::new([Match::Family(family)], Action::Translate(family, fields, map.into())));
        }
    }
    rules
}

/// Returns the rules that run before connection tracking.
///
/// The `route_localnet` sysctl makes interfaces accept packets to and from 127.0.0.0/8. Containers and neighbouring
/// machines could use that to reach services that listen only on loopback, so these rules drop such packets. Our own
/// NAT traffic isn't affected, because it has no loopback address at this hook.
///
/// VXLAN packets stay tracked, as in Docker. Exempting them would hide them from the node's own NAT rules.
fn raw_prerouting() -> Vec<Rule> {
    let loopback = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0));
    let foreign = |end| {
        let matches = [Match::interface_is_not(Side::In, "lo"), Match::Network(end, loopback, 8)];
        Rule::new(matches, Action::Drop)
    };
    vec![foreign(End::Destination), foreign(End::Source)]
}

/// Returns the forwarding rules. They accept established connections, isolate internal bridges, and let new connections
/// reach a container only through a published port. Docker achieves the same with its isolation chains and the policy
/// of its `FORWARD` chain.
fn forward(has: &impl Fn(&str) -> bool) -> Vec<Rule> {
    let interface_in = |side, set: &str| Match::Member(vec![Field::Interface(side)], set.into());
    let mut rules = vec![Rule::new([Match::Established], Action::Accept)];
    if has(SAME) {
        let both = vec![Field::Interface(Side::In), Field::Interface(Side::Out)];
        rules.push(Rule::new([Match::Member(both, SAME.into())], Action::Accept));
    }
    if has(INTERNAL) {
        rules.push(Rule::new([interface_in(Side::In, INTERNAL)], Action::Drop));
        rules.push(Rule::new([interface_in(Side::Out, INTERNAL)], Action::Drop));
    }
    rules.push(Rule::new([Match::Translated], Action::Accept));
    if has(BRIDGES) {
        rules.push(Rule::new([interface_in(Side::Out, BRIDGES)], Action::Drop));
    }
    rules
}

/// Returns the SNAT rules. Two kinds of connection are always masqueraded, because their replies would otherwise bypass
/// NAT: connections from the node's loopback address, and hairpin connections (which return to the bridge that they
/// came from). Other connections are masqueraded if the bridge has `masquerade` set.
fn postrouting(bridges: &BTreeMap<&str, &BridgeRules>, has_set: &impl Fn(&str) -> bool) -> Vec<Rule> {
    let mut rules = Vec::new();
    if has_set(BRIDGES) {
        let loopback = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0));
        let to = Match::Member(vec![Field::Interface(Side::Out)], BRIDGES.into());
        rules.push(Rule::new([Match::Network(End::Source, loopback, 8), to], Action::Masquerade));
    }

    for bridge in bridges.values().filter(|bridge| !bridge.internal) {
        let nets: BTreeSet<(IpAddr, u8)> = bridge.subnets.iter().map(|subnet| network(*subnet)).collect();
        for (address, prefix) in nets {
            let from = Match::Network(End::Source, address, prefix);
            let to_bridge = Match::interface_is(Side::Out, &bridge.name);
            rules.push(Rule::new([from.clone(), to_bridge, Match::Translated], Action::Masquerade));
            if bridge.masquerade {
                let to_elsewhere = Match::interface_is_not(Side::Out, &bridge.name);
                rules.push(Rule::new([from, to_elsewhere], Action::Masquerade));
            }
        }
    }
    rules
}
