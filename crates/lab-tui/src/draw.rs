//! Renders the workbook without modifying its state.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};

use crate::areas::{self, Areas};
use crate::emulator::Emulator;
use crate::model::{Focus, Model};
use crate::theme::{self, Symbols};
use crate::wrap::{columns, cut};
use crate::{overlay, panel};
use lab_runner::report::count;

/// The columns reserved for the scroll indicator, such as `↑ 5000 lines back`.
const SCROLL_INDICATOR_WIDTH: usize = 18;

/// The minimum width at which the footer also shows points.
const MIN_WIDTH_FOR_POINTS: u16 = 96;

/// The inputs to rendering that aren't part of the model.
pub struct View<'v> {
    /// The chapter's text, laid out for its area.
    pub text: &'v [Line<'static>],
    /// The lines of the step panel.
    pub step: &'v [Line<'static>],
    /// The emulator of the active shell.
    pub shell: Option<&'v Emulator>,
    /// The symbols that the terminal supports.
    pub symbols: &'v Symbols,
    /// Whether to use colours.
    pub colours: bool,
}

/// Draws the whole window and returns the cursor position.
pub fn draw(model: &Model, areas: &Areas, view: &View<'_>, buffer: &mut Buffer) -> Option<Position> {
    let window = buffer.area;
    if Areas::too_small(window) {
        too_small(window, buffer);
        return None;
    }

    let symbols = view.symbols;
    title(model, areas.title, symbols, buffer);
    for (line, row) in view.text.iter().skip(model.top).zip(areas.text.rows()) {
        buffer.set_line(row.x + 1, row.y, line, row.width.saturating_sub(1));
    }
    step(model, areas, view, buffer);

    for cell in areas.between.positions() {
        if let Some(cell) = buffer.cell_mut(cell) {
            cell.set_symbol(symbols.down).set_style(theme::FAINT);
        }
    }

    cluster(model, areas.picture, symbols, buffer);
    tabs(model, areas.tabs, view, buffer);
    let cursor = view.shell.filter(|_| !areas.shell.is_empty()).and_then(|shell| shell.draw(areas.shell, buffer));

    footer(model, areas.footer, symbols, buffer);
    let covered = overlay::draw(model, symbols, buffer);
    if !view.colours {
        for cell in &mut buffer.content {
            cell.fg = Color::Reset;
            cell.bg = Color::Reset;
        }
    }

    if model.focus == Focus::Shell && !covered { cursor } else { None }
}

/// Draws the picture. If it's too long, the last row says how to see the rest.
fn cluster(model: &Model, area: Rect, symbols: &Symbols, buffer: &mut Buffer) {
    let Some(picture) = model.picture.as_ref().filter(|_| !area.is_empty()) else { return };
    let mut lines = crate::picture::lines(picture, area.width.into(), symbols);

    let room = usize::from(area.height);
    if lines.len() > room {
        let more = lines.split_off(room - 1).len();
        lines.push(format!("Ctrl-G c shows {more} more rows."));
    }
    for (index, (line, row)) in lines.iter().zip(area.rows()).enumerate() {
        buffer.set_string(row.x, row.y, line, if index == 0 { theme::STRONG } else { theme::PLAIN });
    }
}

fn too_small(window: Rect, buffer: &mut Buffer) {
    let (columns, rows) = areas::MIN_SIZE;
    let text = format!(
        "This window has {} columns and {} rows; the workbook needs {columns} columns and {rows} rows. Enlarge the \
         window, or quit with Ctrl-G q. The lab keeps running.",
        window.width, window.height
    );
    let pieces = [(text, theme::PLAIN)];
    let lines = super::wrap::wrap(&pieces, window.width.into(), &Vec::new(), &Vec::new());
    for (line, row) in lines.iter().zip(window.rows()) {
        buffer.set_line(row.x, row.y, line, row.width);
    }
}

