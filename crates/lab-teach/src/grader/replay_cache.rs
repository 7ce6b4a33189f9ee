//! Caches the result of running each answer, in a directory next to the reports. With the cache, an interrupted grading
//! run can resume, and answers don't have to run again when points or dates change. Each result is written atomically
//! to its own file, whose name is a hash of all the inputs that affect the result.

use std::io;
use std::path::PathBuf;

use lab_runner::replay::Replayed;
use serde::{Deserialize, Serialize};

use super::output::{create_dir, replace};
use versioned_file::FileFormat;

const FORMAT: FileFormat = FileFormat { name: "the cached grading result", version: 1, max_bytes: 64 << 20 };

/// A directory that caches the results of running students' answers.
pub struct ReplayCache {
    folder: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct File<T> {
    format_version: u32,
    #[serde(flatten)]
    replay: T,
}

impl ReplayCache {
    /// Opens the cache in `folder`, creating it if necessary.
    pub fn open(folder: PathBuf) -> io::Result<Self> {
        create_dir(&folder)?;
        Ok(Self { folder })
    }

    /// Opens another run's cache for reading.
    pub fn existing(folder: PathBuf) -> Self {
        Self { folder }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.folder.join(format!("{key}.json"))
    }

    /// Returns the cached result of running an answer. A file that is damaged or was written by a newer swarmlab counts
    /// as missing, so that it can't block grading.
    pub fn get(&self, key: &str) -> Option<Replayed> {
        FORMAT.read::<File<Replayed>>(&self.path(key)).ok()?.map(|file| file.replay)
    }

    /// Stores a replay.
    ///
    /// # Errors
    /// Fails if a damaged or newer file exists for `key`, and leaves that file unchanged.
    pub fn put(&self, key: &str, replay: &Replayed) -> io::Result<()> {
        if let Err(error) = FORMAT.read::<File<Replayed>>(&self.path(key)) {
            return Err(io::Error::other(
                error.with_remedy("delete the file. Until then, the result for this answer can't be cached"),
            ));
        }
        let file = File { format_version: FORMAT.version, replay };
        replace(&self.path(key), &serde_json::to_vec(&file)?)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use classroom::grade::Replay;

    #[test]
    fn stores_replays_and_reports_damaged_files_without_overwriting_them() {
        let folder = tempfile::tempdir().unwrap();
        let cache = ReplayCache::open(folder.path().join("replays")).unwrap();
        let replay = Replay { exercise: "a".into(), commands: vec![], checks: vec![], trouble: None };
        let replay = Replayed { replay, doubt: None };
        assert_eq!(cache.get("k"), None);
        cache.put("k", &replay).unwrap();
        assert_eq!(cache.get("k"), Some(replay.clone()));
        std::fs::write(cache.path("k"), "{\"format_version\": 1, \"rep").unwrap();
        assert_eq!(cache.get("k"), None);
        let error = cache.put("k", &replay).unwrap_err().to_string();
        assert!(error.contains("k.json is damaged"), "{error}");
        assert_eq!(std::fs::read_to_string(cache.path("k")).unwrap(), "{\"format_version\": 1, \"rep");
    }
}
