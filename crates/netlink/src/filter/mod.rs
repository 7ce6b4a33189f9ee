//! The nftables protocol (`linux/netfilter/nf_tables.h`). Creates and deletes tables, sets, chains and rules in
//! transactions, and lists them.
//!
//! A rule is a list of [`Expression`]s. This module only encodes and decodes; callers decide which rules to create.

mod expression;
mod listing;

pub use expression::{Expression, Verdict};
pub use listing::{Chain, Element, Hook, Rule, Set, Table};

use std::num::NonZeroU32;

use nix::errno::Errno;
use nix::libc;

use crate::attributes::Attributes;
use crate::{Error, Request, Socket};

/// `NFNL_SUBSYS_NFTABLES`, the high byte of every message type.
const SUBSYSTEM: u16 = 10;
/// The `inet` table family, which covers both IPv4 and IPv6.
pub const INET: u8 = libc::NFPROTO_INET as u8;

/// The data types from nft's `datatype.h`, which say how to interpret the bytes of set elements.
pub mod datatype {
    /// An integer in native byte order.
    pub const INTEGER: u32 = 4;
    /// An IPv4 address.
    pub const IPV4: u32 = 7;
    /// An IPv6 address.
    pub const IPV6: u32 = 8;
    /// A MAC address.
    pub const ETHER: u32 = 9;
    /// A transport protocol.
    pub const PROTOCOL: u32 = 12;
    /// A port.
    pub const SERVICE: u32 = 13;
    /// A packet mark in native byte order.
    pub const MARK: u32 = 19;
    /// An interface name. `nft` treats this type as being in native byte order, which means that the characters are
    /// stored in their normal order.
    pub const IFNAME: u32 = 41;
    /// A verdict, as the value of a map.
    pub const VERDICT: u32 = 0xffff_ff00;
    /// The number of bits that each field takes in the type number of a concatenation (a key made of several fields).
    /// The fields' type numbers are packed into that one number, with the first field in the highest bits.
    pub const BITS: u32 = 6;
}

/// Flags of a set (`NFT_SET_*`).
pub mod set_flags {
    /// The set belongs to a single rule.
    pub const ANONYMOUS: u32 = 1;
    /// The set can't be modified.
    pub const CONSTANT: u32 = 2;
    /// The set is a map.
    pub const MAP: u32 = 8;
}

/// Encodes `struct nfgenmsg`, the header of every netfilter message.
pub(crate) fn head(family: u8) -> Vec<u8> {
    vec![family, 0, 0, 0]
}

fn request(kind: i32, flags: i32, attributes: Attributes) -> Request {
    Request::new(SUBSYSTEM << 8 | kind as u16, flags, head(INET), attributes)
}

/// Redirects one of this module's requests from the [`INET`] table of its name to that of another family (`NFPROTO_*`).
pub fn in_family(family: u8, request: Request) -> Request {
    request.with_head(head(family))
}

const CREATE: i32 = libc::NLM_F_CREATE;
const EXCLUSIVE: i32 = libc::NLM_F_EXCL;
const APPEND: i32 = libc::NLM_F_APPEND;

/// The maximum length of a table's comment in bytes. It is 254 rather than 255 because the one-byte length field also
/// counts the terminating NUL.
const MAX_COMMENT_LENGTH: usize = 254;

/// Creates an empty table, or fails if the name is taken. The comment is truncated to 254 bytes.
pub fn create_table(name: &str, comment: &str) -> Request {
    let comment = &comment.as_bytes()[..comment.len().min(MAX_COMMENT_LENGTH)];
    // libnftnl encodes user data as type, length and value. Type 0 is a comment.
    let user_data = [&[0, comment.len() as u8 + 1], comment, &[0]].concat();
    request(libc::NFT_MSG_NEWTABLE, CREATE | EXCLUSIVE, Attributes::new().text(1, name).with(6, &user_data))
}

/// Deletes a table and its contents.
pub fn delete_table(name: &str) -> Request {
    request(libc::NFT_MSG_DELTABLE, 0, Attributes::new().text(1, name))
}

/// The data type and size of a set's keys or values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Type {
    /// A [`datatype`] constant, or several packed into one number for a concatenation.
    pub number: u32,
    /// The size in bytes.
    pub length: u32,
}

/// A set or map to create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewSet<'a> {
    /// The name of the set's table.
    pub table: &'a str,
    /// The set's name. The kernel replaces `%d` with a number.
    pub name: &'a str,
    /// The ID by which other requests in the same transaction refer to the set.
    pub number: u32,
    /// See [`set_flags`].
    pub flags: u32,
    /// The key type.
    pub key: Type,
    /// The value type, for a map.
    pub value: Option<Type>,
    /// The number of elements, if known. Given this number, the kernel can use a fixed-size hash table.
    pub size: Option<usize>,
}

