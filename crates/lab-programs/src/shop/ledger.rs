//! An append-only file with one JSON object per line, which several processes may share.
//!
//! Sharing matters during a `start-first` update, when two tasks have the same volume. A last line without its newline is a write
//! that never finished. It isn't read, and the next write replaces it.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FORMAT_VERSION: u32 = 1;
/// The longest line, in bytes. The shop's own are under half of that.
const MAX_LINE: u64 = 4096;

#[derive(Debug, thiserror::Error)]
pub(super) enum LedgerError {
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{}: line {line} is damaged; restore the file from a backup, or remove that line", .path.display())]
    Damaged { path: PathBuf, line: usize },
    #[error("{} was written by a newer swarmlab; update swarmlab", .path.display())]
    Newer { path: PathBuf },
}

#[derive(Serialize, Deserialize)]
struct Line<T> {
    format_version: u32,
    #[serde(flatten)]
    entry: T,
}

/// How far a file has been read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Position {
    inode: u64,
    bytes: u64,
    lines: usize,
}

/// An open ledger. Other processes wait until it's dropped.
pub(super) struct Ledger<'a> {
    path: &'a Path,
    file: File,
    position: &'a mut Position,
}

impl<'a> Ledger<'a> {
    /// Opens or creates the file, to continue at `position`. If the file has been replaced or shortened, `position` is reset.
    pub fn open(path: &'a Path, position: &'a mut Position) -> Result<Self, LedgerError> {
        let open = || {
            fs::create_dir_all(path.parent().unwrap_or(path))?;
            let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
            file.lock()?;
            let metadata = file.metadata()?;
            Ok((file, metadata))
        };
        let (file, metadata) = open().map_err(io_error(path))?;

        if metadata.ino() != position.inode || metadata.len() < position.bytes {
            *position = Position { inode: metadata.ino(), ..Position::default() };
        }
        Ok(Self { path, file, position })
    }

    /// Returns the number of lines before the position.
    pub fn lines(&self) -> usize {
        self.position.lines
    }

    /// Passes the entries after the position to `accept`, with their line numbers. The position stays before one that fails.
    pub fn read<T: DeserializeOwned, E: From<LedgerError>>(
        &mut self,
        mut accept: impl FnMut(T, usize) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut reader = BufReader::new(&self.file);
        reader.seek(SeekFrom::Start(self.position.bytes)).map_err(io_error(self.path))?;

        loop {
            let mut bytes = Vec::new();
            let length =
                (&mut reader).take(MAX_LINE).read_until(b'\n', &mut bytes).map_err(io_error(self.path))? as u64;
            if length < MAX_LINE && !bytes.ends_with(b"\n") {
                return Ok(());
            }

            let line = self.position.lines + 1;
            if !bytes.trim_ascii().is_empty() {
                accept(parse(&bytes, self.path, line)?, line)?;
            }
            self.position.bytes += length;
            self.position.lines = line;
        }
    }

    /// Adds an entry after the position, which must be at the end: call [`read`](Self::read) first.
    pub fn append(&mut self, entry: &impl Serialize) -> Result<(), LedgerError> {
        let write = || {
            let mut bytes = serde_json::to_vec(&Line { format_version: FORMAT_VERSION, entry })?;
            bytes.push(b'\n');
            self.file.set_len(self.position.bytes)?;
            self.file.write_all_at(&bytes, self.position.bytes)?;
            Ok(bytes.len() as u64)
        };

        self.position.bytes += write().map_err(io_error(self.path))?;
        self.position.lines += 1;
        Ok(())
    }

    /// Like [`append`](Self::append), but waits until the entry is on the disk. If that fails, the entry is taken out again.
    pub fn commit(&mut self, entry: &impl Serialize) -> Result<(), LedgerError> {
        let before = *self.position;
        self.append(entry)?;

        let synced = self.file.sync_data();
        if synced.is_err() {
            *self.position = before;
            self.file.set_len(before.bytes).map_err(io_error(self.path))?;
        }
        synced.map_err(io_error(self.path))
    }
}

fn parse<T: DeserializeOwned>(bytes: &[u8], path: &Path, line: usize) -> Result<T, LedgerError> {
    let damaged = |_| LedgerError::Damaged { path: path.into(), line };
    let Line { format_version, entry } = serde_json::from_slice::<Line<serde_json::Value>>(bytes).map_err(damaged)?;
    if format_version > FORMAT_VERSION {
        return Err(LedgerError::Newer { path: path.into() });
    }
    serde_json::from_value(entry).map_err(damaged)
}

pub(super) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> LedgerError {
    |source| LedgerError::Io { path: path.into(), source }
}
