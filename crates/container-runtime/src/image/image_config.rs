//! Parses the parts of an image's configuration file that a container needs. The original JSON is stored separately.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::HistoryEntry;
use crate::config::Healthcheck;
use crate::error::{Error, Result};

/// The fields of an image configuration that the runtime uses.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ImageConfig {
    /// The creation time in RFC 3339 format, or empty.
    pub created: String,
    /// The CPU architecture, such as `amd64`.
    pub architecture: String,
    /// The operating system: `linux`, or empty.
    pub os: String,
    /// The image's author.
    pub author: String,
    /// Program and leading arguments.
    pub entrypoint: Vec<String>,
    /// The default arguments for the entrypoint, or the command if there is no entrypoint.
    pub cmd: Vec<String>,
    /// Environment variables, as `NAME=value`.
    pub env: Vec<String>,
    /// The user to run as, as `user[:group]`.
    pub user: String,
    /// The working directory: an absolute path, or empty.
    pub working_dir: String,
    /// The signal that `docker stop` sends. Empty means SIGTERM.
    pub stop_signal: String,
    /// The exposed ports, such as `80/tcp`.
    pub exposed_ports: Vec<String>,
    /// The paths that are declared as volumes.
    pub volumes: Vec<String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The health check.
    pub healthcheck: Option<Healthcheck>,
    /// The `sha256:` digests of the uncompressed layers, base layer first.
    pub diff_ids: Vec<String>,
    /// Build steps, oldest first.
    pub history: Vec<HistoryEntry>,
}

// The JSON schema of the file. Docker writes `null` for empty lists and maps.
#[derive(Deserialize, Default)]
#[serde(default)]
struct File {
    created: Option<String>,
    architecture: Option<String>,
    os: Option<String>,
    author: Option<String>,
    config: Option<Inner>,
    rootfs: RootFs,
    history: Option<Vec<HistoryEntry>>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Inner {
    user: Option<String>,
    env: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    working_dir: Option<String>,
    stop_signal: Option<String>,
    exposed_ports: Option<BTreeMap<String, serde_json::Value>>,
    volumes: Option<BTreeMap<String, serde_json::Value>>,
    labels: Option<BTreeMap<String, String>>,
    healthcheck: Option<Health>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Health {
    test: Option<Vec<String>>,
    interval: i64,
    timeout: i64,
    start_period: i64,
    start_interval: i64,
    retries: i64,
}

impl ImageConfig {
    /// Parses an image's configuration file.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or is for another operating system.
    pub fn parse(text: &[u8]) -> Result<ImageConfig> {
        let f: File =
            serde_json::from_slice(text).map_err(|e| Error::invalid(format!("invalid image configuration: {e}")))?;
        let c = f.config.unwrap_or_default();
        let keys = |m: Option<BTreeMap<String, serde_json::Value>>| m.unwrap_or_default().into_keys().collect();
        let os = f.os.unwrap_or_default();
        if !os.is_empty() && os != "linux" {
            return Err(Error::invalid(format!("the image is for {os}, not for linux")));
        }
        let time = |n: i64| (n > 0).then(|| Duration::from_nanos(n as u64));
        Ok(ImageConfig {
            created: f.created.unwrap_or_default(),
            architecture: f.architecture.unwrap_or_default(),
            os,
            author: f.author.unwrap_or_default(),
            entrypoint: c.entrypoint.unwrap_or_default(),
            cmd: c.cmd.unwrap_or_default(),
            env: c.env.unwrap_or_default(),
            user: c.user.unwrap_or_default(),
            working_dir: c.working_dir.unwrap_or_default(),
            stop_signal: c.stop_signal.unwrap_or_default(),
            exposed_ports: keys(c.exposed_ports),
            volumes: keys(c.volumes),
            labels: c.labels.unwrap_or_default(),
            healthcheck: c.healthcheck.map(|h| Healthcheck {
                test: h.test.unwrap_or_default(),
                interval: time(h.interval),
                timeout: time(h.timeout),
                retries: u32::try_from(h.retries).ok().filter(|r| *r > 0),
                start_period: time(h.start_period),
                start_interval: time(h.start_interval),
            }),
            diff_ids: f.rootfs.diff_ids.unwrap_or_default(),
            history: f.history.unwrap_or_default(),
        })
    }
}
