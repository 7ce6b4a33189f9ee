//! What `swarmlab submit` found, as data for the homework page.

use classroom::limits;
use classroom::sheet::facts;
use lab::Status;
use serde::Serialize;

use super::summary;
use crate::active_lab::homework::candidates::{Origin, Work};
use crate::active_lab::homework::preview::Choice;

/// A packed submission.
#[derive(Serialize)]
pub struct Report<'a> {
    /// The name of the `.zip` file in the handout's directory.
    pub file: &'a str,
    pub answers: Vec<Answer>,
    pub warnings: &'a [String],
}

/// The answer to one exercise.
#[derive(Serialize)]
pub struct Answer {
    exercise: String,
    /// Which recorded attempt it is, unless it was taken from the sheet.
    attempt: Option<usize>,
    attempts: usize,
    commands: Vec<Command>,
    /// Empty if the answer wasn't replayed.
    checks: Vec<Check>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Command {
    node: String,
    line: String,
    /// The start of what it printed in the replay.
    output: String,
}

#[derive(Serialize)]
struct Check {
    words: String,
    status: Status,
    /// What a failing check found, unless the student is meant to discover that.
    seen: Option<String>,
}

impl Answer {
    pub fn of(choice: &Choice<'_>, work: &Work<'_>) -> Self {
        let origin = choice.candidates[0].origin;
        let mut warnings = summary::gaps(origin, work);
        warnings.extend(summary::difference(choice));
        if origin == Origin::Sheet && work.has_unused_work() {
            warnings.push("This answer is from sheet.md. It leaves out commands that you typed in the lab.".into());
        }

        let replay = choice.replay.as_ref().map(|replayed| &replayed.replay);
        if let Some(why) = replay.and_then(|replay| replay.trouble.as_ref()) {
            warnings.push(format!("This machine can't test your answer ({why}). This doesn't affect your grade."));
        }

        let checks = replay.iter().flat_map(|replay| &replay.checks).map(|check| Check {
            words: check.words.clone(),
            status: check.status,
            seen: summary::finding(choice, check).map(str::to_owned),
        });
        Self {
            exercise: choice.exercise.id.clone(),
            attempt: if let Origin::Attempt(number) = origin { Some(number) } else { None },
            attempts: work.attempts.iter().filter(|lines| !lines.is_empty()).count(),
            commands: commands(choice),
            checks: checks.collect(),
            warnings,
        }
    }
}

fn commands(choice: &Choice<'_>) -> Vec<Command> {
    match choice.replay.as_ref().map(|replayed| &replayed.replay.commands).filter(|ran| !ran.is_empty()) {
        Some(ran) => ran.iter().map(|ran| Command::new(&ran.node, &ran.command, &ran.output)).collect(),
        None => choice.candidates[0].commands.iter().map(|typed| Command::new(&typed.node, &typed.line, "")).collect(),
    }
}

impl Command {
    fn new(node: &str, line: &str, output: &str) -> Self {
        let output = lab::recording::tidy(output).chars().take(limits::SHOWN_CHARS).collect();
        Self { node: node.to_owned(), line: facts::split(line).0.to_string(), output }
    }
}
