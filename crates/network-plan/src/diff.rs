//! Computes the steps that bring a network namespace from its observed state to its planned state.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::Cidr;

use super::{
    BridgePort, ForwardTo, ForwardingEntry, LinkKind, LinkPlan, Mac, Neighbor, NetPlan, Observed, ObservedLink,
    RoutePlan,
};

/// A single change to a network namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Creates a link.
    Create(LinkPlan),
    /// Deletes a link that can't be corrected in place.
    Delete(String),
    /// Sets a link's MAC address.
    SetMac(String, Mac),
    /// Sets a link's MTU.
    SetMtu(String, u32),
    /// Attaches a link to a bridge.
    SetMaster(String, String),
    /// Sets a link's bridge port flags.
    SetPort(String, BridgePort),
    /// Adds an address to a link.
    AddAddress(String, Cidr),
    /// Removes an address from a link.
    RemoveAddress(String, Cidr),
    /// Brings a link up.
    SetUp(String),
    /// Adds or replaces a route.
    AddRoute(RoutePlan),
    /// Writes a sysctl.
    Sysctl(String, String),
    /// Updates a link's permanent neighbours: removes the first list, then adds the second.
    Neighbors(String, Vec<Neighbor>, Vec<Neighbor>),
    /// Updates a link's forwarding database (FDB) entries: removes the first list, then adds the second.
    Forwarding(String, Vec<ForwardingEntry>, Vec<ForwardingEntry>),
}

/// Returns the steps that make `observed` satisfy `plan`. The list is empty if it already does.
pub fn diff(observed: &Observed, plan: &NetPlan) -> Vec<Step> {
    let mut steps = Vec::new();
    sysctl_steps(observed, &plan.sysctls, &mut steps);
    for (key, value) in &plan.sysctls_if_present {
        if observed.sysctls.get(key).is_some_and(|seen| seen.trim() != value) {
            steps.push(Step::Sysctl(key.clone(), value.clone()));
        }
    }

    // Changing a link can make the kernel discard its routes and table entries.
    let mut lost_by_link: BTreeMap<&str, Lost> = BTreeMap::new();
    for link in &plan.links {
        lost_by_link.insert(&link.name, link_steps(observed, link, &mut steps));
    }
    let lost = |link: &str| lost_by_link.get(link).copied().unwrap_or_default();

    // Add the routes and table entries that are missing now, or that the steps above will discard.
    for route in &plan.routes {
        if !observed.routes.contains(route) || lost(&route.dev).all {
            steps.push(Step::AddRoute(route.clone()));
        }
    }

    let survives = |link: &str, _: &Neighbor| !lost(link).neighbors;
    for (link, remove, add) in table_changes(&observed.neighbors, &plan.neighbors, survives) {
        steps.push(Step::Neighbors(link, remove, add));
    }

    let survives = |link: &str, entry: &ForwardingEntry| match entry.to {
        ForwardTo::Port => !lost(link).port,
        ForwardTo::Remote(_) => !lost(link).all,
    };
    for (link, remove, add) in table_changes(&observed.forwarding, &plan.forwarding, survives) {
        steps.push(Step::Forwarding(link, remove, add));
    }

    steps
}

/// The parts of a link's observed state that the kernel discards as a side effect of the plan's earlier steps. These
/// parts will be gone by the time the neighbour and forwarding tables are updated.
#[derive(Debug, Clone, Copy, Default)]
struct Lost {
    /// All state is lost, because the link is recreated.
    all: bool,
    /// The link's entries in the bridge's forwarding database (FDB) are lost, because the link moves to another bridge.
    /// Entries in a VXLAN link's own FDB survive.
    port: bool,
    /// The link's MAC address changes, which makes the kernel discard all of the link's neighbour entries, even
    /// permanent entries (`arp_netdev_event`).
    neighbors: bool,
}

fn sysctl_steps(observed: &Observed, wanted: &[(String, String)], steps: &mut Vec<Step>) {
    for (key, value) in wanted {
        if observed.sysctls.get(key).map(|seen| seen.trim()) != Some(value.as_str()) {
            steps.push(Step::Sysctl(key.clone(), value.clone()));
        }
    }
}

