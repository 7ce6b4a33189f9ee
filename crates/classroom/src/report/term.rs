//! A term's table: a row per student and a column per assignment. An open matter is never a number.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ClassGrades, Results};
use crate::course::participant;
use crate::csv::row;
use crate::grade::Grade;
use crate::{Points, Roster, Student};

/// The marks of one assignment.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Column {
    id: String,
    most: Points,
    /// Its share in the term's percentage, relative to the other columns. By default, its maximum points.
    pub weight: Points,
    /// Whether it's left out of a student's total if it's among their lowest.
    #[serde(skip)]
    pub may_be_dropped: bool,
    grades: Vec<Cell>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Cell {
    student: Student,
    /// `None` while they are open.
    points: Option<Points>,
    is_excused: bool,
}

impl Column {
    pub(super) fn of_class(class: &ClassGrades) -> Self {
        let cell = |grade: &Grade| Cell { student: grade.student.clone(), points: grade.points, is_excused: false };
        let most = class.assignment.most;
        Self { grades: class.grades.iter().map(cell).collect(), ..Self::new(&class.assignment.id, most) }
    }

    /// Creates a column without marks, out of `most` points.
    pub fn new(id: &str, most: Points) -> Self {
        Self { id: id.to_owned(), most, weight: most, may_be_dropped: true, grades: Vec::new() }
    }

    /// Adds a student's points, which are `None` while they are open.
    pub fn add(&mut self, student: Student, points: Option<Points>, is_excused: bool) {
        self.grades.push(Cell { student, points, is_excused });
    }

    /// Takes the marks from an assignment's results.
    pub fn of(results: &Results) -> Self {
        // Earlier releases didn't record whom a question concerns.
        let has_questions = !results.questions.is_empty() || !results.is_complete();

        let mut column = Self::of_class(&results.class);
        for cell in &mut column.grades {
            let id = &cell.student.id;
            let is_open = results.undecided.as_ref().map_or(has_questions, |students| students.contains(id));
            cell.points = cell.points.filter(|_| !is_open);
            cell.is_excused = results.excused.contains(id);
        }
        column
    }
}

/// Returns the table's header and rows. A total is empty while one of its marks is, and leaves out excused work.
pub fn table(columns: &[Column], with_percent: bool) -> Vec<Vec<String>> {
    table_dropping(columns, with_percent, 0)
}

/// Like [`table`], but leaves each student's `lowest` marks out of their total, and names them in a last column.
pub fn table_dropping(columns: &[Column], with_percent: bool, lowest: usize) -> Vec<Vec<String>> {
    let ids = columns.iter().map(|column| column.id.as_str());
    let heads = ["id", "name", "email"].into_iter().chain(ids).chain(["total", "most"]);
    let heads = heads.chain(with_percent.then_some("percent")).chain((lowest > 0).then_some("dropped"));
    let mut table = vec![heads.map(str::to_owned).collect()];

    let text = |points: Option<Points>| points.map(|points| points.to_string()).unwrap_or_default();
    for TermRow { student, grades } in term_rows(columns) {
        let mut cells = vec![student.id.clone(), student.name.clone(), student.email.clone()];
        let mut counted = Vec::new();
        for (column, cell) in columns.iter().zip(grades) {
            if cell.is_some_and(|cell| cell.is_excused) {
                cells.push("excused".to_owned());
                continue;
            }
            cells.push(text(cell.and_then(|cell| cell.points)));
            counted.push((column, cell.map_or(Some(Points::NONE), |cell| cell.points)));
        }

        let dropped = drop_lowest(&mut counted, lowest);
        cells.push(text(counted.iter().map(|(_, points)| *points).sum()));
        cells.push(counted.iter().map(|(column, _)| column.most).sum::<Points>().to_string());
        cells.extend(with_percent.then(|| text(percent(&counted))));
        cells.extend((lowest > 0).then(|| if dropped.is_empty() { "none".to_owned() } else { dropped.join(" ") }));
        table.push(cells);
    }
    table
}

/// Removes the marks whose absence helps most, one after the other, and returns their ids. A mark stays if dropping it would do
/// harm, and all stay while one is open.
fn drop_lowest<'c>(marks: &mut Vec<(&'c Column, Option<Points>)>, count: usize) -> Vec<&'c str> {
    let mut dropped = Vec::new();
    while let Some(now) = percent(marks).filter(|_| dropped.len() < count) {
        let without = |at: usize| percent(&[&marks[..at], &marks[at + 1..]].concat());
        let candidates = (0..marks.len()).rev().filter(|at| marks[*at].0.may_be_dropped && without(*at) >= Some(now));
        let Some(at) = candidates.max_by_key(|at| without(*at)) else { break };
        dropped.push(marks.remove(at).0.id.as_str());
    }
    dropped
}

/// Returns the students of the table's rows.
pub fn roster(columns: &[Column]) -> Roster {
    Roster { students: term_rows(columns).into_iter().map(|row| row.student.clone()).collect() }
}

/// Renders the [`table`] as CSV.
pub fn csv(columns: &[Column], with_percent: bool) -> String {
    csv_of(&table(columns, with_percent))
}

/// Renders a table as CSV.
pub fn csv_of(table: &[Vec<String>]) -> String {
    let rows: String = table.iter().map(|cells| row(cells.iter().map(String::as_str))).collect();
    format!("\u{feff}{rows}")
}

/// Returns the weighted mean of the shares, to two decimal places.
fn percent(marks: &[(&Column, Option<Points>)]) -> Option<Points> {
    const PRECISION: u128 = 1_000_000_000;
    let number = |points: Points| u128::from(points.in_hundredths());

    let mut sum = 0;
    let mut weights = 0;
    for (column, points) in marks.iter().filter(|(column, _)| column.most > Points::NONE) {
        let weight = number(column.weight) * PRECISION;
        sum += (weight * 10_000 * number((*points)?)).div_ceil(number(column.most));
        weights += weight;
    }
    u32::try_from((sum + weights / 2).checked_div(weights)?).ok().map(Points::hundredths)
}

/// A student, with their mark in each assignment.
struct TermRow<'a> {
    student: &'a Student,
    grades: Vec<Option<&'a Cell>>,
}

/// Matches the students of all assignments, by email address, or else by id. Moodle gives them a new id in every
/// assignment, so a unique name is the last resort.
fn term_rows(classes: &[Column]) -> Vec<TermRow<'_>> {
    let shared_names = shared_names(classes);
    let mut rows: Vec<TermRow<'_>> = Vec::new();
    let mut by_email_or_id: BTreeMap<String, usize> = BTreeMap::new();
    let mut by_name: BTreeMap<&String, usize> = BTreeMap::new();

    for (column, class) in classes.iter().enumerate() {
        for grade in &class.grades {
            let student = &grade.student;
            let email = student.email.to_lowercase();
            let id = student.id.to_lowercase();

            // Moodle's participant numbers differ between assignments, and addresses change, so then try the name too.
            let lacks_lasting_id = id == email || participant(&student.id).is_some();
            let may_match_by_name = lacks_lasting_id && !shared_names.contains(student.name.as_str());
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
fn shared_names(classes: &[Column]) -> BTreeSet<&str> {
    let mut shared_names = BTreeSet::from([""]);
    for class in classes {
        let mut seen = BTreeSet::new();
        shared_names
            .extend(class.grades.iter().map(|grade| grade.student.name.as_str()).filter(|name| !seen.insert(*name)));
    }
    shared_names
}
