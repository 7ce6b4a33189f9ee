//! Limits on what a node accepts from peers. A node applies the same limits to its own records, because peers would
//! reject records that exceed them.

use std::net::{IpAddr, SocketAddr};

use swarm_types::{EndpointRecord, NetworkPeer, ServiceBinding};

/// The maximum size of a datagram payload in bytes. With encryption overhead, it still fits in an Ethernet frame.
pub const MAX_DATAGRAM: usize = 1400;
/// The maximum size of a stream payload in bytes.
pub const MAX_STREAM: usize = 4 << 20;
/// The maximum number of known nodes, including those that are down.
pub const MAX_NODES: usize = 1000;
/// The maximum number of records per node.
pub const MAX_RECORDS: usize = 4096;
/// The maximum number of records plus tombstones per node.
pub(crate) const MAX_ENTRIES: usize = 2 * MAX_RECORDS;
/// The maximum total encoded size of a node's records in bytes, chosen so that they fit in one stream.
pub const MAX_RECORDS_BYTES: usize = 3 << 20;
/// The maximum encoded size of one record in bytes.
pub const MAX_RECORD_BYTES: usize = 64 << 10;
/// The maximum number of seed addresses.
pub const MAX_SEEDS: usize = 64;
/// The maximum length of a node name in bytes. Longer names are truncated.
pub const MAX_NODE_NAME: usize = 64;
/// The maximum length of a record ID in bytes.
pub const MAX_ID: usize = 128;
/// The maximum length in bytes of any name other than a node name. This is the limit for DNS names.
pub const MAX_NAME: usize = 255;

const MAX_ADDRESSES: usize = 16;
const MAX_ALIASES: usize = 128;
const MAX_PORTS: usize = 512;

/// Returns whether `addr` is a usable unicast destination.
fn address_is_valid(addr: IpAddr) -> bool {
    !addr.is_unspecified() && !addr.is_multicast() && addr != IpAddr::V4(std::net::Ipv4Addr::BROADCAST)
}

pub(crate) fn target_is_valid(addr: SocketAddr) -> bool {
    addr.port() != 0 && address_is_valid(addr.ip())
}

pub(crate) fn peer_is_valid(peer: &NetworkPeer) -> bool {
    peer.name.len() <= MAX_NODE_NAME && target_is_valid(peer.addr) && address_is_valid(peer.data_path)
}

/// Truncates `name` to [`MAX_NODE_NAME`] bytes at a character boundary.
pub(crate) fn truncate_node_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NODE_NAME)]
}

pub(crate) fn id_is_valid(id: &str) -> bool {
    (1..=MAX_ID).contains(&id.len())
}

pub(crate) fn record_is_valid(record: &EndpointRecord) -> bool {
    id_is_valid(&record.id)
        && record.name.len() <= MAX_NAME
        && aliases_are_valid(&record.aliases)
        && record.addresses.len() <= MAX_ADDRESSES
        && record.service.as_ref().is_none_or(service_is_valid)
}

fn service_is_valid(service: &ServiceBinding) -> bool {
    service.name.len() <= MAX_NAME
        && aliases_are_valid(&service.aliases)
        && service.virtual_ips.len() <= MAX_ADDRESSES
        && service.ports.len() <= MAX_PORTS
        && service.ports.iter().all(|port| port.name.len() <= MAX_NAME)
}

fn aliases_are_valid(aliases: &[String]) -> bool {
    aliases.len() <= MAX_ALIASES && aliases.iter().all(|alias| alias.len() <= MAX_NAME)
}
