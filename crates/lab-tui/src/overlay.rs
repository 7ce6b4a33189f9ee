//! Draws the dialogs: the key bindings, the list of steps, a step's details and confirmation prompts.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::{Dialog, Model};
use crate::theme::{self, Symbols};
use crate::wrap::{columns, cut, wrap};
use crate::{details, keys, panel, picture, prose};
use lab_learner::progress_file::StepState;
use lab_learner::terminal::tab::Work;

/// Draws the open dialog. Returns whether there was one.
pub fn draw(model: &Model, symbols: &Symbols, buffer: &mut Buffer) -> bool {
    let window = buffer.area;
    let room = usize::from(window.height.saturating_sub(4));
    let width = usize::from(window.width.saturating_sub(8)).min(72);
    let (title, lines) = match model.dialog {
        None => return false,
        Some(Dialog::Details(top)) => {
            draw_details(model, top, symbols, buffer);
            return true;
        }
        Some(Dialog::Help) => ("Keys", help()),
        Some(Dialog::Steps(at)) => ("Steps: Enter to select", steps(model, at, width, room, symbols)),
        Some(Dialog::Ask(work)) => ("Are you sure?", ask(model, work, width)),
        Some(Dialog::Predict(_)) => ("Your prediction", prediction(model, width, room, symbols)),
        Some(Dialog::Picture) => ("The cluster", cluster(model, window.width.saturating_sub(4).into(), room, symbols)),
    };
    frame(title, &lines, symbols, buffer);
    true
}

fn prediction(model: &Model, width: usize, room: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let question = model.hidden.open_question(model.step()).map_or("", |prediction| &prediction.paragraph);
    let mut lines = prose::piece(question, width, symbols);
    lines.push(Line::default());
    lines.extend(wrap(&[(format!("> {}_", model.guess), theme::TYPED_TEXT)], width, &Vec::new(), &Vec::new()));
    lines.push(Line::styled("A few words are enough. Enter goes on, Esc goes back.", theme::FAINT));

    // In a small window, the field matters more than the start of the question.
    lines.split_off(lines.len().saturating_sub(room))
}

fn cluster(model: &Model, width: usize, room: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let Some(picture) = &model.picture else { return vec![Line::raw("The lab hasn't answered yet.")] };
    let mut lines: Vec<_> = picture::lines(picture, width, symbols).into_iter().map(Line::raw).collect();
    lines.truncate(room.saturating_sub(1));
    lines.push(Line::styled(format!("{} running, {}", symbols.task, picture::LEGEND), theme::FAINT));
    lines
}

fn draw_details(model: &Model, top: usize, symbols: &Symbols, buffer: &mut Buffer) {
    let window = buffer.area;
    let lines = details::lines(model, window, symbols);
    let rows = details::rows(window);

    buffer.reset();
    for (line, y) in lines.iter().skip(top).take(rows).zip(1..) {
        buffer.set_line(1, y, line, window.width - 1);
    }

    let more_above = (top > 0).then_some(symbols.above);
    let more_below = (top + rows < lines.len()).then_some(symbols.below);
    let keys = "Up Down scroll  h hint  m close  Esc to the shell";
    draw_bar(0, &panel::heading(model), more_above, symbols, buffer);
    draw_bar(window.height - 1, keys, more_below, symbols, buffer);
}

/// Draws a highlighted row. With an `arrow`, it says that there is more text in that direction.
fn draw_bar(y: u16, text: &str, arrow: Option<&str>, symbols: &Symbols, buffer: &mut Buffer) {
    let more = arrow.map(|arrow| format!(" {arrow} more ")).unwrap_or_default();
    let room = usize::from(buffer.area.width) - columns(&more) - 1;
    buffer.set_string(0, y, format!(" {:room$}{more}", cut(text, room, symbols.cut)), theme::ACTIVE);
}

fn help() -> Vec<Line<'static>> {
    let text = " switches to the book pane. Then press one of these:";
    let mut lines = vec![Line::from(vec![Span::styled("Ctrl-G", theme::STRONG), Span::raw(text)])];
    for (group, keys) in keys::HELP {
        lines.push(Line::styled(group, theme::TITLE));
        for (key, description) in keys {
            lines.push(Line::from(vec![Span::styled(format!("{key:>18}  "), theme::STRONG), Span::raw(*description)]));
        }
    }
    lines
}

