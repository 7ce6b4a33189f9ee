//! Limits the size of the daemon's log file. The limit is needed because a node's root user can make the daemon write
//! any amount of log output, and the file is on the host machine's disk. A full log is truncated rather than rotated,
//! because only the newest lines matter.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;

/// The size in bytes at which the file is truncated. This is about 50,000 lines.
const MAX_BYTES: u64 = 8 << 20;

/// A writer for standard error. If standard error is a file, the writer truncates the file when it grows too large.
pub struct BoundedLog {
    file: File,
    max_bytes: u64,
}

impl BoundedLog {
    /// Wraps standard error.
    ///
    /// # Errors
    ///
    /// Fails if standard error is closed.
    pub fn of_stderr() -> io::Result<Self> {
        Ok(Self { file: File::from(io::stderr().as_fd().try_clone_to_owned()?), max_bytes: MAX_BYTES })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let metadata = self.file.metadata()?;
        // A terminal or a pipe needs no limit.
        if metadata.is_file() && metadata.len() >= self.max_bytes {
            self.file.set_len(0)?;
            self.file.write_all(crate::log_format::warning("log truncated: size limit reached").as_bytes())?;
        }
        self.file.write_all(bytes)
    }
}

impl Write for BoundedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Drop the line if the disk is full. The logger would report the error to this same file, and panic.
        let _ = self.append(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_lines_leaves_the_newest_and_a_small_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("daemon.log");
        let file = File::options().create(true).append(true).open(&path).unwrap();
        let mut log = BoundedLog { file, max_bytes: 1000 };
        for line in 0..10_000 {
            writeln!(log, "line {line}").unwrap();
        }
        let text = std::fs::read_to_string(path).unwrap();
        assert!(text.len() < 1100 && text.ends_with("line 9999\n"), "{} bytes", text.len());
    }
}
