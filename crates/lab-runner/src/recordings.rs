//! Writes the output of a chapter's commands into its Markdown and its samples.

use std::io::Write;
use std::path::Path;

use lab::report::Report;
use lab::{Lab, NewOutput, Source};

use crate::content::{self, Content, ContentError};
use crate::samples::Samples;

/// Replaces the recorded command output of a chapter in `folder` with the output in `report`. Returns whether anything
/// changed.
pub fn update(folder: &Path, source: &Source, lab: &Lab, report: &Report) -> Result<bool, ContentError> {
    let outputs = demo_outputs(report);
    let chapter =
        lab::rewrite(&source.chapter_path, &source.chapter, lab, &outputs).map_err(ContentError::Malformed)?;
    let rewritten = Source { chapter, ..source.clone() };
    if rewritten != *source {
        let path = folder.join(format!("book/src/{}.md", lab.id));
        replace(&path, &rewritten.chapter).map_err(|why| ContentError::Io { path, why })?;
    }

    // The samples must match the new recordings.
    let lab = content::parse(&rewritten).map_err(ContentError::Malformed)?;
    let before = Samples::read(&Content::Folder(folder.to_owned()), &lab.id)?;
    let samples = before.updated(&lab, &outputs);
    if samples != before {
        let path = folder.join(Samples::path(&lab.id));
        std::fs::write(&path, samples.to_toml()).map_err(|why| ContentError::Io { path, why })?;
    }
    Ok(rewritten != *source || samples != before)
}

fn demo_outputs(report: &Report) -> Vec<NewOutput> {
    let mut outputs = Vec::new();
    for step in report.steps.iter().filter(|s| s.kind == "demo") {
        for (command, done) in step.commands.iter().enumerate() {
            outputs.push(NewOutput {
                step: step.id.clone(),
                command,
                ran: done.command.clone(),
                output: done.output.clone(),
            });
        }
    }

    outputs
}

/// Replaces a file atomically, so that an interruption can't lose the author's text.
fn replace(path: &Path, text: &str) -> std::io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
    file.write_all(text.as_bytes())?;
    file.as_file().set_permissions(std::fs::metadata(path)?.permissions())?;
    file.persist(path).map_err(|error| error.error)?;
    Ok(())
}
