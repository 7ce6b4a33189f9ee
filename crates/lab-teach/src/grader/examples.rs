//! Grades an exercise's example answers and mutants (slightly altered solutions), for `verify` and `class verify`. They
//! take the same code path as a student's answer, so the results also apply to real grading.

use classroom::Files;
use classroom::assignment::Exercise;
use classroom::grade::{End, Ran, Replay};
use lab::report::CheckReport;
use lab::{Example, Status, count};

use lab_runner::replay::{Answer, Replayer};
use lab_runner::worker_pool::Jobs;

/// The timeout for each command of a mutant (a slightly altered solution). Such a command may wait forever for a
/// service that can't converge. A slow service isn't affected, because the checks keep waiting while a service is
/// making progress.
const MUTANT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

/// An example answer to an exercise.
pub struct Trial<'a> {
    /// The exercise.
    pub exercise: &'a Exercise,
    /// The files that nodes see in `/lab`, for a teacher's own exercise.
    pub fixtures: Option<&'a Files>,
    /// The answer.
    pub example: Example,
}

/// The result of grading one example answer.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// The exercise's id.
    pub exercise: String,
    /// The answer.
    pub example: Example,
    /// The results of the exercise's checks after the answer was run.
    pub checks: Vec<CheckReport>,
    /// Why the verdict differs from the expected one, or `None` if it is as expected.
    pub objection: Option<String>,
    /// Each failed command, with the last line of its output.
    pub refusals: Vec<String>,
}

impl Outcome {
    /// Returns the answer's verdict.
    pub fn status(&self) -> Status {
        Status::of_all(self.checks.iter().map(|check| check.status))
    }
}

/// Grades each example answer `repeat` times, and returns the outcomes in the order of `trials`. `done` is called each
/// time an answer has been run.
pub fn run(
    replayer: &mut Replayer<'_>,
    trials: &[Trial<'_>],
    repeat: usize,
    jobs: Jobs,
    mut done: impl FnMut(&Outcome),
) -> Vec<Outcome> {
    let order: Vec<usize> = (0..repeat).flat_map(|_| 0..trials.len()).collect();
    let mut outcomes: Vec<Option<Outcome>> = vec![None; trials.len()];

    replayer.run_all(
        jobs,
        &order,
        |index| (trials[*index].exercise, trials[*index].fixtures),
        |replayer, index| grade(replayer, &trials[*index]),
        |index, outcome| {
            done(&outcome);

            merge_outcome(&mut outcomes[*index], outcome);
        },
    );
    outcomes.into_iter().flatten().collect()
}

/// Adds the outcome of another run of an answer. The first objection is kept, and runs without one must agree.
fn merge_outcome(kept: &mut Option<Outcome>, new: Outcome) {
    match kept {
        Some(earlier) if earlier.objection.is_some() => {}
        Some(earlier) if new.objection.is_none() => earlier.objection = difference(&earlier.checks, &new.checks),
        _ => *kept = Some(new),
    }
}

/// Describes the first check whose status differs between two runs of the same answer. Every check affects the points,
/// so every check must be reproducible.
fn difference(first: &[CheckReport], second: &[CheckReport]) -> Option<String> {
    let (first, second) = first.iter().zip(second).find(|(first, second)| first.status != second.status)?;
    Some(format!(
        "running the same answer twice gave different results for the check `{}`: {} and {}",
        first.id, first.seen, second.seen
    ))
}

/// Grades one example answer once.
pub fn grade(replayer: &Replayer<'_>, trial: &Trial<'_>) -> Outcome {
    let example = &trial.example;
    let mut exercise = trial.exercise.clone();
    if matches!(example.kind, lab::ExampleKind::Mutant { .. }) {
        cap_timeout(&mut exercise, MUTANT_TIMEOUT);
    }

    let answer =
        Answer { exercise: &exercise, fixtures: trial.fixtures, commands: &example.commands, files: &Files::new() };
    let (replayed, _timing) = replayer.replay(&answer);
    let Replay { commands, checks, trouble, .. } = replayed.replay;

    let objection = match trouble {
        Some(why) => Some(format!("the answer couldn't be graded: {why}")),
        None if checks.iter().all(|check| check.status == Status::Skip) => None,
        None => example.objection(&checks),
    };
    Outcome { exercise: exercise.id, example: example.clone(), checks, objection, refusals: failed_commands(&commands) }
}

/// Limits the timeout of the exercise's step. Other exercises that share its lab aren't affected.
fn cap_timeout(exercise: &mut Exercise, limit: std::time::Duration) {
    let own_lab = std::sync::Arc::make_mut(&mut exercise.lab);
    for step in &mut own_lab.steps {
        if step.id == exercise.step {
            step.timeout = step.timeout.min(limit);
        }
    }
}

/// Returns each command that failed, with the last line of its output.
fn failed_commands(commands: &[Ran]) -> Vec<String> {
    let mut failed = Vec::new();
    for ran in commands.iter().filter(|ran| ran.end != End::Exit(0)) {
        let last_line = ran.output.trim().lines().last().unwrap_or_default();
        failed.push(format!("{}$ {}: {last_line}", ran.node, ran.command));
    }
    failed
}

/// Formats an outcome for `verify`: its verdict, and the hint that a learner would see for each failing check.
pub fn lines(outcome: &Outcome) -> String {
    let Outcome { exercise, example, checks, objection, refusals } = outcome;
    let mut out = format!("{exercise}: {} \"{}\": {}", example.kind.name(), example.name, outcome.status().name());
    let mut add = |text: &str| out.push_str(&format!("\n    {}", text.replace('\n', "\n    ")));

    match &example.kind {
        lab::ExampleKind::Mutant { correct_because: Some(why) } if outcome.status() == Status::Pass => {
            add(&format!("correct: {why}"));
        }
        lab::ExampleKind::Mutant { .. } => {}
        _ => {
            for (index, check) in checks.iter().enumerate() {
                check.hint.iter().for_each(|hint| add(&format!("check {}: {hint}", index + 1)));
            }
        }
    }

    if let Some(objection) = objection {
        refusals.iter().for_each(|refusal| add(&format!("failed: {refusal}")));
        add(&format!("WRONG: {objection}"));
    }
    out
}

/// Returns a summary such as `4 wrong answers, 2 alternatives, 9 mutants, 1 survivor`. A mutant is a slightly altered
/// solution, and a survivor is a mutant that still passes.
pub fn summary(outcomes: &[Outcome]) -> String {
    let of_kind = |kind: &'static str| outcomes.iter().filter(move |outcome| outcome.example.kind.name() == kind);
    let mut parts =
        vec![count(of_kind("wrong").count(), "wrong answer"), count(of_kind("alternative").count(), "alternative")];
    if of_kind("mutant").next().is_some() {
        let survivors = of_kind("mutant").filter(|outcome| outcome.status() == Status::Pass);
        parts.extend([count(of_kind("mutant").count(), "mutant"), count(survivors.count(), "survivor")]);
    }
    parts.join(", ")
}
