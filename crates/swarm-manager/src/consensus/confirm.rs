//! Confirms with the other Raft members that this member is still the leader.
//!
//! A partitioned leader doesn't know that it has been replaced. Before a leader answers a request without appending to
//! the log, it therefore sends heartbeats that carry a serial number (the `raft` crate's read index) and waits for
//! responses. The `raft` crate would wait for a majority. However, the request may come from a member that can't
//! respond until it has its answer, and there may be no majority without that member. This module therefore counts the
//! responses itself.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType};

use super::{Consensus, ConsensusError};

/// A pending check that this member is still the leader, with the members that have confirmed it during the check's
/// term.
#[derive(Debug)]
pub(super) struct Confirmation {
    serial: u64,
    term: u64,
    responders: BTreeSet<u64>,
}

impl Consensus {
    /// Starts a leadership check identified by `serial`, replacing any pending check.
    pub fn ask_confirmation(&mut self, serial: u64) -> Result<(), ConsensusError> {
        if !self.is_leader() {
            return Err(ConsensusError::NotLeader);
        }
        self.confirmation = Some(Confirmation { serial, term: self.term(), responders: BTreeSet::new() });
        self.resend_confirmation();
        self.advance()
    }

    /// Resends the pending leadership check. This is called on every tick, because the `raft` crate stops resending
    /// once any majority has responded, even if the check still needs more responses.
    pub(super) fn resend_confirmation(&mut self) {
        let term = self.term();
        if let Some(check) = self.confirmation.as_ref().filter(|check| check.term == term) {
            self.raw.read_index(check.serial.to_be_bytes().to_vec());
        }
    }

    /// Returns `true` if enough members have responded to prove that this member was still the leader when leadership
    /// check `serial` started. In that case, the check is cleared.
    ///
    /// Responses from member `except` are ignored, because it may have lost its disk and forgotten its vote.
    pub fn take_confirmation(&mut self, serial: u64, except: u64) -> bool {
        let Some(check) = self.confirmation.as_ref().filter(|check| check.serial == serial) else {
            return false;
        };

        let known = |id: &&u64| **id != except && self.members.contains_key(id);
        let others = check.responders.iter().filter(known).count();
        // A rival leader would need votes from a majority of the n members. Even if member `except` voted for it, the
        // rival would need n / 2 more votes from the n - 2 members other than this member and `except`. Once (n - 1) /
        // 2 of those members have confirmed this leader, too few remain to elect a rival.
        let enough = others >= (self.members.len().saturating_sub(1)) / 2;
        let confirmed = enough && self.is_leader() && check.term == self.term();

        if confirmed {
            self.confirmation = None;
        }
        confirmed
    }

    /// Records the sender if the message is a response to the pending leadership check.
    pub(super) fn record_confirmation(&mut self, message: &Message) {
        if let Some(check) = &mut self.confirmation
            && message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == check.term
            && message.context == check.serial.to_be_bytes()[..]
        {
            check.responders.insert(message.from);
        }
    }
}
