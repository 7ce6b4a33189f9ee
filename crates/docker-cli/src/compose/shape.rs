//! The Compose file schema: the fields, in Docker's output order, and the expansion of short syntax.
//!
//! Error messages match Docker's and name the field, as in `services.web.ports must be a list`.

use super::{LoadOptions, template, volume};
use crate::flags::parse_bytes;
use crate::spec::ports::{bindings, configurations};
use crate::spec::values::split_words;
use docker_api::time::{format_duration, parse_duration};
use serde_json::{Map, Value, json};

/// The fields of a YAML mapping, each with its name and its expected type ([`Shape`]).
pub type Fields = &'static [(&'static str, Shape)];

/// The expected type of a value.
#[derive(Debug, Clone, Copy)]
pub enum Shape {
    /// A string.
    Text,
    /// An integer.
    Integer,
    /// Any number.
    Number,
    /// A boolean.
    Boolean,
    /// A duration such as `1m30s`.
    Duration,
    /// A size such as `64M`, normalized to bytes.
    Bytes,
    /// A list of strings or numbers.
    Texts,
    /// A string or a list of strings.
    OneOrMore,
    /// A command line or a list of arguments.
    Words,
    /// A health check test: a shell command or a list of arguments.
    Test,
    /// A mapping or a list of `NAME=VALUE` strings. The `bool` decides what a name without a value gets: null if
    /// `true`, or an empty string if `false`.
    Pairs(bool),
    /// Host entries in the form `NAME:ADDRESS`. If they are written as a YAML list, their order is preserved.
    Hosts,
    /// Published ports.
    Ports,
    /// A service's mounts.
    Volumes,
    /// A service's secret or config references.
    References,
    /// A service's networks, as a list of names or a mapping.
    Networks,
    /// A ulimit: a single value, or soft and hard values.
    Limit,
    /// The `external` option: either a boolean or, in the legacy form, a mapping that holds the external object's
    /// `name`.
    External,
    /// A mapping with these fields.
    Fields(Fields),
    /// A list whose items have this shape.
    Each(&'static Shape),
    /// A mapping from arbitrary names to values of this shape.
    Named(&'static Shape),
    /// The `build` option: a context directory or a mapping. It is parsed, but nothing is built.
    Build,
    /// Any value. Used for ignored options.
    Anything,
}

use Shape::*;

const UPDATE: Fields = &[
    ("parallelism", Integer),
    ("delay", Duration),
    ("failure_action", Text),
    ("monitor", Duration),
    ("max_failure_ratio", Number),
    ("order", Text),
];

const DISCRETE: Fields = &[("discrete_resource_spec", Fields(&[("kind", Text), ("value", Integer)]))];

const DEPLOY: Fields = &[
    ("mode", Text),
    ("replicas", Integer),
    ("labels", Pairs(false)),
    ("update_config", Fields(UPDATE)),
    ("rollback_config", Fields(UPDATE)),
    (
        "resources",
        Fields(&[
            ("limits", Fields(&[("cpus", Text), ("memory", Bytes), ("pids", Integer)])),
            (
                "reservations",
                Fields(&[("cpus", Text), ("memory", Bytes), ("generic_resources", Each(&Fields(DISCRETE)))]),
            ),
        ]),
    ),
    (
        "restart_policy",
        Fields(&[("condition", Text), ("delay", Duration), ("max_attempts", Integer), ("window", Duration)]),
    ),
    (
        "placement",
        Fields(&[
            ("constraints", Texts),
            ("preferences", Each(&Fields(&[("spread", Text)]))),
            ("max_replicas_per_node", Integer),
        ]),
    ),
    ("endpoint_mode", Text),
];

const HEALTH: Fields = &[
    ("test", Test),
    ("timeout", Duration),
    ("interval", Duration),
    ("retries", Integer),
    ("start_period", Duration),
    ("start_interval", Duration),
    ("disable", Boolean),
];

const PORT: Fields = &[("mode", Text), ("target", Integer), ("published", Integer), ("protocol", Text)];

const VOLUME: Fields = &[
    ("type", Text),
    ("source", Text),
    ("target", Text),
    ("read_only", Boolean),
    ("consistency", Text),
    ("bind", Fields(&[("propagation", Text)])),
    ("volume", Fields(&[("nocopy", Boolean), ("subpath", Text)])),
    ("image", Fields(&[("subpath", Text)])),
    ("tmpfs", Fields(&[("size", Integer)])),
];

const REFERENCE: Fields = &[("source", Text), ("target", Text), ("uid", Text), ("gid", Text), ("mode", Integer)];

/// The `build` fields that are kept. The other fields matter only to an image builder and are dropped.
const BUILD: Fields = &[
    ("context", Text),
    ("dockerfile", Text),
    ("args", Pairs(true)),
    ("labels", Pairs(false)),
    ("cache_from", Texts),
    ("extra_hosts", Hosts),
    ("network", Text),
    ("target", Text),
];

const ATTACHMENT: Fields =
    &[("aliases", Texts), ("driver_opts", Pairs(false)), ("ipv4_address", Text), ("ipv6_address", Text)];

/// The fields of a service.
pub const SERVICE: Fields = &[
    ("build", Build),
    ("cap_add", Texts),
    ("cap_drop", Texts),
    ("cgroupns_mode", Text),
    ("cgroup_parent", Text),
    ("command", Words),
    ("configs", References),
    ("container_name", Text),
    ("credential_spec", Fields(&[("config", Text), ("file", Text), ("registry", Text)])),
    ("depends_on", Texts),
    ("deploy", Fields(DEPLOY)),
    ("devices", Texts),
    ("dns", OneOrMore),
    ("dns_search", OneOrMore),
    ("domainname", Text),
    ("entrypoint", Words),
    ("environment", Pairs(true)),
    ("env_file", OneOrMore),
    ("expose", Texts),
    ("external_links", Texts),
    ("extra_hosts", Hosts),
    ("hostname", Text),
    ("healthcheck", Fields(HEALTH)),
    ("image", Text),
    ("init", Boolean),
    ("ipc", Text),
    ("isolation", Text),
    ("labels", Pairs(false)),
    ("links", Texts),
    ("logging", Fields(&[("driver", Text), ("options", Pairs(false))])),
    ("mac_address", Text),
    ("network_mode", Text),
    ("networks", Networks),
    ("pid", Text),
    ("ports", Ports),
    ("privileged", Boolean),
    ("read_only", Boolean),
    ("restart", Text),
    ("secrets", References),
    ("security_opt", Texts),
    ("shm_size", Anything),
    ("stdin_open", Boolean),
    ("stop_grace_period", Duration),
    ("stop_signal", Text),
    ("sysctls", Pairs(false)),
    ("tmpfs", OneOrMore),
    ("tty", Boolean),
    ("ulimits", Named(&Limit)),
    ("user", Text),
    ("oom_score_adj", Integer),
    ("userns_mode", Text),
    ("volumes", Volumes),
    ("working_dir", Text),
];

/// The fields of a network.
pub const NETWORK: Fields = &[
    ("name", Text),
    ("driver", Text),
    ("driver_opts", Pairs(false)),
    ("ipam", Fields(&[("driver", Text), ("config", Each(&Fields(&[("subnet", Text)])))])),
    ("external", External),
    ("internal", Boolean),
    ("attachable", Boolean),
    ("labels", Pairs(false)),
];

/// The fields of a named volume.
pub const NAMED_VOLUME: Fields = &[
    ("name", Text),
    ("driver", Text),
    ("driver_opts", Pairs(false)),
    ("external", External),
    ("labels", Pairs(false)),
];

/// The fields of a secret or config.
pub const CONTENT: Fields = &[
    ("name", Text),
    ("file", Text),
    ("external", External),
    ("labels", Pairs(false)),
    ("driver", Text),
    ("driver_opts", Pairs(false)),
    ("template_driver", Text),
];

/// Validates the value at the field path `at` and expands its short syntax.
pub fn read(shape: Shape, value: &Value, at: &str, env: &LoadOptions<'_>) -> Result<Value, String> {
    let must = |what: &str| Err(format!("{at} must be a {what}"));
    let list = || value.as_array().ok_or_else(|| format!("{at} must be a list"));
    let item = |shape: Shape, (number, value): (usize, &Value)| read(shape, value, &format!("{at}.{number}"), env);
    let each = |shape: Shape| -> Result<Value, String> {
        list()?.iter().enumerate().map(|entry| item(shape, entry)).collect::<Result<_, _>>().map(Value::Array)
    };
    Ok(match shape {
        Text | Duration | Bytes => {
            let Value::String(text) = value else { return must("string") };
            let text = interpolate(text, at, env)?;
            match shape {
                Duration => {
                    let nanos =
                        parse_duration(&text).map_err(|_| format!("{at} does not match format \"duration\""))?;
                    format_duration(nanos).into()
                }
                Bytes => parse_bytes(&text)?.to_string().into(),
                _ => text.into(),
            }
        }
        Integer => match value {
            Value::Number(number) if !number.is_f64() => value.clone(),
            Value::String(text) => json!(cast::<i64>(text, at, "integer", env)?),
            _ => return must("integer"),
        },
        Number => match value {
            Value::Number(_) => value.clone(),
            Value::String(text) => json!(cast::<f64>(text, at, "number", env)?),
            _ => return must("number"),
        },
        Boolean => match value {
            Value::Bool(_) => value.clone(),
            Value::String(text) => match interpolate(text, at, env)?.to_lowercase().as_str() {
                interpolated if interpolated == text => return must("boolean"),
                "y" | "yes" | "true" | "on" => true.into(),
                "n" | "no" | "false" | "off" => false.into(),
                other => return Err(cast_error(at, &format!("invalid boolean: {other}"))),
            },
            _ => return must("boolean"),
        },
        Texts => list()?
            .iter()
            .enumerate()
            .map(|(number, entry)| scalar(entry, &format!("{at}.{number}"), env).map(Value::from))
            .collect::<Result<_, _>>()?,
        OneOrMore if value.is_string() => json!([scalar(value, at, env)?]),
        OneOrMore => read(Texts, value, at, env)?,
        Words if value.is_string() => json!(split_words(&scalar(value, at, env)?)?),
        Words => read(Texts, value, at, env)?,
        Test if value.is_string() => json!(["CMD-SHELL", scalar(value, at, env)?]),
        Test => read(Texts, value, at, env)?,
        Pairs(bare) => Value::Object(pairs(value, at, env, bare)?),
        Hosts => hosts(value, at, env)?,
        Ports => {
            let mut ports = Vec::new();
            for (number, port) in list()?.iter().enumerate() {
                if port.is_object() {
                    ports.push(item(Fields(PORT), (number, port))?);
                } else {
                    let text = scalar(port, &format!("{at}.{number}"), env)?;
                    let bindings = bindings(&text)?;
                    for binding in
                        bindings.iter().filter(|binding| !matches!(binding.host_ip.as_str(), "" | "0.0.0.0" | "::"))
                    {
                        let address = if binding.host_ip.contains(':') {
                            format!("[{}]", binding.host_ip)
                        } else {
                            binding.host_ip.clone()
                        };
                        (env.warn)(&format!(
                            "ignoring IP-address ({address}:{}:{}) service will listen on '0.0.0.0'",
                            binding.host_port(),
                            binding.key()
                        ));
                    }
                    ports.extend(configurations(bindings).iter().map(compose_port));
                }
            }
            Value::Array(ports)
        }
        Volumes => list()?.iter().enumerate().map(|entry| mount(item, entry, at, env)).collect::<Result<_, _>>()?,
        References => list()?
            .iter()
            .enumerate()
            .map(|(number, entry)| match entry {
                Value::String(_) => Ok(json!({ "source": scalar(entry, &format!("{at}.{number}"), env)? })),
                _ => item(Fields(REFERENCE), (number, entry)),
            })
            .collect::<Result<_, _>>()?,
        Networks => match value {
            Value::Array(names) => {
                let names = names.iter().map(|name| Ok((scalar(name, at, env)?, Value::Null)));
                Value::Object(names.collect::<Result<_, String>>()?)
            }
            _ => named(&Fields(ATTACHMENT), value, at, env)?,
        },
        Limit if value.is_object() => read(Fields(&[("soft", Integer), ("hard", Integer)]), value, at, env)?,
        Limit => read(Integer, value, at, env)?,
        External if value.is_object() => read(Fields(&[("name", Text)]), value, at, env)?,
        External => read(Boolean, value, at, env)?,
        Fields(fields) => Value::Object(known(fields, value, at, env)?),
        Each(shape) => each(*shape)?,
        Named(shape) => named(shape, value, at, env)?,
        Build => match value {
            Value::String(_) => json!({ "context": scalar(value, at, env)? }),
            Value::Object(map) => {
                let ours = map.iter().filter(|(name, _)| BUILD.iter().any(|(known, _)| known == name));
                let ours = ours.map(|(name, value)| (name.clone(), value.clone())).collect();
                Value::Object(known(BUILD, &Value::Object(ours), at, env)?)
            }
            _ => return must("string"),
        },
        Anything => value.clone(),
    })
}

fn named(shape: &Shape, value: &Value, at: &str, env: &LoadOptions<'_>) -> Result<Value, String> {
    let Value::Object(map) = value else { return Err(format!("{at} must be a mapping")) };
    let each = map.iter().map(|(name, value)| {
        let read = |value| read(*shape, value, &format!("{at}.{name}"), env);
        Ok((name.clone(), if value.is_null() { Value::Null } else { read(value)? }))
    });
    each.collect::<Result<_, String>>().map(Value::Object)
}

/// Validates a mapping and returns its fields in schema order. Extension fields (`x-*`) are ignored.
pub fn known(fields: Fields, value: &Value, at: &str, env: &LoadOptions<'_>) -> Result<Map<String, Value>, String> {
    let Value::Object(map) = value else { return Err(format!("{at} must be a mapping")) };
    let unknown = |name: &&String| !name.starts_with("x-") && !fields.iter().any(|(known, _)| known == name);
    if let Some(name) = map.keys().find(unknown) {
        return Err(format!("{at} Additional property {name} is not allowed"));
    }
    let mut out = Map::new();
    for (name, shape) in fields {
        if let Some(value) = map.get(*name).filter(|value| !value.is_null()) {
            out.insert((*name).to_owned(), read(*shape, value, &format!("{at}.{name}"), env)?);
        }
    }
    Ok(out)
}

fn interpolate(text: &str, at: &str, env: &LoadOptions<'_>) -> Result<String, String> {
    if env.raw {
        return Ok(text.to_owned());
    }
    template::fill(text, env.variable).map_err(|what| {
        format!("invalid interpolation format for {at}: {what:?}; you may need to escape any $ with another $")
    })
}

/// Interpolates the variables in a string such as `"${REPLICAS}"` and parses the result as a number. A string without
/// variables, such as `"3"`, is rejected.
fn cast<T: std::str::FromStr>(text: &str, at: &str, what: &str, env: &LoadOptions<'_>) -> Result<T, String> {
    let interpolated = interpolate(text, at, env)?;
    if interpolated == text {
        return Err(format!("{at} must be a {what}"));
    }
    interpolated.parse().map_err(|_| cast_error(at, &format!("{interpolated:?} is not a valid {what}")))
}

fn cast_error(at: &str, reason: &str) -> String {
    format!("error while interpolating {at}: failed to cast to expected type: {reason}")
}

/// Returns a string, number or boolean as a string.
fn scalar(value: &Value, at: &str, env: &LoadOptions<'_>) -> Result<String, String> {
    match value {
        Value::String(text) => interpolate(text, at, env),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(format!("{at} must be a string")),
    }
}

fn pairs(value: &Value, at: &str, env: &LoadOptions<'_>, bare: bool) -> Result<Map<String, Value>, String> {
    let mut out = Map::new();
    let missing = || if bare { Value::Null } else { "".into() };
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                let value = match value {
                    Value::Null => missing(),
                    value => scalar(value, &format!("{at}.{name}"), env)?.into(),
                };
                out.insert(name.clone(), value);
            }
        }
        Value::Array(list) => {
            for (number, entry) in list.iter().enumerate() {
                let text = scalar(entry, &format!("{at}.{number}"), env)?;
                match text.split_once('=') {
                    Some((name, value)) => out.insert(name.to_owned(), value.into()),
                    None => out.insert(text, missing()),
                };
            }
        }
        _ => return Err(format!("{at} must be a mapping")),
    }
    // Docker stores these entries in a map and prints them sorted by key.
    out.sort_keys();
    Ok(out)
}

