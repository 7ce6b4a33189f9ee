//! Converts the body of `POST /containers/create` (Docker's `Config` and `HostConfig`) to the runtime's types.

use std::time::Duration;

use container_engine::logging::driver_or_default;
use container_engine::settings::{bytes, healthcheck, log_limits, requested_host, ulimit, with_default_log};
use container_engine::{Attachment, CreateContainer, Record, RestartPolicy, Update};
use container_runtime::config::{Dns, HostEntry, HostSettings, Resources};
use container_runtime::{ContainerConfig, TmpfsOptions};
use network_plan::Mac;
use serde_json::{Map, Value, json};
use swarm_types::{Driver, Mount, MountKind};

use super::container_spec::{read_health, read_ulimit};
use super::mount::{mount, read_mount};
use super::ports::read_ports;
use super::{Fields, InvalidField, Result, list_or_null};

/// Parses a request to create a container. If the request sets an unsupported field, the error names that field.
pub fn read_create(body: &Value) -> Result<CreateContainer> {
    read_create_with(body, &Driver::default())
}

/// Like [`read_create`], for a daemon that has a default log driver.
pub(crate) fn read_create_with(body: &Value, default_log: &Driver) -> Result<CreateContainer> {
    let fields = Fields::new(body, "ContainerCreateConfig")?;
    if body.as_object().is_none_or(Map::is_empty) {
        return Err(InvalidField::Value("config cannot be empty in order to create a container".into()));
    }

    let mut request = CreateContainer { config: read_config(&fields)?, ..CreateContainer::default() };
    let host = fields.object("HostConfig")?;
    if let Some(host) = &host {
        read_host_config(host, &mut request)?;
    }
    request.log = with_default_log(request.log, default_log);
    request.config.log = log_limits(&request.log.name, &request.log.options).map_err(invalid_field)?;

    // Each path in `Volumes` becomes an anonymous volume, unless `HostConfig` already mounts something at that path.
    for target in fields.set("Volumes")? {
        if request.mounts.iter().all(|mount| mount.target != target) {
            request.mounts.push(Mount { kind: MountKind::Volume, target, ..Mount::default() });
        }
    }

    read_network_settings(&fields, host.as_ref(), &mut request)?;

    // Keep the client's settings for `docker inspect`.
    request.config_json = config_with_defaults(body);
    request.host_json = merge_defaults(host_template(), fields.get("HostConfig").unwrap_or(&Value::Null));
    request.host_json["NetworkMode"] = json!(request.network);
    let driver = driver_or_default(&request.log.name);
    request.host_json["LogConfig"] = json!({"Type": driver, "Config": request.log.options});
    Ok(request)
}

/// Fills in the request's ports and networks. The network mode must have been read from `host` already.
fn read_network_settings(fields: &Fields<'_>, host: Option<&Fields<'_>>, request: &mut CreateContainer) -> Result<()> {
    if request.network.is_empty() || request.network == "default" {
        request.network = "bridge".into();
    }
    request.ports = read_ports(fields, host)?;

    let networking = fields.object("NetworkingConfig")?;
    request.attachments = read_networking(networking.as_ref(), &request.network)?;
    if let Some(mac) = fields.non_empty("MacAddress")?
        && let Some(first) = request.attachments.first_mut()
    {
        // Before API 1.44, clients set one MAC address for the whole container instead of one per network. Apply that
        // address to the container's first network.
        first.wish.mac = Some(read_mac(&mac)?);
    }

    if request.network.starts_with("container:") {
        check_shared(request, fields)?;
    }
    Ok(())
}

fn read_config(fields: &Fields<'_>) -> Result<ContainerConfig> {
    fields.refuse("Shell", ": name the shell in Cmd or Entrypoint instead")?;
    fields.refuse("NetworkDisabled", ": use network mode none instead")?;

    let grace = fields.opt_int::<i64>("StopTimeout")?.map(grace_of);
    Ok(ContainerConfig {
        image: fields.string("Image")?,
        entrypoint: fields.command("Entrypoint")?,
        cmd: fields.command("Cmd")?,
        env: fields.strings("Env")?,
        user: fields.non_empty("User")?,
        working_dir: fields.non_empty("WorkingDir")?,
        hostname: fields.non_empty("Hostname")?,
        domainname: fields.non_empty("Domainname")?,
        labels: fields.map("Labels")?,
        tty: fields.boolean("Tty")?,
        open_stdin: fields.boolean("OpenStdin")?,
        stdin_once: fields.boolean("StdinOnce")?,
        stop_signal: fields.non_empty("StopSignal")?,
        stop_grace: grace,
        healthcheck: fields.nested("Healthcheck", read_health)?.as_ref().map(healthcheck),
        ..ContainerConfig::default()
    })
}

