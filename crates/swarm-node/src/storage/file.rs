//! Files that are replaced atomically. Each has a header line with a checksum and a length, followed by the content.
//!
//! For the most important files, [`CheckedFile`] also keeps the previous content in case the current one is corrupted.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use atomic_file::AtomicFile;
use nix::fcntl::{Flock, FlockArg};

use super::{Repair, StorageError, set_aside};

/// The start of the header line, which is followed by the format version.
const MAGIC: &str = "swarmlab-file-";
const FORMAT: u32 = 1;

/// The maximum number of bytes read from a file. Identity files are a few kilobytes.
const MAX_BYTES: u64 = 4 * 1024 * 1024;

/// What is wrong with a file. Each message follows the file's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Defect {
    #[error("is missing")]
    Missing,
    #[error("has no header line")]
    NoHeader,
    #[error("has an unreadable header line")]
    UnreadableHeader,
    #[error("was not written by this program")]
    Foreign,
    #[error("is truncated")]
    Truncated,
    #[error("has an invalid checksum")]
    Checksum,
}

/// A small, checksummed file that survives crashes.
#[derive(Debug, Clone)]
pub struct CheckedFile {
    path: PathBuf,
}

impl CheckedFile {
    /// Creates a handle for the file at `path`, which doesn't need to exist yet. Only its owner can read the file.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Replaces the content and syncs it to disk.
    pub fn write(&self, content: &[u8]) -> Result<(), StorageError> {
        let io = |action| StorageError::io(action, &self.path);
        let temporary = with_suffix(&self.path, ".new");
        let next = write_new(&self.path, &temporary, content)?;
        next.as_file().sync_all().map_err(io("sync"))?;

        if self.path.exists() {
            let previous = with_suffix(&self.path, ".previous");
            match fs::remove_file(&previous) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(io("replace the backup of")(error));
                }
                _ => fs::hard_link(&self.path, &previous).map_err(io("back up"))?,
            }
        }

        next.commit().map_err(io("replace"))?;
        sync_dir_of(&self.path)
    }

    /// Returns the content, or `None` if there is no file. Falls back to the previous content if the file is corrupt.
    pub fn read(&self) -> Result<(Option<Vec<u8>>, Vec<Repair>), StorageError> {
        let previous = with_suffix(&self.path, ".previous");
        let defect = match self.read_one(&self.path)? {
            Ok(content) => return Ok((Some(content), Vec::new())),
            Err(Defect::Missing) if !previous.exists() => return Ok((None, Vec::new())),
            Err(defect) => defect,
        };

        // Only move the corrupt file aside if its backup is usable. Otherwise the daemon's next start would find neither
        // file, conclude that there is no swarm state, and delete the rest of the directory.
        let Ok(content) = self.read_one(&previous)? else {
            let reason =
                format!("{defect}, and there is no usable backup: restore the whole directory, or leave the swarm");
            return Err(StorageError::Unusable { path: self.path.clone(), reason });
        };
        let moved_note = match defect {
            Defect::Missing => String::new(),
            _ => format!(", moved to {}", set_aside(&self.path)?.display()),
        };

        self.write(&content)?;
        let what = format!("{defect}{moved_note}; restored the previous version");
        Ok((Some(content), vec![Repair { path: self.path.clone(), loss: true, what }]))
    }

    /// Removes the file and its backup.
    pub fn remove(&self) -> Result<(), StorageError> {
        for path in [&self.path, &with_suffix(&self.path, ".previous"), &with_suffix(&self.path, ".new")] {
            match fs::remove_file(path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(StorageError::io("remove", path)(error));
                }
                _ => {}
            }
        }
        sync_dir_of(&self.path)
    }

    /// Reads and verifies one file. The inner error is one that a backup can repair.
    fn read_one(&self, path: &Path) -> Result<Result<Vec<u8>, Defect>, StorageError> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Err(Defect::Missing)),
            other => other.map_err(StorageError::io("open", path))?,
        };
        let mut bytes = Vec::new();
        file.take(MAX_BYTES).read_to_end(&mut bytes).map_err(StorageError::io("read", path))?;
        refuse_newer(path, &bytes)?;
        Ok(check(&bytes).map(<[u8]>::to_vec))
    }
}

/// Writes the next content of `target` to `path`, with its header and readable only by its owner.
pub(crate) fn write_new(target: &Path, path: &Path, content: &[u8]) -> Result<AtomicFile, StorageError> {
    let open = AtomicFile::create_via(target, path.to_owned(), atomic_file::PRIVATE);
    let mut file = open.map_err(StorageError::io("create", path))?;
    #[cfg(test)]
    super::full_disk::check(path)?;
    let header = format!("{MAGIC}{FORMAT} {:08x} {}\n", crc32fast::hash(content), content.len());
    let written = file.write_all(header.as_bytes()).and_then(|()| file.write_all(content));
    written.map_err(StorageError::io("write", path))?;
    Ok(file)
}

fn format_of(first_word: &str) -> Option<u32> {
    first_word.strip_prefix(MAGIC)?.parse().ok()
}

/// Fails if the file has a newer format version. Treating such a file as corrupt and falling back to its backup would
/// lose data.
pub(super) fn refuse_newer(path: &Path, bytes: &[u8]) -> Result<(), StorageError> {
    let word = bytes.split(u8::is_ascii_whitespace).next().and_then(|word| std::str::from_utf8(word).ok());
    if word.and_then(format_of) > Some(FORMAT) { Err(StorageError::newer(path)) } else { Ok(()) }
}

/// Verifies the header and returns the content.
pub(crate) fn check(bytes: &[u8]) -> Result<&[u8], Defect> {
    let end = bytes.iter().take(64).position(|byte| *byte == b'\n').ok_or(Defect::NoHeader)?;
    let header = std::str::from_utf8(&bytes[..end]).map_err(|_| Defect::UnreadableHeader)?;
    let content = &bytes[end + 1..];

    let mut fields = header.split(' ');
    if fields.next().and_then(format_of) != Some(FORMAT) {
        return Err(Defect::Foreign);
    }
    let sum = fields.next().and_then(|word| u32::from_str_radix(word, 16).ok());
    let length = fields.next().and_then(|word| word.parse::<usize>().ok());
    if length != Some(content.len()) {
        return Err(Defect::Truncated);
    }
    if sum != Some(crc32fast::hash(content)) {
        return Err(Defect::Checksum);
    }
    Ok(content)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Syncs the directory that contains `path`, which makes renames and new files durable.
pub(super) fn sync_dir_of(path: &Path) -> Result<(), StorageError> {
    let dir = path.parent().unwrap_or(Path::new("."));
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(StorageError::io("sync", dir))
}

/// Creates a directory and its parents, accessible only to their owner.
pub fn create_private_dir(path: &Path) -> Result<(), StorageError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(StorageError::io("create", path))
}

/// An exclusive lock on a state directory, which keeps a second daemon from using it.
#[derive(Debug)]
pub struct DirLock {
    _lock: Flock<File>,
}

impl DirLock {
    /// Locks the directory. Fails immediately if another daemon holds the lock.
    pub fn take(dir: &Path) -> Result<Self, StorageError> {
        let path = dir.join("lock");
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(StorageError::io("open", &path))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => Ok(Self { _lock: lock }),
            Err((_, errno)) if errno == nix::errno::Errno::EWOULDBLOCK => Err(StorageError::Unusable {
                path: dir.to_owned(),
                reason: "another daemon is using this state directory; stop it, or use a different directory".into(),
            }),
            Err((_, errno)) => Err(StorageError::io("lock", &path)(errno.into())),
        }
    }
}
