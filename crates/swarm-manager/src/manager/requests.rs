//! Handles user requests. Reads are answered immediately, and writes are processed one at a time.
//!
//! Whether a write is valid depends on the current state. For example, a secret can't be removed while a service uses
//! it, and the last manager can't be demoted. Each write is therefore validated only after the previous one has been
//! applied. SwarmKit achieves the same by validating and proposing under its store lock.

use swarm_types::Timestamp;

use super::in_flight::{Pending, Proposer};
use super::{Answer, Manager, RequestId, not_leader};
use crate::consensus::ConsensusError;
use crate::control_api::{self, ClusterView, ControlError, ControlRequest, Decision};

impl Manager {
    /// Submits a user request, which only the leader accepts. The response arrives as [`super::Output::Answered`],
    /// immediately for reads.
    pub fn control(&mut self, now: Timestamp, request: &ControlRequest) -> Result<RequestId, ConsensusError> {
        let id = self.request_id();
        if self.leading.is_none() {
            self.answer(id, Err(not_leader()));
            return Ok(id);
        }

        if request.is_read() {
            match self.decide(now, request) {
                Ok(Decision::Answer(response)) => self.answer(id, Ok(Answer::Control(response))),
                Ok(Decision::Propose { .. }) => debug_assert!(false, "a read request must not propose actions"),
                Err(error) => self.answer(id, Err(error)),
            }
        } else {
            self.writes.push_back((id, Box::new(request.clone())));
        }

        self.run(now)?;
        Ok(id)
    }

    /// Processes queued write requests until one of them produces a Raft proposal. Returns whether a proposal was made.
    pub(super) fn process_writes(&mut self, now: Timestamp) -> bool {
        while !self.in_flight.has(Proposer::Users)
            && let Some((id, request)) = self.writes.pop_front()
        {
            match self.decide(now, &request) {
                Ok(Decision::Answer(response)) => self.answer(id, Ok(Answer::Control(response))),
                Ok(Decision::Propose { actions, answer }) => {
                    let pending = Pending::Control { request, response: answer };
                    if let Some(proposal) = self.request(now, id, actions, pending) {
                        self.in_flight.insert(Proposer::Users, proposal);
                        return true;
                    }
                }
                Err(error) => self.answer(id, Err(error)),
            }
        }
        false
    }

    fn decide(&mut self, now: Timestamp, request: &ControlRequest) -> Result<Decision, ControlError> {
        let view = ClusterView { managers: self.manager_statuses() };
        control_api::handle(now, &mut self.ids, request, &self.store, &view)
    }
}
