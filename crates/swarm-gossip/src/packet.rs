//! The binary codec for SWIM packets. An idle node spends most of its CPU time decoding these packets, so the format is
//! a plain sequence of fields, which is cheap to decode. Decoded values are validated against
//! [`limits`](crate::limits).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::{Buf, BufMut, TryGetError};
use foca::{Header, Member, Message, State};
use swarm_types::{NetworkPeer, NodeId};

use crate::identity::{Epoch, Identity};
use crate::limits;
use crate::wire::Malformed;

/// The [`foca::Codec`] for SWIM packets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SwimCodec;

impl From<TryGetError> for Malformed {
    fn from(error: TryGetError) -> Self {
        Self::Truncated(error)
    }
}

impl foca::Codec<Identity> for SwimCodec {
    type Error = Malformed;

    fn encode_header(&mut self, header: &Header<Identity>, buffer: impl BufMut) -> Result<(), Malformed> {
        let mut bytes = Vec::with_capacity(128);
        put_identity(&mut bytes, &header.src);
        bytes.put_u16(header.src_incarnation);
        put_identity(&mut bytes, &header.dst);
        put_message(&mut bytes, &header.message);
        put_all(&bytes, buffer)
    }

    fn decode_header(&mut self, mut buffer: impl Buf) -> Result<Header<Identity>, Malformed> {
        Ok(Header {
            src: identity(&mut buffer)?,
            src_incarnation: buffer.try_get_u16()?,
            dst: identity(&mut buffer)?,
            message: message(&mut buffer)?,
        })
    }

    fn encode_member(&mut self, member: &Member<Identity>, buffer: impl BufMut) -> Result<(), Malformed> {
        let mut bytes = Vec::with_capacity(64);
        put_identity(&mut bytes, member.id());
        bytes.put_u16(member.incarnation());
        bytes.put_u8(match member.state() {
            State::Alive => 0,
            State::Suspect => 1,
            State::Down => 2,
        });
        put_all(&bytes, buffer)
    }

    fn decode_member(&mut self, mut buffer: impl Buf) -> Result<Member<Identity>, Malformed> {
        let id = identity(&mut buffer)?;
        let incarnation = buffer.try_get_u16()?;
        let state = match buffer.try_get_u8()? {
            0 => State::Alive,
            1 => State::Suspect,
            2 => State::Down,
            state => return Err(Malformed::MemberState(state)),
        };
        Ok(Member::new(id, incarnation, state))
    }
}

/// Copies all of `bytes` into `buffer`, or nothing if they don't fit.
fn put_all(bytes: &[u8], mut buffer: impl BufMut) -> Result<(), Malformed> {
    if buffer.remaining_mut() < bytes.len() {
        return Err(Malformed::BufferTooSmall);
    }
    buffer.put_slice(bytes);
    Ok(())
}

fn put_identity(bytes: &mut Vec<u8>, Identity { peer, epoch }: &Identity) {
    bytes.put_u128(peer.id.bits());
    bytes.put_u64(epoch.generation);
    bytes.put_u32(epoch.renewal);
    let name = limits::truncate_node_name(&peer.name);
    bytes.put_u8(name.len() as u8); // at most MAX_NODE_NAME
    bytes.put_slice(name.as_bytes());
    put_address(bytes, peer.addr.ip());
    bytes.put_u16(peer.addr.port());
    put_address(bytes, peer.data_path);
}

fn identity(buffer: &mut impl Buf) -> Result<Identity, Malformed> {
    let id = NodeId::from_bits(buffer.try_get_u128()?);
    let epoch = Epoch { generation: buffer.try_get_u64()?, renewal: buffer.try_get_u32()? };
    let mut name = vec![0; buffer.try_get_u8()?.into()];
    buffer.try_copy_to_slice(&mut name)?;
    let name = String::from_utf8(name).map_err(Malformed::NodeName)?;
    let addr = SocketAddr::new(address(buffer)?, buffer.try_get_u16()?);
    let identity = Identity { peer: NetworkPeer { id, name, addr, data_path: address(buffer)? }, epoch };
    if identity.is_valid() { Ok(identity) } else { Err(Malformed::Identity) }
}

fn put_address(bytes: &mut Vec<u8>, address: IpAddr) {
    match address {
        IpAddr::V4(address) => {
            bytes.put_u8(4);
            bytes.put_u32(address.to_bits());
        }
        IpAddr::V6(address) => {
            bytes.put_u8(6);
            bytes.put_u128(address.to_bits());
        }
    }
}

fn address(buffer: &mut impl Buf) -> Result<IpAddr, Malformed> {
    match buffer.try_get_u8()? {
        4 => Ok(Ipv4Addr::from_bits(buffer.try_get_u32()?).into()),
        6 => Ok(Ipv6Addr::from_bits(buffer.try_get_u128()?).into()),
        version => Err(Malformed::IpVersion(version)),
    }
}

