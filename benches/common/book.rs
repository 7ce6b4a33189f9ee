//! Loads the book's exercises for the benchmarks that run them.

use std::path::Path;

use lab::{Example, Step, StepKind};
use lab_runner::content::Content;

use super::BenchResult;

/// Returns the chapter numbers given on the command line, or all chapters by default.
pub fn chosen_chapters() -> Vec<String> {
    let chosen: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    if chosen.is_empty() { (1..=16).map(|number| number.to_string()).collect() } else { chosen }
}

/// Returns a chapter's exercises, each with its solution, known wrong answers and alternative correct answers.
pub fn exercises(chapter: &str) -> BenchResult<Vec<(Step, Vec<Example>)>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let id = format!("chapter-{chapter}");
    let source = Content::Folder(root.to_owned()).source(&id)?;
    let lab = source.parse(false).map_err(|errors| format!("{errors:?}"))?;
    let examples = source.examples();
    let with_answers = |step: Step| {
        let answers = examples.get(&step.id).map(|listed| listed.with_solution(&step)).unwrap_or_default();
        (step, answers)
    };
    Ok(lab.steps.into_iter().filter(|step| step.kind == StepKind::Exercise).map(with_answers).collect())
}
