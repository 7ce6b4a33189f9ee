//! A terminal emulator that turns a program's output into screen contents.
//!
//! It wraps `alacritty_terminal`. Programs can print anything, so if the emulator panics it is replaced by an empty one
//! instead of crashing the workbook.

use std::cell::Cell as ThreadCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::Sender;

use alacritty_terminal::event::{Event, EventListener};
use alacritty_terminal::grid::{Dimensions, Scroll};
use alacritty_terminal::index::{Column, Line, Point, Side};
use alacritty_terminal::selection::{Selection, SelectionType};
use alacritty_terminal::term::cell::{Cell, Flags};
use alacritty_terminal::term::{Config, Term, TermMode, viewport_to_point};
use alacritty_terminal::vte::ansi::{Color as Painted, CursorShape, Processor, Timeout};
use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};
use ratatui::style::{Color, Modifier, Style};

use crate::key_bytes::Modes;

/// The number of scrollback lines.
const SCROLLBACK_LINES: usize = 5_000;
/// The minimum screen size (rows, columns). Neither programs nor the emulator can handle a smaller screen.
const MIN_SIZE: (u16, u16) = (2, 10);

thread_local! {
    static GUARDED: ThreadCell<bool> = const { ThreadCell::new(false) };
}

/// Returns whether this thread is currently running the terminal emulator's code, where panics are caught.
pub fn is_guarded() -> bool {
    GUARDED.get()
}

/// A terminal emulator.
pub struct Emulator {
    term: Term<Responder>,
    parser: Processor<NoSyncUpdates>,
    responses: Sender<Vec<u8>>,
}

/// Forwards the terminal's responses to a program's queries.
struct Responder(Sender<Vec<u8>>);

impl EventListener for Responder {
    fn send_event(&self, event: Event) {
        if let Event::PtyWrite(text) = event {
            // Sending fails only if the shell has exited.
            let _ = self.0.send(text.into_bytes());
        }
    }
}

/// Disables the terminal's synchronized update mode. Otherwise, the screen would freeze if a program exited in the
/// middle of an update.
#[derive(Default)]
struct NoSyncUpdates;

impl Timeout for NoSyncUpdates {
    fn set_timeout(&mut self, _: std::time::Duration) {}

    fn clear_timeout(&mut self) {}

    fn pending_timeout(&self) -> bool {
        false
    }
}

struct Size {
    rows: usize,
    columns: usize,
}

impl Size {
    fn of((rows, columns): (u16, u16)) -> Self {
        Self { rows: rows.max(MIN_SIZE.0).into(), columns: columns.max(MIN_SIZE.1).into() }
    }
}

impl Dimensions for Size {
    fn total_lines(&self) -> usize {
        self.rows
    }

    fn screen_lines(&self) -> usize {
        self.rows
    }

    fn columns(&self) -> usize {
        self.columns
    }
}

impl Emulator {
    /// Creates an emulator of `size` (rows, columns). Responses to programs' queries are sent to `responses`.
    pub fn new(size: (u16, u16), responses: Sender<Vec<u8>>) -> Self {
        let config = Config { scrolling_history: SCROLLBACK_LINES, ..Config::default() };
        let term = Term::new(config, &Size::of(size), Responder(responses.clone()));
        Self { term, parser: Processor::new(), responses }
    }

    /// Processes a program's output.
    pub fn print(&mut self, bytes: &[u8]) {
        self.guard(|this| this.parser.advance(&mut this.term, bytes));
    }

    /// Resizes the screen to `size` (rows, columns) and reflows wrapped lines.
    pub fn resize(&mut self, size: (u16, u16)) {
        self.guard(|this| this.term.resize(Size::of(size)));
    }

    fn guard(&mut self, work: impl FnOnce(&mut Self)) {
        let size = self.size();
        GUARDED.set(true);
        let result = catch_unwind(AssertUnwindSafe(|| work(self)));
        GUARDED.set(false);
        if result.is_err() {
            *self = Self::new(size, self.responses.clone());
        } else if self.back() > self.term.history_size() {
            // The scroll position is now beyond the oldest line of the scrollback. `alacritty_terminal` doesn't fix the
            // position, so reset it here.
            self.scroll_to_end();
        }
    }

    /// Returns the size as (rows, columns).
    pub fn size(&self) -> (u16, u16) {
        let side = |side: usize| u16::try_from(side).unwrap_or(u16::MAX);
        (side(self.term.screen_lines()), side(self.term.columns()))
    }

    /// Returns the terminal modes that programs have enabled.
    pub fn modes(&self) -> Modes {
        let mode = *self.term.mode();
        Modes {
            application_cursor: mode.contains(TermMode::APP_CURSOR),
            bracketed_paste: mode.contains(TermMode::BRACKETED_PASTE),
            alternate_screen: mode.contains(TermMode::ALT_SCREEN),
            mouse: mode.intersects(TermMode::MOUSE_MODE) && mode.contains(TermMode::SGR_MOUSE),
        }
    }

