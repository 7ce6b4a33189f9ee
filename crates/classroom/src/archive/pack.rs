//! Writes `.zip` archives, which every operating system can open. The output is deterministic.

use std::io::Write;

use super::zip::crc;
use crate::files::Files;
use crate::limits;

/// Packs the files into a `.zip` under the folder `top`, so that unpacking doesn't scatter them. Pass `""` for no
/// folder.
pub fn pack(top: &str, files: &Files) -> Vec<u8> {
    pack_with(top, files, &[])
}

/// Like [`pack`], but also adds files that are too large for [`Files`], such as binaries. Those are stored
/// uncompressed.
pub fn pack_with(top: &str, files: &Files, large: &[(&str, &[u8])]) -> Vec<u8> {
    let mut out: Vec<u8> = Vec::new();
    let mut directory: Vec<u8> = Vec::new();
    let prefix = if top.is_empty() { String::new() } else { format!("{top}/") };
    for (path, content) in files.iter().chain(large.iter().copied()) {
        let name = format!("{prefix}{path}");
        let packed = (content.len() <= limits::FILE_BYTES).then(|| {
            let mut deflate = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
            deflate.write_all(content).and_then(|()| deflate.finish())
        });
        let (method, packed) = match packed {
            Some(Ok(packed)) if packed.len() < content.len() => (8u16, packed),
            _ => (0, content.to_vec()),
        };
        // Version 2.0, UTF-8 names, and a fixed timestamp of 1980-01-01 00:00 to keep the output deterministic.
        let mut common = Vec::new();
        for field in [20, 1 << 11, method, 0, 0x21] {
            common.extend_from_slice(&u16::to_le_bytes(field));
        }
        for field in [crc(content).unwrap_or_default(), length(packed.len()), length(content.len())] {
            common.extend_from_slice(&field.to_le_bytes());
        }
        common.extend_from_slice(&(name.len() as u16).to_le_bytes());
        common.extend_from_slice(&[0, 0]);
        let start = length(out.len());
        out.extend_from_slice(b"PK\x03\x04");
        out.extend_from_slice(&common);
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(&packed);
        // Mark the entry as created on Unix, with mode 0644.
        directory.extend_from_slice(b"PK\x01\x02\x14\x03");
        directory.extend_from_slice(&common);
        directory.extend_from_slice(&[0; 6]);
        directory.extend_from_slice(&(0o100_644u32 << 16).to_le_bytes());
        directory.extend_from_slice(&start.to_le_bytes());
        directory.extend_from_slice(name.as_bytes());
    }
    let start = length(out.len());
    out.extend_from_slice(&directory);
    out.extend_from_slice(b"PK\x05\x06\0\0\0\0");
    for _ in 0..2 {
        out.extend_from_slice(&((files.len() + large.len()) as u16).to_le_bytes());
    }
    out.extend_from_slice(&length(directory.len()).to_le_bytes());
    out.extend_from_slice(&start.to_le_bytes());
    out.extend_from_slice(&[0, 0]);
    out
}

/// Converts a size to a 32-bit field. [`Files`] is limited to far less than that.
fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
