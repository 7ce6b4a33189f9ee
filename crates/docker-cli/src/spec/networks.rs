//! Parses `--network` for containers and services, and the flags that configure a container's first network.

use super::addresses::is_mac;
use super::container_flags::ContainerFlags;
use super::json::{child, object_mut, set};
use super::values::{Parse, is_long_form};
use crate::flags::csv;
use serde_json::{Value, json};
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

/// Parses `--network`: a name or `name=...,alias=...`. Like Docker, this lowercases the long form.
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

/// Returns `true` unless `name` is a predefined network or `container:NAME`.
pub(crate) fn is_user_defined(name: &str) -> bool {
    !matches!(name, "default" | "bridge" | "host" | "none") && name.split(':').next() != Some("container")
}

/// Returns a container's `NetworkMode` and `EndpointsConfig`.
pub fn endpoints(flags: &ContainerFlags) -> Parse<(String, Value)> {
    let mut requests = flags.network.clone();
    let named = !requests.is_empty();
    if !named {
        requests.push(NetworkRequest { target: "default".into(), ..NetworkRequest::default() });
    }
    let mode = requests[0].target.clone();
    let single = requests.len() == 1;
    let (mut own, mut builtin) = (false, false);
    let mut out = json!({});
    for (at, mut request) in requests.into_iter().enumerate() {
        match is_user_defined(&request.target) {
            true => own = true,
            false => builtin = true,
        }
        if at == 0 {
            add_flags(flags, &mut request)?;
        }
        let endpoint = endpoint(&request)?;
        let map = object_mut(&mut out);
        if map.contains_key(&request.target) {
            return Err(format!("network {:?} is specified multiple times", request.target));
        }
        // The engine creates the endpoint itself if there is only one network and it has no options.
        let is_plain = endpoint.as_object().is_some_and(|map| map.is_empty());
        if !(is_plain && named && single) {
            map.insert(request.target, endpoint);
        }
    }
    match own && builtin {
        true => Err("conflicting options: cannot attach both user-defined and non-user-defined network-modes".into()),
        false => Ok((mode, out)),
    }
}

/// Applies `--network-alias`, `--link`, `--ip` and similar flags to the first network. Fails if it sets the same option
/// itself.
fn add_flags(flags: &ContainerFlags, request: &mut NetworkRequest) -> Parse<()> {
    let conflict = |flag: &str, what: &str| {
        Err(format!("conflicting options: cannot specify both --{flag} and per-network {what}"))
    };
    let (aliases, links) = (&flags.network_alias, &flags.link);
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
    for (field, given) in [(&mut request.aliases, aliases), (&mut request.link_local, link_local)] {
        if !given.is_empty() {
            *field = given.to_vec();
        }
    }
    if is_user_defined(&request.target) {
        request.links = links.to_vec();
    }
    for (field, given) in
        [(&mut request.ipv4, &flags.ip), (&mut request.ipv6, &flags.ip6), (&mut request.mac, &flags.mac_address)]
    {
        if !given.is_empty() {
            field.clone_from(given);
        }
    }
    Ok(())
}

fn endpoint(request: &NetworkRequest) -> Parse<Value> {
    if request.target.trim().is_empty() {
        return Err("no name set for network".into());
    }
    if !is_user_defined(&request.target) {
        if !request.aliases.is_empty() {
            return Err("network-scoped aliases are only supported for user-defined networks".into());
        }
        if !request.links.is_empty() {
            return Err("links are only supported for user-defined networks".into());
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
        check_mac(&request.mac)?;
        set(&mut out, "MacAddress", json!(request.mac));
    }
    Ok(out)
}

/// Rejects an invalid MAC address.
pub fn check_mac(text: &str) -> Parse<()> {
    match is_mac(text) {
        true => Ok(()),
        false => Err(format!("{text} is not a valid mac address")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn container(line: &str) -> Parse<(String, Value)> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        endpoints(&crate::flags::parse::<ContainerFlags>(&args, false).unwrap().flags)
    }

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

    proptest! {
        #[test]
        fn parsing_never_panics(text in "[0-9a-z:./=,\" -]{0,40}") {
            let _ = network(&text);
        }
    }
}
