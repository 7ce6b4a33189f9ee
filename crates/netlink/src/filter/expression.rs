//! Encoding and decoding of nftables expressions, as shown by `nft --debug=netlink`. A rule's expressions load packet
//! fields into registers, compare them and issue a verdict.

use nix::libc;

use super::value;
use crate::attributes::{self, Attributes};

/// Register numbers: the first 4-byte register (`NFT_REG32_00`) and the verdict register (`NFT_REG_VERDICT`). The
/// 16-byte registers are numbered from 1 and share their storage with the 4-byte registers.
const FIRST_REGISTER: u32 = libc::NFT_REG32_00.cast_unsigned();
const VERDICT_REGISTER: u32 = 0;
const WORDS_IN_LARGE: u32 = 4;

/// Attribute types, named as in `linux/netfilter/nf_tables.h`. `SREG` and `DREG` are source and destination registers.
mod nfta {
    pub const DATA_VALUE: u16 = 1;
    pub const DATA_VERDICT: u16 = 2;
    pub const NG_OFFSET: u16 = 4;
    pub const BYTEORDER_LEN: u16 = 4;
    pub const BITWISE_MASK: u16 = 4;
    pub const BITWISE_XOR: u16 = 5;
    pub const CMP_DATA: u16 = 3;
    pub const LOOKUP_SET: u16 = 1;
    pub const LOOKUP_SREG: u16 = 2;
    pub const LOOKUP_DREG: u16 = 3;
    pub const LOOKUP_SET_ID: u16 = 4;
    pub const LOOKUP_FLAGS: u16 = 5;
    pub const IMMEDIATE_DATA: u16 = 2;
    pub const NAT_REG_PROTO_MIN: u16 = 5;
    pub const REJECT_ICMP_CODE: u16 = 2;
}

/// One expression of a rule. Registers (`from`, `to`, `at`) are 4 bytes wide and numbered from 0. Longer values span
/// consecutive registers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // the fields are registers, or are described in the variant's doc
pub enum Expression {
    /// Loads packet metadata (`NFT_META_*`).
    Meta { key: u32, to: u32 },
    /// Loads packet bytes at an offset from one of its headers (`NFT_PAYLOAD_*`).
    Payload { base: u32, offset: u32, length: u32, to: u32 },
    /// Loads conntrack data (`NFT_CT_*`).
    Connection { key: u32, to: u32 },
    /// Loads the type of the packet's destination address (`RTN_*`), such as local or broadcast, into a register.
    DestinationType { to: u32 },
    /// Loads a random or incrementing number below `modulus` (`NFT_NG_*`).
    Number { kind: u32, modulus: u32, to: u32 },
    /// Converts a 4-byte number to network byte order.
    NetworkOrder { at: u32 },
    /// Applies a bitwise AND.
    Mask { at: u32, mask: Vec<u8> },
    /// Compares the register with `value` using `operator` (`NFT_CMP_*`), and continues with the rule only if the
    /// comparison is true.
    Compare { from: u32, operator: u32, value: Vec<u8> },
    /// Continues with the rule only if the key in register `from` is in the set. For a map, also loads the mapped value
    /// into register `to`. A set that is created in the same transaction has no name yet, and is identified by `number`
    /// instead.
    Lookup { set: String, number: Option<u32>, from: u32, to: Option<u32> },
    /// Looks up the key in a verdict map and applies the verdict.
    Choose { map: String, from: u32 },
    /// Loads a constant.
    Immediate { to: u32, value: Vec<u8> },
    /// Issues a verdict.
    Decide(Verdict),
    /// Applies source or destination NAT (`NFT_NAT_*`), using the address and port in the given registers. `family` is
    /// an `NFPROTO_*` value.
    Translate { kind: u32, family: u32, address: u32, port: Option<u32> },
    /// Rewrites the packet's source address to the address of the output interface.
    Masquerade,
    /// Rejects the packet (`NFT_REJECT_*`). `code` is the ICMP code (`NFT_REJECT_ICMPX_*`).
    Reject { kind: u32, code: Option<u8> },
    /// Exempts the packet from connection tracking.
    Untracked,
    /// An unsupported expression, identified by name. Only produced by parsing.
    Other(String),
}

/// An nftables verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Accepts the packet, skipping the rest of this chain and its callers.
    Accept,
    /// Drops the packet.
    Drop,
    /// Continues with the next rule.
    Continue,
    /// Returns to the calling chain.
    Return,
    /// Runs another chain, then continues in this one.
    Jump(String),
    /// Continues in another chain without returning.
    Goto(String),
}

