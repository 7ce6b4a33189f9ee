//! Processes a folder of submissions: finds each one's answer sheet, student and attempt number. Unusable input is
//! reported with file, line and fix, and doesn't affect other submissions.

use std::collections::BTreeMap;

use jiff::Timestamp;
use lab::Diagnostic;

use crate::archive::{is_archive, not_regular_file, unpack};
use crate::assignment::sheet::{self, Sheet};
use crate::assignment::{Assignment, Edition, Keep};
use crate::{Files, Roster, Student, digest, limits, text};

/// One unprocessed entry in the submissions folder: a folder, an archive or a single sheet.
#[derive(Debug, Clone)]
pub struct RawSubmission {
    /// The file or folder name. Course management systems derive it from the student's name.
    pub name: String,
    /// The submission time, if known. A copied file's modification time isn't reliable.
    pub submitted: Option<Timestamp>,
    /// The entry's content.
    pub content: Content,
}

/// The former name of [`RawSubmission`].
#[deprecated(since = "0.2.0", note = "renamed to `RawSubmission`")]
pub type Parcel = RawSubmission;

/// The content of a [`RawSubmission`]. Callers don't need to read more than [`limits::FILES_BYTES`] of any file.
#[derive(Debug, Clone)]
pub enum Content {
    /// A single file.
    File(Vec<u8>),
    /// Everything under a folder, by relative path.
    Folder(Vec<(String, Entry)>),
}

/// An entry in a submitted folder.
#[derive(Debug, Clone)]
pub enum Entry {
    /// A file's content.
    File(Vec<u8>),
    /// A link. It isn't followed, because it could point to the teacher's own files.
    Link,
    /// A device, pipe, socket or unreadable file.
    NoFile,
}

/// An unpacked and parsed submission.
#[derive(Debug, Clone)]
pub struct Submission {
    /// The name of the submitted file or folder.
    pub name: String,
    /// The student that it belongs to.
    pub student: Student,
    /// The submission time, if known.
    pub submitted: Option<Timestamp>,
    /// The 1-based attempt number.
    pub attempt: u32,
    /// Whether to grade this submission. False if the submission was replaced by a later one, exceeds the attempt
    /// limit, arrived after the cutoff or is unreadable.
    pub counts: bool,
    /// The sheet's path for messages, including the submission's name.
    pub sheet_path: String,
    /// The answers, or `None` if there is no sheet for this assignment.
    pub sheet: Option<Sheet>,
    /// The files submitted with the answer sheet. The grader copies them to the directory in which the commands run.
    pub files: Files,
    /// Problems with the submission.
    pub notes: Vec<Diagnostic>,
    /// A digest of everything that the grade depends on, used to resume an interrupted run.
    pub fingerprint: String,
}

/// Unpacks all submissions and matches them to students. The result is sorted in roster order, and then by attempt.
///
/// `edition` can be any student's version of the assignment. The raw submissions are consumed one at a time, so they
/// don't all need to be in memory at once.
pub fn collect(
    assignment: &Assignment,
    edition: &Edition,
    roster: &Roster,
    uploads: impl IntoIterator<Item = RawSubmission>,
) -> Vec<Submission> {
    let assignment_digest = assignment.fingerprint();
    let mut all: Vec<(Submission, bool)> = uploads
        .into_iter()
        .map(|upload| parse_submission(assignment, edition, roster, &assignment_digest, upload))
        .collect();
    let ranks: BTreeMap<&str, usize> = roster.students.iter().enumerate().map(|(at, s)| (s.id.as_str(), at)).collect();
    let rank = |student: &Student| ranks.get(student.id.as_str()).copied().unwrap_or(usize::MAX);
    all.sort_by_cached_key(|(entry, _)| {
        (rank(&entry.student), entry.student.id.clone(), entry.submitted, entry.name.clone())
    });
    let mut start = 0;
    while let Some((first, _)) = all.get(start) {
        let id = first.student.id.clone();
        let end = start + all.iter().skip(start).take_while(|(entry, _)| entry.student.id == id).count();
        let attempts = all.get_mut(start..end).unwrap_or_default();
        let others = attempts.len() - 1;
        for (submission, claimed) in attempts.iter_mut().filter(|_| others > 0) {
            if *claimed {
                // Don't name the other submissions in this note, because it also appears in the student's report.
                let what = format!(
                    "this submission might not be from `{id}`: only its sheet names that student, \
                     and {others} other submission(s) use the same id"
                );
                submission.notes.push(Diagnostic::new(&submission.name, 1, what, "a unique id for each student"));
            }
        }
        number_attempts(assignment, attempts.iter_mut().map(|(entry, _)| entry));
        start = end;
    }
    all.into_iter().map(|(submission, _)| submission).collect()
}

