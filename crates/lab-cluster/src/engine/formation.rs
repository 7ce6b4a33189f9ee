//! Joins a cluster's nodes into a swarm. It only uses the Docker API, so it works on every engine.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::api::{self, ApiError};
use super::{EngineError, NodePlan, Progress, Role};

/// The timeout for one request to initialize or join a swarm. A join takes well under a second on an idle machine.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How many times to form the swarm before giving up.
const MAX_ATTEMPTS: u32 = 5;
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

/// The reason why one attempt to form the swarm failed.
enum AttemptError {
    /// The swarm couldn't serve a request, or changed its leader. Another attempt may succeed.
    Unstable(EngineError),
    /// A request was invalid, or a node didn't respond.
    Fatal(EngineError),
}

/// Initializes a swarm on the first node and joins the other nodes to it. Returns when all nodes are ready and the first
/// node is the leader, which labs assume.
///
/// On a busy machine, the managers may hold an election meanwhile. All nodes then leave and start over. Repeating only
/// the failed join wouldn't do: it may have left a node behind in the list, and the API can't move the leadership back.
///
/// # Errors
/// Fails if a node doesn't respond, or if the swarm is unstable in every attempt.
pub fn form_swarm(
    nodes: &[Joiner<'_>],
    heartbeat: Duration,
    progress: &mut dyn FnMut(Progress),
) -> Result<(), EngineError> {
    // Announce each node only once, however many attempts it takes.
    let mut announced = BTreeSet::new();
    let mut joined = |joiner: &Joiner<'_>| {
        if announced.insert(joiner.node.name.clone()) {
            progress(Progress::Joined { node: joiner.node.name.clone() });
        }
    };

    let mut attempts = 1;
    loop {
        match join_all(nodes, heartbeat, &mut joined) {
            Ok(()) => return Ok(()),
            Err(AttemptError::Unstable(_)) if attempts < MAX_ATTEMPTS => leave_all(nodes)?,
            Err(AttemptError::Unstable(error) | AttemptError::Fatal(error)) => return Err(error),
        }
        attempts += 1;
    }
}

/// Makes every node leave its swarm.
fn leave_all(nodes: &[Joiner<'_>]) -> Result<(), EngineError> {
    for joiner in nodes.iter().rev() {
        // A node that never joined answers with status 503. One that failed to leave will refuse the next join.
        if let Err(AttemptError::Fatal(error)) = request(joiner, "POST", "/swarm/leave?force=true", None) {
            return Err(error);
        }
    }
    Ok(())
}

/// Makes one attempt to form the swarm.
fn join_all(
    nodes: &[Joiner<'_>],
    heartbeat: Duration,
    joined: &mut dyn FnMut(&Joiner<'_>),
) -> Result<(), AttemptError> {
    let Some((first, others)) = nodes.split_first() else {
        return Ok(());
    };

    let address = first.node.address;
    let init = json!({
        "ListenAddr": "0.0.0.0:2377",
        "AdvertiseAddr": address.to_string(),
        "ForceNewCluster": false,
        "Spec": { "Dispatcher": { "HeartbeatPeriod": heartbeat.as_nanos() } },
    });
    let first_id = request(first, "POST", "/swarm/init", Some(&init))?;
    joined(first);
    if others.is_empty() {
        return Ok(());
    }

    join_others(first, others, joined)?;
    await_ready(first, first_id.as_str().unwrap_or_default(), nodes.len())
}

/// Joins nodes to the swarm of `first`. Workers join in parallel. Managers join one at a time, because each new manager
/// changes the Raft quorum.
fn join_others(
    first: &Joiner<'_>,
    others: &[Joiner<'_>],
    joined: &mut dyn FnMut(&Joiner<'_>),
) -> Result<(), AttemptError> {
    let swarm = request(first, "GET", "/swarm", None)?;
    let manager_token = join_token(first, &swarm, "Manager")?;
    let worker_token = join_token(first, &swarm, "Worker")?;
    let (managers, workers): (Vec<_>, Vec<_>) = others.iter().partition(|joiner| joiner.node.role == Role::Manager);

    let (done, finished) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        for joiner in workers {
            let done = done.clone();
            scope.spawn(move || done.send((joiner, join(joiner, first, worker_token))));
        }
        scope.spawn(move || {
            for joiner in managers {
                let result = join(joiner, first, manager_token);
                let failed = result.is_err();
                if done.send((joiner, result)).is_err() || failed {
                    return;
                }
            }
        });

        // Keep the first error. The loop ends when every thread has dropped its sender.
        let mut result = Ok(());
        for (joiner, outcome) in finished {
            match outcome {
                Ok(()) => joined(joiner),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    })
}

fn join_token<'s>(manager: &Joiner<'_>, swarm: &'s Value, role: &str) -> Result<&'s str, AttemptError> {
    let missing = || api_error(manager, "GET /swarm", format!("Docker's response has no {role} join token"));
    swarm["JoinTokens"][role].as_str().ok_or_else(|| AttemptError::Fatal(missing()))
}

fn join(joiner: &Joiner<'_>, manager: &Joiner<'_>, token: &str) -> Result<(), AttemptError> {
    let body = json!({
        "ListenAddr": "0.0.0.0:2377",
        "AdvertiseAddr": joiner.node.address.to_string(),
        "RemoteAddrs": [format!("{}:2377", manager.node.address)],
        "JoinToken": token,
    });
    request(joiner, "POST", "/swarm/join", Some(&body)).map(drop)
}

/// Polls until `count` nodes are ready and the first node leads them. A node becomes ready shortly after its join
/// returns, and the API has no call to wait for that.
fn await_ready(first: &Joiner<'_>, first_id: &str, count: usize) -> Result<(), AttemptError> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let response = request(first, "GET", "/nodes", None)?;
        let nodes = response.as_array().map_or(&[][..], Vec::as_slice);

        if !nodes.iter().any(|node| node["ID"] == first_id && node["ManagerStatus"]["Leader"] == true) {
            let why = "this manager lost the leadership while the swarm was forming, which happens when the machine \
                       is too busy for the election timeout. Close other programs and try again";
            return Err(AttemptError::Unstable(api_error(first, "GET /nodes", why.to_owned())));
        }

        let ready = nodes.iter().filter(|node| node["Status"]["State"] == "ready").count();
        if ready >= count {
            return Ok(());
        }
        if Instant::now() > deadline {
            let why = format!("only {ready} of {count} nodes were ready after {} s", JOIN_TIMEOUT.as_secs());
            return Err(AttemptError::Fatal(api_error(first, "GET /nodes", why)));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn request(joiner: &Joiner<'_>, method: &str, path: &str, body: Option<&Value>) -> Result<Value, AttemptError> {
    api::call(&joiner.socket, method, path, body, JOIN_TIMEOUT).map_err(|cause| {
        let error = api_error(joiner, &format!("{method} {path}"), cause.to_string());
        match cause {
            ApiError::Refused { status: 500.., .. } => AttemptError::Unstable(error),
            _ => AttemptError::Fatal(error),
        }
    })
}

fn api_error(joiner: &Joiner<'_>, what: &str, why: String) -> EngineError {
    EngineError::Api { node: joiner.node.name.clone(), what: what.to_owned(), why }
}