/// Converts a stop timeout in seconds. A negative value means no timeout, which is approximated by ten years.
pub fn grace_of(seconds: i64) -> Duration {
    Duration::from_secs(u64::try_from(seconds).unwrap_or(10 * 365 * 24 * 3600))
}

const UNSUPPORTED: [&str; 29] = [
    "Annotations",
    "VolumesFrom",
    "Devices",
    "DeviceRequests",
    "DeviceCgroupRules",
    "UTSMode",
    "UsernsMode",
    "StorageOpt",
    "Cgroup",
    "CgroupParent",
    "BlkioWeight",
    "BlkioWeightDevice",
    "BlkioDeviceReadBps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteIOps",
    "CpuRealtimePeriod",
    "CpuRealtimeRuntime",
    "CpusetMems",
    "OomKillDisable",
    "KernelMemory",
    "KernelMemoryTCP",
    "CpuCount",
    "CpuPercent",
    "IOMaximumIOps",
    "IOMaximumBandwidth",
    "MaskedPaths",
    "ReadonlyPaths",
    "Sandbox",
];

fn read_host_config(host: &Fields<'_>, request: &mut CreateContainer) -> Result<()> {
    host.refuse_all(&UNSUPPORTED)?;
    check_allowed(host, "IpcMode", &["", "private", "shareable"])?;
    check_allowed(host, "CgroupnsMode", &["", "private", "host"])?;
    check_allowed(host, "Runtime", &["", "runc"])?;
    check_allowed(host, "Isolation", &["", "default"])?;
    check_allowed(host, "VolumeDriver", &["", "local"])?;

    request.network = host.string("NetworkMode")?;
    request.auto_remove = host.boolean("AutoRemove")?;
    request.restart = read_restart(host, request.auto_remove)?;

    for bind in host.strings("Binds")? {
        request.mounts.push(read_bind(&bind)?);
    }
    for mount in host.objects("Mounts")? {
        request.mounts.push(read_mount(&mount)?);
    }
    for (target, options) in host.map("Tmpfs")? {
        request.mounts.push(read_tmpfs(target, &options)?);
    }

    let config = &mut request.config;
    config.groups = host.strings("GroupAdd")?;
    config.init = host.boolean("Init")?;
    config.cap_add = host.strings("CapAdd")?;
    config.cap_drop = host.strings("CapDrop")?;
    config.privileged = host.boolean("Privileged")?;
    config.read_only = host.boolean("ReadonlyRootfs")?;
    config.sysctls = host.map("Sysctls")?;
    config.ulimits = host.list("Ulimits", read_ulimit)?.iter().map(ulimit).collect();
    config.extra_hosts = host.strings("ExtraHosts")?.iter().map(|text| read_extra_host(text)).collect::<Result<_>>()?;
    config.dns =
        Dns { servers: host.strings("Dns")?, search: host.strings("DnsSearch")?, options: host.strings("DnsOptions")? };
    config.console_size = console_size(host);
    config.oom_score_adj = host.opt_int("OomScoreAdj")?.filter(|score| *score != 0);
    config.shm_size = host.opt_int("ShmSize")?.filter(|size: &u64| *size > 0);
    config.resources = read_resources(host)?;
    for option in host.strings("SecurityOpt")? {
        apply_security_option(&option, config)?;
    }

    if let Some(log) = host.object("LogConfig")? {
        request.log = Driver { name: log.string("Type")?, options: log.map("Config")? };
    }
    Ok(())
}