fn steps(model: &Model, selected: usize, width: usize, room: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let mut selected_line = 0;
    let mut section = "";
    for (index, step) in model.lab.steps.iter().enumerate() {
        if let Some(sitting) = model.sittings.iter().find(|sitting| sitting.steps[0] == step.id) {
            let facts = format!("Sitting {}, {}, {} minutes", sitting.number, sitting.path(), sitting.minutes);
            lines.extend(
                [&facts, &sitting.question].map(|text| Line::styled(cut(text, width, symbols.cut), theme::TITLE)),
            );
        }
        if step.section != section {
            section = &step.section;
            lines.push(Line::styled(cut(section, width, symbols.cut), theme::STRONG));
        }

        let text = cut(&step_entry(model, index, symbols), width, symbols.cut);

        if index == selected {
            selected_line = lines.len();
        }
        let style = if index == selected { theme::ACTIVE } else { Style::new() };
        lines.push(Line::styled(format!("{text:width$}"), style));
    }

    // Centre the selected step, unless it is near either end of the list.
    let first = selected_line.saturating_sub(room / 2).min(lines.len().saturating_sub(room));
    lines.into_iter().skip(first).take(room).collect()
}

/// Returns the state, number, title and points of the step at `index`.
fn step_entry(model: &Model, index: usize, symbols: &Symbols) -> String {
    let step = &model.lab.steps[index];
    let sign = match model.state(index) {
        StepState::Done => symbols.done,
        StepState::Skipped => symbols.skipped,
        StepState::Open | StepState::PassedBy => " ",
    };
    let points = if model.optional.get(step).is_some() {
        "  optional".to_owned()
    } else if step.points > 0 {
        format!("  {}", lab_runner::report::count(step.points as usize, "point"))
    } else {
        String::new()
    };
    format!("{sign} {:>2}  {}{points}", step.number, model.hidden.title(step))
}

fn ask(model: &Model, work: Work, width: usize) -> Vec<Line<'static>> {
    let title = model.hidden.title(model.step());
    let text = match work {
        Work::Solve => {
            format!(
                "Run the solution to \"{title}\"? The step will count as skipped. You may learn more by trying again \
                 yourself. If the cluster has to be rebuilt, you keep your files, but lose any Docker objects of your own."
            )
        }
        Work::Goto => format!(
            "Put the lab at the start of \"{title}\"? You keep your points and your files in /root, but lose any services, \
             containers and volumes of your own."
        ),
        Work::Reset => {
            format!("Reset \"{title}\" to try it again? You keep your files, but may lose Docker objects of your own.")
        }
    };

    let mut lines = wrap(&[(text, theme::PLAIN)], width.min(56), &Vec::new(), &Vec::new());
    lines.push(Line::default());
    lines.push(Line::from(vec![
        Span::styled("y", theme::STRONG),
        Span::raw(" yes   "),
        Span::styled("any other key", theme::STRONG),
        Span::raw(" no"),
    ]));
    lines
}

/// Draws a centred box that fits `lines`.
fn frame(title: &str, lines: &[Line<'_>], symbols: &Symbols, buffer: &mut Buffer) {
    let area = frame_area(title, lines, buffer.area);
    for at in area.positions() {
        if let Some(cell) = buffer.cell_mut(at) {
            cell.reset();
        }
    }
    border(area, symbols, buffer);
    buffer.set_string(area.x + 2, area.y, format!(" {title} "), theme::STRONG);

    let bottom = area.bottom() - 1;
    for (line, y) in lines.iter().zip(area.y + 1..bottom) {
        buffer.set_line(area.x + 2, y, line, area.width.saturating_sub(4));
    }
    if lines.len() > usize::from(area.height).saturating_sub(2) {
        let advice = format!(" {} enlarge the window to see more ", symbols.cut);
        buffer.set_string(area.x + 2, bottom, advice, theme::FAINT);
    }
}

fn frame_area(title: &str, lines: &[Line<'_>], window: Rect) -> Rect {
    // The title has a space on each side. The box adds a border all around, and a column of padding on each side.
    let inner_width = lines.iter().map(Line::width).max().unwrap_or(0).max(columns(title) + 2);
    let width = u16::try_from(inner_width + 4).unwrap_or(u16::MAX).min(window.width);
    let height = u16::try_from(lines.len() + 2).unwrap_or(u16::MAX).min(window.height);
    Rect::new((window.width - width) / 2, (window.height - height) / 2, width, height)
}

fn border(area: Rect, symbols: &Symbols, buffer: &mut Buffer) {
    let across = symbols.across.repeat(usize::from(area.width).saturating_sub(2));
    let corners = if symbols.down == "|" { ["+", "+", "+", "+"] } else { ["┌", "┐", "└", "┘"] };
    let bottom = area.bottom() - 1;
    buffer.set_string(area.x, area.y, format!("{}{across}{}", corners[0], corners[1]), theme::FAINT);
    buffer.set_string(area.x, bottom, format!("{}{across}{}", corners[2], corners[3]), theme::FAINT);

    for y in area.y + 1..bottom {
        buffer.set_string(area.x, y, symbols.down, theme::FAINT);
        buffer.set_string(area.right() - 1, y, symbols.down, theme::FAINT);
    }
}
