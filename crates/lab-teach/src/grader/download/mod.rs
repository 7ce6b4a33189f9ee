//! Finds the submissions in what a teacher downloaded: one archive for the class, nested or unpacked, with several files
//! for each student and other files beside them.

mod metadata;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use classroom::course::{Label, Match, System, read_time};
use classroom::submission::{
    Content, Entry, FileRecord, FileStatus, RawSubmission, Upload, has_docker_command, is_sheet,
};
use classroom::{decode_name, limits, sheet};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::error::CliError;

pub use metadata::TIMES;
use metadata::{GRADESCOPE_INDEX, Index, Source};
use tree::{Children, Node, OpenError, Usage};

/// The submissions of a class, which haven't been read yet.
#[derive(Default)]
pub struct Download {
    /// The submissions.
    pub pending: Vec<Pending>,
    /// The files that aren't submissions.
    pub ignored: Vec<FileRecord>,
    /// The times that [`TIMES`] lists for students, by their positions in the roster.
    pub times: BTreeMap<usize, Timestamp>,
    /// What the teacher should know.
    pub warnings: Vec<String>,
    /// Whether the path was one student's submission.
    pub is_single: bool,
}

/// One attempt. Reading on demand avoids holding all submissions in memory at once.
pub struct Pending {
    name: String,
    path: String,
    /// Its files and folders, by their paths in the submission. A folder's path may be empty.
    files: Vec<(String, Node)>,
    named: Match,
    is_assigned: bool,
    unknown: Vec<String>,
    /// The time in [`TIMES`].
    submitted: Option<Timestamp>,
    /// The course system's time.
    received: Option<Timestamp>,
}

impl Pending {
    /// Reads the submission.
    pub fn read(self) -> Upload {
        let mut entries = tree::read_all(&self.files);
        let content = match entries.pop() {
            Some((path, Entry::File(bytes))) if entries.is_empty() && path == self.name => Content::File(bytes),
            last => Content::Folder(entries.into_iter().chain(last).collect()),
        };
        let mut upload =
            Upload::new(RawSubmission { name: self.name, submitted: self.submitted, content }, self.path, self.named);
        (upload.is_assigned, upload.unknown, upload.received) = (self.is_assigned, self.unknown, self.received);
        upload
    }
}

/// What the teacher expects at a path.
#[derive(Debug, Clone, Copy)]
pub struct Expectation<'a> {
    /// Whether a folder that could be either is one submission rather than a class.
    pub one: bool,
    /// The student that a single submission belongs to.
    pub student: Option<&'a str>,
}

