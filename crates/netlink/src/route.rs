//! rtnetlink requests and replies for links, addresses, routes, neighbours and qdiscs (`linux/rtnetlink.h`,
//! `if_link.h`, `if_addr.h`, `neighbour.h`, `pkt_sched.h`).

use std::net::IpAddr;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;

use crate::attributes::{self, Attributes};
use crate::{Error, Message, Request, Socket};

/// A MAC address.
pub type Mac = [u8; 6];

const CREATE: i32 = libc::NLM_F_CREATE;
const EXCLUSIVE: i32 = libc::NLM_F_EXCL;
const REPLACE: i32 = libc::NLM_F_REPLACE;
/// The attribute that identifies the bridge of a forwarding database entry (`NDA_MASTER`).
const NEIGHBOUR_MASTER: u16 = 9;
/// The attribute that describes the other end of a veth pair (`VETH_INFO_PEER`).
const VETH_PEER: u16 = 1;
/// The attribute types of a bridge (`IFLA_BR_FORWARD_DELAY`, `IFLA_BR_STP_STATE`, `IFLA_BR_MCAST_SNOOPING`).
const BRIDGE_FORWARD_DELAY: u16 = 1;
const BRIDGE_STP: u16 = 5;
const BRIDGE_SNOOPING: u16 = 23;
/// The attribute types of a VXLAN link (`IFLA_VXLAN_*`).
const VXLAN_ID: u16 = 1;
const VXLAN_LOCAL: u16 = 4;
const VXLAN_LEARNING: u16 = 7;
const VXLAN_PROXY: u16 = 11;
const VXLAN_PORT: u16 = 15;
const VXLAN_LOCAL_6: u16 = 17;
const VXLAN_UDP_CHECKSUM: u16 = 18;
/// The attribute types of a bridge port (`IFLA_BRPORT_*`).
const PORT_HAIRPIN: u16 = 4;
const PORT_LEARNING: u16 = 8;
const PORT_FLOODING: u16 = 9;
const PORT_ISOLATED: u16 = 33;
/// The attribute types of the `netem` qdisc (`TCA_NETEM_LATENCY64`, `TCA_NETEM_JITTER64`).
const NETEM_LATENCY: u16 = 10;
const NETEM_JITTER: u16 = 11;
/// The parent handle that selects a link's top-level qdisc (`TC_H_ROOT`).
const ROOT: u32 = u32::MAX;
/// The operational states of a link (`IF_OPER_UNKNOWN`, `IF_OPER_UP`).
const OPER_UNKNOWN: u8 = 0;
const OPER_UP: u8 = 6;
/// The link flag for "administratively up".
const UP: u32 = libc::IFF_UP as u32;

/// Encodes `struct ifinfomsg`: family, type, index, flags, and the mask of flags to change.
fn link_header(family: i32, index: u32, flags: u32, change: u32) -> Vec<u8> {
    let words = [index, flags, change].into_iter().flat_map(u32::to_ne_bytes);
    [family as u8, 0, 0, 0].into_iter().chain(words).collect()
}

/// Returns the attribute that selects a link by name.
fn named(name: &str) -> Attributes {
    Attributes::new().text(libc::IFLA_IFNAME, name)
}

/// Lists all links.
pub fn list_links() -> Request {
    Request::list(libc::RTM_GETLINK, link_header(libc::AF_UNSPEC, 0, 0, 0), Attributes::new())
}

/// Deletes a link. Deleting a veth also deletes its peer.
pub fn delete_link(name: &str) -> Request {
    Request::new(libc::RTM_DELLINK, 0, link_header(libc::AF_UNSPEC, 0, 0, 0), named(name))
}

/// Changes a link's attributes (`IFLA_*`).
pub fn change_link(name: &str, attributes: Attributes) -> Request {
    Request::new(libc::RTM_SETLINK, 0, link_header(libc::AF_UNSPEC, 0, 0, 0), named(name).and(attributes))
}

/// Brings a link up or down.
pub fn set_up(name: &str, up: bool) -> Request {
    let flags = if up { UP } else { 0 };
    Request::new(libc::RTM_SETLINK, 0, link_header(libc::AF_UNSPEC, 0, flags, UP), named(name))
}

/// Moves a link into the network namespace that the file descriptor refers to.
pub fn move_link(name: &str, namespace: BorrowedFd<'_>) -> Request {
    change_link(name, in_namespace(namespace))
}

