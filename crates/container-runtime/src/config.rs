//! Container configuration, independent of the Docker API's JSON types.
//!
//! Networks are not configured here. The caller moves interfaces into the container's network namespace between
//! `set_up` and `start`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::tmpfs::TmpfsOptions;

/// How a container relates to its node, in addition to its [`ContainerConfig`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostSettings {
    /// Whether the container runs in the node's PID namespace instead of its own.
    pub shares_pids: bool,
    /// The targets of the bind mounts that also show what the node mounts below their source later.
    pub slave_mounts: Vec<String>,
    /// The swap allowed in addition to the memory limit, in bytes, or -1 for no limit. It has no effect without a memory
    /// limit, or if the kernel doesn't account for swap.
    pub swap_bytes: Option<i64>,
    /// The swappiness, from 0 to 100. Only cgroup v1 has this setting.
    pub swappiness: Option<i64>,
    /// The options of tmpfs mounts, by target. A size or mode in the [`Mount`] takes precedence.
    pub tmpfs_options: BTreeMap<String, TmpfsOptions>,
    /// Whether the container runs in the node's cgroup namespace instead of its own.
    pub shares_cgroups: bool,
    /// How the node stores the container's output.
    pub log_storage: LogStorage,
}

/// How a container's output is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LogStorage {
    /// In the files of Docker's `json-file` driver, which replaces bytes that aren't UTF-8.
    #[default]
    JsonFile,
    /// In files that keep every byte, and whose format is the engine's own business.
    Local,
    /// Not at all.
    Discard,
}

/// The requested configuration of a container. Fields that are `None` or empty are inherited from the image.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerConfig {
    /// The container ID, 64 hexadecimal digits. Defaults to a random ID.
    pub id: Option<String>,
    /// A unique name. A leading `/` is stripped.
    pub name: Option<String>,
    /// The image reference, digest, ID or ID prefix.
    pub image: String,
    /// Overrides the image's entrypoint, which also discards the image's command. `Some([])` clears the entrypoint.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's command.
    pub cmd: Option<Vec<String>>,
    /// `NAME=value` entries that override the image's environment. A bare `NAME` unsets the variable.
    pub env: Vec<String>,
    /// The user to run as: `user`, `uid`, `user:group` or `uid:gid`.
    pub user: Option<String>,
    /// Supplementary groups, by name or number.
    pub groups: Vec<String>,
    /// The working directory. It is created if it doesn't exist.
    pub working_dir: Option<String>,
    /// The hostname. Defaults to the first 12 digits of the ID.
    pub hostname: Option<String>,
    /// NIS domain name.
    pub domainname: Option<String>,
    /// Labels, which take precedence over the image's labels.
    pub labels: BTreeMap<String, String>,
    /// Bind mounts, volumes and tmpfs mounts.
    pub mounts: Vec<Mount>,
    /// Allocate a terminal.
    pub tty: bool,
    /// The initial terminal size, as rows and columns.
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    /// Keep standard input open.
    pub open_stdin: bool,
    /// Close standard input when the first attached client disconnects.
    pub stdin_once: bool,
    /// Signal for `stop` (`SIGTERM`, `TERM` or `15`).
    pub stop_signal: Option<String>,
    /// How long `stop` waits before SIGKILL.
    pub stop_grace: Option<Duration>,
    /// Run a small init process as PID 1, which reaps orphaned processes.
    pub init: bool,
    /// Capabilities to add (`NET_ADMIN`, `CAP_NET_ADMIN`, `ALL`).
    pub cap_add: Vec<String>,
    /// Capabilities to drop.
    pub cap_drop: Vec<String>,
    /// Grant all capabilities, and don't hide sensitive kernel paths from the container.
    pub privileged: bool,
    /// Whether to set `no_new_privs`. By default, it's set only for an unprivileged container of a built-in image,
    /// because those images include the machine's setuid programs.
    pub no_new_privileges: Option<bool>,
    /// Disable the default seccomp filter.
    pub seccomp_unconfined: bool,
    /// Mount the root filesystem read-only.
    pub read_only: bool,
    /// Kernel parameters (sysctls) to set in the container's namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Per-process resource limits.
    pub ulimits: Vec<Ulimit>,
    /// Extra entries for `/etc/hosts`.
    pub extra_hosts: Vec<HostEntry>,
    /// DNS settings. Each non-empty field overrides the corresponding part of the node's `/etc/resolv.conf`.
    pub dns: Dns,
    /// Resource limits. They are enforced only if the runtime uses cgroups.
    pub resources: Resources,
    /// Overrides the image's health check. Use `Healthcheck::disabled()` to turn it off.
    pub healthcheck: Option<Healthcheck>,
    /// Log rotation limits.
    pub log: LogLimits,
    /// The OOM score adjustment, from -1000 to 1000. Lowering it fails without the required privilege.
    pub oom_score_adj: Option<i32>,
    /// The network namespace to run in.
    pub network: Network,
    /// The size of `/dev/shm` in bytes. Defaults to 64 MiB.
    pub shm_size: Option<u64>,
}