    /// Returns how many lines the view is scrolled back.
    pub fn back(&self) -> usize {
        self.term.grid().display_offset()
    }

    /// Scrolls by `lines`. Positive values scroll back.
    pub fn scroll(&mut self, lines: i32) {
        let max = i32::try_from(SCROLLBACK_LINES).unwrap_or(i32::MAX);
        self.term.scroll_display(Scroll::Delta(lines.clamp(-max, max)));
    }

    /// Scrolls to the latest output.
    pub fn scroll_to_end(&mut self) {
        self.term.scroll_display(Scroll::Bottom);
    }

    /// Starts a selection at a zero-based (column, row) in the view.
    pub fn select_from(&mut self, at: (u16, u16)) {
        self.term.selection = Some(Selection::new(SelectionType::Simple, self.point(at), Side::Left));
    }

    /// Extends the selection to include a cell of the view.
    pub fn select_to(&mut self, at: (u16, u16)) {
        let point = self.point(at);
        if let Some(selection) = &mut self.term.selection {
            selection.update(point, Side::Right);
        }
    }

    /// Returns the selected text. The selection lasts until another one starts or the text changes.
    pub fn selected(&self) -> Option<String> {
        self.term.selection_to_string().filter(|text| !text.is_empty())
    }

    /// Returns whether anything has been printed yet, such as a shell's first prompt.
    pub fn has_begun(&self) -> bool {
        let cursor = self.term.grid().cursor.point;
        cursor != Point::new(Line(0), Column(0)) || self.term.history_size() > 0
    }

    fn point(&self, (column, row): (u16, u16)) -> Point {
        let row = usize::from(row).min(self.term.screen_lines() - 1);
        let column = usize::from(column).min(self.term.columns() - 1);
        viewport_to_point(self.back(), Point::new(row, Column(column)))
    }

    /// Draws the view. Returns the cursor position if the cursor is visible.
    pub fn draw(&self, area: Rect, buffer: &mut Buffer) -> Option<Position> {
        let content = self.term.renderable_content();
        let offset = i32::try_from(content.display_offset).unwrap_or(0);

        for cell in content.display_iter {
            let Some(at) = position_in(area, cell.point, offset) else { continue };
            if cell.flags.intersects(Flags::WIDE_CHAR_SPACER | Flags::LEADING_WIDE_CHAR_SPACER) {
                continue;
            }

            let is_selected = content.selection.is_some_and(|selection| selection.contains(cell.point));
            let style = if is_selected { style(cell.cell).add_modifier(Modifier::REVERSED) } else { style(cell.cell) };
            let mut text = String::from(if cell.c.is_control() { ' ' } else { cell.c });
            text.extend(cell.zerowidth().into_iter().flatten());
            if cell.flags.contains(Flags::WIDE_CHAR) && at.x + 1 >= area.right() {
                // Only half of the wide character would fit.
                text = " ".to_owned();
            }

            if let Some(target) = buffer.cell_mut(at) {
                target.set_symbol(&text).set_style(style);
            }
        }

        let shown = content.cursor.shape != CursorShape::Hidden && content.display_offset == 0;
        if shown { position_in(area, content.cursor.point, offset) } else { None }
    }

    /// Returns the screen contents as text.
    #[cfg(test)]
    pub fn text(&self) -> String {
        let end = Point::new(Line(self.term.screen_lines() as i32 - 1), self.term.last_column());
        self.term.bounds_to_string(Point::new(Line(0), Column(0)), end)
    }
}

/// Returns where a point of the grid is drawn, if it is visible in a view that is scrolled back by `offset` lines.
fn position_in(area: Rect, point: Point, offset: i32) -> Option<Position> {
    let row = u16::try_from(point.line.0 + offset).ok()?;
    let column = u16::try_from(point.column.0).ok()?;
    (row < area.height && column < area.width).then(|| Position::new(area.x + column, area.y + row))
}

fn style(cell: &Cell) -> Style {
    let mut style = Style::new().fg(colour(cell.fg)).bg(colour(cell.bg));
    for (flag, modifier) in [
        (Flags::BOLD, Modifier::BOLD),
        (Flags::DIM, Modifier::DIM),
        (Flags::ITALIC, Modifier::ITALIC),
        (Flags::INVERSE, Modifier::REVERSED),
        (Flags::HIDDEN, Modifier::HIDDEN),
        (Flags::STRIKEOUT, Modifier::CROSSED_OUT),
    ] {
        if cell.flags.contains(flag) {
            style = style.add_modifier(modifier);
        }
    }
    if cell.flags.intersects(Flags::ALL_UNDERLINES) {
        style = style.add_modifier(Modifier::UNDERLINED);
    }
    style
}

