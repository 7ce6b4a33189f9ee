//! Reads the irregular archives that Go's `archive/tar`, and so Docker, accepts and the `tar` crate doesn't.

use std::cell::Cell;
use std::io::{self, Read};

use tar::{Entry, EntryType};

/// An archive consists of blocks of this many bytes.
const BLOCK: u64 = 512;

/// The bytes that the `tar` crate will skip before the next header, but that the archive may not have.
#[derive(Default)]
pub(super) struct Gap {
    /// The content of an entry that states a size although its type has no content. It is never there.
    absent: Cell<u64>,
    /// The padding after a file, which the last file may lack.
    padding: Cell<u64>,
}

impl Gap {
    /// Wraps an archive in a reader that fills each gap with zeros.
    pub fn filling<R: Read>(&self, archive: R) -> Filled<'_, R> {
        Filled { archive, gap: self }
    }

    /// Notes the gap after an entry that has been extracted. Returns the length of its absent content.
    pub fn after<R: Read>(&self, entry: &Entry<'_, R>) -> u64 {
        use EntryType::{Block, Char, Directory, Fifo, Link, Symlink};

        let padding = entry.size().wrapping_neg() % BLOCK;
        match kind(entry) {
            Block | Char | Directory | Fifo | Link | Symlink => self.absent.set(entry.size().saturating_add(padding)),
            // Its size includes the holes, so it says nothing about the padding.
            EntryType::GNUSparse => {}
            _ => self.padding.set(padding),
        }
        self.absent.get()
    }
}

/// See [`Gap::filling`].
pub(super) struct Filled<'a, R> {
    archive: R,
    gap: &'a Gap,
}

impl<R: Read> Read for Filled<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Gap { absent, padding } = self.gap;
        if absent.get() > 0 {
            return zeros(absent, buffer);
        }

        let count = self.archive.read(buffer)?;
        padding.set(padding.get().saturating_sub(count as u64));
        if count == 0 { zeros(padding, buffer) } else { Ok(count) }
    }
}

fn zeros(remaining: &Cell<u64>, buffer: &mut [u8]) -> io::Result<usize> {
    let count = io::repeat(0).take(remaining.get()).read(buffer)?;
    remaining.set(remaining.get() - count as u64);
    Ok(count)
}

/// Returns an entry's type. Archives from before POSIX mark a directory only by a trailing slash.
pub(super) fn kind<R: Read>(entry: &Entry<'_, R>) -> EntryType {
    let is_old_directory = entry.header().as_old().linkflag == [0] && entry.path_bytes().ends_with(b"/");
    if is_old_directory { EntryType::Directory } else { entry.header().entry_type() }
}

/// Returns the value that was `parsed` from a numeric field, or zero if the field is blank.
pub(super) fn number<T: Default>(field: &[u8], parsed: io::Result<T>) -> io::Result<T> {
    if field.iter().all(|byte| matches!(byte, 0 | b' ')) { Ok(T::default()) } else { parsed }
}

/// Removes each `NAME/..` from a path. A `..` that would leave the archive stays.
pub(super) fn collapse(path: &[u8]) -> Vec<u8> {
    let mut parts: Vec<&[u8]> = Vec::new();
    for part in path.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." if parts.last().is_some_and(|last| *last != b"..") => parts.truncate(parts.len() - 1),
            _ => parts.push(part),
        }
    }
    parts.join(&b'/')
}