fn apply_security_option(option: &str, config: &mut ContainerConfig) -> Result<()> {
    match option {
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true" => {
            config.no_new_privileges = Some(true)
        }
        "no-new-privileges:false" | "no-new-privileges=false" => config.no_new_privileges = Some(false),
        "seccomp=unconfined" | "seccomp:unconfined" => config.seccomp_unconfined = true,
        // These options have no effect, because the engine never applies an AppArmor profile or an SELinux label.
        "apparmor=unconfined" | "apparmor:unconfined" | "label=disable" | "label:disable" => {}
        other => {
            let why = format!("invalid --security-opt: {other:?} is not supported by this engine");
            return Err(InvalidField::Value(why));
        }
    }
    Ok(())
}

/// Parses the parts of a request to create a container that concern its relation to the node.
pub fn read_host_settings(body: &Value) -> Result<HostSettings> {
    let mut settings = HostSettings::default();
    let Some(host) = Fields::new(body, "ContainerCreateConfig")?.object("HostConfig")? else { return Ok(settings) };

    check_allowed(&host, "PidMode", &["", "host"])?;
    settings.shares_pids = host.string("PidMode")? == "host";
    settings.shares_cgroups = host.string("CgroupnsMode")? == "host";
    for (target, options) in host.map("Tmpfs")? {
        settings.tmpfs_options.insert(target, options.parse().map_err(invalid_field)?);
    }

    settings.swap_bytes = read_swap_bytes(&host)?;
    // A swappiness of -1 means unset.
    settings.swappiness = host.opt_int("MemorySwappiness")?.filter(|percent| *percent != -1);
    if let Some(percent) = settings.swappiness
        && !(0..=100).contains(&percent)
    {
        return Err(InvalidField::Value(format!("invalid value: {percent}, valid memory swappiness range is 0-100")));
    }
    Ok(settings)
}

/// Returns how many bytes of swap the container may use, -1 for no limit, or `None` if the request doesn't say.
fn read_swap_bytes(host: &Fields<'_>) -> Result<Option<i64>> {
    let invalid = |why: &str| Err(InvalidField::Value(why.into()));
    let memory: i64 = host.int("Memory")?;
    let memory_and_swap: i64 = host.int("MemorySwap")?;

    match memory_and_swap {
        0 => Ok(None),
        ..0 => Ok(Some(-1)),
        _ if memory == 0 => invalid("You should always set the Memory limit when using Memoryswap limit, see usage"),
        total if total < memory => invalid("Minimum memoryswap limit should be larger than memory limit, see usage"),
        total => Ok(Some(total.saturating_sub(memory))),
    }
}

fn check_allowed(host: &Fields<'_>, key: &str, allowed: &[&str]) -> Result<()> {
    let value = host.string(key)?;
    if !allowed.contains(&value.as_str()) {
        return Err(InvalidField::Value(format!("{} {value:?} is not supported by this engine", host.path(key))));
    }
    Ok(())
}

fn read_resources(host: &Fields<'_>) -> Result<Resources> {
    let positive = |value: i64| (value > 0).then_some(value);
    let nano_cpus = read_cpu_limit(host)?;

    let memory = host.int::<i64>("Memory")?;
    if memory != 0 && memory < 6 * 1024 * 1024 {
        return Err(InvalidField::Value("Minimum memory limit allowed is 6MB".into()));
    }

    Ok(Resources {
        memory: positive(memory),
        memory_reservation: positive(host.int("MemoryReservation")?),
        nano_cpus,
        cpu_shares: host.opt_int::<u64>("CpuShares")?.filter(|shares| *shares > 0),
        cpuset: host.non_empty("CpusetCpus")?,
        pids: host.opt_int::<i64>("PidsLimit")?.filter(|pids| *pids > 0),
    })
}

/// Returns the CPU limit in billionths of a CPU. A client gives it either directly or as a quota per period.
fn read_cpu_limit(host: &Fields<'_>) -> Result<Option<i64>> {
    const DEFAULT_PERIOD_MICROS: i64 = 100_000;
    let period: i64 = host.int("CpuPeriod")?;
    let quota: i64 = host.int("CpuQuota")?;
    let nano_cpus: i64 = host.int("NanoCpus")?;
    if quota <= 0 {
        return Ok((nano_cpus > 0).then_some(nano_cpus));
    }
    if nano_cpus > 0 {
        return Err(InvalidField::Value("conflicting options: Nano CPUs and CPU Quota cannot both be set".into()));
    }

    let period = if period > 0 { period } else { DEFAULT_PERIOD_MICROS };
    Ok(quota.checked_mul(1_000_000_000).map(|nanos| nanos / period))
}

