//! The files beside the submissions that say when, and by whom, each was handed in.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use classroom::course::read_time;
use classroom::due::{Due, moment};
use classroom::submission::Entry;
use classroom::{Roster, csv, decode, limits};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use serde_json::Value;

use super::tree::Children;

/// The maximum size of [`GRADESCOPE_INDEX`], which is held in memory twice.
const MAX_INDEX_BYTES: usize = 100 << 20;
/// The list that `class fetch` writes, with a student's id and the reason for a failed clone in each row.
pub const UNFETCHED: &str = "unfetched.csv";
/// The teacher's list, with the columns `name`, `submitted` and optionally `student`.
pub const TIMES: &str = "submitted.csv";
/// The index of Gradescope's export.
pub const GRADESCOPE_INDEX: &str = "submission_metadata.yml";

/// What is known about one submission.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Metadata {
    pub submitted: Option<Timestamp>,
    /// Each student's ids, addresses and names, best first.
    pub students: Vec<Vec<String>>,
    /// The deadline that the course system has for these students.
    pub due: Option<Timestamp>,
}

/// Where metadata comes from, in order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// [`TIMES`] in the assignment's folder.
    Assignment,
    /// [`TIMES`] beside the submissions.
    Download,
    /// [`GRADESCOPE_INDEX`].
    Gradescope,
}

/// All metadata, by the name of a submission or the id of a student.
#[derive(Default)]
pub struct Index {
    sources: BTreeMap<Source, BTreeMap<String, Metadata>>,
    used: BTreeSet<String>,
    /// The rows of [`UNFETCHED`].
    pub unfetched: BTreeMap<String, String>,
}

impl Index {
    /// Reads the metadata in the folder `prefix`.
    pub fn read(&mut self, source: Source, prefix: &str, children: &Children, class: &Class) -> Result<(), CliError> {
        let read = |name: &str, limit: usize| read_within(prefix, children, name, limit);

        if let Some(bytes) = read(GRADESCOPE_INDEX, MAX_INDEX_BYTES)? {
            let text: String = bytes.utf8_chunks().map(|chunk| chunk.valid()).collect();
            drop(bytes);
            let entries = gradescope_index(&text)
                .ok_or_else(|| too_large(prefix, GRADESCOPE_INDEX, format!("{} entries", limits::DOWNLOAD_ENTRIES)))?;
            self.add(Source::Gradescope, entries);
        }

        if let Some(bytes) = read(TIMES, limits::TEXT_BYTES)? {
            let key = |name| key_of(name, children, class);
            self.add(source, times(&format!("{prefix}{TIMES}"), &bytes, class.assignment.due.as_ref(), key)?);
        }

        if let Some(bytes) = read(UNFETCHED, limits::FILES_BYTES)? {
            for row in csv::read(UNFETCHED, &String::from_utf8_lossy(&bytes)).0 {
                self.unfetched.insert(row.cells[0].clone(), row.cells[1..].join(" ").replace(char::is_control, "?"));
            }
        }
        Ok(())
    }

    fn add(&mut self, source: Source, entries: impl IntoIterator<Item = (String, Metadata)>) {
        self.sources.entry(source).or_default().extend(entries);
    }

    pub fn contains(&self, key: &str) -> bool {
        self.sources.values().any(|entries| entries.contains_key(key))
    }

    /// Returns the students of the submission that has one of these names.
    pub fn students(&self, names: &[&str]) -> Vec<Vec<String>> {
        let all = self.sources.values().flat_map(|entries| names.iter().filter_map(|name| entries.get(*name)));
        all.map(|metadata| metadata.students.clone()).find(|students| !students.is_empty()).unwrap_or_default()
    }

    /// Returns the time that [`TIMES`] lists for one of a submission's names, or else the latest for its students.
    pub fn time(&mut self, names: &[&str], students: &[&str]) -> Option<Timestamp> {
        self.used.extend(names.iter().chain(students).map(|key| (*key).to_owned()));
        self.sources.range(..Source::Gradescope).find_map(|(_, entries)| {
            let time = |key: &&str| entries.get(*key)?.submitted;
            names.iter().find_map(time).or_else(|| students.iter().filter_map(time).max())
        })
    }

