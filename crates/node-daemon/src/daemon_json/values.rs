//! Validates and converts the values of the keys that have an effect. Their types have been checked already.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use container_engine::logging::{DEFAULT_DRIVER, DRIVERS, driver_or_default};
use container_engine::registry::split_url;
use container_engine::settings::log_limits;
use container_engine::{Offer, OfferError};
use overlay_network::plan::SubnetPool;
use serde_json::{Map, Value};
use swarm_types::{Cidr, Driver, Labels};
use tracing::level_filters::LevelFilter;

use super::keys::{field, is_known};
use super::{Ignored, Mistake, Parsed};

/// Docker's log drivers that this engine lacks.
const OTHER_LOG_DRIVERS: [&str; 5] = ["awslogs", "fluentd", "gcplogs", "journald", "splunk"];

/// The prefixes of labels that are reserved for Docker itself.
const RESERVED_LABELS: [&str; 3] = ["com.docker.", "io.docker.", "org.dockerproject."];

/// What precedes Docker's errors about the default bridge.
pub(crate) const BRIDGE_FAILED: &str =
    "failed to start daemon: Error initializing network controller: error creating default \"bridge\" network";

type Checked<T = ()> = Result<T, Mistake>;

pub(super) fn read(object: &Map<String, Value>, parsed: &mut Parsed) {
    let keys = object.iter().filter(|(key, value)| is_known(key, value));
    let results: Vec<Checked> = keys.map(|(key, value)| parsed.read_key(key, value)).collect();
    parsed.mistakes.extend(results.into_iter().filter_map(Result::err));

    // The driver and its options can only be checked together.
    let log = std::mem::take(&mut parsed.settings.log);
    if let Err(mistake) = parsed.read_log(log) {
        parsed.mistakes.push(mistake);
    }
}

impl Parsed {
    fn read_key(&mut self, key: &str, value: &Value) -> Checked {
        let text = value.as_str().unwrap_or_default();
        let number = value.as_i64().unwrap_or_default();
        let settings = &mut self.settings;
        match key {
            // An empty string selects the default.
            "bip" | "log-level" | "metrics-addr" if text.is_empty() => {}
            "bip" => settings.networks.bridge_address = Some(bridge_address(text)?),
            "debug" => settings.debug = value.as_bool(),
            "default-address-pools" => self.read_pools(value)?,
            "default-network-opts" => {
                let drivers = value.as_object().into_iter().flatten();
                settings.networks.options = drivers.map(|(driver, options)| (driver.clone(), map(options))).collect();
            }
            "dns" => settings.dns.servers = each(value, dns_server)?,
            "dns-opts" => settings.dns.options = list(value),
            "dns-search" => settings.dns.search = each(value, search_domain)?,
            "insecure-registries" => settings.insecure_registries = Some(each(value, insecure_registry)?),
            "labels" => settings.labels = Some(labels(value)?),
            "live-restore" => settings.live_restore = value.as_bool(),
            "log-driver" => settings.log.name = text.to_owned(),
            "log-level" => settings.log_level = Some(log_level(text)?),
            "log-opts" => settings.log.options = map(value),
            "metrics-addr" => settings.metrics_addr = Some(metrics_addr(text)?),
            "mtu" => settings.networks.bridge_mtu = mtu(number)?,
            "node-generic-resources" => settings.generic_resources = generic_resources(value)?,
            "registry-mirrors" => settings.registry_mirrors = Some(each(value, mirror)?),
            // A negative timeout means no limit.
            "shutdown-timeout" => {
                settings.shutdown_timeout = Some(u64::try_from(number).map_or(Duration::MAX, Duration::from_secs));
            }
            _ => self.ignore(key, "swarmlab's engine doesn't have this setting"),
        }
        Ok(())
    }

    fn read_log(&mut self, log: Driver) -> Checked {
        let name = driver_or_default(&log.name);
        // Docker repeats itself here.
        let prefix = "failed to start daemon: failed to set log opts: failed to set log opts";
        let failed = |why: &str| Mistake::AtStart(format!("{prefix}: {why}"));

        if DRIVERS.contains(&name) {
            log_limits(name, &log.options).map_err(|error| failed(&error.message))?;
            self.settings.log = log;
        } else if OTHER_LOG_DRIVERS.contains(&name) || log.options.is_empty() {
            let reason = format!("swarmlab's engine has no log driver {name:?}, so it uses {DEFAULT_DRIVER}");
            self.ignore("log-driver", &reason);
            if !log.options.is_empty() {
                self.ignore("log-opts", &reason);
            }
        } else {
            return Err(failed(&format!("error looking up logging plugin {name}: plugin {name:?} not found")));
        }
        Ok(())
    }

