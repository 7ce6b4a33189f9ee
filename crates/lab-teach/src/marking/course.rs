//! A course: a folder of assignments with a `course.toml`, and usually one roster for all of them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use classroom::Points;
use classroom::report::Results;
use classroom::report::term::{self, Column};
use lab::suggestion;
use lab_runner::assignment::COURSE;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder::{self, ASSIGNMENT};
use serde::Deserialize;

use super::imported::Import;
use super::{Marker, Summary, summary};
use crate::gradebook::{REPORTS, Store};
use crate::grader::reports;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Settings {
    format_version: Option<u32>,
    weights: BTreeMap<String, Points>,
    drop_lowest: usize,
    never_drop: Vec<String>,
    import: Vec<Import>,
}

/// The assignments of a term's table.
#[derive(Default)]
pub struct Course {
    /// The assignments, with `week-2` before `week-10`.
    pub parts: Vec<Part>,
    /// The folder with `course.toml`, unless the assignments were only listed.
    dir: Option<PathBuf>,
    settings: Settings,
}

/// An assignment in a term's table.
#[derive(Debug, Clone)]
pub struct Part {
    /// Its folder, or that of its reports.
    pub dir: PathBuf,
}

/// A term's table.
pub struct Term {
    /// The header, and a row for each student.
    pub rows: Vec<Vec<String>>,
    /// What keeps marks out of it, each with the folder or file that it's about.
    pub open: Vec<(PathBuf, String)>,
}

impl Course {
    /// Reads the course in `dir`.
    pub fn read(dir: &Path) -> Result<Self, CliError> {
        let path = dir.join(COURSE);
        let wrong = |why: String| CliError::usage(format!("{}: {why}", path.display()));
        let bytes =
            folder::read_inside(dir, &path).ok_or_else(|| wrong("it can't be read, or is larger than 1 MiB".into()))?;
        let text = classroom::decode(&path.to_string_lossy(), &bytes).map_err(CliError::other)?;
        // An interrupted save or sync leaves such a file, and the weights would be lost unnoticed.
        if text.trim().is_empty() {
            return Err(wrong("the file is empty; restore it, or write `format_version = 1` into it".into()));
        }
        let settings: Settings = toml::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        if settings.format_version.is_some_and(|version| version != 1) {
            return Err(wrong("expected `format_version = 1`; if this file is for a newer swarmlab, upgrade".into()));
        }

        let entries = fs::read_dir(dir).map_err(CliError::io("cannot list the course"))?.flatten();
        let assignments =
            entries.filter(|entry| entry.path().join(ASSIGNMENT).is_file() && !Content::is_handout(&entry.path()));
        let mut names: Vec<String> = assignments.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort_by_cached_key(|name| (name.replace(char::is_numeric, ""), name.len(), name.clone()));
        settings.check_names(dir, &names).map_err(|mistake| wrong(mistake.to_string()))?;

        let parts = names.iter().map(|name| Part { dir: dir.join(name) }).collect();
        Ok(Self { parts, dir: Some(dir.to_owned()), settings })
    }

    /// Returns a course that has only the assignment in `dir`.
    pub fn of_assignment(dir: &Path) -> Self {
        Self { parts: vec![Part { dir: dir.to_owned() }], ..Self::default() }
    }

    /// Reads `course.toml` again.
    pub fn reread(&self) -> Result<Self, CliError> {
        self.dir.as_deref().map_or_else(|| Ok(Self { parts: self.parts.clone(), ..Self::default() }), Self::read)
    }

    /// Returns whether it has a `course.toml`.
    pub fn has_settings(&self) -> bool {
        self.dir.is_some()
    }

