//! Reads a roster, and keeps its rows so that grades can be written back in the same layout.

use std::collections::BTreeMap;

use lab::Diagnostic;

use super::columns::{Columns, MoodleColumns, RosterFormat, find_header, participant};
use super::worksheet::State;
use super::{System, table};
use crate::csv::Row;
use crate::due::Due;
use crate::{Roster, Student, limits, text};

/// A list of students, as a course system or a spreadsheet saved it.
#[derive(Debug, Clone, Default)]
pub struct Gradebook {
    /// The file's name.
    pub file: String,
    /// The header row.
    pub header: Vec<String>,
    /// The students, whose ids are unique.
    pub students: Vec<Enrolled>,
    /// Problems with single rows, which were skipped.
    pub notes: Vec<Diagnostic>,
    /// The name of the file's encoding, if it had to be guessed.
    pub guessed_encoding: Option<&'static str>,
    /// When the file was saved, if the caller knows.
    pub made: Option<jiff::Timestamp>,
    /// The line of the first student's row that has text beyond the last header.
    pub overlong: Option<usize>,
    /// Canvas's row with the maximum points of each column.
    pub(crate) points_possible: Vec<String>,
    columns: Columns,
}

/// A student's row in a [`Gradebook`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Enrolled {
    /// The student.
    pub student: Student,
    /// The row's cells, one for each header.
    pub cells: Vec<String>,
    /// All of the student's ids and logins.
    pub ids: Vec<String>,
    /// The number that identifies the student in the course system's download.
    pub number: Option<String>,
    /// The name of the student's group.
    pub group: Option<String>,
    /// The student's login on GitHub.
    pub login: Option<String>,
}

impl Gradebook {
    /// Parses a roster in CSV or `.xlsx` format. An empty file is an empty roster.
    ///
    /// # Errors
    /// Fails if the file or its header row can't be understood, or if none of its rows can.
    pub fn read(file: &str, bytes: &[u8], format: &RosterFormat) -> Result<Self, Diagnostic> {
        let mut table = table::read(file, bytes, format)?;
        table.rows.retain(|row| !row.cells[0].starts_with("```") && !is_total(row));
        let mut book =
            Self { file: file.into(), notes: table.notes, guessed_encoding: table.guessed, ..Self::default() };

        let Some((header, rows)) = split_at_header(&table.rows, format) else { return Ok(book) };
        check_size(file, header, rows)?;

        book.columns = Columns::read(&header.cells, rows, format).map_err(|what| {
            let found = format!("{what}; its columns are `{}`", text::cut(&header.cells.join("`, `"), 400));
            let expected = "a header row with `id`, and optionally `name` and `email`. For other headers, add a [roster] table \
                            to assignment.toml, with `id = \"HEADER\"` and `name = \"HEADER\"`, or the columns' numbers";
            Diagnostic::new(file, header.line, found, expected)
        })?;
        book.header.clone_from(&header.cells);

        book.add_rows(file, header, rows)?;

        // Bad rows are only noted, unless there is no good one.
        match book.notes.first() {
            Some(note) if book.students.is_empty() => Err(note.clone()),
            _ => Ok(book),
        }
    }

    /// Adds the students in `rows`, and a note for each bad row. Repetitions of the header are skipped.
    fn add_rows(&mut self, file: &str, header: &Row, rows: &[Row]) -> Result<(), Diagnostic> {
        let mut line_of_id = BTreeMap::new();
        for row in rows.iter().filter(|row| row.cells != header.cells) {
            if self.students.len().max(self.notes.len()) >= limits::STUDENTS {
                let found = format!("more than {} students", limits::STUDENTS);
                return Err(Diagnostic::new(file, row.line, found, "a smaller roster; split the class into groups"));
            }
            if let Err(note) = self.add(row, &mut line_of_id) {
                self.notes.push(note);
            }
        }
        Ok(())
    }

