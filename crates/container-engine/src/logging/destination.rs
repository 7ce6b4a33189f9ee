//! Where the `syslog` and `gelf` drivers send their messages, and the options that say so.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use container_runtime::{Error, Host, Kind, Result, on_host};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket, UnixDatagram};
use tokio::time::timeout;

use super::format::{Compression, Format, SyslogHeader};

/// The timeout for connecting to a collector, and for sending it one message.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The syslog facilities in the order of their numbers. Four have no name.
const FACILITIES: &str = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp - - - - \
                          local0 local1 local2 local3 local4 local5 local6 local7";

/// Returns whether `key` is an option that only this driver has.
pub(crate) fn is_option_of(driver: &str, key: &str) -> bool {
    let own: &[&str] =
        if driver == "gelf" { &["address", "compression-type"] } else { &["address", "facility", "format"] };
    key.strip_prefix(driver).and_then(|rest| rest.strip_prefix('-')).is_some_and(|name| own.contains(&name))
}

/// A log collector.
pub(crate) struct Destination {
    address: Address,
    pub(super) format: Format,
}

enum Address {
    Udp(String),
    Tcp(String),
    Unix(String),
}

pub(super) enum Connection {
    Udp(UdpSocket),
    Tcp(TcpStream),
    Unix(UnixDatagram),
}

impl Destination {
    /// Parses a driver's options. Returns `None` for a driver that only keeps a local log.
    pub fn read(driver: &str, options: &BTreeMap<String, String>) -> Result<Option<Self>> {
        let option = |name: &str| options.get(&format!("{driver}-{name}")).map_or("", String::as_str);
        let invalid = |why: String| Error::new(Kind::InvalidArgument, why);
        let format = match driver {
            "gelf" => Format::Gelf(match option("compression-type") {
                "" | "gzip" => Compression::Gzip,
                "zlib" => Compression::Zlib,
                "none" => Compression::None,
                other => {
                    return Err(invalid(format!(
                        "unknown value {other:?} for log opt \"gelf-compression-type\" for gelf log driver"
                    )));
                }
            }),
            "syslog" => {
                let name = Some(option("facility")).filter(|name| !name.is_empty()).unwrap_or("daemon");
                let named = FACILITIES.split_whitespace().position(|known| known == name && name != "-");
                let facility = named.or_else(|| name.parse().ok().filter(|number| *number < 24));
                let header = match option("format") {
                    "" => SyslogHeader::Unix,
                    "rfc3164" => SyslogHeader::Rfc3164,
                    "rfc5424" => SyslogHeader::Rfc5424 { micros: false },
                    "rfc5424micro" => SyslogHeader::Rfc5424 { micros: true },
                    _ => return Err(invalid("Invalid syslog format".into())),
                };
                Format::Syslog { facility: facility.ok_or_else(|| invalid("invalid syslog facility".into()))?, header }
            }
            _ => return Ok(None),
        };
        let with_port = |host: &str| match host.rsplit(']').next().is_some_and(|end| end.contains(':')) {
            true => Ok(host.to_owned()),
            false if driver == "syslog" => Ok(format!("{host}:514")),
            false => Err(invalid("gelf: please provide gelf-address as proto://host:port".into())),
        };
        let address = match (driver, option("address").split_once("://").unwrap_or((option("address"), ""))) {
            (_, ("udp", host)) => Address::Udp(with_port(host)?),
            (_, ("tcp", host)) => Address::Tcp(with_port(host)?),
            ("syslog", ("unix" | "unixgram", path)) => Address::Unix(path.to_owned()),
            ("syslog", ("", "")) => Address::Unix("/dev/log".into()),
            ("gelf", ("", "")) => return Err(invalid("gelf-address is a required parameter".into())),
            (_, (other, _)) => {
                return Err(invalid(format!(
                    "{driver}-address: {other} is not supported by this engine; use udp:// or tcp://"
                )));
            }
        };
        Ok(Some(Self { address, format }))
    }

    /// Returns whether messages need a delimiter, rather than fitting in datagrams.
    pub(super) fn is_stream(&self) -> bool {
        matches!(self.address, Address::Tcp(_))
    }

    pub(super) async fn connect(&self, host: Option<Host>) -> std::result::Result<Connection, String> {
        let connect = async {
            Ok::<_, io::Error>(match &self.address {
                Address::Tcp(address) => Connection::Tcp(TcpStream::connect(address).await?),
                Address::Udp(address) => {
                    let peer = tokio::net::lookup_host(address).await?.next().ok_or(io::ErrorKind::NotFound)?;
                    let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
                    socket.connect(peer).await?;
                    Connection::Udp(socket)
                }
                Address::Unix(path) => {
                    // The path is the node's, and must not lead to one of the daemon's own sockets.
                    let socket = UnixDatagram::unbound()?;
                    on_host(host, || socket.connect(path)).map_err(io::Error::other)??;
                    Connection::Unix(socket)
                }
            })
        };
        let (Address::Udp(name) | Address::Tcp(name) | Address::Unix(name)) = &self.address;
        timeout(TIMEOUT, connect)
            .await
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|error| format!("dial {name}: {error}"))
    }
}

impl Connection {
    pub async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let send = async {
            match self {
                Self::Udp(socket) => socket.send(message).await.map(drop),
                Self::Tcp(stream) => stream.write_all(message).await,
                Self::Unix(socket) => socket.send(message).await.map(drop),
            }
        };
        timeout(TIMEOUT, send).await?
    }
}
