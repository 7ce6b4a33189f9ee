//! Validates a Compose file's values against the [schema](super::schema), and expands their short syntax.
//!
//! Error messages follow Docker's and name the field, as in `services.web.ports must be a list`.

use super::LoadOptions;
use super::schema::{self, Fields, Shape, Shape::*};
use super::template::{self, TemplateError};
use super::volume::{self, VolumeError};
use super::yaml::{TIMESTAMP, sprint};
use crate::flags::{ValueError, parse_bytes};
use crate::spec::ports::{PortError, configurations, parse_bindings};
use crate::spec::values::{OptionError, parse_words};
use docker_api::time::{format_duration, parse_duration};
use serde_json::{Map, Value, json};

type Result<T = Value> = std::result::Result<T, ShapeError>;

/// A value that doesn't fit the schema. `at` is its path.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("{at} must not be negative")]
    Negative { at: String },
    #[error("{at} Additional property {name} is not allowed")]
    UnknownField { at: String, name: String },
    #[error(
        "{at} Additional property {name} is not allowed\nIt needs `version: \"3.{minor}\"` or later, or no `version` at all."
    )]
    NewerField { at: String, name: String, minor: u8 },
    #[error("{at} Does not match format 'ports': {why}")]
    Port {
        at: String,
        #[source]
        why: PortError,
    },
    #[error("invalid mount config for type \"bind\": field Source must not be empty")]
    MissingBindSource,
    #[error("{at} must be a {what}")]
    WrongType { at: String, what: &'static str },
    #[error("{at} must be a string; put the date in quotes")]
    UnquotedDate { at: String },
    #[error("{at} {at} must be one of the following: {choices}")]
    UnknownChoice { at: String, choices: String },
    #[error("{at} Does not match format 'duration'")]
    Duration { at: String },
    #[error("{at}: {why}")]
    Size {
        at: String,
        #[source]
        why: ValueError,
    },
    #[error("{at}: {why}")]
    CommandLine {
        at: String,
        #[source]
        why: OptionError,
    },
    #[error("{at} {name} is required")]
    MissingField { at: String, name: String },
    #[error("{at} array items[{first},{number}] must be unique")]
    Duplicate { at: String, first: usize, number: usize },
    #[error("error while interpolating {at}: failed to cast to expected type: invalid {what}: {text}")]
    Cast { at: String, what: &'static str, text: String },
    #[error("invalid interpolation format for {at}: {:?}; you may need to escape any $ with another $", .reason.to_string())]
    Interpolation {
        at: String,
        #[source]
        reason: TemplateError,
    },
    #[error(transparent)]
    Volume(#[from] VolumeError),
}

/// Substitutes the variables in every string, including those in extension fields. `at` is the value's path.
pub fn interpolate(value: &mut Value, at: &str, env: &LoadOptions<'_>) -> Result<()> {
    match value {
        Value::String(text) => {
            *text = template::fill(text, env.variable)
                .map_err(|reason| ShapeError::Interpolation { at: at.to_owned(), reason })?;
            Ok(())
        }
        Value::Array(items) => items.iter_mut().try_for_each(|item| interpolate(item, &format!("{at}.[]"), env)),
        Value::Object(map) => map.iter_mut().try_for_each(|(name, value)| interpolate(value, &child(at, name), env)),
        _ => Ok(()),
    }
}

/// Reads the values of one file.
pub struct Reader<'a> {
    pub env: &'a LoadOptions<'a>,
    /// The N of format 3.N.
    pub minor: u8,
}

impl Reader<'_> {
    /// Validates the value at the field path `at`, and expands its short syntax. `written` is the same value before
    /// interpolation.
    fn read(&self, shape: Shape, value: &Value, written: &Value, at: &str) -> Result {
        let read_as = |shape| self.read(shape, value, written, at);
        let is_interpolated = || value != written;

        match shape {
            // Scalars.
            Text => Ok(string(value, at)?.into()),
            Choice(choices) => choice(value, choices, at),
            Duration => duration(value, at),
            Bytes => size(value, at),
            Integer => integer(value, at),
            Truncated => truncated(value, at),
            Number if value.is_number() => Ok(value.clone()),
            Number => Err(must_be(at, "number")),
            Boolean if value.is_boolean() => Ok(value.clone()),
            Boolean => Err(must_be(at, "boolean")),
            Scalar if value.is_string() || value.is_number() => Ok(sprint(value).into()),
            Scalar => Err(must_be(at, "string or number")),

            // Wrappers around another shape. `Cast` converts a string such as `"3"` only if it came from a variable.
            Cast(shape) if is_interpolated() && value.is_string() => {
                let converted = cast(*shape, string(value, at)?, at)?;
                self.read(*shape, &converted, written, at)
            }
            Unsigned(_) if value.as_f64().is_some_and(|number| number < 0.0) => {
                Err(ShapeError::Negative { at: at.to_owned() })
            }
            Optional(_) if value.is_null() => Ok(Value::Null),
            Cast(shape) | Unsigned(shape) | Optional(shape) | Since(_, shape) => read_as(*shape),
            Distinct(shape) => {
                distinct(value, at)?;
                read_as(*shape)
            }

            // Lists, some of which may be written as one string.
            Texts => read_as(Each(&Text)),
            Each(shape) => each(value, written, at, |item, written, at| self.read(*shape, item, written, at)),
            OneOrMore if value.is_string() => Ok(json!([string(value, at)?])),
            OneOrMore => read_as(schema::SET),
            Words if value.is_string() => words(value, at),
            Test if value.is_string() => Ok(json!(["CMD-SHELL", string(value, at)?])),
            Words | Test => read_as(Texts),

            // Mappings with arbitrary keys.
            Named(shape) => self.named(*shape, value, written, at),
            Pairs(is_nullable) => self.pairs(is_nullable, value, written, at),
            Options(is_optional) => scalars(value, at, is_optional.then(|| "".into())),

            // Mappings with known fields. The last argument selects the unknown fields to ignore instead of rejecting.
            Fields(fields) => self.fields(fields, value, written, at, &|_| false),
            Extensible(fields) => self.fields(fields, value, written, at, &|name| self.is_extension(name)),
            Open(fields) => self.fields(fields, value, written, at, &|_| true),

            // Options with a syntax of their own.
            Hosts if value.is_array() => Ok(hosts(&read_as(schema::SET)?)),
            Hosts => Ok(hosts(&read_as(Pairs(true))?)),
            Ports => self.ports(value, written, at),
            Volumes => self.mounts(value, written, at),
            References => each(value, written, at, |item, written, at| self.reference(item, written, at)),
            Networks => self.networks(value, written, at),
            Limits => self.limits(value, written, at),
            External => self.external(value, written, at),
            Build => self.build(value, written, at),
        }
    }

    /// Returns `true` for an `x-` field, if the file's format is at least 3.7.
    fn is_extension(&self, name: &str) -> bool {
        self.minor >= 7 && name.starts_with("x-")
    }

    /// Reads a mapping, or a list of `NAME=VALUE` strings.
    fn pairs(&self, is_nullable: bool, value: &Value, written: &Value, at: &str) -> Result {
        let missing = if is_nullable { Value::Null } else { "".into() };
        if value.get("").is_some() {
            return Err(ShapeError::UnknownField { at: at.to_owned(), name: String::new() });
        }
        if !value.is_array() {
            return scalars(value, at, Some(missing));
        }

        let entries = self.read(schema::SET, value, written, at)?;
        let mut pairs = Map::new();
        for entry in list(&entries, at)? {
            match entry.as_str().unwrap_or_default().split_once('=') {
                Some((name, value)) => pairs.insert(name.to_owned(), value.into()),
                None => pairs.insert(sprint(entry), missing.clone()),
            };
        }
        Ok(sorted(pairs))
    }

    /// Reads a mapping from names that the user chooses to values of one shape.
    fn named(&self, shape: Shape, value: &Value, written: &Value, at: &str) -> Result {
        let mut entries = Map::new();
        for (name, entry) in mapping(value, at)? {
            let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
            // Docker's schema forgets to restrict the names of networks.
            if !is_name && at != "networks" {
                return Err(ShapeError::UnknownField { at: at.to_owned(), name: name.to_owned() });
            }
            entries.insert(name.clone(), self.read(shape, entry, &written[name], &child(at, name))?);
        }
        Ok(sorted(entries))
    }

    fn reference(&self, value: &Value, written: &Value, at: &str) -> Result {
        if value.is_object() {
            return self.read(Open(schema::REFERENCE), value, written, at);
        }
        Ok(json!({ "source": string(value, at)? }))
    }

    fn networks(&self, value: &Value, written: &Value, at: &str) -> Result {
        if value.is_object() {
            return self.read(Named(&Optional(&Fields(schema::ATTACHMENT))), value, written, at);
        }
        let names = self.read(schema::SET, value, written, at)?;
        Ok(sorted(list(&names, at)?.iter().map(|name| (sprint(name), Value::Null)).collect()))
    }

    fn external(&self, value: &Value, written: &Value, at: &str) -> Result {
        let shape = if !value.is_object() {
            Cast(&Boolean)
        } else if at.starts_with("secrets.") || at.starts_with("configs.") {
            Open(&[("name", Text)])
        } else {
            Fields(&[("name", Text)])
        };
        self.read(shape, value, written, at)
    }

    fn build(&self, value: &Value, written: &Value, at: &str) -> Result {
        if !value.is_object() {
            return Ok(json!({ "context": string(value, at)? }));
        }
        let mut build = self.fields(schema::BUILD, value, written, at, &|_| self.minor >= 11)?;

        // `shm_size` is validated, and then dropped.
        let shm_size = build.as_object_mut().and_then(|build| build.shift_remove("shm_size"));
        if shm_size.is_some() && value["shm_size"].is_number() {
            integer(&value["shm_size"], &child(at, "shm_size"))?;
        }
        Ok(build)
    }

    /// Reads a whole file.
    pub fn file(&self, value: &Value, written: &Value) -> Result {
        self.fields(schema::FILE, value, written, "", &|name| self.minor >= 4 && name.starts_with("x-"))
    }

    /// Validates a mapping and returns its fields in schema order.
    fn fields(
        &self,
        fields: Fields,
        value: &Value,
        written: &Value,
        at: &str,
        is_ignored: &dyn Fn(&str) -> bool,
    ) -> Result {
        let map = mapping(value, at)?;
        for name in map.keys() {
            let at = if at.is_empty() { "(root)" } else { at };
            match fields.iter().find(|(known, _)| known == name) {
                Some((_, Since(minor, _))) if *minor > self.minor => {
                    return Err(ShapeError::NewerField { at: at.to_owned(), name: name.to_owned(), minor: *minor });
                }
                None if !is_ignored(name) => {
                    return Err(ShapeError::UnknownField { at: at.to_owned(), name: name.to_owned() });
                }
                _ => {}
            }
        }

        let mut out = Map::new();
        for (name, shape) in fields.iter().filter(|(name, _)| map.contains_key(*name)) {
            let field = self.read(*shape, &value[name], &written[name], &child(at, name))?;
            if !field.is_null() {
                out.insert((*name).to_owned(), field);
            }
        }
        Ok(out.into())
    }

    fn ports(&self, value: &Value, written: &Value, at: &str) -> Result {
        let groups = each(value, written, at, |item, written, at| self.port_group(item, written, at))?;
        Ok(list(&groups, at)?.iter().filter_map(Value::as_array).flatten().cloned().collect())
    }

    /// Reads one entry of `ports`. The result is a list, because the entry may be a range.
    fn port_group(&self, port: &Value, written: &Value, at: &str) -> Result {
        if port.is_object() && self.minor >= 2 {
            return Ok(json!([self.read(Fields(schema::PORT), port, written, at)?]));
        }
        if port.is_f64() {
            return Err(must_be(at, "integer"));
        }
        self.short_ports(&sprint(&self.read(Scalar, port, written, at)?), at)
    }

    fn short_ports(&self, text: &str, at: &str) -> Result {
        let bindings = parse_bindings(text).map_err(|why| ShapeError::Port { at: at.to_owned(), why })?;
        for binding in bindings.iter().filter(|binding| !matches!(binding.host_ip.as_str(), "" | "0.0.0.0" | "::")) {
            let address =
                if binding.host_ip.contains(':') { format!("[{}]", binding.host_ip) } else { binding.host_ip.clone() };
            let host_port = binding.host_port();
            let port = binding.key();
            (self.env.warn)(&format!(
                "ignoring IP-address ({address}:{host_port}:{port}) service will listen on '0.0.0.0'"
            ));
        }
        Ok(configurations(bindings).iter().map(compose_port).collect())
    }

    fn limits(&self, value: &Value, written: &Value, at: &str) -> Result {
        let mut limits = Map::new();
        for (name, limit) in mapping(value, at)? {
            limits.insert(name.clone(), self.limit(limit, &written[name], &child(at, name))?);
        }
        Ok(sorted(limits))
    }

    fn limit(&self, value: &Value, written: &Value, at: &str) -> Result {
        const LIMIT: Shape = Cast(&Integer);
        if [value, &value["soft"], &value["hard"]].iter().any(|number| number.is_f64()) {
            return Err(must_be(at, "integer"));
        }
        if !value.is_object() {
            return self.read(LIMIT, value, written, at);
        }
        require(value, &["soft", "hard"], at)?;
        self.read(Fields(&[("soft", LIMIT), ("hard", LIMIT)]), value, written, at)
    }

    fn mounts(&self, value: &Value, written: &Value, at: &str) -> Result {
        if self.minor < 2 {
            distinct(value, at)?;
        }
        each(value, written, at, |item, written, at| self.mount(item, written, at))
    }

    fn mount(&self, value: &Value, written: &Value, at: &str) -> Result {
        let mut mount = match value {
            Value::Object(_) if self.minor >= 2 => {
                require(value, &["type"], at)?;
                self.read(Fields(schema::VOLUME), value, written, at)?
            }
            _ => volume::long_form(&sprint(&self.read(Text, value, written, at)?))?,
        };

        if mount["type"] == "bind" {
            let source = mount["source"].as_str().filter(|source| !source.is_empty());
            let source = source.ok_or(ShapeError::MissingBindSource)?;
            mount["source"] = self.bind_source(source).into();
        }
        Ok(mount)
    }

    /// Expands a leading `~` and makes the path absolute.
    fn bind_source(&self, source: &str) -> String {
        let source = match (self.env.variable)("HOME") {
            Some(home) if source.starts_with('~') => source.replacen('~', &home, 1),
            _ => source.to_owned(),
        };
        if volume::is_windows_path(&source) { source } else { self.env.absolute(&source) }
    }
}

