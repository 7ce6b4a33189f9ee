//! Parses Compose files into a [`File`], and renders it for `docker stack config`.

use super::shape::{Reader, interpolate};
use super::{File, LoadOptions, is_external, yaml};
use crate::spec::json::text;
use crate::spec::values::env_file;
use serde_json::{Map, Value, json};

/// The version assumed for a file that doesn't specify one.
const DEFAULT_VERSION: &str = "3.13";

/// The Compose options that swarm mode ignores. The list is the same as Docker's.
const UNSUPPORTED: [&str; 16] = [
    "build",
    "cgroupns_mode",
    "cgroup_parent",
    "devices",
    "domainname",
    "external_links",
    "ipc",
    "links",
    "mac_address",
    "network_mode",
    "pid",
    "privileged",
    "restart",
    "security_opt",
    "shm_size",
    "userns_mode",
];

/// Deprecated options and their explanations.
const DEPRECATED: [(&str, &str); 2] = [
    ("container_name", "Setting the container name is not supported."),
    (
        "expose",
        "Exposing ports is unnecessary - services on the same network can access each other's containers on any port.",
    ),
];

/// Forbidden options and what to use instead.
const FORBIDDEN: [(&str, &str); 8] = [
    ("cpu_quota", "Set resource limits using deploy.resources"),
    ("cpu_shares", "Set resource limits using deploy.resources"),
    ("cpuset", "Set resource limits using deploy.resources"),
    ("extends", "Support for `extends` is not implemented yet."),
    ("mem_limit", "Set resource limits using deploy.resources"),
    ("memswap_limit", "Set resource limits using deploy.resources"),
    (
        "volume_driver",
        "Instead of setting the volume driver on the service, define a volume using the top-level `volumes` option and specify the driver there.",
    ),
    (
        "volumes_from",
        "To share a volume between services, define it using the top-level `volumes` option and reference it from each service that shares it using the service-level `volumes` option.",
    ),
];

/// An error from loading Compose files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadError {
    /// A general error message.
    Said(String),
    /// A list of the forbidden options that were used, with their replacements.
    Forbidden(String),
}

impl From<String> for LoadError {
    fn from(text: String) -> Self {
        Self::Said(text)
    }
}

/// Loads and merges Compose files. Later files override earlier ones. `open` reads an `env_file`.
pub fn read(
    texts: &[String],
    env: &LoadOptions<'_>,
    open: &dyn Fn(&str) -> Result<String, String>,
) -> Result<File, LoadError> {
    read_named(&texts.iter().map(|text| ("-", text.as_str())).collect::<Vec<_>>(), env, open)
}

/// Like [`read`], but takes each file's name and text. An error in a file names it, unless the name is `-`.
pub fn read_named(
    files: &[(&str, &str)],
    env: &LoadOptions<'_>,
    open: &dyn Fn(&str) -> Result<String, String>,
) -> Result<File, LoadError> {
    let mut all: Option<File> = None;
    for (name, text) in files {
        let mut add = || {
            let file = load_file(&yaml::parse(text)?, env, open)?;
            match &mut all {
                None => all = Some(file),
                Some(all) if all.version == file.version => all.merge(file),
                Some(all) => {
                    let versions = format!("{} and {}", all.version, file.version);
                    return Err(format!("version mismatched between two composefiles : {versions}").into());
                }
            }
            Ok(())
        };
        add().map_err(|error| match error {
            // A missing variable is the caller's mistake, not the file's, and labs record Docker's message for it.
            LoadError::Said(text) if files.len() == 1 && text.contains("\"required variable ") => LoadError::Said(text),
            LoadError::Said(text) if *name != "-" => LoadError::Said(format!("{name}: {text}")),
            other => other,
        })?;
    }
    all.ok_or_else(|| "no files specified".to_owned().into())
}

/// Returns the file's format version. As in Docker, `"3"` means the latest.
fn version(file: &Value) -> String {
    let version = file.get("version").map(yaml::sprint).filter(|version| !["", "3"].contains(&version.as_str()));
    version.unwrap_or_else(|| DEFAULT_VERSION.to_owned())
}

