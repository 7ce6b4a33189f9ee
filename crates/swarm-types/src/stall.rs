//! Notices that a process didn't run for a while, as in a paused container or on an overloaded machine.
//!
//! Such a process can't tell whether its peers were silent, so it must not count that time against them.

use std::time::Duration;

use crate::Timestamp;

/// A timer may be this late without a stall. It's well below the shortest failure timeout that a lab uses.
const TOLERANCE: Duration = Duration::from_millis(250);

/// Measures how much later than planned an event loop wakes up.
#[derive(Debug, Clone, Copy, Default)]
pub struct StallDetector {
    awake_at: Timestamp,
}

impl StallDetector {
    /// Records that the loop is running at `now`, and that its earliest timer is `due`. Returns how long it stood still, if
    /// it did. No time is reported twice, even if the timer stays overdue.
    pub fn wake(&mut self, now: Timestamp, due: Option<Timestamp>) -> Option<Duration> {
        let before = std::mem::replace(&mut self.awake_at, now);
        let late = now.since(due?.max(before));
        (late > TOLERANCE && !before.is_zero()).then_some(late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_past_a_timer_counts_and_only_once() {
        let at = Timestamp::from_secs;
        let mut detector = StallDetector::default();

        assert_eq!(detector.wake(at(10), Some(Timestamp::ZERO)), None, "it has just started");
        assert_eq!(detector.wake(at(60), None), None, "it had nothing to do");
        assert_eq!(detector.wake(at(65), Some(at(65))), None);
        assert_eq!(detector.wake(at(95), Some(at(70))), Some(Duration::from_secs(25)));
        assert_eq!(detector.wake(at(95), Some(at(70))), None);
    }
}