fn must_be(at: &str, what: &'static str) -> ShapeError {
    ShapeError::WrongType { at: at.to_owned(), what }
}

fn list<'a>(value: &'a Value, at: &str) -> Result<&'a Vec<Value>> {
    value.as_array().ok_or_else(|| must_be(at, "list"))
}

fn mapping<'a>(value: &'a Value, at: &str) -> Result<&'a Map<String, Value>> {
    value.as_object().ok_or_else(|| must_be(at, "mapping"))
}

fn string<'a>(value: &'a Value, at: &str) -> Result<&'a str> {
    match value.as_str() {
        Some(text) if text.starts_with(TIMESTAMP) => Err(ShapeError::UnquotedDate { at: at.to_owned() }),
        Some(text) => Ok(text),
        None => Err(must_be(at, "string")),
    }
}

fn choice(value: &Value, choices: &[&str], at: &str) -> Result {
    if choices.contains(&string(value, at)?) {
        return Ok(value.clone());
    }
    let quoted: Vec<String> = choices.iter().map(|choice| format!("{choice:?}")).collect();
    let choices = quoted.join(", ");
    Err(ShapeError::UnknownChoice { at: at.to_owned(), choices })
}

fn duration(value: &Value, at: &str) -> Result {
    let nanos = parse_duration(string(value, at)?).map_err(|_| ShapeError::Duration { at: at.to_owned() })?;
    Ok(format_duration(nanos).into())
}

