//! The outcome of grading, as the reports and `grades.json` have it. [`marking`](crate::marking) derives it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ClassGrades;
use super::given::Given;
use super::matter::{Concern, Matter, STUDENTS, Subject, Urgency};
use crate::Student;
use crate::grade::Grade;
use crate::submission::FileRecord;

/// The content of `grades.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Results {
    /// The grades.
    #[serde(flatten)]
    pub class: ClassGrades,
    /// Sentences about each student's extension, group and adjustments, which the student may read.
    #[serde(default)]
    pub remarks: BTreeMap<String, Vec<String>>,
    /// What the teacher should know before publishing the grades.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the teacher has to decide before all grades can be uploaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub questions: Vec<String>,
    /// The students whose points may still change. `None` in the results of releases up to 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<BTreeSet<String>>,
    /// The students who don't have to do the assignment.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub excused: BTreeSet<String>,
    /// What each student wrote to the teacher.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub messages: BTreeMap<String, String>,
    /// The answers that have the same words as the book's solution, or as each other.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub matches: Vec<crate::alike::Match>,
    /// What the files to upload have held for each student. `None` if no record was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) given: Option<BTreeMap<String, Given>>,
    /// What became of each submitted file.
    #[serde(default)]
    pub files: Vec<FileRecord>,
    #[serde(skip)]
    matters: Vec<Matter>,
    #[serde(skip)]
    pub(crate) treatments: BTreeMap<String, Treatment>,
}

/// What the reports need to know about a student's mark, besides what JSON has.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Treatment {
    /// Whose variant the graded sheet answers.
    pub variant: Option<String>,
    /// Whether another member of the group handed it in.
    pub is_partners: bool,
    /// Whether a person has replaced calculated points.
    pub is_adjusted: bool,
    pub is_withheld: bool,
    /// The doubts that were settled in favour of the calculated points.
    pub accepted: BTreeSet<Subject>,
}

impl Results {
    /// Creates results in which nothing needs a person.
    pub(crate) fn of_class(class: ClassGrades, files: Vec<FileRecord>) -> Self {
        Self {
            class,
            files,
            remarks: BTreeMap::new(),
            warnings: Vec::new(),
            questions: Vec::new(),
            undecided: None,
            excused: BTreeSet::new(),
            messages: BTreeMap::new(),
            matches: Vec::new(),
            given: None,
            matters: Vec::new(),
            treatments: BTreeMap::new(),
        }
    }

    /// Adds concerns. Nothing else adds to the queue and the questions, or withholds a grade for them.
    pub(crate) fn raise(&mut self, concerns: &[Concern]) {
        // One decision settles everything about a subject, so the queue lists it once.
        let mut listed = BTreeSet::from_iter(self.matters.iter().map(|matter| matter.subject.clone()));
        let to_decide = concerns.iter().filter(|concern| concern.urgency == Urgency::Decision);
        self.matters.extend(to_decide.map(|one| one.matter.clone()).filter(|one| listed.insert(one.subject.clone())));
        self.matters.sort_by_key(|matter| matter.topic);

        self.questions.extend(sentences(concerns, Urgency::Decision));
        self.warnings.extend(sentences(concerns, Urgency::Warning));

        for concern in concerns {
            let Some(student) = concern.matter.subject.student() else { continue };
            self.treatments.entry(student.to_owned()).or_default().is_withheld |= concern.withholds;
            if let Some(remark) = concern.remark.as_ref().filter(|remark| !self.remarks_of(student).contains(remark)) {
                self.remarks.entry(student.to_owned()).or_default().push(remark.clone());
            }
        }
    }

    /// Returns what needs a person. Results that were read from JSON have only the [`questions`](Self::questions).
    pub fn matters(&self) -> &[Matter] {
        &self.matters
    }

    /// Returns whether a person has replaced any of a student's calculated points.
    pub fn is_adjusted(&self, student: &str) -> bool {
        self.treatments.get(student).is_some_and(|one| one.is_adjusted)
    }

    /// Returns whether every file that may be someone's work was matched to its students.
    pub fn is_complete(&self) -> bool {
        self.files.iter().all(|file| !file.needs_attention)
    }

    /// Returns whether a student's grade and report are left out of the files to upload.
    pub fn is_withheld(&self, student: &str) -> bool {
        self.treatments.get(student).is_some_and(|one| one.is_withheld)
    }

    /// Returns a grade's points, unless they may still change.
    pub fn final_points(&self, grade: &Grade) -> Option<crate::Points> {
        grade.points.filter(|_| !self.undecided.as_ref().is_some_and(|open| open.contains(&grade.student.id)))
    }

    /// Returns the remarks for one student.
    pub fn remarks_of(&self, student: &str) -> &[String] {
        self.remarks.get(student).map_or(&[], Vec::as_slice)
    }

    /// Returns the id of the student whose variant this student's grade is for.
    pub fn variant_of<'a>(&'a self, student: &'a str) -> &'a str {
        self.treatments.get(student).and_then(|one| one.variant.as_deref()).unwrap_or(student)
    }

    /// Returns whether the student handed in the graded sheet, rather than another member of their group.
    pub fn is_own(&self, student: &str) -> bool {
        !self.treatments.get(student).is_some_and(|one| one.is_partners)
    }

    /// Serializes the results as pretty-printed JSON.
    pub fn json(&self) -> String {
        // Serializing plain data with string keys can't fail.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }

    /// Renders the account of every file and every student as plain text.
    pub fn account(&self) -> String {
        let mut out = String::from("Files\n");
        out.extend(self.files.iter().map(|file| format!("  {}: {}\n", file.path, file.describe())));

        out.push_str("\nStudents\n");
        out.extend(self.class.grades.iter().map(|grade| self.account_line(grade)));

        for (student, message) in &self.messages {
            out.push_str(&format!("\nMessage from {student}\n  {}\n", message.replace('\n', "\n  ")));
        }
        if !self.questions.is_empty() {
            out.push_str(&format!("\nQuestions\n  {}\n", self.questions.join("\n  ")));
        }
        out
    }

    fn account_line(&self, grade: &Grade) -> String {
        let Student { id, name, .. } = &grade.student;
        let who = if name.is_empty() || name == id { id.clone() } else { format!("{id} ({name})") };
        let source = if grade.submission.is_empty() {
            String::new()
        } else {
            format!(" ({})", crate::files::shown(&grade.submission))
        };

        let summary = super::summary(grade, self.remarks_of(&grade.student.id));
        let (result, more) = summary.split_first().map_or(("", &[][..]), |(result, more)| (result, more));
        format!("  {who}: {result}{source}{}{}\n", if more.is_empty() { "" } else { ". " }, more.join(" "))
    }
}

/// Returns each distinct sentence once, with the students whom it concerns.
fn sentences(concerns: &[Concern], urgency: Urgency) -> Vec<String> {
    let mut order = Vec::new();
    let mut students: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for concern in concerns.iter().filter(|concern| concern.urgency == urgency) {
        let Some(sentence) = &concern.sentence else { continue };
        let named = students.entry(sentence).or_default();
        if named.is_empty() {
            order.push(sentence.as_str());
        }
        if named.last() != Some(&concern.name()) {
            named.push(concern.name());
        }
    }
    order.into_iter().map(|sentence| sentence.replace(STUDENTS, &list(&students[sentence]))).collect()
}

/// Lists the first ten students, and counts the rest.
pub(crate) fn list(students: &[&str]) -> String {
    match students.split_at_checked(10) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => students.join(", "),
    }
}
