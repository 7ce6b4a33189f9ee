//! Shows a chapter's step on another page, in place of a block `console {from=CHAPTER/STEP}` that quotes it for readers of
//! the Markdown, or of a paragraph `{{#step CHAPTER STEP}}`.

use lab::StepKind;
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};

use super::render;
use crate::content::Content;
use crate::error::CliError;
use crate::samples::Samples;
use crate::steps::find_step;

const OPEN: &str = "{{#step ";

/// Returns the page with the steps that it embeds as HTML.
pub(super) fn steps(page: &str, content: &Content) -> Result<String, CliError> {
    let mut replacements = Vec::new();
    for (event, range) in Parser::new(page).into_offset_iter() {
        let text = page[range.clone()].trim_end();
        let (names, form) = match &event {
            Event::Start(Tag::Paragraph) if text.starts_with(OPEN) => {
                let names = text[OPEN.len()..].strip_suffix("}}").and_then(|names| names.split_once(' '));
                (names, "`{{#step CHAPTER STEP}}` as a paragraph")
            }
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) => {
                let Some(("console" | "exercise", from)) = info.split_once(" {from=") else { continue };
                (from.strip_suffix('}').and_then(|names| names.split_once('/')), "`{from=CHAPTER/STEP}`")
            }
            _ => continue,
        };

        let (first_line, quoted) = text.split_once('\n').unwrap_or((text, ""));
        let (chapter, id) = names.ok_or_else(|| CliError::usage(format!("invalid `{first_line}`; write {form}")))?;
        replacements.push((range, step(chapter, id, quoted, content)?));
    }
    Ok(render::splice(page, replacements))
}

fn step(chapter: &str, id: &str, quoted: &str, content: &Content) -> Result<String, CliError> {
    let (source, lab) = content.lab(chapter)?;
    let lab = Samples::read(content, &lab.id)?.shown(&lab);
    let step = find_step(&lab, id)?;

    let mut original = source.chapter[step.block.clone()].lines();
    if let Some(stale) = quoted.lines().find(|line| !original.any(|other| other == *line)) {
        return Err(CliError::usage(format!(
            "the step `{id}` in {chapter} has no line `{stale}`; copy its block again"
        )));
    }

    // The step's number would mean nothing outside its chapter.
    let label = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    // The reader may not have seen the command before.
    let is_to_write = false;
    Ok(render::section(&source.chapter, &lab, step, label, is_to_write))
}
