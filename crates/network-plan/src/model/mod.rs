//! An in-memory model of a network namespace that reacts to each [`Step`] as the kernel does. The simulator and tests
//! use it, and `overlay-network/tests/model.rs` checks it against a real kernel.
//!
//! The behaviour was observed on Linux 6.18. Where it is surprising, a comment names the kernel function responsible.
//! The model doesn't forward packets; to trace a packet, query the tables with [`ModelNamespace::port_of`] and related
//! methods.
//!
//! Veth peers and interface indexes aren't modelled. They span namespaces, so the caller must track them. The model
//! also omits routes that the kernel adds itself, and anything else that plans don't cover.

mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::Cidr;

use crate::{
    BridgePort, ForwardTo, ForwardingEntry, LinkKind, LinkPlan, Mac, Neighbor, NetPlan, Observed, ObservedLink,
    RoutePlan, Step, VxlanPlan,
};
use settings::Settings;

/// The default MTU of a new link.
const DEFAULT_MTU: u32 = 1500;

/// The reason the kernel would reject a change. Each variant names the link or the sysctl.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejection {
    #[error("link {0} already exists")]
    LinkExists(String),
    #[error("link {0} does not exist")]
    NoSuchLink(String),
    #[error("sysctl {0} does not exist")]
    NoSuchSysctl(String),
    #[error("{0} is down")]
    LinkDown(String),
    #[error("{0} is not a bridge")]
    NotABridge(String),
    #[error("{0} is not a bridge port")]
    NotAPort(String),
    #[error("{0} is not a VXLAN link")]
    NotVxlan(String),
    #[error("IPv6 is disabled on {0}")]
    Ipv6Disabled(String),
}

/// The link types that plans can create.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// A bridge and its forwarding database (FDB), which maps each MAC address to one bridge port.
    Bridge(BTreeMap<Mac, String>),
    /// A VXLAN link and its forwarding database (FDB), which maps each MAC address to a remote tunnel endpoint (VTEP).
    Vxlan(VxlanPlan, BTreeMap<Mac, IpAddr>),
    /// `lo`, or either end of a veth pair.
    Other,
}

#[derive(Debug, Clone)]
struct Link {
    kind: Kind,
    mac: Option<Mac>,
    mtu: u32,
    /// Whether this link is a bridge whose MTU was never set. Such a bridge uses the smallest MTU of its ports.
    follows_ports: bool,
    master: Option<String>,
    port: BridgePort,
    addresses: Vec<Cidr>,
    up: bool,
    neighbors: BTreeMap<IpAddr, Mac>,
}

impl Link {
    fn observe(&self) -> ObservedLink {
        ObservedLink {
            mac: self.mac,
            mtu: self.mtu,
            master: self.master.clone(),
            port: self.port,
            vxlan: self.vxlan(),
            addresses: self.addresses.clone(),
            up: self.up,
            carrier: self.up,
            ..ObservedLink::default()
        }
    }

    fn vxlan(&self) -> Option<VxlanPlan> {
        match self.kind {
            Kind::Vxlan(vxlan, _) => Some(vxlan),
            _ => None,
        }
    }
}

/// An in-memory model of a network namespace.
#[derive(Debug, Clone)]
pub struct ModelNamespace {
    links: BTreeMap<String, Link>,
    /// Routes by destination. Adding a route replaces any with the same destination (`NLM_F_REPLACE`).
    routes: BTreeMap<Cidr, RoutePlan>,
    settings: Settings,
}

impl Default for ModelNamespace {
    /// Creates a namespace that contains only `lo`, which is down.
    fn default() -> Self {
        let mut model = Self { links: BTreeMap::new(), routes: BTreeMap::new(), settings: Settings::default() };
        model.insert_link("lo", Kind::Other, None, 65536);
        model
    }
}