fn size(value: &Value, at: &str) -> Result {
    let bytes = parse_bytes(string(value, at)?).map_err(|why| ShapeError::Size { at: at.to_owned(), why })?;
    Ok(bytes.to_string().into())
}

fn words(value: &Value, at: &str) -> Result {
    let words = parse_words(string(value, at)?).map_err(|why| ShapeError::CommandLine { at: at.to_owned(), why })?;
    Ok(words.into())
}

/// Reads a whole number, which may be written as `3.0`.
fn integer(value: &Value, at: &str) -> Result {
    match (value.as_i64(), value.as_f64()) {
        (Some(integer), _) => Ok(integer.into()),
        (_, Some(number)) if number.fract() == 0.0 => Ok((number as i64).into()),
        _ => Err(must_be(at, "integer")),
    }
}

fn truncated(value: &Value, at: &str) -> Result {
    let number = value.as_f64().ok_or_else(|| must_be(at, "number"))?;
    Ok((number as i64).into())
}

/// Reads a list. `read` gets each item, the item before interpolation, and its path.
fn each(value: &Value, written: &Value, at: &str, read: impl Fn(&Value, &Value, &str) -> Result) -> Result {
    let items = list(value, at)?.iter().enumerate();
    items.map(|(number, item)| read(item, &written[number], &format!("{at}.{number}"))).collect()
}