/// Returns the attribute that places a link in the namespace that the file descriptor refers to.
pub fn in_namespace(namespace: BorrowedFd<'_>) -> Attributes {
    Attributes::new().number(libc::IFLA_NET_NS_FD, namespace.as_raw_fd().cast_unsigned())
}

/// Returns the attribute that places a link in the namespace of a process.
pub fn in_namespace_of(pid: u32) -> Attributes {
    Attributes::new().number(libc::IFLA_NET_NS_PID, pid)
}

/// Returns the attributes that set a link's MTU and MAC address. `None` leaves the value to the kernel.
pub fn of_link(mtu: Option<u32>, mac: Option<Mac>) -> Attributes {
    let mut list = Attributes::new();
    if let Some(mtu) = mtu {
        list = list.number(libc::IFLA_MTU, mtu);
    }
    if let Some(mac) = mac {
        list = list.with(libc::IFLA_ADDRESS, &mac);
    }
    list
}

/// Returns the attribute that attaches a link to the bridge with this index.
pub fn port_of(bridge: u32) -> Attributes {
    Attributes::new().number(libc::IFLA_MASTER, bridge)
}

fn create(name: &str, common: Attributes, kind: &str, of_kind: Attributes) -> Request {
    let info = Attributes::new().text(libc::IFLA_INFO_KIND, kind).list(libc::IFLA_INFO_DATA, of_kind);
    let list = named(name).and(common).list(libc::IFLA_LINKINFO, info);
    Request::new(libc::RTM_NEWLINK, CREATE | EXCLUSIVE, link_header(libc::AF_UNSPEC, 0, 0, 0), list)
}

/// Creates a bridge without STP, forwarding delay or multicast snooping.
///
/// Without a querier, a bridge floods multicast packets either way. But a snooping bridge sends an IGMP report, which
/// stays in its namespace's conntrack table for ten minutes, and only an empty table is cheap to inspect.
pub fn create_bridge(name: &str) -> Request {
    let of_kind = Attributes::new().number(BRIDGE_FORWARD_DELAY, 0).number(BRIDGE_STP, 0).with(BRIDGE_SNOOPING, &[0]);
    create(name, Attributes::new(), "bridge", of_kind)
}

/// Creates a veth pair. `common` holds the attributes of the first interface, and `of_peer` holds the attributes of its
/// peer (see [`of_link`], [`in_namespace`]).
pub fn create_pair(name: &str, common: Attributes, peer: &str, of_peer: Attributes) -> Request {
    let head = link_header(libc::AF_UNSPEC, 0, 0, 0);
    let peer = named(peer).and(of_peer).and(one_queue());
    create(name, common.and(one_queue()), "veth", Attributes::new().behind(VETH_PEER, &head, peer))
}

/// Returns the attributes for one queue in each direction. By default, the kernel gives a veth a queue per CPU and then
/// removes all but one, while it holds the machine-wide lock for links.
fn one_queue() -> Attributes {
    Attributes::new().number(libc::IFLA_NUM_TX_QUEUES, 1).number(libc::IFLA_NUM_RX_QUEUES, 1)
}

/// The parameters of a VXLAN link, which encapsulates Ethernet frames in UDP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Vxlan {
    /// The VXLAN network identifier (VNI).
    pub id: u32,
    /// The UDP port.
    pub port: u16,
    /// The source address of the encapsulated packets.
    pub local: Option<IpAddr>,
    /// Whether the link learns FDB entries from received packets.
    pub learning: bool,
    /// Whether the link answers ARP requests and neighbour solicitations itself.
    pub proxy: bool,
}

/// Creates a VXLAN link.
pub fn create_vxlan(name: &str, common: Attributes, vxlan: &Vxlan) -> Request {
    let of_kind = Attributes::new()
        .number(VXLAN_ID, vxlan.id)
        .with(VXLAN_PORT, &vxlan.port.to_be_bytes())
        .with(VXLAN_LEARNING, &[vxlan.learning.into()])
        .with(VXLAN_PROXY, &[vxlan.proxy.into()])
        .with(VXLAN_UDP_CHECKSUM, &[1]);
    let of_kind = match vxlan.local {
        None => of_kind,
        Some(ip) if ip.is_ipv4() => of_kind.ip(VXLAN_LOCAL, ip),
        Some(ip) => of_kind.ip(VXLAN_LOCAL_6, ip),
    };
    create(name, common, "vxlan", of_kind)
}

