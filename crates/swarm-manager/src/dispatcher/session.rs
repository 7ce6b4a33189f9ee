//! Agent sessions and the rate limit on opening them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::*;

use super::assignment::Sent;

/// The state of one agent's session.
#[derive(Debug)]
pub(super) struct Session {
    pub id: SessionId,
    pub sent: Sent,
    /// The tasks that changed since assignments were last sent.
    pub dirty: BTreeSet<TaskId>,
}

impl Session {
    pub fn new(id: SessionId) -> Self {
        Self { id, sent: Sent::default(), dirty: BTreeSet::new() }
    }
}

/// A node may open at most `SESSIONS_IN_WINDOW` sessions in this period, as in SwarmKit. Without this limit, an agent
/// in a crash loop would flood the Raft log with node updates.
const WINDOW: Duration = Duration::from_secs(8);
const SESSIONS_IN_WINDOW: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct RateLimit {
    windows: BTreeMap<NodeId, (Timestamp, u32)>,
}

impl RateLimit {
    /// Records an attempt to open a session and returns whether it is allowed.
    pub fn admit(&mut self, now: Timestamp, node: NodeId) -> bool {
        let (start, count) = self.windows.entry(node).or_insert((now, 0));
        if now.since(*start) >= WINDOW {
            *start = now;
            *count = 0;
        }
        *count += 1;
        *count <= SESSIONS_IN_WINDOW
    }

    pub fn clock_set(&mut self, offset_nanos: i64) {
        self.windows.values_mut().for_each(|(start, _)| *start = start.moved(offset_nanos));
    }

    pub fn forget(&mut self, node: NodeId) {
        self.windows.remove(&node);
    }
}
