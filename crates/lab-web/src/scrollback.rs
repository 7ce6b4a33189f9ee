//! The scrollback buffer of a terminal, for browser pages that connect late or reconnect. Bytes are addressed by their
//! offset from the start of the output.

use std::collections::VecDeque;

/// The capacity of the buffer, in bytes.
const CAPACITY: usize = 256 * 1024;
/// The maximum number of output bytes that no browser has acknowledged yet. At this limit the program blocks, as it
/// would on a slow terminal. A program with endless output therefore uses no CPU and loses no output while no browser
/// is connected.
const MAX_UNACKNOWLEDGED: u64 = 128 * 1024;

/// A bounded buffer of a terminal's most recent output.
#[derive(Debug, Default)]
pub struct Scrollback {
    bytes: VecDeque<u8>,
    /// The offset after the last byte.
    end: u64,
    /// The highest offset that any browser has acknowledged.
    seen: u64,
}

impl Scrollback {
    /// Returns whether the buffer accepts more output.
    pub fn has_room(&self) -> bool {
        self.end - self.seen < MAX_UNACKNOWLEDGED
    }

    /// Appends output.
    pub fn print(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        self.end += bytes.len() as u64;
        let over = self.bytes.len().saturating_sub(CAPACITY);
        self.bytes.drain(..over);
    }

    /// Records that a browser has shown all output up to `offset`.
    pub fn acknowledge(&mut self, offset: u64) {
        self.seen = self.seen.max(offset.min(self.end));
    }

    /// Returns the offset up to which a browser has shown the output. That browser has already answered any terminal
    /// queries (escape sequences that request a reply) before this offset.
    pub fn seen(&self) -> u64 {
        self.seen
    }

    /// Returns the offset after the last byte.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Returns up to `max_len` bytes of output, and the offset at which they start. They start at `offset`, or later if
    /// the output at `offset` has already been dropped.
    pub fn after(&self, offset: u64, max_len: usize) -> (u64, Vec<u8>) {
        let first = self.end - self.bytes.len() as u64;
        let from = offset.clamp(first, self.end);
        // The difference is at most the buffer's length, so it fits in `usize`.
        let skipped = usize::try_from(from - first).unwrap_or(usize::MAX);
        (from, self.bytes.iter().skip(skipped).take(max_len).copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unacknowledged_output_applies_backpressure() {
        let mut scrollback = Scrollback::default();
        let piece = vec![b'y'; 64 * 1024];
        scrollback.print(&piece);
        assert!(scrollback.has_room());
        scrollback.print(&piece);
        assert!(!scrollback.has_room());
        scrollback.acknowledge(64 * 1024);
        assert!(scrollback.has_room());
        scrollback.acknowledge(u64::MAX);
        assert_eq!(scrollback.seen(), scrollback.end(), "an acknowledgement is clamped to the end");
    }

    #[test]
    fn the_last_part_is_kept_with_its_offset() {
        let mut scrollback = Scrollback::default();
        scrollback.print(b"first");
        assert_eq!(scrollback.after(0, 100), (0, b"first".to_vec()));
        assert_eq!(scrollback.after(3, 1), (3, b"s".to_vec()));
        assert_eq!(scrollback.after(5, 100), (5, Vec::new()));
        scrollback.print(&vec![b'.'; CAPACITY]);
        let (from, bytes) = scrollback.after(0, usize::MAX);
        assert_eq!((from, bytes.len()), (5, CAPACITY));
    }
}
