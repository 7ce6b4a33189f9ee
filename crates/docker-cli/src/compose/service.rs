//! Converts a Compose service to an Engine API service spec.

use super::objects::DEFAULT;
use super::{File, is_external, labels, scoped};
use crate::flags::{ValueError, parse_bytes, parse_cpus};
use crate::spec::create::effective_capabilities;
use crate::spec::json::{object_mut, set, strings};
use crate::spec::networks::is_user_defined;
use docker_api::time::{TimeError, parse_duration};
use serde_json::{Map, Value, json};

pub use crate::compat::{references, spec};

/// The service label that records the image name as written in the Compose file. The image in the service spec can
/// differ from that name, because it may be pinned to a digest.
pub const IMAGE: &str = "com.docker.stack.image";

/// A Compose service that can't be converted to a spec.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServiceError {
    #[error("undefined {what} {name:?}")]
    Undefined { what: String, name: String },
    #[error("replicas can only be used with replicated or replicated-job mode")]
    GlobalReplicas,
    #[error("unknown mode: {other}")]
    UnknownMode { other: String },
    #[error(
        "invalid restart policy: unknown policy '{other}' (must be one of 'no', 'always', 'on-failure', or 'unless-stopped')"
    )]
    UnknownRestartPolicy { other: String },
    #[error("invalid restart policy format: maximum retry count must be an integer")]
    RetryCount,
    #[error("test and disable can't be set at the same time")]
    DisabledWithTest,
    #[error("undefined network {network:?}")]
    UndefinedNetwork { network: String },
    #[error("volume type must be volume, bind, tmpfs, npipe, or cluster")]
    UnknownMountType,
    #[error("{options} options are incompatible with type {kind}")]
    MixedMountOptions { options: String, kind: String },
    #[error("invalid {kind} source, source cannot be empty")]
    MissingMountSource { kind: String },
    #[error("invalid tmpfs source, source must be empty")]
    TmpfsSource,
    #[error("undefined volume {name:?}")]
    UndefinedVolume { name: String },
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error(transparent)]
    Duration(#[from] TimeError),
}

/// Returns a service's secrets or configs. Each entry pairs the object's name in the swarm with its target file in the
/// container.
pub(crate) fn file_references(
    stack: &str,
    service: &Value,
    kind: &str,
    known: &Map<String, Value>,
) -> Result<Vec<(String, Value)>, ServiceError> {
    let mut out = Vec::new();
    for reference in service[kind].as_array().into_iter().flatten() {
        let source = reference["source"].as_str().unwrap_or("");
        let what = kind.trim_end_matches('s');
        let definition = known
            .get(source)
            .ok_or_else(|| ServiceError::Undefined { what: what.to_owned(), name: source.to_owned() })?;

        let file = json!({
            "Name": text_or(reference, "target", source),
            "UID": text_or(reference, "uid", "0"),
            "GID": text_or(reference, "gid", "0"),
            "Mode": reference["mode"].as_u64().unwrap_or(0o444),
        });
        out.push((scoped(stack, source, definition), json!({ "File": file })));
    }

    out.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(out)
}

/// Returns the string in the field `key`, or `default` if it is missing or empty.
fn text_or<'a>(object: &'a Value, key: &str, default: &'a str) -> &'a str {
    object[key].as_str().filter(|value| !value.is_empty()).unwrap_or(default)
}

