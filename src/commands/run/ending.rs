//! The end of `swarmlab run` in the default format: the overall result, and what to try next.

use lab::Status;
use lab::report::Report;
use lab_runner::report::{Paint, count, elapsed};

use super::Args;

/// A command to try.
struct Suggestion {
    arguments: String,
    purpose: &'static str,
}

/// Prints the ending. `course` has the ids of all chapters, in order.
pub(super) fn print(args: &Args, chapters: &[Report], course: &[String]) {
    let Some(first) = chapters.first() else { return };
    if chapters.len() > 1 {
        let passed = chapters.iter().filter(|chapter| chapter.status == Status::Pass).count();
        let duration = elapsed(chapters.iter().map(|chapter| chapter.duration_ms).sum());
        say!("{passed} of {} passed in {duration}.\n", count(chapters.len(), "chapter"));
    }

    // The chapters ran in course order, so this is the one after the last of them.
    let next = course.iter().skip_while(|id| **id != first.chapter).nth(chapters.len());
    let suggestions = match chapters.iter().find(|chapter| went_wrong(chapter.status)) {
        Some(failed) => after_failure(args, failed),
        None => after_success(args, &first.chapter, next),
    };

    let paint = Paint::stdout();
    let width = suggestions.iter().map(|suggestion| suggestion.arguments.len()).max().unwrap_or(0);
    say!("{}", paint.bold("Try next:"));
    for Suggestion { arguments, purpose } in suggestions {
        let command = format!("  {} {arguments:width$}", program());
        let comment = format!("  # {purpose}");
        // A command is never wrapped, so that it can be copied.
        if command.len() + comment.len() <= lab_runner::text::columns() {
            say!("{command}{}", paint.dim(&comment));
        } else {
            say!("{}\n{}", paint.dim(&comment), command.trim_end());
        }
    }
}

fn went_wrong(status: Status) -> bool {
    matches!(status, Status::Fail | Status::Error)
}

fn after_success(args: &Args, chapter: &str, next: Option<&String>) -> Vec<Suggestion> {
    let labs = labs_option(args);
    let mut suggestions = vec![
        Suggestion { arguments: format!("learn {chapter}{labs}"), purpose: "do it yourself, with checks and hints" },
        Suggestion { arguments: format!("serve {chapter}{labs}"), purpose: "the same in your browser" },
    ];
    suggestions.extend(next.map(|next| Suggestion { arguments: run(args, next), purpose: "watch the next chapter" }));
    suggestions
}

fn after_failure(args: &Args, failed: &Report) -> Vec<Suggestion> {
    let mut suggestions = Vec::new();
    if let Some(step) = failed.steps.iter().find(|step| went_wrong(step.status)) {
        let arguments = format!("{} --step {} --verbose", run(args, &failed.chapter), step.id);
        suggestions.push(Suggestion { arguments, purpose: "repeat the first step that failed" });
    }
    suggestions.push(Suggestion { arguments: "doctor".to_owned(), purpose: "check this machine" });
    suggestions
}

/// Returns the arguments that run `chapter` with the same labs and engine.
fn run(args: &Args, chapter: &str) -> String {
    let engine = if args.engine == "embedded" { String::new() } else { format!(" --engine {}", args.engine) };
    format!("run {chapter}{}{engine}", labs_option(args))
}

fn labs_option(args: &Args) -> String {
    let Some(dir) = args.labs.path() else { return String::new() };
    format!(" --labs '{}'", dir.to_string_lossy().replace('\'', r"'\''"))
}

/// Returns the command that starts swarmlab. Someone who used `cargo run` has probably not installed it.
fn program() -> &'static str {
    match std::env::var("CARGO_PKG_NAME").as_deref() {
        Ok(env!("CARGO_PKG_NAME")) if cfg!(feature = "docker") => "cargo run --features docker --",
        Ok(env!("CARGO_PKG_NAME")) => "cargo run --",
        _ => "swarmlab",
    }
}
