//! Stores a container's output as timestamped records in rotated files.
//!
//! A record is a 16-byte header (magic, stream, flags, length, time in nanoseconds) followed by one line, or by part of
//! a line longer than 16 KiB. Files have increasing numbers and the oldest are deleted, so a file is never renamed
//! while it is being read. A restarted container continues its last file, unless a crash has truncated a record there. Such a
//! record is therefore always the last in its file.
//!
//! The reader in this module doesn't wait for new data. A client that follows the log waits for a notification from the
//! shim instead.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use crate::config::LogLimits;
use crate::error::{Context, Result};

const MAGIC: u8 = 0xA7;
const PARTIAL: u8 = 1;
const HEADER: usize = 16;
/// A line longer than this is stored in parts.
const MAX_LINE: usize = 16 << 10;

/// The output stream that a record came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Stream {
    /// Standard output, or a terminal.
    Stdout = 1,
    /// Standard error.
    Stderr = 2,
}

/// One stored line, or part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The stream that the line was written to.
    pub stream: Stream,
    /// The time of the write, in nanoseconds since the Unix epoch.
    pub at: i64,
    /// The bytes, with the newline if the line is complete.
    pub bytes: Vec<u8>,
    /// Whether the line continues in a later entry.
    pub partial: bool,
}

/// Writes a container's log. Used by the shim.
pub(crate) struct LogWriter {
    dir: PathBuf,
    seq: u32,
    file: File,
    size: u64,
    limits: LogLimits,
    pending: [Vec<u8>; 2],
    record: Vec<u8>,
}

impl LogWriter {
    pub(crate) fn open(dir: &Path, limits: LogLimits) -> Result<LogWriter> {
        fs::create_dir_all(dir).context(|| format!("failed to create {}", dir.display()))?;
        let last = files(dir).last().copied().unwrap_or(0);
        let (seq, size) = intact_size(&path(dir, last)).map_or((last + 1, 0), |size| (last, size));

        let file = create(dir, seq).context(|| format!("failed to open a log in {}", dir.display()))?;
        let mut w =
            LogWriter { dir: dir.into(), seq, file, size, limits, pending: Default::default(), record: Vec::new() };
        w.prune();
        Ok(w)
    }

    /// Stores the complete lines in `bytes` and buffers the rest until a newline or [`LogWriter::flush`]. Returns
    /// whether anything was stored.
    pub(crate) fn write(&mut self, stream: Stream, mut bytes: &[u8], now: i64) -> std::io::Result<bool> {
        let slot = stream as usize - 1;
        let mut stored = false;
        while !bytes.is_empty() {
            let room = MAX_LINE - self.pending[slot].len();
            let newline = bytes.iter().take(room).position(|b| *b == b'\n');
            let take = newline.map_or(room.min(bytes.len()), |i| i + 1);
            self.pending[slot].extend_from_slice(&bytes[..take]);
            bytes = &bytes[take..];
            if newline.is_some() || self.pending[slot].len() == MAX_LINE {
                self.store(slot, newline.is_none(), now)?;
                stored = true;
            }
        }
        Ok(stored)
    }

    /// Stores any incomplete lines. Call this when the container exits.
    pub(crate) fn flush(&mut self, now: i64) -> std::io::Result<()> {
        for slot in 0..2 {
            if !self.pending[slot].is_empty() {
                self.store(slot, false, now)?;
            }
        }
        Ok(())
    }

    /// Writes the pending bytes of one stream as a record, after starting a new file if the current one is full.
    fn store(&mut self, slot: usize, partial: bool, now: i64) -> std::io::Result<()> {
        let len = self.pending[slot].len();
        if self.size > 0 && self.size + (HEADER + len) as u64 > self.limits.max_size {
            self.seq += 1;
            self.file = create(&self.dir, self.seq)?;
            self.size = 0;
            self.prune();
        }

        // Use one write per record, so that readers see whole records and only a crash can truncate one.
        self.record.clear();
        let stream = slot as u8 + 1; // Slots count from 0, and `Stream` counts from 1.
        let flags = if partial { PARTIAL } else { 0 };
        self.record.extend_from_slice(&[MAGIC, stream, flags, 0]);
        self.record.extend_from_slice(&(len as u32).to_le_bytes());
        self.record.extend_from_slice(&now.to_le_bytes());
        self.record.extend_from_slice(&self.pending[slot]);
        self.pending[slot].clear();

        if let Err(error) = self.file.write_all(&self.record) {
            // Part of a record would make all later ones unreadable.
            self.file.set_len(self.size)?;
            return Err(error);
        }
        self.size += self.record.len() as u64;
        Ok(())
    }

