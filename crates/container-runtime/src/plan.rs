//! The plan that the daemon passes to a shim, and the layout of a container's directory.
//!
//! ```text
//! <state>/containers/<id>/                                                           written by
//!   record.state   configuration, image, layers, past runs, the caller's metadata    daemon
//!   plan.json      command, mounts and limits of the current run                     daemon
//!   run.state      PIDs and start times of the shim and the init process             shim
//!   exit.state     exit status; absent while running                                 shim (daemon if the shim died)
//!   shim.sock      control socket; exists while the shim is running                  shim
//!   rootfs/        mount point of the overlay                                        shim
//!   upper/ work/   the writable layer                                                overlayfs
//!   host/          mount points for files from the node                              shim
//!   etc/           hosts, hostname and resolv.conf, bind-mounted into the container  daemon
//!   logs/          NNNNNN.log                                                        shim
//! ```

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::caps::Caps;
use crate::config::{HostSettings, LogLimits, Mount, Network, Resources, Ulimit};
use crate::host::Host;
use crate::log::LogFiles;
use crate::mounts::Reach;
use crate::privilege::Privilege;

/// Everything that a shim needs to run a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub id: String,
    /// The directory that holds the image layers.
    pub layers_dir: PathBuf,
    /// The names of the container's layer directories in `layers_dir`, topmost first.
    pub layers: Vec<String>,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub cwd: String,
    pub user: String,
    pub groups: Vec<String>,
    pub hostname: String,
    pub domainname: Option<String>,
    pub mounts: Vec<Mount>,
    /// Whether to bind-mount the machine's `/usr` and related paths, as built-in images require.
    pub machine_userland: bool,
    /// The swarmlab binary, mounted at [`crate::image::builtin::EXE`] if the image or `init` needs it.
    pub exe: Option<PathBuf>,
    pub tty: bool,
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    pub open_stdin: bool,
    pub stdin_once: bool,
    pub caps: Caps,
    pub privileged: bool,
    pub no_new_privileges: bool,
    #[serde(default)]
    pub seccomp_unconfined: bool,
    pub read_only: bool,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: Vec<Ulimit>,
    pub resources: Resources,
    /// The cgroup path, relative to the cgroup root. If it is `None`, `resources` are not enforced.
    pub cgroup: Option<String>,
    pub oom_score_adj: Option<i32>,
    pub network: Network,
    /// The path of the network namespace to join, if the container shares another container's network.
    #[serde(default)]
    pub network_path: Option<PathBuf>,
    #[serde(rename = "powers")]
    pub privilege: Privilege,
    /// The namespaces in which the node's users run and the container is created. `None` means the shim's own
    /// namespaces.
    #[serde(default)]
    pub host: Option<Host>,
    #[serde(default)]
    pub host_settings: HostSettings,
    pub log: LogLimits,
    /// Where the log is. The plans that releases up to 0.4.0 stored don't say.
    #[serde(default)]
    pub log_files: LogFiles,
    pub shm_size: u64,
}

impl Plan {
    /// Returns how to restrict the bind mount at `target`.
    pub fn reach_of(&self, target: &str) -> Reach {
        if self.host_settings.slave_mounts.iter().any(|slave| slave == target) {
            Reach::BelowAsSlave
        } else {
            Reach::Below
        }
    }
}

/// The state of a running container. The shim writes it once the container's namespaces exist.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RunState {
    pub shim: ProcessId,
    pub init: ProcessId,
    pub started_at: Option<i64>,
}

/// The state of an exited container. The shim writes it when the container exits.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ExitState {
    pub code: i32,
    pub oom: bool,
    pub at: i64,
    pub error: Option<String>,
}

/// A PID plus the process's start time, which protects against PID reuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessId {
    pub pid: i32,
    /// The process's start time, from field 22 of `/proc/PID/stat`.
    pub start_time: u64,
}

impl ProcessId {
    /// Returns the identity of the running process with this PID, if there is one.
    pub(crate) fn of(pid: i32) -> Option<ProcessId> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The second field is a name in parentheses, which may itself contain spaces and parentheses.
        let after = &stat[stat.rfind(')')? + 2..];
        if after.starts_with('Z') || after.starts_with('X') {
            return None;
        }
        let start_time = after.split(' ').nth(19)?.parse().ok()?;
        Some(ProcessId { pid, start_time })
    }

    /// Returns whether the process is still running.
    pub(crate) fn alive(self) -> bool {
        ProcessId::of(self.pid) == Some(self)
    }
}

/// The file names in a container's directory.
pub(crate) struct Paths;

impl Paths {
    pub(crate) const RECORD: &str = "record.state";
    pub(crate) const PLAN: &str = "plan.json";
    pub(crate) const RUN: &str = "run.state";
    pub(crate) const EXIT: &str = "exit.state";
    pub(crate) const ROOTFS: &str = "rootfs";
    pub(crate) const SOCKET: &str = "shim.sock";
    /// The log of releases up to 0.4.0.
    pub(crate) const LEGACY_LOGS: &str = "logs";

    /// Returns a short socket path that goes through `/proc/self/fd`. Socket paths are limited to 107 bytes, which a
    /// state directory plus a 64-digit ID can easily exceed.
    pub(crate) fn short_socket(dir: &std::fs::File, name: &str) -> PathBuf {
        use std::os::fd::AsRawFd;
        PathBuf::from(format!("/proc/self/fd/{}/{}", dir.as_raw_fd(), name))
    }
}
