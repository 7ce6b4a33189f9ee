//! Encodes key presses and mouse events as the bytes that xterm sends to a program.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};

/// The terminal modes that a program has enabled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Modes {
    /// Whether the arrow keys are in application mode, in which they send different escape sequences.
    pub application_cursor: bool,
    /// Bracketed paste.
    pub bracketed_paste: bool,
    /// The alternate screen, as used by editors and pagers.
    pub alternate_screen: bool,
    /// Mouse reporting.
    pub mouse: bool,
}

/// Encodes a key press. Returns nothing for keys that xterm doesn't encode.
pub fn key(event: &KeyEvent, modes: Modes) -> Vec<u8> {
    let modifiers = event.modifiers;
    // xterm's modifier parameter starts at 1. Shift adds 1, Alt adds 2 and Ctrl adds 4.
    let modifier_code = 1
        + u8::from(modifiers.contains(KeyModifiers::SHIFT))
        + 2 * u8::from(modifiers.contains(KeyModifiers::ALT))
        + 4 * u8::from(modifiers.contains(KeyModifiers::CONTROL));

    let letter = |last| letter_sequence(last, modifier_code, modes.application_cursor);
    let tilde =
        |code: u8| if modifier_code == 1 { format!("\x1b[{code}~") } else { format!("\x1b[{code};{modifier_code}~") };

    let text = match event.code {
        KeyCode::Char(c) => return with_alt(character(c, modifiers), modifiers),
        KeyCode::Enter => return with_alt(vec![b'\r'], modifiers),
        KeyCode::Tab => return with_alt(vec![b'\t'], modifiers),
        KeyCode::Esc => return with_alt(vec![0x1b], modifiers),
        KeyCode::Backspace => {
            let byte = if modifiers.contains(KeyModifiers::CONTROL) { 0x08 } else { 0x7f };
            return with_alt(vec![byte], modifiers);
        }
        KeyCode::BackTab => "\x1b[Z".to_owned(),
        KeyCode::Up => letter('A'),
        KeyCode::Down => letter('B'),
        KeyCode::Right => letter('C'),
        KeyCode::Left => letter('D'),
        KeyCode::Home => letter('H'),
        KeyCode::End => letter('F'),
        KeyCode::Insert => tilde(2),
        KeyCode::Delete => tilde(3),
        KeyCode::PageUp => tilde(5),
        KeyCode::PageDown => tilde(6),
        // F1 to F4 are the letters P to S, in either cursor mode. The codes of the others have gaps.
        KeyCode::F(n @ 1..=4) => letter_sequence(char::from(b'P' + n - 1), modifier_code, true),
        KeyCode::F(n @ 5..=12) => tilde([15, 17, 18, 19, 20, 21, 23, 24][usize::from(n) - 5]),
        _ => String::new(),
    };
    text.into_bytes()
}

/// Encodes a key whose sequence ends in a letter. `modifiers` is xterm's parameter, which is 1 for none.
fn letter_sequence(last: char, modifiers: u8, application_mode: bool) -> String {
    match modifiers {
        1 if application_mode => format!("\x1bO{last}"),
        1 => format!("\x1b[{last}"),
        _ => format!("\x1b[1;{modifiers}{last}"),
    }
}

fn character(c: char, modifiers: KeyModifiers) -> Vec<u8> {
    if modifiers.contains(KeyModifiers::CONTROL) {
        let byte = match c.to_ascii_lowercase() {
            c @ 'a'..='z' => Some(c as u8 & 0x1f),
            ' ' | '@' | '2' => Some(0),
            '[' | '3' => Some(0x1b),
            '\\' | '4' => Some(0x1c),
            ']' | '5' => Some(0x1d),
            '^' | '6' => Some(0x1e),
            '_' | '/' | '7' => Some(0x1f),
            '?' | '8' => Some(0x7f),
            _ => None,
        };
        if let Some(byte) = byte {
            return vec![byte];
        }
    }
    c.to_string().into_bytes()
}

fn with_alt(mut bytes: Vec<u8>, modifiers: KeyModifiers) -> Vec<u8> {
    if modifiers.contains(KeyModifiers::ALT) {
        bytes.insert(0, 0x1b);
    }
    bytes
}

/// Encodes pasted text. With bracketed paste, the program doesn't run any of it until the user presses Enter.
pub fn paste(text: &str, modes: Modes) -> Vec<u8> {
    // Most terminals send a line break as CR, and text from Windows has CR LF.
    let text = text.replace("\r\n", "\n").replace('\r', "\n");

    // Remove control characters, so that the text can't end the bracketed paste early.
    let text: String = text.chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t')).collect();
    if modes.bracketed_paste {
        format!("\x1b[200~{text}\x1b[201~").into_bytes()
    } else {
        text.replace('\n', "\r").into_bytes()
    }
}

/// Encodes the input that replaces the shell's current line with a command, without running it.
pub fn command(line: &str, modes: Modes) -> Vec<u8> {
    const CTRL_U: u8 = 0x15;

    let mut bytes = vec![CTRL_U];
    if modes.bracketed_paste {
        bytes.extend(paste(line, modes));
    } else {
        // Without bracketed paste, each newline would submit the line before it.
        bytes.extend(paste(&joined(line), modes));
    }
    bytes
}

