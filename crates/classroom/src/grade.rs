//! Converts the results of running a student's answers to points. The same results always produce the same grade.
//!
//! The scoring rules, which the book's section for teachers describes:
//!
//! - An exercise's points are split among its checks by weight. Checks that also pass before the exercise (`always`
//!   in `lab.toml`) earn nothing unless at least one other check passes.
//! - An answer that fails a `prohibition` check earns at most half of the exercise's points, whatever the weights. So does one
//!   that fails any visible check with a weight, unless the assignment was frozen before that rule, or never.
//! - Hint penalties, and then late penalties, deduct a percentage of the points earned.
//! - Checks that this machine can't run (`requires`, `skip`) count towards neither the earned nor the possible points.
//! - An infrastructure error isn't a failure. The exercise and the whole submission stay unscored, rather than scoring
//!   zero, until they are graded again.

use std::collections::BTreeSet;

use lab::recording::steady;
use lab::report::CheckReport;
use lab::{Diagnostic, Status};
use serde::{Deserialize, Serialize};

use crate::assignment::{Assignment, Edition, Exercise, Variants, Weighed};
use crate::due::Lateness;
use crate::points::Unrounded;
use crate::sheet::Sheet;
use crate::submission::Submission;
use crate::text::cut;
use crate::{Points, Student, limits};

/// The [`ExerciseGrade::trouble`] of an answer that has no replay.
pub const NOT_RUN: &str = "the commands in this answer were not run";

/// The result of a replay: running a student's commands for one exercise again, on a fresh cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Replay {
    /// The exercise's id.
    pub exercise: String,
    /// The commands that ran.
    pub commands: Vec<Ran>,
    /// The results of [`Exercise::checks`], matched by id.
    pub checks: Vec<CheckReport>,
    /// The infrastructure error that prevented the student's commands from being run and checked, if any.
    pub trouble: Option<String>,
}

/// A student's command that the grader ran, with its result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ran {
    /// Its 1-based line in the sheet.
    pub line: usize,
    /// The node that it ran on.
    pub node: String,
    /// The command as it appears in the sheet.
    pub command: String,
    /// How it ended.
    pub end: End,
    /// Its standard output and standard error, interleaved.
    pub output: String,
}

/// How a command ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// It exited with this code.
    Exit(i32),
    /// It was stopped after this many seconds.
    TimedOut(u64),
    /// It was stopped because it printed more than this many bytes.
    Flooded(u64),
    /// It was stopped for another reason, such as the memory limit.
    Stopped(String),
}

/// The grading status of a submission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// The submission has a score.
    Graded,
    /// An infrastructure error occurred. The submission has no score until it's graded again.
    Trouble,
    /// No answers could be parsed. The submission has no score until a person has reviewed it.
    Unreadable,
    /// The student submitted nothing before the cutoff.
    Missing,
}

/// The grade of one submission.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Grade {
    /// The student.
    pub student: Student,
    /// The grading status.
    pub standing: Standing,
    /// The points after all penalties, or `None` if there is no score yet.
    pub points: Option<Points>,
    /// The points before the late penalty.
    pub earned: Points,
    /// The maximum points.
    pub most: Points,
    /// The submission's file or folder name. Empty if nothing was submitted.
    pub submission: String,
    /// The submission time in RFC 3339 format, if known.
    pub submitted: Option<String>,
    /// The 1-based attempt number, or 0 if there is no submission.
    pub attempt: u32,
    /// How late the submission was, if it missed the deadline.
    pub late: Option<Lateness>,
    /// The exercises in the assignment's order.
    pub exercises: Vec<ExerciseGrade>,
    /// Problems with the submission, each with a line number and a fix.
    pub notes: Vec<Diagnostic>,
    /// The students from whom the answers may have been copied. The answers match these students' individual values
    /// (such as a port number) better than the submitter's own.
    pub fits: Vec<String>,
}

