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
        // Without a recognized header, the first of the widest rows is the best one to show.
        let widest = || {
            (0..table.rows.len().min(30))
                .rev()
                .max_by_key(|at| table.rows[*at].cells.iter().filter(|cell| !cell.is_empty()).count())
        };
        let start = find_header(&table.rows, format).map(|(at, _)| at).or_else(widest);
        let Some((header, rows)) = start.and_then(|at| table.rows.get(at..)?.split_first()) else { return Ok(book) };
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
        book.columns = Columns::read(&header.cells, rows, format).map_err(|what| {
            let found = format!("{what}; its columns are `{}`", text::cut(&header.cells.join("`, `"), 400));
            let expected = "a header row with `id`, and optionally `name` and `email`. For other headers, add a [roster] table \
                            to assignment.toml, with `id = \"HEADER\"` and `name = \"HEADER\"`, or the columns' numbers";
            Diagnostic::new(file, header.line, found, expected)
        })?;
        book.header.clone_from(&header.cells);
        let mut lines = BTreeMap::new();
        for row in rows.iter().filter(|row| row.cells != header.cells) {
            if book.students.len().max(book.notes.len()) >= limits::STUDENTS {
                let found = format!("more than {} students", limits::STUDENTS);
                return Err(Diagnostic::new(file, row.line, found, "a smaller roster; split the class into groups"));
            }
            if let Err((found, expected)) = book.add(row, &mut lines) {
                book.notes.push(Diagnostic::new(file, row.line, found, expected));
            }
        }
        match book.notes.first() {
            Some(note) if book.students.is_empty() => Err(note.clone()),
            _ => Ok(book),
        }
    }

    /// Adds a row. `lines` has the line of each id so far. The error is what was found and what was expected.
    fn add(&mut self, row: &Row, lines: &mut BTreeMap<String, usize>) -> Result<(), (String, String)> {
        let columns = &self.columns;
        let cell =
            |column: Option<usize>| column.and_then(|at| row.cells.get(at)).filter(|cell| !cell.is_empty()).cloned();
        let ids: Vec<String> = columns.ids.iter().filter_map(|at| cell(Some(*at))).collect();
        // A spreadsheet's cell may have line breaks.
        let one_line = |at| cell(at).unwrap_or_default().split_ascii_whitespace().collect::<Vec<_>>().join(" ");
        let [mut name, mut first_name, mut last_name] = [columns.name, columns.first, columns.last].map(one_line);
        let email = cell(columns.email).unwrap_or_default();
        // Next to `Vorname`, `Name` is the last name. Next to `성`, `이름` is the first name.
        if columns.last.is_none() && !name.contains(&first_name) {
            last_name = std::mem::take(&mut name);
        } else if columns.first.is_none() && !name.contains(&last_name) {
            first_name = std::mem::take(&mut name);
        }
        if name.is_empty() {
            name = format!("{first_name} {last_name}").trim().to_owned();
        }
        if columns.system == Some(System::Canvas) {
            if ids.is_empty()
                && row.cells.first().is_some_and(|cell| text::words(cell).concat().contains("pointspossible"))
            {
                self.points_possible.clone_from(&row.cells);
            }
            // The test student's login is a hash.
            let is_hash = |id: &String| id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            if ids.is_empty()
                || name == "Student, Test"
                || name == "Test Student"
                || (ids.iter().any(is_hash) && name.to_lowercase().contains("test"))
            {
                return Ok(());
            }
        }
        if columns.system == Some(System::Blackboard) && ids.iter().any(|id| id.ends_with("_previewuser")) {
            return Ok(());
        }
        let by_name = Some(&name).filter(|_| columns.ids.is_empty() && columns.email.is_none());
        let id = ids.first().or(by_name).unwrap_or(&email).clone();
        let student = Student { id, name, last_name, first_name, email };
        let is_unfit = |cell: &String| cell.chars().count() > limits::NAME_CHARS || cell.chars().any(char::is_control);
        if student.id.is_empty() {
            let found = format!("the student `{}` has no id", crate::files::shown(student.shown()));
            return Err((found, "an id, which is needed to match submissions to the student".into()));
        }
        if [&student.id, &student.name, &student.email].into_iter().any(is_unfit) {
            let found = "an id, name or email address is too long or contains control characters";
            return Err((found.into(), format!("at most {} characters, on one line", limits::NAME_CHARS)));
        }
        if let Some(first) = lines.get(&student.id.to_lowercase()) {
            let found = format!("duplicate id `{}` (first used on line {first})", student.id);
            return Err((found, "a unique id for each student; this row is ignored".into()));
        }
        lines.insert(student.id.to_lowercase(), row.line);
        let number = match columns.system {
            Some(System::Moodle) => row.cells.first().and_then(|cell| participant(cell)).map(str::to_owned),
            Some(System::Canvas) => cell(self.header.iter().position(|header| header.eq_ignore_ascii_case("id"))),
            _ => None,
        };
        let group = cell(columns.group).filter(|group| is_group(group));
        let mut cells = row.cells.clone();
        cells.resize(self.header.len(), String::new());
        self.students.push(Enrolled { student, cells, ids, number, group, login: cell(columns.login) });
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

impl Roster {
    /// Parses a roster. Invalid rows are reported and skipped.
    pub fn read(file: &str, bytes: &[u8]) -> (Self, Vec<Diagnostic>) {
        match Gradebook::read(file, bytes, &RosterFormat::default()) {
            Ok(book) => (book.roster(), book.notes),
            Err(error) => (Self::default(), vec![error]),
        }
    }
}
