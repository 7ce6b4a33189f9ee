//! Network faults between a lab's nodes, and the rules that they translate to on each node.
//!
//! This module does no I/O. The sandbox's init process owns the list of faults and applies them in the nodes' network
//! namespaces, regardless of which engine runs in the nodes. Faults therefore survive a node's restart and disappear
//! with the lab.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;
use std::time::Duration;

use overlay_network::apply::Delay;
use overlay_network::rules::{self, FaultRule};
use serde::{Deserialize, Serialize};

use crate::NodeSpec;

/// The maximum number of simultaneous faults, far more than a lab needs.
const MAX_FAULTS: usize = 64;

/// A network fault. Nodes are identified by their names in the lab.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Fault {
    /// Drops a node's packets whose source or destination port matches.
    Block {
        /// The node.
        node: String,
        /// The blocked ports. Never empty.
        ports: Vec<Port>,
        /// Limits the fault to traffic with this other node.
        peer: Option<String>,
        /// The direction of the blocked traffic.
        direction: Direction,
        /// Set in exercises where the learner has to find out which port is blocked. These candidate ports are then
        /// displayed instead of `ports`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        among: Vec<Port>,
    },
    /// Drops all traffic between two sets of nodes.
    Partition {
        /// The nodes on one side.
        nodes: Vec<String>,
        /// The nodes on the other side.
        from: Vec<String>,
    },
    /// Drops a fraction of the packets that a node sends and receives.
    Loss {
        /// The node.
        node: String,
        /// The percentage of packets to drop.
        percent: f64,
        /// Limits the fault to traffic with this other node.
        peer: Option<String>,
    },
    /// Delays a node's outgoing packets.
    Delay {
        /// The node.
        node: String,
        /// The mean delay in milliseconds.
        ms: u32,
        /// The variation of the delay in milliseconds.
        jitter: u32,
        /// Set in exercises where the learner has to find out which node is slow. These candidate nodes are then
        /// displayed instead of `node`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        among: Vec<String>,
    },
    /// Lowers the MTU of the paths between a node and the others, without telling them. Longer packets are lost, unless they are
    /// TCP.
    Mtu {
        /// The node.
        node: String,
        /// The length of the longest IP packet that gets through.
        bytes: u16,
        /// Limits the fault to the path to this other node.
        peer: Option<String>,
    },
}

/// The direction of traffic, relative to the faulty node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// Incoming traffic.
    In,
    /// Outgoing traffic.
    Out,
    /// Both directions.
    #[default]
    Both,
}

/// A transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

impl Protocol {
    /// Returns `tcp` or `udp`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

/// A port with an optional protocol, such as `4789/udp` or `7946`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The port number.
    pub number: u16,
    /// The protocol, or `None` for both TCP and UDP.
    pub protocol: Option<Protocol>,
}

/// An error from parsing a [`Port`].
#[derive(Debug, thiserror::Error)]
pub enum ParsePortError {
    /// The protocol is neither `tcp` nor `udp`.
    #[error("expected `tcp` or `udp` after the slash, as in 4789/udp")]
    Protocol,
    /// The port isn't a number from 1 to 65535.
    #[error("expected a port from 1 to 65535, as in 4789/udp or 7946")]
    Number,
}

impl FromStr for Port {
    type Err = ParsePortError;

    fn from_str(text: &str) -> Result<Self, ParsePortError> {
        let (number, protocol) = match text.split_once('/') {
            None => (text, None),
            Some((number, "tcp")) => (number, Some(Protocol::Tcp)),
            Some((number, "udp")) => (number, Some(Protocol::Udp)),
            Some(_) => return Err(ParsePortError::Protocol),
        };
        match number.parse() {
            Ok(number @ 1..) => Ok(Self { number, protocol }),
            _ => Err(ParsePortError::Number),
        }
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol {
            Some(protocol) => write!(f, "{}/{}", self.number, protocol.name()),
            None => write!(f, "{}", self.number),
        }
    }
}

