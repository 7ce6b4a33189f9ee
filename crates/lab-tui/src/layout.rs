//! Fits the current step into the window before each frame.

use ratatui::layout::Rect;
use ratatui::text::Line;

use crate::areas::{self, Areas};
use crate::model::{Dialog, Focus, Model};
use crate::theme::Symbols;
use crate::{details, panel};

/// Divides the window, and returns its areas and the lines for the step's area. If the learner has asked for a hint and
/// the panel is too small for it, opens the details.
pub fn fit(window: Rect, model: &mut Model, symbols: &Symbols) -> (Areas, Vec<Line<'static>>) {
    // The step's height depends on how its text wraps, so find its width first.
    let draft = areas::divide(window, model, areas::MIN_STEP_ROWS);
    let width = usize::from(draft.step.width.saturating_sub(2));
    let has_panel = !draft.text.is_empty();
    let lines = if has_panel { panel::lines(model, width, symbols) } else { panel::summary(model, width, symbols) };

    // The panel has a heading above its lines.
    let rows = u16::try_from(lines.len() + usize::from(has_panel)).unwrap_or(u16::MAX);
    let areas = areas::divide(window, model, rows);

    let has_new_hint = std::mem::take(&mut model.has_new_hint);
    let is_cut_off = rows > areas.step.height;
    if has_new_hint && is_cut_off && model.focus == Focus::Book && model.dialog.is_none() {
        model.dialog = Some(Dialog::Details(details::newest_hint(model, window, symbols)));
    }

    // Don't let the details scroll past their last line.
    if let Some(Dialog::Details(top)) = model.dialog {
        let last_top = details::lines(model, window, symbols).len().saturating_sub(details::rows(window));
        model.dialog = Some(Dialog::Details(top.min(last_top)));
    }
    (areas, lines)
}
