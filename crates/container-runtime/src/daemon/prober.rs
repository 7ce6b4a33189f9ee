//! Runs a container's health check.
//!
//! Probes run one at a time, and the interval is measured from the end of one probe to the start of the next.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::events::EventKind;
use super::health::{Health, HealthStatus, Probe};
use super::record::Status;
use super::stream::{Attached, Input, Output, attach};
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
    let runtime = runtime.clone();
    let entry = entry.clone();
    Some(tokio::spawn(async move { run(&runtime, &entry, &check).await }))
}

/// Probes the container repeatedly until it stops running.
async fn run<K: ContainerMetadata>(runtime: &Runtime<K>, entry: &Entry<K>, check: &Healthcheck) {
    let interval = check.interval.unwrap_or(Duration::from_secs(30));
    let timeout = check.timeout.unwrap_or(Duration::from_secs(30));
    let start_interval = check.start_interval.unwrap_or(Duration::from_secs(5));
    let start_period_end = Instant::now() + check.start_period.unwrap_or(Duration::ZERO);
    let retries = check.retries.unwrap_or(3);

    loop {
        let starting = Instant::now() < start_period_end
            && entry.state.borrow().health.as_ref().is_some_and(|h| h.status == HealthStatus::Starting);
        tokio::time::sleep(if starting { start_interval.min(interval) } else { interval }).await;
        if entry.status() != Status::Running {
            return;
        }
        if entry.state.borrow().paused {
            continue;
        }

        let in_start_period = Instant::now() < start_period_end;
        let Some(outcome) = probe(runtime, entry, check, timeout).await else { continue };
        let [all_probes, failed_probes] = &runtime.inner.probes;
        all_probes.fetch_add(1, Ordering::Relaxed);
        failed_probes.fetch_add(u64::from(outcome.exit_code != 0), Ordering::Relaxed);

        let at = outcome.end;
        let new_status = update_health(entry, outcome, retries, in_start_period);
        if let Some(status) = new_status {
            runtime.emit(entry, at, EventKind::Health(status));
        }
    }
}

/// Records a probe unless the container has stopped. Returns the new health status if it changed.
fn update_health<K: ContainerMetadata>(
    entry: &Entry<K>,
    probe: Probe,
    retries: u32,
    in_start_period: bool,
) -> Option<HealthStatus> {
    let mut new_status = None;
    entry.state.send_if_modified(|state| {
        if state.status != Status::Running {
            return false;
        }
        new_status = state.health.get_or_insert_with(Health::new).record_probe(probe, retries, in_start_period);
        true
    });
    new_status
}

/// Runs the health check once. Returns `None` if the result says nothing about the container.
async fn probe<K: ContainerMetadata>(
    runtime: &Runtime<K>,
    entry: &Entry<K>,
    check: &Healthcheck,
    timeout: Duration,
) -> Option<Probe> {
    let start = durable::now_nanos();
    let args: Vec<String> = match check.test.first().map(String::as_str) {
        Some("CMD") => check.test[1..].to_vec(),
        Some("CMD-SHELL") => {
            ["/bin/sh", "-c"].into_iter().map(String::from).chain(check.test[1..].iter().cloned()).collect()
        }
        _ => check.test.clone(),
    };

    // As in Docker, a probe has the same events as `docker exec`.
    let exec = random_id().unwrap_or_default();
    let command = args.join(" ");
    runtime.emit(entry, start, EventKind::ExecCreated { exec: exec.clone(), command: command.clone() });
    runtime.emit(entry, start, EventKind::ExecStarted { exec: exec.clone(), command });
    let result = run_command(&entry.dir, args, timeout).await;
    let end = durable::now_nanos();
    runtime.emit(entry, end, EventKind::ExecDied { exec, code: result.as_ref().map_or(-1, |(code, _)| *code) });

    let (exit_code, output) = result?;
    Some(Probe { start, end, exit_code, output: String::from_utf8_lossy(&output).into_owned() })
}

/// Runs a command in the container in `dir`, and returns its exit code and output. If it can't run or times out, the
/// exit code is -1 and the output says why. Returns `None` if this process stood still past the timeout, because the command
/// probably did too.
async fn run_command(dir: &Path, args: Vec<String>, timeout: Duration) -> Option<(i32, Vec<u8>)> {
    /// A timer that is later than this wasn't delayed by ordinary load.
    const MAX_TIMER_DELAY: Duration = Duration::from_secs(1);

    let spec = ExecSpec { id: "health".into(), args, ..Default::default() };
    let mut streams = match client::stream(dir, &Request::Exec(spec)).await {
        Ok((stream, _)) => attach(stream),
        Err(error) => return Some((-1, error.message.into_bytes())),
    };

    let began = Instant::now();
    let finished = tokio::time::timeout(timeout, read_until_exit(&mut streams)).await;
    let kept_running = began.elapsed().saturating_sub(timeout) <= MAX_TIMER_DELAY;
    if let Ok(finished) = finished {
        return kept_running.then_some(finished);
    }

    // The signal that kills the probe is sent over this connection, so keep it open until the probe exits.
    let _ = streams.input.send(Input::Signal(nix::libc::SIGKILL)).await;
    read_until_exit(&mut streams).await;
    kept_running.then(|| (-1, format!("Health check exceeded timeout ({timeout:?})").into_bytes()))
}

/// Returns a process's exit code, or -1 if the connection is lost, and the first [`MAX_OUTPUT`] bytes of its output.
async fn read_until_exit(streams: &mut Attached) -> (i32, Vec<u8>) {
    let mut output = Vec::new();
    while let Some(message) = streams.output.recv().await {
        match message {
            Output::Stdout(bytes) | Output::Stderr(bytes) => {
                let room = MAX_OUTPUT.saturating_sub(output.len());
                output.extend_from_slice(&bytes[..room.min(bytes.len())]);
            }
            Output::Exit(code) => return (code, output),
        }
    }
    (-1, output)
}
