//! Grade reports for students, teachers and other systems.
//!
//! All reports are derived from [`ClassGrades`], which is also swarmlab's JSON format. No report uses a clock, so the
//! same grades always produce the same bytes.

pub mod changes;
pub(crate) mod given;
pub mod html;
pub mod markdown;
pub(crate) mod matter;
pub mod mistakes;
pub mod published;
pub(crate) mod results;
pub mod student;
pub mod systems;
pub mod table;
pub mod teacher;
pub mod term;
pub mod upload;

use std::collections::{BTreeMap, BTreeSet};

use lab::{Diagnostic, Status};
use serde::{Deserialize, Serialize};

use crate::alike::Alike;
use crate::assignment::{Assignment, Edition, Keep};
use crate::grade::{End, Grade, Standing};
use crate::submission::Submission;
use crate::{Points, Roster, Student};

pub use given::Previous;
pub use matter::{Matter, Subject, Topic};
pub use results::Results;
pub use upload::Decisions;

/// The version of the JSON format. Within one version, keys may be added but never removed, renamed or redefined.
pub const FORMAT_VERSION: u32 = 1;

/// The JSON schema of [`ClassGrades`].
pub const SCHEMA: &str = include_str!("../../schema/grades.schema.json");

/// The grades of a class in one assignment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ClassGrades {
    /// Always [`FORMAT_VERSION`].
    pub format_version: u32,
    /// A summary of the assignment.
    pub assignment: About,
    /// One grade per student in roster order, followed by students who aren't in the roster.
    pub grades: Vec<Grade>,
    /// Students who attempted an exercise several times and never passed.
    pub stuck: Vec<Stuck>,
    /// Pairs of suspiciously similar sheets.
    pub alike: Vec<Alike>,
    /// Problems that don't belong to one grade, such as roster errors and submissions that were excluded from grading.
    pub notes: Vec<Diagnostic>,
}

/// A summary of an assignment for reports.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct About {
    /// Its id.
    pub id: String,
    /// Its title.
    pub title: String,
    /// The digest of the assignment's text, which identifies its version.
    pub edition: String,
    /// The formatted deadline. Empty if there is none.
    pub due: String,
    /// The maximum points.
    pub most: Points,
    /// Its exercises.
    pub exercises: Vec<AboutExercise>,
}

/// A summary of an exercise for reports.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AboutExercise {
    /// Its id.
    pub id: String,
    /// Its title.
    pub title: String,
    /// The maximum points.
    pub most: Points,
}

/// A student who failed the same exercise repeatedly.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Stuck {
    /// The student's id.
    pub student: String,
    /// The exercise's id.
    pub exercise: String,
    /// The number of the student's submissions that answered this exercise.
    pub attempts: u32,
}

impl ClassGrades {
    /// Selects each student's final grade, and adds an entry for each student who has no grade.
    ///
    /// `edition` can be any student's version of the assignment. `graded` holds the grades of all submissions that were
    /// eligible for grading, in any order.
    pub fn new(
        assignment: &Assignment,
        edition: &Edition,
        roster: &Roster,
        submissions: &[Submission],
        graded: Vec<Grade>,
    ) -> Self {
        let mut by_student: BTreeMap<String, Vec<Grade>> = BTreeMap::new();
        for grade in graded {
            by_student.entry(grade.student.id.clone()).or_default().push(grade);
        }

        // A submission that wasn't graded either explains why its student has no grade, or only adds its notes.
        let mut notes = Vec::new();
        let mut last_refused: BTreeMap<&str, &Submission> = BTreeMap::new();
        for submission in submissions {
            if !by_student.contains_key(&submission.student.id) {
                last_refused.insert(&submission.student.id, submission);
            } else if !submission.counts {
                notes.extend(submission.notes.iter().cloned());
            }
        }

        let mut stuck = Vec::new();
        for (student, attempts) in &mut by_student {
            attempts.sort_by_key(|grade| grade.attempt);
            stuck.extend(stuck_in(student, attempts));
        }

        let mut grades = Vec::new();
        for student in all_students(roster, submissions) {
            grades.push(match (by_student.remove(&student.id), last_refused.get(student.id.as_str())) {
                (Some(attempts), _) => select_grade(assignment.keep, attempts),
                (None, Some(submission)) => assignment.refused(edition, submission),
                (None, None) => assignment.missing(edition, student),
            });
        }

        let about = About::new(assignment, edition);
        Self { format_version: FORMAT_VERSION, assignment: about, grades, stuck, alike: Vec::new(), notes }
    }

