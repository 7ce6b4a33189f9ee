//! Builds a container's network endpoints from `--network` and from flags such as `--ip`, which apply to the
//! container's first network.

use super::addresses::is_mac;
use super::container_flags::ContainerFlags;
use super::json::{child, object_mut, set};
use serde_json::{Value, json};

pub use super::network_request::NetworkRequest;
pub(crate) use super::network_request::parse_network;
pub use crate::compat::{check_mac, endpoints, network};

/// Invalid network flags of a container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EndpointError {
    #[error("network {name:?} is specified multiple times")]
    Duplicate { name: String },
    #[error("conflicting options: cannot attach both user-defined and non-user-defined network-modes")]
    MixedModes,
    #[error("conflicting options: cannot specify both --{flag} and per-network {what}")]
    Conflict { flag: &'static str, what: &'static str },
    #[error("no name set for network")]
    MissingName,
    #[error("network-scoped aliases are only supported for user-defined networks")]
    AliasOnBuiltin,
    #[error("links are only supported for user-defined networks")]
    LinkOnBuiltin,
    #[error("{text} is not a valid mac address")]
    Mac { text: String },
}

/// Returns `true` unless `name` is a predefined network or `container:NAME`.
pub(crate) fn is_user_defined(name: &str) -> bool {
    !matches!(name, "default" | "bridge" | "host" | "none") && name.split(':').next() != Some("container")
}

/// Returns a container's `NetworkMode` and `EndpointsConfig`.
pub(crate) fn build_endpoints(flags: &ContainerFlags) -> Result<(String, Value), EndpointError> {
    let mut requests = flags.network.clone();
    if requests.is_empty() {
        requests.push(NetworkRequest { target: "default".into(), ..NetworkRequest::default() });
    }
    let mode = requests[0].target.clone();
    let has_user_defined = requests.iter().any(|request| is_user_defined(&request.target));
    let has_builtin = requests.iter().any(|request| !is_user_defined(&request.target));

    let mut out = json!({});
    for (index, mut request) in requests.into_iter().enumerate() {
        if index == 0 {
            add_flags(flags, &mut request)?;
        }
        let endpoint = endpoint(&request)?;
        let map = object_mut(&mut out);
        if map.contains_key(&request.target) {
            return Err(EndpointError::Duplicate { name: request.target });
        }

        // If the container has only one network and no options for that network, leave the endpoint out of the request.
        // The engine creates the endpoint automatically.
        let is_plain = endpoint.as_object().is_some_and(|map| map.is_empty());
        let is_implied = is_plain && flags.network.len() == 1;
        if !is_implied {
            map.insert(request.target, endpoint);
        }
    }

    if has_user_defined && has_builtin {
        return Err(EndpointError::MixedModes);
    }
    Ok((mode, out))
}

/// Applies `--network-alias`, `--link`, `--ip` and similar flags to the container's first network. Fails if that
/// network's `--network` value already sets the same option.
fn add_flags(flags: &ContainerFlags, request: &mut NetworkRequest) -> Result<(), EndpointError> {
    let conflict = |flag, what| Err(EndpointError::Conflict { flag, what });
    let aliases = &flags.network_alias;
    let links = &flags.link;
    if !request.aliases.is_empty() && !aliases.is_empty() {
        return conflict("network-alias", "alias");
    }
    if !request.ipv4.is_empty() && !flags.ip.is_empty() {
        return conflict("ip", "IPv4 address");
    }
    if !request.ipv6.is_empty() && !flags.ip6.is_empty() {
        return conflict("ip6", "IPv6 address");
    }
    if !request.mac.is_empty() && !flags.mac_address.is_empty() {
        return conflict("mac-address", "MAC address");
    }
    let link_local = &flags.link_local_ip;
    if !request.link_local.is_empty() && !link_local.is_empty() {
        return conflict("link-local-ip", "link-local IP addresses");
    }

    // At most one side has a value, so appending keeps whichever one is set.
    request.aliases.extend_from_slice(aliases);
    request.ipv4.push_str(&flags.ip);
    request.ipv6.push_str(&flags.ip6);
    request.mac.push_str(&flags.mac_address);
    request.link_local.extend_from_slice(link_local);

    if is_user_defined(&request.target) {
        request.links = links.to_vec();
    }
    Ok(())
}

fn endpoint(request: &NetworkRequest) -> Result<Value, EndpointError> {
    if request.target.trim().is_empty() {
        return Err(EndpointError::MissingName);
    }
    if !is_user_defined(&request.target) {
        if !request.aliases.is_empty() {
            return Err(EndpointError::AliasOnBuiltin);
        }
        if !request.links.is_empty() {
            return Err(EndpointError::LinkOnBuiltin);
        }
    }

    let mut out = json!({});
    set(&mut out, "Aliases", json!(request.aliases));
    set(&mut out, "DriverOpts", json!(request.driver_opts));
    set(&mut out, "Links", json!(request.links));
    set(&mut out, "GwPriority", json!(request.gateway_priority));

    if !request.ipv4.is_empty() || !request.ipv6.is_empty() || !request.link_local.is_empty() {
        let config = child(&mut out, "IPAMConfig");
        set(config, "IPv4Address", json!(request.ipv4));
        set(config, "IPv6Address", json!(request.ipv6));
        set(config, "LinkLocalIPs", json!(request.link_local));
    }

    if !request.mac.is_empty() {
        validate_mac(&request.mac)?;
        set(&mut out, "MacAddress", json!(request.mac));
    }
    Ok(out)
}

/// Rejects an invalid MAC address.
pub(crate) fn validate_mac(text: &str) -> Result<(), EndpointError> {
    if !is_mac(text) {
        return Err(EndpointError::Mac { text: text.to_owned() });
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn container(line: &str) -> Result<(String, Value), String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        endpoints(&crate::flags::parse::<ContainerFlags>(&args, false).unwrap().flags)
    }

    #[test]
    fn endpoint_flags_apply_to_the_first_network() {
        let (mode, endpoints) = container("--network a --network b --network-alias x --ip 10.0.0.2 img").unwrap();
        assert_eq!(mode, "a");
        assert_eq!(endpoints["a"], json!({"Aliases": ["x"], "IPAMConfig": {"IPv4Address": "10.0.0.2"}}));
        assert_eq!(endpoints["b"], json!({}));
        assert_eq!(container("--network a img").unwrap().1, json!({}));
        assert_eq!(container("img").unwrap(), ("default".into(), json!({"default": {}})));
        assert_eq!(
            container("--network a --network host img").unwrap_err(),
            "conflicting options: cannot attach both user-defined and non-user-defined network-modes"
        );
        assert_eq!(
            container("--network-alias x img").unwrap_err(),
            "network-scoped aliases are only supported for user-defined networks"
        );
    }
}
