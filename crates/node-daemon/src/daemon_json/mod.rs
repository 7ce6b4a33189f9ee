//! Parses Docker's `daemon.json`, with the checks and messages of Docker 29. This module does no I/O.
//!
//! The file passes through `syntax` (encoding and JSON), `keys` (names and types) and `values`. Each key is read on its
//! own, so that a caller can use the valid keys of an invalid file.

mod keys;
mod syntax;
#[cfg(test)]
mod tests;
mod values;

use std::net::SocketAddr;
use std::time::Duration;

use container_engine::NetworkDefaults;
use container_runtime::config::Dns;
use serde_json::{Map, Value};
use swarm_types::Driver;
use tracing::level_filters::LevelFilter;

pub(crate) use values::BRIDGE_FAILED;

/// Where Docker looks for its configuration.
pub const DAEMON_JSON: &str = "/etc/docker/daemon.json";

/// The size limit of the file in bytes. Real files have a few hundred, and labels are stored in the Raft log.
pub(crate) const MAX_BYTES: u64 = 64 * 1024;

/// The settings that have an effect. A reload changes only those that the file sets, as in Docker.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Settings {
    pub labels: Option<Vec<String>>,
    pub insecure_registries: Option<Vec<String>>,
    pub registry_mirrors: Option<Vec<String>>,
    pub debug: Option<bool>,
    pub live_restore: Option<bool>,
    pub shutdown_timeout: Option<Duration>,

    // The remaining settings need a restart.
    pub generic_resources: Vec<String>,
    pub log_level: Option<LevelFilter>,
    pub log: Driver,
    pub dns: Dns,
    pub networks: NetworkDefaults,
    pub metrics_addr: Option<SocketAddr>,
}

/// What a file contains.
#[derive(Debug, Default)]
pub(crate) struct Parsed {
    /// The valid settings.
    pub settings: Settings,
    /// The settings that Docker accepts, but that have no effect here.
    pub ignored: Vec<Ignored>,
    /// The mistakes, starting with the one that Docker reports.
    pub mistakes: Vec<Mistake>,
}

/// A setting that has no effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ignored {
    pub key: String,
    pub reason: String,
}

/// A mistake in the file. The variants are in the order in which Docker finds them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Mistake {
    /// The file can't be read or decoded, or has an unknown key.
    #[error("{0}")]
    Form(String),
    /// It isn't JSON, or has a value of the wrong type.
    #[error("invalid JSON: {0}")]
    Json(String),
    #[error("merged configuration validation from file and command line flags failed: {0}")]
    Value(String),
    #[error("{0}")]
    LabelConflict(String),
    /// Docker finds this one only when it uses the setting, so `dockerd --validate` misses it.
    #[error("{0}")]
    AtStart(String),
}

impl Mistake {
    /// Returns the line that dockerd prints before it exits.
    pub fn line(&self, path: &str) -> String {
        match self {
            Self::Form(_) | Self::Json(_) | Self::Value(_) => {
                format!("unable to configure the Docker daemon with file {path}: {self}")
            }
            Self::LabelConflict(_) | Self::AtStart(_) => self.to_string(),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Form(_) | Self::Json(_) => 0,
            Self::Value(_) => 1,
            Self::LabelConflict(_) => 2,
            Self::AtStart(_) => 3,
        }
    }
}

impl From<Mistake> for Parsed {
    fn from(mistake: Mistake) -> Self {
        Self { mistakes: vec![mistake], ..Self::default() }
    }
}

/// Parses the contents of a file. An empty one is valid.
pub(crate) fn parse(bytes: &[u8]) -> Parsed {
    let mut object = match syntax::object(bytes) {
        Ok(object) => object,
        Err(mistake) => return mistake.into(),
    };

    let mut parsed = Parsed::default();
    parsed.mistakes.extend(keys::unknown(&object));
    object.retain(|key, value| match keys::check_type(key, value) {
        Ok(()) => !value.is_null(),
        Err(mistake) => {
            parsed.mistakes.push(mistake);
            false
        }
    });

    values::read(&object, &mut parsed);
    parsed.mistakes.sort_by_key(Mistake::rank);
    parsed
}

/// Returns the JSON object in the contents of a `daemon.json`, or `None` if there is none.
pub fn daemon_json_object(bytes: &[u8]) -> Option<Map<String, Value>> {
    syntax::object(bytes).ok()
}

/// Combines two lists of labels or generic resources. If both have a key, only the entries of `upper` remain.
pub fn merge_pairs(lower: &[String], upper: &[String]) -> Vec<String> {
    let key_of = |pair: &String| pair.split('=').next().unwrap_or_default().trim().to_owned();
    let replaced: Vec<String> = upper.iter().map(key_of).collect();
    lower.iter().filter(|pair| !replaced.contains(&key_of(pair))).chain(upper).cloned().collect()
}
