//! `swarmlab check`: checks a step of the open lab against the current state of the cluster.

use std::process::ExitCode;

use lab::{Status, Step, StepKind, WaitPolicy};

use super::step;
use crate::commands::args::StepArgs;
use lab_cluster::engine::DownNode;
use lab_cluster::host_command::describe_down_node;
use lab_learner::active_lab::homework::{Recorder, UNRECORDED, record_or_warn};
use lab_learner::active_lab::outcome::Outcome;
use lab_learner::active_lab::{ActiveLab, heading};
use lab_runner::error::CliError;
use lab_runner::report::interim::Interim;
use lab_runner::report::{self, Format, Live, Paint};
use lab_runner::text::wrap_to_terminal;

/// Arguments of `swarmlab check`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    of: StepArgs,
    /// Wait for each check as long as `swarmlab run` would, even if the swarm looks idle
    #[arg(long)]
    wait: bool,
    /// Print plain text without colours
    #[arg(long)]
    plain: bool,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let mut active = ActiveLab::open(args.of.labs.path())?;
    let Some(mut step) = step::select(&mut active, args.of.step.as_deref())? else { return Ok(ExitCode::SUCCESS) };
    if !active.rules.has_checks {
        print_unrecorded(&active);
        return Err(CliError::usage(
            "your teacher has turned off `swarmlab check` for this assignment; run `swarmlab submit` when you're done",
        ));
    }
    if active.rules.is_graded && step.checks.is_empty() {
        say!("{}\nThis exercise is checked only when your teacher grades it.", heading(&step));
        print_unrecorded(&active);
        return Ok(ExitCode::SUCCESS);
    }

    let cluster = active.cluster()?;

    // Unless the step was named or assigned, check the one that the learner most likely means.
    let may_switch = args.of.step.is_none() && active.rules.shares_cluster;
    if may_switch && let Some(next) = active.overtaken_by(&*cluster, &step) {
        say!("You've already moved past {}.\n", heading(&step));
        step = next.clone();
    }
    // That may be a step that was marked as done in the background. If polling can't confirm it, check it in full.
    if may_switch && let Some(done) = active.take_unannounced_step(&*cluster, &step)? {
        if done.is_observable() {
            print_done(&active, &done);
            return Ok(ExitCode::SUCCESS);
        }
        step = done;
    }

    say!("{}", heading(&step));
    let mut live = Live::new(if args.plain { Format::Plain } else { Format::Pretty }).brief();
    // The interim results take the spinner's place.
    live.end();
    let mut interim = Interim::new(&step.checks, args.plain);
    let policy = if args.wait { WaitPolicy::Timeouts } else { active.wait_policy(&step) };
    let judged = active.judge(&*cluster, &step, policy, &mut |event| {
        interim.event(&event);
        live.event(&event);
    });

    let status = judged.status();
    let down_nodes = if status == Status::Pass { Vec::new() } else { active.unexpected_down_nodes(&*cluster, &step) };
    let outcome = active.conclude(&*cluster, &step, &judged)?;
    if step.checks.is_empty() && !matches!(outcome, Outcome::WrongState(_)) {
        say!("    This step is only a demonstration, so there is nothing to check.");
    }
    // The cause of a single failure is directly above.
    let failures = judged.checks.iter().filter(|check| check.status == Status::Fail).count();
    let cause = lab::diagnosis(&judged.checks).filter(|_| failures > 1);
    if let (Outcome::Failed(_) | Outcome::Converging(_), Some(cause)) = (&outcome, cause) {
        say!("\n{}", wrap_to_terminal(cause));
    }
    print_outcome(&active, &step, &outcome, &down_nodes);

    print_unrecorded(&active);

    match (outcome, active.rules.is_graded) {
        (Outcome::PassesWithoutSetUp(_) | Outcome::WrongState(_), _) if judged.failure().is_none() => {
            return Ok(ExitCode::from(1));
        }
        (Outcome::Solved | Outcome::NotRun, true) => print_next_exercise(&active),
        (Outcome::Solved | Outcome::NotRun, false) => step::print_next(&active),
        _ => down_nodes.iter().for_each(|down| say!("{}.", describe_down_node(down))),
    }
    Ok(report::exit_code(status))
}

