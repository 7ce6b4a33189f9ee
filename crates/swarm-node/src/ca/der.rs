//! Splits and builds DER elements without interpreting them.

/// The maximum size of a DER length field, in bytes. No certificate is large enough to need four bytes.
const MAX_LENGTH_BYTES: usize = 3;

/// The tag of a `SEQUENCE`.
pub(super) const SEQUENCE: u8 = 0x30;
/// The tag of an `OCTET STRING`.
pub(super) const OCTET_STRING: u8 = 0x04;
/// The tag of a `BIT STRING`.
pub(super) const BIT_STRING: u8 = 0x03;

/// Splits a constructed element into its children, each including its tag and length. Returns `None` for malformed
/// input.
pub(super) fn elements(der: &[u8]) -> Option<Vec<&[u8]>> {
    let (header, end) = measure(der)?;
    let mut content = der.get(header..end).filter(|_| end == der.len())?;
    let mut found = Vec::new();
    while !content.is_empty() {
        let (element, rest) = content.split_at(measure(content)?.1);
        found.push(element);
        content = rest;
    }
    Some(found)
}

/// Returns the start and end offsets of the first element's content, or `None` if it is malformed or truncated.
fn measure(der: &[u8]) -> Option<(usize, usize)> {
    let first = usize::from(*der.get(1)?);
    let (header, length) = match first.checked_sub(0x80) {
        None => (2, first),
        Some(1..=MAX_LENGTH_BYTES) => {
            let header = 2 + first - 0x80;
            (header, der.get(2..header)?.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte)))
        }
        Some(_) => return None,
    };
    Some((header, header + length)).filter(|(_, end)| *end <= der.len())
}

/// Builds an element whose content is the concatenation of `parts`.
pub(super) fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut der = vec![tag];
    if length < 0x80 {
        der.push(length as u8);
    } else {
        let bytes = length.to_be_bytes();
        let significant = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
        der.push(0x80 | significant.len() as u8);
        der.extend(significant);
    }
    der.extend(parts.concat());
    der
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn elements_round_trip(lengths in proptest::collection::vec(0..700usize, 0..4)) {
            let parts: Vec<Vec<u8>> = lengths.iter().map(|length| element(OCTET_STRING, &[&vec![7; *length]])).collect();
            let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
            let whole = element(SEQUENCE, &parts);
            prop_assert_eq!(elements(&whole).unwrap(), parts);
        }

        #[test]
        fn parsing_never_panics(bytes: Vec<u8>) {
            let _ = elements(&bytes);
        }
    }
}
