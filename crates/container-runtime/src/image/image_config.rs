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

impl Health {
    /// Converts the file's numbers, in which zero means that a setting is absent.
    fn into_healthcheck(self) -> Healthcheck {
        let duration = |nanos: i64| (nanos > 0).then(|| Duration::from_nanos(nanos as u64));
        Healthcheck {
            test: self.test.unwrap_or_default(),
            interval: duration(self.interval),
            timeout: duration(self.timeout),
            retries: u32::try_from(self.retries).ok().filter(|retries| *retries > 0),
            start_period: duration(self.start_period),
            start_interval: duration(self.start_interval),
        }
    }
}

impl ImageConfig {
    /// Parses an image's configuration file.
    ///
    /// # Errors
    /// Fails if the configuration is invalid or is for another operating system.
    pub fn parse(text: &[u8]) -> Result<ImageConfig> {
        let file: File =
            serde_json::from_slice(text).map_err(|e| Error::invalid(format!("invalid image configuration: {e}")))?;
        let config = file.config.unwrap_or_default();
        let keys = |m: Option<BTreeMap<String, serde_json::Value>>| m.unwrap_or_default().into_keys().collect();
        let os = file.os.unwrap_or_default();
        if !os.is_empty() && os != "linux" {
            return Err(Error::invalid(format!("the image is for {os}, not for linux")));
        }

        Ok(ImageConfig {
            created: file.created.unwrap_or_default(),
            architecture: file.architecture.unwrap_or_default(),
            os,
            author: file.author.unwrap_or_default(),
            entrypoint: config.entrypoint.unwrap_or_default(),
            cmd: config.cmd.unwrap_or_default(),
            env: config.env.unwrap_or_default(),
            user: config.user.unwrap_or_default(),
            working_dir: config.working_dir.unwrap_or_default(),
            stop_signal: config.stop_signal.unwrap_or_default(),
            exposed_ports: keys(config.exposed_ports),
            volumes: keys(config.volumes),
            labels: config.labels.unwrap_or_default(),
            healthcheck: config.healthcheck.map(Health::into_healthcheck),
            diff_ids: file.rootfs.diff_ids.unwrap_or_default(),
            history: file.history.unwrap_or_default(),
        })
    }
}
