//! Marking, for `swarmlab mark` and its page alike: an assignment's marks, and the decisions that change them.

pub mod course;
mod decide;
mod imported;
pub mod page;
mod summary;
pub mod view;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use classroom::marking::{Decision, Evidence, Log, Signature};
use classroom::report::{Results, Subject};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::output::{Kind, OutputDir};

use crate::gradebook::{REPORTS, Store};
use crate::grader::download::{Download, TIMES};
use crate::grader::reports::{self, Publisher};
use crate::grader::{Examined, Fresh};
pub use decide::Action;
pub use summary::Summary;
use summary::{Stamp, Versions};

/// Returns the name that decisions are signed with, unless the teacher gives another.
pub fn default_author() -> String {
    let mut names =
        ["SWARMLAB_AUTHOR", "SUDO_USER", "USER", "LOGNAME"].into_iter().filter_map(|name| std::env::var(name).ok());
    names.find(|name| !name.is_empty()).unwrap_or_else(|| "teacher".to_owned())
}

/// A gradebook, with its decisions as far as they have been read.
pub struct OpenGradebook {
    /// Its files.
    pub store: Store,
    /// Its decisions.
    pub log: Log,
    /// Who signs new decisions.
    pub author: String,
    /// Whether new decisions last only for this run.
    pub is_trial: bool,
    known_files: BTreeSet<PathBuf>,
}

impl OpenGradebook {
    /// Reads the decisions. `class` must have its roster.
    pub fn open(store: Store, class: &Class, author: &str) -> Result<Self, CliError> {
        let log = Log::new(&class.assignment);
        let mut book = Self { store, log, author: author.to_owned(), is_trial: false, known_files: BTreeSet::new() };
        book.read_new()?;
        Ok(book)
    }

    /// Reads what was stored since the last call. Returns the decisions' subjects, or `None` if there was nothing.
    fn read_new(&mut self) -> Result<Option<Vec<Subject>>, CliError> {
        let known = self.known_files.len();
        for publication in self.store.new_publications(&mut self.known_files)? {
            self.log.add_publication(publication);
        }

        let decisions = self.store.new_decisions(&mut self.known_files)?;
        let subjects = decisions.iter().map(|decision| decision.subject.clone()).collect();
        decisions.into_iter().for_each(|decision| self.log.add(decision));
        Ok((self.known_files.len() > known).then_some(subjects))
    }

    fn add(&mut self, decision: Decision) -> Result<(), CliError> {
        if !self.is_trial {
            self.store.add_decision(&decision)?;
        }
        self.log.add(decision);
        Ok(())
    }
}

/// An assignment that is open for marking.
pub struct Marker {
    /// The assignment and its roster.
    pub class: Class,
    /// The submissions.
    pub examined: Examined,
    /// The marks.
    pub results: Results,
    book: OpenGradebook,
    out: PathBuf,
    /// When the files that `examined` depends on were last changed.
    versions: Versions,
    /// The time for which the marks are derived, unless it's now.
    time: Option<Timestamp>,
}

impl Marker {
    /// Opens the gradebook of the assignment in `dir`, whose reports go to `out`. It runs no answer. Without an `author`, it writes
    /// nothing.
    pub fn open(dir: &Path, out: Option<&Path>, author: Option<&str>, content: &Content) -> Result<Self, CliError> {
        let store = Store::open(dir, out)?;
        if !store.exists() {
            return Err(no_work(&store));
        }
        let mut class = Class::read(dir, content)?;
        let versions = versions(&class, &store);
        Download::recall_exports(&mut class, &store)?;
        let book = OpenGradebook {
            is_trial: author.is_none(),
            ..OpenGradebook::open(store, &class, author.unwrap_or_default())?
        };

        let mut download = Download::recall(&mut class, &book.store, &book.log)?;
        let about_tasks = crate::freeze::select_tasks(&mut class, &download, content)?;
        download.warnings.extend(about_tasks);
        let mut examined = Examined::read(&class, download, &std::env::temp_dir())?;
        examined.grade(&class, &Fresh::new(), &book.store)?;
        Ok(Self { versions, ..Self::new(class, examined, book, out.unwrap_or(&dir.join(REPORTS)))? })
    }

