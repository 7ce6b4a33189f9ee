//! Decompiles nftables expressions into a [`Rule`], reversing `lower`. Only the patterns that `lower` generates are
//! recognized.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use netlink::attributes;
use netlink::filter::{Element, Expression, IPTABLES_MATCH, Target, Verdict};
use nix::libc;

use super::Protocol;
use super::lower::expressions::{
    EQUAL, ESTABLISHED, FIRST, LESS, TRANSLATED, UNEQUAL, family_number, load, protocol_number, width,
};
use super::table::*;

/// The elements of anonymous sets, by set name. The names start with [`ANONYMOUS`].
pub type AnonymousSets = BTreeMap<String, Vec<Element>>;

/// The prefix of an anonymous set's name.
pub const ANONYMOUS: &str = "__";

const FIELDS: [Field; 9] = [
    Field::Address(Family::V4, End::Source),
    Field::Address(Family::V4, End::Destination),
    Field::Address(Family::V6, End::Source),
    Field::Address(Family::V6, End::Destination),
    Field::Protocol,
    Field::Port(End::Source),
    Field::Port(End::Destination),
    Field::Interface(Side::In),
    Field::Interface(Side::Out),
];

const STATE: u32 = libc::NFT_CT_STATE.cast_unsigned();
const STATUS: u32 = libc::NFT_CT_STATUS.cast_unsigned();
const RANDOM: u32 = libc::NFT_META_PRANDOM.cast_unsigned();
const INCREMENTAL: u32 = libc::NFT_NG_INCREMENTAL.cast_unsigned();
const RESET: u32 = libc::NFT_REJECT_TCP_RST.cast_unsigned();
const UNREACHABLE: u32 = libc::NFT_REJECT_ICMPX_UNREACH.cast_unsigned();
const SOURCE: u32 = libc::NFT_NAT_SNAT.cast_unsigned();
const DESTINATION: u32 = libc::NFT_NAT_DNAT.cast_unsigned();

/// Decompiles a rule. Returns `None` if the expressions aren't recognized.
pub fn rule(expressions: &[Expression], anonymous: &AnonymousSets) -> Option<Rule> {
    // Ignore counters, which don't affect what a rule does.
    let counter = Expression::Other("counter".to_owned());
    let expressions: Vec<Expression> = expressions.iter().filter(|one| **one != counter).cloned().collect();

    let mut matches = Vec::new();
    let mut rest = expressions.as_slice();
    loop {
        if let Some(action) = action(rest, anonymous) {
            return Some(Rule { matches, action });
        }
        let (matched, count) = matched(rest, anonymous)?;
        matches.push(matched);
        rest = rest.get(count..)?;
    }
}

/// Decompiles one of the rules that balance connections on a kernel without `numgen`. The result is an
/// [`Action::Balance`] with only that rule's backend.
pub fn turn(expressions: &[Expression], anonymous: &AnonymousSets) -> Option<Rule> {
    use Expression::{Immediate, Other, Translate};
    let at = expressions.iter().position(|one| matches!(one, Other(name) if name == IPTABLES_MATCH))?;
    let (address, port) = match expressions.get(at + 1..)? {
        [Immediate { value, .. }, Translate { kind: DESTINATION, .. }] => (value, None),
        [Immediate { value, .. }, Immediate { value: port, .. }, Translate { kind: DESTINATION, .. }] => {
            (value, Some(u16::from_be_bytes(port.as_slice().try_into().ok()?)))
        }
        _ => return None,
    };

    let conditions = [expressions.get(..at)?, &[Expression::Decide(Verdict::Accept)]].concat();
    Some(Rule::new(rule(&conditions, anonymous)?.matches, Action::Balance(vec![attributes::ip(address)?], port)))
}

/// Parses the rule condition at the start of `rest`. Returns the condition and the number of expressions consumed.
fn matched(rest: &[Expression], anonymous: &AnonymousSets) -> Option<(Match, usize)> {
    state_match(rest).or_else(|| field_match(rest, anonymous))
}

