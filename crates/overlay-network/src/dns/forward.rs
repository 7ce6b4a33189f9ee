//! Forwards queries to upstream DNS servers.
//!
//! To resist spoofing, each attempt uses a new random ID and its own connected socket with a kernel-assigned port. A
//! reply is accepted only if it comes from that server and matches the ID and the question.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpStream, UdpSocket};

use super::Transport;
use super::answer::failure;
use super::wire::{HEADER, question};

/// The timeout for one server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of servers to try. `resolv.conf` and Docker have the same limit.
const MAX_SERVERS: usize = 3;

/// Returns whether `reply` answers `query`, which was sent with this ID.
fn is_reply_to(reply: &[u8], query: &[u8], id: [u8; 2]) -> bool {
    let Some(header) = reply.first_chunk::<HEADER>() else { return false };
    let Some((query_name, kind)) = question(query) else { return false };

    let is_reply = header[2] & 0x80 != 0;
    let same_question = match question(reply) {
        Some((name, reply_kind)) => name.eq_ignore_ascii_case(query_name) && reply_kind == kind,
        // Some servers omit the question from error replies.
        None => header[4..6] == [0, 0] && header[3] & 0xf != 0,
    };
    header[..2] == id && is_reply && same_question
}

/// Returns the first usable upstream reply with the client's query ID restored, or SERVFAIL if there is no usable
/// reply.
///
/// As in Docker, the next server is tried after a SERVFAIL or REFUSED reply. All other replies are passed to the
/// client, including NXDOMAIN and truncated replies. After a truncated reply, the client retries over TCP.
pub(super) async fn forward(query: &[u8], transport: Transport, servers: &[SocketAddr]) -> Option<Vec<u8>> {
    for server in servers.iter().take(MAX_SERVERS) {
        let exchange = async {
            match transport {
                Transport::Udp => query_udp(query, *server).await,
                Transport::Tcp => query_tcp(query, *server).await,
            }
        };

        match tokio::time::timeout(TIMEOUT, exchange).await {
            Ok(Ok(reply)) if is_servfail_or_refused(&reply) => {}
            Ok(Ok(reply)) => return Some(with_id_of(query, reply)),
            Ok(Err(error)) => tracing::debug!(%server, %error, "upstream DNS server failed"),
            Err(_) => tracing::debug!(%server, "upstream DNS server timed out"),
        }
    }

    failure(query, ResponseCode::ServFail)
}

fn is_servfail_or_refused(reply: &[u8]) -> bool {
    // The response code is the low half of the fourth byte.
    let code = reply.get(3).map_or(0, |byte| byte & 0xf);
    code == ResponseCode::ServFail.low() || code == ResponseCode::Refused.low()
}

/// Gives `reply` the ID of `query`, which is a message's first two bytes.
fn with_id_of(query: &[u8], mut reply: Vec<u8>) -> Vec<u8> {
    if let Some(id) = query.get(..2)
        && let Some(reply_id) = reply.get_mut(..2)
    {
        reply_id.copy_from_slice(id);
    }
    reply
}

/// Copies the query and gives the copy a new random ID. Returns the copy and its ID.
fn with_new_id(query: &[u8]) -> (Vec<u8>, [u8; 2]) {
    let id = Message::query().metadata.id.to_be_bytes();
    let mut query = query.to_vec();
    if let Some(field) = query.get_mut(..2) {
        field.copy_from_slice(&id);
    }
    (query, id)
}

/// Sends a query and waits for the matching reply, ignoring any other datagram.
pub(super) async fn query_udp(query: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;

    // Without this socket option, the kernel reports closed ports but not unreachable hosts. If the option can't be
    // set, a query to an unreachable host just times out.
    let _ = match server {
        SocketAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4RecvErr, &true),
        SocketAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvErr, &true),
    };

    let (sent, id) = with_new_id(query);
    socket.send(&sent).await?;
    loop {
        // An ICMP error doesn't make the socket readable, so wait for errors too.
        let ready = socket.ready(Interest::READABLE | Interest::ERROR).await?;
        match received(&socket) {
            Ok(reply) if is_reply_to(&reply, query, id) => return Ok(reply),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !ready.is_error() => {}
            Err(error) => return Err(socket.take_error()?.unwrap_or(error)),
        }
    }
}

/// Reads one datagram. The read uses a temporary stack buffer, so that async tasks don't each hold a buffer while they
/// wait for a reply.
fn received(socket: &UdpSocket) -> io::Result<Vec<u8>> {
    let mut buffer = [0; 65_535];
    let length = socket.try_recv(&mut buffer)?;
    Ok(buffer[..length].to_vec())
}

pub(super) async fn query_tcp(query: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let (sent, id) = with_new_id(query);
    stream.write_all(&framed(&sent)).await?;

    let mut length = [0; 2];
    stream.read_exact(&mut length).await?;
    let mut reply = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut reply).await?;

    if is_reply_to(&reply, query, id) {
        return Ok(reply);
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "the DNS reply does not match the query"))
}

/// Prefixes a message with its length for TCP (RFC 1035, 4.2.2). Truncates it to 65,535 bytes.
pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
    let mut framed = Vec::with_capacity(2 + usize::from(length));
    framed.extend(length.to_be_bytes());
    framed.extend(message.iter().take(usize::from(length)));
    framed
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_upstream_port_fails_immediately() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let reply = runtime.block_on(async {
            let free = [UdpSocket::bind(("127.0.0.1", 0)).await.unwrap().local_addr().unwrap()];
            // The bytes of a DNS query for the A record of the name `nosuch`.
            let query = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x06nosuch\0\0\x01\0\x01";
            let forwarding = tokio::time::timeout(TIMEOUT / 2, forward(query, Transport::Udp, &free));
            forwarding.await.expect("a closed port should fail before the timeout")
        });
        assert_eq!(reply.unwrap()[3] & 0xf, ResponseCode::ServFail.low());
    }
}
