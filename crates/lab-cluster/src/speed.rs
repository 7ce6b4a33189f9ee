//! Measures how slow this machine currently is, so that a lab can wait longer on an old or busy one.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The largest factor by which waits are stretched. A machine that would need more counts as too slow.
pub const MAX_STRETCH: u32 = 10;

/// The environment variable that replaces the measurement.
const OVERRIDE: &str = "SWARMLAB_SLOWDOWN";
/// How long the unit of work takes on the slowest machine for which the labs' timeouts are written. That is about four
/// times as long as on a fast server CPU.
const REFERENCE: Duration = Duration::from_micros(16);
/// How long a measurement takes. It spans several time slices, so that it includes waiting for a CPU.
const WINDOW: Duration = Duration::from_millis(30);
/// How long a measurement is reused.
const VALID_FOR: Duration = Duration::from_secs(10);
/// In the online book, the pause after a poll is this multiple of the poll's duration, up to [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 8;
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// Returns how many times slower this machine is than the labs' timeouts assume. The result is at least 1.
pub fn slowdown() -> u32 {
    static LATEST: Mutex<Option<(Instant, u32)>> = Mutex::new(None);
    let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
    let current = latest.filter(|(at, _)| at.elapsed() < VALID_FOR).unwrap_or_else(|| (Instant::now(), measure()));
    latest.insert(current).1
}

/// Returns the factor by which to multiply a timeout, from 1 to [`MAX_STRETCH`].
pub fn stretch() -> u32 {
    slowdown().min(MAX_STRETCH)
}

/// Returns how long to sleep after a poll that lasted `poll_duration`, which is normally `interval`. The online book's clock slows
/// down while its CPU is busy, so there, frequent polls would delay the change that they wait for.
pub fn pause(interval: Duration, poll_duration: Duration) -> Duration {
    if crate::IN_PAGE { (poll_duration * PAUSE_FACTOR).min(MAX_PAUSE).max(interval) } else { interval }
}

/// Like [`slowdown`], but ignores earlier measurements and brief load. It takes about two seconds on a machine that is
/// too slow.
pub fn lasting_slowdown() -> u32 {
    let mut least = measure();
    for _ in 0..4 {
        if least > MAX_STRETCH {
            std::thread::sleep(Duration::from_millis(500));
            least = least.min(measure());
        }
    }
    least
}

fn measure() -> u32 {
    if let Some(factor) = std::env::var(OVERRIDE).ok().and_then(|text| text.parse::<u32>().ok()) {
        return factor.max(1);
    }

    let began = Instant::now();
    let mut units = 0;
    while units == 0 || began.elapsed() < WINDOW {
        // Like most of a lab's work, this happens in the kernel, so it doesn't depend on how swarmlab was compiled.
        drop(std::io::pipe());
        units += 1;
    }
    let factor = (began.elapsed() / units).div_duration_f64(REFERENCE);
    (factor.round() as u32).max(1)
}
