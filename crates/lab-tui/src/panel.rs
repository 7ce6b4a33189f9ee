//! The step panel: the current step's checks, the swarm's activity, hints and notes.

use lab::{Status, StepKind};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::{Model, Tone};
use crate::page::{self, Block};
use crate::prose;
use crate::theme::{self, Symbols};
use crate::wrap::{Pieces, wrap};
use lab_learner::progress_file::StepState;
use lab_learner::watcher::event::{is_satisfied, is_unseen};

/// The message for a completed step whose checks no longer pass.
const MOVED_ON: &str = "You completed this step, but the lab has changed since then.";

/// Formats the panel's heading, such as `Step 5 of 36: Its tasks`.
pub fn heading(model: &Model) -> String {
    let step = model.step();
    let kind = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    format!("{kind} {} of {}: {}", step.number, model.lab.steps.len(), step.title)
}

/// Returns the one-line summary that replaces the panel in a small window.
pub fn short(model: &Model, symbols: &Symbols) -> Line<'static> {
    match (&model.note, &model.busy) {
        (Some((note, tone)), _) => Line::styled(format!(" {}", mark(note, *tone, symbols)), style(*tone)),
        (None, Some(busy)) => Line::styled(format!(" {}; {busy}", heading(model)), theme::PLAIN),
        (None, None) => Line::styled(format!(" {}", heading(model)), theme::STRONG),
    }
}

/// Returns a status symbol for each check.
pub fn marks(model: &Model, symbols: &Symbols) -> Line<'static> {
    let marks = model.checks.iter().flat_map(|check| {
        let (sign, style) = sign(check.status, symbols);
        [Span::styled(sign, style), Span::raw(" ")]
    });
    Line::from(marks.collect::<Vec<_>>())
}

/// Returns the lines of the panel.
pub fn lines(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let step = model.step();
    let indent = || vec![("  ".to_owned(), theme::PLAIN)];
    for (index, check) in step.checks.iter().enumerate() {
        let status = model.checks.get(index).map_or(Status::Fail, |report| report.status);
        let status = if is_unseen(step, model.state(model.at)) { Status::Fail } else { status };
        let (sign, style) = sign(status, symbols);
        lines.extend(wrap(&inline(&check.words, symbols), width, &vec![(format!("{sign} "), style)], &indent()));
    }
    if step.checks.is_empty() {
        lines.push(Line::styled("This step has no checks.", theme::FAINT));
    }
    if let Some(busy) = &model.busy {
        lines.extend(wrap(&[(busy.clone(), theme::FAINT)], width, &indent(), &indent()));
    }
    if model.state(model.at) == StepState::Done && !model.checks.iter().all(is_satisfied) && model.busy.is_none() {
        lines.extend(wrap(&[(MOVED_ON.to_owned(), theme::FAINT)], width, &indent(), &indent()));
    }
    lines.extend(hint(model, width, symbols));
    if let Some((note, tone)) = &model.note {
        lines.push(Line::default());
        let next = if *tone == Tone::Good { indent() } else { Vec::new() };
        lines.extend(wrap(&[(mark(note, *tone, symbols), style(*tone))], width, &Vec::new(), &next));
    }
    lines
}

/// Returns the hint lines: the details of the first failing check, then the author's hints that were requested.
fn hint(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let Some(hint) = &model.hint else { return Vec::new() };
    let step = model.step();
    let mut lines = vec![Line::default()];
    let failure_hint = model.checks.iter().find(|check| !is_satisfied(check)).and_then(|check| check.hint.as_ref());
    for line in failure_hint.iter().flat_map(|text| text.lines().skip(1)) {
        let next = vec![(" ".repeat(8), theme::PLAIN)];
        lines.extend(wrap(&[(line.trim().to_owned(), theme::PLAIN)], width, &Vec::new(), &next));
    }
    if failure_hint.is_some() && hint.shown > 0 {
        lines.push(Line::default());
    }
    for (index, text) in step.hints.iter().enumerate().take(hint.shown) {
        let lead = format!("**Hint {} of {}.** {text}", index + 1, step.hints.len());
        lines.extend(prose::piece(&lead, width, symbols));
    }
    let more = match step.kind {
        StepKind::Demo if step.hints.is_empty() => "Press Enter to insert the step's command in the shell.",
        _ if hint.shown < step.hints.len() => "Press Ctrl-G h for the next hint.",
        _ => "Press Ctrl-G S to run the step's solution.",
    };
    lines.push(Line::styled(more, theme::FAINT));
    lines
}

fn sign(status: Status, symbols: &Symbols) -> (&'static str, Style) {
    match status {
        Status::Pass => (symbols.done, theme::GOOD),
        Status::Skip => (symbols.skipped, theme::FAINT),
        Status::Fail => (symbols.open, theme::PLAIN),
        Status::Error => ("?", theme::ALERT),
    }
}

fn mark(note: &str, tone: Tone, symbols: &Symbols) -> String {
    if tone == Tone::Good { format!("{} {note}", symbols.done) } else { note.to_owned() }
}

fn style(tone: Tone) -> Style {
    match tone {
        Tone::Good => theme::GOOD,
        Tone::Plain => theme::PLAIN,
        Tone::Alert => theme::ALERT,
    }
}

/// Converts a line of Markdown to styled text.
fn inline(text: &str, symbols: &Symbols) -> Pieces {
    let items = page::piece(text);
    let runs = items.iter().filter_map(|item| if let Block::Text(runs) = &item.block { Some(runs) } else { None });
    runs.flat_map(|runs| prose::pieces(runs, theme::PLAIN, symbols)).collect()
}
