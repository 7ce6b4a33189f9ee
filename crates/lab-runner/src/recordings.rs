//! Writes the output of a chapter's commands into its Markdown and its samples, and their effects into its states.

use std::path::{Path, PathBuf};

use lab::report::Report;
use lab::{Lab, NewOutput, Source};

use crate::content::{self, Content, ContentError};
use crate::samples::Samples;
use crate::states::{States, Trace};

/// Replaces the recorded command output of a chapter in `folder` with the output in `report`. Returns whether anything
/// changed.
#[allow(clippy::disallowed_methods, reason = "the author asked for these edits")]
pub fn update(folder: &Path, source: &Source, lab: &Lab, report: &Report) -> Result<bool, ContentError> {
    let outputs = demo_outputs(report);
    let chapter =
        lab::rewrite(&source.chapter_path, &source.chapter, lab, &outputs).map_err(ContentError::Malformed)?;
    let rewritten = Source { chapter, ..source.clone() };
    if rewritten != *source {
        let path = folder.join(Content::Folder(folder.to_owned()).chapter_file(&lab.id));
        atomic_file::edit(&path, rewritten.chapter.as_bytes()).map_err(|why| ContentError::Io { path, why })?;
    }

    // The samples must match the new recordings.
    let lab = content::parse(&rewritten).map_err(ContentError::Malformed)?;
    let before = Samples::read(&Content::Folder(folder.to_owned()), &lab.id)?;
    let samples = before.updated(&lab, &outputs);
    if samples != before {
        let path = folder.join(Samples::path(&lab.id));
        atomic_file::edit(&path, samples.to_toml().as_bytes()).map_err(|why| ContentError::Io { path, why })?;
    }
    Ok(rewritten != *source || samples != before)
}

/// Replaces the states of the lab `id` in `folder` with those of two complete runs. Returns whether they changed.
#[allow(clippy::disallowed_methods, reason = "the author asked for these edits")]
pub fn update_states(folder: &Path, id: &str, traces: &[Trace; 2]) -> Result<bool, ContentError> {
    let content = Content::Folder(folder.to_owned());
    let before = States::read(&content, id)?.unwrap_or_default();
    let states = before.recorded_again(&content.lab(id)?.1, traces);
    if states != before {
        let path = folder.join(States::path(id));
        atomic_file::edit(&path, states.to_toml().as_bytes()).map_err(|why| ContentError::Io { path, why })?;
    }
    Ok(states != before)
}

/// Replaces the figure of a step of the lab `id` in `folder`, and returns its path.
#[allow(clippy::disallowed_methods, reason = "the author asked for these edits")]
pub fn update_figure(folder: &Path, id: &str, step: &str, svg: &str) -> Result<PathBuf, ContentError> {
    let chapter = folder.join(Content::Folder(folder.to_owned()).chapter_file(id));
    let directory = chapter.with_file_name("figures").join(id);
    let path = directory.join(format!("{step}.svg"));

    let written = std::fs::create_dir_all(&directory).and_then(|()| atomic_file::edit(&path, svg.as_bytes()));
    written.map_err(|why| ContentError::Io { path: path.clone(), why })?;
    Ok(path)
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
