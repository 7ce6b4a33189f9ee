//! Netfilter's connection tracking table (`linux/netfilter/nfnetlink_conntrack.h`).

use std::net::IpAddr;

use nix::libc;

use crate::attributes::{self, Attributes};
use crate::filter::head;
use crate::{Message, Request};

/// The message types for getting and deleting entries: `IPCTNL_MSG_CT_GET` and `IPCTNL_MSG_CT_DELETE` in the
/// `NFNL_SUBSYS_CTNETLINK` subsystem.
const GET: u16 = 1 << 8 | 1;
const DELETE: u16 = 1 << 8 | 2;
/// The attribute types of a conntrack entry (`CTA_*`).
const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const PROTOCOL_INFO: u16 = 4;
const ID: u16 = 12;
const ZONE: u16 = 18;
/// The attribute types inside a tuple, which describes one direction of a connection (`CTA_TUPLE_*`).
const ADDRESSES: u16 = 1;
const PORTS: u16 = 2;

/// The TCP states in which a connection counts as closed: `TCP_CONNTRACK_TIME_WAIT` and `TCP_CONNTRACK_CLOSE`.
const CLOSED_STATES: [u8; 2] = [7, 8];

/// Returns a request that lists the connections of one address family (`AF_INET` or `AF_INET6`).
pub fn list(family: i32) -> Request {
    Request::list(GET, head(family as u8), Attributes::new())
}

/// One direction of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Direction {
    /// The source address and port.
    pub source: (IpAddr, u16),
    /// The destination address and port.
    pub destination: (IpAddr, u16),
}

/// A conntrack entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connection {
    family: u8,
    /// The IANA number of the transport protocol.
    pub protocol: u8,
    /// The original direction, as sent by the client.
    pub asked: Direction,
    /// The reply direction. If destination NAT was applied to the connection, the reply's source differs from the
    /// destination in `asked`.
    pub answer: Direction,
    /// Whether this is a closed TCP connection. The entry stays in the table for a while, but a new connection from the
    /// same port can replace the entry at any time.
    pub ended: bool,
    /// The attributes that identify the entry to the kernel. If a new connection replaces a closed connection, their
    /// entries may have the same attributes.
    identity: Attributes,
}

impl Connection {
    /// Parses a conntrack entry. Returns `None` for other messages and for protocols without ports.
    pub fn read(message: &Message) -> Option<Self> {
        let (head, list) = message.body.split_at_checked(4)?;
        let find = |number| attributes::find(list, number);
        let (protocol, asked) = direction(find(TUPLE_ORIGINAL)?)?;
        let (_, answer) = direction(find(TUPLE_REPLY)?)?;

        let mut identity = Attributes::new();
        for number in [TUPLE_ORIGINAL, ID, ZONE] {
            let Some(value) = find(number) else { continue };
            // Parsing stripped the `NLA_F_NESTED` flag from the attribute types. The tuple is nested, so restore it.
            let flag = if number == TUPLE_ORIGINAL { libc::NLA_F_NESTED as u16 } else { 0 };
            identity = identity.with(number | flag, value);
        }

        // `CTA_PROTOINFO_TCP` and `CTA_PROTOINFO_TCP_STATE` are both 1.
        let state = find(PROTOCOL_INFO).and_then(|info| attributes::find(attributes::find(info, 1)?, 1));
        let ended = state.and_then(|state| state.first()).is_some_and(|state| CLOSED_STATES.contains(state));
        Some(Self { family: head[0], protocol, asked, answer, ended, identity })
    }

    /// Returns a request that deletes the entry, so that the next packet starts a new connection.
    pub fn forget(&self) -> Request {
        Request::new(DELETE, 0, head(self.family), self.identity.clone())
    }
}

fn direction(list: &[u8]) -> Option<(u8, Direction)> {
    let addresses = attributes::find(list, ADDRESSES)?;
    let ports = attributes::find(list, PORTS)?;
    // The source and destination addresses have attribute types 1 and 2 for IPv4, and 3 and 4 for IPv6.
    let ip =
        |v4, v6| attributes::find(addresses, v4).or_else(|| attributes::find(addresses, v6)).and_then(attributes::ip);
    let port = |number| attributes::find(ports, number)?.try_into().ok().map(u16::from_be_bytes);
    let protocol = *attributes::find(ports, 1)?.first()?;
    Some((protocol, Direction { source: (ip(1, 3)?, port(2)?), destination: (ip(2, 4)?, port(3)?) }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn reading_never_panics(body in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = (direction(&body), Connection::read(&Message { kind: 0, body }));
        }
    }
}
