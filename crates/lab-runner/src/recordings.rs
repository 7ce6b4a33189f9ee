//! Writes the output of a chapter's commands into its Markdown.

use std::io::Write;
use std::path::Path;

use lab::report::Report;
use lab::{Lab, NewOutput, Source};

use crate::content::ContentError;

/// Replaces the recorded command output in the chapter at `path` with the output in `report`. Returns whether anything
/// changed.
pub fn update(path: &Path, source: &Source, lab: &Lab, report: &Report) -> Result<bool, ContentError> {
    let mut outputs = Vec::new();
    for step in report.steps.iter().filter(|s| s.kind == "demo") {
        let new = |(command, done): (usize, &lab::report::CommandReport)| NewOutput {
            step: step.id.clone(),
            command,
            ran: done.command.clone(),
            output: done.output.clone(),
        };
        outputs.extend(step.commands.iter().enumerate().map(new));
    }
    let text = lab::rewrite(&source.chapter_path, &source.chapter, lab, &outputs).map_err(ContentError::Malformed)?;
    if text == source.chapter {
        return Ok(false);
    }
    let write = || -> std::io::Result<()> {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(text.as_bytes())?;
        file.as_file().set_permissions(std::fs::metadata(path)?.permissions())?;
        file.persist(path).map_err(|error| error.error)?;
        Ok(())
    };
    write().map_err(|why| ContentError::Io { path: path.into(), why })?;
    Ok(true)
}
