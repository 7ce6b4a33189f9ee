//! What people have decided. A decision never changes; a later one lists those that it replaces. So two copies of a log merge by
//! taking all decisions of both, and no clock decides who is right.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::assignment::Assignment;
use crate::due::sortable;
use crate::report::published::Publication;
use crate::report::{Subject, Topic};
use crate::{Points, digest};

/// What a person decided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ruling {
    /// The calculated points stand.
    Accept,
    /// These points replace them.
    Points(Points),
    /// Like `Points`, but only for as long as `assignment.toml` has this `[[adjustment]]`.
    Adjustment(Points),
    /// The assignment doesn't count for the student.
    Excuse,
    /// The submission is by the students with these ids.
    Assign(Vec<String>),
    /// The submission doesn't count.
    Withdraw,
    /// The submission was handed in at this time, in RFC 3339 format.
    Date(String),
    /// The decision that this one replaces was a mistake.
    Undo,
}

impl Ruling {
    pub(super) fn points(&self) -> Option<Points> {
        if let Self::Points(points) | Self::Adjustment(points) = self { Some(*points) } else { None }
    }
}

impl fmt::Display for Ruling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accept => f.write_str("accepted it"),
            Self::Points(points) => write!(f, "gave {points}"),
            Self::Adjustment(points) => write!(f, "gave {points} with an [[adjustment]]"),
            Self::Excuse => f.write_str("excused the student"),
            Self::Assign(students) => write!(f, "assigned it to {}", students.join(", ")),
            Self::Withdraw => f.write_str("withdrew it"),
            Self::Date(time) => write!(f, "dated it {time}"),
            Self::Undo => f.write_str("undid a decision"),
        }
    }
}

/// Who decided, and when.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Signature {
    /// The person's name, as they gave it.
    pub author: String,
    /// The time in RFC 3339 format. It has a fixed width, so that it sorts as text.
    pub time: String,
    /// The assignment's edition at that time.
    pub edition: String,
}

impl Signature {
    /// Creates a signature.
    pub fn new(author: &str, now: Timestamp, assignment: &Assignment) -> Self {
        Self { author: crate::files::shown(author), time: sortable(now), edition: assignment.edition.clone() }
    }
}

/// One decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Decision {
    /// A digest of the other fields.
    pub id: String,
    /// Who made it.
    #[serde(flatten)]
    pub signature: Signature,
    /// What it's about.
    pub subject: Subject,
    /// What was decided.
    pub ruling: Ruling,
    /// A comment for the student, in plain text. It may be empty.
    pub comment: String,
    /// The digests of the work that it applies to.
    pub(super) about: BTreeSet<String>,
    /// Those of all the student's attempts at that time. Any other work is new, and is asked about.
    pub(super) seen: BTreeSet<String>,
    /// The ids of the decisions that its author knew of, and overrules.
    pub(super) replaces: BTreeSet<String>,
    /// What the points that it gives replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) instead_of: Option<Score>,
    /// Whom it's for. Version 1 of the format has neither this nor the fields below, and is for one student.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) scope: Option<Scope>,
    /// The level of the rubric that gives the points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) level: Option<Level>,
    /// For a total, the points that people had given the answers, by exercise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) basis: BTreeMap<String, Points>,
    /// For a total, what the answers added up to, after any late penalty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sum: Option<Points>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Scope {
    /// Everyone who handed in the work together.
    Work,
    Student,
}

/// The levels of a written question, each with its points and its comment.
pub(super) type Rubric = [(Points, String)];

/// A level of a rubric, as it was when it was chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Level {
    position: usize,
    pub comment: String,
}

impl Level {
    /// Returns the level that has these points, unless the comment starts with other words. Case and punctuation don't matter.
    pub fn of(rubric: &Rubric, points: Points, comment: &str) -> Option<Self> {
        let levels = rubric.iter().enumerate().filter(|(_, level)| level.0 == points);
        let levels = levels.map(|(position, (_, words))| Self { position, comment: one_line(words) });
        let letters = |text: &str| text.to_lowercase().replace(|one: char| !one.is_alphanumeric(), "");
        let fits = |level: &Self| comment.is_empty() || letters(comment).starts_with(&letters(&level.comment));
        levels.filter(fits).max_by_key(|level| level.comment.len())
    }

    /// Returns its points today. A level is known by its comment, or else by its position and the points that it `had`.
    fn points(&self, rubric: &Rubric, had: Points) -> Option<Points> {
        let named = rubric.iter().filter(|(_, words)| !words.is_empty() && one_line(words) == self.comment);
        match Vec::from_iter(named)[..] {
            [(points, _)] => Some(*points),
            _ => rubric.get(self.position).map(|(points, _)| *points).filter(|points| *points == had),
        }
    }
}

pub(super) fn one_line(comment: &str) -> String {
    comment.trim().replace(char::is_control, " ")
}

/// Calculated points, and their maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Score {
    pub points: Points,
    pub most: Points,
}

impl Decision {
    pub(super) fn with_id(mut self) -> Self {
        self.id.clear();
        self.id = digest::hex(&[&serde_json::to_vec(&self).unwrap_or_default()]);
        self.id.truncate(12);
        self
    }

    /// Returns the same decision, but only for the student whom it names, and not for their partners.
    #[must_use]
    pub fn for_student_alone(self) -> Self {
        Self { scope: Some(Scope::Student), ..self }.with_id()
    }

    /// Returns the points that it gives today. They are those of its level, if the rubric still has that.
    pub fn points_by(&self, rubric: &[(Points, String)]) -> Option<Points> {
        let given = self.ruling.points()?;
        Some(self.level.as_ref().and_then(|level| level.points(rubric, given)).unwrap_or(given))
    }

