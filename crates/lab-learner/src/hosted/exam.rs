//! What a seat records of an exam: the verdict on each task, and what the student typed to earn it.
//!
//! The record and the sheet with the written answers are beside the seat's disk, so a lab that fills that can't cost a mark.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use classroom::assignment::{Assignment, Edition, Exercise};
use classroom::grade::Replay;
use classroom::sheet::{self, Typed, prose};
use lab::{Command, LAB_NODE, Status};
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use super::HANDOUT;
use crate::active_lab::homework::{Notes, transcript};
use lab_runner::error::CliError;

const FILE: &str = "exam.json";
const FORMAT: FileFormat = FileFormat { name: "the record of an exam", version: 1, max_bytes: 64 << 20 };
/// The most bytes of commands in a sheet, which leaves room for its texts.
const MAX_TRANSCRIPTS_BYTES: usize = classroom::limits::TEXT_BYTES / 4;

/// One student's exam so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    format_version: u32,
    /// Whether a task has been set up.
    pub is_prepared: bool,
    /// The task whose cluster may have changed since it was judged.
    pub open: Option<String>,
    /// The best verdict on each task.
    pub verdicts: BTreeMap<String, Verdict>,
    /// How many hints the student has taken for each task.
    pub hints: BTreeMap<String, u32>,
    /// Whether the student has ended the exam early.
    pub is_finished: bool,
}

/// The verdict on a task's cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// When it was made, in RFC 3339 format.
    pub time: String,
    /// The results of the checks.
    pub result: Replay,
    /// What the student had typed by then, each with its node.
    pub commands: Vec<(String, String)>,
}

impl Record {
    /// Reads the record in a seat's directory. It's empty if there is none.
    pub fn read(dir: &Path) -> Result<Self, CliError> {
        Ok(FORMAT.read(&dir.join(FILE)).map_err(CliError::other)?.unwrap_or_default())
    }

    /// Writes it so that it survives a loss of power.
    #[allow(clippy::disallowed_methods, reason = "writes only in a seat's directory")]
    pub fn save(&self, dir: &Path) -> Result<(), CliError> {
        let record = Self { format_version: FORMAT.version, ..self.clone() };
        versioned_file::write(&dir.join(FILE), &record).map_err(CliError::io("cannot save the record of the exam"))
    }

    /// Adds a verdict, unless an earlier one was better. Returning to a task restarts its nodes, and that must not cost a mark.
    pub fn add(&mut self, exercise: &Exercise, verdict: Verdict) {
        let known = self.verdicts.get(&exercise.id);
        if known.is_none_or(|known| known.rank(exercise) <= verdict.rank(exercise)) {
            self.verdicts.insert(exercise.id.clone(), verdict);
        }
    }

    /// Returns when the record in a seat's directory was last changed.
    pub fn changed(dir: &Path) -> Option<SystemTime> {
        dir.join(FILE).metadata().and_then(|file| file.modified()).ok()
    }

    /// Leaves the mark for a task that couldn't be judged to the teacher, unless it was solved before.
    #[must_use]
    pub fn with_open_task_in_doubt(mut self, dir: &Path, edition: &Edition) -> Self {
        let Some(exercise) = edition.exercises.iter().find(|one| Some(&one.id) == self.open.as_ref()) else {
            return self;
        };
        let trouble = Some("the student's cluster couldn't be started to judge it".to_owned());
        let result = Replay { exercise: exercise.id.clone(), commands: Vec::new(), checks: Vec::new(), trouble };

        let time = Self::changed(dir).and_then(|time| time.try_into().ok()).unwrap_or_default();
        self.add(exercise, Verdict::new(result, &Notes::read(&dir.join(HANDOUT)).unwrap_or_default(), time));
        self
    }

    /// Returns the student's answer sheet, with the written answers of the handout in the seat's directory.
    pub fn sheet(&self, dir: &Path, assignment: &Assignment, edition: &Edition) -> String {
        let room = MAX_TRANSCRIPTS_BYTES / edition.exercises.len().max(1);
        let answers = self.verdicts.iter().map(|(id, verdict)| (id.clone(), verdict.answer(room))).collect();
        let blank = sheet::write(assignment, edition, Some(&edition.student), &answers, &self.hints);

        let written = crate::submit::written(&dir.join(HANDOUT)).into_iter().filter(|one| !one.answer.is_empty());
        written.fold(blank, |text, one| prose::set(&text, &one.id, &one.answer))
    }
}

impl Verdict {
    /// Creates a verdict with the commands of the student's latest attempt at the exercise.
    pub fn new(result: Replay, notes: &Notes, time: jiff::Timestamp) -> Self {
        let entries = transcript::answer(notes.latest(&result.exercise)).into_iter();
        let commands = entries.map(|entry| (entry.typed.node, entry.typed.line)).collect();
        Self { time: classroom::due::sortable(time), result, commands }
    }

    /// Returns whether every check passed.
    pub fn is_solved(&self) -> bool {
        self.result.trouble.is_none() && self.result.checks.iter().all(|check| check.status == Status::Pass)
    }

    /// Orders verdicts as their marks would be. One that the teacher has to decide could be anything short of solved.
    fn rank(&self, exercise: &Exercise) -> (bool, bool, u32) {
        let has_passed =
            |id: &str| self.result.checks.iter().any(|check| check.id == id && check.status == Status::Pass);
        let passed = exercise.checks.iter().filter(|weighed| has_passed(&weighed.check.id));
        let goals = passed.filter(|weighed| weighed.check.always.is_none());
        (self.is_solved(), self.result.trouble.is_some(), goals.map(|weighed| weighed.weight).sum())
    }

    /// Returns the commands that fit in `room` bytes. The first line names the verdict, so no two students' answers share one.
    fn answer(&self, mut room: usize) -> Vec<Typed> {
        let heading = Typed { node: LAB_NODE.into(), line: format!("swarmlab check  # judged live at {}", self.time) };
        let fitting = self.commands.iter().map_while(|(node, line)| {
            room = room.checked_sub(line.len())?;
            Some(Typed { node: node.clone(), line: line.clone() })
        });
        [heading].into_iter().chain(fitting).collect()
    }

    /// Returns whether the commands of a sheet are this verdict's answer.
    pub fn is_for(&self, commands: &[Command]) -> bool {
        commands.first().is_some_and(|heading| heading.line.contains(&self.time))
    }
}
