//! Unpacks one submission and finds its answer sheet. Unusable input is reported with file, line and fix.

use jiff::Timestamp;
use lab::Diagnostic;

use super::online_text;
use crate::archive::{is_archive, not_regular_file, unpack};
use crate::assignment::sheet::prose::Prose;
use crate::assignment::sheet::{self, Sheet, Slips};
use crate::assignment::{Assignment, Edition, Stamp};
use crate::{Files, Student, digest, limits, text};

/// How much of an undecodable sheet is searched for its header.
const HEADER_BYTES: usize = 4096;
/// The size up to which a file is probably one that the student wrote.
const SMALL_BYTES: usize = 64 << 10;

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

/// A submission that has been unpacked and parsed, but not yet matched to a student.
pub(crate) struct Parsed {
    /// The submission, without a student or fingerprint.
    pub submission: Submission,
    /// The sheet's `Student` line.
    pub claim: Option<String>,
    /// What the sheet records about its handout.
    pub stamp: Stamp,
    pub slips: Slips,
    pub prose: Prose,
    /// A digest of the files beside the sheet.
    pub attachments: String,
    pub unexplained: Option<Unexplained>,
    /// Whether it contains someone's answers, or an archive that may.
    pub is_work: bool,
    /// The path and `Student` line of each further sheet inside it. These aren't graded.
    pub other_sheets: Vec<(String, Option<String>)>,
    /// A digest of its files.
    pub digest: String,
}

/// The files of a submission that may hold a written answer.
#[derive(Debug, Clone)]
pub(crate) struct Unexplained {
    /// Names the first.
    pub example: String,
    pub digest: String,
}

/// Unpacks and parses one submission.
pub(crate) fn parse(assignment: &Assignment, edition: &Edition, upload: RawSubmission) -> Parsed {
    let RawSubmission { name, submitted, content } = upload;
    let has_archive = has_archive(&name, &content);
    let (files, notes) = open(&name, content);
    let is_damaged = has_archive && !notes.is_empty();
    let left_out = (!notes.is_empty())
        .then(|| Unexplained { example: "a file that couldn't be read".into(), digest: String::new() });

    let mut submission = Submission::new(name, submitted, notes);
    let mut stamp = Stamp::default();
    let mut slips = Slips::default();
    let chosen = find_sheet(&files, assignment, edition);
    match &chosen {
        Some(path) => stamp = submission.read_sheet(&files, path, assignment, edition, &mut slips),
        None => {
            let expected = format!(
                "a `{}` file that contains the answers (it can be inside a folder or a .zip archive)",
                sheet::FILE
            );
            submission.notes.push(Diagnostic::new(&submission.name, 1, "no answer sheet found", expected));
        }
    }

    // Even a sheet that can't be graded shows whose work this is.
    let sheet = submission.sheet.as_ref();
    let claim = sheet.and_then(|sheet| sheet.student.clone());
    let is_work = sheet.is_some_and(|sheet| !sheet.is_blank()) || claim.is_some() || is_damaged;
    submission.drop_unusable_sheet(&files, assignment);

    let other_sheets = other_sheets(&files, chosen.as_deref(), assignment);
    let text = chosen.and_then(|path| text::decode(&path, files.get(&path)?).ok()).unwrap_or_default();
    let prose = Prose::read(&text);
    let is_work = is_work || prose.has_answers();
    let unexplained = unexplained(&files, submission.sheet.as_ref()).or(left_out);
    let attachments = digest_of(&submission.files);
    Parsed {
        submission,
        claim,
        stamp,
        slips,
        prose,
        attachments,
        unexplained,
        is_work,
        other_sheets,
        digest: digest_of(&files),
    }
}

/// Finds the files that the student added, and that no command uses.
fn unexplained(files: &Files, sheet: Option<&Sheet>) -> Option<Unexplained> {
    let commands = sheet?.written();
    let is_used = |path: &str| path.split('/').rev().take(2).any(|name| commands.contains(name));
    let found = Vec::from_iter(files.iter().filter(|(path, content)| is_attachment(path, content) && !is_used(path)));

    let example = format!("`{}`", crate::files::shown(found.first()?.0));
    Some(Unexplained { example, digest: digest::hex(&Vec::from_iter(found.iter().map(|(_, content)| *content))) })
}

fn is_attachment(path: &str, content: &[u8]) -> bool {
    !is_sheet(path, content) && may_hold_answers(path, content)
}

/// Returns the files of a submission, without those that came with the handout.
pub fn files_of(upload: RawSubmission) -> Files {
    let (mut files, _) = open(&upload.name, upload.content);
    files.keep(|path| !is_boilerplate(path));
    files
}

fn digest_of(files: &Files) -> String {
    digest::hex(&files.iter().flat_map(|(path, content)| [path.as_bytes(), content]).collect::<Vec<_>>())
}

impl Submission {
    /// Creates a submission that has no student and no sheet yet.
    fn new(name: String, submitted: Option<Timestamp>, notes: Vec<Diagnostic>) -> Self {
        Self {
            sheet_path: name.clone(),
            name,
            student: Student::default(),
            submitted,
            attempt: 0,
            counts: false,
            sheet: None,
            files: Files::new(),
            notes,
            fingerprint: String::new(),
        }
    }