/// The grade of one exercise.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExerciseGrade {
    /// Its id.
    pub id: String,
    /// Its title.
    pub title: String,
    /// `pass` if all weighted checks and prohibitions passed, `error` after an infrastructure error, `skip` if this
    /// machine can't run the checks, and `fail` otherwise.
    pub status: Status,
    /// Whether there was an answer at all.
    pub answered: bool,
    /// The points earned, or `None` if the exercise couldn't be graded.
    pub points: Option<Points>,
    /// The maximum points.
    pub most: Points,
    /// The number of hints used, according to the sheet.
    pub hints: u32,
    /// Why the exercise couldn't be graded.
    pub trouble: Option<String>,
    /// The checks, hidden ones last.
    pub checks: Vec<CheckGrade>,
    /// The student's commands, with the output that they produced during grading.
    pub commands: Vec<Ran>,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CheckGrade {
    /// Its weight, relative to the other checks.
    pub weight: u32,
    /// Whether the check is hidden from students.
    pub hidden: bool,
    /// Whether the expected and observed values are hidden from students, because they would reveal the answer.
    pub riddle: bool,
    /// The check's report.
    #[serde(flatten)]
    pub report: CheckReport,
}

impl Assignment {
    /// Grades a submission from `replays`, the results of running its answers on fresh clusters. `replays` may omit
    /// unanswered exercises. `variants` holds the placeholder values of every student in the class.
    pub fn grade(&self, edition: &Edition, variants: &Variants, submission: &Submission, replays: &[Replay]) -> Grade {
        let Some(sheet) = &submission.sheet else {
            return self.refused(edition, submission);
        };

        let mut exercises = Vec::new();
        for exercise in &edition.exercises {
            let answered = sheet.answers.get(&exercise.id).is_some_and(|commands| !commands.is_empty());
            let hints = sheet.hints.get(&exercise.id).copied().unwrap_or(0);
            let replay = replays.iter().find(|replay| replay.exercise == exercise.id);
            let grade =
                if answered { grade_exercise(self, exercise, replay, hints) } else { unanswered(exercise, hints) };
            exercises.push(grade);
        }
        exercises.extend(self.unanswered_questions());

        let mut notes = submission.notes.clone();
        notes.extend(replay_notes(&submission.sheet_path, sheet, &exercises, replays));
        for (exercise, grade) in edition.exercises.iter().zip(&exercises) {
            notes.extend(cap_note(self, &submission.sheet_path, exercise, grade));
        }

        let late = self.lateness_of(&submission.student.id, submission.submitted);
        let earned = self.earned(&exercises);
        // An exercise also has no points if this machine can't run its checks. That isn't the student's fault, so treat
        // it like an infrastructure error.
        let has_infra_error = exercises.iter().any(|exercise| exercise.points.is_none());
        let points = earned.less_percent(late.as_ref().map_or(0, |late| late.percent)).round();
        let fits = self.fits(edition, &sheet.written(), variants);

        Grade {
            standing: if has_infra_error { Standing::Trouble } else { Standing::Graded },
            points: (!has_infra_error).then_some(points),
            earned: earned.round(),
            late,
            exercises,
            notes,
            fits,
            ..self.empty_grade(edition, submission.student.clone(), Standing::Graded, Some(submission))
        }
    }

    /// Returns the sum of the exercises' points as they were before rounding.
    pub(crate) fn earned(&self, exercises: &[ExerciseGrade]) -> Unrounded {
        exercises.iter().map(|exercise| unrounded(exercise, self.hint_costs)).sum()
    }

    /// Returns the grade of a student who submitted nothing.
    pub fn missing(&self, edition: &Edition, student: &Student) -> Grade {
        self.empty_grade(edition, student.clone(), Standing::Missing, None)
    }

