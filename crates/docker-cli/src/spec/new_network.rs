//! Builds the requests for `docker network create` and `docker network connect`.

use super::addresses::{AddressError, parse_subnet};
use super::json::{child, object_mut, set, set_given};
use super::kinds::Link;
use crate::flags::{Commas, Label, Map};
use serde_json::{Value, json};
use std::net::IpAddr;

pub use crate::compat::{connect_request, network_spec};

crate::flags! {
    /// Flags of `docker network create`.
    pub struct NewNetwork;
    attachable: bool, "Allow standalone containers to attach";
    aux_address: Map = "map[]", "Reserve an address, NAME=IP";
    config_from: String, "Network to copy the configuration from";
    config_only: bool, "Create a configuration-only network";
    driver ('d'): String = "bridge", "Network driver";
    gateway: Commas, "Address of the gateway in a subnet";
    ingress: bool, "Create the ingress network for the routing mesh";
    internal: bool, "Block traffic to and from outside the network";
    ip_range: Commas, "Range within a subnet to allocate addresses from";
    ipam_driver: String = "default", "IPAM driver";
    ipam_opt: Map = "map[]", "Option for the IPAM driver";
    ipv4: Option<bool> = "true", "Assign IPv4 addresses";
    ipv6: Option<bool>, "Assign IPv6 addresses";
    label: Label, "Label of the network";
    opt ('o'): Map = "map[]", "Option for the driver";
    scope: String, "\"local\" or \"swarm\"";
    subnet: Commas, "Subnet in CIDR form";
}

crate::flags! {
    /// Flags of `docker network connect`.
    pub struct Connection;
    alias: Commas, "Additional DNS name on the network";
    driver_opt: Commas, "Option for the driver";
    gw_priority: i64, "Gateway priority; the highest provides the default route";
    ip: String, "IPv4 address";
    ip6: String, "IPv6 address";
    link: Link, "Link to another container";
    link_local_ip: Commas, "Link-local address";
}

/// Invalid flags of `docker network create` or `docker network connect`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NetworkError {
    #[error("every ip-range or gateway must have a corresponding subnet")]
    TooFewSubnets,
    #[error("multiple overlapping subnet configuration is not supported")]
    OverlappingSubnets,
    #[error("cannot configure multiple ranges ({range}, {earlier}) on the same subnet ({subnet})")]
    SecondRange { range: String, earlier: String, subnet: String },
    #[error("cannot configure multiple gateways ({gateway}, {earlier}) for the same subnet ({subnet})")]
    SecondGateway { gateway: String, earlier: String, subnet: String },
    #[error("no matching subnet for {what} {text}")]
    NoMatchingSubnet { what: &'static str, text: String },
    #[error("invalid subnet: {reason}")]
    InvalidSubnet {
        #[source]
        reason: AddressError,
    },
    #[error("invalid key/value pair format in driver options")]
    DriverOption,
    #[error(transparent)]
    Address(#[from] AddressError),
}

/// Builds the body of `POST /networks/create`.
pub(crate) fn build_network_spec(name: &str, flags: &NewNetwork) -> Result<Value, NetworkError> {
    let mut spec = json!({
        "Name": name,
        "Driver": flags.driver,
        "Scope": flags.scope,
        "IPAM": ipam(flags)?,
        "Internal": flags.internal,
        "Attachable": flags.attachable,
        "Ingress": flags.ingress,
        "ConfigOnly": flags.config_only,
        "Options": flags.opt,
        "Labels": flags.label,
    });

    set_given(&mut spec, [("EnableIPv4", json!(flags.ipv4)), ("EnableIPv6", json!(flags.ipv6))]);
    if !flags.config_from.is_empty() {
        set(&mut spec, "ConfigFrom", json!({ "Network": flags.config_from }));
    }
    Ok(spec)
}

/// Builds the IPAM configuration, assigning each range, gateway and auxiliary address to the subnet that contains it.
fn ipam(flags: &NewNetwork) -> Result<Value, NetworkError> {
    if flags.subnet.len() < flags.ip_range.len() || flags.subnet.len() < flags.gateway.len() {
        return Err(NetworkError::TooFewSubnets);
    }

    let mut pools: Vec<Pool> = Vec::new();
    for subnet in &flags.subnet {
        for other in &pools {
            if subnet_contains(subnet, other.subnet)? || subnet_contains(other.subnet, subnet)? {
                return Err(NetworkError::OverlappingSubnets);
            }
        }
        pools.push(Pool { subnet, config: json!({ "Subnet": subnet }) });
    }

    for range in &flags.ip_range {
        add_range(&mut pools, range)?;
    }
    for gateway in &flags.gateway {
        add_gateway(&mut pools, gateway)?;
    }
    for (name, address) in &flags.aux_address {
        let pool = find_pool(&mut pools, "aux-address", address.as_str().unwrap_or(""))?;
        object_mut(child(&mut pool.config, "AuxiliaryAddresses")).insert(name.clone(), address.clone());
    }

    let configs: Vec<Value> = pools.into_iter().map(|pool| pool.config).collect();
    Ok(json!({
        "Driver": flags.ipam_driver,
        "Options": flags.ipam_opt,
        "Config": configs,
    }))
}

/// A subnet and its entry in the IPAM configuration.
struct Pool<'a> {
    subnet: &'a str,
    config: Value,
}

