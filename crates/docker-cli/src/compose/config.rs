//! Parses Compose files into a [`File`], and renders it for `docker stack config`.

use super::shape::{Reader, ShapeError, interpolate};
use super::template::TemplateError;
use super::{File, LoadOptions, is_external, yaml};
use crate::spec::json::text;
use crate::spec::values::{OptionError, parse_env_file};
use serde_json::{Map, Value, json};

/// The version assumed for a file that doesn't specify one.
const DEFAULT_VERSION: &str = "3.13";

/// The N of the newest supported format 3.N.
const NEWEST_MINOR: u8 = 13;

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

/// An error in one Compose file. It becomes a [`LoadError`] once the file's name is known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ComposeError {
    #[error("version mismatched between two composefiles : {first} and {second}")]
    VersionMismatch { first: String, second: String },
    #[error("unsupported Compose file version: {version}")]
    UnsupportedVersion { version: String },
    #[error("{options}")]
    Forbidden { options: String },
    #[error("{what} {name}: {what}.driver and {what}.file conflict; only use {what}.driver")]
    DriverWithFile { what: &'static str, name: String },
    #[error("{message}")]
    OpenEnvFile { message: String },
    #[error("invalid env file ({path}): {why}")]
    EnvFile {
        path: String,
        #[source]
        why: OptionError,
    },
    #[error("conflicting parameters \"external\" and {key:?} specified for volume {name:?}")]
    ExternalVolumeOption { key: &'static str, name: String },
    #[error("{what} {name}: {what}.external.name and {what}.name conflict; only use {what}.name")]
    ExternalNameConflict { what: &'static str, name: String },
    #[error(transparent)]
    Yaml(#[from] yaml::YamlError),
    #[error(transparent)]
    Shape(#[from] ShapeError),
}

impl ComposeError {
    fn in_file(self, name: &str, is_only_file: bool) -> LoadError {
        // A missing variable is the caller's mistake, not the file's, and labs record Docker's message for it.
        let is_missing_variable = matches!(
            self,
            Self::Shape(ShapeError::Interpolation { reason: TemplateError::MissingVariable { .. }, .. })
        );
        match self {
            Self::Forbidden { options } => LoadError::Forbidden(options),
            error if name == "-" || (is_only_file && is_missing_variable) => LoadError::Said(error.to_string()),
            error => LoadError::Said(format!("{name}: {error}")),
        }
    }
}

/// The caller's function for reading an `env_file`.
type Open<'a> = &'a dyn Fn(&str) -> Result<String, String>;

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
    let mut merged: Option<File> = None;
    for (name, text) in files {
        let in_file = |error: ComposeError| error.in_file(name, files.len() == 1);
        let file = load_file(text, env, open).map_err(in_file)?;
        match &mut merged {
            None => merged = Some(file),
            Some(merged) if merged.version == file.version => merged.merge(file),
            Some(merged) => {
                return Err(in_file(ComposeError::VersionMismatch {
                    first: merged.version.clone(),
                    second: file.version,
                }));
            }
        }
    }
    merged.ok_or_else(|| "no files specified".to_owned().into())
}

/// Returns the file's format version. As in Docker, `"3"` means the latest.
fn version(file: &Value) -> String {
    let version = file.get("version").map(yaml::sprint).filter(|version| !["", "3"].contains(&version.as_str()));
    version.unwrap_or_else(|| DEFAULT_VERSION.to_owned())
}

/// Parses one Compose file, substitutes its variables and validates it against the schema of its version.
fn load_file(text: &str, env: &LoadOptions<'_>, open: Open<'_>) -> Result<File, ComposeError> {
    let written = yaml::parse(text)?;
    if let Some(options) = explain_used(&written, &FORBIDDEN) {
        return Err(ComposeError::Forbidden { options });
    }

    let mut interpolated = written.clone();
    if !env.raw {
        interpolate(&mut interpolated, "", env)?;
    }

    let version = version(&written);
    let Some(minor) = (0..=NEWEST_MINOR).find(|minor| version == format!("3.{minor}")) else {
        return Err(ComposeError::UnsupportedVersion { version });
    };

    let mut sections = Reader { env, minor }.file(&interpolated, &written)?;
    let mut file = File {
        version,
        services: take_section(&mut sections, "services"),
        networks: take_section(&mut sections, "networks"),
        volumes: take_section(&mut sections, "volumes"),
        secrets: take_section(&mut sections, "secrets"),
        configs: take_section(&mut sections, "configs"),
        notes: ignored_option_notes(&written),
    };

    for service in file.services.values_mut() {
        merge_environment(service, env, open)?;
        drop_oom_score_adj(service, env);
    }
    resolve_objects(&mut file, env)?;
    Ok(file)
}

fn drop_oom_score_adj(service: &mut Value, env: &LoadOptions<'_>) {
    // Docker 28 and 29 validate this field, and then lose it.
    let removed = service.as_object_mut().and_then(|fields| fields.shift_remove("oom_score_adj"));
    if removed.is_some() {
        (env.warn)("ignoring oom_score_adj, as Docker does in a stack file");
    }
}

/// Returns whether any service of the file has the option `name`.
fn uses_option(file: &Value, name: &str) -> bool {
    let Some(services) = file["services"].as_object() else { return false };
    services.values().any(|service| service.get(name).is_some())
}

/// Returns the explanations for those of `options` that the file uses, if there are any.
fn explain_used(file: &Value, options: &[(&str, &str)]) -> Option<String> {
    let used = options.iter().filter(|(name, _)| uses_option(file, name));
    let messages: Vec<String> = used.map(|(name, reason)| format!("{name}: {reason}")).collect();
    if messages.is_empty() { None } else { Some(messages.join("\n\n")) }
}

fn ignored_option_notes(file: &Value) -> Vec<String> {
    let mut notes = Vec::new();
    let ignored: Vec<&str> = UNSUPPORTED.into_iter().filter(|name| uses_option(file, name)).collect();
    if !ignored.is_empty() {
        notes.push(format!("Ignoring unsupported options: {}\n", ignored.join(", ")));
    }
    if let Some(messages) = explain_used(file, &DEPRECATED) {
        notes.push(format!("Ignoring deprecated options:\n\n{messages}\n"));
    }
    notes
}

fn take_section(sections: &mut Value, name: &str) -> Map<String, Value> {
    let Value::Object(mut section) = sections[name].take() else { return Map::new() };
    // A key without a value, such as `front:`, is enough to define a network or volume.
    section.values_mut().filter(|value| value.is_null()).for_each(|value| *value = json!({}));
    section
}

/// Names the external objects, and makes the paths of secrets and configs absolute.
fn resolve_objects(file: &mut File, env: &LoadOptions<'_>) -> Result<(), ComposeError> {
    for (map, what) in [(&mut file.networks, "network"), (&mut file.volumes, "volume")] {
        for (name, definition) in map.iter_mut() {
            resolve_external(definition, name, what)?;
        }
    }

    for (map, what) in [(&mut file.secrets, "secret"), (&mut file.configs, "config")] {
        for (name, definition) in map.iter_mut() {
            resolve_external(definition, name, what)?;
            if is_external(definition) {
                continue;
            }

            let path = text(definition, "file");
            if text(definition, "driver").is_empty() {
                definition["file"] = env.absolute(path).into();
            } else if !path.is_empty() {
                return Err(ComposeError::DriverWithFile { what, name: name.to_owned() });
            }
        }
    }
    Ok(())
}

/// Merges a service's `env_file` entries with its `environment`, which takes precedence. A variable without a value is
/// taken from the caller's environment.
fn merge_environment(service: &mut Value, env: &LoadOptions<'_>, open: Open<'_>) -> Result<(), ComposeError> {
    let mut all = Map::new();
    for path in service["env_file"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        let content = open(&env.absolute(path)).map_err(|message| ComposeError::OpenEnvFile { message })?;
        let lines = parse_env_file(&content, env.variable)
            .map_err(|why| ComposeError::EnvFile { path: path.to_owned(), why })?;
        for line in lines {
            let (name, value) = line.split_once('=').unwrap_or((&line, ""));
            all.insert(name.to_owned(), or_inherited(name, value.into(), env));
        }
    }
    for (name, value) in service["environment"].as_object().into_iter().flatten() {
        all.insert(name.clone(), or_inherited(name, value.clone(), env));
    }

    if !all.is_empty() {
        all.sort_keys();
        service["environment"] = Value::Object(all);
    }
    Ok(())
}

/// Replaces a missing or empty value with that of the caller's variable `name`, if that is set.
fn or_inherited(name: &str, value: Value, env: &LoadOptions<'_>) -> Value {
    match (env.variable)(name) {
        Some(inherited) if value.is_null() || value == "" => inherited.into(),
        _ => value,
    }
}

/// Validates a Compose object, such as a network or volume, that is marked `external`. If the definition has no `name`
/// field, the name defaults to the YAML key under which the object is defined.
fn resolve_external(definition: &mut Value, name: &str, what: &'static str) -> Result<(), ComposeError> {
    // `external: {name: NAME}` is the older form of `external: true` with `name: NAME`.
    if !definition["external"].is_object() && !is_external(definition) {
        return Ok(());
    }

    if what == "volume" {
        check_external_volume(definition, name)?;
    }

    let external_name = match (text(definition, "external.name"), text(definition, "name")) {
        ("", "") => name,
        ("", given) | (given, "") => given,
        _ => return Err(ComposeError::ExternalNameConflict { what, name: name.to_owned() }),
    };
    definition["name"] = external_name.into();
    definition["external"] = true.into();
    Ok(())
}

/// Rejects the options that only apply to a volume that the stack creates.
fn check_external_volume(definition: &Value, name: &str) -> Result<(), ComposeError> {
    for key in ["driver", "driver_opts", "labels"] {
        let is_set = match definition[key].as_object() {
            Some(map) => !map.is_empty(),
            None => !text(definition, key).is_empty(),
        };
        if is_set {
            return Err(ComposeError::ExternalVolumeOption { key, name: name.to_owned() });
        }
    }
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
    let mut entries: Vec<_> = map.into_iter().collect();
    entries.sort_by_cached_key(|(name, _)| key_parts(name));
    Value::Object(entries.into_iter().collect())
}

/// A piece of a mapping key. The variants are in sort order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum KeyPart {
    Symbol(char),
    Number(u64),
    Letter(char),
}

fn key_parts(name: &str) -> Vec<KeyPart> {
    let mut parts = Vec::new();
    for char in name.chars() {
        match (char.to_digit(10), parts.last_mut()) {
            (Some(digit), Some(KeyPart::Number(number))) => {
                *number = number.saturating_mul(10).saturating_add(digit.into())
            }
            (Some(digit), _) => parts.push(KeyPart::Number(digit.into())),
            (None, _) if char.is_alphabetic() => parts.push(KeyPart::Letter(char)),
            (None, _) => parts.push(KeyPart::Symbol(char)),
        }
    }
    parts
}

/// Removes fields that are false or empty.
fn without_empty(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let fields = map.iter().filter(|(_, value)| is_set(value));
            fields.map(|(name, value)| (name.clone(), shown_field(name, value))).collect()
        }
        Value::Array(list) => list.iter().map(without_empty).collect(),
        value => value.clone(),
    }
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Bool(false) => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => !list.is_empty(),
        Value::Object(map) => !map.is_empty(),
        _ => true,
    }
}

/// Returns the value of the field `name` as Docker prints it.
fn shown_field(name: &str, value: &Value) -> Value {
    match value {
        Value::Object(map) if PAIRS.contains(&name) => {
            sort_like_go(map.iter().map(|(name, value)| (name.clone(), without_empty(value))).collect())
        }
        // Update and rollback settings omit durations of zero.
        Value::Object(update) if name.ends_with("_config") => {
            let fields = update.iter().filter(|(name, value)| *name == "failure_action" || *value != "0s");
            without_empty(&fields.map(|(name, value)| (name.clone(), value.clone())).collect())
        }
        value => without_empty(value),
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
        // `file` loads the text in the directory `/work/shop`, with `REPLICAS=3`.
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
        let variable = |_: &str| None;
        let messages = std::cell::RefCell::new(Vec::new());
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
