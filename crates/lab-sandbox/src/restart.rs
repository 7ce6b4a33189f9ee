//! How soon a daemon that has crashed is started again.

use std::time::Duration;

/// The shortest time between two starts, which keeps a crash loop from using a whole CPU.
const START_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time between an exit and the next start. Clients that are waiting for the daemon are turned away in it.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Returns how long to wait before restarting a daemon that ran for `uptime`.
pub fn delay(uptime: Duration) -> Duration {
    START_INTERVAL.saturating_sub(uptime).max(RESTART_DELAY)
}
