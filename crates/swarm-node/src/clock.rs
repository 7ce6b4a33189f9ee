//! A node's clock.
//!
//! Timeouts need a monotonic clock, but stored timestamps and certificate validity need the system clock. This clock
//! serves both purposes: it runs monotonically, and only resynchronizes with the system clock when a caller asks it to.
//! The caller can then adjust its deadlines for any jump.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use swarm_types::{StallDetector, Timestamp};
use tokio::time::Instant;

/// Jumps of the system clock up to this size aren't reported to callers. They can be ignored, because all of the node's
/// timeouts are at least this long.
const MAX_UNREPORTED_JUMP: Duration = Duration::from_millis(50);

/// Returns the current system time, which can jump at any moment.
pub fn now() -> Timestamp {
    let nanos = jiff::Timestamp::now().as_nanosecond();
    Timestamp::from_nanos(i64::try_from(nanos).unwrap_or(i64::MAX))
}

/// Returns the factor (at least 1) by which heartbeat and failure detection timeouts are multiplied.
///
/// On slow machines, such as emulated ones, set `SWARMLAB_CALM` to raise the factor. All nodes must use the same value.
pub fn calm() -> u32 {
    std::env::var("SWARMLAB_CALM").ok().and_then(|times| times.parse().ok()).unwrap_or(1).max(1)
}

/// Sleeps until `deadline`, or forever if it is `None`.
pub(crate) async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// A node's clock, shared by all clones. It is monotonic except for calls to [`Clock::follow`].
#[derive(Debug, Clone)]
pub struct Clock {
    base_instant: Instant,
    /// The time at `base_instant`, in nanoseconds since the Unix epoch.
    base_nanos: Arc<AtomicI64>,
    /// The offset that a test has applied to the system clock.
    #[cfg(test)]
    set: Arc<AtomicI64>,
}

impl Default for Clock {
    /// Returns a clock that is set to the system time.
    fn default() -> Self {
        Self {
            base_instant: Instant::now(),
            base_nanos: Arc::new(now().as_nanos().into()),
            #[cfg(test)]
            set: Arc::default(),
        }
    }
}

impl Clock {
    /// Returns the current time.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_nanos(self.base_nanos.load(Ordering::Relaxed)).plus(self.base_instant.elapsed())
    }

    /// Converts a timestamp to an `Instant`, assuming that the clock doesn't jump before then.
    pub fn instant(&self, time: Timestamp) -> Instant {
        self.base_instant + time.since(Timestamp::from_nanos(self.base_nanos.load(Ordering::Relaxed)))
    }

    /// Resynchronizes this clock with the system clock. If the two differed by more than 50 ms, returns the difference
    /// in nanoseconds. Such a difference arises when the system clock is set or the machine is suspended.
    pub fn follow(&self) -> Option<i64> {
        let offset_nanos = self.system_time().as_nanos().saturating_sub(self.now().as_nanos());
        self.base_nanos.fetch_add(offset_nanos, Ordering::Relaxed);
        (u128::from(offset_nanos.unsigned_abs()) > MAX_UNREPORTED_JUMP.as_nanos()).then_some(offset_nanos)
    }

    #[cfg(not(test))]
    fn system_time(&self) -> Timestamp {
        now()
    }

    #[cfg(test)]
    fn system_time(&self) -> Timestamp {
        now().moved(self.set.load(Ordering::Relaxed))
    }

    /// Simulates a jump of the system clock by `offset_nanos`.
    #[cfg(test)]
    pub fn set(&self, offset_nanos: i64) {
        self.set.fetch_add(offset_nanos, Ordering::Relaxed);
    }
}

/// A monotonic clock that stands still while this process does. It suits timers that are never compared with another clock.
#[derive(Debug, Default)]
pub(crate) struct RunningClock {
    clock: Clock,
    stalls: StallDetector,
    /// The total length of all stalls.
    skipped: Duration,
    /// The earliest timer, on `clock`.
    due: Option<Timestamp>,
}

impl RunningClock {
    pub fn now(&mut self) -> Timestamp {
        let now = self.clock.now();
        self.skipped += self.stalls.wake(now, self.due).unwrap_or_default();
        Timestamp::ZERO.plus(now.since(Timestamp::ZERO.plus(self.skipped)))
    }

    /// Sets the earliest timer, and returns when it fires.
    pub fn set_timer(&mut self, at: Option<Timestamp>) -> Option<Instant> {
        self.due = at.map(|at| at.plus(self.skipped));
        self.due.map(|due| self.clock.instant(due))
    }
}
