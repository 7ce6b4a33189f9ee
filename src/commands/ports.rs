//! Shows where a lab's published ports are reachable on the learner's machine.

use std::time::{Duration, Instant};

use lab_cluster::engine::{Cluster, EngineError, Forward, Forwards};

/// How long to wait for the port forwarder's first scan of all nodes. The scan never completes while a node is off.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// Prints the local address of each published port.
pub fn print_forwards(cluster: &dyn Cluster) -> Result<(), EngineError> {
    for forward in forwards(cluster)?.ports {
        say!("{forward}");
    }
    Ok(())
}

/// Returns a forwarded port as JSON.
pub fn forward_json(forward: &Forward) -> serde_json::Value {
    serde_json::json!({
        "names": forward.names, "protocol": forward.protocol.name(), "published": forward.published,
        "node": forward.node, "url": forward.url(), "address": forward.at.as_ref().ok().map(|at| at.address),
        "port": forward.at.as_ref().ok().map(|at| at.port), "trouble": forward.at.as_ref().err(),
    })
}

/// Returns the forwarded ports, after waiting for the forwarder to scan every node.
pub fn forwards(cluster: &dyn Cluster) -> Result<Forwards, EngineError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        match cluster.forwards()? {
            Some(forwards) if forwards.ready => return Ok(forwards),
            found if Instant::now() > deadline => return Ok(found.unwrap_or_default()),
            // The forwarder is a separate process that doesn't signal when it's ready, so poll it.
            _ => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}
