//! Read-only inspection of a network namespace. It provides what `ip`, `bridge` and `nft` would list, on machines that
//! lack those tools. The results are only for display.

mod filter;
mod links;

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink::route;
use serde::Serialize;

use crate::apply::{NetError, NetNamespace};
use crate::plan::Mac;

/// A snapshot of a network namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct View {
    /// The interfaces, as in `ip -d link` and `ip address`.
    pub links: Vec<Link>,
    /// The main routing tables, as in `ip route`, without IPv6's automatic link-local and multicast routes.
    pub routes: Vec<Route>,
    /// The neighbour table, as in `ip neighbour`.
    pub neighbors: Vec<NeighborEntry>,
    /// The FDB entries, as in `bridge fdb`, without multicast addresses and the links' own addresses.
    pub forwarding: Vec<Forwarding>,
    /// The nftables tables, as in `nft list ruleset`.
    pub tables: Vec<Table>,
}

/// An interface.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Link {
    /// The interface index.
    pub index: u32,
    /// The interface name.
    pub name: String,
    /// The link type, such as `bridge`, `veth`, `vxlan` or `loopback`.
    pub kind: String,
    /// Whether the link is administratively up.
    pub up: bool,
    /// Whether the link has a carrier.
    pub carrier: bool,
    /// The MAC address.
    pub mac: Option<String>,
    /// The MTU.
    pub mtu: u32,
    /// The bridge that the link is attached to.
    pub master: Option<String>,
    /// For one end of a veth pair, the interface index that the other end has in its own namespace.
    pub peer: Option<u32>,
    /// The addresses in CIDR notation.
    pub addresses: Vec<String>,
    /// The VXLAN parameters, if this is a VXLAN link.
    pub vxlan: Option<Vxlan>,
}

/// The parameters of a VXLAN link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Vxlan {
    /// The VXLAN network identifier.
    pub vni: u32,
    /// The UDP port.
    pub port: u16,
    /// The source address of the encapsulated packets.
    pub local: Option<IpAddr>,
    /// Whether the link learns FDB entries from received packets.
    pub learning: bool,
    /// Whether the link answers ARP requests and neighbour solicitations itself.
    pub proxy: bool,
}

/// A route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Route {
    /// The destination subnet, or `default`.
    pub destination: String,
    /// The next hop.
    pub via: Option<IpAddr>,
    /// The interface.
    pub dev: String,
}

/// A neighbour table entry, which maps an IP address to a MAC address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct NeighborEntry {
    /// The interface.
    pub dev: String,
    /// The address.
    pub ip: IpAddr,
    /// The MAC address, if it has been resolved.
    pub mac: Option<String>,
    /// The entry's state, such as `permanent`, `reachable` or `stale`.
    pub state: &'static str,
}

/// A forwarding database (FDB) entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Forwarding {
    /// The bridge port or VXLAN link.
    pub dev: String,
    /// The bridge whose FDB holds the entry. `None` for a VXLAN link's own FDB, which maps MAC addresses to nodes.
    pub bridge: Option<String>,
    /// The destination MAC address.
    pub mac: String,
    /// For a VXLAN entry, the address of the remote node.
    pub remote: Option<IpAddr>,
    /// Either `static` or `learned`.
    pub state: &'static str,
}

/// An nftables table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Table {
    /// The table's family, such as `inet`, `ip` or `ip6`.
    pub family: String,
    /// The table's name.
    pub name: String,
    /// The named sets and maps.
    pub sets: Vec<Set>,
    /// The chains.
    pub chains: Vec<Chain>,
}

/// A named set or map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Set {
    /// The set's name.
    pub name: String,
    /// Whether this is a map.
    pub map: bool,
    /// The key and value types, such as `ipv4_addr . inet_service : verdict`.
    pub holds: String,
    /// The elements, such as `10.0.1.2 . 80 : goto web`.
    pub elements: Vec<String>,
}

/// A chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Chain {
    /// The chain's name.
    pub name: String,
    /// The declaration of a base chain, such as `type nat hook prerouting priority dstnat; policy accept;`.
    pub base: Option<String>,
    /// The rules in nft syntax.
    pub rules: Vec<String>,
}

impl NetNamespace {
    /// Returns a snapshot of the namespace. It takes several requests, so concurrent changes may be only partly
    /// visible.
    pub async fn inspect(&self) -> Result<View, NetError> {
        let links = self.inspect_links()?;
        let name = |index: u32| links.iter().find(|link| link.index == index).map(|link| link.name.clone());
        Ok(View {
            routes: self.inspect_routes(&name)?,
            neighbors: self.inspect_neighbors(&name)?,
            forwarding: self.inspect_forwarding(&links, &name)?,
            tables: self.inspect_tables()?,
            links,
        })
    }

    fn inspect_neighbors(&self, name: &impl Fn(u32) -> Option<String>) -> Result<Vec<NeighborEntry>, NetError> {
        let found = self.list(&route::list_neighbors(), route::Neighbor::read, "list neighbours")?;
        let entries = found.iter().filter_map(|entry| {
            let ip = entry.ip.filter(|ip| !ip.is_multicast() && !ip.is_loopback())?;
            let state = links::neighbor_state(entry.state)?;
            let mac = entry.mac.map(|mac| Mac(mac).to_string());
            Some(NeighborEntry { dev: name(entry.index)?, ip, mac, state })
        });
        let entries: BTreeSet<NeighborEntry> = entries.collect();
        Ok(entries.into_iter().collect())
    }
}