impl ModelNamespace {
    /// Returns the parts of the namespace's state that are relevant to `plan`.
    pub fn observe(&self, plan: &NetPlan) -> Observed {
        let link_sysctls = plan.links.iter().flat_map(|link| &link.sysctls);
        let settings = plan.sysctls.iter().chain(&plan.sysctls_if_present).chain(link_sysctls);
        let exists = |name: &&String| self.links.contains_key(*name);

        Observed {
            links: self.links.iter().map(|(name, link)| (name.clone(), link.observe())).collect(),
            routes: self.routes.values().cloned().collect(),
            sysctls: settings.filter_map(|(key, _)| Some((key.clone(), self.settings.get(key)?.to_owned()))).collect(),
            neighbors: plan.neighbors.keys().filter(exists).map(|name| (name.clone(), self.neighbors(name))).collect(),
            forwarding: plan
                .forwarding
                .keys()
                .filter(exists)
                .map(|name| (name.clone(), self.forwarding(name)))
                .collect(),
        }
    }

    /// Executes one step. A step that the kernel would reject returns an error and changes nothing.
    pub(crate) fn execute_step(&mut self, step: &Step) -> Result<(), Rejection> {
        match step {
            Step::Create(plan) => self.create(plan)?,
            Step::Delete(name) => _ = self.delete_link(name),
            Step::SetMac(name, mac) => self.set_mac(name, *mac)?,
            Step::SetMtu(name, mtu) => self.set_mtu(name, *mtu)?,
            Step::SetMaster(name, master) => self.set_master(name, master)?,
            Step::SetPort(name, port) => self.set_port_flags(name, *port)?,
            Step::AddAddress(name, cidr) => self.add_address(name, *cidr)?,
            Step::RemoveAddress(name, cidr) => self.remove_address(name, *cidr)?,
            Step::SetUp(name) => self.link(name)?.up = true,
            Step::AddRoute(route) => self.add_route(route)?,
            Step::Sysctl(key, value) => self.set(key, value)?,
            Step::Neighbors(name, remove, add) => {
                let link = self.link(name)?;
                for neighbor in remove {
                    link.neighbors.remove(&neighbor.ip);
                }
                link.neighbors.extend(add.iter().map(|neighbor| (neighbor.ip, neighbor.mac)));
            }
            Step::Forwarding(name, remove, add) => {
                // The link must exist even if both lists are empty.
                self.link(name)?;
                remove.iter().try_for_each(|entry| self.remove_forwarding(name, entry))?;
                add.iter().try_for_each(|entry| self.add_forwarding(name, entry))?;
            }
        }
        Ok(())
    }

    /// Adds this namespace's end of a veth pair. The pair itself is created by another namespace's plan.
    pub(crate) fn add_veth_end(&mut self, name: &str, mac: Option<Mac>, mtu: u32) -> Result<(), Rejection> {
        if self.links.contains_key(name) {
            return Err(Rejection::LinkExists(name.into()));
        }
        self.insert_link(name, Kind::Other, mac, mtu);
        Ok(())
    }

    /// Deletes a link and all of its state. Returns whether it existed.
    pub fn delete_link(&mut self, name: &str) -> bool {
        self.leave_bridge(name);
        for link in self.links.values_mut().filter(|link| link.master.as_deref() == Some(name)) {
            link.master = None;
            link.port = BridgePort::default();
        }
        self.routes.retain(|_, route| route.dev != name);
        self.settings.link_deleted(name);
        self.links.remove(name).is_some()
    }

    /// Detaches a port from its bridge, as an administrator might. Returns whether it was attached.
    pub fn unplug(&mut self, name: &str) -> bool {
        self.leave_bridge(name)
    }

    /// Brings a link down, as an administrator might. Returns whether it was up.
    pub fn set_down(&mut self, name: &str) -> bool {
        let Some(link) = self.links.get_mut(name).filter(|link| link.up) else { return false };
        link.up = false;
        // When a link goes down, the kernel flushes all its neighbours, even permanent ones (`neigh_ifdown`). It keeps
        // the permanent bridge and VXLAN forwarding entries.
        link.neighbors.clear();
        // The kernel drops IPv6 addresses unless `keep_addr_on_down` is set (`addrconf_ifdown`).
        link.addresses.retain(|cidr| !cidr.is_ipv6());
        self.routes.retain(|_, route| route.dev != name);
        true
    }

