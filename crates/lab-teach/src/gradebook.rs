//! An assignment's gradebook on disk. `docs/formats.md` describes its files.
//!
//! Files are only ever added, each in one step and after those that it refers to, under a name that follows from its content. So a
//! killed or concurrent run loses nothing, and Git or a synced folder merges two copies without a conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use classroom::limits;
use classroom::marking::Decision;
use classroom::report::published::Publication;
use jiff::Timestamp;
use lab_runner::digest::key;
use lab_runner::error::CliError;
use lab_runner::output::{Kind, OutputDir};
use lab_runner::paths::resolve;
use lab_runner::replay::Replayed;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned_file::{FileFormat, FormatError};

/// The gradebook's name in an assignment's folder.
pub const DIR: &str = "gradebook";
/// The default name of the reports' folder.
pub const REPORTS: &str = "grades";

const FILES: &str = "files";
const DOWNLOADS: &str = "downloads";
const DECISIONS: &str = "decisions";
const REPLAYS: &str = "replays";
const UPLOADS: &str = "uploads";

const DOWNLOAD: FileFormat = FileFormat { name: "the record of a download", version: 1, max_bytes: 64 << 20 };
const DECISION: FileFormat = FileFormat { name: "the decision", version: 2, max_bytes: 1 << 20 };
const UPLOAD: FileFormat = FileFormat { name: "the record of an upload", version: 1, max_bytes: 64 << 20 };
const REPLAY: FileFormat = FileFormat { name: "the replay", version: 1, max_bytes: 64 << 20 };

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format_version: u32,
    #[serde(flatten)]
    content: T,
}

/// A gradebook, which doesn't have to exist yet.
#[derive(Debug)]
pub struct Store {
    dir: OutputDir,
}

impl Store {
    /// Opens the gradebook behind the reports in `out`. Any folder of reports but the usual one has a gradebook of its own.
    pub fn open(assignment: &Path, out: Option<&Path>) -> Result<Self, CliError> {
        let elsewhere = out.filter(|out| resolve(out) != resolve(&assignment.join(REPORTS)));
        Ok(Self { dir: OutputDir::open(&elsewhere.unwrap_or(assignment).join(DIR), Kind::Grades, &[])? })
    }

    /// Returns its directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns whether it has any work.
    pub fn exists(&self) -> bool {
        self.path().join(DOWNLOADS).is_dir()
    }

    /// Returns the directories that change when work or replays are added.
    pub(crate) fn dirs_of_work(&self) -> [PathBuf; 2] {
        [DOWNLOADS, REPLAYS].map(|name| self.path().join(name))
    }

    /// Stores a submitted file, or repairs its copy. Returns its digest.
    pub(crate) fn add_file(&self, content: &[u8]) -> Result<String, CliError> {
        let digest = key(&[content]);
        if self.file(&digest).is_err() {
            self.dir.cache(&Path::new(FILES).join(&digest), content)?;
        }
        Ok(digest)
    }

    /// Returns the path and the content of a stored file.
    pub(crate) fn file(&self, digest: &str) -> Result<(PathBuf, Vec<u8>), CliError> {
        let path = self.path().join(FILES).join(digest.replace(|c: char| !c.is_ascii_hexdigit(), "_"));
        let mut content = Vec::new();
        let read =
            File::open(&path).and_then(|file| file.take(limits::ROSTER_BYTES as u64 + 1).read_to_end(&mut content));
        if read.is_ok() && key(&[&content]) == digest {
            return Ok((path, content));
        }

        Err(CliError::usage(format!(
            "{} is missing or damaged. Wait until the folder has synced, restore the file, or grade its download again",
            path.display()
        )))
    }

    pub(crate) fn add_download(&self, record: &impl Serialize, time: Timestamp) -> Result<(), CliError> {
        // Git would otherwise convert the line endings of the students' files.
        let attributes = Path::new(FILES).join(".gitattributes");
        if self.path().join(&attributes).symlink_metadata().is_err() {
            self.dir.cache(&attributes, b"* -text\n")?;
        }
        self.add(DOWNLOAD, DOWNLOADS, &time.strftime("%Y-%m-%d").to_string(), record).and_then(|path| sync(&path))
    }

    pub(crate) fn downloads<T: DeserializeOwned>(&self) -> Result<Vec<T>, CliError> {
        self.list(DOWNLOADS)?.iter().map(|path| read(DOWNLOAD, path)).collect()
    }

    /// Stores a decision.
    pub fn add_decision(&self, decision: &Decision) -> Result<(), CliError> {
        self.add(DECISION, DECISIONS, &decision.id, decision).and_then(|path| sync(&path))
    }

    /// Reads the decisions whose files aren't `known` yet, and adds those files to it.
    pub(crate) fn new_decisions(&self, known: &mut BTreeSet<PathBuf>) -> Result<Vec<Decision>, CliError> {
        let mut paths = self.list(DECISIONS)?;
        paths.retain(|path| !known.contains(path));

        let mut decisions = Vec::new();
        for path in &paths {
            let decision: Decision = read(DECISION, path)?;
            if !decision.is_intact() {
                return Err(refusal(DECISION.damaged(path, "its content doesn't match its id")));
            }
            decisions.push(decision);
        }
        known.extend(paths);
        Ok(decisions)
    }