    /// Returns the grade of a student whose submissions were all unreadable or too late.
    pub fn refused(&self, edition: &Edition, submission: &Submission) -> Grade {
        let standing = if submission.sheet.is_some() { Standing::Missing } else { Standing::Unreadable };
        let late = self.lateness_of(&submission.student.id, submission.submitted);
        Grade { late, ..self.empty_grade(edition, submission.student.clone(), standing, Some(submission)) }
    }

    /// Returns the written questions as exercises without checks, which only a person can give points.
    fn unanswered_questions(&self) -> impl Iterator<Item = ExerciseGrade> {
        self.questions.iter().map(|question| blank(&question.id, &question.title, question.points))
    }

    fn empty_grade(&self, edition: &Edition, student: Student, standing: Standing, from: Option<&Submission>) -> Grade {
        let exercises = edition.exercises.iter().map(|exercise| unanswered(exercise, 0));
        let exercises: Vec<_> = exercises.chain(self.unanswered_questions()).collect();

        Grade {
            student,
            standing,
            points: (standing == Standing::Missing).then_some(Points::NONE),
            earned: Points::NONE,
            most: exercises.iter().map(|exercise| exercise.most).sum(),
            submission: from.map(|submission| submission.name.clone()).unwrap_or_default(),
            submitted: from.and_then(|submission| submission.submitted).map(|moment| moment.to_string()),
            attempt: from.map_or(0, |submission| submission.attempt),
            late: None,
            exercises,
            notes: from.map(|submission| submission.notes.clone()).unwrap_or_default(),
            fits: Vec::new(),
        }
    }
}

/// Returns notes about commands that had to be stopped, and about lines in unsolved exercises that weren't run.
fn replay_notes(path: &str, sheet: &Sheet, exercises: &[ExerciseGrade], replays: &[Replay]) -> Vec<Diagnostic> {
    let commands = exercises.iter().flat_map(|exercise| &exercise.commands);
    let mut notes: Vec<_> = commands.filter_map(|ran| advice_for(path, ran)).collect();

    for unsolved in exercises.iter().filter(|exercise| exercise.status == Status::Fail) {
        let written = sheet.answers.get(&unsolved.id).into_iter().flatten();
        let replayed = replays.iter().filter(|replay| replay.exercise == unsolved.id).flat_map(|one| &one.commands);
        notes.extend(written.zip(replayed).filter_map(|(one, ran)| unprinted_output(path, one, ran)));
    }
    notes
}

/// Explains why an exercise earned only half of its points, if its weights alone would have given it more.
fn cap_note(assignment: &Assignment, path: &str, exercise: &Exercise, grade: &ExerciseGrade) -> Option<Diagnostic> {
    // Only a graded exercise is sure to have a result for each check.
    grade.points?;
    let mut tally = Tally { caps_unsolved: assignment.caps_unsolved, ..Tally::default() };
    for (weighted, result) in exercise.checks.iter().zip(&grade.checks) {
        tally.add(weighted, &result.report);
    }

    let broken = tally.capped_by()?;
    let expected = if broken.hidden {
        "an answer that passes the hidden checks"
    } else {
        broken.check.words.trim_end_matches('.')
    };
    let cause =
        if broken.check.is_prohibition() { "the answer breaks one of its restrictions" } else { "it isn't solved" };
    let found = format!("“{}” earns at most half of its points, because {cause}", grade.title);
    let line = grade.commands.first().map_or(1, |ran| ran.line);
    Some(Diagnostic::new(path, line, found, expected))
}

fn unrounded(exercise: &ExerciseGrade, hint_costs: u32) -> Unrounded {
    let weight = |status: Status| -> u64 {
        exercise.checks.iter().filter(|check| check.report.status == status).map(|check| u64::from(check.weight)).sum()
    };
    Unrounded::from(exercise.most)
        .share(weight(Status::Pass), weight(Status::Pass) + weight(Status::Fail))
        .less_percent(exercise.hints.saturating_mul(hint_costs))
        .unless_replaced_by(exercise.points.unwrap_or_default())
}