    /// Returns the names of all links.
    pub fn links(&self) -> impl Iterator<Item = &str> {
        self.links.keys().map(String::as_str)
    }

    /// Returns whether the link exists and is up.
    pub fn is_up(&self, name: &str) -> bool {
        self.links.get(name).is_some_and(|link| link.up)
    }

    /// Returns a link's MAC address.
    pub fn mac_of(&self, name: &str) -> Option<Mac> {
        self.links.get(name)?.mac
    }

    /// Returns a link's IP addresses.
    pub fn addresses_of(&self, name: &str) -> &[Cidr] {
        self.links.get(name).map(|link| link.addresses.as_slice()).unwrap_or_default()
    }

    /// Returns the bridge that a link is attached to.
    pub fn master_of(&self, name: &str) -> Option<&str> {
        self.links.get(name)?.master.as_deref()
    }

    /// Returns the parameters of a VXLAN link.
    pub fn vxlan_of(&self, name: &str) -> Option<VxlanPlan> {
        self.links.get(name)?.vxlan()
    }

    /// Returns the port through which `bridge` forwards frames for `mac`. `None` means that the frames are dropped,
    /// because flooding is off.
    pub fn port_of(&self, bridge: &str, mac: Mac) -> Option<&str> {
        match &self.links.get(bridge)?.kind {
            Kind::Bridge(table) => table.get(&mac).map(String::as_str),
            _ => None,
        }
    }

    /// Returns the address of the remote tunnel endpoint (VTEP) to which a VXLAN link sends frames for `mac`.
    pub fn remote_of(&self, vxlan: &str, mac: Mac) -> Option<IpAddr> {
        match &self.links.get(vxlan)?.kind {
            Kind::Vxlan(_, table) => table.get(&mac).copied(),
            _ => None,
        }
    }

    /// Looks up the MAC address for `ip` in a link's neighbour table.
    pub fn neighbor_of(&self, link: &str, ip: IpAddr) -> Option<Mac> {
        self.links.get(link)?.neighbors.get(&ip).copied()
    }

    /// Returns a link's permanent neighbours.
    pub fn neighbors(&self, link: &str) -> BTreeSet<Neighbor> {
        let known = self.links.get(link).into_iter().flat_map(|link| &link.neighbors);
        known.map(|(ip, mac)| Neighbor { ip: *ip, mac: *mac }).collect()
    }

    /// Returns a link's forwarding entries, from both the bridge's forwarding database (FDB) and the link's own FDB.
    pub fn forwarding(&self, name: &str) -> BTreeSet<ForwardingEntry> {
        let Some(link) = self.links.get(name) else { return BTreeSet::new() };
        let mut entries = BTreeSet::new();
        if let Some(Kind::Bridge(table)) = link.master.as_ref().and_then(|at| self.links.get(at)).map(|at| &at.kind) {
            let on_port = table.iter().filter(|(_, port)| *port == name);
            entries.extend(on_port.map(|(mac, _)| ForwardingEntry { mac: *mac, to: ForwardTo::Port }));
        }
        if let Kind::Vxlan(_, table) = &link.kind {
            entries.extend(table.iter().map(|(mac, at)| ForwardingEntry { mac: *mac, to: ForwardTo::Remote(*at) }));
        }
        entries
    }

    fn link(&mut self, name: &str) -> Result<&mut Link, Rejection> {
        self.links.get_mut(name).ok_or_else(|| Rejection::NoSuchLink(name.into()))
    }

    fn insert_link(&mut self, name: &str, kind: Kind, mac: Option<Mac>, mtu: u32) {
        let link = Link {
            follows_ports: matches!(kind, Kind::Bridge(_)),
            kind,
            mac,
            mtu,
            master: None,
            port: BridgePort::default(),
            addresses: Vec::new(),
            up: false,
            neighbors: BTreeMap::new(),
        };
        self.links.insert(name.to_owned(), link);
        self.settings.link_created(name);
    }

