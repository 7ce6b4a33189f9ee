//! Measures how long a leader hasn't heard from a majority.
//!
//! The `raft` crate makes such a leader step down, but only after up to two election timeouts.

use super::Consensus;

impl Consensus {
    /// Returns the number of ticks since this member last heard from a majority, counting itself. The result is 0 until
    /// two Raft heartbeats have gone unanswered. It's meaningful only on the leader.
    pub(crate) fn ticks_without_quorum(&self) -> u32 {
        let mut silences: Vec<u32> =
            self.members.keys().map(|id| self.silent_ticks.get(id).copied().unwrap_or(0)).collect();
        silences.sort_unstable();
        let ticks = silences.get(silences.len() / 2).copied().unwrap_or(0);
        if ticks as usize > 2 * self.raw.raft.heartbeat_timeout() { ticks } else { 0 }
    }

    /// Adds a tick to the silence of every other member. A message from a member resets its count.
    pub(super) fn count_silence(&mut self) {
        if !self.is_leader() {
            return self.silent_ticks.clear();
        }
        self.silent_ticks.retain(|id, _| self.members.contains_key(id));
        for id in self.members.keys().filter(|id| **id != self.raw.raft.id) {
            let ticks = self.silent_ticks.entry(*id).or_default();
            *ticks = ticks.saturating_add(1);
        }
    }
}