/// Builds a service spec. `secrets` and `configs` list the secrets and configs that the service uses, with their IDs
/// already filled in.
pub(crate) fn build_spec(
    stack: &str,
    name: &str,
    file: &File,
    secrets: Vec<Value>,
    configs: Vec<Value>,
) -> Result<Value, ServiceError> {
    let service = &file.services[name];
    let deploy = &service["deploy"];
    let container = container_spec(stack, service, file, secrets, configs)?;

    let mut task = json!({ "ContainerSpec": container, "Resources": resources(&deploy["resources"])? });
    set(&mut task, "RestartPolicy", restart(service)?);
    task["Placement"] = placement(deploy);
    set(&mut task, "Networks", attachments(stack, name, file)?);
    if service["logging"].is_object() {
        task["LogDriver"] = log_driver(&service["logging"]);
    }
    object_mut(&mut task).insert("ForceUpdate".into(), 0.into());

    let mut own_labels = labels(stack, deploy);
    own_labels[IMAGE] = service["image"].clone();
    let mut spec =
        json!({ "Name": format!("{stack}_{name}"), "Labels": own_labels, "TaskTemplate": task, "Mode": mode(deploy)? });
    set(&mut spec, "UpdateConfig", update(&deploy["update_config"])?);
    set(&mut spec, "RollbackConfig", update(&deploy["rollback_config"])?);
    spec["EndpointSpec"] = endpoint_spec(service);
    Ok(spec)
}

fn log_driver(logging: &Value) -> Value {
    let mut driver = json!({ "Name": logging["driver"].as_str().unwrap_or("") });
    set(&mut driver, "Options", logging["options"].clone());
    driver
}

/// Converts a Compose service to a `ContainerSpec`. The order of list items and the empty `Privileges` match Docker's,
/// because any difference restarts tasks on a redeploy.
fn container_spec(
    stack: &str,
    service: &Value,
    file: &File,
    secrets: Vec<Value>,
    configs: Vec<Value>,
) -> Result<Value, ServiceError> {
    let mut container = json!({ "Image": service["image"] });
    for (key, field) in [
        ("Command", "entrypoint"),
        ("Args", "command"),
        ("Hostname", "hostname"),
        ("Dir", "working_dir"),
        ("User", "user"),
        ("StopSignal", "stop_signal"),
        ("TTY", "tty"),
        ("OpenStdin", "stdin_open"),
        ("ReadOnly", "read_only"),
        ("Isolation", "isolation"),
        ("Sysctls", "sysctls"),
    ] {
        set(&mut container, key, service[field].clone());
    }

    // `set` would drop `false` and 0, which are meaningful in these two fields.
    if service["init"].is_boolean() {
        object_mut(&mut container).insert("Init".into(), service["init"].clone());
    }
    if let Some(grace) = duration(&service["stop_grace_period"])? {
        object_mut(&mut container).insert("StopGracePeriod".into(), grace.into());
    }

    set(&mut container, "Env", environment(service).into());
    set(&mut container["Privileges"], "CredentialSpec", credential_spec(service));
    set(&mut container, "Hosts", hosts_file_lines(service));
    set(&mut container, "DNSConfig", dns_config(service));
    set(&mut container, "Healthcheck", health(&service["healthcheck"])?);
    set(&mut container, "Mounts", mounts(stack, service, file)?);
    set(&mut container, "Secrets", secrets.into());
    set(&mut container, "Configs", configs.into());

    let (add, drop) = effective_capabilities(&strings(service, "cap_add"), &strings(service, "cap_drop"));
    set(&mut container, "CapabilityAdd", add.into());
    set(&mut container, "CapabilityDrop", drop.into());

    set(&mut container, "Ulimits", ulimits(service));
    object_mut(&mut container).insert("Labels".into(), labels(stack, service));
    Ok(container)
}

fn credential_spec(service: &Value) -> Value {
    let mut credentials = json!({});
    for (key, field) in [("Config", "config"), ("File", "file"), ("Registry", "registry")] {
        set(&mut credentials, key, service["credential_spec"][field].clone());
    }
    credentials
}

/// Converts each `NAME:IP` in `extra_hosts` to `IP NAME`.
fn hosts_file_lines(service: &Value) -> Value {
    let line = |entry: String| entry.split_once(':').map(|(name, ip)| format!("{ip} {name}"));
    strings(service, "extra_hosts").into_iter().filter_map(line).collect()
}

fn dns_config(service: &Value) -> Value {
    let mut dns = json!({});
    set(&mut dns, "Nameservers", service["dns"].clone());
    set(&mut dns, "Search", service["dns_search"].clone());
    dns
}

