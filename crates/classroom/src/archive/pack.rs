//! Writes `.zip` archives, which every operating system can open. The output is deterministic.

use std::collections::BTreeSet;
use std::io::{Cursor, Write};

use zip::result::ZipResult;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, DateTime, System, ZipWriter};

use crate::files::Files;

/// Packs the files into a `.zip` under the folder `top`, so that unpacking doesn't scatter them. Pass `""` for no
/// folder.
pub fn pack(top: &str, files: &Files) -> Vec<u8> {
    pack_with(top, files, &[])
}

/// Like [`pack`], but also adds files that are too large for [`Files`], such as binaries. The large files are stored
/// uncompressed. If two files have the same path, only the first is added.
pub fn pack_with(top: &str, files: &Files, large: &[(&str, &[u8])]) -> Vec<u8> {
    // This can't fail, because the archive is written to memory and no path is added twice.
    write(top, files, large).unwrap_or_default()
}

fn write(top: &str, files: &Files, large: &[(&str, &[u8])]) -> ZipResult<Vec<u8>> {
    let prefix = if top.is_empty() { String::new() } else { format!("{top}/") };
    let options =
        SimpleFileOptions::default().system(System::Unix).unix_permissions(0o644).last_modified_time(DateTime::DEFAULT);
    let deflated = files.iter().map(|file| (file, CompressionMethod::Deflated));
    let stored = large.iter().map(|file| (*file, CompressionMethod::Stored));

    let mut archive = ZipWriter::new(Cursor::new(Vec::new())).set_auto_large_file();
    let mut paths = BTreeSet::new();
    for ((path, content), method) in deflated.chain(stored) {
        if paths.insert(path) {
            archive.start_file(format!("{prefix}{path}"), options.compression_method(method))?;
            archive.write_all(content)?;
        }
    }
    Ok(archive.finish()?.into_inner())
}
