//! A change that a demo asks the reader to make in an editor.
//!
//! A chapter writes it as `edit FILE`, followed by the lines of a unified diff without headers. The parser turns that into a
//! command that applies the diff, so only the code that shows a command has to know about it.

use crate::model::Command;

const START: &str = "edit --apply ";
const OPEN: &str = " <<'END_OF_CHANGE'\n";
const CLOSE: &str = "\nEND_OF_CHANGE";
/// The line between two hunks.
const GAP: &str = "...";

/// A change to a text file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileChange<'a> {
    /// The file's path, absolute or relative to `/root`.
    pub path: &'a str,
    /// Lines that start with a space, `-` or `+`. A `...` line separates hunks.
    pub diff: &'a str,
}

/// The reason why a diff doesn't apply to a file. Each variant has the lines that were looked for.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The file has neither the old lines nor the new ones.
    #[error("the file doesn't have these lines, so make the change by hand:\n{0}")]
    Missing(String),
    /// The old lines appear in several places.
    #[error("the file has these lines more than once, so make the change by hand:\n{0}")]
    Ambiguous(String),
}

impl Command {
    /// Returns the change that this command makes, if the chapter wrote it as `edit FILE` with a diff.
    pub fn file_change(&self) -> Option<FileChange<'_>> {
        let (path, diff) = self.line.strip_circumfix(START, CLOSE)?.split_once(OPEN)?;
        FileChange::new(path, diff)
    }
}

impl<'a> FileChange<'a> {
    /// Returns `None` unless `diff` is a diff that adds or removes a line.
    pub fn new(path: &'a str, diff: &'a str) -> Option<Self> {
        let is_diff = diff.lines().all(|line| line.is_empty() || line == GAP || line.starts_with([' ', '-', '+']));
        (is_diff && diff.lines().any(|line| line.starts_with(['-', '+']))).then_some(Self { path, diff })
    }

    /// Returns the command line for a chapter's `edit FILE` and the lines below it, if those are a diff.
    pub fn command_line(typed: &'a str, below: &'a str) -> Option<String> {
        // In an assignment, the path may have a placeholder such as `@stack@`.
        let is_plain = |path: &&str| path.chars().all(|c| c.is_alphanumeric() || "/._-@".contains(c));
        let Self { path, diff } = Self::new(typed.strip_prefix("edit ").filter(is_plain)?, below)?;
        Some(format!("{START}{path}{OPEN}{diff}{CLOSE}"))
    }

    /// Returns `text` with the change. A hunk that is already there is left alone, and one that only adds lines, without
    /// context, is the whole file. Spaces at the ends of lines don't matter, and Windows line endings are kept.
    pub fn apply(&self, text: &str) -> Result<String, ChangeError> {
        let mut lines: Vec<&str> = text.trim_start_matches('\u{feff}').lines().collect();
        let diff: Vec<&str> = self.diff.lines().collect();
        for hunk in diff.split(|line| *line == GAP).filter(|hunk| !hunk.is_empty()) {
            replace(&mut lines, &without('+', hunk), without('-', hunk))?;
        }

        let ending = if text.contains("\r\n") { "\r\n" } else { "\n" };
        Ok(lines.into_iter().flat_map(|line| [line, ending]).collect())
    }
}

/// Returns one side of a hunk.
fn without<'a>(sign: char, hunk: &[&'a str]) -> Vec<&'a str> {
    hunk.iter().filter(|line| !line.starts_with(sign)).map(|line| line.get(1..).unwrap_or_default()).collect()
}

fn replace<'a>(lines: &mut Vec<&'a str>, old: &[&str], new: Vec<&'a str>) -> Result<(), ChangeError> {
    if old.is_empty() {
        *lines = new;
        return Ok(());
    }

    // Lines that were added next to their context leave the old side intact, inside the new one.
    let done = places(lines, &new);
    let mut open = places(lines, old);
    open.retain(|at| !done.iter().any(|start| start <= at && at + old.len() <= start + new.len()));

    match open[..] {
        [] if done.is_empty() => return Err(ChangeError::Missing(old.join("\n"))),
        [] => {}
        [at] => drop(lines.splice(at..at + old.len(), new)),
        _ => return Err(ChangeError::Ambiguous(old.join("\n"))),
    }
    Ok(())
}

/// Returns the indexes at which `part` starts.
fn places(lines: &[&str], part: &[&str]) -> Vec<usize> {
    let equals = |found: &[&str]| found.iter().zip(part).all(|(a, b)| a.trim_end() == b.trim_end());
    (0..=lines.len()).filter(|at| lines.get(*at..at + part.len()).is_some_and(equals)).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn apply(diff: &str, text: &str) -> Result<String, ChangeError> {
        FileChange::new("f", diff).unwrap().apply(text)
    }

    #[test]
    fn every_change_to_a_small_file_applies_exactly_once() {
        let file = ["a", "b", "c", "d"];
        for (from, to) in (1..=4).flat_map(|from| (from..=4).map(move |to| (from, to))) {
            for added in [&[][..], &["x"], &["x", "y"]].into_iter().filter(|added| from < to || !added.is_empty()) {
                let signed = |sign: &str, lines: &[&str]| lines.iter().flat_map(|line| [sign, line, "\n"]).collect();
                let parts: [String; 3] =
                    [signed(" ", &file[from - 1..from]), signed("-", &file[from..to]), signed("+", added)];
                let expected = [&file[..from], added, &file[to..]].concat().join("\n") + "\n";

                assert_eq!(apply(&parts.concat(), "a\nb\nc\nd").unwrap(), expected);
                assert_eq!(apply(&parts.concat(), &expected).unwrap(), expected);
            }
        }
    }

    #[test]
    fn a_file_as_people_save_it_is_changed_too() {
        assert_eq!(apply("-a\n+b\n...\n c\n\n+d", "\u{feff}a  \r\nc\r\n\r\n").unwrap(), "b\r\nc\r\n\r\nd\r\n");
        assert_eq!(apply("+a\n+ b", "").unwrap(), "a\n b\n");
    }

    #[test]
    fn a_change_without_exactly_one_place_is_refused() {
        assert_eq!(apply(" a\n+b", "c\n"), Err(ChangeError::Missing("a".into())));
        assert_eq!(apply("-a\n+b", "a\na\n"), Err(ChangeError::Ambiguous("a".into())));
        assert_eq!(FileChange::command_line("edit f", "edit needs a terminal."), None);
    }
}
