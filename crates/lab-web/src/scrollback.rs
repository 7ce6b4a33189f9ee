//! What a terminal has printed: its last part, for pages that come later or again, each byte with its offset since the beginning.
//! Pure.

use std::collections::VecDeque;

/// Bytes that are kept.
const LENGTH: usize = 256 * 1024;
/// Bytes that no page has seen yet: with more of them a program waits, as it does for a slow terminal. So one that prints without
/// end costs nothing while nobody looks, and nothing that it prints is lost.
const UNSEEN: u64 = 128 * 1024;

/// The tape.
#[derive(Debug, Default)]
pub struct Tape {
    bytes: VecDeque<u8>,
    /// The offset after the last byte.
    end: u64,
    /// Up to here some page has shown it.
    seen: u64,
}

impl Tape {
    /// Whether more may be printed now.
    pub fn has_room(&self) -> bool {
        self.end - self.seen < UNSEEN
    }

    /// Takes in what was printed.
    pub fn print(&mut self, bytes: &[u8]) {
        self.bytes.extend(bytes);
        self.end += bytes.len() as u64;
        let over = self.bytes.len().saturating_sub(LENGTH);
        self.bytes.drain(..over);
    }

    /// A page has shown everything up to this offset.
    pub fn saw(&mut self, offset: u64) {
        self.seen = self.seen.max(offset.min(self.end));
    }

    /// Up to here some page has shown it: what programs asked of the terminal before was answered.
    pub fn seen(&self) -> u64 {
        self.seen
    }

    /// The offset after the last byte.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// What follows an offset, at most so many bytes, and where that begins: later, if the offset is no longer kept.
    pub fn after(&self, offset: u64, most: usize) -> (u64, Vec<u8>) {
        let first = self.end - self.bytes.len() as u64;
        let from = offset.clamp(first, self.end);
        // what is kept fits into memory
        let skipped = usize::try_from(from - first).unwrap_or(usize::MAX);
        (from, self.bytes.iter().skip(skipped).take(most).copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_waits_once_nobody_keeps_up_with_it() {
        let mut tape = Tape::default();
        let piece = vec![b'y'; 64 * 1024];
        tape.print(&piece);
        assert!(tape.has_room());
        tape.print(&piece);
        assert!(!tape.has_room());
        tape.saw(64 * 1024);
        assert!(tape.has_room());
        tape.saw(u64::MAX);
        assert_eq!(tape.seen(), tape.end(), "nobody has seen what is not there");
    }

    #[test]
    fn the_last_part_is_kept_with_its_offset() {
        let mut tape = Tape::default();
        tape.print(b"first");
        assert_eq!(tape.after(0, 100), (0, b"first".to_vec()));
        assert_eq!(tape.after(3, 1), (3, b"s".to_vec()));
        assert_eq!(tape.after(5, 100), (5, Vec::new()));
        tape.print(&vec![b'.'; LENGTH]);
        let (from, bytes) = tape.after(0, usize::MAX);
        assert_eq!((from, bytes.len()), (5, LENGTH));
    }
}
