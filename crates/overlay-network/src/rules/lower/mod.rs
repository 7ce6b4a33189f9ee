//! Compiles a [`Table`] into the netlink requests that create it, without sending them.
//!
//! A set or map that is written inline in a rule (`numgen inc mod 2 map { ... }`) has to be created as a separate,
//! anonymous set. The rule refers to that set by an ID that is valid within the transaction.

pub mod difference;
pub mod expressions;

use std::num::NonZeroU32;

use netlink::Request;
use netlink::filter::{self, NewSet, Target as Mapping, Type, Verdict, datatype, set_flags};
use nix::libc;

use super::table::*;
use crate::apply::NetError;
use expressions::{Lowering, protocol_number};

/// The maximum number of set elements per netlink message. The elements go into one attribute, which can't exceed 64
/// KiB, and each of our elements takes at most 100 bytes.
const MAX_ELEMENTS_PER_MESSAGE: usize = 500;
/// The size of a NUL-padded interface name (`IFNAMSIZ`).
const INTERFACE_BYTES: usize = libc::IFNAMSIZ;
/// The first IDs for named and anonymous sets within a transaction.
const FIRST_NAMED: u32 = 1;
const FIRST_ANONYMOUS: u32 = 1 << 16;

/// How the backends of an [`Action::Balance`] take turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Balancer {
    /// One rule picks the backend from a map, with the `numgen` expression.
    Numgen,
    /// Each backend has a rule, which counts connections with the `statistic` match of iptables. Of three backends, the
    /// first takes every third connection, the second every other one of the rest, and the third all that remain.
    Statistic,
}

/// Returns the requests that create `table` with the given comment. The table must not exist when they run.
///
/// Objects are created before they are referenced: set elements refer to chains, and rules refer to chains and sets.
pub fn create(table: &Table, comment: &str, balancer: Balancer) -> Result<Vec<Request>, NetError> {
    let mut requests = vec![filter::create_table(&table.name, comment)];

    // Create the empty sets and chains.
    let sets: Vec<NewSet<'_>> =
        (FIRST_NAMED..).zip(&table.sets).map(|(number, set)| named_set(&table.name, set, number)).collect();
    requests.extend(sets.iter().map(filter::create_set));
    for chain in &table.chains {
        requests.push(filter::create_chain(&table.name, &chain.name, chain.base.map(hook).as_ref()));
    }

    // Fill the sets.
    for (set, lowered) in table.sets.iter().zip(&sets) {
        requests.extend(add_elements(lowered, &set.elements));
    }

    requests.extend(add_rules(&table.name, &table.chains, balancer)?);
    Ok(requests)
}

fn add_elements<'e>(
    set: &NewSet<'_>,
    elements: impl IntoIterator<Item = (&'e Vec<Datum>, &'e Target)>,
) -> Vec<Request> {
    let members: Vec<_> = elements.into_iter().map(|(key, target)| (values(key), mapping(target))).collect();
    members.chunks(MAX_ELEMENTS_PER_MESSAGE).map(|chunk| filter::add_members(set, chunk)).collect()
}

/// Returns the requests that append the chains' rules. Each rule comes after the anonymous sets that it uses.
fn add_rules<'c>(
    table: &str,
    chains: impl IntoIterator<Item = &'c Chain>,
    balancer: Balancer,
) -> Result<Vec<Request>, NetError> {
    let mut requests = Vec::new();
    let mut anonymous = Anonymous { table, requests: Vec::new(), next: FIRST_ANONYMOUS };

    for chain in chains {
        for rule in &chain.rules {
            if balancer == Balancer::Statistic
                && let Action::Balance(backends, port) = &rule.action
            {
                // Each backend gets its own rule, which takes an equal share of the connections.
                for (index, backend) in backends.iter().enumerate() {
                    let period = statistic_period(index, backends.len())?;
                    let conditions = Lowering::conditions(&rule.matches, &mut anonymous);
                    let action = expressions::to_backend(*backend, *port);
                    requests.append(&mut anonymous.requests);
                    requests.push(filter::add_periodic_rule(table, &chain.name, &conditions, period, &action));
                }
            } else {
                let expressions = Lowering::of(rule, &mut anonymous)?;
                requests.append(&mut anonymous.requests);
                requests.push(filter::add_rule(table, &chain.name, &expressions));
            }
        }
    }
    Ok(requests)
}

/// Returns N such that the rule for backend `index` takes every Nth connection that the earlier rules left. Of three
/// backends, the first takes every third connection, the next every second, and the last all the rest.
fn statistic_period(index: usize, backend_count: usize) -> Result<NonZeroU32, NetError> {
    let remaining = u32::try_from(backend_count - index).ok().and_then(NonZeroU32::new);
    remaining.ok_or_else(|| invalid("too many backends"))
}

/// Returns the nft data type and size of a field.
fn type_of(kind: Kind) -> Type {
    let (number, length) = match kind {
        Kind::Address(Family::V4) => (datatype::IPV4, 4),
        Kind::Address(Family::V6) => (datatype::IPV6, 16),
        Kind::Protocol => (datatype::PROTOCOL, 1),
        Kind::Port => (datatype::SERVICE, 2),
        Kind::Interface => (datatype::IFNAME, INTERFACE_BYTES as u32),
    };
    Type { number, length }
}

