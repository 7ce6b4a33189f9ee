//! Parses `--network` for containers and services.

use super::values::is_long_form;
use crate::flags::{CsvError, NumberError, parse_csv};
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

/// An invalid `--network` value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetworkRequestError {
    #[error("invalid field {field}")]
    NotAPair { field: String },
    #[error("invalid key value pair format in driver options")]
    DriverOption,
    #[error("invalid gw-priority ({value}): {reason}")]
    GatewayPriority {
        value: String,
        #[source]
        reason: NumberError,
    },
    #[error("invalid field key {other}")]
    UnknownKey { other: String },
    #[error("network name/id is not specified")]
    MissingName,
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Parses `--network`: either a name or the long form `name=...,alias=...`. Like Docker, this converts the long form to
/// lowercase.
pub(crate) fn parse_network(text: &str) -> Result<NetworkRequest, NetworkRequestError> {
    let mut request = NetworkRequest::default();
    if !is_long_form(text) {
        request.target = text.to_owned();
        return Ok(request);
    }

    for field in parse_csv(text)? {
        let lower = field.to_lowercase();
        let Some((key, value)) = lower.split_once('=').filter(|(key, _)| !key.is_empty()) else {
            return Err(NetworkRequestError::NotAPair { field });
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
                let (key, value) = pair.ok_or(NetworkRequestError::DriverOption)?;
                request.driver_opts.insert(key.trim().into(), value.trim().into());
            }
            "gw-priority" => {
                request.gateway_priority = value.parse::<i64>().map_err(|error| {
                    NetworkRequestError::GatewayPriority { value: value.to_owned(), reason: error.into() }
                })?;
            }
            other => return Err(NetworkRequestError::UnknownKey { other: other.to_owned() }),
        }
    }

    if request.target.is_empty() {
        return Err(NetworkRequestError::MissingName);
    }
    Ok(request)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::spec::networks::network;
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
