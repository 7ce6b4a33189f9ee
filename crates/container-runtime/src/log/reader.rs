//! Reads a log across its files, while the shim rotates them and users truncate them. The daemon uses it.
//!
//! Lines that aren't records are skipped. A file may have any size, so the reader regularly yields to the daemon's other work.
//! It doesn't wait for new data; a client that follows the log waits for a notification from the shim instead.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use nix::sys::stat::fstat;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use super::files::Listed;
use super::record::{MAX_RECORD, decode};
use super::{LogEntry, LogFiles};

const BLOCK: usize = 32 << 10;
/// How many bytes at the end of a record identify it. They hold most of its time.
const MARK: u64 = 32;

/// Reads a container's log, keeping its position between calls.
pub(crate) struct LogReader {
    files: LogFiles,
    current: Option<OpenLog>,
}

/// The file that is being read.
struct OpenLog {
    file: BufReader<File>,
    /// Where the next line starts.
    offset: u64,
    /// The bytes before `offset`, while the reader rests at the end. If they change, the file was truncated.
    mark: Option<Vec<u8>>,
}

#[derive(Clone, Copy)]
enum Direction {
    Newer,
    Older,
}

impl LogReader {
    /// Returns a reader at the start of the log.
    pub(crate) fn open(files: LogFiles) -> Self {
        Self { files, current: None }
    }

    /// Returns a reader that starts `lines` lines before the end of the log, counting only the lines that `keep` accepts.
    pub(crate) async fn tail(files: LogFiles, lines: usize, keep: impl Fn(&LogEntry) -> bool) -> io::Result<Self> {
        // Going backwards, a line begins with its last part. The newest record of a stream counts even if more parts are to come.
        let mut left = lines;
        let mut is_newest = [true; 2];
        let mut is_before_tail = |entry: &LogEntry| {
            let ends_line = keep(entry) && (std::mem::take(&mut is_newest[entry.stream.index()]) || !entry.partial);
            let is_surplus = lines == 0 || (ends_line && left == 0);
            left = left.saturating_sub(ends_line.into());
            is_surplus
        };

        let mut newer = None;
        while let Some(file) = neighbor(&files, newer.as_ref(), Direction::Older).await {
            if let Some(offset) = end_of_last(&file, &mut is_before_tail).await? {
                return Ok(Self { files, current: Some(OpenLog::at(file, offset)?) });
            }
            newer = Some(file);
        }
        Ok(Self::open(files))
    }

    /// Returns the next entry, or `None` if no complete record is available yet.
    pub(crate) async fn next(&mut self) -> io::Result<Option<LogEntry>> {
        loop {
            if let Some(entry) = self.next_in_file().await? {
                return Ok(Some(entry));
            }
            let current = self.current.as_ref().map(|log| log.file.get_ref());
            let Some(next) = neighbor(&self.files, current, Direction::Newer).await else { return Ok(None) };

            // The writer may have added to the current file just before it started the next one.
            if let Some(entry) = self.next_in_file().await? {
                return Ok(Some(entry));
            }
            self.current = Some(OpenLog::at(next, 0)?);
        }
    }

    async fn next_in_file(&mut self) -> io::Result<Option<LogEntry>> {
        let Some(log) = &mut self.current else { return Ok(None) };
        while let Some(line) = log.next_line()? {
            consume_budget().await;
            match decode(&line) {
                Some(entry) => return Ok(Some(entry)),
                None => yield_now().await,
            }
        }
        Ok(None)
    }
}

impl OpenLog {
    fn at(mut file: File, offset: u64) -> io::Result<Self> {
        file.seek(SeekFrom::Start(offset))?;
        Ok(Self { file: BufReader::with_capacity(BLOCK, file), offset, mark: None })
    }

    /// Returns the next complete line, or as much of it as a record could have.
    fn next_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.mark.take().is_some_and(|mark| Some(mark) != self.read_mark()) {
            self.offset = self.file.seek(SeekFrom::Start(0))?;
        }

        let mut line = Vec::new();
        self.file.by_ref().take(MAX_RECORD as u64).read_until(b'\n', &mut line)?;
        if line.ends_with(b"\n") || line.len() == MAX_RECORD {
            self.offset += line.len() as u64;
            return Ok(Some(line));
        }

        self.file.seek(SeekFrom::Start(self.offset))?;
        self.mark = Some(self.read_mark().unwrap_or_default());
        Ok(None)
    }

    fn read_mark(&self) -> Option<Vec<u8>> {
        let length = self.offset.min(MARK);
        let mut mark = vec![0; length as usize];
        self.file.get_ref().read_exact_at(&mut mark, self.offset - length).ok()?;
        Some(mark)
    }
}

/// Opens the file next to `from`. Without `from`, it opens the first file in that direction.
async fn neighbor(files: &LogFiles, from: Option<&File>, direction: Direction) -> Option<File> {
    let inode = from.and_then(|file| fstat(file).ok()).map(|found| found.st_ino);
    loop {
        let listed = files.list();
        let is_from = |file: &Listed| Some(file.inode) == inode;
        // A file that is no longer listed was older than all that are. With hard links, the furthest name counts.
        let wanted = match direction {
            Direction::Newer => listed.iter().take_while(|file| !is_from(file)).last(),
            Direction::Older if from.is_none() => listed.first(),
            Direction::Older => listed.iter().rposition(is_from).and_then(|at| listed.get(at + 1)),
        };
        let opened = files.open(wanted?.age);

        // During a rotation, the name may have led to another file.
        if files.list() == listed {
            return opened.ok();
        }
        yield_now().await;
    }
}

/// Searches a file backwards for a record that `wanted` accepts, and returns the offset after it.
async fn end_of_last(file: &File, wanted: &mut impl FnMut(&LogEntry) -> bool) -> io::Result<Option<u64>> {
    let mut start = file.metadata()?.len();
    // The bytes from `start` on that haven't been searched.
    let mut unread = Vec::new();
    while start > 0 {
        let mut block = vec![0; start.min(BLOCK as u64) as usize];
        start -= block.len() as u64;
        // If the file has just been truncated, the block keeps zeros, which aren't a record.
        file.read_at(&mut block, start)?;
        if unread.len() <= MAX_RECORD {
            block.append(&mut unread);
        }
        unread = block;

        while let Some(line_start) = last_line_start(&unread, start == 0) {
            let line = &unread[line_start..];
            if line.ends_with(b"\n") && decode(line).is_some_and(|entry| wanted(&entry)) {
                return Ok(Some(start + unread.len() as u64));
            }
            unread.truncate(line_start);
        }
        yield_now().await;
    }
    Ok(None)
}

/// Returns where the last line of `bytes` starts, if it starts in them.
fn last_line_start(bytes: &[u8], is_start_of_file: bool) -> Option<usize> {
    let (_, before_last) = bytes.split_last()?;
    let newline = before_last.iter().rposition(|byte| *byte == b'\n');
    newline.map(|at| at + 1).or(is_start_of_file.then_some(0))
}
