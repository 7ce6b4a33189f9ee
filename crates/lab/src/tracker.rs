//! Chooses the steps to watch while a learner works. [`Progress`](crate::Progress) decides what the observations mean.
//!
//! If a demo asks the learner to inject a fault, later demos aren't watched until that has happened, because their
//! checks might also pass before the fault. For an exercise, only the starting state is watched, because the learner
//! decides when to have the exercise checked.

use std::collections::BTreeSet;

use crate::{Check, Command, LAB_NODE, Lab, Step, StepKind};

/// The number of upcoming demos to watch. Watching further ahead is unreliable: a check such as "five tasks are
/// running" may pass long before the learner reaches its step.
const LOOKAHEAD: usize = 3;

/// Remembers the steps whose checks were observed to fail.
#[derive(Debug, Default)]
pub struct Tracker {
    pub(crate) failed: BTreeSet<String>,
}

/// The caller's recorded state for a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Known {
    /// The step is done or skipped.
    pub done: bool,
    /// The step's starting state was observed.
    pub begun: bool,
    /// The fault that the step calls for was injected.
    pub struck: bool,
}

impl Step {
    /// Returns whether polling the cluster can show that the learner did this step. This is false, for example, for a
    /// read-only step, or for a step that can only be recognised by the faults that it injects.
    pub fn is_observable(&self) -> bool {
        !observable_checks(self).is_empty()
    }

    /// Returns the step's `swarmlab fault` and `swarmlab backup` commands.
    pub fn fault_commands(&self) -> impl Iterator<Item = &Command> {
        self.commands.iter().filter(|command| command.node == LAB_NODE && command.line.starts_with("swarmlab "))
    }

    /// Returns whether the step has any [fault commands](Self::fault_commands).
    pub fn has_faults(&self) -> bool {
        self.fault_commands().next().is_some()
    }
}

impl Tracker {
    /// Returns the steps to poll, each with the checks to run. For the demos after the last finished step, these checks
    /// detect completion. For exercises that haven't begun, they detect the starting state.
    pub fn asks<'l>(lab: &'l Lab, known: &dyn Fn(&str) -> Known) -> Vec<(&'l Step, Vec<&'l Check>)> {
        Self::asks_among(&Vec::from_iter(&lab.steps), known)
    }

    /// Returns the steps to poll, each with its checks: the next few demos, and the exercises that haven't begun.
    pub(crate) fn asks_among<'l>(steps: &[&'l Step], known: &dyn Fn(&str) -> Known) -> Vec<(&'l Step, Vec<&'l Check>)> {
        let after_last_done = steps.iter().rposition(|step| known(&step.id).done).map_or(0, |last| last + 1);
        let mut watched = Vec::new();
        for &step in &steps[after_last_done..] {
            let checks = observable_checks(step);
            if step.kind == StepKind::Demo && !checks.is_empty() {
                watched.push((step, checks));
            }

            // Don't look past a step whose fault the learner has yet to inject.
            let awaits_fault = step.has_faults() && !known(&step.id).struck;
            if awaits_fault || watched.len() == LOOKAHEAD {
                break;
            }
        }

        // Any exercise may reach its starting state, wherever the learner is.
        for &step in steps.iter().filter(|step| !step.given.is_empty()) {
            let state = known(&step.id);
            if !state.begun && !state.done {
                watched.push((step, step.given.iter().collect()));
            }
        }
        watched
    }
}

/// Returns the checks to poll in order to detect that the step is done: those that are expected to fail until then.
/// Returns an empty list if there are none, or if any of them is too expensive to poll continuously.
fn observable_checks(step: &Step) -> Vec<&Check> {
    let checks: Vec<&Check> = step.checks.iter().filter(|check| check.always.is_none()).collect();
    if checks.iter().all(|check| check.reads_api()) { checks } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::Found;

    const CHAPTER: &str = "# T
## One
```console {step=up}
manager1$ up
```
```console {step=look}
manager1$ look
```
```console {step=more}
manager1$ more
```
```console {step=break}
lab$ swarmlab fault kill worker1
worker1: off
```
```console {step=again}
manager1$ again
```
## Two
```exercise {step=tidy}
Tidy up.
```
";

    fn lab() -> Lab {
        let check = |kind: &str, more: &str| {
            format!(
                "[[step.{kind}]]\nkind = \"api\"\npath = \"/services\"\nwords = \"w\"\nexpect = {{ count = 1 }}\n{more}\n"
            )
        };
        let demo = |id: &str, more: &str| format!("[[step]]\nid = \"{id}\"\n{}", check("check", more));
        let exercise =
            "[[step]]\nid = \"tidy\"\nkind = \"exercise\"\nhints = [\"h\"]\nsolution = \"s\"\nreset = \"r\"\n";
        let text = format!(
            "format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\n{}{}{}{exercise}{}{}",
            demo("up", ""),
            demo("look", "always = \"it only shows\""),
            [demo("more", ""), "[[step]]\nid = \"break\"\n".into(), demo("again", "")].concat(),
            check("given", ""),
            check("check", ""),
        );
        crate::parse("c.md", CHAPTER, "labs/t/lab.toml", &text).unwrap_or_else(|found| panic!("{found:?}"))
    }

    fn asked(lab: &Lab, done: &[&str], begun: &[&str]) -> Vec<String> {
        let known = |id: &str| Known { done: done.contains(&id), begun: begun.contains(&id), struck: false };
        Tracker::asks(lab, &known).iter().map(|(step, _)| step.id.clone()).collect()
    }

    #[test]
    fn read_only_demos_are_not_watched() {
        let lab = lab();
        assert_eq!(asked(&lab, &[], &[]), ["up", "more", "tidy"]);
        assert_eq!(asked(&lab, &["up"], &["tidy"]), ["more"]);
        assert_eq!(asked(&lab, &["more"], &["tidy"]), [] as [&str; 0]);
    }

    #[test]
    fn watching_stops_at_a_fault_that_was_not_injected() {
        let lab = lab();
        let asked = |struck| {
            let known = |id: &str| Known { done: id == "more", begun: true, struck };
            Tracker::asks(&lab, &known).iter().map(|(step, _)| step.id.clone()).collect::<Vec<_>>()
        };
        assert_eq!((asked(false), asked(true)), (vec![], vec!["again".to_owned()]));
        assert_eq!(lab.step("break").unwrap().faults().collect::<Vec<_>>(), ["kill worker1"]);
    }

    #[test]
    #[allow(deprecated)]
    fn a_demo_is_done_only_after_it_was_seen_to_fail() {
        let lab = lab();
        let mut tracker = Tracker::default();
        let up = lab.step("up").unwrap();
        assert_eq!(tracker.observe(up, true), None);
        assert_eq!(tracker.observe(up, false), None);
        assert_eq!(tracker.observe(up, true), Some(Found::Done("up".into())));
        assert_eq!(tracker.observe(lab.step("tidy").unwrap(), true), Some(Found::Begun("tidy".into())));
    }

    #[test]
    fn steps_know_their_number_and_section() {
        let lab = lab();
        let numbers: Vec<_> = lab.steps.iter().map(|step| (step.number, step.section.as_str())).collect();
        assert_eq!(numbers, [(1, "One"), (2, "One"), (3, "One"), (4, "One"), (5, "One"), (6, "Two")]);
    }
}
