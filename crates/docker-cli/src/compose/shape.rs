//! Validates a Compose file's values against the [schema](super::schema), and expands their short syntax.
//!
//! Error messages follow Docker's and name the field, as in `services.web.ports must be a list`.

use super::schema::{self, Fields, Shape, Shape::*};
use super::yaml::{TIMESTAMP, sprint};
use super::{LoadOptions, template, volume};
use crate::flags::parse_bytes;
use crate::spec::ports::{bindings, configurations};
use crate::spec::values::split_words;
use docker_api::time::{format_duration, parse_duration};
use serde_json::{Map, Value, json};

type Result<T = Value> = std::result::Result<T, String>;

/// Substitutes the variables in every string, including those in extension fields. `at` is the value's path.
pub fn interpolate(value: &mut Value, at: &str, env: &LoadOptions<'_>) -> Result<()> {
    match value {
        Value::String(text) => {
            *text = template::fill(text, env.variable).map_err(|what| {
                format!("invalid interpolation format for {at}: {what:?}; you may need to escape any $ with another $")
            })?;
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
        let must = |what: &str| format!("{at} must be a {what}");
        let text = || match value.as_str().ok_or_else(|| must("string"))? {
            text if text.starts_with(TIMESTAMP) => Err(format!("{at} must be a string; put the date in quotes")),
            text => Ok(text),
        };
        let read = |shape| self.read(shape, value, written, at);
        let each = |read: &dyn Fn(&Value, &Value, &str) -> Result| -> Result<Vec<Value>> {
            let items = value.as_array().ok_or_else(|| must("list"))?.iter().enumerate();
            items.map(|(number, item)| read(item, &written[number], &format!("{at}.{number}"))).collect()
        };
        let whole = |what| value.as_f64().filter(|number| number.fract() == 0.0).ok_or_else(|| must(what));
        Ok(match shape {
            Text => text()?.into(),
            Choice(choices) if choices.contains(&text()?) => value.clone(),
            Choice(choices) => {
                let choices: Vec<String> = choices.iter().map(|choice| format!("{choice:?}")).collect();
                return Err(format!("{at} {at} must be one of the following: {}", choices.join(", ")));
            }
            Duration => {
                let nanos = parse_duration(text()?).map_err(|_| format!("{at} Does not match format 'duration'"))?;
                format_duration(nanos).into()
            }
            Bytes => parse_bytes(text()?).map_err(|why| format!("{at}: {why}"))?.to_string().into(),
            Integer => value.as_i64().map_or_else(|| whole("integer").map(|number| number as i64), Ok)?.into(),
            Truncated => (value.as_f64().ok_or_else(|| must("number"))? as i64).into(),
            Unsigned(_) if value.as_f64().is_some_and(|number| number < 0.0) => {
                return Err(format!("{at} must not be negative"));
            }
            Number if value.is_number() => value.clone(),
            Number => return Err(must("number")),
            Boolean => value.as_bool().ok_or_else(|| must("boolean"))?.into(),
            Scalar if value.is_string() || value.is_number() => sprint(value).into(),
            Scalar => return Err(must("string or number")),
            // A string such as `"3"` that has no variables isn't converted.
            Cast(shape) if value != written && value.is_string() => {
                self.read(*shape, &cast(*shape, text()?, at)?, written, at)?
            }
            Optional(_) if value.is_null() => Value::Null,
            Cast(shape) | Unsigned(shape) | Optional(shape) | Since(_, shape) => read(*shape)?,
            Texts => read(Each(&Text))?,
            Each(shape) => each(&|item, written, at| self.read(*shape, item, written, at))?.into(),
            Distinct(shape) => distinct(value, at).and_then(|()| read(*shape))?,
            OneOrMore if value.is_string() => json!([text()?]),
            OneOrMore => read(schema::SET)?,
            Words if value.is_string() => json!(split_words(text()?).map_err(|why| format!("{at}: {why}"))?),
            Test if value.is_string() => json!(["CMD-SHELL", text()?]),
            Words | Test => read(Texts)?,
            Pairs(bare) if value.is_array() => {
                let pair = |text: &Value| match text.as_str().unwrap_or_default().split_once('=') {
                    Some((name, value)) => (name.to_owned(), value.into()),
                    None => (sprint(text), if bare { Value::Null } else { "".into() }),
                };
                sorted(read(schema::SET)?.as_array().into_iter().flatten().map(pair).collect())
            }
            Pairs(bare) if value.get("").is_none() => {
                scalars(value, at, Some(if bare { Value::Null } else { "".into() }))?
            }
            Pairs(_) => return Err(format!("{at} Additional property  is not allowed")),
            Options(is_optional) => scalars(value, at, is_optional.then(|| "".into()))?,
            Hosts => hosts(&read(if value.is_array() { schema::SET } else { Pairs(true) })?),
            Ports => {
                let ports = each(&|port, written, at| match port {
                    Value::Object(_) if self.minor >= 2 => {
                        Ok(json!([self.read(Fields(schema::PORT), port, written, at)?]))
                    }
                    _ if port.is_f64() => Err(format!("{at} must be a integer")),
                    _ => self.short_ports(&sprint(&self.read(Scalar, port, written, at)?), at),
                })?;
                ports.iter().filter_map(Value::as_array).flatten().cloned().collect()
            }
            Volumes => {
                (self.minor < 2).then(|| distinct(value, at)).transpose()?;
                each(&|mount, written, at| self.mount(mount, written, at))?.into()
            }
            References => each(&|entry, written, at| match entry {
                Value::Object(_) => self.read(Open(schema::REFERENCE), entry, written, at),
                _ => Ok(json!({ "source": self.read(Text, entry, written, at)? })),
            })?
            .into(),
            Networks if value.is_array() => sorted(
                read(schema::SET)?.as_array().into_iter().flatten().map(|name| (sprint(name), Value::Null)).collect(),
            ),
            Networks if value.is_object() => read(Named(&Optional(&Fields(schema::ATTACHMENT))))?,
            Networks => return Err(must("list")),
            Limits => {
                let limits = value.as_object().ok_or_else(|| must("mapping"))?.iter();
                let limits = limits
                    .map(|(name, limit)| Ok((name.clone(), self.limit(limit, &written[name], &child(at, name))?)));
                sorted(limits.collect::<Result<_>>()?)
            }
            External if value.is_object() => {
                let is_open = at.starts_with("secrets.") || at.starts_with("configs.");
                read(if is_open { Open(&[("name", Text)]) } else { Fields(&[("name", Text)]) })?
            }
            External => read(Cast(&Boolean))?,
            Fields(fields) => self.fields(fields, value, written, at, &|_| false)?,
            Extensible(fields) => {
                self.fields(fields, value, written, at, &|name| self.minor >= 7 && name.starts_with("x-"))?
            }
            Open(fields) => self.fields(fields, value, written, at, &|_| true)?,
            Named(shape) => {
                let entry = |(name, entry): (&String, &Value)| {
                    let is_name =
                        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
                    // Docker's schema forgets to restrict the names of networks.
                    if !is_name && at != "networks" {
                        return Err(format!("{at} Additional property {name} is not allowed"));
                    }
                    Ok((name.clone(), self.read(*shape, entry, &written[name], &child(at, name))?))
                };
                sorted(value.as_object().ok_or_else(|| must("mapping"))?.iter().map(entry).collect::<Result<_>>()?)
            }
            Build if value.is_object() => {
                let mut build = self.fields(schema::BUILD, value, written, at, &|_| self.minor >= 11)?;
                if build.as_object_mut().and_then(|build| build.shift_remove("shm_size")).is_some()
                    && value["shm_size"].is_number()
                {
                    self.read(Integer, &value["shm_size"], &Value::Null, &child(at, "shm_size"))?;
                }
                build
            }
            Build => json!({ "context": text()? }),
        })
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
        let map = value.as_object().ok_or_else(|| format!("{at} must be a mapping"))?;
        for name in map.keys() {
            let refused =
                format!("{} Additional property {name} is not allowed", if at.is_empty() { "(root)" } else { at });
            match fields.iter().find(|(known, _)| known == name) {
                Some((_, Since(minor, _))) if *minor > self.minor => {
                    return Err(format!(
                        "{refused}\nIt needs `version: \"3.{minor}\"` or later, or no `version` at all."
                    ));
                }
                None if !is_ignored(name) => return Err(refused),
                _ => {}
            }
        }
        let mut out = Map::new();
        for (name, shape) in fields.iter().filter(|(name, _)| map.contains_key(*name)) {
            let field = self.read(*shape, &value[name], &written[name], &child(at, name))?;
            out.extend((!field.is_null()).then(|| ((*name).to_owned(), field)));
        }
        Ok(out.into())
    }

    fn short_ports(&self, text: &str, at: &str) -> Result {
        let bindings = bindings(text).map_err(|why| format!("{at} Does not match format 'ports': {why}"))?;
        for binding in bindings.iter().filter(|binding| !matches!(binding.host_ip.as_str(), "" | "0.0.0.0" | "::")) {
            let address =
                if binding.host_ip.contains(':') { format!("[{}]", binding.host_ip) } else { binding.host_ip.clone() };
            let (host_port, port) = (binding.host_port(), binding.key());
            (self.env.warn)(&format!(
                "ignoring IP-address ({address}:{host_port}:{port}) service will listen on '0.0.0.0'"
            ));
        }
        Ok(configurations(bindings).iter().map(compose_port).collect())
    }

    fn limit(&self, value: &Value, written: &Value, at: &str) -> Result {
        const LIMIT: Shape = Cast(&Integer);
        if [value, &value["soft"], &value["hard"]].iter().any(|number| number.is_f64()) {
            return Err(format!("{at} must be a integer"));
        }
        if !value.is_object() {
            return self.read(LIMIT, value, written, at);
        }
        require(value, &["soft", "hard"], at)?;
        self.read(Fields(&[("soft", LIMIT), ("hard", LIMIT)]), value, written, at)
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
            let source = source.ok_or("invalid mount config for type \"bind\": field Source must not be empty")?;
            let home = (self.env.variable)("HOME").filter(|_| source.starts_with('~'));
            let source = home.map_or_else(|| source.to_owned(), |home| source.replacen('~', &home, 1));
            mount["source"] = if volume::is_windows_path(&source) { source } else { self.env.absolute(&source) }.into();
        }
        Ok(mount)
    }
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
    names.iter().find(|name| value.get(name).is_none()).map_or(Ok(()), |name| Err(format!("{at} {name} is required")))
}

