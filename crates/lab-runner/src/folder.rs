//! Reads assignment folders and submissions from disk, for the `classroom` crate to interpret. Symbolic links are never
//! followed, and all reads are limited in size.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use classroom::submission::{Content, Entry, RawSubmission};
use classroom::{Files, csv, due, limits, sheet};
use jiff::Timestamp;
use serde::Deserialize;

use crate::error::CliError;

/// The file that identifies an assignment folder.
pub const ASSIGNMENT: &str = "assignment.toml";
/// The CSV file next to the submissions that says when each was submitted, in the columns `name,submitted`.
const TIMES: &str = "submitted.csv";
/// Gradescope's metadata file, in the parent folder of a submission.
const GRADESCOPE: &str = "submission_metadata.json";

/// Returns the assignment folder. This is `explicit` if it's set, or else the nearest assignment folder at or above one
/// of the folders in `search_from`.
pub fn assignment(explicit: Option<&Path>, search_from: &[&Path]) -> Result<PathBuf, CliError> {
    if let Some(folder) = explicit {
        return match folder.join(ASSIGNMENT).is_file() {
            true => Ok(folder.to_owned()),
            false => Err(CliError::usage(format!(
                "{}: no `{ASSIGNMENT}` found; create an assignment with `swarmlab class new NAME --chapters 2,3`",
                folder.display()
            ))),
        };
    }
    let canonical = search_from.iter().filter_map(|folder| folder.canonicalize().ok()).collect::<Vec<_>>();
    let item = canonical.iter().flat_map(|folder| folder.ancestors()).find(|folder| folder.join(ASSIGNMENT).is_file());
    item.map(Path::to_owned).ok_or_else(|| {
        CliError::usage(format!(
            "no `{ASSIGNMENT}` in this folder or its parents; pass the assignment folder, or create one with \
             `swarmlab class new`"
        ))
    })
}

/// Reads an assignment's own files, ignoring any submissions and reports in its folder.
pub fn read(folder: &Path) -> Result<Files, CliError> {
    let mut files = Files::new();
    let mut all = Vec::new();
    for name in [ASSIGNMENT, "roster.csv", "secret.txt"] {
        if folder.join(name).exists() {
            all.push((name.to_owned(), entry(&folder.join(name))));
        }
    }
    let mut exercise_files = Vec::new();
    walk(&folder.join("exercises"), "", 0, &mut exercise_files);
    all.extend(exercise_files.into_iter().map(|(path, entry)| (format!("exercises/{path}"), entry)));
    for (path, entry) in all {
        let Entry::File(content) = entry else {
            let path = folder.join(path);
            return Err(CliError::usage(format!(
                "{} is a symbolic link or can't be read; replace it with a regular file",
                path.display()
            )));
        };
        let within = folder.display().to_string();
        files.add(&within, &path, content).map_err(|item| CliError::usage(item.to_string()))?;
    }
    Ok(files)
}

/// Lists the submissions in `folder`. If `one` is set, `folder` itself is the only submission.
pub fn list_submissions(folder: &Path, one: bool, student: Option<&str>) -> Result<Vec<UnreadSubmission>, CliError> {
    let unreadable = |error: std::io::Error| CliError::usage(format!("{}: {error}", folder.display()));
    let unread = |path: PathBuf, submitted| {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        UnreadSubmission { name, path, submitted }
    };
    let canonical = folder.canonicalize().map_err(unreadable)?;
    if one {
        let (submitter, submitted) = gradescope_metadata(&canonical);
        let mut one = unread(canonical, submitted);
        // Prefer the student's name to the folder name, because the folder may be a Git checkout that is named after
        // its repository.
        one.name = student.map(str::to_owned).or(submitter).unwrap_or(one.name);
        return Ok(vec![one]);
    }
    let times = times(&canonical.join(TIMES))?;
    let mut all = Vec::new();
    for entry in fs::read_dir(&canonical).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        let mut one = unread(path, None);
        if !one.name.starts_with('.') && one.name != TIMES {
            one.submitted = times.get(&one.name).copied();
            all.push(one);
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    if all.is_empty() {
        return Err(CliError::usage(format!(
            "{} is empty; export the submissions from your course platform into it, one per student (an answer sheet, \
             a folder or a .zip file)",
            folder.display()
        )));
    }
    Ok(all)
}

/// A submission that hasn't been read yet. Reading on demand avoids holding all submissions in memory at once.
pub struct UnreadSubmission {
    name: String,
    path: PathBuf,
    submitted: Option<Timestamp>,
}

impl UnreadSubmission {
    /// Reads the submission from disk.
    pub fn read(self) -> RawSubmission {
        let content = match entry(&self.path) {
            Entry::File(bytes) => Content::File(bytes),
            Entry::NoFile if self.path.is_dir() => {
                let mut entries = Vec::new();
                walk(&self.path, "", 0, &mut entries);
                Content::Folder(entries)
            }
            other => Content::Folder(vec![(self.name.clone(), other)]),
        };
        RawSubmission { name: self.name, submitted: self.submitted, content }
    }
}

/// Reads a file, stopping one byte past the size limit so that an oversized file can be detected.
fn entry(path: &Path) -> Entry {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_symlink() => return Entry::Link,
        Ok(metadata) if metadata.is_file() => {}
        _ => return Entry::NoFile,
    }
    let mut bytes = Vec::new();
    let limit = limits::FILES_BYTES as u64 + 1;
    match File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)) {
        Ok(_) => Entry::File(bytes),
        Err(_) => Entry::NoFile,
    }
}

