//! The step panel: the current step's checks, the swarm's activity, hints and notes.

use lab::{Status, Step, StepKind};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::{Model, Tone};
use crate::page::{self, Block};
use crate::prose;
use crate::theme::{self, Symbols};
use crate::wrap::{Pieces, wrap};
use lab_learner::optional::HEADLINE;
use lab_learner::progress_file::StepState;
use lab_learner::watcher::event::{is_satisfied, is_unseen};
use lab_runner::steps::position;

/// The message for a completed step whose checks no longer pass.
const MOVED_ON: &str = "You completed this step, but the lab has changed since then.";

/// Formats the panel's heading, such as `Step 5 of 36: Its tasks`.
pub fn heading(model: &Model) -> String {
    let step = model.step();
    format!("{}: {}", position(&model.lab, step), model.hidden.title(step))
}

/// Returns the summary that replaces the panel in a small window: the messages, or else the step's heading, and then an
/// exercise's text.
pub fn summary(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let width = width.saturating_sub(marks(model, symbols).width());
    let mut lines = messages(model, width, symbols);
    if lines.is_empty() {
        lines = paragraph(&heading(model), theme::STRONG, width);
    }
    if model.step().kind == StepKind::Exercise && model.state(model.at) != StepState::Done {
        lines.extend(prose::piece(&model.step().task, width, symbols).into_iter().filter(|line| line.width() > 0));
    }
    if let Some(busy) = &model.busy
        && !model.hidden.contains(model.step())
    {
        lines.extend(paragraph(busy, theme::FAINT, width));
    }
    lines
}

/// Returns a status symbol for each check.
pub fn marks(model: &Model, symbols: &Symbols) -> Line<'static> {
    let marks = model.checks.iter().flat_map(|check| {
        let (sign, style) = sign(check.status, symbols);
        [Span::styled(sign, style), Span::raw(" ")]
    });
    Line::from(marks.collect::<Vec<_>>())
}

/// Returns the lines of the panel. Messages come first, so that a long list of checks never hides them.
pub fn lines(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = messages(model, width, symbols);
    if model.notice().is_some() {
        return lines;
    }

    let step = model.step();
    if model.hidden.contains(step) {
        lines.extend(paragraph(
            "Run the step to find out, or press Ctrl-G v to reveal the result.",
            theme::FAINT,
            width,
        ));
        return lines;
    }

    lines.extend(model.hidden.recall(step).iter().flat_map(|answer| paragraph(answer, theme::STRONG, width)));

    // These checks may describe the result that the next step asks about.
    let precedes_prediction = model.lab.steps.get(step.number).is_some_and(|next| model.hidden.contains(next));
    if step.kind == StepKind::Exercise || !precedes_prediction || model.hint.is_some() {
        lines.extend(check_lines(model, width, symbols));
    }
    lines.extend(hint(model, width, symbols));
    lines
}

/// Lists the step's checks with their results, and explains results that are pending or have changed.
fn check_lines(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let step = model.step();
    let indent = || vec![("  ".to_owned(), theme::PLAIN)];

    let mut lines = Vec::new();
    for (index, check) in step.checks.iter().enumerate() {
        // A check is shown as failing until it has a result, and in a read-only demo until the learner has run it.
        let status = match model.checks.get(index) {
            Some(report) if !is_unseen(step, model.state(model.at)) => report.status,
            _ => Status::Fail,
        };
        let (symbol, style) = sign(status, symbols);
        let bullet = vec![(format!("{symbol} "), style)];
        lines.extend(wrap(&inline(&check.words, symbols), width, &bullet, &indent()));
    }
    if step.checks.is_empty() {
        lines.push(Line::styled("This step has no checks.", theme::FAINT));
    }

    if let Some(busy) = &model.busy {
        lines.extend(wrap(&[(busy.clone(), theme::FAINT)], width, &indent(), &indent()));
    }
    let no_longer_passes = model.state(model.at) == StepState::Done && !model.checks.iter().all(is_satisfied);
    if no_longer_passes && model.busy.is_none() {
        lines.extend(wrap(&[(MOVED_ON.to_owned(), theme::FAINT)], width, &indent(), &indent()));
    }
    lines
}