/// Like [`steady`], but leaves the line with the author's advice alone, because reports find it by its spacing.
fn steady_hint(hint: &str) -> String {
    let advice = lab::HintParts::of(hint).advice;
    let line = advice.and_then(|advice| hint.lines().rfind(|line| line.ends_with(advice)));
    let Some((line, (before, after))) = line.and_then(|line| Some((line, hint.rsplit_once(line)?))) else {
        return steady(hint);
    };

    // The lines after it keep their indentation only if they aren't the first.
    let rest = steady(&format!("-{after}"));
    format!("{}\n{line}{}", steady(before), rest.trim_start_matches('-'))
}

fn unanswered(exercise: &Exercise, hints: u32) -> ExerciseGrade {
    ExerciseGrade { hints, ..blank(&exercise.id, &exercise.title, exercise.points) }
}

fn blank(id: &str, title: &str, most: Points) -> ExerciseGrade {
    ExerciseGrade {
        id: id.to_owned(),
        title: title.to_owned(),
        status: Status::Fail,
        answered: false,
        points: Some(Points::NONE),
        most,
        hints: 0,
        trouble: None,
        checks: Vec::new(),
        commands: Vec::new(),
    }
}

/// Grades an answer from its replay.
fn grade_exercise(assignment: &Assignment, exercise: &Exercise, replay: Option<&Replay>, hints: u32) -> ExerciseGrade {
    let cost = hints.saturating_mul(assignment.hint_costs);
    let mut grade = ExerciseGrade { answered: true, ..unanswered(exercise, hints) };
    let mut tally = Tally { caps_unsolved: assignment.caps_unsolved, ..Tally::default() };
    match replay {
        Some(replay) => tally.trouble.clone_from(&replay.trouble),
        None => tally.trouble = Some(NOT_RUN.to_owned()),
    }

    for weighted in &exercise.checks {
        let report = replay.and_then(|replay| replay.checks.iter().find(|report| report.id == weighted.check.id));
        let Some(report) = report else {
            tally.trouble.get_or_insert_with(|| format!("the check `{}` was not run", weighted.check.id));
            continue;
        };
        tally.add(weighted, report);

        let report =
            CheckReport { seen: steady(&report.seen), hint: report.hint.as_deref().map(steady_hint), ..report.clone() };
        grade.checks.push(CheckGrade {
            weight: weighted.weight,
            hidden: weighted.hidden,
            riddle: weighted.check.riddle,
            report,
        });
    }

    let ran = replay.into_iter().flat_map(|replay| &replay.commands);
    grade.commands =
        ran.map(|ran| Ran { output: cut(&steady(&ran.output), limits::SHOWN_CHARS), ..ran.clone() }).collect();

    grade.status = tally.status();
    grade.points = match grade.status {
        Status::Error | Status::Skip => None,
        _ if !tally.has_real_pass => Some(Points::NONE),
        _ => Some(tally.share_of(exercise.points).less_percent(cost).round()),
    };
    grade.trouble = if grade.status == Status::Skip { tally.skipped } else { tally.trouble };
    grade
}

/// The sum of an exercise's checks.
#[derive(Default)]
struct Tally<'e> {
    /// The weight of the checks that passed.
    passed: u64,
    /// The weight of the checks that passed or failed.
    all: u64,
    /// Whether a check passed that doesn't also pass before the exercise.
    has_real_pass: bool,
    /// Whether every visible check with a weight is as essential as a prohibition.
    caps_unsolved: bool,
    /// The first essential check that failed.
    broken: Option<&'e Weighed>,
    /// The first infrastructure error.
    trouble: Option<String>,
    /// Why the last skipped check was skipped.
    skipped: Option<String>,
}