/// Appends the steps for one link, and returns the state that the link loses as a result.
fn link_steps(observed: &Observed, link: &LinkPlan, steps: &mut Vec<Step>) -> Lost {
    let mut seen = observed.links.get(&link.name);

    // The parameters of a VXLAN link can't be changed in place.
    if let Some(existing) = seen
        && let LinkKind::Vxlan(wanted) = link.kind
        && !existing.vxlan.is_some_and(|vxlan| vxlan.satisfies(wanted))
    {
        steps.push(Step::Delete(link.name.clone()));
        seen = None;
    }

    if let Some(seen) = seen {
        return configure_link(observed, seen, link, steps);
    }

    // A new link starts with default settings and sysctls, so ignore what was observed.
    if link.kind != LinkKind::Existing {
        steps.push(Step::Create(link.clone()));
    }
    configure_link(&Observed::default(), &ObservedLink::default(), link, steps);
    Lost { all: true, port: true, neighbors: true }
}

/// Appends the steps that turn the existing link `seen` into `link`, and returns the state that it loses as a result.
fn configure_link(observed: &Observed, seen: &ObservedLink, link: &LinkPlan, steps: &mut Vec<Step>) -> Lost {
    let name = || link.name.clone();
    let mut lost = Lost::default();

    if let Some(mac) = link.mac
        && seen.mac != Some(mac)
    {
        steps.push(Step::SetMac(name(), mac));
        lost.neighbors = true;
    }
    if let Some(mtu) = link.mtu
        && seen.mtu != mtu
    {
        steps.push(Step::SetMtu(name(), mtu));
    }

    if let Some(master) = &link.master {
        // Moving a port to another bridge resets its flags to the kernel's defaults.
        let mut port = seen.port;
        if seen.master.as_ref() != Some(master) {
            steps.push(Step::SetMaster(name(), master.clone()));
            port = BridgePort::default();
            lost.port = true;
        }
        if port != link.port {
            steps.push(Step::SetPort(name(), link.port));
        }
    }

    sysctl_steps(observed, &link.sysctls, steps);
    address_steps(seen, link, steps);
    if !seen.up {
        steps.push(Step::SetUp(name()));
    }
    lost
}

/// Appends the address changes for one link.
///
/// New IPv4 addresses are added before old ones are removed, so the link is never without an address. An IPv6 address
/// with the wrong prefix length must be removed first instead. The kernel can't change its prefix length
/// (`inet6_addr_modify`), and doesn't allow the same IPv6 address twice on a link.
fn address_steps(seen: &ObservedLink, link: &LinkPlan, steps: &mut Vec<Step>) {
    let missing = || link.addresses.iter().filter(|wanted| !seen.addresses.contains(wanted));
    let conflicts = |existing: &&Cidr| existing.is_ipv6() && missing().any(|wanted| wanted.address == existing.address);
    let (first, others): (Vec<&Cidr>, Vec<&Cidr>) =
        seen.addresses.iter().filter(|existing| !link.addresses.contains(existing)).partition(conflicts);
    let last = others.into_iter().filter(|_| link.only_these_addresses);

    steps.extend(first.into_iter().map(|cidr| Step::RemoveAddress(link.name.clone(), *cidr)));
    steps.extend(missing().map(|cidr| Step::AddAddress(link.name.clone(), *cidr)));
    steps.extend(last.map(|cidr| Step::RemoveAddress(link.name.clone(), *cidr)));
}

