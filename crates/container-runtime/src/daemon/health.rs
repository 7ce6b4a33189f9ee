//! Container health checks, following Docker's rules.
//!
//! Probes run one at a time, and the interval is measured from the end of one probe to the start of the next. Failures
//! during the start period don't count, and a success ends that period. `retries` consecutive failures make a container
//! unhealthy. One success makes it healthy.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::events::EventKind;
use super::record::Status;
use super::stream::{Input, Output, attach};
use super::{ContainerMetadata, Entry, Runtime, client};
use crate::config::Healthcheck;
use crate::durable;
use crate::program::ExecSpec;
use crate::shim::wire::Request;

/// Docker's limits on the output stored per probe, in bytes, and on the number of probes stored.
const MAX_OUTPUT: usize = 4096;
const MAX_PROBES: usize = 5;

/// A container's health status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthStatus {
    /// The container is not yet known to be healthy or unhealthy.
    Starting,
    /// The last probe succeeded.
    Healthy,
    /// Too many consecutive probes failed.
    Unhealthy,
}

impl HealthStatus {
    /// Returns the status as Docker spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            HealthStatus::Starting => "starting",
            HealthStatus::Healthy => "healthy",
            HealthStatus::Unhealthy => "unhealthy",
        }
    }
}

/// A container's health.
#[derive(Debug, Clone, PartialEq)]
pub struct Health {
    /// The current status.
    pub status: HealthStatus,
    /// The number of consecutive failures.
    pub failing_streak: u32,
    /// The most recent probes, oldest first.
    pub log: Vec<Probe>,
}

/// The result of one health probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The start time, in nanoseconds since the Unix epoch.
    pub start: i64,
    /// The end time, in nanoseconds since the Unix epoch.
    pub end: i64,
    /// The exit code. 0 means healthy, and -1 means that the probe timed out or couldn't run.
    pub exit_code: i32,
    /// The probe's output.
    pub output: String,
}

impl Health {
    fn new() -> Health {
        Health { status: HealthStatus::Starting, failing_streak: 0, log: Vec::new() }
    }

    /// Records a probe result. Returns the new status if it changed.
    fn record_probe(&mut self, probe: Probe, retries: u32, in_start_period: bool) -> Option<HealthStatus> {
        let ok = probe.exit_code == 0;
        self.log.push(probe);
        if self.log.len() > MAX_PROBES {
            self.log.remove(0);
        }
        let before = self.status;
        if ok {
            self.failing_streak = 0;
            self.status = HealthStatus::Healthy;
        } else if !(in_start_period && self.status == HealthStatus::Starting) {
            self.failing_streak += 1;
            if self.failing_streak >= retries {
                self.status = HealthStatus::Unhealthy;
            }
        }
        (self.status != before).then_some(self.status)
    }
}

/// Starts probing a container that has just started or was rediscovered after a daemon restart.
pub(super) fn spawn<K: ContainerMetadata>(runtime: &Runtime<K>, entry: &Arc<Entry<K>>) -> Option<JoinHandle<()>> {
    let check = entry.record().health.clone()?;
    entry.state.send_modify(|s| s.health = Some(Health::new()));
    let (runtime, entry) = (runtime.clone(), entry.clone());
    Some(tokio::spawn(async move { run(&runtime, &entry, &check).await }))
}

async fn run<K: ContainerMetadata>(runtime: &Runtime<K>, entry: &Entry<K>, check: &Healthcheck) {
    let interval = check.interval.unwrap_or(Duration::from_secs(30));
    let timeout = check.timeout.unwrap_or(Duration::from_secs(30));
    let start_interval = check.start_interval.unwrap_or(Duration::from_secs(5));
    let start_period = Instant::now() + check.start_period.unwrap_or(Duration::ZERO);
    let retries = check.retries.unwrap_or(3);
    loop {
        let starting = Instant::now() < start_period
            && entry.state.borrow().health.as_ref().is_some_and(|h| h.status == HealthStatus::Starting);
        tokio::time::sleep(if starting { start_interval.min(interval) } else { interval }).await;
        if entry.status() != Status::Running {
            return;
        }
        if entry.state.borrow().paused {
            continue;
        }
        let in_start_period = Instant::now() < start_period;
        let probe = probe(entry, check, timeout).await;
        let [all, failed] = &runtime.inner.probes;
        all.fetch_add(1, Ordering::Relaxed);
        failed.fetch_add(u64::from(probe.exit_code != 0), Ordering::Relaxed);
        let at = probe.end;
        let mut changed = None;
        entry.state.send_if_modified(|s| {
            if s.status != Status::Running {
                return false;
            }
            changed = s.health.get_or_insert_with(Health::new).record_probe(probe, retries, in_start_period);
            true
        });
        if let Some(status) = changed {
            runtime.emit(entry, at, EventKind::Health(status));
        }
    }
}

async fn probe<K: ContainerMetadata>(entry: &Entry<K>, check: &Healthcheck, timeout: Duration) -> Probe {
    let start = durable::now_nanos();
    let args: Vec<String> = match check.test.first().map(String::as_str) {
        Some("CMD") => check.test[1..].to_vec(),
        Some("CMD-SHELL") => {
            ["/bin/sh", "-c"].into_iter().map(String::from).chain(check.test[1..].iter().cloned()).collect()
        }
        _ => check.test.clone(),
    };
    let (mut exit_code, mut output) = (-1, Vec::new());
    let spec = ExecSpec { id: "health".into(), args, ..Default::default() };
    match client::stream(&entry.dir, &Request::Exec(spec)).await {
        Err(e) => output = e.message.into_bytes(),
        Ok((stream, _)) => {
            let mut streams = attach(stream);
            let read = async {
                while let Some(o) = streams.output.recv().await {
                    match o {
                        Output::Stdout(b) | Output::Stderr(b) => {
                            let room = MAX_OUTPUT.saturating_sub(output.len());
                            output.extend_from_slice(&b[..room.min(b.len())]);
                        }
                        Output::Exit(code) => return code,
                    }
                }
                -1
            };
            match tokio::time::timeout(timeout, read).await {
                Ok(code) => exit_code = code,
                Err(_) => {
                    let _ = streams.input.send(Input::Signal(9)).await;
                    // The signal is sent over this connection, so keep the connection open until the probe exits.
                    while streams.output.recv().await.is_some_and(|o| !matches!(o, Output::Exit(_))) {}
                    output = format!("Health check exceeded timeout ({timeout:?})").into_bytes();
                }
            }
        }
    }
    Probe { start, end: durable::now_nanos(), exit_code, output: String::from_utf8_lossy(&output).into_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(exit_code: i32) -> Probe {
        Probe { start: 0, end: 0, exit_code, output: String::new() }
    }

    #[test]
    fn failures_in_the_start_period_do_not_count_and_retries_in_a_row_make_unhealthy() {
        let mut h = Health::new();
        for _ in 0..10 {
            assert_eq!(h.record_probe(probe(1), 2, true), None);
        }
        assert_eq!(h.record_probe(probe(1), 2, false), None);
        assert_eq!(h.record_probe(probe(1), 2, false), Some(HealthStatus::Unhealthy));
        assert_eq!(h.record_probe(probe(0), 2, false), Some(HealthStatus::Healthy));
        assert_eq!((h.failing_streak, h.log.len()), (0, MAX_PROBES));
    }

    #[test]
    fn a_success_ends_the_start_period() {
        let mut h = Health::new();
        assert_eq!(h.record_probe(probe(0), 1, true), Some(HealthStatus::Healthy));
        assert_eq!(h.record_probe(probe(1), 1, true), Some(HealthStatus::Unhealthy));
    }
}