    /// Adds a row, unless it isn't a real student's. `lines` has the line of each id so far.
    fn add(&mut self, row: &Row, lines: &mut BTreeMap<String, usize>) -> Result<(), Diagnostic> {
        let columns = &self.columns;
        let ids: Vec<String> = columns.ids.iter().filter_map(|at| cell(row, Some(*at))).collect();
        let student = read_student(row, columns, &ids);

        // In Canvas, a row without ids isn't a student's. One such row has each assignment's maximum points.
        if columns.system == Some(System::Canvas) && ids.is_empty() {
            if row.cells.first().is_some_and(|cell| text::words(cell).concat().contains("pointspossible")) {
                self.points_possible.clone_from(&row.cells);
            }
            return Ok(());
        }
        if is_test_account(columns.system, &student.name, &ids) {
            return Ok(());
        }

        self.validate(&student, row.line, lines)?;
        lines.insert(student.id.to_lowercase(), row.line);

        // The course system's own number for the student appears in the names of downloaded submissions.
        let number = match columns.system {
            Some(System::Moodle) => row.cells.first().and_then(|cell| participant(cell)).map(str::to_owned),
            Some(System::Canvas) => cell(row, self.header.iter().position(|header| header.eq_ignore_ascii_case("id"))),
            _ => None,
        };
        let group = cell(row, columns.group).filter(|group| is_group(group));
        if row.cells.iter().skip(self.header.len()).any(|cell| !cell.is_empty()) {
            self.overlong.get_or_insert(row.line);
        }
        let mut cells = row.cells.clone();
        cells.resize(self.header.len(), String::new());
        self.students.push(Enrolled { student, cells, ids, number, group, login: cell(row, columns.login) });
        Ok(())
    }

    /// Checks that the student on `line` has a unique id, and fields that can be shown.
    fn validate(&self, student: &Student, line: usize, lines: &BTreeMap<String, usize>) -> Result<(), Diagnostic> {
        let reject = |found: &str, expected: &str| Err(Diagnostic::new(&self.file, line, found, expected));
        if student.id.is_empty() {
            let found = format!("the student `{}` has no id", crate::files::shown(student.shown()));
            return reject(&found, "an id, which is needed to match submissions to the student");
        }

        let is_unfit = |cell: &String| cell.chars().count() > limits::NAME_CHARS || cell.chars().any(char::is_control);
        if [&student.id, &student.name, &student.email].into_iter().any(is_unfit) {
            let found = "an id, name or email address is too long or contains control characters";
            return reject(found, &format!("at most {} characters, on one line", limits::NAME_CHARS));
        }

        if let Some(first) = lines.get(&student.id.to_lowercase()) {
            let found = format!("duplicate id `{}` (first used on line {first})", student.id);
            return reject(&found, "a unique id for each student; this row is ignored");
        }
        Ok(())
    }

    /// Returns the course system that exported the file, if it is recognizable.
    pub fn system(&self) -> Option<System> {
        self.columns.system
    }

    /// Returns the layout of the file, if it is Moodle's grading worksheet.
    pub fn moodle(&self) -> Option<MoodleColumns> {
        self.columns.moodle
    }

    /// Returns whether this is the worksheet of a Moodle assignment with anonymous submissions.
    pub fn is_anonymous(&self) -> bool {
        let columns = &self.columns;
        let has_names = [columns.name, columns.last, columns.email].iter().any(Option::is_some);
        columns.moodle.is_some() && !has_names && columns.ids.iter().all(|at| *at == 0)
    }

    /// Returns whether this is the worksheet of a Moodle assignment in which students submit in groups.
    pub fn has_group_submissions(&self) -> bool {
        // A column that the teacher has added at the end forms groups that Moodle doesn't know about.
        self.columns.moodle.zip(self.columns.group).is_some_and(|(moodle, group)| group < moodle.submitted)
    }

    /// Returns the groups that Moodle may name a student's submission after. Its list of participants has all of them.
    pub(super) fn groups_of<'a>(&self, row: &'a Enrolled) -> Vec<&'a str> {
        let listed = self.header.iter().position(|header| header == "Groups").and_then(|at| row.cells.get(at));
        let listed = listed.into_iter().flat_map(|groups| groups.split(", "));
        listed.chain(row.group.as_deref()).filter(|group| is_group(group)).collect()
    }

    /// Returns what Moodle's worksheet records about a student.
    pub(crate) fn state(&self, row: &Enrolled, due: Option<&Due>) -> State {
        self.columns.state.map(|columns| columns.read(&row.cells, due)).unwrap_or_default()
    }

    /// Returns the students.
    pub fn roster(&self) -> Roster {
        Roster { students: self.students.iter().map(|row| row.student.clone()).collect() }
    }
}

