//! The settings in `assignment.toml` that concern the roster, single students and single files. Handouts never contain them.

use std::collections::{BTreeMap, BTreeSet};

use encoding_rs::{EUC_KR, Encoding, GBK, SHIFT_JIS};
use jiff::Timestamp;
use lab::Diagnostic;
use lab::table::{Sink, Table, cut, describe};
use toml::Spanned;
use toml::de::DeValue;

use super::{Assignment, Plan};
use crate::course::{Directory, Gradebook, Match, RosterFormat};
use crate::due::Due;
use crate::{Points, Roster, Student, limits};

/// The name of an assignment's settings file.
pub(super) const FILE: &str = "assignment.toml";
const COLUMNS: [&str; 7] = ["id", "name", "first_name", "last_name", "email", "group", "grade"];
/// The default for `group_size`: a pair, or three in a class with an odd number of students.
const GROUP_SIZE: usize = 3;

/// A student as the teacher wrote them, and the line. [`Assignment::enroll`] replaces the text with the student's id.
type Named = (String, usize);

/// The settings for the roster, and for single students and files.
#[derive(Debug, Clone, Default)]
pub struct Exceptions {
    /// How to read the roster.
    pub roster: RosterFormat,
    /// How many students one sheet may name.
    pub group_size: usize,
    /// The points and comments that the teacher has set.
    pub adjustments: Vec<Adjustment>,
    /// The names of submitted files and folders that aren't graded.
    pub ignore: Vec<String>,
    groups: Vec<Vec<Named>>,
    /// The deadlines, each with its line, by student.
    extensions: BTreeMap<String, (Due, usize)>,
    /// The students of each file.
    owners: BTreeMap<String, Vec<Named>>,
}

/// Points or a comment that the teacher has set for one student.
#[derive(Debug, Clone)]
pub struct Adjustment {
    /// The exercise, or `None` for the total.
    pub exercise: Option<String>,
    /// The points that replace the calculated ones.
    pub points: Option<Points>,
    /// A comment for the student, in plain text.
    pub comment: Option<String>,
    student: Named,
}

impl Adjustment {
    /// Returns the student's id.
    pub fn student(&self) -> &str {
        &self.student.0
    }
}

impl Exceptions {
    pub(super) fn read(top: &Table<'_, '_>, due: Option<&Due>, plans: &[Plan], sink: &mut Sink<'_>) -> Self {
        let size =
            top.integer("group_size", 1..=limits::GROUP as i64, sink).and_then(|size| usize::try_from(size).ok());
        let adjustments = top.tables("adjustment", limits::STUDENTS, sink);

        let mut owners = BTreeMap::new();
        if let Some(table) = top.table("owners", sink) {
            for (file, _) in table.entries() {
                let students = table.text(file, sink).unwrap_or_default();
                let line = table.line_of(file, sink);
                owners.insert(crate::text::decode_name(file.as_bytes()), vec![(students, line)]);
            }
        }

        Self {
            roster: top.table("roster", sink).map(|table| roster(&table, sink)).unwrap_or_default(),
            group_size: size.unwrap_or(GROUP_SIZE),
            adjustments: adjustments.iter().filter_map(|table| adjustment(table, plans, sink)).collect(),
            ignore: top.texts("ignore", limits::STUDENTS, sink).unwrap_or_default(),
            groups: groups(top, sink),
            extensions: top.table("extensions", sink).map(|table| extensions(&table, due, sink)).unwrap_or_default(),
            owners,
        }
    }

    /// Returns a student's own deadline, if they have one.
    pub fn extension_of(&self, student: &str) -> Option<&Due> {
        self.extensions.get(student).map(|(due, _)| due)
    }

    /// Returns the ids of the students that the teacher has named as the owners of a file or folder.
    pub fn owners_of(&self, name: &str) -> Option<Vec<String>> {
        self.owners.get(name).map(|owners| owners.iter().map(|(id, _)| id.clone()).collect())
    }
}