    fn read_pools(&mut self, value: &Value) -> Checked {
        let entries = value.as_array().into_iter().flatten().enumerate();
        let pools = entries.map(|(index, entry)| pool(index, entry)).collect::<Checked<Vec<_>>>()?;
        if pools.contains(&None) {
            self.ignore(
                "default-address-pools",
                "only its IPv4 pools count, because IPv6 subnets are chosen at random",
            );
        }
        self.settings.networks.pools = pools.into_iter().flatten().collect();
        Ok(())
    }

    fn ignore(&mut self, key: &str, reason: &str) {
        self.ignored.push(Ignored { key: key.to_owned(), reason: reason.to_owned() });
    }
}

fn list(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().map(|one| one.as_str().unwrap_or_default().to_owned()).collect()
}

fn map(value: &Value) -> Labels {
    let entries = value.as_object().into_iter().flatten();
    entries.map(|(key, one)| (key.clone(), one.as_str().unwrap_or_default().to_owned())).collect()
}

/// Checks each string of a list, and returns what `read` makes of them.
fn each(value: &Value, read: fn(&str) -> Checked<&str>) -> Checked<Vec<String>> {
    list(value).iter().map(|one| read(one).map(str::to_owned)).collect()
}

fn labels(value: &Value) -> Checked<Vec<String>> {
    let mut labels = each(value, label)?;
    labels.sort();
    labels.dedup();
    match Offer::parse(&labels, &[]) {
        Ok(_) => Ok(labels),
        Err(error @ OfferError::ConflictingLabels { .. }) => Err(Mistake::LabelConflict(error.to_string())),
        Err(error) => Err(Mistake::Value(error.to_string())),
    }
}

fn label(text: &str) -> Checked<&str> {
    if !text.contains('=') {
        return Err(Mistake::Value(format!("bad attribute format: {text}")));
    }
    if RESERVED_LABELS.iter().any(|prefix| text.to_lowercase().starts_with(prefix)) {
        return Err(Mistake::Value(format!(
            "label {text} is not allowed: the namespaces com.docker.*, io.docker.*, and org.dockerproject.* are reserved \
             for internal use"
        )));
    }
    Ok(text)
}

fn generic_resources(value: &Value) -> Checked<Vec<String>> {
    let resources = list(value);
    Offer::parse(&[], &resources).map_err(|error| Mistake::Value(error.to_string()))?;
    Ok(resources.iter().flat_map(|terms| terms.split(',')).map(str::to_owned).collect())
}

fn log_level(text: &str) -> Checked<LevelFilter> {
    match text.to_lowercase().as_str() {
        "trace" | "debug" => Ok(LevelFilter::DEBUG),
        "info" => Ok(LevelFilter::INFO),
        "warn" => Ok(LevelFilter::WARN),
        "error" => Ok(LevelFilter::ERROR),
        "fatal" | "panic" => Ok(LevelFilter::OFF),
        _ => Err(Mistake::Value(format!("invalid logging level: {text}"))),
    }
}

fn dns_server(text: &str) -> Checked<&str> {
    let invalid = |_| Mistake::Json(format!("ParseAddr({text:?}): unable to parse IP"));
    text.parse::<IpAddr>().map(|_| text).map_err(invalid)
}

fn search_domain(text: &str) -> Checked<&str> {
    let domain = text.trim_matches(' ');
    let has_letter = domain.contains(|c: char| c.is_ascii_alphabetic());
    if domain == "." || (has_letter && is_hostname(domain.trim_suffix('.'))) {
        return Ok(domain);
    }
    Err(Mistake::Value(format!("{domain} is not a valid domain")))
}

fn is_hostname(text: &str) -> bool {
    let is_label = |part: &str| {
        !part.is_empty()
            && part.trim_matches('-') == part
            && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    text.len() < 255 && text.split('.').all(is_label)
}

/// Checks a registry's name or address range, and removes a URL scheme from it.
fn insecure_registry(text: &str) -> Checked<&str> {
    let failed = |why: String| Mistake::AtStart(format!("failed to start daemon: insecure registry {why}"));
    let name = match text.split_once("://") {
        None => text,
        Some((scheme, name)) if ["http", "https"].contains(&scheme.to_lowercase().as_str()) => name,
        Some(_) => return Err(failed(format!("{text} should not contain '://'"))),
    };
    if name.parse::<Cidr>().is_ok() || name.parse::<IpAddr>().is_ok() || name.parse::<SocketAddr>().is_ok() {
        return Ok(name);
    }

    let (host, port) = name.rsplit_once(':').unwrap_or((name, "0"));
    if !is_hostname(host) || !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(failed(format!("{name} is not valid: invalid host {host:?}")));
    }
    port.parse::<u16>().map(|_| name).map_err(|_| failed(format!("{name} is not valid: invalid port {port:?}")))
}

