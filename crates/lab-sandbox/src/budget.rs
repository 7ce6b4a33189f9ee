//! Resource limits that keep a runaway lab from affecting the rest of the machine.
//!
//! When swarmlab runs as root, cgroups enforce the limits and the lab can't change them. An ordinary user's lab gets
//! cgroups where systemd delegates them. Elsewhere, only the numbers of processes and of inotify instances are limited,
//! and the lab can't raise these limits from inside its user namespace. Memory then has no limit, but the OOM killer
//! kills the lab's processes first.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{SandboxError, io_error};

/// The `oom_score_adj` of a lab's processes. The default is 0, and processes with 1000 are killed first.
const OOM_SCORE_ADJ: &str = "500";

/// The resource limits of a sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// The maximum number of processes and threads.
    pub processes: u64,
    /// The memory limit in bytes, including the contents of tmpfs mounts.
    pub memory: u64,
    /// The combined size of the nodes' disks. If set, the disks are in memory and disappear with the sandbox. Otherwise
    /// they are plain directories with no limit of their own.
    pub disk: Option<Disk>,
}

/// The size limit of the nodes' disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The capacity in bytes.
    pub bytes: u64,
    /// The maximum number of files and directories.
    pub files: u64,
}

impl Budget {
    /// Limits for untrusted commands: enough for every lab in the book, and small enough to run several at once.
    pub const STRICT: Self =
        Self { processes: 4096, memory: 2 << 30, disk: Some(Disk { bytes: 1 << 30, files: 200_000 }) };

    /// Returns generous limits that normal labs never approach: half of the machine's PIDs and three quarters of its
    /// memory. Call this outside the sandbox, because a PID namespace has its own `pid_max`.
    pub fn of_machine() -> Self {
        let read = |name: &str| fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse::<u64>().ok();
        let max_pids =
            read("pid_max").zip(read("threads-max")).map(|(pid_max, threads_max)| pid_max.min(threads_max) / 2);

        let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let total =
            text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?.parse().ok());
        let memory = total.map(|kibibytes: u64| kibibytes * 1024 / 4 * 3);

        Self { processes: max_pids.unwrap_or(u64::MAX), memory: memory.unwrap_or(u64::MAX), disk: None }
    }

    /// Applies the limits to the sandbox's cgroups, which may be v1 or v2.
    ///
    /// # Errors
    /// Returns the error for the first limit that can't be set.
    pub fn limit_groups(&self, groups: &[PathBuf]) -> Result<(), SandboxError> {
        // Try every limit, so that one failure doesn't leave the other resources unlimited.
        let processes = set_limit(groups, "processes", self.processes, &["pids.max"]);
        let memory = set_limit(groups, "memory", self.memory, &["memory.limit_in_bytes", "memory.max"]);
        processes.and(memory)
    }

    /// Applies the limits that don't need cgroups. Call this in the sandbox's new user namespace.
    pub fn limit_users(&self) -> Result<(), SandboxError> {
        let (_, hard) = getrlimit(Resource::RLIMIT_NPROC).map_err(io_error("read the process limit"))?;
        let limit = self.processes.min(hard);
        setrlimit(Resource::RLIMIT_NPROC, limit, limit).map_err(io_error("limit the number of processes"))?;

        // Leave some inotify instances for the user's desktop programs.
        let instances = fs::read_to_string("/proc/sys/fs/inotify/max_user_instances").unwrap_or_default();
        if let Ok(instances) = instances.trim().parse::<u64>() {
            let _ = fs::write("/proc/sys/user/max_inotify_instances", (instances / 2).to_string());
        }
        let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJ);
        Ok(())
    }
}

/// Writes `limit` to the first of `files` that one of the cgroups has.
fn set_limit(groups: &[PathBuf], what: &str, limit: u64, files: &[&str]) -> Result<(), SandboxError> {
    let mut candidates = groups.iter().flat_map(|group| files.iter().map(|file| group.join(file)));
    let Some(file) = candidates.find(|file| file.exists()) else {
        let why = if groups.is_empty() && crate::process::privileged() {
            machine_check::Platform::detect().enable_cgroups()
        } else if groups.is_empty() {
            "setting limits requires root privileges, so run this command as root"
        } else {
            "the cgroup controller for this resource isn't available"
        };
        return Err(SandboxError::Refused(format!("can't limit the lab's {what} on this machine: {why}")));
    };

    fs::write(&file, limit.to_string())
        .map_err(io_error(format!("limit the lab's {what} by writing {limit} to {}", file.display())))
}

/// Returns the mount options for a tmpfs of this size.
pub fn size(disk: &Disk) -> String {
    format!("mode=755,size={},nr_inodes={}", disk.bytes, disk.files)
}

/// Returns the mount point of the size-limited disks in the state directory `dir`.
pub fn disks(dir: &Path) -> PathBuf {
    dir.join("disks")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_limited_even_if_processes_cannot_be() {
        let group = tempfile::tempdir().unwrap();
        let limit = group.path().join("memory.max");
        fs::write(&limit, "max").unwrap();
        let refused = Budget::STRICT.limit_groups(&[group.path().to_owned()]).unwrap_err();
        assert!(refused.to_string().contains("limit the lab's processes"), "{refused}");
        assert_eq!(fs::read_to_string(limit).unwrap(), Budget::STRICT.memory.to_string());
    }
}
