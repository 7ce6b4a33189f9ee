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

        // Add each address to its link. Plans never include the automatic link-local addresses.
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

        self.observe_neighbors(plan, &mut observed)?;
        self.observe_forwarding(plan, &mut observed)?;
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

    fn observe_neighbors(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        if plan.neighbors.is_empty() {
            return Ok(());
        }

        let entries = self.list(&route::list_neighbors(), route::Neighbor::read, "list neighbours")?;
        for name in plan.neighbors.keys() {
            let Some(link) = observed.links.get(name) else { continue };
            let on_link = entries.iter().filter(|entry| entry.index == link.index);
            observed.neighbors.insert(name.clone(), on_link.filter_map(observed_neighbor).collect());
        }
        Ok(())
    }

    fn observe_forwarding(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        // Every planned link that exists gets a table, even if it has no entries.
        let mut names_by_index = BTreeMap::new();
        for name in plan.forwarding.keys() {
            let Some(link) = observed.links.get(name) else { continue };
            names_by_index.insert(link.index, name);
            observed.forwarding.insert(name.clone(), BTreeSet::new());
        }
        if names_by_index.is_empty() {
            return Ok(());
        }

        for entry in self.list(&route::list_forwarding(), route::Neighbor::read, "list forwarding entries")? {
            if let Some(name) = names_by_index.get(&entry.index)
                && let Some(table) = observed.forwarding.get_mut(*name)
            {
                table.extend(observed_forwarding(&entry));
            }
        }
        Ok(())
    }

    fn observe_sysctls(&self, plan: &NetPlan, observed: &mut Observed) -> Result<(), NetError> {
        let of_links = plan.links.iter().flat_map(|link| &link.sysctls);
        let keys: Vec<&String> =
            plan.sysctls.iter().chain(&plan.sysctls_if_present).chain(of_links).map(|(key, _)| key).collect();
        if keys.is_empty() {
            return Ok(());
        }

        self.within(|| {
            for key in keys {
                if let Ok(value) = std::fs::read_to_string(format!("/proc/sys/{key}")) {
                    observed.sysctls.insert(key.clone(), value.trim().to_owned());
                }
            }
        })
    }
}

/// Converts a neighbour entry, if it is of the kind that plans add.
fn observed_neighbor(entry: &route::Neighbor) -> Option<Neighbor> {
    let ip = entry.ip?;
    // The kernel creates permanent entries for multicast addresses itself.
    if entry.state & libc::NUD_PERMANENT == 0 || ip.is_multicast() {
        return None;
    }
    Some(Neighbor { ip, mac: Mac(entry.mac?) })
}

/// Converts a forwarding entry, if it is of the kind that plans add.
fn observed_forwarding(entry: &route::Neighbor) -> Option<ForwardingEntry> {
    let to = match entry.ip {
        Some(remote) => ForwardTo::Remote(remote),
        // Plans add static entries (`NUD_NOARP`). Permanent entries hold the bridge ports' own MAC addresses.
        None if entry.bridge.is_some() && entry.state == libc::NUD_NOARP => ForwardTo::Port,
        None => return None,
    };
    Some(ForwardingEntry { mac: Mac(entry.mac?), to })
}

fn observed_link(link: &route::Link, name_of: &impl Fn(u32) -> Option<String>) -> ObservedLink {
    let port = link.port.map(|port| {
        let route::BridgePort { hairpin, learning, flooding, isolated } = port;
        BridgePort { hairpin, learning, flooding, isolated }
    });

    // This driver always creates VXLAN links with learning off and ARP proxying on. If a link is configured
    // differently, don't report its VXLAN parameters.
    let vxlan = link.vxlan.filter(|vxlan| vxlan.proxy && !vxlan.learning);
    let any = std::net::Ipv4Addr::UNSPECIFIED.into();

    ObservedLink {
        index: link.index,
        peer: link.peer,
        mac: link.mac.map(Mac),
        mtu: link.mtu,
        master: link.master.and_then(name_of),
        port: port.unwrap_or_default(),
        vxlan: vxlan.map(|vxlan| VxlanPlan { vni: vxlan.id, port: vxlan.port, local: vxlan.local.unwrap_or(any) }),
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
