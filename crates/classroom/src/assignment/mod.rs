//! Assignments: exercises, points, a due date and per-student variants.
//!
//! An assignment is stored as a folder:
//!
//! ```text
//! orchestration-1/
//!   assignment.toml             the settings, parsed by `Assignment::read`
//!   roster.csv                  the students, parsed by `crate::Roster`
//!   secret.txt                  the seed for variants; never handed out
//!   frozen.json                 the tasks as they were handed out, parsed by `Assignment::read_frozen`
//!   exercises/NAME/chapter.md   custom exercises, in the same format as the book's
//!                 /lab.toml
//!                 /fixtures/    files that nodes see in /lab
//!                 /draws/       instead of those two files: several labs, of which each student gets one
//! ```
//!
//! An [`Edition`] is one student's version of the assignment, with the placeholders filled in.

mod book;
mod brief;
mod changes;
mod create;
mod custom;
mod draws;
mod edition;
mod exceptions;
mod frozen;
mod handout;
mod markdown;
mod question;
mod read;
pub mod sheet;
mod sheet_format;
mod stamp;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use jiff::Timestamp;
use lab::{Check, Lab, Source, Step};

use crate::due::{Due, LateRule, Lateness};
use crate::variant::{Choices, Values};
use crate::{Files, Points, Roster, variant};

pub use book::{Book, CHAPTER_DIR, CONTEXT, Chapter, Provenance};
pub use brief::context_of;
pub use changes::Change;
pub use create::{Drawn, New, create, create_with};
pub use custom::copy;
pub use exceptions::{Adjustment, Exceptions};
pub use frozen::FROZEN;
pub use markdown::{Reader, TEXT_DIR, linked_files};
pub use question::Question;
pub use read::keys;
pub use stamp::Stamp;

/// The release that sheets and frozen copies record.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The version of a teacher's `assignment.toml`. A handout may have [`Book::HANDOUT_VERSION`] instead.
pub const FORMAT_VERSION: i64 = 1;

/// The JSON schema of `assignment.toml`, for editors.
pub const SCHEMA: &str = include_str!("../../schema/assignment.schema.json");

/// Which submission counts if a student has several.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Keep {
    /// The submission with the most points after late penalties.
    #[default]
    Best,
    /// The most recent submission.
    Last,
}

/// A parsed and validated assignment.
#[derive(Debug, Clone)]
pub struct Assignment {
    /// The id that answer sheets refer to, such as `orchestration-1`.
    pub id: String,
    /// Its title.
    pub title: String,
    /// The introduction shown before the exercises, in Markdown.
    pub text: String,
    /// The deadline, if there is one.
    pub due: Option<Due>,
    /// The late penalty, if there is one.
    pub late: Option<LateRule>,
    /// The maximum number of graded submissions per student, or `None` for no limit.
    pub attempts: Option<u32>,
    /// Which submission counts.
    pub keep: Keep,
    /// Whether students may ask for hints.
    pub hints: bool,
    /// The penalty per hint, as a percentage of the points earned in the exercise.
    pub hint_costs: u32,
    /// Whether students can run the non-hidden checks in their own labs.
    pub show_checks: bool,
    /// The book's URL without a trailing `/`. If it's empty, reports name chapters and sections without linking to
    /// them.
    pub book: String,
    /// The name of this version of the tasks, which answer sheets record.
    pub edition: String,
    /// Whether this is the students' copy (a handout), which has no solutions, `secret.txt` or placeholders.
    pub handed_out: bool,
    /// The student that the handout was generated for, if any.
    pub student: Option<String>,
    /// The placeholders and their possible values.
    pub choices: Choices,
    /// The images that answers may use besides the built-in ones, each as `NAME[:TAG]@DIGEST`.
    pub images: Vec<String>,
    /// The settings for the roster, and for single students and files.
    pub exceptions: Exceptions,
    /// The written questions. A handout has them only in its sheet, so that earlier releases can open it.
    pub questions: Vec<Question>,
    secret: Vec<u8>,
    plans: Vec<Plan>,
    /// Parsed labs of the book, by id.
    labs: BTreeMap<String, Arc<Lab>>,
    /// The weights that those labs give their checks, by lab id and step id.
    lab_weights: BTreeMap<String, BTreeMap<String, Vec<u32>>>,
    book_digest: String,
    /// The copy of those labs' chapters. It's empty if the caller supplied the book without its files.
    chapters: Book,
    /// A digest of the ids, the instructions and the possible placeholder values.
    texts_digest: String,
    /// A digest of everything that handing out freezes.
    pub(crate) tasks_digest: String,
    earlier_editions: BTreeMap<String, frozen::Asked>,
    /// What this edition asks, once that has been needed.
    asked: OnceLock<frozen::Asked>,
    /// Whether an exercise that isn't solved earns at most half. Assignments that release 0.4.0 or an earlier one froze don't have this rule.
    pub(crate) caps_unsolved: bool,
    /// The students of earlier rosters, oldest first.
    earlier_students: Vec<crate::Student>,
    /// The releases that may have handed it out, if that is in doubt.
    pub(crate) possible_releases: Vec<String>,
    /// The current text of `assignment.toml`.
    settings: String,
    /// A lab with draws is represented by one of them.
    custom_labs: BTreeMap<String, Source>,
    draws: BTreeMap<String, draws::Draws>,
    fixtures: BTreeMap<String, Files>,
    /// The pictures and includes of the custom labs, by their paths in the folder.
    linked: Files,
    /// Those of the introduction. In a handout, the content of [`TEXT_DIR`] instead.
    text_files: Files,
    /// The `assignment.toml` with the tasks. It is parsed again for each student, because the teacher's hidden checks
    /// can contain placeholders whose values differ per student.
    toml: String,
}

