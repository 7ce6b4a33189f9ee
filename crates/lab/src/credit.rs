//! Decides whether a step that passes is the learner's own work. Passing checks alone don't prove that. For example,
//! solving one exercise may make a later demo's checks pass, and "remove all services" passes in a lab that never had
//! any services.

use crate::{Step, StepKind};

/// Whether the commands of a demo (a step whose commands the book shows) appear in the nodes' shell histories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Typed {
    /// At least one command is missing from the histories.
    #[default]
    No,
    /// Each command was typed with the book's subcommand, but not with the book's arguments.
    Similar,
    /// Each command was typed exactly as in the book, or run from the book's web page.
    Exact,
}

/// Evidence of whether the learner did the work, for a step whose checks pass.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Evidence {
    /// The learner asked for the step to be checked. The request counts as evidence even if the commands aren't in the
    /// nodes' shell histories, because the learner may have used a Docker client outside the lab.
    pub claimed: bool,
    /// The step's checks failed while the learner was working on it.
    pub saw_failing: bool,
    /// Whether the learner typed the demo's commands.
    pub typed: Typed,
    /// The exercise's starting state was observed.
    pub started: bool,
}

impl Evidence {
    /// Returns whether a passing step counts as done.
    pub fn credits(&self, step: &Step) -> bool {
        match (step.kind, self.typed) {
            (StepKind::Exercise, _) => self.started,
            (StepKind::Demo, Typed::Exact) => true,
            (StepKind::Demo, Typed::No) if !self.claimed => false,
            // Give credit only if the checks failed earlier, which shows that the learner changed something. A
            // read-only demo is exempt, because it has no check that could have failed.
            (StepKind::Demo, _) => self.saw_failing || !step.is_observable(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_demo_that_passes_as_a_side_effect_is_not_credited() {
        let text = "format_version = 1\ntitle = \"T\"\n[cluster]\n[[step]]\nid = \"a\"\n\
                    [[step.check]]\nkind = \"service\"\nname = \"web\"\nwords = \"w\"\n";
        let lab = crate::parse("c.md", "```console {step=a}\nmanager1$ x\n```\n", "labs/t/lab.toml", text).unwrap();
        let credits =
            |typed, saw_failing| Evidence { typed, saw_failing, ..Evidence::default() }.credits(&lab.steps[0]);
        assert!(!credits(Typed::No, true) && !credits(Typed::Similar, false));
        assert!(credits(Typed::Similar, true) && credits(Typed::Exact, false));
    }
}