fn distinct(list: &Value, at: &str) -> Result<()> {
    let mut seen = std::collections::BTreeMap::new();
    for (number, item) in list.as_array().into_iter().flatten().enumerate() {
        let mut item = item.clone();
        item.sort_all_objects();
        if let Some(first) = seen.insert(item.to_string(), number) {
            return Err(format!("{at} array items[{first},{number}] must be unique"));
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
    value.ok_or_else(|| {
        format!("error while interpolating {at}: failed to cast to expected type: invalid {what}: {text}")
    })
}

/// Converts a mapping's strings and numbers to strings. `missing` replaces a null, if that is allowed.
fn scalars(value: &Value, at: &str, missing: Option<Value>) -> Result {
    let entry = |(name, value): (&String, &Value)| match (value, &missing) {
        (Value::String(_) | Value::Number(_), _) => Ok((name.clone(), sprint(value).into())),
        (Value::Null, Some(missing)) => Ok((name.clone(), missing.clone())),
        (_, Some(_)) => Err(format!("{at}.{name} must be a string, number or null")),
        (_, None) => Err(format!("{at}.{name} must be a string or number")),
    };
    let map = value.as_object().ok_or_else(|| format!("{at} must be a mapping"))?;
    Ok(sorted(map.iter().map(entry).collect::<Result<_>>()?))
}

/// Normalizes a list or mapping of hosts to `NAME:ADDRESS` entries.
fn hosts(value: &Value) -> Value {
    let entry = |(name, address): (&str, &str)| {
        let inner = address.strip_prefix('[').and_then(|address| address.strip_suffix(']'));
        format!("{name}:{}", inner.filter(|inner| !inner.is_empty()).unwrap_or(address))
    };
    let listed = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    let listed = listed.filter_map(|text| text.split_once('=').or_else(|| text.split_once(':'))).map(entry);
    let mapped =
        value.as_object().into_iter().flatten().filter_map(|(name, address)| Some((&**name, address.as_str()?)));
    let mut mapped: Vec<String> = mapped.map(entry).collect();
    mapped.sort();
    listed.chain(mapped).collect()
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