/// A parsed `[[exercise]]` table.
#[derive(Debug, Clone)]
struct Plan {
    id: String,
    lab: String,
    step: String,
    title: Option<String>,
    points: Option<Points>,
    weights: Option<Vec<u32>>,
    read_on: Option<String>,
    line: usize,
}

/// One student's version of an assignment.
#[derive(Debug, Clone)]
pub struct Edition {
    /// The student's id.
    pub student: String,
    /// The values of the placeholders.
    pub values: Values,
    /// The exercises in order.
    pub exercises: Vec<Exercise>,
    /// The files that nodes see in `/lab`, by lab id. The book's labs are included only if the assignment has a copy of
    /// their [chapters](Assignment::chapters).
    pub fixtures: BTreeMap<String, Files>,
}

/// The placeholder values of every student in a class. See [`Assignment::variants`].
#[derive(Debug, Clone, Default)]
pub struct Variants(Vec<(String, Values)>);

/// One student's version of an exercise.
#[derive(Debug, Clone)]
pub struct Exercise {
    /// The exercise's id in the assignment and in answer sheets.
    pub id: String,
    /// Its title.
    pub title: String,
    /// The maximum points.
    pub points: Points,
    /// The lab that the exercise belongs to. Several exercises may share a lab.
    pub lab: Arc<Lab>,
    /// Whether the lab is a chapter of the book.
    pub of_book: bool,
    /// The id of the exercise's step in `lab`.
    pub step: String,
    /// The checks to run after the student's commands: first the step's own checks, then the teacher's hidden checks.
    pub checks: Vec<Weighed>,
    /// The teacher's suggestion for further reading, in Markdown.
    pub read_on: Option<String>,
}

/// A check with its weight.
#[derive(Debug, Clone)]
pub struct Weighed {
    /// The check.
    pub check: Check,
    /// The check's share of the exercise's points, relative to the other checks' weights.
    pub weight: u32,
    /// Whether the check is hidden from students.
    pub hidden: bool,
}

impl Edition {
    /// Returns the earlier parts of a teacher's own exercise that are assigned too, in their lab's order. A handout can't have their
    /// solutions, so a student continues from their own answers.
    pub fn earlier_parts(&self, exercise: &Exercise) -> Vec<&Exercise> {
        let own = || self.exercises.iter().filter(|other| !other.of_book && other.lab.id == exercise.lab.id);
        exercise.before().into_iter().filter_map(|step| own().find(|other| other.step == step.id)).collect()
    }

