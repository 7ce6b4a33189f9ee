//! Replaces each check's `script` with a `run` that holds the script's text.
//!
//! A node gets that text as the argument of its shell, so there is no file that a learner could change.

use std::collections::BTreeMap;

use toml::de::DeValue;

use super::{Edit, ReadFile, Value, elements, string};
use crate::table::{Sink, Table, cut};
use crate::{is_id, limits};

const EXPECTED_FILE: &str = "`checks/NAME.sh` in the lab's directory, or `../checks/NAME.sh` for a script that labs \
                             share (NAME has lowercase letters, digits and `-`)";

/// The value of `script`: a file, and the text for each `@NAME@` in it.
struct Reference {
    file: String,
    values: BTreeMap<String, String>,
    line: usize,
}

/// Returns the replacements in `lab`, which is the text that `steps` were parsed from.
pub(super) fn edits(id: &str, lab: &str, steps: &[Value<'_>], read: ReadFile<'_>, sink: &mut Sink<'_>) -> Vec<Edit> {
    let mut edits = Vec::new();
    for step in steps {
        let given = elements(step.get_ref().get("given"));
        let checks = elements(step.get_ref().get("check"));
        for check in given.iter().chain(checks).filter(|check| string(check, "kind") == Some("command")) {
            edits.extend(inline(id, lab, check, read, sink));
        }
    }
    edits
}

fn inline(id: &str, lab: &str, check: &Value<'_>, read: ReadFile<'_>, sink: &mut Sink<'_>) -> Option<Edit> {
    let check = check.get_ref().as_table()?;
    let (key, value) = check.get_key_value("script")?;
    let reference = Reference::parse(lab, value, sink)?;
    if check.contains_key("run") {
        sink.report(reference.line, "the check has both `run` and `script`", "only one of them");
        return None;
    }

    let script = reference.load(id, read, sink)?;
    let program = reference.fill(without_header(&script), sink)?;

    // A JSON string is also a TOML string, and takes a single line. The lines below keep their numbers.
    let quoted = serde_json::Value::from(program);
    let range = key.span().start..value.span().end;
    let line_breaks: String = lab[range.clone()].matches('\n').collect();
    Some(Edit { range, text: format!("run = {quoted}{line_breaks}") })
}

impl Reference {
    /// Parses `"FILE"` or `{ file = "FILE", NAME = "text" }`.
    fn parse(lab: &str, value: &Value<'_>, sink: &mut Sink<'_>) -> Option<Self> {
        let line = sink.line(value.span().start);
        let table = match value.get_ref() {
            DeValue::String(file) => return Some(Self { file: file.to_string(), values: BTreeMap::new(), line }),
            DeValue::Table(map) if lab[value.span()].starts_with('{') => Table::new("`script`", line, map),
            _ => {
                sink.report(line, "invalid `script`", "a quoted path, or `{ file = \"PATH\", NAME = \"text\" }`");
                return None;
            }
        };

        let file = table.required_text("file", EXPECTED_FILE, sink)?;
        let mut values = BTreeMap::new();
        for (name, _) in table.entries().filter(|(name, _)| *name != "file") {
            values.insert(name.to_owned(), table.text(name, sink)?);
        }
        Some(Self { file, values, line })
    }

    /// Reads the script for the lab `id`.
    fn load(&self, id: &str, read: ReadFile<'_>, sink: &mut Sink<'_>) -> Option<String> {
        let Some(path) = self.path_in_labs(id) else {
            sink.report(self.line, format!("invalid script path `{}`", cut(&self.file)), EXPECTED_FILE);
            return None;
        };

        match read(&path) {
            Ok(text) => Some(crate::unix_text(&text)),
            Err(error) => {
                sink.report(self.line, format!("cannot read the script `{}`: {error}", self.file), EXPECTED_FILE);
                None
            }
        }
    }

    /// Returns the file's path in `labs/`, or `None` unless it's directly in one of the two `checks` directories.
    fn path_in_labs(&self, id: &str) -> Option<String> {
        match self.file.strip_suffix(".sh")?.rsplit_once('/')? {
            ("checks", name) if is_id(name) => Some(format!("{id}/checks/{name}.sh")),
            ("../checks", name) if is_id(name) => Some(format!("checks/{name}.sh")),
            _ => None,
        }
    }

    /// Replaces the placeholders in `script`. Every placeholder must have a value, and every value must be used.
    fn fill(&self, script: &str, sink: &mut Sink<'_>) -> Option<String> {
        let file = &self.file;
        for name in self.values.keys().filter(|name| !is_id(name) || !script.contains(&format!("@{name}@"))) {
            let found = format!("the script `{file}` has no placeholder `@{}@`", cut(name));
            sink.report(self.line, found, "values only for the script's placeholders");
        }

        let mut program = String::new();
        let mut rest = script;
        while program.len() <= limits::COMMAND_BYTES
            && let Some((before, name, after)) = split_at_placeholder(rest)
        {
            let Some(value) = self.values.get(name) else {
                let found = format!("the script `{file}` needs a value for `@{name}@`");
                sink.report(self.line, found, format!("`script = {{ file = \"{file}\", {name} = \"...\" }}`"));
                return None;
            };
            program.extend([before, value]);
            rest = after;
        }
        program.push_str(rest);

        if program.trim().is_empty() || program.len() > limits::COMMAND_BYTES {
            let expected = format!("1 to {} bytes", limits::COMMAND_BYTES);
            sink.report(self.line, format!("the script `{file}` is empty or too long"), expected);
            return None;
        }
        Some(program)
    }
}

/// Returns the text before the first `@NAME@`, the name, and the text after it.
fn split_at_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    for (start, _) in text.match_indices('@') {
        let (name, after) = text[start + 1..].split_once('@')?;
        if is_id(name) {
            return Some((&text[..start], name, after));
        }
    }
    None
}

/// Removes the first paragraph if it has only comments. It's meant for authors and linters, not for reports.
fn without_header(script: &str) -> &str {
    match script.split_once("\n\n") {
        Some((header, program)) if header.lines().all(|line| line.starts_with('#')) => program,
        _ => script,
    }
}