/// Parses the body of `POST /containers/{id}/update`. Zeros and empty strings leave a setting unchanged.
pub fn read_update(body: &Value) -> Result<Update> {
    const ECHOED_KEYS: [&str; 9] = [
        "CpuPeriod",
        "CpuQuota",
        "CpuShares",
        "CpusetCpus",
        "Memory",
        "MemoryReservation",
        "MemorySwap",
        "NanoCpus",
        "PidsLimit",
    ];

    let fields = Fields::new(body, "UpdateConfig")?;
    fields.refuse_all(&UNSUPPORTED)?;
    fields.refuse("Ulimits", ": they can only be set when a container is created")?;

    // Keep the changed settings for `docker inspect`.
    let mut host_json = Map::new();
    for key in ECHOED_KEYS {
        if let Some(value) = fields.get(key)
            && !is_zero(value)
        {
            host_json.insert(key.to_owned(), value.clone());
        }
    }

    let restart = match fields.object("RestartPolicy")? {
        Some(policy) if !policy.string("Name")?.is_empty() => {
            host_json.insert("RestartPolicy".into(), body["RestartPolicy"].clone());
            Some(read_restart(&fields, false)?)
        }
        _ => None,
    };
    Ok(Update { resources: read_resources(&fields)?, restart, host_json })
}

fn read_restart(host: &Fields<'_>, auto_remove: bool) -> Result<RestartPolicy> {
    let Some(policy) = host.object("RestartPolicy")? else { return Ok(RestartPolicy::No) };
    let retries = policy.int::<i64>("MaximumRetryCount")?;
    let name = policy.string("Name")?;
    let invalid = |text: &str| Err(InvalidField::Value(format!("invalid restart policy: {text}")));
    if name != "on-failure" && retries != 0 {
        return invalid("maximum retry count can only be used with 'on-failure'");
    }

    let restart = match (name.as_str(), u64::try_from(retries)) {
        ("" | "no", _) => RestartPolicy::No,
        ("always", _) => RestartPolicy::Always,
        ("unless-stopped", _) => RestartPolicy::UnlessStopped,
        ("on-failure", Ok(retries)) => RestartPolicy::OnFailure(retries),
        ("on-failure", Err(_)) => return invalid("maximum retry count cannot be negative"),
        (other, _) => {
            return invalid(&format!(
                "unknown policy '{other}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'"
            ));
        }
    };

    if auto_remove && restart != RestartPolicy::No {
        return Err(InvalidField::Value("can't create 'AutoRemove' container with restart policy".into()));
    }
    Ok(restart)
}

/// Parses a mount in the form `source:target[:options]`.
fn read_bind(text: &str) -> Result<Mount> {
    let invalid = || InvalidField::Value(format!("invalid volume specification: '{text}'"));
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => return Err(invalid()),
    };

    let kind = if source.starts_with('/') { MountKind::Bind } else { MountKind::Volume };
    let mut mount = Mount { kind, source: source.into(), target: target.into(), ..Mount::default() };
    // If the directory to mount doesn't exist on the node, `-v` creates it, but `--mount` doesn't.
    mount.bind_create_mountpoint = kind == MountKind::Bind;
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => mount.read_only = true,
            // `z` and `Z` are SELinux options, which have no effect here.
            "rw" | "z" | "Z" => {}
            "nocopy" => mount.volume_no_copy = true,
            "rprivate" | "private" | "rslave" | "slave" | "rshared" | "shared" => {
                mount.bind_propagation = option.into()
            }
            "cached" | "delegated" | "consistent" => mount.consistency = option.into(),
            _ => return Err(InvalidField::Value(format!("invalid mode: {options}"))),
        }
    }

    if !target.starts_with('/') {
        return Err(InvalidField::Value(format!(
            "invalid volume specification: '{text}': invalid mount config for type \"{}\": invalid mount path: '{target}' mount path must be absolute",
            if kind == MountKind::Bind { "bind" } else { "volume" }
        )));
    }
    Ok(mount)
}