/// Joins lines that are continued with `\`.
fn joined(line: &str) -> String {
    let parts: Vec<&str> = line.split("\\\n").collect();
    let last = parts.len() - 1;
    let trimmed = parts.iter().enumerate().map(|(index, part)| {
        let part = if index > 0 { part.trim_start() } else { part };
        if index < last { part.trim_end() } else { part }
    });
    trimmed.collect::<Vec<_>>().join(" ")
}

/// Encodes a mouse event at a zero-based cell of the terminal. If the program hasn't enabled mouse reporting, the wheel
/// is sent as arrow keys.
pub fn mouse(event: &MouseEvent, (column, row): (u16, u16), modes: Modes) -> Vec<u8> {
    if !modes.mouse {
        return match event.kind {
            MouseEventKind::ScrollUp => key(&KeyEvent::from(KeyCode::Up), modes).repeat(3),
            MouseEventKind::ScrollDown => key(&KeyEvent::from(KeyCode::Down), modes).repeat(3),
            _ => Vec::new(),
        };
    }

    // This is xterm's SGR encoding. Motion adds 32 to the button's code, the wheel is buttons 64 and 65, a final `m` means
    // release, and cells count from 1.
    let (code, last) = match event.kind {
        MouseEventKind::Down(button) => (button_code(button), 'M'),
        MouseEventKind::Up(button) => (button_code(button), 'm'),
        MouseEventKind::Drag(button) => (button_code(button) + 32, 'M'),
        MouseEventKind::ScrollUp => (64, 'M'),
        MouseEventKind::ScrollDown => (65, 'M'),
        _ => return Vec::new(),
    };

    format!("\x1b[<{code};{};{}{last}", column + 1, row + 1).into_bytes()
}

fn button_code(button: MouseButton) -> u8 {
    match button {
        MouseButton::Left => 0,
        MouseButton::Middle => 1,
        MouseButton::Right => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(code: KeyCode, modifiers: KeyModifiers) -> Vec<u8> {
        key(&KeyEvent::new(code, modifiers), Modes::default())
    }

    #[test]
    fn keys_are_what_xterm_sends() {
        let none = KeyModifiers::NONE;
        for (code, modifiers, expected) in [
            (KeyCode::Char('a'), none, "a"),
            (KeyCode::Char('é'), none, "é"),
            (KeyCode::Char('c'), KeyModifiers::CONTROL, "\x03"),
            (KeyCode::Char('b'), KeyModifiers::ALT, "\x1bb"),
            (KeyCode::Char(' '), KeyModifiers::CONTROL, "\0"),
            (KeyCode::Enter, none, "\r"),
            (KeyCode::Backspace, none, "\x7f"),
            (KeyCode::BackTab, KeyModifiers::SHIFT, "\x1b[Z"),
            (KeyCode::Up, none, "\x1b[A"),
            (KeyCode::Left, KeyModifiers::CONTROL, "\x1b[1;5D"),
            (KeyCode::Delete, none, "\x1b[3~"),
            (KeyCode::PageUp, KeyModifiers::SHIFT, "\x1b[5;2~"),
            (KeyCode::F(1), none, "\x1bOP"),
            (KeyCode::F(5), none, "\x1b[15~"),
            (KeyCode::F(12), none, "\x1b[24~"),
        ] {
            assert_eq!(String::from_utf8_lossy(&bytes(code, modifiers)), expected, "{code:?} {modifiers:?}");
        }

        let modes = Modes { application_cursor: true, ..Modes::default() };
        assert_eq!(key(&KeyEvent::from(KeyCode::Up), modes), b"\x1bOA");
    }

    #[test]
    fn a_command_is_typed_but_not_run() {
        let line = "docker service create \\\n  --name web nginx";
        let plain = command(line, Modes::default());
        assert_eq!(String::from_utf8_lossy(&plain), "\x15docker service create --name web nginx");
        let marked = command(line, Modes { bracketed_paste: true, ..Modes::default() });
        assert_eq!(String::from_utf8_lossy(&marked), format!("\x15\x1b[200~{line}\x1b[201~"));
    }

    #[test]
    fn pasted_text_keeps_every_kind_of_line_break() {
        let text = "a\rb\r\nc\n\td\r\r";
        let bracketed = Modes { bracketed_paste: true, ..Modes::default() };
        assert_eq!(paste(text, bracketed), b"\x1b[200~a\nb\nc\n\td\n\n\x1b[201~");
        assert_eq!(paste(text, Modes::default()), b"a\rb\rc\r\td\r\r");
    }

    #[test]
    fn pasted_text_cannot_end_bracketed_paste() {
        let modes = Modes { bracketed_paste: true, ..Modes::default() };
        assert_eq!(paste("a\x1b[201~\nb", modes), b"\x1b[200~a[201~\nb\x1b[201~");
    }

    #[test]
    fn the_wheel_sends_arrow_keys_without_mouse_reporting() {
        let wheel = MouseEvent { kind: MouseEventKind::ScrollUp, column: 9, row: 9, modifiers: KeyModifiers::NONE };
        let pager = Modes { alternate_screen: true, ..Modes::default() };
        assert_eq!(mouse(&wheel, (0, 0), pager), b"\x1b[A\x1b[A\x1b[A");
        let editor = Modes { mouse: true, ..pager };
        assert_eq!(mouse(&wheel, (4, 2), editor), b"\x1b[<64;5;3M");
    }
}
