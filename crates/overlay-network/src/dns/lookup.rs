//! Sends a single query to a single DNS server. The checks in lab exercises use this to test DNS from inside a
//! container's network namespace. It is a diagnostic tool rather than a resolver, so it has no cache or search list.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};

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

/// Queries `server` for `name`. For [`Wanted::Ptr`], `name` is an IP address. Returns the answers as text, in the
/// server's order.
///
/// The list is empty if the name doesn't exist. A SERVFAIL reply also gives an empty list, because Docker's server
/// sends that reply for unknown names when it has no upstream server. Any other failure is returned as an error
/// message.
pub async fn lookup(server: SocketAddr, name: &str, wanted: Wanted) -> Result<Vec<String>, String> {
    let (name, kind) = match wanted {
        Wanted::A => (absolute(name)?, RecordType::A),
        Wanted::Aaaa => (absolute(name)?, RecordType::AAAA),
        Wanted::Ptr => {
            let address: IpAddr = name.parse().map_err(|_| format!("{name:?} is not an IP address"))?;
            (Name::from(address), RecordType::PTR)
        }
    };
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let query = query.to_vec().map_err(|error| error.to_string())?;
    let reply = ask(server, &query).await?;
    let reply = Message::from_vec(&reply).map_err(|error| format!("{server}: malformed DNS reply: {error}"))?;
    match reply.metadata.response_code {
        ResponseCode::NoError => Ok(reply.answers.iter().filter_map(|record| text(&record.data)).collect()),
        ResponseCode::NXDomain | ResponseCode::ServFail => Ok(Vec::new()),
        other => Err(format!("{server}: the DNS server returned {other}")),
    }
}

fn absolute(name: &str) -> Result<Name, String> {
    let mut parsed = Name::from_ascii(name).map_err(|error| format!("{name:?} is not a valid DNS name: {error}"))?;
    parsed.set_fqdn(true);
    Ok(parsed)
}

/// Sends a query over UDP, and retries over TCP if the reply is truncated.
async fn ask(server: SocketAddr, query: &[u8]) -> Result<Vec<u8>, String> {
    let mut why = String::new();
    for _ in 0..ATTEMPTS {
        match tokio::time::timeout(TIMEOUT, query_udp(query, server)).await {
            // Check the TC (truncated) flag (RFC 1035, 4.1.1).
            Ok(Ok(reply)) if reply.get(2).is_some_and(|byte| byte & 0x02 != 0) => {
                return match tokio::time::timeout(TIMEOUT, query_tcp(query, server)).await {
                    Ok(reply) => reply.map_err(|error| format!("{server}: {error}")),
                    Err(_) => Err(format!("{server}: no answer within {} s over TCP", TIMEOUT.as_secs())),
                };
            }
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => why = format!("{server}: {error}"),
            Err(_) => why = format!("{server}: no answer within {} s", TIMEOUT.as_secs()),
        }
    }
    Err(why)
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
