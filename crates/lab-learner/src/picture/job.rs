//! Runs slow queries on threads of their own, so that a node that hangs doesn't stop the picture.

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// A slot for one piece of background work at a time. Dropping it discards the result.
pub struct Job<T>(Option<Receiver<T>>);

impl<T> Default for Job<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Send + 'static> Job<T> {
    /// Starts `work`, unless the previous result is still outstanding.
    pub fn start(&mut self, work: impl FnOnce() -> T + Send + 'static) {
        self.0.get_or_insert_with(|| {
            let (sender, receiver) = channel();
            std::thread::spawn(move || drop(sender.send(work())));
            receiver
        });
    }

    /// Returns whether a result is outstanding.
    pub fn is_running(&self) -> bool {
        self.0.is_some()
    }

    /// Takes the result, if it arrives within `timeout`.
    pub fn take(&mut self, timeout: Duration) -> Option<T> {
        let received = self.0.as_ref()?.recv_timeout(timeout);
        if !matches!(received, Err(RecvTimeoutError::Timeout)) {
            self.0 = None;
        }
        received.ok()
    }
}

/// Runs a future on this thread. Returns `None` if the process has no file descriptors left for a runtime.
pub fn block_on<T>(future: impl Future<Output = T>) -> Option<T> {
    Some(tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?.block_on(future))
}
