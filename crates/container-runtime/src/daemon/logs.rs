//! Streams a container's log, with Docker's filters. Docker's framing and formatting are implemented elsewhere.

use std::path::PathBuf;

use tokio::sync::mpsc;

use super::{ContainerMetadata, Runtime, client};
use crate::config::LogStorage;
use crate::error::{Context, Result};
use crate::id::ContainerId;
use crate::log::{self, LogEntry, LogFiles, LogReader, Stream};
use crate::plan::Paths;
use crate::shim::wire::Request;

/// The subdirectory of the state directory that holds the logs, if the node's users are on a [`Host`](crate::Host). The host's
/// creator mounts it there in place of `containers`, whose other files the users must not reach.
pub const HOST_LOGS: &str = "container-logs";

/// Options for reading a container's log.
#[derive(Debug, Clone, PartialEq)]
pub struct LogOptions {
    /// Keep streaming until the container exits.
    pub follow: bool,
    /// Return only this many lines from the end of the log.
    pub tail: Option<usize>,
    /// Return only lines written at or after this time, in nanoseconds since the Unix epoch.
    pub since: Option<i64>,
    /// Return only lines written at or before this time.
    pub until: Option<i64>,
    /// Include standard output.
    pub stdout: bool,
    /// Include standard error.
    pub stderr: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions { follow: false, tail: None, since: None, until: None, stdout: true, stderr: true }
    }
}

impl LogOptions {
    /// Returns whether a line is from one of the selected streams and within the selected period.
    fn selects(&self, line: &LogEntry) -> bool {
        let stream_selected = match line.stream {
            Stream::Stdout => self.stdout,
            Stream::Stderr => self.stderr,
        };
        stream_selected
            && self.since.is_none_or(|since| line.at >= since)
            && self.until.is_none_or(|until| line.at <= until)
    }
}

/// A line of output. Lines longer than 16 KiB are split, and all parts but the last are marked `partial`.
pub type LogLine = LogEntry;

impl<K: ContainerMetadata> Runtime<K> {
    /// Streams a container's log. The channel closes at the end of the log or after delivering an error.
    pub async fn logs(&self, id: &ContainerId, options: LogOptions) -> Result<mpsc::Receiver<Result<LogLine>>> {
        let entry = self.entry(id)?;
        let files = entry.record().log_files(&self.inner.setup);
        let (send, receive) = mpsc::channel(64);
        // Subscribe to log updates before reading the log, so that no write is missed. Subscribing fails if the
        // container has no shim, but then nothing is writing to the log.
        let growth = match options.follow {
            true => client::stream(&entry.dir, &Request::Follow).await.ok().map(|(s, _)| s),
            false => None,
        };
        tokio::spawn(async move {
            let sent = tokio::select! {
                sent = send_lines(files, options, growth, &send) => sent,
                () = send.closed() => Ok(()),
            };
            if let Err(error) = sent.context(|| "failed to read the container's log".into()) {
                let _ = send.send(Err(error)).await;
            }
        });
        Ok(receive)
    }

    /// Returns the path at which the node's users find a container's `json-file` log. As in Docker, there is none with another
    /// driver, or before the first start.
    pub fn log_path(&self, id: &ContainerId) -> Option<PathBuf> {
        let entry = self.entry(id).ok()?;
        entry.state.borrow().started_at?;

        let record = entry.record();
        let is_json_file = record.host_settings.log_storage == LogStorage::JsonFile;
        is_json_file.then(|| entry.dir.join(record.log_files(&self.inner.setup).name))
    }

    /// Converts the logs of earlier releases, and deletes those whose container was being removed when the daemon stopped.
    pub(super) fn restore_logs(&self) {
        let setup = &self.inner.setup;
        for (id, entry) in self.entries().iter() {
            let old = entry.dir.join(Paths::LEGACY_LOGS);
            if old.exists()
                && let Err(error) = log::legacy::convert(&old, &entry.record().log_files(setup))
            {
                tracing::warn!(container = %id, %error, "failed to convert the container's log; the next start will retry");
            }
        }

        for dir in std::fs::read_dir(&setup.logs_dir).into_iter().flatten().flatten() {
            let name = dir.file_name();
            let is_id = name.len() == 64 && name.as_encoded_bytes().iter().all(u8::is_ascii_hexdigit);
            if is_id && !setup.containers_dir.join(name).exists() {
                log::files::remove_dir(&dir.path());
            }
        }
    }
}

/// Sends the selected lines of the log. If the log is followed, the shim sends a frame on `growth` whenever it grows.
async fn send_lines(
    files: LogFiles,
    options: LogOptions,
    mut growth: Option<tokio::net::UnixStream>,
    send: &mpsc::Sender<Result<LogLine>>,
) -> std::io::Result<()> {
    let mut reader = match options.tail {
        Some(count) => LogReader::tail(files, count, |line| options.selects(line)).await?,
        None => LogReader::open(files),
    };

    loop {
        while let Some(line) = reader.next().await? {
            if options.until.is_some_and(|u| line.at > u) {
                return Ok(());
            }
            if options.selects(&line) && send.send(Ok(line)).await.is_err() {
                return Ok(());
            }
        }

        let Some(stream) = &mut growth else {
            return Ok(());
        };
        if !matches!(client::next(stream).await, Ok(Some(_))) {
            growth = None; // The container exited. Read the remaining lines, then stop.
        }
    }
}
