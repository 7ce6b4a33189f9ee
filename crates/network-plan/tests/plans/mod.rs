//! Proptest strategies for realistic plans, shared by the tests here and those that use a real kernel. Like the
//! drivers' plans, they satisfy these invariants:
//!
//! - A name always refers to the same kind of link, and a port's bridge is in the plan.
//! - No address or table entry appears twice.
//! - All links have the same MTU, because a bridge automatically takes the smallest MTU of its ports.
//! - Sysctls that affect other state (`disable_ipv6`, `promote_secondaries`) are always set.
#![allow(dead_code, clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use proptest::prelude::*;
use proptest::sample::subsequence;
use swarm_types::Cidr;

use super::plan::*;

pub const BRIDGES: [&str; 2] = ["br0", "br1"];
pub const VXLANS: [&str; 2] = ["vxlan0", "vxlan1"];
pub const VETHS: [&str; 3] = ["vetha", "vethb", "vethc"];

pub fn a_mac() -> impl Strategy<Value = Mac> + Clone {
    (1..6_u8).prop_map(|n| Mac([2, 0x42, 10, 0, 0, n]))
}

pub fn any_address() -> impl Strategy<Value = Cidr> {
    let parse_cidr = |text: String| text.parse().unwrap();
    prop_oneof![
        (1..5_u8, prop_oneof![Just(24), Just(32)])
            .prop_map(move |(n, prefix)| parse_cidr(format!("10.0.0.{n}/{prefix}"))),
        (1..4_u8, prop_oneof![Just(64), Just(128)])
            .prop_map(move |(n, prefix)| parse_cidr(format!("fd00::{n}/{prefix}"))),
    ]
}

/// The randomly generated properties that all kinds of link have. The `usize` selects the link's bridge from a list of
/// bridges. If it is out of range, the link has no bridge.
type Basics = (Option<Mac>, Vec<Cidr>, bool, bool, usize, BridgePort);

fn basics() -> impl Strategy<Value = Basics> {
    // The links' MAC addresses must differ from those in the generated forwarding entries, because a bridge adds its
    // own entry for each port's address.
    let mac = (1..6_u8).prop_map(|n| Mac([2, 0x42, 10, 0, 1, n]));
    let port = any::<[bool; 4]>();
    let port =
        port.prop_map(|[isolated, learning, flooding, hairpin]| BridgePort { isolated, learning, flooding, hairpin });
    let addresses = proptest::collection::vec(any_address(), 0..5);
    (proptest::option::of(mac), addresses, any::<bool>(), any::<bool>(), 0..3_usize, port)
}

/// Builds a link from its generated properties. Duplicate addresses are dropped, as are IPv6 ones unless `ipv6` is set.
fn link(name: &str, kind: LinkKind, mtu: u32, basics: Basics, ipv6: bool, bridges: &[&str]) -> LinkPlan {
    let (mac, addresses, only_these_addresses, localnet, bridge_index, port) = basics;
    let mut link = LinkPlan::new(name, kind);
    link.mac = mac;
    link.mtu = Some(mtu);
    link.only_these_addresses = only_these_addresses;

    for cidr in addresses.into_iter().filter(|cidr| ipv6 || !cidr.is_ipv6()) {
        if !link.addresses.iter().any(|existing| existing.address == cidr.address) {
            link.addresses.push(cidr);
        }
    }

    link.sysctls = vec![(format!("net/ipv4/conf/{name}/route_localnet"), u8::from(localnet).to_string())];

    let is_bridge = bridges.contains(&name);
    if !is_bridge && let Some(bridge) = bridges.get(bridge_index) {
        link.master = Some((*bridge).to_owned());
        link.port = port;
    }
    link
}

pub fn a_plan() -> impl Strategy<Value = NetPlan> {
    any::<bool>().prop_flat_map(|ipv6| {
        // An entry has a MAC address, an interface's index and a host number.
        let entries = proptest::collection::vec((a_mac(), 0..8_usize, 1..4_u8), 0..12);
        // A route maps a destination to a link's index.
        let routes = proptest::collection::btree_map(0..3_u8, 0..7_usize, 0..3);
        let forward = any::<bool>();

        (some_links(ipv6), entries, routes, forward).prop_map(move |(links, entries, routes, forward)| {
            let mut plan = NetPlan { links, ..NetPlan::default() };
            fill_tables(&mut plan, &entries);
            fill_routes(&mut plan, routes);
            fill_sysctls(&mut plan, ipv6, forward);
            plan
        })
    })
}

/// Generates the loopback link, followed by some of the bridges, VXLAN links and veths.
fn some_links(ipv6: bool) -> impl Strategy<Value = Vec<LinkPlan>> {
    let mtu = prop_oneof![Just(1400), Just(1450), Just(1500)];
    let basics = proptest::collection::vec(basics(), BRIDGES.len() + VXLANS.len() + VETHS.len());

    (some_of(&BRIDGES), some_ports(), mtu, basics).prop_map(move |(bridges, ports, mtu, basics)| {
        let kinds = bridges.iter().map(|name| (*name, LinkKind::Bridge)).chain(ports);

        let mut links = vec![LinkPlan::new("lo", LinkKind::Existing)];
        for ((name, kind), basics) in kinds.zip(basics) {
            links.push(link(name, kind, mtu, basics, ipv6, &bridges));
        }
        links
    })
}

