//! Parses addresses, protocols and ports from packet headers, without I/O. A packet with wrong length fields is parsed
//! as far as possible.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The IP protocol number of ICMP.
pub const ICMP: u8 = 1;
pub const TCP: u8 = 6;
pub const UDP: u8 = 17;
pub const ESP: u8 = 50;
pub const ICMP6: u8 = 58;

const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;

/// A packet without its link-layer header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packet<'a> {
    /// IPv4 or IPv6.
    Ip(Ip<'a>),
    /// An ARP request or reply.
    Arp(&'a [u8]),
    /// Any other packet, with its EtherType and length.
    Other(u16, usize),
}

/// An IP packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ip<'a> {
    pub from: IpAddr,
    pub to: IpAddr,
    /// The IP protocol number of the payload.
    pub protocol: u8,
    /// The bytes after the IP header.
    pub payload: &'a [u8],
}

impl<'a> Packet<'a> {
    /// Parses a packet whose EtherType is `kind`.
    pub fn read(kind: u16, bytes: &'a [u8]) -> Self {
        match kind {
            IPV4 | IPV6 => Ip::read(bytes).map_or(Self::Other(kind, bytes.len()), Self::Ip),
            ARP => Self::Arp(bytes),
            _ => Self::Other(kind, bytes.len()),
        }
    }

    /// Parses an Ethernet frame, such as the one inside a VXLAN packet.
    pub fn of_frame(frame: &'a [u8]) -> Option<Self> {
        let (head, rest) = frame.split_first_chunk::<14>()?;
        Some(Self::read(read_u16(head, 12)?, rest))
    }
}

impl<'a> Ip<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        match bytes.first()? >> 4 {
            4 => {
                let address = |at: usize| Some(IpAddr::V4(Ipv4Addr::from(*bytes.get(at..)?.first_chunk::<4>()?)));
                let head = usize::from(bytes.first()? & 15) * 4;
                let end = usize::from(read_u16(bytes, 2)?).min(bytes.len());
                let payload = bytes.get(head..end)?;
                Some(Self { from: address(12)?, to: address(16)?, protocol: *bytes.get(9)?, payload })
            }
            6 => {
                let address = |at: usize| Some(IpAddr::V6(Ipv6Addr::from(*bytes.get(at..)?.first_chunk::<16>()?)));
                Some(Self { from: address(8)?, to: address(24)?, protocol: *bytes.get(6)?, payload: bytes.get(40..)? })
            }
            _ => None,
        }
    }

    /// Returns the source and destination ports of a TCP or UDP packet.
    pub fn ports(&self) -> Option<(u16, u16)> {
        if !matches!(self.protocol, TCP | UDP) {
            return None;
        }
        Some((read_u16(self.payload, 0)?, read_u16(self.payload, 2)?))
    }
}

/// Reads a big-endian `u16` at offset `at`.
pub fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Reads a big-endian `u32` at offset `at`.
pub fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}
