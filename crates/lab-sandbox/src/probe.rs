//! Tests every kernel feature that the sandbox needs, in throwaway namespaces.
//!
//! [`run`] starts `swarmlab sandbox-init probe DIR` as a separate process, because only a single-threaded process can
//! create a user namespace. That process prints one line per feature, with the feature's name and either `ok` or the
//! error. `swarmlab doctor` explains the results.

use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use machine_check::report;

use crate::{SandboxError, io_error, state};

/// A kernel feature's name and, if it is unavailable, the reason.
pub type Ability = (String, Result<(), Refusal>);

/// The error that the probe's process reported for a kernel feature.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub String);

/// Tests all features in dependency order. Features that depend on a missing one may be omitted.
pub fn run() -> Result<Vec<Ability>, SandboxError> {
    run_in_child("probe")
}

/// Like [`run`], but leaves out the network's features, which take most of the time.
pub fn run_quickly() -> Result<Vec<Ability>, SandboxError> {
    run_in_child("quick-probe")
}

fn run_in_child(mode: &str) -> Result<Vec<Ability>, SandboxError> {
    /// This counter keeps the directory names unique when several boots fail and run the probe at the same time.
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let name = format!("probe{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
    let base = state::base_dir()?;
    // Lock the directory, so that a sandbox that starts at the same time doesn't remove it as stale.
    let (dir, lock) = state::create_locked(&base, &name)?;

    let output = std::process::Command::new("/proc/self/exe")
        .args(["sandbox-init", mode])
        .arg(&dir)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| name == overlay_network::rules::IMITATE_MISSING))
        .stdin(Stdio::null())
        .output();
    let removed = state::remove(&dir);
    drop(lock);
    let output = output.map_err(io_error("start the process that tests kernel features"))?;
    removed?;

    let lines = String::from_utf8_lossy(&output.stdout);
    let result = |error: Option<&str>| error.map_or(Ok(()), |why| Err(Refusal(why.to_owned())));
    Ok(machine_check::parse(&lines).map(|(feature, error)| (feature.to_owned(), result(error))).collect())
}

/// The entry point of `swarmlab sandbox-init probe DIR`, and of `quick-probe`.
pub fn main(dir: &Path, with_network: bool) -> ExitCode {
    if !machine_check::probe(Some(dir), state::privileged()) || !with_network {
        return ExitCode::SUCCESS;
    }

    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            for (name, result) in runtime.block_on(overlay_network::probe()) {
                report(name, result);
            }
        }
        Err(error) => {
            report("bridge", Err(error));
        }
    }
    ExitCode::SUCCESS
}
