//! Parses the lists of commands in `lab.toml`: solutions, resets and example answers.

use toml::Spanned;
use toml::de::DeValue;

use crate::chapter::prompt;
use crate::limits;
use crate::model::Command;
use crate::table::{Sink, Table, cut, describe};

/// The keys of a `solution` or `reset` command that is written as a table.
pub const LINE_KEYS: &[&str] = &["run", "node", "exit", "save"];

/// Parses one command or a list of them: `solution = "cmd"`, or `["manager1$ cmd", { run = "cmd", node = "worker1",
/// save = "TOKEN", exit = 1 }]`.
pub(crate) fn commands(table: &Table<'_, '_>, key: &str, node: Option<&str>, sink: &mut Sink<'_>) -> Vec<Command> {
    let Some(value) = table.raw(key) else { return Vec::new() };
    let entries: Vec<&Spanned<DeValue<'_>>> = match value.get_ref() {
        DeValue::Array(list) => list.iter().collect(),
        _ => vec![value],
    };
    if entries.is_empty() || entries.len() > limits::COMMANDS {
        let line = table.line_of(key, sink);
        let found = format!("`{key}` in {} has {} commands", table.name, entries.len());
        sink.report(line, found, format!("1 to {} commands", limits::COMMANDS));
        return Vec::new();
    }

    let mut commands = Vec::new();
    for entry in entries {
        let source_line = sink.lines.at(entry.span().start);
        let command = match entry.get_ref() {
            DeValue::String(text) => from_text(text, node, source_line),
            DeValue::Table(map) => {
                let entry = Table::new(format!("a `{key}` command in {}", table.name), source_line, map);
                let Some(command) = from_table(&entry, node, sink) else { continue };
                command
            }
            other => {
                let found =
                    format!("a `{key}` command in {} has the wrong type: it is {}", table.name, describe(other));
                sink.report(
                    source_line,
                    found,
                    "a string such as \"manager1$ docker node ls\", or a table { run, node, exit, save }",
                );
                continue;
            }
        };

        if command.line.is_empty() || command.line.len() > limits::COMMAND_BYTES {
            let found = format!("a `{key}` command in {} is {} bytes long", table.name, command.line.len());
            sink.report(source_line, found, format!("1 to {} bytes", limits::COMMAND_BYTES));
            continue;
        }
        commands.push(command);
    }
    commands
}

/// Parses a command that may start with a prompt.
fn from_text(text: &str, default_node: Option<&str>, source_line: usize) -> Command {
    let default_node = default_node.unwrap_or("manager1");
    let (node, line) = prompt(text).unwrap_or((default_node, text));
    Command::new(node.to_owned(), line.trim().to_owned(), source_line)
}

/// Parses `{ run, node, exit, save }`.
fn from_table(table: &Table<'_, '_>, default_node: Option<&str>, sink: &mut Sink<'_>) -> Option<Command> {
    table.only(LINE_KEYS, sink);
    let run = table.required_text("run", "`run = \"docker ...\"`", sink)?;

    let mut command = from_text(&run, default_node, table.line);
    if let Some(node) = table.text("node", sink) {
        command.node = node;
    }
    command.exit = table.number("exit", 0..=255, sink).unwrap_or(0);
    command.save = table.text("save", sink);

    if let Some(name) = &command.save
        && !is_variable_name(name)
    {
        let found = format!("`save = \"{}\"`", cut(name));
        sink.report(table.line_of("save", sink), found, "an uppercase variable name, such as `WORKER_TOKEN`");
    }
    Some(command)
}

fn is_variable_name(name: &str) -> bool {
    name.len() <= 40 && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
}