/// Generates the names and kinds of links that a bridge can have as ports.
fn some_ports() -> impl Strategy<Value = Vec<(&'static str, LinkKind)>> {
    (some_of(&VXLANS), some_of(&VETHS), 1..3_u32, 1..3_u8).prop_map(|(vxlans, veths, vni, node)| {
        let vxlans = vxlans.into_iter().map(|name| (name, vxlan(name, vni, node)));
        let veths = veths.into_iter().map(|name| (name, veth(name)));
        vxlans.chain(veths).collect()
    })
}

fn some_of(names: &'static [&'static str]) -> impl Strategy<Value = Vec<&'static str>> {
    subsequence(names, 0..=names.len())
}

fn vxlan(name: &str, vni: u32, node: u8) -> LinkKind {
    // VNIs must be unique within a namespace.
    let vni = if name == VXLANS[0] { vni } else { vni + 10 };
    LinkKind::Vxlan(VxlanPlan { vni, port: 4789, local: ip(192, node) })
}

fn veth(name: &str) -> LinkKind {
    LinkKind::Veth { peer: format!("{name}-far"), peer_mac: None, peer_namespace: Namespace::Pid(1) }
}

fn fill_routes(plan: &mut NetPlan, routes: BTreeMap<u8, usize>) {
    for (network, dev) in routes {
        let destination = Cidr { address: ip(11, network), prefix: 32 };
        if let Some(dev) = plan.links.get(1 + dev) {
            plan.routes.push(RoutePlan { destination, via: None, dev: dev.name.clone() });
        }
    }
}

fn fill_sysctls(plan: &mut NetPlan, ipv6: bool, forward: bool) {
    let on = |on: bool| u8::from(on).to_string();
    plan.sysctls =
        vec![("net/ipv4/ip_forward".into(), on(forward)), ("net/ipv4/conf/all/promote_secondaries".into(), "1".into())];

    let interfaces = ["default"].into_iter().chain(BRIDGES).chain(VXLANS).chain(VETHS);
    plan.sysctls_if_present =
        interfaces.map(|interface| (format!("net/ipv6/conf/{interface}/disable_ipv6"), on(!ipv6))).collect();
}

pub fn ip(net: u8, n: u8) -> IpAddr {
    Ipv4Addr::new(net, 0, 0, n).into()
}

/// Fills the tables of all bridge ports and VXLAN links. An entry has a MAC address, a link's index and a host number.
fn fill_tables(plan: &mut NetPlan, entries: &[(Mac, usize, u8)]) {
    fill_bridge_tables(plan, entries);

    let vxlans = VXLANS.into_iter().filter(|name| plan.links.iter().any(|link| link.name == *name));
    let vxlans: Vec<&str> = vxlans.collect();
    for (position, vxlan) in vxlans.into_iter().enumerate() {
        // There are at most two VXLAN links, so some entries go to none.
        let own_entries = entries.iter().filter(|(_, link_index, _)| link_index % 3 == position);
        fill_vxlan_tables(plan, vxlan, own_entries.map(|&(mac, _, host)| (mac, host)));
    }
}

/// Gives every bridge port a table. Within a bridge, the last entry for a MAC address wins.
fn fill_bridge_tables(plan: &mut NetPlan, entries: &[(Mac, usize, u8)]) {
    let ports: Vec<&LinkPlan> = plan.links.iter().filter(|link| link.master.is_some()).collect();
    for port in &ports {
        plan.forwarding.insert(port.name.clone(), BTreeSet::new());
    }

    let mut port_by_bridge_and_mac = BTreeMap::new();
    for &(mac, link_index, _) in entries {
        if let Some(port) = ports.get(link_index) {
            port_by_bridge_and_mac.insert((&port.master, mac), &port.name);
        }
    }
    for ((_, mac), port) in port_by_bridge_and_mac {
        plan.forwarding.get_mut(port).unwrap().insert(ForwardingEntry { mac, to: ForwardTo::Port });
    }
}

/// Gives a VXLAN link its remotes and neighbours. The last entry for an address wins.
fn fill_vxlan_tables(plan: &mut NetPlan, vxlan: &str, entries: impl Iterator<Item = (Mac, u8)>) {
    let mut remote_by_mac = BTreeMap::new();
    let mut mac_by_ip = BTreeMap::new();
    for (mac, host) in entries {
        remote_by_mac.insert(mac, ForwardTo::Remote(ip(192, host)));
        mac_by_ip.insert(ip(10, host), mac);
    }

    let forwarding = plan.forwarding.entry(vxlan.to_owned()).or_default();
    forwarding.extend(remote_by_mac.into_iter().map(|(mac, to)| ForwardingEntry { mac, to }));
    plan.neighbors.insert(vxlan.to_owned(), mac_by_ip.into_iter().map(|(ip, mac)| Neighbor { ip, mac }).collect());
}
