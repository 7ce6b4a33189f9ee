//! `swarmlab list`: lists the chapters and the learner's progress in each.

use std::process::ExitCode;

use lab::Sitting;

use crate::commands::args::LabsDir;
use lab_learner::active_lab::homework::Homework;
use lab_learner::progress_file::{ProgressFile, StepState};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::outline::{ChapterOutline, outline};

/// Arguments of `swarmlab list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    /// List every sitting instead of the chapters and the core path
    #[arg(long)]
    sittings: bool,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Format {
    Table,
    Json,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let content = Content::find(args.labs.path())?;
    if matches!(args.format, Format::Table)
        && let Some(homework) = Homework::of(&content)?
    {
        say!("{}", homework.class.assignment.title);
        super::step::print_exercises(&homework, &ProgressFile::load()?)?;
        say!(
            "\nRun `swarmlab start EXERCISE` to work on one. Outside this folder, `swarmlab list` shows the book's chapters."
        );
        return Ok(());
    }

    let labs = outline(&content)?;
    // Progress can't be loaded without a home directory, but the chapters can still be listed.
    let progress_file = ProgressFile::load().ok();
    let rows: Vec<Row<'_>> = labs.iter().map(|lab| Row::of(lab, progress_file.as_ref())).collect();

    match args.format {
        Format::Json => {
            let chapters: Vec<_> = rows.iter().map(Row::json).collect();
            say!("{:#}", serde_json::json!({ "format_version": 1, "chapters": chapters }));
        }
        Format::Table if args.sittings => {
            print_sittings(&rows, true);
            print_sittings(&rows, false);
            say!("\nBegin at any of them in the book (`swarmlab serve`), or with `swarmlab learn SITTING`.");
        }
        Format::Table => print_table(&rows),
    }
    Ok(())
}

/// A chapter, with the number of steps that the learner has done and the points for them.
struct Row<'a> {
    lab: &'a ChapterOutline,
    done: usize,
    earned: u32,
    /// Each sitting, and whether its exercises are solved.
    sittings: Vec<(&'a Sitting, bool)>,
}

impl<'a> Row<'a> {
    fn of(lab: &'a ChapterOutline, progress_file: Option<&ProgressFile>) -> Self {
        let is_done = |id: &str| progress_file.is_some_and(|file| file.step(&lab.id, id).state == StepState::Done);
        let done: Vec<_> = lab.steps.iter().filter(|step| is_done(&step.id)).collect();

        let is_finished = |sitting: &Sitting| {
            let exercises = lab.steps.iter().filter(|step| step.kind == "exercise" && sitting.steps.contains(&step.id));
            exercises.map(|step| is_done(&step.id)).min().unwrap_or(false)
        };
        let sittings = lab.sittings.iter().map(|sitting| (sitting, is_finished(sitting))).collect();
        Self { lab, done: done.len(), earned: done.iter().map(|step| step.points).sum(), sittings }
    }

    fn json(&self) -> serde_json::Value {
        let Self { lab, done, earned, .. } = self;
        serde_json::json!({
            "id": lab.id, "slug": lab.slug, "title": lab.title, "points": lab.points(), "done": done, "earned": earned,
            "managers": lab.managers, "workers": lab.workers, "steps": lab.steps, "sittings": lab.sittings,
        })
    }
}

fn print_table(rows: &[Row<'_>]) {
    let width = rows.iter().map(|row| row.lab.title.chars().count()).fold("TITLE".len(), usize::max);
    say!("{:12}  {:width$}  {:>5}  {:>4}  {:>6}  NAME", "CHAPTER", "TITLE", "STEPS", "DONE", "POINTS");
    for Row { lab, done, earned, .. } in rows {
        let ChapterOutline { id, title, slug, steps, .. } = lab;
        let points = format!("{earned}/{}", lab.points());
        say!("{id:12}  {title:width$}  {:>5}  {done:>4}  {points:>6}  {slug}", steps.len());
    }

    print_sittings(rows, true);
    if let Some(deeper) = heading(rows, false) {
        say!("\n{deeper}. `swarmlab list --sittings` lists them.");
    }
    say!("\n{}", super::help::ENTRANCE);
    say!("Without a browser, `swarmlab learn` takes a chapter's or a sitting's number.");
}

fn on_path<'a>(rows: &[Row<'a>], core: bool) -> Vec<(&'a Sitting, bool)> {
    let all = rows.iter().flat_map(|row| &row.sittings);
    let mut sittings: Vec<_> = all.filter(|(sitting, _)| sitting.core == core).copied().collect();
    sittings.sort_by_key(|(sitting, _)| sitting.rank());
    sittings
}

/// Returns a path's name and length, unless it's empty.
fn heading(rows: &[Row<'_>], core: bool) -> Option<String> {
    let sittings = on_path(rows, core);
    let minutes: u32 = sittings.iter().map(|(sitting, _)| sitting.minutes).sum();
    let name = if core { "The core path" } else { "Going deeper" };
    let number = lab::count(sittings.len(), "sitting");
    (!sittings.is_empty()).then(|| format!("{name}: {number}, {} h {} min", minutes / 60, minutes % 60))
}

fn print_sittings(rows: &[Row<'_>], core: bool) {
    let Some(heading) = heading(rows, core) else { return };
    say!("\n{heading}");
    for (Sitting { number, minutes, question, .. }, is_finished) in on_path(rows, core) {
        let state = if is_finished { "done".to_owned() } else { format!("{minutes} min") };
        say!("  {number:4}  {state:6}  {question}");
    }
}
