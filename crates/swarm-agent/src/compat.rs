//! Released names that only forward to their replacements.

use std::time::Duration;

use crate::agent::Agent;

impl Agent {
    /// The former name of [`set_max_backoff`](Self::set_max_backoff).
    #[deprecated(since = "0.2.0", note = "renamed to `set_max_backoff`")]
    pub fn set_longest_wait(&mut self, max_backoff: Duration) {
        self.set_max_backoff(max_backoff);
    }
}
