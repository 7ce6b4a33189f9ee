//! Reads an assignment and its roster from a folder.

use std::path::Path;

use classroom::Roster;
use classroom::assignment::{Assignment, Edition};
use lab::{Diagnostic, Source};

use crate::content::Content;
use crate::error::CliError;
use crate::folder;

/// An assignment and its roster.
pub struct Class {
    /// The assignment.
    pub assignment: Assignment,
    /// The generic version of the assignment, which isn't specific to any student.
    pub any: Edition,
    /// The students in the class.
    pub roster: Roster,
    /// Problems found in the roster.
    pub notes: Vec<Diagnostic>,
}

impl Class {
    /// Reads an assignment's folder.
    pub fn read(folder: &Path, content: &Content) -> Result<Self, CliError> {
        let files = folder::read(folder)?;
        let to_error = |diagnostics: Vec<Diagnostic>| {
            CliError::usage(
                diagnostics
                    .iter()
                    .map(|diagnostic| format!("{}/{diagnostic}", folder.display()))
                    .collect::<Vec<_>>()
                    .join("\n"),
            )
        };
        let assignment = Assignment::read(&files, &book(content)?).map_err(to_error)?;
        let any = assignment.edition_of("").map_err(to_error)?;
        let (roster, notes) = match files.get("roster.csv") {
            Some(bytes) => Roster::read("roster.csv", bytes),
            None => Default::default(),
        };
        Ok(Self { assignment, any, roster, notes })
    }
}

/// Returns the chapters that exercises can be taken from.
pub fn book(content: &Content) -> Result<Vec<Source>, CliError> {
    Ok(content.ids()?.iter().map(|id| content.source(id)).collect::<Result<_, _>>()?)
}