impl<'e> Tally<'e> {
    fn add(&mut self, weighted: &'e Weighed, report: &CheckReport) {
        let weight = u64::from(weighted.weight);
        match report.status {
            Status::Pass => {
                self.passed += weight;
                self.all += weight;
                self.has_real_pass |= weighted.check.always.is_none() && weight > 0;
            }
            Status::Fail => {
                self.all += weight;
                if weighted.check.is_prohibition() || (self.caps_unsolved && !weighted.hidden && weight > 0) {
                    self.broken.get_or_insert(weighted);
                }
            }
            Status::Error => drop(self.trouble.get_or_insert_with(|| report.seen.clone())),
            Status::Skip => self.skipped = Some(report.seen.clone()),
        }
    }

    /// Returns the essential check that failed, if the answer would otherwise earn more than half.
    fn capped_by(&self) -> Option<&'e Weighed> {
        self.broken.filter(|_| self.has_real_pass && 2 * self.passed > self.all)
    }

    fn share_of(&self, points: Points) -> Unrounded {
        let points = Unrounded::from(points);
        if self.capped_by().is_some() { points.share(1, 2) } else { points.share(self.passed, self.all) }
    }

    fn status(&self) -> Status {
        if self.trouble.is_some() {
            Status::Error
        } else if self.all == 0 {
            Status::Skip
        } else if self.has_real_pass && self.passed == self.all && self.broken.is_none() {
            Status::Pass
        } else {
            Status::Fail
        }
    }
}

/// Reports lines that were read as a command's output, but that the replay didn't print. They may be commands without a prompt.
fn unprinted_output(name: &str, command: &lab::Command, ran: &Ran) -> Option<Diagnostic> {
    let mut pasted = crate::sheet::facts::pasted_output(command).peekable();
    pasted.peek()?;

    let printed = steady(&ran.output);
    let printed: BTreeSet<&str> = printed.lines().filter_map(|line| line.split_whitespace().next()).collect();
    let may_be_program =
        |word: &str| word.starts_with(|c: char| c.is_ascii_lowercase() || "./".contains(c)) && !word.ends_with(':');
    let is_unprinted = |word: &str| may_be_program(word) && !printed.contains(word);
    let (number, _) = pasted.find(|(_, line)| steady(line).split_whitespace().next().is_some_and(is_unprinted))?;

    let found = "this line and any others without a prompt below it are read as output, and are not run";
    Some(Diagnostic::new(name, number, found, format!("`{}$ ` before each of them that is a command", command.node)))
}

/// Returns advice for a command that had to be stopped.
fn advice_for(name: &str, ran: &Ran) -> Option<Diagnostic> {
    let command = cut(ran.command.lines().next().unwrap_or_default(), 80);
    let (found, expected) = match &ran.end {
        End::Exit(_) => return None,
        End::TimedOut(seconds) => {
            (format!("`{command}` did not finish within {seconds} s"), advice_after_timeout(&ran.command))
        }
        End::Flooded(bytes) => {
            (format!("`{command}` printed more than {} KiB", bytes >> 10), "a command with less output")
        }
        End::Stopped(why) => (format!("`{command}` was stopped: {why}"), "a command that uses fewer resources"),
    };
    Some(Diagnostic::new(name, ran.line, found, expected))
}

/// Guesses from a command's words why it didn't exit, and says what to use instead.
fn advice_after_timeout(command: &str) -> &'static str {
    let has = |words: &[&str]| command.split_whitespace().any(|word| words.contains(&word));
    if has(&["-it", "-ti", "-i", "--interactive", "edit", "vi", "vim", "nano", "read"]) {
        "a non-interactive command, because grading provides no input"
    } else if has(&["-f", "--follow", "watch", "top", "events"]) {
        "a command that prints once and exits, without `--follow`, `watch` or `top`"
    } else if has(&["service"]) && !has(&["--detach", "-d"]) {
        "the `--detach` flag, so that the command exits without waiting for the service's tasks"
    } else {
        "a command that exits on its own"
    }
}
