//! Decodes text files in common encodings. Spreadsheets and PowerShell write UTF-16, older Windows programs write
//! Windows-1252, and many add a byte order mark.

use lab::Diagnostic;

use crate::limits;

/// The characters for bytes 0x80 to 0x9f in Windows-1252. Undefined bytes map to the same code point, as in browsers
/// (<https://encoding.spec.whatwg.org/#windows-1252>).
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘', '’',
    '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// Decodes a file and normalizes its line endings to `\n`. Rejects binary or oversized files.
pub fn decode(file: &str, bytes: &[u8]) -> Result<String, Diagnostic> {
    if bytes.len() > limits::TEXT_BYTES {
        let found = format!("the file is too large ({} bytes)", bytes.len());
        return Err(Diagnostic::new(file, 1, found, format!("at most {} bytes", limits::TEXT_BYTES)));
    }
    let text = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8_lossy(rest).into_owned(),
        [0xff, 0xfe, rest @ ..] => utf_16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf_16(rest, u16::from_be_bytes),
        // Detect UTF-16 that has no byte order mark: if the text is mostly ASCII, every other byte is zero.
        [a, 0, b, 0, ..] if *a != 0 && *b != 0 => utf_16(bytes, u16::from_le_bytes),
        [0, a, 0, b, ..] if *a != 0 && *b != 0 => utf_16(bytes, u16::from_be_bytes),
        _ => match core::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => bytes.iter().map(|byte| windows_1252(*byte)).collect(),
        },
    };
    if let Some(at) =
        text.find(|c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{c}' | '\u{1b}' | '\u{80}'..))
    {
        let line = text.get(..at).map_or(1, |before| before.matches('\n').count() + 1);
        return Err(Diagnostic::new(
            file,
            line,
            "not a text file: it contains control characters",
            "plain text in UTF-8",
        ));
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn windows_1252(byte: u8) -> char {
    WINDOWS_1252.get(usize::from(byte.wrapping_sub(0x80))).copied().unwrap_or(char::from(byte))
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, _) = bytes.as_chunks::<2>();
    char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Truncates `text` to `max` characters, adding an ellipsis if it was longer.
pub(crate) fn cut(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        Some((at, _)) => format!("{}…", text.get(..at).unwrap_or_default()),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn utf_16_le(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn a_name_reads_the_same_in_every_encoding_that_spreadsheets_write() {
        let name = "id;name\n1;Zoë Müller\n";
        let utf_16_be: Vec<u8> = name.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let latin: Vec<u8> = name.chars().map(|c| c as u8).collect();
        for bytes in [
            name.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", name.as_bytes()].concat(),
            [&b"\xff\xfe"[..], &utf_16_le(name)].concat(),
            [&b"\xfe\xff"[..], &utf_16_be].concat(),
            utf_16_le(name),
            utf_16_be,
            latin,
            name.replace('\n', "\r\n").into_bytes(),
        ] {
            assert_eq!(decode("roster.csv", &bytes).unwrap(), name);
        }
        assert_eq!(decode("x", b"5 \x80 \x96 \xff").unwrap(), "5 € – ÿ");
    }

    #[test]
    fn binary_input_is_rejected_with_its_line() {
        let error = decode("sheet.md", b"a\nb\x00\x01\x02").unwrap_err();
        assert_eq!((error.line, error.found.as_str()), (2, "not a text file: it contains control characters"));
        assert!(decode("sheet.md", &vec![b'a'; limits::TEXT_BYTES + 1]).is_err());
    }

    #[test]
    fn a_text_is_cut_between_characters() {
        assert_eq!((cut("äöü", 2).as_str(), cut("äöü", 3).as_str()), ("äö…", "äöü"));
    }
}
