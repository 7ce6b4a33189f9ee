//! A container's persistent record, its current state, and the combined view that `inspect` returns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::health::Health;
use crate::config::{ContainerConfig, Healthcheck, HostSettings, Network};
use crate::durable;
use crate::environment;
use crate::error::{Error, Result};
use crate::id::ContainerId;
use crate::image::Image;
use crate::image::builtin;
use crate::log::LogFiles;
use crate::plan::Plan;
use crate::privilege::Privilege;
use crate::{caps, signal};

/// A container's lifecycle stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// The container has a record but no processes.
    Created,
    /// The namespaces exist, but the command hasn't started yet. Docker shows this as `created`.
    SetUp,
    /// The command is running.
    Running,
    /// The command has exited.
    Exited,
}

/// A container's current state.
#[derive(Debug, Clone, PartialEq)]
pub struct State {
    /// The lifecycle stage.
    pub status: Status,
    /// Whether the running container is paused.
    pub paused: bool,
    /// The PID of the container's init process, in the daemon's PID namespace.
    pub pid: Option<i32>,
    /// The PID of the container's init process, as seen by users on the node.
    pub known_as: Option<i32>,
    /// The time of the last start, in nanoseconds since the Unix epoch.
    pub started_at: Option<i64>,
    /// The time of the last exit, in nanoseconds since the Unix epoch.
    pub finished_at: Option<i64>,
    /// The last exit code, or 0 if the container hasn't exited yet.
    pub exit_code: i32,
    /// Whether the kernel's OOM killer killed the container.
    pub oom_killed: bool,
    /// The error from the last failed start or abnormal exit.
    pub error: Option<String>,
    /// The health, if the container has a health check. The last result is kept after the container exits.
    pub health: Option<Health>,
}

impl State {
    pub(crate) fn created() -> State {
        State {
            status: Status::Created,
            paused: false,
            pid: None,
            known_as: None,
            started_at: None,
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: None,
            health: None,
        }
    }
}

/// The persistent record of a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub id: ContainerId,
    pub name: String,
    pub created_at: i64,
    pub config: ContainerConfig,
    #[serde(default)]
    pub host_settings: HostSettings,
    pub image_id: String,
    /// The layer directories, topmost first. They are recorded here so that the container keeps its layers even if its
    /// image is removed by force.
    pub layers: Vec<String>,
    pub machine_userland: bool,
    /// The full command. The fields from here to `health` are the result of merging the container's configuration with
    /// the image's.
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub cwd: String,
    pub user: String,
    pub labels: BTreeMap<String, String>,
    pub stop_signal: i32,
    pub stop_grace: Duration,
    pub health: Option<Healthcheck>,
    /// The message and exit code of the last failed start.
    pub start_error: Option<(String, i32)>,
}

/// The contents of a container's state file, borrowed for writing: the record and the caller's metadata.
#[derive(Serialize)]
pub(crate) struct StoredRef<'a, K> {
    #[serde(flatten)]
    pub record: &'a Record,
    #[serde(rename = "kept")]
    pub metadata: Option<&'a K>,
}

/// The contents of a container's state file, as read from disk.
#[derive(Deserialize)]
pub(crate) struct Stored<K> {
    #[serde(flatten)]
    pub record: Record,
    /// The caller's metadata. It is absent in files written by earlier versions of swarmlab.
    #[serde(rename = "kept")]
    pub metadata: Option<K>,
}

/// A snapshot of a container's configuration and state.
#[derive(Debug, Clone)]
pub struct Inspect {
    /// The container ID.
    pub id: ContainerId,
    /// The name, without a leading slash.
    pub name: String,
    /// The creation time, in nanoseconds since the Unix epoch.
    pub created_at: i64,
    /// The requested configuration.
    pub config: ContainerConfig,
    /// The image ID (`sha256:..`).
    pub image_id: String,
    /// The full command, including the entrypoint.
    pub args: Vec<String>,
    /// The full environment, including the image's variables.
    pub env: Vec<String>,
    /// The working directory.
    pub working_dir: String,
    /// The user, as specified in the container's or image's configuration.
    pub user: String,
    /// The merged labels of the image and the container.
    pub labels: BTreeMap<String, String>,
    /// The signal that `stop` sends.
    pub stop_signal: i32,
    /// How long `stop` waits before sending SIGKILL.
    pub stop_grace: Duration,
    /// The effective health check.
    pub healthcheck: Option<Healthcheck>,
    /// The current state.
    pub state: State,
}