fn mirror(url: &str) -> Checked<&str> {
    const SCHEMES: &str = "must use either 'https://' or 'http://'";

    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    let why = if scheme.is_empty() {
        format!("no scheme specified for {url:?}: {SCHEMES}")
    } else if !["http", "https"].contains(&scheme) {
        format!("unsupported scheme {scheme:?} in {url:?}: {SCHEMES}")
    } else if let Some((login, server)) = authority.rsplit_once('@') {
        let user = login.split(':').next().unwrap_or_default();
        format!("username/password not allowed in URI \"{scheme}://{user}:xxxxx@{server}\"")
    } else if rest.contains(['?', '#']) {
        format!("query or fragment at end of the URI {url:?}")
    } else if split_url(&format!("{scheme}://{authority}")).is_err() {
        format!("{url:?} is not a valid URI")
    } else {
        return Ok(url);
    };
    Err(Mistake::Value(format!("invalid mirror: {why}")))
}

fn metrics_addr(text: &str) -> Checked<SocketAddr> {
    let failed =
        |why: String| Mistake::AtStart(format!("failed to start metrics server: error parsing tcp address: {why}"));
    let (host, port) =
        text.rsplit_once(':').ok_or_else(|| failed(format!("address {text}: missing port in address")))?;
    let port = port.parse().map_err(|_| failed(format!("address {port}: invalid port")))?;

    let address = match host.trim_matches(['[', ']']) {
        "" => Ipv4Addr::UNSPECIFIED.into(),
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        other => other.parse().map_err(|_| failed(format!("address {text}: use an IP address, as in 0.0.0.0:9323")))?,
    };
    Ok(SocketAddr::new(address, port))
}

fn mtu(number: i64) -> Checked<Option<u32>> {
    match u32::try_from(number) {
        _ if number < 0 => Err(Mistake::Value(format!("invalid default MTU: {number}"))),
        Ok(0) => Ok(None),
        // This is the range that the kernel allows for IPv4 links.
        Ok(mtu @ 68..=65535) => Ok(Some(mtu)),
        _ => Err(Mistake::AtStart(format!("{BRIDGE_FAILED}: invalid MTU number: {number}"))),
    }
}

fn bridge_address(text: &str) -> Checked<Cidr> {
    let Some(address) = text.parse::<Cidr>().ok().filter(|address| !address.is_ipv6()) else {
        return Err(Mistake::AtStart(format!(
            "failed to start daemon: Error initializing network controller: parse bip failed: invalid CIDR address: {text}"
        )));
    };

    let (first, last) = address.range();
    if [first, last].contains(&address.address) {
        let why = format!("failed to allocate gateway ({}): Address already in use", address.address);
        return Err(Mistake::AtStart(format!("{BRIDGE_FAILED}: {why}")));
    }
    Ok(address)
}

/// Reads an entry of `default-address-pools`. Returns `None` for an IPv6 pool.
fn pool(index: usize, entry: &Value) -> Checked<Option<SubnetPool>> {
    let text = field(entry, "base").as_str().unwrap_or_default();
    let size = field(entry, "size").as_i64().unwrap_or_default();
    let failed = |why: &str| {
        Mistake::AtStart(format!(
            "failed to start daemon: Error initializing network controller: error obtaining controller instance: could \
             not construct local address space: network at index {index} (&{{{text} {size}}}) {why}"
        ))
    };
    let not_canonical = || failed("is not in canonical form");

    if text.is_empty() {
        return Err(not_canonical());
    }
    let base = prefix(text)?;
    if size != 0 && size < i64::from(base.prefix) {
        let bits = base.prefix;
        return Err(failed(&format!("has a smaller prefix (/{bits}) than the target size of that pool (/{size})")));
    }
    if base.is_ipv6() {
        return Ok(None);
    }
    let size = u8::try_from(size).ok().filter(|size| *size > 0);
    size.and_then(|size| SubnetPool::new(base, size)).map(Some).ok_or_else(not_canonical)
}

fn prefix(text: &str) -> Checked<Cidr> {
    text.parse().map_err(|_| {
        let why = match text.rsplit_once('/') {
            None => "no '/'".to_owned(),
            Some((address, _)) if address.parse::<IpAddr>().is_err() => {
                format!("ParseAddr({address:?}): unable to parse IP")
            }
            Some((_, bits)) if bits.parse::<u32>().is_ok() => "prefix length out of range".to_owned(),
            Some((_, bits)) => format!("bad bits after slash: {bits:?}"),
        };
        Mistake::Json(format!("netip.ParsePrefix({text:?}): {why}"))
    })
}
