//! What one sandbox may take of the machine, so that a lab that runs wild is its own trouble only.
//!
//! The machine's root enforces it by control groups, whose limits the lab cannot change. Without, only the number of processes
//! and of inotify instances is bounded, by limits that nobody in a user namespace can raise; and when memory runs out, the kernel
//! ends a lab's processes before others.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{SandboxError, io_error};

/// How soon the kernel ends a lab's processes when memory runs out: those of the machine have 0, the first to go 1000.
const FIRST_TO_GO: &str = "500";

/// An upper bound of everything that a sandbox can use up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Processes and threads.
    pub processes: u64,
    /// Bytes of memory, what lies in temporary file systems included.
    pub memory: u64,
    /// Of the nodes' disks together. They are in memory then, and gone with the sandbox. Without it they are folders of the state
    /// folder, as large as its disk.
    pub disk: Option<Disk>,
}

/// Size of the nodes' disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// Bytes.
    pub bytes: u64,
    /// Files and folders.
    pub files: u64,
}

impl Budget {
    /// For strangers' commands: enough for any lab of the book, and little enough for several at a time.
    pub const STRICT: Self =
        Self { processes: 4096, memory: 2 << 30, disk: Some(Disk { bytes: 1 << 30, files: 200_000 }) };

    /// Generous, since honest labs never come near: half of the processes that the machine has numbers for, three quarters of
    /// its memory. To be asked for outside of the sandbox: a pid namespace has a `pid_max` of its own.
    pub fn of_machine() -> Self {
        let read = |name: &str| fs::read_to_string(format!("/proc/sys/kernel/{name}")).ok()?.trim().parse::<u64>().ok();
        let numbers = read("pid_max").zip(read("threads-max")).map(|(one, two)| one.min(two) / 2);
        let text = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let total =
            text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?.parse().ok());
        let memory = total.map(|kibibytes: u64| kibibytes * 1024 / 4 * 3);
        Self { processes: numbers.unwrap_or(u64::MAX), memory: memory.unwrap_or(u64::MAX), disk: None }
    }

    /// Holds the sandbox's groups to it, as far as there are groups: by the files of either version of control groups.
    ///
    /// # Errors
    /// The first limit that cannot be set: who must rely on them is to know.
    pub fn limit_groups(&self, groups: &[PathBuf]) -> Result<(), SandboxError> {
        let limits = [
            ("processes", self.processes, ["pids.max", "pids.max"]),
            ("memory", self.memory, ["memory.limit_in_bytes", "memory.max"]),
        ];
        // each by itself: one that cannot be set must not leave the others without a bound
        let results = limits.map(|(what, limit, files)| {
            let there = groups.iter().flat_map(|group| files.map(|file| group.join(file))).find(|file| file.exists());
            let Some(file) = there else {
                return Err(SandboxError::Refused(format!(
                    "this machine cannot hold a lab to a budget of {what}: {}",
                    if groups.is_empty() {
                        "only root can; run this as root"
                    } else {
                        "it has no control group for that"
                    }
                )));
            };
            fs::write(&file, limit.to_string())
                .map_err(io_error(format!("limit {what}: write {limit} to {}", file.display())))
        });
        results.into_iter().collect()
    }

    /// In the sandbox's fresh user namespace: has the kernel hold its users to it, as far as it does without control groups.
    pub fn limit_users(&self) -> Result<(), SandboxError> {
        let (_, hard) = getrlimit(Resource::RLIMIT_NPROC).map_err(io_error("read the limit of processes"))?;
        let limit = self.processes.min(hard);
        setrlimit(Resource::RLIMIT_NPROC, limit, limit).map_err(io_error("limit the number of processes"))?;
        // one lab must not use up those of its user's desktop
        let instances = fs::read_to_string("/proc/sys/fs/inotify/max_user_instances").unwrap_or_default();
        if let Ok(instances) = instances.trim().parse::<u64>() {
            let _ = fs::write("/proc/sys/user/max_inotify_instances", (instances / 2).to_string());
        }
        let _ = fs::write("/proc/self/oom_score_adj", FIRST_TO_GO);
        Ok(())
    }
}

/// Options of a temporary file system that is so large, for `mount`.
pub fn size(disk: &Disk) -> String {
    format!("mode=755,size={},nr_inodes={}", disk.bytes, disk.files)
}

/// Where a sandbox's sized disks are, below its state folder.
pub fn disks(dir: &Path) -> PathBuf {
    dir.join("disks")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_bounded_where_processes_cannot_be() {
        let group = tempfile::tempdir().unwrap();
        let limit = group.path().join("memory.max");
        fs::write(&limit, "max").unwrap();
        let refused = Budget::STRICT.limit_groups(&[group.path().to_owned()]).unwrap_err();
        assert!(refused.to_string().contains("a budget of processes"), "{refused}");
        assert_eq!(fs::read_to_string(limit).unwrap(), Budget::STRICT.memory.to_string());
    }
}
