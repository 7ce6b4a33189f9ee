//! Decodes text files in common encodings. Spreadsheets and PowerShell write UTF-16, older Windows programs write
//! Windows-1252 or code page 949, and many add a byte order mark.

use encoding_rs::{EUC_KR, Encoding, WINDOWS_1252};
use lab::Diagnostic;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::limits;

/// The characters for bytes 0x80 to 0xaf in code page 437, the default for names in a `.zip` file. The rest of that code page
/// has no letters that occur in names, except `ß`.
const CP437: &str = "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜ¢£¥₧ƒáíóúñÑªº¿⌐¬½¼¡«»";

/// Decodes a file and normalizes its line endings to `\n`. Rejects binary or oversized files.
pub fn decode(file: &str, bytes: &[u8]) -> Result<String, Diagnostic> {
    decode_with(file, bytes, limits::TEXT_BYTES, || if is_korean(bytes) { EUC_KR } else { WINDOWS_1252 })
}

/// Like [`decode`], but with a size limit in bytes, and a function that chooses the encoding if it isn't Unicode.
pub(crate) fn decode_with(
    file: &str,
    bytes: &[u8],
    limit: usize,
    legacy: impl FnOnce() -> &'static Encoding,
) -> Result<String, Diagnostic> {
    if bytes.len() > limit {
        let found = format!("the file is too large ({} bytes)", bytes.len());
        return Err(Diagnostic::new(file, 1, found, format!("at most {limit} bytes")));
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
            Err(_) => legacy().decode_without_bom_handling(bytes).0.into_owned(),
        },
    };

    if let Some(at) = text.find(is_binary) {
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

/// Returns whether `c` is a control character that doesn't occur in text or in a terminal's output.
fn is_binary(c: char) -> bool {
    c.is_control() && !matches!(c, '\t' | '\n' | '\r' | '\u{c}' | '\u{1b}' | '\u{80}'..)
}

/// Returns whether the text is Hangul in code page 949. Statistical detection is unreliable for a few names.
pub(crate) fn is_korean(bytes: &[u8]) -> bool {
    let mut rest = bytes.iter();
    let mut common = 0;
    let mut other = 0;
    while let Some(lead) = rest.find(|byte| !byte.is_ascii()) {
        match (lead, rest.next()) {
            (0xb0..=0xc8, Some(0xa1..=0xfe)) => common += 1,
            _ => other += 1,
        }
    }
    common > 6 * other && EUC_KR.decode_without_bom_handling_and_without_replacement(bytes).is_some()
}

/// Decodes a file's name in UTF-8, code page 949 or code page 437, and composes its accents and syllables (NFC).
pub fn decode_name(bytes: &[u8]) -> String {
    // An accented letter before a plain one also decodes as a rare syllable, so a common syllable is needed.
    let has_hangul = || bytes.windows(2).any(|pair| matches!(pair, [0xb0..=0xc8, 0xa1..=0xfe]));
    match (core::str::from_utf8(bytes), EUC_KR.decode_without_bom_handling_and_without_replacement(bytes)) {
        (Ok(text), _) => text.nfc().collect(),
        (_, Some(text)) if has_hangul() => text.into_owned(),
        _ => bytes.iter().copied().map(cp437).collect(),
    }
}

fn cp437(byte: u8) -> char {
    match byte {
        ..0x80 => char::from(byte),
        0xe1 => 'ß',
        _ => CP437.chars().nth(usize::from(byte - 0x80)).unwrap_or('_'),
    }
}

/// Splits text into lowercase words without accents, so that the different spellings of a name compare equal.
pub(crate) fn words(text: &str) -> Vec<String> {
    let is_accent = |c: &char| matches!(c, '\u{300}'..='\u{36f}');
    let plain: String = text.nfkd().filter(|c| !is_accent(c)).nfc().collect();
    let is_letter = |c: char| c.is_alphanumeric() || is_combining_mark(c);
    let plain = plain.to_lowercase().replace('ß', "ss");
    plain.split(|c| !is_letter(c)).filter(|word| !word.is_empty()).map(str::to_owned).collect()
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
    fn file_names_read_the_same_in_every_encoding_that_archives_use() {
        for name in ["김하늘_sheet.md", "이똠방.zip"] {
            assert_eq!(decode_name(&EUC_KR.encode(name).0), name);
            assert_eq!(decode_name(name.nfd().collect::<String>().as_bytes()), name);
        }
        assert_eq!(decode_name(b"J\x81rgen Gro\xe1 Ren\x82e.md"), "Jürgen Groß Renée.md");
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
