//! Replaces a file atomically: a reader, or a process that starts after a crash, finds the old content or the new.
//!
//! This crate is internal to the swarmlab binary and has no stable API.

use std::fs::{self, File};
use std::io::{self, Write};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// The mode of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of an ordinary file, before the umask applies.
pub const ORDINARY: u32 = 0o666;

/// Replaces or creates an ordinary file, without syncing it to disk. A symbolic link is replaced, not followed.
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = AtomicFile::create(path, ORDINARY)?;
    file.write_all(content)?;
    file.commit()
}

/// Replaces or creates a file that only its owner may read, and syncs it to disk.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = AtomicFile::create(path, PRIVATE)?;
    file.write_all(content)?;
    file.commit_synced()
}

/// Saves a user's file as an editor does: it keeps its mode and owner, and a symbolic link still leads to it.
pub fn edit(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = match path.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return write(path, content),
        resolved => resolved?,
    };
    let before = fs::metadata(&path)?;

    let mut file = AtomicFile::create(&path, PRIVATE)?;
    file.write_all(content)?;
    // Only root may give a file away, and some file systems have neither owners nor modes.
    #[cfg(unix)]
    let _ = fchown(file.as_file(), Some(before.uid()), Some(before.gid()));
    let _ = file.as_file().set_permissions(before.permissions());
    file.commit_synced()
}

/// The next content of a file. Dropping it without a commit leaves the file as it was.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    path: PathBuf,
    temporary: Temporary,
}

/// The name of the new content, until it's committed.
#[derive(Debug)]
struct Temporary(Option<PathBuf>);

impl AtomicFile {
    /// Begins to replace `path` with a file of this mode, less the umask. Any number of writers may do so at once.
    ///
    /// # Errors
    /// Fails if the directory isn't writable, or if `path` leads to a directory, a device, a pipe or a socket.
    pub fn create(path: &Path, mode: u32) -> io::Result<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);

        if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it exists, and isn't a regular file"));
        }
        loop {
            let name = format!(".swarmlab-{}-{}.tmp", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
            match Self::open(path, path.with_file_name(name), mode) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                opened => return opened,
            }
        }
    }

    /// Like [`create`](Self::create), for a single writer in a directory of its own. It reuses the name `temporary`, so
    /// a node that keeps losing power doesn't collect leftovers.
    pub fn create_via(path: &Path, temporary: PathBuf, mode: u32) -> io::Result<Self> {
        // If a leftover can't be removed, opening reports it.
        let _ = fs::remove_file(&temporary);
        Self::open(path, temporary, mode)
    }

    fn open(path: &Path, temporary: PathBuf, mode: u32) -> io::Result<Self> {
        let mut options = File::options();
        #[cfg(unix)]
        options.mode(mode);
        let file = options.read(true).write(true).create_new(true).open(&temporary)?;
        Ok(Self { file, path: path.to_owned(), temporary: Temporary(Some(temporary)) })
    }

    /// Returns the file that holds the new content.
    pub fn as_file(&self) -> &File {
        &self.file
    }

    /// Puts the new content in place. It survives a crash of the process, but a power loss may damage it.
    #[allow(clippy::disallowed_methods, reason = "this is the routine that the others must use")]
    pub fn commit(self) -> io::Result<()> {
        let Self { file, path, mut temporary } = self;
        // A program can't be run while it's open for writing.
        drop(file);

        temporary.0.iter().try_for_each(|name| fs::rename(name, &path))?;
        temporary.0 = None;
        Ok(())
    }

    /// Puts the new content in place, so that it survives a power loss.
    pub fn commit_synced(self) -> io::Result<()> {
        let directory = self.path.with_file_name(".");
        self.file.sync_all()?;
        self.commit()?;

        match File::open(directory)?.sync_all() {
            // Some network and shared folders can't sync a directory.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        }
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Some(name) = &self.0 {
            let _ = fs::remove_file(name);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn an_abandoned_write_leaves_the_old_content_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        write(&path, b"old").unwrap();

        AtomicFile::create(&path, ORDINARY).unwrap().write_all(b"new").unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    }

    #[test]
    fn writers_of_one_file_do_not_mix() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        let mut slow = AtomicFile::create(&path, ORDINARY).unwrap();

        slow.write_all(b"slow").unwrap();
        write(&path, b"much quicker").unwrap();
        slow.commit_synced().unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"slow");
    }

    #[test]
    fn only_an_edit_follows_a_link_and_it_keeps_the_mode() {
        let dir = tempfile::tempdir().unwrap();
        let [path, link] = ["notes", "link"].map(|name| dir.path().join(name));
        write(&path, b"old").unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o750)).unwrap();
        symlink(&path, &link).unwrap();

        edit(&link, b"edited").unwrap();
        assert!(link.is_symlink());
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o750);

        write(&link, b"other").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"edited");
    }

    #[test]
    fn a_socket_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&path).unwrap();

        assert_eq!(write(&path, b"").unwrap_err().kind(), io::ErrorKind::AlreadyExists);
    }
}