/// Picks the port or node to break in an exercise where the learner has to find the fault. The choice is a hash of the
/// arguments, so it is the same in every run. Changing the `about` string can change the choice.
pub fn riddle<T: fmt::Display + Clone>(about: &str, candidates: &[T]) -> Option<T> {
    let names: Vec<String> = candidates.iter().map(T::to_string).collect();
    let text = format!("{about} {}", names.join(","));
    // This is the FNV-1a hash. Its lowest bits are poorly distributed, so they are discarded below.
    let hash = text
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    let index = (hash >> 8).checked_rem(candidates.len() as u64)?;
    candidates.get(usize::try_from(index).ok()?).cloned()
}

impl Fault {
    /// Returns a copy of the fault that displays the affected port or node instead of a list of candidates.
    pub fn solved(&self) -> Self {
        let mut open = self.clone();
        match &mut open {
            Self::Block { among, .. } => among.clear(),
            Self::Delay { among, .. } => among.clear(),
            Self::Partition { .. } | Self::Loss { .. } | Self::Mtu { .. } => {}
        }
        open
    }

    /// Returns the nodes that the fault involves.
    pub fn nodes(&self) -> Vec<&str> {
        let (first, second): (&[String], &[String]) = match self {
            Self::Block { node, peer, .. } | Self::Loss { node, peer, .. } | Self::Mtu { node, peer, .. } => {
                (std::slice::from_ref(node), peer.as_ref().map_or(&[], std::slice::from_ref))
            }
            Self::Partition { nodes, from } => (nodes, from),
            Self::Delay { node, .. } => (std::slice::from_ref(node), &[]),
        };
        first.iter().chain(second).map(String::as_str).collect()
    }

    /// Returns the node where the fault is applied, or `None` for a partition, which is applied on all its nodes.
    pub fn at(&self) -> Option<&str> {
        match self {
            Self::Block { node, .. } | Self::Loss { node, .. } | Self::Delay { node, .. } | Self::Mtu { node, .. } => {
                Some(node)
            }
            Self::Partition { .. } => None,
        }
    }

    /// Returns `true` if adding `other` replaces this fault.
    fn replaced_by(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Loss { node, peer, .. }, Self::Loss { node: node2, peer: peer2, .. })
            | (Self::Mtu { node, peer, .. }, Self::Mtu { node: node2, peer: peer2, .. }) => {
                (node, peer) == (node2, peer2)
            }
            (Self::Delay { node, .. }, Self::Delay { node: node2, .. }) => node == node2,
            _ => self == other,
        }
    }

    /// Removes `node` from the fault. Returns the fault that still applies to the other nodes, if any.
    fn without(&self, node: &str) -> Option<Self> {
        match self {
            Self::Partition { nodes, from } => {
                let keep = |all: &[String]| all.iter().filter(|n| *n != node).cloned().collect::<Vec<_>>();
                let nodes = keep(nodes);
                let from = keep(from);
                (!nodes.is_empty() && !from.is_empty()).then_some(Self::Partition { nodes, from })
            }
            other => (!other.nodes().contains(&node)).then(|| other.clone()),
        }
    }
}

/// Formats the fault as a standalone line, such as `worker1: 4789/udp is blocked`.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |names: &[String]| names.join(", ");
        let between = |peer: &Option<String>| {
            peer.as_ref().map(|peer| format!(" between this node and {peer}")).unwrap_or_default()
        };

        // If the learner has to find the port or node, `among` lists the candidates to show in its place.
        match self {
            Self::Block { node, ports, peer, direction, among } => {
                let list_ports = |ports: &[Port]| ports.iter().map(Port::to_string).collect::<Vec<_>>().join(", ");
                let subject =
                    if among.is_empty() { list_ports(ports) } else { format!("one of {}", list_ports(among)) };
                let direction_text = match direction {
                    Direction::In => ", incoming only",
                    Direction::Out => ", outgoing only",
                    Direction::Both => "",
                };
                let verb = if ports.len() > 1 { "are" } else { "is" };
                write!(f, "{node}: {subject} {verb} blocked{}{direction_text}", between(peer))
            }
            Self::Partition { nodes, from } => {
                let verb = if nodes.len() > 1 { "are" } else { "is" };
                write!(f, "{} {verb} cut off from {}", list(nodes), list(from))
            }
            Self::Loss { node, percent, peer } => {
                write!(f, "{node}: {percent} % of the packets{} are lost", between(peer))
            }
            Self::Mtu { node, bytes, peer } => write!(f, "{node}: the path MTU{} is {bytes} bytes", between(peer)),
            Self::Delay { ms, among, .. } if !among.is_empty() => {
                write!(f, "one of {}: outgoing packets are delayed by {ms} ms", among.join(", "))
            }
            Self::Delay { node, ms, jitter: 0, .. } => write!(f, "{node}: outgoing packets are delayed by {ms} ms"),
            Self::Delay { node, ms, jitter, .. } => {
                write!(f, "{node}: outgoing packets are delayed by {ms} ms, with {jitter} ms of jitter")
            }
        }
    }
}