fn load_file(
    value: &Value,
    env: &LoadOptions<'_>,
    open: &dyn Fn(&str) -> Result<String, String>,
) -> Result<File, LoadError> {
    let version = version(value);
    let used: Vec<&Map<String, Value>> =
        value["services"].as_object().into_iter().flat_map(Map::values).filter_map(Value::as_object).collect();
    let has = |name: &str| used.iter().any(|service| service.contains_key(name));
    let messages = |list: &[(&str, &str)]| {
        let messages = list.iter().filter(|(name, _)| has(name)).map(|(name, reason)| format!("{name}: {reason}"));
        Some(messages.collect::<Vec<_>>().join("\n\n")).filter(|text| !text.is_empty())
    };
    if let Some(forbidden) = messages(&FORBIDDEN) {
        return Err(LoadError::Forbidden(forbidden));
    }
    let mut filled = value.clone();
    if !env.raw {
        interpolate(&mut filled, "", env)?;
    }
    let minor = (0..=13).find(|minor| version == format!("3.{minor}"));
    let minor = minor.ok_or_else(|| format!("unsupported Compose file version: {version}"))?;
    let mut sections = Reader { env, minor }.file(&filled, value)?;
    let mut section = |name: &str| {
        let Value::Object(mut section) = sections[name].take() else { return Map::new() };
        // A key without a value, such as `front:`, is enough to define a network or volume.
        section.values_mut().filter(|value| value.is_null()).for_each(|value| *value = json!({}));
        section
    };
    let mut file = File {
        version,
        services: section("services"),
        networks: section("networks"),
        volumes: section("volumes"),
        secrets: section("secrets"),
        configs: section("configs"),
        notes: Vec::new(),
    };
    let ignored: Vec<&str> = UNSUPPORTED.into_iter().filter(|name| has(name)).collect();
    if !ignored.is_empty() {
        file.notes.push(format!("Ignoring unsupported options: {}\n", ignored.join(", ")));
    }
    file.notes.extend(messages(&DEPRECATED).map(|messages| format!("Ignoring deprecated options:\n\n{messages}\n")));
    for service in file.services.values_mut() {
        environment(service, env, open)?;
        // Docker 28 and 29 validate this field, and then lose it.
        if service.as_object_mut().and_then(|fields| fields.shift_remove("oom_score_adj")).is_some() {
            (env.warn)("ignoring oom_score_adj, as Docker does in a stack file");
        }
    }
    for (map, what) in [(&mut file.networks, "network"), (&mut file.volumes, "volume")] {
        for (name, definition) in map.iter_mut() {
            resolve_external(definition, name, what)?;
        }
    }
    for (map, what) in [(&mut file.secrets, "secret"), (&mut file.configs, "config")] {
        for (name, definition) in map.iter_mut() {
            resolve_external(definition, name, what)?;
            let [driver, path] = ["driver", "file"].map(|key| text(definition, key).to_owned());
            if !is_external(definition) && driver.is_empty() {
                definition["file"] = env.absolute(&path).into();
            } else if !is_external(definition) && !path.is_empty() {
                return Err(
                    format!("{what} {name}: {what}.driver and {what}.file conflict; only use {what}.driver").into()
                );
            }
        }
    }
    Ok(file)
}

/// Merges a service's `env_file` entries with its `environment`, which takes precedence. A variable without a value is
/// taken from the caller's environment.
fn environment(
    service: &mut Value,
    env: &LoadOptions<'_>,
    open: &dyn Fn(&str) -> Result<String, String>,
) -> Result<(), String> {
    let mut all = Map::new();
    let mut put = |name: &str, value: Value| {
        let inherited = (env.variable)(name).filter(|_| value.is_null() || value == "");
        all.insert(name.to_owned(), inherited.map_or(value, Value::from));
    };
    for path in service["env_file"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        for line in env_file(&open(&env.absolute(path))?, env.variable)
            .map_err(|why| format!("invalid env file ({path}): {why}"))?
        {
            let (name, value) = line.split_once('=').unwrap_or((&line, ""));
            put(name, value.into());
        }
    }
    for (name, value) in service["environment"].as_object().into_iter().flatten() {
        put(name, value.clone());
    }
    if !all.is_empty() {
        all.sort_keys();
        service["environment"] = Value::Object(all);
    }
    Ok(())
}

