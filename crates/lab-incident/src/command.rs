//! The commands in a data file. They are written as in `lab.toml`, with two additions: the prompt `each$` stands for every
//! node, and `edit FILE` may be followed by a diff, as in a chapter.

use lab::{Command, FileChange};
use toml::{Table, Value};

use crate::draw::Draw;
use crate::format::Line;

/// The prompt of a command that runs on every node.
const EACH: &str = "each";

/// Returns the commands that these lines stand for in one incident.
pub(crate) fn resolve<'l>(lines: impl IntoIterator<Item = &'l Line>, draw: &Draw<'_>) -> Vec<Command> {
    let mut commands = Vec::new();
    for line in lines {
        let (text, save) = match line {
            Line::Plain(text) => (draw.fill(text), None),
            Line::Saving { run, save } => (draw.fill(run), Some(save.clone())),
        };

        let (prompt, typed) = split_prompt(&text);
        let edit = typed.split_once('\n').and_then(|(first, diff)| FileChange::command_line(first, diff));
        let line = edit.unwrap_or_else(|| typed.to_owned());

        let nodes = if prompt == EACH { draw.nodes() } else { vec![prompt.to_owned()] };
        let on =
            |node| Command { node, line: line.clone(), source_line: 1, exit: 0, save: save.clone(), recording: None };
        commands.extend(nodes.into_iter().map(on));
    }
    commands
}

/// Splits a line into its node and its command. Without a prompt, the node is the first manager.
pub(crate) fn split_prompt(text: &str) -> (&str, &str) {
    let prompted = text.split_once("$ ").filter(|(node, _)| lab::is_id(node));
    let (node, typed) = prompted.unwrap_or(("manager1", text));
    (node, typed.trim_end_matches('\n'))
}

/// Returns commands in the form that `lab.toml` has.
pub(crate) fn to_toml(commands: &[Command]) -> Value {
    let entry = |command: &Command| {
        let run = Value::from(format!("{}$ {}", command.node, command.line));
        match &command.save {
            Some(name) => Table::from_iter([("run".to_owned(), run), ("save".to_owned(), name.as_str().into())]).into(),
            None => run,
        }
    };
    Value::Array(commands.iter().map(entry).collect())
}

/// Returns commands as a reader would type them.
pub(crate) fn to_text(commands: &[Command]) -> String {
    let shown = |command: &Command| match (command.file_change(), &command.save) {
        (Some(change), _) => format!("{}$ edit {}\n{}", command.node, change.path, change.diff),
        (None, Some(name)) => format!("{}$ {}   # prints ${name}", command.node, command.line),
        (None, None) => format!("{}$ {}", command.node, command.line),
    };
    commands.iter().map(shown).collect::<Vec<_>>().join("\n")
}
