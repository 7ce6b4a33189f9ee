//! The chapters that an assignment takes exercises from, with their files, as one release had them.

use std::collections::BTreeMap;
use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;
use lab::{Diagnostic, Source};
use serde::{Deserialize, Serialize};

use super::markdown::{Reader, linked_files};
use super::stored;
use crate::{Files, limits};

/// The version of a handout's copy of the chapters.
const FORMAT_VERSION: u64 = 1;

/// The file beside a `lab.toml` that has the context of its exercises, for handouts.
pub const CONTEXT: &str = "context.md";
/// Where a copied chapter is taken to be, for resolving its links.
pub const CHAPTER_DIR: &str = "book/src";
/// The directory of a [`Chapter`] that has its pictures and includes.
pub(super) const LINKED: &str = "linked";

/// Chapters of a book.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Book {
    /// The chapters by id.
    pub chapters: BTreeMap<String, Chapter>,
    /// In a handout, the `lab.toml` of each custom lab whose set-up needs the solution of an exercise that isn't assigned.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) set_up: BTreeMap<String, String>,
}

/// A copy of a chapter. Its files are kept as text, so it carries every key of `lab.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Chapter {
    /// The book that it was copied from.
    pub provenance: Provenance,
    /// The number of checks that each exercise had in the release before. Release 0.2.0 only appended checks, and accepted
    /// `weights` that were written for 0.1.0. This is empty for any other release.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub earlier_checks: BTreeMap<String, usize>,
    /// `chapter.md`, `lab.toml`, `fixtures/`, and perhaps [`CONTEXT`] and [`LINKED`].
    #[serde(with = "stored::files")]
    pub(super) files: Files,
}

/// The book that a [`Chapter`] was copied from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Provenance {
    /// The book of the swarmlab that made the copy.
    BuiltIn,
    /// The book of this earlier release.
    Release(String),
    /// A teacher's own book.
    Own,
}

impl Book {
    /// The path of the book in a handout. The file is compressed, because the set-up of one exercise can be the solution of
    /// another, which a student shouldn't see by accident.
    pub const FILE: &str = "exercises/book.frozen";

    /// The `format_version` of a handout that has a [`FILE`](Self::FILE). Releases up to 0.2.0 refuse it, which keeps them from
    /// setting their own book's exercises instead.
    pub const HANDOUT_VERSION: i64 = 2;

    /// Reads a handout's [`FILE`](Self::FILE). `packed` is `None` if the file is missing.
    pub fn unpack(packed: Option<&[u8]>) -> Result<Self, Diagnostic> {
        let remedy = "the file as it was handed out; copy it from the handout's .zip";
        let refuse = |found: String| Diagnostic::new(Self::FILE, 1, found, remedy);
        let packed = packed.ok_or_else(|| refuse("the file is missing".into()))?;

        let mut json = Vec::new();
        let mut decoder = ZlibDecoder::new(packed).take(limits::FROZEN_BYTES as u64 + 1);
        decoder.read_to_end(&mut json).map_err(|error| refuse(format!("the file is damaged ({error})")))?;
        stored::read(Self::FILE, FORMAT_VERSION, &json, remedy)
    }

    pub(super) fn pack(&self) -> Vec<u8> {
        // Writing to memory can't fail.
        let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
        encoder
            .write_all(stored::write(FORMAT_VERSION, self).as_bytes())
            .and_then(|()| encoder.finish())
            .unwrap_or_default()
    }

    /// Returns the text and the `lab.toml` of a chapter.
    pub fn source(&self, id: &str) -> Option<Source> {
        let files = &self.chapters.get(id)?.files;
        let text = |path: &str| Some(String::from_utf8_lossy(files.get(path)?).into_owned());
        Some(Source {
            id: id.to_owned(),
            chapter_path: format!("book/src/{id}.md"),
            chapter: text("chapter.md")?,
            lab_path: format!("labs/{id}/lab.toml"),
            lab: text("lab.toml")?,
        })
    }

    /// Returns the files that a chapter's nodes see in `/lab`.
    pub fn fixtures(&self, id: &str) -> Option<Files> {
        Some(self.chapters.get(id)?.files.below("fixtures"))
    }

    /// Returns whether every chapter is the one that `release` would have used.
    pub fn is_from(&self, release: &str) -> bool {
        self.chapters.values().all(|chapter| match &chapter.provenance {
            Provenance::BuiltIn => false,
            Provenance::Release(name) => name == release,
            Provenance::Own => true,
        })
    }

    /// Returns whether any chapter comes with swarmlab, and may therefore differ between releases.
    pub fn depends_on_release(&self) -> bool {
        self.chapters.values().any(|chapter| chapter.provenance != Provenance::Own)
    }
}

impl Chapter {
    /// Copies a chapter. `fixtures` are the files that its nodes see in `/lab`.
    pub fn new(provenance: Provenance, text: &str, lab: &str, fixtures: &Files) -> Self {
        let mut files = Files::new();
        files.text("chapter.md", text);
        files.text("lab.toml", lab);
        for (path, content) in fixtures.iter() {
            files.raw(&format!("fixtures/{path}"), content);
        }
        Self { provenance, earlier_checks: BTreeMap::new(), files }
    }

    /// Adds the lab's [`CONTEXT`] file.
    pub fn add_context(&mut self, context: &str) {
        self.files.text(CONTEXT, context);
    }

    /// Adds the pictures and includes. `read` gets their paths as if the chapter were in [`CHAPTER_DIR`].
    pub fn add_linked_files(&mut self, read: &mut Reader<'_>) {
        let texts =
            ["chapter.md", CONTEXT].map(|path| String::from_utf8_lossy(self.files.get(path).unwrap_or_default()));
        for (path, content) in linked_files(&texts.join("\n\n"), CHAPTER_DIR, read).iter() {
            self.files.raw(&format!("{LINKED}/{path}"), content);
        }
    }
}
