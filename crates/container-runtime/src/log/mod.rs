//! Stores a container's output in the files of Docker's `json-file` driver.
//!
//! Each line of a file is one `record`. The current file has the log's name, and the older ones add `.1`, `.2` and so on.
//! Root on a node may read, truncate, replace or delete these files at any time, so `files` trusts no name and `reader` no
//! content.

pub(crate) mod files;
pub(crate) mod legacy;
mod reader;
mod record;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use files::LogFiles;
pub(crate) use reader::LogReader;
pub(crate) use writer::LogWriter;

/// A line longer than this many bytes is stored in parts.
const MAX_LINE: usize = 16 << 10;

/// The output stream that a record came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Stream {
    /// Standard output, or a terminal.
    Stdout = 1,
    /// Standard error.
    Stderr = 2,
}

impl Stream {
    /// Returns the stream's place in an array that has one item for each.
    fn index(self) -> usize {
        self as usize - 1
    }
}

/// One stored line, or part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The stream that the line was written to.
    pub stream: Stream,
    /// The time of the write, in nanoseconds since the Unix epoch.
    pub at: i64,
    /// The bytes, with the newline if the line is complete.
    pub bytes: Vec<u8>,
    /// Whether the line continues in a later entry.
    pub partial: bool,
}
