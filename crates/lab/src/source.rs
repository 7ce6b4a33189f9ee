//! The unparsed text of a lab: its chapter and its `lab.toml`.

use std::collections::BTreeMap;

use crate::{Diagnostic, Examples, Lab};

/// The inputs of [`crate::parse`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// The lab's id, such as `chapter-3`.
    pub id: String,
    /// The chapter's path, used in diagnostics.
    pub chapter_path: String,
    /// The chapter's text.
    pub chapter: String,
    /// The path of `lab.toml`, used in diagnostics. The name of its directory is the lab's id.
    pub lab_path: String,
    /// The text of `lab.toml`.
    pub lab: String,
}

impl Source {
    /// Parses the lab with [`crate::parse`], or with [`crate::parse_handout`] if `handed_out` is set.
    ///
    /// # Errors
    /// Returns all errors in the lab.
    pub fn parse(&self, handed_out: bool) -> Result<Lab, Vec<Diagnostic>> {
        let parse = if handed_out { crate::parse_handout } else { crate::parse };
        parse(&self.chapter_path, &self.chapter, &self.lab_path, &self.lab)
    }

    /// Returns the example answers of each exercise, by step id. Errors in them are reported by [`parse`](Self::parse).
    pub fn examples(&self) -> BTreeMap<String, Examples> {
        self.steps().map(|step| (step.id, step.examples)).collect()
    }

    /// Returns the weights of each step's checks in order, by step id. A check without a `weight` has 1.
    pub fn weights(&self) -> BTreeMap<String, Vec<u32>> {
        self.steps().map(|step| (step.id, step.weights)).collect()
    }

    fn steps(&self) -> impl Iterator<Item = crate::lab_file::StepFile> {
        let file = crate::lab_file::read(&self.lab_path, &crate::unix_text(&self.lab), false, &mut Vec::new());
        file.into_iter().flat_map(|file| file.steps)
    }
}
