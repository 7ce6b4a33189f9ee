//! Joins a cluster's nodes into a swarm. It only uses the Docker API, so it works on every engine.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{EngineError, NodePlan, Progress, Role, api};

/// The timeout for one request to initialize or join a swarm. A join takes well under a second on an idle machine.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Docker's default heartbeat period.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// The polling interval while waiting for the nodes to become ready.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A node and its socket.
pub struct Joiner<'a> {
    /// The node.
    pub node: &'a NodePlan,
    /// The node's Docker socket.
    pub socket: PathBuf,
}

/// Initializes a swarm on the first node and joins the other nodes to it. Workers join in parallel. Managers join one
/// at a time, because each new manager changes the Raft quorum. Returns when the first manager reports that all nodes
/// are ready.
pub fn form_swarm(
    nodes: &[Joiner<'_>],
    heartbeat: Duration,
    progress: &mut dyn FnMut(Progress),
) -> Result<(), EngineError> {
    let Some((first, others)) = nodes.split_first() else {
        return Ok(());
    };
    let mut joined = |joiner: &Joiner<'_>| {
        progress(Progress::Joined { node: joiner.node.name.clone() });
    };
    let address = first.node.address;
    let init = json!({
        "ListenAddr": "0.0.0.0:2377",
        "AdvertiseAddr": address.to_string(),
        "ForceNewCluster": false,
        "Spec": { "Dispatcher": { "HeartbeatPeriod": heartbeat.as_nanos() } },
    });
    request(first, "POST", "/swarm/init", Some(&init))?;
    joined(first);
    if others.is_empty() {
        return Ok(());
    }
    let swarm = request(first, "GET", "/swarm", None)?;
    let token = |role: &str| {
        swarm["JoinTokens"][role].as_str().map(str::to_owned).ok_or_else(|| EngineError::Api {
            node: first.node.name.clone(),
            what: "GET /swarm".into(),
            why: format!("Docker's response has no {role} join token"),
        })
    };
    let (manager, worker) = (token("Manager")?, token("Worker")?);
    let remote = format!("{address}:2377");
    let join = |joiner: &Joiner<'_>, token: &str| {
        let joiner_address = joiner.node.address.to_string();
        let body = json!({
            "ListenAddr": "0.0.0.0:2377",
            "AdvertiseAddr": joiner_address,
            "RemoteAddrs": [remote.as_str()],
            "JoinToken": token,
        });
        request(joiner, "POST", "/swarm/join", Some(&body)).map(drop)
    };
    let (managers, workers): (Vec<_>, Vec<_>) = others.iter().partition(|joiner| joiner.node.role == Role::Manager);
    let (done, finished) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        for joiner in workers {
            let (join, worker, done) = (&join, worker.as_str(), done.clone());
            scope.spawn(move || done.send((joiner, join(joiner, worker))));
        }
        let (join, manager) = (&join, manager.as_str());
        scope.spawn(move || {
            for joiner in managers {
                let result = join(joiner, manager);
                let failed = result.is_err();
                if done.send((joiner, result)).is_err() || failed {
                    return;
                }
            }
        });
        let mut result = Ok(());
        // The loop ends when every thread has dropped its sender.
        for (joiner, outcome) in finished {
            match outcome {
                Ok(()) => joined(joiner),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    })?;
    await_ready(first, nodes.len())
}

/// Polls until `count` nodes are ready. A node becomes ready shortly after its join returns, and the API has no call to
/// wait for that.
fn await_ready(first: &Joiner<'_>, count: usize) -> Result<(), EngineError> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let nodes = request(first, "GET", "/nodes", None)?;
        let ready =
            nodes.as_array().map_or(0, |nodes| nodes.iter().filter(|node| node["Status"]["State"] == "ready").count());
        if ready >= count {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(EngineError::Api {
                node: first.node.name.clone(),
                what: "GET /nodes".into(),
                why: format!("only {ready} of {count} nodes were ready after {} s", JOIN_TIMEOUT.as_secs()),
            });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn request(joiner: &Joiner<'_>, method: &str, path: &str, body: Option<&Value>) -> Result<Value, EngineError> {
    let socket: &Path = &joiner.socket;
    api::call(socket, method, path, body, JOIN_TIMEOUT).map_err(|error| EngineError::Api {
        node: joiner.node.name.clone(),
        what: format!("{method} {path}"),
        why: error.to_string(),
    })
}
