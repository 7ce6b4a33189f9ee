//! Tests that a node can be administered like a Docker host. Where Docker Engine can run, the same tests run on it.
#![allow(clippy::unwrap_used)]

mod disk;
mod lab;
mod service;
mod troubleshooting;

use std::time::Duration;

use crate::support::{Cluster, CommandResult, users, within};

const TOOLS: &str = "swarmlab/tools:1.0";
/// A container that stops promptly.
const WEB: &str = "swarmlab/web:1.0";

/// Runs a shell line on a node, and returns its exit code with all of its output.
fn run(c: &Cluster, node: &str, line: &str) -> (i32, String) {
    let done =
        CommandResult::of(c.user.run(&["cluster", "exec", "c", node, "sh", "-c", &format!("exec 2>&1; {line}")]));
    (done.code.unwrap(), done.out + &done.err)
}

/// Runs a shell line on `manager1`, which must exit with `code` and print all of `parts`.
#[track_caller]
fn expect(c: &Cluster, line: &str, code: i32, parts: &[&str]) -> String {
    let (seen, output) = run(c, "manager1", line);
    let as_expected = seen == code && parts.iter().all(|part| output.contains(part));
    assert!(as_expected, "as {}: {line}: wanted exit code {code} and {parts:?}, got {seen}:\n{output}", c.user.name());
    output
}

/// Repeats a shell line on `manager1` until it succeeds.
fn until(c: &Cluster, line: &str) {
    within(Duration::from_secs(60), line, || match run(c, "manager1", line) {
        (0, _) => Ok(()),
        (_, output) => Err(output),
    });
}

/// Starts one manager that runs Docker Engine.
fn on_docker_engine() -> Cluster {
    let c = Cluster { user: users().remove(0) };
    c.user.ok(&["cluster", "up", "c", "--engine", "dockerd", "--managers", "1", "--workers", "0"]);
    c
}

fn fault(c: &Cluster, words: &str) -> String {
    c.user.ok(&[&["fault", "--cluster", "c"], &Vec::from_iter(words.split(' '))[..]].concat())
}

fn stop_and_resume(c: &Cluster) {
    c.user.ok(&["cluster", "stop", "c"]);
    c.user.ok(&["cluster", "up", "c"]);
}