/// Returns the data type and size of a concatenation, in which each field is padded to a multiple of 4 bytes.
fn type_of_all(kinds: &[Kind]) -> Type {
    match kinds {
        [one] => type_of(*one),
        several => several.iter().map(|kind| type_of(*kind)).fold(Type { number: 0, length: 0 }, |all, one| Type {
            number: all.number << datatype::BITS | one.number,
            length: all.length + one.length.next_multiple_of(4),
        }),
    }
}

fn named_set<'a>(table: &'a str, set: &'a Set, number: u32) -> NewSet<'a> {
    let (flags, value) = match &set.mapped {
        Mapped::Nothing => (0, None),
        Mapped::Chain => (set_flags::MAP, Some(Type { number: datatype::VERDICT, length: 0 })),
        Mapped::Values(kinds) => (set_flags::MAP, Some(type_of_all(kinds))),
    };
    NewSet { table, name: &set.name, number, flags, key: type_of_all(&set.key), value, size: None }
}

fn hook(base: Base) -> filter::Hook {
    filter::Hook {
        kind: if base.nat { "nat" } else { "filter" }.to_owned(),
        point: hook_number(base.hook),
        priority: base.priority,
    }
}

/// Returns a hook's `NF_INET_*` number.
fn hook_number(hook: Hook) -> u32 {
    let number = match hook {
        Hook::Prerouting => libc::NF_INET_PRE_ROUTING,
        Hook::Input => libc::NF_INET_LOCAL_IN,
        Hook::Forward => libc::NF_INET_FORWARD,
        Hook::Output => libc::NF_INET_LOCAL_OUT,
        Hook::Postrouting => libc::NF_INET_POST_ROUTING,
    };
    number.cast_unsigned()
}

fn invalid(what: &str) -> NetError {
    NetError::Invalid(what.to_owned())
}

/// Encodes a single value or a concatenation of values. Each field of a concatenation is padded to a multiple of 4
/// bytes, but a single value isn't padded.
fn values(data: &[Datum]) -> Vec<u8> {
    match data {
        [one] => bytes(one),
        several => several.iter().fold(Vec::new(), |mut all, one| {
            all.extend(bytes(one));
            all.resize(all.len().next_multiple_of(4), 0);
            all
        }),
    }
}

fn mapping(target: &Target) -> Mapping {
    match target {
        Target::Nothing => Mapping::Nothing,
        Target::Chain(chain) => Mapping::Verdict(Verdict::Goto(chain.clone())),
        Target::Values(data) => Mapping::Value(values(data)),
    }
}

/// Encodes a value in the form that the kernel compares.
fn bytes(datum: &Datum) -> Vec<u8> {
    match datum {
        Datum::Address(std::net::IpAddr::V4(address)) => address.octets().to_vec(),
        Datum::Address(std::net::IpAddr::V6(address)) => address.octets().to_vec(),
        Datum::Protocol(protocol) => vec![protocol_number(*protocol)],
        Datum::Port(port) => port.to_be_bytes().to_vec(),
        Datum::Interface(name) => {
            let mut bytes = name.as_bytes().to_vec();
            bytes.resize(INTERFACE_BYTES, 0);
            bytes
        }
    }
}

/// Collects the requests that create the rules' anonymous sets.
struct Anonymous<'a> {
    table: &'a str,
    requests: Vec<Request>,
    next: u32,
}

/// The name and ID by which a rule refers to an anonymous set.
struct Reference {
    name: &'static str,
    number: u32,
}

impl Anonymous<'_> {
    /// Adds a set of single values.
    fn set(&mut self, kind: Kind, members: &[Datum]) -> Reference {
        let members: Vec<_> = members.iter().map(|one| (bytes(one), Mapping::Nothing)).collect();
        self.make("__set%d", type_of(kind), None, &members)
    }

    /// Adds a map from the indexes 0, 1, 2 and so on to addresses of one family.
    fn numbered(&mut self, family: Family, addresses: &[std::net::IpAddr]) -> Reference {
        let entry = |(number, address): (u32, &std::net::IpAddr)| {
            (number.to_ne_bytes().to_vec(), Mapping::Value(bytes(&Datum::Address(*address))))
        };
        let members: Vec<_> = (0..).zip(addresses).map(entry).collect();
        let number = Type { number: datatype::INTEGER, length: 4 };
        self.make("__map%d", number, Some(type_of(Kind::Address(family))), &members)
    }

    fn make(
        &mut self,
        name: &'static str,
        key: Type,
        value: Option<Type>,
        members: &[(Vec<u8>, Mapping)],
    ) -> Reference {
        let number = self.next;
        self.next += 1;
        let flags = set_flags::ANONYMOUS | set_flags::CONSTANT | if value.is_some() { set_flags::MAP } else { 0 };
        let set = NewSet { table: self.table, name, number, flags, key, value, size: Some(members.len()) };
        self.requests.push(filter::create_set(&set));
        self.requests.extend(members.chunks(MAX_ELEMENTS_PER_MESSAGE).map(|chunk| filter::add_members(&set, chunk)));
        Reference { name, number }
    }
}
