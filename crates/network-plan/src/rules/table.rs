//! An nftables table as plain data: sets, maps, chains and rules. Equivalent tables compare equal.
//!
//! The text form matches the output of `nft list table` and is valid input for `nft -f`. Only the features that this
//! project needs are supported. All tables use the `inet` family, which covers both IPv4 and IPv6.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::Protocol;

/// An nftables table and its contents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// The table's name.
    pub name: String,
    /// The named sets and maps.
    pub sets: Vec<Set>,
    /// The chains.
    pub chains: Vec<Chain>,
}

/// IPv4 or IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl Family {
    /// Both families, in the order in which rules are generated.
    pub const ALL: [Self; 2] = [Self::V4, Self::V6];

    /// Returns the family of an address.
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

/// The data type of a packet field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An address.
    Address(Family),
    /// A transport protocol.
    Protocol,
    /// A port.
    Port,
    /// An interface's name.
    Interface,
}

/// A value of a packet field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Datum {
    /// An address.
    Address(IpAddr),
    /// A transport protocol.
    Protocol(Protocol),
    /// A port.
    Port(u16),
    /// An interface's name.
    Interface(String),
}

/// The value type of a set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mapped {
    /// No value: a plain set.
    Nothing,
    /// A `goto` verdict that names a chain.
    Chain,
    /// A concatenation of values of these types.
    Values(Vec<Kind>),
}

/// The value that one key maps to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// No value: an element of a plain set.
    Nothing,
    /// `goto` this chain.
    Chain(String),
    /// A concatenation of values.
    Values(Vec<Datum>),
}

/// A named set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// The set's name.
    pub name: String,
    /// The types that are concatenated to form a key.
    pub key: Vec<Kind>,
    /// The value type.
    pub mapped: Mapped,
    /// The elements.
    pub elements: BTreeMap<Vec<Datum>, Target>,
}

/// A chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    /// The chain's name.
    pub name: String,
    /// The hook of a base chain. `None` for a regular chain, which is reached only from other chains.
    pub base: Option<Base>,
    /// The rules, in order.
    pub rules: Vec<Rule>,
}

/// The type, hook and priority of a base chain. The policy is always `accept`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Base {
    /// Whether this is a NAT chain, which sees only the first packet of a connection. A filter chain sees every packet.
    pub nat: bool,
    /// The hook.
    pub hook: Hook,
    /// The priority. Chains on the same hook run in ascending order.
    pub priority: i32,
}

/// A netfilter hook.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hook {
    /// Incoming packets, before routing.
    Prerouting,
    /// Packets addressed to this namespace.
    Input,
    /// Packets routed through this namespace.
    Forward,
    /// Packets generated in this namespace.
    Output,
    /// Outgoing packets, after routing.
    Postrouting,
}

/// The priority of chains that run before connection tracking.
pub const RAW: i32 = -300;
/// The priority of DNAT chains.
pub const DSTNAT: i32 = -100;
/// The priority of filter chains.
pub const FILTER: i32 = 0;
/// The priority of SNAT chains.
pub const SRCNAT: i32 = 100;

/// A rule, which applies an action to packets that satisfy all of its matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The conditions, evaluated in order.
    pub matches: Vec<Match>,
    /// The action for matching packets.
    pub action: Action,
}

/// Source or destination of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The packet's source.
    Source,
    /// The packet's destination.
    Destination,
}

/// Selects a packet's input or output interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The input interface.
    In,
    /// The output interface.
    Out,
}

/// A field of a packet, to look up in a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// An IP address of the given family (IPv4 or IPv6). Packets of the other family don't match.
    Address(Family, End),
    /// The transport protocol.
    Protocol,
    /// A port. Only meaningful in combination with the protocol.
    Port(End),
    /// An interface's name.
    Interface(Side),
}

/// A condition in a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Match {
    /// Matches this address family.
    Family(Family),
    /// Matches any of these transport protocols.
    Transport(BTreeSet<Protocol>),
    /// Matches a transport protocol and a source or destination port.
    Port(Protocol, End, u16),
    /// Matches a source or destination subnet, given as network address and prefix length.
    Network(End, IpAddr, u8),
    /// Matches the named interface, or every other interface if the flag is `false`.
    Interface(Side, String, bool),
    /// Matches if the concatenated fields are in the named set.
    Member(Vec<Field>, String),
    /// Matches established connections and related packets, such as ICMP errors.
    Established,
    /// Matches connections whose destination was rewritten by DNAT.
    Translated,
    /// Matches packets addressed to this namespace.
    LocalDestination,
    /// Matches packets at random, with a probability of this value divided by [`CHANCES`].
    Chance(u32),
}

/// The denominator of a [`Match::Chance`] probability.
pub const CHANCES: u32 = 1_000_000;

