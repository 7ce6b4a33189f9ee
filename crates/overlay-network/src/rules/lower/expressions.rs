//! Compiles a rule into nftables expressions, which load packet fields into registers, compare them and issue a
//! verdict. [`raise`](super::super::raise) does the reverse.

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink::filter::{Expression, Verdict};
use nix::libc;

use super::super::Protocol;
use super::super::table::*;
use super::{Anonymous, Reference, bytes, invalid, type_of};
use crate::apply::NetError;

/// The primary nftables register. An IPv6 address occupies this register and the next three.
pub const FIRST: u32 = 0;
/// The secondary nftables register. Its number leaves enough room for the longest value that is stored at [`FIRST`].
pub const SECOND: u32 = 4;
/// The conntrack state bits for `IP_CT_ESTABLISHED` and `IP_CT_RELATED` (`NF_CT_STATE_BIT`).
pub const ESTABLISHED: u32 = 1 << 1 | 1 << 2;
/// The conntrack status bit of a DNATed connection (`IPS_DST_NAT`).
pub const TRANSLATED: u32 = 1 << 5;

/// The `==` comparison operator.
pub const EQUAL: u32 = libc::NFT_CMP_EQ.cast_unsigned();
/// The `!=` comparison operator.
pub const UNEQUAL: u32 = libc::NFT_CMP_NEQ.cast_unsigned();
/// The `<` comparison operator.
pub const LESS: u32 = libc::NFT_CMP_LT.cast_unsigned();

/// Returns the IANA number of a transport protocol.
pub fn protocol_number(protocol: Protocol) -> u8 {
    let number = match protocol {
        Protocol::Tcp => libc::IPPROTO_TCP,
        Protocol::Udp => libc::IPPROTO_UDP,
        Protocol::Sctp => libc::IPPROTO_SCTP,
    };
    number as u8
}

/// A builder for the expressions of one rule.
pub(super) struct Lowering<'a, 'b> {
    expressions: Vec<Expression>,
    /// The address family that the rule already checks for, if any. A rule must contain that check only once, because
    /// that is the form that `nft` generates and `nft list` expects.
    family: Option<Family>,
    anonymous: &'a mut Anonymous<'b>,
}

impl<'a, 'b> Lowering<'a, 'b> {
    /// Compiles a rule. Its anonymous sets are added to `anonymous`, and must be created before the rule.
    pub(super) fn of(rule: &Rule, anonymous: &'a mut Anonymous<'b>) -> Result<Vec<Expression>, NetError> {
        let mut lowering = Self::matching(&rule.matches, anonymous);
        lowering.add_action(&rule.action)?;
        Ok(lowering.expressions)
    }

    /// Compiles only the conditions of a rule.
    pub(super) fn conditions(matches: &[Match], anonymous: &'a mut Anonymous<'b>) -> Vec<Expression> {
        Self::matching(matches, anonymous).expressions
    }

    fn matching(matches: &[Match], anonymous: &'a mut Anonymous<'b>) -> Self {
        let mut lowering = Self { expressions: Vec::new(), family: None, anonymous };
        for matched in matches {
            lowering.add_match(matched);
        }
        lowering
    }

    fn meta(&mut self, key: i32, to: u32) {
        self.expressions.push(Expression::Meta { key: key.cast_unsigned(), to });
    }

    fn compare(&mut self, operator: u32, value: impl Into<Vec<u8>>) {
        self.expressions.push(Expression::Compare { from: FIRST, operator, value: value.into() });
    }

    fn family(&mut self, family: Family) {
        if self.family.replace(family) == Some(family) {
            return;
        }
        self.meta(libc::NFT_META_NFPROTO, FIRST);
        self.compare(EQUAL, [family_number(family)]);
    }

    fn protocol(&mut self, protocol: Protocol) {
        self.meta(libc::NFT_META_L4PROTO, FIRST);
        self.compare(EQUAL, [protocol_number(protocol)]);
    }

    fn field(&mut self, field: Field, to: u32) {
        self.expressions.push(load(field, to));
    }

    /// Loads packet fields into consecutive registers to form the key for a set lookup. For an address field, this
    /// first adds a match on the address family.
    fn key(&mut self, fields: &[Field]) {
        for field in fields {
            if let Field::Address(family, _) = field {
                self.family(*family);
            }
        }
        let mut register = FIRST;
        for field in fields {
            self.field(*field, register);
            register += width(field.kind());
        }
    }