impl Assignment {
    /// Replaces the students that `assignment.toml` names with their ids, and adds its groups to the directory.
    ///
    /// # Errors
    /// Fails if a name doesn't refer to exactly one student. With an empty roster, every name counts as an id.
    pub fn enroll(&mut self, directory: &mut Directory) -> Result<(), Vec<Diagnostic>> {
        let mut errors = Vec::new();
        let exceptions = &mut self.exceptions;

        // One entry of [owners] may list several students.
        for owners in exceptions.owners.values_mut() {
            for (text, line) in std::mem::take(owners) {
                owners.extend(directory.find_all(&text).into_iter().map(|(name, _)| (name, line)));
            }
        }

        let adjusted = exceptions.adjustments.iter_mut().map(|adjustment| &mut adjustment.student);
        for named in adjusted.chain(exceptions.owners.values_mut().flatten()) {
            resolve(named, directory, &mut errors);
        }
        resolve_extensions(&mut exceptions.extensions, directory, &mut errors);

        for (number, group) in exceptions.groups.iter_mut().enumerate() {
            for named in group {
                if let Some(member) = resolve(named, directory, &mut errors) {
                    // The leading NUL keeps the group's name from clashing with one from a course system.
                    directory.join(&format!("\0{number}"), member);
                }
            }
        }

        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// Adds the students of an earlier roster, for [`recognize`](Self::recognize).
    pub fn remember(&mut self, students: &[Student]) {
        let mut known = BTreeSet::from_iter(self.earlier_students.clone());
        self.earlier_students.extend(students.iter().filter(|student| known.insert((*student).clone())).cloned());
    }

    /// Lets the students whose names or addresses have changed stay who they were. Returns a note about each who was recognized
    /// only by name.
    pub fn recognize(&self, directory: &mut Directory) -> Vec<String> {
        let by_name = directory.remember(&self.earlier_students).into_iter();
        let note = |(at, former): (usize, String)| {
            let Student { name, email, .. } = &directory.roster().students[at];
            format!(
                "{name} is taken to have changed their address from {former} to {email}. If these are two people, list both in the roster"
            )
        };
        by_name.map(note).collect()
    }

    /// Gives the students the extensions and overrides in Moodle's worksheet. `links` has the position in `roster` of each of
    /// the worksheet's students.
    pub fn adopt_deadlines(&mut self, roster: &Roster, book: &Gradebook, links: &[Option<usize>]) {
        for (row, link) in book.students.iter().zip(links) {
            let student = link.and_then(|at| roster.students.get(at));
            if let Some((student, due)) = student.zip(book.state(row, self.due.as_ref()).due) {
                self.extend(&student.id, due);
            }
        }
    }

    /// Returns whether the teacher has given this student an extension, points or a comment.
    pub fn has_exceptions_for(&self, student: &str) -> bool {
        let is_adjusted = self.exceptions.adjustments.iter().any(|adjustment| adjustment.student() == student);
        is_adjusted || self.exceptions.extension_of(student).is_some()
    }

    /// Gives a student the deadline that a course system has for them, unless `assignment.toml` already has a later one.
    pub fn extend(&mut self, student: &str, at: Timestamp) {
        let Some(mut due) = self.due_of(student).filter(|due| due.at < at).cloned() else { return };
        due.at = at;
        self.exceptions.extensions.insert(student.to_owned(), (due, 0));
    }
}

/// Files each extension under its student's id instead of the name that the teacher wrote.
fn resolve_extensions(
    deadlines: &mut BTreeMap<String, (Due, usize)>,
    directory: &Directory,
    errors: &mut Vec<Diagnostic>,
) {
    for (name, (due, line)) in std::mem::take(deadlines) {
        let mut named = (name, line);
        resolve(&mut named, directory, errors);
        let (id, _) = named;

        // A student who is listed under two names was granted both dates, so the later one counts.
        let is_latest = deadlines.get(&id).is_none_or(|(other_due, _)| other_due.at < due.at);
        if is_latest {
            deadlines.insert(id, (due, line));
        }
    }
}

/// Replaces a name with the student's id, and returns their position in the roster. Reports a name that doesn't refer
/// to exactly one student.
fn resolve((name, line): &mut Named, directory: &Directory, found: &mut Vec<Diagnostic>) -> Option<usize> {
    let students = &directory.roster().students;
    match directory.find(name) {
        Match::Found(all) => {
            let at = *all.first()?;
            name.clone_from(&students.get(at)?.id);
            Some(at)
        }
        Match::Nobody if students.is_empty() => None,
        Match::Nobody => {
            let error = Diagnostic::new(
                FILE,
                *line,
                format!("`{}` is not in the roster", cut(name)),
                "a student's id, login, email address or name, as the roster has it now",
            );
            found.push(error.did_you_mean(name, students.iter().map(|student| student.id.as_str())));
            None
        }
        Match::Ambiguous(all) => {
            let ids: Vec<&str> = all.iter().filter_map(|at| Some(students.get(*at)?.id.as_str())).collect();
            found.push(Diagnostic::new(
                FILE,
                *line,
                format!("several students are called `{}`", cut(name)),
                format!("one of `{}`", ids.join("`, `")),
            ));
            None
        }
    }
}

fn roster(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> RosterFormat {
    table.only(&[&COLUMNS[..], &["file", "encoding"]].concat(), sink);
    let encoding = encoding(table, sink);
    let columns = COLUMNS.into_iter().filter_map(|key| Some((key, column(table, key, sink)?))).collect();
    RosterFormat { file: table.text("file", sink), encoding, columns }
}

fn encoding(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<&'static Encoding> {
    let name = table.text("encoding", sink)?;
    let encoding = match name.to_lowercase().as_str() {
        "cp949" | "ms949" | "uhc" => Some(EUC_KR),
        "cp932" => Some(SHIFT_JIS),
        "cp936" => Some(GBK),
        label => Encoding::for_label(label.as_bytes()),
    };
    if encoding.is_none() {
        let expected = "a name such as \"cp949\", \"shift_jis\", \"gbk\" or \"windows-1252\"";
        sink.report(table.line_of("encoding", sink), format!("unknown encoding `{}`", cut(&name)), expected);
    }
    encoding
}

/// Reads a column's header or number.
fn column(table: &Table<'_, '_>, key: &str, sink: &mut Sink<'_>) -> Option<String> {
    match table.raw(key)?.get_ref() {
        DeValue::Integer(number) => Some(number.as_str().to_owned()),
        _ => table.text(key, sink),
    }
}

fn groups(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> Vec<Vec<Named>> {
    let Some(value) = top.raw("groups") else { return Vec::new() };
    let groups = value.get_ref().as_array().and_then(|all| all.iter().map(|one| group(one, sink)).collect());
    groups.unwrap_or_else(|| {
        let expected = format!("lists of at most {} students, such as `groups = [[\"ada\", \"bob\"]]`", limits::GROUP);
        top.wrong("groups", value, &expected, sink);
        Vec::new()
    })
}

fn group(list: &Spanned<DeValue<'_>>, sink: &Sink<'_>) -> Option<Vec<Named>> {
    let members = list.get_ref().as_array().filter(|all| all.len() <= limits::GROUP)?;
    members.iter().map(|name| Some((name.get_ref().as_str()?.to_owned(), sink.line(name.span().start)))).collect()
}

/// Parses `[extensions]` into each student's deadline and the line that sets it. `due` is the assignment's deadline.
fn extensions(table: &Table<'_, '_>, due: Option<&Due>, sink: &mut Sink<'_>) -> BTreeMap<String, (Due, usize)> {
    let mut all = BTreeMap::new();
    for (student, value) in table.entries() {
        let text = match value.get_ref() {
            DeValue::Datetime(moment) => moment.to_string(),
            DeValue::String(text) => text.to_string(),
            DeValue::Table(_) => {
                table.wrong(student, value, "a date; put quotes around a name that contains a dot", sink);
                continue;
            }
            other => describe(other),
        };
        let Some(due) = due else {
            table.wrong(student, value, "a valid `due` for the whole assignment", sink);
            continue;
        };

        match due.parse_in_same_zone(&text) {
            Ok(extended) if extended.at < due.at => {
                table.wrong(student, value, "a date (year-month-day) that isn't before the assignment's `due`", sink);
            }
            Ok(extended) => {
                let line = sink.line(value.span().start);
                all.insert(student.to_owned(), (extended, line));
            }
            Err(expected) => table.wrong(student, value, &expected.to_string(), sink),
        }
    }
    all
}

fn adjustment(table: &Table<'_, '_>, plans: &[Plan], sink: &mut Sink<'_>) -> Option<Adjustment> {
    table.only(&["student", "exercise", "points", "comment"], sink);
    if !table.has("student") {
        table.missing("student", "the student's id, such as `student = \"ada\"`", sink);
    }
    if !table.has("points") && !table.has("comment") {
        table.missing("points", "`points`, `comment` or both", sink);
    }

    let exercise = table.text("exercise", sink);
    if let Some(unknown) = exercise.as_ref().filter(|id| plans.iter().all(|plan| plan.id != **id)) {
        let known: Vec<&str> = plans.iter().map(|plan| plan.id.as_str()).collect();
        let expected = format!("one of `{}`", known.join("`, `"));
        sink.report(
            table.line_of("exercise", sink),
            format!("no exercise `{}` in this assignment", cut(unknown)),
            expected,
        );
    }

    let student = (table.text("student", sink)?, table.line_of("student", sink));
    Some(Adjustment { exercise, points: points(table, sink), comment: table.text("comment", sink), student })
}

/// Reads the key `points` of a table.
pub(super) fn points(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Points> {
    let value = table.raw("points")?;
    let number = match value.get_ref() {
        DeValue::Integer(number) => number.as_str().parse::<f64>().ok(),
        DeValue::Float(number) => number.as_str().parse::<f64>().ok(),
        _ => None,
    };

    let points = number.filter(|n| *n <= lab::limits::POINTS as f64).and_then(Points::from_number);
    if points.is_none() {
        table.wrong(
            "points",
            value,
            &format!("a number from 0 to {} with at most two decimal places", lab::limits::POINTS),
            sink,
        );
    }
    points
}