/// The action that a rule applies to a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Accepts the packet.
    Accept,
    /// Drops the packet.
    Drop,
    /// Rejects the packet with a TCP reset.
    Reset,
    /// Rejects the packet with ICMP "port unreachable".
    Unreachable,
    /// Exempts the packet from connection tracking.
    Untracked,
    /// Returns to the calling chain.
    Return,
    /// Runs another chain, then continues in this one.
    Jump(String),
    /// Looks up the packet's fields in the named verdict map and goes to the resulting chain. Does nothing if the map
    /// has no entry.
    Choose(Vec<Field>, String),
    /// Rewrites the packet's source address to the output interface's address.
    Masquerade,
    /// Rewrites the packet's source address to this address (SNAT).
    Source(IpAddr),
    /// Rewrites the packet's destination address to this address (DNAT).
    Destination(IpAddr),
    /// Looks up the packet's fields in the named map and rewrites the destination to the resulting address and port.
    /// Does nothing if the map has no entry.
    Translate(Family, Vec<Field>, String),
    /// Balances new connections round-robin across these addresses, which must be of one family. Also rewrites the
    /// destination port if one is given.
    Balance(Vec<IpAddr>, Option<u16>),
}

/// Converts the probability of a [`Match::Chance`] to the limit that a random 32-bit number stays below with that
/// probability.
pub fn random_limit(chances: u32) -> u32 {
    u32::try_from((u64::from(chances) << 32).div_ceil(u64::from(CHANCES))).unwrap_or(u32::MAX)
}

/// The inverse of [`random_limit`].
pub fn chances_below(limit: u32) -> u32 {
    u32::try_from((u64::from(limit) * u64::from(CHANCES)) >> 32).unwrap_or(CHANCES)
}

impl Table {
    /// Returns an equivalent table for kernels without the `fib` expression. In it, [`Match::LocalDestination`] is
    /// replaced by matches on the loopback network and on `addresses`, which must be all of the namespace's addresses.
    pub fn with_local_addresses(&self, addresses: &[IpAddr]) -> Self {
        let mut table = self.clone();
        let mut rules = self.chains.iter().flat_map(|chain| &chain.rules);
        if !rules.any(|rule| rule.matches.contains(&Match::LocalDestination)) {
            return table;
        }

        // A destination is local if it is in the loopback network or in one of two new sets.
        let mut alternatives = vec![Match::Network(End::Destination, IpAddr::from([127, 0, 0, 0]), 8)];
        for (family, name) in [(Family::V4, "local-addresses"), (Family::V6, "local-addresses6")] {
            let own = addresses.iter().filter(|address| Family::of(**address) == family);
            let elements = own.map(|address| (vec![Datum::Address(*address)], Target::Nothing)).collect();
            table.sets.push(Set {
                name: name.into(),
                key: vec![Kind::Address(family)],
                mapped: Mapped::Nothing,
                elements,
            });
            alternatives.push(Match::Member(vec![Field::Address(family, End::Destination)], name.into()));
        }

        for chain in &mut table.chains {
            chain.rules = chain.rules.iter().flat_map(|rule| rule.expand_local_destination(&alternatives)).collect();
        }
        table
    }
}

impl Chain {
    /// Creates a regular chain, which is reached from other chains.
    pub fn new(name: impl Into<String>, rules: Vec<Rule>) -> Self {
        Self { name: name.into(), base: None, rules }
    }

    /// Creates a base chain, which is attached to a netfilter hook.
    pub fn base(name: impl Into<String>, nat: bool, hook: Hook, priority: i32, rules: Vec<Rule>) -> Self {
        Self { name: name.into(), base: Some(Base { nat, hook, priority }), rules }
    }

    /// Creates a base chain of type `filter`.
    pub(super) fn filter(name: &str, hook: Hook, priority: i32, rules: Vec<Rule>) -> Self {
        Self::base(name, false, hook, priority, rules)
    }

    /// Creates a base chain of type `nat`.
    pub(super) fn nat(name: &str, hook: Hook, priority: i32, rules: Vec<Rule>) -> Self {
        Self::base(name, true, hook, priority, rules)
    }
}

impl Match {
    pub(super) fn interface_is(side: Side, name: &str) -> Self {
        Self::Interface(side, name.into(), true)
    }

    pub(super) fn interface_is_not(side: Side, name: &str) -> Self {
        Self::Interface(side, name.into(), false)
    }
}

impl Rule {
    /// Creates a rule.
    pub fn new(matches: impl Into<Vec<Match>>, action: Action) -> Self {
        Self { matches: matches.into(), action }
    }

    /// Returns one copy of the rule for each alternative to its [`Match::LocalDestination`], if it has that match.
    fn expand_local_destination(&self, alternatives: &[Match]) -> Vec<Self> {
        let Some(at) = self.matches.iter().position(|matched| *matched == Match::LocalDestination) else {
            return vec![self.clone()];
        };

        let mut copies = vec![self.clone(); alternatives.len()];
        for (copy, alternative) in copies.iter_mut().zip(alternatives) {
            copy.matches[at] = alternative.clone();
        }
        copies
    }
}

impl Field {
    /// Returns the field's data type.
    pub fn kind(self) -> Kind {
        match self {
            Self::Address(family, _) => Kind::Address(family),
            Self::Protocol => Kind::Protocol,
            Self::Port(_) => Kind::Port,
            Self::Interface(_) => Kind::Interface,
        }
    }
}
