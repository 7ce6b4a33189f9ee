//! What a learner has done, and in which lab they are: one small file, replaced as a whole.
//!
//! Several processes change it at the same time: the learner's commands, and the [attendant](crate::daemon) that
//! follows them. So nobody writes back what they once read: [`Session::edit`] reads, changes and writes under a lock.
//!
//! It is keyed by chapter and step id, and is never evidence for a grade: grading replays commands in a fresh cluster.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use lab::{Lab, Progress, ProgressEvent};
pub use lab::{StepProgress, StepState};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use lab_runner::content::Content;
use student::Student;

pub mod student;

/// The version of the file.
const FORMAT_VERSION: u32 = 1;
/// The lock of [`Session::alone`], and whether this process ever held it.
const ALONE: &str = "open.lock";
const FILE: &str = "progress.json";
static OWN: AtomicBool = AtomicBool::new(false);

impl From<SessionError> for lab_runner::error::Failure {
    fn from(error: SessionError) -> Self {
        Self::Other(Box::new(error))
    }
}

/// Why the progress file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// It cannot be read or written.
    #[error("the progress file {}: {why}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The system's words.
        why: io::Error,
    },
    /// It is damaged.
    #[error("the progress file {} is damaged ({why}); mend it or move it away, then progress starts anew", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What the reader said.
        why: String,
    },
    /// It was written by a newer swarmlab.
    #[error("the progress file {} has format_version {version}; this swarmlab knows {FORMAT_VERSION}: use a newer one", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
    },
    /// There is no home to keep it in.
    #[error("no folder for the progress file: set HOME or XDG_STATE_HOME")]
    NoHome,
    /// No lab was started.
    #[error(
        "no lab is open; `swarmlab list` shows the chapters, `swarmlab start CHAPTER` opens one, `swarmlab start` the last"
    )]
    NotStarted,
}

/// The progress file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    format_version: u32,
    /// The lab that is open.
    #[serde(default)]
    open: Option<Open>,
    /// The lab that was open last.
    #[serde(default)]
    last: Option<Open>,
    /// Progress by chapter.
    #[serde(default)]
    chapters: BTreeMap<String, BTreeMap<String, StepProgress>>,
    /// By chapter the step that its learner dealt with last.
    #[serde(default, rename = "places")]
    last_steps: BTreeMap<String, String>,
    /// By chapter the demo that was last seen to come true, until its learner hears of it.
    #[serde(default)]
    news: BTreeMap<String, String>,
    /// By chapter the folder that its lab was last opened from, where it is not the binary's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    origins: BTreeMap<String, PathBuf>,
    /// By chapter the step that its lab was set to, until that has passed.
    #[serde(default)]
    set_to: BTreeMap<String, String>,
    /// By chapter what its learner made besides the steps, in a lab that is switched off.
    #[serde(default)]
    left: BTreeMap<String, Vec<String>>,
    /// The class that its learner has joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<Student>,
}

/// The lab that is open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// The chapter.
    pub chapter: String,
    /// The engine that it runs on.
    pub engine: String,
    /// The folder whose chapters and labs are meant, where it is not the binary's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labs: Option<PathBuf>,
    /// Its cluster lacks steps that are done: doing them again goes on, or was interrupted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
}

impl Open {
    /// A lab that is opened on this engine, with its cluster as it should be.
    pub fn of(content: &Content, lab: &Lab, engine: &str) -> Self {
        let labs = content.folder().map(|folder| folder.canonicalize().unwrap_or_else(|_| folder.to_owned()));
        Self { chapter: lab.id.clone(), engine: engine.to_owned(), labs, unfinished: false }
    }
}

/// The name of the cluster that a lab's learner works on.
pub fn cluster_name(lab: &Lab) -> String {
    let stem: String = lab.id.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').take(20).collect();
    format!("lab-{stem}")
}

fn folder() -> Result<PathBuf, SessionError> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|p| p.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/state")));
    state.map(|s| s.join("swarmlab")).ok_or(SessionError::NoHome)
}

