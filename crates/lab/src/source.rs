//! A lab's two files as they are, not yet parsed.

use std::collections::BTreeMap;

use crate::{Diagnostic, Examples, Lab};

/// The texts that [`crate::parse`] joins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// `chapter-3`.
    pub id: String,
    /// How the chapter's file is called in messages.
    pub chapter_path: String,
    /// The chapter's text.
    pub chapter: String,
    /// How `lab.toml` is called in messages; the name of its folder is the lab's id.
    pub lab_path: String,
    /// The text of `lab.toml`.
    pub lab: String,
}

impl Source {
    /// As [`crate::parse`]; `handed_out` as [`crate::parse_handout`].
    ///
    /// # Errors
    /// Everything that is wrong with the lab.
    pub fn parse(&self, handed_out: bool) -> Result<Lab, Vec<Diagnostic>> {
        let parse = if handed_out { crate::parse_handout } else { crate::parse };
        parse(&self.chapter_path, &self.chapter, &self.lab_path, &self.lab)
    }

    /// The example answers of each exercise, by step id. Mistakes in them are reported by [`parse`](Self::parse).
    pub fn examples(&self) -> BTreeMap<String, Examples> {
        let file = crate::lab_file::read(&self.lab_path, &self.lab, false, &mut Vec::new());
        file.into_iter().flat_map(|file| file.steps).map(|step| (step.id, step.examples)).collect()
    }
}
