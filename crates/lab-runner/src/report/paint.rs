//! Colours, where the reader's terminal wants them.

use std::io::{self, IsTerminal};

/// Paints text, or leaves it alone.
#[derive(Debug, Clone, Copy)]
pub struct Paint(bool);

impl Paint {
    /// For standard output.
    pub fn stdout() -> Self {
        Self::when(io::stdout().is_terminal())
    }

    /// For a stream that is a terminal or not. `NO_COLOR` forbids colours; `CLICOLOR_FORCE=1` asks for them although
    /// this is no terminal: somebody hands the text on to one.
    pub fn when(terminal: bool) -> Self {
        let set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty() && value != "0");
        Self((terminal || set("CLICOLOR_FORCE")) && !set("NO_COLOR"))
    }

    /// Never.
    pub fn never() -> Self {
        Self(false)
    }

    /// With the terminal's own palette: legible on light and dark alike.
    pub fn with(self, text: &str, code: &str) -> String {
        if self.0 { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text.to_owned() }
    }

    /// Stronger.
    pub fn bold(self, text: &str) -> String {
        self.with(text, "1")
    }

    /// A line of Markdown with its emphasis: `**word**` is bold, where there are colours.
    pub fn emphasis(self, line: &str) -> String {
        let parts = line.split("**").enumerate();
        parts.map(|(at, part)| if at % 2 == 1 { self.bold(part) } else { part.to_owned() }).collect()
    }

    /// Weaker.
    pub fn dim(self, text: &str) -> String {
        self.with(text, "2")
    }
}
