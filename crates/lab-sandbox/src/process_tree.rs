//! Signals a process together with all its descendants, to pause or resume a node.

use std::fs;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Signals a process and all its descendants. Repeats until no new descendant is found, because a process can fork
/// before the signal stops it.
pub fn signal_tree(top: Pid, signal: Signal) {
    let mut done: Vec<i32> = Vec::new();
    loop {
        let parents = parents();
        let fresh: Vec<i32> = parents
            .iter()
            .map(|(pid, _)| *pid)
            .filter(|pid| !done.contains(pid) && descends(*pid, top.as_raw(), &parents))
            .collect();
        if fresh.is_empty() {
            return;
        }

        for pid in &fresh {
            let _ = kill(Pid::from_raw(*pid), signal);
        }
        if signal == Signal::SIGSTOP {
            fresh.iter().for_each(|pid| await_stopped(*pid));
        }
        done.extend(fresh);
    }
}

/// Polls until a signalled process has stopped. A process stops only when it is next scheduled, and only its parent is
/// notified, so polling is needed. The wait has a time limit, because a process that is blocked on disk I/O doesn't
/// stop until the I/O completes.
fn await_stopped(pid: i32) {
    for _ in 0..500 {
        match field(pid, "State:") {
            Some(state) if !state.starts_with(['T', 't', 'Z', 'X']) => std::thread::sleep(Duration::from_millis(1)),
            _ => return,
        }
    }
}

/// Returns a field of `/proc/PID/status`.
fn field(pid: i32, name: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix(name)).map(|value| value.trim().to_owned())
}

fn descends(pid: i32, top: i32, parents: &[(i32, i32)]) -> bool {
    let mut current = pid;
    // The chain of ancestors can't be longer than the number of processes.
    for _ in 0..=parents.len() {
        if current == top {
            return true;
        }
        match parents.iter().find(|(pid, _)| *pid == current) {
            Some((_, parent)) => current = *parent,
            None => return false,
        }
    }
    false
}

/// Returns the PID and parent PID of every process in the sandbox.
fn parents() -> Vec<(i32, i32)> {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
            let parent = field(pid, "PPid:")?.parse().ok()?;
            Some((pid, parent))
        })
        .collect()
}