fn ulimits(service: &Value) -> Value {
    let mut limits: Vec<Value> = service["ulimits"].as_object().into_iter().flatten().map(limit).collect();
    limits.sort_by(|a, b| a["Name"].as_str().cmp(&b["Name"].as_str()));
    limits.into()
}

/// Returns the sorted `NAME=VALUE` entries. A variable without a value is just `NAME`.
fn environment(service: &Value) -> Vec<String> {
    let mut env = Vec::new();
    for (name, value) in service["environment"].as_object().into_iter().flatten() {
        env.push(match value.as_str() {
            Some(value) => format!("{name}={value}"),
            None => name.clone(),
        });
    }
    env.sort();
    env
}

fn placement(deploy: &Value) -> Value {
    let mut placement = json!({});
    set(&mut placement, "Constraints", deploy["placement"]["constraints"].clone());
    let preferences = deploy["placement"]["preferences"].as_array().into_iter().flatten();
    let spread = |preference: &Value| json!({ "Spread": { "SpreadDescriptor": preference["spread"] } });
    set(&mut placement, "Preferences", preferences.map(spread).collect());
    set(&mut placement, "MaxReplicas", deploy["placement"]["max_replicas_per_node"].clone());
    placement
}

fn endpoint_spec(service: &Value) -> Value {
    let mut endpoint = json!({});
    set(&mut endpoint, "Mode", service["deploy"]["endpoint_mode"].as_str().map(str::to_lowercase).into());
    let mut ports: Vec<Value> = service["ports"].as_array().into_iter().flatten().map(port).collect();
    ports.sort_by_key(|port| port["PublishedPort"].as_u64());
    set(&mut endpoint, "Ports", ports.into());
    endpoint
}

fn duration(value: &Value) -> Result<Option<i64>, ServiceError> {
    let Some(text) = value.as_str() else { return Ok(None) };
    Ok(Some(parse_duration(text)?))
}

fn mode(deploy: &Value) -> Result<Value, ServiceError> {
    let replicas = &deploy["replicas"];
    let given = |key: &str| if replicas.is_null() { json!({}) } else { json!({ key: replicas }) };
    match deploy["mode"].as_str().unwrap_or("") {
        "global" | "global-job" if !replicas.is_null() => Err(ServiceError::GlobalReplicas),
        "global" => Ok(json!({ "Global": {} })),
        "global-job" => Ok(json!({ "GlobalJob": {} })),
        "replicated-job" => {
            let mut job = given("MaxConcurrent");
            set(&mut job, "TotalCompletions", replicas.clone());
            Ok(json!({ "ReplicatedJob": job }))
        }
        "replicated" | "" => Ok(json!({ "Replicated": given("Replicas") })),
        other => Err(ServiceError::UnknownMode { other: other.to_owned() }),
    }
}

fn update(config: &Value) -> Result<Value, ServiceError> {
    if !config.is_object() {
        return Ok(Value::Null);
    }

    let mut out = json!({ "Parallelism": config["parallelism"].as_u64().unwrap_or(1) });
    for (key, field) in [("Delay", "delay"), ("Monitor", "monitor")] {
        set(&mut out, key, duration(&config[field])?.unwrap_or(0).into());
    }
    for (key, field) in [("FailureAction", "failure_action"), ("Order", "order")] {
        set(&mut out, key, config[field].clone());
    }
    object_mut(&mut out).insert("MaxFailureRatio".into(), json!(config["max_failure_ratio"].as_f64().unwrap_or(0.0)));
    Ok(out)
}

/// Converts `deploy.restart_policy`, falling back to the standalone `restart` option.
fn restart(service: &Value) -> Result<Value, ServiceError> {
    let policy = &service["deploy"]["restart_policy"];
    if !policy.is_object() {
        return standalone_restart(service["restart"].as_str().unwrap_or(""));
    }

    let mut out = json!({});
    set(&mut out, "Condition", policy["condition"].clone());
    for (key, field) in [("Delay", "delay"), ("Window", "window")] {
        if let Some(nanos) = duration(&policy[field])? {
            object_mut(&mut out).insert(key.into(), nanos.into());
        }
    }
    if !policy["max_attempts"].is_null() {
        object_mut(&mut out).insert("MaxAttempts".into(), policy["max_attempts"].clone());
    }
    Ok(out)
}

