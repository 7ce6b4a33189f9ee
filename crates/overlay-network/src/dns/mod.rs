//! The embedded DNS server, which containers on user-defined networks reach at 127.0.0.11.
//!
//! [`Names`] and [`answer()`] do no I/O, and [`DnsServers`] owns the sockets. The behaviour follows Docker's embedded
//! server, as observed and as read from its 28.x sources:
//!
//! - A name is looked up on the container's networks in order. The first network that has addresses of the requested
//!   family answers. `NAME.NETWORK` selects a network explicitly. Lookups are case-insensitive.
//! - A known name without addresses of the requested family gets an empty NOERROR reply and is never forwarded.
//! - Answers have a TTL of 600 seconds and contain all addresses, in a different order each time. Docker shuffles them;
//!   we rotate them, so that the even distribution is visible after a few queries.
//! - Unknown names are forwarded to the container's upstream servers. The reply is SERVFAIL on internal networks, or if
//!   no server gives a usable answer.
//!
//! # Differences from Docker
//!
//! - For known names, queries of types other than A, AAAA and PTR get an empty reply. Docker forwards all of them
//!   except MX.
//! - Queries with EDNS get replies with EDNS (RFC 6891). Docker's replies omit it.
//! - Network names are case-insensitive too.
//!
//! # Limitations
//!
//! There is no support for zone transfers, NOTIFY and UPDATE (NOTIMP), DNSSEC, caching (upstream servers cache) or SRV
//! records for services. Queries are forwarded from the node's namespace, so a `--dns` server must be reachable from
//! there.

use std::net::SocketAddr;

mod answer;
mod compat;
mod forward;
mod lookup;
mod names;
mod redirect;
mod server;
#[cfg(test)]
mod tests;
mod thread;
mod wire;

pub use answer::{Answer, Transport, answer};
pub use compat::lookup;
pub use lookup::Wanted;
pub use names::{NameEntry, Names, Rotation};
pub use server::{ADDRESS, DnsServers};

/// The DNS configuration of one container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DnsView {
    /// The container's networks in lookup order. Each entry holds the key that was passed to [`Names::set_network`] and
    /// the network's name. On a swarm node, Docker's order is overlay networks, then the ingress network, then local
    /// networks.
    pub networks: Vec<(String, String)>,
    /// The upstream servers for unknown names, queried from the node's namespace. As in Docker and `resolv.conf`, only
    /// the first three are used.
    pub upstream: Vec<SocketAddr>,
    /// Whether to forward unknown names. This is `false` for a container that is only on internal networks.
    pub forward: bool,
}