/// Draws a line with a left-aligned and a right-aligned part, truncating the left part if needed.
pub fn draw_justified(area: Rect, left: Line<'static>, right: Line<'static>, buffer: &mut Buffer, ellipsis: &str) {
    let width = usize::from(area.width);
    let right_width = right.width().min(width);
    let gap = usize::from(right_width > 0);
    let room = width.saturating_sub(right_width + gap);

    let mut used = 0;
    let mut spans = Vec::new();
    for span in left.spans {
        let text = cut(&span.content, room.saturating_sub(used), ellipsis);
        used += columns(&text);
        spans.push(Span::styled(text, span.style));
        if used >= room {
            break;
        }
    }

    buffer.set_line(area.x, area.y, &Line::from(spans).style(left.style), area.width);
    let x = area.right() - u16::try_from(right_width).unwrap_or(0);
    buffer.set_line(x, area.y, &right, area.width);
}

fn title(model: &Model, area: Rect, symbols: &Symbols, buffer: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let mut left = vec![Span::styled(format!(" {}", model.lab.title), theme::STRONG)];
    if let Some(sitting) = model.sittings.iter().find(|sitting| sitting.contains(model.step())) {
        left.push(Span::raw(format!("  {}, {}", sitting.number, sitting.path())));
    }
    if !model.step().section.is_empty() {
        left.push(Span::styled(format!("  {}", model.step().section), theme::FAINT));
    }
    let above = if model.top > 0 { format!("{} more ", symbols.above) } else { String::new() };
    draw_justified(area, Line::from(left), Line::styled(above, theme::FAINT), buffer, symbols.cut);
    if model.focus == Focus::Book {
        buffer.set_style(area, theme::ACTIVE.remove_modifier(Modifier::DIM));
    }
}

fn step(model: &Model, areas: &Areas, view: &View<'_>, buffer: &mut Buffer) {
    let area = areas.step;
    let symbols = view.symbols;
    if area.is_empty() {
        return;
    }

    let (first_row, rest) = areas::split_rows(area, 1);
    if areas.text.is_empty() {
        // A small window has room for only a summary above the shell.
        draw_justified(first_row, Line::default(), panel::marks(model, symbols), buffer, symbols.cut);
        return step_lines(area, view, buffer);
    }

    let line = heading_rule(model, first_row.width.into(), symbols);
    buffer.set_line(first_row.x, first_row.y, &line, first_row.width);

    step_lines(rest, view, buffer);
}

/// Returns a rule that contains the step's heading, and says if the text above it continues.
fn heading_rule(model: &Model, width: usize, symbols: &Symbols) -> Line<'static> {
    let has_more_text = model.top + model.page.seen < model.page.lines;
    let more_marker = if has_more_text { format!(" {} more ", symbols.below) } else { String::new() };
    let room = width.saturating_sub(columns(&more_marker));

    // The heading needs a space and at least one piece of the rule on each side.
    let heading = format!(" {} ", cut(&panel::heading(model), room.saturating_sub(4), symbols.cut));
    let trailing_rule = symbols.across.repeat(room.saturating_sub(1 + columns(&heading)));
    Line::from(vec![
        Span::styled(symbols.across, theme::FAINT),
        Span::styled(heading, theme::STRONG),
        Span::styled(trailing_rule, theme::FAINT),
        Span::styled(more_marker, theme::FAINT),
    ])
}

/// Draws the step's lines. If they don't fit, the last row says how to read the rest.
fn step_lines(area: Rect, view: &View<'_>, buffer: &mut Buffer) {
    let mut lines = view.step.to_vec();
    let rows = usize::from(area.height);
    if lines.len() > rows {
        let hidden = count(lines.split_off(rows.saturating_sub(1)).len(), "more line");
        lines.push(Line::styled(format!("{} Ctrl-G m shows {hidden}", view.symbols.cut), theme::STRONG));
    }

    for (line, row) in lines.iter().zip(area.rows()) {
        buffer.set_line(row.x + 1, row.y, line, row.width.saturating_sub(1));
    }
}

fn tabs(model: &Model, area: Rect, view: &View<'_>, buffer: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let symbols = view.symbols;

    let (from, to) = tabs_in_view(model, area);
    let mut spans = Vec::new();
    if from > 0 {
        spans.push(Span::styled(symbols.cut, theme::FAINT));
    }
    spans.extend((from..to).map(|index| Span::styled(tab_name(model, index), tab_style(model, index))));
    if to < model.tabs.len() {
        spans.push(Span::styled(symbols.cut, theme::FAINT));
    }

    let back = view.shell.map_or(0, Emulator::back);
    let right = if back > 0 { format!("{} {} back ", symbols.above, count(back, "line")) } else { String::new() };
    draw_justified(area, Line::from(spans), Line::styled(right, theme::FAINT), buffer, symbols.cut);
}

