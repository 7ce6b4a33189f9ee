//! Goes through a chapter as a person does, for `swarmlab verify`: with pauses, with restarts, out of order, or from each sitting.
//!
//! It uses a real learner's lab and the front ends' own operations, so the process needs a state directory of its own.

mod attempt;
mod tally;
mod walk;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use lab::Step;
use serde::{Deserialize, Serialize};

use crate::active_lab::ActiveLab;
use crate::class::join::Join;
use crate::consent::Consent;
use crate::lifecycle::{self, OpenRequest};
use attempt::Rehearsal;
use lab_runner::error::CliError;
use lab_runner::states::Stage;
pub use tally::Tally;

/// What happens between the steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// The learner thinks for this long. Every step must pass, with the book's output.
    Wait(Duration),
    /// The learner stops the lab and starts it again.
    Resume,
    /// The learner repeats, skips, goes back, removes objects, edits files and freezes the lab, as this seed decides.
    Walk(u64),
    /// The learner begins at each sitting in turn, and reads on to the end of the next. Every step must pass, with the book's output.
    Sittings,
}

/// Starts a chapter's lab over, goes through it, and deletes it.
pub fn rehearse(chapter: &str, engine: &str, labs: Option<&Path>, mode: Mode) -> Result<Tally, CliError> {
    let join = Join::default();
    let open = |fresh| {
        let request = OpenRequest {
            chapter: Some(chapter),
            at: None,
            fresh,
            engine: Some(engine),
            consent: Consent::GIVEN,
            join: &join,
            listen: None,
            labs,
        };
        lifecycle::open(&request).map(|(active, _)| active)
    };

    let mut rehearsal = Rehearsal::new(open(true)?);
    let _guard = lab_cluster::interrupt::end_on_signal(&Arc::from(rehearsal.active.cluster()?), false);
    let finished = go_through(&mut rehearsal, mode, &|| open(false));

    let discard = true;
    finished.and(lifecycle::close(discard))?;
    Ok(rehearsal.tally)
}

fn go_through(
    rehearsal: &mut Rehearsal,
    mode: Mode,
    resume: &dyn Fn() -> Result<ActiveLab, CliError>,
) -> Result<(), CliError> {
    let lab = Arc::clone(&rehearsal.active.lab);
    let progress = rehearsal.active.progress();
    let steps: Vec<&Step> = lab.steps.iter().filter(|step| !progress.is_optional(step)).collect();
    rehearsal.tally.unavailable = lab.steps.len() - steps.len();

    match mode {
        Mode::Wait(time) => steps.iter().try_for_each(|step| {
            std::thread::sleep(time);
            expect_no_difference(rehearsal, step)?;
            rehearsal.do_as_in_book(step)
        }),
        Mode::Resume => steps.iter().try_for_each(|step| {
            let discard = false;
            lifecycle::close(discard)?;
            rehearsal.active = resume()?;
            rehearsal.active.missing_after_resume(&*rehearsal.active.cluster()?, step);
            rehearsal.do_or_repair(step, "after resuming")
        }),
        Mode::Walk(seed) => walk::walk(rehearsal, &steps, seed),
        Mode::Sittings => begin_at_each_sitting(rehearsal, &steps),
    }
}

fn begin_at_each_sitting(rehearsal: &mut Rehearsal, steps: &[&Step]) -> Result<(), CliError> {
    let sittings = rehearsal.active.sittings().to_vec();

    // `swarmlab run` begins at the first one.
    for (index, sitting) in sittings.iter().enumerate().skip(1) {
        let read = &sittings[index..sittings.len().min(index + 2)];
        let steps: Vec<&Step> =
            steps.iter().copied().filter(|step| read.iter().any(|one| one.contains(step))).collect();
        let Some(first) = steps.first() else { continue };
        let earlier_problems = rehearsal.tally.problems.len();

        if rehearsal.begin_at(first) {
            for step in steps {
                rehearsal.await_start(step)?;
                expect_no_difference(rehearsal, step)?;
                rehearsal.do_as_in_book(step)?;
            }
        }
        for problem in &mut rehearsal.tally.problems[earlier_problems..] {
            *problem = format!("from sitting {}, {problem}; add what is missing to a step's `needs`", sitting.number);
        }
    }
    Ok(())
}

/// A learner who follows the book must never be told that their lab is in the wrong state.
fn expect_no_difference(rehearsal: &mut Rehearsal, step: &Step) -> Result<(), CliError> {
    let Rehearsal { active, tally, .. } = rehearsal;
    if let Some(explanation) = active.mismatch(&*active.cluster()?, step, Stage::Before).explain() {
        tally.problems.push(format!("{}: doesn't start as recorded: {}", step.id, explanation.differences.join(" ")));
    }
    Ok(())
}