fn walk(folder: &Path, prefix: &str, depth: usize, all: &mut Vec<(String, Entry)>) {
    let mut children: Vec<_> = fs::read_dir(folder).into_iter().flatten().flatten().collect();
    children.sort_by_key(fs::DirEntry::file_name);
    for child in children {
        let name = child.file_name().to_string_lossy().into_owned();
        if all.len() >= limits::ENTRIES || name == ".git" {
            continue;
        }
        let path = format!("{prefix}{name}");
        if child.file_type().is_ok_and(|kind| kind.is_dir()) && depth < limits::DEPTH {
            walk(&child.path(), &format!("{path}/"), depth + 1, all);
        } else {
            all.push((path, entry(&child.path())));
        }
    }
}

fn times(path: &Path) -> Result<BTreeMap<String, Timestamp>, CliError> {
    let Entry::File(bytes) = entry(path) else { return Ok(BTreeMap::new()) };
    let file = path.display().to_string();
    let text = classroom::decode(&file, &bytes).map_err(|item| CliError::usage(item.to_string()))?;
    let (rows, _) = csv::read(&file, &text);
    let mut times = BTreeMap::new();
    for row in rows {
        let [name, submitted] = row.cells.as_slice() else { continue };
        match due::moment(submitted) {
            Some(moment) => drop(times.insert(name.clone(), moment)),
            None if name == "name" => {}
            None => {
                return Err(CliError::usage(format!(
                    "{file}:{}: `{submitted}`: expected a timestamp such as 2026-10-05T21:59:00Z",
                    row.line
                )));
            }
        }
    }
    Ok(times)
}

/// Returns the student and the submission time from Gradescope's metadata, if present.
fn gradescope_metadata(submission: &Path) -> (Option<String>, Option<Timestamp>) {
    #[derive(Deserialize)]
    struct Metadata {
        created_at: Option<String>,
        #[serde(default)]
        users: Vec<User>,
    }
    #[derive(Deserialize)]
    struct User {
        email: Option<String>,
    }
    let metadata = submission.parent().map(|parent| entry(&parent.join(GRADESCOPE)));
    let Some(Entry::File(bytes)) = metadata else { return (None, None) };
    let Ok(metadata) = serde_json::from_slice::<Metadata>(&bytes) else { return (None, None) };
    (
        metadata.users.into_iter().next().and_then(|user| user.email),
        metadata.created_at.as_deref().and_then(due::moment),
    )
}

/// Returns whether `path` is a single submission rather than a folder of submissions. A folder with exactly one visible
/// entry could be either, so it counts as a single submission only if `expected` is true.
pub fn is_single_submission(path: &Path, expected: bool) -> bool {
    let packed = || {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.')).count() == 1
    };
    path.is_file() || path.join(sheet::FILE).is_file() || (expected && packed())
}

/// Reads the files to submit: the answer sheet and the other files in its folder. Skips files that came with the
/// assignment, and archives of earlier submissions.
pub fn submission_files(folder: &Path, assignment: &str) -> Result<Files, CliError> {
    let mut all = Vec::new();
    walk(folder, "", 0, &mut all);
    let mut files = Files::new();
    for (path, entry) in all {
        let packed = path.starts_with(&format!("{assignment}-")) && path.ends_with(".zip");
        if path.starts_with('.') || path == ASSIGNMENT || path.starts_with("exercises/") || packed {
            continue;
        }
        let Entry::File(content) = entry else {
            return Err(CliError::usage(format!(
                "{path} is a symbolic link or can't be read; replace it with a regular file or remove it"
            )));
        };
        files.add(&folder.display().to_string(), &path, content).map_err(|item| CliError::usage(item.to_string()))?;
    }
    Ok(files)
}
