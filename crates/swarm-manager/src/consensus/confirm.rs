//! Confirms with the other Raft members that this member is still the leader.
//!
//! A partitioned leader doesn't know that it has been replaced. When a leader must give an authoritative answer without
//! appending to the log, it sends heartbeats that carry a serial number (the `raft` crate's read index). This module
//! counts the responses itself, because the `raft` crate waits for a majority, and that majority may depend on the
//! member that is waiting for the answer.

use std::collections::BTreeSet;

use raft::eraftpb::{Message, MessageType};

use super::{Consensus, ConsensusError};

/// A pending leadership check and the members that responded in the same term.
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

    /// Resends the pending leadership check. Called on every tick, because the `raft` crate stops resending once any
    /// majority has responded.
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
        // Another leader needs a majority of the n members. Besides the vote of `except`, that takes at least n / 2
        // votes from the n - 2 members that are neither this member nor `except`. If (n - 1) / 2 of those members have
        // responded, too few remain to elect another leader.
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
