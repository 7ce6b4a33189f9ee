//! The first election after a restart, which is quick and favors the former leader.

use raft::StateRole;

use super::{Consensus, ConsensusError, raft_error};

/// For this many ticks after a restart, only the member that was the leader before the restart may start an election.
const HEAD_START_TICKS: usize = 2;

impl Consensus {
    /// Starts an election shortly after a restart instead of waiting for a full election timeout.
    ///
    /// This speeds up recovery after the whole cluster was shut down, when there is no leader. If there is a leader,
    /// the election can't disrupt it, because the election starts with a pre-vote. Each member skips random ticks to
    /// avoid split votes. The exception is a member whose last vote was for itself, because it was probably the leader.
    /// That member starts earlier and tries on every tick, so a restarted swarm keeps its leader.
    pub(super) fn campaign_early(&mut self) -> Result<(), ConsensusError> {
        if self.early_campaign_ticks == 0 {
            return Ok(());
        }
        self.early_campaign_ticks = if self.leader().is_some() { 0 } else { self.early_campaign_ticks - 1 };

        let waits = matches!(self.raw.raft.state, StateRole::Follower | StateRole::PreCandidate);
        if self.early_campaign_ticks == 0 || !waits || !self.raw.raft.promotable() {
            return Ok(());
        }

        let head_start_is_over = self.early_campaign_ticks + HEAD_START_TICKS < self.raw.raft.election_timeout();
        if self.was_leader() || (head_start_is_over && self.ids.below(2) == 0) {
            self.raw.campaign().map_err(raft_error)?;
        }
        Ok(())
    }

    /// Gives the former leader `ticks` more to return before another member starts an election. Call this before the first tick.
    pub(crate) fn extend_head_start(&mut self, ticks: usize) {
        match (self.early_campaign_ticks, self.was_leader()) {
            (0, _) => {}
            (_, true) => self.early_campaign_ticks += ticks,
            (_, false) => self.head_start_ticks = ticks,
        }
    }

    /// Uses up one tick of the extended head start. Returns `false` if it's over.
    pub(super) fn waits_for_former_leader(&mut self) -> bool {
        self.head_start_ticks = if self.leader().is_some() { 0 } else { self.head_start_ticks.saturating_sub(1) };
        self.head_start_ticks > 0
    }

    fn was_leader(&self) -> bool {
        self.raw.raft.vote == self.raw.raft.id
    }
}
