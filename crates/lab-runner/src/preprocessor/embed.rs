//! Shows a chapter's step on another page, in place of a paragraph `{{#step CHAPTER STEP}}`.

use lab::StepKind;
use pulldown_cmark::{Event, Parser, Tag};

use super::render;
use crate::content::Content;
use crate::error::CliError;
use crate::samples::Samples;
use crate::steps::find_step;

const OPEN: &str = "{{#step ";

/// Returns the page with the steps that it embeds as HTML.
pub(super) fn steps(page: &str, content: &Content) -> Result<String, CliError> {
    let mut out = String::new();
    let mut offset = 0;
    for (event, range) in Parser::new(page).into_offset_iter() {
        if event == Event::Start(Tag::Paragraph) && page[range.clone()].starts_with(OPEN) {
            out.push_str(&page[offset..range.start]);
            offset = range.end;
            out.push_str(&step(page[range].trim_end(), content)?);
        }
    }
    Ok(out + &page[offset..])
}

fn step(directive: &str, content: &Content) -> Result<String, CliError> {
    let Some((chapter, id)) = directive[OPEN.len()..].strip_suffix("}}").and_then(|names| names.split_once(' ')) else {
        return Err(CliError::usage(format!("invalid `{directive}`; write `{OPEN}CHAPTER STEP}}}}` as a paragraph")));
    };

    let (source, lab) = content.lab(chapter)?;
    let lab = Samples::read(content, &lab.id)?.shown(&lab);
    let step = find_step(&lab, id)?;

    // The step's number would mean nothing outside its chapter.
    let label = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    Ok(render::section(&source.chapter, &lab, step, label))
}
