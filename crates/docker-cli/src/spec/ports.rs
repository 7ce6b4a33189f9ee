//! Parses port flags: `-p` for containers and services, `--publish-rm` and `--expose`.
//!
//! The rules follow Docker's `go-connections/nat`, including its quirks. Anything after a second `-` or `/` is ignored.
//! A value such as `8000-8010:80` maps a range of host ports to one container port. A container then publishes just one
//! port from the range, whereas a service publishes the whole range.

use super::json::set;
use super::values::is_long_form;
use crate::flags::{CsvError, NumberError, parse_csv};
use serde_json::{Value, json};
use std::net::IpAddr;

pub use crate::compat::{bindings, exposed, service_ports, short_form};

/// A single container port from a `-p` value, and the host address and port on which it is published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortBinding {
    /// The host address to listen on, or empty for all addresses.
    pub host_ip: String,
    /// The host port. If `None`, the engine chooses one.
    pub host: Option<u16>,
    /// The last port of the range from which the engine chooses the host port, or `None` if there is no such range.
    pub host_end: Option<u16>,
    /// Port inside the container.
    pub container: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

impl PortBinding {
    /// Returns the host port in API format: a number, a range or an empty string.
    pub fn host_port(&self) -> String {
        match (self.host, self.host_end) {
            (Some(start), Some(end)) => format!("{start}-{end}"),
            (Some(port), None) => port.to_string(),
            (None, _) => String::new(),
        }
    }

    /// Returns the container port in API format, such as `80/tcp`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.container, self.protocol)
    }
}

