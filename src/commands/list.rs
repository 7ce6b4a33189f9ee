//! `swarmlab list`: lists the chapters and the learner's progress in each.

use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_learner::progress_file::{ProgressFile, StepState};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::outline::outline;

/// Arguments of `swarmlab list`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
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
    let labs = outline(&Content::find(args.labs.path())?)?;
    // Progress can't be loaded without a home directory, but the chapters can still be listed.
    let progress_file = ProgressFile::load().ok();
    let mut rows = Vec::new();
    for lab in &labs {
        let state = |id: &str| progress_file.as_ref().map_or(StepState::Open, |s| s.step(&lab.id, id).state);
        let done = lab.steps.iter().filter(|s| state(&s.id) == StepState::Done);
        rows.push((lab, done.clone().count(), done.map(|step| step.points).sum::<u32>()));
    }
    match args.format {
        Format::Json => {
            let chapters: Vec<serde_json::Value> = rows
                .iter()
                .map(|(lab, done, earned)| {
                    serde_json::json!({
                        "id": lab.id, "slug": lab.slug, "title": lab.title, "points": lab.points(), "done": done, "earned": earned,
                        "managers": lab.managers, "workers": lab.workers, "steps": lab.steps,
                    })
                })
                .collect();
            let document = serde_json::json!({"format_version": 1, "chapters": chapters});
            say!("{document:#}");
        }
        Format::Table => {
            let width = rows.iter().map(|(lab, ..)| lab.title.chars().count()).max().unwrap_or(0).max(5);
            say!("{:12}  {:width$}  {:>5}  {:>4}  {:>6}  NAME", "CHAPTER", "TITLE", "STEPS", "DONE", "POINTS");
            for (lab, done, earned) in rows {
                let (id, title, steps, points, slug) =
                    (&lab.id, &lab.title, lab.steps.len(), format!("{earned}/{}", lab.points()), &lab.slug);
                say!("{id:12}  {title:width$}  {steps:>5}  {done:>4}  {points:>6}  {slug}");
            }
            say!(
                "\nRun `swarmlab start CHAPTER` to work through a chapter, or `swarmlab run CHAPTER` to watch it run."
            );
        }
    }
    Ok(())
}
