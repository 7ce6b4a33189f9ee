//! The key bindings of the book pane, and their help text. Ctrl-G moves the focus to the book pane. While the shell has
//! the focus, all other keys go to the shell.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// An action that is bound to a key in the book pane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Types the step's next command into the shell.
    Type,
    /// Goes to the next step.
    Next,
    /// Goes to the previous step.
    Previous,
    /// Shows the next hint.
    Hint,
    /// Shows the whole step, with its checks, hints and messages.
    Details,
    /// Pulls the images that an optional step lacks.
    Pull,
    /// Opens the list of steps.
    Steps,
    /// Scrolls the text by lines.
    Lines(i32),
    /// Scrolls the text by whole screens.
    Pages(i32),
    /// Switches to the next or previous shell.
    Shell(i32),
    /// Switches to a shell by its 1-based number.
    ShellNumber(usize),
    /// Starts scrolling through the shell's earlier output.
    Scrollback,
    /// Toggles whether the focused pane fills the window.
    Zoom,
    /// Shows or hides the answers of the quiz.
    Answers,
    /// Shows the result of a step that asks for a prediction, or the command of one that asks the learner to write it.
    Reveal,
    /// Shows the whole picture of the cluster.
    Picture,
    /// Solves the step for the learner.
    Solve,
    /// Undoes the step.
    Reset,
    /// Puts the lab at the start of the step.
    Goto,
    /// Shows the key bindings.
    Help,
    /// Quits, leaving the lab running.
    Quit,
    /// Returns the focus to the shell.
    Back,
    /// Sends a literal Ctrl-G to the shell.
    Switch,
}

/// A help entry: the keys and their description.
type HelpEntry = (&'static str, &'static str);

/// The help entries, in titled groups.
pub const HELP: [(&str, &[HelpEntry]); 3] = [
    (
        "The step and the text",
        &[
            ("Enter", "insert the command; press again to run"),
            ("n  p", "next step, previous step"),
            ("o", "choose from a list of all steps"),
            ("h", "show a hint; press again for another"),
            ("m  c", "show the whole step, show the picture"),
            ("S", "solve the step (counts as skipped)"),
            ("R  L", "reset the step, put the lab at it"),
            ("P", "pull the image for an optional step"),
            ("Up Down PgUp PgDn", "scroll"),
            ("a  v", "toggle quiz answers, reveal the step"),
        ],
    ),
    (
        "The shells",
        &[
            ("Tab  1-9", "go to the next shell, or to shell 1-9"),
            ("b", "scroll back through the output"),
            ("z", "zoom the focused pane in or out"),
            ("mouse", "drag to copy, middle-click to paste"),
            ("Shift and mouse", "select text with your terminal instead"),
        ],
    ),
    (
        "Other",
        &[("g", "send Ctrl-G to the shell"), ("q", "quit; the lab keeps running"), ("Esc", "return to the shell")],
    ),
];

/// Returns the key that focuses the book, Ctrl-G.
pub fn switch() -> KeyEvent {
    KeyEvent::new(KeyCode::Char('g'), KeyModifiers::CONTROL)
}

/// Returns whether `key` is Ctrl-G.
pub fn is_switch(key: &KeyEvent) -> bool {
    key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('g')
}

/// Returns whether `key` is Ctrl-C.
pub fn is_stop(key: &KeyEvent) -> bool {
    key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c')
}

/// Returns the action that `key` triggers while the book has the focus.
pub fn action(key: &KeyEvent) -> Option<Action> {
    if key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT) {
        return None;
    }
    Some(match key.code {
        KeyCode::Enter => Action::Type,
        KeyCode::Char('n') | KeyCode::Right => Action::Next,
        KeyCode::Char('p') | KeyCode::Left => Action::Previous,
        KeyCode::Char('h') => Action::Hint,
        KeyCode::Char('m') => Action::Details,
        KeyCode::Char('P') => Action::Pull,
        KeyCode::Char('o') => Action::Steps,
        KeyCode::Up => Action::Lines(-1),
        KeyCode::Down => Action::Lines(1),
        KeyCode::PageUp => Action::Pages(-1),
        KeyCode::PageDown | KeyCode::Char(' ') => Action::Pages(1),
        KeyCode::Home => Action::Lines(i32::MIN),
        KeyCode::End => Action::Lines(i32::MAX),
        KeyCode::Tab => Action::Shell(1),
        KeyCode::BackTab => Action::Shell(-1),
        KeyCode::Char(digit @ '1'..='9') => Action::ShellNumber(digit as usize - '0' as usize),
        KeyCode::Char('b') => Action::Scrollback,
        KeyCode::Char('z') => Action::Zoom,
        KeyCode::Char('a') => Action::Answers,
        KeyCode::Char('c') => Action::Picture,
        KeyCode::Char('v') => Action::Reveal,
        KeyCode::Char('S') => Action::Solve,
        KeyCode::Char('R') => Action::Reset,
        KeyCode::Char('L') => Action::Goto,
        KeyCode::Char('?') | KeyCode::F(1) => Action::Help,
        KeyCode::Char('q') => Action::Quit,
        KeyCode::Char('g') => Action::Switch,
        KeyCode::Esc => Action::Back,
        _ => return None,
    })
}
