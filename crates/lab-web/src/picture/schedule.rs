//! Decides when to query the cluster next. This module does no I/O and reads no clock.
//!
//! An event triggers a query immediately. Tasks and elections produce no events, so further queries follow at growing
//! intervals. A budget limits them all to about a tenth of the time, however slow the machine or busy the lab.

use std::time::{Duration, Instant};

use lab_learner::watcher::pace::cooldown;

/// How much cooldown may be outstanding. This lets a fast machine follow a burst of events without pausing.
const BURST: Duration = Duration::from_secs(3);
/// The shortest interval between queries that no event triggered.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
/// A lab is idle once nothing has changed for this long.
const SETTLED: Duration = Duration::from_secs(10);
/// The bounds of the interval in an idle lab.
const IDLE_INTERVAL: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));
/// Within those bounds, the interval is this multiple of a query's duration, which costs 0.2% of a CPU.
pub const IDLE_FACTOR: u32 = 500;

/// The timing of one lab's queries.
pub struct Schedule {
    last_change: Instant,
    next: Instant,
    /// When the cooldown of all queries so far ends.
    rested: Instant,
}

impl Schedule {
    /// Creates a schedule whose first query is due.
    pub fn new(now: Instant) -> Self {
        Self { last_change: now, next: now, rested: now }
    }

    /// Records a sign that the cluster has changed.
    pub fn trigger(&mut self, now: Instant) {
        self.last_change = now;
        self.next = now;
    }

    /// Records a query that took `cost`, and whether it found a change.
    pub fn record(&mut self, now: Instant, cost: Duration, changed: bool) {
        if changed {
            self.last_change = now;
        }

        let longest = (cost * IDLE_FACTOR).clamp(IDLE_INTERVAL.0, IDLE_INTERVAL.1);
        let quiet = now - self.last_change;
        let interval = if quiet < SETTLED { (quiet / 2).max(cost * 3).clamp(MIN_INTERVAL, longest) } else { longest };

        // Leave half of the burst for the next event.
        self.rested = self.rested.max(now) + cooldown(cost);
        self.next = now + interval.max(self.rested.saturating_duration_since(now + BURST / 2));
    }

    /// Returns the time until the next query.
    pub fn delay(&self, now: Instant) -> Duration {
        let overdrawn = self.rested.saturating_duration_since(now + BURST);
        self.next.saturating_duration_since(now).max(overdrawn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the percentage of a simulated hour that is spent on queries.
    fn load(cost: Duration, is_busy: bool) -> f64 {
        let began = Instant::now();
        let mut schedule = Schedule::new(began);
        let mut now = began;
        let mut spent = Duration::ZERO;
        while now - began < Duration::from_secs(3600) {
            if is_busy {
                schedule.trigger(now);
            }
            now += schedule.delay(now) + cost;
            spent += cost;
            schedule.record(now, cost, is_busy);
        }
        spent.div_duration_f64(now - began) * 100.0
    }

    #[test]
    fn queries_stay_within_their_budget_on_fast_and_slow_machines() {
        for cost in [5, 50, 400].map(Duration::from_millis) {
            assert!(load(cost, true) < 10.5, "{cost:?}");
            assert!(load(cost, false) < 1.0, "{cost:?}");
        }
    }
}
