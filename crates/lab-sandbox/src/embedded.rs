//! The book and the labs that are compiled into the binary.
//!
//! Only the top-level `swarmlab` crate embeds these files, so editing the book rebuilds no other crate. That crate
//! [registers](register) the files here. The nodes run a copy of the binary, and the sandbox erases the files from that
//! copy because they contain the solutions.

use std::sync::OnceLock;

/// The embedded files, stored as one block so that they can be erased from a copy of the program.
#[derive(Debug)]
pub struct Archive {
    /// Each file's path, with its start and end offset in `bytes`.
    pub index: &'static [(&'static str, usize, usize)],
    /// The contents of all files.
    pub bytes: &'static [u8],
    /// The marker that `bytes` starts with. It is missing from `bytes` if the files have been erased.
    pub magic: &'static [u8],
}

static ARCHIVE: OnceLock<Archive> = OnceLock::new();

/// Makes the binary's files available. Call it first in `main`; later calls are ignored.
pub fn register(archive: Archive) {
    let _ = ARCHIVE.set(archive);
}

/// Returns each file's path, with its start and end offset in [`bytes`].
pub fn index() -> &'static [(&'static str, usize, usize)] {
    ARCHIVE.get().map_or(&[], |archive| archive.index)
}

/// Returns the contents of all files.
pub fn bytes() -> &'static [u8] {
    // Keep the compiler from optimizing based on the bytes' values at build time. The bytes may have been erased from
    // the binary since then.
    std::hint::black_box(ARCHIVE.get().map_or(&[], |archive| archive.bytes))
}

/// Returns `true` if there are no embedded files, as in the copy of the program that runs in a lab's nodes.
pub fn is_empty() -> bool {
    ARCHIVE.get().is_none_or(|archive| !bytes().starts_with(archive.magic))
}