/// Numbers one student's submissions and marks the ones to grade.
fn number_attempts<'a>(assignment: &Assignment, attempts: impl Iterator<Item = &'a mut Submission>) {
    let mut readable: Vec<&mut Submission> = attempts.filter(|attempt| attempt.sheet.is_some()).collect();
    for (at, submission) in readable.iter_mut().enumerate() {
        submission.attempt = u32::try_from(at + 1).unwrap_or(u32::MAX);
        let late = assignment.lateness(submission.submitted);
        let max_attempts = assignment.attempts.unwrap_or(u32::MAX);
        submission.counts = submission.attempt <= max_attempts && !late.as_ref().is_some_and(|late| late.closed);
        let what = match late {
            _ if submission.counts => continue,
            Some(late) if late.closed => format!("submitted {} late, after submissions had closed", late.shown()),
            _ => format!("this is attempt {}, but the assignment allows only {max_attempts}", submission.attempt),
        };
        submission.notes.push(Diagnostic::new(
            &submission.name,
            1,
            what,
            "a submission within the deadline and the attempt limit; this submission is not graded",
        ));
    }
    if assignment.keep == Keep::Last {
        let last = readable.iter().rposition(|submission| submission.counts);
        for (at, submission) in readable.iter_mut().enumerate() {
            submission.counts &= Some(at) == last;
        }
    }
}

/// Unpacks and parses one submission. The returned `bool` is true if the student's identity comes only from the id
/// written in the answer sheet, and not from the submission's file or folder name.
fn parse_submission(
    assignment: &Assignment,
    edition: &Edition,
    roster: &Roster,
    assignment_digest: &str,
    upload: RawSubmission,
) -> (Submission, bool) {
    let RawSubmission { name, submitted, content } = upload;
    let (files, mut notes) = open(&name, content);
    let mut sheet = None;
    let mut sheet_path = name.clone();
    let mut attachments = Files::new();
    match find_sheet(&files) {
        None => {
            let expected = format!(
                "a `{}` file that contains the answers (it can be inside a folder or a .zip archive)",
                sheet::FILE
            );
            notes.push(Diagnostic::new(&name, 1, "no answer sheet found", expected));
        }
        Some(path) => {
            if files.len() > 1 || !name.ends_with(&path) {
                sheet_path = format!("{name}/{path}");
            }
            match text::decode(&sheet_path, files.get(&path).unwrap_or_default()) {
                Ok(text) => {
                    let (read, found) = Sheet::read(&sheet_path, &text, assignment, edition);
                    notes.extend(found);
                    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
                    attachments = files.below(folder);
                    let file_name = path.rsplit('/').next().unwrap_or_default();
                    // Leave out files that came with the handout, because they aren't the student's work.
                    attachments
                        .keep(|path| path != file_name && path != "assignment.toml" && !path.starts_with("exercises/"));
                    sheet = Some(read);
                }
                Err(error) => notes.push(error),
            }
        }
    }
    let claimed = sheet.as_ref().and_then(|sheet| sheet.student.clone());
    let named = roster.named_in(&name);
    let by_claim = claimed.as_ref().and_then(|id| roster.find(id).or_else(|| roster.named_in(id)));
    if let (Some(named), Some(claimed)) = (named, by_claim.filter(|student| Some(*student) != named)) {
        let what = format!(
            "the submission is named after the student `{}`, but its sheet has the student id `{}`",
            named.id, claimed.id
        );
        notes.push(Diagnostic::new(
            &name,
            1,
            what,
            "the sheet's student id to match the file or folder name; the grade goes to the student that the file or folder is named after",
        ));
    }
    let student = named.or(by_claim).cloned().unwrap_or_else(|| {
        let stem = name.split('.').next().filter(|stem| !stem.is_empty()).unwrap_or(&name);
        let id = text::cut(claimed.as_deref().unwrap_or(stem), limits::NAME_CHARS);
        if !roster.students.is_empty() {
            let what = format!("`{}` is not in the roster", crate::files::shown(&id));
            notes.push(Diagnostic::new(
                &name,
                1,
                what,
                "an id from the roster; correct the id in the sheet, or add the student to the roster",
            ));
        }
        Student::unknown(&id)
    });
    if notes.len() > limits::NOTES {
        let what = format!("{} more problems", notes.len() - limits::NOTES);
        notes.truncate(limits::NOTES);
        notes.push(Diagnostic::new(&name, 1, what, "the problems above to be fixed first; the rest are then shown"));
    }
    // Ignore a sheet that was written for another assignment, because it answers different questions.
    let other = |sheet: &Sheet| sheet.assignment.as_ref().is_some_and(|id| *id != assignment.id);
    let sheet = sheet.filter(|sheet| !other(sheet));
    let mut parts: Vec<&[u8]> = vec![assignment_digest.as_bytes(), student.id.as_bytes()];
    parts.extend(files.iter().flat_map(|(path, content)| [path.as_bytes(), content]));
    let fingerprint = digest::hex(&parts);
    let claimed_only = named.is_none() && claimed.is_some();
    let (attempt, counts, files) = (0, false, attachments);
    (
        Submission { name, student, submitted, attempt, counts, sheet_path, sheet, files, notes, fingerprint },
        claimed_only,
    )
}

