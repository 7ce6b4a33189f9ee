//! Reads the files of a `.zip` archive, within the size limits. Files must be uncompressed or compressed with Deflate.

use std::io::{Cursor, Read};

use lab::Diagnostic;
use zip::{CompressionMethod, ZipArchive};

use super::{VALID, corrupt, not_regular_file, too_large};
use crate::files::{Files, shown};
use crate::limits;

/// The bits of a Unix file mode that hold the file type. The next constants are the types that matter here.
const TYPE_MASK: u32 = 0o170_000;
const REGULAR: u32 = 0o100_000;
const LINK: u32 = 0o120_000;

pub(super) fn read(name: &str, bytes: &[u8], files: &mut Files, found: &mut Vec<Diagnostic>) -> Result<(), Diagnostic> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(|_| unlisted(name, bytes))?;

    // All decompressed bytes count towards the size limit, even those of entries that are then discarded.
    let mut left = limits::FILES_BYTES;
    for index in 0..archive.len().min(limits::ENTRIES) {
        let entry = archive.by_index_data(index).map_err(|_| unlisted(name, bytes))?;
        // The flag that marks UTF-8 is of no use, because macOS doesn't set it.
        let path = crate::text::decode_name(entry.name_raw());
        if path.ends_with(['/', '\\']) {
            continue;
        }

        // Report and skip the entries that can't be extracted.
        let kind = entry.unix_mode().unwrap_or(0) & TYPE_MASK;
        if !matches!(kind, 0 | REGULAR) {
            found.push(not_regular_file(name, &path, if kind == LINK { "a link" } else { "not a regular file" }));
            continue;
        }
        let refused =
            |what: &str, expected: &str| Diagnostic::new(name, 1, format!("`{}` {what}", shown(&path)), expected);
        if entry.encrypted() {
            found.push(refused("is password-protected", "an archive without a password"));
            continue;
        }
        if !matches!(entry.compression(), CompressionMethod::Stored | CompressionMethod::Deflated) {
            found.push(refused("uses an unsupported compression method", "a standard .zip or a .tar.gz"));
            continue;
        }

        // Read one byte past the limit, to detect an entry that exceeds it.
        let max = limits::FILE_BYTES.min(left) as u64 + 1;
        let mut content = Vec::new();
        let read = archive.by_index(index).and_then(|file| Ok(file.take(max).read_to_end(&mut content)?));
        left = left.checked_sub(content.len()).ok_or_else(|| too_large(name))?;
        match read {
            Ok(_) => found.extend(files.add(name, &path, content).err()),
            Err(_) => found.push(refused("is damaged", VALID)),
        }
    }
    Ok(())
}

/// Returns the error for an archive whose list of files can't be read.
fn unlisted(name: &str, bytes: &[u8]) -> Diagnostic {
    // The caller stops reading at the limit, before the list of files.
    if bytes.len() > limits::FILES_BYTES {
        return too_large(name);
    }
    corrupt(name, "its list of files (central directory) is missing or inconsistent")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::Files;
    use crate::archive::{pack, unpack};

    #[test]
    fn an_entry_that_cannot_be_read_is_reported_with_the_cause() {
        let mut files = Files::new();
        files.add("x.zip", "sheet.md", b"answers".to_vec()).unwrap();
        // The offsets in a central directory header of the flags, the compression method and the checksum.
        for (offset, value, cause) in [(8, 1, "password"), (10, 12, "compression method"), (16, 0, "damaged")] {
            let mut bytes = pack("", &files);
            let header = bytes.windows(4).position(|four| four == b"PK\x01\x02").unwrap();
            bytes[header + offset] = value;
            let (unpacked, found) = unpack("x.zip", &bytes);
            assert!(unpacked.is_empty() && found.len() == 1 && found[0].found.contains(cause), "{cause}: {found:?}");
        }
    }
}
