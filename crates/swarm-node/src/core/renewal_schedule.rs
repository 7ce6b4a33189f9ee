//! Decides when the node's certificate is renewed.

use std::time::Duration;

use swarm_types::{IdSource, Timestamp};

use super::seed;
use crate::ca::CertificateFacts;

/// The initial retry delay. It doubles after each failure, up to `MAX_RETRY`.
const FIRST_RETRY: Duration = Duration::from_secs(1);
pub(super) const MAX_RETRY: Duration = Duration::from_secs(60);

/// The schedule for renewing the certificate.
#[derive(Debug)]
pub(super) struct Renewal {
    pub at: Timestamp,
    pub retry: Duration,
    pub running: bool,
}

impl Renewal {
    /// Schedules renewal at a random point between 50% and 80% of the certificate's lifetime. This staggers the
    /// renewals of nodes that joined together, and leaves time to retry.
    pub fn plan(facts: &CertificateFacts) -> Self {
        let lifetime = facts.not_after.since(facts.not_before);
        let percent = 50 + IdSource::from_seed(seed()).below(31);
        let after = lifetime / 100 * u32::try_from(percent).unwrap_or(50);
        Self { at: facts.not_before.plus(after), retry: FIRST_RETRY, running: false }
    }

    /// Reschedules after a clock jump, because a certificate's validity period is in absolute time.
    pub fn clock_set(&mut self, facts: &CertificateFacts) {
        *self = Self { running: self.running, ..Self::plan(facts) };
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        (!self.running).then_some(self.at)
    }
}
