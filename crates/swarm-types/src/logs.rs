//! Requests for task logs, and the log lines returned.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::*;

/// A request for the logs of specific tasks and services. With the `follow` option, the request also covers tasks that
/// are created for those services later.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LogRequest {
    /// The tasks to read logs from.
    pub tasks: Vec<TaskId>,
    /// The services to read logs from.
    pub services: Vec<ServiceId>,
    /// Options that select the lines.
    pub options: LogOptions,
}

/// Options that select which log lines to return.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LogOptions {
    /// Whether to keep streaming new lines.
    pub follow: bool,
    /// Omits lines older than this time.
    pub since: Option<Timestamp>,
    /// The number of lines to return from the end of the log, or `None` for all.
    pub tail: Option<u64>,
    /// Whether to include standard output.
    pub stdout: bool,
    /// Whether to include standard error.
    pub stderr: bool,
}

/// The stream that a log line came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogSource {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// One line of a task's output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMessage {
    /// The node that runs the task.
    pub node: NodeId,
    /// The task ID.
    pub task: TaskId,
    /// The task's service.
    pub service: ServiceId,
    /// The stream that the line came from.
    pub source: LogSource,
    /// When the line was written.
    pub timestamp: Timestamp,
    /// The line, including its trailing newline if it had one.
    pub data: Bytes,
}

impl LogMessage {
    /// Returns the marker that stands for lines which couldn't be fetched from `node`.
    pub fn gap(node: NodeId) -> Self {
        Self {
            node,
            task: TaskId::from_bits(0),
            service: ServiceId::from_bits(0),
            source: LogSource::Stderr,
            timestamp: Timestamp::from_nanos(0),
            data: Bytes::new(),
        }
    }

    /// Returns whether this is a [`gap`](Self::gap) instead of a line. A line is never empty.
    pub fn is_gap(&self) -> bool {
        self.data.is_empty()
    }
}
