//! Keeps the course system's exports in order. Tutors pass them whenever they like, and an older one must never undo a newer one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use classroom::course::{Enrolled, Gradebook};
use classroom::due::moment;
use jiff::{SignedDuration, Timestamp};
use lab_runner::assignment::{Class, modified};
use lab_runner::error::CliError;

use super::record::{self, Record};
use crate::gradebook::{REPORTS, Store};
use crate::grader::reports;

/// Files that were saved within this time count as one state of the course system.
const SAME_VISIT: SignedDuration = SignedDuration::from_hours(1);

/// An export that came with a download.
pub(super) struct Export {
    pub name: String,
    pub bytes: Vec<u8>,
    /// When it was saved.
    pub made: Timestamp,
}

impl Export {
    /// `path` is where it's on disk, unless it's in an archive.
    pub fn new(name: String, bytes: Vec<u8>, path: Option<&Path>) -> Self {
        let now = Timestamp::now();
        Self { name, bytes, made: path.and_then(modified).map_or(now, |made| made.min(now)) }
    }

    /// Returns a warning if this worksheet could make late work in a `download`, which was `saved` later, seem earlier.
    pub fn warning_if_older(&self, download: &str, saved: Timestamp, class: &Class) -> Option<String> {
        let may_be_late = class.assignment.late.is_some() && class.assignment.due.as_ref()?.at < saved;
        (may_be_late && saved.duration_since(self.made) > SAME_VISIT).then(|| {
            format!(
                "{} was saved more than an hour before {download}, so work that was handed in again since then gets its \
                 earlier time. Download both again",
                self.name
            )
        })
    }

    /// Returns whether it's really the file that swarmlab wrote for the upload, or a browser's copy such as `moodle (1).csv`.
    fn is_upload_of(&self, class: &Class) -> bool {
        let mut named = reports::UPLOADS.iter().filter(|name| self.name.starts_with(classroom::stem(name)));
        named.any(|name| std::fs::read(class.folder.join(REPORTS).join(name)).is_ok_and(|bytes| bytes == self.bytes))
    }
}

/// The rosters and exports that a gradebook has recorded.
#[derive(Default)]
pub(super) struct History<'s> {
    store: Option<&'s Store>,
    records: Vec<Record>,
    pub warnings: Vec<String>,
    /// The name of the last recorded export, if the one that was added belongs to another assignment.
    pub unlike: Option<String>,
}

impl<'s> History<'s> {
    /// Reads it, and lets `class` recognize the students whose names or addresses have changed.
    pub fn open(store: Option<&'s Store>, class: &mut Class) -> Result<Self, CliError> {
        let Some(store) = store.filter(|store| store.exists()) else { return Ok(Self::default()) };
        let records = record::all(store, class)?;

        let mut students = Vec::from_iter(records.iter().flat_map(|record| record.students.iter().cloned()));
        if students.is_empty() {
            students = reports::previous(&class.folder.join(REPORTS)).students();
        }
        class.remember(&students)?;
        Ok(Self { store: Some(store), records, ..Self::default() })
    }

    /// Gives `class` the exports that were passed last, unless a newer one has become the roster.
    pub fn add_latest(&self, class: &mut Class) -> Result<(), CliError> {
        let Some(record) = self.records.iter().rfind(|record| !record.exports.is_empty()) else { return Ok(()) };
        let roster = record::roster_digest(class, 0);
        let has_new_roster = !roster.is_empty() && roster != record.roster;

        // Their times are those of the work that they came with.
        let times = class.times.clone();
        for export in &record.exports {
            let book = self.read(export, class)?;
            let is_newer =
                |(roster, _): &(Gradebook, _)| book.cmp_by_content(roster, class.assignment.due.as_ref()).is_gt();
            if !has_new_roster || class.gradebooks.iter().any(is_newer) {
                class.add_gradebook(self.newest(book, class)?)?;
            }
        }
        class.times = times;
        Ok(())
    }

    /// Adds an export that came with a download to `class`. It dates that work even if the gradebook has a newer one.
    pub fn add(&mut self, mut book: Gradebook, export: &Export, class: &mut Class) -> Result<(), CliError> {
        if export.is_upload_of(class) {
            return Err(CliError::usage(format!(
                "{} is the file that swarmlab wrote for you to upload, so it doesn't show what the course system has. Pass a \
                 new export instead, under another name",
                export.name
            )));
        }

        let known = self.made(&(export.name.clone(), lab_runner::digest::key(&[&export.bytes])));
        book.made = known.or(Some(export.made));
        let last = self.records.iter().flat_map(|record| record.exports.last()).next_back();
        let is_other_system =
            |last: &Gradebook| last.system().zip(book.system()).is_some_and(|(one, other)| one != other);
        if let Some(last) = last
            .and_then(|last| self.read(last, class).ok())
            .filter(|last| is_other_system(last) || is_renumbered(last, &book))
        {
            self.warnings.push(format!(
                "{} replaces {}, although they seem to be for different assignments",
                book.file, last.file
            ));
            self.unlike = Some(last.file);
        }

        let newest = self.newest(book.clone(), class)?;
        let rows: BTreeMap<_, _> = newest.students.iter().map(|row| (&row.student.id, &row.cells)).collect();
        if book.students.iter().all(|row| rows.get(&row.student.id) == Some(&&row.cells)) {
            return class.add_gradebook(newest);
        }

        self.warnings.push(why_superseded(&book, &newest, class));
        class.add_gradebook(book)?;
        class.gradebooks.pop();
        let times = class.times.clone();
        class.add_gradebook(newest)?;
        class.times = times;
        Ok(())
    }

