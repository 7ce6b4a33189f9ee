//! Finds the submissions in what a teacher downloaded: one archive for the class, nested or unpacked, with several files
//! for each student and other files beside them.
//!
//! ```text
//! path --Listing (layout)--> folders of uploads --readers--> attempts --metadata, names--> Pending
//! ```

mod anonymous;
mod exports;
mod layout;
mod listing;
mod metadata;
mod readers;
mod recall;
mod record;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use classroom::course::{Label, Match, System, read_time};
use classroom::marking::Arrival;
use classroom::submission::{Content, Entry, FileRecord, FileStatus, RawSubmission, Upload};
use classroom::{decode_name, limits};
use jiff::Timestamp;
use lab_runner::assignment::{Class, modified};
use lab_runner::error::CliError;

use crate::gradebook::{self, Store};
use exports::{Export, History};
use layout::{Owner, Place, Survey, has_sheet};
use listing::{Listing, Location};
use metadata::{Index, Metadata, Source};
pub use metadata::{TIMES, UNFETCHED};
use readers::Attempt;
use tree::{Children, Node, has_extension};

/// The submissions of a class, which haven't been read yet.
#[derive(Default)]
pub struct Download {
    /// The submissions.
    pub pending: Vec<Pending>,
    /// The files that aren't submissions.
    pub ignored: Vec<FileRecord>,
    /// The times that [`TIMES`] lists for students, by their positions in the roster.
    pub times: BTreeMap<usize, Timestamp>,
    /// For the work in a gradebook, when the course system last received some from each student, by position in the roster.
    pub received: BTreeMap<usize, Timestamp>,
    /// Why a student's repository couldn't be fetched, by the student's id.
    pub unfetched: BTreeMap<String, String>,
    /// What the teacher should know.
    pub warnings: Vec<String>,
    /// Whether the path was one student's submission.
    pub is_single: bool,
    /// For the work in a gradebook, how each of `pending` and then each of `ignored` came into it.
    pub arrivals: Vec<Arrival>,
    /// The students whose work was graded before there was a gradebook.
    pub graded_earlier: BTreeSet<String>,
    /// The course system's exports that came with it.
    exports: Vec<Export>,
    /// When it was saved at the latest, if its times come from Moodle's worksheet.
    saved: Option<Timestamp>,
}

/// One attempt. Reading on demand avoids holding all submissions in memory at once.
#[derive(Clone, Default)]
pub struct Pending {
    name: String,
    path: String,
    /// Its files and folders, by their paths in the submission. A folder's path may be empty.
    files: Vec<(String, Node)>,
    /// Whether those are the gradebook's copies, to which the limits have been applied.
    is_recorded: bool,
    /// The students that the download's metadata lists, each as keys such as an id, an email address and a name.
    listed: Vec<Vec<String>>,
    /// Whether it lay in a folder or archive that a classmate could have handed in.
    is_nested: bool,
    named: Match,
    is_assigned: bool,
    is_doubtful: bool,
    is_contested: bool,
    unknown: Vec<String>,
    /// The time in [`TIMES`].
    submitted: Option<Timestamp>,
    /// The course system's time.
    received: Option<Timestamp>,
    /// What the student typed into the course system's form.
    comment: String,
}

impl Pending {
    /// Reads the submission.
    pub fn read(self) -> Upload {
        let mut entries = if self.is_recorded {
            self.files.iter().map(|(path, node)| (path.clone(), node.read(limits::FILES_BYTES))).collect()
        } else {
            tree::read_all(&self.files)
        };
        let content = match entries.pop() {
            Some((path, Entry::File(bytes))) if entries.is_empty() && path == self.name => Content::File(bytes),
            last => Content::Folder(entries.into_iter().chain(last).collect()),
        };

        let mut upload =
            Upload::new(RawSubmission { name: self.name, submitted: self.submitted, content }, self.path, self.named);
        upload.is_assigned = self.is_assigned;
        upload.is_doubtful = self.is_doubtful;
        upload.is_contested = self.is_contested;
        upload.unknown = self.unknown;
        upload.received = self.received;
        upload.comment = self.comment;
        upload
    }