    /// Builds one table of several courses. `marks` returns an assignment's, if it has any.
    pub fn term(
        courses: &[Self],
        mut marks: impl FnMut(&Self, &Part) -> Result<Option<Summary>, CliError>,
    ) -> Result<Term, CliError> {
        let mut columns = Vec::new();
        let mut open = Vec::new();
        for course in courses {
            let mut add = |name: &str, place: &Path, summary: Summary, columns: &mut Vec<Column>| {
                open.extend(summary.open.into_iter().map(|matter| (place.to_owned(), matter)));
                columns.push(course.settings.apply(name, summary.column));
            };
            for part in &course.parts {
                if let Some(summary) = marks(course, part)? {
                    add(&part.name(), &part.dir, summary, &mut columns);
                }
            }
            for (import, dir) in course.settings.import.iter().zip(course.dir.iter().cycle()) {
                add(&import.id, dir, import.read(dir, &term::roster(&columns))?, &mut columns);
            }
        }

        let lowest = courses.iter().map(|course| course.settings.drop_lowest).max().unwrap_or(0);
        Ok(Term { rows: term::table_dropping(&columns, courses.iter().any(Self::has_settings), lowest), open })
    }
}

impl Settings {
    /// Checks the names of the columns. `folders` are those of the assignments in `dir`.
    fn check_names(&self, dir: &Path, folders: &[String]) -> Result<(), CliError> {
        let imported = self.import.iter().map(|import| &import.id);
        let known = Vec::from_iter(folders.iter().chain(imported.clone()).map(String::as_str));
        let mut listed = self
            .weights
            .keys()
            .map(|name| ("[weights]", name))
            .chain(self.never_drop.iter().map(|name| ("`never_drop`", name)));
        if let Some((key, unknown)) = listed.find(|(_, name)| !known.contains(&name.as_str())) {
            let advice = suggestion(unknown, &known);
            return Err(CliError::usage(format!("{key} lists `{unknown}`, which is no assignment's folder{advice}")));
        }

        let ids = folders.iter().filter_map(|name| Some((id_of(&dir.join(name))?, name)));
        let mut names_by_id = BTreeMap::new();
        for (id, name) in ids.chain(imported.map(|id| (id.clone(), id))) {
            if let Some(other) = names_by_id.insert(id, name) {
                return Err(CliError::usage(format!(
                    "`{other}` and `{name}` have the same `id`, so it would count twice; move the copy elsewhere"
                )));
            }
        }
        Ok(())
    }

    /// Without any weights, a column counts by its points.
    fn apply(&self, name: &str, mut column: Column) -> Column {
        let default = if self.weights.is_empty() { column.weight } else { Points::hundredths(100) };
        column.weight = self.weights.get(name).copied().unwrap_or(default);
        column.may_be_dropped = self.drop_lowest > 0 && self.never_drop.iter().all(|kept| kept != name);
        column
    }
}

fn id_of(dir: &Path) -> Option<String> {
    let text = classroom::decode(ASSIGNMENT, &folder::read_inside(dir, &dir.join(ASSIGNMENT))?).ok()?;
    text.parse::<toml::Table>().ok()?.get("id")?.as_str().map(str::to_owned)
}

impl Part {
    /// Returns whether it has a gradebook with work.
    pub fn has_gradebook(&self) -> bool {
        self.dir.join(ASSIGNMENT).is_file() && Store::open(&self.dir, None).is_ok_and(|store| store.exists())
    }

    /// Returns the name of its folder.
    pub fn name(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Derives the marks from the gradebook, or else reads them from the reports. Returns `None` if there are neither.
    pub fn summary(&self, content: &Content) -> Result<Option<Summary>, CliError> {
        if self.has_gradebook() {
            let derive = || Marker::open(&self.dir, None, None, content).map(|marker| Summary::of(&marker.results));
            return summary::load(&self.dir).map_or_else(derive, Ok).map(Some);
        }

        let places = [self.dir.join(REPORTS).join(reports::RESULTS), self.dir.join(reports::RESULTS), self.dir.clone()];
        let Some(file) = places.iter().find(|file| file.is_file()) else { return Ok(None) };
        Ok(reports::FORMAT.read::<Results>(file).map_err(CliError::other)?.as_ref().map(Summary::of))
    }
}