/// Converts a colour that a program requested. The result isn't limited to the colours of the workbook's theme.
fn colour(colour: Painted) -> Color {
    match colour {
        Painted::Named(name) if (name as usize) < 16 => Color::Indexed(name as u8),
        Painted::Named(_) => Color::Reset,
        Painted::Indexed(index) => Color::Indexed(index),
        Painted::Spec(rgb) => Color::Rgb(rgb.r, rgb.g, rgb.b),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::mpsc::channel;

    use super::*;

    fn emulator(size: (u16, u16)) -> (Emulator, std::sync::mpsc::Receiver<Vec<u8>>) {
        let (responses, answered) = channel();
        (Emulator::new(size, responses), answered)
    }

    fn drawn(emulator: &Emulator, width: u16, height: u16) -> Vec<String> {
        let area = Rect::new(0, 0, width, height);
        let mut buffer = Buffer::empty(area);
        emulator.draw(area, &mut buffer);
        let row = |y| (0..width).map(|x| buffer[(x, y)].symbol().to_owned()).collect::<String>();
        (0..height).map(|y| row(y).trim_end().to_owned()).collect()
    }

    #[test]
    fn lines_reflow_on_resize() {
        let (mut emulator, _) = emulator((4, 10));
        emulator.print(b"0123456789abcd\r\n$ ");
        assert_eq!(drawn(&emulator, 10, 4), ["0123456789", "abcd", "$", ""]);
        emulator.resize((4, 20));
        assert_eq!(drawn(&emulator, 20, 4), ["0123456789abcd", "$", "", ""]);
    }

    #[test]
    fn an_editor_leaves_the_screen_as_it_was() {
        let (mut emulator, _) = emulator((3, 20));
        emulator.print("$ vim\r\n\x1b[?1049h\x1b[H\x1b[2J~ 世界".as_bytes());
        assert!(emulator.modes().alternate_screen);
        assert_eq!(drawn(&emulator, 20, 3)[0], "~ 世 界");
        emulator.print(b"\x1b[?1049l$ ");
        assert_eq!(drawn(&emulator, 20, 3), ["$ vim", "$", ""]);
    }

    #[test]
    fn cursor_position_queries_are_answered() {
        let (mut emulator, answered) = emulator((3, 20));
        emulator.print(b"ab\x1b[6n");
        assert_eq!(answered.try_recv().unwrap(), b"\x1b[1;3R");
    }

    #[test]
    fn a_selection_omits_soft_line_breaks() {
        let (mut emulator, _) = emulator((3, 10));
        emulator.print(b"SWMTKN-1-0123456789 ok");
        emulator.select_from((0, 0));
        emulator.select_to((8, 1));
        assert_eq!(emulator.selected().unwrap(), "SWMTKN-1-0123456789");
        emulator.select_from((3, 2));
        assert_eq!(emulator.selected(), None);
    }

    #[test]
    fn random_input_does_not_crash_the_emulator() {
        // This is a xorshift generator. Its fixed seed keeps the test deterministic.
        let mut seed = 7u64;
        let mut random_below = |limit: u64| {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            seed % limit
        };

        // The escape sequences switch or clear the screen, and insert, delete or scroll lines.
        let parts = [
            "\x1b[?1049h",
            "\x1b[?1049l",
            "\x1b[2J",
            "\x1b[L",
            "\x1b[M",
            "\x1b[9T",
            "世",
            "❤️",
            "\n",
            "\x1bM",
            "long text ",
        ];

        let (mut emulator, _answered) = emulator((5, 20));
        for _ in 0..4_000 {
            match random_below(10) {
                0 => emulator.resize((random_below(12) as u16, random_below(40) as u16)),
                1 => emulator.scroll(random_below(20) as i32 - 10),
                2 => emulator.scroll(i32::MAX),
                3 => emulator.select_from((random_below(50) as u16, random_below(20) as u16)),
                4 => emulator.select_to((random_below(50) as u16, random_below(20) as u16)),
                5 => emulator.print(&[random_below(256) as u8]),
                // Set a scrolling region, and scroll it.
                6 => emulator.print(
                    format!("\x1b[{};{}r\x1b[{}S", random_below(9), random_below(20), random_below(30)).as_bytes(),
                ),
                _ => emulator.print(parts[random_below(parts.len() as u64) as usize].as_bytes()),
            }
            let _ = emulator.selected();
            drawn(&emulator, 20, 5);
        }

        // After a full reset (ESC c), the emulator still prints.
        emulator.print(b"\x1bcstill here");
        assert!(emulator.text().contains("still here"));
    }
}