impl Download {
    /// Lists the submissions at `path`. Adds the gradebooks and deadlines that come with them to `class`.
    ///
    /// # Errors
    /// Fails if there is no file at all, or if the download exceeds a limit.
    pub fn open(path: &Path, class: &mut Class, expected: Expectation<'_>) -> Result<Self, CliError> {
        let path = path.canonicalize().map_err(|error| CliError::usage(format!("{}: {error}", path.display())))?;
        let name = decode_name(path.file_name().unwrap_or_default().as_encoded_bytes());
        let (root, gradescope) = (Node::Disk(path.clone()), metadata::gradescope_run(&path));
        let mut children = (*root.children()).clone();
        let has_own_sheet = children.keys().any(|name| name.eq_ignore_ascii_case(sheet::FILE))
            && (expected.one
                || expected.student.is_some()
                || children.keys().filter(|name| class.directory.identify(name) != Match::Nobody).count() < 2);
        let mut ignored = Vec::new();
        if !has_own_sheet && gradescope.is_none() {
            take_gradebooks(&mut children, class, &mut ignored)?;
        }
        let mut finder = Finder {
            class,
            download: Self { ignored, ..Self::default() },
            index: Index::default(),
            titles: BTreeSet::new(),
            usage: Usage::default(),
        };
        finder.read_metadata(
            Source::Assignment,
            "",
            &[(TIMES.to_owned(), Node::Disk(class.folder.join(TIMES)))].into(),
        )?;
        let container = match root.is_folder() {
            _ if gradescope.is_some() || has_own_sheet => None,
            true if expected.one && !finder.holds_class(&root) => None,
            true => Some(Node::Folder(children.into())),
            false => finder.container(&name, &root, 0, true)?,
        };
        let Some(container) = container else {
            let (mut metadata, mut download, mut index) =
                (gradescope.unwrap_or_default(), finder.download, finder.index);
            // Prefer the student's name to the folder's, which may be that of a Git repository.
            metadata.students.splice(..0, expected.student.map(|student| vec![student.to_owned()]));
            let known = metadata.students.first().and_then(|keys| keys.first()).cloned();
            let file = if root.is_folder() { String::new() } else { name.clone() };
            let named = students_of(class, &metadata.students).unwrap_or_else(|| class.directory.identify(&name));
            let mut ids: Vec<String> =
                positions(&named).iter().map(|at| class.roster.students[*at].id.clone()).collect();
            ids.extend(known.clone());
            metadata.due.into_iter().for_each(|due| ids.iter().for_each(|id| class.assignment.extend(id, due)));
            let listed = index.time(&[&name], &ids.iter().map(String::as_str).collect::<Vec<_>>());
            let name = known.unwrap_or(name);
            download.pending.push(Pending {
                path: name.clone(),
                name,
                files: vec![(file, root)],
                named,
                is_assigned: !metadata.students.is_empty(),
                unknown: Vec::new(),
                submitted: listed,
                received: metadata.submitted,
            });
            return Ok(Self { is_single: true, times: index.times_of(&class.roster), ..download });
        };
        finder.visit("", &container.children(), usize::from(!root.is_folder()), 0)?;
        let Finder { mut download, mut index, .. } = finder;
        if download.pending.is_empty() {
            return Err(CliError::usage(format!(
                "{} is empty; put the download from your course system into it",
                path.display()
            )));
        }
        download.times = index.times_of(&class.roster);
        for (source, name) in index.unused().filter(|(_, name)| !class.assignment.exceptions.ignore.contains(name)) {
            if source == Source::Gradescope {
                let mut record = FileRecord::ignored(name, "Gradescope lists it, but it isn't in the download");
                (record.status, record.needs_attention) = (FileStatus::Unreadable, true);
                download.ignored.push(record);
            } else {
                download.warnings.push(unused_time(name));
            }
        }
        Ok(download)
    }
}

/// Returns the warning about a row of [`TIMES`] that had no effect.
pub(super) fn unused_time(name: &str) -> String {
    format!("{TIMES} lists `{}`, which matches no submission", name.escape_debug())
}

/// Moves the course system's exports that lie beside the submissions to `class`.
fn take_gradebooks(children: &mut Children, class: &mut Class, ignored: &mut Vec<FileRecord>) -> Result<(), CliError> {
    let is_table = |name: &&String| {
        has_extension(name, &["csv", "xlsx", "xls", "tsv"]) && *name != TIMES && Label::parse(name).is_none()
    };
    for name in children.keys().filter(is_table).cloned().collect::<Vec<_>>() {
        let is_students = class.directory.find(name.split('.').next().unwrap_or_default()) != Match::Nobody;
        if let Entry::File(bytes) = children[&name].read(limits::ROSTER_BYTES)
            && let Ok(book) = classroom::course::Gradebook::read(&name, &bytes, &Default::default())
            && book.system().is_some()
            && !is_students
        {
            class.add_gradebook(book)?;
            children.remove(&name);
            ignored.push(FileRecord::ignored(&name, "it was read as the course system's list of students"));
        }
    }
    Ok(())
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.').is_some_and(|(_, end)| extensions.iter().any(|known| end.eq_ignore_ascii_case(known)))
}

fn is_archive(name: &str) -> bool {
    has_extension(name, &["zip", "tar", "gz", "tgz"])
}

/// Returns whether a file is a sheet, or an archive that may hold one.
fn carries_answers(name: &str, node: &Node) -> bool {
    let sheet = || matches!(node.read(limits::TEXT_BYTES), Entry::File(bytes) if is_sheet(name, &bytes));
    !node.is_folder()
        && !is_clutter(name)
        && (is_archive(name) || (has_extension(name, &["md", "markdown", "txt"]) && sheet()))
}

