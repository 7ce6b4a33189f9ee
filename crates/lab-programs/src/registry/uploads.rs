//! Blob uploads. An upload may span any number of requests, each of which appends to a file in the repository. The file
//! becomes a blob once its digest is verified. An interrupted upload can be resumed, even after the registry restarts.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use ring::digest::{Context, SHA256};

use super::disk::Store;
use super::names::{Digest, Name, UploadId};

/// The maximum number of uploads whose running hash is kept in memory. If an upload's hash isn't in memory, it is
/// recomputed from the upload's file.
const MAX_CACHED: usize = 1000;
/// Uploads that have been idle for this long are purged, as in Docker's registry.
const MAX_IDLE_TIME: Duration = Duration::from_secs(7 * 24 * 3600);

/// The hash state and length of the data received so far.
type Progress = (Context, u64);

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
        // A poisoned lock can be ignored, because every update is a single step and can't leave the map inconsistent.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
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
        let known = {
            let mut known = self.known();
            if known.len() >= MAX_CACHED {
                known.retain(|_, progress| progress.is_none());
            }
            match known.insert(id.clone(), None) {
                Some(None) => return Err(OpenError::Busy),
                Some(progress) => progress,
                None => None,
            }
        };
        let (ended, progress) = (known.is_none(), known.unwrap_or_else(|| (Context::new(&SHA256), 0)));
        let mut upload = Upload { uploads: self, id: id.clone(), folder, file, progress, ended };
        if upload.ended {
            // `ended` stays `true` until hashing succeeds, so that an incorrect hash state isn't cached after a
            // failure.
            upload.progress = hashed(&mut upload.file)?;
            upload.ended = false;
        }
        // Discard any partially written chunk.
        upload.file.set_len(upload.progress.1)?;
        upload.file.seek(SeekFrom::Start(upload.progress.1))?;
        Ok(upload)
    }

    /// Removes abandoned uploads.
    pub fn clean(store: &Store) {
        let old = |folder: &PathBuf| {
            // Use the directory's timestamp if the data file is missing. That happens if the registry was killed just
            // after moving the file into the blob store.
            let data = fs::metadata(folder.join("data")).or_else(|_| fs::metadata(folder));
            let touched = data.and_then(|data| data.modified());
            touched.is_ok_and(|at| SystemTime::now().duration_since(at).is_ok_and(|age| age > MAX_IDLE_TIME))
        };
        store.visit(&mut |_, repository| {
            let uploads = fs::read_dir(repository.join("_uploads")).into_iter().flatten().flatten();
            for folder in uploads.map(|entry| entry.path()).filter(old) {
                let _ = fs::remove_dir_all(folder);
            }
        });
    }
}

fn hashed(file: &mut File) -> io::Result<Progress> {
    let (mut hash, mut length) = (Context::new(&SHA256), 0);
    let mut piece = vec![0; 64 << 10];
    loop {
        let read = file.read(&mut piece)?;
        if read == 0 {
            return Ok((hash, length));
        }
        hash.update(&piece[..read]);
        length += read as u64;
    }
}

impl Upload<'_> {
    /// Returns the number of bytes received.
    pub fn length(&self) -> u64 {
        self.progress.1
    }

    /// Appends data to the upload.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.progress.0.update(bytes);
        self.progress.1 += bytes.len() as u64;
        Ok(())
    }

    /// Stores the upload as a blob if it matches `digest`, and discards it otherwise. Returns whether it matched.
    pub fn finish(mut self, store: &Store, name: &Name, digest: &Digest) -> io::Result<bool> {
        let right = Digest::from_hash(self.progress.0.clone()) == *digest;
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