    /// Returns where the gradebook has its files.
    pub fn stored(&self) -> StoredUpload {
        let on_disk = |(name, node): &(String, Node)| {
            if let Node::Disk(path) = node { Some((name.clone(), path.clone())) } else { None }
        };
        StoredUpload {
            name: self.name.clone(),
            files: self.files.iter().filter(|_| self.is_recorded).filter_map(on_disk).collect(),
        }
    }

    fn top_entry(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }

    /// Finds its students. The teacher's word takes precedence over the metadata, and that over the name.
    fn attribute(&mut self, decided: Option<Vec<String>>, titles: &BTreeSet<String>, class: &Class) {
        let top_path = format!("{}{}", self.path.strip_suffix(&self.name).unwrap_or_default(), self.top_entry());
        let keys = [&self.path, &self.name, &top_path, self.top_entry()];
        let owners = decided.or_else(|| keys.into_iter().find_map(|key| class.assignment.exceptions.owners_of(key)));
        self.is_doubtful = self.is_nested && owners.is_none();

        let students =
            owners.map_or_else(|| self.listed.clone(), |owners| owners.into_iter().map(|id| vec![id]).collect());
        let unknown = students.iter().filter(|keys| class.directory.find_any(keys).is_none());
        self.unknown = unknown.map(|keys| keys.join(" ")).collect();
        self.is_assigned = !students.is_empty();
        self.named = students_of(class, &students).unwrap_or_else(|| identify(self.top_entry(), titles, class));
    }

    fn listed_time(&self, index: &mut Index, class: &Class) -> Option<Timestamp> {
        let ids: Vec<&str> = positions(&self.named).iter().map(|at| class.roster.students[*at].id.as_str()).collect();
        index.time(&[&self.name, self.top_entry()], &ids)
    }
}

/// A submission in the gradebook.
pub struct StoredUpload {
    name: String,
    files: Vec<(String, PathBuf)>,
}

impl StoredUpload {
    /// Reads all that the student added to the handout.
    pub fn files(&self) -> classroom::Files {
        let files = self.files.iter().map(|(name, path)| (name.clone(), Node::Disk(path.clone()))).collect();
        let pending = Pending { name: self.name.clone(), files, is_recorded: true, ..Pending::default() };
        classroom::submission::files_of(pending.read().raw)
    }
}

/// What the teacher expects at a path.
#[derive(Debug, Clone, Copy, Default)]
pub struct Expectation<'a> {
    /// Whether a folder that could be either is one submission rather than a class.
    pub one: bool,
    /// The student that a single submission belongs to.
    pub student: Option<&'a str>,
    /// The subdirectory of the download that the reports go to, if they do.
    pub reports: Option<&'a Path>,
    /// The course system's export that goes with it.
    pub export: Option<&'a Path>,
    /// The gradebook whose latest exports are used if the download has none.
    pub gradebook: Option<&'a Store>,
}