    fn prune(&mut self) {
        let all = files(&self.dir);
        for old in all.iter().rev().skip(self.limits.max_files as usize) {
            let _ = fs::remove_file(path(&self.dir, *old));
        }
    }
}

/// Returns the size of a log file in bytes, if it consists of whole records.
fn intact_size(path: &Path) -> Option<u64> {
    let mut file = BufReader::new(File::open(path).ok()?);
    let mut size = 0;
    while let Some((_, length)) = read_record(&mut file, /* payload */ false).ok()? {
        size += length;
    }
    (size == file.get_ref().metadata().ok()?.len()).then_some(size)
}

fn path(dir: &Path, seq: u32) -> PathBuf {
    dir.join(format!("{seq:06}.log"))
}

fn create(dir: &Path, seq: u32) -> std::io::Result<File> {
    File::options().append(true).create(true).open(path(dir, seq))
}

fn files(dir: &Path) -> Vec<u32> {
    let mut all: Vec<u32> = fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|e| e.file_name().to_str()?.strip_suffix(".log")?.parse().ok())
        .collect();
    all.sort_unstable();
    all
}

/// Reads a container's log across files, keeping its position between calls. Used by the daemon.
pub(crate) struct LogReader {
    dir: PathBuf,
    current: Option<OpenLog>,
}

/// The log file that is being read.
struct OpenLog {
    seq: u32,
    file: BufReader<File>,
    /// Where the next record starts.
    offset: u64,
}

impl OpenLog {
    fn new(seq: u32, file: File, offset: u64) -> Self {
        OpenLog { seq, file: BufReader::with_capacity(32 << 10, file), offset }
    }
}

/// Where a record starts: the number of its file, and the offset in that file.
struct Position {
    seq: u32,
    offset: u64,
}

impl LogReader {
    pub(crate) fn open(dir: &Path) -> LogReader {
        LogReader { dir: dir.into(), current: None }
    }

    /// Returns the next record, or `None` if no complete record is available yet.
    pub(crate) fn next(&mut self) -> Result<Option<LogEntry>> {
        Ok(self.read(true)?.map(|(entry, _)| entry))
    }

    /// Reads the next record, and returns it with its position. Its bytes are skipped unless `payload` is set.
    fn read(&mut self, payload: bool) -> Result<Option<(LogEntry, Position)>> {
        loop {
            if let Some(found) = self.read_current(payload)? {
                return Ok(Some(found));
            }
            let Some(next) = self.open_next_file()? else { return Ok(None) };

            // The writer may have added to the current file just before it started the next one.
            if let Some(found) = self.read_current(payload)? {
                return Ok(Some(found));
            }
            self.current = Some(next);
        }
    }

    fn read_current(&mut self, payload: bool) -> Result<Option<(LogEntry, Position)>> {
        let Some(log) = &mut self.current else { return Ok(None) };
        let what = || format!("failed to read logs in {}", self.dir.display());
        let Some((entry, length)) = read_record(&mut log.file, payload).context(what)? else {
            // Seek back over any partial record.
            log.file.seek(SeekFrom::Start(log.offset)).context(|| "failed to read logs".into())?;
            return Ok(None);
        };

        let position = Position { seq: log.seq, offset: log.offset };
        log.offset += length;
        Ok(Some((entry, position)))
    }

    /// Opens the file after the current one, if there is one.
    fn open_next_file(&self) -> Result<Option<OpenLog>> {
        let after = self.current.as_ref().map_or(0, |log| log.seq);
        for seq in files(&self.dir).into_iter().filter(|s| *s > after) {
            match File::open(path(&self.dir, seq)) {
                Ok(file) => return Ok(Some(OpenLog::new(seq, file, 0))),
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {} // deleted by rotation since it was listed
                Err(e) => return Err(e).context(|| "failed to open a log".into()),
            }
        }
        Ok(None)
    }

