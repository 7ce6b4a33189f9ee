//! `swarmlab verify`: verifies that each check fails before its step and passes after it, and grades the example
//! answers.

mod incidents;
mod pace;

use std::process::ExitCode;
use std::sync::Arc;

use classroom::assignment::Exercise;
use lab::{Lab, Source, Step, StepKind};

use crate::commands::args::ChapterArgs;
use lab_cluster::engine::{self, Engine};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::{Event, Options, verify_chapter};
use lab_runner::replay::Replayer;
use lab_runner::report;
use lab_runner::states::States;
use lab_runner::steps::find_step;
use lab_runner::worker_pool::Jobs;
use lab_teach::grader::book_answers::{Selection, exercise, trials};
use lab_teach::grader::examples;

/// Arguments of `swarmlab verify`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    of: ChapterArgs,
    /// Only verify that checks fail before their step and pass after it; skip the example answers
    #[arg(long, conflicts_with_all = ["answers", "mutate", "step", "only"])]
    checks: bool,
    /// Only grade the example answers: solutions, wrong answers and alternatives
    #[arg(long)]
    answers: bool,
    /// Also derive wrong answers from each solution, and list those that pass
    #[arg(long)]
    mutate: bool,
    /// Only grade the answers of this exercise or cause; may be repeated
    #[arg(long, value_name = "STEP")]
    step: Vec<String>,
    /// Only grade the answers whose kind or name contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Grade each answer this many times, and require identical results
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=20))]
    repeat: u8,
    #[command(flatten)]
    pace: pace::PaceArgs,
    #[command(flatten)]
    incidents: incidents::IncidentArgs,
    /// Number of answers or chapters to work on in parallel [default: based on this machine's CPUs and memory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=96))]
    jobs: Option<u16>,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    if let Some(result) = pace::run_as_child(&args.of) {
        return result;
    }

    let content = Content::find(args.of.labs.path())?;
    if args.of.chapter == lab_incident::DIRECTORY && !content.ids()?.contains(&args.of.chapter) {
        return incidents::run(args, &content, &*engine::by_name(&args.of.engine)?);
    }

    let labs = if args.of.chapter == "all" { content.all()? } else { vec![content.lab(&args.of.chapter)?] };
    for (_, lab) in &labs {
        lab_web::check_picture(&content, lab).map_err(CliError::other)?;
        if States::read(&content, &lab.id)?.is_some_and(|states| !states.describe(lab)) {
            let id = &lab.id;
            eprintln!(
                "Warning: {} isn't used, because the commands have changed. Run `swarmlab record {id}`.",
                States::path(id)
            );
        }
    }

    let engine = engine::by_name(&args.of.engine)?;
    if let Some(mode) = args.pace.mode() {
        if matches!(content, Content::Assignment(_)) {
            return Err(CliError::usage("a handout has no solutions to go through; pass --labs DIR to verify a book"));
        }
        let chapters: Vec<String> = labs.into_iter().map(|(_, lab)| lab.id).collect();
        return Ok(pace::run(&content, &chapters, &args.of.engine, mode, args.jobs));
    }

    lab_cluster::interrupt::watch();
    let is_filtered = !args.step.is_empty() || args.only.is_some();
    let only_checks = args.checks;
    let only_answers = args.answers || is_filtered;
    let scope = if let [(_, only)] = &labs[..] { only.id.clone() } else { "the book".to_owned() };

    let mut total_problems = 0;
    let mut graded_any_answer = false;
    for (source, lab) in labs {
        let lab = Arc::new(lab);
        let check_problems = if only_answers { None } else { Some(prove_checks(&content, &lab, &*engine)?) };

        // `prove_checks` prints the lab's heading, unless it was skipped.
        let with_heading = check_problems.is_none();
        let answer_problems =
            if only_checks { None } else { grade_answers(args, &content, &source, &lab, &*engine, with_heading)? };

        graded_any_answer |= answer_problems.is_some();
        total_problems += print_summary(check_problems, answer_problems);
    }

    if is_filtered && !graded_any_answer {
        return Err(CliError::usage(format!(
            "none of the example answers in {scope} match the --step and --only filters"
        )));
    }
    Ok(if total_problems == 0 { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Prints a lab's verdict, and returns its number of problems. A count is `None` if that part didn't run.
fn print_summary(check_problems: Option<usize>, answer_problems: Option<usize>) -> usize {
    let problems = check_problems.unwrap_or(0) + answer_problems.unwrap_or(0);
    if problems > 0 {
        say!("{} found\n", report::count(problems, "problem"));
    } else if check_problems.is_some() {
        say!("every check fails before its step and passes after it\n");
    } else if answer_problems.is_some() {
        say!("every example answer passes or fails as expected\n");
    }
    problems
}

/// Verifies that each check fails before its step and passes after it, prints the results as a table, and returns the
/// number of problems.
fn prove_checks(content: &Content, lab: &Lab, engine: &dyn Engine) -> Result<usize, CliError> {
    let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
    let options = Options { fixtures: content.fixtures(&lab.id, scratch.path())?, ..Options::default() };
    let proofs = verify_chapter(lab, engine, &options, &mut |event| {
        if let Event::Step(step) = event {
            eprintln!("{}: {}", lab.id, step.id);
        }
    })?;
    say!("{}: {}", lab.id, lab.title);
    say!("{}", report::proofs(&proofs).trim_end());
    Ok(proofs.iter().filter(|proof| proof.wrong.is_some()).count())
}

/// Grades the example answers and prints each verdict. Returns the number of verdicts that differ from the expected
/// ones, or `None` if no answer is selected.
fn grade_answers(
    args: &Args,
    content: &Content,
    source: &Source,
    lab: &Arc<Lab>,
    engine: &dyn Engine,
    with_heading: bool,
) -> Result<Option<usize>, CliError> {
    let steps: Vec<&Step> = if args.step.is_empty() {
        lab.steps.iter().collect()
    } else {
        args.step.iter().map(|name| find_step(lab, name)).collect::<Result<_, _>>()?
    };
    let exercises: Vec<Exercise> =
        steps.into_iter().filter(|step| step.kind == StepKind::Exercise).map(|step| exercise(lab, step)).collect();
    let selection = Selection { lone_solutions: args.answers, mutants: args.mutate, only: args.only.as_deref() };
    let trials = trials(source, lab, &exercises, &selection);
    if trials.is_empty() {
        return Ok(None);
    }
    if with_heading {
        say!("{}: {}", lab.id, lab.title);
    }

    let mut replayer = Replayer::new(engine, content, &[])?;
    let total = trials.len() * usize::from(args.repeat);
    let mut done = 0;
    let outcomes = examples::run(&mut replayer, &trials, args.repeat.into(), Jobs::of(args.jobs), |outcome| {
        done += 1;
        let note = if outcome.objection.is_some() { ": WRONG" } else { "" };
        eprintln!("{}: {done} of {total}: {}: {}{note}", lab.id, outcome.exercise, outcome.example.name);
    });

    for outcome in &outcomes {
        say!("{}", examples::lines(outcome));
    }
    say!("{}", examples::summary(&outcomes));
    Ok(Some(outcomes.iter().filter(|outcome| outcome.objection.is_some()).count()))
}