    fn create(&mut self, plan: &LinkPlan) -> Result<(), Rejection> {
        if self.links.contains_key(&plan.name) {
            return Err(Rejection::LinkExists(plan.name.clone()));
        }

        let (kind, mtu) = match &plan.kind {
            // Plans never create a link of this kind, so there is nothing to do.
            LinkKind::Existing => return Ok(()),
            LinkKind::Bridge => (Kind::Bridge(BTreeMap::new()), DEFAULT_MTU),
            LinkKind::Veth { .. } => (Kind::Other, plan.mtu.unwrap_or(DEFAULT_MTU)),
            LinkKind::Vxlan(vxlan) => (Kind::Vxlan(*vxlan, BTreeMap::new()), plan.mtu.unwrap_or(1450)),
        };
        self.insert_link(&plan.name, kind, None, mtu);
        Ok(())
    }

    fn set_mac(&mut self, name: &str, mac: Mac) -> Result<(), Rejection> {
        let link = self.link(name)?;
        link.mac = Some(mac);
        // When the MAC address changes, the kernel flushes all neighbours, even permanent ones (`neigh_changeaddr`,
        // called by `arp_netdev_event` and `ndisc_netdev_event`).
        link.neighbors.clear();
        Ok(())
    }

    fn set_mtu(&mut self, name: &str, mtu: u32) -> Result<(), Rejection> {
        let link = self.link(name)?;
        // Setting a bridge's MTU stops the bridge from following its ports' MTUs. The exception is setting the current
        // value, which the kernel ignores (`dev_set_mtu`).
        if link.mtu != mtu {
            link.mtu = mtu;
            link.follows_ports = false;
        }

        if let Some(bridge) = link.master.clone() {
            self.follow_ports(&bridge);
        }
        Ok(())
    }

    fn set_port_flags(&mut self, name: &str, port: BridgePort) -> Result<(), Rejection> {
        let link = self.link(name)?;
        if link.master.is_none() {
            return Err(Rejection::NotAPort(name.into()));
        }
        link.port = port;
        Ok(())
    }

    fn add_route(&mut self, route: &RoutePlan) -> Result<(), Rejection> {
        if !self.link(&route.dev)?.up {
            return Err(Rejection::LinkDown(route.dev.clone()));
        }
        self.routes.insert(route.destination.network(), route.clone());
        Ok(())
    }

    /// Attaches a link to a bridge. The link loses its port flags and its entries in the old bridge's forwarding
    /// database, but the rest of the link's state is unchanged.
    fn set_master(&mut self, name: &str, master: &str) -> Result<(), Rejection> {
        if !matches!(self.link(master)?.kind, Kind::Bridge(_)) {
            return Err(Rejection::NotABridge(master.into()));
        }
        self.link(name)?;
        self.leave_bridge(name);
        self.link(name)?.master = Some(master.to_owned());
        self.follow_ports(master);
        Ok(())
    }

    /// Sets a bridge's MTU to the smallest MTU of its ports, like the kernel's `br_mtu_auto_adjust`.
    fn follow_ports(&mut self, bridge: &str) {
        let ports = self.links.values().filter(|link| link.master.as_deref() == Some(bridge));
        let smallest = ports.map(|link| link.mtu).min().unwrap_or(DEFAULT_MTU);
        if let Some(link) = self.links.get_mut(bridge).filter(|link| link.follows_ports) {
            link.mtu = smallest;
        }
    }

    fn leave_bridge(&mut self, name: &str) -> bool {
        let Some(link) = self.links.get_mut(name) else { return false };
        link.port = BridgePort::default();
        let Some(bridge) = link.master.take() else { return false };
        if let Some(Kind::Bridge(table)) = self.links.get_mut(&bridge).map(|link| &mut link.kind) {
            table.retain(|_, port| port != name);
        }
        self.follow_ports(&bridge);
        true
    }

