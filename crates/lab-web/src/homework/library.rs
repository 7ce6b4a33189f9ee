//! The student's handouts: the one that the server was started in, and those that they dropped on a page.
//!
//! A dropped zip is unpacked to an ordinary handout directory, which the command line can use too. Pages know a handout by
//! a key, never by its path.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;
use std::{fs, io};

use classroom::{Files, archive};
use serde_json::{Value, json};

use crate::message::Assigned;
use lab_learner::active_lab::ActiveLab;
use lab_learner::active_lab::homework::Homework;
use lab_learner::progress_file::{ProgressError, ProgressFile};
use lab_runner::content::Content;
use lab_runner::digest;
use lab_runner::error::CliError;
use lab_runner::folder::ASSIGNMENT;

/// The maximum size of a handout's zip, in MiB. [`Files`] limits what it unpacks to.
const MAX_ZIP_MIB: usize = 5;
/// The maximum number of dropped handouts.
const MAX_HANDOUTS: usize = 200;
/// The number of hex digits that tell handouts apart.
const KEY_DIGITS: usize = 12;

/// Why a handout can't be used.
#[derive(Debug, thiserror::Error)]
pub enum HandoutError {
    #[error("`{0}` is larger than {MAX_ZIP_MIB} MiB, so it isn't a handout. Choose the .zip file from your teacher.")]
    TooLarge(String),
    #[error(
        "`{0}` isn't a handout, because it has no {ASSIGNMENT} for students. Choose the .zip file from your teacher."
    )]
    NotAHandout(String),
    #[error("`{0}` has several handouts. Choose the .zip file that has only yours.")]
    Several(String),
    #[error("`{name}` can't be opened: {reason}\nDownload it again, or ask your teacher for a new copy.")]
    Damaged { name: String, reason: String },
    #[error("You have {MAX_HANDOUTS} handouts, which is the limit. Remove old ones from {}.", .0.display())]
    Full(PathBuf),
    #[error("This handout isn't here. Drop its .zip file on this page, or run `swarmlab serve` in its folder.")]
    Unknown,
    #[error("Your latest work isn't packed yet. Press “Replay and pack” first.")]
    NotPacked,
    #[error("can't store the handout: {0}")]
    Io(#[from] io::Error),
    #[error(transparent)]
    NoHome(#[from] ProgressError),
    #[error(transparent)]
    Unreadable(#[from] CliError),
}

/// A parsed handout, and when its settings were last changed.
type Parsed = (Option<SystemTime>, Arc<Homework>);

/// The student's handouts.
pub struct Library {
    started_in: Option<PathBuf>,
    parsed: Mutex<BTreeMap<PathBuf, Parsed>>,
}

impl Library {
    pub fn new(started_in: Option<&Path>) -> Self {
        Self { started_in: started_in.and_then(|folder| folder.canonicalize().ok()), parsed: Mutex::default() }
    }

    /// Returns each handout's key and title. The homework page opens the first by default.
    pub fn list(&self) -> Value {
        self.folders().iter().map(|folder| json!({ "key": key_of(folder), "title": title_of(folder) })).collect()
    }

    /// Returns the handout with this key.
    pub fn open(&self, key: &str) -> Result<Arc<Homework>, HandoutError> {
        let folder = self.folders().into_iter().find(|folder| key_of(folder) == key).ok_or(HandoutError::Unknown)?;
        let changed = modified(&folder);

        let mut parsed = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, homework)) = parsed.get(&folder).filter(|(read, _)| *read == changed) {
            return Ok(Arc::clone(homework));
        }

        let homework = Arc::new(Homework::read(&folder)?);
        parsed.insert(folder, (changed, Arc::clone(&homework)));
        Ok(homework)
    }

    /// Returns the exercise that a lab was opened for, or `None` if the lab is the book's.
    pub fn exercise_of(&self, active: &ActiveLab) -> Option<Assigned> {
        Some(Assigned { handout: key_of(&active.homework()?.folder), exercise: active.name().to_owned() })
    }

    /// Returns an exercise of the handout that the server was started in.
    pub fn assigned(&self, exercise: &str) -> Option<Assigned> {
        Some(Assigned { handout: key_of(self.started_in.as_ref()?), exercise: exercise.to_owned() })
    }

    /// Returns the title of a lab's exercise, or else of its chapter.
    pub fn title_of(&self, active: &ActiveLab) -> String {
        active.exercise().map_or(&active.lab.title, |exercise| &exercise.title).clone()
    }

    /// Unpacks a handout and returns its key. If the same handout is already here, the work in it is kept.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    pub fn import(&self, name: &str, bytes: &[u8]) -> Result<String, HandoutError> {
        let files = unpack(name, bytes)?;
        let root = ProgressFile::handouts_dir()?;
        fs::create_dir_all(&root)?;

        let staging = tempfile::tempdir_in(&root)?;
        let unpacked = staging.path().join("handout");
        for (path, content) in files.iter() {
            let path = unpacked.join(path);
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(path, content)?;
        }
        let id = validate(name, &unpacked)?.class.assignment.id;

        let folder = root.join(folder_name(&id, &files));
        if !folder.exists() {
            if fs::read_dir(&root)?.count() > MAX_HANDOUTS {
                return Err(HandoutError::Full(root));
            }
            fs::rename(unpacked, &folder)?;
        }
        Ok(key_of(&folder.canonicalize()?))
    }

    /// Returns the directory that the server was started in, then that of the last lab, then the others, newest first.
    fn folders(&self) -> Vec<PathBuf> {
        let entries = ProgressFile::handouts_dir().ok().and_then(|root| fs::read_dir(root).ok()).into_iter().flatten();
        let mut dropped: Vec<PathBuf> =
            entries.flatten().filter_map(|entry| entry.path().canonicalize().ok()).collect();
        dropped.sort_by_cached_key(|folder| std::cmp::Reverse(modified(folder)));
        let last = ProgressFile::load().ok().and_then(|progress_file| progress_file.last()?.labs.clone());

        let mut folders = Vec::new();
        for folder in self.started_in.iter().cloned().chain(last).chain(dropped) {
            if !folders.contains(&folder) && Content::is_handout(&folder) {
                folders.push(folder);
            }
        }
        folders
    }
}

