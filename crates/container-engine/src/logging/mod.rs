//! Log drivers. The container runtime stores every log. For `syslog` and `gelf`, the engine follows that log and sends each
//! line to a collector, so `docker logs` works with these drivers too, as it does in Docker.
//!
//! Lines that a container writes while the daemon is down, or while a TCP collector is unreachable, aren't sent.

mod attributes;
mod destination;
mod format;

use container_runtime::config::LogStorage;
use container_runtime::{ContainerId, Error, Kind, LogOptions, Result, Status, now_nanos};

use crate::{Engine, Entry};
pub use attributes::{Origin, attributes};
pub(crate) use destination::{Destination, is_option_of};
use format::Encoder;

/// The names of the log drivers.
pub const DRIVERS: [&str; 5] = ["gelf", "json-file", "local", "none", "syslog"];

/// The log driver of a daemon that isn't configured otherwise.
pub const DEFAULT_DRIVER: &str = "json-file";

/// Returns the name of the log driver that `name` selects. An empty name selects [`DEFAULT_DRIVER`].
pub fn driver_or_default(name: &str) -> &str {
    if name.is_empty() { DEFAULT_DRIVER } else { name }
}

/// Returns how the node stores the output of a container with this log driver.
pub(crate) fn storage(driver: &str) -> LogStorage {
    match driver {
        "" | "json-file" => LogStorage::JsonFile,
        "none" => LogStorage::Discard,
        _ => LogStorage::Local,
    }
}

impl Engine {
    /// Connects to the container's log collector, if it has one, and sends its output from now until it exits.
    pub(crate) async fn forward_log(&self, id: &ContainerId, entry: &Entry) -> Result<()> {
        let driver = entry.record().log.clone();
        let options = entry.record().log_options();
        let Some(destination) = Destination::read(&driver.name, &driver.options)? else { return Ok(()) };

        let runtime = self.runtime();
        let host = runtime.host();
        let failed = |why| Error::new(Kind::Internal, format!("failed to initialize logging driver: {why}"));
        let mut connection = destination.connect(host).await.map_err(failed)?;
        let encoder = Encoder::new(destination.format, &runtime.inspect(id)?, &options);
        let from_now = LogOptions { follow: true, since: Some(now_nanos()), ..LogOptions::default() };
        let mut lines = runtime.logs(id, from_now).await?;

        tokio::spawn(async move {
            while let Some(Ok(line)) = lines.recv().await {
                for message in encoder.encode(&line, destination.is_stream()) {
                    // The collector may have been restarted.
                    if connection.send(&message).await.is_err()
                        && let Ok(new) = destination.connect(host).await
                    {
                        connection = new;
                        let _ = connection.send(&message).await;
                    }
                }
            }
        });
        Ok(())
    }

    /// Resumes forwarding for the containers that kept running while the daemon was down.
    pub(crate) async fn resume_log_forwarding(&self) {
        for (id, entry) in self.runtime().all_metadata() {
            if self.status(&id).is_ok_and(|status| status == Status::Running)
                && let Err(error) = self.forward_log(&id, &entry).await
            {
                tracing::warn!(container = %id, "{error}");
            }
        }
    }
}
