//! Finds the changes that clients on the learner's own machine have requested. Docker Engine keeps no such record.

use std::fs::File;
use std::io::Read;

use jiff::Timestamp;
use node_daemon::audit;

use crate::engine::Cluster;

/// The most bytes of a daemon's log that are read.
const MAX_BYTES: u64 = 32 << 20;

/// Returns the time, the method and the path of the first such request in a node's log.
pub fn first_change(cluster: &dyn Cluster, node: &str) -> Option<(Timestamp, String)> {
    let mut log = Vec::new();
    File::open(cluster.daemon_log(node).ok()??).ok()?.take(MAX_BYTES).read_to_end(&mut log).ok()?;

    String::from_utf8_lossy(&log).lines().find_map(|line| {
        let (time, request) = audit::parse(line)?;
        Some((time.parse().ok()?, request.to_owned()))
    })
}