impl Verdict {
    /// Encodes the verdict, using the codes of `enum nft_verdicts`.
    pub(super) fn attributes(&self) -> Attributes {
        let (code, chain) = match self {
            Self::Accept => (libc::NF_ACCEPT, None),
            Self::Drop => (libc::NF_DROP, None),
            Self::Continue => (-1, None),
            Self::Jump(chain) => (-3, Some(chain)),
            Self::Goto(chain) => (-4, Some(chain)),
            Self::Return => (-5, None),
        };
        let mut list = Attributes::new().network_number(1, code.cast_unsigned());
        if let Some(chain) = chain {
            list = list.text(2, chain);
        }
        Attributes::new().list(2, list)
    }

    /// Parses the value of an `NFTA_DATA_VERDICT` attribute.
    pub(super) fn read(list: &[u8]) -> Option<Self> {
        let code = attributes::find(list, 1).and_then(attributes::network_number)?.cast_signed();
        let chain = || attributes::find(list, 2).map(attributes::text);
        Some(match code {
            libc::NF_ACCEPT => Self::Accept,
            libc::NF_DROP => Self::Drop,
            -1 => Self::Continue,
            -3 => Self::Jump(chain()?),
            -4 => Self::Goto(chain()?),
            -5 => Self::Return,
            _ => return None,
        })
    }
}

/// Encodes `values` in network byte order as attributes 1, 2, 3 and so on.
fn numbers<const N: usize>(values: [u32; N]) -> Attributes {
    (1..).zip(values).fold(Attributes::new(), |list, (number, value)| list.network_number(number, value))
}

impl Expression {
    /// Loads packet metadata (`NFT_META_*`) into the first register.
    pub fn meta(key: i32) -> Self {
        Self::Meta { key: key.cast_unsigned(), to: 0 }
    }

    /// Loads `length` bytes at `offset` in a header (`NFT_PAYLOAD_*`) into the first register.
    pub fn payload(header: i32, offset: u32, length: u32) -> Self {
        Self::Payload { base: header.cast_unsigned(), offset, length, to: 0 }
    }

    /// Compares the first register with `value`, using `operator` (`NFT_CMP_*`).
    pub fn compare(operator: i32, value: impl Into<Vec<u8>>) -> Self {
        Self::Compare { from: 0, operator: operator.cast_unsigned(), value: value.into() }
    }

    /// Encodes the expression as `NFTA_EXPR_NAME` and `NFTA_EXPR_DATA`.
    pub(super) fn attributes(&self) -> Attributes {
        let (name, list) = self.parts();
        let named = Attributes::new().text(1, name);
        if list == Attributes::new() { named } else { named.list(2, list) }
    }

    /// Returns the kernel's name for the expression, and its attributes. [`numbers`] lists the leading attributes in
    /// the order of the expression's `enum nft_*_attributes` in `linux/netfilter/nf_tables.h`.
    fn parts(&self) -> (&str, Attributes) {
        let register = |index: &u32| FIRST_REGISTER + index;
        match self {
            Self::Meta { key, to } => ("meta", numbers([register(to), *key])),
            Self::Payload { base, offset, length, to } => ("payload", numbers([register(to), *base, *offset, *length])),
            Self::Connection { key, to } => ("ct", numbers([register(to), *key])),
            Self::DestinationType { to } => ("fib", numbers([register(to), FIB_TYPE, FIB_DESTINATION])),
            // The last attribute is an offset that the kernel adds to the number.
            Self::Number { kind, modulus, to } => ("numgen", numbers([register(to), *modulus, *kind, 0])),
            Self::NetworkOrder { at } => {
                // The attributes are the source, the destination, the operation, the length and the size of an element.
                ("byteorder", numbers([register(at), register(at), libc::NFT_BYTEORDER_HTON.cast_unsigned(), 4, 4]))
            }
            Self::Mask { at, mask } => {
                // The kernel computes `(register & mask) ^ xor`, so `xor` is all zeros.
                let length = u32::try_from(mask.len()).unwrap_or(u32::MAX);
                let list = numbers([register(at), register(at), length]).list(nfta::BITWISE_MASK, value(mask));
                ("bitwise", list.list(nfta::BITWISE_XOR, value(&vec![0; mask.len()])))
            }
            Self::Compare { from, operator, value: bytes } => {
                ("cmp", numbers([register(from), *operator]).list(nfta::CMP_DATA, value(bytes)))
            }
            Self::Lookup { set, number, from, to } => {
                let mut list =
                    Attributes::new().text(nfta::LOOKUP_SET, set).network_number(nfta::LOOKUP_SREG, register(from));
                if let Some(to) = to {
                    list = list.network_number(nfta::LOOKUP_DREG, register(to));
                }
                if let Some(number) = number {
                    list = list.network_number(nfta::LOOKUP_SET_ID, *number);
                }
                ("lookup", list)
            }
            Self::Choose { map, from } => (
                "lookup",
                Attributes::new()
                    .text(nfta::LOOKUP_SET, map)
                    .network_number(nfta::LOOKUP_SREG, register(from))
                    .network_number(nfta::LOOKUP_DREG, VERDICT_REGISTER),
            ),
            Self::Immediate { to, value: bytes } => {
                ("immediate", numbers([register(to)]).list(nfta::IMMEDIATE_DATA, value(bytes)))
            }
            Self::Decide(verdict) => {
                ("immediate", numbers([VERDICT_REGISTER]).list(nfta::IMMEDIATE_DATA, verdict.attributes()))
            }
            Self::Translate { kind, family, address, port } => {
                let mut list = numbers([*kind, *family, register(address)]);
                if let Some(port) = port {
                    list = list.network_number(nfta::NAT_REG_PROTO_MIN, register(port));
                }
                ("nat", list)
            }
            Self::Masquerade => ("masq", Attributes::new()),
            Self::Reject { kind, code: Some(code) } => {
                ("reject", numbers([*kind]).with(nfta::REJECT_ICMP_CODE, &[*code]))
            }
            Self::Reject { kind, code: None } => ("reject", numbers([*kind])),
            Self::Untracked => ("notrack", Attributes::new()),
            Self::Other(name) => (name, Attributes::new()),
        }
    }