fn read_tmpfs(target: String, options: &str) -> Result<Mount> {
    let options: TmpfsOptions = options.parse().map_err(invalid_field)?;
    let invalid = |option: String| InvalidField::Value(format!("invalid tmpfs option [{option:?}]"));
    let mut mount = Mount { kind: MountKind::Tmpfs, target, read_only: options.is_read_only(), ..Mount::default() };

    // The kernel computes a percentage of the machine's memory itself.
    if let Some(size) = options.parameter("size").filter(|size| !size.ends_with('%')) {
        mount.tmpfs_size_bytes = bytes(size).ok_or_else(|| invalid(format!("size={size}")))?;
    }
    if let Some(mode) = options.parameter("mode") {
        mount.tmpfs_mode = u32::from_str_radix(mode, 8).map_err(|_| invalid(format!("mode={mode}")))?;
    }
    Ok(mount)
}

/// Parses an extra `/etc/hosts` entry (`--add-host`) in the form `name:address`.
pub(crate) fn read_extra_host(text: &str) -> Result<HostEntry> {
    match text.split_once(':') {
        Some((name, address)) if !name.is_empty() => {
            requested_host(name, address.trim_start_matches('[').trim_end_matches(']')).map_err(invalid_field)
        }
        _ => Err(InvalidField::Value(format!("bad format for add-host: {text:?}"))),
    }
}

fn invalid_field(error: container_runtime::Error) -> InvalidField {
    InvalidField::Value(error.message)
}

fn read_networking(networking: Option<&Fields<'_>>, mode: &str) -> Result<Vec<Attachment>> {
    if mode.starts_with("container:") {
        return Ok(Vec::new());
    }

    // The network that `mode` names comes first, whether or not it has settings.
    let mut all = vec![Attachment::to(mode)];
    let Some(networking) = networking else { return Ok(all) };
    for (name, endpoint) in networking.named_objects("EndpointsConfig")? {
        let name = if name == "default" { "bridge" } else { name.as_str() };
        let attachment = read_endpoint(&endpoint, name).map_err(|error| match error {
            InvalidField::Value(reason) => InvalidField::Value(format!("invalid config for network {name}: {reason}")),
            other => other,
        })?;

        match all.iter_mut().find(|known| known.network == name) {
            Some(known) => *known = attachment,
            None => all.push(attachment),
        }
        if all.len() > MAX_NETWORKS {
            return Err(InvalidField::Value(format!("a container can be attached to at most {MAX_NETWORKS} networks")));
        }
    }
    Ok(all)
}

/// The maximum number of networks that a container can be created with. Each network needs its own interface in the
/// container.
const MAX_NETWORKS: usize = 64;

/// Parses an `EndpointSettings` object, which holds a container's settings for one network.
pub fn read_endpoint(endpoint: &Fields<'_>, network: &str) -> Result<Attachment> {
    let mut attachment = Attachment::to(network);
    attachment.aliases = endpoint.strings("Aliases")?;
    attachment.gateway_priority = endpoint.int("GwPriority")?;
    if let Some(mac) = endpoint.non_empty("MacAddress")? {
        attachment.wish.mac = Some(read_mac(&mac)?);
    }

    let Some(ipam) = endpoint.object("IPAMConfig")? else { return Ok(attachment) };
    ipam.refuse("LinkLocalIPs", "")?;
    let invalid = |family: &str, text: &str| {
        InvalidField::Value(format!("invalid endpoint settings:\ninvalid {family} address: {text}"))
    };
    if let Some(text) = ipam.non_empty("IPv4Address")? {
        attachment.wish.ipv4 = Some(text.parse().map_err(|_| invalid("IPv4", &text))?);
    }
    if let Some(text) = ipam.non_empty("IPv6Address")? {
        attachment.wish.ipv6 = Some(text.parse().map_err(|_| invalid("IPv6", &text))?);
    }
    Ok(attachment)
}

fn read_mac(text: &str) -> Result<Mac> {
    text.replace('-', ":").parse().map_err(|_| InvalidField::Value(format!("invalid MAC address {text}")))
}