/// Prefixes a container's command so that it runs under swarmlab's built-in init process.
fn init(binary: Vec<String>, args: &[String]) -> Vec<String> {
    binary.into_iter().chain(["lab-image", "init", "--"].map(String::from)).chain(args.iter().cloned()).collect()
}

impl Record {
    /// Creates a record by merging the requested configuration with the image's defaults.
    pub(crate) fn new(config: ContainerConfig, name: String, id: String, image: &Image) -> Result<Record> {
        let defaults = &image.config;

        // As in Docker, overriding the entrypoint also discards the image's command.
        let entrypoint = config.entrypoint.clone().unwrap_or_else(|| defaults.entrypoint.clone());
        let command = match &config.cmd {
            Some(cmd) if !cmd.is_empty() => cmd.clone(),
            _ if config.entrypoint.is_some() => Vec::new(),
            _ => defaults.cmd.clone(),
        };
        let args: Vec<String> = entrypoint.into_iter().filter(|a| !a.is_empty()).chain(command).collect();
        if args.is_empty() {
            return Err(Error::invalid("no command specified"));
        }

        let mut env = defaults.env.clone();
        environment::merge(&mut env, &config.env);
        let mut labels = defaults.labels.clone();
        // An image that was committed from a task's container has that task's labels, by which clients recognize tasks.
        labels.retain(|name, _| !name.starts_with("com.docker.swarm."));
        labels.extend(config.labels.clone());

        let default_cwd = if defaults.working_dir.is_empty() { "/" } else { &defaults.working_dir };
        let stop_signal = non_empty_or(&config.stop_signal, &defaults.stop_signal);
        // Reject unknown capabilities now, instead of when the container starts.
        caps::resolve(&config.cap_add, &config.cap_drop, config.privileged)?;

        Ok(Record {
            created_at: durable::now_nanos(),
            image_id: image.id.clone(),
            layers: image.layers.iter().rev().map(|l| l.dir.clone()).collect(),
            machine_userland: image.machine_userland,
            args,
            env,
            cwd: non_empty_or(&config.working_dir, default_cwd),
            user: non_empty_or(&config.user, &defaults.user),
            labels,
            stop_signal: if stop_signal.is_empty() { nix::libc::SIGTERM } else { signal::parse(&stop_signal)? },
            stop_grace: config.stop_grace.unwrap_or(Duration::from_secs(10)),
            health: merge_health(config.healthcheck.as_ref(), defaults.healthcheck.as_ref()),
            start_error: None,
            host_settings: HostSettings::default(),
            id: ContainerId::new(id),
            name,
            config,
        })
    }

