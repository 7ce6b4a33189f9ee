//! Runs a container's health check.
//!
//! Probes run one at a time, and the interval is measured from the end of one probe to the start of the next.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::events::EventKind;
use super::health::{Health, HealthStatus, Probe};
use super::record::Status;
use super::stream::{Input, Output, attach};
use super::{ContainerMetadata, Entry, Runtime, client};
use crate::config::Healthcheck;
use crate::durable;
use crate::id::random_id;
use crate::program::ExecSpec;
use crate::shim::wire::Request;

/// Docker's limit on the output stored per probe, in bytes.
const MAX_OUTPUT: usize = 4096;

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
        let probe = probe(runtime, entry, check, timeout).await;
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

async fn probe<K: ContainerMetadata>(
    runtime: &Runtime<K>,
    entry: &Entry<K>,
    check: &Healthcheck,
    timeout: Duration,
) -> Probe {
    let start = durable::now_nanos();
    let args: Vec<String> = match check.test.first().map(String::as_str) {
        Some("CMD") => check.test[1..].to_vec(),
        Some("CMD-SHELL") => {
            ["/bin/sh", "-c"].into_iter().map(String::from).chain(check.test[1..].iter().cloned()).collect()
        }
        _ => check.test.clone(),
    };
    let (mut exit_code, mut output) = (-1, Vec::new());
    // As in Docker, a probe has the same events as `docker exec`.
    let (exec, command) = (random_id().unwrap_or_default(), args.join(" "));
    runtime.emit(entry, start, EventKind::ExecCreated { exec: exec.clone(), command: command.clone() });
    runtime.emit(entry, start, EventKind::ExecStarted { exec: exec.clone(), command });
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
                    // The signal that kills the probe is sent over this connection, so keep the connection open until
                    // the probe exits.
                    while streams.output.recv().await.is_some_and(|o| !matches!(o, Output::Exit(_))) {}
                    output = format!("Health check exceeded timeout ({timeout:?})").into_bytes();
                }
            }
        }
    }
    let end = durable::now_nanos();
    runtime.emit(entry, end, EventKind::ExecDied { exec, code: exit_code });
    Probe { start, end, exit_code, output: String::from_utf8_lossy(&output).into_owned() }
}
