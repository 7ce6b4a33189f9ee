//! Puts the entries of a folder of uploads together as attempts, with one reader for each layout.

use std::collections::BTreeMap;

use classroom::course::{Label, System};
use classroom::limits;
use classroom::submission::{Entry, FileRecord, has_docker_command};
use lab_runner::assignment::Class;

use super::layout::{carries_answers, has_sheet};
use super::tree::{Children, Node};

/// One sheet or archive, with the files that its commands may use.
pub struct Attempt {
    /// Its path in the folder of uploads.
    pub name: String,
    /// Its files and folders, by their paths in the submission. A folder's path may be empty.
    pub files: Vec<(String, Node)>,
    /// What the student typed into the course system's form, if only a receipt has that.
    pub comment: String,
}

/// A file or folder of one upload.
#[derive(Clone)]
struct Part {
    /// Its path in the folder of uploads.
    path: String,
    /// The name that the student gave it.
    name: String,
    node: Node,
}

/// An entry that a course system has named.
type Labelled<'a> = (&'a String, Label, &'a Node);

/// Returns the attempts in the folder `prefix`. Entries that are no attempt are added to `ignored`.
pub fn read(prefix: &str, entries: &Children, class: &Class, ignored: &mut Vec<FileRecord>) -> Vec<Attempt> {
    // Entries with the same label form one upload. Any other entry is an upload by itself.
    let mut all = Vec::new();
    let mut uploads: BTreeMap<_, Vec<Labelled<'_>>> = BTreeMap::new();
    for (name, node) in entries {
        match Label::parse(name).filter(|_| class.assignment.exceptions.owners_of(name).is_none()) {
            Some(label) => uploads.entry((label.stem.clone(), label.system)).or_default().push((name, label, node)),
            None => all.extend(attempts(name, plain(name, name, node))),
        }
    }

    for ((_, system), upload) in uploads {
        all.extend(read_labelled(prefix, system, &upload, ignored));
    }
    all
}

/// Returns the attempts in one upload to a course system. Its other files are added to `ignored`.
fn read_labelled(prefix: &str, system: System, upload: &[Labelled<'_>], ignored: &mut Vec<FileRecord>) -> Vec<Attempt> {
    let parts = match system {
        System::Canvas => canvas(upload),
        System::Blackboard => blackboard(upload),
        _ => upload.iter().flat_map(labelled).collect(),
    };

    // The upload is named after the entry that holds the answers.
    let main = parts.iter().find(|part| carries_answers(&part.name, &part.node)).or(parts.first());
    let (first_entry, ..) = upload[0];
    let name = main.and_then(|part| part.path.split('/').next()).unwrap_or(first_entry).to_owned();
    let mut found = attempts(&name, parts.clone());

    let mut comment = String::new();
    let is_attempt = |entry: &String| found.iter().any(|attempt| attempt.name == *entry);
    for (entry, _, node) in upload.iter().filter(|(entry, _, node)| !node.is_folder() && !is_attempt(entry)) {
        let mut reason = "it is no sheet, but the student's commands can use it";
        if parts.iter().all(|part| part.path != **entry) {
            reason = "it is the course system's receipt";
            comment = typed_in(node);
        }
        ignored.push(FileRecord::ignored(&format!("{prefix}{entry}"), reason));
    }
    found.iter_mut().for_each(|attempt| attempt.comment.clone_from(&comment));
    found
}

/// Returns the text and the comment in a receipt from Blackboard, if that is in English.
fn typed_in(receipt: &Node) -> String {
    const NOT_TYPED: [&str; 3] = ["Comments:", "There is no student submission text", "There are no student comments"];
    let Entry::File(bytes) = receipt.read(limits::TEXT_BYTES) else { return String::new() };
    let text = classroom::decode("", &bytes).unwrap_or_default();

    let fields =
        text.lines().skip_while(|line| *line != "Submission Field:").skip(1).take_while(|line| *line != "Files:");
    let typed = fields.filter(|line| !line.trim().is_empty() && !NOT_TYPED.iter().any(|start| line.starts_with(start)));
    Vec::from_iter(typed).join("\n")
}

/// Reads a file or folder as Gradescope, Git or a teacher stored it.
fn plain(path: &str, name: &str, node: &Node) -> Vec<Part> {
    if !node.is_folder() {
        return vec![Part { path: path.into(), name: name.into(), node: node.clone() }];
    }
    let children = (*node.children()).clone();
    children.into_iter().map(|(name, node)| Part { path: format!("{path}/{name}"), name, node }).collect()
}

/// Moodle and Brightspace label a folder, or put the label before each file's name.
fn labelled((path, label, node): &Labelled<'_>) -> Vec<Part> {
    plain(path, if label.file.is_empty() { "submission-text.txt" } else { &label.file }, node)
}

/// Blackboard adds a receipt, which includes what the student typed into the submission's text field.
fn blackboard(upload: &[Labelled<'_>]) -> Vec<Part> {
    let is_work = |(path, label, node): &&Labelled<'_>| {
        !label.file.is_empty()
            || node.is_folder()
            || carries_answers(path, node)
            || matches!(node.read(limits::TEXT_BYTES), Entry::File(bytes) if has_docker_command(&bytes))
    };
    upload.iter().filter(|entry| upload.len() == 1 || is_work(entry)).flat_map(labelled).collect()
}

/// Canvas calls a second upload of `run.sh` `run-1.sh`. The student may also have chosen that name, so the file gets both.
fn canvas(upload: &[Labelled<'_>]) -> Vec<Part> {
    let mut parts: Vec<Part> = upload.iter().flat_map(labelled).collect();
    let mut renamed: BTreeMap<String, Vec<Part>> = BTreeMap::new();
    for part in parts.iter().filter(|part| !carries_answers(&part.name, &part.node)) {
        if let Some(name) = without_counter(&part.name) {
            renamed.entry(name.clone()).or_default().push(Part { name, ..part.clone() });
        }
    }

    renamed.retain(|name, candidates| candidates.len() == 1 && parts.iter().all(|part| part.name != *name));
    parts.extend(renamed.into_values().flatten());
    parts
}

fn without_counter(name: &str) -> Option<String> {
    let (stem, rest) = name.rsplit_once('-')?;
    let (counter, extension) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
    counter.parse::<u32>().is_ok().then(|| format!("{stem}{extension}"))
}

/// Splits one upload. Every sheet, archive or folder with a sheet is an attempt, and the other files belong to all attempts.
fn attempts(name: &str, parts: Vec<Part>) -> Vec<Attempt> {
    let (answers, others): (Vec<_>, Vec<_>) =
        parts.into_iter().partition(|part| carries_answers(&part.name, &part.node) || has_sheet(&part.node));
    let attempt = |name: &str, answers: &[Part]| Attempt {
        name: name.to_owned(),
        files: answers.iter().chain(&others).map(|part| (part.name.clone(), part.node.clone())).collect(),
        comment: String::new(),
    };

    match answers.len() {
        2..=limits::FILES => answers.chunks(1).map(|answer| attempt(&answer[0].path, answer)).collect(),
        _ => vec![attempt(name, &answers)],
    }
}