/// Returns the header and the rows below it. If no header is recognized, the first of the widest rows stands in for it.
fn split_at_header<'r>(rows: &'r [Row], format: &RosterFormat) -> Option<(&'r Row, &'r [Row])> {
    let start = find_header(rows, format).map(|(at, _)| at).or_else(|| widest_row(rows))?;
    rows.get(start..)?.split_first()
}

fn check_size(file: &str, header: &Row, rows: &[Row]) -> Result<(), Diagnostic> {
    if header.cells.len() > limits::ROSTER_COLUMNS {
        return Err(Diagnostic::new(
            file,
            header.line,
            "too many columns",
            format!("at most {}", limits::ROSTER_COLUMNS),
        ));
    }
    if rows.len().saturating_mul(header.cells.len()) > limits::ROSTER_CELLS {
        return Err(table::too_large(file));
    }
    Ok(())
}

/// Returns the first row near the top that has the most filled cells.
fn widest_row(rows: &[Row]) -> Option<usize> {
    (0..rows.len().min(30)).rev().max_by_key(|at| rows[*at].cells.iter().filter(|cell| !cell.is_empty()).count())
}

/// Returns a cell's text, unless the cell is missing or empty.
fn cell(row: &Row, column: Option<usize>) -> Option<String> {
    row.cells.get(column?).filter(|cell| !cell.is_empty()).cloned()
}

/// Reads a row's names and email address, and chooses the student's id.
fn read_student(row: &Row, columns: &Columns, ids: &[String]) -> Student {
    // A spreadsheet's cell may have line breaks.
    let one_line = |at| cell(row, at).unwrap_or_default().split_ascii_whitespace().collect::<Vec<_>>().join(" ");
    let [mut name, mut first_name, mut last_name] = [columns.name, columns.first, columns.last].map(one_line);
    let email = cell(row, columns.email).unwrap_or_default();

    // If only one part of the name has its own column and `name` lacks that part, `name` is the other part. For example,
    // the German `Name` is the last name next to `Vorname`, and the Korean `이름` is the first name next to `성`.
    if columns.last.is_none() && !name.contains(&first_name) {
        last_name = std::mem::take(&mut name);
    } else if columns.first.is_none() && !name.contains(&last_name) {
        first_name = std::mem::take(&mut name);
    }
    if name.is_empty() {
        name = format!("{first_name} {last_name}").trim().to_owned();
    }

    let id = match ids.first() {
        Some(id) => id.clone(),
        None if columns.ids.is_empty() && columns.email.is_none() => name.clone(),
        None => email.clone(),
    };
    Student { id, name, last_name, first_name, email }
}

/// Returns whether this is the account with which a teacher previews the course.
fn is_test_account(system: Option<System>, name: &str, ids: &[String]) -> bool {
    match system {
        Some(System::Canvas) => {
            // The test student's login is a hash.
            let is_hash = |id: &String| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            matches!(name, "Student, Test" | "Test Student")
                || (ids.iter().any(is_hash) && name.to_lowercase().contains("test"))
        }
        Some(System::Blackboard) => ids.iter().any(|id| id.ends_with("_previewuser")),
        _ => false,
    }
}

/// Returns whether a row sums up the others: it starts with a word such as "Total", and the rest is numbers.
fn is_total(row: &Row) -> bool {
    const LABELS: [&str; 12] =
        ["total", "totale", "average", "summe", "gesamt", "итого", "합계", "총계", "총원", "평균", "合計", "合计"];
    let mut cells = row.cells.iter().filter(|cell| !cell.is_empty());
    cells.next().is_some_and(|cell| LABELS.contains(&cell.trim_end_matches(':').to_lowercase().as_str()))
        && cells.all(|cell| cell.starts_with(|c: char| c.is_ascii_digit()))
}

/// Returns `false` for the ways of saying that a student has no group, including the name of Moodle's default group.
fn is_group(name: &str) -> bool {
    const NONE: [&str; 11] = ["", "0", "na", "no", "none", "nogroup", "solo", "alone", "individual", "keine", "없음"];
    const DEFAULT: [&str; 8] =
        ["default", "standard", "defaut", "defecto", "padrao", "predefinit", "standaard", "기본"];
    let plain = text::words(name).concat();
    !NONE.contains(&plain.as_str()) && !DEFAULT.iter().any(|word| plain.contains(word))
}