    /// Adds an address. Adding an existing IPv6 address doesn't change its prefix length (`inet6_addr_modify`).
    fn add_address(&mut self, name: &str, cidr: Cidr) -> Result<(), Rejection> {
        let ipv6_disabled = self.settings.get(&format!("net/ipv6/conf/{name}/disable_ipv6")) == Some("1");
        let link = self.link(name)?;
        if cidr.is_ipv6() && ipv6_disabled {
            return Err(Rejection::Ipv6Disabled(name.into()));
        }

        let is_duplicate = |existing: &Cidr| *existing == cidr || (cidr.is_ipv6() && existing.address == cidr.address);
        if !link.addresses.iter().any(is_duplicate) {
            link.addresses.push(cidr);
        }
        Ok(())
    }

    /// Removes an address. Removing a primary IPv4 address also removes the secondary addresses in its subnet, unless
    /// the `promote_secondaries` sysctl is set (`__inet_del_ifa`).
    fn remove_address(&mut self, name: &str, cidr: Cidr) -> Result<(), Rejection> {
        let promotes =
            |scope: &str| self.settings.get(&format!("net/ipv4/conf/{scope}/promote_secondaries")) == Some("1");
        let promoted = cidr.is_ipv6() || promotes("all") || promotes(name);

        let link = self.link(name)?;
        let same_subnet = |existing: &Cidr| existing.prefix == cidr.prefix && existing.network() == cidr.network();
        let first = link.addresses.iter().find(|existing| same_subnet(existing)) == Some(&cidr);
        let removes_secondaries = first && !promoted;
        link.addresses.retain(|existing| *existing != cidr && !(removes_secondaries && same_subnet(existing)));
        Ok(())
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), Rejection> {
        self.settings.set(key, value)?;
        if let Some((link, "disable_ipv6")) = key.strip_prefix("net/ipv6/conf/").and_then(|rest| rest.split_once('/'))
            && value == "1"
            && let Some(link) = self.links.get_mut(link)
        {
            link.addresses.retain(|cidr| !cidr.is_ipv6());
            link.neighbors.retain(|ip, _| ip.is_ipv4());
        }
        Ok(())
    }

    /// Adds a forwarding database (FDB) entry, replacing any entry for the same MAC address.
    fn add_forwarding(&mut self, name: &str, entry: &ForwardingEntry) -> Result<(), Rejection> {
        match entry.to {
            ForwardTo::Remote(remote) => _ = self.vxlan_fdb(name)?.insert(entry.mac, remote),
            ForwardTo::Port => _ = self.bridge_fdb(name)?.insert(entry.mac, name.to_owned()),
        }
        Ok(())
    }

    /// Removes an FDB entry, unless its MAC address currently points to a different port or tunnel endpoint.
    fn remove_forwarding(&mut self, name: &str, entry: &ForwardingEntry) -> Result<(), Rejection> {
        match entry.to {
            ForwardTo::Remote(remote) => {
                let table = self.vxlan_fdb(name)?;
                if table.get(&entry.mac) == Some(&remote) {
                    table.remove(&entry.mac);
                }
            }
            ForwardTo::Port => {
                let table = self.bridge_fdb(name)?;
                if table.get(&entry.mac).is_some_and(|port| port == name) {
                    table.remove(&entry.mac);
                }
            }
        }
        Ok(())
    }

    fn vxlan_fdb(&mut self, name: &str) -> Result<&mut BTreeMap<Mac, IpAddr>, Rejection> {
        match &mut self.link(name)?.kind {
            Kind::Vxlan(_, table) => Ok(table),
            _ => Err(Rejection::NotVxlan(name.into())),
        }
    }

    /// Returns the FDB of the bridge that `port` is attached to.
    fn bridge_fdb(&mut self, port: &str) -> Result<&mut BTreeMap<Mac, String>, Rejection> {
        let bridge = self.link(port)?.master.clone().ok_or_else(|| Rejection::NotAPort(port.into()))?;
        match &mut self.link(&bridge)?.kind {
            Kind::Bridge(table) => Ok(table),
            _ => Err(Rejection::NotABridge(bridge)),
        }
    }
}
