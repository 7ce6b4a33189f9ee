//! All conversions between the Docker Engine API's JSON and the project's own types.
//!
//! Reading goes through [`json::Fields`], which follows Go's rules: names are case-insensitive, `null` means absent,
//! and type errors include the field's path. Writing goes through [`json::Writer`], which omits empty values exactly
//! where Docker's types have `omitempty`.
//!
//! The generated `bollard-stubs` models are only used as a check in tests. They spell some fields differently from real
//! engines and clients (`HealthCheck`), reject `null` in lists, and don't report the path of an error.
//!
//! Validation beyond a field's type is left to the control API. This module only rejects, by name, the fields that this
//! engine doesn't support.

pub mod container;
pub mod container_inspect;
pub mod container_spec;
pub(crate) mod endpoint_options;
pub mod json;
pub mod log_notes;
pub mod mount;
pub mod network;
pub mod network_inspect;
pub mod node;
pub mod ports;
pub mod secret;
pub mod service;
pub mod swarm;
pub mod task;

use serde_json::{Value, json};
use swarm_types::{Annotations, Driver, Meta, Timestamp};

pub use json::{Fields, InvalidField, Writer};

/// The result of parsing a request.
pub type Result<T> = std::result::Result<T, InvalidField>;

/// Formats a time as Go does. An unset time becomes Go's zero time.
pub fn time(at: Timestamp) -> String {
    if at.is_zero() { docker_api::time::ZERO.into() } else { at.to_string() }
}

/// Formats a list as Go formats a slice that is nil when it's empty.
pub(crate) fn list_or_null(values: &[String]) -> Value {
    if values.is_empty() { Value::Null } else { json!(values) }
}

/// Starts building the JSON of a swarm object with the common fields: `ID`, `Version`, `CreatedAt` and `UpdatedAt`.
pub(crate) fn object(id: impl ToString, meta: &Meta) -> Writer {
    Writer::default()
        .put("ID", id.to_string())
        .put("Version", json!({ "Index": meta.version.0 }))
        .put("CreatedAt", time(meta.created_at))
        .put("UpdatedAt", time(meta.updated_at))
}

/// Adds `Name` and `Labels`, which appear at the top level of a spec's JSON.
pub(crate) fn annotations(writer: Writer, from: &Annotations) -> Writer {
    writer.text("Name", &from.name).put("Labels", json!(from.labels))
}

pub(crate) fn read_annotations(fields: &Fields<'_>) -> Result<Annotations> {
    Ok(Annotations { name: fields.string("Name")?, labels: fields.map("Labels")? })
}

pub(crate) fn driver(from: &Driver) -> Value {
    Writer::default().text("Name", &from.name).map("Options", &from.options).build()
}

pub(crate) fn read_driver(fields: &Fields<'_>) -> Result<Driver> {
    Ok(Driver { name: fields.string("Name")?, options: fields.map("Options")? })
}