impl Download {
    /// Lists the submissions at `path`. Adds the gradebooks and deadlines that come with them to `class`.
    ///
    /// # Errors
    /// Fails if there is no file at all, or if the download exceeds a limit.
    pub fn open(path: &Path, class: &mut Class, expected: Expectation<'_>) -> Result<Self, CliError> {
        let path = path.canonicalize().map_err(|error| CliError::caused_by(path.display().to_string(), error))?;
        let name = decode_name(path.file_name().unwrap_or_default().as_encoded_bytes());
        let mut root = Node::Disk(path.clone());
        if let Some(reports) = expected.reports.filter(|reports| path.join(reports).exists()) {
            root = root.without(reports);
        }
        let own_gradebook = lab_runner::paths::resolve(&class.folder.join(gradebook::DIR));
        if let Some(inside) = own_gradebook.strip_prefix(&path).ok().filter(|_| own_gradebook.exists()) {
            root = root.without(inside);
        }

        let mut history = History::open(expected.gradebook, class)?;
        let mut exports =
            Vec::from_iter(expected.export.map(|file| add_export(file, &mut history, class)).transpose()?.flatten());
        let gradescope = metadata::gradescope_run(&path);
        let mut listing = Listing::default();

        // Gradebooks come first, because the times may refer to their students.
        let mut children = (*root.children()).clone();
        let is_class_folder = gradescope.is_none() && root.is_folder() && !is_one_folder(&name, &root, class, expected);
        if is_class_folder {
            exports.extend(take_gradebooks(&mut children, class, &mut history, &mut listing.ignored)?);
        }
        let fresh_books = class.gradebooks.len();
        if exports.is_empty() {
            history.add_latest(class)?;
        }
        read_own_times(&mut listing.index, class)?;

        // The path holds either the uploads of a class, as a folder or an archive, or one submission.
        let uploads = if is_class_folder {
            Some(children)
        } else if gradescope.is_none() && !root.is_folder() {
            listing.open_class(&name, &root, &Location::default(), Place::Whole, class)?
        } else {
            None
        };
        let mut download = if let Some(uploads) = uploads {
            let top = Location { archives: usize::from(!root.is_folder()), ..Location::default() };
            listing.add(top, uploads, class)?;
            Self::of_class(listing, class)
        } else {
            // Prefer the student's name to the folder's, which may be that of a Git repository.
            let mut metadata = gradescope.unwrap_or_default();
            if let Some(student) = expected.student {
                metadata.students.insert(0, vec![student.to_owned()]);
            }
            Self::of_one(name.clone(), root, &metadata, listing.index, class)
        };
        if download.pending.is_empty() {
            let advice = "put the download from your course system into it";
            return Err(CliError::usage(format!("{} is empty; {advice}", path.display())));
        }

        if class.gradebooks[..fresh_books].iter().any(|(book, _)| book.moodle().is_some()) {
            // An unpacked folder's times say nothing about when it was downloaded.
            let archive = modified(&path).filter(|_| path.is_file() && !download.is_single);
            download.saved = archive.into_iter().chain([Timestamp::now()]).min();
            download.warnings.extend(archive.and_then(|saved| exports.last()?.warning_if_older(&name, saved, class)));
        }

        download.exports = exports;
        download.warnings.append(&mut history.warnings);
        download.link(class, class.gradebooks.len() == fresh_books);
        Ok(download)
    }

    /// Returns a download that has only the course system's export `file`, and adds that to `class`.
    pub fn of_export(file: &Path, class: &mut Class, store: &Store) -> Result<Self, CliError> {
        let mut history = History::open(Some(store), class)?;
        let export = add_export(file, &mut history, class)?;
        if class.gradebooks.last().is_none_or(|(book, _)| book.system().is_none()) {
            return Err(CliError::usage(format!(
                "{} is no export of Moodle, Canvas or Blackboard; pass the file with its columns unchanged",
                file.display()
            )));
        }
        if let Some(other) = history.unlike {
            return Err(CliError::usage(format!(
                "{} isn't for the same assignment as {other} in the gradebook. If it's the right one, pass it to `swarmlab grade` \
                 with --roster and the download",
                file.display()
            )));
        }
        Ok(Self { exports: export.into_iter().collect(), warnings: history.warnings, ..Self::default() })
    }

    /// Matches Moodle's worksheet to the work, and adopts its deadlines.
    fn link(&mut self, class: &mut Class, has_times: bool) {
        anonymous::link(&mut self.pending, class, has_times);
        if let Some((book, links)) = class.gradebooks.iter().rfind(|(book, _)| book.moodle().is_some()) {
            class.assignment.adopt_deadlines(&class.roster, book, links);
        }
    }

