//! Which commands of a demo its learner has typed: all that tells of steps which only show something. The nodes' shells
//! write each command into their history when it has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use lab::{LAB_NODE, Lab, Progress, Step, StepState, Typed};

use lab_cluster::engine::{Cluster, Command, ExecOptions};

const TIMEOUT: Duration = Duration::from_secs(2);
/// Words by which a command is known: `docker node inspect`. What follows people put in their own way.
const WORDS: usize = 3;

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

    /// What they show of a demo's commands.
    pub fn typed(&mut self, lab: &Lab, progress: &Progress, step: &Step) -> Typed {
        told_by(lab, &|step| progress.step(step).state, step, &mut |node| {
            self.read.entry(node.to_owned()).or_insert_with(|| history(self.cluster, node)).clone()
        })
    }
}

fn history(cluster: &dyn Cluster, node: &str) -> String {
    let options = ExecOptions { timeout: TIMEOUT, judges: true, ..ExecOptions::default() };
    let command = Command::Shell("cat /root/.bash_history 2>/dev/null".to_owned());
    // a node that is off, or where nobody has typed yet, has nothing to tell
    cluster
        .exec(node, &command, &options)
        .map_or_else(|_| String::new(), |done| String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Has a command count as typed on a node, where it was run from outside: `swarmlab shell NODE -- COMMAND`.
pub fn note(cluster: &dyn Cluster, node: &str, command: &[String]) {
    let line = crate::journal::command_line(command);
    let script = "printf '%s\\n' \"$1\" >>/root/.bash_history";
    let argv = ["sh", "-c", script, "sh", &line].map(str::to_owned).into();
    // on a node that has just died it is lost, with all else that was typed there
    let _ = cluster.exec(node, &Command::Argv(argv), &ExecOptions { timeout: TIMEOUT, ..ExecOptions::default() });
}

/// A command that an earlier step has as well must have been typed once more than it was for those.
fn told_by(
    lab: &Lab,
    state: &dyn Fn(&Step) -> StepState,
    step: &Step,
    history: &mut dyn FnMut(&str) -> String,
) -> Typed {
    let own = step.commands.iter().filter(|command| command.node != LAB_NODE);
    let typed = own.map(|command| {
        let known = gist(&command.line);
        let before = lab.steps.iter().take(step.number - 1).filter(|step| state(step) == StepState::Done);
        let same = |other: &&lab::Command| other.node == command.node && gist(&other.line) == known;
        let spent = before.flat_map(|step| &step.commands).filter(same).count();
        let history = history(&command.node);
        match history.lines().filter(|line| gist(line).starts_with(&known)).count() > spent {
            true if words(&history).contains(&words(&command.line)) => Typed::Exact,
            true => Typed::Similar,
            false => Typed::No,
        }
    });
    typed.min().unwrap_or_default()
}

/// The words of a text between single spaces, however its lines were broken.
fn words(text: &str) -> String {
    format!(" {} ", text.split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>().join(" "))
}

/// The words before the first option.
fn gist(line: &str) -> Vec<&str> {
    line.split_whitespace().take_while(|word| !word.starts_with(['-', '\'', '"', '$', '|'])).take(WORDS).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_command_is_known_by_its_first_words() {
        let chapter = include_str!("../../../lab/tests/fixtures/sample/chapter.md");
        let text = include_str!("../../../lab/tests/fixtures/sample/lab.toml");
        let lab = lab::parse("c.md", chapter, "labs/chapter-0/lab.toml", text).unwrap();
        let look = lab.step("look").unwrap();
        let typed =
            |history: &str, state: StepState| told_by(&lab, &|_| state, look, &mut |_| history.to_owned()) > Typed::No;
        assert!(typed("docker info\ndocker node ls -q\n", StepState::Open));
        assert!(!typed("docker node inspect self\n", StepState::Open));

        let mut again = lab.clone();
        again.steps.insert(0, look.clone());
        again.steps[1].number = 2;
        let typed = |history: &str| {
            told_by(&again, &|_| StepState::Done, &again.steps[1], &mut |_| history.to_owned()) > Typed::No
        };
        assert!(!typed("docker node ls\n"), "that was for the step before");
        assert!(typed("docker node ls\ndocker ps\ndocker node ls\n"));
    }
}