    /// Says why its points may no longer be what its author meant, now that the same work scores `now`.
    pub(super) fn why_overtaken(&self, now: Score, rubric: &Rubric, edition: &str) -> Option<String> {
        if let Some(level) = &self.level {
            if level.points(rubric, self.ruling.points()?).is_none() {
                return Some(format!("{self} for “{}”, but the rubric no longer has that level", level.comment));
            }
            // A rubric that reaches the maximum has been changed with it.
            if self.instead_of?.most == now.most || rubric.iter().any(|(points, _)| *points == now.most) {
                return None;
            }
        }

        let before = self.instead_of?;
        if before.most != now.most {
            return Some(format!("{self} of {}, but the maximum is now {}", before.most, now.most));
        }

        let cause = if self.signature.edition == edition { "" } else { "after your update of the exercises, " };
        let earns_more = now.points > before.points.max(self.ruling.points()?);
        let besides = if self.basis.is_empty() { "" } else { ", not counting the marks that its answers were given" };
        earns_more.then(|| format!("{self}, but {cause}the same work now earns {}{besides}", now.points))
    }

    /// Returns whether the decision is as it was made.
    pub fn is_intact(&self) -> bool {
        self.clone().with_id().id == self.id
    }

    /// Returns the decision that takes this one back. Whatever this one replaced then holds again.
    #[must_use]
    pub fn undo(&self, signature: Signature) -> Self {
        let replaces = [self.id.clone()].into();
        Self { signature, ruling: Ruling::Undo, comment: String::new(), replaces, ..self.clone() }.with_id()
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.signature.author, self.ruling)
    }
}

/// All decisions about an assignment, and what its course system has been given.
#[derive(Debug, Clone, Default)]
pub struct Log {
    /// Oldest first.
    by_subject: BTreeMap<Subject, Vec<Decision>>,
    undone: BTreeSet<String>,
    /// The points that `assignment.toml` sets now.
    pub(super) adjustments: BTreeMap<Subject, Points>,
    publications: Vec<Publication>,
}

impl Log {
    /// Creates an empty log for an assignment whose students are [enrolled](Assignment::enroll).
    pub fn new(assignment: &Assignment) -> Self {
        let mut log = Self::default();
        for adjustment in &assignment.exceptions.adjustments {
            let student = adjustment.student().to_owned();
            let subject = match &adjustment.exercise {
                Some(exercise) => Subject::Answer(student, exercise.clone()),
                None => Subject::Total(student),
            };
            log.adjustments.extend(adjustment.points.map(|points| (subject, points)));
        }
        log
    }

    /// Adds a decision. Neither the order nor repetition matters.
    pub fn add(&mut self, decision: Decision) {
        if decision.ruling == Ruling::Undo {
            self.undone.extend(decision.replaces.iter().cloned());
        }

        let all = self.by_subject.entry(decision.subject.clone()).or_default();
        let key = (&decision.signature.time, &decision.id);
        if let Err(at) = all.binary_search_by(|other| (&other.signature.time, &other.id).cmp(&key)) {
            all.insert(at, decision);
        }
    }

    /// Adds the record of a file to upload. Neither the order nor repetition matters.
    pub fn add_publication(&mut self, publication: Publication) {
        let at = self.publications.partition_point(|other| other.time <= publication.time);
        self.publications.insert(at, publication);
    }

    /// Returns the records of the files to upload, oldest first.
    pub fn publications(&self) -> &[Publication] {
        &self.publications
    }

    /// Iterates over all decisions, including those that no longer hold.
    pub fn all(&self) -> impl Iterator<Item = &Decision> {
        self.by_subject.values().flatten()
    }

    /// Returns `false` if a decision was undone or removed from `assignment.toml`, or if it only undoes another.
    pub fn is_live(&self, decision: &Decision) -> bool {
        match &decision.ruling {
            Ruling::Undo => false,
            Ruling::Adjustment(points) => self.adjustments.get(&decision.subject) == Some(points),
            _ => !self.undone.contains(&decision.id),
        }
    }

    /// Returns the ruling about a submission, which has a subject for each of its copies.
    ///
    /// # Errors
    /// Fails with the decisions that disagree.
    pub fn ruling_on(&self, subjects: impl Iterator<Item = Subject>) -> Result<Option<&Decision>, Vec<&Decision>> {
        let holding = holding(subjects.flat_map(|subject| self.live(&subject)).collect());
        let agree = holding.windows(2).all(|pair| pair[0].ruling == pair[1].ruling);
        if agree { Ok(holding.first().copied()) } else { Err(holding) }
    }

    pub(super) fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.by_subject.keys()
    }

    pub(super) fn doubts_about<'l>(&'l self, student: &'l str) -> impl Iterator<Item = &'l Subject> {
        let from_first = self.by_subject.range(Subject::doubt(student, Topic::File)..).map(|(subject, _)| subject);
        from_first.take_while(move |subject| matches!(subject, Subject::Doubt(id, ..) if id == student))
    }

    pub(super) fn live(&self, subject: &Subject) -> Vec<&Decision> {
        self.by_subject.get(subject).into_iter().flatten().filter(|decision| self.is_live(decision)).collect()
    }
}

/// Returns the decisions that none of the others replaces.
pub(super) fn holding(mut decisions: Vec<&Decision>) -> Vec<&Decision> {
    let replaced: BTreeSet<&String> = decisions.iter().flat_map(|decision| &decision.replaces).collect();
    decisions.retain(|decision| !replaced.contains(&decision.id));
    decisions
}