    /// Returns a reader that starts `lines` lines before the end of the log, counting only the lines that `keep`
    /// accepts.
    pub(crate) fn tail(dir: &Path, lines: usize, keep: impl Fn(&LogEntry) -> bool) -> Result<LogReader> {
        let mut scan = LogReader::open(dir);
        let mut starts = scan.last_line_starts(lines, keep)?;

        let Some(Position { seq, offset }) = starts.pop_front() else {
            return Ok(scan); // The reader is at the end, so it only returns new lines.
        };
        let mut file = File::open(path(dir, seq)).context(|| "failed to open a log".into())?;
        file.seek(SeekFrom::Start(offset)).context(|| "failed to open a log".into())?;
        Ok(LogReader { dir: dir.into(), current: Some(OpenLog::new(seq, file, offset)) })
    }

    /// Reads to the end of the log, and returns where the last `lines` lines that `keep` accepts start.
    fn last_line_starts(&mut self, lines: usize, keep: impl Fn(&LogEntry) -> bool) -> Result<VecDeque<Position>> {
        // Track only the start offsets of the last `lines` lines, so that memory use doesn't grow with the log.
        let mut starts = VecDeque::new();
        let mut stdout_mid_line = false;
        let mut stderr_mid_line = false;
        while let Some((entry, start)) = self.read(/* payload */ false)? {
            if !keep(&entry) {
                continue;
            }
            // A long line has several records, and only the first counts.
            let mid_line = match entry.stream {
                Stream::Stdout => &mut stdout_mid_line,
                Stream::Stderr => &mut stderr_mid_line,
            };
            let starts_line = !*mid_line;
            *mid_line = entry.partial;

            if starts_line && lines > 0 {
                if starts.len() == lines {
                    starts.pop_front();
                }
                starts.push_back(start);
            }
        }
        Ok(starts)
    }
}

/// Reads one record, and returns it with its length in the file. Returns `None` if it isn't complete yet.
fn read_record(file: &mut BufReader<File>, payload: bool) -> std::io::Result<Option<(LogEntry, u64)>> {
    let mut header = [0; HEADER];
    if !read_or_end(file, &mut header)? {
        return Ok(None);
    }

    let [magic, stream, flags, _, len0, len1, len2, len3, time @ ..] = header;
    let stream = match (magic, stream) {
        (MAGIC, 1) => Stream::Stdout,
        (MAGIC, 2) => Stream::Stderr,
        _ => return Err(std::io::Error::other("a log record has an invalid header")),
    };
    let len = u32::from_le_bytes([len0, len1, len2, len3]) as usize;
    if len > MAX_LINE {
        return Err(std::io::Error::other("a log record has an invalid length"));
    }

    let mut entry = LogEntry { stream, at: i64::from_le_bytes(time), bytes: Vec::new(), partial: flags & PARTIAL != 0 };
    if payload {
        entry.bytes = vec![0; len];
        if !read_or_end(file, &mut entry.bytes)? {
            return Ok(None);
        }
    } else {
        file.seek_relative(len as i64)?;
    }
    Ok(Some((entry, (HEADER + len) as u64)))
}