/// Validates a Compose object, such as a network or volume, that is marked `external`. If the definition has no `name`
/// field, the name defaults to the YAML key under which the object is defined.
fn resolve_external(definition: &mut Value, name: &str, what: &str) -> Result<(), String> {
    if !definition["external"].is_object() && !is_external(definition) {
        return Ok(());
    }
    let is_set =
        |key: &&str| definition[key].as_object().map_or(!text(definition, key).is_empty(), |map| !map.is_empty());
    if let Some(key) = ["driver", "driver_opts", "labels"].into_iter().find(is_set).filter(|_| what == "volume") {
        return Err(format!("conflicting parameters \"external\" and {key:?} specified for volume {name:?}"));
    }
    definition["name"] = match (text(definition, "external.name"), text(definition, "name")) {
        ("", "") => name,
        ("", name) | (name, "") => name,
        _ => return Err(format!("{what} {name}: {what}.external.name and {what}.name conflict; only use {what}.name")),
    }
    .into();
    definition["external"] = true.into();
    Ok(())
}

/// Renders the merged configuration as YAML.
pub fn show(file: &File) -> Result<String, String> {
    let mut out = json!({ "version": file.version });
    for (name, map) in [
        ("services", &file.services),
        ("networks", &file.networks),
        ("volumes", &file.volumes),
        ("secrets", &file.secrets),
        ("configs", &file.configs),
    ] {
        let entries = map.iter().map(|(name, value)| (name.clone(), without_empty(value)));
        if !map.is_empty() {
            out[name] = sort_like_go(entries.collect());
        }
    }
    // Don't wrap long strings onto several lines.
    let options = serde_saphyr::ser_options! { compact_list_indent: false, folded_wrap_chars: 100_000 };
    serde_saphyr::to_string_with_options(&out, options).map_err(|error| error.to_string())
}

/// The Compose fields that hold a mapping with user-defined keys. When the configuration is printed, entries with empty
/// values are kept in these mappings, although they are omitted elsewhere.
const PAIRS: [&str; 7] = ["args", "labels", "environment", "driver_opts", "options", "sysctls", "networks"];

/// Sorts keys like Go's YAML encoder: letters come last, and numbers sort by value.
fn sort_like_go(map: Map<String, Value>) -> Value {
    let rank = |name: &str| {
        let mut parts: Vec<(u8, u64, char)> = Vec::new();
        for char in name.chars() {
            match (char.to_digit(10), parts.last_mut()) {
                (Some(digit), Some((1, number, _))) => *number = number.saturating_mul(10).saturating_add(digit.into()),
                (Some(digit), _) => parts.push((1, digit.into(), '0')),
                (None, _) => parts.push((if char.is_alphabetic() { 2 } else { 0 }, 0, char)),
            }
        }
        parts
    };
    let mut entries: Vec<_> = map.into_iter().collect();
    entries.sort_by_cached_key(|(name, _)| rank(name));
    Value::Object(entries.into_iter().collect())
}