fn put_message(bytes: &mut Vec<u8>, message: &Message<Identity>) {
    let (kind, other, probe) = match message {
        Message::Ping(probe) => (0, None, Some(*probe)),
        Message::Ack(probe) => (1, None, Some(*probe)),
        Message::PingReq { target, probe_number } => (2, Some(target), Some(*probe_number)),
        Message::IndirectPing { origin, probe_number } => (3, Some(origin), Some(*probe_number)),
        Message::IndirectAck { target, probe_number } => (4, Some(target), Some(*probe_number)),
        Message::ForwardedAck { origin, probe_number } => (5, Some(origin), Some(*probe_number)),
        Message::Announce => (6, None, None),
        Message::Feed => (7, None, None),
        Message::Gossip => (8, None, None),
        Message::Broadcast => (9, None, None),
        Message::TurnUndead => (10, None, None),
    };

    bytes.put_u8(kind);
    if let Some(other) = other {
        put_identity(bytes, other);
    }
    if let Some(probe) = probe {
        bytes.put_u8(probe);
    }
}

fn message(buffer: &mut impl Buf) -> Result<Message<Identity>, Malformed> {
    Ok(match buffer.try_get_u8()? {
        0 => Message::Ping(buffer.try_get_u8()?),
        1 => Message::Ack(buffer.try_get_u8()?),
        2 => Message::PingReq { target: identity(buffer)?, probe_number: buffer.try_get_u8()? },
        3 => Message::IndirectPing { origin: identity(buffer)?, probe_number: buffer.try_get_u8()? },
        4 => Message::IndirectAck { target: identity(buffer)?, probe_number: buffer.try_get_u8()? },
        5 => Message::ForwardedAck { origin: identity(buffer)?, probe_number: buffer.try_get_u8()? },
        6 => Message::Announce,
        7 => Message::Feed,
        8 => Message::Gossip,
        9 => Message::Broadcast,
        10 => Message::TurnUndead,
        kind => return Err(Malformed::MessageType(kind)),
    })
}

/// Returns the identities in a SWIM packet, starting with the sender's, without passing the packet to foca.
pub(crate) fn identities(mut packet: &[u8]) -> Result<Vec<Identity>, Malformed> {
    let mut codec = SwimCodec;
    let header = foca::Codec::decode_header(&mut codec, &mut packet)?;
    let mut found = vec![header.src];
    if packet.remaining() >= 2 && header.message != Message::Broadcast {
        for _ in 0..packet.get_u16() {
            found.push(foca::Codec::decode_member(&mut codec, &mut packet)?.id().clone());
        }
    }
    Ok(found)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use foca::Codec;
    use proptest::prelude::*;

    use super::*;

    fn identities() -> impl Strategy<Value = Identity> {
        let address = any::<IpAddr>().prop_filter("unicast address", |ip| !ip.is_unspecified() && !ip.is_multicast());
        let parts =
            (any::<u128>(), "[a-zä]{1,30}", address.clone(), 1..=u16::MAX, address, 1..=1_000_000_u64, 0..9_u32);
        let identity = |(id, name, addr, port, data_path, generation, renewal)| Identity {
            peer: NetworkPeer { id: NodeId::from_bits(id), name, addr: SocketAddr::new(addr, port), data_path },
            epoch: Epoch { generation, renewal },
        };
        parts.prop_map(identity).prop_filter("valid identity", Identity::is_valid)
    }

    proptest! {
        #[test]
        fn headers_and_members_round_trip(src in identities(), dst in identities(), other in identities(), n: u8, at: u16) {
            let messages = [
                Message::Ping(n), Message::Ack(n), Message::Announce, Message::Feed, Message::Gossip, Message::Broadcast,
                Message::TurnUndead,
                Message::PingReq { target: other.clone(), probe_number: n },
                Message::IndirectPing { origin: other.clone(), probe_number: n },
                Message::IndirectAck { target: other.clone(), probe_number: n },
                Message::ForwardedAck { origin: other.clone(), probe_number: n },
            ];
            for message in messages {
                let header = Header { src: src.clone(), src_incarnation: at, dst: dst.clone(), message };
                let mut bytes = Vec::new();
                SwimCodec.encode_header(&header, &mut bytes).unwrap();
                let mut rest = &bytes[..];
                prop_assert_eq!(SwimCodec.decode_header(&mut rest).unwrap(), header);
                prop_assert!(rest.is_empty());
                prop_assert!((0..bytes.len()).all(|cut| SwimCodec.decode_header(&bytes[..cut]).is_err()));
            }

            for state in [State::Alive, State::Suspect, State::Down] {
                let member = Member::new(other.clone(), at, state);
                let mut bytes = Vec::new();
                SwimCodec.encode_member(&member, &mut bytes).unwrap();
                prop_assert_eq!(SwimCodec.decode_member(&bytes[..]).unwrap(), member);
            }
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = super::identities(&bytes);
        }
    }
}
