//! Loads Compose files for `docker stack`. See <https://docs.docker.com/reference/compose-file/>.
//!
//! ```text
//! text --yaml--> values --shape (interpolate, expand short syntax, validate)--> File --merge--> File
//!     --service, objects--> Engine API specs
//! ```
//!
//! This module does no I/O: the caller provides environment variables and file contents. Options that swarm mode
//! doesn't use, such as `build` and `depends_on`, are ignored with the same warnings as in Docker.

mod config;
mod merge;
pub mod objects;
mod schema;
pub mod service;
mod shape;
mod template;
mod volume;
mod yaml;

#[allow(deprecated)]
pub use crate::compat::{Surroundings, Wrong, decode};
pub use config::{LoadError, read, read_named, show};
pub(crate) use yaml::decode_text;

use serde_json::{Map, Value};

/// One or more merged Compose files, with all short syntax expanded.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct File {
    /// The file format version. Defaults to 3.13.
    pub version: String,
    /// Services by name.
    pub services: Map<String, Value>,
    /// Networks by name.
    pub networks: Map<String, Value>,
    /// Volumes by name.
    pub volumes: Map<String, Value>,
    /// Secrets by name.
    pub secrets: Map<String, Value>,
    /// Configs by name.
    pub configs: Map<String, Value>,
    /// Docker's warnings about ignored options.
    pub notes: Vec<String>,
}

/// The settings and callbacks that are needed to load a Compose file.
pub struct LoadOptions<'a> {
    /// Looks up an environment variable.
    pub variable: &'a dyn Fn(&str) -> Option<String>,
    /// The base directory for relative paths.
    pub folder: &'a str,
    /// Whether to skip variable interpolation.
    pub raw: bool,
    /// Receives warnings about settings that can't be applied as written.
    pub warn: &'a dyn Fn(&str),
}

impl LoadOptions<'_> {
    /// Converts a path in the Compose file to an absolute path.
    fn absolute(&self, path: &str) -> String {
        if path.starts_with('/') { path.to_owned() } else { clean(&format!("{}/{path}", self.folder)) }
    }
}

/// Removes `.` and `..` components, like Go's `filepath.Join`.
pub(crate) fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// The label that identifies the objects of a stack.
pub const STACK: &str = "com.docker.stack.namespace";

/// Returns the name that an object from the Compose file gets in the swarm. This is the object's `name` field if that
/// field is set, and `{stack}_{name}` otherwise.
fn scoped(stack: &str, name: &str, definition: &Value) -> String {
    match definition["name"].as_str() {
        Some(explicit) if !explicit.is_empty() => explicit.to_owned(),
        _ => format!("{stack}_{name}"),
    }
}

/// Returns the object's labels plus the stack label.
fn labels(stack: &str, definition: &Value) -> Value {
    let mut labels = definition["labels"].as_object().cloned().unwrap_or_default();
    labels.insert(STACK.into(), stack.into());
    Value::Object(labels)
}

fn is_external(definition: &Value) -> bool {
    definition["external"] == true
}