/// Converts a container's restart policy, such as `on-failure:3`.
fn standalone_restart(text: &str) -> Result<Value, ServiceError> {
    let (name, count) = match text.split_once(':') {
        Some((name, count)) => (name, Some(count)),
        None => (text, None),
    };
    let condition = match name {
        "" | "no" => return Ok(Value::Null),
        "always" | "unless-stopped" => "any",
        "on-failure" => "on-failure",
        other => return Err(ServiceError::UnknownRestartPolicy { other: other.to_owned() }),
    };

    let mut out = json!({ "Condition": condition });
    if let Some(count) = count {
        let count: u64 = count.parse().map_err(|_| ServiceError::RetryCount)?;
        set(&mut out, "MaxAttempts", count.into());
    }
    Ok(out)
}

fn resources(resources: &Value) -> Result<Value, ServiceError> {
    let mut out = json!({});
    for (key, field) in [("Limits", "limits"), ("Reservations", "reservations")] {
        if resources[field].is_object() {
            object_mut(&mut out).insert(key.into(), resource_amounts(&resources[field])?);
        }
    }
    Ok(out)
}

/// Converts either the limits or the reservations.
fn resource_amounts(amounts: &Value) -> Result<Value, ServiceError> {
    let mut out = json!({});
    if let Some(cpus) = amounts["cpus"].as_str().filter(|cpus| !cpus.is_empty()) {
        set(&mut out, "NanoCPUs", parse_cpus(cpus)?.into());
    }
    if let Some(memory) = amounts["memory"].as_str() {
        set(&mut out, "MemoryBytes", parse_bytes(memory)?.into());
    }
    set(&mut out, "Pids", amounts["pids"].clone());

    let generic = amounts["generic_resources"].as_array().into_iter().flatten().map(|resource| {
        let resource = &resource["discrete_resource_spec"];
        json!({ "DiscreteResourceSpec": { "Kind": resource["kind"], "Value": resource["value"] } })
    });
    set(&mut out, "GenericResources", generic.collect());
    Ok(out)
}

fn health(check: &Value) -> Result<Value, ServiceError> {
    if !check.is_object() {
        return Ok(Value::Null);
    }
    if check["disable"] == true {
        if check["test"].is_array() {
            return Err(ServiceError::DisabledWithTest);
        }
        return Ok(json!({ "Test": ["NONE"] }));
    }

    let mut out = json!({});
    set(&mut out, "Test", check["test"].clone());
    for (key, field) in [
        ("Interval", "interval"),
        ("Timeout", "timeout"),
        ("StartPeriod", "start_period"),
        ("StartInterval", "start_interval"),
    ] {
        set(&mut out, key, duration(&check[field])?.unwrap_or(0).into());
    }
    set(&mut out, "Retries", check["retries"].clone());
    Ok(out)
}

fn limit((name, limit): (&String, &Value)) -> Value {
    let (soft, hard) = if limit.is_object() { (&limit["soft"], &limit["hard"]) } else { (limit, limit) };
    json!({ "Name": name, "Soft": soft, "Hard": hard })
}

fn port(port: &Value) -> Value {
    let mut out = json!({});
    for (key, field) in
        [("Protocol", "protocol"), ("TargetPort", "target"), ("PublishedPort", "published"), ("PublishMode", "mode")]
    {
        set(&mut out, key, port[field].clone());
    }
    out
}

