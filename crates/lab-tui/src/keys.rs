//! What the keys do while they belong to the book. One key brings them there, Ctrl-G; all others belong to the shell.
//! Pure: help, foot line and behaviour are made from the same table.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// What a key of the book does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Act {
    /// Puts the step's next command into the shell.
    Type,
    /// Goes one step on.
    Next,
    /// Goes one step back.
    Previous,
    /// Tells a hint, and more at each call.
    Hint,
    /// Shows all steps, to go to one.
    Steps,
    /// Moves the text by lines.
    Lines(i32),
    /// Moves the text by pages.
    Pages(i32),
    /// Goes to the next shell, or back.
    Shell(i32),
    /// Goes to a shell by its number, from 1.
    ShellNumber(usize),
    /// Looks at what the shell printed earlier.
    Earlier,
    /// One side takes the whole window, or no longer.
    Zoom,
    /// Shows or hides the answers of the quiz.
    Answers,
    /// Has the step done.
    Solve,
    /// Undoes the step.
    Reset,
    /// Shows all keys.
    Help,
    /// Leaves; the lab goes on.
    Leave,
    /// Gives the keys back to the shell.
    Back,
    /// The shell gets the key that is ours.
    Switch,
}

/// A line of the help: keys, what they do.
type Told = (&'static str, &'static str);

/// All keys of the book in groups, for the help.
pub const HELP: [(&str, &[Told]); 4] = [
    (
        "The step",
        &[
            ("Enter", "type its command into the shell; again: run it"),
            ("n  p", "next step, previous step"),
            ("o", "all steps: go to one"),
            ("h", "a hint; again: one more"),
            ("S", "have it done for you (it counts as skipped)"),
            ("R", "undo it, to try again"),
        ],
    ),
    ("The text", &[("Up Down PgUp PgDn", "scroll"), ("a", "show or hide the answers of the quiz")]),
    (
        "The shells",
        &[
            ("Tab  1-9", "next node, or by its number"),
            ("b", "back through what was printed"),
            ("z", "the whole window for one side, or no longer"),
            ("mouse", "drag copies, the middle button pastes"),
            ("Shift and mouse", "as without the book"),
        ],
    ),
    ("And", &[("g", "a Ctrl-G for the shell"), ("q", "leave; the lab goes on"), ("Esc", "the keys back to the shell")]),
];

/// The key that brings the others to the book.
pub fn switch() -> KeyEvent {
    KeyEvent::new(KeyCode::Char('g'), KeyModifiers::CONTROL)
}

/// Whether this is it.
pub fn is_switch(key: &KeyEvent) -> bool {
    key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('g')
}

/// The key that stops a program.
pub fn is_stop(key: &KeyEvent) -> bool {
    key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c')
}

/// What a key does while the keys belong to the book.
pub fn act(key: &KeyEvent) -> Option<Act> {
    if key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT) {
        return None;
    }
    Some(match key.code {
        KeyCode::Enter => Act::Type,
        KeyCode::Char('n') | KeyCode::Right => Act::Next,
        KeyCode::Char('p') | KeyCode::Left => Act::Previous,
        KeyCode::Char('h') => Act::Hint,
        KeyCode::Char('o') => Act::Steps,
        KeyCode::Up => Act::Lines(-1),
        KeyCode::Down => Act::Lines(1),
        KeyCode::PageUp => Act::Pages(-1),
        KeyCode::PageDown | KeyCode::Char(' ') => Act::Pages(1),
        KeyCode::Home => Act::Lines(i32::MIN),
        KeyCode::End => Act::Lines(i32::MAX),
        KeyCode::Tab => Act::Shell(1),
        KeyCode::BackTab => Act::Shell(-1),
        KeyCode::Char(digit @ '1'..='9') => Act::ShellNumber(digit as usize - '0' as usize),
        KeyCode::Char('b') => Act::Earlier,
        KeyCode::Char('z') => Act::Zoom,
        KeyCode::Char('a') => Act::Answers,
        KeyCode::Char('S') => Act::Solve,
        KeyCode::Char('R') => Act::Reset,
        KeyCode::Char('?') | KeyCode::F(1) => Act::Help,
        KeyCode::Char('q') => Act::Leave,
        KeyCode::Char('g') => Act::Switch,
        KeyCode::Esc => Act::Back,
        _ => return None,
    })
}
