//! Blob uploads. An upload may span any number of requests, each of which appends to a file in the repository. The file
//! becomes a blob once its digest is verified. An interrupted upload can be resumed, even after the registry restarts.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use ring::digest::{Context, SHA256};

use super::disk::Store;
use super::names::{Digest, Name, UploadId};

/// The maximum number of uploads whose running hash is kept in memory. If an upload's hash isn't in memory, it is
/// recomputed from the upload's file.
const MAX_CACHED: usize = 1000;
/// Uploads that have been idle for this long are purged, as in Docker's registry.
const MAX_IDLE_TIME: Duration = Duration::from_hours(7 * 24);

/// The hash state and length of the data received so far.
#[derive(Clone)]
struct Progress {
    hash: Context,
    length: u64,
}

impl Progress {
    fn new() -> Self {
        Self { hash: Context::new(&SHA256), length: 0 }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.length += bytes.len() as u64;
    }
}

/// The in-memory state of uploads.
#[derive(Default)]
pub struct Uploads {
    /// The progress of each upload, or `None` while a request is writing to it.
    known: Mutex<HashMap<UploadId, Option<Progress>>>,
}

/// Why an upload cannot be written to.
#[derive(Debug)]
pub enum OpenError {
    Unknown,
    /// Another request is writing to it.
    Busy,
    Failed(io::Error),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        if error.kind() == ErrorKind::NotFound { Self::Unknown } else { Self::Failed(error) }
    }
}

/// An upload that is open for writing by one request.
pub struct Upload<'a> {
    uploads: &'a Uploads,
    id: UploadId,
    folder: PathBuf,
    file: File,
    progress: Progress,
    /// Whether to discard the cached progress on drop.
    ended: bool,
}

fn folder(store: &Store, name: &Name, id: &UploadId) -> PathBuf {
    store.repository(name).join("_uploads").join(id.as_str())
}

impl Uploads {
    fn known(&self) -> MutexGuard<'_, HashMap<UploadId, Option<Progress>>> {
        crate::lock(&self.known)
    }

    /// Starts a new upload.
    pub fn begin(&self, store: &Store, name: &Name) -> io::Result<UploadId> {
        let id = UploadId::generate()?;
        let folder = folder(store, name, &id);
        fs::create_dir_all(&folder)?;
        File::create(folder.join("data"))?;
        Ok(id)
    }

    /// Opens an upload for appending.
    pub fn open(&self, store: &Store, name: &Name, id: &UploadId) -> Result<Upload<'_>, OpenError> {
        let folder = folder(store, name, id);
        let file = OpenOptions::new().read(true).write(true).open(folder.join("data"))?;
        let cached = self.claim(id)?;

        // Dropping the upload releases the claim. `ended` stays `true` until the progress is known, so that a failure
        // to hash the file doesn't cache a wrong state.
        let mut upload = Upload { uploads: self, id: id.clone(), folder, file, progress: Progress::new(), ended: true };
        upload.progress = match cached {
            Some(progress) => progress,
            None => hashed(&mut upload.file)?,
        };
        upload.ended = false;

        // Discard any partially written chunk.
        upload.file.set_len(upload.length())?;
        upload.file.seek(SeekFrom::Start(upload.length()))?;
        Ok(upload)
    }

    /// Marks an upload as being written to, and returns its progress if that is cached.
    fn claim(&self, id: &UploadId) -> Result<Option<Progress>, OpenError> {
        let mut known = self.known();
        if known.len() >= MAX_CACHED {
            known.retain(|_, progress| progress.is_none());
        }

        match known.insert(id.clone(), None) {
            Some(None) => Err(OpenError::Busy),
            cached => Ok(cached.flatten()),
        }
    }

    /// Removes abandoned uploads.
    pub fn clean(store: &Store) {
        store.visit(&mut |_, repository| {
            let uploads = fs::read_dir(repository.join("_uploads")).into_iter().flatten().flatten();
            for folder in uploads.map(|entry| entry.path()).filter(|folder| is_abandoned(folder)) {
                let _ = fs::remove_dir_all(folder);
            }
        });
    }
}

fn is_abandoned(folder: &Path) -> bool {
    // Use the directory's timestamp if the data file is missing. That happens if the registry was killed just after
    // moving the file into the blob store.
    let metadata = fs::metadata(folder.join("data")).or_else(|_| fs::metadata(folder));
    let Ok(modified) = metadata.and_then(|metadata| metadata.modified()) else { return false };
    SystemTime::now().duration_since(modified).is_ok_and(|age| age > MAX_IDLE_TIME)
}

fn hashed(file: &mut File) -> io::Result<Progress> {
    let mut progress = Progress::new();
    let mut piece = vec![0; 64 << 10];
    loop {
        let read = file.read(&mut piece)?;
        if read == 0 {
            return Ok(progress);
        }
        progress.add(&piece[..read]);
    }
}

impl Upload<'_> {
    /// Returns the number of bytes received.
    pub fn length(&self) -> u64 {
        self.progress.length
    }

    /// Appends data to the upload.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.progress.add(bytes);
        Ok(())
    }

    /// Stores the upload as a blob if it matches `digest`, and discards it otherwise. Returns whether it matched.
    pub fn finish(mut self, store: &Store, name: &Name, digest: &Digest) -> io::Result<bool> {
        let right = Digest::from_hash(self.progress.hash.clone()) == *digest;
        if right {
            self.file.sync_data()?;
            store.commit_blob(name, digest, &self.folder.join("data"))?;
        }
        self.remove();
        Ok(right)
    }

    /// Cancels the upload and deletes its data.
    pub fn remove(&mut self) {
        let _ = fs::remove_dir_all(&self.folder);
        self.ended = true;
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        let mut known = self.uploads.known();
        match self.ended {
            true => known.remove(&self.id),
            false => known.insert(self.id.clone(), Some(self.progress.clone())),
        };
    }
}