fn has_sheet(folder: &Node) -> bool {
    folder.children().keys().any(|name| name.eq_ignore_ascii_case(sheet::FILE))
}

fn is_clutter(name: &str) -> bool {
    name.starts_with(['.', '~']) || ["__MACOSX", "Thumbs.db", "desktop.ini"].contains(&name)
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

struct Finder<'a> {
    class: &'a Class,
    download: Download,
    index: Index,
    /// The assignment's title according to each of Blackboard's file names.
    titles: BTreeSet<String>,
    usage: Usage,
}

impl Finder<'_> {
    /// Finds the submissions in a folder that lies inside `archives` archives and `depth` folders.
    fn visit(&mut self, prefix: &str, children: &Children, archives: usize, depth: usize) -> Result<(), CliError> {
        self.read_metadata(Source::Download, prefix, children)?;
        let is_only_archive = children.keys().filter(|name| is_archive(name) && !is_clutter(name)).count() == 1;
        let mut labelled: BTreeMap<String, Vec<(&String, Label, &Node)>> = BTreeMap::new();
        for (name, node) in children {
            let path = format!("{prefix}{name}");
            let reason = match name.as_str() {
                _ if self
                    .class
                    .assignment
                    .exceptions
                    .ignore
                    .iter()
                    .any(|one| [name, &path].contains(&&decode_name(one.as_bytes()))) =>
                {
                    Some("`ignore` lists it")
                }
                _ if is_clutter(name) => Some("it is hidden, or belongs to the operating system"),
                TIMES | GRADESCOPE_INDEX => Some("it was read for the times of submission"),
                "index.html" => Some("it is the course system's index page"),
                _ => None,
            };
            if let Some(reason) = reason {
                self.download.ignored.push(FileRecord::ignored(&path, reason));
            } else if let Some(inner) =
                self.container(name, node, archives, is_only_archive)?.filter(|_| depth < limits::DEPTH)
            {
                self.visit(
                    &format!("{path}/"),
                    &inner.children(),
                    archives + usize::from(!node.is_folder()),
                    depth + 1,
                )?;
            } else if let Some(label) =
                Label::parse(name).filter(|_| self.class.assignment.exceptions.owners_of(name).is_none())
            {
                self.titles.extend(self.class.directory.split_title(&label).map(|(title, _)| title));
                labelled.entry(label.stem.clone()).or_default().push((name, label, node));
            } else if node.is_folder() {
                self.add_attempts(prefix, name, members(name, node));
            } else {
                self.add(prefix, name, vec![(name.clone(), node.clone())]);
            }
        }
        for group in labelled.into_values() {
            self.add_labelled(prefix, &group);
        }
        Ok(())
    }

    fn read_metadata(&mut self, source: Source, prefix: &str, children: &Children) -> Result<(), CliError> {
        let read = |name| match children.get(name)?.read(8 * limits::ROSTER_BYTES) {
            Entry::File(bytes) => Some(bytes),
            _ => None,
        };
        self.index.add(
            Source::Gradescope,
            read(GRADESCOPE_INDEX)
                .map(|bytes| metadata::gradescope_index(&String::from_utf8_lossy(&bytes)))
                .unwrap_or_default(),
        );
        if let Some(bytes) = read(TIMES) {
            let class = self.class;
            let key = |name: String| {
                let student = class.directory.find(&name).one().filter(|_| !children.contains_key(&name));
                student.map_or(name, |at| class.roster.students[at].id.clone())
            };
            let times = metadata::times(&format!("{prefix}{TIMES}"), &bytes, class.assignment.due.as_ref(), key)?;
            self.index.add(source, times);
        }
        Ok(())
    }

    /// Returns a folder's or archive's content if it holds the work of a class. One student's upload is never taken apart, so
    /// that it can't pass for the work of others.
    fn container(
        &mut self,
        name: &str,
        node: &Node,
        archives: usize,
        must_fit: bool,
    ) -> Result<Option<Node>, CliError> {
        let (label, directory) = (Label::parse(name), &self.class.directory);
        let is_named = directory.identify(name) != Match::Nobody;
        let is_certain = label.is_some_and(|label| is_named || label.system != System::Canvas)
            || directory.find(name.split('.').next().unwrap_or(name)) != Match::Nobody
            || self.index.contains(name)
            || self.class.assignment.exceptions.owners_of(name).is_some();
        if is_certain || !(node.is_folder() || is_archive(name)) {
            return Ok(None);
        }
        let (mut usage, is_folder) = (self.usage, node.is_folder());
        let too_large = |why: String| {
            CliError::usage(format!(
                "{}: {why}; unpack it and remove what isn't a submission, or list it under `ignore`",
                name.escape_debug()
            ))
        };
        let inner = match if is_folder { Ok(node.clone()) } else { node.open(&mut usage) } {
            Ok(inner) => inner,
            Err(OpenError::TooLarge(why)) if must_fit && !is_named => return Err(too_large(why)),
            Err(_) => return Ok(None),
        };
        // The name of a class's archive may contain a student's id or name by chance.
        let is_many = || {
            self.students_in(&inner) >= 2
                || inner
                    .children()
                    .keys()
                    .filter_map(|name| Some(Label::parse(name)?.stem))
                    .collect::<BTreeSet<_>>()
                    .len()
                    >= 2
        };
        if (is_named && !is_many()) || !self.holds_class(&inner) {
            return Ok(None);
        }
        if !is_folder && archives == limits::DOWNLOAD_NESTED {
            return Err(too_large(format!("it is nested in {archives} other archives")));
        }
        self.usage = usage;
        Ok(Some(inner))
    }

    /// Counts the different students that a folder's sheets, archives and folders are named after.
    fn students_in(&self, folder: &Node) -> usize {
        let children = folder.children();
        let work = children.iter().filter(|(name, node)| node.is_folder() || carries_answers(name, node));
        work.filter_map(|(name, _)| self.class.directory.identify(name).one()).collect::<BTreeSet<_>>().len()
    }

    /// Returns whether a folder holds submissions, as opposed to being one.
    fn holds_class(&self, folder: &Node) -> bool {
        let mut folder = folder.clone();
        for _ in 0..limits::DEPTH {
            let children = folder.children();
            let visible: Vec<(&String, &Node)> = children.iter().filter(|(name, _)| !is_clutter(name)).collect();
            let is_named = |name: &str| self.class.directory.identify(name) != Match::Nobody;
            let is_labelled = |name: &str| {
                name == GRADESCOPE_INDEX
                    || Label::parse(name).is_some_and(|label| label.system != System::Canvas || is_named(name))
            };
            if visible.iter().any(|(name, _)| is_labelled(name)) {
                return true;
            }
            let is_one = has_sheet(&folder) && self.students_in(&folder) < 2;
            let (folders, files): (Vec<_>, Vec<_>) =
                visible.into_iter().filter(|(name, _)| *name != "exercises").partition(|(_, node)| node.is_folder());
            let files: Vec<&String> = files
                .into_iter()
                .filter(|(name, node)| carries_answers(name, node))
                .map(|(name, _)| name)
                .take(2)
                .collect();
            match (&folders[..], &files[..]) {
                _ if is_one => return false,
                ([(name, inner)], []) if !is_named(name) => folder = (*inner).clone(),
                // One archive may hold the class in turn, and one sheet is the whole class if it bears a name.
                ([], [name]) => return is_archive(name) || is_named(name),
                (_, [_, _]) => return true,
                _ => {
                    let holds_answers = |(name, inner): &&(&String, &Node)| {
                        is_named(name)
                            || inner
                                .children()
                                .iter()
                                .any(|(name, node)| node.is_folder() || carries_answers(name, node))
                    };
                    return folders.iter().filter(holds_answers).take(2).count() + files.len() >= 2;
                }
            }
        }
        false
    }

    /// Adds the files and folders that a course system has named after one student.
    fn add_labelled(&mut self, prefix: &str, group: &[(&String, Label, &Node)]) {
        let mut files = Vec::new();
        for (name, label, node) in group {
            // A receipt includes what the student typed into the submission's text field.
            let has_commands =
                || matches!(node.read(limits::TEXT_BYTES), Entry::File(bytes) if has_docker_command(&bytes));
            if node.is_folder() {
                files.extend(members(name, node));
            } else if label.file.is_empty() && group.len() > 1 && !carries_answers(name, node) && !has_commands() {
                self.download
                    .ignored
                    .push(FileRecord::ignored(&format!("{prefix}{name}"), "it is the course system's receipt"));
            } else {
                files.push((
                    (*name).clone(),
                    if label.file.is_empty() { "submission-text.txt" } else { &label.file }.to_owned(),
                    (*node).clone(),
                ));
            }
        }
        let name = files
            .iter()
            .find(|(_, file, node)| carries_answers(file, node))
            .or(files.first())
            .map(|(path, ..)| path.as_str());
        let name = name.and_then(|path| path.split('/').next()).unwrap_or(group[0].0).to_owned();
        self.add_attempts(prefix, &name, files);
    }

    /// Adds one student's files, each as its path in the download, its own name and its content. Every sheet, archive or folder
    /// with a sheet is an attempt, and the other files belong to all attempts.
    fn add_attempts(&mut self, prefix: &str, name: &str, files: Vec<(String, String, Node)>) {
        let (answers, others): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|(_, file, node)| carries_answers(file, node) || has_sheet(node));
        let own = |(_, file, node): &(String, String, Node)| (file.clone(), node.clone());
        for (path, ..) in others.iter().filter(|(path, ..)| !path.contains('/') && path != name) {
            self.download.ignored.push(FileRecord::ignored(
                &format!("{prefix}{path}"),
                "it is no sheet, but the student's commands can use it",
            ));
        }
        if answers.len() < 2 {
            return self.add(prefix, name, answers.iter().chain(&others).map(own).collect());
        }
        for answer in answers.iter().take(limits::FILES) {
            self.add(prefix, &answer.0, [answer].into_iter().chain(&others).map(own).collect());
        }
    }

    /// Finds the student that a submission is named after. Beside `Quiz_bob`, Blackboard's `Quiz_li_ada` may not be from `ada`.
    fn identify(&self, name: &str) -> Match {
        let is_longer = |own: &String| self.titles.iter().any(|title| title != own && own.starts_with(title));
        match Label::parse(name).and_then(|label| self.class.directory.split_title(&label)) {
            Some((title, Match::Found(students))) if is_longer(&title) => Match::Ambiguous(students),
            _ => self.class.directory.identify(name),
        }
    }

    fn add(&mut self, prefix: &str, name: &str, files: Vec<(String, Node)>) {
        let (class, path) = (self.class, format!("{prefix}{name}"));
        let top = name.split('/').next().unwrap_or(name);
        let students = match [&path, name, top].into_iter().find_map(|key| class.assignment.exceptions.owners_of(key)) {
            Some(owners) => owners.into_iter().map(|id| vec![id]).collect(),
            None => self.index.students(&[name, top]),
        };
        let named = students_of(class, &students).unwrap_or_else(|| self.identify(top));
        let ids: Vec<&str> = positions(&named).iter().map(|at| class.roster.students[*at].id.as_str()).collect();
        let in_name = || read_time(&Label::parse(top)?.time, class.assignment.due.as_ref());
        let in_worksheet = || positions(&named).iter().filter_map(|at| class.times.get(at).copied()).max();
        let submitted = self.index.time(&[name, top], &ids);
        let received = self.index.received(&[name, top]).or_else(in_name).or_else(in_worksheet);
        let is_unknown = |keys: &&Vec<String>| class.directory.find_any(keys).is_none();
        let unknown = students.iter().filter(is_unknown).map(|keys| keys.join(" ")).collect();
        let is_assigned = !students.is_empty();
        self.download.pending.push(Pending {
            name: name.to_owned(),
            path,
            files,
            named,
            is_assigned,
            unknown,
            submitted,
            received,
        });
    }
}

/// Lists a student's folder for [`Finder::add_attempts`].
fn members(name: &str, folder: &Node) -> Vec<(String, String, Node)> {
    folder.children().iter().map(|(file, node)| (format!("{name}/{file}"), file.clone(), node.clone())).collect()
}