    /// Returns the newest of `passed` and the recorded exports of the same kind. Moodle's worksheet may list only one tutor's group,
    /// so it gets the other students' latest rows. The result counts as made when its oldest row was.
    fn newest(&self, passed: Gradebook, class: &Class) -> Result<Gradebook, CliError> {
        let mut seen = BTreeSet::new();
        let mut recorded = Vec::new();
        for export in self.records.iter().flat_map(|record| &record.exports).rev().filter(|export| seen.insert(*export))
        {
            // One that was the roster may have needed other settings.
            self.store.map(|store| store.file(&export.1)).transpose()?;
            recorded.extend(self.read(export, class).ok().filter(|other| belong_together(&passed, other)));
        }

        let mut left = [vec![passed], recorded].concat();
        let mut book = take_newest(&mut left, class);
        let enrolled = class.roster.students.len();
        while !left.is_empty() && book.moodle().is_some() && (enrolled == 0 || book.students.len() < enrolled) {
            fill_in(&mut book, take_newest(&mut left, class), class);
        }
        Ok(book)
    }

    fn read(&self, export: &(String, String), class: &Class) -> Result<Gradebook, CliError> {
        let bytes = self.store.map(|store| store.file(&export.1)).transpose()?.unwrap_or_default().1;
        let mut book = class.parse_roster(export.0.as_ref(), &bytes)?;
        book.made = self.made(export);
        Ok(book)
    }

    /// Returns the earliest time at which the export with this name and digest is known to have existed.
    fn made(&self, export: &(String, String)) -> Option<Timestamp> {
        let time_in = |record: &Record| {
            let at = record.exports.iter().position(|other| other == export)?;
            moment(record.made.get(at).unwrap_or(&record.time))
        };
        self.records.iter().filter_map(time_in).min()
    }
}

/// Returns the warning that `passed` counts as older than `newest`. Moodle doesn't date extensions, so a removed one looks the same.
fn why_superseded(passed: &Gradebook, newest: &Gradebook, class: &Class) -> String {
    let warning = format!("{} is older than {} in the gradebook, which takes precedence", passed.file, newest.file);
    match passed.lacks_extension_in(newest, class.assignment.due.as_ref()) {
        Some(row) if passed.made > newest.made => format!(
            "{warning}, to judge by the extension of {}. If you've removed that in Moodle, save that student's grade there, and pass \
             a new worksheet",
            row.student.shown()
        ),
        _ => warning,
    }
}

/// Removes the first export that no other supersedes. Those without a common row say nothing about each other.
fn take_newest(exports: &mut Vec<Gradebook>, class: &Class) -> Gradebook {
    let supersedes = |one: &Gradebook, other: &Gradebook| {
        have_common_rows(one, other)
            && one.cmp_by_content(other, class.assignment.due.as_ref()).then(one.made.cmp(&other.made)).is_gt()
    };
    let at = exports.iter().position(|book| !exports.iter().any(|other| supersedes(other, book)));
    exports.remove(at.unwrap_or(0))
}

fn belong_together(passed: &Gradebook, other: &Gradebook) -> bool {
    let is_same_kind =
        passed.system().is_some() && (other.system(), other.is_anonymous()) == (passed.system(), passed.is_anonymous());
    is_same_kind && (have_common_rows(passed, other) || (add_up(passed, other) && !is_renumbered(passed, other)))
}

/// Returns whether two worksheets' rows can be combined. Without names, it's unknown whose rows are missing.
fn add_up(one: &Gradebook, other: &Gradebook) -> bool {
    let has_names =
        |book: &Gradebook| !book.is_anonymous() && book.students.iter().all(|row| !row.student.name.is_empty());
    one.moodle().is_some() && one.header == other.header && has_names(one) && has_names(other)
}

/// Another assignment's worksheet, passed by mistake, has other participant numbers.
fn have_common_rows(one: &Gradebook, other: &Gradebook) -> bool {
    let ids: BTreeMap<_, _> = one.students.iter().map(|row| (&row.student.id, &row.number)).collect();
    other.students.iter().any(|row| ids.get(&row.student.id) == Some(&&row.number))
}

fn is_renumbered(one: &Gradebook, other: &Gradebook) -> bool {
    let addresses =
        BTreeSet::from_iter(one.students.iter().map(|row| &row.student.email).filter(|email| !email.is_empty()));
    let has_same_people = other.students.iter().any(|row| addresses.contains(&row.student.email));
    one.moodle().is_some() && other.moodle().is_some() && has_same_people && !have_common_rows(one, other)
}

/// Adds the rows of an `earlier` worksheet for the students whom `book` doesn't list.
fn fill_in(book: &mut Gradebook, earlier: Gradebook, class: &Class) {
    if !add_up(book, &earlier) {
        return;
    }

    let person = |row: &Enrolled| {
        if row.student.email.is_empty() { row.student.name.clone() } else { row.student.email.clone() }
    };
    let keys =
        |row: &Enrolled| [Some(row.student.id.clone()), Some(person(row)), row.number.clone()].into_iter().flatten();
    let listed = BTreeSet::from_iter(book.students.iter().flat_map(keys));
    let is_enrolled = |row: &Enrolled| {
        class.roster.students.is_empty()
            || class.directory.find_any(&[row.student.email.clone(), row.student.name.clone()]).is_some()
    };

    let rows = book.students.len();
    book.students.extend(
        earlier.students.into_iter().filter(|row| keys(row).all(|key| !listed.contains(&key)) && is_enrolled(row)),
    );
    if book.students.len() > rows {
        book.made = book.made.min(earlier.made);
    }
}
