//! Sends input to the shells: key presses, mouse events, and the commands that the workbook types for the learner.

use ratatui::crossterm::event::{KeyEvent, MouseButton, MouseEvent, MouseEventKind};

use super::{Event, Workbook};
use crate::model::{Dialog, Effect, Focus, Tone};
use crate::window::Window;
use crate::{draw, key_bytes};

/// A command that is waiting to be typed into a shell. Keys pressed in the meantime are queued behind it.
pub struct PendingCommand {
    /// The index of the target tab.
    pub tab: usize,
    /// The text to type, once its join tokens have been resolved.
    pub line: Option<String>,
    /// The queued keys.
    pub keys: Vec<KeyEvent>,
}

impl Workbook {
    pub(super) fn key(&self, tab: usize, key: &KeyEvent) {
        if let Some(Some(shell)) = self.shells.get(tab) {
            let mut emulator = shell.emulator();
            emulator.scroll_to_end();
            shell.send_input(key_bytes::key(key, emulator.modes()));
        }
    }

    /// Pastes text into the active shell, and brings that shell into view.
    pub(super) fn paste(&mut self, text: &str) {
        self.model.dialog = None;
        self.model.focus = Focus::Shell;

        if let Some(shell) = self.shell() {
            let mut emulator = shell.emulator();
            emulator.scroll_to_end();
            shell.send_input(key_bytes::paste(text, emulator.modes()));
        }
    }

    /// Queues a step's command to be typed into the active shell, with this lab's join tokens filled in.
    pub(super) fn command(&mut self, step: usize, command: usize) {
        let Some(step) = self.active.lab.steps.get(step).cloned() else { return };
        let Some(line) = step.commands.get(command).map(lab_runner::steps::as_typed) else { return };
        let is_known = !line.contains("SWMTKN-");
        self.pending =
            Some(PendingCommand { tab: self.model.tab, line: is_known.then(|| line.clone()), keys: Vec::new() });
        if !is_known {
            self.in_background(move |active| {
                let resolved = active.cluster().ok().map(|cluster| active.with_tokens(&*cluster, &step));
                Some(Event::Command(resolved.and_then(|lines| lines.into_iter().nth(command)).unwrap_or(line)))
            });
        }
    }

    /// Types the pending command once its shell has printed a prompt.
    pub(super) fn type_pending(&mut self) {
        let Some(PendingCommand { tab, line: Some(line), .. }) = &self.pending else { return };
        let Some(Some(shell)) = self.shells.get(*tab) else { return };
        let emulator = shell.emulator();
        if !emulator.has_begun() {
            return;
        }
        let modes = emulator.modes();
        drop(emulator);

        if modes.alternate_screen {
            let text = "Can't type the command while a full-screen program is running. Quit that program first.";
            self.model.note = Some((text.to_owned(), Tone::Alert));
            self.pending = None;
            return;
        }

        shell.send_input(key_bytes::command(line, modes));
        if let Some(pending) = self.pending.take() {
            pending.keys.iter().for_each(|key| self.key(pending.tab, key));
        }
    }

    pub(super) fn mouse(&mut self, window: &mut Window, mouse: &MouseEvent) -> Vec<Effect> {
        let MouseEvent { column, row, .. } = *mouse;
        let is_click = matches!(mouse.kind, MouseEventKind::Down(_));
        let lines_up = match mouse.kind {
            MouseEventKind::ScrollUp => 3,
            MouseEventKind::ScrollDown => -3,
            _ => 0,
        };

        if let Some(Dialog::Details(top)) = self.model.dialog {
            self.model.scroll_details(top, -lines_up);
        } else if self.areas.in_book(column, row) {
            if is_click {
                self.model.focus = Focus::Book;
            } else {
                self.model.scroll(-lines_up);
            }
        } else if is_click && self.areas.tabs.contains((column, row).into()) {
            if let Some(tab) = draw::tab_at(&self.model, self.areas.tabs, column) {
                return self.model.go_to_tab(tab);
            }
        } else if let Some(at) = self.areas.in_shell(column, row) {
            self.mouse_in_shell(window, mouse, at, lines_up);
        }
        Vec::new()
    }

    /// Passes a mouse event to a program that wants it. Otherwise selects, pastes, or scrolls back by `wheel` lines.
    fn mouse_in_shell(&mut self, window: &mut Window, mouse: &MouseEvent, at: (u16, u16), wheel: i32) {
        let Some(shell) = self.shell() else { return };
        let mut emulator = shell.emulator();
        let modes = emulator.modes();
        if modes.mouse || (modes.alternate_screen && wheel != 0) {
            shell.send_input(key_bytes::mouse(mouse, at, modes));
            return;
        }

        let mut copied = None;
        match mouse.kind {
            MouseEventKind::Down(MouseButton::Left) => emulator.select_from(at),
            MouseEventKind::Drag(MouseButton::Left) => emulator.select_to(at),
            MouseEventKind::Up(MouseButton::Left) => copied = emulator.selected(),
            MouseEventKind::Down(MouseButton::Middle) => {
                if let Some(text) = &self.copied {
                    shell.send_input(key_bytes::paste(text, modes));
                }
            }
            _ => emulator.scroll(wheel),
        }
        drop(emulator);

        if let Some(text) = copied {
            // A terminal without OSC 52 clipboard support ignores the copy request, but middle-click paste still works.
            let _ = window.copy(&text);
            self.copied = Some(text);
        }
        if matches!(mouse.kind, MouseEventKind::Down(_)) {
            self.model.focus = Focus::Shell;
        }
    }
}
