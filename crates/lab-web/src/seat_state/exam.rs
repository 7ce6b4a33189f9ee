//! A student's exam. A task's cluster is judged whenever they leave it, when the lab sees it solved, and when time is up.

use std::path::{Path, PathBuf};
use std::sync::Mutex;

use classroom::assignment::Edition;
use lab::StepState;
use serde_json::{Value, json};

use super::lock;
use lab_learner::active_lab::ActiveLab;
use lab_learner::active_lab::homework::{Notes, Recorder, record_or_warn};
use lab_learner::hosted::exam::{Record, Verdict};
use lab_learner::hosted::{Clock, HANDOUT};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// One student's exam.
pub struct Exam {
    /// The tasks with their hidden checks, which the handout lacks.
    pub edition: Edition,
    dir: PathBuf,
    pub record: Mutex<Record>,
    /// The task that was judged because the lab saw it solved, while its cluster runs.
    judged_as_solved: Mutex<Option<String>>,
}

impl Exam {
    /// Reads the exam in the teacher's `folder`, and the student's record in the seat's `dir`.
    pub fn open(folder: &Path, student: &str, dir: &Path, content: &Content) -> Result<Self, CliError> {
        let assignment = Class::read(folder, content)?.assignment;
        Ok(Self {
            edition: assignment.edition_of(student).map_err(|found| CliError::diagnostics(&found))?,
            dir: dir.to_owned(),
            record: Mutex::new(Record::read(dir)?),
            judged_as_solved: Mutex::default(),
        })
    }

    /// Returns whether the student has ended it early.
    pub fn is_finished(&self) -> bool {
        lock(&self.record).is_finished
    }

    /// Returns whether its time is up, or the student has ended it.
    pub fn has_ended(&self, clock: Option<Clock>) -> bool {
        clock == Some(Clock::Over) || self.is_finished()
    }

    /// Returns whether it has ended, and everything is judged.
    pub fn is_settled(&self, clock: Option<Clock>) -> bool {
        self.has_ended(clock) && lock(&self.record).open.is_none()
    }

    /// Returns what the page shows. It says which tasks have a verdict, but not what that is.
    pub fn view(&self, clock: Option<Clock>) -> Value {
        let seconds = match clock {
            Some(Clock::Running(seconds)) if !self.is_finished() => seconds,
            _ => 0,
        };
        json!({ "secondsLeft": seconds, "recorded": Vec::from_iter(lock(&self.record).verdicts.keys()) })
    }

    /// Changes the record. The page sees the change only once it's on the disk.
    fn edit(&self, change: impl FnOnce(&mut Record)) -> Result<(), CliError> {
        let mut record = lock(&self.record);
        let mut changed = record.clone();
        change(&mut changed);
        if changed != *record {
            changed.save(&self.dir)?;
            *record = changed;
        }
        Ok(())
    }

    /// Ends the exam at the student's request. The seat then judges their open task.
    pub fn finish(&self) -> Result<(), CliError> {
        self.edit(|record| record.is_finished = true)
    }

    /// Notes that a task's cluster has been started or set up again.
    pub fn note_start(&self, active: &ActiveLab) -> Result<(), CliError> {
        *lock(&self.judged_as_solved) = None;
        self.edit(|record| {
            record.is_prepared = true;
            record.open = Some(active.name().to_owned());
        })
    }

    /// Judges a task once, when the lab sees it solved.
    pub fn judge_if_solved(&self, active: &ActiveLab) -> Result<(), CliError> {
        let id = active.name();
        if active.state(id) != StepState::Done || lock(&self.judged_as_solved).as_deref() == Some(id) {
            return Ok(());
        }
        self.judge(active)?;
        *lock(&self.judged_as_solved) = Some(id.to_owned());
        Ok(())
    }

    /// Judges the task that the student is leaving.
    pub fn leave(&self, active: &ActiveLab) -> Result<(), CliError> {
        if !lock(&self.record).verdicts.get(active.name()).is_some_and(Verdict::is_solved) {
            self.judge(active)?;
        }
        self.edit(|record| record.open = None)
    }

    fn judge(&self, active: &ActiveLab) -> Result<(), CliError> {
        let exercise = self.edition.exercises.iter().find(|exercise| exercise.id == active.name());
        let exercise = exercise.ok_or_else(|| CliError::usage("the open lab is no task of the exam"))?;
        let engine = lab_cluster::engine::by_name(&active.engine)?;
        let result = lab_runner::live::judge(&*engine, &*active.cluster()?, exercise);

        // A verdict counts even if the student has damaged the recording of their commands.
        record_or_warn(Recorder::collect);
        let notes = Notes::read(&self.dir.join(HANDOUT)).unwrap_or_default();
        let hints = u32::try_from(active.progress_file.hints_taken(&active.lab.id, &exercise.id)).unwrap_or(u32::MAX);
        self.edit(|record| {
            record.add(exercise, Verdict::new(result, &notes, jiff::Timestamp::now()));
            let known = record.hints.entry(exercise.id.clone()).or_default();
            *known = hints.max(*known);
        })
    }
}
