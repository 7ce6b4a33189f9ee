//! Reads parts of a DNS message in wire format, without decoding all of it.

/// The length of a message header (RFC 1035, 4.1.1).
pub(super) const HEADER: usize = 12;

/// Returns a message's raw question: the encoded name, and then its type and class. Returns `None` if the message is
/// truncated or the name is compressed. Compression is invalid here, because there is no earlier name to point to.
pub(super) fn question(message: &[u8]) -> Option<(&[u8], &[u8; 4])> {
    let rest = message.get(HEADER..)?;
    let mut end = 0;
    loop {
        match usize::from(*rest.get(end)?) {
            0 => break,
            length @ 1..=63 => end += 1 + length,
            _ => return None,
        }
        if end > 254 {
            return None;
        }
    }

    let (name, rest) = rest.split_at(end + 1);
    Some((name, rest.first_chunk()?))
}
