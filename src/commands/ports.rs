//! Shows where a lab's published ports are reachable on the learner's machine.

use std::time::{Duration, Instant};

use lab_cluster::engine::{Cluster, EngineError, Forward, Forwards};

/// Longest wait for the forwarder's first look at all nodes. One that is switched off keeps it from ever being whole.
const FORWARDS_READY: Duration = Duration::from_secs(2);

/// Tells where published ports are reachable; nothing where none is published.
pub fn tell_forwards(cluster: &dyn Cluster) -> Result<(), EngineError> {
    for forward in forwards(cluster)?.ports {
        say!("{forward}");
    }
    Ok(())
}

/// A forwarded port for scripts.
pub fn forward_json(forward: &Forward) -> serde_json::Value {
    serde_json::json!({
        "names": forward.names, "protocol": forward.protocol.name(), "published": forward.published,
        "node": forward.node, "url": forward.url(), "address": forward.at.as_ref().ok().map(|at| at.address),
        "port": forward.at.as_ref().ok().map(|at| at.port), "trouble": forward.at.as_ref().err(),
    })
}

/// Where published ports are reachable, once the forwarder has looked at every node.
pub fn forwards(cluster: &dyn Cluster) -> Result<Forwards, EngineError> {
    let deadline = Instant::now() + FORWARDS_READY;
    loop {
        match cluster.forwards()? {
            Some(forwards) if forwards.ready => return Ok(forwards),
            found if Instant::now() > deadline => return Ok(found.unwrap_or_default()),
            // the forwarder is a process of its own that has only just begun to look; it tells nobody when it has
            _ => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}
