//! Validates a request for a bridge network and builds its definition, including options and address pools. The errors
//! match Docker's.
//!
//! This module doesn't inspect the node. The caller supplies a free subnet.

use std::net::IpAddr;

use container_runtime::{Error, Kind, Result, now_nanos};
use overlay_network::BridgeNetwork;
use overlay_network::plan::AddressPool;
use swarm_types::{Cidr, IpamConfig, Labels, NetworkSpec};

use super::registry::LocalNetwork;

const PREFIX: &str = "com.docker.network.";

/// The maximum length of an interface name, in bytes.
const MAX_INTERFACE_NAME_LEN: usize = 15;

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Kind::InvalidArgument, message)
}

pub(super) fn forbidden(message: impl Into<String>) -> Error {
    Error::new(Kind::Forbidden, message)
}

/// Returns Docker's error for a subnet that is already in use.
pub(super) fn pool_overlaps() -> Error {
    forbidden("invalid pool request: Pool overlaps with other one on this address space")
}

/// A parsed subnet configuration from the request.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SubnetConfig {
    subnet: Cidr,
    range: Option<Cidr>,
    gateway: Option<IpAddr>,
    reserved: Vec<IpAddr>,
}

/// A requested network that has passed all checks that don't depend on the node's state.
#[derive(Debug)]
pub(super) struct Definition {
    network: LocalNetwork,
    bridge: BridgeNetwork,
    v4: Option<SubnetConfig>,
    v6: Option<SubnetConfig>,
}

impl Definition {
    /// Parses and validates a spec. `id` is the ID of the new network.
    pub(super) fn read(spec: NetworkSpec, id: String) -> Result<Self> {
        let name = spec.annotations.name;
        if name.trim().is_empty() {
            return Err(invalid("invalid name: name is empty"));
        }
        let driver = spec.driver.unwrap_or_default();
        let ipam = spec.ipam.unwrap_or_default();
        if !["", "default"].contains(&ipam.driver.name.as_str()) {
            return Err(Error::new(Kind::NotFound, format!("plugin \"{}\" not found", ipam.driver.name)));
        }

        let options = Options(&driver.options);
        let ipv6 = spec.ipv6 || options.boolean("enable_ipv6", false)?;
        let given = check_ipam(&ipam.configs, ipv6)?;
        let (given_v6, given_v4) = given.into_iter().partition(|config| config.subnet.is_ipv6());
        let v4 = at_most_one(given_v4)?;
        let v6 = at_most_one(given_v6)?;

        let mut bridge = BridgeNetwork::new(&id, BridgeNetwork::bridge_name(&id), Vec::new());
        bridge.internal = spec.internal;
        options.apply(&mut bridge)?;

        let network = LocalNetwork {
            id,
            name,
            driver: "bridge".into(),
            created: now_nanos(),
            ipv6,
            attachable: spec.attachable,
            options: driver.options,
            labels: spec.annotations.labels,
            ipam_options: ipam.driver.options,
            ipam: Vec::new(),
            configured: v4.iter().chain(&v6).map(|given| given.subnet).collect(),
            bridge: None,
        };
        Ok(Self { network, bridge, v4, v6 })
    }

    /// Builds a configuration-only network, which has no bridge and occupies no subnet.
    pub(super) fn without_bridge(self, ipam: Vec<IpamConfig>) -> LocalNetwork {
        LocalNetwork { driver: "null".into(), ipam, ..self.network }
    }

    /// Returns the bridge's interface name.
    pub(super) fn bridge(&self) -> &str {
        &self.bridge.bridge
    }

    /// Returns whether the caller must choose an IPv4 subnet.
    pub(super) fn needs_subnet(&self) -> bool {
        self.v4.is_none()
    }