    /// Adds expressions that match if any of `bits` is set in the loaded value.
    fn any_bit(&mut self, bits: u32) {
        self.expressions.push(Expression::Mask { at: FIRST, mask: bits.to_ne_bytes().to_vec() });
        self.compare(UNEQUAL, [0; 4]);
    }

    /// Adds the expressions for one condition. Most load a value into the first register and then compare it.
    fn add_match(&mut self, matched: &Match) {
        match matched {
            Match::Family(family) => self.family(*family),
            Match::Transport(protocols) => self.any_protocol(protocols),
            Match::Port(protocol, end, port) => {
                self.protocol(*protocol);
                self.field(Field::Port(*end), FIRST);
                self.compare(EQUAL, port.to_be_bytes());
            }
            Match::Network(end, address, prefix) => self.subnet(*end, *address, *prefix),
            Match::Interface(side, name, is) => {
                self.field(Field::Interface(*side), FIRST);
                let operator = if *is { EQUAL } else { UNEQUAL };
                self.compare(operator, bytes(&Datum::Interface(name.clone())));
            }
            Match::Member(fields, set) => {
                self.key(fields);
                self.expressions.push(Expression::Lookup { set: set.clone(), number: None, from: FIRST, to: None });
            }
            Match::Established => {
                self.expressions.push(Expression::Connection { key: libc::NFT_CT_STATE.cast_unsigned(), to: FIRST });
                self.any_bit(ESTABLISHED);
            }
            Match::Translated => {
                self.expressions.push(Expression::Connection { key: libc::NFT_CT_STATUS.cast_unsigned(), to: FIRST });
                self.any_bit(TRANSLATED);
            }
            Match::LocalDestination => {
                self.expressions.push(Expression::DestinationType { to: FIRST });
                self.compare(EQUAL, u32::from(libc::RTN_LOCAL).to_ne_bytes());
            }
            Match::Chance(chances) => {
                self.meta(libc::NFT_META_PRANDOM, FIRST);
                // The kernel compares values byte by byte, so the most significant byte must come first.
                self.expressions.push(Expression::NetworkOrder { at: FIRST });
                self.compare(LESS, random_limit(*chances).to_be_bytes());
            }
        }
    }

    fn any_protocol(&mut self, protocols: &BTreeSet<Protocol>) {
        let members: Vec<Datum> = protocols.iter().copied().map(Datum::Protocol).collect();
        if let [Datum::Protocol(only)] = members[..] {
            return self.protocol(only);
        }

        self.meta(libc::NFT_META_L4PROTO, FIRST);
        let set = self.anonymous.set(Kind::Protocol, &members);
        self.expressions.push(look_up(&set, None));
    }

    fn subnet(&mut self, end: End, address: IpAddr, prefix: u8) {
        let family = Family::of(address);
        self.family(family);
        self.field(Field::Address(family, end), FIRST);

        let bytes = bytes(&Datum::Address(address));
        if usize::from(prefix) < 8 * bytes.len() {
            self.expressions.push(Expression::Mask { at: FIRST, mask: mask(prefix, bytes.len()) });
        }
        self.compare(EQUAL, bytes);
    }

    fn add_action(&mut self, action: &Action) -> Result<(), NetError> {
        let reject = |kind: i32, code| Expression::Reject { kind: kind.cast_unsigned(), code };
        match action {
            Action::Accept => self.expressions.push(Expression::Decide(Verdict::Accept)),
            Action::Drop => self.expressions.push(Expression::Decide(Verdict::Drop)),
            Action::Reset => self.expressions.push(reject(libc::NFT_REJECT_TCP_RST, None)),
            Action::Unreachable => {
                let code = libc::NFT_REJECT_ICMPX_PORT_UNREACH as u8;
                self.expressions.push(reject(libc::NFT_REJECT_ICMPX_UNREACH, Some(code)));
            }
            Action::Untracked => self.expressions.push(Expression::Untracked),

            Action::Return => self.expressions.push(Expression::Decide(Verdict::Return)),
            Action::Jump(chain) => self.expressions.push(Expression::Decide(Verdict::Jump(chain.clone()))),
            Action::Choose(fields, map) => {
                self.key(fields);
                self.expressions.push(Expression::Choose { map: map.clone(), from: FIRST });
            }

            Action::Masquerade => self.expressions.push(Expression::Masquerade),
            Action::Source(address) => self.translate_to(libc::NFT_NAT_SNAT, *address),
            Action::Destination(address) => self.translate_to(libc::NFT_NAT_DNAT, *address),
            Action::Translate(family, fields, map) => self.translate_by_map(*family, fields, map),
            Action::Balance(backends, port) => self.balance(backends, *port)?,
        }
        Ok(())
    }