    /// Builds a download that is a single submission. A deadline in `metadata` becomes an extension for its students.
    fn of_one(name: String, root: Node, metadata: &Metadata, mut index: Index, class: &mut Class) -> Self {
        let first_student_key = metadata.students.first().and_then(|keys| keys.first()).cloned();
        let named = students_of(class, &metadata.students).unwrap_or_else(|| class.directory.identify(&name));
        let mut ids: Vec<&str> = positions(&named).iter().map(|at| class.roster.students[*at].id.as_str()).collect();
        ids.extend(first_student_key.as_deref());
        if let Some(due) = metadata.due {
            ids.iter().for_each(|id| class.assignment.extend(id, due));
        }

        let submitted = index.time(&[&name], &ids);
        let path_in_submission = if root.is_folder() { String::new() } else { name.clone() };
        let submission_name = first_student_key.unwrap_or(name);
        let pending = Pending {
            path: submission_name.clone(),
            name: submission_name,
            files: vec![(path_in_submission, root)],
            listed: metadata.students.clone(),
            is_assigned: !metadata.students.is_empty(),
            submitted,
            received: metadata.submitted.or_else(|| time_in_worksheet(&named, class)),
            named,
            ..Pending::default()
        };
        Self { pending: vec![pending], is_single: true, times: index.times_of(&class.roster), ..Self::default() }
    }

    /// Builds a download from the uploads of a class, and finds the students of each attempt.
    fn of_class(listing: Listing, class: &Class) -> Self {
        let Listing { folders, ignored, mut index, .. } = listing;
        let mut download = Self { ignored, unfetched: index.unfetched.clone(), ..Self::default() };
        for (at, entries) in &folders {
            let titles = titles(entries.keys(), class);
            for attempt in readers::read(&at.prefix, entries, class, &mut download.ignored) {
                download.pending.push(attribute(attempt, at, &titles, &mut index, class));
            }
        }

        download.times = index.times_of(&class.roster);

        // Report the metadata that matched no submission.
        for (source, name) in index.unused().filter(|(_, name)| !class.assignment.exceptions.ignore.contains(name)) {
            if source == Source::Gradescope {
                let mut record = FileRecord::ignored(name, "Gradescope lists it, but it isn't in the download");
                record.status = FileStatus::Unreadable;
                record.needs_attention = true;
                download.ignored.push(record);
            } else {
                download.warnings.push(unused_time(name));
            }
        }
        download
    }
}

/// Adds an export to `class`. Returns it if later runs need it: for the upload, or as the roster.
fn add_export(file: &Path, history: &mut History<'_>, class: &mut Class) -> Result<Option<Export>, CliError> {
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let export = Export::new(name, class.read_roster(file)?, Some(file));
    history.add(class.parse_roster(file, &export.bytes)?, &export, class)?;
    let is_needed =
        class.gradebooks.len() == 1 || class.gradebooks.last().is_some_and(|(book, _)| book.system().is_some());
    Ok(is_needed.then_some(export))
}

fn read_own_times(index: &mut Index, class: &Class) -> Result<(), CliError> {
    index.read(Source::Assignment, "", &[(TIMES.to_owned(), Node::Disk(class.folder.join(TIMES)))].into(), class)
}

/// Returns the assignment's title according to each of Blackboard's file names, which start with it.
fn titles<'a>(names: impl Iterator<Item = &'a String>, class: &Class) -> BTreeSet<String> {
    let labels = names.filter_map(|name| Label::parse(name));
    labels.filter_map(|label| class.directory.split_title(&label)).map(|(title, _)| title).collect()
}

/// Returns whether the folder that the teacher passed is one student's.
fn is_one_folder(name: &str, folder: &Node, class: &Class, expected: Expectation<'_>) -> bool {
    match (has_sheet(folder), expected.one) {
        (false, false) => false,
        (true, true) => true,
        _ => !Survey::of(folder, class).is_class(&Owner::of(name, class), Place::Whole),
    }
}

/// Returns the warning about a row of [`TIMES`] that had no effect.
pub fn unused_time(name: &str) -> String {
    format!("{TIMES} lists `{}`, which matches no submission", name.escape_debug())
}