/// The error from [`add`] when the list of faults is full.
#[derive(Debug, thiserror::Error)]
#[error("a lab can have at most {0} faults at a time; remove some with `swarmlab fault heal`")]
pub struct TooManyFaults(usize);

/// Returns `faults` with `fault` added. Fails if there are too many faults.
pub fn add(faults: &[Fault], fault: Fault) -> Result<Vec<Fault>, TooManyFaults> {
    let mut all: Vec<Fault> = faults.iter().filter(|old| !old.replaced_by(&fault)).cloned().collect();
    if all.len() >= MAX_FAULTS {
        return Err(TooManyFaults(all.len()));
    }
    all.push(fault);
    Ok(all)
}

/// Returns the faults that remain after healing `node`. If no node is given, all faults are healed.
pub fn heal(faults: &[Fault], node: Option<&str>) -> Vec<Fault> {
    node.map_or_else(Vec::new, |node| faults.iter().filter_map(|fault| fault.without(node)).collect())
}

/// The faults to apply on one node.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeFaults {
    /// The firewall rules.
    pub rules: Vec<FaultRule>,
    /// The delay on the node's interface.
    pub delay: Option<Delay>,
    /// The other nodes whose packets cross a path with a low MTU, each with that MTU in bytes.
    pub path_mtus: Vec<(Ipv4Addr, u16)>,
}

/// Translates faults into rules and delays for each affected node.
pub fn compile(faults: &[Fault], nodes: &[NodeSpec]) -> BTreeMap<String, NodeFaults> {
    let address = |name: &str| nodes.iter().find(|node| node.name == name).map(|node| IpAddr::V4(node.address));
    let drop_all_traffic = |peer: &str| FaultRule::Drop {
        peer: address(peer),
        protocol: None,
        port: None,
        direction: rules::Direction::Both,
    };
    let mut all: BTreeMap<String, NodeFaults> = BTreeMap::new();

    for fault in faults {
        match fault {
            Fault::Block { node, ports, peer, direction, .. } => {
                let rules = ports.iter().map(|port| FaultRule::Drop {
                    peer: peer.as_deref().and_then(address),
                    protocol: port.protocol.map(rule_protocol),
                    port: Some(port.number),
                    direction: rule_direction(*direction),
                });
                all.entry(node.clone()).or_default().rules.extend(rules);
            }
            Fault::Partition { nodes, from } => {
                // Add the firewall rules on both sides of the partition, so that traffic stays blocked while a node on
                // one side restarts.
                for node in nodes {
                    for peer in from {
                        all.entry(node.clone()).or_default().rules.push(drop_all_traffic(peer));
                        all.entry(peer.clone()).or_default().rules.push(drop_all_traffic(node));
                    }
                }
            }
            Fault::Loss { node, percent, peer } => {
                let rule = FaultRule::Loss { peer: peer.as_deref().and_then(address), percent: *percent };
                all.entry(node.clone()).or_default().rules.push(rule);
            }
            Fault::Delay { node, ms, jitter, .. } => {
                let millis = |ms: u32| Duration::from_millis(ms.into());
                all.entry(node.clone()).or_default().delay = Some(Delay { mean: millis(*ms), jitter: millis(*jitter) });
            }
            Fault::Mtu { node, bytes, peer } => {
                let Some(near) = nodes.iter().find(|near| near.name == *node) else { continue };
                let is_far = |far: &&NodeSpec| far.name != *node && peer.as_ref().is_none_or(|peer| far.name == *peer);
                // Each end drops what it receives from the other.
                for far in nodes.iter().filter(is_far) {
                    all.entry(near.name.clone()).or_default().path_mtus.push((far.address, *bytes));
                    all.entry(far.name.clone()).or_default().path_mtus.push((near.address, *bytes));
                }
            }
        }
    }
    all
}

