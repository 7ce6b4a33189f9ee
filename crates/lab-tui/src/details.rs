//! The contents of the details dialog: an exercise's instructions and the whole step panel. The dialog fills the window
//! and scrolls, so it can show text of any length.

use ratatui::layout::Rect;
use ratatui::text::Line;

use crate::model::Model;
use crate::theme::Symbols;
use crate::{panel, prose};

/// Returns all lines of the dialog.
pub fn lines(model: &Model, window: Rect, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = prose::piece(&model.step().task, width(window), symbols);
    if !lines.is_empty() {
        lines.push(Line::default());
    }
    lines.extend(panel::lines(model, width(window), symbols));
    lines
}

/// Returns the index of the line on which the newest hint starts.
pub fn newest_hint(model: &Model, window: Rect, symbols: &Symbols) -> usize {
    let hint = panel::newest_hint(model, width(window), symbols);
    lines(model, window, symbols).len().saturating_sub(hint.len())
}

/// Returns the number of lines that fit between the dialog's heading and its footer.
pub fn rows(window: Rect) -> usize {
    window.height.saturating_sub(2).into()
}

fn width(window: Rect) -> usize {
    usize::from(window.width.saturating_sub(2)).min(prose::MAX_WIDTH)
}
