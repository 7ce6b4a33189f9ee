//! Caches the result of running each answer, in a directory next to the reports. With the cache, an interrupted grading
//! run can resume, and answers don't have to run again when points or dates change. Each result is written atomically
//! to its own file, whose name is a hash of all the inputs that affect the result.

use std::path::{Path, PathBuf};

use lab_runner::error::CliError;
use lab_runner::output::OutputDir;
use lab_runner::replay::Replayed;
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

const FORMAT: FileFormat = FileFormat { name: "the cached grading result", version: 1, max_bytes: 64 << 20 };

/// The cache's name in the directory of the reports.
pub const DIR: &str = "replays";

#[derive(Serialize, Deserialize)]
struct File<T> {
    format_version: u32,
    #[serde(flatten)]
    replay: T,
}

fn name(key: &str) -> PathBuf {
    Path::new(DIR).join(format!("{key}.json"))
}

/// Returns the result that a run with the output directory `out` has cached. A file that is damaged or was written by a
/// newer swarmlab counts as missing, so that it can't block grading.
pub fn get(out: &Path, key: &str) -> Option<Replayed> {
    FORMAT.read::<File<Replayed>>(&out.join(name(key))).ok()?.map(|file| file.replay)
}

/// Stores a replay.
///
/// # Errors
/// Fails if a damaged or newer file exists for `key`, and leaves that file unchanged.
pub fn put(out: &OutputDir, key: &str, replay: &Replayed) -> Result<(), CliError> {
    if let Err(error) = FORMAT.read::<File<Replayed>>(&out.path().join(name(key))) {
        let message = error.with_remedy("delete the file. Until then, the result for this answer can't be cached");
        return Err(CliError::explained(message, error));
    }

    let file = File { format_version: FORMAT.version, replay };
    out.cache(&name(key), &serde_json::to_vec(&file).map_err(CliError::other)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use classroom::grade::Replay;

    #[test]
    fn stores_replays_and_reports_damaged_files_without_overwriting_them() {
        let folder = tempfile::tempdir().unwrap();
        let out = OutputDir::open(folder.path(), lab_runner::output::Kind::Grades, &[]).unwrap();
        let replay = Replay { exercise: "a".into(), commands: vec![], checks: vec![], trouble: None };
        let replay = Replayed { replay, doubt: None };
        assert_eq!(get(out.path(), "k"), None);
        put(&out, "k", &replay).unwrap();
        assert_eq!(get(out.path(), "k"), Some(replay.clone()));
        std::fs::write(out.path().join(name("k")), "{\"format_version\": 1, \"rep").unwrap();
        assert_eq!(get(out.path(), "k"), None);
        let error = put(&out, "k", &replay).unwrap_err().to_string();
        assert!(error.contains("k.json is damaged"), "{error}");
        assert_eq!(std::fs::read_to_string(out.path().join(name("k"))).unwrap(), "{\"format_version\": 1, \"rep");
    }
}
