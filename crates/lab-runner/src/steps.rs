//! Finds a step by the id or number that a user typed, and labels it for readers.

use lab::{Command, Lab, Step, suggestion};

use crate::error::CliError;

/// Returns the step with this id or number. The error suggests similar ids.
pub fn find_step<'l>(lab: &'l Lab, id: &str) -> Result<&'l Step, CliError> {
    if let Ok(number) = id.parse::<usize>() {
        let last = lab.steps.len();
        let step = number.checked_sub(1).and_then(|at| lab.steps.get(at));
        return step.ok_or_else(|| {
            CliError::usage(format!("no step {number} in {}; its steps are numbered 1 to {last}", lab.id))
        });
    }
    let known: Vec<&str> = lab.steps.iter().map(|s| s.id.as_str()).collect();
    lab.step(id).ok_or_else(|| CliError::usage(format!("no step `{id}` in {}{}", lab.id, suggestion(id, &known))))
}

/// Returns a step's position, as in `Step 5 of 17`. An exercise is counted among the exercises: `Exercise 2 of 3`.
pub fn position(lab: &Lab, step: &Step) -> String {
    if step.kind == lab::StepKind::Demo {
        return format!("Step {} of {}", step.number, lab.steps.len());
    }

    let exercises = lab.steps.iter().filter(|other| other.kind == step.kind);
    let number = exercises.clone().filter(|other| other.number <= step.number).count();
    format!("Exercise {number} of {}", exercises.count())
}

/// What stands in for the title of a step while the reader predicts its result.
pub const PREDICTION_TITLE: &str = "What do you expect?";

/// Returns what a reader types for a command. For a change to a file, that opens the editor.
pub fn as_typed(command: &Command) -> String {
    command.file_change().map_or_else(|| command.line.clone(), |change| format!("edit {}", change.path))
}

/// Formats a command for a terminal, with its prompt. `line` is its text in the reader's lab. Further lines are indented by two
/// spaces.
pub fn with_prompt(command: &Command, line: &str) -> String {
    match command.file_change() {
        Some(change) => format!("{}$ {}\n  {}", command.node, as_typed(command), change.diff.replace('\n', "\n  ")),
        None => format!("{}$ {}", command.node, line.replace('\n', "\n  > ")),
    }
}

/// Returns what stands in place of the commands that the reader is asked to write, in Markdown.
pub fn your_turn(step: &Step) -> String {
    let mut nodes: Vec<String> = Vec::new();
    for command in &step.commands {
        let node = format!("`{}`", command.node);
        if !nodes.contains(&node) {
            nodes.push(node);
        }
    }

    let what = if step.commands.len() == 1 { "command" } else { "commands" };
    format!("**Your turn:** type the {what} yourself, on {}.", nodes.join(", "))
}
