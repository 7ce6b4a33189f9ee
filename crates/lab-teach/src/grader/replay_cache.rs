//! What replays showed, kept beside the reports: a run that was interrupted goes on where it was, and a change of points or
//! dates costs no replay. One file for each, replaced as a whole, by a name that changes with anything that a replay depends on.

use std::path::PathBuf;
use std::{fs, io};

use classroom::grade::Replay;
use serde::{Deserialize, Serialize};

use versioned_file::{FileFormat, replace};

const FORMAT: FileFormat = FileFormat { name: "the cached replay", version: 1, max_bytes: 64 << 20 };

/// The folder of the replays.
pub struct Kept {
    folder: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct File<T> {
    format_version: u32,
    replay: T,
}

impl Kept {
    /// Those in this folder, which is made.
    pub fn open(folder: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&folder)?;
        Ok(Self { folder })
    }

    fn path(&self, key: &str) -> PathBuf {
        self.folder.join(format!("{key}.json"))
    }

    /// What a replay showed. A damaged or newer file counts as missing, so that it can't hold up grading.
    pub fn get(&self, key: &str) -> Option<Replay> {
        FORMAT.read::<File<Replay>>(&self.path(key)).ok()?.map(|file| file.replay)
    }

    /// Keeps what a replay showed.
    ///
    /// # Errors
    /// A damaged or newer file in its place is named and left untouched.
    pub fn put(&self, key: &str, replay: &Replay) -> io::Result<()> {
        if let Err(error) = FORMAT.read::<File<Replay>>(&self.path(key)) {
            return Err(io::Error::other(error.with_remedy("delete it; until then its answer is replayed every time")));
        }
        let file = File { format_version: FORMAT.version, replay };
        replace(&self.path(key), &serde_json::to_vec(&file)?)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_replay_is_found_again_and_a_damaged_one_is_named_and_left_untouched() {
        let folder = tempfile::tempdir().unwrap();
        let kept = Kept::open(folder.path().join("replays")).unwrap();
        let replay = Replay { exercise: "a".into(), commands: vec![], checks: vec![], trouble: None };
        assert_eq!(kept.get("k"), None);
        kept.put("k", &replay).unwrap();
        assert_eq!(kept.get("k"), Some(replay.clone()));
        fs::write(kept.path("k"), "{\"format_version\": 1, \"rep").unwrap();
        assert_eq!(kept.get("k"), None);
        let error = kept.put("k", &replay).unwrap_err().to_string();
        assert!(error.contains("k.json is damaged"), "{error}");
        assert_eq!(fs::read_to_string(kept.path("k")).unwrap(), "{\"format_version\": 1, \"rep");
    }
}