/// The flags of a bridge port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BridgePort {
    /// Whether a frame may leave through the port that received it.
    pub hairpin: bool,
    /// Whether the bridge learns source MAC addresses on this port.
    pub learning: bool,
    /// Whether frames for unknown MAC addresses are flooded to this port.
    pub flooding: bool,
    /// Whether the port can communicate only with non-isolated ports.
    pub isolated: bool,
}

/// Sets the flags of the bridge port with this index.
pub fn change_port(index: u32, port: BridgePort) -> Request {
    let list = Attributes::new()
        .with(PORT_HAIRPIN, &[port.hairpin.into()])
        .with(PORT_LEARNING, &[port.learning.into()])
        .with(PORT_FLOODING, &[port.flooding.into()])
        .with(PORT_ISOLATED, &[port.isolated.into()]);
    let list = Attributes::new().list(libc::IFLA_PROTINFO, list);
    Request::new(libc::RTM_SETLINK, 0, link_header(libc::AF_BRIDGE, index, 0, 0), list)
}

/// Encodes `struct ifaddrmsg`, the header of an address message.
fn address_header(ip: IpAddr, prefix: u8, index: u32) -> Vec<u8> {
    // Skip duplicate address detection, so that an IPv6 address is usable immediately.
    let flags = if ip.is_ipv6() { libc::IFA_F_NODAD as u8 } else { 0 };
    [family_of(ip), prefix, flags, 0].into_iter().chain(index.to_ne_bytes()).collect()
}

fn family_of(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { libc::AF_INET as u8 } else { libc::AF_INET6 as u8 }
}

/// Adds an address to a link, or updates an existing one. `broadcast` is the subnet's broadcast address.
pub fn set_address(index: u32, ip: IpAddr, prefix: u8, broadcast: Option<IpAddr>) -> Request {
    let mut list = Attributes::new().ip(libc::IFA_LOCAL, ip).ip(libc::IFA_ADDRESS, ip);
    if let Some(broadcast) = broadcast {
        list = list.ip(libc::IFA_BROADCAST, broadcast);
    }
    Request::new(libc::RTM_NEWADDR, CREATE | REPLACE, address_header(ip, prefix, index), list)
}

/// Removes an address from a link.
pub fn delete_address(index: u32, ip: IpAddr, prefix: u8) -> Request {
    // A link can have the same address with several prefix lengths. Send both `IFA_LOCAL` and `IFA_ADDRESS`, because
    // only then does the kernel use the prefix length to choose which address to delete.
    let list = Attributes::new().ip(libc::IFA_LOCAL, ip).ip(libc::IFA_ADDRESS, ip);
    Request::new(libc::RTM_DELADDR, 0, address_header(ip, prefix, index), list)
}

/// Lists all addresses of all links.
pub fn list_addresses() -> Request {
    Request::list(libc::RTM_GETADDR, vec![0; 8], Attributes::new())
}

/// Adds or replaces a route in the main table.
pub fn set_route(to: IpAddr, prefix: u8, via: Option<IpAddr>, index: u32) -> Request {
    let scope = if to.is_ipv4() && via.is_none() { libc::RT_SCOPE_LINK } else { libc::RT_SCOPE_UNIVERSE };
    // `struct rtmsg`: family, destination and source prefix lengths, TOS, table, protocol, scope, type and flags.
    let head =
        [family_of(to), prefix, 0, 0, libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, scope, libc::RTN_UNICAST, 0, 0, 0, 0];

    let mut list = Attributes::new().number(libc::RTA_OIF, index);
    if prefix > 0 {
        list = list.ip(libc::RTA_DST, to);
    }
    if let Some(via) = via {
        list = list.ip(libc::RTA_GATEWAY, via);
    }
    Request::new(libc::RTM_NEWROUTE, CREATE | REPLACE, head, list)
}

/// Lists the routes of all tables and both families.
pub fn list_routes() -> Request {
    Request::list(libc::RTM_GETROUTE, vec![0; 12], Attributes::new())
}

