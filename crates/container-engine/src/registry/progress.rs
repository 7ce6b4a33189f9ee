//! Reports transfer progress in Docker Engine's JSON format.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use registry_client::ProgressFn;
use serde_json::{Value, json};
use tokio::sync::mpsc;

/// The minimum time between updates of a progress bar.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(100);

/// A destination for progress messages. The default value discards them.
#[derive(Clone, Default)]
pub struct Progress(Option<mpsc::Sender<Value>>);

impl Progress {
    /// Creates a `Progress` that sends its messages to `lines`.
    pub fn to(lines: mpsc::Sender<Value>) -> Self {
        Self(Some(lines))
    }

    /// Sends one message.
    pub async fn line(&self, line: Value) {
        if let Some(lines) = &self.0 {
            // Sending fails if the client has disconnected. Ignore that error, because stopping the transfer isn't this
            // function's job.
            let _ = lines.send(line).await;
        }
    }

    /// Reports a status that isn't about one layer.
    pub async fn status(&self, status: String) {
        self.line(json!({"status": status})).await;
    }

    /// Reports the status of one layer.
    pub async fn step(&self, id: &str, status: &str) {
        self.line(json!({"status": status, "progressDetail": {}, "id": id})).await;
    }

    /// Returns a callback that reports the bytes transferred for one layer. Updates are dropped if they arrive too
    /// quickly.
    pub fn bar(&self, id: &str, status: &'static str, total: u64) -> ProgressFn {
        let lines = self.0.clone();
        let id = id.to_owned();
        let last = Mutex::new(None::<Instant>);
        Arc::new(move |current| {
            let Some(lines) = &lines else { return };
            let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
            if last.is_none_or(|last| last.elapsed() >= MIN_UPDATE_INTERVAL) {
                *last = Some(Instant::now());
                let detail = json!({"current": current, "total": total});
                let _ = lines.try_send(json!({"status": status, "progressDetail": detail, "id": id}));
            }
        })
    }
}