fn rule_protocol(protocol: Protocol) -> rules::Protocol {
    match protocol {
        Protocol::Tcp => rules::Protocol::Tcp,
        Protocol::Udp => rules::Protocol::Udp,
    }
}

fn rule_direction(direction: Direction) -> rules::Direction {
    match direction {
        Direction::In => rules::Direction::In,
        Direction::Out => rules::Direction::Out,
        Direction::Both => rules::Direction::Both,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn names(all: &[&str]) -> Vec<String> {
        all.iter().map(|name| (*name).to_owned()).collect()
    }

    fn nodes() -> Vec<NodeSpec> {
        let node = |(at, name): (u8, &str)| NodeSpec { name: name.to_owned(), address: [10, 77, 0, at].into() };
        [(11, "m"), (12, "a"), (13, "b")].map(node).into()
    }

    fn partition(nodes: &[&str], from: &[&str]) -> Fault {
        Fault::Partition { nodes: names(nodes), from: names(from) }
    }

    fn delay(node: &str, ms: u32) -> Fault {
        Fault::Delay { node: node.to_owned(), ms, jitter: 0, among: Vec::new() }
    }

    #[test]
    fn a_port_has_a_number_and_maybe_a_protocol() {
        for (text, number, protocol) in [("4789/udp", 4789, Some(Protocol::Udp)), ("7946", 7946, None)] {
            let port: Port = text.parse().unwrap();
            assert_eq!((port, port.to_string().as_str()), (Port { number, protocol }, text));
        }
        for invalid in ["", "0", "65536", "4789/sctp", "4789/", "/udp", "-1", "x/tcp"] {
            assert!(invalid.parse::<Port>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_partition_applies_to_both_sides_and_heals_node_by_node() {
        let all = [partition(&["m"], &["a", "b"])];
        let compiled = compile(&all, &nodes());
        let blocked_by = |name: &str| -> Vec<String> {
            let peer = |rule: &FaultRule| match rule {
                FaultRule::Drop { peer, protocol: None, port: None, direction: rules::Direction::Both } => {
                    peer.unwrap().to_string()
                }
                other => panic!("{other:?}"),
            };
            compiled[name].rules.iter().map(peer).collect()
        };

        // The addresses of m, a and b end in 11, 12 and 13.
        assert_eq!(blocked_by("m"), ["10.77.0.12", "10.77.0.13"]);
        assert_eq!(blocked_by("a"), ["10.77.0.11"]);
        assert_eq!(blocked_by("b"), ["10.77.0.11"]);

        let left = heal(&all, Some("a"));
        assert_eq!(left, [partition(&["m"], &["b"])]);
        assert!(heal(&left, Some("m")).is_empty());
        assert!(heal(&all, None).is_empty());
    }

    #[test]
    fn a_new_delay_replaces_the_old_one_and_duplicates_are_merged() {
        let all = add(&[], delay("a", 100)).unwrap();
        let all = add(&all, delay("b", 100)).unwrap();
        let all = add(&all, delay("a", 300)).unwrap();
        assert_eq!(all, [delay("b", 100), delay("a", 300)]);
        let all = add(&all, partition(&["m"], &["a"])).unwrap();
        assert_eq!(add(&all, partition(&["m"], &["a"])).unwrap().len(), 3);
        assert_eq!(compile(&all, &nodes())["a"].delay.unwrap().mean, Duration::from_millis(300));
        assert_eq!(compile(&all, &nodes())["a"].rules.len(), 1);
        let many: Vec<Fault> = (0..MAX_FAULTS as u32).map(|at| delay(&format!("n{at}"), 1)).collect();
        assert!(add(&many, delay("x", 1)).unwrap_err().to_string().contains("heal"));
    }

    #[test]
    fn a_low_mtu_applies_to_both_ends_of_its_paths_and_replaces_the_previous_one() {
        let mtu = |bytes, peer: Option<&str>| Fault::Mtu { node: "a".into(), bytes, peer: peer.map(str::to_owned) };
        let all = add(&[mtu(1300, None), mtu(1200, Some("b"))], mtu(1400, None)).unwrap();
        let compiled = compile(&all, &nodes());

        let [m, a, b] = [11, 12, 13].map(|host| Ipv4Addr::new(10, 77, 0, host));
        assert_eq!(compiled["a"].path_mtus, [(b, 1200), (m, 1400), (b, 1400)]);
        assert_eq!(compiled["b"].path_mtus, [(a, 1200), (a, 1400)]);
        assert_eq!(compiled["m"].path_mtus, [(a, 1400)]);
        assert_eq!(heal(&all, Some("b")), [mtu(1400, None)]);
    }

    #[test]
    fn a_block_becomes_one_rule_for_each_port() {
        let block = Fault::Block {
            node: "a".into(),
            ports: vec!["4789/udp".parse().unwrap(), "7946".parse().unwrap()],
            peer: Some("b".into()),
            direction: Direction::In,
            among: Vec::new(),
        };
        assert_eq!(block.to_string(), "a: 4789/udp, 7946 are blocked between this node and b, incoming only");

        let done = compile(std::slice::from_ref(&block), &nodes());
        assert_eq!(done.keys().collect::<Vec<_>>(), ["a"]);
        assert_eq!(
            done["a"].rules[0],
            FaultRule::Drop {
                peer: Some([10, 77, 0, 13].into()),
                protocol: Some(rules::Protocol::Udp),
                port: Some(4789),
                direction: rules::Direction::In,
            }
        );
        assert!(heal(&[block], Some("b")).is_empty());
    }

    #[test]
    fn a_riddle_blocks_one_port_and_names_it_only_when_solved() {
        let among: Vec<Port> = ["2377/tcp", "7946", "4789/udp"].iter().map(|text| text.parse().unwrap()).collect();
        // Chapter 6 and its exercises depend on these exact results.
        let chosen = |node: &str| riddle(node, &among).unwrap().to_string();
        assert_eq!(
            ["worker1", "worker2", "worker3", "worker4"].map(chosen),
            ["4789/udp", "4789/udp", "7946", "2377/tcp"]
        );
        assert_eq!(riddle::<Port>("worker1", &[]), None);

        let direction = Direction::Both;
        let ports = vec![riddle("a", &among).unwrap()];
        let block = Fault::Block { node: "a".into(), ports: ports.clone(), peer: None, direction, among };
        assert_eq!(block.to_string(), "a: one of 2377/tcp, 7946, 4789/udp is blocked");
        assert_eq!(block.solved().to_string(), format!("a: {} is blocked", ports[0]));
        assert_eq!(compile(&[block], &nodes())["a"].rules.len(), 1);
    }

    #[test]
    fn faults_round_trip_through_json() {
        let all = [
            partition(&["m"], &["a"]),
            delay("a", 5),
            Fault::Mtu { node: "a".into(), bytes: 1400, peer: Some("b".into()) },
            Fault::Loss { node: "a".into(), percent: 12.5, peer: None },
            Fault::Block {
                node: "a".into(),
                ports: vec!["53".parse().unwrap()],
                peer: None,
                direction: Direction::Both,
                among: vec!["53".parse().unwrap(), "54/udp".parse().unwrap()],
            },
        ];
        let text = serde_json::to_string(&all).unwrap();
        assert_eq!(serde_json::from_str::<Vec<Fault>>(&text).unwrap(), all);
    }
}