/// Moves the course system's exports that lie beside the submissions to `class`, and returns them.
fn take_gradebooks(
    children: &mut Children,
    class: &mut Class,
    history: &mut History<'_>,
    ignored: &mut Vec<FileRecord>,
) -> Result<Vec<Export>, CliError> {
    let mut exports = Vec::new();
    let is_table = |name: &&String| {
        has_extension(name, &["csv", "xlsx", "xls", "tsv"]) && *name != TIMES && Label::parse(name).is_none()
    };
    for name in children.keys().filter(is_table).cloned().collect::<Vec<_>>() {
        let is_students = class.directory.find(classroom::stem(&name)) != Match::Nobody;
        if let Entry::File(bytes) = children[&name].read(limits::ROSTER_BYTES)
            && let Ok(book) = classroom::course::Gradebook::read(&name, &bytes, &Default::default())
            && book.system().is_some()
            && !is_students
        {
            let path = if let Node::Disk(path) = &children[&name] { Some(path.as_path()) } else { None };
            let export = Export::new(name.clone(), bytes, path);
            history.add(book, &export, class)?;
            children.remove(&name);
            ignored.push(FileRecord::ignored(&name, "it was read as the course system's list of students"));
            exports.push(export);
        }
    }
    Ok(exports)
}

fn positions(found: &Match) -> &[usize] {
    if let Match::Found(all) = found { all } else { &[] }
}

/// Looks up each student by their ids, addresses and names. Returns `None` if none of them is in the roster.
fn students_of(class: &Class, students: &[Vec<String>]) -> Option<Match> {
    let mut all: Vec<usize> = students.iter().filter_map(|keys| class.directory.find_any(keys)).collect();
    all.dedup();
    (!all.is_empty()).then_some(Match::Found(all))
}

fn time_in_worksheet(students: &Match, class: &Class) -> Option<Timestamp> {
    positions(students).iter().filter_map(|at| class.times.get(at).copied()).max()
}

/// Finds an attempt's students and time. `titles` has the assignment's title according to each of Blackboard's file names.
fn attribute(attempt: Attempt, at: &Location, titles: &BTreeSet<String>, index: &mut Index, class: &Class) -> Pending {
    let Attempt { name, files, comment } = attempt;
    let top_entry = name.split('/').next().unwrap_or_default();
    let mut pending = Pending {
        path: format!("{}{name}", at.prefix),
        name: name.clone(),
        files,
        comment,
        listed: index.students(&[&name, top_entry]),
        is_nested: at.is_doubtful,
        ..Pending::default()
    };
    pending.attribute(None, titles, class);

    let time_in_name = || read_time(&Label::parse(top_entry)?.time, class.assignment.due.as_ref());
    let received = index.received(&[&name, top_entry]).or_else(time_in_name);
    pending.received = received.or_else(|| time_in_worksheet(&pending.named, class));
    pending.submitted = pending.listed_time(index, class);
    pending
}

/// Finds the student that a submission is named after. Beside `Quiz_bob`, Blackboard's `Quiz_li_ada` may not be from `ada`.
fn identify(name: &str, titles: &BTreeSet<String>, class: &Class) -> Match {
    // The number of a group that the worksheet doesn't have may equal any student's.
    let directory = &class.directory;
    if let Some(label) = Label::parse(name).filter(|label| label.system == System::Moodle)
        && class.gradebooks.last().is_some_and(|(book, _)| book.has_group_submissions())
        && !directory.is_group(&label.owner)
        && directory.search(&label.owner) == Match::Nobody
    {
        return Match::Nobody;
    }

    let is_longer = |own: &String| titles.iter().any(|title| title != own && own.starts_with(title));
    match Label::parse(name).and_then(|label| class.directory.split_title(&label)) {
        Some((title, Match::Found(students))) if is_longer(&title) => Match::Ambiguous(students),
        _ => class.directory.identify(name),
    }
}