    /// Builds the network and checks it for conflicts with `others`. If the request has no IPv4 subnet, `chosen` is
    /// used. `random` supplies hexadecimal digits for a generated IPv6 subnet.
    pub(super) fn complete(self, chosen: Option<Cidr>, random: &str, others: &[LocalNetwork]) -> Result<LocalNetwork> {
        let Self { mut network, mut bridge, v4, v6 } = self;
        let v4 = v4
            .or(chosen.map(SubnetConfig::chosen))
            .ok_or_else(|| invalid("all predefined address pools have been fully subnetted"))?;
        let mut wanted = vec![v4];
        match v6 {
            Some(v6) => wanted.push(v6),
            None if network.ipv6 => {
                wanted.extend(unique_local(random).map(SubnetConfig::chosen));
            }
            None => {}
        }

        // No two networks may share addresses or a bridge.
        let overlaps_wanted = |taken: Cidr| wanted.iter().any(|config| config.subnet.overlaps(taken));
        for other in others {
            let Some(other_bridge) = &other.bridge else { continue };
            if other_bridge.pools.iter().any(|pool| overlaps_wanted(pool.subnet)) {
                return Err(pool_overlaps());
            }
            if other_bridge.bridge == bridge.bridge {
                return Err(forbidden(format!(
                    "cannot create network {} ({}): conflicts with network {} ({}): networks have same bridge name",
                    network.id, bridge.bridge, other.id, other_bridge.bridge
                )));
            }
        }

        bridge.pools = wanted.iter().map(SubnetConfig::pool).collect::<Result<_>>()?;
        network.ipam = wanted.iter().zip(&bridge.pools).map(|(given, pool)| given.shown(pool)).collect();
        network.bridge = Some(bridge);
        Ok(network)
    }

    /// Puts the user's original IPAM settings back into `network`, because `inspect` must show them without any
    /// defaults filled in.
    pub(super) fn with_requested_ipam(mut network: LocalNetwork, requested: &[IpamConfig]) -> LocalNetwork {
        for shown in &mut network.ipam {
            if let Some(requested) = requested.iter().find(|requested| requested.subnet == shown.subnet) {
                *shown = requested.clone();
            }
        }
        network
    }
}

fn at_most_one(mut given: Vec<SubnetConfig>) -> Result<Option<SubnetConfig>> {
    match given.len() {
        0 | 1 => Ok(given.pop()),
        _ => Err(forbidden("bridge driver doesn't support multiple subnets")),
    }
}

/// Builds a random unique local subnet (RFC 4193): `fd`, a 40-bit global ID and a 16-bit subnet ID.
fn unique_local(random: &str) -> Option<Cidr> {
    let digits: String = random.chars().take(14).collect();
    let (first, rest) = digits.split_at_checked(2)?;
    let groups: Vec<&str> = [0, 4, 8].iter().filter_map(|at| rest.get(*at..at + 4)).collect();
    format!("fd{first}:{}::/64", groups.join(":")).parse().ok().map(Cidr::network)
}

impl SubnetConfig {
    fn chosen(subnet: Cidr) -> Self {
        Self { subnet, range: None, gateway: None, reserved: Vec::new() }
    }

    fn pool(&self) -> Result<AddressPool> {
        let mut pool = AddressPool::of(self.subnet, self.range);
        pool.gateway = self.gateway.unwrap_or(pool.gateway);
        pool.reserved = self.reserved.iter().copied().collect();
        match pool.reserved.contains(&pool.gateway) {
            true => Err(forbidden(format!(
                "failed to allocate secondary ip address ({}): Address already in use",
                pool.gateway
            ))),
            false => Ok(pool),
        }
    }

    fn shown(&self, pool: &AddressPool) -> IpamConfig {
        IpamConfig { subnet: self.subnet.to_string(), gateway: pool.gateway.to_string(), ..IpamConfig::default() }
    }
}

/// Validates IPAM configurations as Docker does, reporting all errors together.
fn check_ipam(configs: &[IpamConfig], ipv6: bool) -> Result<Vec<SubnetConfig>> {
    let mut errors = Vec::new();
    let mut given = Vec::new();
    for config in configs {
        let is_blank = config.subnet.is_empty()
            && config.range.is_empty()
            && config.gateway.is_empty()
            && config.reserved.is_empty();
        if is_blank {
            continue;
        }

        let Ok(subnet) = config.subnet.parse::<Cidr>() else {
            errors.push(format!("invalid subnet {}: invalid CIDR block notation", config.subnet));
            continue;
        };
        if subnet.is_ipv6() && !ipv6 {
            continue;
        }
        if subnet != subnet.network() {
            errors.push(format!("invalid subnet {subnet}: it should be {}", subnet.network()));
        }

        let range = check_range(&config.range, subnet, &mut errors);
        let gateway = check_gateway(&config.gateway, subnet, &mut errors);
        let mut reserved = Vec::new();
        for (name, text) in &config.reserved {
            match check_address(text, subnet) {
                Ok(address) => reserved.push(address),
                Err(why) => errors.push(format!("invalid auxiliary address {name}: {why}")),
            }
        }
        given.push(SubnetConfig { subnet, range, gateway, reserved });
    }

    match errors.is_empty() {
        true => Ok(given),
        false => Err(invalid(format!("invalid network config:\n{}", errors.join("\n")))),
    }
}

