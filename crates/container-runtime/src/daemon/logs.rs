//! Streams a container's log, with Docker's filters. Docker's framing and formatting are implemented elsewhere.

use std::path::PathBuf;

use tokio::sync::mpsc;

use super::{ContainerMetadata, Runtime, client};
use crate::error::Result;
use crate::id::ContainerId;
use crate::log::{LogEntry, LogReader, Stream};
use crate::shim::wire::Request;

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
        let dir = self.entry(id)?.dir.clone();
        let (send, receive) = mpsc::channel(64);
        // Subscribe to log updates before reading the log, so that no write is missed. Subscribing fails if the
        // container has no shim, but then nothing is writing to the log.
        let growth = match options.follow {
            true => client::stream(&dir, &Request::Follow).await.ok().map(|(s, _)| s),
            false => None,
        };
        tokio::spawn(async move {
            if let Err(e) = send_lines(dir, options, growth, &send).await {
                let _ = send.send(Err(e)).await;
            }
        });
        Ok(receive)
    }
}

/// Sends the selected lines of the log. If the log is followed, the shim sends a frame on `growth` whenever it grows.
async fn send_lines(
    dir: PathBuf,
    options: LogOptions,
    mut growth: Option<tokio::net::UnixStream>,
    send: &mpsc::Sender<Result<LogLine>>,
) -> Result<()> {
    let logs = dir.join(crate::plan::Paths::LOGS);
    let mut reader = match options.tail {
        Some(count) => LogReader::tail(&logs, count, |line| options.selects(line))?,
        None => LogReader::open(&logs),
    };

    loop {
        while let Some(line) = reader.next()? {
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
        let more = tokio::select! {
            more = client::next(stream) => more,
            () = send.closed() => return Ok(()),
        };
        if !matches!(more, Ok(Some(_))) {
            growth = None; // The container exited. Read the remaining lines, then stop.
        }
    }
}
