//! The desired and the observed state of a network namespace. The `diff` module computes the steps between them.
//!
//! A [`NetPlan`] only affects the links that it names, because the links in a node's namespace have several owners (the
//! sandbox's `eth0`, the bridges, overlays). For a link that it does name, a plan can specify the complete set of
//! neighbours, forwarding entries or addresses. Entries that the plan doesn't list are then removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;

use swarm_types::Cidr;

use super::Mac;

/// A network namespace, as seen from the process that applies the plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Namespace {
    /// The namespace of the process with this PID.
    Pid(u32),
    /// The namespace that a file refers to. The file is either a bind mount of the namespace or `/proc/PID/ns/net`.
    Path(PathBuf),
}

/// The kind of link that a [`LinkPlan`] creates if the link is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    /// A link that this plan never creates. Examples are `lo`, and one end of a veth pair that is created by another
    /// namespace's plan.
    Existing,
    /// A bridge with STP off and no forwarding delay, since our topology has no loops.
    Bridge,
    /// A veth pair.
    Veth {
        /// The name of the pair's other end.
        peer: String,
        /// The MAC address of the pair's other end.
        peer_mac: Option<Mac>,
        /// The namespace in which the pair's other end is created.
        peer_namespace: Namespace,
    },
    /// A VXLAN link that doesn't learn MAC addresses or flood frames. It answers ARP requests and neighbour
    /// solicitations from its own neighbour table. Wherever the link is placed, its UDP packets are sent from the
    /// namespace that connects the nodes (the underlay). An existing link is recreated if its parameters differ from
    /// the plan.
    Vxlan(VxlanPlan),
}

/// The parameters of a VXLAN link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VxlanPlan {
    /// The VXLAN network identifier, from 1 to 16777215.
    pub vni: u32,
    /// The UDP port that all VXLAN tunnel endpoints (VTEPs) use.
    pub port: u16,
    /// The source address of the encapsulated packets. If it's unspecified, the routes choose one.
    pub local: IpAddr,
}

impl VxlanPlan {
    /// Returns whether an existing link has the `wanted` parameters. The kernel doesn't report the family of an
    /// unspecified source address.
    pub(crate) fn satisfies(self, wanted: Self) -> bool {
        let both_unspecified = self.local.is_unspecified() && wanted.local.is_unspecified();
        (self.vni, self.port) == (wanted.vni, wanted.port) && (self.local == wanted.local || both_unspecified)
    }
}

/// The flags of a bridge port. The default matches the kernel's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgePort {
    /// Whether traffic from other isolated ports is blocked. The bridge itself and non-isolated ports can still reach
    /// the port.
    pub isolated: bool,
    /// Whether the bridge learns source MAC addresses from frames received on this port.
    pub learning: bool,
    /// Whether frames for unknown MAC addresses are flooded to this port.
    pub flooding: bool,
    /// Whether a frame may leave through the same port on which it arrived.
    pub hairpin: bool,
}

impl Default for BridgePort {
    fn default() -> Self {
        Self { isolated: false, learning: true, flooding: true, hairpin: false }
    }
}

/// The desired state of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkPlan {
    /// Interface name, at most 15 bytes.
    pub name: String,
    /// The kind of link to create.
    pub kind: LinkKind,
    /// The MAC address. `None` leaves it to the kernel.
    pub mac: Option<Mac>,
    /// The MTU. `None` leaves it to the kernel.
    pub mtu: Option<u32>,
    /// The bridge to attach the link to.
    pub master: Option<String>,
    /// The link's bridge port flags.
    pub port: BridgePort,
    /// The link's addresses. The kernel's duplicate address detection is skipped for IPv6 addresses, which are known to
    /// be unique. That makes them usable immediately.
    pub addresses: Vec<Cidr>,
    /// Whether to remove any address of the link that isn't in `addresses`.
    pub only_these_addresses: bool,
    /// The link's sysctls, as (path under `/proc/sys`, value). They are written before the link is brought up.
    pub sysctls: Vec<(String, String)>,
}

