//! Unpacks submissions in memory: `.zip`, `.tar.gz`, `.tar` or a single file.
//!
//! The format is detected from magic bytes, because file names are unreliable. Nothing is written to disk, links are
//! rejected, and size limits apply regardless of the sizes that an archive declares.

mod pack;
mod tar;
mod zip;

use std::io::Read;

use lab::Diagnostic;

use crate::files::{Files, shown};
use crate::limits;

pub use pack::{pack, pack_with};

const VALID: &str = "a valid archive; recreate it and check that it opens";

/// Unpacks `bytes`, the content of the file `name`.
///
/// A file that isn't an archive is returned as the only entry. Entries that can't be extracted are reported and
/// skipped.
pub fn unpack(name: &str, bytes: &[u8]) -> (Files, Vec<Diagnostic>) {
    let mut files = Files::new();
    let mut found = Vec::new();
    if let Err(error) = open(name, bytes, &mut files, &mut found) {
        found.push(error);
    }
    (files, found)
}

/// Recognizes an archive by its first bytes and unpacks it into `files`. Any other file is added as it is.
fn open(name: &str, bytes: &[u8], files: &mut Files, found: &mut Vec<Diagnostic>) -> Result<(), Diagnostic> {
    let refused = |what: &str| Diagnostic::new(name, 1, what, "a .zip or .tar.gz archive, or the unpacked files");
    let file_name = name.rsplit(['/', '\\']).next().unwrap_or(name);

    match bytes {
        [b'P', b'K', 3 | 5 | 7, ..] => zip::read(name, bytes, files, found),
        [0x1f, 0x8b, ..] => {
            let inner = gunzip(name, bytes)?;
            if is_tar(&inner) {
                tar::read(name, &inner, files, found)
            } else {
                files.add(name, file_name.trim_suffix(".gz"), inner)
            }
        }
        _ if is_tar(bytes) => tar::read(name, bytes, files, found),
        [b'R', b'a', b'r', b'!', ..] => Err(refused("RAR archives aren't supported")),
        [b'7', b'z', 0xbc, 0xaf, ..] => Err(refused("7z archives aren't supported")),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => Err(refused("xz archives aren't supported")),
        [] => Err(refused("the file is empty")),
        _ => files.add(name, file_name, bytes.to_vec()),
    }
}

/// Returns whether `bytes` is an archive that [`unpack`] supports.
pub fn is_archive(bytes: &[u8]) -> bool {
    matches!(bytes, [b'P', b'K', 3 | 5 | 7, ..] | [0x1f, 0x8b, ..]) || is_tar(bytes)
}

fn is_tar(bytes: &[u8]) -> bool {
    bytes.get(257..262) == Some(b"ustar")
}

fn gunzip(name: &str, bytes: &[u8]) -> Result<Vec<u8>, Diagnostic> {
    // Tar adds up to a kilobyte of overhead per entry.
    let max = limits::FILES_BYTES + limits::ENTRIES * 1024;
    let mut inner = Vec::new();
    let mut decoder = flate2::read::MultiGzDecoder::new(bytes).take(max as u64 + 1);
    decoder.read_to_end(&mut inner).map_err(|error| corrupt(name, error))?;
    if inner.len() > max {
        return Err(too_large(name));
    }
    Ok(inner)
}

fn corrupt(name: &str, why: impl core::fmt::Display) -> Diagnostic {
    Diagnostic::new(name, 1, format!("the archive is corrupt: {why}"), VALID)
}

fn too_large(name: &str) -> Diagnostic {
    let found = format!("the archive unpacks to more than {} MiB", limits::FILES_BYTES >> 20);
    Diagnostic::new(name, 1, found, "only the files that you wrote for the exercises, without images or binaries")
}

/// Returns the diagnostic for an archive or folder entry that isn't a regular file, such as a link, device or pipe.
pub(crate) fn not_regular_file(within: &str, path: &str, what: &str) -> Diagnostic {
    let found = format!("`{}` is {what}", shown(path));
    Diagnostic::new(within, 1, found, "a regular file; links and devices are ignored")
}
