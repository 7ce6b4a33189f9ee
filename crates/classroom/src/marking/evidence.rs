//! A class's work with its calculated grades, before anybody has decided anything about them.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use lab::Status;

use super::decision::Score;
use crate::alike::{self, Alike};
use crate::assignment::{Assignment, Edition, Exercise};
use crate::course::Gradebook;
use crate::grade::{ExerciseGrade, Grade};
use crate::report::{Previous, Subject};
use crate::sheet::facts::{self, Facts};
use crate::sheet::prose::Wording;
use crate::sheet::{self, Typed};
use crate::submission::{Intake, Origin, Submission};
use crate::{Roster, digest};

/// How a file came into the gradebook.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Arrival {
    /// The file's id.
    pub id: String,
    /// The ids of all its copies, including that one.
    pub copies: BTreeSet<String>,
    /// The download that first had it.
    pub source: String,
    /// When that download was recorded.
    pub time: Timestamp,
    /// When a download last showed that the student had handed it in again.
    pub repeated: Option<Timestamp>,
}

/// A submission that counts.
pub(super) struct Attempt {
    pub grade: Grade,
    /// Why a replay doesn't establish the points, by exercise.
    pub doubts: BTreeMap<String, String>,
    /// A digest of what was typed for each exercise, without what the student's lab recorded about it.
    typed: BTreeMap<String, String>,
}

/// Everything but the decisions that marks depend on. It takes long to gather, and marks are quickly derived from it.
pub struct Evidence {
    /// The submissions.
    pub intake: Intake,
    /// How each of the intake's files arrived. It's empty in a trial.
    pub arrivals: Vec<Arrival>,
    /// The course system's exports, each with its students' positions in the roster.
    pub exports: Vec<(Gradebook, Vec<Option<usize>>)>,
    /// When the course system last received any of the gradebook's work from each student, by position in the roster.
    pub received: BTreeMap<usize, Timestamp>,
    /// Why a student's repository couldn't be fetched, by the student's id.
    pub unfetched: BTreeMap<String, String>,
    /// The students whose work was graded before there was a gradebook.
    pub graded_earlier: BTreeSet<String>,
    /// What earlier runs have uploaded.
    pub previous: Previous,

    pub(super) assignment: Assignment,
    pub(super) edition: Edition,
    pub(super) roster: Roster,
    pub(super) attempts: BTreeMap<String, Vec<Attempt>>,
    pub(super) alike: Vec<Alike>,
    pub(super) matches: Vec<alike::Match>,
    pub(crate) messages: BTreeMap<String, String>,
    /// The positions of each student's submissions in the intake.
    by_student: BTreeMap<String, Vec<usize>>,
    /// The digests of each submission's answers, by exercise or question.
    answers: Vec<BTreeMap<String, String>>,
    /// The most checks that each typed answer has passed.
    best: BTreeMap<String, usize>,
}

impl Evidence {
    /// Creates evidence without grades. `edition` can be any student's.
    pub fn new(assignment: &Assignment, edition: &Edition, roster: &Roster, intake: Intake) -> Self {
        let mut by_student: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, submission) in intake.submissions.iter().enumerate() {
            by_student.entry(submission.student.id.clone()).or_default().push(index);
        }

