//! Converts the settings that services and standalone containers have in common into the container runtime's types.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::logging;
use container_runtime::config::{HostEntry, LogLimits, LogStorage};
use container_runtime::{Error, Healthcheck, Kind, Result};
use swarm_types::{Driver, HealthConfig, Ulimit};

fn invalid(message: impl Into<String>) -> Error {
    Error::new(Kind::InvalidArgument, message)
}

/// Converts a health check to the container runtime's type. A field that is zero inherits its value from the image.
pub fn healthcheck(from: &HealthConfig) -> Healthcheck {
    let some = |duration: Duration| (!duration.is_zero()).then_some(duration);
    Healthcheck {
        test: from.test.clone(),
        interval: some(from.interval),
        timeout: some(from.timeout),
        retries: u32::try_from(from.retries).ok().filter(|retries| *retries > 0),
        start_period: some(from.start_period),
        start_interval: some(from.start_interval),
    }
}

/// Converts a ulimit to the container runtime's type.
pub fn ulimit(from: &Ulimit) -> container_runtime::config::Ulimit {
    container_runtime::config::Ulimit { name: from.name.clone(), soft: from.soft, hard: from.hard }
}

/// Docker's name for the node's address on the default bridge.
pub(crate) const HOST_GATEWAY: &str = "host-gateway";

/// Builds an `/etc/hosts` entry for `--add-host`. The engine replaces `host-gateway` when it creates the container.
pub fn requested_host(name: &str, address: &str) -> Result<HostEntry> {
    if address != HOST_GATEWAY && address.parse::<IpAddr>().is_err() {
        return Err(invalid(format!("invalid IP address in add-host: {address:?}")));
    }
    Ok(HostEntry { address: address.into(), names: vec![name.into()] })
}

/// Like [`requested_host`], for a node whose default bridge has Docker's default address.
pub fn extra_host(name: &str, address: &str) -> Result<HostEntry> {
    requested_host(name, if address == HOST_GATEWAY { "172.17.0.1" } else { address })
}

/// Completes a container's log settings with the daemon's. As in Docker, the daemon's options only apply to its own
/// driver.
pub fn with_default_log(mut log: Driver, default: &Driver) -> Driver {
    let default_name = logging::driver_or_default(&default.name);
    if log.name.is_empty() {
        log.name.clone_from(&default.name);
    }
    if log.name.is_empty() || log.name == default_name {
        log.options = default.options.clone().into_iter().chain(log.options).collect();
    }
    log
}

/// Validates a log driver's options and converts them to log size limits. Whichever driver is chosen, the container
/// runtime stores the logs itself.
pub fn log_limits(driver: &str, options: &BTreeMap<String, String>) -> Result<LogLimits> {
    const MIN_LOG_BYTES: u64 = 4096;
    /// Docker's defaults for the `local` driver, and for the local copy that other drivers keep.
    const LOCAL_LIMITS: LogLimits = LogLimits { max_size: 20 << 20, max_files: 5 };

    if !driver.is_empty() && !logging::DRIVERS.contains(&driver) {
        return Err(invalid(format!("logger: no log driver named '{driver}' is registered")));
    }
    let mut limits = match logging::storage(driver) {
        LogStorage::Discard => return Ok(LogLimits::default()),
        LogStorage::Local => LOCAL_LIMITS,
        _ => LogLimits::default(),
    };

    let is_remote = logging::Destination::read(driver, options)?.is_some();
    for (key, value) in options {
        if is_remote && logging::is_option_of(driver, key) {
            continue;
        }

        let invalid_value = || invalid(format!("invalid value for log opt {key}: {value:?}"));
        let name = if is_remote { local_copy_option(driver, key)? } else { key.as_str() };

        match name {
            "max-size" => {
                let size = bytes(value).and_then(|size| u64::try_from(size).ok());
                limits.max_size = size.filter(|size| *size >= MIN_LOG_BYTES).ok_or_else(invalid_value)?;
            }
            "max-file" => limits.max_files = value.parse().ok().filter(|files| *files > 0).ok_or_else(invalid_value)?,
            "mode" => check_log_mode(value)?,
            "max-buffer-size" => {
                require_non_blocking(options)?;
                bytes(value).ok_or_else(invalid_value)?;
            }
            // These options don't affect the log limits. They control compression and the per-line attributes that
            // `docker logs --details` shows.
            "compress" | "env" | "env-regex" | "labels" | "labels-regex" | "tag" => {}
            _ => return Err(unknown_option(driver, key)),
        }
    }
    Ok(limits)
}

fn check_log_mode(mode: &str) -> Result<()> {
    match mode {
        "blocking" | "non-blocking" => Ok(()),
        _ => Err(invalid(format!("logger: logging mode not supported: {mode}"))),
    }
}

fn require_non_blocking(options: &BTreeMap<String, String>) -> Result<()> {
    match options.get("mode").map(String::as_str) {
        Some("non-blocking") => Ok(()),
        _ => Err(invalid("logger: max-buffer-size option is only supported with 'mode=non-blocking'")),
    }
}

/// Strips `cache-` from an option of a driver that sends the log elsewhere. Such a driver keeps a local copy of the
/// log, and the options for that copy require the prefix.
fn local_copy_option<'a>(driver: &str, key: &'a str) -> Result<&'a str> {
    if ["max-size", "max-file", "compress"].contains(&key) {
        return Err(unknown_option(driver, key));
    }
    Ok(key.trim_prefix("cache-"))
}

fn unknown_option(driver: &str, key: &str) -> Error {
    let driver = if driver.is_empty() { "json-file" } else { driver };
    invalid(format!("unknown log opt '{key}' for {driver} log driver"))
}

/// Parses a size such as `64m`, as used in mount and log options.
pub fn bytes(text: &str) -> Option<i64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit: i64 = match text[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" => 1 << 10,
        "m" | "mb" => 1 << 20,
        "g" | "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<i64>().ok().filter(|n| *n >= 0)?.checked_mul(unit)
}
