//! Reads the nftables tables and formats them like `nft list ruleset`. A rule that we can't decode, because another
//! program created it, is shown as a list of its expression types.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};

use netlink::filter::datatype::{BITS, ETHER, IFNAME, INTEGER, IPV4, IPV6, MARK, PROTOCOL, SERVICE, VERDICT};
use netlink::filter::{self, Element, Expression, Hook, Target, Verdict, set_flags};
use netlink::{Error, Socket};
use nix::libc;

use super::{Chain, Set, Table};
use crate::apply::{NetError, NetNamespace, netlink};
use crate::rules::OVERLAY_TABLE;
use crate::rules::raise::{self, ANONYMOUS, AnonymousSets};
use crate::rules::table::{Action, Rule};

/// The order in which the base chains of a node's or an overlay's table are shown, ahead of its other chains. The kernel
/// lists chains in the order of their creation, which depends on the table's history.
const BASE_CHAINS: [&str; 6] = ["raw-prerouting", "forward", "prerouting", "input", "output", "postrouting"];

impl NetNamespace {
    pub(super) fn inspect_tables(&self) -> Result<Vec<Table>, NetError> {
        let socket = self.filter()?;
        let tables = socket.tables().map_err(netlink("list nftables tables"))?;
        let read = |found: &filter::Table| {
            table(socket, found).map_err(netlink(format!("list nftables table {}", found.name)))
        };
        tables.iter().map(read).collect()
    }
}

fn table(socket: &Socket, found: &filter::Table) -> Result<Table, Error> {
    // Anonymous sets aren't listed, but shown inside the rules that use them.
    let mut sets = Vec::new();
    let mut anonymous = BTreeMap::new();
    for info in socket.sets(found)? {
        let members = socket.members(found, &info.name)?;
        if info.name.starts_with(ANONYMOUS) {
            anonymous.insert(info.name, members);
        } else {
            sets.push(set(&info, &members));
        }
    }

    let rules = socket.rules(found)?;
    let is_ours = found.name.starts_with(OVERLAY_TABLE);
    let mut chains = Vec::new();
    for chain in socket.chains(found)? {
        let rules_in_chain = rules.iter().filter(|rule| rule.chain == chain.name);
        chains.push(Chain {
            base: chain.hook.as_ref().map(|hook| base(hook, chain.drops)),
            rules: chain_rules(rules_in_chain, &anonymous, is_ours),
            name: chain.name,
        });
    }

    if found.name == OVERLAY_TABLE {
        chains.sort_by_key(|chain| BASE_CHAINS.iter().position(|name| *name == chain.name).unwrap_or(usize::MAX));
    }
    Ok(Table { family: family(found.family), name: found.name.clone(), sets, chains })
}

fn family(number: u8) -> String {
    let word = match i32::from(number) {
        libc::NFPROTO_INET => "inet",
        libc::NFPROTO_IPV4 => "ip",
        libc::NFPROTO_IPV6 => "ip6",
        libc::NFPROTO_ARP => "arp",
        libc::NFPROTO_BRIDGE => "bridge",
        libc::NFPROTO_NETDEV => "netdev",
        _ => return number.to_string(),
    };
    word.to_owned()
}

fn base(hook: &Hook, drops: bool) -> String {
    let point = match hook.point.cast_signed() {
        libc::NF_INET_PRE_ROUTING => "prerouting".to_owned(),
        libc::NF_INET_LOCAL_IN => "input".to_owned(),
        libc::NF_INET_FORWARD => "forward".to_owned(),
        libc::NF_INET_LOCAL_OUT => "output".to_owned(),
        libc::NF_INET_POST_ROUTING => "postrouting".to_owned(),
        other => other.to_string(),
    };

    let priority = match (hook.priority, point.as_str()) {
        (-300, _) => "raw".to_owned(),
        (-100, "prerouting") => "dstnat".to_owned(),
        (0, _) => "filter".to_owned(),
        (100, "postrouting") => "srcnat".to_owned(),
        (other, _) => other.to_string(),
    };

    let policy = if drops { "drop" } else { "accept" };
    format!("type {} hook {point} priority {priority}; policy {policy};", hook.kind)
}

