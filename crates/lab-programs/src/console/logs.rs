//! Prepares container logs for display in the browser: splits them into lines, tags each line with the swarm task that
//! wrote it, and strips control sequences.

use std::io;

use serde_json::{Value, json};

/// The maximum number of characters shown per line.
const MAX_LINE_CHARS: usize = 4000;
/// The maximum number of bytes buffered for one line.
const MAX_LINE_BYTES: usize = 64 << 10;
/// The length of Docker's frame header: the stream number, three zero bytes and the payload length.
const HEADER_LENGTH: usize = 8;

/// A parser for the stream from `/services/ID/logs`.
#[derive(Default)]
pub struct Lines {
    rest: Vec<u8>,
    /// Whether this is a TTY stream, which has no frame headers. Detected from the first bytes.
    plain: Option<bool>,
}

impl Lines {
    /// Consumes `bytes` and calls `show` for each complete line.
    pub fn take(&mut self, bytes: &[u8], mut show: impl FnMut(Value)) -> io::Result<()> {
        self.rest.extend_from_slice(bytes);
        loop {
            let Some(head) = self.rest.first_chunk::<HEADER_LENGTH>() else { return Ok(()) };
            let plain = *self.plain.get_or_insert(!(matches!(head[0], 0..=2) && head[1..4] == [0; 3]));
            let (start, end) = match plain {
                true => match self.rest.iter().position(|byte| *byte == b'\n') {
                    Some(end) => (0, end + 1),
                    None if self.rest.len() > MAX_LINE_BYTES => (0, self.rest.len()),
                    None => return Ok(()),
                },
                false => {
                    (HEADER_LENGTH, HEADER_LENGTH + u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize)
                }
            };
            if end > HEADER_LENGTH + (16 << 20) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            if self.rest.len() < end {
                return Ok(());
            }
            let (errors, piece) = (start > 0 && head[0] == 2, self.rest.drain(..end).skip(start).collect::<Vec<u8>>());
            show(line(&String::from_utf8_lossy(&piece), errors));
        }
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
    let mut all = text.trim_end_matches(['\n', '\r']).chars().take(MAX_LINE_CHARS).peekable();
    while let Some(c) = all.next() {
        match c {
            '\u{1b}' => match all.next() {
                // Skip a CSI sequence up to its final byte.
                Some('[') => drop(all.by_ref().find(|c| matches!(c, '@'..='~'))),
                // Skip a control string, such as a title or link, up to BEL or the string terminator.
                Some(']' | 'P' | '_' | '^' | 'X') => drop(all.by_ref().find(|c| matches!(c, '\u{7}' | '\\'))),
                _ => {}
            },
            '\t' => clean.push_str("    "),
            c if c.is_control() => clean.push(char::REPLACEMENT_CHARACTER),
            // Unicode bidirectional control characters could make the following text display in reverse.
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => clean.push(char::REPLACEMENT_CHARACTER),
            c => clean.push(c),
        }
    }
    clean
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn lines(pieces: &[&[u8]]) -> Vec<Value> {
        let (mut lines, mut shown) = (Lines::default(), Vec::new());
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