/// Waits for its turn.
fn lock(folder: &Path, name: &str) -> Result<Flock<fs::File>, SessionError> {
    let path = folder.join(name);
    let io = |why| SessionError::Io { path: path.clone(), why };
    fs::create_dir_all(folder).map_err(io)?;
    let file = fs::File::options().create(true).truncate(false).write(true).open(&path).map_err(io)?;
    Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| io(errno.into()))
}

impl Session {
    /// Reads the file; a new session where there is none.
    pub fn load() -> Result<Self, SessionError> {
        Self::read(&folder()?.join(FILE))
    }

    /// When the file was written last; `None` where there is none.
    pub fn written() -> Option<std::time::SystemTime> {
        fs::metadata(folder().ok()?.join(FILE)).ok()?.modified().ok()
    }

    fn read(path: &Path) -> Result<Self, SessionError> {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self {
                    format_version: FORMAT_VERSION,
                    open: None,
                    last: None,
                    chapters: BTreeMap::new(),
                    last_steps: BTreeMap::new(),
                    news: BTreeMap::new(),
                    origins: BTreeMap::new(),
                    set_to: BTreeMap::new(),
                    left: BTreeMap::new(),
                    class: None,
                });
            }
            Err(why) => return Err(SessionError::Io { path: path.to_owned(), why }),
        };
        let damaged =
            |error: serde_json::Error| SessionError::Damaged { path: path.to_owned(), why: error.to_string() };
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }
        let Version { format_version: version } = serde_json::from_str(&text).map_err(damaged)?;
        if version > FORMAT_VERSION {
            return Err(SessionError::Newer { path: path.to_owned(), version });
        }
        serde_json::from_str(&text).map_err(damaged)
    }

    /// Changes the file as it is now: others change it too.
    pub fn edit<T>(change: impl FnOnce(&mut Self) -> T) -> Result<T, SessionError> {
        let folder = folder()?;
        let _alone = lock(&folder, "progress.lock")?;
        let path = folder.join(FILE);
        let mut session = Self::read(&path)?;
        let before = session.clone();
        let result = change(&mut session);
        if session != before {
            session.write(&path)?;
        }
        Ok(result)
    }

    /// Held while a lab is being opened, closed or prepared for a step: whoever comes second finds what the first has made of it.
    pub fn alone() -> Result<Flock<fs::File>, SessionError> {
        let alone = lock(&folder()?, ALONE)?;
        OWN.store(true, Ordering::SeqCst);
        Ok(alone)
    }

    /// Whether another process holds that. To one that held it itself nobody else is in the way.
    pub fn is_busy() -> bool {
        let file = folder().ok().and_then(|folder| fs::File::open(folder.join(ALONE)).ok());
        let free = |file| Flock::lock(file, FlockArg::LockSharedNonblock).is_ok();
        !OWN.load(Ordering::SeqCst) && file.is_some_and(|file| !free(file))
    }

    /// Replaces the file: whoever reads it sees the old or the new one, never half of one.
    fn write(&self, path: &Path) -> Result<(), SessionError> {
        let io = |why| SessionError::Io { path: path.to_owned(), why };
        let folder = path.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(folder).map_err(io)?;
        let mut file = tempfile::NamedTempFile::new_in(folder).map_err(io)?;
        let text = serde_json::to_string_pretty(self).map_err(|e| io(io::Error::other(e)))?;
        file.write_all(text.as_bytes()).map_err(io)?;
        file.as_file().sync_all().map_err(io)?;
        file.persist(path).map_err(|error| io(error.error))?;
        Ok(())
    }

    /// Where the fixtures of a lab are kept whose cluster outlives the command that booted it.
    pub fn fixtures_dir(chapter: &str) -> Result<PathBuf, SessionError> {
        Ok(folder()?.join("fixtures").join(chapter))
    }

    /// Where a teacher's open class is kept.
    pub fn class_dir() -> Result<PathBuf, SessionError> {
        Ok(folder()?.join("class"))
    }

    /// Where the key of the book's pages is kept, see [`serve`](lab_web).
    pub fn page_key() -> Result<PathBuf, SessionError> {
        Ok(folder()?.join("page.key"))
    }

    /// Programs for the shell on the learner's own machine.
    pub fn tools_dir() -> Result<PathBuf, SessionError> {
        Ok(folder()?.join("bin"))
    }

    /// Opens a lab.
    pub fn enter(&mut self, open: Open) {
        self.origins.remove(&open.chapter);
        self.origins.extend(open.labs.clone().map(|labs| (open.chapter.clone(), labs)));
        self.open = Some(open);
    }

    /// The folder that a chapter's lab was last opened from.
    pub fn origin(&self, chapter: &str) -> Option<&Path> {
        self.origins.get(chapter).map(PathBuf::as_path)
    }

    /// Whether the open lab's cluster lacks steps that are done.
    pub fn unfinished(&mut self, unfinished: bool) {
        if let Some(open) = &mut self.open {
            open.unfinished = unfinished;
        }
    }

    /// Notes what is in a lab besides its steps, while nobody can ask it.
    pub fn leave_behind(&mut self, chapter: &str, own: Vec<String>) {
        self.left.insert(chapter.to_owned(), own);
    }

    /// What was noted so.
    pub fn left(&self, chapter: &str) -> Vec<String> {
        self.left.get(chapter).cloned().unwrap_or_default()
    }

    /// Whether a chapter's lab should have disks: it is open, or it was stopped and not discarded.
    pub fn expects_disks(&self, chapter: &str) -> bool {
        self.left.contains_key(chapter) || self.open.as_ref().is_some_and(|open| open.chapter == chapter)
    }

    /// Records that the learner discarded a lab's disks.
    pub fn forget_disks(&mut self, chapter: &str) {
        self.left.remove(chapter);
    }

    /// Closes the lab; its progress stays.
    pub fn leave(&mut self) {
        self.last = self.open.take().or(self.last.take());
    }

    /// The lab that is open.
    pub fn open(&self) -> Result<&Open, SessionError> {
        self.open.as_ref().ok_or(SessionError::NotStarted)
    }

    /// The lab that is open, or was open last.
    pub fn last(&self) -> Option<&Open> {
        self.open.as_ref().or(self.last.as_ref())
    }

    /// The progress of a step.
    pub fn step(&self, chapter: &str, step: &str) -> StepProgress {
        self.chapters.get(chapter).and_then(|c| c.get(step)).cloned().unwrap_or_default()
    }

    /// The progress through a chapter.
    pub fn progress(&self, chapter: &str) -> Progress {
        let mut progress = Progress::default();
        progress.steps = self.chapters.get(chapter).cloned().unwrap_or_default();
        progress.last = self.last_steps.get(chapter).cloned();
        progress.prepared_for = self.set_to.get(chapter).cloned();
        progress.unannounced = self.news.get(chapter).cloned();
        progress
    }

    /// Applies an event to the progress through a chapter.
    pub fn apply(&mut self, lab: &Lab, event: ProgressEvent<'_>) {
        let mut progress = self.progress(&lab.id);
        progress.apply(lab, event);
        self.forget(&lab.id);
        self.chapters.extend((!progress.steps.is_empty()).then(|| (lab.id.clone(), progress.steps)));
        self.last_steps.extend(progress.last.map(|step| (lab.id.clone(), step)));
        self.set_to.extend(progress.prepared_for.map(|step| (lab.id.clone(), step)));
        self.news.extend(progress.unannounced.map(|step| (lab.id.clone(), step)));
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
    fn progress_survives_and_damage_is_told_not_dropped() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("deep/progress.json");
        let mut session = Session::read(&path).unwrap();
        assert!(matches!(session.open(), Err(SessionError::NotStarted)));
        let open = Open { chapter: "chapter-1".into(), engine: "embedded".into(), labs: None, unfinished: false };
        session.enter(open);
        session.chapters.entry("chapter-1".into()).or_default().entry("a".into()).or_default().state =
            StepState::Skipped;
        session.write(&path).unwrap();
        assert_eq!(Session::read(&path).unwrap(), session);
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
        fs::write(&path, "{\"format_version\": 1, \"chap").unwrap();
        assert!(matches!(Session::read(&path), Err(SessionError::Damaged { .. })));
        fs::write(&path, "{\"format_version\": 9, \"new\": true}").unwrap();
        assert!(matches!(Session::read(&path), Err(SessionError::Newer { version: 9, .. })));
    }
}
