//! Parses `--external-ca` values: `protocol=cfssl,url=https://...[,cacert=FILE]`.

use crate::flags::{CsvError, parse_csv};
use serde_json::{Map, Value, json};

pub use crate::compat::external_ca;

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
    pub(crate) fn load_certificate<E>(&self, read: impl Fn(&str) -> Result<String, E>) -> Result<Value, E> {
        let mut spec = self.spec.clone();
        for path in &self.certificates {
            spec["CACert"] = read(path)?.into();
        }
        Ok(spec)
    }
}

/// An invalid `--external-ca` value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthorityError {
    #[error("invalid field '{field}' must be a key=value pair")]
    NotAPair { field: String },
    #[error("unrecognized external CA protocol {value}")]
    UnknownProtocol { value: String },
    #[error("the external-ca option needs a protocol= parameter")]
    MissingProtocol,
    #[error("the external-ca option needs a url= parameter")]
    MissingUrl,
    #[error(transparent)]
    Csv(#[from] CsvError),
}

/// Parses an `--external-ca` value.
pub(crate) fn parse_external_ca(text: &str) -> Result<Authority, AuthorityError> {
    let mut has_protocol = false;
    let mut url = None;
    let mut certificates = Vec::new();
    let mut options = Map::new();
    for field in parse_csv(text)? {
        let Some((key, value)) = field.split_once('=') else {
            return Err(AuthorityError::NotAPair { field });
        };
        match key {
            "protocol" if value.eq_ignore_ascii_case("cfssl") => has_protocol = true,
            "protocol" => return Err(AuthorityError::UnknownProtocol { value: value.to_owned() }),
            "url" => url = Some(value.to_owned()),
            "cacert" => certificates.push(value.to_owned()),
            _ => drop(options.insert(key.to_owned(), json!(value))),
        }
    }

    if !has_protocol {
        return Err(AuthorityError::MissingProtocol);
    }
    let url = url.ok_or(AuthorityError::MissingUrl)?;

    let mut spec = json!({"Protocol": "cfssl", "URL": url, "CACert": ""});
    if !options.is_empty() {
        spec["Options"] = Value::Object(options);
    }
    Ok(Authority { text: text.to_owned(), spec, certificates })
}