    /// Returns everything that a shim needs to know to run the container.
    pub(crate) fn plan(&self, setup: &super::Setup) -> Result<Plan> {
        let config = &self.config;
        let needs_exe = self.machine_userland || config.init;

        // An image may repeat a layer, but overlayfs refuses to. The topmost copy, which comes first, hides the others.
        let mut seen = BTreeSet::new();
        let mut layers: Vec<String> = self.layers.iter().filter(|layer| seen.insert(*layer)).cloned().collect();
        // Overlayfs needs at least one lower layer, even for an image that has none.
        layers.push(crate::image::EMPTY_LAYER.into());

        Ok(Plan {
            id: self.id.to_string(),
            layers_dir: setup.images_dir.join("layers"),
            layers,
            args: self.args_with_init(),
            env: self.env_with_hostname(),
            cwd: self.cwd.clone(),
            user: self.user.clone(),
            groups: config.groups.clone(),
            hostname: self.hostname(),
            domainname: config.domainname.clone(),
            mounts: config.mounts.clone(),
            machine_userland: self.machine_userland,
            exe: needs_exe.then(|| setup.exe.clone()),
            tty: config.tty,
            console_size: config.console_size,
            open_stdin: config.open_stdin,
            stdin_once: config.stdin_once,
            caps: caps::resolve(&config.cap_add, &config.cap_drop, config.privileged)?,
            privileged: config.privileged,
            seccomp_unconfined: config.seccomp_unconfined,
            no_new_privileges: config.no_new_privileges.unwrap_or(self.machine_userland && !config.privileged),
            read_only: config.read_only,
            sysctls: sysctls(config, setup.privilege),
            ulimits: config.ulimits.clone(),
            resources: config.resources.clone(),
            cgroup: setup.cgroup(&self.id),
            oom_score_adj: config.oom_score_adj,
            network: config.network.clone(),
            network_path: None,
            privilege: setup.privilege,
            host: setup.host,
            host_settings: self.host_settings.clone(),
            log: config.log.clone(),
            log_files: self.log_files(setup),
            shm_size: config.shm_size.unwrap_or(64 << 20),
        })
    }

    pub(crate) fn log_files(&self, setup: &super::Setup) -> LogFiles {
        LogFiles::new(&setup.logs_dir, self.id.as_str(), self.host_settings.log_storage)
    }

    /// Returns the command, under the built-in init process if the container asks for it.
    fn args_with_init(&self) -> Vec<String> {
        if !self.config.init {
            return self.args.clone();
        }
        let binary = if self.machine_userland { vec![builtin::EXE.to_owned()] } else { builtin::loader::command() };
        init(binary, &self.args)
    }

    fn env_with_hostname(&self) -> Vec<String> {
        let mut env = self.env.clone();
        if !env.iter().any(|variable| variable.starts_with("HOSTNAME=")) {
            env.insert(0, format!("HOSTNAME={}", self.hostname()));
        }
        env
    }

    pub(crate) fn hostname(&self) -> String {
        non_empty_or(&self.config.hostname, self.id.short())
    }
}

fn non_empty_or(value: &Option<String>, default: &str) -> String {
    value.as_deref().filter(|value| !value.is_empty()).unwrap_or(default).to_owned()
}

// Returns the container's sysctls, including Docker's defaults. The defaults let unprivileged processes bind ports
// below 1024 and use `ping`, if the container has its own network namespace.
fn sysctls(config: &ContainerConfig, privilege: Privilege) -> BTreeMap<String, String> {
    let mut all = config.sysctls.clone();
    if config.network == Network::New {
        all.entry("net.ipv4.ip_unprivileged_port_start".into()).or_insert("0".into());
        // `ping_group_range` may only contain group IDs that are mapped in the user namespace.
        if privilege.has_users() {
            let last = if privilege.is_confined() { "65535" } else { "2147483647" };
            all.entry("net.ipv4.ping_group_range".into()).or_insert(format!("0 {last}"));
        }
    }
    all
}

// Merges the container's health check with the image's, field by field. Fields that the container doesn't set come from
// the image.
fn merge_health(container: Option<&Healthcheck>, image: Option<&Healthcheck>) -> Option<Healthcheck> {
    let mut merged = match (container, image) {
        (Some(own), Some(image)) => Healthcheck {
            test: if own.test.is_empty() { image.test.clone() } else { own.test.clone() },
            interval: own.interval.or(image.interval),
            timeout: own.timeout.or(image.timeout),
            retries: own.retries.or(image.retries),
            start_period: own.start_period.or(image.start_period),
            start_interval: own.start_interval.or(image.start_interval),
        },
        (Some(h), None) | (None, Some(h)) => h.clone(),
        (None, None) => return None,
    };

    if merged.test.is_empty() || merged.test[0] == "NONE" {
        return None;
    }

    // Zero selects the default.
    for duration in [&mut merged.interval, &mut merged.timeout, &mut merged.start_period, &mut merged.start_interval] {
        *duration = duration.filter(|duration| !duration.is_zero());
    }
    merged.retries = merged.retries.filter(|r| *r > 0);
    Some(merged)
}
