//! How the workbook looks: signs and styles. Only the terminal's own sixteen colours, of those that can be read on light
//! and dark alike; nothing is told by a colour alone.

use ratatui::style::{Color, Modifier, Style};

use crate::page::Look;

/// The characters that are more than text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signs {
    /// Before what holds, or is done.
    pub done: &'static str,
    /// Before what does not hold yet.
    pub open: &'static str,
    /// Before what was passed over.
    pub skipped: &'static str,
    /// Beside a step.
    pub bar: &'static str,
    /// Beside the step that one is at.
    pub here: &'static str,
    /// A line across.
    pub across: &'static str,
    /// A line down.
    pub down: &'static str,
    /// Where something was cut off.
    pub cut: &'static str,
    /// Around what one types, where no colour tells it.
    pub code: &'static str,
    /// More text this way.
    pub above: &'static str,
    /// More text this way.
    pub below: &'static str,
}

/// For every terminal that knows Unicode.
pub const DRAWN: Signs = Signs {
    done: "✓",
    open: "○",
    skipped: "–",
    bar: "│",
    here: "┃",
    across: "─",
    down: "│",
    cut: "…",
    code: "",
    above: "↑",
    below: "↓",
};

/// For the others.
pub const TYPED: Signs = Signs {
    done: "+",
    open: "o",
    skipped: "-",
    bar: "|",
    here: "#",
    across: "-",
    down: "|",
    cut: "~",
    code: "",
    above: "^",
    below: "v",
};

impl Signs {
    /// The same where there are no colours.
    pub fn colourless(self) -> Self {
        Self { code: "`", ..self }
    }

    /// Those that this terminal can show, by what its environment says.
    pub fn here() -> Self {
        let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let locale = set("LC_ALL").or_else(|| set("LC_CTYPE")).or_else(|| set("LANG")).unwrap_or_default();
        let unicode = locale.to_ascii_lowercase().replace('-', "").contains("utf8");
        // the kernel's own console has few characters
        if unicode && set("TERM").as_deref() != Some("linux") { DRAWN } else { TYPED }
    }
}

/// Ordinary text.
pub const PLAIN: Style = Style::new();
/// Headings, and what one is at.
pub const STRONG: Style = Style::new().add_modifier(Modifier::BOLD);
/// Titles of sections.
pub const TITLE: Style = STRONG.add_modifier(Modifier::UNDERLINED);
/// What is there to be looked at, not to be read.
pub const FAINT: Style = Style::new().add_modifier(Modifier::DIM);
/// What has the keyboard.
pub const ACTIVE: Style = Style::new().add_modifier(Modifier::REVERSED);
/// Prompts, and what one types.
pub const TYPED_TEXT: Style = Style::new().fg(Color::Cyan);
/// What holds.
pub const GOOD: Style = Style::new().fg(Color::Green);
/// What asks for attention.
pub const ALERT: Style = Style::new().fg(Color::Magenta);

/// The style of a piece of a chapter's text.
pub fn of(look: Look) -> Style {
    match look {
        Look::Plain => PLAIN,
        Look::Strong => STRONG,
        Look::Emphasis => PLAIN.add_modifier(Modifier::ITALIC),
        Look::Code => TYPED_TEXT,
    }
}