/// Returns the files of the one handout in an archive.
fn unpack(name: &str, bytes: &[u8]) -> Result<Files, HandoutError> {
    if bytes.len() > MAX_ZIP_MIB << 20 {
        return Err(HandoutError::TooLarge(name.to_owned()));
    }
    if !archive::is_archive(bytes) {
        return Err(HandoutError::Damaged { name: name.to_owned(), reason: "it isn't a .zip file".to_owned() });
    }

    let (files, problems) = archive::unpack(name, bytes);
    if let Some(problem) = problems.into_iter().next() {
        return Err(HandoutError::Damaged { name: name.to_owned(), reason: problem.found });
    }

    let paths = files.iter().map(|(path, _)| path.rsplit_once('/').unwrap_or(("", path)));
    let folders: Vec<&str> = paths.filter(|(_, file)| *file == ASSIGNMENT).map(|(folder, _)| folder).collect();
    match folders[..] {
        [] => Err(HandoutError::NotAHandout(name.to_owned())),
        [folder] => Ok(files.below(folder)),
        _ => Err(HandoutError::Several(name.to_owned())),
    }
}

fn validate(name: &str, folder: &Path) -> Result<Homework, HandoutError> {
    if !Content::is_handout(folder) {
        return Err(HandoutError::NotAHandout(name.to_owned()));
    }

    Homework::read(folder).map_err(|error| HandoutError::Damaged {
        name: name.to_owned(),
        // The temporary directory means nothing to the student.
        reason: error.to_string().replace(&format!("{}/", folder.display()), ""),
    })
}

fn key_of(folder: &Path) -> String {
    digest::key(&[folder.as_os_str().as_encoded_bytes()])[..KEY_DIGITS].to_owned()
}

/// Reads a handout's title without parsing its labs.
fn title_of(folder: &Path) -> String {
    let settings = fs::read_to_string(folder.join(ASSIGNMENT)).ok().and_then(|text| text.parse::<toml::Table>().ok());
    let title = settings.as_ref().and_then(|settings| settings.get("title")?.as_str());
    title.map_or_else(|| folder.display().to_string(), str::to_owned)
}

fn modified(folder: &Path) -> Option<SystemTime> {
    fs::metadata(folder.join(ASSIGNMENT)).and_then(|file| file.modified()).ok()
}

/// Names a handout's folder after its assignment and a digest of its files.
fn folder_name(assignment_id: &str, files: &Files) -> String {
    let parts: Vec<&[u8]> = files.iter().flat_map(|(path, content)| [path.as_bytes(), content]).collect();
    let stem: String = assignment_id.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
    format!("{stem}-{}", &digest::key(&parts)[..KEY_DIGITS])
}
