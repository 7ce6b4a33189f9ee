//! A container's health, following Docker's rules.
//!
//! Failures during the start period don't count, and a success ends that period. `retries` consecutive failures make a
//! container unhealthy. One success makes it healthy.

/// The maximum number of health probe results to keep, the same as in Docker.
const MAX_PROBES: usize = 5;

/// A container's health status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthStatus {
    /// The container is not yet known to be healthy or unhealthy.
    Starting,
    /// The last probe succeeded.
    Healthy,
    /// Too many consecutive probes failed.
    Unhealthy,
}

impl HealthStatus {
    /// Returns the status as Docker spells it.
    pub fn as_str(self) -> &'static str {
        match self {
            HealthStatus::Starting => "starting",
            HealthStatus::Healthy => "healthy",
            HealthStatus::Unhealthy => "unhealthy",
        }
    }
}

/// A container's health.
#[derive(Debug, Clone, PartialEq)]
pub struct Health {
    /// The current status.
    pub status: HealthStatus,
    /// The number of consecutive failures.
    pub failing_streak: u32,
    /// The most recent probes, oldest first.
    pub log: Vec<Probe>,
}

/// The result of one health probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The start time, in nanoseconds since the Unix epoch.
    pub start: i64,
    /// The end time, in nanoseconds since the Unix epoch.
    pub end: i64,
    /// The exit code. 0 means healthy, and -1 means that the probe timed out or couldn't run.
    pub exit_code: i32,
    /// The probe's output.
    pub output: String,
}

impl Health {
    pub(super) fn new() -> Health {
        Health { status: HealthStatus::Starting, failing_streak: 0, log: Vec::new() }
    }

    /// Records a probe result. Returns the new status if it changed.
    pub(super) fn record_probe(&mut self, probe: Probe, retries: u32, in_start_period: bool) -> Option<HealthStatus> {
        let ok = probe.exit_code == 0;
        self.log.push(probe);
        if self.log.len() > MAX_PROBES {
            self.log.remove(0);
        }

        let before = self.status;
        if ok {
            self.failing_streak = 0;
            self.status = HealthStatus::Healthy;
        } else if !(in_start_period && self.status == HealthStatus::Starting) {
            self.failing_streak += 1;
            if self.failing_streak >= retries {
                self.status = HealthStatus::Unhealthy;
            }
        }
        (self.status != before).then_some(self.status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(exit_code: i32) -> Probe {
        Probe { start: 0, end: 0, exit_code, output: String::new() }
    }

    #[test]
    fn failures_in_the_start_period_do_not_count_and_retries_in_a_row_make_unhealthy() {
        let mut h = Health::new();
        for _ in 0..10 {
            assert_eq!(h.record_probe(probe(1), 2, true), None);
        }
        assert_eq!(h.record_probe(probe(1), 2, false), None);
        assert_eq!(h.record_probe(probe(1), 2, false), Some(HealthStatus::Unhealthy));
        assert_eq!(h.record_probe(probe(0), 2, false), Some(HealthStatus::Healthy));
        assert_eq!((h.failing_streak, h.log.len()), (0, MAX_PROBES));
    }

    #[test]
    fn a_success_ends_the_start_period() {
        let mut h = Health::new();
        assert_eq!(h.record_probe(probe(0), 1, true), Some(HealthStatus::Healthy));
        assert_eq!(h.record_probe(probe(1), 1, true), Some(HealthStatus::Unhealthy));
    }
}
