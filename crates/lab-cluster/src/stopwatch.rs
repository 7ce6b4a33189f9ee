//! Measures time without the stalls of this process, such as while its container is paused. What a lab did or didn't do in
//! that time proves nothing about a learner's work.
//!
//! While a stopwatch exists, one thread wakes regularly. If it's much too late, the process didn't run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(200);
/// A longer gap between two ticks is a stall. It's also the shortest timeout of the book's clients.
const MAX_GAP: Duration = Duration::from_secs(1);

struct Ticker {
    stopwatches: usize,
    /// `None` while there is no thread.
    last_tick: Option<Instant>,
    /// The total length of all stalls.
    stalled: Duration,
}

/// Returns the ticker after a tick. Readers tick too, because they may wake from a stall before the thread does.
fn tick() -> MutexGuard<'static, Ticker> {
    static TICKER: Mutex<Ticker> = Mutex::new(Ticker { stopwatches: 0, last_tick: None, stalled: Duration::ZERO });

    let mut ticker = TICKER.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(last_tick) = ticker.last_tick {
        let now = Instant::now();
        ticker.last_tick = Some(now);
        if now - last_tick > MAX_GAP {
            ticker.stalled += now - last_tick;
        }
    }
    ticker
}

fn tick_while_needed() {
    loop {
        std::thread::sleep(TICK);
        let mut ticker = tick();
        if ticker.stopwatches == 0 {
            ticker.last_tick = None;
            return;
        }
    }
}

/// A running stopwatch.
#[derive(Debug)]
pub struct Stopwatch {
    began: Instant,
    stalled_before: Duration,
}

impl Stopwatch {
    /// Starts at zero.
    pub fn start() -> Self {
        let mut ticker = tick();
        ticker.stopwatches += 1;

        // The online book's clock already stops with its machine.
        let needs_thread = ticker.last_tick.is_none() && !crate::IN_PAGE;
        if needs_thread && std::thread::Builder::new().name("stopwatch".into()).spawn(tick_while_needed).is_ok() {
            ticker.last_tick = Some(Instant::now());
        }
        Self { began: ticker.last_tick.unwrap_or_else(Instant::now), stalled_before: ticker.stalled }
    }

    /// Returns the time for which this process has run. It never decreases.
    pub fn elapsed(&self) -> Duration {
        let ticker = tick();
        let total = ticker.last_tick.unwrap_or_else(Instant::now) - self.began;
        total.saturating_sub(ticker.stalled - self.stalled_before)
    }

    /// Returns the time for which this process has stood still, if it has.
    pub fn stall(&self) -> Option<Stall> {
        let time = tick().stalled - self.stalled_before;
        (!time.is_zero()).then_some(Stall(time))
    }
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        tick().stopwatches -= 1;
    }
}

/// A time for which this process didn't run.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this machine was paused or overloaded for {} s, so the result doesn't count; try again", .0.as_secs())]
pub struct Stall(Duration);
