//! The `.typed.json` file in an assignment's directory. It records what the student did for each exercise, collected
//! from the nodes' journals.
//!
//! The format version must stay at 1, because a lab daemon from release 0.1.0 may still be running and would erase a
//! file with any other version. Every field added since that release is therefore optional.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use classroom::sheet::facts::Claim;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use super::transcript::{self, Line};
use crate::journal::{self, Event, Header};
use crate::progress_file::ProgressFile;
use lab_cluster::engine::{Cluster, Command, ExecOptions, ExecResult};
use lab_cluster::outside;
use lab_runner::error::CliError;

const FILE: &str = ".typed.json";
const FORMAT_VERSION: u32 = 1;
/// The maximum size of the file, in bytes.
const MAX_BYTES: usize = 64 << 20;
/// The maximum number of bytes that are read from one node's journal for one attempt.
const MAX_JOURNAL: u64 = 8 << 20;
/// How many earlier attempts at one exercise are kept.
const MAX_ATTEMPTS: usize = 20;
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The content of the file.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    format_version: u32,
    /// The name under which the assignment's progress and disks are stored. It stays when the directory is moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key: Option<String>,
    /// The exercise that the student is currently working on.
    #[serde(default)]
    pub now: Option<String>,
    /// The number of lines already read from each node's shell history. The history is used only for nodes that were
    /// started by release 0.1.0.
    #[serde(default)]
    seen: BTreeMap<String, usize>,
    /// The latest attempt at each exercise.
    #[serde(default)]
    typed: BTreeMap<String, Vec<Line>>,
    /// The earlier attempts at each exercise, oldest first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    earlier: BTreeMap<String, Vec<Vec<Line>>>,
    /// How far each node's journal was read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    journals: BTreeMap<String, Cursor>,
    /// The same for the exercises that the student has left.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    paused: BTreeMap<String, BTreeMap<String, Cursor>>,
    /// A digest of the set-up from which the latest attempt at each exercise began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) set_up: BTreeMap<String, String>,
    /// What `submit` last did for each exercise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub submitted: BTreeMap<String, Submitted>,
    #[serde(skip)]
    folder: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    id: u64,
    offset: u64,
}

/// What `submit` last did for an exercise. The next `submit` uses it to distinguish new work in the lab from manual
/// edits to the answer sheet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submitted {
    /// A digest of the answer in the sheet, if that answer consists only of recorded commands.
    pub digest: Option<String>,
    /// When the latest attempt began.
    pub attempt: Option<u64>,
    /// The number of recorded lines in the latest attempt when `submit` ran.
    pub lines: usize,
}

/// The file can't be used.
#[derive(Debug, thiserror::Error)]
enum NotesError {
    #[error("the log of your commands ({}) {source}", path.display())]
    Read { path: PathBuf, source: ReadError },
    #[error("can't write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
}

#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("can't be read: {0}")]
    Io(io::Error),
    #[error("is damaged ({0}). Fix the file, or rename it to start a new log. The answers in sheet.md aren't affected")]
    Damaged(#[from] Damage),
    #[error("has format_version {0}, but this swarmlab reads only version {FORMAT_VERSION}. Use a newer swarmlab")]
    Newer(u32),
}

#[derive(Debug, thiserror::Error)]
enum Damage {
    #[error("it is larger than {} MiB", MAX_BYTES >> 20)]
    TooLarge,
    #[error("0 isn't a valid format_version")]
    VersionZero,
    #[error("its `key` isn't valid")]
    Key,
    #[error(transparent)]
    Json(serde_json::Error),
}

impl Notes {
    /// Reads the file in `folder`. A file that is damaged or from a newer version is an error, and is never
    /// overwritten.
    pub fn read(folder: &Path) -> Result<Self, CliError> {
        let path = folder.join(FILE);
        let notes = Self::read_file(&path).map_err(|source| CliError::other(NotesError::Read { path, source }))?;
        Ok(Self { folder: folder.to_owned(), ..notes })
    }

    fn read_file(path: &Path) -> Result<Self, ReadError> {
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }

