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
    let mut out = Vec::new();
    for entry in entries {
        let source_line = sink.lines.at(entry.span().start);
        let plain = |text: &str| {
            let (named, line) = prompt(text).map_or((None, text), |(n, l)| (Some(n), l));
            Command {
                node: named.or(node).unwrap_or("manager1").to_owned(),
                line: line.trim().to_owned(),
                source_line,
                exit: 0,
                save: None,
                recording: None,
            }
        };
        let command = match entry.get_ref() {
            DeValue::String(text) => plain(text),
            DeValue::Table(map) => {
                let line = Table::new(format!("a `{key}` command in {}", table.name), source_line, map);
                line.only(LINE_KEYS, sink);
                if !line.has("run") {
                    line.missing("run", "`run = \"docker ...\"`", sink);
                    continue;
                }
                let Some(run) = line.text("run", sink) else { continue };
                let mut command = plain(&run);
                if let Some(node) = line.text("node", sink) {
                    command.node = node;
                }
                command.exit = line.integer("exit", 0..=255, sink).and_then(|e| i32::try_from(e).ok()).unwrap_or(0);
                command.save = line.text("save", sink);
                let variable = |n: &str| n.bytes().all(|b| b.is_ascii_uppercase() || b == b'_') && n.len() <= 40;
                if let Some(name) = command.save.as_deref().filter(|n| !variable(n)) {
                    let save_line = line.line_of("save", sink);
                    sink.report(
                        save_line,
                        format!("`save = \"{}\"`", cut(name)),
                        "an uppercase variable name, such as `WORKER_TOKEN`",
                    );
                }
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
        out.push(command);
    }
    out
}
