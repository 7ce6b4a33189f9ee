//! An assignment: which exercises, what they are worth, when they are due, and what differs from student to student.
//!
//! A folder holds it:
//!
//! ```text
//! orchestration-1/
//!   assignment.toml             everything below, read by `read`
//!   roster.csv                  the class, read by `crate::Roster`
//!   secret.txt                  from which variants are drawn; never handed out
//!   exercises/NAME/chapter.md   own exercises, written as chapters and labs of the book are
//!                 /lab.toml
//!                 /fixtures/    files that nodes see in /lab
//! ```
//!
//! An [`Edition`] is the assignment as one student has it, with the placeholders filled in.

mod create;
mod edition;
mod handout;
mod own;
mod read;
pub mod sheet;
mod sheet_format;

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use lab::{Check, Lab, Source, Step};

use crate::due::{Due, LateRule, Lateness};
use crate::variant::{Choices, Values};
use crate::{Files, Points, Roster, variant};

pub use create::{New, create};
pub use own::copy;
pub use read::keys;

/// The only version of `assignment.toml` so far.
pub const FORMAT_VERSION: i64 = 1;

/// The JSON schema of `assignment.toml`, for editors.
pub const SCHEMA: &str = include_str!("../../schema/assignment.schema.json");

/// Which of several submissions of a student counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Keep {
    /// The one with the most points, lateness included.
    #[default]
    Best,
    /// The last one.
    Last,
}

/// An assignment that was read and is sound.
#[derive(Debug, Clone)]
pub struct Assignment {
    /// `orchestration-1`; sheets name it.
    pub id: String,
    /// Its title.
    pub title: String,
    /// What students read before the exercises, in Markdown.
    pub text: String,
    /// When it is due; `None` where it is not.
    pub due: Option<Due>,
    /// What lateness costs; `None` where it costs nothing.
    pub late: Option<LateRule>,
    /// How many submissions of a student are looked at; `None` for all.
    pub attempts: Option<u32>,
    /// Which of them counts.
    pub keep: Keep,
    /// Whether students may ask for hints.
    pub hints: bool,
    /// What each hint costs, in percent of its exercise's points.
    pub hint_costs: u32,
    /// Whether students' labs check exercises, with all checks but hidden ones.
    pub show_checks: bool,
    /// Where the book can be read, without a `/` at the end; empty where reports name chapters and sections only.
    pub book: String,
    /// Tells sheets of this assignment from those of an earlier wording: a digest of what students read.
    pub edition: String,
    /// Whether this is what students were handed: without solutions, secret, placeholders.
    pub handed_out: bool,
    /// Whom it was handed to, where it was made for one.
    pub student: Option<String>,
    /// What differs between students.
    pub choices: Choices,
    secret: Vec<u8>,
    plans: Vec<Plan>,
    /// Parsed labs of the book, by id.
    labs: BTreeMap<String, Arc<Lab>>,
    digest_of_book: String,
    own: BTreeMap<String, Source>,
    fixtures: BTreeMap<String, Files>,
    /// The text of `assignment.toml`, whose hidden checks have placeholders too.
    toml: String,
}

/// What `[[exercise]]` says.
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

/// The assignment as one student has it.
#[derive(Debug, Clone)]
pub struct Edition {
    /// The student's id.
    pub student: String,
    /// What the placeholders stand for.
    pub values: Values,
    /// The exercises in order.
    pub exercises: Vec<Exercise>,
    /// The files that nodes see in `/lab`, by the ids of own labs. Those of the book have theirs.
    pub fixtures: BTreeMap<String, Files>,
}

/// What the placeholders stand for, for a whole class: see [`Assignment::variants`].
#[derive(Debug, Clone, Default)]
pub struct Variants(Vec<(String, Values)>);