/// Rejects options that aren't allowed when a container shares another container's network. The error messages match
/// Docker's.
fn check_shared(request: &CreateContainer, config: &Fields<'_>) -> Result<()> {
    let dns = &request.config.dns;
    let conflict = |what: &str| Err(InvalidField::Value(format!("conflicting options: {what}")));

    if request.network == "container:" {
        return Err(InvalidField::Value("invalid container format container:<name|id>".into()));
    }
    if request.config.hostname.is_some() {
        return conflict("hostname and the network mode");
    }
    if !dns.servers.is_empty() || !dns.search.is_empty() || !dns.options.is_empty() {
        return conflict("dns and the network mode");
    }
    if !request.config.extra_hosts.is_empty() {
        return conflict("custom host-to-IP mapping and the network mode");
    }
    if config.is_set("MacAddress") {
        return conflict("mac-address and the network mode");
    }
    if !request.ports.publish.is_empty() || request.ports.publish_all {
        return conflict("port publishing and the container type network mode");
    }
    if !request.ports.exposed.is_empty() {
        return conflict("port exposing and the container type network mode");
    }
    Ok(())
}

/// Returns `Config` as `docker inspect` shows it: the client's values, with Docker's defaults for the remaining fields.
pub(super) fn config_with_defaults(given: &Value) -> Value {
    merge_defaults(config_template(), given)
}

/// Returns `HostConfig` as `docker inspect` shows it. Values that an API client sent take precedence, and the other
/// values come from the container's actual configuration.
pub(super) fn host_config(config: &ContainerConfig, record: &Record) -> Value {
    let mut extra_hosts = Vec::new();
    for host in &config.extra_hosts {
        extra_hosts.extend(host.names.iter().map(|name| format!("{name}:{}", host.address)));
    }
    let ulimits =
        config.ulimits.iter().map(|limit| json!({"Name": limit.name, "Hard": limit.hard, "Soft": limit.soft}));
    let limits = &config.resources;

    let actual = json!({
        "NetworkMode": record.network,
        "AutoRemove": record.auto_remove,
        "Mounts": record.asked_mounts.iter().map(mount).collect::<Vec<_>>(),
        "LogConfig": {"Type": record.log.name, "Config": record.log.options},
        "GroupAdd": list_or_null(&config.groups),
        "CapAdd": list_or_null(&config.cap_add),
        "CapDrop": list_or_null(&config.cap_drop),
        "ReadonlyRootfs": config.read_only,
        "Sysctls": config.sysctls,
        "Ulimits": ulimits.collect::<Vec<_>>(),
        "Dns": config.dns.servers,
        "DnsSearch": config.dns.search,
        "DnsOptions": config.dns.options,
        "ExtraHosts": list_or_null(&extra_hosts),
        "Init": config.init.then_some(true),
        "OomScoreAdj": config.oom_score_adj.unwrap_or(0),
        "NanoCpus": limits.nano_cpus.unwrap_or(0),
        "Memory": limits.memory.unwrap_or(0),
        "MemoryReservation": limits.memory_reservation.unwrap_or(0),
        "PidsLimit": limits.pids,
        "SecurityOpt": config.no_new_privileges.and_then(|on| on.then_some(["no-new-privileges"])),
    });

    let mut all = host_template();
    for (key, value) in [&actual, &record.host_json].into_iter().filter_map(Value::as_object).flatten() {
        all[key] = value.clone();
    }
    if all["LogConfig"]["Type"] == "" {
        all["LogConfig"]["Type"] = json!("json-file");
    }
    all
}

/// Overlays the client's settings on the defaults, ignoring unknown fields.
fn merge_defaults(template: Value, given: &Value) -> Value {
    let Value::Object(mut template) = template else { return template };
    let Value::Object(given) = given else { return Value::Object(template) };
    for (key, value) in given {
        if !value.is_null()
            && let Some((_, slot)) = template.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case(key))
        {
            let keeps_default = is_zero(value) && !slot.is_null();
            if !keeps_default {
                *slot = value.clone();
            }
        }
    }
    Value::Object(template)
}

/// Returns whether a value is what Go sends for an unset number or string.
fn is_zero(value: &Value) -> bool {
    value.as_u64() == Some(0) || value.as_str() == Some("")
}

