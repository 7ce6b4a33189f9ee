//! Assembles a lab's files into one self-contained `lab.toml`.
//!
//! A lab may keep its example answers in `answers.toml`, and the programs of its checks in scripts. Both are inlined
//! before anything else reads the lab, so the code that parses, freezes, redacts or publishes it sees a single layout.
//! Comments in the assembled text record where its lines came from, so that errors point into the author's files.

mod answers;
mod script;

use core::ops::Range;
use std::io;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::table::Sink;
use crate::{Diagnostic, Source, limits};

const LAB_FILE: &str = "lab.toml";
/// The start of a comment such as `#:origin answers.toml:12`, which says where the next line came from.
const ORIGIN: &str = "#:origin ";

type ReadFile<'a> = &'a dyn Fn(&str) -> io::Result<String>;
type Value<'t> = Spanned<DeValue<'t>>;

/// New text for a range of `lab.toml`.
struct Edit {
    range: Range<usize>,
    text: String,
}

impl Source {
    /// Inlines the lab's `answers.toml`, if it has one, and the scripts that its checks name.
    ///
    /// `read` returns a file by its path in `labs/`, such as `chapter-9/answers.toml`. No path contains `..`.
    ///
    /// # Errors
    /// Returns the errors that prevent inlining. All others are left to [`parse`](Self::parse).
    pub fn assemble(mut self, read: &dyn Fn(&str) -> io::Result<String>) -> Result<Self, Vec<Diagnostic>> {
        if self.lab.len() > limits::LAB_BYTES {
            return Ok(self);
        }
        let text = crate::unix_text(&self.lab);
        let Ok(document) = DeTable::parse(&text) else { return Ok(self) };
        let steps = elements(document.get_ref().get("step"));

        let mut found = Vec::new();
        let mut sink = Sink::new(&self.lab_path, &text, &mut found);
        let mut edits = script::edits(&self.id, &text, steps, read, &mut sink);
        edits.extend(answers::edits(&self, &text, steps, read, &mut found));
        if !found.is_empty() {
            return Err(found);
        }

        self.lab = apply(&text, edits);
        Ok(self)
    }

    /// Points a diagnostic about a line of the assembled lab to the file and line that the author wrote.
    /// [`parse`](Self::parse) already does this for its own diagnostics.
    pub fn locate(&self, diagnostic: &mut Diagnostic) {
        locate(&self.lab_path, &self.lab, diagnostic);
    }
}

pub(crate) fn locate(lab_path: &str, assembled: &str, diagnostic: &mut Diagnostic) {
    if diagnostic.file != lab_path {
        return;
    }

    let lines_above: Vec<&str> = assembled.lines().take(diagnostic.line.saturating_sub(1)).collect();
    for (distance, line) in lines_above.into_iter().rev().enumerate() {
        if let Some((file, first_line)) = parse_origin(line) {
            diagnostic.file = beside(lab_path, file);
            diagnostic.line = first_line.saturating_add(distance);
            return;
        }
    }
}

fn parse_origin(comment: &str) -> Option<(&str, usize)> {
    let (file, line) = comment.strip_prefix(ORIGIN)?.split_once(':')?;
    Some((file, line.parse().ok()?))
}

/// Returns the path of a file in the same directory as `lab.toml`.
fn beside(lab_path: &str, file: &str) -> String {
    format!("{}{file}", lab_path.strip_suffix(LAB_FILE).unwrap_or_default())
}

fn apply(text: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|edit| edit.range.start);

    let mut edited = text.to_owned();
    for edit in edits.into_iter().rev() {
        edited.replace_range(edit.range, &edit.text);
    }
    edited
}

/// Returns the elements of an array. Anything else has none.
fn elements<'v, 't>(value: Option<&'v Value<'t>>) -> &'v [Value<'t>] {
    match value.map(Spanned::get_ref) {
        Some(DeValue::Array(array)) => array,
        _ => &[],
    }
}

fn string<'v>(table: &'v Value<'_>, key: &str) -> Option<&'v str> {
    table.get_ref().get(key)?.get_ref().as_str()
}