/// An invalid port or port mapping.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortError {
    #[error("invalid IP address: {ip}")]
    Ip { ip: String },
    #[error("no port specified: {text}<empty>")]
    MissingPort { text: String },
    #[error("invalid containerPort: {container}")]
    ContainerPort { container: String },
    #[error("invalid hostPort: {host}")]
    HostPort { host: String },
    #[error("invalid ranges specified for container and host Ports: {container} and {host}")]
    UnequalRanges { container: String, host: String },
    #[error("invalid proto: {protocol}")]
    Protocol { protocol: String },
    #[error("invalid publish opts format (should be name=value but got '{field}')")]
    PublishOption { field: String },
    #[error("invalid port format for --expose: {text}")]
    ExposeFormat { text: String },
    #[error("invalid range format for --expose: {text}, error: {reason}")]
    ExposeRange {
        text: String,
        #[source]
        reason: Box<PortError>,
    },
    #[error("hostip is not supported")]
    ServiceHostIp,
    #[error("invalid field: {field}")]
    NotAPair { field: String },
    #[error("invalid protocol value '{value}'")]
    ProtocolField { value: String },
    #[error("invalid publish mode value ({value}): must be either 'ingress' or 'host'")]
    ModeField { value: String },
    #[error("invalid field key: {key}")]
    UnknownKey { key: String },
    #[error("missing mandatory field 'target'")]
    MissingTarget,
    #[error("invalid {what} port ({value}): value must be an integer: {reason}")]
    PortField {
        what: &'static str,
        value: String,
        #[source]
        reason: NumberError,
    },
    #[error("invalid IP address {ip}: address {ip}:: {reason}")]
    Brackets { ip: String, reason: &'static str },
    #[error("empty string specified for ports")]
    EmptyRange,
    #[error("strconv.ParseUint: parsing {text:?}: {reason}")]
    Number {
        text: String,
        #[source]
        reason: NumberError,
    },
    #[error("invalid range specified for port: {text}")]
    ReversedRange { text: String },
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Parses `[[IP:]HOST:]CONTAINER[/PROTOCOL]`. Each port may be a range.
pub(crate) fn parse_bindings(text: &str) -> Result<Vec<PortBinding>, PortError> {
    let (ip, host, port_and_protocol) = split(text);
    let (protocol, container) = protocol_and_port(port_and_protocol);
    let ip = host_ip(ip)?;

    if container.is_empty() {
        return Err(PortError::MissingPort { text: text.to_owned() });
    }
    let (first_port, last_port) =
        range(container).map_err(|_| PortError::ContainerPort { container: container.to_owned() })?;
    let host_range = parse_host_range(host)?;
    let is_single_port = first_port == last_port;

    // A range of container ports needs a range of host ports of the same length.
    if !is_single_port
        && host_range.is_some_and(|(first_host, last_host)| last_host - first_host != last_port - first_port)
    {
        return Err(PortError::UnequalRanges { container: container.to_owned(), host: host.to_owned() });
    }

    let protocol = known_protocol(protocol)?;

    // Given a range of host ports for a single container port, the engine chooses one of them.
    let host_end = match host_range {
        Some((first_host, last_host)) if is_single_port && first_host != last_host => Some(last_host),
        _ => None,
    };

    let mut bindings = Vec::new();
    for offset in 0..=last_port - first_port {
        bindings.push(PortBinding {
            host_ip: ip.to_owned(),
            host: host_range.map(|(first_host, _)| first_host + offset),
            host_end,
            container: first_port + offset,
            protocol: protocol.clone(),
        });
    }
    Ok(bindings)
}

fn parse_host_range(host: &str) -> Result<Option<(u16, u16)>, PortError> {
    if host.is_empty() {
        return Ok(None);
    }
    range(host).map(Some).map_err(|_| PortError::HostPort { host: host.to_owned() })
}

/// Validates a protocol and returns it in lowercase.
fn known_protocol(protocol: &str) -> Result<String, PortError> {
    let lower = protocol.to_lowercase();
    if !matches!(lower.as_str(), "tcp" | "udp" | "sctp") {
        return Err(PortError::Protocol { protocol: protocol.to_owned() });
    }
    Ok(lower)
}

/// Validates the address of a binding, which may be empty, and strips its brackets.
fn host_ip(ip: &str) -> Result<&str, PortError> {
    let ip = if ip.starts_with('[') { unbracketed(ip)? } else { ip };
    if !ip.is_empty() && ip.parse::<IpAddr>().is_err() {
        return Err(PortError::Ip { ip: ip.to_owned() });
    }
    Ok(ip)
}

/// Converts a container's `-p` value from the long form (`published=8080,target=80,protocol=udp`) to the short form
/// (`8080:80/udp`). A value in the short form is returned unchanged.
pub(crate) fn to_short_form(text: &str) -> Result<String, PortError> {
    if !text.contains('=') {
        return Ok(text.to_owned());
    }

    let mut published = "";
    let mut target = "";
    let mut protocol = "tcp";
    for field in text.split(',') {
        match field.split_once('=').filter(|(key, _)| !key.is_empty()) {
            Some(("published", value)) => published = value,
            Some(("target", value)) => target = value,
            Some(("protocol", value)) => protocol = value,
            // Docker ignores unknown keys.
            Some(_) => {}
            None => {
                return Err(PortError::PublishOption { field: field.to_owned() });
            }
        }
    }
    Ok(format!("{published}:{target}/{protocol}"))
}

/// Expands an `--expose` port or range to entries such as `80/tcp`. Like Docker, this doesn't validate the protocol.
pub(crate) fn parse_exposed(text: &str) -> Result<Vec<String>, PortError> {
    if text.contains(':') {
        return Err(PortError::ExposeFormat { text: text.to_owned() });
    }
    let (protocol, port) = protocol_and_port(text);
    let (start, end) =
        range(port).map_err(|reason| PortError::ExposeRange { text: text.to_owned(), reason: Box::new(reason) })?;
    Ok((start..=end).map(|port| format!("{port}/{protocol}")).collect())
}

/// Parses a service's `--publish` value into one port configuration per published port.
pub(crate) fn parse_service_ports(text: &str) -> Result<Vec<Value>, PortError> {
    if is_long_form(text) {
        return long_form(text).map(|port| vec![port]);
    }
    let bindings = parse_bindings(text)?;
    if bindings.iter().any(|binding| !binding.host_ip.is_empty()) {
        return Err(PortError::ServiceHostIp);
    }
    Ok(configurations(bindings))
}

/// Converts bindings to one port configuration per published port. Host IPs are dropped, because services listen on all
/// addresses.
pub fn configurations(bindings: Vec<PortBinding>) -> Vec<Value> {
    let mut out = Vec::new();
    for binding in bindings {
        let first = binding.host.unwrap_or(0);
        for published in first..=binding.host_end.unwrap_or(first) {
            out.push(config(&binding.protocol, binding.container, published, "ingress"));
        }
    }
    out
}

/// Parses a service port such as `published=8080,target=80`.
fn long_form(text: &str) -> Result<Value, PortError> {
    let mut protocol = "tcp".to_owned();
    let mut mode = "ingress".to_owned();
    let mut target = 0u16;
    let mut published = 0u16;

    for field in parse_csv(text)? {
        let lower = field.to_lowercase();
        let Some((key, value)) = lower.split_once('=').filter(|(key, _)| !key.is_empty()) else {
            return Err(PortError::NotAPair { field });
        };
        match key {
            "protocol" if matches!(value, "tcp" | "udp" | "sctp") => protocol = value.into(),
            "protocol" => return Err(PortError::ProtocolField { value: value.to_owned() }),
            "mode" if matches!(value, "ingress" | "host") => mode = value.into(),
            "mode" => {
                return Err(PortError::ModeField { value: value.to_owned() });
            }
            "target" => target = port_field("target", value)?,
            "published" => published = port_field("published", value)?,
            _ => return Err(PortError::UnknownKey { key: key.to_owned() }),
        }
    }

    match target {
        0 => Err(PortError::MissingTarget),
        target => Ok(config(&protocol, target, published, &mode)),
    }
}

fn port_field(what: &'static str, value: &str) -> Result<u16, PortError> {
    number(value).map_err(|reason| PortError::PortField { what, value: value.to_owned(), reason })
}

/// Builds a service port in Engine API format. Ports that are 0 are omitted.
fn config(protocol: &str, target: u16, published: u16, mode: &str) -> Value {
    let mut out = json!({ "Protocol": protocol });
    set(&mut out, "TargetPort", json!(target));
    set(&mut out, "PublishedPort", json!(published));
    set(&mut out, "PublishMode", json!(mode));
    out
}

/// Splits a binding into IP, host port and container port. The IP is everything before the second-to-last colon.
fn split(text: &str) -> (&str, &str, &str) {
    let Some((rest, container)) = text.rsplit_once(':') else { return ("", "", text) };
    match rest.rsplit_once(':') {
        Some((ip, host)) => (ip, host, container),
        None => ("", rest, container),
    }
}

/// Splits `80/udp` into protocol and port. The protocol defaults to `tcp`.
pub fn protocol_and_port(text: &str) -> (&str, &str) {
    let mut parts = text.split('/');
    match (parts.next().unwrap_or(""), parts.next()) {
        ("", _) => ("", ""),
        (port, None | Some("")) => ("tcp", port),
        (port, Some(protocol)) => (protocol, port),
    }
}

/// Strips the brackets from an address such as `[::1]`. Errors match Go's `SplitHostPort`.
fn unbracketed(ip: &str) -> Result<&str, PortError> {
    let error = |reason| Err(PortError::Brackets { ip: ip.to_owned(), reason });
    let Some(end) = ip.find(']') else { return error("missing ']' in address") };
    let host = &ip[1..end];
    let rest = &ip[end + 1..];
    match rest {
        "" if host.contains('[') => error("unexpected '[' in address"),
        "" => Ok(host),
        rest if rest.starts_with(':') => error("too many colons in address"),
        _ => error("missing port in address"),
    }
}

/// Parses a port or a port range.
fn range(text: &str) -> Result<(u16, u16), PortError> {
    if text.is_empty() {
        return Err(PortError::EmptyRange);
    }

    let port = |text: &str| number(text).map_err(|reason| PortError::Number { text: text.to_owned(), reason });
    let mut parts = text.split('-');
    let start = port(parts.next().unwrap_or(""))?;
    let end = match parts.next() {
        Some(end) => port(end)?,
        None => start,
    };
    if end < start {
        return Err(PortError::ReversedRange { text: text.to_owned() });
    }
    Ok((start, end))
}

/// Parses a 16-bit unsigned integer. As in Go, only digits are allowed.
fn number(text: &str) -> Result<u16, NumberError> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(NumberError::Syntax);
    }
    Ok(text.parse()?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_binding_names_ip_host_and_container() {
        let first_binding = |text| bindings(text).unwrap().remove(0);
        assert_eq!((first_binding("80").host_port(), first_binding("80").key()), (String::new(), "80/tcp".into()));
        assert_eq!(
            (first_binding("[::1]:80:81/UDP").host_ip, first_binding("[::1]:80:81/UDP").key()),
            ("::1".into(), "81/udp".into())
        );
        assert_eq!(first_binding("127.0.0.1::81").host, None);
        assert_eq!(first_binding("::1:80:81").host_ip, "::1");
    }

    #[test]
    fn host_ranges_map_pairwise_or_stay_ranges() {
        let hosts = |text| bindings(text).unwrap().iter().map(PortBinding::host_port).collect::<Vec<_>>();
        assert_eq!(hosts("8000-8002:80-82"), ["8000", "8001", "8002"]);
        assert_eq!(hosts("8000-8002:80"), ["8000-8002"]);
        assert_eq!(
            bindings("8000-8001:80-82").unwrap_err(),
            "invalid ranges specified for container and host Ports: 80-82 and 8000-8001"
        );
    }

    #[test]
    fn binding_errors_match_docker() {
        let error = |text| bindings(text).unwrap_err();
        assert_eq!(error("1:2:3:4"), "invalid IP address: 1:2");
        assert_eq!(error("x:y"), "invalid containerPort: y");
        assert_eq!(error("x:1"), "invalid hostPort: x");
        assert_eq!(error("80/x"), "invalid proto: x");
        assert_eq!(error("90-80"), "invalid containerPort: 90-80");
        assert_eq!(error("80:"), "no port specified: 80:<empty>");
        assert_eq!(error("+80"), "invalid containerPort: +80");
        assert_eq!(error("[::1:80:80"), "invalid IP address [::1: address [::1:: missing ']' in address");
    }

    #[test]
    fn services_publish_every_port_of_a_range() {
        let published = |text| -> Vec<i64> {
            service_ports(text).unwrap().iter().map(|port| super::super::json::int(port, "PublishedPort")).collect()
        };
        assert_eq!(published("8000-8002:80"), [8000, 8001, 8002]);
        assert_eq!(published("80"), [0]);
        assert_eq!(
            service_ports("published=8080,target=80,mode=host").unwrap(),
            [json!({"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"})]
        );
        assert_eq!(service_ports("published=80").unwrap_err(), "missing mandatory field 'target'");
        assert_eq!(service_ports("127.0.0.1:80:80").unwrap_err(), "hostip is not supported");
        assert_eq!(
            service_ports("mode=host,target=+80").unwrap_err(),
            "invalid target port (+80): value must be an integer: invalid syntax"
        );
    }

    #[test]
    fn exposed_ports_take_any_protocol() {
        assert_eq!(exposed("80-81/x").unwrap(), ["80/x", "81/x"]);
        assert_eq!(exposed("1:2").unwrap_err(), "invalid port format for --expose: 1:2");
        assert_eq!(
            exposed("2-1").unwrap_err(),
            "invalid range format for --expose: 2-1, error: invalid range specified for port: 2-1"
        );
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[0-9a-z:.\\[\\]/=,\"-]{0,30}") {
            let _ = (bindings(&text), short_form(&text), service_ports(&text), exposed(&text));
        }

        #[test]
        fn a_pair_of_ranges_maps_one_to_one(host in 1u16..60_000, container in 1u16..60_000, length in 0u16..50) {
            let text = format!("{host}-{}:{container}-{}", host + length, container + length);
            let all = bindings(&text).unwrap();
            prop_assert_eq!(all.len(), usize::from(length) + 1);
            for (at, binding) in (0u16..).zip(all) {
                prop_assert_eq!((binding.host, binding.container), (Some(host + at), container + at));
            }
        }
    }
}