/// One exercise as one student has it.
#[derive(Debug, Clone)]
pub struct Exercise {
    /// Its id in the assignment and in sheets.
    pub id: String,
    /// Its title.
    pub title: String,
    /// What it is worth.
    pub points: Points,
    /// The lab that it belongs to; several exercises may share one.
    pub lab: Arc<Lab>,
    /// Whether the lab is a chapter of the book.
    pub of_book: bool,
    /// The id of its step in that lab.
    pub step: String,
    /// What is checked after the answer, hidden checks last. The step's own `checks` are among them.
    pub checks: Vec<Weighed>,
    /// Where to read on, in Markdown, where the teacher says it.
    pub read_on: Option<String>,
}

/// A check with what it counts.
#[derive(Debug, Clone)]
pub struct Weighed {
    /// The check.
    pub check: Check,
    /// Its share of the exercise's points, against the other checks' weights.
    pub weight: u32,
    /// Whether students do not learn what it asks.
    pub hidden: bool,
}

impl Exercise {
    /// The step: its task, its starting situation, its time limit.
    pub fn step(&self) -> &Step {
        // an edition is only made with steps that are there; the first one stands in for the impossible
        self.lab.step(&self.step).unwrap_or_else(|| &self.lab.steps[0])
    }

    /// The steps whose [`Step::way`] brings a fresh cluster to where this exercise begins.
    pub fn before(&self) -> Vec<&Step> {
        self.lab.prerequisites(&self.step)
    }

    /// The node of commands that name none.
    pub fn node(&self) -> String {
        let solved_on = self.step().solution.iter().map(|command| &command.node).find(|node| *node != lab::LAB_NODE);
        let node = solved_on.or_else(|| self.step().checks.first().map(|check| &check.node));
        node.filter(|node| *node != lab::LAB_NODE).cloned().unwrap_or_else(|| "manager1".to_owned())
    }
}

impl Assignment {
    /// The ids of the exercises in order.
    pub fn exercises(&self) -> impl Iterator<Item = &str> {
        self.plans.iter().map(|plan| plan.id.as_str())
    }

    /// Changes with anything of the assignment that a grade can depend on.
    pub(crate) fn fingerprint(&self) -> String {
        let mut parts: Vec<&[u8]> = vec![self.toml.as_bytes(), &self.secret, self.digest_of_book.as_bytes()];
        parts.extend(self.own.values().flat_map(|source| [source.chapter.as_bytes(), source.lab.as_bytes()]));
        let fixtures = self.fixtures.values().flat_map(Files::iter);
        parts.extend(fixtures.flat_map(|(path, content)| [path.as_bytes(), content]));
        crate::digest::hex(&parts)
    }

    /// How late a submission came; `None` where it was in time, or nobody knows when it came.
    pub fn lateness(&self, submitted: Option<Timestamp>) -> Option<Lateness> {
        let due = self.due.as_ref()?;
        let free = LateRule {
            grace: core::time::Duration::ZERO,
            each: core::time::Duration::from_secs(86_400),
            costs: 0,
            most: 0,
            closes: None,
        };
        self.late.as_ref().unwrap_or(&free).judge(due, submitted?)
    }

    /// What the placeholders stand for in a student's variant.
    pub fn values(&self, student: &str) -> Values {
        variant::draw(&self.choices, &self.secret, &self.id, student)
    }

    /// Every student's variant, to find out whose a sheet was written for.
    pub fn variants(&self, roster: &Roster) -> Variants {
        let ids = roster.students.iter().map(|student| &student.id).filter(|_| !self.choices.is_empty());
        Variants(ids.map(|id| (id.clone(), self.values(id))).collect())
    }

    /// Whose variant these commands fit, where that is not their own student's. Empty for nearly every sheet.
    pub(crate) fn fits(&self, edition: &Edition, written: &str, variants: &Variants) -> Vec<String> {
        let solutions = edition.exercises.iter().flat_map(|exercise| &exercise.step().solution);
        let right: Vec<&str> = solutions.map(|command| command.line.as_str()).collect();
        let others = variants.0.iter().filter(|(id, _)| *id != edition.student);
        let whose = variant::fits(&self.choices, &edition.values, &right.join("\n"), written, others);
        whose.into_iter().map(str::to_owned).collect()
    }
}
