//! Compares the marks with what the course system has: the grades in its latest export, or any that were written for it since.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::Serialize;

use super::Results;
use super::given::Given;
pub use super::given::Publication;
use super::results::list;
use super::upload::{GradeFile, Line, amount};
use crate::Points;
use crate::course::{EXCUSED, Gradebook, System};
use crate::due::sortable;
use crate::grade::Grade;

/// A student whose grade in the course system isn't their mark, or may not be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Difference {
    /// The student's id.
    pub student: String,
    /// Their name.
    pub name: String,
    /// The grade in the export, which is empty if there is none.
    pub exported: String,
    /// The other grades in files to upload that were written since.
    pub written: Vec<String>,
    /// The mark on the course system's scale, or `excused` or `open`.
    pub mark: String,
    /// What removes the difference.
    pub remedy: Remedy,
}

/// What removes a [`Difference`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Remedy {
    /// The file to upload has the mark.
    Upload,
    /// It has, but the mark is 0, which Moodle 5.3 doesn't import.
    CheckZero,
    /// The student is excused, and a file can't say so.
    Remove,
    /// The mark is open.
    Decide,
    /// The file leaves the grade alone.
    Enter,
    /// The export has no row for the student.
    Export,
}

impl Remedy {
    /// Returns it as an instruction.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Upload => "upload the file",
            Self::CheckZero => "upload the file; if the 0 doesn't arrive, enter it",
            Self::Remove => "remove the grade in the course system",
            Self::Decide => "settle it in the queue",
            Self::Enter => "the file leaves it alone, so change one of the two",
            Self::Export => "the export has no row for this student",
        }
    }
}

/// A file to upload, with the export that it was made from and the records of the earlier files.
pub struct Comparison<'a> {
    file: &'a GradeFile,
    system: Option<System>,
    /// What the earlier files had for each student, oldest first, each with whether it was written after the export.
    earlier: BTreeMap<&'a str, Vec<(&'a Given, bool)>>,
}

impl<'a> Comparison<'a> {
    /// `publications` are oldest first.
    pub fn new(file: &'a GradeFile, export: &Gradebook, publications: &'a [Publication]) -> Self {
        let made = export.made.map(sortable).unwrap_or_default();
        let mut earlier: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for publication in publications.iter().filter(|publication| publication.file == file.name) {
            for (id, given) in &publication.students {
                earlier.entry(id).or_default().push((given, publication.time > made));
            }
        }
        Self { file, system: export.system(), earlier }
    }

    /// Returns the record of the file, unless the earlier ones say it all.
    pub fn publication(&self, author: &str, edition: Option<&str>, now: Timestamp) -> Option<Publication> {
        let is_new = |id: &str, line: &Line| match self.earlier.get(id).and_then(|all| all.last()) {
            Some((last, is_pending)) => {
                **last != line.written || !(*is_pending || cells(last).all(|cell| cell == exported(line)))
            }
            None => true,
        };
        let lines = self.file.lines.iter().filter(|(id, line)| line.written != Given::default() && is_new(id, line));
        let students = BTreeMap::from_iter(lines.map(|(id, line)| (id.clone(), line.written.clone())));

        let replaced = self.file.lines.iter().filter_map(|(id, line)| Some((id.clone(), self.replaced(id, line)?)));
        let replaced = BTreeMap::from_iter(replaced);

        let author = crate::files::shown(author);
        (!students.is_empty() || !replaced.is_empty()).then(|| Publication {
            time: sortable(now),
            author,
            file: self.file.name.into(),
            edition: edition.map(str::to_owned),
            students,
            replaced,
        })
    }

    /// Returns a student's earlier grades, if the export shows that the last one has arrived.
    fn replaced(&self, id: &str, line: &Line) -> Option<Given> {
        let (last, is_pending) = self.earlier.get(id)?.last()?;
        let has_arrived = !is_pending && cells(last).any(|cell| cell == exported(line));
        Some(line.earlier.without(last)).filter(|replaced| has_arrived && *replaced != Given::default())
    }

    /// Lists the differences in the roster's order. `enrolled` is the number of students in the roster.
    pub fn differences(&self, results: &Results, enrolled: usize) -> Vec<Difference> {
        results.class.grades.iter().take(enrolled).filter_map(|grade| self.difference(results, grade)).collect()
    }

    fn difference(&self, results: &Results, grade: &Grade) -> Option<Difference> {
        let id = &grade.student.id;
        let is_excused = results.excused.contains(id);
        let points = results.final_points(grade).filter(|_| !is_excused);
        let line = self.file.lines.get(id);
        let scaled = points.and(line.map_or(points, |line| line.ours));

        // Without a grade, the cell should be empty, unless Canvas can say why.
        let wanted = match scaled {
            Some(points) => points.to_string(),
            None if is_excused && self.system == Some(System::Canvas) => EXCUSED.to_owned(),
            None => String::new(),
        };
        let exported = line.map(exported).unwrap_or_default();
        let pending = self.earlier.get(id.as_str()).into_iter().flatten().filter(|(_, is_pending)| *is_pending);
        let mut written = BTreeSet::from_iter(pending.flat_map(|(given, _)| cells(given)));
        written.remove(&wanted);
        if exported == wanted && written.is_empty() {
            return None;
        }

        let is_in_file = line.is_some_and(|line| cells(&line.written).any(|cell| cell == wanted));
        let remedy = match scaled {
            _ if line.is_none() => Remedy::Export,
            Some(Points::NONE) if is_in_file && self.system == Some(System::Moodle) => Remedy::CheckZero,
            _ if is_in_file => Remedy::Upload,
            Some(_) => Remedy::Enter,
            None if is_excused => Remedy::Remove,
            None => Remedy::Decide,
        };
        let mark =
            scaled.map_or_else(|| if is_excused { "excused" } else { "open" }.to_owned(), |points| points.to_string());
        written.remove(&exported);
        let name = grade.student.shown().to_owned();
        Some(Difference { student: id.clone(), name, exported, written: written.into_iter().collect(), mark, remedy })
    }
}

/// Returns a warning for each kind of difference that the teacher would expect an upload to remove.
pub fn warnings(differences: &[Difference]) -> Vec<String> {
    let students = |remedy| {
        let ids = Vec::from_iter(differences.iter().filter(|one| one.remedy == remedy).map(|one| one.student.as_str()));
        (!ids.is_empty()).then(|| list(&ids))
    };
    let excused = students(Remedy::Remove).map(|ids| {
        format!("the course system may have a grade for {ids}, whom you have excused. An upload can't remove it, so do that there")
    });
    let zeros = students(Remedy::CheckZero)
        .map(|ids| format!("the importer of Moodle 5.3 skips a grade of 0. After the upload, check that of {ids}"));
    excused.into_iter().chain(zeros).collect()
}

/// Returns the export's grade as [`cells`] writes it.
fn exported(line: &Line) -> String {
    amount(&line.theirs).map_or_else(|| line.theirs.clone(), |points| points.to_string())
}

fn cells(given: &Given) -> impl Iterator<Item = String> {
    given.grades.iter().map(Points::to_string).chain(given.excused.then(|| EXCUSED.to_owned()))
}