    /// Parses an expression. An unknown expression, or one with unsupported options, becomes [`Expression::Other`].
    pub(super) fn read(list: &[u8]) -> Self {
        let name = attributes::find(list, 1).map(attributes::text).unwrap_or_default();
        let inside = attributes::find(list, 2).unwrap_or_default();
        Self::read_parts(&name, inside).unwrap_or(Self::Other(name))
    }

    /// The inverse of [`parts`](Self::parts). Returns `None` for anything that `parts` doesn't produce.
    fn read_parts(name: &str, list: &[u8]) -> Option<Self> {
        // Each of these reads the attribute with the given number.
        let find = |at| attributes::find(list, at);
        let number = |at| find(at).and_then(attributes::network_number);
        let bytes = |at| find(at).and_then(|data| attributes::find(data, nfta::DATA_VALUE)).map(<[u8]>::to_vec);
        let register = |at| number(at).and_then(word_of);

        // Only the reading forms of these expressions are supported. The forms that write to the packet have no
        // destination register, so parsing them returns `None`.
        Some(match name {
            "meta" => Self::Meta { to: register(1)?, key: number(2)? },
            "payload" => Self::Payload { to: register(1)?, base: number(2)?, offset: number(3)?, length: number(4)? },
            "ct" => Self::Connection { to: register(1)?, key: number(2)? },
            "fib" if (number(2)?, number(3)?) == (FIB_TYPE, FIB_DESTINATION) => {
                Self::DestinationType { to: register(1)? }
            }
            "numgen" if number(nfta::NG_OFFSET).unwrap_or(0) == 0 => {
                Self::Number { to: register(1)?, modulus: number(2)?, kind: number(3)? }
            }
            // These two must work in place, with the same source (1) and destination (2) register.
            "byteorder" if register(1)? == register(2)? && number(nfta::BYTEORDER_LEN)? == 4 => {
                Self::NetworkOrder { at: register(1)? }
            }
            "bitwise" if register(1)? == register(2)? && bytes(nfta::BITWISE_XOR)?.iter().all(|byte| *byte == 0) => {
                Self::Mask { at: register(1)?, mask: bytes(nfta::BITWISE_MASK)? }
            }
            "cmp" => Self::Compare { from: register(1)?, operator: number(2)?, value: bytes(nfta::CMP_DATA)? },
            "lookup" => Self::read_lookup(list)?,
            "immediate" if number(1)? == VERDICT_REGISTER => {
                let verdict = attributes::find(find(nfta::IMMEDIATE_DATA)?, nfta::DATA_VERDICT)?;
                Self::Decide(Verdict::read(verdict)?)
            }
            "immediate" => Self::Immediate { to: register(1)?, value: bytes(nfta::IMMEDIATE_DATA)? },
            "nat" => {
                let port = match number(nfta::NAT_REG_PROTO_MIN) {
                    Some(port) => Some(word_of(port)?),
                    None => None,
                };
                Self::Translate { kind: number(1)?, family: number(2)?, address: register(3)?, port }
            }
            "masq" => Self::Masquerade,
            "reject" => Self::Reject {
                kind: number(1)?,
                code: find(nfta::REJECT_ICMP_CODE).and_then(|code| code.first().copied()),
            },
            "notrack" => Self::Untracked,
            _ => return None,
        })
    }