    /// Returns the times that [`TIMES`] lists for students, by their positions in the roster.
    pub fn times_of(&mut self, roster: &Roster) -> BTreeMap<usize, Timestamp> {
        let students = roster.students.iter().enumerate();
        students.filter_map(|(at, student)| Some((at, self.time(&[], &[&student.id])?))).collect()
    }

    /// Returns when Gradescope received the submission that has one of these names.
    pub fn received(&self, names: &[&str]) -> Option<Timestamp> {
        names.iter().find_map(|name| self.sources.get(&Source::Gradescope)?.get(*name)?.submitted)
    }

    /// Returns the keys that [`Self::time`] was never asked about.
    pub fn unused(&self) -> impl Iterator<Item = (Source, &String)> {
        let all = self.sources.iter().flat_map(|(source, entries)| entries.keys().map(|key| (*source, key)));
        all.filter(|(_, key)| !self.used.contains(*key))
    }
}

/// Reads the file `name` in the folder `prefix`, if there is one. Fails if it has more than `limit` bytes.
fn read_within(prefix: &str, children: &Children, name: &str, limit: usize) -> Result<Option<Vec<u8>>, CliError> {
    match children.get(name).map(|node| node.read(limit)) {
        Some(Entry::File(bytes)) if bytes.len() > limit => Err(too_large(prefix, name, format!("{} MiB", limit >> 20))),
        Some(Entry::File(bytes)) => Ok(Some(bytes)),
        _ => Ok(None),
    }
}

fn too_large(prefix: &str, name: &str, limit: String) -> CliError {
    CliError::usage(format!("{}{name} has more than {limit}; split the class", prefix.escape_debug()))
}

/// Returns the id of the student that a row of [`TIMES`] names, unless a submission has that very name.
fn key_of(name: String, children: &Children, class: &Class) -> String {
    match class.directory.find(&name).one() {
        Some(at) if !children.contains_key(&name) => class.roster.students[at].id.clone(),
        _ => name,
    }
}

/// Parses [`TIMES`]. `key` turns a row's name into the name of a submission or the id of a student.
pub fn times(
    file: &str,
    bytes: &[u8],
    due: Option<&Due>,
    key: impl Fn(String) -> String,
) -> Result<BTreeMap<String, Metadata>, CliError> {
    let text = decode(file, bytes).map_err(CliError::other)?;

    let mut all = BTreeMap::new();
    // A row has a name, a time, and then any number of student ids.
    for row in csv::read(file, &text).0 {
        let name = key(classroom::decode_name(row.cells[0].as_bytes()));
        let time = row.cells.get(1).map_or("", String::as_str);
        let submitted = read_time(time, due);
        if submitted.is_none() {
            // Above the first time, a cell without digits is part of a title or a header.
            let is_heading = all.is_empty() && !time.contains(|c: char| c.is_ascii_digit());
            if time.is_empty() || is_heading {
                continue;
            }
            let expected =
                "expected a time such as `2026-10-05 21:59` in the assignment's time zone, or `2026-10-05T21:59:00Z`";
            return Err(CliError::usage(format!("{file}:{}: `{}`: {expected}", row.line, time.escape_debug())));
        }

        let students = row.cells[2..].iter().filter(|cell| !cell.is_empty()).map(|id| vec![id.clone()]).collect();
        let metadata = Metadata { submitted, students, due: None };
        if all.insert(name.clone(), metadata.clone()).is_some_and(|earlier| earlier != metadata) {
            let advice = "remove one row, or name the files instead of the student";
            return Err(CliError::usage(format!(
                "{file}:{}: `{}` is listed twice; {advice}",
                row.line,
                name.escape_debug()
            )));
        }
    }
    Ok(all)
}

