//! Parses port flags: `-p` for containers and services, `--publish-rm` and `--expose`.
//!
//! The rules follow Docker's `go-connections/nat`, including its quirks. Anything after a second `-` or `/` is ignored.
//! A value such as `8000-8010:80` maps a range of host ports to one container port. A container then publishes just one
//! port from the range, whereas a service publishes the whole range.

use super::json::set;
use super::values::{Parse, is_long_form};
use crate::flags::csv;
use serde_json::{Value, json};
use std::net::IpAddr;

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

/// Parses `[[IP:]HOST:]CONTAINER[/PROTOCOL]`. Each port may be a range.
pub fn bindings(text: &str) -> Parse<Vec<PortBinding>> {
    let (ip, host, container) = split(text);
    let (protocol, container) = protocol_and_port(container);
    let ip = match ip.starts_with('[') {
        true => unbracketed(ip).map_err(|reason| format!("invalid IP address {ip}: {reason}"))?,
        false => ip,
    };
    if !ip.is_empty() && ip.parse::<IpAddr>().is_err() {
        return Err(format!("invalid IP address: {ip}"));
    }
    if container.is_empty() {
        return Err(format!("no port specified: {text}<empty>"));
    }
    let (start, end) = range(container).map_err(|_| format!("invalid containerPort: {container}"))?;
    let host_range = match host {
        "" => None,
        host => Some(range(host).map_err(|_| format!("invalid hostPort: {host}"))?),
    };
    if let Some((host_start, host_end)) = host_range
        && host_end - host_start != end - start
        && start != end
    {
        return Err(format!("invalid ranges specified for container and host Ports: {container} and {host}"));
    }
    let lower = protocol.to_lowercase();
    if !matches!(lower.as_str(), "tcp" | "udp" | "sctp") {
        return Err(format!("invalid proto: {protocol}"));
    }
    let binding_at = |offset: u16| PortBinding {
        host_ip: ip.to_owned(),
        host: host_range.map(|(first, _)| first + offset),
        host_end: host_range.filter(|(first, last)| start == end && first != last).map(|(_, last)| last),
        container: start + offset,
        protocol: lower.clone(),
    };
    Ok((0..=end - start).map(binding_at).collect())
}

/// Converts a container's `-p` value from the long form (`published=8080,target=80,protocol=udp`) to the short form
/// (`8080:80/udp`). A value in the short form is returned unchanged.
pub fn short_form(text: &str) -> Parse<String> {
    if !text.contains('=') {
        return Ok(text.to_owned());
    }
    let (mut published, mut target, mut protocol) = ("", "", "tcp");
    for field in text.split(',') {
        match field.split_once('=').filter(|(key, _)| !key.is_empty()) {
            Some(("published", value)) => published = value,
            Some(("target", value)) => target = value,
            Some(("protocol", value)) => protocol = value,
            // Docker ignores unknown keys.
            Some(_) => {}
            None => {
                return Err(format!("invalid publish opts format (should be name=value but got '{field}')"));
            }
        }
    }
    Ok(format!("{published}:{target}/{protocol}"))
}

/// Expands an `--expose` port or range to entries such as `80/tcp`. Like Docker, this doesn't validate the protocol.
pub fn exposed(text: &str) -> Parse<Vec<String>> {
    if text.contains(':') {
        return Err(format!("invalid port format for --expose: {text}"));
    }
    let (protocol, port) = protocol_and_port(text);
    let (start, end) =
        range(port).map_err(|reason| format!("invalid range format for --expose: {text}, error: {reason}"))?;
    Ok((start..=end).map(|port| format!("{port}/{protocol}")).collect())
}

/// Parses a service's `--publish` value into one port configuration per published port.
pub fn service_ports(text: &str) -> Parse<Vec<Value>> {
    if is_long_form(text) {
        return long_form(text).map(|port| vec![port]);
    }
    let bindings = bindings(text)?;
    if bindings.iter().any(|binding| !binding.host_ip.is_empty()) {
        return Err("hostip is not supported".into());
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

fn long_form(text: &str) -> Parse<Value> {
    let (mut protocol, mut mode, mut target, mut published) = ("tcp".to_owned(), "ingress".to_owned(), 0u16, 0u16);
    for field in csv(text)? {
        let lower = field.to_lowercase();
        let Some((key, value)) = lower.split_once('=').filter(|(key, _)| !key.is_empty()) else {
            return Err(format!("invalid field: {field}"));
        };
        let port = |what: &str| {
            number(value).map_err(|e| format!("invalid {what} port ({value}): value must be an integer: {e}"))
        };
        match key {
            "protocol" if matches!(value, "tcp" | "udp" | "sctp") => protocol = value.into(),
            "protocol" => return Err(format!("invalid protocol value '{value}'")),
            "mode" if matches!(value, "ingress" | "host") => mode = value.into(),
            "mode" => {
                return Err(format!("invalid publish mode value ({value}): must be either 'ingress' or 'host'"));
            }
            "target" => target = port("target")?,
            "published" => published = port("published")?,
            _ => return Err(format!("invalid field key: {key}")),
        }
    }
    match target {
        0 => Err("missing mandatory field 'target'".into()),
        target => Ok(config(&protocol, target, published, &mode)),
    }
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
fn unbracketed(ip: &str) -> Parse<&str> {
    let error = |what: &str| Err(format!("address {ip}:: {what}"));
    let Some(end) = ip.find(']') else { return error("missing ']' in address") };
    let (host, rest) = (&ip[1..end], &ip[end + 1..]);
    match rest {
        "" if host.contains('[') => error("unexpected '[' in address"),
        "" => Ok(host),
        rest if rest.starts_with(':') => error("too many colons in address"),
        _ => error("missing port in address"),
    }
}

/// Parses a port or a port range.
fn range(text: &str) -> Parse<(u16, u16)> {
    if text.is_empty() {
        return Err("empty string specified for ports".into());
    }
    let port = |text: &str| number(text).map_err(|e| format!("strconv.ParseUint: parsing {text:?}: {e}"));
    let mut parts = text.split('-');
    let start = port(parts.next().unwrap_or(""))?;
    let end = parts.next().map(port).transpose()?.unwrap_or(start);
    match end < start {
        true => Err(format!("invalid range specified for port: {text}")),
        false => Ok((start, end)),
    }
}

/// Parses a 16-bit unsigned integer. As in Go, only digits are allowed.
fn number(text: &str) -> Result<u16, &'static str> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err("invalid syntax");
    }
    text.parse().map_err(|_| "value out of range")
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