fn child(at: &str, name: &str) -> String {
    if at.is_empty() { name.to_owned() } else { format!("{at}.{name}") }
}

/// Docker stores such entries in a map and prints them sorted by key.
fn sorted(mut map: Map<String, Value>) -> Value {
    map.sort_keys();
    map.into()
}

fn require(value: &Value, names: &[&str], at: &str) -> Result<()> {
    match names.iter().find(|name| value.get(name).is_none()) {
        Some(&name) => Err(ShapeError::MissingField { at: at.to_owned(), name: name.to_owned() }),
        None => Ok(()),
    }
}

fn distinct(list: &Value, at: &str) -> Result<()> {
    let mut seen = std::collections::BTreeMap::new();
    for (number, item) in list.as_array().into_iter().flatten().enumerate() {
        let mut item = item.clone();
        item.sort_all_objects();
        if let Some(first) = seen.insert(item.to_string(), number) {
            return Err(ShapeError::Duplicate { at: at.to_owned(), first, number });
        }
    }
    Ok(())
}

/// Parses the result of an interpolation as a number or boolean.
fn cast(shape: Shape, text: &str, at: &str) -> Result {
    let (what, value) = match (shape, text.to_lowercase().as_str()) {
        (Boolean, "y" | "yes" | "true" | "on") => return Ok(true.into()),
        (Boolean, "n" | "no" | "false" | "off") => return Ok(false.into()),
        (Boolean, _) => ("boolean", None),
        (Number, _) => ("number", text.parse::<f64>().ok().map(Value::from)),
        _ => ("integer", text.parse::<i64>().ok().map(Value::from)),
    };
    value.ok_or_else(|| ShapeError::Cast { at: at.to_owned(), what, text: text.to_owned() })
}

