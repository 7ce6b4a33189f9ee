//! Applies membership changes one at a time, because Raft drops a change that is proposed while another is in progress.

use std::collections::VecDeque;

use super::in_flight::{Pending, Proposer};
use super::{Answer, Manager, RequestId};
use crate::consensus::{Consensus, ConsensusError, Member};
use crate::store::ProposalId;

#[derive(Debug, Default)]
pub(super) struct MemberChanges {
    pub waiting: VecDeque<MemberChange>,
    /// The request ID and Raft ID of a manager that has repeated its request to join the Raft group. This manager
    /// answers the request after confirming that it is still the leader.
    pub confirming: Option<(ProposalId, u64)>,
}

#[derive(Debug)]
pub(super) struct MemberChange {
    pub request: Option<RequestId>,
    pub raft_id: u64,
    /// The member to add, or `None` to remove `raft_id`.
    pub member: Option<Member>,
}

impl Manager {
    /// Proposes the next change unless one is in flight. Returns whether a change was proposed.
    pub(super) fn change_members(&mut self) -> Result<bool, ConsensusError> {
        loop {
            self.answer_confirmed_join();
            if self.in_flight.has(Proposer::Members) {
                return Ok(false);
            }
            let Some(change) = self.member_changes.waiting.pop_front() else { return Ok(false) };

            // A manager that repeats its request to join is already a member, so that needs only a leadership check.
            let id = self.next_proposal();
            let existing_raft_id = repeated_join(&self.consensus, &change);
            let is_repeated_join = existing_raft_id.is_some();
            let submitted = if is_repeated_join {
                self.consensus.ask_confirmation(id.serial)
            } else {
                self.consensus.propose_member(id.serial, change.raft_id, change.member.as_ref())
            };
            match submitted {
                Ok(()) => {}
                Err(ConsensusError::NotLeader | ConsensusError::Raft(_)) => {
                    // Raft isn't accepting changes right now, so try again later.
                    self.member_changes.waiting.push_front(change);
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }

            self.member_changes.confirming = existing_raft_id.map(|raft_id| (id, raft_id));
            self.in_flight.insert(Proposer::Members, id);
            if let Some(request) = change.request {
                self.in_flight.answers(id, request, Pending::Applied);
            }

            // A proposal has to commit before the next change. A leadership check may already be complete, so
            // loop again.
            if !is_repeated_join {
                return Ok(true);
            }
        }
    }

    /// Answers a repeated request to join once this manager has confirmed that it's still the leader.
    fn answer_confirmed_join(&mut self) {
        if let Some((id, raft_id)) = self.member_changes.confirming
            && self.consensus.take_confirmation(id.serial, raft_id)
        {
            self.member_changes.confirming = None;
            self.member_changed(id, raft_id);
        }
    }

    /// Answers the request for a membership change after the change was applied or turned out to be unnecessary.
    pub(super) fn member_changed(&mut self, id: ProposalId, raft_id: u64) {
        if let Some((request, _)) = self.in_flight.settled(id) {
            let members = self.consensus.members().clone();
            self.answer(request, Ok(Answer::Member { raft_id, members }));
        }
    }
}

/// Returns the Raft ID of the joining manager if it is already a member. This happens when a manager repeats its
/// request to join because the first response was lost.
///
/// The leader must confirm that it is still the leader before sending this ID. A former leader could otherwise hand out
/// the ID of a member that has since been removed and has lost the record of its votes. The leader can't confirm its
/// leadership by committing a log entry, because if another member is down, there may be no quorum until the joining
/// manager has its ID.
fn known_raft_id(consensus: &Consensus, change: &MemberChange) -> Option<u64> {
    let new = change.member.as_ref()?;
    let same = |old: &Member| old.node_id == new.node_id && old.addr == new.addr;
    consensus.members().iter().find(|(_, old)| same(old)).map(|(raft_id, _)| *raft_id)
}

/// Returns the Raft ID of a manager that asks to join although it is already a member.
fn repeated_join(consensus: &Consensus, change: &MemberChange) -> Option<u64> {
    if change.request.is_some() { known_raft_id(consensus, change) } else { None }
}