/// Returns all files of a submission, unpacking any archives.
fn open(name: &str, content: Content) -> (Files, Vec<Diagnostic>) {
    let (mut files, mut notes) = match content {
        Content::File(bytes) => unpack(name, &bytes),
        Content::Folder(entries) => {
            let (mut files, mut notes) = (Files::new(), Vec::new());
            let has_sheet = entries.iter().any(|(path, _)| is_markdown(path));
            for (path, entry) in entries.into_iter().take(limits::ENTRIES) {
                match entry {
                    // Apply the per-file size limit to the files inside an archive, not to the archive itself.
                    Entry::File(bytes) if !has_sheet && is_archive(&bytes) => {
                        let (inner, diagnostics) = unpack(&format!("{name}/{path}"), &bytes);
                        notes.extend(diagnostics);
                        for (path, content) in inner.iter() {
                            notes.extend(files.add(name, path, content.to_vec()).err());
                        }
                    }
                    Entry::File(bytes) => notes.extend(files.add(name, &path, bytes).err()),
                    Entry::Link => notes.push(not_regular_file(name, &path, "a link")),
                    Entry::NoFile => notes.push(not_regular_file(name, &path, "not a readable file")),
                }
            }
            (files, notes)
        }
    };
    // A course management system may have put the student's archive inside another archive.
    for _ in 0..limits::NESTED {
        let packed = files.iter().filter(|(_, content)| is_archive(content)).map(|(path, _)| path.to_owned());
        let packed: Vec<String> = packed.collect();
        if packed.is_empty() || files.iter().any(|(path, _)| is_markdown(path)) {
            break;
        }
        for path in packed {
            let (inner, diagnostics) = unpack(&format!("{name}/{path}"), &files.take(&path).unwrap_or_default());
            notes.extend(diagnostics);
            for (path, content) in inner.iter() {
                notes.extend(files.add(name, path, content.to_vec()).err());
            }
        }
    }
    (files, notes)
}

fn is_markdown(path: &str) -> bool {
    let path = path.to_lowercase();
    (path.ends_with(".md") || path.ends_with(".markdown")) && !path.contains("__macosx")
}

/// Returns the path of the file that is most likely the answer sheet. Candidates are ranked first by having the
/// standard file name, then by containing answers, and then by being in the fewest nested folders.
fn find_sheet(files: &Files) -> Option<String> {
    let texts = files.iter().filter(|(path, content)| {
        // Some editors save every text file as `.txt`.
        is_markdown(path) || (path.ends_with(".txt") && content.windows(6).any(|part| part == b"{step="))
    });
    let rank = |path: &str, content: &[u8]| {
        let named = path.rsplit('/').next().is_some_and(|name| name.to_lowercase() == sheet::FILE);
        let answers = content.windows(6).any(|part| part == b"{step=");
        (!named, !answers, path.matches('/').count(), path.to_owned())
    };
    texts.map(|(path, content)| rank(path, content)).min().map(|(_, _, _, path)| path)
}
