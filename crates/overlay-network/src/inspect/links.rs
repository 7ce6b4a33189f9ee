//! Reads a namespace's interfaces, routes and forwarding databases.

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink::route;
use nix::libc;

use super::{Forwarding, Link, Route, Vxlan};
use crate::apply::{NetError, NetNamespace};
use crate::plan::Mac;

impl NetNamespace {
    pub(super) fn inspect_links(&self) -> Result<Vec<Link>, NetError> {
        let found = self.list(&route::list_links(), route::Link::read, "list links")?;
        let name_of = |index: u32| found.iter().find(|link| link.index == index).map(|link| link.name.clone());
        let mut links: Vec<Link> = found.iter().map(|link| self::link(link, &name_of)).collect();
        for address in self.list(&route::list_addresses(), route::Address::read, "list addresses")? {
            if let Some(link) = links.iter_mut().find(|link| link.index == address.index) {
                link.addresses.push(format!("{}/{}", address.ip, address.prefix));
            }
        }
        links.sort_by_key(|link| link.index);
        Ok(links)
    }

    pub(super) fn inspect_routes(&self, name: &impl Fn(u32) -> Option<String>) -> Result<Vec<Route>, NetError> {
        let found = self.list(&route::list_routes(), route::Route::read, "list routes")?;
        let is_automatic = |ip: IpAddr| match ip {
            IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.is_multicast(),
            IpAddr::V4(_) => false,
        };
        let routes = found.iter().filter(|route| route.main).filter_map(|route| {
            let destination = match route.to {
                Some(ip) if is_automatic(ip) => return None,
                Some(ip) => format!("{ip}/{}", route.prefix),
                None => "default".to_owned(),
            };
            Some(Route { destination, via: route.via, dev: name(route.index)? })
        });
        Ok(routes.collect())
    }

    /// Lists the forwarding database (FDB) entries of all bridges and VXLAN links. `name` looks up a link by its index.
    pub(super) fn inspect_forwarding(
        &self,
        links: &[Link],
        name: &impl Fn(u32) -> Option<String>,
    ) -> Result<Vec<Forwarding>, NetError> {
        let found = self.list(&route::list_forwarding(), route::Neighbor::read, "list forwarding entries")?;
        let fdb_owners: BTreeSet<u32> =
            links.iter().filter(|link| link.kind == "bridge" || link.kind == "vxlan").map(|link| link.index).collect();

        let mut all = BTreeSet::new();
        for entry in found {
            let in_bridge = entry.bridge.is_some_and(|bridge| fdb_owners.contains(&bridge));
            let is_fdb_entry = in_bridge || fdb_owners.contains(&entry.index);
            if !is_fdb_entry {
                continue;
            }
            let Some(mac) = entry.mac else { continue };
            let Some(dev) = name(entry.index) else { continue };
            let remote = entry.ip;

            // Skip multicast addresses and the bridge ports' own MAC addresses, which the kernel marks as permanent.
            let multicast = mac[0] & 1 == 1;
            let permanent = entry.state & libc::NUD_PERMANENT != 0;
            let is_own_address = permanent && remote.is_none();
            if multicast || is_own_address {
                continue;
            }

            let state = if permanent || entry.state == libc::NUD_NOARP { "static" } else { "learned" };
            let bridge = if remote.is_none() { entry.bridge.and_then(name) } else { None };
            all.insert(Forwarding { dev, bridge, mac: Mac(mac).to_string(), remote, state });
        }
        Ok(all.into_iter().collect())
    }
}

fn link(link: &route::Link, name_of: &impl Fn(u32) -> Option<String>) -> Link {
    let plain = if link.loopback { "loopback" } else { "ethernet" };
    Link {
        index: link.index,
        name: link.name.clone(),
        peer: link.peer.filter(|_| link.kind.as_deref() == Some("veth")),
        kind: link.kind.clone().unwrap_or_else(|| plain.to_owned()),
        up: link.up,
        carrier: link.carrier,
        mac: link.mac.filter(|_| !link.loopback).map(|mac| Mac(mac).to_string()),
        mtu: link.mtu,
        master: link.master.and_then(name_of),
        addresses: Vec::new(),
        vxlan: link.vxlan.map(|vxlan| {
            let route::Vxlan { id, port, local, learning, proxy } = vxlan;
            Vxlan { vni: id, port, local, learning, proxy }
        }),
    }
}

/// Returns the name that `ip neighbour` uses for a state, or `None` for entries that need no resolution.
pub(super) fn neighbor_state(state: u16) -> Option<&'static str> {
    Some(match state {
        libc::NUD_PERMANENT => "permanent",
        libc::NUD_REACHABLE => "reachable",
        libc::NUD_STALE => "stale",
        libc::NUD_DELAY => "delay",
        libc::NUD_PROBE => "probe",
        libc::NUD_INCOMPLETE => "incomplete",
        libc::NUD_FAILED => "failed",
        _ => return None,
    })
}