/// Parses an optional `--ip-range`, and adds whatever is wrong with it to `errors`.
fn check_range(text: &str, subnet: Cidr, errors: &mut Vec<String>) -> Option<Cidr> {
    if text.is_empty() {
        return None;
    }
    let Ok(range) = text.parse::<Cidr>() else {
        errors.push(format!("invalid ip-range {text}: invalid CIDR block notation"));
        return None;
    };
    if range.is_ipv6() != subnet.is_ipv6() {
        errors.push(format!("invalid ip-range {text}: parent subnet is an {} block", family(subnet)));
        return None;
    }

    if range.prefix < subnet.prefix {
        errors.push(format!("invalid ip-range {text}: CIDR block is bigger than its parent subnet {subnet}"));
    }
    if range != range.network() {
        errors.push(format!("invalid ip-range {range}: it should be {}", range.network()));
    }
    if !subnet.overlaps(range) {
        errors.push(format!("invalid ip-range {text}: parent subnet {subnet} doesn't contain ip-range"));
    }
    Some(range)
}

fn check_gateway(text: &str, subnet: Cidr, errors: &mut Vec<String>) -> Option<IpAddr> {
    if text.is_empty() {
        return None;
    }
    check_address(text, subnet).inspect_err(|why| errors.push(format!("invalid gateway {text}: {why}"))).ok()
}

/// Why an address can't be used in a subnet.
#[derive(Debug, thiserror::Error)]
enum AddressError {
    #[error("invalid address")]
    Malformed(#[from] std::net::AddrParseError),
    #[error("parent subnet is an {} block", family(*.0))]
    OtherFamily(Cidr),
    #[error("parent subnet {0} doesn't contain this address")]
    Outside(Cidr),
}

fn family(subnet: Cidr) -> &'static str {
    if subnet.is_ipv6() { "IPv6" } else { "IPv4" }
}

fn check_address(text: &str, subnet: Cidr) -> std::result::Result<IpAddr, AddressError> {
    let ip: IpAddr = text.parse()?;
    if ip.is_ipv6() != subnet.is_ipv6() {
        return Err(AddressError::OtherFamily(subnet));
    }
    match subnet.contains(ip) {
        true => Ok(ip),
        false => Err(AddressError::Outside(subnet)),
    }
}

/// The `--opt` values, looked up by Docker's option names.
struct Options<'a>(&'a Labels);

impl Options<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(&format!("{PREFIX}{key}")).map(String::as_str)
    }

    fn invalid_option(key: &str, value: &str, why: &str) -> Error {
        invalid(format!("failed to parse {PREFIX}{key} value: {value} ({why})"))
    }

    /// Parses a boolean option like Go's `strconv.ParseBool`.
    fn boolean(&self, key: &str, default: bool) -> Result<bool> {
        match self.get(key) {
            None => Ok(default),
            Some("1" | "t" | "T" | "TRUE" | "true" | "True") => Ok(true),
            Some("0" | "f" | "F" | "FALSE" | "false" | "False") => Ok(false),
            Some(value) => {
                Err(Self::invalid_option(key, value, &format!("strconv.ParseBool: parsing {value:?}: invalid syntax")))
            }
        }
    }

    /// Validates the options and applies them to a bridge.
    fn apply(&self, bridge: &mut BridgeNetwork) -> Result<()> {
        self.check_supported()?;

        bridge.icc = self.boolean("bridge.enable_icc", true)?;
        bridge.masquerade = self.boolean("bridge.enable_ip_masquerade", true)?;

        if let Some(name) = self.get("bridge.name").filter(|name| !name.is_empty()) {
            check_bridge_name(name)?;
            bridge.bridge = name.to_owned();
        }

        if let Some(mtu) = self.mtu()? {
            bridge.mtu = mtu;
        }

        if let Some(ip) = self.get("bridge.host_binding_ipv4").filter(|ip| !ip.is_empty())
            && ip.parse::<std::net::Ipv4Addr>().is_err()
        {
            return Err(Self::invalid_option("bridge.host_binding_ipv4", ip, "nil ip"));
        }
        Ok(())
    }

    fn check_supported(&self) -> Result<()> {
        for unsupported in
            ["bridge.gateway_mode_ipv4", "bridge.gateway_mode_ipv6", "bridge.inhibit_ipv4", "container_iface_prefix"]
        {
            let is_default = self.get(unsupported).is_none_or(|value| ["", "nat", "false"].contains(&value));
            if !is_default {
                return Err(invalid(format!("network option {PREFIX}{unsupported} is not supported by this engine")));
            }
        }
        Ok(())
    }

    /// Returns the requested MTU, or `None` for the default, which Docker also selects for 0.
    fn mtu(&self) -> Result<Option<u32>> {
        let Some(text) = self.get("driver.mtu").filter(|text| !text.is_empty()) else { return Ok(None) };
        let number: i64 = text.parse().map_err(|_| {
            Self::invalid_option("driver.mtu", text, &format!("strconv.Atoi: parsing {text:?}: invalid syntax"))
        })?;

        match u32::try_from(number) {
            Ok(0) => Ok(None),
            // This is the range that the kernel allows for IPv4 links.
            Ok(mtu @ 68..=65535) => Ok(Some(mtu)),
            _ => Err(invalid(format!("invalid MTU number: {text}"))),
        }
    }
}

