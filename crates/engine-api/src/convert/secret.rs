//! Converts secrets and configs to and from JSON.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde_json::Value;
use swarm_types::{Config, ConfigSpec, Driver, Secret, SecretBytes, SecretSpec};

use super::{Fields, InvalidField, Result, Writer, annotations, driver, object, read_annotations, read_driver};

/// Formats a secret, omitting its value.
pub fn secret(from: &Secret) -> Value {
    let spec = annotations(Writer::default(), &from.spec.annotations)
        .some("Driver", from.spec.driver.as_ref().map(driver))
        .some("Templating", from.spec.templating.as_ref().map(driver));
    object(from.id, &from.meta).put("Spec", spec.build()).build()
}

/// Formats a config, including its value.
pub fn config(from: &Config) -> Value {
    let spec = annotations(Writer::default(), &from.spec.annotations)
        .put("Data", STANDARD.encode(&from.spec.data))
        .some("Templating", from.spec.templating.as_ref().map(driver));
    object(from.id, &from.meta).put("Spec", spec.build()).build()
}

/// Parses the body of `POST /secrets/create`.
pub fn read_secret(body: &Value) -> Result<SecretSpec> {
    let fields = Fields::new(body, "SecretSpec")?;
    Ok(SecretSpec {
        annotations: read_annotations(&fields)?,
        data: SecretBytes(data(&fields)?),
        templating: opt_driver(&fields, "Templating")?,
        driver: opt_driver(&fields, "Driver")?,
    })
}

/// Parses the body of `POST /configs/create`.
pub fn read_config(body: &Value) -> Result<ConfigSpec> {
    let fields = Fields::new(body, "ConfigSpec")?;
    Ok(ConfigSpec {
        annotations: read_annotations(&fields)?,
        data: data(&fields)?,
        templating: opt_driver(&fields, "Templating")?,
    })
}

fn opt_driver(fields: &Fields<'_>, key: &str) -> Result<Option<Driver>> {
    let driver = fields.nested(key, read_driver)?;
    Ok(driver.filter(|driver| !driver.name.is_empty()))
}

/// Decodes `Data` from standard or URL-safe base64. Go's decoder expects standard base64, but some SDKs send the
/// URL-safe variant.
fn data(fields: &Fields<'_>) -> Result<Vec<u8>> {
    let text = fields.string("Data")?;
    STANDARD
        .decode(&text)
        .or_else(|_| URL_SAFE.decode(&text))
        .map_err(|error| InvalidField::Value(format!("illegal base64 data in {}: {error}", fields.path("Data"))))
}
