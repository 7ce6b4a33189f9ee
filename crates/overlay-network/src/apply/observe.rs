//! Reads a namespace's current state from the kernel, for comparison with a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netlink::route;
use nix::libc;
use swarm_types::Cidr;

use super::{NetError, NetNamespace, netlink};
use crate::plan::{
    BridgePort, ForwardTo, ForwardingEntry, Mac, Neighbor, NetPlan, Observed, ObservedLink, RoutePlan, VxlanPlan,
};

impl NetNamespace {
    /// Returns the parts of the namespace's state that are relevant to `plan`.
    pub async fn observe(&self, plan: &NetPlan) -> Result<Observed, NetError> {
        let mut observed = Observed::default();
        let links = self.list(&route::list_links(), route::Link::read, "list links")?;
        let name_of = |index: u32| links.iter().find(|link| link.index == index).map(|link| link.name.clone());
        for link in &links {
            observed.links.insert(link.name.clone(), observed_link(link, &name_of));
        }
        for address in self.list(&route::list_addresses(), route::Address::read, "list addresses")? {
            if matches!(address.ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                continue;
            }
            if let Some(cidr) = Cidr::new(address.ip, address.prefix)
                && let Some(name) = name_of(address.index)
                && let Some(link) = observed.links.get_mut(&name)
            {
                link.addresses.push(cidr);
            }
        }
        if !plan.routes.is_empty() {
            let routes = self.list(&route::list_routes(), route::Route::read, "list routes")?;
            let routes = routes.iter().filter(|route| route.main);
            observed.routes.extend(routes.filter_map(|route| observed_route(route, &name_of)));
        }
        self.observe_tables(plan, &mut observed)?;
        self.observe_sysctls(plan, &mut observed)?;
        Ok(observed)
    }

    /// Sends a netlink request that lists kernel objects (a dump), and parses each reply with `read`.
    pub(crate) fn list<T>(
        &self,
        request: &netlink::Request,
        read: impl Fn(&netlink::Message) -> Option<T>,
        what: &str,
    ) -> Result<Vec<T>, NetError> {
        Ok(self.socket.ask(request).map_err(netlink(what))?.iter().filter_map(read).collect())
    }

    fn observe_tables(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        if !plan.neighbors.is_empty() {
            let found = self.list(&route::list_neighbors(), route::Neighbor::read, "list neighbours")?;
            for link in plan.neighbors.keys() {
                let Some(index) = observed.links.get(link).map(|link| link.index) else { continue };
                let known = found.iter().filter(|entry| entry.index == index && entry.state & libc::NUD_PERMANENT != 0);
                // Skip multicast addresses, whose permanent entries the kernel creates itself.
                let known = known.filter_map(|entry| {
                    Some(Neighbor { ip: entry.ip.filter(|ip| !ip.is_multicast())?, mac: Mac(entry.mac?) })
                });
                observed.neighbors.insert(link.clone(), known.collect());
            }
        }
        self.observe_forwarding(plan, observed)
    }

    fn observe_forwarding(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        let wanted: BTreeMap<u32, &String> = plan
            .forwarding
            .keys()
            .filter_map(|link| observed.links.get(link).map(|found| (found.index, link)))
            .collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let mut known: BTreeMap<String, BTreeSet<ForwardingEntry>> =
            wanted.values().map(|link| ((*link).clone(), BTreeSet::new())).collect();
        for entry in self.list(&route::list_forwarding(), route::Neighbor::read, "list forwarding entries")? {
            let Some(table) = wanted.get(&entry.index).and_then(|link| known.get_mut(*link)) else { continue };
            let Some(mac) = entry.mac.map(Mac) else { continue };
            match entry.ip {
                Some(remote) => table.insert(ForwardingEntry { mac, to: ForwardTo::Remote(remote) }),
                // Keep only static entries (`NUD_NOARP`), which are the kind that plans add. Entries marked as
                // permanent hold the bridge ports' own MAC addresses.
                None if entry.bridge.is_some() && entry.state == libc::NUD_NOARP => {
                    table.insert(ForwardingEntry { mac, to: ForwardTo::Port })
                }
                None => false,
            };
        }
        observed.forwarding = known;
        Ok(())
    }

    fn observe_sysctls(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        let of_links = plan.links.iter().flat_map(|link| &link.sysctls);
        let keys: Vec<&String> =
            plan.sysctls.iter().chain(&plan.sysctls_if_present).chain(of_links).map(|(key, _)| key).collect();
        if keys.is_empty() {
            return Ok(());
        }
        let found = self.within(|| {
            let read = |key: &String| Some((key.clone(), std::fs::read_to_string(format!("/proc/sys/{key}")).ok()?));
            keys.into_iter().filter_map(read).collect::<Vec<_>>()
        })?;
        observed.sysctls.extend(found.into_iter().map(|(key, value)| (key, value.trim().to_owned())));
        Ok(())
    }
}

fn observed_link(link: &route::Link, name_of: &impl Fn(u32) -> Option<String>) -> ObservedLink {
    let port = link.port.map(|port| {
        let route::BridgePort { hairpin, learning, flooding, isolated } = port;
        BridgePort { hairpin, learning, flooding, isolated }
    });
    // This driver always creates VXLAN links with learning off and ARP proxying on. If a link is configured
    // differently, don't report its VXLAN parameters.
    let vxlan = link.vxlan.filter(|vxlan| vxlan.proxy && !vxlan.learning);
    ObservedLink {
        index: link.index,
        peer: link.peer,
        mac: link.mac.map(Mac),
        mtu: link.mtu,
        master: link.master.and_then(name_of),
        port: port.unwrap_or_default(),
        vxlan: vxlan.and_then(|vxlan| Some(VxlanPlan { vni: vxlan.id, port: vxlan.port, local: vxlan.local? })),
        addresses: Vec::new(),
        up: link.up,
        carrier: link.carrier,
    }
}

fn observed_route(route: &route::Route, name_of: &impl Fn(u32) -> Option<String>) -> Option<RoutePlan> {
    let destination = match route.to {
        Some(ip) => Cidr::new(ip, route.prefix)?,
        None if route.ipv6 => Cidr::ALL_IPV6,
        None => Cidr::ALL_IPV4,
    };
    Some(RoutePlan { destination, via: route.via, dev: name_of(route.index)? })
}