    /// Returns the ids of the stored decisions, without reading them.
    pub(crate) fn decision_ids(&self) -> Result<BTreeSet<String>, CliError> {
        let id = |path: &PathBuf| Some(path.file_name()?.to_str()?.split('-').next()?.to_owned());
        Ok(self.list(DECISIONS)?.iter().filter_map(id).collect())
    }

    pub(crate) fn add_publication(&self, publication: &Publication) -> Result<(), CliError> {
        self.add(UPLOAD, UPLOADS, publication.time.get(..10).unwrap_or_default(), publication)
            .and_then(|path| sync(&path))
    }

    /// Like [`new_decisions`](Self::new_decisions), for the records of the files to upload.
    pub(crate) fn new_publications(&self, known: &mut BTreeSet<PathBuf>) -> Result<Vec<Publication>, CliError> {
        let paths = Vec::from_iter(self.list(UPLOADS)?.into_iter().filter(|path| !known.contains(path)));
        let publications = paths.iter().map(|path| read(UPLOAD, path)).collect::<Result<_, _>>()?;
        known.extend(paths);
        Ok(publications)
    }

    /// Lists the replays.
    pub fn replays(&self) -> Result<StoredReplays<'_>, CliError> {
        let mut newest = BTreeMap::new();
        for path in self.list(REPLAYS)? {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if let [answer, number, ..] = name.split('-').collect::<Vec<_>>()[..] {
                newest.insert(answer.to_owned(), (number.parse().unwrap_or(0), path));
            }
        }
        Ok(StoredReplays { store: self, newest })
    }

    fn add(&self, format: FileFormat, dir: &str, prefix: &str, content: &impl Serialize) -> Result<PathBuf, CliError> {
        let json = serde_json::to_vec_pretty(&Versioned { format_version: format.version, content })
            .map_err(CliError::other)?;
        if json.len() as u64 > format.max_bytes {
            return Err(CliError::usage(format!("{} would exceed {} MiB", format.name, format.max_bytes >> 20)));
        }

        let digest: String = key(&[&json]).chars().take(12).collect();
        let name = Path::new(dir).join(format!("{prefix}-{digest}.json"));
        self.dir.cache(&name, &json)?;
        Ok(self.path().join(name))
    }

    /// Returns the sorted records in a subdirectory, without the temporary files of writers and of other programs.
    fn list(&self, dir: &str) -> Result<Vec<PathBuf>, CliError> {
        let dir = self.path().join(dir);
        let unreadable = |error| CliError::caused_by(format!("cannot read {}", dir.display()), error);
        let entries = match fs::read_dir(&dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(unreadable)?,
        };

        let mut names = Vec::new();
        for entry in entries {
            names.extend(entry.map_err(unreadable)?.file_name().into_string());
        }
        names.retain(|name| name.ends_with(".json") && !name.starts_with(['.', '~']));
        names.sort_unstable();
        Ok(names.iter().map(|name| dir.join(name)).collect())
    }
}

/// The replays that marks are derived from. Unlike the grader's cache, they hold for any machine and build.
pub struct StoredReplays<'s> {
    store: &'s Store,
    /// The serial number and file of each answer's latest replay.
    newest: BTreeMap<String, (u16, PathBuf)>,
}

impl StoredReplays<'_> {
    /// Reads the latest replay of an answer.
    pub fn get(&self, answer: &str) -> Result<Option<Replayed>, CliError> {
        self.newest.get(answer).map(|(_, path)| read(REPLAY, path)).transpose()
    }

    /// Stores a replay, unless the latest one has the same verdict.
    pub fn add(&mut self, answer: &str, replayed: &Replayed) -> Result<(), CliError> {
        let verdict =
            |one: &Replayed| (one.doubt.is_some(), Vec::from_iter(one.replay.checks.iter().map(|check| check.status)));
        if self.get(answer)?.is_some_and(|latest| verdict(&latest) == verdict(replayed)) {
            return Ok(());
        }

        let number = self.newest.get(answer).map_or(1, |(number, _)| number.saturating_add(1));
        let path = self.store.add(REPLAY, REPLAYS, &format!("{answer}-{number:05}"), replayed)?;
        self.newest.insert(answer.to_owned(), (number, path));
        Ok(())
    }
}

fn read<T: DeserializeOwned>(format: FileFormat, path: &Path) -> Result<T, CliError> {
    if !path.is_file() {
        return Err(refusal(format.damaged(path, "it isn't a regular file")));
    }
    format.read(path).and_then(|found| found.ok_or_else(|| format.damaged(path, "it has disappeared"))).map_err(refusal)
}

fn refusal(error: FormatError) -> CliError {
    CliError::explained(error.with_remedy("restore it, or move it out of the gradebook to do without it"), error)
}

fn sync(path: &Path) -> Result<(), CliError> {
    let synced = File::open(path).and_then(|file| file.sync_all());
    synced.map_err(|error| CliError::caused_by(format!("cannot write {}", path.display()), error))
}
