//! Measures how long a leader hasn't heard from each member, and from a majority.
//!
//! The `raft` crate makes a leader without a majority step down, but only after up to two election timeouts.

use super::Consensus;

impl Consensus {
    /// Returns whether a member responded within the last election timeout, or `None` if this member isn't the leader.
    pub fn recently_active(&self, raft_id: u64) -> Option<bool> {
        if !self.is_leader() {
            return None;
        }
        if raft_id == self.raft_id() {
            return Some(true);
        }

        // `recent_active` covers a member that has just been added. It isn't enough, because every quorum check clears it.
        let progress = self.raw.raft.prs().get(raft_id)?;
        Some(progress.recent_active || self.responsive.contains(&raft_id))
    }

    /// Returns the number of ticks since this member last heard from a majority, counting itself. The result is 0 until
    /// two Raft heartbeats have gone unanswered. It's meaningful only on the leader.
    pub(crate) fn ticks_without_quorum(&self) -> u32 {
        let mut silences: Vec<u32> =
            self.members.keys().map(|id| self.silent_ticks.get(id).copied().unwrap_or(0)).collect();
        silences.sort_unstable();
        let ticks = silences.get(silences.len() / 2).copied().unwrap_or(0);
        if ticks as usize > 2 * self.raw.raft.heartbeat_timeout() { ticks } else { 0 }
    }

    /// Notes that a message with this term has arrived from a member.
    pub(super) fn record_contact(&mut self, raft_id: u64, term: u64) {
        self.silent_ticks.remove(&raft_id);
        if self.is_leader() && term == self.term() {
            self.responsive.insert(raft_id);
        }
    }

    /// Adds a tick to the silence of every other member.
    pub(super) fn count_silence(&mut self) {
        if !self.is_leader() {
            self.silent_ticks.clear();
            self.responsive.clear();
            return;
        }

        self.silent_ticks.retain(|id, _| self.members.contains_key(id));
        for id in self.members.keys().filter(|id| **id != self.raw.raft.id) {
            let ticks = self.silent_ticks.entry(*id).or_default();
            *ticks = ticks.saturating_add(1);
        }

        let timeout = self.raw.raft.election_timeout();
        self.responsive.retain(|id| self.silent_ticks.get(id).is_some_and(|ticks| (*ticks as usize) < timeout));
    }
}
