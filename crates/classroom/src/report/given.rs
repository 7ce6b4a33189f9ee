//! The record of what swarmlab has written into files to upload. Any other grade or comment in a course system is a person's.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Points, Student, digest};

/// The part of the previous `grades.json` that marks depend on. It's much cheaper to read than all the results.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Previous {
    given: Option<BTreeMap<String, Given>>,
    grades: Vec<PreviousGrade>,
    /// Only releases with a gradebook write this.
    undecided: Option<serde::de::IgnoredAny>,
}

#[derive(Debug, Clone, Deserialize)]
struct PreviousGrade {
    student: Student,
    points: Option<Points>,
    submission: String,
    exercises: Vec<PreviousAnswer>,
}

#[derive(Debug, Clone, Deserialize)]
struct PreviousAnswer {
    id: String,
    commands: Vec<PreviousCommand>,
}

#[derive(Debug, Clone, Deserialize)]
struct PreviousCommand {
    command: String,
}

impl Previous {
    /// Returns the students.
    pub fn students(&self) -> Vec<Student> {
        self.grades.iter().map(|grade| grade.student.clone()).collect()
    }

    /// Returns the ids of the students who had handed something in.
    pub fn submitters(&self) -> Vec<String> {
        let with_work = self.grades.iter().filter(|grade| !grade.submission.is_empty());
        with_work.map(|grade| grade.student.id.clone()).collect()
    }

    /// Returns a student's commands by exercise, if a release without a gradebook wrote these results.
    pub(crate) fn commands_before_upgrade(&self, student: &str) -> Vec<(&str, Vec<&str>)> {
        let grades = self.grades.iter().filter(|grade| self.undecided.is_none() && grade.student.id == student);
        let answers = grades.flat_map(|grade| &grade.exercises);
        answers.map(|answer| (&*answer.id, answer.commands.iter().map(|ran| &*ran.command).collect())).collect()
    }

    /// Returns the grades that only these results record, as a publication that the gradebook shares with other tutors.
    pub fn publication(&self, known: &[Publication]) -> Option<Publication> {
        let students = self.given.clone().filter(|given| known.is_empty() && !given.is_empty())?;
        let time = crate::due::sortable(jiff::Timestamp::UNIX_EPOCH);
        Some(Publication {
            time,
            author: String::new(),
            file: String::new(),
            edition: None,
            students,
            replaced: BTreeMap::new(),
        })
    }

    /// Returns all that was written for each student. Releases up to 0.4.0 recorded that only in their results.
    pub(crate) fn given(&self, publications: &[Publication]) -> BTreeMap<String, Given> {
        let points = self.grades.iter().map(|grade| (&grade.student, grade.points));
        let mut given = self.given.clone().unwrap_or_else(|| unrecorded(points));
        for publication in publications {
            for (id, replaced) in &publication.replaced {
                given.entry(id.clone()).or_default().remove(replaced);
            }
            for (id, written) in &publication.students {
                given.entry(id.clone()).or_default().add(written);
            }
        }
        given
    }
}

/// Returns the record for the results of a release that kept none.
pub(crate) fn unrecorded<'a>(points: impl Iterator<Item = (&'a Student, Option<Points>)>) -> BTreeMap<String, Given> {
    points.map(|(student, unscaled)| (student.id.clone(), Given { unscaled, ..Given::default() })).collect()
}

/// What a file to upload had that the earlier ones didn't. Any of those files may have been uploaded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// When the file was written, in RFC 3339 format of fixed width.
    pub time: String,
    /// Who wrote it.
    pub author: String,
    /// Its name, such as `moodle.csv`.
    pub file: String,
    /// The edition that its grades come from, if the assignment is frozen.
    #[serde(default)]
    pub edition: Option<String>,
    pub(super) students: BTreeMap<String, Given>,
    /// The grades of earlier files that a later one has replaced, as the export showed. If one returns, a person has entered it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) replaced: BTreeMap<String, Given>,
}

/// What was written for one student, in one file or in several.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Given {
    /// The grades, on the course system's scale.
    pub grades: BTreeSet<Points>,
    /// Whether the student was excused.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    pub excused: bool,
    /// The points in the results of a release that kept no such record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unscaled: Option<Points>,
    /// The [`fingerprint`] of each comment, with the part of it that a person had written.
    comments: BTreeMap<String, String>,
}

impl Given {
    pub fn add(&mut self, other: &Self) {
        self.grades.extend(&other.grades);
        self.excused |= other.excused;
        self.comments.extend(other.comments.clone());
    }

    /// Removes the grades and the excuse that `other` has.
    pub fn remove(&mut self, other: &Self) {
        self.grades.retain(|grade| !other.grades.contains(grade));
        self.excused &= !other.excused;
    }

    /// Returns the grades and the excuse that this has, and `other` lacks.
    pub fn without(&self, other: &Self) -> Self {
        Self { grades: &self.grades - &other.grades, excused: self.excused && !other.excused, ..Self::default() }
    }

    /// Returns the comment that replaces `current`, and records it: what a person wrote, followed by `report`.
    pub fn comment(&mut self, earlier: &Self, current: &str, report: &str) -> String {
        let personal = earlier.comments.get(&fingerprint(current)).map_or(current, String::as_str).to_owned();
        if letters(&personal).contains(&letters(report)) {
            return personal;
        }

        let comment = format!("{personal}{report}");
        self.comments.insert(fingerprint(&comment), personal);
        comment
    }
}

fn fingerprint(comment: &str) -> String {
    digest::hex(&[letters(comment).as_bytes()])
}

/// Returns what is left of a comment however a course system converts it between HTML and text.
fn letters(comment: &str) -> String {
    const MARKUP: [&str; 8] = ["<p>", "</p>", "<b>", "</b>", "&lt;", "&gt;", "&quot;", "&amp;"];
    let text = MARKUP.iter().fold(comment.to_owned(), |text, markup| text.replace(markup, ""));
    text.to_uppercase().replace(|c: char| !c.is_alphanumeric(), "")
}