/// A filesystem mounted into a container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Mount {
    /// The absolute path inside the container.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// What to mount.
    pub source: MountSource,
}

/// What a [`Mount`] makes available in the container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum MountSource {
    /// A file or directory on the node. It must exist.
    Bind(PathBuf),
    /// A file that the daemon supplies. Unlike the source of a `Bind`, the file doesn't have to be visible to users on
    /// the node.
    Own(PathBuf),
    /// A volume, mounted like a bind mount. Unless `no_copy` is set, an empty volume is first populated with the
    /// image's content at the target path.
    Volume {
        /// The directory that holds the volume's data.
        path: PathBuf,
        /// Don't populate an empty volume from the image.
        no_copy: bool,
    },
    /// An in-memory filesystem.
    Tmpfs {
        /// The size limit in bytes, or `None` for no limit.
        size: Option<u64>,
        /// The permission bits of the filesystem's top-level directory. Defaults to 1777.
        mode: Option<u32>,
    },
}

/// A `setrlimit` limit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The resource name, such as `nofile` or `nproc`.
    pub name: String,
    /// Soft limit; -1 is unlimited.
    pub soft: i64,
    /// Hard limit; -1 is unlimited.
    pub hard: i64,
}

/// A line of `/etc/hosts`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HostEntry {
    /// The IP address.
    pub address: String,
    /// The hostnames that resolve to the address.
    pub names: Vec<String>,
}

/// DNS resolver settings for `/etc/resolv.conf`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dns {
    /// `nameserver` lines.
    pub servers: Vec<String>,
    /// The `search` line.
    pub search: Vec<String>,
    /// The `options` line.
    pub options: Vec<String>,
}

/// Resource limits that apply to a container as a whole.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// The memory limit in bytes.
    pub memory: Option<i64>,
    /// The soft memory limit in bytes, which the kernel applies under memory pressure.
    pub memory_reservation: Option<i64>,
    /// The CPU limit in billionths of a CPU.
    pub nano_cpus: Option<i64>,
    /// The relative CPU weight. The default is 1024.
    pub cpu_shares: Option<u64>,
    /// The CPUs that the container may run on, such as `0-2,4`.
    pub cpuset: Option<String>,
    /// The maximum number of processes.
    pub pids: Option<i64>,
}

/// A container's health check configuration.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Healthcheck {
    /// The test to run: `["CMD", ..]`, `["CMD-SHELL", line]` or `["NONE"]`. If empty, the image's test is used.
    pub test: Vec<String>,
    /// The time between probes. Zero or `None` means 30 s.
    pub interval: Option<Duration>,
    /// The timeout for one probe. Defaults to 30 s.
    pub timeout: Option<Duration>,
    /// The number of consecutive failures that make the container unhealthy. Defaults to 3.
    pub retries: Option<u32>,
    /// The period after startup during which failures don't count.
    pub start_period: Option<Duration>,
    /// The time between probes during the start period. Defaults to 5 s.
    pub start_interval: Option<Duration>,
}

impl Healthcheck {
    /// Returns a configuration that disables the image's health check.
    pub fn disabled() -> Self {
        Healthcheck { test: vec!["NONE".into()], ..Default::default() }
    }
}

/// Size limits for a container's log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LogLimits {
    /// The size in bytes at which a log file is rotated.
    pub max_size: u64,
    /// The maximum number of log files. No more than 1,000 are kept.
    pub max_files: u32,
}

impl Default for LogLimits {
    // As with Docker's `json-file` driver, the default is one file that grows without limit.
    fn default() -> Self {
        LogLimits { max_size: u64::MAX, max_files: 1 }
    }
}