fn config_template() -> Value {
    json!({
        "Hostname": "", "Domainname": "", "User": "", "AttachStdin": false, "AttachStdout": false,
        "AttachStderr": false, "ExposedPorts": null, "Tty": false, "OpenStdin": false, "StdinOnce": false,
        "Env": null, "Cmd": null, "Healthcheck": null, "Image": "", "Volumes": null, "WorkingDir": "",
        "Entrypoint": null, "OnBuild": null, "Labels": {}, "StopSignal": null, "StopTimeout": null,
    })
}

/// Parses `ConsoleSize` as rows and columns. As in Docker, a missing, zero or invalid size is ignored.
pub fn console_size(fields: &Fields<'_>) -> Option<(u16, u16)> {
    let size = fields.get("ConsoleSize")?.as_array()?;
    let number = |at: usize| size.get(at)?.as_u64().and_then(|number| u16::try_from(number).ok());
    Some((number(0)?, number(1)?)).filter(|(rows, columns)| *rows > 0 && *columns > 0)
}

/// Returns the default `HostConfig`.
fn host_template() -> Value {
    // Parse the JSON from a string, because the `json!` macro would exceed the compiler's recursion limit with this
    // many fields.
    serde_json::from_str(HOST_TEMPLATE).unwrap_or_default()
}

