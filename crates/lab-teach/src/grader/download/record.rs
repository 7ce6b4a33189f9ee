//! Records what a download held. A record has only facts; whose work a file is follows from the roster of the day.

use std::collections::BTreeMap;
use std::path::Path;

use classroom::Student;
use classroom::due::sortable;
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
    /// When each of those was saved. Release 0.4.0 didn't record that, or the students.
    #[serde(default)]
    pub made: Vec<String>,
    /// When it was saved at the latest, if Moodle's worksheet gave the times. That may be of another day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<String>,
    /// The roster of that day.
    #[serde(default)]
    pub students: Vec<Student>,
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
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub comment: String,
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

/// Returns a digest of the course system's exports in `class`, apart from the `added` last ones.
pub(super) fn roster_digest(class: &Class, added: usize) -> String {
    let books = class.gradebooks.iter().rev().skip(added).map(|(book, _)| book);
    let rows = books.filter(|book| book.system().is_some()).flat_map(|book| &book.students);
    let cells: Vec<&[u8]> = rows.flat_map(|row| &row.cells).map(String::as_bytes).collect();
    if cells.is_empty() { String::new() } else { key(&cells) }
}

impl Download {
    /// Adds this download, which was opened at `path`, to the gradebook. Doing so again changes nothing.
    pub fn record(&self, path: &Path, class: &Class, store: &Store, previous: &Previous) -> Result<(), CliError> {
        let path = resolve(path);
        let source = path.trim_prefix(resolve(&class.folder)).display().to_string();
        let earlier = all(store, class)?;

        let mut exports = Vec::new();
        for export in &self.exports {
            exports.push((export.name.clone(), store.add_file(&export.bytes)?));
        }
        let now = Timestamp::now();
        let record = Record {
            assignment: Some(class.assignment.id.clone()),
            time: sortable(now),
            uploads: self.pending.iter().map(|one| self.receipt(one, class, store)).collect::<Result<_, _>>()?,
            ignored: self.ignored.clone(),
            unfetched: self.unfetched.clone(),
            roster: if exports.is_empty() { String::new() } else { roster_digest(class, exports.len()) },
            graded_earlier: if earlier.is_empty() { previous.submitters() } else { Vec::new() },
            made: self.exports.iter().map(|export| sortable(export.made)).collect(),
            saved: self.saved.map(sortable),
            students: class.roster.students.clone(),
            source,
            exports,
        };

        let latest_exports = earlier.iter().map(|other| &other.exports).rfind(|exports| !exports.is_empty());
        let changes_exports = !record.exports.is_empty() && latest_exports != Some(&record.exports);
        let is_known = earlier.into_iter().rfind(|other| other.source == record.source).is_some_and(|latest| {
            let Record { time, made, saved, .. } = record.clone();
            record == Record { time, made, saved, graded_earlier: Vec::new(), ..latest }
        });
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
            comment: pending.comment.clone(),
            submitted: submitted.map(|time| time.to_string()),
            received: pending.received.map(|time| time.to_string()),
        })
    }
}
