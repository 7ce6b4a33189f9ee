//! Detects the key sequence that detaches the terminal from a container. These keystrokes aren't forwarded to the
//! container.

/// A matcher for the detach key sequence.
#[derive(Debug)]
pub struct DetachKeys {
    sequence: Vec<u8>,
    matched: usize,
}

/// A detach sequence names a key that doesn't exist.
#[derive(Debug, thiserror::Error)]
#[error("Unknown character: '{key}'")]
pub struct UnknownKey {
    key: String,
}

impl DetachKeys {
    /// Parses a detach key sequence such as `ctrl-p,ctrl-q`. An empty string selects the default, which is
    /// `ctrl-p,ctrl-q`.
    pub fn parse(text: &str) -> Result<Self, UnknownKey> {
        let text = if text.is_empty() { "ctrl-p,ctrl-q" } else { text };
        let mut sequence = Vec::new();
        for key in text.split(',') {
            sequence.push(key_byte(key).ok_or_else(|| UnknownKey { key: key.to_owned() })?);
        }
        Ok(Self { sequence, matched: 0 })
    }

    /// Filters the detach sequence out of the user's input. Returns the bytes that should be forwarded to the
    /// container, and whether the user has typed the whole sequence.
    pub fn filter(&mut self, typed: &[u8]) -> (Vec<u8>, bool) {
        let mut out = Vec::with_capacity(typed.len());
        for byte in typed {
            if self.sequence.get(self.matched) == Some(byte) {
                self.matched += 1;
                if self.matched == self.sequence.len() {
                    return (out, true);
                }
                continue;
            }

            // The keys that were held back turned out not to be the detach sequence, so forward them to the container.
            out.extend_from_slice(&self.sequence[..self.matched]);
            self.matched = 0;
            if self.sequence.first() == Some(byte) {
                self.matched = 1;
            } else {
                out.push(*byte);
            }
        }
        (out, false)
    }
}

/// Returns the byte that a terminal sends for a key such as `a` or `ctrl-p`.
fn key_byte(key: &str) -> Option<u8> {
    let byte = match key.strip_prefix("ctrl-") {
        Some(name) => match name.as_bytes() {
            [c @ b'a'..=b'z'] => c - b'a' + 1,
            b"@" => 0,
            b"[" => 27,
            b"\\" => 28,
            b"]" => 29,
            b"^" => 30,
            b"_" => 31,
            _ => return None,
        },
        None if key.len() == 1 && key.is_ascii() => key.as_bytes()[0],
        None if key == "DEL" => 127,
        None => return None,
    };
    Some(byte)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_is_found_across_reads_and_the_rest_is_sent() {
        let mut keys = DetachKeys::parse("").unwrap();
        assert_eq!(keys.filter(b"ab\x10"), (b"ab".to_vec(), false));
        assert_eq!(keys.filter(b"c"), (b"\x10c".to_vec(), false));
        assert_eq!(keys.filter(b"\x10"), (vec![], false));
        assert_eq!(keys.filter(b"\x11"), (vec![], true));
    }

    #[test]
    fn a_repeated_first_key_still_begins_the_sequence() {
        let mut keys = DetachKeys::parse("").unwrap();
        assert_eq!(keys.filter(b"\x10\x10\x11"), (b"\x10".to_vec(), true));
        assert!(DetachKeys::parse("ctrl-1").is_err());
        assert!(DetachKeys::parse("a,ctrl-[").is_ok());
    }
}