const HOST_TEMPLATE: &str = r#"{
        "Binds": null, "ContainerIDFile": "", "LogConfig": {"Type": "json-file", "Config": {}},
        "NetworkMode": "bridge", "PortBindings": {}, "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},
        "AutoRemove": false, "VolumeDriver": "", "VolumesFrom": null, "ConsoleSize": [0, 0], "CapAdd": null,
        "CapDrop": null, "CgroupnsMode": "private", "Dns": [], "DnsOptions": [], "DnsSearch": [],
        "ExtraHosts": null, "GroupAdd": null, "IpcMode": "private", "Cgroup": "", "Links": null, "OomScoreAdj": 0,
        "PidMode": "", "Privileged": false, "PublishAllPorts": false, "ReadonlyRootfs": false,
        "SecurityOpt": null, "Tmpfs": null, "UTSMode": "", "UsernsMode": "", "ShmSize": 67108864, "Sysctls": null,
        "Runtime": "runc", "Isolation": "", "CpuShares": 0, "Memory": 0, "NanoCpus": 0, "CgroupParent": "",
        "BlkioWeight": 0, "CpuPeriod": 0, "CpuQuota": 0, "CpuRealtimePeriod": 0, "CpuRealtimeRuntime": 0,
        "CpusetCpus": "", "CpusetMems": "", "Devices": [], "DeviceCgroupRules": null, "DeviceRequests": null,
        "MemoryReservation": 0, "MemorySwap": 0, "MemorySwappiness": null, "OomKillDisable": null,
        "PidsLimit": null, "Ulimits": [], "CpuCount": 0, "CpuPercent": 0, "IOMaximumIOps": 0,
        "IOMaximumBandwidth": 0, "Mounts": null, "Init": null, "MaskedPaths": null, "ReadonlyPaths": null
    }"#;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn host(host: Value) -> Result<CreateContainer> {
        read_create(&json!({"Image": "x", "HostConfig": host}))
    }

    #[test]
    fn the_template_is_an_object() {
        assert!(host_template().as_object().is_some_and(|map| map.len() > 50));
    }

    #[test]
    fn short_mounts_are_binds_volumes_or_anonymous() {
        let request =
            host(json!({"Binds": ["/a:/b:ro", "vol:/c", "/d"], "Tmpfs": {"/t": "size=64m,mode=1770"}})).unwrap();
        let kinds: Vec<_> = request.mounts.iter().map(|m| (m.kind, m.source.as_str(), m.target.as_str())).collect();
        assert_eq!(kinds[0], (MountKind::Bind, "/a", "/b"));
        assert!(request.mounts[0].read_only && request.mounts[0].bind_create_mountpoint);
        assert_eq!(kinds[1], (MountKind::Volume, "vol", "/c"));
        assert_eq!(kinds[2], (MountKind::Volume, "", "/d"));
        assert_eq!((request.mounts[3].tmpfs_size_bytes, request.mounts[3].tmpfs_mode), (64 << 20, 0o1770));
        for bad in ["a:b:c:d", ":x", "a:relative", "/a:/b:nonsense"] {
            assert!(host(json!({"Binds": [bad]})).is_err(), "{bad}");
        }
    }

    #[test]
    fn docker_cli_defaults_count_as_unset() {
        let request = host(json!({
            "MemorySwappiness": -1, "OomKillDisable": false, "ConsoleSize": [24, 80], "BlkioDeviceReadBps": [],
            "MaskedPaths": null, "NetworkMode": "default", "ShmSize": 0, "MemorySwap": 0, "PidsLimit": 0,
            "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0}, "LogConfig": {"Type": "", "Config": {}},
        }))
        .unwrap();
        assert_eq!(request.network, "bridge");
        assert_eq!(request.host_json["LogConfig"], json!({"Type": "json-file", "Config": {}}));
        assert_eq!((request.restart, request.config.oom_score_adj), (RestartPolicy::No, None));
        assert_eq!(request.config.console_size, Some((24, 80)));
        for none in [json!([0, 0]), json!([24]), json!([70_000, 80]), json!(null)] {
            assert_eq!(host(json!({"ConsoleSize": none})).unwrap().config.console_size, None);
        }
    }

    #[test]
    fn parses_multiple_networks_with_addresses_and_aliases() {
        let request = read_create(&json!({
            "Image": "x",
            "HostConfig": {"NetworkMode": "front", "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}},
            "NetworkingConfig": {"EndpointsConfig": {
                "back": {"Aliases": ["db"], "GwPriority": 5},
                "front": {"IPAMConfig": {"IPv4Address": "10.0.0.9"}, "MacAddress": "02-00-00-00-00-01"},
            }},
        }))
        .unwrap();

        let [front, back] = &request.attachments[..] else { panic!("{:?}", request.attachments) };
        assert_eq!((front.network.as_str(), front.wish.ipv4), ("front", Some([10, 0, 0, 9].into())));
        assert_eq!(front.wish.mac.unwrap().to_string(), "02:00:00:00:00:01");
        assert_eq!((back.aliases.as_slice(), back.gateway_priority), (["db".to_owned()].as_slice(), 5));
        assert_eq!(request.ports.publish.len(), 1);
    }

    #[test]
    fn invalid_network_settings_fail_with_dockers_messages() {
        let refused = |body: Value| read_create(&body).unwrap_err().to_string();
        let endpoint = |settings: Value| {
            let networking = json!({"EndpointsConfig": {"n": settings}});
            json!({"Image": "x", "HostConfig": {"NetworkMode": "n"}, "NetworkingConfig": networking})
        };
        assert_eq!(
            refused(endpoint(json!({"IPAMConfig": {"IPv4Address": "x"}}))),
            "invalid config for network n: invalid endpoint settings:\ninvalid IPv4 address: x"
        );
        assert!(refused(endpoint(json!({"MacAddress": "x"}))).contains("invalid MAC address x"));

        // A container that shares another container's network can't have network settings of its own.
        let shared = |mut host: Value| {
            host["NetworkMode"] = json!("container:other");
            json!({"Image": "x", "HostConfig": host})
        };
        assert_eq!(
            refused(shared(json!({"PortBindings": {"80/tcp": []}, "PublishAllPorts": true}))),
            "conflicting options: port publishing and the container type network mode"
        );
        assert_eq!(refused(shared(json!({"Dns": ["1.1.1.1"]}))), "conflicting options: dns and the network mode");
        assert!(read_create(&shared(json!({}))).unwrap().attachments.is_empty());
    }

    #[test]
    fn restart_policies_that_contradict_are_refused() {
        for (host_config, message) in [
            (
                json!({"RestartPolicy": {"Name": "always", "MaximumRetryCount": 2}}),
                "maximum retry count can only be used with 'on-failure'",
            ),
            (json!({"RestartPolicy": {"Name": "sometimes"}}), "unknown policy 'sometimes'"),
            (json!({"RestartPolicy": {"Name": "always"}, "AutoRemove": true}), "can't create 'AutoRemove' container"),
        ] {
            assert!(host(host_config).unwrap_err().to_string().contains(message), "{message}");
        }
    }
}