    /// Derives the marks of submissions that have their grades.
    pub fn new(class: Class, mut examined: Examined, mut book: OpenGradebook, out: &Path) -> Result<Self, CliError> {
        // Somebody may have decided something during the replays.
        book.read_new()?;
        examined.evidence.previous = reports::previous(out);
        let signature = Signature::new(&book.author, Timestamp::now(), &class.assignment);
        for decision in examined.evidence.bind_adjustments(&book.log, &signature) {
            book.add(decision)?;
        }

        let results = marks(&class, &examined, &book.log, Timestamp::now());
        Ok(Self {
            versions: versions(&class, &book.store),
            class,
            examined,
            results,
            book,
            out: out.to_owned(),
            time: None,
        })
    }

    /// Brings the marks up to date with the gradebook and the settings, which other people and programs may change at any time.
    pub fn refresh(&mut self, content: &Content) -> Result<(), CliError> {
        let subjects = self.book.read_new()?;
        if subjects.iter().flatten().any(|subject| subject.student().is_none()) {
            // The files have to be matched to their students again.
            self.versions.clear();
        }

        if self.versions != versions(&self.class, &self.book.store) {
            *self = Self::open(&self.class.folder, Some(&self.out), Some(&self.book.author), content)?;
        } else if subjects.is_some() {
            self.derive();
        }
        Ok(())
    }

    /// Adds the course system's latest export to the gradebook, and returns the warnings about it.
    pub fn add_export(&mut self, file: &Path, content: &Content) -> Result<Vec<String>, CliError> {
        let mut class = Class::read(&self.class.folder, content)?;
        let download = Download::of_export(file, &mut class, &self.book.store)?;
        download.record(file, &class, &self.book.store, &self.evidence().previous)?;

        self.versions.clear();
        self.refresh(content)?;
        self.class.inputs.push(file.to_owned());
        Ok(download.warnings)
    }

    /// Writes the reports and the files to upload, and returns the results as those have them. `overwrite` replaces all grades in
    /// the course system that aren't locked.
    pub fn write_reports(&mut self, overwrite: bool) -> Result<(reports::Written, Results), CliError> {
        let out = OutputDir::open(&self.out, Kind::Grades, &self.class.inputs)?;
        let OpenGradebook { store, log, author, .. } = &self.book;
        self.evidence().previous.publication(log.publications()).map(|old| store.add_publication(&old)).transpose()?;
        let mut results = self.results.clone();
        let written = reports::all(&self.class, &mut results, &Publisher { store, log, author, overwrite }, &out)?;

        let stamp =
            Stamp::new(&self.class, self.versions.clone(), log.all().map(|decision| decision.id.clone()).collect());
        summary::save(&self.results, stamp, &out);
        for publication in self.book.store.new_publications(&mut self.book.known_files)? {
            self.book.log.add_publication(publication);
        }
        Ok((written, results))
    }

    /// Derives the marks as of `time`, which decides who can still hand in.
    #[must_use]
    pub fn at(mut self, time: Timestamp) -> Self {
        self.time = Some(time);
        self.derive();
        self
    }

    /// Returns the directory of the reports.
    pub fn out(&self) -> &Path {
        &self.out
    }

    fn derive(&mut self) {
        self.results = marks(&self.class, &self.examined, &self.book.log, self.time.unwrap_or_else(Timestamp::now));
    }

    fn evidence(&self) -> &Evidence {
        &self.examined.evidence
    }
}

/// Returns the error for a gradebook that has no work.
pub fn no_work(store: &Store) -> CliError {
    CliError::usage(format!("{} has no work yet; run `swarmlab grade DOWNLOAD` first", store.path().display()))
}

fn marks(class: &Class, examined: &Examined, log: &Log, now: Timestamp) -> Results {
    let mut results = examined.evidence.marks(log, now);
    results.warnings.extend(examined.warnings.iter().cloned());
    results.class.notes.extend(class.notes.iter().cloned());
    results
}

fn versions(class: &Class, store: &Store) -> Versions {
    let in_folder = [class.folder.join(TIMES), class.folder.join("roster.csv")];
    summary::versions(class.inputs.iter().cloned().chain(store.dirs_of_work()).chain(in_folder))
}
