//! The protocol between nodes: a TLS listener on each manager, and the connections to it.
//!
//! A connection starts with a [`wire::Hello`] that states its purpose. The client's certificate determines what is
//! allowed ([`wire::Request::allowed`]). A client without one can fetch the root certificate and request its own. A
//! worker can also open an agent session, and a manager can also exchange Raft messages and forward requests. Messages
//! are length-prefixed MessagePack, and their size is checked before they are read. `core` handles the messages.

mod connection;
mod listen;
mod raft_link;
mod spare;
pub mod wire;

#[cfg(test)]
mod tests;

pub(crate) use connection::probe;
pub use connection::{Connection, Receiving, Sending, dial, dial_local_addr};
pub use listen::{Incoming, Listener};
pub use raft_link::{Loss, RaftLink};
pub use spare::Spare;

/// The port that managers listen on.
pub const SWARM_PORT: u16 = 2377;

/// An error on a connection between nodes.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The TCP connection couldn't be established.
    #[error("Error while dialing: dial tcp {addr}: connect: {}", go_style_error(source))]
    Connect {
        /// The peer's address.
        addr: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake with {addr} failed: {source}")]
    Tls {
        /// The peer's address.
        addr: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// An established connection failed.
    #[error("connection lost: {0}")]
    Lost(#[from] std::io::Error),
    /// The peer closed the connection while more data was expected.
    #[error("the peer closed the connection")]
    Closed,
    /// A message couldn't be encoded or decoded.
    #[error("invalid message from the peer: {0}")]
    Malformed(String),
    /// A message exceeded the size limit.
    #[error("a message of {length} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The message's length in bytes.
        length: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The peer didn't respond in time.
    #[error("timed out waiting for a response from {0}")]
    Timeout(String),
}

/// Formats an OS error as Go does: in lowercase and without the error number.
fn go_style_error(error: &std::io::Error) -> String {
    let text = error.to_string().to_lowercase();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