/// Formats a chain's rules. On a kernel without `numgen`, our tables replace a balancing rule with one stand-in per
/// backend. Those are merged again, so that a listing reads the same on every kernel.
fn chain_rules<'r>(
    rules: impl Iterator<Item = &'r filter::Rule>,
    anonymous: &AnonymousSets,
    is_ours: bool,
) -> Vec<String> {
    // A stand-in parses as a rule that balances over one backend.
    let parse_stand_in = |loaded: &filter::Rule| raise::turn(&loaded.expressions, anonymous);

    let mut rules = rules.peekable();
    let mut lines = Vec::new();
    while let Some(current) = rules.next() {
        let stand_in = if is_ours { parse_stand_in(current) } else { None };
        let Some(Rule { matches, action: Action::Balance(mut backends, port) }) = stand_in else {
            lines.push(rule(&current.expressions, anonymous));
            continue;
        };

        // Merge in the backends of the following stand-ins that have the same conditions.
        while let Some(following) = rules.peek().copied().and_then(parse_stand_in)
            && following.matches == matches
            && let Action::Balance(more_backends, _) = following.action
        {
            backends.extend(more_backends);
            rules.next();
        }

        lines.push(Rule::new(matches, Action::Balance(backends, port)).to_string());
        lines.push(
            "# this kernel has no numgen, so the rule above is loaded as one `statistic` rule per address".into(),
        );
    }
    lines
}

/// Formats a rule in nft syntax.
fn rule(expressions: &[Expression], anonymous: &AnonymousSets) -> String {
    match raise::rule(expressions, anonymous) {
        Some(rule) => rule.to_string(),
        None => {
            let kinds: Vec<String> = expressions.iter().map(kind).collect();
            format!("# a rule of another program: {}", kinds.join(", "))
        }
    }
}

/// Returns an expression's type: its kernel name if it is unsupported, otherwise its lowercase variant name.
fn kind(expression: &Expression) -> String {
    if let Expression::Other(name) = expression {
        return name.clone();
    }
    let text = format!("{expression:?}");
    text.chars().take_while(|c| c.is_alphanumeric()).collect::<String>().to_lowercase()
}

fn set(info: &filter::Set, members: &[Element]) -> Set {
    let key = types(info.key.number);
    let map = info.flags & set_flags::MAP != 0;
    let value = info.value.map(|value| value.number).filter(|_| map);
    let values = value.filter(|value| *value != VERDICT).map(types).unwrap_or_default();
    let mut holds = type_names(&key);
    if map {
        holds =
            format!("{holds} : {}", if value == Some(VERDICT) { "verdict".to_owned() } else { type_names(&values) });
    }

    let mut elements: Vec<(&[u8], String)> =
        members.iter().map(|one| (one.key.as_slice(), member(one, &key, &values))).collect();
    elements.sort();
    Set { name: info.name.clone(), map, holds, elements: elements.into_iter().map(|(_, text)| text).collect() }
}

fn member(member: &Element, key: &[u32], values: &[u32]) -> String {
    let mut text = datum(&member.key, key);
    if let Some(end) = &member.end {
        text = format!("{text}-{}", datum(end, key));
    }
    match &member.target {
        Target::Nothing => text,
        Target::Value(value) => format!("{text} : {}", datum(value, values)),
        Target::Verdict(verdict) => format!("{text} : {}", verdict_text(verdict)),
    }
}

fn verdict_text(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Accept => "accept".to_owned(),
        Verdict::Drop => "drop".to_owned(),
        Verdict::Return => "return".to_owned(),
        Verdict::Continue => "continue".to_owned(),
        Verdict::Jump(chain) => format!("jump {chain}"),
        Verdict::Goto(chain) => format!("goto {chain}"),
    }
}

/// Splits an nftables type number into the data types that it encodes. If it encodes several concatenated fields, the
/// first field's type is in the highest bits.
fn types(number: u32) -> Vec<u32> {
    let mut types = Vec::new();
    let mut rest = number;
    while rest != 0 {
        types.push(rest & ((1 << BITS) - 1));
        rest >>= BITS;
    }
    types.reverse();
    types
}