/// Returns the latest note, the chapter's result and the reason why the step is optional, if there are any.
fn messages(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    if let Some(mismatch) = &model.mismatch {
        lines.extend(paragraph("Ctrl-G L restores the lab to the start of this step.", theme::STRONG, width));
        let text = format!("{} {}", mismatch.headline, mismatch.differences.join(" "));
        lines.extend(paragraph(&text, style(Tone::Alert), width));
    } else if let Some((note, tone)) = &model.note {
        lines.extend(paragraph(&mark(note, *tone, symbols), style(*tone), width));
    }

    if let Some(notice) = model.notice() {
        lines.extend(paragraph(HEADLINE, theme::STRONG, width));
        lines.extend(paragraph(&notice.explanation.join(" "), theme::PLAIN, width));
        if !notice.images.is_empty() {
            let offer = format!("Press Ctrl-G P to pull {} now.", notice.images.join(" and "));
            lines.extend(paragraph(&offer, theme::PLAIN, width));
        }
    }

    if let Some(ending) = model.ending_here() {
        lines.extend(paragraph(&ending.summary.join(" "), theme::GOOD, width));
        if let Some(next) = &ending.next {
            let text = format!(
                "The next chapter is {}. Quit with Ctrl-G q, then run `swarmlab stop` and `swarmlab learn {}`.",
                next.title, next.id
            );
            lines.extend(paragraph(&text, theme::PLAIN, width));
        }
    }
    lines
}

fn paragraph(text: &str, style: Style, width: usize) -> Vec<Line<'static>> {
    wrap(&[(text.to_owned(), style)], width, &Vec::new(), &Vec::new())
}

/// Returns the hint lines: the details of the most telling failure, then the author's hints that were requested.
fn hint(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let Some(hint) = &model.hint else { return Vec::new() };
    let step = model.step();
    let mut lines = vec![Line::default()];

    // The first line of a check's hint repeats the check's words, so it is skipped.
    let failure_hint = lab::leading_failure(&model.checks).and_then(|index| model.checks[index].hint.as_ref());
    for line in failure_hint.iter().flat_map(|text| text.lines().skip(1)) {
        let hanging_indent = vec![(" ".repeat(8), theme::PLAIN)];
        lines.extend(wrap(&[(line.trim().to_owned(), theme::PLAIN)], width, &Vec::new(), &hanging_indent));
    }
    if failure_hint.is_some() && hint.shown > 0 {
        lines.push(Line::default());
    }

    for number in 1..hint.shown {
        lines.extend(numbered_hint(step, number, width, symbols));
    }
    lines.extend(newest_hint(model, width, symbols));
    lines
}

/// Returns the panel's last lines: the newest hint, and how to get more help.
pub fn newest_hint(model: &Model, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let Some(hint) = &model.hint else { return Vec::new() };
    let step = model.step();
    let mut lines = numbered_hint(step, hint.shown, width, symbols);

    let more = match step.kind {
        StepKind::Demo if step.hints.is_empty() => "Press Ctrl-G Enter to insert the step's command in the shell.",
        _ if hint.shown < step.hints.len() => "Press Ctrl-G h for the next hint.",
        _ => "Press Ctrl-G S to run the step's solution.",
    };
    lines.extend(paragraph(more, theme::FAINT, width));
    lines
}

fn numbered_hint(step: &Step, number: usize, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let Some(text) = number.checked_sub(1).and_then(|index| step.hints.get(index)) else { return Vec::new() };
    prose::piece(&format!("**Hint {number} of {}.** {text}", step.hints.len()), width, symbols)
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
