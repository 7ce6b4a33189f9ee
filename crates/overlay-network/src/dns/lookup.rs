//! Sends a single query to a single DNS server. The checks in lab exercises use this to test DNS from inside a
//! container's network namespace. It is a diagnostic tool rather than a resolver, so it has no cache or search list.

use std::io;
use std::net::{AddrParseError, IpAddr, SocketAddr};
use std::time::Duration;

use hickory_proto::ProtoError;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use hickory_proto::serialize::binary::DecodeError;

use super::forward::{query_tcp, query_udp};

/// The timeout for one attempt.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of attempts, since a datagram may be lost.
const ATTEMPTS: usize = 2;

/// The record type to query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// The IPv4 addresses of a name.
    A,
    /// The IPv6 addresses of a name.
    Aaaa,
    /// The names of an address.
    Ptr,
}

/// The reason a lookup failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LookupError {
    #[error("{name:?} is not an IP address")]
    InvalidAddress { name: String, source: AddrParseError },
    #[error("{name:?} is not a valid DNS name: {source}")]
    InvalidName { name: String, source: ProtoError },
    #[error(transparent)]
    Encode(ProtoError),
    #[error("{server}: {source}")]
    Io { server: SocketAddr, source: io::Error },
    #[error("{server}: no answer within {} s", TIMEOUT.as_secs())]
    UdpTimeout { server: SocketAddr },
    #[error("{server}: no answer within {} s over TCP", TIMEOUT.as_secs())]
    TcpTimeout { server: SocketAddr },
    #[error("{server}: malformed DNS reply: {source}")]
    MalformedReply { server: SocketAddr, source: DecodeError },
    #[error("{server}: the DNS server returned {code}")]
    Rejected { server: SocketAddr, code: ResponseCode },
}

/// Queries `server` for `name`, and returns the answers as text.
pub(super) async fn answers(server: SocketAddr, name: &str, wanted: Wanted) -> Result<Vec<String>, LookupError> {
    let query = encode_query(name, wanted)?;
    let reply = ask(server, &query).await?;

    let reply = Message::from_vec(&reply).map_err(|source| LookupError::MalformedReply { server, source })?;
    match reply.metadata.response_code {
        ResponseCode::NoError => Ok(reply.answers.iter().filter_map(|record| text(&record.data)).collect()),
        ResponseCode::NXDomain | ResponseCode::ServFail => Ok(Vec::new()),
        code => Err(LookupError::Rejected { server, code }),
    }
}

fn encode_query(name: &str, wanted: Wanted) -> Result<Vec<u8>, LookupError> {
    let (name, kind) = match wanted {
        Wanted::A => (absolute(name)?, RecordType::A),
        Wanted::Aaaa => (absolute(name)?, RecordType::AAAA),
        Wanted::Ptr => {
            let address: IpAddr =
                name.parse().map_err(|source| LookupError::InvalidAddress { name: name.into(), source })?;
            (Name::from(address), RecordType::PTR)
        }
    };

    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    query.to_vec().map_err(LookupError::Encode)
}

fn absolute(name: &str) -> Result<Name, LookupError> {
    let mut parsed = Name::from_ascii(name).map_err(|source| LookupError::InvalidName { name: name.into(), source })?;
    parsed.set_fqdn(true);
    Ok(parsed)
}

/// Sends a query over UDP, and retries over TCP if the reply is truncated.
async fn ask(server: SocketAddr, query: &[u8]) -> Result<Vec<u8>, LookupError> {
    let reply = ask_over_udp(server, query).await?;
    // This is the TC flag (RFC 1035, 4.1.1).
    let truncated = reply.get(2).is_some_and(|byte| byte & 0x02 != 0);
    if !truncated {
        return Ok(reply);
    }

    match tokio::time::timeout(TIMEOUT, query_tcp(query, server)).await {
        Ok(reply) => reply.map_err(|source| LookupError::Io { server, source }),
        Err(_) => Err(LookupError::TcpTimeout { server }),
    }
}

async fn ask_over_udp(server: SocketAddr, query: &[u8]) -> Result<Vec<u8>, LookupError> {
    let mut attempt = 1;
    loop {
        match tokio::time::timeout(TIMEOUT, query_udp(query, server)).await {
            Ok(Ok(reply)) => return Ok(reply),
            _ if attempt < ATTEMPTS => attempt += 1,
            Ok(Err(source)) => return Err(LookupError::Io { server, source }),
            Err(_) => return Err(LookupError::UdpTimeout { server }),
        }
    }
}

fn text(data: &RData) -> Option<String> {
    match data {
        RData::A(ip) => Some(ip.0.to_string()),
        RData::AAAA(ip) => Some(ip.0.to_string()),
        RData::PTR(name) => Some(name.0.to_ascii().trim_end_matches('.').to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::dns::lookup;
    use hickory_proto::op::MessageType;
    use hickory_proto::rr::Record;
    use hickory_proto::rr::rdata::A;
    use tokio::net::UdpSocket;

    /// Starts a server that answers one query with this code and these addresses.
    async fn server(code: ResponseCode, addresses: &'static [[u8; 4]]) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let at = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
            let mut reply = Message::from_vec(&buffer[..length]).unwrap();
            reply.metadata.message_type = MessageType::Response;
            reply.metadata.response_code = code;
            for address in addresses {
                let name = reply.queries[0].name().clone();
                reply.add_answer(Record::from_rdata(name, 1, RData::A(A((*address).into()))));
            }
            socket.send_to(&reply.to_vec().unwrap(), from).await.unwrap();
        });
        at
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
    }

    #[test]
    fn addresses_keep_the_servers_order_and_an_unknown_name_has_none() {
        run(async {
            let at = server(ResponseCode::NoError, &[[10, 0, 1, 4], [10, 0, 1, 3]]).await;
            assert_eq!(lookup(at, "tasks.web", Wanted::A).await.unwrap(), ["10.0.1.4", "10.0.1.3"]);
            let at = server(ResponseCode::ServFail, &[]).await;
            assert!(lookup(at, "nobody", Wanted::A).await.unwrap().is_empty());
            let at = server(ResponseCode::Refused, &[]).await;
            assert!(lookup(at, "web", Wanted::A).await.is_err());
            assert!(lookup(at, "no address", Wanted::Ptr).await.unwrap_err().contains("not an IP address"));
        });
    }
}