impl LinkPlan {
    /// Creates a plan for a link with no addresses and no bridge.
    pub fn new(name: impl Into<String>, kind: LinkKind) -> Self {
        Self {
            name: name.into(),
            kind,
            mac: None,
            mtu: None,
            master: None,
            port: BridgePort::default(),
            addresses: Vec::new(),
            only_these_addresses: false,
            sysctls: Vec::new(),
        }
    }
}

/// A desired route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutePlan {
    /// The destination, or [`Cidr::ALL_IPV4`] for the default route.
    pub destination: Cidr,
    /// The address of the next hop.
    pub via: Option<IpAddr>,
    /// The name of the outgoing interface.
    pub dev: String,
}

/// A permanent neighbour table entry, which the kernel never needs to resolve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Neighbor {
    /// The neighbour's IP address.
    pub ip: IpAddr,
    /// The neighbour's MAC address.
    pub mac: Mac,
}

/// A static forwarding database (FDB) entry, which says where frames for a MAC address go.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ForwardingEntry {
    /// The destination MAC address.
    pub mac: Mac,
    /// Where to forward the frames.
    pub to: ForwardTo,
}

/// The target of a [`ForwardingEntry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ForwardTo {
    /// An entry in the bridge's forwarding database that sends the frames out through this bridge port.
    Port,
    /// An entry in a VXLAN link's forwarding database that sends the frames to the tunnel endpoint at this address.
    Remote(IpAddr),
}

/// The desired state of a namespace. Order matters: a bridge must come before its ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetPlan {
    /// The links, all of which are brought up.
    pub links: Vec<LinkPlan>,
    /// Routes.
    pub routes: Vec<RoutePlan>,
    /// Sysctls, as (path under `/proc/sys`, value).
    pub sysctls: Vec<(String, String)>,
    /// Sysctls of optional kernel features. A sysctl that doesn't exist on this kernel is skipped.
    pub sysctls_if_present: Vec<(String, String)>,
    /// Permanent neighbours by link name. If a link is in this map, any of its permanent neighbours that aren't listed
    /// are removed.
    pub neighbors: BTreeMap<String, BTreeSet<Neighbor>>,
    /// Forwarding entries by link name (bridge ports and VXLAN links). If a link is in this map, any of its entries
    /// that aren't listed are removed.
    pub forwarding: BTreeMap<String, BTreeSet<ForwardingEntry>>,
}

/// A link as the kernel reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedLink {
    /// The interface index.
    pub index: u32,
    /// For a veth, the peer's interface index in the peer's namespace.
    pub peer: Option<u32>,
    /// The MAC address.
    pub mac: Option<Mac>,
    /// The MTU.
    pub mtu: u32,
    /// The name of the bridge that the link is attached to.
    pub master: Option<String>,
    /// The link's bridge port flags.
    pub port: BridgePort,
    /// The parameters of a VXLAN link that has learning off and ARP proxying on. `None` for any other link.
    pub vxlan: Option<VxlanPlan>,
    /// The link's addresses, except the automatic IPv6 link-local ones (`fe80::/10`), which plans never include.
    pub addresses: Vec<Cidr>,
    /// Whether the link is administratively up (`ip link set up`).
    pub up: bool,
    /// Whether the link has a carrier. A veth has a carrier when both ends of its pair are up.
    pub carrier: bool,
}

/// A namespace as the kernel reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    /// The links, by name.
    pub links: BTreeMap<String, ObservedLink>,
    /// The routes in the main routing table.
    pub routes: Vec<RoutePlan>,
    /// The values of the sysctls that the plan names.
    pub sysctls: BTreeMap<String, String>,
    /// The permanent neighbours of each link listed in [`NetPlan::neighbors`].
    pub neighbors: BTreeMap<String, BTreeSet<Neighbor>>,
    /// The forwarding entries of each link listed in [`NetPlan::forwarding`], except those for the link's own MAC
    /// address.
    pub forwarding: BTreeMap<String, BTreeSet<ForwardingEntry>>,
}
