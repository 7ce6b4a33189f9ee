//! Waits for a condition that no event announces.

use std::time::{Duration, Instant};

/// Polls until `fact` succeeds. Use it for processes that aren't children of the test and so can't be waited for.
pub fn eventually<T>(what: &str, fact: impl Fn() -> Result<T, String>) -> T {
    within(Duration::from_secs(15), what, fact)
}

/// Repeats `attempt` until it succeeds. Most attempts start processes, so the pauses grow, to leave the CPUs to the swarms.
pub fn within<T>(timeout: Duration, what: &str, attempt: impl Fn() -> Result<T, String>) -> T {
    let deadline = Instant::now() + timeout;
    let mut pause = Duration::from_millis(20);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(Instant::now() < deadline, "{what}: timed out: {why}"),
        }
        std::thread::sleep(pause);
        pause = (pause * 3 / 2).min(Duration::from_millis(300));
    }
}