/// Parses [`GRADESCOPE_INDEX`], by the submissions' folder names. This reads lines instead of YAML, because the file has the
/// output of every earlier autograder run, and isn't always one valid document. Returns `None` if it has too many entries.
fn gradescope_index(text: &str) -> Option<BTreeMap<String, Metadata>> {
    // A field is `:key: value` after one of these indents.
    const SECTION: &str = "  ";
    const ITEM_START: &str = "  - ";
    const ITEM_FIELD: &str = "    ";

    let mut entries_left = limits::DOWNLOAD_ENTRIES;
    let mut all = Vec::<(String, Metadata)>::new();
    let mut section = "";
    for line in text.lines() {
        if let Some(name) = line.strip_suffix(':').filter(|name| name.starts_with("submission_")) {
            entries_left = entries_left.checked_sub(1)?;
            all.push((name.to_owned(), Metadata::default()));
        }
        let Some((_, metadata)) = all.last_mut() else { continue };

        let (indent, field) = line.split_once(':').unwrap_or_default();
        let (key, value) = field.split_once(':').unwrap_or_default();
        let value = value.trim().trim_matches(['\'', '"']);
        if indent == SECTION {
            section = key;
        }

        match (indent, section) {
            // Convert `DATE TIME ZONE` to RFC 3339, which has a `T` and no spaces.
            (SECTION, "created_at") => metadata.submitted = moment(&value.replacen(' ', "T", 1).replace(' ', "")),
            (ITEM_START | ITEM_FIELD, "submitters") => {
                entries_left = entries_left.checked_sub(1)?;
                if indent == ITEM_START {
                    metadata.students.push(Vec::new());
                }
                if !value.is_empty() {
                    add_submitter_field(&mut metadata.students, key, value);
                }
            }
            _ => {}
        }
    }
    Some(all.into_iter().collect())
}

/// Adds one field of a Gradescope submitter to the keys of the last student in `students`.
fn add_submitter_field(students: &mut [Vec<String>], field: &str, value: &str) {
    let Some(keys) = students.last_mut() else { return };
    // A name is the least reliable key, so it comes last.
    if field == "name" {
        keys.push(value.to_owned());
    } else {
        keys.insert(0, value.to_owned());
    }
}

/// Reads what Gradescope's autograder provides beside the folder of one submission.
pub fn gradescope_run(submission: &Path) -> Option<Metadata> {
    let file = std::fs::File::open(submission.parent()?.join("submission_metadata.json")).ok()?;
    let json: Value = serde_json::from_reader(io_limit(file)).ok()?;
    let users = json["users"].as_array().map_or(&[][..], Vec::as_slice);
    let keys = |user: &Value| {
        ["email", "sid", "name"].iter().filter_map(|key| user[key].as_str().map(str::to_owned)).collect()
    };
    let time = |value: &Value| value.as_str().and_then(moment);

    Some(Metadata {
        submitted: time(&json["created_at"]),
        students: users.iter().map(keys).collect(),
        due: users.iter().filter_map(|user| time(&user["assignment"]["due_date"])).max(),
    })
}

fn io_limit(file: std::fs::File) -> impl std::io::Read {
    std::io::BufReader::new(std::io::Read::take(file, classroom::limits::ROSTER_BYTES as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_may_follow_a_title_and_a_header() {
        let read = |text: &str| {
            times(TIMES, text.as_bytes(), None, |name| name).map(|all| all.into_keys().collect::<Vec<_>>())
        };
        let text = "Week 3,\n,\nname,submitted\nada,2026-10-05T21:59:00Z\n";
        assert_eq!(read(text).ok(), Some(vec!["ada".to_owned()]));
        assert!(
            read(&format!("{text}bob,yesterday\n")).is_err_and(|error| error.to_string().contains(":5: `yesterday`"))
        );
    }

    #[test]
    fn gradescopes_index_gives_the_submitters_and_the_time_of_the_last_attempt() {
        let text = "---\nsubmission_7:\n  :submitters:\n  - :name: Ada Quill\n    :sid: '1001'\n    :email: ada@example.edu\n  \
                    - :name: Bob\n    :sid:\n  :created_at: 2026-10-05 17:34:00.861687000 -07:00\n  :history:\n  \
                    - :created_at: 2026-10-01 10:00:00.000000000 Z\n    :score: 1.0\n...\nsubmission_8:\n  :score: 0.0\n";
        let index = gradescope_index(text).unwrap_or_default();
        assert_eq!(index["submission_7"].students, [vec!["ada@example.edu", "1001", "Ada Quill"], vec!["Bob"]]);
        assert_eq!(index["submission_7"].submitted, moment("2026-10-06T00:34:00.861687Z"));
        assert_eq!(index["submission_8"], Metadata::default());
    }
}