/// A neighbour table entry or a forwarding database (FDB) entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Neighbor {
    /// `AF_INET` or `AF_INET6` for a neighbour, or `AF_BRIDGE` for an FDB entry.
    pub family: u8,
    /// The link's index.
    pub index: u32,
    /// The entry's state (`NUD_*`).
    pub state: u16,
    /// The entry's flags (`NTF_*`). For a forwarding database (FDB) entry, they select the link's own FDB (`NTF_SELF`)
    /// or the FDB of the link's bridge (`NTF_MASTER`).
    pub flags: u8,
    /// The neighbour's IP address or, for a forwarding database entry, the address of the remote VXLAN endpoint.
    pub ip: Option<IpAddr>,
    /// The MAC address.
    pub mac: Option<Mac>,
    /// The index of the bridge whose FDB holds the entry. Ignored in requests.
    pub bridge: Option<u32>,
}

impl Neighbor {
    fn request(&self, kind: u16, flags: i32) -> Request {
        let mut head = vec![self.family, 0, 0, 0];
        head.extend(self.index.to_ne_bytes());
        head.extend(self.state.to_ne_bytes());
        head.extend([self.flags, 0]);

        let mut list = Attributes::new();
        if let Some(ip) = self.ip {
            list = list.ip(libc::NDA_DST, ip);
        }
        if let Some(mac) = self.mac {
            list = list.with(libc::NDA_LLADDR, &mac);
        }
        Request::new(kind, flags, head, list)
    }

    /// Adds the entry, or fails if it exists.
    pub fn create(&self) -> Request {
        self.request(libc::RTM_NEWNEIGH, CREATE | EXCLUSIVE)
    }

    /// Adds the entry, replacing any existing one.
    pub fn replace(&self) -> Request {
        self.request(libc::RTM_NEWNEIGH, CREATE | REPLACE)
    }

    /// Deletes the entry.
    pub fn delete(&self) -> Request {
        Self { state: 0, ..self.clone() }.request(libc::RTM_DELNEIGH, 0)
    }
}

/// Lists the neighbours of all links.
pub fn list_neighbors() -> Request {
    Request::list(libc::RTM_GETNEIGH, vec![0; 12], Attributes::new())
}

/// Lists the FDB entries of all bridges and links.
pub fn list_forwarding() -> Request {
    let mut head = vec![0; 12];
    head[0] = libc::AF_BRIDGE as u8;
    Request::list(libc::RTM_GETNEIGH, head, Attributes::new())
}

/// Encodes `struct tcmsg`, the header of a traffic control message.
fn qdisc_header(index: u32) -> Vec<u8> {
    [0, index, 0, ROOT, 0].into_iter().flat_map(u32::to_ne_bytes).collect()
}

/// Delays all of a link's outgoing packets with the `netem` qdisc. `limit` is the queue length in packets.
pub fn set_delay(index: u32, mean: Duration, jitter: Duration, limit: u32) -> Request {
    let nanoseconds = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX).to_ne_bytes();
    // Encode `struct tc_netem_qopt`. Its time fields are too coarse, so they are left at zero and the delay is passed
    // in 64-bit attributes instead.
    let fixed: Vec<u8> = [0, limit, 0, 0, 0, 0].into_iter().flat_map(u32::to_ne_bytes).collect();
    let times = Attributes::new().with(NETEM_LATENCY, &nanoseconds(mean)).with(NETEM_JITTER, &nanoseconds(jitter));
    let list = Attributes::new().text(libc::TCA_KIND, "netem").behind(libc::TCA_OPTIONS, &fixed, times);
    Request::new(libc::RTM_NEWQDISC, CREATE | REPLACE, qdisc_header(index), list)
}

/// Restores a link's default qdisc.
pub fn delete_delay(index: u32) -> Request {
    Request::new(libc::RTM_DELQDISC, 0, qdisc_header(index), Attributes::new())
}

/// A link as the kernel reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Link {
    /// The interface index.
    pub index: u32,
    /// The interface name.
    pub name: String,
    /// Whether this is a loopback interface.
    pub loopback: bool,
    /// Whether the link is administratively up.
    pub up: bool,
    /// Whether the link has a carrier.
    pub carrier: bool,
    /// Whether the link is operationally up (`IF_OPER_UP`, or `IF_OPER_UNKNOWN` for links without carrier detection).
    /// The kernel may update this state a little later than `carrier`.
    pub operates: bool,
    /// The MAC address.
    pub mac: Option<Mac>,
    /// The MTU.
    pub mtu: u32,
    /// The index of the bridge that the link is attached to.
    pub master: Option<u32>,
    /// For a veth, the peer's index in the peer's namespace.
    pub peer: Option<u32>,
    /// The link type, such as `bridge`, `veth` or `vxlan`. `None` for physical and loopback interfaces.
    pub kind: Option<String>,
    /// The VXLAN parameters, if this is a VXLAN link.
    pub vxlan: Option<Vxlan>,
    /// The port flags, if the link is attached to a bridge.
    pub port: Option<BridgePort>,
}