/// Parses a condition that depends on conntrack, routing or chance. Also returns the number of expressions consumed.
fn state_match(rest: &[Expression]) -> Option<(Match, usize)> {
    use Expression::{Compare, Connection, DestinationType, Mask, Meta, NetworkOrder};

    Some(match rest {
        [Connection { key: STATE, .. }, Mask { mask, .. }, Compare { operator: UNEQUAL, .. }, ..]
            if *mask == ESTABLISHED.to_ne_bytes() =>
        {
            (Match::Established, 3)
        }
        [Connection { key: STATUS, .. }, Mask { mask, .. }, Compare { operator: UNEQUAL, .. }, ..]
            if *mask == TRANSLATED.to_ne_bytes() =>
        {
            (Match::Translated, 3)
        }
        [DestinationType { .. }, Compare { operator: EQUAL, value, .. }, ..]
            if *value == u32::from(libc::RTN_LOCAL).to_ne_bytes() =>
        {
            (Match::LocalDestination, 2)
        }
        [Meta { key: RANDOM, .. }, NetworkOrder { .. }, Compare { operator: LESS, value, .. }, ..] => {
            (Match::Chance(chances_below(attributes::network_number(value)?)), 3)
        }
        _ => return None,
    })
}

/// Parses a condition on a packet's fields. Also returns the number of expressions consumed.
fn field_match(rest: &[Expression], anonymous: &AnonymousSets) -> Option<(Match, usize)> {
    use Expression::{Compare, Lookup};

    let (load, after_load) = rest.split_first()?;
    match (field(load), after_load) {
        // meta l4proto { tcp, udp }
        (Some(Field::Protocol), [Lookup { set, to: None, .. }, ..]) if set.starts_with(ANONYMOUS) => {
            let protocols = anonymous.get(set)?.iter().map(|member| protocol(&member.key));
            Some((Match::Transport(protocols.collect::<Option<BTreeSet<_>>>()?), 2))
        }
        // tcp dport 80
        (Some(Field::Protocol), [Compare { operator: EQUAL, value, .. }, next @ ..]) => {
            Some(port(protocol(value)?, next))
        }
        // iifname "eth0"
        (Some(Field::Interface(side)), [Compare { operator: operator @ (EQUAL | UNEQUAL), value, .. }, ..]) => {
            // Without a terminating NUL, only the start of the name is compared.
            let wildcard = if value.contains(&0) { "" } else { "*" };
            Some((Match::Interface(side, attributes::text(value) + wildcard, *operator == EQUAL), 2))
        }
        // A bare check of the address family comes last, because a subnet or set match may start with one.
        _ => {
            let family_only = || Some((Match::Family(family(rest)?), 2));
            network(rest).or_else(|| member(rest)).or_else(family_only)
        }
    }
}

/// Parses a protocol match, together with a port match if one follows.
fn port(protocol: Protocol, next: &[Expression]) -> (Match, usize) {
    if let [load, Expression::Compare { operator: EQUAL, value, .. }, ..] = next
        && let Some(Field::Port(end)) = field(load)
        && let Ok(port) = value.as_slice().try_into()
    {
        return (Match::Port(protocol, end, u16::from_be_bytes(port)), 4);
    }
    (Match::Transport([protocol].into()), 2)
}

/// Parses a condition that matches a subnet. The condition may start with a check for IPv4 or IPv6. Tables for a single
/// IP version omit that check.
fn network(rest: &[Expression]) -> Option<(Match, usize)> {
    let start = if family(rest).is_some() { 2 } else { 0 };
    let (load, rest) = rest.get(start..)?.split_first()?;
    let Field::Address(_, end) = field(load)? else { return None };
    match rest {
        [Expression::Compare { operator: EQUAL, value, .. }, ..] => {
            Some((Match::Network(end, attributes::ip(value)?, (8 * value.len()) as u8), start + 2))
        }
        [Expression::Mask { mask, .. }, Expression::Compare { operator: EQUAL, value, .. }, ..] => {
            let prefix: u32 = mask.iter().map(|byte| byte.count_ones()).sum();
            Some((Match::Network(end, attributes::ip(value)?, prefix as u8), start + 3))
        }
        _ => None,
    }
}

fn member(rest: &[Expression]) -> Option<(Match, usize)> {
    let (fields, count) = key(rest)?;
    match rest.get(count)? {
        Expression::Lookup { set, to: None, .. } => Some((Match::Member(fields, set.clone()), count + 1)),
        _ => None,
    }
}

