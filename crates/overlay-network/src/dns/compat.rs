//! The released form of a DNS lookup, whose error is a string.

use std::net::SocketAddr;

use super::lookup::{Wanted, answers};

/// Queries `server` for `name`. For [`Wanted::Ptr`], `name` is an IP address. Returns the answers as text, in the
/// server's order.
///
/// The list is empty if the name doesn't exist. A SERVFAIL reply also gives an empty list, because Docker's server
/// sends that reply for unknown names when it has no upstream server. Any other failure is returned as an error
/// message.
pub async fn lookup(server: SocketAddr, name: &str, wanted: Wanted) -> Result<Vec<String>, String> {
    answers(server, name, wanted).await.map_err(|error| error.to_string())
}
