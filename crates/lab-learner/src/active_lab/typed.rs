//! Detects which of a demo's commands the learner has run, by searching the nodes' shell histories. For a read-only
//! demo, this is the only evidence that it was done. Each command is appended to the history when it exits, and
//! with its exit code to `.swarmlab-exits`.

use std::collections::BTreeMap;
use std::time::Duration;

use lab::{LAB_NODE, Lab, Progress, Step, StepState, Typed};

use lab_cluster::engine::actions::HISTORY_FILES;
use lab_cluster::engine::{Cluster, Command, ExecOptions};

const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of leading words that identify a command, as in `docker node inspect`. Later words are ignored, because
/// learners may type them differently.
const WORDS: usize = 3;

/// The exit code after Ctrl-C, which isn't a failure.
const INTERRUPTED: i32 = 130;
/// A shell command that records that `$line` exited with `$code`, as a node's interactive shell does.
pub const NOTE_RUN: &str =
    r#"printf '%s\n' "$line" >>/root/.bash_history; printf '\000%s 0 %s\n' $code "$line" >>/root/.swarmlab-exits"#;

/// The nodes' shell histories. Each is read once, when it's first needed.
pub struct Histories<'c> {
    cluster: &'c dyn Cluster,
    read: BTreeMap<String, String>,
}

impl<'c> Histories<'c> {
    /// Reads each node's history from `cluster` on first use.
    pub fn of(cluster: &'c dyn Cluster) -> Self {
        Self { cluster, read: BTreeMap::new() }
    }

    /// Returns how closely the histories match a demo's commands.
    pub fn typed(&mut self, lab: &Lab, progress: &Progress, step: &Step) -> Typed {
        if self.has_failed(lab, step) {
            return Typed::No;
        }

        let state_here = |step: &Step| {
            Some(progress.step(step)).filter(|step| !step.undone && !step.replayed).unwrap_or_default().state
        };
        match_history(lab, &state_here, step, &mut |node| self.records(node).next().unwrap_or_default().to_owned())
    }

    /// Returns whether the latest run of one of a demo's commands ended as that command never does in the book.
    pub fn has_failed(&mut self, lab: &Lab, step: &Step) -> bool {
        let mut commands = step.commands.iter().filter(|command| command.node != LAB_NODE && !step.continue_on_error);
        commands.any(|command| {
            let line = words(&command.line);
            let runs = self.records(&command.node).skip(1).filter_map(parse_run);
            let Some((code, _)) = runs.filter(|(_, typed)| *typed == line).last() else { return false };

            let mut in_book = lab.steps.iter().flat_map(|step| &step.commands);
            code != INTERRUPTED
                && !in_book.any(|other| other.exit == code && other.node == command.node && words(&other.line) == line)
        })
    }

    /// Returns a node's history, and then a record of each run.
    pub(super) fn records(&mut self, node: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.read.entry(node.to_owned()).or_insert_with(|| history(self.cluster, node)).split('\0')
    }
}

/// Parses `CODE NUMBER COMMAND`, in which the number is Bash's.
fn parse_run(record: &str) -> Option<(i32, String)> {
    let (code, rest) = record.split_once(' ')?;
    Some((code.parse().ok()?, words(rest.trim_start().split_once(' ')?.1)))
}

fn history(cluster: &dyn Cluster, node: &str) -> String {
    if let Some(history) = cluster.actions().and_then(|actions| actions.history(node)) {
        return String::from_utf8_lossy(&history).into_owned();
    }

    let options = ExecOptions { timeout: TIMEOUT, judges: true, ..ExecOptions::default() };
    let command = Command::Shell(format!("cat {}", HISTORY_FILES.join(" ")));
    // A node that is off, or has no history file yet, counts as having an empty history.
    cluster
        .exec(node, &command, &options)
        .map_or_else(|_| String::new(), |result| String::from_utf8_lossy(&result.stdout).into_owned())
}

