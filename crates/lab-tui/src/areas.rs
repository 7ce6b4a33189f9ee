//! Computes the window layout.

use ratatui::layout::{Position, Rect};

use crate::model::{Focus, Model};

/// The minimum window size (columns, rows).
pub const MIN_SIZE: (u16, u16) = (56, 14);
/// The minimum height of the step's area. Pass it to [`divide`] if that area's size doesn't matter.
pub const MIN_STEP_ROWS: u16 = 2;
/// The minimum width for showing the text and the shell side by side.
const MIN_SIDE_BY_SIDE_WIDTH: u16 = 126;
/// The minimum height for showing the text above the shell.
const MIN_STACKED_HEIGHT: u16 = 30;
/// The picture's height. It's fixed, so that the shell isn't resized whenever a service is created.
const PICTURE_ROWS: u16 = 8;
/// The fewest rows that the picture may leave to the shell and its tabs.
const MIN_ROWS_BELOW_PICTURE: u16 = 15;

/// The regions of the window. An empty region is hidden.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Areas {
    /// The chapter's title.
    pub title: Rect,
    /// The chapter's text.
    pub text: Rect,
    /// The step with its checks.
    pub step: Rect,
    /// The picture of the cluster.
    pub picture: Rect,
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
    let (body, footer) = split_rows(window, window.height - 1);

    if !model.zoomed && window.width >= MIN_SIDE_BY_SIDE_WIDTH {
        let left = Rect { width: (body.width * 2 / 5).clamp(50, 72), ..body };
        let between = Rect { x: left.right(), width: 1, ..body };
        // One column is for the divider and one for padding.
        let right = Rect { x: left.right() + 2, width: body.width - left.width - 2, ..body };
        let (picture, tabs, shell) = lab_pane(right, model);
        return Areas { picture, tabs, shell, between, footer, ..book_pane(left, step) };
    }

    if !model.zoomed && window.height >= MIN_STACKED_HEIGHT {
        let (upper, lower) = split_rows(body, body.height / 2);
        let (picture, tabs, shell) = lab_pane(lower, model);
        return Areas { picture, tabs, shell, footer, ..book_pane(upper, step) };
    }

    // Only the focused pane is shown.
    if model.focus == Focus::Book {
        return Areas { footer, ..book_pane(body, step) };
    }

    // The step's summary stays visible above the shell. Two rows fit most messages, so the shell is rarely resized.
    let (summary, lower) = split_rows(body, step.clamp(MIN_STEP_ROWS, body.height / 2));
    let (tabs, shell) = split_rows(lower, 1);
    Areas { step: summary, tabs, shell, footer, ..Areas::default() }
}

/// Stacks the picture, if there is one and it fits, the tabs and the shell.
fn lab_pane(pane: Rect, model: &Model) -> (Rect, Rect, Rect) {
    let has_picture = model.picture.is_some() && pane.height >= PICTURE_ROWS + MIN_ROWS_BELOW_PICTURE;
    let (picture, rest) = split_rows(pane, if has_picture { PICTURE_ROWS } else { 0 });
    let (tabs, shell) = split_rows(rest, 1);
    (picture, tabs, shell)
}

/// Stacks the title, the text and the step's panel, which gets at most half of the rows below the title.
fn book_pane(pane: Rect, step_rows: u16) -> Areas {
    let (title, rest) = split_rows(pane, 1);
    let step_rows = step_rows.min(rest.height / 2).max(MIN_STEP_ROWS);
    let (text, step) = split_rows(rest, rest.height - step_rows);
    Areas { title, text, step, ..Areas::default() }
}

/// Splits an area into its first `rows` and the rest.
pub fn split_rows(area: Rect, rows: u16) -> (Rect, Rect) {
    (Rect { height: rows, ..area }, Rect { y: area.y + rows, height: area.height - rows, ..area })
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
