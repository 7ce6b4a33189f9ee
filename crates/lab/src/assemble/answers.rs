//! Copies the tables of `answers.toml` to the end of their steps in `lab.toml`.

use core::ops::Range;
use std::io::ErrorKind;

use super::{Edit, LAB_FILE, ORIGIN, ReadFile, Value, beside, elements, string};
use crate::diagnostic::Lines;
use crate::table::{Sink, Table, cut};
use crate::{Diagnostic, Source, lab_file, limits};

const FILE: &str = "answers.toml";
const EXAMPLE_KEYS: [&str; 3] = ["wrong", "alternative", "survivor"];

/// The examples of one step.
struct Section {
    step: String,
    /// The line of its `[[step]]`.
    line: usize,
    /// The bytes of the examples' tables.
    range: Range<usize>,
}

/// Returns the insertions into `lab`, which is the text that `steps` were parsed from.
pub(super) fn edits(
    source: &Source,
    lab: &str,
    steps: &[Value<'_>],
    read: ReadFile<'_>,
    found: &mut Vec<Diagnostic>,
) -> Vec<Edit> {
    let path = beside(&source.lab_path, FILE);
    let text = match read(&format!("{}/{FILE}", source.id)) {
        Ok(text) => crate::unix_text(&text),
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            found.push(Diagnostic::new(&path, 1, format!("cannot read the file: {error}"), "a UTF-8 text file"));
            return Vec::new();
        }
    };

    let mut sink = Sink::new(&path, &text, found);
    let lab_lines = Lines::new(lab);
    let mut edits = Vec::new();
    for section in sections(&text, &mut sink) {
        let Some(index) = find_step(&section, lab, steps, &mut sink) else { continue };
        let end = end_of_step(lab, steps, index);

        // These markers let diagnostics point to the file and line that the text came from.
        let enter = format!("{ORIGIN}{FILE}:{}", sink.line(section.range.start));
        let leave = format!("{ORIGIN}{LAB_FILE}:{}", lab_lines.at(end));
        let tables = &text[section.range];
        edits.push(Edit { range: end..end, text: format!("\n{enter}\n{tables}\n{leave}\n") });
    }
    edits
}

/// Splits `answers.toml` by step. The examples themselves are validated when the assembled lab is parsed.
fn sections(text: &str, sink: &mut Sink<'_>) -> Vec<Section> {
    let Some(document) = lab_file::document(text, sink) else { return Vec::new() };
    let top = Table::new(FILE, 1, document.get_ref());
    top.only(&["format_version", "step"], sink);
    lab_file::validate_version(&top, sink);

    let steps = elements(top.raw("step"));
    let tables = top.tables("step", limits::STEPS, sink);
    let mut sections = Vec::new();
    for (index, table) in tables.iter().enumerate() {
        table.only(&[&["id"][..], &EXAMPLE_KEYS].concat(), sink);
        let Some(step) = table.required_text("id", "the id of an exercise in lab.toml", sink) else { continue };
        let Some(start) = start_of_examples(text, table, sink) else { continue };
        sections.push(Section { step, line: table.line, range: start..end_of_step(text, steps, index) });
    }
    sections
}

/// Returns the offset of a step's first example. Only tables with a header can be copied into another file.
fn start_of_examples(text: &str, step: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<usize> {
    let mut starts = Vec::new();
    for key in EXAMPLE_KEYS {
        let Some(value) = step.raw(key) else { continue };
        match elements(Some(value)).first() {
            Some(first) if has_header(text, first) => starts.push(first.span().start),
            _ => step.wrong(key, value, &format!("tables that each have a `[[step.{key}]]` header"), sink),
        }
    }
    starts.into_iter().min()
}

/// Returns the index of the step that a section belongs to, or reports that there is none.
fn find_step(section: &Section, lab: &str, steps: &[Value<'_>], sink: &mut Sink<'_>) -> Option<usize> {
    let id = section.step.as_str();
    let index = steps.iter().position(|step| has_header(lab, step) && string(step, "id") == Some(id));

    if index.is_none() {
        let found = format!("the step `{}` has no [[step]] in {LAB_FILE}", cut(id));
        let diagnostic = Diagnostic::new(sink.file, section.line, found, "the id of an exercise");
        sink.found.push(diagnostic.did_you_mean(id, steps.iter().filter_map(|step| string(step, "id"))));
    }
    index
}

fn has_header(text: &str, table: &Value<'_>) -> bool {
    table.get_ref().is_table() && text[table.span().start..].starts_with("[[")
}

fn end_of_step(text: &str, steps: &[Value<'_>], index: usize) -> usize {
    steps.get(index + 1).map_or(text.len(), |next| next.span().start)
}