impl Link {
    /// Parses a link. Returns `None` if the message doesn't describe a link.
    pub fn read(message: &Message) -> Option<Self> {
        // The header is a `struct ifinfomsg`, with the index at offset 4 and the flags at offset 8.
        let (head, list) = message.body.split_at_checked(16)?;
        let word = |at: usize| attributes::number(head.get(at..at + 4)?);
        let flags = word(8)?;
        let mut link = Self { index: word(4)?, up: flags & UP != 0, ..Self::default() };
        link.loopback = flags & libc::IFF_LOOPBACK as u32 != 0;

        for (kind, value) in attributes::read(list) {
            match kind {
                libc::IFLA_IFNAME => link.name = attributes::text(value),
                libc::IFLA_ADDRESS => link.mac = value.try_into().ok(),
                libc::IFLA_MTU => link.mtu = attributes::number(value).unwrap_or(0),
                libc::IFLA_MASTER => link.master = attributes::number(value),
                libc::IFLA_LINK => link.peer = attributes::number(value),
                libc::IFLA_CARRIER => link.carrier = value != [0],
                libc::IFLA_OPERSTATE => link.operates = matches!(value, [OPER_UNKNOWN | OPER_UP]),
                libc::IFLA_LINKINFO => link.read_kind(value),
                _ => {}
            }
        }
        Some(link)
    }

    fn read_kind(&mut self, list: &[u8]) {
        let find = |number| attributes::find(list, number);
        self.kind = find(libc::IFLA_INFO_KIND).map(attributes::text);
        let data = find(libc::IFLA_INFO_DATA).unwrap_or_default();
        self.vxlan = (self.kind.as_deref() == Some("vxlan")).then(|| read_vxlan(data));
        let of_bridge = find(libc::IFLA_INFO_SLAVE_KIND).is_some_and(|kind| attributes::text(kind) == "bridge");
        self.port = of_bridge.then(|| read_port(find(libc::IFLA_INFO_SLAVE_DATA).unwrap_or_default()));
    }
}

fn read_vxlan(list: &[u8]) -> Vxlan {
    let mut vxlan = Vxlan::default();
    for (kind, value) in attributes::read(list) {
        match kind {
            VXLAN_ID => vxlan.id = attributes::number(value).unwrap_or(0),
            VXLAN_LOCAL | VXLAN_LOCAL_6 => vxlan.local = attributes::ip(value),
            VXLAN_LEARNING => vxlan.learning = value != [0],
            VXLAN_PROXY => vxlan.proxy = value != [0],
            VXLAN_PORT => vxlan.port = value.try_into().map_or(0, u16::from_be_bytes),
            _ => {}
        }
    }
    vxlan
}

fn read_port(list: &[u8]) -> BridgePort {
    let mut port = BridgePort::default();
    for (kind, value) in attributes::read(list) {
        let on = value != [0];
        match kind {
            PORT_HAIRPIN => port.hairpin = on,
            PORT_LEARNING => port.learning = on,
            PORT_FLOODING => port.flooding = on,
            PORT_ISOLATED => port.isolated = on,
            _ => {}
        }
    }
    port
}

/// An interface address as the kernel reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    /// The link's index.
    pub index: u32,
    /// The address.
    pub ip: IpAddr,
    /// The prefix length.
    pub prefix: u8,
}

impl Address {
    /// Parses an address. Returns `None` if the message doesn't describe an address.
    pub fn read(message: &Message) -> Option<Self> {
        let (head, list) = message.body.split_at_checked(8)?;
        // Prefer `IFA_LOCAL`, because on a point-to-point link `IFA_ADDRESS` is the peer's address.
        let ip = attributes::find(list, libc::IFA_LOCAL).or_else(|| attributes::find(list, libc::IFA_ADDRESS))?;
        Some(Self { index: attributes::number(&head[4..])?, ip: attributes::ip(ip)?, prefix: head[1] })
    }
}

