//! Parses `--network` for containers and services.

use super::values::{Parse, is_long_form};
use crate::flags::csv;
use std::collections::BTreeMap;

/// A parsed `--network` value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkRequest {
    /// The network's name or ID.
    pub target: String,
    /// Additional DNS names on the network.
    pub aliases: Vec<String>,
    /// Options for the network driver.
    pub driver_opts: BTreeMap<String, String>,
    /// Links to other containers.
    pub links: Vec<String>,
    /// A static IPv4 address.
    pub ipv4: String,
    /// A static IPv6 address.
    pub ipv6: String,
    /// Link-local addresses.
    pub link_local: Vec<String>,
    /// A static MAC address.
    pub mac: String,
    /// The gateway priority. The network with the highest priority provides the default route.
    pub gateway_priority: i64,
}

/// Parses `--network`: either a name or the long form `name=...,alias=...`. Like Docker, this converts the long form to
/// lowercase.
pub fn network(text: &str) -> Parse<NetworkRequest> {
    let mut request = NetworkRequest::default();
    if !is_long_form(text) {
        request.target = text.to_owned();
        return Ok(request);
    }
    for field in csv(text)? {
        let lower = field.to_lowercase();
        let Some((key, value)) = lower.split_once('=').filter(|(key, _)| !key.is_empty()) else {
            return Err(format!("invalid field {field}"));
        };
        let value = value.trim();
        match key.trim() {
            "name" => request.target = value.into(),
            "alias" => request.aliases.push(value.into()),
            "ip" => request.ipv4 = value.into(),
            "ip6" => request.ipv6 = value.into(),
            "mac-address" => request.mac = value.into(),
            "link-local-ip" => request.link_local.push(value.into()),
            "driver-opt" => {
                let pair = value.split_once('=').filter(|(key, _)| !key.is_empty());
                let (key, value) = pair.ok_or("invalid key value pair format in driver options")?;
                request.driver_opts.insert(key.trim().into(), value.trim().into());
            }
            "gw-priority" => {
                request.gateway_priority = crate::flags::parse_int(value).map_err(|error| {
                    let reason = error.rsplit(": ").next().unwrap_or("");
                    format!("invalid gw-priority ({value}): {reason}")
                })?;
            }
            other => return Err(format!("invalid field key {other}")),
        }
    }
    match request.target.is_empty() {
        true => Err("network name/id is not specified".into()),
        false => Ok(request),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn networks_have_a_short_and_a_long_form() {
        assert_eq!(network("Front").unwrap().target, "Front");
        let long = network("name=Front,alias=a,alias=B,ip=10.0.0.9,driver-opt=k=v,gw-priority=-1").unwrap();
        assert_eq!((long.target.as_str(), long.aliases.as_slice()), ("front", &["a".to_owned(), "b".to_owned()][..]));
        assert_eq!((long.ipv4.as_str(), long.gateway_priority), ("10.0.0.9", -1));
        assert_eq!(network("alias=a").unwrap_err(), "network name/id is not specified");
        assert_eq!(network("name=a,b").unwrap_err(), "invalid field b");
        assert_eq!(network("name=a,gw-priority=x").unwrap_err(), "invalid gw-priority (x): invalid syntax");
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[0-9a-z:./=,\" -]{0,40}") {
            let _ = network(&text);
        }
    }
}
