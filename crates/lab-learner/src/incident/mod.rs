//! The learner's latest incident, in the state directory. It's stored whole, so it stays the same after an upgrade.

mod record;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use classroom::Files;
use lab::report::CommandReport;
use lab::{Lab, StepProgress};
use lab_incident::{Attempt, Code, Counter, Explanation, Incident, Outcome};
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use crate::progress_file;
pub use crate::progress_file::INCIDENT_LAB as LAB;
pub use crate::progress_file::student::now;
use lab_cluster::engine::Cluster;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::incidents::Counts;
use lab_runner::report::count;
pub use record::Record;

/// The directory, in the state directory, whose only entry is named by the incident's code.
const DIRECTORY: &str = "incident";
/// The ID of the lab that has the set-up.
const SET_UP: &str = "set-up";
const FILE: &str = "incident.json";
const FORMAT: FileFormat = FileFormat { name: "the open incident", version: 1, max_bytes: 4 << 20 };

/// An incident that has been written to the state directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OpenIncident {
    format_version: u32,
    #[serde(skip)]
    folder: PathBuf,
    code: Code,
    /// In Markdown.
    pub ticket: String,
    /// What the learner is told about the application.
    pub brief: String,
    explanations: Vec<Explanation>,
    oddities: Vec<String>,
    counter: Option<Counter>,
    /// When it was first ready, in seconds since the Unix epoch.
    began: Option<i64>,
    /// What the application had counted when its cluster was ready.
    counts_before: Counts,
}

fn directory() -> Result<PathBuf, CliError> {
    Ok(progress_file::folder()?.join(DIRECTORY))
}

impl OpenIncident {
    /// Returns the latest incident, solved or not.
    pub fn current() -> Result<Option<Self>, CliError> {
        let folders = crate::own_files::entries(&directory()?).into_values();
        folders.map(|folder| Self::read(&folder)).find_map(Result::transpose).transpose()
    }

    /// Returns the incident whose book is `content`, if there is one.
    pub(crate) fn of(content: &Content) -> Option<Self> {
        Self::read(content.folder()?).ok()?
    }

    fn read(folder: &Path) -> Result<Option<Self>, CliError> {
        let remedy = |error: versioned_file::FormatError| {
            CliError::explained(error.with_remedy("move its directory away"), error)
        };
        let stored: Option<Self> = FORMAT.read(&folder.join(FILE)).map_err(remedy)?;
        Ok(stored.map(|stored| Self { folder: folder.to_owned(), ..stored }))
    }

    /// Replaces the latest incident, whose cluster has to be gone.
    pub(crate) fn replace(incident: &Incident, fixtures: &Files) -> Result<(), CliError> {
        let open = Self {
            format_version: FORMAT.version,
            folder: directory()?.join(incident.code.to_string()),
            code: incident.code,
            ticket: incident.ticket.clone(),
            brief: incident.brief.clone(),
            explanations: incident.explanations.clone(),
            oddities: incident.oddities.clone(),
            counter: incident.counter.clone(),
            began: None,
            counts_before: Counts::default(),
        };
        open.write_book(incident, fixtures).map_err(CliError::io("cannot store the incident"))?;
        open.save()
    }

    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    fn write_book(&self, incident: &Incident, fixtures: &Files) -> io::Result<()> {
        if let Some(parent) = self.folder.parent().filter(|parent| parent.exists()) {
            fs::remove_dir_all(parent)?;
        }

        for source in [incident.exercise_alone(LAB), incident.lab(SET_UP)] {
            versioned_file::replace(&self.folder.join(&source.chapter_path), source.chapter.as_bytes())?;
            versioned_file::replace(&self.folder.join(&source.lab_path), source.lab.as_bytes())?;
        }
        let files = fixtures.iter().map(|(path, content)| (Path::new(path), content));
        lab_runner::fixtures::write(files, &self.folder.join("labs").join(SET_UP).join("fixtures"))
    }

    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    fn save(&self) -> Result<(), CliError> {
        versioned_file::write(&self.folder.join(FILE), self).map_err(CliError::io("cannot store the incident"))
    }

    /// Returns the incident's code.
    pub fn code(&self) -> Code {
        self.code
    }

    /// Returns the book that has its labs.
    pub fn content(&self) -> Content {
        Content::Folder(self.folder.clone())
    }

    /// Returns the lab with the set-up.
    pub(crate) fn set_up(&self) -> Option<Arc<Lab>> {
        Some(Arc::new(self.content().lab(SET_UP).ok()?.1))
    }

