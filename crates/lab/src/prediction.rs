//! Finds the questions that a reader answers before a step reveals the result.
//!
//! The question of a `predict` step is the last paragraph with a question mark before it. Demos in between, such as cutting a
//! node's power, already give the answer away in the picture, so they wait for the reader's answer too.

use core::ops::RangeInclusive;

use pulldown_cmark::{Event, Parser, Tag};

use crate::{Lab, Step, StepKind};

/// How many demos may lie between a question and the step that answers it.
const MAX_STEPS_BETWEEN: usize = 2;

/// A question about the result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Prediction {
    /// The paragraph that asks it, in Markdown.
    pub paragraph: String,
    /// The byte offset of that paragraph's end in the chapter.
    pub end: usize,
    /// The numbers of the steps that wait for an answer. The last one reveals the result.
    pub steps: RangeInclusive<usize>,
}

impl Lab {
    /// Returns the chapter's predictions. A `predict` step without a question of its own has none.
    ///
    /// `text` must be the chapter that the lab was parsed from.
    pub fn predictions(&self, text: &str) -> Vec<Prediction> {
        self.steps
            .iter()
            .filter(|step| step.is_prediction(text))
            .filter_map(|step| self.prediction(text, step))
            .collect()
    }

    fn prediction(&self, text: &str, step: &Step) -> Option<Prediction> {
        for first in self.steps[..step.number].iter().rev().take(MAX_STEPS_BETWEEN + 1) {
            if first.id != step.id && (first.kind == StepKind::Exercise || first.is_prediction(text)) {
                return None;
            }

            let start = first.number.checked_sub(2).map_or(0, |previous| self.steps[previous].block.end);
            let introduction = text.get(start..first.block.start)?;
            let (question, has_heading) = last_question(introduction);
            if let Some((paragraph, end)) = question {
                let steps = first.number..=step.number;
                return Some(Prediction { paragraph: paragraph.to_owned(), end: start + end, steps });
            }
            if has_heading {
                return None;
            }
        }
        None
    }
}

/// Returns the last section's last paragraph that has a question, with its end, and whether `text` has a heading.
fn last_question(text: &str) -> (Option<(&str, usize)>, bool) {
    let mut question = None;
    let mut has_heading = false;
    for (event, range) in Parser::new(text).into_offset_iter() {
        let is_top_level = text[..range.start].is_empty() || text[..range.start].ends_with('\n');
        match event {
            Event::Start(Tag::Heading { .. }) => (question, has_heading) = (None, true),
            Event::Start(Tag::Paragraph) if is_top_level && text[range.clone()].contains('?') => {
                question = Some((text[range.clone()].trim_end(), range.end));
            }
            _ => {}
        }
    }
    (question, has_heading)
}
