//! Runs `swarmlab probe` in a node on behalf of the lab runner, and parses its output. Like other checks, the probe is
//! isolated from the node's users.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::engine::{Cluster, Command, EngineError, ExecOptions};

/// The timeout for all requests of one probe.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The outcome of a probe.
pub enum Answer<T> {
    /// The parsed output lines.
    Lines(Vec<T>),
    /// The container from which the requests were to be sent has exited.
    NoContainer,
    /// The probe failed for this reason.
    Failed(String),
}

/// Runs `swarmlab probe ARGS` in a node.
///
/// # Errors
/// Fails if the node can't run commands.
pub fn ask<T: DeserializeOwned>(cluster: &dyn Cluster, node: &str, args: &[&str]) -> Result<Answer<T>, EngineError> {
    let options = ExecOptions { timeout: TIMEOUT, judges: true, ..ExecOptions::default() };
    let argv = ["swarmlab", "probe"].iter().chain(args).map(|word| (*word).to_owned()).collect();
    let done = cluster.exec(node, &Command::Argv(argv), &options)?;
    let lines = String::from_utf8_lossy(&done.stdout);
    let answers: Result<Vec<T>, _> = lines.lines().map(serde_json::from_str).collect();
    Ok(match answers {
        Ok(answers) if done.exit_code == 0 => Answer::Lines(answers),
        _ if done.exit_code == i32::from(super::NO_CONTAINER) => Answer::NoContainer,
        _ => {
            let stderr = String::from_utf8_lossy(&done.stderr).trim().to_owned();
            let what = args.join(" ");
            Answer::Failed(format!("{node}: the probe `{what}` exited with code {}: {stderr}", done.exit_code))
        }
    })
}