    /// Returns the learner's attempt at it, unless it has never been ready.
    pub fn attempt<'r>(&self, record: &'r Record) -> Option<&'r Attempt> {
        record.attempts.iter().rfind(|attempt| attempt.code == self.code && Some(attempt.began) == self.began)
    }

    /// Returns whether it has been set up, and has no result yet.
    pub fn is_unsolved(&self, record: &Record) -> bool {
        self.attempt(record).is_some_and(|attempt| attempt.outcome == Outcome::Unsolved)
    }

    /// Returns the application's requests since the incident was set up.
    pub fn counts(&self, cluster: &dyn Cluster) -> Option<Counts> {
        let Counts { confirmed, failed } = Counts::read(cluster, self.counter.as_ref()?)?;
        let before = self.counts_before;
        Some(Counts {
            confirmed: confirmed.saturating_sub(before.confirmed),
            failed: failed.saturating_sub(before.failed),
        })
    }

    /// Starts the learner's clock, unless it runs already, and keeps the evidence from the set-up's `transcript`.
    pub(crate) fn note_start(mut self, cluster: &dyn Cluster, transcript: &[CommandReport]) -> Result<(), CliError> {
        self.explanations.iter_mut().for_each(|explanation| explanation.add_output(transcript));
        self.counts_before =
            self.counter.as_ref().and_then(|counter| Counts::read(cluster, counter)).unwrap_or_default();
        let began = *self.began.get_or_insert_with(now);
        self.save()?;

        let causes = self.explanations.iter().map(|explanation| explanation.cause.clone()).collect();
        Record::add(&[Attempt {
            code: self.code,
            causes,
            began,
            outcome: Outcome::Unsolved,
            seconds: None,
            failed_requests: None,
        }])
    }

    /// Records the result, now that the exercise has this progress.
    pub(crate) fn note_end(&self, cluster: Option<&dyn Cluster>, progress: &StepProgress) -> Result<(), CliError> {
        let record = Record::load()?;
        let Some(attempt) = self.attempt(&record).filter(|_| self.is_unsolved(&record)) else { return Ok(()) };
        let is_repeated = record.attempts.iter().any(|other| other.code == self.code && other.began < attempt.began);

        Record::add(&[Attempt {
            outcome: outcome_of(progress, is_repeated),
            seconds: u64::try_from(now() - attempt.began).ok(),
            failed_requests: cluster.and_then(|cluster| self.counts(cluster)).map(|counts| counts.failed),
            ..attempt.clone()
        }])
    }

    /// Returns the numbers of the sittings that teach its causes.
    pub fn sittings(&self) -> Vec<&str> {
        let mut sittings =
            Vec::from_iter(self.explanations.iter().filter_map(|explanation| explanation.sitting.as_deref()));
        sittings.dedup();
        sittings
    }

    /// Returns the debrief in Markdown, or `None` until the incident is over.
    pub fn debrief(&self, record: &Record) -> Option<String> {
        let mut text = result_of(self.attempt(record)?)? + "\n";
        self.explanations.iter().for_each(|explanation| text += &format!("\n{}", explanation.to_markdown()));
        if !self.oddities.is_empty() {
            text += "\n### What only looked suspicious\n\n";
            self.oddities.iter().for_each(|note| text += &format!("- {note}\n"));
        }
        Some(text)
    }
}

/// Returns how the learner came to the end of an incident, from their progress in its exercise.
fn outcome_of(progress: &lab::StepProgress, is_repeated: bool) -> Outcome {
    match progress {
        _ if progress.helped || progress.state == lab::StepState::Skipped => Outcome::Shown,
        // `hints` is one more than the hints that were shown, and the first of those is free.
        _ if progress.hints > 2 => Outcome::Hinted,
        _ if is_repeated => Outcome::Repeated,
        _ => Outcome::Alone,
    }
}

/// Says how an attempt went, unless it's unsolved.
fn result_of(attempt: &Attempt) -> Option<String> {
    let time = match attempt.seconds.unwrap_or(0) as usize {
        seconds @ ..120 => count(seconds, "second"),
        seconds @ ..7200 => count(seconds / 60, "minute"),
        seconds => count(seconds / 3600, "hour"),
    };
    let (result, future) = match attempt.outcome {
        Outcome::Unsolved => return None,
        Outcome::Shown => {
            (format!("swarmlab made the repair after {time}."), " You'll meet this again, in another form.")
        }
        Outcome::Hinted => {
            (format!("You solved it in {time}, with hints."), " You'll meet this again, in another form.")
        }
        Outcome::Repeated => {
            (format!("You solved it in {time}."), " You had had it before, so it doesn't change your record.")
        }
        Outcome::Alone => (format!("You solved it in {time}, without help."), ""),
    };

    let failures = attempt.failed_requests.map(|failed| match failed {
        0 => " No order failed in that time.".to_owned(),
        failed => format!(" In that time, {} failed.", count(failed as usize, "order")),
    });
    Some(format!("**{result}**{}{future}", failures.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn version_1_gives_its_debrief() {
        let folder = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/incident/version-1"));
        let incident = OpenIncident::read(folder).unwrap().unwrap();
        let record = serde_json::from_str(include_str!("version-1/practice.json")).unwrap();

        let debrief = incident.debrief(&record).unwrap();
        for part in ["after 16 seconds", "49 orders failed", "not satisfied on 5 nodes", "backup=true worker1"] {
            assert!(debrief.contains(part), "{part}: {debrief}");
        }
    }
}
