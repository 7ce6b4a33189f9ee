//! One line of a log file, such as `{"log":"ready\n","stream":"stdout","time":"2027-01-02T10:00:00.5Z"}`.

use std::borrow::Cow;
use std::io;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{LogEntry, MAX_LINE, Stream};

/// The maximum length of a record in bytes. A byte of output takes at most six as an escape, and two in `hex`.
pub(super) const MAX_RECORD: usize = 8 * MAX_LINE + 256;
/// The length of the shortest part of a long line. A part ends early if it would split a character.
const MIN_PART: usize = MAX_LINE - 3;

#[derive(Serialize, Deserialize)]
struct Record<'a> {
    log: Cow<'a, str>,
    stream: &'a str,
    time: &'a str,
    /// The original bytes, if they aren't UTF-8 and the log keeps them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hex: Option<String>,
}

/// Encodes the records of one moment.
pub(super) struct Encoder {
    time: String,
    keeps_bytes: bool,
}

impl Encoder {
    /// `at` is in nanoseconds since the Unix epoch. Without `keeps_bytes`, invalid UTF-8 becomes U+FFFD, as in `json-file`.
    pub(super) fn new(at: i64, keeps_bytes: bool) -> Self {
        Self { time: Timestamp::from_nanosecond(at.into()).unwrap_or_default().to_string(), keeps_bytes }
    }

    /// Appends a record and its newline to `out`.
    pub(super) fn encode(&self, stream: Stream, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        let log = String::from_utf8_lossy(bytes);
        let hex = (self.keeps_bytes && matches!(log, Cow::Owned(_))).then(|| hex::encode(bytes));
        let stream = match stream {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        };

        serde_json::to_writer(&mut *out, &Record { log, stream, time: &self.time, hex })?;
        out.push(b'\n');
        Ok(())
    }
}

/// Returns the entry that a line of a log file holds, or `None` if the line is anything else.
pub(super) fn decode(line: &[u8]) -> Option<LogEntry> {
    let record: Record<'_> = serde_json::from_slice(line).ok()?;
    let stream = match record.stream {
        "stdout" => Stream::Stdout,
        "stderr" => Stream::Stderr,
        _ => return None,
    };
    let at = record.time.parse::<Timestamp>().ok()?.as_nanosecond().try_into().ok()?;
    let bytes = match record.hex {
        Some(digits) => hex::decode(digits).ok()?,
        None => record.log.into_owned().into_bytes(),
    };

    let partial = bytes.len() >= MIN_PART && !bytes.ends_with(b"\n");
    Some(LogEntry { stream, at, bytes, partial })
}
