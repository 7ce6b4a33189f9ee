//! Exports grades as CSV, for spreadsheets or in nbgrader's format. See [`crate::csv`] for the escaping of formulas.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClassGrades, result};
use crate::assignment::Assignment;
use crate::course::participant;
use crate::csv::row;
use crate::grade::{Grade, Standing};
use crate::{Points, Student};

/// Renders a row per student and a column per exercise. A missing score is an empty cell, never a zero.
pub fn csv(class: &ClassGrades) -> String {
    csv_with(class, &BTreeMap::new())
}

/// Like [`csv()`], but with a last column for the remarks, if any student has some.
pub fn csv_with(class: &ClassGrades, remarks: &BTreeMap<String, Vec<String>>) -> String {
    let exercises = class.assignment.exercises.iter().map(|exercise| exercise.id.as_str());
    let heads = ["id", "name", "email", "points", "most", "result", "handed in", "late"].into_iter().chain(exercises);
    let heads = heads.chain((!remarks.is_empty()).then_some("remarks"));
    // Without a byte order mark, spreadsheets assume a legacy encoding.
    let mut out = format!("\u{feff}{}", row(heads));

    for grade in &class.grades {
        let late = grade.late.as_ref().map(|late| late.shown()).unwrap_or_default();
        let mut cells = vec![
            grade.student.id.clone(),
            grade.student.name.clone(),
            grade.student.email.clone(),
            cell(grade.points),
            grade.most.to_string(),
            result(grade),
            grade.submitted.clone().unwrap_or_default(),
            late,
        ];
        cells.extend(grade.exercises.iter().map(|exercise| cell(exercise.points)));
        if !remarks.is_empty() {
            cells.push(remarks.get(&grade.student.id).map(|all| all.join(" ")).unwrap_or_default());
        }
        out.push_str(&row(cells.iter().map(String::as_str)));
    }
    out
}

fn cell(points: Option<Points>) -> String {
    points.map(|points| points.to_string()).unwrap_or_default()
}

/// The columns of nbgrader's exporter (<https://nbgrader.readthedocs.io/en/stable/api/plugins.html>).
pub const NBGRADER: [&str; 11] = [
    "assignment",
    "duedate",
    "timestamp",
    "student_id",
    "last_name",
    "first_name",
    "email",
    "raw_score",
    "late_submission_penalty",
    "score",
    "max_score",
];

/// Renders the grades in the format of `nbgrader export`. Students without a score get no row, because programs that
/// read this format can't handle an empty score.
pub fn nbgrader(assignment: &Assignment, class: &ClassGrades) -> String {
    let moment = |moment: jiff::Timestamp| moment.strftime("%Y-%m-%d %H:%M:%S").to_string();
    let due = assignment.due.as_ref().map(|due| moment(due.at)).unwrap_or_default();
    let mut out = row(NBGRADER);

    for grade in class.grades.iter().filter(|grade| matches!(grade.standing, Standing::Graded | Standing::Missing)) {
        let points = grade.points.unwrap_or_default();
        let submitted = grade.submitted.as_deref().and_then(crate::due::moment).map(moment).unwrap_or_default();
        let (first, last) = names(grade);
        let cells = [
            &class.assignment.id,
            &due,
            &submitted,
            &grade.student.id,
            &last,
            &first,
            &grade.student.email,
            &grade.earned.to_string(),
            &grade.earned.less(points).to_string(),
            &points.to_string(),
            &grade.most.to_string(),
        ];
        out.push_str(&row(cells.map(String::as_str)));
    }
    out
}

fn names(grade: &Grade) -> (String, String) {
    let student = &grade.student;
    if !student.last_name.is_empty() {
        return (student.first_name.clone(), student.last_name.clone());
    }
    let (first, last) = student.name.rsplit_once(' ').unwrap_or(("", &student.name));
    (first.to_owned(), last.to_owned())
}

/// Renders a row per student and a column per assignment, with totals. Students are matched by email address, or else by id.
/// Moodle gives them a new id in every assignment, so a unique name is the last resort. A total is empty while one of its scores is.
pub fn term(classes: &[ClassGrades]) -> String {
    let heads = classes.iter().map(|class| class.assignment.id.as_str());
    let mut out = format!("\u{feff}{}", row(["id", "name", "email"].into_iter().chain(heads).chain(["total", "most"])));
    let most: Points = classes.iter().map(|class| class.assignment.most).sum();

    for TermRow { student, grades } in term_rows(classes) {
        let total = grades.iter().flatten().map(|grade| grade.points).sum::<Option<Points>>();
        let mut cells = vec![student.id.clone(), student.name.clone(), student.email.clone()];
        cells.extend(grades.iter().map(|grade| cell(grade.and_then(|grade| grade.points))));
        cells.extend([cell(total), most.to_string()]);
        out.push_str(&row(cells.iter().map(String::as_str)));
    }
    out
}

/// A student, with their grade in each assignment.
struct TermRow<'a> {
    student: &'a Student,
    grades: Vec<Option<&'a Grade>>,
}

/// Matches the students of all assignments, as [`term`] describes.
fn term_rows(classes: &[ClassGrades]) -> Vec<TermRow<'_>> {
    let shared_names = shared_names(classes);
    let mut rows: Vec<TermRow<'_>> = Vec::new();
    let mut by_email_or_id: BTreeMap<String, usize> = BTreeMap::new();
    let mut by_name: BTreeMap<&String, usize> = BTreeMap::new();

    for (column, class) in classes.iter().enumerate() {
        for grade in &class.grades {
            let student = &grade.student;
            let email = student.email.to_lowercase();
            let id = student.id.to_lowercase();

            // Moodle's participant numbers differ between assignments, so without an email address, try the name too.
            let has_only_name = email.is_empty() && participant(&student.id).is_some();
            let may_match_by_name = has_only_name && !shared_names.contains(student.name.as_str());
            let row_by_email = if email.is_empty() { None } else { by_email_or_id.get(&email) };
            let row_by_id = by_email_or_id.get(&id).filter(|at| may_be_same(student, rows[**at].student));
            let row_by_name = if may_match_by_name { by_name.get(&student.name) } else { None };

            // Take the first matching row that has no grade in this assignment yet.
            let candidates = [row_by_email, row_by_id, row_by_name];
            let known = candidates.into_iter().flatten().copied().find(|at| rows[*at].grades[column].is_none());

            let at = known.unwrap_or(rows.len());
            if known.is_none() {
                rows.push(TermRow { student, grades: vec![None; classes.len()] });
            }
            rows[at].grades[column] = Some(grade);
            by_name.insert(&student.name, at);
            by_email_or_id.extend([(email, at), (id, at)]);
        }
    }
    rows
}

/// Returns whether two students with the same id may be one person, although no email address matched.
fn may_be_same(one: &Student, other: &Student) -> bool {
    one.email.is_empty() || other.email.is_empty() || one.name == other.name
}

/// Returns the names that don't identify a student: the empty one, and those that occur twice in one assignment.
fn shared_names(classes: &[ClassGrades]) -> BTreeSet<&str> {
    let mut shared_names = BTreeSet::from([""]);
    for class in classes {
        let mut seen = BTreeSet::new();
        shared_names
            .extend(class.grades.iter().map(|grade| grade.student.name.as_str()).filter(|name| !seen.insert(*name)));
    }
    shared_names
}