    /// Returns the exercises that aren't assigned, but whose solutions set up an exercise of this lab.
    pub fn solved_for_students(&self, lab: &str) -> BTreeSet<&str> {
        let assigned = || self.exercises.iter().filter(|exercise| exercise.lab.id == lab);
        let before = assigned().flat_map(Exercise::before).filter(|step| step.kind == lab::StepKind::Exercise);
        before.map(|step| step.id.as_str()).filter(|id| assigned().all(|exercise| exercise.step != *id)).collect()
    }
}

impl Exercise {
    /// Returns the exercise's step in the lab, which defines the instructions, starting state and timeout.
    pub fn step(&self) -> &Step {
        // The fallback is unreachable, because an `Exercise` is only built for a step that exists.
        self.lab.step(&self.step).unwrap_or_else(|| &self.lab.steps[0])
    }

    /// Returns the earlier steps that set up this exercise. Running their [`Step::commands_to_run`] on a fresh cluster
    /// produces the exercise's starting state.
    pub fn before(&self) -> Vec<&Step> {
        self.lab.prerequisites(&self.step)
    }

    /// Returns the default node for commands without a prompt.
    pub fn node(&self) -> String {
        let solved_on = self.step().solution.iter().map(|command| &command.node).find(|node| *node != lab::LAB_NODE);
        let node = solved_on.or_else(|| self.step().checks.first().map(|check| &check.node));
        let node = node.filter(|node| *node != lab::ANY_MANAGER);
        node.filter(|node| *node != lab::LAB_NODE).cloned().unwrap_or_else(|| "manager1".to_owned())
    }
}

impl Assignment {
    /// Iterates over the exercise ids in order.
    pub fn exercises(&self) -> impl Iterator<Item = &str> {
        self.plans.iter().map(|plan| plan.id.as_str())
    }

    /// Returns a digest of everything in the assignment that can affect a grade.
    pub(crate) fn fingerprint(&self) -> String {
        let mut parts: Vec<&[u8]> = vec![self.toml.as_bytes(), &self.secret, self.book_digest.as_bytes()];
        parts.extend([self.settings.as_bytes(), self.tasks_digest.as_bytes()]);
        parts.extend(self.custom_labs.values().flat_map(|source| [source.chapter.as_bytes(), source.lab.as_bytes()]));
        let fixtures = self.fixtures.values().flat_map(Files::iter);
        parts.extend(fixtures.flat_map(|(path, content)| [path.as_bytes(), content]));
        crate::digest::hex(&parts)
    }

    /// Returns a student's deadline, including any extension.
    pub fn due_of(&self, student: &str) -> Option<&Due> {
        self.exceptions.extension_of(student).or(self.due.as_ref())
    }

    /// Returns how late a student's submission was, or `None` if it was on time or its time is unknown.
    pub fn lateness_of(&self, student: &str, submitted: Option<Timestamp>) -> Option<Lateness> {
        let due = self.due_of(student)?;
        let free = LateRule {
            grace: core::time::Duration::ZERO,
            each: core::time::Duration::from_secs(86_400),
            costs: 0,
            most: 0,
            closes: None,
        };
        self.late.as_ref().unwrap_or(&free).judge(due, submitted?)
    }

    /// Returns the value of each placeholder for this student.
    pub fn values(&self, student: &str) -> Values {
        variant::draw(&self.choices, &self.secret, &self.id, student)
    }

    /// Returns every student's placeholder values, for detecting answer sheets that use another student's values.
    pub fn variants(&self, roster: &Roster) -> Variants {
        let ids = roster.students.iter().map(|student| &student.id).filter(|_| !self.choices.is_empty());
        Variants(ids.map(|id| (id.clone(), self.values(id))).collect())
    }

    /// Detects likely copying. Each student gets different values (such as a port number) in the assignment. This
    /// returns the other students whose values match these commands better than the submitter's do, and is usually
    /// empty.
    pub(crate) fn fits(&self, edition: &Edition, written: &str, variants: &Variants) -> Vec<String> {
        let solutions = edition.exercises.iter().flat_map(|exercise| &exercise.step().solution);
        let right: Vec<&str> = solutions.map(|command| command.line.as_str()).collect();
        let others = variants.0.iter().filter(|(id, _)| *id != edition.student);
        let matching = variant::fits(&self.choices, &edition.values, &right.join("\n"), written, others);
        matching.into_iter().map(str::to_owned).collect()
    }
}
