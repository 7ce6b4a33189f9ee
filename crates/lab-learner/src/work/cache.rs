//! Reads a learner's files only if they have changed. The online book collects them after every pause in typing.

use std::collections::BTreeMap;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, io};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};

use super::File;

/// File times are coarse, so a file that changed this recently could change again and keep its [`Stamp`].
const TIME_RESOLUTION: Duration = Duration::from_secs(2);

/// Identifies one version of a file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp {
    device: u64,
    inode: u64,
    pub(super) size: u64,
    /// The `ctime`, since the epoch. Unlike the `mtime`, it covers `chmod`, and `cp -p` can't set it.
    changed: Duration,
}

impl Stamp {
    pub(super) fn of(metadata: &fs::Metadata) -> Self {
        let changed = Duration::new(metadata.ctime() as u64, metadata.ctime_nsec() as u32);
        Self { device: metadata.dev(), inode: metadata.ino(), size: metadata.len(), changed }
    }
}

/// The files that were read when the work was last collected.
#[derive(Default)]
pub struct FileCache {
    previous: BTreeMap<Stamp, File>,
    current: BTreeMap<Stamp, File>,
    /// Only files that last changed before this time, since the epoch, are cached.
    cutoff: Duration,
}

impl FileCache {
    /// Starts a collection, and forgets the files that the last one didn't use.
    pub(super) fn begin(&mut self, now: SystemTime) {
        self.previous = std::mem::take(&mut self.current);
        self.cutoff = now.duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(TIME_RESOLUTION);
    }

    /// Returns up to `max_bytes` of the file that was found at `path` with this stamp.
    pub(super) fn read(&mut self, path: &Path, stamp: Stamp, max_bytes: u64) -> io::Result<File> {
        let (stamp, file) = match self.previous.get(&stamp) {
            Some(file) => (stamp, file.clone()),
            None => read_from_disk(path, max_bytes)?,
        };

        if stamp.changed < self.cutoff {
            self.current.insert(stamp, file.clone());
        }
        Ok(file)
    }
}

fn read_from_disk(path: &Path, max_bytes: u64) -> io::Result<(Stamp, File)> {
    // A running node may have replaced the file with a link or a pipe.
    let file = fs::File::options().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path)?;
    let metadata = file.metadata()?;

    let mut content = Vec::with_capacity(metadata.len().min(max_bytes) as usize);
    file.take(max_bytes).read_to_end(&mut content)?;
    Ok((Stamp::of(&metadata), File::new(metadata.mode(), content)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_a_changed_or_recent_file_is_read_again() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("note");
        let mut cache = FileCache::default();
        let mut read_at_age = |age: Duration| {
            let stamp = Stamp::of(&fs::metadata(&path).unwrap());
            cache.begin(UNIX_EPOCH + stamp.changed + age);
            cache.read(&path, stamp, 100).unwrap().content
        };

        // A file that had only just changed when it was cached is read again, which yields a new allocation.
        fs::write(&path, "tea").unwrap();
        let recent = read_at_age(Duration::ZERO);
        let settled = read_at_age(TIME_RESOLUTION * 2);
        assert!(!std::sync::Arc::ptr_eq(&recent, &settled));

        // Once it is old enough, every read returns the cached allocation.
        for _ in 0..3 {
            assert!(std::sync::Arc::ptr_eq(&settled, &read_at_age(TIME_RESOLUTION * 2)));
        }

        // A change invalidates the cached content.
        fs::write(&path, "coffee").unwrap();
        assert_eq!(read_at_age(TIME_RESOLUTION * 2).as_slice(), b"coffee");
    }
}
