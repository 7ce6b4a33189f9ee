//! Splits a container's output into lines, and appends them to its log. The shim uses it.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

use nix::sys::statvfs::fstatvfs;

use super::record::Encoder;
use super::{LogFiles, MAX_LINE, Stream};
use crate::config::{LogLimits, LogStorage};
use crate::error::{Context, Result};

/// A file of more than `LARGE_LOG` bytes leaves `RESERVE` bytes free on a disk of at least `LARGE_DISK` bytes. Such a disk is
/// the user's own, which a forgotten container must not fill. A node's small disk does fill up.
const LARGE_LOG: u64 = 16 << 20;
const LARGE_DISK: u128 = 4 << 30;
const RESERVE: u128 = 1 << 30;

/// Writes a container's log.
pub(crate) struct LogWriter {
    files: LogFiles,
    limits: LogLimits,
    keeps_bytes: bool,
    /// The current file, or `None` if the output is discarded.
    file: Option<File>,
    /// The size of the file after our last write.
    size: u64,
    /// Each stream's incomplete line.
    pending: [Vec<u8>; 2],
}

impl LogWriter {
    pub(crate) fn open(files: LogFiles, storage: LogStorage, limits: LogLimits) -> Result<Self> {
        let what = || format!("failed to initialize logging driver: cannot open {}", files.name);
        let file = (storage != LogStorage::Discard).then(|| files.append_to(&files.name)).transpose().context(what)?;
        let keeps_bytes = storage == LogStorage::Local;
        Ok(Self { files, limits, keeps_bytes, file, size: 0, pending: Default::default() })
    }

    /// Stores the complete lines in `bytes` and buffers the rest until a newline or [`LogWriter::flush`]. Returns
    /// whether anything was stored.
    pub(crate) fn write(&mut self, stream: Stream, mut bytes: &[u8], now: i64) -> io::Result<bool> {
        if self.file.is_none() {
            return Ok(false);
        }

        let pending = &mut self.pending[stream.index()];
        let mut lines = Vec::new();
        while !bytes.is_empty() {
            let room = MAX_LINE - pending.len();
            let newline = bytes.iter().take(room).position(|byte| *byte == b'\n');
            let (taken, rest) = bytes.split_at(newline.map_or(room.min(bytes.len()), |at| at + 1));
            pending.extend_from_slice(taken);
            bytes = rest;

            if newline.is_some() {
                lines.push(std::mem::take(pending));
            } else if pending.len() == MAX_LINE {
                let cut_character = pending.split_off(whole_characters(pending));
                lines.push(std::mem::replace(pending, cut_character));
            }
        }

        if !lines.is_empty() {
            self.store(stream, &lines, now)?;
        }
        Ok(!lines.is_empty())
    }

    /// Stores any incomplete lines. Call this when the container exits.
    pub(crate) fn flush(&mut self, now: i64) -> io::Result<()> {
        for stream in [Stream::Stdout, Stream::Stderr] {
            let line = std::mem::take(&mut self.pending[stream.index()]);
            if !line.is_empty() {
                self.store(stream, &[line], now)?;
            }
        }
        Ok(())
    }

    /// Appends one record for each line. As in Docker, a file is rotated once it has reached its maximum size.
    fn store(&mut self, stream: Stream, lines: &[Vec<u8>], now: i64) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        let mut records = Vec::new();

        // A user, a crash or a full disk may have cut the file, even in the middle of a record.
        let size = file.metadata()?.len();
        if size != self.size && !ends_with_whole_line(file, size) {
            records.push(b'\n');
        }
        self.size = size;

        let encoder = Encoder::new(now, self.keeps_bytes);
        for line in lines {
            if self.size + records.len() as u64 >= self.limits.max_size {
                file.write_all(&records)?;
                records.clear();
                *file = self.files.rotate(self.limits.max_files)?;
                self.size = 0;
            }
            encoder.encode(stream, line, &mut records)?;
        }

        if self.size > LARGE_LOG {
            check_reserve(file)?;
        }
        file.write_all(&records)?;
        self.size += records.len() as u64;
        Ok(())
    }
}

/// Returns the length of `bytes` without a UTF-8 character that is cut off at the end.
fn whole_characters(bytes: &[u8]) -> usize {
    let is_cut = |tail: &[u8]| {
        std::str::from_utf8(tail).is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none())
    };
    (bytes.len().saturating_sub(3)..bytes.len()).find(|at| is_cut(&bytes[*at..])).unwrap_or(bytes.len())
}

fn ends_with_whole_line(file: &File, size: u64) -> bool {
    let mut last = [0];
    size == 0 || (file.read_exact_at(&mut last, size - 1).is_ok() && last == *b"\n")
}

fn check_reserve(file: &File) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    let block = u128::from(disk.fragment_size());
    if is_in_reserve(block * u128::from(disk.blocks()), block * u128::from(disk.blocks_available())) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the machine's disk is nearly full"));
    }
    Ok(())
}

/// Returns whether a disk of `total` bytes with `free` bytes left has no room for large logs.
pub(super) fn is_in_reserve(total: u128, free: u128) -> bool {
    total >= LARGE_DISK && free < RESERVE
}