/// Parses all of `rest` as an action.
fn action(rest: &[Expression], anonymous: &AnonymousSets) -> Option<Action> {
    use Expression::{Decide, Immediate, Lookup, Masquerade, Number, Reject, Translate, Untracked};

    Some(match rest {
        [Decide(Verdict::Accept)] => Action::Accept,
        [Decide(Verdict::Drop)] => Action::Drop,
        [Decide(Verdict::Return)] => Action::Return,
        [Decide(Verdict::Jump(chain))] => Action::Jump(chain.clone()),
        [Reject { kind: RESET, .. }] => Action::Reset,
        [Reject { kind: UNREACHABLE, code }] if *code == Some(libc::NFT_REJECT_ICMPX_PORT_UNREACH as u8) => {
            Action::Unreachable
        }
        [Masquerade] => Action::Masquerade,
        [Untracked] => Action::Untracked,

        // NAT to a fixed address.
        [Immediate { value, .. }, Translate { kind: SOURCE, port: None, .. }] => Action::Source(attributes::ip(value)?),
        [Immediate { value, .. }, Translate { kind: DESTINATION, port: None, .. }] => {
            Action::Destination(attributes::ip(value)?)
        }

        // Round-robin load balancing, without and with a new port.
        [Number { kind: INCREMENTAL, .. }, Lookup { set, to: Some(_), .. }, Translate { port: None, .. }] => {
            Action::Balance(backends(anonymous.get(set)?)?, None)
        }
        [
            Number { kind: INCREMENTAL, .. },
            Lookup { set, to: Some(_), .. },
            Immediate { value, .. },
            Translate { .. },
        ] => {
            let port = value.as_slice().try_into().ok().map(u16::from_be_bytes)?;
            Action::Balance(backends(anonymous.get(set)?)?, Some(port))
        }

        _ => map_action(rest)?,
    })
}

/// Parses all of `rest` as an action that looks up the packet's fields in a named map.
fn map_action(rest: &[Expression]) -> Option<Action> {
    use Expression::{Choose, Lookup, Translate};

    let (fields, count) = key(rest)?;
    match rest.get(count..)? {
        [Choose { map, .. }] => Some(Action::Choose(fields, map.clone())),
        [Lookup { set, to: Some(_), .. }, Translate { kind: DESTINATION, family, port: Some(_), .. }] => {
            let family = Family::ALL.into_iter().find(|candidate| u32::from(family_number(*candidate)) == *family)?;
            Some(Action::Translate(family, fields, set.clone()))
        }
        _ => None,
    }
}

/// Returns the addresses of a load balancing map, ordered by index.
fn backends(members: &[Element]) -> Option<Vec<IpAddr>> {
    let mut numbered = BTreeMap::new();
    for member in members {
        let Target::Value(bytes) = &member.target else { return None };
        numbered.insert(attributes::number(&member.key)?, attributes::ip(bytes)?);
    }
    Some(numbered.into_values().collect())
}

/// Parses the expressions that build the key for a set lookup, which check the address family and load packet fields.
/// Returns the fields and the number of expressions consumed.
fn key(rest: &[Expression]) -> Option<(Vec<Field>, usize)> {
    let mut consumed = 0;
    let mut families = Vec::new();
    while let Some(checked_family) = rest.get(consumed..).and_then(family) {
        families.push(checked_family);
        // A family check is a load and a comparison.
        consumed += 2;
    }

    // The key's fields are loaded into consecutive registers. Recognize each by the expression that would load it.
    let mut fields = Vec::new();
    let mut register = FIRST;
    while let Some(expression) = rest.get(consumed)
        && let Some(field) = FIELDS.into_iter().find(|field| load(*field, register) == *expression)
    {
        fields.push(field);
        register += width(field.kind());
        consumed += 1;
    }

    // A check for IPv4 or IPv6 is only part of the key if the key contains an address of that IP version. Otherwise the
    // check is a separate condition.
    let has_address_of =
        |family: &Family| fields.iter().any(|field| matches!(field, Field::Address(of, _) if of == family));
    let is_key = !fields.is_empty() && families.iter().all(has_address_of);
    if is_key { Some((fields, consumed)) } else { None }
}

/// Returns the field that an expression loads into the first register.
fn field(load: &Expression) -> Option<Field> {
    FIELDS.into_iter().find(|field| self::load(*field, FIRST) == *load)
}

/// Parses the address family check at the start of `rest`.
fn family(rest: &[Expression]) -> Option<Family> {
    const KEY: u32 = libc::NFT_META_NFPROTO.cast_unsigned();
    let [Expression::Meta { key: KEY, .. }, Expression::Compare { operator: EQUAL, value, .. }, ..] = rest else {
        return None;
    };
    Family::ALL.into_iter().find(|family| *value == [family_number(*family)])
}

fn protocol(value: &[u8]) -> Option<Protocol> {
    [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter().find(|one| value == [protocol_number(*one)])
}
