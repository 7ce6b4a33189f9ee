//! Finds the processes of a container.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// How often [`Members::kill`] looks for processes that were forked in the meantime.
const KILL_ROUNDS: usize = 100;

/// A namespace that only one container's processes are in. Holding it open keeps its identity from being reused.
pub(crate) struct Members {
    kind: &'static str,
    namespace: File,
}

impl Members {
    /// Uses the PID namespace of the container's first process, or its UTS namespace if it shares the node's PIDs.
    pub fn of(init: i32) -> Option<Self> {
        let status = fs::read_to_string(format!("/proc/{init}/status")).ok()?;
        let innermost_pid = status.lines().find_map(|line| line.strip_prefix("NSpid:")?.split_whitespace().last());
        let kind = if innermost_pid == Some("1") { "pid" } else { "uts" };
        Some(Self { kind, namespace: File::open(format!("/proc/{init}/ns/{kind}")).ok()? })
    }

    /// Returns the PIDs, in no particular order.
    pub fn pids(&self) -> Vec<i32> {
        let Ok(ours) = self.namespace.metadata() else { return Vec::new() };
        let is_member =
            |pid: &i32| fs::metadata(format!("/proc/{pid}/ns/{}", self.kind)).is_ok_and(|its| its.ino() == ours.ino());
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(is_member).collect()
    }

    /// Kills the processes, as the kernel does when the first process of a PID namespace exits.
    pub fn kill(&self) {
        for _ in 0..KILL_ROUNDS {
            let pids = self.pids();
            if pids.is_empty() {
                return;
            }
            for pid in pids {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
    }
}
