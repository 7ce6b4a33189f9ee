//! Marks that were given elsewhere, as in an oral exam, and that a course takes from a spreadsheet.

use std::path::{Path, PathBuf};

use classroom::course::{Directory, Gradebook, Match, RosterFormat};
use classroom::report::term::Column;
use classroom::{Points, Roster, Student};
use lab_runner::error::CliError;
use lab_runner::folder;
use serde::Deserialize;

use super::Summary;

/// The headers that the column of points has by default.
const HEADERS: [&str; 4] = ["points", "score", "mark", "grade"];

/// An `[[import]]` table of `course.toml`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Import {
    pub id: String,
    file: PathBuf,
    /// The maximum.
    points: Points,
    column: Option<String>,
}

impl Import {
    /// Reads the marks of the students in `roster`. One whom the file lacks is open, and doesn't get a zero.
    pub fn read(&self, course: &Path, roster: &Roster) -> Result<Summary, CliError> {
        let path = course.join(&self.file);
        let wrong = |why: String| CliError::usage(format!("{}: {why}", path.display()));
        let bytes = folder::read_inside(course, &path)
            .ok_or_else(|| wrong("it can't be read, is outside the course's folder, or is larger than 1 MiB".into()))?;
        let read = |format: &RosterFormat| Gradebook::read(&path.to_string_lossy(), &bytes, format);
        let book = read(&RosterFormat::default())
            .or_else(|_| read(&RosterFormat::by_first_column()))
            .map_err(CliError::other)?;
        if let Some(note) = book.notes.first() {
            return Err(wrong(format!("line {}: {}; correct that row", note.line, note.found)));
        }
        if let Some(line) = book.overlong {
            return Err(wrong(format!(
                "line {line} has more cells than the header; write a number such as 12,5 as 12.5"
            )));
        }
        let at = self.position(&book).ok_or_else(|| {
            wrong(format!(
                "no single column has the points; set `column` in course.toml to one of `{}`",
                book.header.join("`, `")
            ))
        })?;

        let mut cells = vec![""; roster.students.len()];
        let mut open = Vec::new();
        let directory = Directory::new(roster.clone());
        for (row, link) in book.students.iter().zip(directory.clone().link(&book)) {
            let found = link.or_else(|| directory.find(&row.student.id).one());
            if let Some((at, other)) = found.and_then(|at| Some((at, key_of_another(&row.student, at, &directory)?))) {
                return Err(wrong(format!(
                    "the row of {} has `{}`, which is another student's; correct that row",
                    roster.students[at].id,
                    other.escape_debug()
                )));
            }

            match found {
                Some(student) if !cells[student].is_empty() => {
                    return Err(wrong(format!("two rows are for {}; delete one", roster.students[student].id)));
                }
                Some(student) => cells[student] = row.cells[at].trim(),
                None => open.push(format!(
                    "`{}` in {} is no single student of the course",
                    row.student.shown(),
                    self.file.display()
                )),
            }
        }

        let mut column = Column::new(&self.id, self.points);
        for (student, cell) in roster.students.iter().zip(cells) {
            let is_excused = ["excused", "ex"].contains(&cell.to_lowercase().as_str());
            let points = cell
                .replace(',', ".")
                .parse()
                .ok()
                .and_then(Points::from_number)
                .filter(|points| *points <= self.points);
            if cell.is_empty() {
                open.push(format!("{} has no points for {}", self.file.display(), student.id));
            } else if points.is_none() && !is_excused {
                let cell = cell.escape_debug();
                return Err(wrong(format!(
                    "`{cell:.40}` for {}; expected 0 to {} points, or `excused`",
                    student.id, self.points
                )));
            }
            column.add(student.clone(), points, is_excused);
        }
        Ok(Summary { column, open })
    }

    fn position(&self, book: &Gradebook) -> Option<usize> {
        let is_wanted = |header: &str| match &self.column {
            Some(wanted) => header.eq_ignore_ascii_case(wanted),
            None => HEADERS.iter().chain([&self.id.as_str()]).any(|known| header.eq_ignore_ascii_case(known)),
        };
        let mut found = (0..book.header.len()).filter(|at| is_wanted(&book.header[*at]));
        found.next().filter(|_| found.next().is_none())
    }
}

/// Returns the id, address or name in a `row` that doesn't belong to the student at `position`, but to another.
fn key_of_another<'r>(row: &'r Student, position: usize, directory: &Directory) -> Option<&'r String> {
    [&row.id, &row.email, &row.name].into_iter().filter(|key| !key.is_empty()).find(|key| match directory.find(key) {
        Match::Nobody => false,
        Match::Found(students) | Match::Ambiguous(students) => !students.contains(&position),
    })
}
