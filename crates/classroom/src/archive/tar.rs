//! Reads `.tar` archives. This module uses the `tar` crate because archives encode long file names in several
//! incompatible ways.

use std::io::Read;

use lab::Diagnostic;
use tar::{Archive, EntryType};

use super::not_regular_file;
use crate::files::Files;
use crate::limits;

pub(super) fn read(name: &str, bytes: &[u8], files: &mut Files, found: &mut Vec<Diagnostic>) -> Result<(), Diagnostic> {
    let corrupt = |error: std::io::Error| super::corrupt(name, error);
    let mut archive = Archive::new(bytes);
    for entry in archive.entries().map_err(corrupt)?.take(limits::ENTRIES) {
        let mut entry = entry.map_err(corrupt)?;
        let path = crate::text::decode_name(&entry.path_bytes());

        let irregular = match entry.header().entry_type() {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => None,
            EntryType::Directory | EntryType::XGlobalHeader => continue,
            EntryType::Symlink | EntryType::Link => Some("a link"),
            _ => Some("not a regular file"),
        };
        if let Some(what) = irregular {
            found.push(not_regular_file(name, &path, what));
            continue;
        }

        // Limit the number of bytes read, because a sparse file can declare any size.
        let mut content = Vec::new();
        entry.by_ref().take(limits::FILE_BYTES as u64 + 1).read_to_end(&mut content).map_err(corrupt)?;
        found.extend(files.add(name, &path, content).err());
    }
    Ok(())
}
