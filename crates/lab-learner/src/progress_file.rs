//! The progress file, which stores what a learner has done and which lab is open. It is small and is replaced
//! atomically.
//!
//! The learner's commands and the [lab daemon](crate::daemon) modify it concurrently. To avoid lost updates,
//! [`ProgressFile::edit`] does each read-modify-write under a lock.
//!
//! Progress is keyed by chapter and step ID. It is never used for grading, which replays commands on a fresh cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use lab::{Capabilities, Lab, Progress, ProgressEvent};
pub use lab::{StepProgress, StepState};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use lab_cluster::engine;
use lab_runner::content::Content;
use lab_runner::states::Difference;
use student::Student;

pub mod student;

/// The ID of the lab in which a learner works on an incident.
pub const INCIDENT_LAB: &str = "open-incident";

/// The current version of the file format.
const FORMAT_VERSION: u32 = 1;
/// The lock file used by [`ProgressFile::lock_lab`].
const LAB_LOCK: &str = "open.lock";
const FILE: &str = "progress.json";
/// Whether this process has ever taken [`ProgressFile::lock_lab`]'s lock.
static HAS_LOCKED: AtomicBool = AtomicBool::new(false);

impl From<ProgressError> for lab_runner::error::CliError {
    fn from(error: ProgressError) -> Self {
        Self::Other(Box::new(error))
    }
}

/// An error from reading or writing the progress file.
#[derive(Debug, thiserror::Error)]
pub enum ProgressError {
    /// The file can't be read or written.
    #[error("can't access the progress file {}: {why}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        why: io::Error,
    },
    /// The file can't be parsed.
    #[error("the progress file {} is damaged ({why}); fix it, or rename it to start over", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The parse error.
        #[source]
        why: serde_json::Error,
    },
    /// The file was written by a newer swarmlab.
    #[error("the progress file {} was written by a newer swarmlab (format_version {version}; this one reads {FORMAT_VERSION}); upgrade swarmlab", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        version: u32,
    },
    /// Neither `XDG_STATE_HOME` nor `HOME` is set to an absolute path.
    #[error("can't find a directory for the progress file; set HOME or XDG_STATE_HOME")]
    NoHome,
    /// No lab is open.
    #[error(
        "no lab is open; `swarmlab list` shows the chapters, `swarmlab start CHAPTER` opens one, and `swarmlab start` reopens the last one"
    )]
    NotStarted,
}

/// The contents of the progress file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressFile {
    format_version: u32,
    /// The lab that is open.
    #[serde(default)]
    open: Option<Open>,
    /// The most recently closed lab.
    #[serde(default)]
    last: Option<Open>,
    /// Progress by chapter or assignment.
    #[serde(default)]
    chapters: BTreeMap<String, BTreeMap<String, StepProgress>>,
    /// The step that the learner last worked on, by chapter.
    #[serde(default, rename = "places")]
    last_steps: BTreeMap<String, String>,
    /// For each chapter, the last demo that passed in the background, if the learner hasn't been told about it yet.
    #[serde(default)]
    news: BTreeMap<String, String>,
    /// For each chapter, the directory from which its lab was last opened. Built-in chapters have no entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    origins: BTreeMap<String, PathBuf>,
    /// For each chapter, the step that swarmlab has prepared the cluster for. The entry is removed when that step
    /// passes.
    #[serde(default)]
    set_to: BTreeMap<String, String>,
    /// The objects that the learner created outside the steps in each stopped lab, by chapter.
    #[serde(default)]
    left: BTreeMap<String, Vec<String>>,
    /// The ways in which each chapter's cluster rightly differs from the recorded run, such as another solution.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    accepted: BTreeMap<String, BTreeSet<Difference>>,
    /// The class that the learner has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<Student>,
}

/// Identifies an open lab.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// The chapter, or the [lab of an exercise](exercise_lab).
    pub chapter: String,
    /// The engine that the lab runs on.
    pub engine: String,
    /// The directory that contains the chapters and labs, or `None` for the built-in ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labs: Option<PathBuf>,
    /// Whether swarmlab is still running earlier steps to prepare the cluster, or was interrupted while doing so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
}

