//! Computes the window layout.

use ratatui::layout::{Position, Rect};

use crate::model::{Focus, Model};

/// The minimum window size (columns, rows).
pub const MIN_SIZE: (u16, u16) = (56, 14);
/// The minimum width for showing the text and the shell side by side.
const MIN_SIDE_BY_SIDE_WIDTH: u16 = 126;
/// The minimum height for showing the text above the shell.
const MIN_STACKED_HEIGHT: u16 = 30;

/// The regions of the window. An empty region is hidden.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Areas {
    /// The chapter's title.
    pub title: Rect,
    /// The chapter's text.
    pub text: Rect,
    /// The step with its checks.
    pub step: Rect,
    /// The tab bar.
    pub tabs: Rect,
    /// The active shell.
    pub shell: Rect,
    /// The vertical divider between the text and the shell.
    pub between: Rect,
    /// The footer, with key hints and progress.
    pub footer: Rect,
}

/// Lays out the window. `step` is the number of rows needed by the panel that shows the current step.
pub fn divide(window: Rect, model: &Model, step: u16) -> Areas {
    if Areas::too_small(window) {
        return Areas::default();
    }
    let Rect { width, height, .. } = window;
    let row = |x, y, width, height| Rect::new(window.x + x, window.y + y, width, height);
    let footer = row(0, height - 1, width, 1);
    let height = height - 1;
    let book = |x, y, width, height: u16| {
        let step = step.min(height.saturating_sub(1) / 2).max(2);
        (row(x, y, width, 1), row(x, y + 1, width, height - 1 - step), row(x, y + height - step, width, step))
    };
    if !model.zoomed && width >= MIN_SIDE_BY_SIDE_WIDTH {
        let left = (width * 2 / 5).clamp(50, 72);
        let (title, text, step) = book(0, 0, left, height);
        // One column is for the divider and one for padding.
        let right = width - left - 2;
        let (tabs, shell) = (row(left + 2, 0, right, 1), row(left + 2, 1, right, height - 1));
        let between = row(left, 0, 1, height);
        return Areas { title, text, step, tabs, shell, between, footer };
    }
    if !model.zoomed && height + 1 >= MIN_STACKED_HEIGHT {
        let upper = height / 2;
        let (title, text, step) = book(0, 0, width, upper);
        let (tabs, shell) = (row(0, upper, width, 1), row(0, upper + 1, width, height - upper - 1));
        return Areas { title, text, step, tabs, shell, footer, ..Areas::default() };
    }
    if model.focus == Focus::Book {
        let (title, text, step) = book(0, 0, width, height);
        return Areas { title, text, step, footer, ..Areas::default() };
    }
    // The step's summary stays visible above the shell. Two rows fit most messages, so the shell is rarely resized.
    let summary = step.clamp(2, height / 3);
    let step = row(0, 0, width, summary);
    let tabs = row(0, summary, width, 1);
    let shell = row(0, summary + 1, width, height - summary - 1);
    Areas { step, tabs, shell, footer, ..Areas::default() }
}

impl Areas {
    /// Returns whether the window is below the minimum size.
    pub fn too_small(window: Rect) -> bool {
        window.width < MIN_SIZE.0 || window.height < MIN_SIZE.1
    }

    /// Converts window coordinates to shell coordinates, or returns `None` outside the shell.
    pub fn in_shell(&self, column: u16, row: u16) -> Option<(u16, u16)> {
        let inside = self.shell.contains(Position::new(column, row));
        inside.then(|| (column - self.shell.x, row - self.shell.y))
    }

    /// Returns whether a cell is in the book pane.
    pub fn in_book(&self, column: u16, row: u16) -> bool {
        let at = Position::new(column, row);
        [self.title, self.text, self.step].iter().any(|area| area.contains(at))
    }
}