        Self {
            arrivals: Vec::new(),
            exports: Vec::new(),
            received: BTreeMap::new(),
            unfetched: BTreeMap::new(),
            graded_earlier: BTreeSet::new(),
            previous: Previous::default(),
            assignment: assignment.clone(),
            edition: edition.clone(),
            roster: roster.clone(),
            attempts: BTreeMap::new(),
            alike: alike::in_class(assignment, edition, &intake),
            matches: alike::matches(assignment, edition, &intake),
            best: BTreeMap::new(),
            messages: messages(assignment, edition, &intake),
            answers: (0..intake.submissions.len()).map(|index| answer_digests(assignment, &intake, index)).collect(),
            by_student,
            intake,
        }
    }

    /// Adds the calculated grade of the intake's submission at `index`. `doubts` says, by exercise, why a replay may differ from
    /// what the student did.
    pub fn add_grade(&mut self, index: usize, mut grade: Grade, mut doubts: BTreeMap<String, String>) {
        let own = self.submissions_of(&grade.student.id).iter();
        let own: Vec<_> = own.map(|at| (&self.intake.submissions[*at], &self.intake.origins[*at])).collect();
        for (exercise, why) in doubtful_failures(&self.edition, &grade, &own) {
            let doubt = doubts.entry(exercise.id.clone()).and_modify(|other| other.push_str("; also, ")).or_default();
            doubt.push_str(why);
        }

        for question in grade.exercises.iter_mut().skip(self.edition.exercises.len()) {
            question.answered = !self.written(index, &question.id).is_empty();
        }

        let typed = self.typed_digests(index);
        for (exercise, digest) in grade.exercises.iter().filter_map(|one| Some((one, typed.get(&one.id)?))) {
            let best = self.best.entry(digest.clone()).or_default();
            *best = passed_checks(exercise).max(*best);
        }
        self.attempts.entry(grade.student.id.clone()).or_default().push(Attempt { grade, doubts, typed });
    }

    fn typed_digests(&self, index: usize) -> BTreeMap<String, String> {
        let origin = &self.intake.origins[index];
        let values = self.assignment.values(&origin.variant);
        let answers = self.intake.submissions[index].sheet.iter().flat_map(|sheet| &sheet.answers);

        let mut digests = BTreeMap::new();
        for (id, commands) in answers.filter(|(_, commands)| !commands.is_empty()) {
            let typed = commands.iter().map(|one| format!("{}$ {}\n{:?}", one.node, one.line, Facts::of(one).input));
            let parts =
                Vec::from_iter(typed.chain([id, &origin.attachments].into_iter().chain(values.values()).cloned()));
            digests.insert(id.clone(), digest_of(parts.iter().map(String::as_str)));
        }
        digests
    }

    /// Says why a replay doesn't establish an answer's points. Equal answers must get equal marks.
    pub(super) fn doubt_about(&self, attempt: &Attempt, exercise: &ExerciseGrade) -> Option<String> {
        let best = attempt.typed.get(&exercise.id).and_then(|digest| self.best.get(digest));
        let luckier = best.filter(|most| **most > passed_checks(exercise));
        attempt.doubts.get(&exercise.id).cloned().or_else(|| {
            let most = luckier?;
            Some(format!(
                "the same commands passed {most} of the checks in another replay, so the result depends on chance"
            ))
        })
    }

    /// Returns whether the teacher has changed an exercise's checks since a submission's handout was made.
    pub fn has_other_checks(&self, index: usize, exercise: &str) -> bool {
        self.assignment.has_changed_checks(&self.intake.origins[index].stamp, exercise)
    }

    /// Returns whether a submission's handout asked an exercise or question differently, or not at all.
    pub fn was_asked_differently(&self, index: usize, exercise: &str) -> bool {
        let origin = &self.intake.origins[index];
        self.assignment.changed_for(&origin.stamp, &origin.variant).is_some_and(|changed| changed.contains(&exercise))
    }

    /// Returns the students who have handed in work together with this one.
    pub(super) fn partners(&self, student: &str) -> BTreeSet<&str> {
        let files = self.submissions_of(student).iter().map(|at| &self.intake.files[self.intake.origins[*at].file]);
        let groups = files.map(|file| &file.students).filter(|group| group.iter().any(|member| member == student));
        groups.flatten().map(String::as_str).filter(|member| *member != student).collect()
    }

    /// Returns the positions of the files in which the other members of a group handed in the work that `file` has.
    pub fn twins_of(&self, file: usize) -> BTreeSet<usize> {
        let origins = &self.intake.origins;
        let Some(own) = origins.iter().position(|origin| origin.file == file && origin.is_own) else {
            return BTreeSet::new();
        };

        // An author's second upload of the same work is another attempt, with its own time.
        let others = self.submissions_of(&self.intake.submissions[own].student.id).iter();
        let copies = others.filter(|at| !origins[**at].is_own && self.answers[**at] == self.answers[own]);
        copies.map(|at| origins[*at].file).collect()
    }

    /// Returns the positions of a student's submissions in the intake.
    pub fn submissions_of(&self, student: &str) -> &[usize] {
        self.by_student.get(student).map_or(&[], Vec::as_slice)
    }

    /// Returns the position of the submission that a grade is for, unless it has no readable one.
    pub fn graded(&self, grade: &Grade) -> Option<usize> {
        let mut own = self.submissions_of(&grade.student.id).iter().copied();
        own.find(|at| grade.attempt > 0 && self.intake.submissions[*at].attempt == grade.attempt)
    }

    /// Returns a submission's answer to a written question.
    pub fn written(&self, index: usize, question: &str) -> &str {
        self.intake.origins[index].prose.answers.get(question).map_or("", String::as_str)
    }

    /// Returns a name for the replay of an answer. It covers the task and the answer, but not the machine or the build.
    pub fn replay_key(&self, index: usize, exercise: &str) -> String {
        let values = self.assignment.values(&self.intake.origins[index].variant);
        let mut parts = vec![self.assignment.tasks_digest.as_str(), exercise, self.answer(Some(index), exercise)];
        parts.extend(values.values().map(String::as_str));
        digest_of(parts)
    }

    /// Returns the digest of an answer. It's empty if there is none.
    pub(super) fn answer(&self, index: Option<usize>, exercise: &str) -> &str {
        index.and_then(|index| self.answers[index].get(exercise)).map_or("", String::as_str)
    }

    /// Returns a digest of everything that a student has handed in.
    pub(super) fn work_of(&self, student: &str) -> String {
        digest_of(BTreeSet::from_iter(
            self.submissions_of(student).iter().map(|at| self.intake.origins[*at].digest.as_str()),
        ))
    }

    /// Returns the calculated score of an answer or the total, in the attempt that `grade` is for.
    pub(super) fn score(&self, grade: &Grade, subject: &Subject) -> Score {
        let mut attempts = self.attempts.get(&grade.student.id).into_iter().flatten().map(|attempt| &attempt.grade);
        let calculated = attempts.find(|other| other.attempt == grade.attempt);
        let at = grade.exercises.iter().position(|one| matches!(subject, Subject::Answer(_, id) if *id == one.id));

        let points = calculated.and_then(|grade| at.map_or(grade.points, |at| grade.exercises[at].points));
        Score { points: points.unwrap_or_default(), most: at.map_or(grade.most, |at| grade.exercises[at].most) }
    }

    /// Returns the digest of what a decision about `subject` depends on, if the submission at `index` is the graded one.
    pub(super) fn digest(&self, subject: &Subject, index: Option<usize>) -> String {
        match subject {
            Subject::Answer(_, exercise) => self.answer(index, exercise).to_owned(),
            Subject::Total(student) | Subject::Doubt(student, ..) => self.work_of(student),
            _ => String::new(),
        }
    }
}