fn print_outcome(active: &ActiveLab, step: &Step, outcome: &Outcome, down_nodes: &[DownNode]) {
    let number = step.number;
    match outcome {
        Outcome::Solved => {}
        Outcome::NotRun => {
            say!("\nThe checks pass, but you haven't run this step's commands, so it isn't marked as done:");
            active.lines(step).iter().for_each(|line| say!("  {line}"));
        }
        Outcome::PassesWithoutSetUp(missing) => {
            say!("\nThis doesn't count as solved: the checks pass only because the exercise isn't set up yet.");
            say!("The lab must first be in this starting state:\n  {missing}");
            step::print_offer(step);
        }
        Outcome::WrongState(explanation) => step::print_mismatch(step, explanation),
        Outcome::Converging(activity) => say!(
            "\nThe checks don't pass yet, but the swarm is still converging: {activity}. Run `swarmlab check` again in a \
             moment."
        ),
        Outcome::Failed(explanation) => {
            let help =
                if step.hints.is_empty() { String::new() } else { format!(" Run `swarmlab hint {number}` for help.") };
            say!("\nNot yet.{help}");
            suggest_step_after_demo(active, step);
            explanation.iter().for_each(|explanation| step::print_mismatch(step, explanation));
        }
        Outcome::CannotRun if down_nodes.is_empty() => {
            say!("\nThe checks couldn't run, which isn't your fault. Run `swarmlab doctor` to diagnose this machine.")
        }
        Outcome::CannotRun => {
            say!("\nThe checks can't run right now.");
            step::print_offer(step);
        }
    }
}

/// Tells a learner whose demo fails how to check the next required step instead.
fn suggest_step_after_demo(active: &ActiveLab, step: &Step) {
    let progress = active.progress();
    // Step numbers start at 1, so this searches the steps after this one.
    let next = active.lab.steps.iter().skip(step.number).find(|next| !progress.is_optional(next));
    if step.kind == StepKind::Demo
        && let Some(next) = next
    {
        say!("If you've already moved on, run `swarmlab check {}` to check the next step.", next.number);
    }
}

/// Warns of work that the grader won't be able to repeat, or only with the same programs installed.
fn print_unrecorded(active: &ActiveLab) {
    record_or_warn(Recorder::collect);
    if let Some(warning) = active.borrowed_programs_warning() {
        say!("\n{}\n{}", Paint::stdout().with("Warning:", "33"), wrap_to_terminal(&warning));
    }

    let gaps = active.unrecorded();
    if gaps.is_empty() {
        return;
    }

    say!("\n{} {UNRECORDED}", Paint::stdout().with("Warning:", "33"));
    gaps.iter().for_each(|gap| say!("{}", wrap_to_terminal(&format!("- {gap}"))));
    say!("If your solution needs that work, run `swarmlab goto` and solve the exercise again.");
    say!("Otherwise it's harmless. `swarmlab submit` shows which is the case.");
}

/// Prints what to do after solving an exercise of an assignment.
fn print_next_exercise(active: &ActiveLab) {
    match active.next_exercise() {
        Some(next) => {
            say!("\nSolved: all visible checks pass. Run `swarmlab start {}` for the next exercise.", next.id)
        }
        None => {
            say!(
                "\nSolved: all visible checks pass. That was the last exercise; run `swarmlab submit` to create the .zip \
                 that you hand in."
            )
        }
    }
}

/// Prints a step that was marked as done in the background.
fn print_done(active: &ActiveLab, done: &Step) {
    say!("{}", heading(done));
    for check in &done.checks {
        say!("    {}  {}", Paint::stdout().with("pass", "32"), check.words);
    }
    step::print_next(active);
}
