//! Waits for a condition that no event announces.

use std::time::{Duration, Instant};

/// Polls until `fact` succeeds. Use it for processes that aren't children of the test and so can't be waited for.
pub fn eventually(what: &str, fact: impl Fn() -> Result<(), String>) {
    let deadline = Instant::now() + Duration::from_secs(15);
    loop {
        match fact() {
            Ok(()) => return,
            Err(why) => assert!(Instant::now() < deadline, "{what}: {why}"),
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