/// The attribute types of a set (`NFTA_SET_*`).
mod set_attribute {
    pub const TABLE: u16 = 1;
    pub const NAME: u16 = 2;
    pub const FLAGS: u16 = 3;
    pub const KEY_TYPE: u16 = 4;
    pub const KEY_LEN: u16 = 5;
    pub const DATA_TYPE: u16 = 6;
    pub const DATA_LEN: u16 = 7;
    pub const DESC: u16 = 9;
    pub const ID: u16 = 10;
    pub const USERDATA: u16 = 13;
    /// Nested in [`DESC`].
    pub const DESC_SIZE: u16 = 1;
}

/// Creates a set.
pub fn create_set(set: &NewSet<'_>) -> Request {
    let mut list = Attributes::new()
        .text(set_attribute::TABLE, set.table)
        .text(set_attribute::NAME, set.name)
        .network_number(set_attribute::FLAGS, set.flags)
        .network_number(set_attribute::KEY_TYPE, set.key.number)
        .network_number(set_attribute::KEY_LEN, set.key.length);
    if let Some(value) = set.value {
        list = list.network_number(set_attribute::DATA_TYPE, value.number);
        if value.length > 0 {
            list = list.network_number(set_attribute::DATA_LEN, value.length);
        }
    }

    list = list.with(set_attribute::USERDATA, &byte_orders(set)).network_number(set_attribute::ID, set.number);
    if let Some(size) = set.size {
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        list = list.list(set_attribute::DESC, Attributes::new().network_number(set_attribute::DESC_SIZE, size));
    }
    request(libc::NFT_MSG_NEWSET, CREATE | EXCLUSIVE, list)
}

/// Deletes a set that no rule uses.
pub fn delete_set(table: &str, name: &str) -> Request {
    request(
        libc::NFT_MSG_DELSET,
        0,
        Attributes::new().text(set_attribute::TABLE, table).text(set_attribute::NAME, name),
    )
}

/// Encodes the byte order of a set's keys and values as user data, as libnftnl does. Without this data, `nft` lists
/// interface names as empty strings.
fn byte_orders(set: &NewSet<'_>) -> Vec<u8> {
    const HOST_ORDER: u32 = 1;
    const NETWORK_ORDER: u32 = 2;

    // Each entry is a type (0 for keys, 1 for values), a length and a value.
    let key_order =
        if matches!(set.key.number, datatype::INTEGER | datatype::IFNAME) { HOST_ORDER } else { NETWORK_ORDER };
    let mut data = vec![0, 4];
    data.extend(key_order.to_ne_bytes());
    if set.value.is_some() {
        data.extend([1, 4]);
        data.extend(NETWORK_ORDER.to_ne_bytes());
    }
    data
}

/// The value that a set element maps to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// No value: an element of a plain set.
    Nothing,
    /// A value.
    Value(Vec<u8>),
    /// A verdict.
    Verdict(Verdict),
}

/// Adds elements to a set. The encoded elements must fit in 65,531 bytes.
pub fn add_members(set: &NewSet<'_>, members: &[(Vec<u8>, Target)]) -> Request {
    let mut encoded = Attributes::new();
    for (key, target) in members {
        let member = Attributes::new().list(1, value(key));
        let member = match target {
            Target::Nothing => member,
            Target::Value(bytes) => member.list(2, value(bytes)),
            Target::Verdict(verdict) => member.list(2, verdict.attributes()),
        };
        encoded = encoded.list(1, member);
    }

    let list = Attributes::new().text(1, set.table).text(2, set.name).network_number(4, set.number).list(3, encoded);
    request(libc::NFT_MSG_NEWSETELEM, CREATE, list)
}

/// Deletes elements from a set. The encoded keys must fit in 65,531 bytes.
pub fn delete_members(table: &str, set: &str, keys: &[Vec<u8>]) -> Request {
    let encoded = keys.iter().fold(Attributes::new(), |list, key| list.list(1, Attributes::new().list(1, value(key))));
    request(libc::NFT_MSG_DELSETELEM, 0, Attributes::new().text(1, table).text(2, set).list(3, encoded))
}

/// Wraps `bytes` in an `NFTA_DATA_VALUE` attribute.
fn value(bytes: &[u8]) -> Attributes {
    Attributes::new().with(1, bytes)
}

/// Creates a chain. With a [`Hook`], it is a base chain whose policy is `accept`.
pub fn create_chain(table: &str, name: &str, hook: Option<&Hook>) -> Request {
    let mut list = Attributes::new().text(1, table).text(3, name);
    if let Some(hook) = hook {
        let point = Attributes::new().network_number(1, hook.point).network_number(2, hook.priority.cast_unsigned());
        let accept = libc::NF_ACCEPT.cast_unsigned();
        list = list.list(4, point).network_number(5, accept).text(7, &hook.kind);
    }
    request(libc::NFT_MSG_NEWCHAIN, CREATE, list)
}

/// Deletes a chain that no rule or element refers to.
pub fn delete_chain(table: &str, name: &str) -> Request {
    request(libc::NFT_MSG_DELCHAIN, 0, Attributes::new().text(1, table).text(3, name))
}

/// Deletes all rules of a chain.
pub fn flush_chain(table: &str, chain: &str) -> Request {
    request(libc::NFT_MSG_DELRULE, 0, Attributes::new().text(1, table).text(2, chain))
}

