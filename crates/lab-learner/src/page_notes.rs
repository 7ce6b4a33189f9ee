//! A reader's unsaved files and quiz results. A browser keeps its storage apart for each port, so `swarmlab serve` keeps
//! them beside the progress. Only pages know what an entry means.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use versioned_file::FileFormat;

use crate::progress_file;
use lab_runner::error::CliError;

const FILE: &str = "page.json";
const FORMAT: FileFormat = FileFormat { name: "the file of drafts and quiz results", version: 1, max_bytes: 16 << 20 };

/// Entries by their keys. In a change, null removes one.
pub type Entries = Map<String, Value>;

/// What a page keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// The editor's unsaved text, by file.
    Drafts,
    /// The answers, by chapter.
    Quizzes,
}

#[derive(Serialize, Deserialize)]
struct Notes {
    format_version: u32,
    /// By the book's title.
    books: BTreeMap<String, BTreeMap<Kind, Entries>>,
}

/// Applies a page's changes, and returns all of the book's entries of that kind.
pub fn sync(book: String, kind: Kind, changes: Entries) -> Result<Entries, CliError> {
    let folder = progress_file::folder()?;
    let _lock = progress_file::lock(&folder, "page.lock")?;
    apply(&folder.join(FILE), book, kind, changes)
}

#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
fn apply(path: &Path, book: String, kind: Kind, changes: Entries) -> Result<Entries, CliError> {
    let stored = FORMAT.read(path).map_err(|error| CliError::explained(error.with_remedy("move it away"), error))?;
    let mut notes = stored.unwrap_or(Notes { format_version: FORMAT.version, books: BTreeMap::new() });
    let entries = notes.books.entry(book).or_default().entry(kind).or_default();
    if changes.is_empty() {
        return Ok(entries.clone());
    }

    entries.extend(changes);
    entries.retain(|_, entry| !entry.is_null());
    let entries = entries.clone();

    let json = serde_json::to_vec(&notes).map_err(CliError::other)?;
    if json.len() as u64 > FORMAT.max_bytes {
        return Err(CliError::usage("your unsaved files take more than 16 MiB; save or discard some of them"));
    }
    atomic_file::write_private(path, &json).map_err(CliError::io("cannot store your drafts and quiz results"))?;
    Ok(entries)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods)]
    use super::*;

    #[test]
    fn a_change_leaves_other_entries_and_an_unreadable_file_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let change = |kind, json| apply(&path, "swarmlab".into(), kind, serde_json::from_str(json).unwrap());
        std::fs::write(&path, include_str!("page_notes-1.json")).unwrap();

        assert_eq!(change(Kind::Quizzes, r#"{"chapter-2":{}}"#).unwrap().len(), 2);
        assert!(change(Kind::Quizzes, r#"{"chapter-1":null}"#).unwrap().keys().eq(["chapter-2"]));
        assert_eq!(change(Kind::Drafts, "{}").unwrap()["chapter-10/manager1:/root/a"]["text"], "tea");

        for unreadable in ["{", r#"{"format_version":2}"#] {
            std::fs::write(&path, unreadable).unwrap();
            assert!(change(Kind::Drafts, r#"{"a":{}}"#).unwrap_err().to_string().contains(FILE));
            assert_eq!(std::fs::read_to_string(&path).unwrap(), unreadable);
        }
    }
}
