//! Lists the nftables tables, sets, elements, chains and rules in the kernel.

use nix::errno::Errno;
use nix::libc;

use super::{Expression, INET, SUBSYSTEM, Type, Verdict, head, request};
use crate::attributes::{self, Attributes};
use crate::{Error, Message, Request, Socket};

/// A table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// The table's family (`NFPROTO_*`).
    pub family: u8,
    /// The table's name.
    pub name: String,
    /// The table's comment.
    pub comment: Option<String>,
}

/// A set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// The set's name.
    pub name: String,
    /// See [`set_flags`](super::set_flags).
    pub flags: u32,
    /// The key type.
    pub key: Type,
    /// The value type, for a map.
    pub value: Option<Type>,
}

/// An element of a set or map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Element {
    /// The encoded key.
    pub key: Vec<u8>,
    /// The end of the range, if the element is a range.
    pub end: Option<Vec<u8>>,
    /// The value that the key maps to.
    pub target: super::Target,
}

/// The type, hook and priority of a base chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hook {
    /// `filter` or `nat`.
    pub kind: String,
    /// The hook's number (`NF_INET_*`).
    pub point: u32,
    /// The priority. Chains on the same hook run in ascending order.
    pub priority: i32,
}

/// A chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    /// The name of the chain's table.
    pub table: String,
    /// The chain's name.
    pub name: String,
    /// The hook, for a base chain.
    pub hook: Option<Hook>,
    /// Whether the chain's policy is `drop`.
    pub drops: bool,
}

/// A rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The name of the rule's table.
    pub table: String,
    /// The name of the rule's chain.
    pub chain: String,
    /// The rule's expressions, in order.
    pub expressions: Vec<Expression>,
}

fn list_of(message: &Message) -> Option<(u8, &[u8])> {
    let (head, list) = message.body.split_at_checked(4)?;
    Some((head[0], list))
}

fn text(list: &[u8], number: u16) -> Option<String> {
    attributes::find(list, number).map(attributes::text)
}

fn number(list: &[u8], number: u16) -> Option<u32> {
    attributes::find(list, number).and_then(attributes::network_number)
}

impl Table {
    fn read(message: &Message) -> Option<Self> {
        let (family, list) = list_of(message)?;
        // libnftnl encodes user data as type, length and value. Type 0 is a comment.
        let comment = attributes::find(list, 6).and_then(|note| match note {
            [0, length, rest @ ..] => rest.get(..usize::from(*length)).map(attributes::text),
            _ => None,
        });
        Some(Self { family, name: text(list, 1)?, comment })
    }
}

impl Set {
    fn read(message: &Message) -> Option<Self> {
        let (_, list) = list_of(message)?;
        let value = number(list, 6).map(|kind| Type { number: kind, length: number(list, 7).unwrap_or(0) });
        let key = Type { number: number(list, 4)?, length: number(list, 5)? };
        Some(Self { name: text(list, 2)?, flags: number(list, 3).unwrap_or(0), key, value })
    }
}

impl Element {
    fn read_all(message: &Message) -> Vec<Self> {
        let members = list_of(message).and_then(|(_, list)| attributes::find(list, 3)).unwrap_or_default();
        attributes::read(members).filter_map(|(_, member)| Self::read(member)).collect()
    }

    fn read(member: &[u8]) -> Option<Self> {
        let data = |number| attributes::find(member, number);
        let value = |data| attributes::find(data, 1).map(<[u8]>::to_vec);
        let target = match data(2) {
            None => super::Target::Nothing,
            Some(data) => match value(data) {
                Some(bytes) => super::Target::Value(bytes),
                None => super::Target::Verdict(Verdict::read(attributes::find(data, 2)?)?),
            },
        };
        Some(Self { key: data(1).and_then(value)?, end: data(10).and_then(value), target })
    }
}

