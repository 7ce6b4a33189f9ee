//! Adaptive polling of an open lab: frequent while the lab changes, and infrequent while the learner reads.
//!
//! Some changes produce no event (a lost leader, a written file), so polling never stops. The interval grows with the
//! idle time and with the cost of a poll. A node event, an [action](Actions) or a write to the progress file triggers the next poll early.

use std::time::{Duration, Instant, SystemTime};

use lab::Check;

use crate::progress_file::ProgressFile;
use lab_cluster::engine::Cluster;
use lab_cluster::engine::actions::Actions;
use lab_cluster::engine::events::Events;

/// The minimum interval between polls, which is also how often pending events are checked.
pub const MIN_INTERVAL: Duration = Duration::from_millis(600);
/// The maximum polling interval on a fast machine, if most of the relevant changes produce Docker events.
pub const MAX_INTERVAL_WITH_EVENTS: Duration = Duration::from_secs(30);
/// The maximum polling interval on a fast machine, if the relevant changes produce no Docker events.
pub const MAX_INTERVAL_WITHOUT_EVENTS: Duration = Duration::from_secs(2);

/// The interval is at least this multiple of the last poll's duration, so that polling doesn't overload a slow machine.
/// The online book's clock slows down during a poll, so the poll seems shorter than it is.
const COOLDOWN_FACTOR: u32 = if lab_cluster::IN_PAGE { 25 } else { 10 };
/// The upper limit on the delay that `COOLDOWN_FACTOR` adds after a poll. A poll that takes seconds is waiting for a
/// leader or a frozen node and uses little CPU, so a longer delay wouldn't help.
const MAX_COOLDOWN: Duration = Duration::from_secs(4);
/// The lower and upper bounds for the polling interval of an idle lab, as multiples of the last poll's duration.
const IDLE_FACTORS: (u32, u32) = (40, 500);
/// The polling interval is the lab's idle time divided by this number. This limits the delay in noticing a change that
/// produces no event.
const IDLE_DIVISOR: u32 = 3;

/// The timing state of one polling loop.
#[derive(Debug)]
pub struct Pace {
    events: Events,
    actions: Option<Actions>,
    last_action: Option<SystemTime>,
    /// The last known modification time of the progress file.
    progress: Option<SystemTime>,
    quiet_since: Instant,
    poll_began: Instant,
}

impl Pace {
    /// Creates the state for a loop whose first poll starts now.
    pub fn begin() -> Self {
        let now = Instant::now();
        Self {
            events: Events::default(),
            actions: None,
            last_action: None,
            progress: ProgressFile::modified(),
            quiet_since: now,
            poll_began: now,
        }
    }

    /// Subscribes to the cluster's events, so that they trigger the next poll early.
    pub fn listen_to(&mut self, cluster: &dyn Cluster) {
        self.events.listen_to(cluster.nodes().iter().filter_map(|node| cluster.socket(&node.name).ok()));
        if self.last_action.is_none() {
            self.actions = cluster.actions();
        }
    }

    /// Returns whether the end of a command triggers a poll.
    pub fn notices_commands(&self) -> bool {
        self.last_action.is_some()
    }

    /// Waits until the next poll is due. `changed` is whether the last poll found a change. `wait` sleeps for the given
    /// duration, and returns `true` to poll immediately.
    pub fn wait(&mut self, changed: bool, max_interval: Duration, mut wait: impl FnMut(Duration) -> bool) {
        let poll_duration = self.poll_began.elapsed();
        let began = Instant::now();
        if changed {
            self.quiet_since = began;
        }

        // Sleep for the shortest interval, and then in slices, looking for events after each.
        let total = interval(poll_duration, self.quiet_since.elapsed(), max_interval);
        let mut slice = interval(poll_duration, Duration::ZERO, max_interval);
        while !slice.is_zero() {
            // Always call `happened`, because it clears the pending events. The next poll covers
            // those events, so they must not trigger another poll.
            let was_woken = wait(slice);
            let has_events = self.happened();
            if was_woken || has_events {
                self.quiet_since = Instant::now();
                break;
            }
            slice = total.saturating_sub(began.elapsed()).min(MIN_INTERVAL);
        }
        self.poll_began = Instant::now();
    }

    fn happened(&mut self) -> bool {
        let before = std::mem::replace(&mut self.progress, ProgressFile::modified());
        let action_before = std::mem::replace(&mut self.last_action, self.actions.as_ref().and_then(Actions::latest));
        self.events.happened() || before != self.progress || action_before != self.last_action
    }
}

/// Returns the maximum polling interval for these checks. Checks of files, HTTP responses and command output need more
/// frequent polling, because Docker events don't report such changes.
pub fn max_interval_for<'c>(checks: impl IntoIterator<Item = &'c Check>) -> Duration {
    if checks.into_iter().all(Check::reads_api) { MAX_INTERVAL_WITH_EVENTS } else { MAX_INTERVAL_WITHOUT_EVENTS }
}

/// Returns the minimum delay after a poll that lasted `poll_duration`, however busy the lab is.
pub fn cooldown(poll_duration: Duration) -> Duration {
    (poll_duration * COOLDOWN_FACTOR).min(MAX_COOLDOWN)
}

/// Returns the delay after a poll that lasted `poll_duration`, in a lab that has been idle for `idle`.
fn interval(poll_duration: Duration, idle: Duration, max_interval: Duration) -> Duration {
    let upper_bound = max_interval.clamp(poll_duration * IDLE_FACTORS.0, poll_duration * IDLE_FACTORS.1);
    (idle / IDLE_DIVISOR).min(upper_bound).max(cooldown(poll_duration)).max(MIN_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_idle_time_and_poll_cost() {
        let millis = |poll_duration, idle, max_interval| {
            interval(Duration::from_millis(poll_duration), Duration::from_secs(idle), max_interval).as_millis()
        };
        assert_eq!([0, 3, 3600].map(|idle| millis(10, idle, MAX_INTERVAL_WITH_EVENTS)), [600, 1000, 5000]);
        assert_eq!(millis(10, 3600, MAX_INTERVAL_WITHOUT_EVENTS), 2000);
        assert_eq!(millis(1, 3600, MAX_INTERVAL_WITH_EVENTS), 600, "a fast machine polls often");
        assert_eq!(
            [0, 3600].map(|idle| millis(500, idle, MAX_INTERVAL_WITHOUT_EVENTS)),
            [4000, 20_000],
            "a slow machine backs off"
        );
        assert_eq!(millis(10_000, 0, MAX_INTERVAL_WITH_EVENTS), 4000, "the poll waited for a frozen node");
    }
}
