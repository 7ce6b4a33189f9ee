//! What every front end shows at the end of a chapter: the score, the unfinished steps and the next chapter.

use lab::{Lab, Progress, Step, StepState};
use serde::Serialize;

use crate::step_numbers::format_ranges;
use lab_runner::content::Content;
use lab_runner::report::count;

/// The result of a chapter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Ending {
    /// The number of the step that the learner worked on last.
    pub after: usize,
    /// The score and the unfinished steps, as sentences.
    pub summary: Vec<String>,
    /// The number of the first step that the learner left out, although this machine can run it.
    pub first_open: Option<usize>,
    /// The next chapter, unless this is the last one.
    pub next: Option<NextChapter>,
}

/// The chapter that follows a finished one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NextChapter {
    /// Its id, such as `chapter-3`.
    pub id: String,
    /// Its title.
    pub title: String,
}

impl Ending {
    /// Returns the result, once no required step lies ahead. An assignment has none, because it ends with `submit`.
    pub fn of(lab: &Lab, progress: &Progress, content: &Content) -> Option<Self> {
        if progress.upcoming(lab).is_some() || matches!(content, Content::Assignment(_)) {
            return None;
        }
        if lab.id == crate::incident::LAB {
            let summary = "The incident is over. `swarmlab practice --debrief` explains it, and `swarmlab practice` opens the next.";
            return Some(Self { after: 1, summary: vec![summary.to_owned()], first_open: None, next: None });
        }
        let mut summary = score(lab, progress);

        let is_open = |step: &&Step| progress.step(step).state == StepState::Open && !progress.is_optional(step);
        let open: Vec<usize> = lab.steps.iter().filter(is_open).map(|step| step.number).collect();
        if !open.is_empty() {
            summary.push(format!("Steps not done yet: {}.", format_ranges(&open)));
        }

        let ids = content.chapter_ids();
        if ids.last() == Some(&lab.id) {
            summary.push("This is the book's last chapter.".to_owned());
        }
        let next_id = ids.iter().skip_while(|id| **id != lab.id).nth(1);

        Some(Self {
            after: progress.last_step(lab).map_or(1, |step| step.number),
            summary,
            first_open: open.first().copied(),
            next: next_id.and_then(|id| Some(NextChapter { id: id.clone(), title: content.title(id)? })),
        })
    }
}

fn score(lab: &Lab, progress: &Progress) -> Vec<String> {
    let (done, others): (Vec<&Step>, Vec<&Step>) =
        lab.steps.iter().partition(|step| progress.step(step).state == StepState::Done);
    let (optional, required): (Vec<&Step>, Vec<&Step>) =
        others.into_iter().partition(|step| progress.is_optional(step));
    let skipped = required.iter().filter(|step| progress.step(step).state == StepState::Skipped).count();

    let noun = if optional.is_empty() { "step" } else { "required step" };
    let total = count(done.len() + required.len(), noun);
    let help = if skipped > 0 { format!(", and swarmlab did {skipped} for you") } else { String::new() };
    let mut sentences = vec![
        format!("That was the last {noun} of \"{}\".", lab.title),
        format!("You did {} of its {total}{help}.", done.len()),
        format!("You earned {} of {} points.", points(&done), lab.points()),
    ];

    if points(&optional) > 0 {
        sentences.push(format!("The optional steps are worth {} of those points.", points(&optional)));
    }
    sentences
}

fn points(steps: &[&Step]) -> u32 {
    steps.iter().map(|step| step.points).sum()
}