/// A route as the kernel reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// Whether the route is in the main table.
    pub main: bool,
    /// Whether this is an IPv6 route.
    pub ipv6: bool,
    /// The destination network's address. `None` for the default route.
    pub to: Option<IpAddr>,
    /// The destination's prefix length.
    pub prefix: u8,
    /// The next hop.
    pub via: Option<IpAddr>,
    /// The link's index.
    pub index: u32,
}

impl Route {
    /// Parses a route. Returns `None` if the message doesn't describe a route, or if the route doesn't have exactly one
    /// output interface.
    pub fn read(message: &Message) -> Option<Self> {
        let (head, list) = message.body.split_at_checked(12)?;
        let family = i32::from(head[0]);
        if family != libc::AF_INET && family != libc::AF_INET6 {
            return None;
        }
        let table = attributes::find(list, libc::RTA_TABLE).and_then(attributes::number);
        Some(Self {
            main: table.unwrap_or(u32::from(head[4])) == u32::from(libc::RT_TABLE_MAIN),
            ipv6: family == libc::AF_INET6,
            to: attributes::find(list, libc::RTA_DST).and_then(attributes::ip),
            prefix: head[1],
            via: attributes::find(list, libc::RTA_GATEWAY).and_then(attributes::ip),
            index: attributes::find(list, libc::RTA_OIF).and_then(attributes::number)?,
        })
    }
}

impl Neighbor {
    /// Parses a neighbour or forwarding database entry. Returns `None` if the message doesn't describe such an entry.
    pub fn read(message: &Message) -> Option<Self> {
        let (head, list) = message.body.split_at_checked(12)?;
        let find = |number| attributes::find(list, number);
        Some(Self {
            family: head[0],
            index: attributes::number(&head[4..8])?,
            state: u16::from_ne_bytes([head[8], head[9]]),
            flags: head[10],
            ip: find(libc::NDA_DST).and_then(attributes::ip),
            mac: find(libc::NDA_LLADDR).and_then(|mac| mac.try_into().ok()),
            bridge: find(NEIGHBOUR_MASTER).and_then(attributes::number),
        })
    }
}

impl Socket {
    /// Returns the link with this name.
    ///
    /// Since Linux 6.8, the result is more up to date than a listing of all links. Only for this single-link request
    /// does the kernel first process pending carrier changes (`linkwatch_sync_dev` in `rtnl_getlink`).
    ///
    /// # Errors
    /// Returns `ENODEV` if the link doesn't exist.
    pub fn link(&self, name: &str) -> Result<Link, Error> {
        let request = Request::new(libc::RTM_GETLINK, 0, link_header(libc::AF_UNSPEC, 0, 0, 0), named(name));
        self.ask(&request)?.iter().find_map(Link::read).ok_or_else(|| Errno::ENODEV.into())
    }

    /// Returns whether the kernel delivers packets for `ip` locally, rather than forwarding or rejecting them.
    pub fn receives(&self, ip: IpAddr) -> Result<bool, Error> {
        let mut head = vec![0; 12];
        head[0] = family_of(ip);
        head[1] = if ip.is_ipv4() { 32 } else { 128 };
        match self.ask(&Request::new(libc::RTM_GETROUTE, 0, head, Attributes::new().ip(libc::RTA_DST, ip))) {
            // Byte 7 of `struct rtmsg` is `rtm_type`.
            Ok(answer) => Ok(answer.iter().any(|route| route.body.get(7) == Some(&libc::RTN_LOCAL))),
            Err(error) if error.errno == Errno::ENETUNREACH => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the index of the link with this name. Fails in the same cases as [`link`](Self::link).
    pub fn index_of(&self, name: &str) -> Result<u32, Error> {
        Ok(self.link(name)?.index)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_vxlan_link_s_attributes_are_read_in_their_byte_orders() {
        let vxlan = Vxlan { id: 4097, port: 4789, local: "10.77.0.11".parse().ok(), learning: false, proxy: true };
        let list = Attributes::new()
            .number(1, 4097)
            .with(4, &[10, 77, 0, 11])
            .with(7, &[0])
            .with(11, &[1])
            .with(15, &[0x12, 0xb5]);
        assert_eq!(read_vxlan(list.bytes().unwrap()), vxlan);
    }

    proptest! {
        #[test]
        fn reading_never_panics(body in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = (read_vxlan(&body), read_port(&body));
            let message = Message { kind: 0, body };
            let _ = (Link::read(&message), Address::read(&message), Route::read(&message), Neighbor::read(&message));
        }
    }
}