fn tab_style(model: &Model, index: usize) -> Style {
    if index == model.tab {
        if model.focus == Focus::Book { theme::TITLE } else { theme::ACTIVE.patch(theme::STRONG) }
    } else if model.tabs[index].ended.is_some() {
        theme::FAINT
    } else {
        Style::new()
    }
}

fn tab_name(model: &Model, index: usize) -> String {
    model.tabs.get(index).map_or_else(String::new, |tab| format!(" {} ", tab.name()))
}

/// Returns the range of tabs that fit in the tab bar. The range includes the active tab and always leaves room for the
/// scroll indicator.
fn tabs_in_view(model: &Model, area: Rect) -> (usize, usize) {
    let width = |from: usize, to: usize| (from..to).map(|index| columns(&tab_name(model, index))).sum::<usize>() + 2;
    let room = usize::from(area.width).saturating_sub(SCROLL_INDICATOR_WIDTH);

    // Drop tabs from the end that is further from the active one.
    let mut from = 0;
    let mut to = model.tabs.len();
    while width(from, to) > room && to - from > 1 {
        if model.tab - from > to - 1 - model.tab { from += 1 } else { to -= 1 }
    }
    (from, to)
}

/// Returns the index of the tab at a window column.
pub fn tab_at(model: &Model, area: Rect, column: u16) -> Option<usize> {
    let (from, to) = tabs_in_view(model, area);
    let mut end = usize::from(area.x) + usize::from(from > 0);
    (from..to).find(|index| {
        end += columns(&tab_name(model, *index));
        usize::from(column) < end
    })
}

/// Draws the footer: as many key hints as fit, and the learner's progress.
fn footer(model: &Model, area: Rect, symbols: &Symbols, buffer: &mut Buffer) {
    let (earned, possible) = model.points();
    let shows_points = possible > 0 && area.width >= MIN_WIDTH_FOR_POINTS;
    let points = if shows_points { format!(", {earned} of {possible} points") } else { String::new() };
    let right = format!(" step {} of {}{points} ", model.at + 1, model.lab.steps.len());

    let mut room = usize::from(area.width).saturating_sub(columns(&right) + 1);
    let mut spans = Vec::new();
    for (index, (key, description)) in key_hints(model, model.next_command().as_deref()).into_iter().enumerate() {
        let needed = columns(key) + columns(description) + 3;
        if needed > room && index > 0 {
            break;
        }
        spans.push(Span::styled(format!(" {key}"), theme::STRONG));
        spans.push(Span::styled(format!(" {description} "), theme::PLAIN));
        room = room.saturating_sub(needed);
    }
    draw_justified(area, Line::from(spans), Line::styled(right, theme::FAINT), buffer, symbols.cut);
}

/// Returns keys and what they do, the most useful first. `enter` is what the Enter key does in the book pane.
fn key_hints<'a>(model: &Model, enter: Option<&'a str>) -> Vec<(&'a str, &'a str)> {
    let enter = enter.map(|action| ("Enter", action));
    let ended_tab = model.tabs.get(model.tab).filter(|tab| tab.ended.is_some());

    match (model.focus, ended_tab) {
        (Focus::Scrollback, _) => vec![("Up Down PgUp PgDn", "scroll"), ("any other key", "stop scrolling")],
        (Focus::Shell, Some(tab)) if tab.kind.is_command() => vec![("Enter", "back to the step")],
        (Focus::Shell, Some(_)) => vec![("Enter", "new shell"), ("Ctrl-G", "the book")],
        (Focus::Shell, None) => {
            let mut hints = vec![("Ctrl-G", "then")];
            hints.extend(enter);
            hints.extend([("n", "next"), ("?", "keys"), ("h", "hint"), ("c", "picture")]);
            hints
        }
        (Focus::Book, _) => {
            let mut hints = Vec::from_iter(enter);
            hints.extend([
                ("n p", "next, previous"),
                ("?", "keys"),
                ("Esc", "to the shell"),
                ("h", "hint"),
                ("Up Down", "scroll"),
            ]);
            hints
        }
    }
}
