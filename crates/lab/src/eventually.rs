//! Evaluates `eventually` rules, such as "pass within 20 s and keep passing for 2 s", from timestamped results.

use core::time::Duration;

use crate::{CheckResult, Eventually, Status};

/// Measures how long a condition has been continuously true.
///
/// A long gap between two observations isn't counted in full, because the condition may have been false in between. For
/// example, a crash-looping task may happen to be running both times.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Held {
    last: Option<Duration>,
    total: Duration,
}

impl Held {
    /// Records that the condition is true at `now`, and returns how long it has been true.
    ///
    /// `now` must not decrease. `interval` is the caller's polling interval; at most twice `interval` is counted for
    /// any gap between calls.
    pub fn see(&mut self, now: Duration, interval: Duration) -> Duration {
        if let Some(last) = self.last.replace(now) {
            self.total += now.saturating_sub(last).min(interval * 2);
        }
        self.total
    }
}

/// Tracks one check from its first observation to its final result.
#[derive(Debug)]
pub struct Watch {
    rule: Option<Eventually>,
    started: Option<Duration>,
    passing: Option<Held>,
    extension: Duration,
}

/// What to do after an observation.
#[derive(Debug, Clone, PartialEq)]
pub enum Verdict {
    /// Observe again at this time.
    Again(Duration),
    /// The final result.
    Done(CheckResult),
}

impl Watch {
    /// Creates a watch for `rule`. Without a rule, the first observation is final.
    pub fn new(rule: Option<Eventually>) -> Self {
        Self { rule, started: None, passing: None, extension: Duration::ZERO }
    }

    /// Adds `extension` to the time for which the check must keep passing, unless its `stable_for` is zero. Use this
    /// when nodes are slow to report their state, because the check could otherwise pass on stale data.
    pub fn hold_longer(&mut self, extension: Duration) {
        self.extension = extension;
    }

    /// Records a result observed at `now`, which must not decrease.
    pub fn observe(&mut self, now: Duration, mut result: CheckResult) -> Verdict {
        let Some(rule) = self.rule else { return Verdict::Done(result) };
        let started = *self.started.get_or_insert(now);
        let has_timed_out = now.saturating_sub(started) >= rule.timeout;

        match result.status {
            Status::Skip => Verdict::Done(result),
            Status::Pass => {
                let held = self.passing.get_or_insert_default().see(now, rule.interval);
                // A check without `stable_for` passes immediately, even if nodes are reporting their state late.
                let required =
                    if rule.stable_for.is_zero() { rule.stable_for } else { rule.stable_for + self.extension };
                if held >= required {
                    return Verdict::Done(result);
                }

                // A check that started passing before the timeout may complete its `stable_for` period after the
                // timeout.
                Verdict::Again(now + rule.interval.min(required - held))
            }
            Status::Fail | Status::Error => {
                if let Some(mut held) = self.passing.take() {
                    let held = crate::show_duration(held.see(now, rule.interval));
                    result.seen.push_str(&format!(" (it passed for {held}, then failed again)"));
                }

                if has_timed_out {
                    // Report whole seconds, because milliseconds would only distract the learner.
                    let waited = now.saturating_sub(started).as_secs();
                    result.seen.push_str(&format!(" (after {waited} s)"));
                    return Verdict::Done(result);
                }
                Verdict::Again((now + rule.interval).min(started + rule.timeout))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn result(status: Status) -> CheckResult {
        CheckResult { status, expected: String::new(), seen: String::new(), asked: String::new() }
    }

    fn rule(timeout: u64, interval: u64, stable_for: u64) -> Watch {
        Watch::new(Some(Eventually { timeout: ms(timeout), interval: ms(interval), stable_for: ms(stable_for) }))
    }

    #[test]
    fn without_a_rule_the_first_observation_decides() {
        assert!(matches!(Watch::new(None).observe(ms(0), result(Status::Fail)), Verdict::Done(_)));
    }

    #[test]
    fn a_pass_must_hold_without_a_break() {
        let mut watch = rule(1000, 100, 250);
        assert_eq!(watch.observe(ms(0), result(Status::Pass)), Verdict::Again(ms(100)));
        assert_eq!(watch.observe(ms(100), result(Status::Fail)), Verdict::Again(ms(200)));
        assert_eq!(watch.observe(ms(200), result(Status::Pass)), Verdict::Again(ms(300)));
        assert_eq!(watch.observe(ms(400), result(Status::Pass)), Verdict::Again(ms(450)));
        let Verdict::Done(done) = watch.observe(ms(450), result(Status::Pass)) else { panic!("held for 250 ms") };
        assert_eq!(done.status, Status::Pass);
    }

    #[test]
    fn a_long_gap_between_observations_counts_only_in_part() {
        let mut watch = rule(10_000, 100, 250);
        assert_eq!(watch.observe(ms(0), result(Status::Pass)), Verdict::Again(ms(100)));
        assert_eq!(watch.observe(ms(5000), result(Status::Pass)), Verdict::Again(ms(5050)));
        assert!(matches!(watch.observe(ms(5050), result(Status::Pass)), Verdict::Done(_)));
    }

    #[test]
    fn hold_longer_extends_a_nonzero_stable_period() {
        let mut watch = rule(1000, 100, 250);
        assert_eq!(watch.observe(ms(0), result(Status::Pass)), Verdict::Again(ms(100)));
        watch.hold_longer(ms(200));
        assert_eq!(watch.observe(ms(200), result(Status::Pass)), Verdict::Again(ms(300)));
        assert_eq!(watch.observe(ms(400), result(Status::Pass)), Verdict::Again(ms(450)));
        assert!(matches!(watch.observe(ms(450), result(Status::Pass)), Verdict::Done(_)));
        let mut at_once = rule(1000, 100, 0);
        at_once.hold_longer(ms(1000));
        assert!(matches!(at_once.observe(ms(0), result(Status::Pass)), Verdict::Done(_)));
    }

    #[test]
    fn a_failure_is_final_only_at_the_timeout_and_keeps_its_status() {
        let mut watch = rule(150, 100, 0);
        assert_eq!(watch.observe(ms(50), result(Status::Fail)), Verdict::Again(ms(150)));
        assert_eq!(watch.observe(ms(150), result(Status::Fail)), Verdict::Again(ms(200)));
        let Verdict::Done(done) = watch.observe(ms(200), result(Status::Error)) else { panic!("timed out") };
        assert_eq!(done.status, Status::Error);
    }

    #[test]
    fn a_pass_that_began_in_time_may_become_stable_after_the_timeout() {
        let mut watch = rule(100, 100, 200);
        assert_eq!(watch.observe(ms(0), result(Status::Fail)), Verdict::Again(ms(100)));
        assert_eq!(watch.observe(ms(100), result(Status::Pass)), Verdict::Again(ms(200)));
        assert!(matches!(watch.observe(ms(300), result(Status::Pass)), Verdict::Done(_)));
    }
}
