//! What an assignment's lab has and a chapter's doesn't: one open exercise, a set-up outside its steps, and a record of the student's
//! attempt. An incident has such a set-up too.

use std::sync::Arc;

use classroom::assignment::Exercise;
use classroom::sheet::facts::Claim;
use lab::{Lab, Progress, Step};

use super::homework::{Homework, Notes, record_or_warn, transcript};
use super::{ActiveLab, Rules};
use crate::progress_file::{ProgressFile, lab_name};
use lab_runner::content::Content;

impl ActiveLab {
    pub(crate) fn of_exercise(homework: &Arc<Homework>, exercise: &Exercise, progress_file: ProgressFile) -> Self {
        let content = Content::Assignment(homework.folder.clone());
        let origin = Some((Arc::clone(&exercise.lab), exercise.step.clone()));
        Self {
            homework: Some(Arc::clone(homework)),
            origin,
            rules: Rules::of(&homework.class.assignment),
            ..Self::new(homework.lab(exercise), content, progress_file)
        }
    }

    /// Returns the assignment that the lab belongs to.
    pub fn homework(&self) -> Option<&Homework> {
        self.homework.as_deref()
    }

    /// Returns the exercise that the lab's cluster is for.
    pub fn exercise(&self) -> Option<&Exercise> {
        self.homework()?.named(lab_name(&self.lab.id)).ok()
    }

    /// Returns whether a step can be worked on in this cluster.
    pub fn is_here(&self, step: &Step) -> bool {
        self.exercise().is_none_or(|exercise| exercise.id == step.id)
    }

    /// Returns the lab that has the cluster's set-up, fixtures and picture.
    pub fn source(&self) -> &Arc<Lab> {
        self.origin.as_ref().map_or(&self.lab, |(lab, _)| lab)
    }

    /// Returns which steps of [`Self::source`] this cluster has been through.
    pub fn source_progress(&self) -> Progress {
        let Some(((lab, id), step)) = self.origin.as_ref().zip(self.only_step()) else { return self.progress() };
        let mut progress = Progress::default();
        lab.prerequisites(id)
            .into_iter()
            .for_each(|earlier| progress.apply(lab, lab::ProgressEvent::Replayed(earlier)));

        let own = self.progress_file.step(&self.lab.id, &step.id);
        progress.prepared_for = own.is_pending().then(|| id.clone());
        progress.steps.insert(id.clone(), own);
        progress
    }

    /// Returns the one step that the cluster is for, if its set-up isn't among the lab's steps.
    pub(crate) fn only_step(&self) -> Option<&Step> {
        let (_, in_origin) = self.origin.as_ref()?;
        self.lab.step(self.exercise().map_or(in_origin, |exercise| &exercise.id))
    }

    /// Returns the steps that bring a new cluster to the start of `step`.
    pub fn set_up(&self, step: &Step) -> Vec<&Step> {
        self.origin.as_ref().map_or_else(|| self.lab.set_up(self.sittings(), step), |(lab, id)| lab.prerequisites(id))
    }

    /// Returns those of the earlier steps without which `step` can't work.
    pub(super) fn builds_on(&self, step: &Step) -> Vec<&Step> {
        self.origin.as_ref().map_or_else(|| self.lab.prerequisites(&step.id), |(lab, id)| lab.prerequisites(id))
    }

    /// Returns what the grader won't be able to repeat of the student's attempt.
    pub fn unrecorded(&self) -> Vec<String> {
        let Some((homework, exercise)) = self.homework().zip(self.exercise()) else { return Vec::new() };
        let notes = match Notes::read(&homework.folder) {
            Ok(notes) => notes,
            Err(error) => return vec![error.to_string()],
        };

        let mut gaps = transcript::gaps(notes.latest(&exercise.id));
        gaps.extend(notes.overflowing().map(|node| format!("The recording on {node} has reached its size limit.")));
        gaps
    }

    /// Returns a warning if the attempt at the open exercise relies on programs that only this machine may have.
    pub fn borrowed_programs_warning(&self) -> Option<String> {
        let notes = Notes::read(&self.homework()?.folder).ok()?;
        let programs = transcript::borrowed_programs(notes.latest(&self.exercise()?.id));
        let names: Vec<String> = programs.iter().map(|program| format!("`{program}`")).collect();

        (!names.is_empty()).then(|| {
            format!(
                "Your commands use programs from your own machine: {}. Those commands will fail in grading if your teacher's \
                 machine lacks the programs. Ask your teacher, or run `swarmlab goto` and solve the exercise without them.",
                names.join(", ")
            )
        })
    }

    /// Returns the first unsolved exercise after the open one, or else before it.
    pub fn next_exercise(&self) -> Option<&Step> {
        let (before, after) = self.lab.steps.split_at(self.current()?.number);
        let is_unsolved = |step: &&Step| self.state(&step.id) != lab::StepState::Done;
        after.iter().chain(before.iter().filter(|step| !step.checks.is_empty())).find(is_unsolved)
    }

    /// Returns why the student can't move to an exercise yet.
    pub fn obstacle(&self, step: &Step) -> Option<String> {
        record_or_warn(|recorder| recorder.collect());
        let homework = self.homework()?;
        let part = homework.unsolved_part(homework.named(&step.id).ok()?, &Notes::read(&homework.folder).ok()?)?;
        Some(format!("Exercise {} continues from your solution to \"{}\". Solve that first.", step.number, part.title))
    }

    /// Adds a verdict to the student's attempt.
    pub(super) fn record_verdict(&self, claim: Claim) {
        // The student may have opened another exercise during the check.
        let is_open = || {
            ProgressFile::load()
                .is_ok_and(|file| file.open().is_ok_and(|open| open.chapter == self.disks && !open.unfinished))
        };
        if self.rules.is_graded && claim.total() > 0 && is_open() {
            record_or_warn(|recorder| recorder.verdict(claim));
        }
    }
}