/// Converts a mapping's strings and numbers to strings. `missing` replaces a null, if that is allowed.
fn scalars(value: &Value, at: &str, missing: Option<Value>) -> Result {
    let mut entries = Map::new();
    for (name, value) in mapping(value, at)? {
        let text = match (value, &missing) {
            (Value::String(_) | Value::Number(_), _) => sprint(value).into(),
            (Value::Null, Some(missing)) => missing.clone(),
            (_, Some(_)) => return Err(must_be(&child(at, name), "string, number or null")),
            (_, None) => return Err(must_be(&child(at, name), "string or number")),
        };
        entries.insert(name.clone(), text);
    }
    Ok(sorted(entries))
}

/// Normalizes a list or mapping of hosts to `NAME:ADDRESS` entries.
fn hosts(value: &Value) -> Value {
    let mut entries = Vec::new();
    if let Some(map) = value.as_object() {
        for (name, address) in map {
            entries.extend(address.as_str().map(|address| host_entry(name, address)));
        }
        entries.sort();
    } else if let Some(list) = value.as_array() {
        for text in list.iter().filter_map(Value::as_str) {
            if let Some((name, address)) = text.split_once('=').or_else(|| text.split_once(':')) {
                entries.push(host_entry(name, address));
            }
        }
    }
    entries.into()
}

fn host_entry(name: &str, address: &str) -> String {
    let inner = address.strip_circumfix('[', ']');
    format!("{name}:{}", inner.filter(|inner| !inner.is_empty()).unwrap_or(address))
}

/// Converts an Engine API port configuration to the Compose long syntax.
fn compose_port(port: &Value) -> Value {
    let mut out = json!({ "mode": port["PublishMode"], "target": port["TargetPort"].as_u64().unwrap_or(0) });
    if let Some(published) = port.get("PublishedPort") {
        out["published"] = published.clone();
    }
    out["protocol"] = port["Protocol"].clone();
    out
}