    fn translate_by_map(&mut self, family: Family, fields: &[Field], map: &str) {
        self.key(fields);
        self.expressions.push(Expression::Lookup { set: map.to_owned(), number: None, from: FIRST, to: Some(FIRST) });

        // The map's value is the address followed by the port.
        let port = FIRST + width(Kind::Address(family));
        self.expressions.push(translate(libc::NFT_NAT_DNAT, family, Some(port)));
    }

    fn balance(&mut self, backends: &[IpAddr], port: Option<u16>) -> Result<(), NetError> {
        let first = backends.first().ok_or_else(|| invalid("a load balancing rule has no backends"))?;
        let family = Family::of(*first);
        let modulus = u32::try_from(backends.len()).map_err(|_| invalid("too many backends"))?;

        // A counter selects the backend from a map.
        let kind = libc::NFT_NG_INCREMENTAL.cast_unsigned();
        self.expressions.push(Expression::Number { kind, modulus, to: FIRST });
        let map = self.anonymous.numbered(family, backends);
        self.expressions.push(look_up(&map, Some(FIRST)));

        if let Some(port) = port {
            self.expressions.push(Expression::Immediate { to: SECOND, value: port.to_be_bytes().to_vec() });
        }
        self.expressions.push(translate(libc::NFT_NAT_DNAT, family, port.map(|_| SECOND)));
        Ok(())
    }

    fn translate_to(&mut self, kind: i32, address: IpAddr) {
        self.expressions.push(Expression::Immediate { to: FIRST, value: bytes(&Datum::Address(address)) });
        self.expressions.push(translate(kind, Family::of(address), None));
    }
}

/// Returns the expressions that send a connection to one backend, and to another port if one is given.
pub(super) fn to_backend(address: IpAddr, port: Option<u16>) -> Vec<Expression> {
    let mut expressions = vec![Expression::Immediate { to: FIRST, value: bytes(&Datum::Address(address)) }];
    expressions.extend(port.map(|port| Expression::Immediate { to: SECOND, value: port.to_be_bytes().to_vec() }));
    expressions.push(translate(libc::NFT_NAT_DNAT, Family::of(address), port.map(|_| SECOND)));
    expressions
}

/// Returns the expression that loads a field into register `to`.
pub fn load(field: Field, to: u32) -> Expression {
    let payload = |base: i32, offset, length| Expression::Payload { base: base.cast_unsigned(), offset, length, to };
    let meta = |key: i32| Expression::Meta { key: key.cast_unsigned(), to };
    match field {
        Field::Address(Family::V4, End::Source) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 12, 4),
        Field::Address(Family::V4, End::Destination) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 16, 4),
        Field::Address(Family::V6, End::Source) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 8, 16),
        Field::Address(Family::V6, End::Destination) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 24, 16),
        Field::Port(End::Source) => payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 0, 2),
        Field::Port(End::Destination) => payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2),
        Field::Protocol => meta(libc::NFT_META_L4PROTO),
        Field::Interface(Side::In) => meta(libc::NFT_META_IIFNAME),
        Field::Interface(Side::Out) => meta(libc::NFT_META_OIFNAME),
    }
}

/// Returns the number of registers that a field occupies.
pub fn width(kind: Kind) -> u32 {
    type_of(kind).length.div_ceil(4)
}

/// Returns a family's `NFPROTO_*` number.
pub fn family_number(family: Family) -> u8 {
    match family {
        Family::V4 => libc::NFPROTO_IPV4 as u8,
        Family::V6 => libc::NFPROTO_IPV6 as u8,
    }
}

/// Returns the netmask for a prefix length.
fn mask(prefix: u8, bytes: usize) -> Vec<u8> {
    let ones = |index: usize| usize::from(prefix).saturating_sub(8 * index).min(8);
    (0..bytes).map(|index| (0xff00_u16 >> ones(index)) as u8).collect()
}

/// Returns an expression that looks up the value of the first register in an anonymous set. For a map, the expression
/// stores the mapped value in register `to`.
fn look_up(set: &Reference, to: Option<u32>) -> Expression {
    Expression::Lookup { set: set.name.to_owned(), number: Some(set.number), from: FIRST, to }
}

/// Returns a NAT expression that uses the address in the first register.
fn translate(kind: i32, family: Family, port: Option<u32>) -> Expression {
    let family = u32::from(family_number(family));
    Expression::Translate { kind: kind.cast_unsigned(), family, address: FIRST, port }
}