fn hosts(value: &Value, at: &str, env: &LoadOptions<'_>) -> Result<Value, String> {
    let texts: Vec<String> = match value {
        Value::Object(map) => {
            let mut texts = map
                .iter()
                .map(|(name, ip)| Ok(format!("{name}:{}", scalar(ip, at, env)?)))
                .collect::<Result<Vec<_>, String>>()?;
            texts.sort();
            texts
        }
        Value::Array(list) => list.iter().map(|entry| scalar(entry, at, env)).collect::<Result<_, _>>()?,
        _ => return Err(format!("{at} must be a list")),
    };
    let host = |text: &String| {
        let (name, ip) = text.split_once('=').or_else(|| text.split_once(':'))?;
        Some(format!("{name}:{}", ip.trim_start_matches('[').trim_end_matches(']')))
    };
    Ok(texts.iter().filter_map(host).collect())
}

/// Converts an Engine API port configuration to the Compose long syntax.
fn compose_port(port: &Value) -> Value {
    let mut out = json!({ "mode": port["PublishMode"], "target": port["TargetPort"] });
    if let Some(published) = port.get("PublishedPort") {
        out["published"] = published.clone();
    }
    out["protocol"] = port["Protocol"].clone();
    out
}

fn mount(
    item: impl Fn(Shape, (usize, &Value)) -> Result<Value, String>,
    (number, value): (usize, &Value),
    at: &str,
    env: &LoadOptions<'_>,
) -> Result<Value, String> {
    let mut mount = match value {
        Value::String(_) => volume::long_form(&scalar(value, &format!("{at}.{number}"), env)?)?,
        _ => item(Fields(VOLUME), (number, value))?,
    };
    if mount["type"] == "bind" {
        let source = mount["source"].as_str().filter(|source| !source.is_empty());
        let source = source.ok_or("invalid mount config for type \"bind\": field Source must not be empty")?;
        let home = (env.variable)("HOME").filter(|_| source.starts_with('~'));
        let source = home.map_or_else(|| source.to_owned(), |home| source.replacen('~', &home, 1));
        mount["source"] = env.absolute(&source).into();
    }
    Ok(mount)
}
