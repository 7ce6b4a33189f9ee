//! A learner's work as one file, which moves between browsers, installations and releases: their progress, the files in
//! the nodes' home directories, and their handouts with the recorded commands.
//!
//! Clusters aren't part of it. `start` rebuilds a lab from the progress, and then [returns the files](crate::own_files).

mod cache;
mod collect;
mod file;
mod import;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use versioned_file::{FileFormat, FormatError};

use crate::progress_file::StepProgress;
pub use cache::FileCache;
pub use file::File;
pub use import::Imported;
use lab_runner::error::CliError;

/// The maximum size of the JSON, in bytes.
pub const MAX_JSON_BYTES: usize = 32 << 20;
const FORMAT: FileFormat = FileFormat { name: "the work file", version: 1, max_bytes: MAX_JSON_BYTES as u64 };
const MAX_FILES: usize = 5000;
const MAX_PATH_BYTES: usize = 500;

/// The directory of `CHAPTER/NODE/PATH` in [`Work::files`].
const HOMES: &str = "homes";
/// The directory of `HANDOUT/PATH` in [`Work::files`].
const HANDOUTS: &str = "handouts";

/// The content of a work file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    format_version: u32,
    /// The progress, by chapter.
    pub chapters: BTreeMap<String, Chapter>,
    /// The book's chapter whose lab was opened last.
    #[serde(default)]
    pub last_chapter: Option<String>,
    /// The files, as `homes/CHAPTER/NODE/PATH` and `handouts/HANDOUT/PATH`.
    pub files: BTreeMap<String, File>,
    /// The incidents that the learner has opened.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub practice: Vec<lab_incident::Attempt>,
    /// Some of the files that aren't included, each with the reason.
    #[serde(default)]
    pub left_out: Vec<String>,
}

/// The progress in one chapter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chapter {
    /// The progress, by step id.
    pub steps: BTreeMap<String, StepProgress>,
    /// The step that the learner last worked on.
    #[serde(default)]
    pub last_step: Option<String>,
}

/// Why work can't be moved.
#[derive(Debug, thiserror::Error)]
enum WorkError {
    #[error("{}", .0.with_remedy("export your work again, and import the new file"))]
    Format(#[from] FormatError),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
}

impl WorkError {
    fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

impl From<WorkError> for CliError {
    fn from(error: WorkError) -> Self {
        Self::other(error)
    }
}

impl Work {
    /// Reads a work file.
    ///
    /// # Errors
    /// Fails if the file is missing, damaged or from a newer swarmlab.
    pub fn read(path: &Path) -> Result<Self, CliError> {
        let file = fs::File::open(path).map_err(WorkError::at(path))?;
        Ok(Self::parse(path, io::BufReader::new(file))?)
    }

    /// Writes a work file that only its owner can read, because the nodes' files may hold secrets.
    #[allow(clippy::disallowed_methods, reason = "the user named this one file")]
    pub fn write(&self, path: &Path) -> Result<(), CliError> {
        let written = std::path::absolute(path).and_then(|path| versioned_file::write(&path, self));
        Ok(written.map_err(WorkError::at(path))?)
    }

    fn parse(path: &Path, mut source: impl io::BufRead) -> Result<Self, WorkError> {
        let mark = "\u{feff}".as_bytes();
        if source.fill_buf().map_err(WorkError::at(path))?.starts_with(mark) {
            source.consume(mark.len());
        }

        let work: Self = FORMAT.parse(path, source)?;
        if work.files.len().max(work.chapters.len()) > MAX_FILES {
            return Err(FORMAT.damaged(path, format!("it has more than {MAX_FILES} files or chapters")).into());
        }

        let bad_chapter = work.chapters.keys().chain(&work.last_chapter).find(|id| !is_file_name(id));
        match bad_chapter.or_else(|| work.files.keys().find(|path| !is_valid_path(path))) {
            Some(name) => Err(FORMAT.damaged(path, format!("{name:?} isn't a valid name")).into()),
            None => Ok(work),
        }
    }

    /// Returns this work without the chapters and files that are the same in `before`.
    pub fn changes_since(&self, before: &Self) -> Self {
        Self {
            format_version: self.format_version,
            chapters: changed(&self.chapters, &before.chapters),
            last_chapter: self.last_chapter.clone(),
            files: changed(&self.files, &before.files),
            practice: self.practice.clone(),
            left_out: self.left_out.clone(),
        }
    }
}

fn changed<T: Clone + PartialEq>(now: &BTreeMap<String, T>, before: &BTreeMap<String, T>) -> BTreeMap<String, T> {
    let differing = now.iter().filter(|(key, value)| before.get(*key) != Some(value));
    differing.map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && name.len() <= 255 && !name.contains(|c: char| c == '/' || c.is_control())
}

fn is_valid_path(path: &str) -> bool {
    let names: Vec<&str> = path.split('/').collect();
    let has_place = matches!(names[..], [HOMES, _, _, _, ..] | [HANDOUTS, _, _, ..]);
    has_place && path.len() <= MAX_PATH_BYTES && names.into_iter().all(is_file_name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn parse(bytes: &[u8]) -> Result<Work, WorkError> {
        Work::parse(Path::new("work.json"), bytes)
    }

    #[test]
    fn paths_stay_inside_a_home_or_a_handout() {
        let with =
            |path: &str| json!({ "format_version": 1, "chapters": {}, "files": { path: { "mode": 420, "text": "" } } });
        for path in ["homes/chapter-1/manager1/메모.txt", "handouts/week-1/.typed.json"] {
            parse(format!("\u{feff}{}", with(path)).as_bytes()).unwrap();
        }
        for path in ["/etc/x", "progress.json", "homes/a/b", "homes/a/../../x", "handouts//x", "handouts/a/\u{1b}"] {
            let error = parse(with(path).to_string().as_bytes()).unwrap_err().to_string();
            assert!(error.contains("isn't a valid name"), "{error}");
        }
    }

    #[test]
    fn any_content_round_trips_and_a_truncated_file_is_refused() {
        let mut random = fastrand::Rng::with_seed(52);
        for _ in 0..300 {
            let highest = [b'\n', b'~', u8::MAX][random.usize(..3)];
            let content = (0..random.usize(..6)).map(|_| random.u8(..=highest)).collect();
            let files = [("homes/a/b/c".to_owned(), File::new(0o600, content))].into();
            let work = Work { format_version: 1, files, ..Work::default() };

            let json = serde_json::to_vec(&work).unwrap();
            assert_eq!(parse(&json).unwrap(), work);
            assert!(parse(&json[..random.usize(..json.len())]).is_err());
        }
    }
}
