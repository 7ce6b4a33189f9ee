//! Prepares container logs for display in the browser: splits them into lines, tags each line with the swarm task that
//! wrote it, and strips control sequences.

use std::io;

use serde_json::{Value, json};

/// The maximum number of characters shown per line.
const MAX_LINE_CHARS: usize = 4000;
/// The maximum number of bytes buffered for one line.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The maximum length of a frame, including its header.
const MAX_FRAME_LENGTH: usize = HEADER_LENGTH + (16 << 20);
/// The stream number of stderr in a frame header.
const STDERR: u8 = 2;
/// The length of Docker's frame header: the stream number, three zero bytes and the payload length.
const HEADER_LENGTH: usize = 8;

/// A parser for the stream from `/services/ID/logs`.
#[derive(Default)]
pub struct Lines {
    rest: Vec<u8>,
    /// Whether this is a TTY stream, which has no frame headers. Detected from the first bytes.
    plain: Option<bool>,
}

/// The position of one line in the stream.
struct Frame {
    header_length: usize,
    /// The length including the header.
    length: usize,
    is_stderr: bool,
}

impl Lines {
    /// Consumes `bytes` and calls `show` for each complete line.
    pub fn take(&mut self, bytes: &[u8], mut show: impl FnMut(Value)) -> io::Result<()> {
        self.rest.extend_from_slice(bytes);
        while let Some(frame) = self.next_frame() {
            if frame.length > MAX_FRAME_LENGTH {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let Some(text) = self.rest.get(frame.header_length..frame.length) else { break };
            show(line(&String::from_utf8_lossy(text), frame.is_stderr));
            self.rest.drain(..frame.length);
        }
        Ok(())
    }

    /// Locates the first buffered line, which may be incomplete. Returns `None` if its length isn't known yet.
    fn next_frame(&mut self) -> Option<Frame> {
        let header = self.rest.first_chunk::<HEADER_LENGTH>()?;
        let looks_like_header = matches!(header, [0..=STDERR, 0, 0, 0, ..]);
        let plain = *self.plain.get_or_insert(!looks_like_header);

        if !plain {
            let length = HEADER_LENGTH + u32::from_be_bytes(*header.last_chunk()?) as usize;
            return Some(Frame { header_length: HEADER_LENGTH, length, is_stderr: header[0] == STDERR });
        }

        let length = match self.rest.iter().position(|byte| *byte == b'\n') {
            Some(newline) => newline + 1,
            None if self.rest.len() > MAX_LINE_BYTES => self.rest.len(),
            None => return None,
        };
        Some(Frame { header_length: 0, length, is_stderr: false })
    }
}

/// Parses a line of the form `TIME DETAILS TEXT`, which the `timestamps` and `details` options produce.
fn line(text: &str, errors: bool) -> Value {
    let (at, rest) = text.split_once(' ').unwrap_or_default();
    let (details, rest) = rest.split_once(' ').unwrap_or_default();
    let task = details.split(',').find_map(|one| one.strip_prefix("com.docker.swarm.task.id="));
    json!({ "at": clean(at), "task": clean(task.unwrap_or_default()), "error": errors, "text": clean(rest) })
}

/// Removes ECMA-48 escape sequences and replaces other control characters.
pub fn clean(text: &str) -> String {
    let mut clean = String::new();
    let mut chars = text.trim_end_matches(['\n', '\r']).chars().take(MAX_LINE_CHARS);
    while let Some(c) = chars.next() {
        match c {
            '\u{1b}' => skip_escape_sequence(&mut chars),
            '\t' => clean.push_str("    "),
            c if c.is_control() => clean.push(char::REPLACEMENT_CHARACTER),
            // Unicode bidirectional control characters could make the following text display in reverse.
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => clean.push(char::REPLACEMENT_CHARACTER),
            c => clean.push(c),
        }
    }
    clean
}

/// Consumes the rest of an escape sequence whose ESC has been read.
fn skip_escape_sequence(chars: &mut impl Iterator<Item = char>) {
    let _terminator = match chars.next() {
        // A CSI sequence ends with its final byte.
        Some('[') => chars.find(|c| matches!(c, '@'..='~')),
        // A control string, such as a title or link, ends with BEL or the string terminator.
        Some(']' | 'P' | '_' | '^' | 'X') => chars.find(|c| matches!(c, '\u{7}' | '\\')),
        _ => None,
    };
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn lines(pieces: &[&[u8]]) -> Vec<Value> {
        let mut lines = Lines::default();
        let mut shown = Vec::new();
        for piece in pieces {
            lines.take(piece, |line| shown.push(line)).unwrap();
        }
        shown
    }

    #[test]
    fn lines_are_reassembled_across_chunks() {
        let text = b"2026-01-01T00:00:00Z com.docker.swarm.node.id=n,com.docker.swarm.task.id=t a b\n";
        let mut framed = vec![2, 0, 0, 0, 0, 0, 0, u8::try_from(text.len()).unwrap()];
        framed.extend_from_slice(text);
        let (first, second) = framed.split_at(30);
        let expected = json!({ "at": "2026-01-01T00:00:00Z", "task": "t", "error": true, "text": "a b" });
        assert_eq!(lines(&[first, second, &framed]), [expected.clone(), expected]);
        assert_eq!(lines(&[b"now x=1 from a ", b"terminal\r\nnext"])[0]["text"], "from a terminal");
        assert!(Lines::default().take(&[1, 0, 0, 0, 255, 255, 255, 255], |_| ()).is_err());
    }

    #[test]
    fn control_sequences_are_stripped() {
        assert_eq!(
            clean("\u{1b}[1;31mred\u{1b}[0m \u{1b}]0;title\u{7}x\u{1b}]8;;http://x\u{1b}\\link\r\n"),
            "red xlink"
        );
        assert_eq!(clean("a\u{8}b\tc\u{202e}d"), "a\u{fffd}b    c\u{fffd}d");
        assert_eq!(clean(&"x".repeat(9000)).len(), MAX_LINE_CHARS);
    }
}