    /// Reads the sheet at `path`, attaches the files beside it, and returns what it records about its handout.
    fn read_sheet(
        &mut self,
        files: &Files,
        path: &str,
        assignment: &Assignment,
        edition: &Edition,
        slips: &mut Slips,
    ) -> Stamp {
        let is_whole_submission = files.len() <= 1 && self.name.ends_with(path);
        if !is_whole_submission {
            self.sheet_path = format!("{}/{path}", self.name);
        }

        let bytes = files.get(path).unwrap_or_default();
        let text = match text::decode(&self.sheet_path, bytes) {
            Ok(text) => text,
            Err(error) => {
                self.notes.push(error);
                // The ids are usually still legible. Without them, a partner would get a zero.
                let start = &bytes[..bytes.len().min(HEADER_BYTES)];
                self.sheet = Some(Sheet::read_head(&String::from_utf8_lossy(start), assignment));
                return Stamp::default();
            }
        };

        let (sheet, found) = Sheet::read_noting_slips(&self.sheet_path, &text, assignment, edition, slips);
        self.sheet = Some(sheet);
        self.notes.extend(found);

        // Leave out files that came with the handout, because they aren't the student's work.
        let (folder, file_name) = path.rsplit_once('/').unwrap_or(("", path));
        self.files = files.below(folder);
        self.files.keep(|path| path != file_name && path != "assignment.toml" && !path.starts_with("exercises/"));

        Stamp::read(&text)
    }

    /// Drops a sheet that would get an undeserved zero, so that the submission counts as unreadable.
    fn drop_unusable_sheet(&mut self, files: &Files, assignment: &Assignment) {
        let Some(sheet) = &self.sheet else { return };

        let has_no_blocks = sheet.answers.is_empty();
        let has_only_blank_blocks = !has_no_blocks && sheet.is_blank();
        let is_for_other_assignment = sheet.assignment.as_ref().is_some_and(|id| *id != assignment.id);
        if has_only_blank_blocks {
            self.note_answers_elsewhere(files);
        }

        // A blank sheet earns a zero only if no note suggests that the answers are elsewhere.
        let may_have_lost_answers = has_only_blank_blocks && !self.notes.is_empty();
        if has_no_blocks || is_for_other_assignment || may_have_lost_answers {
            self.sheet = None;
        }
    }

    /// Reports the first file that may hold the answers that a blank sheet lacks.
    fn note_answers_elsewhere(&mut self, files: &Files) {
        if let Some((path, _)) = files.iter().find(|(path, content)| is_attachment(path, content)) {
            let found =
                format!("the sheet has no commands, and answers in `{}` can't be read", crate::files::shown(path));
            self.notes.push(Diagnostic::new(&self.sheet_path, 1, found, "the commands in the sheet's code blocks"));
        }
    }
}

/// Returns whether a submission is or contains an archive, judging by file names.
fn has_archive(name: &str, content: &Content) -> bool {
    match content {
        Content::File(_) => is_packed(name),
        Content::Folder(entries) => entries.iter().any(|(path, _)| is_packed(path)),
    }
}

fn is_packed(path: &str) -> bool {
    [".zip", ".gz", ".tgz", ".tar", ".rar", ".7z", ".xz"].iter().any(|end| path.to_lowercase().ends_with(end))
}

/// Returns the path and `Student` line of each sheet other than `chosen`.
fn other_sheets(files: &Files, chosen: Option<&str>, assignment: &Assignment) -> Vec<(String, Option<String>)> {
    let mut others = Vec::new();
    for (path, content) in files.iter().filter(|(path, content)| Some(*path) != chosen && is_sheet(path, content)) {
        let text = text::decode(path, content).unwrap_or_default();
        others.push((path.to_owned(), Sheet::read_head(&text, assignment).student));
    }
    others
}

/// Returns the `Student` line of a submission's sheet.
pub fn claim_of(assignment: &Assignment, edition: &Edition, upload: RawSubmission) -> Option<String> {
    parse(assignment, edition, upload).claim
}

/// Returns what a submission's sheet records about its handout, or `None` if it has no sheet for this assignment.
pub fn stamp_of(assignment: &Assignment, edition: &Edition, upload: RawSubmission) -> Option<Stamp> {
    let parsed = parse(assignment, edition, upload);
    parsed.submission.sheet.map(|_| parsed.stamp)
}

/// Returns whether a file has the blocks of an answer sheet, in any encoding.
pub fn is_sheet(path: &str, content: &[u8]) -> bool {
    let is_text = is_markdown(path) || path.to_lowercase().ends_with(".txt");
    is_text && !path.ends_with("chapter.md") && text::decode(path, content).is_ok_and(|text| text.contains("{step="))
}

