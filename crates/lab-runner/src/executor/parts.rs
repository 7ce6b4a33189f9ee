//! Sets up a later part of a teacher's exercise from the student's own answers to the earlier parts.
//!
//! Those answers stand at the top of the later part's answer, so the student's lab and the grader start from the same state.

use classroom::assignment::Exercise;
use classroom::grade::End;
use classroom::sheet::annotation;
use lab::{Command, Step, StepKind};

use super::answer::{self, Answered, Pace};
use super::prepare::StartError;
use super::{Executor, answer_shell};
use lab_cluster::engine::{self, ExecOptions};

/// Splits an answer into the answers to earlier parts, and the exercise's own commands.
pub(crate) fn split<'c>(exercise: &Exercise, commands: &'c [Command]) -> (&'c [Command], &'c [Command]) {
    let last_end = commands.iter().rposition(ends_part).filter(|_| !exercise.of_book);
    commands.split_at(last_end.map_or(0, |index| index + 1))
}

fn ends_part(command: &Command) -> bool {
    annotation::part_of(&command.line).is_some()
}

impl Executor<'_> {
    /// Like [`prepare`](Self::prepare), but runs the answers in `parts` instead of their steps' solutions. Each has to pass its
    /// step's checks, so an answer can't leave out a part of the set-up.
    pub fn prepare_with_parts(
        &mut self,
        before: &[&Step],
        parts: &[Command],
        step: Option<&Step>,
    ) -> Result<(), StartError> {
        self.seed_faults(before);
        let mut remaining = before;
        for part in parts.split_inclusive(ends_part) {
            let id = part.last().and_then(|end| annotation::part_of(&end.line));
            let is_answered = |step: &&Step| step.kind == StepKind::Exercise && Some(step.id.as_str()) == id;
            let Some(index) = remaining.iter().position(is_answered) else { continue };

            self.prepare(&remaining[..index], Some(remaining[index]), &mut |_| {})?;
            self.run_part(remaining[index], part)?;
            remaining = &remaining[index + 1..];
        }
        self.prepare(remaining, step, &mut |_| {})
    }

    fn run_part(&mut self, step: &Step, commands: &[Command]) -> Result<(), StartError> {
        self.answer(step, commands, Pace::Quick);
        for node in self.cluster.nodes() {
            // A node that is off has forgotten them anyway.
            let forget = engine::Command::Shell(answer_shell::FORGET_SHELLS.to_owned());
            let _ = self.cluster.exec(&node.name, &forget, &ExecOptions::default());
        }
        self.await_checks(step).map_err(|cause| StartError::EarlierStep { step: step.id.clone(), cause })
    }
}

impl Answered {
    /// Lists the earlier parts before the exercise's own commands, as the sheet does.
    pub(crate) fn after_parts(mut self, parts: &[Command]) -> Self {
        let listed = parts.iter().map(|command| answer::ran(command, End::Exit(0), "(part of the set-up)".to_owned()));
        self.commands.splice(..0, listed);
        self.differences.iter_mut().for_each(|difference| difference.command += parts.len());
        self
    }
}
