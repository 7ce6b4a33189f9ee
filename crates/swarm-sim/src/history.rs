//! Records the clients' operations on services and checks that they are linearizable.
//!
//! Each service is modelled as a compare-and-swap register. The register's value is the service's revision label, which
//! is unique per update. Acknowledged writes must have a single order, regardless of which manager accepted them.
//!
//! As in Docker, a manager that believes it is the leader answers reads without consulting the other managers, even if
//! a new leader has been elected meanwhile. A read may therefore be stale, but by no more than the time that the old
//! leader takes to step down.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_manager::manager::RequestId;
use swarm_types::{ServiceId, Timestamp};

use crate::linear::{Call, RegisterOp, is_linearizable};

/// How long an isolated manager can keep believing that it is the leader. A leader checks every ten ticks that it still
/// has a quorum, so an isolated leader steps down within twenty ticks.
const MAX_STALE_READ: Duration = Duration::from_secs(21);
/// The revision number that stands for a removed service.
pub(crate) const REMOVED: u64 = u64::MAX;

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    Done,
    Refused,
    Unknown,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    services: BTreeMap<ServiceId, Vec<Call>>,
    /// Unanswered writes, keyed by host and request ID.
    open: BTreeMap<(usize, RequestId), (ServiceId, Call)>,
    /// Whether the history was reset. If so, some services may have been created before the history begins.
    was_reset: bool,
}

impl History {
    /// Records a read of a service.
    pub fn read(&mut self, service: ServiceId, value: u64, now: Timestamp) {
        let invoked = now.as_nanos().saturating_sub(i64::try_from(MAX_STALE_READ.as_nanos()).unwrap_or(i64::MAX));
        let call = Call { op: RegisterOp::Read(value), invoked, completed: Some(now.as_nanos()) };
        self.services.entry(service).or_default().push(call);
    }

    /// Records a write request sent to a host's manager.
    pub fn on_request(&mut self, of: (usize, RequestId), service: ServiceId, op: RegisterOp, now: Timestamp) {
        self.open.insert(of, (service, Call { op, invoked: now.as_nanos(), completed: None }));
    }

    pub fn on_response(&mut self, of: (usize, RequestId), outcome: WriteOutcome, now: Timestamp) {
        let Some((service, call)) = self.open.remove(&of).filter(|_| outcome != WriteOutcome::Refused) else { return };
        let completed = (outcome == WriteOutcome::Done).then_some(now.as_nanos());
        self.services.entry(service).or_default().push(Call { completed, ..call });
    }

    /// Records that the pending writes to a manager will never be answered, because its process has exited.
    pub fn manager_lost(&mut self, host: usize) {
        let services = &mut self.services;
        self.open.retain(|(at, _), (service, call)| {
            if *at == host {
                services.entry(*service).or_default().push(*call);
            }
            *at != host
        });
    }

    /// Checks the history so far and then resets it. Called when the cluster is restored to an earlier state.
    pub fn reset(&mut self) -> Result<(), HistoryError> {
        self.check()?;
        *self = Self { was_reset: true, ..Self::default() };
        Ok(())
    }

    pub fn check(&self) -> Result<(), HistoryError> {
        for (service, calls) in &self.services {
            let open = self.open.values().filter(|(of, _)| of == service).map(|(_, call)| *call);
            let mut calls: Vec<Call> = calls.iter().copied().chain(open).collect();
            calls.sort_by_key(|call| call.invoked);
            if !is_linearizable((!self.was_reset).then_some(0), &calls) {
                let described: Vec<String> = calls.iter().map(describe).collect();
                return Err(HistoryError::NotLinearizable { service: *service, calls: described.join(", ") });
            }
        }
        Ok(())
    }
}

fn describe(call: &Call) -> String {
    let seconds = |at: i64| Timestamp::from_nanos(at).since(crate::scenario::START).as_secs_f64();
    let end = call.completed.map_or_else(|| "never answered".to_owned(), |at| format!("{:.3}", seconds(at)));
    format!("{:?} ({:.3} to {end})", call.op, seconds(call.invoked))
}

/// A history that no correct store could have produced.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    #[error("the history of service {service} is not linearizable: {calls}")]
    NotLinearizable { service: ServiceId, calls: String },
}