impl Open {
    /// Creates the record for a lab that runs on `engine` and needs no more preparation.
    pub fn of(content: &Content, lab: &Lab, engine: &str) -> Self {
        let labs = content.folder().map(|folder| folder.canonicalize().unwrap_or_else(|_| folder.to_owned()));
        Self { chapter: lab.id.clone(), engine: engine.to_owned(), labs, unfinished: false }
    }
}

/// Returns the name of the learner's cluster for the lab with this id.
pub fn cluster_name(id: &str) -> String {
    // The name is part of a socket's path, so it has to be short.
    if let Some((_, exercise)) = split_exercise_lab(id) {
        return cluster_name(&format!("{exercise:.9}-{:.6}", lab_runner::digest::key(&[id.as_bytes()])));
    }

    let stem: String = id.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(20).collect();
    format!("lab-{stem}")
}

/// Returns the ID of the lab for one exercise of an assignment, whose progress is stored under `key`.
pub fn exercise_lab(key: &str, exercise: &str) -> String {
    format!("{exercise}@{key}")
}

/// Splits the ID from [`exercise_lab`] into the key and the exercise. Returns `None` for a chapter.
pub fn split_exercise_lab(id: &str) -> Option<(&str, &str)> {
    id.split_once('@').map(|(exercise, key)| (key, exercise))
}

/// Returns what a sentence calls a lab.
pub fn lab_in_words(id: &str) -> &str {
    if id == INCIDENT_LAB { "the incident" } else { lab_name(id) }
}

/// Returns the name of a lab that `swarmlab start` takes.
pub fn lab_name(id: &str) -> &str {
    split_exercise_lab(id).map_or(id, |(_, exercise)| exercise)
}

/// Returns the key under which a lab's steps are stored.
fn steps_key(id: &str) -> &str {
    split_exercise_lab(id).map_or(id, |(key, _)| key)
}

/// Returns swarmlab's directory in the user's state directory.
pub fn folder() -> Result<PathBuf, ProgressError> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/state")));
    state.map(|s| s.join("swarmlab")).ok_or(ProgressError::NoHome)
}

/// Takes an exclusive file lock, blocking until it is available.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
pub(crate) fn lock(folder: &Path, name: &str) -> Result<Flock<fs::File>, ProgressError> {
    let path = folder.join(name);
    let io = |why| ProgressError::Io { path: path.clone(), why };
    fs::create_dir_all(folder).map_err(io)?;
    let file = fs::File::options().create(true).truncate(false).write(true).open(&path).map_err(io)?;
    Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| io(errno.into()))
}

impl ProgressFile {
    /// Reads the progress file, or returns empty progress if it doesn't exist.
    pub fn load() -> Result<Self, ProgressError> {
        Self::read(&folder()?.join(FILE))
    }

    /// Returns the file's modification time, or `None` if it doesn't exist.
    pub fn modified() -> Option<std::time::SystemTime> {
        fs::metadata(folder().ok()?.join(FILE)).ok()?.modified().ok()
    }

    fn empty() -> Self {
        Self {
            format_version: FORMAT_VERSION,
            open: None,
            last: None,
            chapters: BTreeMap::new(),
            last_steps: BTreeMap::new(),
            news: BTreeMap::new(),
            origins: BTreeMap::new(),
            set_to: BTreeMap::new(),
            left: BTreeMap::new(),
            accepted: BTreeMap::new(),
            class: None,
        }
    }

