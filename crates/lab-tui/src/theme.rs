//! The workbook's symbols and styles. Of the terminal's 16 colours, the theme uses only those that are legible on both
//! light and dark backgrounds. It never conveys information by colour alone.

use ratatui::style::{Color, Modifier, Style};

use crate::page::TextStyle;

/// The symbols used for status marks and borders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Symbols {
    /// Marks a passing check or a completed step.
    pub done: &'static str,
    /// Marks a check that doesn't pass yet.
    pub open: &'static str,
    /// Marks a skipped check or step.
    pub skipped: &'static str,
    /// The bar beside a step.
    pub bar: &'static str,
    /// The bar beside the current step.
    pub here: &'static str,
    /// A horizontal rule.
    pub across: &'static str,
    /// A vertical rule.
    pub down: &'static str,
    /// Marks truncated text.
    pub cut: &'static str,
    /// Surrounds inline code when colours are disabled.
    pub code: &'static str,
    /// Indicates more text above.
    pub above: &'static str,
    /// Indicates more text below.
    pub below: &'static str,
    /// A running task in the picture.
    pub task: &'static str,
}

/// The symbols for terminals that support Unicode.
pub const UNICODE: Symbols = Symbols {
    task: "●",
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

/// The ASCII fallback symbols.
pub const ASCII: Symbols = Symbols {
    task: "*",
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

impl Symbols {
    /// Adapts the symbols for output without colours.
    pub fn colourless(self) -> Self {
        Self { code: "`", ..self }
    }

    /// Selects the symbols for this terminal from the locale and `TERM`.
    pub fn detect() -> Self {
        let set = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let locale = set("LC_ALL").or_else(|| set("LC_CTYPE")).or_else(|| set("LANG")).unwrap_or_default();
        let unicode = locale.to_ascii_lowercase().replace('-', "").contains("utf8");
        // The Linux console's font has few glyphs.
        if unicode && set("TERM").as_deref() != Some("linux") { UNICODE } else { ASCII }
    }
}

/// Ordinary text.
pub const PLAIN: Style = Style::new();
/// Headings and the current item.
pub const STRONG: Style = Style::new().add_modifier(Modifier::BOLD);
/// Section titles.
pub const TITLE: Style = STRONG.add_modifier(Modifier::UNDERLINED);
/// Secondary text and borders.
pub const FAINT: Style = Style::new().add_modifier(Modifier::DIM);
/// The element that has the keyboard focus.
pub const ACTIVE: Style = Style::new().add_modifier(Modifier::REVERSED);
/// Prompts and code.
pub const TYPED_TEXT: Style = Style::new().fg(Color::Cyan);
/// Passing checks and success messages.
pub const GOOD: Style = Style::new().fg(Color::Green);
/// Warnings.
pub const ALERT: Style = Style::new().fg(Color::Magenta);

/// Returns the style for a span of a chapter's text.
pub fn of(style: TextStyle) -> Style {
    match style {
        TextStyle::Plain => PLAIN,
        TextStyle::Strong => STRONG,
        TextStyle::Emphasis => PLAIN.add_modifier(Modifier::ITALIC),
        TextStyle::Code => TYPED_TEXT,
    }
}