        let mut bytes = Vec::new();
        match File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(Self { format_version: FORMAT_VERSION, ..Self::default() });
            }
            Err(error) => return Err(ReadError::Io(error)),
            Ok(size) if size > MAX_BYTES => return Err(Damage::TooLarge.into()),
            Ok(_) => {}
        }

        let Version { format_version } = serde_json::from_slice(&bytes).map_err(Damage::Json)?;
        match format_version {
            0 => Err(Damage::VersionZero.into()),
            FORMAT_VERSION => {
                // The key becomes part of file names, and this file may have come with the handout.
                let notes: Self = serde_json::from_slice(&bytes).map_err(Damage::Json)?;
                let is_key = |key: &str| {
                    key.rsplit_once('-').is_some_and(|(id, digest)| {
                        lab::is_id(id) && digest.len() == 6 && digest.bytes().all(|digit| digit.is_ascii_hexdigit())
                    })
                };
                if notes.key.as_deref().is_none_or(is_key) { Ok(notes) } else { Err(Damage::Key.into()) }
            }
            newer => Err(ReadError::Newer(newer)),
        }
    }

    /// Modifies the file under a lock, because the lab daemon writes it too.
    pub fn edit<T>(folder: &Path, change: impl FnOnce(&mut Self) -> T) -> Result<T, CliError> {
        let path = folder.join(FILE);
        let failed = |source| CliError::other(NotesError::Write { path: path.clone(), source });
        let directory = File::open(folder).map_err(failed)?;
        let _lock =
            Flock::lock(directory, FlockArg::LockExclusive).map_err(|(_, errno)| failed(io::Error::other(errno)))?;

        let before = Self::read(folder)?;
        let mut notes = before.clone();
        let result = change(&mut notes);
        if notes != before {
            notes.write_file(&path).map_err(failed)?;
        }
        Ok(result)
    }

    #[allow(clippy::disallowed_methods, reason = "updates swarmlab's own notes, which it has just read")]
    fn write_file(&self, path: &Path) -> io::Result<()> {
        let bytes = serde_json::to_vec(self)?;
        if bytes.len() > MAX_BYTES {
            let message = "the file has reached its size limit. Run `swarmlab submit`, then rename the file";
            return Err(io::Error::new(ErrorKind::FileTooLarge, message));
        }
        atomic_file::write(path, &bytes)
    }

    /// Makes an exercise the current one, and continues its latest attempt.
    pub fn switch_to(&mut self, exercise: &str) {
        if let Some(left) = self.now.replace(exercise.to_owned()).filter(|left| left != exercise) {
            let resumed = self.paused.remove(exercise).unwrap_or_default();
            self.paused.insert(left, std::mem::replace(&mut self.journals, resumed));
            self.seen.clear();
        }
    }

    /// Returns whether the student has ever opened an exercise.
    pub fn has_started(&self, exercise: &str) -> bool {
        self.now.as_deref() == Some(exercise) || self.paused.contains_key(exercise) || self.attempts(exercise) != [[]]
    }

    /// Starts a new attempt at an exercise, on fresh nodes. The previous attempt is kept unless all its commands were
    /// read-only.
    pub fn begin(&mut self, exercise: &str) {
        self.switch_to(exercise);
        self.seen.clear();
        self.journals.clear();

        if let Some(last) = self.typed.remove(exercise).filter(|lines| transcript::has_work(lines)) {
            let earlier = self.earlier.entry(exercise.to_owned()).or_default();
            earlier.push(last);
            if earlier.len() > MAX_ATTEMPTS {
                earlier.remove(earlier.iter().position(|lines| transcript::solved(lines).is_none()).unwrap_or(0));
            }
        }
    }

    /// Returns the attempts at an exercise, oldest first. The last one may be empty.
    pub fn attempts(&self, exercise: &str) -> Vec<&[Line]> {
        let earlier = self.earlier.get(exercise).into_iter().flatten().map(Vec::as_slice);
        earlier.chain([self.latest(exercise)]).collect()
    }

    /// Adds a line to the current attempt.
    pub(super) fn push(&mut self, line: Line) {
        if let Some(exercise) = &self.now {
            self.typed.entry(exercise.clone()).or_default().push(line);
        }
    }

    /// Returns the latest attempt at an exercise.
    pub fn latest(&self, exercise: &str) -> &[Line] {
        self.typed.get(exercise).map_or(&[], Vec::as_slice)
    }

    /// Adds a verdict of the lab to the current attempt.
    pub(super) fn claim(&mut self, claim: Claim) {
        self.push(Line {
            node: lab::LAB_NODE.to_owned(),
            at: Some(journal::now()),
            claim: Some(claim),
            ..Line::default()
        });
    }

    /// Notes the first change of the current attempt that came from a client outside the nodes.
    pub(super) fn notice_outside_changes(&mut self, cluster: &dyn Cluster) {
        let is_known = self.now.as_ref().is_none_or(|now| self.latest(now).iter().any(|line| line.outside.is_some()));
        if is_known || !self.owns_open_lab() {
            return;
        }

        let changes =
            cluster.nodes().iter().filter_map(|node| Some((outside::first_change(cluster, &node.name)?, &node.name)));
        if let Some(((time, request), node)) = changes.min() {
            let at = u64::try_from(time.as_microsecond()).ok();
            self.push(Line { node: node.clone(), at, outside: Some(request), ..Line::default() });
        }
    }

    /// Collects the commands and file changes that the nodes have recorded since the last call. The first call for a
    /// new node turns on recording there.
    pub fn follow(&mut self, cluster: &dyn Cluster) {
        let Some(exercise) = self.now.clone().filter(|_| self.owns_open_lab()) else { return };
        let broken = cluster.broken().unwrap_or_default();
        // Skip nodes that are off or frozen. Their journals are kept, and are read once the nodes are running again.
        for node in cluster.nodes().iter().filter(|node| !broken.is_down(&node.name)) {
            while self.read_journal(cluster, &node.name, &exercise) {}
        }
    }

    /// Returns whether the open lab belongs to this assignment and is ready.
    fn owns_open_lab(&self) -> bool {
        let folder = self.folder.canonicalize().ok();
        ProgressFile::load()
            .is_ok_and(|progress_file| progress_file.open().is_ok_and(|open| !open.unfinished && open.labs == folder))
    }

    /// Reads the next part of a node's journal. Returns `true` if there is more.
    fn read_journal(&mut self, cluster: &dyn Cluster, node: &str, exercise: &str) -> bool {
        let cursor = self.journals.get(node).copied();
        let offset = cursor.map_or(0, |cursor| cursor.offset);
        let Some(result) = run(cluster, node, &["swarmlab", journal::MODE, "read", &offset.to_string()]) else {
            return false;
        };

        if cursor.is_none() && self.needs_history(node, &result) {
            self.read_history(cluster, node);
        }

        let Some((Header { id, size }, event_lines)) = split_journal(&result.stdout) else { return false };
        if cursor.is_some_and(|cursor| cursor.id != id || cursor.offset > size) {
            // The nodes were replaced, for example from a copy of this directory. The next call reads their journals from the
            // start.
            self.begin(exercise);
            return false;
        }

        let consumed = if offset < MAX_JOURNAL { self.apply_lines(exercise, node, event_lines) } else { 0 };
        let end = offset + consumed;
        self.seen.remove(node);
        self.journals.insert(node.to_owned(), Cursor { id, offset: end });
        consumed > 0 && end < size
    }

    /// Returns whether a node's commands are in its shell history, because it runs or ran release 0.1.0. That release has
    /// no `swarmlab journal`, so reading the journal exits with code 2.
    fn needs_history(&self, node: &str, journal_read: &ExecResult) -> bool {
        let was_reading_history = self.seen.contains_key(node);
        journal_read.exit_code == 2 || was_reading_history
    }

    /// Applies the event on each line, and returns the number of bytes consumed.
    fn apply_lines<'l>(&mut self, exercise: &str, node: &str, lines: impl Iterator<Item = &'l [u8]>) -> u64 {
        let mut consumed = 0;
        for line in lines {
            consumed += line.len() as u64;
            // A power cut can leave a truncated event.
            if let Ok(event) = serde_json::from_slice(line) {
                self.apply(exercise, node, event);
            }
        }
        consumed
    }

    /// Returns the nodes whose journals have exceeded the size limit.
    pub fn overflowing(&self) -> impl Iterator<Item = &str> {
        self.journals.iter().filter(|(_, cursor)| cursor.offset >= MAX_JOURNAL).map(|(node, _)| node.as_str())
    }

    fn apply(&mut self, exercise: &str, node: &str, event: Event) {
        let lines = self.typed.entry(exercise.to_owned()).or_default();
        let new_line = |at, line| Line { node: node.to_owned(), line, at: Some(at), ..Line::default() };

        match event {
            Event::Begin { at, shell, line, meanings, converged } => {
                lines.push(Line { shell: Some(shell), meanings, converged, ..new_line(at, line) })
            }

            Event::Input { began, kept, input, meanings, interrupted } => {
                let Some(command) = command_at(lines, node, began) else { return };
                let all = command.input.get_or_insert_default();
                all.truncate(kept);
                all.extend(input);
                command.meanings.extend(meanings);
                command.interrupted = interrupted;
            }

            Event::End { began, at, status, with_input, meanings } => {
                let Some(command) = command_at(lines, node, began) else { return };
                command.ended = Some(at);
                command.status = Some(status);
                command.meanings.extend(meanings);
                if let Some(with_input) = with_input {
                    command.line = with_input;
                }
            }

            Event::File { at, path, mut commands, mut meanings } => {
                // An empty command marks a file that was too large to record.
                if commands.is_empty() {
                    commands.push(String::new());
                }
                meanings.resize_with(commands.len(), Default::default);
                for (text, meanings) in commands.into_iter().zip(meanings) {
                    lines.push(Line { file: Some(path.clone()), meanings, ..new_line(at, text) });
                }
            }
        }
    }

    /// Reads the new lines of a node's shell history. Nodes that were started by release 0.1.0 keep no other record of
    /// commands.
    fn read_history(&mut self, cluster: &dyn Cluster, node: &str) {
        let seen = *self.seen.entry(node.to_owned()).or_default();
        let result = run(cluster, node, &["tail", "-n", &format!("+{}", seen + 1), "/root/.bash_history"]);
        let text = result.map(|result| String::from_utf8_lossy(&result.stdout).into_owned()).unwrap_or_default();
        for line in text.lines() {
            self.push(Line { node: node.to_owned(), line: line.to_owned(), ..Line::default() });
        }
        self.seen.insert(node.to_owned(), seen + text.lines().count());
    }
}