/// Returns the failed exercises of `grade` whose real answer may not have run, each with the reason. `attempts` are all
/// the submissions of its student.
pub(crate) fn doubtful_failures<'a>(
    edition: &'a Edition,
    grade: &Grade,
    attempts: &[(&Submission, &'a Origin)],
) -> Vec<(&'a Exercise, &'a str)> {
    let Some(&(graded, origin)) = attempts.iter().find(|(submission, _)| submission.attempt == grade.attempt) else {
        return Vec::new();
    };
    let has_later_unreadable =
        attempts.iter().any(|(other, _)| other.sheet.is_none() && other.submitted > graded.submitted);
    let why = |id| origin.slips.of(id).or(has_later_unreadable.then_some("a later submission can't be read"));

    let failed = edition.exercises.iter().zip(&grade.exercises).filter(|(_, result)| result.status == Status::Fail);
    failed.filter_map(|(exercise, _)| Some((exercise, why(&exercise.id)?))).collect()
}

/// Stored decisions contain these digests, so what goes into them must never change.
fn answer_digests(assignment: &Assignment, intake: &Intake, index: usize) -> BTreeMap<String, String> {
    let origin = &intake.origins[index];
    let written = origin.prose.answers.iter().filter(|(_, text)| !text.is_empty());
    let mut digests: BTreeMap<_, _> =
        written.map(|(id, text)| (id.clone(), digest_of(text.split_whitespace()))).collect();

    // Any of these files may be the answer, or a part of it.
    for (question, files) in assignment.questions.iter().zip(origin.unexplained.iter().cycle()) {
        let digest = digests.entry(question.id.clone()).or_default();
        *digest = digest_of([&**digest, &files.digest]);
    }

    let answers = intake.submissions[index].sheet.iter().flat_map(|sheet| &sheet.answers);
    for (id, commands) in answers.filter(|(_, commands)| !commands.is_empty()) {
        let mut parts = vec![origin.attachments.clone()];
        for command in commands {
            let Typed { node, line } = Typed::from(command);
            let pasted: Vec<&str> = facts::pasted_output(command).map(|(_, line)| line).collect();
            parts.extend([node, line, pasted.join("\n")]);
        }
        digests.insert(id.clone(), digest_of(parts.iter().map(String::as_str)));
    }
    digests
}

fn passed_checks(exercise: &ExerciseGrade) -> usize {
    exercise.checks.iter().filter(|check| check.report.status == Status::Pass).count()
}

pub(super) fn digest_of<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let mut digest = digest::hex(&parts.into_iter().map(str::as_bytes).collect::<Vec<_>>());
    digest.truncate(32);
    digest
}

/// Returns what each student wrote to the teacher, in any of their submissions.
fn messages(assignment: &Assignment, edition: &Edition, intake: &Intake) -> BTreeMap<String, String> {
    let blank_of = |edition: &Edition| sheet::write(assignment, edition, None, &BTreeMap::new(), &BTreeMap::new());
    let blank = blank_of(edition);
    let common = Wording::of(&blank);

    let mut messages: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (submission, origin) in intake.submissions.iter().zip(&intake.origins).filter(|(_, origin)| origin.is_own) {
        let stamp = &origin.stamp;
        let is_current =
            stamp.handed_out_by.is_none() && stamp.edition.as_ref().is_none_or(|name| assignment.is_current(name));
        let drawn_blank = assignment.drawn_edition(&origin.variant).as_ref().map(blank_of);
        let drawn = drawn_blank.as_deref().map(Wording::of);

        let wording = drawn.as_ref().unwrap_or(&common);
        let message = origin.prose.message(&assignment.questions, is_current.then_some(wording));
        if !message.is_empty() {
            let own = messages.entry(submission.student.id.clone()).or_default();
            own.retain(|earlier| !message.contains(earlier));
            own.push(message);
        }
    }
    messages.into_iter().map(|(student, texts)| (student, texts.join("\n\n"))).collect()
}
