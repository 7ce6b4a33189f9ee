//! Parses `--external-ca` values: `protocol=cfssl,url=https://...[,cacert=FILE]`.

use crate::flags::csv;
use serde_json::{Map, Value, json};

/// An external certificate authority from the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// The original flag value.
    pub text: String,
    /// The CA in Engine API format, without its certificate.
    spec: Value,
    /// The paths of the `cacert` files. If several are given, the last file is used.
    certificates: Vec<String>,
}

impl Authority {
    /// Returns the CA in Engine API format, using `read` to load its certificate.
    pub fn with_certificate(&self, read: &dyn Fn(&str) -> Result<String, String>) -> Result<Value, String> {
        let mut spec = self.spec.clone();
        for path in &self.certificates {
            spec["CACert"] = read(path)?.into();
        }
        Ok(spec)
    }
}

/// Parses an `--external-ca` value.
pub fn external_ca(text: &str) -> Result<Authority, String> {
    let (mut protocol, mut url, mut certificates) = (false, None, Vec::new());
    let mut options = Map::new();
    for field in csv(text)? {
        let Some((key, value)) = field.split_once('=') else {
            return Err(format!("invalid field '{field}' must be a key=value pair"));
        };
        match key {
            "protocol" if value.eq_ignore_ascii_case("cfssl") => protocol = true,
            "protocol" => return Err(format!("unrecognized external CA protocol {value}")),
            "url" => url = Some(value.to_owned()),
            "cacert" => certificates.push(value.to_owned()),
            _ => drop(options.insert(key.to_owned(), json!(value))),
        }
    }
    if !protocol {
        return Err("the external-ca option needs a protocol= parameter".into());
    }
    let url = url.ok_or("the external-ca option needs a url= parameter")?;
    let mut spec = json!({"Protocol": "cfssl", "URL": url, "CACert": ""});
    if !options.is_empty() {
        spec["Options"] = Value::Object(options);
    }
    Ok(Authority { text: text.to_owned(), spec, certificates })
}