fn check_bridge_name(name: &str) -> Result<()> {
    let is_valid = name.len() <= MAX_INTERFACE_NAME_LEN
        && !name.contains(|c: char| c == '/' || c.is_whitespace() || c.is_control())
        && name != "."
        && name != "..";
    if !is_valid {
        return Err(invalid(format!(
            "invalid bridge name {name:?}: use at most {MAX_INTERFACE_NAME_LEN} characters, without spaces or slashes"
        )));
    }
    Ok(())
}

impl LocalNetwork {
    /// Returns the default host address for published ports, or `None` for all addresses.
    pub(super) fn host_binding(&self) -> Option<IpAddr> {
        let ip: IpAddr = Options(&self.options).get("bridge.host_binding_ipv4")?.parse().ok()?;
        (!ip.is_unspecified()).then_some(ip)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use swarm_types::{Annotations, Driver, IpamOptions};

    use super::*;

    fn spec(configs: &[(&str, &str, &str)]) -> NetworkSpec {
        let configs = configs.iter().map(|(subnet, range, gateway)| IpamConfig {
            subnet: (*subnet).into(),
            range: (*range).into(),
            gateway: (*gateway).into(),
            ..IpamConfig::default()
        });
        NetworkSpec {
            annotations: Annotations { name: "n".into(), ..Annotations::default() },
            ipam: Some(IpamOptions { configs: configs.collect(), ..IpamOptions::default() }),
            ..NetworkSpec::default()
        }
    }

    fn define(spec: NetworkSpec, others: &[LocalNetwork]) -> Result<LocalNetwork> {
        let id = "0123456789abcdef".repeat(4);
        let chosen = Some("172.18.0.0/16".parse().unwrap());
        Definition::read(spec, id)?.complete(chosen, "1234567890abcdef", others)
    }

    fn error_message(spec: NetworkSpec) -> String {
        define(spec, &[]).unwrap_err().message
    }

    #[test]
    fn default_network_gets_a_subnet_and_dockers_settings() {
        let network = define(spec(&[]), &[]).unwrap();
        let bridge = network.bridge.unwrap();
        assert_eq!((bridge.bridge.as_str(), bridge.mtu, bridge.icc), ("br-0123456789ab", 1500, true));
        assert_eq!(
            (network.ipam[0].subnet.as_str(), network.ipam[0].gateway.as_str()),
            ("172.18.0.0/16", "172.18.0.1")
        );
    }

    #[test]
    fn invalid_subnets_produce_dockers_errors() {
        // Each configuration is a subnet, an IP range and a gateway.
        for (config, message) in [
            (("10.0.0.1/24", "", ""), "invalid subnet 10.0.0.1/24: it should be 10.0.0.0/24"),
            (("10.0.0.0", "", ""), "invalid subnet 10.0.0.0: invalid CIDR block notation"),
            (("", "", "10.0.0.1"), "invalid subnet : invalid CIDR block notation"),
            (("10.0.0.0/24", "x", ""), "invalid ip-range x: invalid CIDR block notation"),
            (("10.0.0.0/24", "fd00::/96", ""), "invalid ip-range fd00::/96: parent subnet is an IPv4 block"),
            (
                ("10.0.0.0/24", "10.0.0.0/16", ""),
                "invalid ip-range 10.0.0.0/16: CIDR block is bigger than its parent subnet 10.0.0.0/24",
            ),
            (("10.0.0.0/24", "10.0.0.9/28", ""), "invalid ip-range 10.0.0.9/28: it should be 10.0.0.0/28"),
            (
                ("10.0.0.0/24", "10.0.1.0/28", ""),
                "invalid ip-range 10.0.1.0/28: parent subnet 10.0.0.0/24 doesn't contain ip-range",
            ),
            (("10.0.0.0/24", "", "x"), "invalid gateway x: invalid address"),
            (
                ("10.0.0.0/24", "", "10.0.1.1"),
                "invalid gateway 10.0.1.1: parent subnet 10.0.0.0/24 doesn't contain this address",
            ),
        ] {
            assert_eq!(error_message(spec(&[config])), format!("invalid network config:\n{message}"));
        }

        let two = spec(&[("10.0.0.0/24", "", ""), ("10.0.1.0/24", "", "")]);
        assert_eq!(error_message(two), "bridge driver doesn't support multiple subnets");
    }

    #[test]
    fn networks_do_not_share_addresses_or_bridges() {
        let mut first = define(spec(&[("10.1.0.0/16", "", "")]), &[]).unwrap();
        let overlapping = define(spec(&[("10.1.9.0/24", "", "")]), std::slice::from_ref(&first)).unwrap_err();
        assert_eq!(overlapping.kind, Kind::Forbidden);
        assert_eq!(overlapping.message, "invalid pool request: Pool overlaps with other one on this address space");
        first.bridge.as_mut().unwrap().bridge = "br-0123456789ab".into();
        let same = define(spec(&[("10.2.0.0/16", "", "")]), &[first]).unwrap_err();
        assert!(same.message.ends_with("networks have same bridge name"), "{}", same.message);
    }

    #[test]
    fn options_are_read_as_docker_reads_them() {
        let with = |key: &str, value: &str| {
            let mut spec = spec(&[]);
            let options = Labels::from([(format!("com.docker.network.{key}"), value.to_owned())]);
            spec.driver = Some(Driver { name: "bridge".into(), options });
            spec
        };

        let bridge = |key: &str, value: &str| define(with(key, value), &[]).unwrap().bridge.unwrap();
        assert!(!bridge("bridge.enable_icc", "false").icc);
        assert!(!bridge("bridge.enable_ip_masquerade", "0").masquerade);
        assert_eq!(bridge("bridge.name", "mybr").bridge, "mybr");
        assert_eq!(bridge("driver.mtu", "1400").mtu, 1400);

        for (key, value, message) in [
            (
                "driver.mtu",
                "x",
                "failed to parse com.docker.network.driver.mtu value: x (strconv.Atoi: parsing \"x\": invalid syntax)",
            ),
            ("driver.mtu", "-1", "invalid MTU number: -1"),
            (
                "bridge.enable_icc",
                "maybe",
                "failed to parse com.docker.network.bridge.enable_icc value: maybe (strconv.ParseBool: parsing \"maybe\": invalid syntax)",
            ),
            (
                "bridge.host_binding_ipv4",
                "x",
                "failed to parse com.docker.network.bridge.host_binding_ipv4 value: x (nil ip)",
            ),
        ] {
            assert_eq!(error_message(with(key, value)), message);
        }
        assert!(error_message(with("bridge.name", "a-name-that-is-too-long")).starts_with("invalid bridge name"));
        assert!(error_message(with("bridge.gateway_mode_ipv4", "routed")).contains("not supported by this engine"));
    }

    #[test]
    fn a_network_with_ipv6_gets_a_subnet_of_its_own() {
        let mut spec = spec(&[]);
        spec.ipv6 = true;
        let bridge = define(spec, &[]).unwrap().bridge.unwrap();
        let subnets: Vec<String> = bridge.pools.iter().map(|pool| pool.subnet.to_string()).collect();
        assert_eq!(subnets, ["172.18.0.0/16", "fd12:3456:7890:abcd::/64"]);
    }
}
