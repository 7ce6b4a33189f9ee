//! Explains why a step is optional and how to make it available, in the same words for every front end.
//! [`lab::Capabilities`] decides which steps are optional.

use std::collections::BTreeMap;

use lab::{Lab, Step, StepState, Unmet};
use serde::Serialize;

use crate::progress_file::ProgressFile;
use crate::step_numbers::format_ranges;

/// The sentence that introduces a [`Notice`].
pub const HEADLINE: &str = "This step is optional, because this machine can't run it.";
/// The engines whose nodes get images from the user's cache.
const ENGINES_WITH_CACHE: [&str; 2] = ["embedded", "docker"];
/// The remedy for a limit of the engine itself.
const OTHER_ENGINE: &str = "to run it, start the chapter over with another `--engine`";

/// Why this machine can't run a step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Notice {
    /// Each reason, followed by its remedy, as sentences.
    pub explanation: Vec<String>,
    /// The missing images that `swarmlab image pull` can provide.
    pub images: Vec<String>,
}

impl Notice {
    fn new(unmet: &[Unmet], engine: &str) -> Self {
        let mut notice = Self::default();
        for requirement in unmet {
            let (reason, remedy) = requirement.reason.split_once("; ").unwrap_or((&requirement.reason, OTHER_ENGINE));
            notice.explanation.extend([sentence(reason), sentence(remedy)]);

            if ENGINES_WITH_CACHE.contains(&engine) {
                let image = requirement.feature.as_deref().and_then(lab::required_image);
                notice.images.extend(image.map(str::to_owned));
            }
        }
        notice
    }
}

/// The notices of a chapter's optional steps, by step id.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Notices(BTreeMap<String, Notice>);

impl Notices {
    /// Explains the optional steps of a lab. A step that the learner did while it could run stays done, without a notice.
    pub fn of(lab: &Lab, progress_file: &ProgressFile) -> Self {
        let engine = progress_file.engine(&lab.id);
        let optional = progress_file.progress(lab).optional.into_iter();
        let not_done = optional.filter(|(id, _)| progress_file.step(&lab.id, id).state != StepState::Done);
        Self(not_done.map(|(id, unmet)| (id, Notice::new(&unmet, engine))).collect())
    }

    /// Returns the notice of a step, if it is optional.
    pub fn get(&self, step: &Step) -> Option<&Notice> {
        self.0.get(&step.id)
    }

    /// Describes the optional steps among `steps`, with one paragraph for all steps that have the same notice.
    pub fn paragraphs(&self, steps: &[Step]) -> Vec<Vec<String>> {
        let mut groups: Vec<(&Notice, Vec<usize>)> = Vec::new();
        for step in steps {
            let Some(notice) = self.get(step) else { continue };
            match groups.iter_mut().find(|(known, _)| *known == notice) {
                Some((_, numbers)) => numbers.push(step.number),
                None => groups.push((notice, vec![step.number])),
            }
        }
        groups.iter().map(|(notice, numbers)| paragraph(notice, numbers)).collect()
    }
}

fn paragraph(notice: &Notice, numbers: &[usize]) -> Vec<String> {
    let Some((first, others)) = numbers.split_first() else { return Vec::new() };
    let mut sentences = vec![format!("Step {first} is optional, because this machine can't run it.")];
    sentences.extend_from_slice(&notice.explanation);

    match others {
        [] => {}
        [other] => sentences.push(format!("Step {other} is optional for the same reason.")),
        _ => sentences.push(format!("Steps {} are optional for the same reason.", format_ranges(others))),
    }
    sentences
}

fn sentence(clause: &str) -> String {
    let mut rest = clause.trim_end_matches('.').chars();
    let initial: String = rest.next().into_iter().flat_map(char::to_uppercase).collect();
    format!("{initial}{}.", rest.as_str())
}