/// Removes fields that are false or empty.
fn without_empty(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let is_set = |value: &Value| match value {
                Value::Bool(false) => false,
                Value::String(text) => !text.is_empty(),
                Value::Array(list) => !list.is_empty(),
                Value::Object(map) => !map.is_empty(),
                _ => true,
            };
            let entries = map.iter().filter(|(_, value)| is_set(value)).map(|(name, value)| {
                let value = match value {
                    Value::Object(map) if PAIRS.contains(&name.as_str()) => {
                        sort_like_go(map.iter().map(|(name, value)| (name.clone(), without_empty(value))).collect())
                    }
                    Value::Object(update) if name.ends_with("_config") => {
                        let fields = update.iter().filter(|(name, value)| *name == "failure_action" || *value != "0s");
                        without_empty(&fields.map(|(name, value)| (name.clone(), value.clone())).collect())
                    }
                    value => without_empty(value),
                };
                (name.clone(), value)
            });
            Value::Object(entries.collect())
        }
        Value::Array(list) => list.iter().map(without_empty).collect(),
        value => value.clone(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn file(texts: &[&str]) -> Result<File, LoadError> {
        let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        let variable = |name: &str| (name == "REPLICAS").then(|| "3".to_owned());
        let env = LoadOptions { variable: &variable, folder: "/work/shop", raw: false, warn: &|_| {} };
        read(&texts, &env, &|path| Err(format!("{path}: no such file")))
    }

    fn load_error(text: &str) -> String {
        match file(&[text]).unwrap_err() {
            LoadError::Said(text) | LoadError::Forbidden(text) => text,
        }
    }

    #[test]
    fn short_syntax_is_expanded_and_variables_are_interpolated() {
        let file = file(&["
services:
  web:
    image: web:1
    ports: [8080:80]
    volumes: ['./site:/srv:ro']
    deploy: {replicas: $REPLICAS, update_config: {delay: 90s}}
    networks: [front]
    configs: [{source: menu, mode: 0440}]
networks: {front: }
configs: {menu: {file: menu.txt}}
"])
        .unwrap();
        let web = &file.services["web"];
        assert_eq!(web["ports"], json!([{"mode": "ingress", "target": 80, "published": 8080, "protocol": "tcp"}]));
        assert_eq!(web["volumes"][0]["source"], "/work/shop/site");
        assert_eq!(web["deploy"], json!({"replicas": 3, "update_config": {"delay": "1m30s"}}));
        assert_eq!(web["configs"][0]["mode"], 0o440);
        assert_eq!(file.configs["menu"]["file"], "/work/shop/menu.txt");
    }

    #[test]
    fn a_host_ip_in_a_port_is_ignored_with_a_warning() {
        let (variable, messages) = (|_: &str| None, std::cell::RefCell::new(Vec::new()));
        let warn = |text: &str| messages.borrow_mut().push(text.to_owned());
        let env = LoadOptions { variable: &variable, folder: "/", raw: false, warn: &warn };
        let text = "services: {web: {image: a, ports: ['127.0.0.1:8080:80']}}".to_owned();
        let file = read(&[text], &env, &|_| Err(String::new())).unwrap();
        let port = json!([{"mode": "ingress", "target": 80, "published": 8080, "protocol": "tcp"}]);
        assert_eq!(file.services["web"]["ports"], port);
        let warning = "ignoring IP-address (127.0.0.1:8080:80/tcp) service will listen on '0.0.0.0'";
        assert_eq!(messages.into_inner(), [warning]);
    }

    #[test]
    fn errors_name_the_field() {
        for (text, wanted) in [
            ("services: {web: {image: a, foo: 1}}", "services.web Additional property foo is not allowed"),
            ("services: {web: {image: a, ports: 80}}", "services.web.ports must be a list"),
            ("services: {web: {image: a, depends_on: {db: {}}}}", "services.web.depends_on must be a list"),
            ("services: {web: {deploy: {replicas: x}}}", "services.web.deploy.replicas must be a integer"),
            ("services: {web: }", "services.web must be a mapping"),
            ("services: [a]", "services must be a mapping"),
            ("foo: 1", "(root) Additional property foo is not allowed"),
            ("services: &all\n  web: [*all, 1]", "yaml: anchor 'all' value contains itself"),
            ("- 1", "top-level object must be a mapping"),
            ("version: '2'", "unsupported Compose file version: 2"),
            ("services: {web: {mem_limit: 5}}", "mem_limit: Set resource limits using deploy.resources"),
        ] {
            assert_eq!(load_error(text), wanted);
        }
        assert!(load_error("a: [").starts_with("yaml: line 1: "));
    }

    #[test]
    fn excessive_aliasing_is_rejected() {
        let mut text = String::from("x-a0: &a0 [1,1,1,1,1,1,1,1,1,1]\n");
        for level in 1..12 {
            let below = format!("*a{}", level - 1);
            text.push_str(&format!("x-a{level}: &a{level} [{}]\n", vec![below; 10].join(",")));
        }
        assert_eq!(load_error(&text), "yaml: document contains excessive aliasing");
    }

    #[test]
    fn a_later_file_overrides_an_earlier_one() {
        let base = "services: {web: {image: a, command: [x, y], environment: {A: 1, B: 2}, ports: [80:80, 81:81]}}";
        let over = "services: {web: {command: z, environment: [B=3], ports: [81:82]}, db: {image: b}}";
        let file = file(&[base, over]).unwrap();
        let web = &file.services["web"];
        assert_eq!((&web["image"], &web["command"]), (&json!("a"), &json!(["z"])));
        assert_eq!(web["environment"], json!({"A": "1", "B": "3"}));
        assert_eq!(web["ports"].as_array().unwrap().iter().map(|p| &p["target"]).collect::<Vec<_>>(), [80, 82]);
        assert!(file.services.contains_key("db"));
    }
}