impl Chain {
    fn read(message: &Message) -> Option<Self> {
        let (_, list) = list_of(message)?;
        let hook = attributes::find(list, 4).and_then(|point| {
            Some(Hook { kind: text(list, 7)?, point: number(point, 1)?, priority: number(point, 2)?.cast_signed() })
        });
        let drops = number(list, 5) == Some(libc::NF_DROP.cast_unsigned());
        Some(Self { table: text(list, 1)?, name: text(list, 3)?, hook, drops })
    }
}

impl Rule {
    fn read(message: &Message) -> Option<Self> {
        let (_, list) = list_of(message)?;
        let expressions = attributes::find(list, 4).unwrap_or_default();
        let expressions = attributes::read(expressions).map(|(_, one)| Expression::read(one)).collect();
        Some(Self { table: text(list, 1)?, chain: text(list, 2)?, expressions })
    }
}

fn list(kind: i32, family: u8, attributes: Attributes) -> Request {
    Request::list(SUBSYSTEM << 8 | kind as u16, head(family), attributes)
}

impl Socket {
    /// Returns all tables.
    pub fn tables(&self) -> Result<Vec<Table>, Error> {
        let found = self.ask(&list(libc::NFT_MSG_GETTABLE, 0, Attributes::new()))?;
        Ok(found.iter().filter_map(Table::read).collect())
    }

    /// Returns the sets of a table, including anonymous ones.
    pub fn sets(&self, table: &Table) -> Result<Vec<Set>, Error> {
        let of_table = Attributes::new().text(1, &table.name);
        let found = self.ask(&list(libc::NFT_MSG_GETSET, table.family, of_table))?;
        Ok(found.iter().filter_map(Set::read).collect())
    }

    /// Returns the elements of a set.
    pub fn members(&self, table: &Table, set: &str) -> Result<Vec<Element>, Error> {
        let of_set = Attributes::new().text(1, &table.name).text(2, set);
        let found = self.ask(&list(libc::NFT_MSG_GETSETELEM, table.family, of_set))?;
        Ok(found.iter().flat_map(Element::read_all).collect())
    }

    /// Returns the chains of a table.
    pub fn chains(&self, table: &Table) -> Result<Vec<Chain>, Error> {
        let found = self.ask(&list(libc::NFT_MSG_GETCHAIN, table.family, Attributes::new()))?;
        // Filter by table, because the kernel returns the chains of every table in the same family.
        Ok(found.iter().filter_map(Chain::read).filter(|chain| chain.table == table.name).collect())
    }

    /// Returns the rules of a table. The rules of each chain are in order.
    pub fn rules(&self, table: &Table) -> Result<Vec<Rule>, Error> {
        let of_table = Attributes::new().text(1, &table.name);
        let found = self.ask(&list(libc::NFT_MSG_GETRULE, table.family, of_table))?;
        Ok(found.iter().filter_map(Rule::read).filter(|rule| rule.table == table.name).collect())
    }

    /// Returns the numbers that identify the rules of one chain in an `inet` table.
    pub fn rule_handles(&self, table: &str, chain: &str) -> Result<Vec<u64>, Error> {
        let found = self.ask(&list(libc::NFT_MSG_GETRULE, INET, Attributes::new().text(1, table).text(2, chain)))?;
        let handles = found.iter().filter_map(|rule| attributes::find(list_of(rule)?.1, 3)?.try_into().ok());
        Ok(handles.map(u64::from_be_bytes).collect())
    }

    /// Returns the generation of the namespace's ruleset. Each transaction that changes any table adds one to it.
    pub fn filter_generation(&self) -> Result<u32, Error> {
        let found = self.ask(&request(libc::NFT_MSG_GETGEN, 0, Attributes::new()))?;
        found.iter().find_map(|reply| number(list_of(reply)?.1, 1)).ok_or_else(|| Errno::EBADMSG.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn reading_never_panics(body in proptest::collection::vec(any::<u8>(), 0..80)) {
            let message = Message { kind: 0, body };
            let _ = (Table::read(&message), Set::read(&message), Element::read_all(&message));
            let _ = (Chain::read(&message), Rule::read(&message));
        }
    }
}
