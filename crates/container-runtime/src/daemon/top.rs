//! Reads a container's processes and resource usage from `/proc` and its cgroup. Formatting as `ps` columns is done
//! elsewhere.

use std::collections::BTreeMap;
use std::fs;

use super::record::Status;
use super::{ContainerMetadata, Runtime};
use crate::error::{Error, Result};
use crate::id::ContainerId;
use crate::shim::cgroup;

/// A process in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// The PID in the daemon's PID namespace.
    pub pid: i32,
    /// The parent's PID in the daemon's PID namespace.
    pub parent: i32,
    /// The real user ID.
    pub uid: u32,
    /// The CPU time used, in 10 ms ticks.
    pub cpu_ticks: u64,
    /// The start time, in 10 ms ticks since boot.
    pub start_ticks: u64,
    /// The command line, or the process name in brackets if the command line is empty.
    pub command: String,
    /// The resident set size in bytes.
    pub resident: u64,
}

/// A container's resource usage.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// Memory usage in bytes, as reported by the cgroup. Without a cgroup, this is the sum of the processes' resident
    /// set sizes.
    pub memory: u64,
    /// The memory limit, if enforced.
    pub memory_limit: Option<u64>,
    /// Number of processes.
    pub pids: u64,
    /// CPU time in nanoseconds.
    pub cpu_nanos: u64,
    /// Network traffic by interface name.
    pub networks: BTreeMap<String, Traffic>,
    /// The bytes read from and written to disk by the processes that are still running.
    pub disk: (u64, u64),
}

/// The traffic counters of a network interface.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Inbound traffic.
    pub received: Counts,
    /// Outbound traffic.
    pub sent: Counts,
}

/// The counters for one direction of a network interface.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of bytes.
    pub bytes: u64,
    /// The number of packets.
    pub packets: u64,
    /// The number of packets with errors.
    pub errors: u64,
    /// The number of dropped packets.
    pub dropped: u64,
}

impl<K: ContainerMetadata> Runtime<K> {
    /// Lists the processes of a running container, starting with its init process.
    pub fn top(&self, id: &ContainerId) -> Result<Vec<Process>> {
        let entry = self.entry(id)?;
        let state = entry.state.borrow().clone();
        let Some(init) = state.pid.filter(|_| state.status == Status::Running) else {
            return Err(Error::conflict(format!("container {id} is not running")));
        };
        let all: Vec<Process> = members(init).into_iter().filter_map(read).collect();
        match all.is_empty() {
            true => Err(Error::conflict(format!("container {id} is not running"))),
            false => Ok(all),
        }
    }

    /// Returns the resource usage of a running container.
    pub fn stats(&self, id: &ContainerId) -> Result<Stats> {
        let processes = self.top(id)?;
        let group = self.inner.setup.cgroup(id);
        let counted = |files: &[&str]| cgroup::read_number(group.as_ref()?, files);
        let ticks: u64 = processes.iter().map(|p| p.cpu_ticks).sum();
        let sum = |f: fn(&Process) -> u64| processes.iter().map(f).sum();
        Ok(Stats {
            memory: counted(&["memory.usage_in_bytes", "memory.current"]).unwrap_or_else(|| sum(|p| p.resident)),
            memory_limit: counted(&["memory.limit_in_bytes", "memory.max"]).filter(|l| *l < 1 << 60),
            pids: processes.len() as u64,
            cpu_nanos: counted(&["cpuacct.usage"]).unwrap_or(ticks * 10_000_000),
            networks: processes.first().map(|first| traffic(first.pid)).unwrap_or_default(),
            disk: processes.iter().map(|one| disk(one.pid)).fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1)),
        })
    }

    /// Returns the size of a container's writable layer in bytes.
    pub fn own_bytes(&self, id: &ContainerId) -> u64 {
        crate::disk::bytes_below(&self.inner.setup.containers_dir.join(id.as_str()).join("upper"))
    }
}

/// Returns the PIDs of the container whose first process is `init`: that one first, then the rest in ascending order.
pub(super) fn members(init: i32) -> Vec<i32> {
    let mut all = crate::members::Members::of(init).map(|members| members.pids()).unwrap_or_default();
    all.sort_by_key(|pid| (*pid != init, *pid));
    all
}

/// Returns the traffic counters of each interface in a process's network namespace, except for the loopback interface.
fn traffic(pid: i32) -> BTreeMap<String, Traffic> {
    let text = fs::read_to_string(format!("/proc/{pid}/net/dev")).unwrap_or_default();
    text.lines().filter_map(interface).filter(|(name, _)| name != "lo").collect()
}

/// Parses a line of `/proc/net/dev`: a name such as `eth0:`, then eight numbers for each direction.
fn interface(line: &str) -> Option<(String, Traffic)> {
    let (name, numbers) = line.split_once(':')?;
    let numbers: Vec<u64> = numbers.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    let traffic = Traffic { received: counts(&numbers)?, sent: counts(numbers.get(8..)?)? };
    Some((name.trim().to_owned(), traffic))
}

fn counts(numbers: &[u64]) -> Option<Counts> {
    let &[bytes, packets, errors, dropped] = numbers.first_chunk()?;
    Some(Counts { bytes, packets, errors, dropped })
}

/// Returns the bytes that a process has read from and written to disk.
fn disk(pid: i32) -> (u64, u64) {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let of = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok()).unwrap_or(0);
    (of("read_bytes:"), of("write_bytes:"))
}

/// Reads a process from `/proc`. Returns `None` if it has exited.
fn read(pid: i32) -> Option<Process> {
    // Indexes into the fields that follow the name.
    const PARENT_PID: usize = 1;
    const USER_TICKS: usize = 11;
    const SYSTEM_TICKS: usize = 12;
    const START_TICKS: usize = 19;
    const RESIDENT_PAGES: usize = 21;

    // The format is `PID (NAME) FIELDS...`, and the name may itself contain parentheses. See proc_pid_stat(5).
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (pid_and_name, after_name) = stat.rsplit_once(") ")?;
    let (_, name) = pid_and_name.split_once('(')?;
    let fields: Vec<&str> = after_name.split(' ').collect();
    let number = |i: usize| fields.get(i).and_then(|s| s.parse::<u64>().ok());

    let uid = read_uid(pid)?;
    let command_line = read_command_line(pid)?;

    Some(Process {
        pid,
        parent: number(PARENT_PID)? as i32,
        uid,
        cpu_ticks: number(USER_TICKS)? + number(SYSTEM_TICKS)?,
        start_ticks: number(START_TICKS)?,
        command: if command_line.is_empty() { format!("[{name}]") } else { command_line },
        resident: number(RESIDENT_PAGES)? * crate::memory::page_size() as u64,
    })
}

fn read_uid(pid: i32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let uids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    uids.split_whitespace().next()?.parse().ok()
}

fn read_command_line(pid: i32) -> Option<String> {
    let raw = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let words = raw.split(|byte| *byte == 0).filter(|word| !word.is_empty());
    Some(words.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_both_directions_of_an_interface_line() {
        let line = "  eth0: 1296 16 1 2 0 0 0 0 900 11 3 4 0 0 0 0";
        let received = Counts { bytes: 1296, packets: 16, errors: 1, dropped: 2 };
        let sent = Counts { bytes: 900, packets: 11, errors: 3, dropped: 4 };
        assert_eq!(interface(line), Some(("eth0".to_owned(), Traffic { received, sent })));
        assert_eq!(interface(" face |bytes    packets errs drop"), None);
    }
}