/// Deletes one rule. [`Socket::rule_handles`] returns the handles.
pub fn delete_rule(table: &str, chain: &str, handle: u64) -> Request {
    request(libc::NFT_MSG_DELRULE, 0, Attributes::new().text(1, table).text(2, chain).with(3, &handle.to_be_bytes()))
}

/// Appends a rule to a chain.
pub fn add_rule(table: &str, chain: &str, expressions: &[Expression]) -> Request {
    append_rule(table, chain, expressions.iter().map(Expression::attributes))
}

/// Appends a rule whose `action` applies to the first of every `period` packets that satisfy its `conditions`.
///
/// The counting is done by the `statistic` match of iptables, which needs `CONFIG_NFT_COMPAT` and
/// `CONFIG_NETFILTER_XT_MATCH_STATISTIC`. A listing shows it as [`Expression::Other`], with the name [`IPTABLES_MATCH`].
pub fn add_periodic_rule(
    table: &str,
    chain: &str,
    conditions: &[Expression],
    period: NonZeroU32,
    action: &[Expression],
) -> Request {
    let conditions = conditions.iter().map(Expression::attributes);
    let action = action.iter().map(Expression::attributes);
    append_rule(table, chain, conditions.chain([statistic_match(period)]).chain(action))
}

/// Encodes the `statistic` match that selects the first of every `period` packets.
fn statistic_match(period: NonZeroU32) -> Attributes {
    /// `XT_STATISTIC_MODE_NTH`
    const NTH: u16 = 1;

    // The kernel matches when its counter has reached `every`, and then restarts it at 0. The count starts at `every`,
    // so that the first packet matches.
    let every = (period.get() - 1).to_ne_bytes();
    // This is a `struct xt_statistic_info`.
    let info = [
        &NTH.to_ne_bytes()[..], // mode
        &[0; 2],                // flags
        &every,                 // every
        &[0; 4],                // packet
        &every,                 // count
        &[0; 8],                // a pointer that the kernel fills in
    ]
    .concat();

    // The attributes are the name, revision and data of the match.
    let parameters = Attributes::new().text(1, "statistic").network_number(2, 0).with(3, &info);
    Attributes::new().text(1, IPTABLES_MATCH).list(2, parameters)
}

/// Loads the kernel module that [`add_periodic_rule`] needs, by asking for the match's revision, as iptables does. Adding
/// the rule doesn't load it, because the kernel has no module alias for the matches of an `inet` table.
pub fn load_statistic_match() -> Request {
    /// `NFNL_SUBSYS_NFT_COMPAT`, whose message 0 is `NFNL_MSG_COMPAT_GET`.
    const COMPAT: u16 = 11;
    let question = Attributes::new().text(1, "statistic").network_number(2, 0).network_number(3, 0);
    Request::new(COMPAT << 8, 0, head(libc::NFPROTO_IPV4 as u8), question)
}

/// The name of the expression that runs a match of iptables.
pub const IPTABLES_MATCH: &str = "match";

fn append_rule(table: &str, chain: &str, expressions: impl Iterator<Item = Attributes>) -> Request {
    let expressions = expressions.fold(Attributes::new(), |list, one| list.list(1, one));
    let list = Attributes::new().text(1, table).text(2, chain).list(4, expressions);
    request(libc::NFT_MSG_NEWRULE, CREATE | APPEND, list)
}

impl Socket {
    /// Applies the requests atomically, as one transaction.
    pub fn change_filter(&self, requests: &[Request]) -> Result<(), Error> {
        self.transact(Attributes::new(), requests)
    }

    /// Returns whether the [`INET`] table `name` exists. A kernel without nftables has none.
    pub fn has_table(&self, name: &str) -> Result<bool, Error> {
        match self.tables() {
            Ok(tables) => Ok(tables.iter().any(|table| table.family == INET && table.name == name)),
            Err(error) if error.errno == Errno::EINVAL => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes the [`INET`] table `name` if it exists, and applies the requests in the same transaction.
    pub fn replace_table(&self, name: &str, mut requests: Vec<Request>) -> Result<(), Error> {
        if self.has_table(name)? {
            requests.insert(0, delete_table(name));
        }
        self.change_filter(&requests)
    }

    /// Like [`Self::change_filter`], but fails with `ERESTART` unless the ruleset is still at this
    /// [generation](Self::filter_generation).
    pub fn change_filter_at(&self, generation: u32, requests: &[Request]) -> Result<(), Error> {
        /// `NFNL_BATCH_GENID`
        const GENERATION: u16 = 1;
        self.transact(Attributes::new().network_number(GENERATION, generation), requests)
    }

    fn transact(&self, conditions: Attributes, requests: &[Request]) -> Result<(), Error> {
        let frame = |kind: i32, attributes| Request::new(kind as u16, 0, [0, 0, 0, SUBSYSTEM as u8], attributes);
        let begin = frame(libc::NFNL_MSG_BATCH_BEGIN, conditions);
        self.execute_batch(&begin, requests, &frame(libc::NFNL_MSG_BATCH_END, Attributes::new()))
    }
}
