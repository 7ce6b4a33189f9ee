//! Adds ANSI colours to output if the terminal and the environment allow it.

use std::io::{self, IsTerminal};

/// Styles text, or leaves it unchanged if colours are disabled.
#[derive(Debug, Clone, Copy)]
pub struct Paint(bool);

impl Paint {
    /// Enables colours if standard output should have them.
    pub fn stdout() -> Self {
        Self::when(io::stdout().is_terminal())
    }

    /// Enables colours if the stream is a `terminal` or `CLICOLOR_FORCE` is set, unless `NO_COLOR` is set.
    pub fn when(terminal: bool) -> Self {
        let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty() && value != "0");
        Self((terminal || set("CLICOLOR_FORCE")) && !set("NO_COLOR"))
    }

    /// Disables colours.
    pub fn never() -> Self {
        Self(false)
    }

    /// Applies an ANSI SGR `code`. Use the terminal's own palette, which is legible on both light and dark backgrounds.
    pub fn with(self, text: &str, code: &str) -> String {
        if self.0 { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
    }

    /// Makes text bold.
    pub fn bold(self, text: &str) -> String {
        self.with(text, "1")
    }

    /// Renders Markdown's `**emphasis**` in a line as bold, and removes the asterisks.
    pub fn emphasis(self, line: &str) -> String {
        let parts = line.split("**").enumerate();
        parts.map(|(at, part)| if at % 2 == 1 { self.bold(part) } else { part.to_owned() }).collect()
    }

    /// Makes text dim.
    pub fn dim(self, text: &str) -> String {
        self.with(text, "2")
    }
}
