//! The other side of the probe: has a node run it, as its judge, and reads what it prints.

use std::time::Duration;

use serde::de::DeserializeOwned;

use crate::engine::{Cluster, Command, EngineError, ExecOptions};

/// Longest time for all requests of one probe.
const TIMEOUT: Duration = Duration::from_secs(120);

/// What came of a probe.
pub enum Answer<T> {
    /// Each line that it printed.
    Lines(Vec<T>),
    /// The container that was to ask has just ended.
    NoContainer,
    /// It could not ask, for this reason.
    Trouble(String),
}

/// Runs `swarmlab probe ARGS` in the node.
///
/// # Errors
/// When the node cannot run anything.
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
            let said = String::from_utf8_lossy(&done.stderr).trim().to_owned();
            let what = args.join(" ");
            Answer::Trouble(format!("{node}: the probe `{what}` ended with {}: {said}", done.exit_code))
        }
    })
}