/// Adds a command that was run with `swarmlab shell NODE -- COMMAND` to the node's shell history.
pub fn note(cluster: &dyn Cluster, node: &str, command: &[String], code: i32) {
    let line = crate::journal::command_line(command);
    let argv = ["sh", "-c", &format!("line=$1 code={code}; {NOTE_RUN}"), "sh", &line].map(str::to_owned).into();
    // If the node has just died, the entry is lost along with the rest of its history.
    let _ = cluster.exec(node, &Command::Argv(argv), &ExecOptions { timeout: TIMEOUT, ..ExecOptions::default() });
}

/// Matches a step's commands against the shell histories. If the same command occurs N times in earlier steps that are
/// already completed, the histories must contain it at least N + 1 times.
fn match_history(
    lab: &Lab,
    state: &dyn Fn(&Step) -> StepState,
    step: &Step,
    history_of: &mut dyn FnMut(&str) -> String,
) -> Typed {
    let mut matches = Vec::new();
    for command in step.commands.iter().filter(|command| command.node != LAB_NODE) {
        // The page's editor leaves no history, so only the step's checks can show that the change was made.
        if command.file_change().is_some() {
            let shows_change = step.checks.iter().any(|check| check.always.is_none());
            matches.push(if shows_change || step.commands.len() > 1 { Typed::Exact } else { Typed::No });
            continue;
        }

        let prefix = command_prefix(&command.line);
        let done_before = lab.steps.iter().take(step.number - 1).filter(|step| state(step) == StepState::Done);
        let is_same = |other: &&lab::Command| other.node == command.node && command_prefix(&other.line) == prefix;
        let earlier_runs = done_before.flat_map(|step| &step.commands).filter(is_same).count();

        let history = history_of(&command.node);
        let runs = history.lines().filter(|line| command_prefix(line).starts_with(&prefix)).count();

        matches.push(if runs <= earlier_runs {
            Typed::No
        } else if words(&history).contains(&words(&command.line)) {
            Typed::Exact
        } else {
            Typed::Similar
        });
    }

    // The step's worst match counts.
    matches.into_iter().min().unwrap_or_default()
}

/// Normalizes whitespace and line continuations to single spaces.
fn words(text: &str) -> String {
    format!(" {} ", text.split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>().join(" "))
}

/// Returns up to `WORDS` words before the first option.
fn command_prefix(line: &str) -> Vec<&str> {
    line.split_whitespace().take_while(|word| !word.starts_with(['-', '\'', '"', '$', '|'])).take(WORDS).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Returns a lab whose first step, `look`, runs `docker node ls`.
    fn sample_lab() -> Lab {
        let chapter = include_str!("../../../lab/tests/fixtures/sample/chapter.md");
        let text = include_str!("../../../lab/tests/fixtures/sample/lab.toml");
        lab::parse("c.md", chapter, "labs/chapter-0/lab.toml", text).unwrap()
    }

    fn is_typed(lab: &Lab, step: &Step, earlier_steps: StepState, history: &str) -> bool {
        match_history(lab, &|_| earlier_steps, step, &mut |_| history.to_owned()) > Typed::No
    }

    #[test]
    fn commands_match_by_their_first_words() {
        let lab = sample_lab();
        let node_ls = lab.step("look").unwrap();
        assert!(is_typed(&lab, node_ls, StepState::Open, "docker info\ndocker node ls -q\n"));
        assert!(!is_typed(&lab, node_ls, StepState::Open, "docker node inspect self\n"));
    }

    #[test]
    fn the_command_of_a_completed_step_has_to_be_run_again() {
        let mut lab = sample_lab();
        let node_ls = lab.step("look").unwrap().clone();
        lab.steps.insert(0, node_ls);
        lab.steps[1].number = 2;

        let repeated = &lab.steps[1];
        assert!(!is_typed(&lab, repeated, StepState::Done, "docker node ls\n"), "that run counts for the earlier step");
        assert!(is_typed(&lab, repeated, StepState::Done, "docker node ls\ndocker ps\ndocker node ls\n"));
    }
}
