//! A node's clock.
//!
//! Timeouts need a monotonic clock, but stored timestamps and certificate validity need the system clock. This clock
//! runs monotonically and only catches up with the system clock when asked to, so that callers can adjust their
//! deadlines at that moment.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use swarm_types::Timestamp;
use tokio::time::Instant;

/// The largest jump of the system clock that isn't reported to callers. None of the node's timeouts is shorter than
/// this.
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

    /// Resynchronizes with the system clock. Returns the difference in nanoseconds if it exceeds 50 ms, which happens
    /// when the system clock is set or the machine is suspended.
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
