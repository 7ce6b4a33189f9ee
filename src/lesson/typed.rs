//! Which commands of a demo its learner has typed: all that tells of steps which only show something. The nodes' shells
//! write each command into their history when it has ended.

use std::collections::BTreeMap;
use std::time::Duration;

use lab::{Evidence, LAB_NODE, Lab, Step, Typed};

use crate::engine::{Cluster, Command, ExecOptions};
use crate::session::{Session, StepState};
use crate::support::Failure;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Words by which a command is known: `docker node inspect`. What follows people put in their own way.
const WORDS: usize = 3;

/// What the histories show of this demo's commands.
pub fn of(cluster: &dyn Cluster, lab: &Lab, session: &Session, step: &Step) -> Typed {
    let progress = |step: &Step| session.step(&lab.id, &step.id);
    match step.commands.iter().all(|command| command.node == LAB_NODE) {
        // Commands on the learner's own machine leave no history, but `swarmlab fault` notes its step.
        true if progress(step).struck => Typed::Exact,
        true => Typed::No,
        false => told_by(lab, &|step| progress(step).state, step, &mut |node| history(cluster, node)),
    }
}

/// Of the steps that were passed by, those whose commands were typed are done.
pub fn credit(cluster: &dyn Cluster, lab: &Lab) -> Result<(), Failure> {
    let session = Session::load()?;
    let state = |step: &Step| session.step(&lab.id, &step.id).state;
    let mut read: BTreeMap<String, String> = BTreeMap::new();
    let mut history = |node: &str| read.entry(node.to_owned()).or_insert_with(|| history(cluster, node)).clone();
    let passed = lab.steps.iter().filter(|step| state(step) == StepState::PassedBy);
    let typed: Vec<&Step> = passed
        .filter(|step| {
            let mut evidence = Evidence::default();
            evidence.typed = told_by(lab, &state, step, &mut history);
            evidence.credits(step)
        })
        .collect();
    if !typed.is_empty() {
        Session::edit(|session| {
            for step in typed {
                session.step_mut(&lab.id, &step.id).state = StepState::Done;
            }
        })?;
    }
    Ok(())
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
        let chapter = include_str!("../../crates/lab/tests/fixtures/sample/chapter.md");
        let text = include_str!("../../crates/lab/tests/fixtures/sample/lab.toml");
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