fn read_or_end(file: &mut impl Read, buf: &mut [u8]) -> std::io::Result<bool> {
    match file.read_exact(buf) {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => Ok(false),
        Err(e) => Err(e),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn all(r: &mut LogReader) -> Vec<String> {
        std::iter::from_fn(|| r.next().unwrap()).map(|e| String::from_utf8(e.bytes).unwrap()).collect()
    }

    #[test]
    fn restarts_delete_nothing_and_still_count_towards_the_size_limit() {
        let dir = tempfile::tempdir().unwrap();
        let limits = LogLimits { max_size: 10 * (HEADER as u64 + 4), max_files: 2 };
        for run in 1..=21 {
            LogWriter::open(dir.path(), limits.clone()).unwrap().write(Stream::Stdout, b"run\n", 0).unwrap();
            assert_eq!(all(&mut LogReader::open(dir.path())).len(), if run <= 20 { run } else { 11 });
        }
    }

    #[test]
    fn a_restart_continues_after_a_record_that_was_cut_anywhere() {
        let record = HEADER as u64 + 4;
        for length in record..2 * record {
            let dir = tempfile::tempdir().unwrap();
            let run = |text| LogWriter::open(dir.path(), LogLimits::default()).unwrap().write(Stream::Stdout, text, 0);
            run("one\ncut\n".as_bytes()).unwrap();
            create(dir.path(), 1).unwrap().set_len(length).unwrap();

            run("two\n".as_bytes()).unwrap();
            assert_eq!(all(&mut LogReader::open(dir.path())), ["one\n", "two\n"]);
        }
    }

    #[test]
    fn lines_split_over_writes_are_stored_whole_and_in_order() {
        let d = tempfile::tempdir().unwrap();
        let mut w = LogWriter::open(d.path(), LogLimits::default()).unwrap();
        assert!(!w.write(Stream::Stdout, b"on", 1).unwrap());
        assert!(w.write(Stream::Stderr, b"err\n", 2).unwrap());
        w.write(Stream::Stdout, b"e\ntwo\nlast", 3).unwrap();
        w.flush(4).unwrap();
        let mut r = LogReader::open(d.path());
        assert_eq!(all(&mut r), ["err\n", "one\n", "two\n", "last"]);
        w.write(Stream::Stdout, b"more\n", 5).unwrap();
        assert_eq!(all(&mut r), ["more\n"], "a reader resumes from its last position");
    }

    #[test]
    fn rotation_bounds_the_files_and_readers_cross_them() {
        let d = tempfile::tempdir().unwrap();
        let mut w = LogWriter::open(d.path(), LogLimits { max_size: 4096, max_files: 2 }).unwrap();
        let mut r = LogReader::open(d.path());
        let mut seen = 0;
        for i in 0..1000 {
            w.write(Stream::Stdout, format!("line {i}\n").as_bytes(), i).unwrap();
            if i % 50 == 0 {
                seen += all(&mut r).len();
            }
        }
        seen += all(&mut r).len();
        assert_eq!(seen, 1000);
        assert_eq!(files(d.path()).len(), 2);
        let mut t = LogReader::tail(d.path(), 3, |_| true).unwrap();
        assert_eq!(all(&mut t), ["line 997\n", "line 998\n", "line 999\n"]);
        let mut t = LogReader::tail(d.path(), 170, |_| true).unwrap();
        assert_eq!(all(&mut t).len(), 170, "a tail may span files");
    }

    #[test]
    fn truncated_record_is_skipped_and_the_next_run_is_read() {
        let d = tempfile::tempdir().unwrap();
        let mut w = LogWriter::open(d.path(), LogLimits::default()).unwrap();
        w.write(Stream::Stdout, b"whole\nbroken\n", 1).unwrap();
        let f = File::options().write(true).open(path(d.path(), 1)).unwrap();
        f.set_len(f.metadata().unwrap().len() - 3).unwrap();
        let mut w = LogWriter::open(d.path(), LogLimits::default()).unwrap();
        w.write(Stream::Stdout, b"second run\n", 2).unwrap();
        assert_eq!(all(&mut LogReader::open(d.path())), ["whole\n", "second run\n"]);
    }

    #[test]
    fn a_line_longer_than_the_limit_is_stored_in_parts_and_counts_once() {
        let d = tempfile::tempdir().unwrap();
        let mut w = LogWriter::open(d.path(), LogLimits::default()).unwrap();
        w.write(Stream::Stdout, b"first\n", 1).unwrap();
        let long = [vec![b'x'; MAX_LINE * 2 + 5], b"\n".to_vec()].concat();
        w.write(Stream::Stdout, &long, 2).unwrap();
        let mut t = LogReader::tail(d.path(), 1, |_| true).unwrap();
        let parts: Vec<LogEntry> = std::iter::from_fn(|| t.next().unwrap()).collect();
        assert_eq!(parts.iter().map(|p| p.partial).collect::<Vec<_>>(), [true, true, false]);
        assert_eq!(parts.iter().map(|p| p.bytes.len()).sum::<usize>(), long.len());
    }
}