/// Finds the line that a `Begin` event added.
fn command_at<'l>(lines: &'l mut [Line], node: &str, began: u64) -> Option<&'l mut Line> {
    lines.iter_mut().rfind(|line| line.node == node && line.at == Some(began) && line.file.is_none())
}

/// Splits the output of `swarmlab journal read` into its header and its events' lines. An incomplete last line is left
/// for the next read.
fn split_journal(output: &[u8]) -> Option<(Header, impl Iterator<Item = &[u8]>)> {
    let mut lines = output.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
    let header = serde_json::from_slice(lines.next()?).ok()?;
    Some((header, lines))
}

/// Runs a command on a node. Returns `None` if the node has gone down.
fn run(cluster: &dyn Cluster, node: &str, argv: &[&str]) -> Option<ExecResult> {
    let options =
        ExecOptions { timeout: READ_TIMEOUT, output_limit: journal::MAX_READ + 1024, ..ExecOptions::default() };
    cluster.exec(node, &Command::Argv(argv.iter().map(|word| (*word).to_owned()).collect()), &options).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_damaged_or_newer_file_is_refused_by_name_and_left_untouched() {
        let folder = tempfile::tempdir().unwrap();
        for (text, expected) in [
            ("", "is damaged"),
            (r#"{"format_version":1,"typed":{"a":[{"no"#, "is damaged"),
            (r#"{"format_version":1,"typed":7}"#, "is damaged"),
            (r#"{"format_version":2,"typed":7}"#, "Use a newer swarmlab"),
        ] {
            std::fs::write(folder.path().join(FILE), text).unwrap();
            let error = Notes::edit(folder.path(), |notes| notes.begin("a")).unwrap_err().to_string();
            assert!(error.contains(FILE) && error.contains(expected), "{error}");
            assert_eq!(std::fs::read_to_string(folder.path().join(FILE)).unwrap(), text);
        }
    }

    #[test]
    fn reopening_an_exercise_keeps_the_attempts_that_changed_something() {
        let folder = tempfile::tempdir().unwrap();
        let old = r#"{"format_version":1,"now":"a","seen":{"manager1":1},"typed":{"a":[{"node":"manager1","line":"docker swarm init"}]}}"#;
        std::fs::write(folder.path().join(FILE), old).unwrap();
        let reopen = |notes: &mut Notes| {
            notes.begin("a");
            notes.push(Line { node: "manager1".into(), line: "docker node ls".into(), ..Line::default() });
        };

        Notes::edit(folder.path(), reopen).unwrap();
        Notes::edit(folder.path(), reopen).unwrap();
        let notes = Notes::read(folder.path()).unwrap();
        let first_lines: Vec<&str> = notes.attempts("a").iter().map(|lines| lines[0].line.as_str()).collect();
        assert_eq!(first_lines, ["docker swarm init", "docker node ls"]);
    }
}
