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

/// A collector couldn't be reached.
#[derive(Debug, thiserror::Error)]
#[error("dial {address}: {source}")]
pub(super) struct DialError {
    address: String,
    source: io::Error,
}

impl Destination {
    /// Parses a driver's options. Returns `None` for a driver that only keeps a local log.
    pub fn read(driver: &str, options: &BTreeMap<String, String>) -> Result<Option<Self>> {
        let option = |name: &str| options.get(&format!("{driver}-{name}")).map_or("", String::as_str);
        let format = match driver {
            "gelf" => gelf_format(option("compression-type"))?,
            "syslog" => syslog_format(option("format"), option("facility"))?,
            _ => return Ok(None),
        };
        let address = Address::parse(driver, option("address"))?;
        Ok(Some(Self { address, format }))
    }

    /// Returns whether messages need a delimiter, rather than fitting in datagrams.
    pub(super) fn is_stream(&self) -> bool {
        matches!(self.address, Address::Tcp(_))
    }

    pub(super) async fn connect(&self, host: Option<Host>) -> std::result::Result<Connection, DialError> {
        let connected = timeout(TIMEOUT, self.address.connect(host)).await.unwrap_or_else(|late| Err(late.into()));
        let (Address::Udp(address) | Address::Tcp(address) | Address::Unix(address)) = &self.address;
        connected.map_err(|source| DialError { address: address.clone(), source })
    }
}

impl Address {
    fn parse(driver: &str, url: &str) -> Result<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or((url, ""));
        match (driver, scheme) {
            (_, "udp") => with_port(driver, rest).map(Address::Udp),
            (_, "tcp") => with_port(driver, rest).map(Address::Tcp),
            ("syslog", "unix" | "unixgram") => Ok(Address::Unix(rest.to_owned())),
            ("syslog", "") if rest.is_empty() => Ok(Address::Unix("/dev/log".into())),
            ("gelf", "") if rest.is_empty() => Err(invalid("gelf-address is a required parameter")),
            _ => Err(invalid(format!(
                "{driver}-address: {scheme} is not supported by this engine; use udp:// or tcp://"
            ))),
        }
    }

    async fn connect(&self, host: Option<Host>) -> io::Result<Connection> {
        Ok(match self {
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

fn gelf_format(compression: &str) -> Result<Format> {
    match compression {
        "" | "gzip" => Ok(Format::Gelf(Compression::Gzip)),
        "zlib" => Ok(Format::Gelf(Compression::Zlib)),
        "none" => Ok(Format::Gelf(Compression::None)),
        other => {
            Err(invalid(format!("unknown value {other:?} for log opt \"gelf-compression-type\" for gelf log driver")))
        }
    }
}

fn syslog_format(format: &str, facility: &str) -> Result<Format> {
    let header = match format {
        "" => SyslogHeader::Unix,
        "rfc3164" => SyslogHeader::Rfc3164,
        "rfc5424" => SyslogHeader::Rfc5424 { micros: false },
        "rfc5424micro" => SyslogHeader::Rfc5424 { micros: true },
        _ => return Err(invalid("Invalid syslog format")),
    };

    let name = if facility.is_empty() { "daemon" } else { facility };
    let by_name = FACILITIES.split_whitespace().position(|known| known == name && name != "-");
    let by_number = name.parse().ok().filter(|number| *number < 24);
    let facility = by_name.or(by_number).ok_or_else(|| invalid("invalid syslog facility"))?;
    Ok(Format::Syslog { facility, header })
}

/// Returns `host` with a port. Only syslog has a default port.
fn with_port(driver: &str, host: &str) -> Result<String> {
    // The colons of an IPv6 address are inside brackets.
    let has_port = host.rsplit(']').next().is_some_and(|end| end.contains(':'));
    if has_port {
        Ok(host.to_owned())
    } else if driver == "syslog" {
        Ok(format!("{host}:514"))
    } else {
        Err(invalid("gelf: please provide gelf-address as proto://host:port"))
    }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(Kind::InvalidArgument, message)
}
