//! Records what a download held. A record has only facts; whose work a file is follows from the roster of the day.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use classroom::course::{Enrolled, Gradebook};
use classroom::report::Previous;
use classroom::submission::{Entry, FileRecord};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::digest::key;
use lab_runner::error::CliError;
use lab_runner::paths::resolve;
use serde::{Deserialize, Serialize};

use super::{Download, Pending, anonymous, tree};
use crate::gradebook::Store;

/// One download.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The assignment's id.
    #[serde(default)]
    pub assignment: Option<String>,
    /// Its path, relative to the assignment's folder if it's inside.
    pub source: String,
    /// When it was first graded, in RFC 3339 format of fixed width.
    pub time: String,
    pub uploads: Vec<Receipt>,
    pub ignored: Vec<FileRecord>,
    pub unfetched: BTreeMap<String, String>,
    /// The name and digest of each of the course system's exports that came with it.
    pub exports: Vec<(String, String)>,
    /// A digest of the roster, if that is such an export too.
    pub roster: String,
    /// The students who had work in the reports before there was a gradebook.
    pub graded_earlier: Vec<String>,
}

/// One submission in a download. The fields are those of [`Pending`].
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Receipt {
    pub name: String,
    pub path: String,
    pub files: Vec<(String, Stored)>,
    pub listed: Vec<Vec<String>>,
    pub is_nested: bool,
    pub submitted: Option<String>,
    pub received: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stored {
    File(String),
    Link,
    Unreadable,
}

/// Returns the records, oldest first. A synced folder may have duplicated one.
pub(super) fn all(store: &Store, class: &Class) -> Result<Vec<Record>, CliError> {
    let mut records: Vec<Record> = store.downloads()?;
    if let Some(other) =
        records.iter().filter_map(|record| record.assignment.as_ref()).find(|id| **id != class.assignment.id)
    {
        return Err(CliError::usage(format!(
            "{} belongs to the assignment `{}`. If you changed `id` in assignment.toml, change it back. \
             If you copied that assignment's folder, delete the copy's gradebook and grades",
            store.path().display(),
            other.escape_debug()
        )));
    }

    records.sort_by(|one, other| (&one.time, &one.source).cmp(&(&other.time, &other.source)));
    records.dedup();
    Ok(records)
}

/// Gives `class` the latest exports in the gradebook, unless a newer one has become the roster.
pub(super) fn add_exports(store: &Store, class: &mut Class) -> Result<(), CliError> {
    let Some(record) = all(store, class)?.into_iter().rfind(|record| !record.exports.is_empty()) else { return Ok(()) };
    let roster = roster_digest(class, 0);
    if !roster.is_empty() && roster != record.roster {
        return Ok(());
    }

    // Their times are those of the work that they came with.
    let times = class.times.clone();
    for (name, digest) in &record.exports {
        let (_, bytes) = store.file(digest)?;
        add_export(class.parse_roster(name.as_ref(), &bytes)?, Some(store), class)?;
    }
    class.times = times;
    Ok(())
}

/// Adds an export to `class`. Moodle's worksheet may list only one tutor's group, so it gets the other students' latest rows.
pub(super) fn add_export(mut book: Gradebook, store: Option<&Store>, class: &mut Class) -> Result<(), CliError> {
    // Without names, it's unknown whose rows are missing.
    let has_names =
        |book: &Gradebook| !book.is_anonymous() && book.students.iter().all(|row| !row.student.name.is_empty());
    let Some(store) = store.filter(|_| book.moodle().is_some() && has_names(&book)) else {
        return class.add_gradebook(book);
    };
    let person = |row: &Enrolled| {
        if row.student.email.is_empty() { row.student.name.clone() } else { row.student.email.clone() }
    };
    let is_enrolled = |row: &Enrolled| {
        let keys = [row.student.email.clone(), row.student.name.clone()];
        class.roster.students.is_empty() || class.directory.find_any(&keys).is_some()
    };

    let records = all(store, class)?;
    let mut seen = BTreeSet::new();
    for (name, digest) in
        records.iter().flat_map(|record| &record.exports).rev().filter(|(_, digest)| seen.insert(digest))
    {
        let Ok(earlier) = class.parse_roster(name.as_ref(), &store.file(digest)?.1) else { continue };
        if earlier.header == book.header && has_names(&earlier) {
            let listed: BTreeSet<String> =
                book.students.iter().flat_map(|row| [row.student.id.clone(), person(row)]).collect();
            let others = earlier
                .students
                .into_iter()
                .filter(|row| !listed.contains(&row.student.id) && !listed.contains(&person(row)));
            book.students.extend(others.filter(is_enrolled));
        }
    }
    class.add_gradebook(book)
}

/// Returns a digest of the course system's exports in `class`, apart from the `added` last ones.
fn roster_digest(class: &Class, added: usize) -> String {
    let books = class.gradebooks.iter().rev().skip(added).map(|(book, _)| book);
    let rows = books.filter(|book| book.system().is_some()).flat_map(|book: &Gradebook| &book.students);
    let cells: Vec<&[u8]> = rows.flat_map(|row| &row.cells).map(String::as_bytes).collect();
    if cells.is_empty() { String::new() } else { key(&cells) }
}

impl Download {
    /// Adds this download, which was opened at `path`, to the gradebook. Doing so again changes nothing.
    pub fn record(&self, path: &Path, class: &Class, store: &Store, previous: &Previous) -> Result<(), CliError> {
        let path = resolve(path);
        let source = path.strip_prefix(resolve(&class.folder)).unwrap_or(&path).display().to_string();
        let earlier = all(store, class)?;

        let mut exports = Vec::new();
        for (name, bytes) in &self.exports {
            exports.push((name.clone(), store.add_file(bytes)?));
        }
        let now = Timestamp::now();
        let record = Record {
            assignment: Some(class.assignment.id.clone()),
            time: format!("{now:.6}"),
            uploads: self.pending.iter().map(|one| self.receipt(one, class, store)).collect::<Result<_, _>>()?,
            ignored: self.ignored.clone(),
            unfetched: self.unfetched.clone(),
            roster: if exports.is_empty() { String::new() } else { roster_digest(class, exports.len()) },
            graded_earlier: if earlier.is_empty() { previous.submitters() } else { Vec::new() },
            source,
            exports,
        };

        let latest_exports = earlier.iter().map(|other| &other.exports).rfind(|exports| !exports.is_empty());
        let changes_exports = !record.exports.is_empty() && latest_exports != Some(&record.exports);
        let is_known = earlier
            .into_iter()
            .rfind(|other| other.source == record.source)
            .is_some_and(|latest| record == Record { time: record.time.clone(), graded_earlier: Vec::new(), ..latest });
        if is_known && !changes_exports { Ok(()) } else { store.add_download(&record, now) }
    }

    fn receipt(&self, pending: &Pending, class: &Class, store: &Store) -> Result<Receipt, CliError> {
        let mut files = Vec::new();
        for (path, entry) in tree::read_all(&pending.files) {
            let stored = match entry {
                Entry::File(bytes) => Stored::File(store.add_file(&bytes)?),
                Entry::Link => Stored::Link,
                Entry::NoFile => Stored::Unreadable,
            };
            files.push((path, stored));
        }

        let mut submitted = pending.submitted;
        if submitted.is_none() && !self.times.is_empty() {
            submitted = anonymous::authors(pending, class).first().and_then(|author| self.times.get(author)).copied();
        }
        Ok(Receipt {
            name: pending.name.clone(),
            path: pending.path.clone(),
            files,
            listed: pending.listed.clone(),
            is_nested: pending.is_nested,
            submitted: submitted.map(|time| time.to_string()),
            received: pending.received.map(|time| time.to_string()),
        })
    }
}
