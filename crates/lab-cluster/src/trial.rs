//! Tries what every lab does: boots two nodes, starts a container with a memory limit, and reaches a published port.
//!
//! The checks in [`machine`] explain why something fails, but only a trial shows that labs run.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::engine::{Cluster, ClusterSpec, Embedded, Engine, EngineError, Lifetime, api};
use crate::machine::{self, Finding};
use crate::{host_http, speed};
use lab_sandbox::state;

/// How long each part of the trial may take on a machine of normal speed.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The published port. It is unusual, so that the trial doesn't take a local port that a lab is about to forward.
const PORT: u16 = 28_417;
const OTHER_WAYS: &str = "fix the notes above, if there are any. Otherwise, try `--engine docker`, swarmlab's container image \
                          or the online book";

/// Runs the trial and returns a finding for each part, up to the first that fails.
pub fn run() -> Vec<Finding> {
    let began = Instant::now();
    let cluster = match Embedded.boot(&spec(), &mut |_| {}) {
        Ok(cluster) => cluster,
        Err(error) => return vec![Finding::missing("cluster", format!("two nodes didn't boot: {error}"), OTHER_WAYS)],
    };

    let mut findings = vec![Finding::ok("cluster", format!("two nodes booted and joined in {:.1?}", began.elapsed()))];
    match container(&*cluster) {
        Ok(is_limited) => {
            findings.extend([Finding::ok("container", "a service's task started"), limits(is_limited)]);
            findings.push(published_port(&*cluster));
        }
        Err(error) => findings.push(Finding::missing("container", format!("a task didn't start: {error}"), OTHER_WAYS)),
    }

    // If this fails, the next boot removes what is left.
    let _ = cluster.shutdown();
    findings
}

fn spec() -> ClusterSpec {
    ClusterSpec {
        name: format!("doctor-{}", std::process::id()),
        managers: 1,
        workers: 1,
        plain: 0,
        form_swarm: true,
        lifetime: Lifetime::Foreground,
        listen: None,
        binds: Vec::new(),
        settings: BTreeMap::new(),
        election_timeout: None,
        heartbeat: None,
        playground: false,
        persistent: false,
        resume: false,
        snapshot: None,
        strict: false,
        host_dir: None,
        internet: false,
        images: Default::default(),
    }
}

/// Starts a web server on the worker, and returns whether its memory limit is enforced.
fn container(cluster: &dyn Cluster) -> Result<bool, EngineError> {
    let service = json!({
        "Name": "trial",
        "TaskTemplate": {
            "ContainerSpec": { "Image": "swarmlab/web:1.0" },
            "Resources": { "Limits": { "MemoryBytes": 128 << 20 } },
            "Placement": { "Constraints": ["node.role==worker"] },
            "RestartPolicy": { "Condition": "none" },
        },
        "EndpointSpec": { "Ports": [{ "PublishedPort": PORT, "TargetPort": 80 }] },
    });
    call(cluster, "manager1", "POST", "/services/create", Some(&service))?;

    let deadline = Instant::now() + timeout();
    loop {
        let tasks = call(cluster, "manager1", "GET", "/tasks", None)?;
        let status = &tasks[0]["Status"];
        match (status["State"].as_str().unwrap_or("new"), status["Err"].as_str()) {
            // A node that claims to enforce limits fails a task whose limit it can't set.
            ("running", _) => return Ok(call(cluster, "worker1", "GET", "/info", None)?["MemoryLimit"] == true),
            (state @ ("failed" | "rejected"), why) => {
                return Err(failed("worker1", state, why.unwrap_or_default().into()));
            }
            (state, why) if Instant::now() > deadline => {
                return Err(failed("worker1", &format!("still {state}"), why.unwrap_or("timed out").into()));
            }
            _ => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

fn call(
    cluster: &dyn Cluster,
    node: &str,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, EngineError> {
    api::call(&cluster.socket(node)?, method, path, body, timeout())
        .map_err(|error| failed(node, path, error.to_string()))
}

/// Returns how long each part of the trial may take on this machine.
fn timeout() -> Duration {
    TIMEOUT * speed::stretch()
}

fn failed(node: &str, what: &str, why: String) -> EngineError {
    EngineError::Api { node: node.into(), what: what.into(), why }
}

fn limits(is_limited: bool) -> Finding {
    if is_limited {
        return Finding::ok("cgroups", "memory and CPU limits are enforced, for containers and for whole labs");
    }

    let effect = "memory and CPU limits are accepted but not enforced: a lab can use all of this machine's memory";
    if !state::privileged() {
        let remedy = "you can ignore this note when you work through the labs yourself; run swarmlab as root to enforce \
                      limits or to run untrusted commands. Limits also work in a login session of systemd 252 or \
                      newer, with cgroup v2";
        return Finding::note("cgroups", format!("without root privileges, {effect}"), remedy);
    }

    let remedy = format!("grading needs limits: {}", machine_check::Platform::detect().enable_cgroups());
    Finding::note(
        "cgroups",
        "cgroups are missing, read-only or without the memory controller, so memory limits aren't enforced",
        remedy,
    )
}

/// Requests the published port from this machine. The request enters at the manager, so it crosses the routing mesh.
fn published_port(cluster: &dyn Cluster) -> Finding {
    let deadline = Instant::now() + timeout();
    loop {
        let why = match host_http::get(cluster, &format!("http://localhost:{PORT}/"), 1).as_deref() {
            Ok([lab::Reply::Ok { status: 200, .. }]) => {
                return Finding::ok("published-port", "reached from this machine, through the routing mesh");
            }
            Ok([lab::Reply::Ok { status, .. }]) => format!("status {status}"),
            Ok([lab::Reply::Err(why)]) => why.clone(),
            Ok(_) => "no response".into(),
            Err(error) => error.to_string(),
        };

        if Instant::now() > deadline || machine::kernel_lacks("vip").is_some() {
            return Finding::missing(
                "published-port",
                format!("a published port couldn't be reached: {why}"),
                OTHER_WAYS,
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