fn add_range(pools: &mut [Pool], range: &str) -> Result<(), NetworkError> {
    parse_subnet(range)?;
    let pool = find_pool(pools, "range", range)?;
    if let Some(earlier) = pool.config["IPRange"].as_str() {
        return Err(NetworkError::SecondRange {
            range: range.to_owned(),
            earlier: earlier.to_owned(),
            subnet: pool.subnet.to_owned(),
        });
    }
    set(&mut pool.config, "IPRange", json!(range));
    Ok(())
}

fn add_gateway(pools: &mut [Pool], gateway: &str) -> Result<(), NetworkError> {
    let pool = find_pool(pools, "gateway", gateway)?;
    if let Some(earlier) = pool.config["Gateway"].as_str() {
        return Err(NetworkError::SecondGateway {
            gateway: gateway.to_owned(),
            earlier: earlier.to_owned(),
            subnet: pool.subnet.to_owned(),
        });
    }
    set(&mut pool.config, "Gateway", json!(gateway));
    Ok(())
}

/// Finds the pool that contains the address or range in `text`. There is at most one, because pools don't overlap.
fn find_pool<'p, 'a>(
    pools: &'p mut [Pool<'a>],
    what: &'static str,
    text: &str,
) -> Result<&'p mut Pool<'a>, NetworkError> {
    for pool in pools {
        if subnet_contains(pool.subnet, text)? {
            return Ok(pool);
        }
    }
    Err(NetworkError::NoMatchingSubnet { what, text: text.to_owned() })
}

/// Returns `true` if `subnet` contains `text`, which is an address or a subnet.
fn subnet_contains(subnet: &str, text: &str) -> Result<bool, NetworkError> {
    let subnet = parse_subnet(subnet).map_err(|reason| NetworkError::InvalidSubnet { reason })?;
    if text.contains('/') {
        return Ok(subnet.contains(&parse_subnet(text)?.addr()));
    }
    // An invalid address isn't in any subnet.
    Ok(text.parse::<IpAddr>().is_ok_and(|ip| subnet.contains(&ip.to_canonical())))
}

/// Builds the body of `POST /networks/NAME/connect`.
pub(crate) fn build_connect_request(container: &str, flags: &Connection) -> Result<Value, NetworkError> {
    let mut options = json!({});
    for text in &flags.driver_opt {
        let pair = text.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
        let (key, value) = pair.filter(|(key, _)| !key.is_empty()).ok_or(NetworkError::DriverOption)?;
        object_mut(&mut options).insert(key.into(), json!(value));
    }

    let mut endpoint = json!({ "IPAMConfig": {} });
    let config = child(&mut endpoint, "IPAMConfig");
    set(config, "IPv4Address", json!(flags.ip));
    set(config, "IPv6Address", json!(flags.ip6));
    set(config, "LinkLocalIPs", json!(flags.link_local_ip));
    set(&mut endpoint, "Links", json!(flags.link));
    set(&mut endpoint, "Aliases", json!(flags.alias));
    set(&mut endpoint, "DriverOpts", options);
    set(&mut endpoint, "GwPriority", json!(flags.gw_priority));
    Ok(json!({ "Container": container, "EndpointConfig": endpoint }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn created(line: &str) -> Result<Value, String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let parsed = crate::flags::parse::<NewNetwork>(&args, true).unwrap();
        network_spec(&parsed.args[0], &parsed.flags)
    }

    #[test]
    fn each_subnet_gets_its_range_and_gateway() {
        let spec = created(
            "-d overlay --subnet 10.1.0.0/16,fd00::/64 --gateway fd00::1 --gateway 10.1.0.1 --ip-range 10.1.5.0/24 --aux-address a=10.1.0.5 n",
        )
        .unwrap();
        assert_eq!(
            spec["IPAM"]["Config"],
            json!([
                {"Subnet": "10.1.0.0/16", "IPRange": "10.1.5.0/24", "Gateway": "10.1.0.1", "AuxiliaryAddresses": {"a": "10.1.0.5"}},
                {"Subnet": "fd00::/64", "Gateway": "fd00::1"},
            ])
        );
        assert!(spec.get("EnableIPv6").is_none());
    }

    #[test]
    fn addresses_outside_of_their_subnet_are_refused() {
        let error = |line| created(line).unwrap_err();
        assert_eq!(error("--gateway 1.1.1.1 n"), "every ip-range or gateway must have a corresponding subnet");
        assert_eq!(error("--subnet 10.0.0.0/8 --gateway 11.0.0.1 n"), "no matching subnet for gateway 11.0.0.1");
        assert_eq!(
            error("--subnet 10.0.0.0/8 --subnet 10.1.0.0/16 n"),
            "multiple overlapping subnet configuration is not supported"
        );
        assert_eq!(error("--subnet x --gateway 10.0.0.1 n"), "invalid subnet: invalid CIDR address: x");
        assert_eq!(
            error("--subnet 10.0.0.0/8 --subnet 11.0.0.0/8 --gateway 10.0.0.1 --gateway 10.0.0.2 n"),
            "cannot configure multiple gateways (10.0.0.2, 10.0.0.1) for the same subnet (10.0.0.0/8)"
        );
    }

    proptest! {
        #[test]
        fn subnet_check_never_panics(text in "[0-9a-f:./]{0,20}") {
            let _ = (subnet_contains(&text, "10.0.0.1"), subnet_contains("10.0.0.0/8", &text));
        }
    }
}