/// Returns all files of a submission, unpacking any archives.
fn open(name: &str, content: Content) -> (Files, Vec<Diagnostic>) {
    let (mut files, mut notes) = match content {
        Content::File(bytes) => unpack(name, &bytes),
        Content::Folder(entries) => open_folder(name, entries),
    };

    // A course management system may have put the student's archive inside another archive.
    for _ in 0..limits::NESTED {
        let packed = files.iter().filter(|(_, content)| is_archive(content)).map(|(path, _)| path.to_owned());
        let packed: Vec<String> = packed.collect();
        if packed.is_empty() || files.iter().any(|(path, content)| is_sheet(path, content)) {
            break;
        }
        for path in packed {
            let bytes = files.take(&path).unwrap_or_default();
            notes.extend(unpack_into(&mut files, name, &path, &bytes));
        }
    }

    let pasted = ["onlinetext.html", "text.html"].iter().find_map(|page| online_text::sheet_in(files.get(page)?));
    if let Some(sheet) = pasted {
        notes.extend(files.add(name, "online-text.md", sheet.into_bytes()).err());
    }
    (files, notes)
}

/// Collects the files of a submitted folder. Its archives are unpacked only if it has no sheet.
fn open_folder(name: &str, mut entries: Vec<(String, Entry)>) -> (Files, Vec<Diagnostic>) {
    // Photos must not use up the size limit before the sheet and its scripts are added.
    entries.sort_by_key(|(_, entry)| matches!(entry, Entry::File(bytes) if bytes.len() > SMALL_BYTES));
    let has_sheet = entries.iter().any(|(path, entry)| matches!(entry, Entry::File(bytes) if is_sheet(path, bytes)));

    let mut files = Files::new();
    let mut notes = Vec::new();
    for (path, entry) in entries.into_iter().take(limits::ENTRIES) {
        match entry {
            // Apply the per-file size limit to the files inside an archive, not to the archive itself.
            Entry::File(bytes) if !has_sheet && is_archive(&bytes) => {
                notes.extend(unpack_into(&mut files, name, &path, &bytes));
            }
            Entry::File(bytes) => notes.extend(files.add(name, &path, bytes).err()),
            Entry::Link => notes.push(not_regular_file(name, &path, "a link")),
            Entry::NoFile => notes.push(not_regular_file(name, &path, "not a readable file")),
        }
    }
    (files, notes)
}

/// Adds the content of the archive at `path` in the submission `name` to `files`, and returns the problems.
fn unpack_into(files: &mut Files, name: &str, path: &str, bytes: &[u8]) -> Vec<Diagnostic> {
    let (inner, mut notes) = unpack(&format!("{name}/{path}"), bytes);

    // An archive that would replace a file gets a folder of its own.
    let collides = inner.iter().any(|(path, content)| files.get(path).is_some_and(|other| other != content));
    let folder = if collides { format!("{path}/") } else { String::new() };
    for (path, content) in inner.iter() {
        notes.extend(files.add(name, &format!("{folder}{path}"), content.to_vec()).err());
    }
    notes
}

fn is_markdown(path: &str) -> bool {
    let path = path.to_lowercase();
    (path.ends_with(".md") || path.ends_with(".markdown")) && !path.contains("__macosx")
}

/// Returns `false` for the files of the handout, Git and the operating system, and for a README without commands.
fn may_hold_answers(path: &str, content: &[u8]) -> bool {
    !is_boilerplate(path) && (!path.ends_with("README.md") || has_docker_command(content))
}

fn is_boilerplate(path: &str) -> bool {
    path.split('/').any(|part| part.starts_with('.') || ["assignment.toml", "exercises", "__MACOSX"].contains(&part))
}

/// Returns whether free text, such as a course system's comment field, seems to contain a Docker command.
pub fn has_docker_command(content: &[u8]) -> bool {
    text::decode("", content).is_ok_and(|text| text.contains("docker "))
}

/// Returns the path of the file that is most likely the answer sheet. Candidates are ranked by having commands, then by having
/// answer blocks, then by having the standard file name, and then by being in the fewest nested folders.
fn find_sheet(files: &Files, assignment: &Assignment, edition: &Edition) -> Option<String> {
    let read = |path: &str, content: &[u8]| {
        text::decode(path, content).map(|text| Sheet::read(path, &text, assignment, edition).0).unwrap_or_default()
    };
    // Some editors save every text file as `.txt`.
    let is_candidate = |(path, content): &(&str, &[u8])| {
        is_markdown(path)
            || is_sheet(path, content)
            || (path.to_lowercase().ends_with(".txt") && read(path, content).student.is_some())
    };

    let mut texts: Vec<_> = files.iter().filter(is_candidate).collect();
    texts.sort_by_cached_key(|(path, content)| {
        let named = path.rsplit('/').next().is_some_and(|name| name.to_lowercase() == sheet::FILE);
        let has_blocks = is_sheet(path, content);
        let has_commands = has_blocks && !read(path, content).is_blank();
        let depth = path.matches('/').count();
        // The criteria are negated because `false` sorts first.
        (!has_commands, !has_blocks, !named, depth, *path)
    });
    texts.first().map(|(path, _)| (*path).to_owned())
}
