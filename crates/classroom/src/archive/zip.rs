//! A minimal `.zip` reader for the stored or deflated files that the central directory lists.
//!
//! It follows <https://pkware.cachefly.net/webdocs/casestudies/APPNOTE.TXT>. ZIP64, encryption and other compression
//! methods aren't supported.

use std::io::Read;

use lab::Diagnostic;

use super::{not_regular_file, too_large};
use crate::files::{Files, shown};
use crate::limits;

/// The characters for bytes 0x80 to 0xff in code page 437, the encoding of names that aren't UTF-8.
const CODE_PAGE_437: &str = "ÇüéâäàåçêëèïîìÄÅÉæÆôöòûùÿÖÜ¢£¥₧ƒáíóúñÑªº¿⌐¬½¼¡«»░▒▓│┤╡╢╖╕╣║╗╝╜╛┐└┴┬├─┼╞╟╚╔╩╦╠═╬╧╨╤╥╙╘╒╓╫╪┘┌█▄▌▐▀αßΓπΣσµτΦΘΩδ∞φε∩≡±≥≤⌠⌡÷≈°∙·√ⁿ²■\u{a0}";

pub(super) fn read(name: &str, bytes: &[u8], files: &mut Files, found: &mut Vec<Diagnostic>) -> Result<(), Diagnostic> {
    let corrupt = || {
        let found = "the archive is corrupt: its central directory is missing or inconsistent";
        Diagnostic::new(name, 1, found, "a valid archive; recreate it and check that it opens")
    };
    // The end record is 22 bytes long, plus a comment of up to 65,535 bytes.
    let tail = bytes.len().saturating_sub(22 + 0xffff);
    let end = (tail..=bytes.len().saturating_sub(22)).rev().find(|at| bytes.get(*at..at + 4) == Some(b"PK\x05\x06"));
    let end = end.and_then(|at| bytes.get(at..)).ok_or_else(corrupt)?;
    let count = usize::from(u16_at(end, 10).ok_or_else(corrupt)?);
    let mut at = index(u32_at(end, 16).ok_or_else(corrupt)?);
    // All decompressed bytes count towards the limit, even if the entry is discarded.
    let mut left = limits::FILES_BYTES;
    for _ in 0..count.min(limits::ENTRIES) {
        let entry = bytes.get(at..).filter(|entry| entry.starts_with(b"PK\x01\x02")).ok_or_else(corrupt)?;
        let field = |offset| u16_at(entry, offset).map(usize::from).ok_or_else(corrupt);
        let (name_len, extra, comment) = (field(28)?, field(30)?, field(32)?);
        let path = path(entry.get(46..46 + name_len).ok_or_else(corrupt)?);
        at += 46 + name_len + extra + comment;
        if path.ends_with(['/', '\\']) {
            continue;
        }
        // For entries created on Unix, the upper half of the attributes is the file mode.
        let mode = if field(4)? >> 8 == 3 { u32_at(entry, 38).ok_or_else(corrupt)? >> 28 } else { 0 };
        if !matches!(mode, 0 | 8) {
            found.push(not_regular_file(name, &path, if mode == 10 { "a link" } else { "not a regular file" }));
            continue;
        }
        let refused =
            |what: &str, expected: &str| Diagnostic::new(name, 1, format!("`{}` {what}", shown(&path)), expected);
        if field(8)? & 1 == 1 {
            found.push(refused("is password-protected", "an archive without a password"));
            continue;
        }
        let size = u32_at(entry, 20).ok_or_else(corrupt)?;
        let start = u32_at(entry, 42).ok_or_else(corrupt)?;
        let packed = start.checked_add(26).and_then(|lens| {
            let header = bytes.get(index(lens)..)?;
            let start = index(start) + 30 + usize::from(u16_at(header, 0)?) + usize::from(u16_at(header, 2)?);
            bytes.get(start..start.checked_add(index(size))?)
        });
        let Some(packed) = packed else {
            found.push(refused("is truncated", "a valid archive; recreate it and check that it opens"));
            continue;
        };
        let max = limits::FILE_BYTES.min(left) as u64 + 1;
        let mut content = Vec::new();
        let read = match field(10)? {
            0 => packed.take(max).read_to_end(&mut content),
            8 => flate2::read::DeflateDecoder::new(packed).take(max).read_to_end(&mut content),
            _ => {
                found.push(refused("uses an unsupported compression method", "a standard .zip or a .tar.gz"));
                continue;
            }
        };
        left = left.checked_sub(content.len()).ok_or_else(|| too_large(name))?;
        let whole = content.len() > limits::FILE_BYTES || crc(&content) == u32_at(entry, 16);
        if read.is_err() || !whole {
            found.push(refused("is damaged", "a valid archive; recreate it and check that it opens"));
            continue;
        }
        found.extend(files.add(name, &path, content).err());
    }
    Ok(())
}

fn path(name: &[u8]) -> String {
    let old = |byte: &u8| CODE_PAGE_437.chars().nth(usize::from(byte.wrapping_sub(0x80))).filter(|_| *byte > 0x7f);
    match core::str::from_utf8(name) {
        Ok(name) => name.to_owned(),
        Err(_) => name.iter().map(|byte| old(byte).unwrap_or(char::from(*byte))).collect(),
    }
}

pub(super) fn crc(content: &[u8]) -> Option<u32> {
    let mut crc = flate2::Crc::new();
    crc.update(content);
    Some(crc.sum())
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    bytes.get(at..at + 2)?.try_into().ok().map(u16::from_le_bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..at + 4)?.try_into().ok().map(u32::from_le_bytes)
}

/// Converts an offset to `usize`. If it doesn't fit, returns an index beyond any archive in memory.
fn index(offset: u32) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX / 2)
}