fn attachments(stack: &str, name: &str, file: &File) -> Result<Value, ServiceError> {
    let fallback = Map::from_iter([(DEFAULT.to_owned(), Value::Null)]);
    let networks = file.services[name]["networks"].as_object().filter(|map| !map.is_empty()).unwrap_or(&fallback);

    let mut out: Vec<Value> = Vec::new();
    for (network, settings) in networks {
        let definition = file.networks.get(network);
        if definition.is_none() && network != DEFAULT {
            return Err(ServiceError::UndefinedNetwork { network: network.to_owned() });
        }

        let target = scoped(stack, network, definition.unwrap_or(&Value::Null));
        let mut aliases = strings(settings, "aliases");
        if is_user_defined(&target) {
            aliases.push(name.to_owned());
        }
        let mut attachment = json!({ "Target": target });
        set(&mut attachment, "Aliases", aliases.into());
        set(&mut attachment, "DriverOpts", settings["driver_opts"].clone());
        out.push(attachment);
    }

    out.sort_by(|a, b| a["Target"].as_str().cmp(&b["Target"].as_str()));
    Ok(out.into())
}

fn mounts(stack: &str, service: &Value, file: &File) -> Result<Value, ServiceError> {
    let mounts = service["volumes"].as_array().into_iter().flatten();
    mounts.map(|mount| self::mount(stack, mount, file)).collect()
}

fn mount(stack: &str, mount: &Value, file: &File) -> Result<Value, ServiceError> {
    let kind = text_or(mount, "type", "volume");
    let source = mount["source"].as_str().unwrap_or("");
    check_mount(mount, kind, source)?;

    let mut out = json!({ "Type": kind });
    set(&mut out, "Source", source.into());
    set(&mut out, "Target", mount["target"].clone());
    set(&mut out, "ReadOnly", mount["read_only"].clone());
    set(&mut out, "Consistency", mount["consistency"].clone());

    match kind {
        "bind" => set(&mut out, "BindOptions", one_option("Propagation", &mount["bind"]["propagation"])),
        "image" => set(&mut out, "ImageOptions", one_option("Subpath", &mount["image"]["subpath"])),
        "tmpfs" => set(&mut out, "TmpfsOptions", one_option("SizeBytes", &mount["tmpfs"]["size"])),
        // An anonymous volume has no options.
        _ if source.is_empty() => {}
        _ => {
            let definition =
                file.volumes.get(source).ok_or_else(|| ServiceError::UndefinedVolume { name: source.to_owned() })?;
            out["Source"] = scoped(stack, source, definition).into();
            set(&mut out, "VolumeOptions", volume_options(stack, mount, definition));
        }
    }
    Ok(out)
}

/// Returns an object with one field, or with none if `value` is empty.
fn one_option(key: &str, value: &Value) -> Value {
    let mut options = json!({});
    set(&mut options, key, value.clone());
    options
}

fn check_mount(mount: &Value, kind: &str, source: &str) -> Result<(), ServiceError> {
    if !["volume", "bind", "tmpfs", "image"].contains(&kind) {
        return Err(ServiceError::UnknownMountType);
    }
    let options =
        ["volume", "bind", "tmpfs", "image"].into_iter().find(|other| *other != kind && mount[*other].is_object());
    if let Some(options) = options {
        return Err(ServiceError::MixedMountOptions { options: options.to_owned(), kind: kind.to_owned() });
    }

    match (kind, source) {
        ("bind" | "image", "") => return Err(ServiceError::MissingMountSource { kind: kind.to_owned() }),
        ("tmpfs", source) if !source.is_empty() => return Err(ServiceError::TmpfsSource),
        _ => {}
    }
    Ok(())
}

/// Combines the options of a named volume's mount with those of its top-level definition.
fn volume_options(stack: &str, mount: &Value, definition: &Value) -> Value {
    let mut type_options = json!({});
    set(&mut type_options, "NoCopy", mount["volume"]["nocopy"].clone());
    set(&mut type_options, "Subpath", mount["volume"]["subpath"].clone());
    if !is_external(definition) {
        object_mut(&mut type_options).insert("Labels".into(), labels(stack, definition));
        let mut driver = json!({});
        set(&mut driver, "Name", definition["driver"].clone());
        set(&mut driver, "Options", definition["driver_opts"].clone());
        set(&mut type_options, "DriverConfig", driver);
    }
    type_options
}