    fn read_lookup(list: &[u8]) -> Option<Self> {
        let number = |at| attributes::find(list, at).and_then(attributes::network_number);
        // Inverted lookups set a flag and aren't supported.
        if number(nfta::LOOKUP_FLAGS).unwrap_or(0) != 0 {
            return None;
        }

        let set = attributes::find(list, nfta::LOOKUP_SET).map(attributes::text)?;
        let from = word_of(number(nfta::LOOKUP_SREG)?)?;
        Some(match number(nfta::LOOKUP_DREG) {
            Some(VERDICT_REGISTER) => Self::Choose { map: set, from },
            Some(to) => Self::Lookup { set, number: None, from, to: Some(word_of(to)?) },
            None => Self::Lookup { set, number: None, from, to: None },
        })
    }
}

/// The `fib` expression's codes for "the type of the destination address": `NFT_FIB_RESULT_ADDRTYPE` and
/// `NFTA_FIB_F_DADDR`.
const FIB_TYPE: u32 = 3;
const FIB_DESTINATION: u32 = 2;

/// Converts a kernel register number to the index of a 4-byte register.
///
/// The kernel has 4-byte and 16-byte registers, which share the same storage. When a 4-byte register and a 16-byte
/// register start at the same place, the kernel reports the number of the 16-byte register.
fn word_of(register: u32) -> Option<u32> {
    match register {
        VERDICT_REGISTER => None,
        large @ 1..=4 => Some((large - 1) * WORDS_IN_LARGE),
        word => word.checked_sub(FIRST_REGISTER).filter(|word| *word < 4 * WORDS_IN_LARGE),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn any_expression() -> impl Strategy<Value = Expression> {
        let word = 0..16_u32;
        let bytes = || proptest::collection::vec(any::<u8>(), 1..17);
        let verdict = prop_oneof![
            Just(Verdict::Accept),
            Just(Verdict::Drop),
            Just(Verdict::Continue),
            Just(Verdict::Return),
            "[a-z]{1,9}".prop_map(Verdict::Jump),
            "[a-z]{1,9}".prop_map(Verdict::Goto),
        ];

        prop_oneof![
            (any::<u32>(), word.clone()).prop_map(|(key, to)| Expression::Meta { key, to }),
            (any::<u32>(), any::<u32>(), any::<u32>(), word.clone())
                .prop_map(|(base, offset, length, to)| Expression::Payload { base, offset, length, to }),
            (any::<u32>(), word.clone()).prop_map(|(key, to)| Expression::Connection { key, to }),
            word.clone().prop_map(|to| Expression::DestinationType { to }),
            (any::<u32>(), any::<u32>(), word.clone()).prop_map(|(kind, modulus, to)| Expression::Number {
                kind,
                modulus,
                to
            }),
            word.clone().prop_map(|at| Expression::NetworkOrder { at }),
            (word.clone(), bytes()).prop_map(|(at, mask)| Expression::Mask { at, mask }),
            (word.clone(), any::<u32>(), bytes()).prop_map(|(from, operator, value)| Expression::Compare {
                from,
                operator,
                value
            }),
            ("[a-z]{1,9}", word.clone(), proptest::option::of(word.clone()))
                .prop_map(|(set, from, to)| Expression::Lookup { set, number: None, from, to }),
            ("[a-z]{1,9}", word.clone()).prop_map(|(map, from)| Expression::Choose { map, from }),
            (word.clone(), bytes()).prop_map(|(to, value)| Expression::Immediate { to, value }),
            verdict.prop_map(Expression::Decide),
            (any::<u32>(), any::<u32>(), word.clone(), proptest::option::of(word))
                .prop_map(|(kind, family, address, port)| Expression::Translate { kind, family, address, port }),
            Just(Expression::Masquerade),
            (any::<u32>(), any::<Option<u8>>()).prop_map(|(kind, code)| Expression::Reject { kind, code }),
            Just(Expression::Untracked),
            Just(Expression::Other("counter".to_owned())),
        ]
    }

    proptest! {
        #[test]
        fn expressions_round_trip(expression in any_expression()) {
            prop_assert_eq!(Expression::read(expression.attributes().bytes().unwrap()), expression);
        }

        #[test]
        fn reading_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..80), name in "[a-z]{0,9}") {
            let _ = (Expression::read(&bytes), Expression::read_parts(&name, &bytes), Verdict::read(&bytes));
        }
    }
}