/// A container's network namespace.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Network {
    /// A new namespace that contains only the loopback interface, which is up.
    #[default]
    New,
    /// The daemon's network namespace.
    Host,
    /// The namespace of another container, given by ID, name or unique ID prefix. That container must be running when
    /// this one starts. The two containers also share the hostname, `/etc/hosts` and `/etc/resolv.conf`.
    Container(String),
}

impl ContainerConfig {
    /// Validates the configuration without creating anything.
    pub fn validate(&self) -> Result<()> {
        self.validate_id_and_name()?;
        self.validate_process()?;
        self.validate_mounts()?;
        if let Some(signal) = &self.stop_signal {
            crate::signal::parse(signal)?;
        }
        self.validate_limits()
    }

    fn validate_id_and_name(&self) -> Result<()> {
        if let Some(id) = &self.id
            && (id.len() != 64 || !id.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')))
        {
            return Err(Error::invalid(format!("container id {id:?} is not 64 lower-case hexadecimal digits")));
        }

        if let Some(name) = &self.name {
            let name = name.trim_prefix('/');
            let valid_characters = name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'.' | b'-'));
            if name.len() < 2 || name.len() > 255 || !valid_characters || !name.as_bytes()[0].is_ascii_alphanumeric() {
                return Err(Error::invalid(format!(
                    "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
                )));
            }
        }
        Ok(())
    }

    /// Validates the command, environment, working directory and hostname.
    fn validate_process(&self) -> Result<()> {
        let strings = self.env.iter().chain(self.cmd.iter().flatten()).chain(self.entrypoint.iter().flatten());
        if strings.clone().any(|s| s.contains('\0')) {
            return Err(Error::invalid("the command and environment variables must not contain NUL bytes"));
        }
        if strings.map(|s| s.len()).sum::<usize>() > 1 << 20 {
            return Err(Error::invalid("the command and environment variables together exceed 1 MiB"));
        }
        if let Some(bad) = self.env.iter().find(|e| e.is_empty() || e.starts_with('=')) {
            return Err(Error::invalid(format!("invalid environment variable: {bad}")));
        }

        if let Some(dir) = &self.working_dir
            && !dir.is_empty()
            && !dir.starts_with('/')
        {
            return Err(Error::invalid(format!(
                "the working directory '{dir}' is invalid, it needs to be an absolute path"
            )));
        }
        if self.hostname.as_ref().is_some_and(|h| h.len() > 63 || h.contains(['/', ' ', '\n'])) {
            return Err(Error::invalid("invalid hostname: use at most 63 characters, without spaces or slashes"));
        }
        Ok(())
    }

    fn validate_mounts(&self) -> Result<()> {
        let mut targets = std::collections::BTreeSet::new();
        for mount in &self.mounts {
            let target = &mount.target;
            if !target.starts_with('/') || target.split('/').any(|c| c == "..") {
                return Err(Error::invalid(format!("invalid mount path: '{target}' mount path must be absolute")));
            }
            if target.trim_end_matches('/').is_empty() {
                return Err(Error::invalid("invalid specification: destination can't be '/'"));
            }
            if !targets.insert(target.trim_end_matches('/')) {
                return Err(Error::invalid(format!("Duplicate mount point: {target}")));
            }
        }
        Ok(())
    }

    fn validate_limits(&self) -> Result<()> {
        if self.oom_score_adj.is_some_and(|v| !(-1000..=1000).contains(&v)) {
            return Err(Error::invalid("Invalid value, range for oom score adj is [-1000, 1000]"));
        }
        if self.resources.memory.is_some_and(|bytes| bytes > 0 && bytes < 6 * 1024 * 1024) {
            return Err(Error::invalid("Minimum memory limit allowed is 6MB"));
        }

        if let Some(check) = &self.healthcheck {
            let is_too_short = |duration: Duration| !duration.is_zero() && duration < Duration::from_millis(1);
            let durations = [check.interval, check.timeout, check.start_period, check.start_interval];
            if durations.into_iter().flatten().any(is_too_short) {
                return Err(Error::invalid("health check durations cannot be less than 1ms"));
            }
        }

        if self.log.max_files == 0 || self.log.max_size < 4096 {
            return Err(Error::invalid(
                "invalid log limits: max-file must be at least 1, and max-size at least 4096 bytes",
            ));
        }
        Ok(())
    }
}