    /// Serializes the grades as pretty-printed JSON.
    pub fn json(&self) -> String {
        // Serializing plain data with string keys can't fail.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }

    /// Returns the grade of one student.
    pub fn of(&self, student: &str) -> Option<&Grade> {
        self.grades.iter().find(|grade| grade.student.id == student)
    }
}

/// Returns each student once: those in the roster, and then any others who submitted.
fn all_students<'a>(roster: &'a Roster, submissions: &'a [Submission]) -> impl Iterator<Item = &'a Student> {
    let submitters = submissions.iter().map(|submission| &submission.student);
    let mut seen: BTreeSet<&str> = BTreeSet::new();
    roster.students.iter().chain(submitters).filter(move |&student| seen.insert(student.id.as_str()))
}

impl About {
    fn new(assignment: &Assignment, edition: &Edition) -> Self {
        let exercises = edition.exercises.iter().map(|exercise| AboutExercise {
            id: exercise.id.clone(),
            title: exercise.title.clone(),
            most: exercise.points,
        });
        let written = assignment.questions.iter().map(|question| AboutExercise {
            id: question.id.clone(),
            title: question.title.clone(),
            most: question.points,
        });
        let exercises: Vec<_> = exercises.chain(written).collect();

        Self {
            id: assignment.id.clone(),
            title: assignment.title.clone(),
            edition: assignment.edition.clone(),
            due: assignment.due.as_ref().map(|due| due.shown()).unwrap_or_default(),
            most: exercises.iter().map(|exercise| exercise.most).sum(),
            exercises,
        }
    }
}

/// Selects a student's final grade from the grades of their attempts, which are in attempt order. When looking for the
/// best attempt, one that has no score yet ranks above all but a perfect score, because it could still turn out to be
/// the best.
fn select_grade(keep: Keep, mut grades: Vec<Grade>) -> Grade {
    let at = match keep {
        Keep::Last => grades.len() - 1,
        // `max_by_key` returns the last of equals, and the earliest attempt should win.
        Keep::Best => (0..grades.len()).rev().max_by_key(|at| rank(&grades[*at])).unwrap_or(0),
    };
    grades.swap_remove(at)
}

fn rank(grade: &Grade) -> (u8, Points) {
    match grade.points {
        Some(points) if points == grade.most => (2, points),
        Some(points) => (0, points),
        None => (1, Points::NONE),
    }
}

pub(crate) fn stuck_in<'a>(student: &'a str, grades: &'a [Grade]) -> impl Iterator<Item = Stuck> + 'a {
    let last = grades.last().map(|grade| grade.exercises.as_slice()).unwrap_or_default();
    last.iter().filter(|exercise| !exercise.checks.is_empty() || !exercise.answered).filter_map(move |exercise| {
        let tries = grades
            .iter()
            .flat_map(|grade| &grade.exercises)
            .filter(|graded| graded.id == exercise.id && graded.answered);
        let tries: Vec<Status> = tries.map(|graded| graded.status).collect();
        let attempts = u32::try_from(tries.len()).ok()?;
        let never = tries.iter().all(|status| *status == Status::Fail);
        (attempts > 1 && never).then(|| Stuck { student: student.to_owned(), exercise: exercise.id.clone(), attempts })
    })
}

/// An exercise's outcome as a symbol and a word, so that reports don't depend on colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Badge {
    /// A one-character symbol.
    pub sign: &'static str,
    /// The outcome as one word, which is also used as the CSS class.
    pub word: &'static str,
}

/// The former name of [`Badge`].
#[deprecated(since = "0.2.0", note = "renamed to `Badge`")]
pub type Look = Badge;

impl Badge {
    /// Returns the badge for an exercise's outcome.
    pub fn of(exercise: &crate::grade::ExerciseGrade) -> Self {
        let (sign, word) = match (exercise.status, exercise.points) {
            (Status::Pass, _) => ("✓", "solved"),
            (Status::Error, _) => ("!", "trouble"),
            (Status::Skip, _) => ("○", "skipped"),
            (Status::Fail, _) if !exercise.answered => ("–", "unanswered"),
            (Status::Fail, Some(points)) if points > Points::NONE => ("◐", "partly"),
            (Status::Fail, _) => ("✗", "unsolved"),
        };
        Self { sign, word }
    }
}

/// Summarizes a grade, such as `5.17 of 10 points`, or explains why it has no score.
pub(crate) fn result(grade: &Grade) -> String {
    match (grade.standing, grade.points) {
        (Standing::Graded, Some(points)) => format!("{points} of {} points", grade.most),
        (Standing::Missing, _) if grade.submission.is_empty() => "nothing handed in".to_owned(),
        (Standing::Missing, _) => "not accepted".to_owned(),
        (Standing::Unreadable, _) => "not readable".to_owned(),
        (Standing::Trouble | Standing::Graded, _) => "needs to be graded again".to_owned(),
    }
}

/// Returns a grade's result, its late penalty and the remarks, as lines of plain text.
pub(crate) fn summary(grade: &Grade, remarks: &[String]) -> Vec<String> {
    let late = grade.late.as_ref().map(|late| match late.percent {
        _ if late.closed => format!("Submitted {} late, after submissions had closed.", late.shown()),
        0 => format!("Submitted {} late.", late.shown()),
        percent => {
            format!("Submitted {} late, which costs {percent}% of the {} points earned.", late.shown(), grade.earned)
        }
    });
    [result(grade)].into_iter().chain(late).chain(remarks.iter().cloned()).collect()
}

/// Returns the line that follows a command's output in a report, unless the command succeeded.
fn ending(end: &End) -> Option<String> {
    match end {
        End::Exit(0) => None,
        End::Exit(code) => Some(format!("[exit code {code}]")),
        End::TimedOut(seconds) => Some(format!("[timed out after {seconds} s]")),
        End::Flooded(_) => Some("[stopped: too much output]".to_owned()),
        End::Stopped(why) => Some(format!("[stopped: {why}]")),
    }
}