/// Returns the entries to remove and to add for each link whose neighbour or forwarding table differs from the plan.
/// `survives` says whether an observed entry will still exist after the earlier steps.
fn table_changes<T: Ord + Copy>(
    observed: &BTreeMap<String, BTreeSet<T>>,
    wanted: &BTreeMap<String, BTreeSet<T>>,
    survives: impl Fn(&str, &T) -> bool,
) -> Vec<(String, Vec<T>, Vec<T>)> {
    let mut changes = Vec::new();
    for (link, wanted) in wanted {
        let seen = observed.get(link).into_iter().flatten().filter(|entry| survives(link, entry));
        let seen: BTreeSet<T> = seen.copied().collect();
        let remove: Vec<T> = seen.difference(wanted).copied().collect();
        let add: Vec<T> = wanted.difference(&seen).copied().collect();
        if !remove.is_empty() || !add.is_empty() {
            changes.push((link.clone(), remove, add));
        }
    }
    changes
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::VxlanPlan;
    use super::*;
    use std::net::Ipv4Addr;

    fn bridge() -> NetPlan {
        let mut link = LinkPlan::new("docker0", LinkKind::Bridge);
        link.addresses.push("172.17.0.1/16".parse().unwrap());
        NetPlan { links: vec![link], ..NetPlan::default() }
    }

    fn seen(address: &str) -> Observed {
        let link = ObservedLink { addresses: vec![address.parse().unwrap()], up: true, ..ObservedLink::default() };
        Observed { links: BTreeMap::from([("docker0".into(), link)]), ..Observed::default() }
    }

    fn vxlan(vni: u32) -> VxlanPlan {
        VxlanPlan { vni, port: 4789, local: Ipv4Addr::new(10, 0, 0, 1).into() }
    }

    fn entry(n: u8) -> ForwardingEntry {
        let ip = Ipv4Addr::new(10, 0, 0, n);
        ForwardingEntry { mac: Mac::of_ip(ip), to: ForwardTo::Remote(ip.into()) }
    }

    #[test]
    fn a_missing_bridge_is_created_addressed_and_set_up() {
        let steps = diff(&Observed::default(), &bridge());
        assert!(matches!(steps.as_slice(), [Step::Create(_), Step::AddAddress(..), Step::SetUp(_)]));
    }

    #[test]
    fn a_satisfied_plan_needs_no_step() {
        assert_eq!(diff(&seen("172.17.0.1/16"), &bridge()), vec![]);
    }

    #[test]
    fn an_existing_link_is_never_created() {
        let plan = NetPlan { links: vec![LinkPlan::new("lo", LinkKind::Existing)], ..NetPlan::default() };
        assert_eq!(diff(&Observed::default(), &plan), vec![Step::SetUp("lo".into())]);
    }

    #[test]
    fn unplanned_addresses_are_removed_only_from_fully_owned_links() {
        let mut plan = bridge();
        let mut observed = seen("172.17.0.1/16");
        let docker0 = observed.links.get_mut("docker0").unwrap();
        docker0.addresses.push("172.18.0.9/32".parse().unwrap());
        assert_eq!(diff(&observed, &plan), vec![]);
        plan.links[0].only_these_addresses = true;
        let removal = Step::RemoveAddress("docker0".into(), "172.18.0.9/32".parse().unwrap());
        assert_eq!(diff(&observed, &plan), vec![removal]);
    }

    #[test]
    fn unplanned_table_entries_are_removed() {
        let plan = NetPlan {
            forwarding: BTreeMap::from([("vxlan0".into(), BTreeSet::from([entry(1), entry(2)]))]),
            ..NetPlan::default()
        };
        let mut observed = Observed {
            forwarding: BTreeMap::from([("vxlan0".into(), BTreeSet::from([entry(2), entry(3)]))]),
            ..Observed::default()
        };
        let change = Step::Forwarding("vxlan0".into(), vec![entry(3)], vec![entry(1)]);
        assert_eq!(diff(&observed, &plan), vec![change]);
        observed.forwarding = plan.forwarding.clone();
        assert_eq!(diff(&observed, &plan), vec![]);
    }

    #[test]
    fn a_vxlan_link_with_another_vni_is_recreated_with_all_its_entries() {
        let plan = NetPlan {
            links: vec![LinkPlan::new("vxlan0", LinkKind::Vxlan(vxlan(4097)))],
            forwarding: BTreeMap::from([("vxlan0".into(), BTreeSet::from([entry(1)]))]),
            ..NetPlan::default()
        };

        let link = ObservedLink { vxlan: Some(vxlan(4098)), up: true, ..ObservedLink::default() };
        let mut observed = Observed {
            links: BTreeMap::from([("vxlan0".into(), link)]),
            forwarding: plan.forwarding.clone(),
            ..Observed::default()
        };

        let steps = diff(&observed, &plan);
        assert!(
            matches!(
                steps.as_slice(),
                [Step::Delete(_), Step::Create(_), Step::SetUp(_), Step::Forwarding(_, remove, add)]
                    if remove.is_empty() && add.len() == 1
            ),
            "{steps:?}"
        );

        observed.links.get_mut("vxlan0").unwrap().vxlan = Some(vxlan(4097));
        assert_eq!(diff(&observed, &plan), vec![]);
    }

    #[test]
    fn a_vxlan_link_without_a_source_address_is_kept_in_either_family() {
        let from = |local: &str| VxlanPlan { local: local.parse().unwrap(), ..vxlan(4097) };
        let link = ObservedLink { vxlan: Some(from("0.0.0.0")), up: true, ..ObservedLink::default() };
        let observed = Observed { links: BTreeMap::from([("vxlan0".into(), link)]), ..Observed::default() };

        for (local, is_recreated) in [("0.0.0.0", false), ("::", false), ("10.0.0.1", true)] {
            let links = vec![LinkPlan::new("vxlan0", LinkKind::Vxlan(from(local)))];
            let steps = diff(&observed, &NetPlan { links, ..NetPlan::default() });
            assert_eq!(steps.contains(&Step::Delete("vxlan0".into())), is_recreated, "{local}");
        }
    }

    /// In this test, another program has detached the VXLAN link from its bridge, and an endpoint has left the network
    /// at the same time.
    #[test]
    fn a_links_own_entries_survive_a_bridge_change() {
        let mut link = LinkPlan::new("vxlan0", LinkKind::Vxlan(vxlan(4097)));
        link.master = Some("br0".into());
        let neighbor = |n: u8| Neighbor { ip: Ipv4Addr::new(10, 0, 0, n).into(), mac: entry(n).mac };
        let port = |n: u8| ForwardingEntry { mac: entry(n).mac, to: ForwardTo::Port };
        let plan = NetPlan {
            links: vec![link],
            neighbors: BTreeMap::from([("vxlan0".into(), BTreeSet::from([neighbor(1)]))]),
            forwarding: BTreeMap::from([("vxlan0".into(), BTreeSet::from([entry(1), port(1)]))]),
            ..NetPlan::default()
        };

        let observed_link = ObservedLink { vxlan: Some(vxlan(4097)), up: true, ..ObservedLink::default() };
        let observed = Observed {
            links: BTreeMap::from([("vxlan0".into(), observed_link)]),
            neighbors: BTreeMap::from([("vxlan0".into(), BTreeSet::from([neighbor(1), neighbor(2)]))]),
            forwarding: BTreeMap::from([("vxlan0".into(), BTreeSet::from([entry(1), entry(2)]))]),
            ..Observed::default()
        };

        // A table step lists removals, then additions. Endpoint 2 is removed. Endpoint 1 needs only its entry in the
        // bridge again.
        let expected = vec![
            Step::SetMaster("vxlan0".into(), "br0".into()),
            Step::Neighbors("vxlan0".into(), vec![neighbor(2)], vec![]),
            Step::Forwarding("vxlan0".into(), vec![entry(2)], vec![port(1)]),
        ];
        assert_eq!(diff(&observed, &plan), expected);
    }

    #[test]
    fn neighbours_are_added_again_after_a_mac_change() {
        let mut link = LinkPlan::new("eth0", LinkKind::Existing);
        link.mac = Some(entry(9).mac);
        let neighbor = Neighbor { ip: Ipv4Addr::new(10, 0, 0, 1).into(), mac: entry(1).mac };
        let table = BTreeMap::from([("eth0".to_owned(), BTreeSet::from([neighbor]))]);
        let plan = NetPlan { links: vec![link], neighbors: table.clone(), ..NetPlan::default() };
        let observed_link = ObservedLink { up: true, ..ObservedLink::default() };
        let observed = Observed {
            links: BTreeMap::from([("eth0".into(), observed_link)]),
            neighbors: table,
            ..Observed::default()
        };
        let add_again = Step::Neighbors("eth0".into(), vec![], vec![neighbor]);
        assert_eq!(diff(&observed, &plan), vec![Step::SetMac("eth0".into(), entry(9).mac), add_again]);
    }

    #[test]
    fn an_ipv6_address_is_removed_before_its_prefix_length_changes() {
        let mut plan = bridge();
        plan.links[0].addresses.push("fd00::1/64".parse().unwrap());
        let mut observed = seen("172.17.0.1/16");
        observed.links.get_mut("docker0").unwrap().addresses.push("fd00::1/128".parse().unwrap());
        let expected = vec![
            Step::RemoveAddress("docker0".into(), "fd00::1/128".parse().unwrap()),
            Step::AddAddress("docker0".into(), "fd00::1/64".parse().unwrap()),
        ];
        assert_eq!(diff(&observed, &plan), expected);
    }

    #[test]
    fn routes_and_sysctls_are_restored_on_a_recreated_link() {
        let mut link = LinkPlan::new("vxlan0", LinkKind::Vxlan(vxlan(4097)));
        let setting = ("net/ipv4/conf/vxlan0/route_localnet".to_owned(), "1".to_owned());
        link.sysctls = vec![setting.clone()];
        let route = RoutePlan { destination: "10.9.0.0/16".parse().unwrap(), via: None, dev: "vxlan0".into() };
        let plan = NetPlan { links: vec![link], routes: vec![route.clone()], ..NetPlan::default() };
        let observed_link = ObservedLink { vxlan: Some(vxlan(4098)), up: true, ..ObservedLink::default() };
        let observed = Observed {
            links: BTreeMap::from([("vxlan0".into(), observed_link)]),
            routes: vec![route.clone()],
            sysctls: BTreeMap::from([setting.clone()]),
            ..Observed::default()
        };
        let steps = diff(&observed, &plan);
        let expected = [Step::Sysctl(setting.0, setting.1), Step::SetUp("vxlan0".into()), Step::AddRoute(route)];
        assert_eq!(steps.get(2..), Some(&expected[..]), "{steps:?}");
    }

    #[test]
    fn bridge_port_flags_are_set() {
        let mut link = LinkPlan::new("veth1", LinkKind::Existing);
        link.master = Some("br0".into());
        let isolated = BridgePort { isolated: true, ..BridgePort::default() };
        link.port = isolated;
        let plan = NetPlan { links: vec![link], ..NetPlan::default() };

        let observed_with = |master: &str, port| Observed {
            links: BTreeMap::from([(
                "veth1".into(),
                ObservedLink { up: true, master: Some(master.into()), port, ..ObservedLink::default() },
            )]),
            ..Observed::default()
        };

        assert_eq!(diff(&observed_with("br0", isolated), &plan), vec![]);
        let set = Step::SetPort("veth1".into(), isolated);
        assert_eq!(diff(&observed_with("br0", BridgePort::default()), &plan), vec![set.clone()]);
        let moved = Step::SetMaster("veth1".into(), "br0".into());
        assert_eq!(
            diff(&observed_with("br1", isolated), &plan),
            vec![moved, set],
            "port flags are reset when the bridge changes"
        );
    }

    #[test]
    fn a_missing_optional_sysctl_needs_no_step() {
        let setting = ("net/bridge/bridge-nf-call-iptables".to_owned(), "0".to_owned());
        let plan = NetPlan { sysctls_if_present: vec![setting.clone()], ..NetPlan::default() };
        let mut observed = Observed::default();
        assert_eq!(diff(&observed, &plan), vec![]);
        observed.sysctls.insert(setting.0.clone(), "1".into());
        assert_eq!(diff(&observed, &plan), vec![Step::Sysctl(setting.0, setting.1)]);
    }
}