fn type_names(types: &[u32]) -> String {
    types.iter().copied().map(type_name).collect::<Vec<_>>().join(" . ")
}

fn type_name(kind: u32) -> String {
    match kind {
        INTEGER => "integer".to_owned(),
        IPV4 => "ipv4_addr".to_owned(),
        IPV6 => "ipv6_addr".to_owned(),
        ETHER => "ether_addr".to_owned(),
        PROTOCOL => "inet_proto".to_owned(),
        SERVICE => "inet_service".to_owned(),
        MARK => "mark".to_owned(),
        IFNAME => "ifname".to_owned(),
        other => format!("type {other}"),
    }
}

/// Returns the size of a field in bytes, or `None` if it takes up the remaining data.
fn length(kind: u32) -> Option<usize> {
    match kind {
        INTEGER | IPV4 | MARK => Some(4),
        IPV6 | IFNAME => Some(16),
        ETHER => Some(6),
        PROTOCOL => Some(1),
        SERVICE => Some(2),
        _ => None,
    }
}

/// Formats a key or value. Each field of a concatenation is padded to a multiple of 4 bytes.
fn datum(bytes: &[u8], types: &[u32]) -> String {
    let mut rest = bytes;
    let mut fields = Vec::new();
    for kind in types {
        let wanted = length(*kind).unwrap_or(rest.len());
        let Some(bytes) = rest.get(..wanted) else { break };
        fields.push(field(bytes, *kind));
        rest = rest.get(wanted.next_multiple_of(4)..).unwrap_or_default();
    }
    if fields.len() == types.len() && !fields.is_empty() { fields.join(" . ") } else { hex(bytes) }
}

/// Formats one field of the nftables type `kind`. A field that can't be decoded is shown in hex.
fn field(bytes: &[u8], kind: u32) -> String {
    let text = match kind {
        IPV4 => bytes.try_into().ok().map(|ip: [u8; 4]| Ipv4Addr::from(ip).to_string()),
        IPV6 => bytes.try_into().ok().map(|ip: [u8; 16]| Ipv6Addr::from(ip).to_string()),
        SERVICE => bytes.try_into().ok().map(|port| u16::from_be_bytes(port).to_string()),
        INTEGER | MARK => bytes.try_into().ok().map(|number| u32::from_ne_bytes(number).to_string()),
        ETHER => Some(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")),
        PROTOCOL => bytes.first().map(|number| match number {
            1 => "icmp".to_owned(),
            6 => "tcp".to_owned(),
            17 => "udp".to_owned(),
            58 => "ipv6-icmp".to_owned(),
            132 => "sctp".to_owned(),
            other => other.to_string(),
        }),
        IFNAME => {
            let name: Vec<u8> = bytes.iter().copied().take_while(|byte| *byte != 0).collect();
            Some(format!("\"{}\"", String::from_utf8_lossy(&name)))
        }
        _ => None,
    };
    text.unwrap_or_else(|| hex(bytes))
}

fn hex(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_key_of_several_fields_is_read_field_by_field() {
        let number = [IPV4, PROTOCOL, SERVICE].iter().fold(0, |number, kind| number << BITS | kind);
        let kinds = types(number);
        assert_eq!(type_names(&kinds), "ipv4_addr . inet_proto . inet_service");
        let bytes = [10, 0, 1, 2, 6, 0, 0, 0, 0x1f, 0x90, 0, 0];
        assert_eq!(datum(&bytes, &kinds), "10.0.1.2 . tcp . 8080");
        assert_eq!(datum(&bytes[..6], &kinds), "0x0a0001020600", "a truncated key is shown as hex");
        assert_eq!(datum(b"eth1\0\0\0\0\0\0\0\0\0\0\0\0", &[IFNAME]), "\"eth1\"");
        assert_eq!(datum(&[1, 2], &[60]), "0x0102");
    }

    proptest! {
        #[test]
        fn reading_a_member_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40), number in any::<u32>()) {
            let _ = datum(&bytes, &types(number));
        }
    }
}