    fn read(path: &Path) -> Result<Self, ProgressError> {
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }

        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::empty()),
            Err(why) => return Err(ProgressError::Io { path: path.to_owned(), why }),
        };

        // Watchers read the file at every poll, and it has rarely changed.
        static LATEST: Mutex<Option<(String, ProgressFile)>> = Mutex::new(None);
        let mut latest = LATEST.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, parsed)) = latest.as_ref().filter(|(before, _)| *before == text) {
            return Ok(parsed.clone());
        }

        let damaged = |why| ProgressError::Damaged { path: path.to_owned(), why };
        let Version { format_version: version } = serde_json::from_str(&text).map_err(damaged)?;
        if version > FORMAT_VERSION {
            return Err(ProgressError::Newer { path: path.to_owned(), version });
        }
        let parsed = serde_json::from_str(&text).map_err(damaged)?;
        Ok(latest.insert((text, parsed)).1.clone())
    }

    /// Applies `change` to the file's current contents, under a lock because other processes write it too.
    pub fn edit<T>(change: impl FnOnce(&mut Self) -> T) -> Result<T, ProgressError> {
        let folder = folder()?;
        let _lock = lock(&folder, "progress.lock")?;
        let path = folder.join(FILE);

        let mut progress_file = Self::read(&path)?;
        let before = progress_file.clone();
        let result = change(&mut progress_file);
        if progress_file != before {
            progress_file.write(&path)?;
        }
        Ok(result)
    }

    /// Takes the lock that serializes opening, closing and preparing a lab. Blocks until it is available.
    pub fn lock_lab() -> Result<Flock<fs::File>, ProgressError> {
        let guard = lock(&folder()?, LAB_LOCK)?;
        HAS_LOCKED.store(true, Ordering::SeqCst);
        Ok(guard)
    }

    /// Returns whether another process holds the lock of [`ProgressFile::lock_lab`]. Always false once this process has taken
    /// that lock.
    pub fn is_busy() -> bool {
        let file = folder().ok().and_then(|folder| fs::File::open(folder.join(LAB_LOCK)).ok());
        let free = |file| Flock::lock(file, FlockArg::LockSharedNonblock).is_ok();
        !HAS_LOCKED.load(Ordering::SeqCst) && file.is_some_and(|file| !free(file))
    }

    /// Replaces the file atomically, so that readers never see a partial write.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    fn write(&self, path: &Path) -> Result<(), ProgressError> {
        let io = |why| ProgressError::Io { path: path.to_owned(), why };
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder).map_err(io)?;
        let text = serde_json::to_string_pretty(self).map_err(|e| io(io::Error::other(e)))?;
        atomic_file::write_private(path, text.as_bytes()).map_err(io)
    }

    /// Returns a persistent directory for a lab's fixture files, for a cluster that keeps running after the `swarmlab`
    /// command exits.
    pub fn fixtures_dir(chapter: &str) -> Result<PathBuf, ProgressError> {
        Ok(folder()?.join("fixtures").join(chapter))
    }

    /// Returns the directory that stores a teacher's open class.
    pub fn class_dir() -> Result<PathBuf, ProgressError> {
        Ok(folder()?.join("class"))
    }

    /// Returns the directory of the handouts that were opened in a browser.
    pub fn handouts_dir() -> Result<PathBuf, ProgressError> {
        Ok(folder()?.join("handouts"))
    }

    /// Returns the directory in which [files](crate::own_files) wait for their nodes, as `CHAPTER/NODE/PATH`.
    pub fn imported_dir() -> Result<PathBuf, ProgressError> {
        Ok(folder()?.join("imported"))
    }

    /// Returns the directory of the [access keys](crate::access_key).
    pub fn access_key_dir() -> Result<PathBuf, ProgressError> {
        folder()
    }

    /// Returns the directory of extra programs for the `lab$` shell, which runs on the learner's own machine.
    pub fn tools_dir() -> Result<PathBuf, ProgressError> {
        Ok(folder()?.join("bin"))
    }

    /// Marks a lab as open.
    pub fn enter(&mut self, open: Open) {
        self.origins.remove(&open.chapter);
        self.origins.extend(open.labs.clone().map(|labs| (open.chapter.clone(), labs)));
        self.open = Some(open);
    }

    /// Returns the directory that a chapter's lab was last opened from.
    pub fn origin(&self, chapter: &str) -> Option<&Path> {
        self.origins.get(chapter).map(PathBuf::as_path)
    }

    /// Sets whether swarmlab still has to run earlier steps to prepare the open lab.
    pub fn set_unfinished(&mut self, unfinished: bool) {
        if let Some(open) = &mut self.open {
            open.unfinished = unfinished;
        }
    }

    /// Records the objects that the learner created outside the steps, because a stopped lab can't be queried.
    pub fn record_user_objects(&mut self, chapter: &str, objects: Vec<String>) {
        self.left.insert(chapter.to_owned(), objects);
    }

    /// Returns the objects recorded by [`ProgressFile::record_user_objects`].
    pub fn user_objects(&self, chapter: &str) -> Vec<String> {
        self.left.get(chapter).cloned().unwrap_or_default()
    }

    /// Records differences that aren't to be reported while the chapter has this cluster.
    pub fn accept(&mut self, chapter: &str, differences: Vec<Difference>) {
        for difference in differences {
            self.accepted.entry(chapter.to_owned()).or_default().insert(difference);
        }
    }

    /// Returns whether a difference was [accepted](Self::accept).
    pub fn accepts(&self, chapter: &str, difference: &Difference) -> bool {
        self.accepted.get(chapter).is_some_and(|accepted| accepted.contains(difference))
    }

    /// Returns whether the nodes' disks should exist for a chapter's lab. They should if the lab is open, or was
    /// stopped without `--discard`.
    pub fn expects_disks(&self, chapter: &str) -> bool {
        self.left.contains_key(chapter) || self.open.as_ref().is_some_and(|open| open.chapter == chapter)
    }

    /// Records that a lab's disks were deleted.
    pub fn forget_disks(&mut self, chapter: &str) {
        self.left.remove(chapter);
        self.accepted.remove(chapter);
    }

    /// Records that a lab's disks now belong to another.
    pub fn move_disks(&mut self, from: &str, to: &str) {
        if let Some(origin) = self.origins.remove(from) {
            self.origins.insert(to.to_owned(), origin);
        }
        if let Some(objects) = self.left.remove(from) {
            self.left.insert(to.to_owned(), objects);
        }
        self.set_to.remove(from);
        self.last.iter_mut().filter(|last| last.chapter == from).for_each(|last| to.clone_into(&mut last.chapter));
    }

    /// Marks the lab as closed, keeping its progress.
    pub fn leave(&mut self) {
        self.last = self.open.take().or(self.last.take());
    }

    /// Returns the open lab.
    pub fn open(&self) -> Result<&Open, ProgressError> {
        self.open.as_ref().ok_or(ProgressError::NotStarted)
    }

    /// Returns the open lab, or else the most recently closed one.
    pub fn last(&self) -> Option<&Open> {
        self.open.as_ref().or(self.last.as_ref())
    }

    /// Returns the progress of a step.
    pub fn step(&self, chapter: &str, step: &str) -> StepProgress {
        self.chapters.get(steps_key(chapter)).and_then(|c| c.get(step)).cloned().unwrap_or_default()
    }

    /// Returns how many of a step's hints the learner has seen.
    pub fn hints_taken(&self, chapter: &str, step: &str) -> usize {
        self.step(chapter, step).hints.saturating_sub(1)
    }

    /// Returns whether anything is recorded about a chapter's steps.
    pub fn has_started(&self, chapter: &str) -> bool {
        self.chapters.contains_key(chapter)
    }

    /// Returns the engine of a chapter's lab, or the default engine if another chapter was opened since.
    pub fn engine(&self, chapter: &str) -> &str {
        self.last()
            .filter(|open| steps_key(&open.chapter) == steps_key(chapter))
            .map_or("embedded", |open| &open.engine)
    }

    /// Returns the progress through a chapter, with the steps that this machine can't run right now.
    pub fn progress(&self, lab: &Lab) -> Progress {
        let chapter = &lab.id;
        let engine_name = self.engine(chapter);
        let engine = engine::by_name(engine_name).ok();

        // Many steps require the same image, so look up each feature once.
        let features: BTreeSet<&str> = lab.steps.iter().flat_map(|step| &step.requires).map(String::as_str).collect();
        let missing: BTreeMap<&str, String> =
            features.into_iter().filter_map(|feature| Some((feature, engine.as_ref()?.lacks(feature)?))).collect();
        let lacks = |feature: &str| missing.get(feature).cloned();

        let mut progress = Progress::default();
        progress.optional = Capabilities::new(engine_name, &lacks).unavailable(&lab.steps);
        progress.steps = self.chapters.get(steps_key(chapter)).cloned().unwrap_or_default();
        progress.last = self.last_steps.get(chapter).cloned();
        progress.prepared_for = match split_exercise_lab(chapter) {
            Some((_, exercise)) => Some(exercise.to_owned()),
            None => self.set_to.get(chapter).cloned(),
        };
        progress.unannounced = self.news.get(chapter).cloned();
        progress
    }

    /// Applies an event to the progress through a chapter.
    pub fn apply(&mut self, lab: &Lab, event: ProgressEvent<'_>) {
        let mut progress = self.progress(lab);
        progress.apply(lab, event);
        self.forget(&lab.id);
        self.chapters.extend((!progress.steps.is_empty()).then(|| (steps_key(&lab.id).to_owned(), progress.steps)));
        self.last_steps.extend(progress.last.map(|step| (lab.id.clone(), step)));
        self.set_to.extend(progress.prepared_for.map(|step| (lab.id.clone(), step)));
        self.news.extend(progress.unannounced.map(|step| (lab.id.clone(), step)));
    }

    /// Returns the chapters that have progress, or whose labs may have disks.
    pub fn known_chapters(&self) -> BTreeSet<&str> {
        let ids = self.chapters.keys().chain(self.left.keys()).chain(self.origins.keys());
        ids.chain(self.last().map(|last| &last.chapter)).map(String::as_str).collect()
    }

    /// Returns the progress of a chapter's steps, and the step that the learner last worked on.
    pub fn chapter(&self, id: &str) -> (BTreeMap<String, StepProgress>, Option<String>) {
        (self.chapters.get(id).cloned().unwrap_or_default(), self.last_steps.get(id).cloned())
    }

    /// Replaces everything about a chapter whose cluster has been deleted.
    pub fn replace_chapter(&mut self, id: &str, steps: BTreeMap<String, StepProgress>, last_step: Option<String>) {
        if self.open.as_ref().is_some_and(|open| open.chapter == id) {
            self.leave();
        }
        self.forget(id);
        self.forget_disks(id);
        self.origins.remove(id);

        self.chapters.insert(id.to_owned(), steps);
        self.last_steps.extend(last_step.map(|step| (id.to_owned(), step)));
    }

    /// Makes `start` open this chapter by default, unless a lab is open.
    pub fn continue_with(&mut self, chapter: &str) {
        if self.last().is_none_or(|last| last.chapter != chapter) {
            self.last =
                Some(Open { chapter: chapter.to_owned(), engine: "embedded".into(), labs: None, unfinished: false });
        }
    }

    /// Forgets the progress of a chapter.
    pub fn forget(&mut self, chapter: &str) {
        self.chapters.remove(chapter);
        self.last_steps.remove(chapter);
        self.news.remove(chapter);
        self.set_to.remove(chapter);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn progress_round_trips_and_damage_is_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/progress.json");
        let mut progress_file = ProgressFile::read(&path).unwrap();
        assert!(matches!(progress_file.open(), Err(ProgressError::NotStarted)));

        let open = Open { chapter: "chapter-1".into(), engine: "embedded".into(), labs: None, unfinished: false };
        progress_file.enter(open);
        progress_file.chapters.entry("chapter-1".into()).or_default().entry("a".into()).or_default().state =
            StepState::Skipped;
        progress_file.write(&path).unwrap();
        assert_eq!(ProgressFile::read(&path).unwrap(), progress_file);
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);

        fs::write(&path, "{\"format_version\": 1, \"chap").unwrap();
        assert!(matches!(ProgressFile::read(&path), Err(ProgressError::Damaged { .. })));
        fs::write(&path, "{\"format_version\": 9, \"new\": true}").unwrap();
        assert!(matches!(ProgressFile::read(&path), Err(ProgressError::Newer { version: 9, .. })));
    }
}
