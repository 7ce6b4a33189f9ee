//! The step's own part of the window: its checks, what is under way, hints, and what has happened. Pure.

use lab::{Status, StepKind};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::{Model, Tone};
use crate::page::{self, Block};
use crate::prose;
use crate::theme::{self, Signs};
use crate::wrap::{Pieces, wrap};
use lab_learner::session::StepState;
use lab_learner::watcher::event::{holds, is_unseen};

/// Said of a step that is done, and whose checks do not hold any more.
const MOVED_ON: &str = "This was done before; the lab has moved on since.";

/// `Step 5 of 36: Its tasks`
pub fn heading(model: &Model) -> String {
    let step = model.step();
    let kind = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    format!("{kind} {} of {}: {}", step.number, model.lab.steps.len(), step.title)
}

/// The one line that is left of it beside a shell in a small window.
pub fn short(model: &Model, signs: &Signs) -> Line<'static> {
    match (&model.note, &model.busy) {
        (Some((note, tone)), _) => Line::styled(format!(" {}", mark(note, *tone, signs)), style(*tone)),
        (None, Some(busy)) => Line::styled(format!(" {}; {busy}", heading(model)), theme::PLAIN),
        (None, None) => Line::styled(format!(" {}", heading(model)), theme::STRONG),
    }
}

/// A sign for each check.
pub fn marks(model: &Model, signs: &Signs) -> Line<'static> {
    let marks = model.checks.iter().flat_map(|check| {
        let (sign, style) = sign(check.status, signs);
        [Span::styled(sign, style), Span::raw(" ")]
    });
    Line::from(marks.collect::<Vec<_>>())
}

/// Its lines.
pub fn lines(model: &Model, width: usize, signs: &Signs) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let step = model.step();
    let indent = || vec![("  ".to_owned(), theme::PLAIN)];
    for (at, check) in step.checks.iter().enumerate() {
        let status = model.checks.get(at).map_or(Status::Fail, |report| report.status);
        let status = if is_unseen(step, model.state(model.at)) { Status::Fail } else { status };
        let (sign, style) = sign(status, signs);
        lines.extend(wrap(&inline(&check.words, signs), width, &vec![(format!("{sign} "), style)], &indent()));
    }
    if step.checks.is_empty() {
        lines.push(Line::styled("This step only shows something.", theme::FAINT));
    }
    if let Some(busy) = &model.busy {
        lines.extend(wrap(&[(busy.clone(), theme::FAINT)], width, &indent(), &indent()));
    }
    if model.state(model.at) == StepState::Done && !model.checks.iter().all(holds) && model.busy.is_none() {
        lines.extend(wrap(&[(MOVED_ON.to_owned(), theme::FAINT)], width, &indent(), &indent()));
    }
    lines.extend(hint(model, width, signs));
    if let Some((note, tone)) = &model.note {
        lines.push(Line::default());
        let next = if *tone == Tone::Good { indent() } else { Vec::new() };
        lines.extend(wrap(&[(mark(note, *tone, signs), style(*tone))], width, &Vec::new(), &next));
    }
    lines
}

/// First what differs right now, then the author's hints, as far as they were asked for.
fn hint(model: &Model, width: usize, signs: &Signs) -> Vec<Line<'static>> {
    let Some(hint) = &model.hint else { return Vec::new() };
    let step = model.step();
    let mut lines = vec![Line::default()];
    let wrong = model.checks.iter().find(|check| !holds(check)).and_then(|check| check.hint.as_ref());
    for line in wrong.iter().flat_map(|text| text.lines().skip(1)) {
        let next = vec![(" ".repeat(8), theme::PLAIN)];
        lines.extend(wrap(&[(line.trim().to_owned(), theme::PLAIN)], width, &Vec::new(), &next));
    }
    if wrong.is_some() && hint.told > 0 {
        lines.push(Line::default());
    }
    for (at, text) in step.hints.iter().enumerate().take(hint.told) {
        let lead = format!("**Hint {} of {}.** {text}", at + 1, step.hints.len());
        lines.extend(prose::piece(&lead, width, signs));
    }
    let more = match step.kind {
        StepKind::Demo if step.hints.is_empty() => "Enter types the step's command into the shell.",
        _ if hint.told < step.hints.len() => "Ctrl-G h tells more.",
        _ => "Ctrl-G S does it for you.",
    };
    lines.push(Line::styled(more, theme::FAINT));
    lines
}

fn sign(status: Status, signs: &Signs) -> (&'static str, Style) {
    match status {
        Status::Pass => (signs.done, theme::GOOD),
        Status::Skip => (signs.skipped, theme::FAINT),
        Status::Fail => (signs.open, theme::PLAIN),
        Status::Error => ("?", theme::ALERT),
    }
}

fn mark(note: &str, tone: Tone, signs: &Signs) -> String {
    if tone == Tone::Good { format!("{} {note}", signs.done) } else { note.to_owned() }
}

fn style(tone: Tone) -> Style {
    match tone {
        Tone::Good => theme::GOOD,
        Tone::Plain => theme::PLAIN,
        Tone::Alert => theme::ALERT,
    }
}

/// A line of Markdown.
fn inline(text: &str, signs: &Signs) -> Pieces {
    let items = page::piece(text);
    let runs = items.iter().filter_map(|item| if let Block::Text(runs) = &item.block { Some(runs) } else { None });
    runs.flat_map(|runs| prose::pieces(runs, theme::PLAIN, signs)).collect()
}
