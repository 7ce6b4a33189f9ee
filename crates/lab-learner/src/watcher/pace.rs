//! When to look at an open lab again: often while something happens in it, and seldom while its learner reads.
//!
//! Not every state has an event (a leader that is lost, a file that is written), so the looks never stop. They get rarer the longer
//! nothing happens and the more they cost, and an event of a node or a change of the progress file ends the rest.

use std::time::{Duration, Instant, SystemTime};

use lab::{Check, CheckKind};

use crate::session::Session;
use lab_cluster::engine::Cluster;
use lab_cluster::engine::events::Events;

/// The shortest rest, and the time between two questions whether anything has happened.
pub const PAUSE: Duration = Duration::from_millis(600);
/// The longest rest of a quick machine where events tell of most changes, and where they do not.
pub const WITH_EVENTS: Duration = Duration::from_secs(30);
/// The longest pause when changes produce no events.
pub const WITHOUT_EVENTS: Duration = Duration::from_secs(2);

/// A rest is at least so many times as long as the look before it: a slow machine is not made slower by looking.
const BUSY: u32 = 10;
/// But no longer than this: a look that takes seconds has waited, for a leader or a frozen node, and not worked.
const BUSY_AT_MOST: Duration = Duration::from_secs(4);
/// In a quiet lab it grows to between these two multiples.
const QUIET: (u32, u32) = (40, 500);
/// A change without an event is noticed within this part of the time for which the lab was quiet before it.
const LATE: u32 = 3;

/// The rhythm of one loop that looks at a lab.
#[derive(Debug)]
pub struct Pace {
    events: Events,
    /// When the progress file was written, as far as is known.
    progress: Option<SystemTime>,
    quiet_since: Instant,
    look_began: Instant,
}

impl Pace {
    /// The first look begins now.
    pub fn begin() -> Self {
        let now = Instant::now();
        Self { events: Events::default(), progress: Session::written(), quiet_since: now, look_began: now }
    }

    /// This cluster's events end a rest from now on.
    pub fn listen_to(&mut self, cluster: &dyn Cluster) {
        self.events.listen_to(cluster.nodes().iter().filter_map(|node| cluster.socket(&node.name).ok()));
    }

    /// Rests after a look. `news`: it showed something new. `wait` waits as long as it is told, or says `true` to end the rest at once.
    pub fn rest(&mut self, news: bool, longest: Duration, mut wait: impl FnMut(Duration) -> bool) {
        let (took, began) = (self.look_began.elapsed(), Instant::now());
        if news {
            self.quiet_since = began;
        }
        let whole = length(took, self.quiet_since.elapsed(), longest);
        let mut part = length(took, Duration::ZERO, longest);
        while !part.is_zero() {
            // both, so that the next look takes in what happened before it
            if wait(part) | self.happened() {
                self.quiet_since = Instant::now();
                break;
            }
            part = whole.saturating_sub(began.elapsed()).min(PAUSE);
        }
        self.look_began = Instant::now();
    }

    fn happened(&mut self) -> bool {
        let before = std::mem::replace(&mut self.progress, Session::written());
        self.events.happened() || before != self.progress
    }
}

/// The longest rest of whoever waits for these checks. Of files, pages and commands' outputs events say nothing.
pub fn longest_for<'c>(checks: impl IntoIterator<Item = &'c Check>) -> Duration {
    if checks.into_iter().all(|check| matches!(check.kind, CheckKind::Api { .. })) {
        WITH_EVENTS
    } else {
        WITHOUT_EVENTS
    }
}

/// The time to leave to others after a look that took so long, however much happens.
pub fn respite(took: Duration) -> Duration {
    (took * BUSY).min(BUSY_AT_MOST)
}

/// Of the rest after a look that took so long, in a lab that has been quiet for so long.
fn length(took: Duration, quiet: Duration, longest: Duration) -> Duration {
    let most = longest.clamp(took * QUIET.0, took * QUIET.1);
    (quiet / LATE).min(most).max(respite(took)).max(PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rests_grow_with_the_quiet_and_with_what_a_look_costs() {
        let rest =
            |took, quiet, longest| length(Duration::from_millis(took), Duration::from_secs(quiet), longest).as_millis();
        assert_eq!([0, 3, 3600].map(|quiet| rest(10, quiet, WITH_EVENTS)), [600, 1000, 5000]);
        assert_eq!(rest(10, 3600, WITHOUT_EVENTS), 2000);
        assert_eq!(rest(1, 3600, WITH_EVENTS), 600, "a quick machine bears it");
        assert_eq!([0, 3600].map(|quiet| rest(500, quiet, WITHOUT_EVENTS)), [4000, 20_000], "a slow one does not");
        assert_eq!(rest(10_000, 0, WITH_EVENTS), 4000, "that one has waited for a frozen node");
    }
}
