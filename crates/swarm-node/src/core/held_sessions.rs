//! Holds agents' session requests while an election is in progress.
//!
//! A refused agent backs off and opens a new TLS connection. A held request is answered as soon as there is a leader.

use std::collections::VecDeque;

use swarm_types::{AgentMessage, NodeId, Timestamp};

/// How long a request is held, in Raft ticks. This manager may be cut off from the majority, so the agent must get to
/// try the others well before it is marked as down.
pub(super) const HOLD_TICKS: u32 = 3;

/// The agent that sent a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    /// This node's own agent, with the number of its link.
    Local { link: u64 },
    /// Another node's agent, with the number of its connection.
    Remote { connection: u64, node: NodeId },
}

/// The held requests, oldest first.
#[derive(Default)]
pub(super) struct HeldSessions(VecDeque<(Timestamp, Sender, AgentMessage)>);

impl HeldSessions {
    pub fn hold(&mut self, until: Timestamp, sender: Sender, request: AgentMessage) {
        self.0.push_back((until, sender, request));
    }

    /// Returns when the oldest request must be answered.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.0.front().map(|(until, ..)| *until)
    }

    /// Removes the oldest request if the election is over or the request has been held long enough.
    pub fn release(&mut self, now: Timestamp, is_electing: bool) -> Option<(Sender, AgentMessage)> {
        if is_electing && self.deadline()? > now {
            return None;
        }
        self.0.pop_front().map(|(_, sender, request)| (sender, request))
    }

    /// Adjusts the deadlines after the system clock jumped.
    pub fn clock_set(&mut self, offset_nanos: i64) {
        self.0.iter_mut().for_each(|(until, ..)| *until = until.moved(offset_nanos));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::NodeDescription;

    use super::*;

    #[test]
    fn a_request_is_held_until_the_election_or_its_deadline_is_over() {
        let now = crate::clock::now();
        let later = now.plus(Duration::from_secs(3));
        let mut held = HeldSessions::default();
        for link in [1, 2] {
            let description = Box::<NodeDescription>::default();
            held.hold(later, Sender::Local { link }, AgentMessage::Session { session: None, description });
        }
        let mut release = |now, is_electing| held.release(now, is_electing).map(|(sender, _)| sender);
        assert_eq!(release(now, true), None);
        assert_eq!(release(now, false), Some(Sender::Local { link: 1 }));
        assert_eq!(release(later, true), Some(Sender::Local { link: 2 }));
        assert_eq!(release(later, false), None);
    }
}
