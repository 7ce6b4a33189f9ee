//! Tracks each Raft proposal that hasn't been applied yet: which part of the manager made it, and which request is
//! waiting for it.

use std::collections::BTreeMap;

use super::RequestId;
use crate::control_api::{ControlRequest, ControlResponse};
use crate::store::ProposalId;

/// The part of the manager that makes a proposal. Each proposer has at most one proposal in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Proposer {
    /// The component at this index of `Components`.
    Component(usize),
    /// The code that promotes and demotes nodes (`reconcile_roles`).
    Roles,
    /// Write requests from users.
    Users,
    /// Raft membership changes.
    Members,
}

/// A request that is waiting for its proposal to be applied.
#[derive(Debug)]
pub(super) enum Pending {
    /// A user's write, which is answered with `response`.
    Control { request: Box<ControlRequest>, response: ControlResponse },
    /// A write submitted through `Manager::write`, or a Raft membership change.
    Applied,
}

#[derive(Debug, Default)]
pub(super) struct InFlight {
    last: BTreeMap<Proposer, ProposalId>,
    requests: BTreeMap<ProposalId, (RequestId, Pending)>,
}

impl InFlight {
    pub fn has(&self, proposer: Proposer) -> bool {
        self.last.contains_key(&proposer)
    }

    pub fn insert(&mut self, proposer: Proposer, id: ProposalId) {
        self.last.insert(proposer, id);
    }

    pub fn answers(&mut self, id: ProposalId, request: RequestId, pending: Pending) {
        self.requests.insert(id, (request, pending));
    }

    /// Marks a proposal as applied, so that its proposer can make another. Returns the request that was waiting for the
    /// proposal, if any.
    pub fn settled(&mut self, id: ProposalId) -> Option<(RequestId, Pending)> {
        self.last.retain(|_, last| *last != id);
        self.requests.remove(&id)
    }

    /// Drops all proposals and returns the requests that were waiting for them.
    pub fn clear(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        std::mem::take(self).requests.into_values().map(|(request, _)| request)
    }
}
