//! A node's time. Waiting goes by the clock that nobody sets, but what the core writes down, and what certificates are valid for, is told
//! by the machine's: so the time follows that one, in steps of which everybody is told who waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use swarm_types::Timestamp;
use tokio::time::Instant;

/// A clock that was set by less is followed without a word: nobody here waits for less.
const UNNOTICED: Duration = Duration::from_millis(50);

/// The time now by the machine's clock, which may be set at any moment.
pub fn now() -> Timestamp {
    let nanos = jiff::Timestamp::now().as_nanosecond();
    Timestamp::from_nanos(i64::try_from(nanos).unwrap_or(i64::MAX))
}

/// How many times longer nodes wait for each other's signs of life, 1 or more. A slow machine, such as an emulated one, asks for it by
/// `SWARMLAB_CALM`. All nodes need the same.
pub fn calm() -> u32 {
    std::env::var("SWARMLAB_CALM").ok().and_then(|times| times.parse().ok()).unwrap_or(1).max(1)
}

/// A node's time, the same for all who hold a copy. It goes on steadily but for [`Clock::follow`].
#[derive(Debug, Clone)]
pub struct Clock {
    began: Instant,
    /// The nanoseconds since the epoch at `began`.
    at: Arc<AtomicI64>,
    /// By how much a test has set the machine's clock.
    #[cfg(test)]
    set: Arc<AtomicI64>,
}

impl Default for Clock {
    /// One that shows the machine's time.
    fn default() -> Self {
        Self {
            began: Instant::now(),
            at: Arc::new(now().as_nanos().into()),
            #[cfg(test)]
            set: Arc::default(),
        }
    }
}

impl Clock {
    /// The time now.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_nanos(self.at.load(Ordering::Relaxed)).plus(self.began.elapsed())
    }

    /// When it is this time, if nobody sets the clock until then.
    pub fn instant(&self, time: Timestamp) -> Instant {
        self.began + time.since(Timestamp::from_nanos(self.at.load(Ordering::Relaxed)))
    }

    /// Shows the machine's time again. Says by how many nanoseconds that was set since, or went on while the machine slept.
    pub fn follow(&self) -> Option<i64> {
        let by = self.machine().as_nanos().saturating_sub(self.now().as_nanos());
        self.at.fetch_add(by, Ordering::Relaxed);
        (u128::from(by.unsigned_abs()) > UNNOTICED.as_nanos()).then_some(by)
    }

    #[cfg(not(test))]
    fn machine(&self) -> Timestamp {
        now()
    }

    #[cfg(test)]
    fn machine(&self) -> Timestamp {
        now().moved(self.set.load(Ordering::Relaxed))
    }

    /// Sets the machine's clock, as far as this one sees.
    #[cfg(test)]
    pub fn set(&self, by: i64) {
        self.set.fetch_add(by, Ordering::Relaxed);
    }
}
