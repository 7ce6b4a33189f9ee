//! Wraps text to the width of the terminal.

use unicode_width::UnicodeWidthStr;

/// Returns `text` wrapped to the width of the terminal.
pub fn wrap_to_terminal(text: &str) -> String {
    wrap(text, columns()).join("\n")
}

/// Returns the width to wrap text to: the terminal's width, limited to a readable range.
pub fn columns() -> usize {
    let (columns, _) = ratatui::crossterm::terminal::size().unwrap_or((80, 24));
    usize::from(columns).clamp(40, 100) - 2
}

/// Wraps Markdown text at word boundaries, preserving paragraphs, lists and code blocks.
pub fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let (mut code, mut in_paragraph) = (false, false);
    for line in text.lines() {
        let fence = line.trim_start().starts_with("```");
        code ^= fence;
        if code || fence || line.trim().is_empty() || line.starts_with('|') {
            lines.push(line.to_owned());
            in_paragraph = false;
            continue;
        }
        if !in_paragraph || line.starts_with(['-', '>', ' ']) {
            lines.push(String::new());
        }
        for word in line.split_whitespace() {
            match lines.last_mut() {
                Some(last) if last.is_empty() => last.push_str(word),
                Some(last) if last.width() + 1 + word.width() <= columns => {
                    last.push(' ');
                    last.push_str(word);
                }
                _ => lines.push(word.to_owned()),
            }
        }
        in_paragraph = true;
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_broken_between_words_and_code_is_left_alone() {
        let text = "One two three\nfour five.\n\n- a list\n- of two\n\n```text\na line that is too long to fit\n```";
        let code = "a line that is too long to fit";
        let lines = ["One two three", "four five.", "", "- a list", "- of two", "", "```text", code, "```"];
        assert_eq!(wrap(text, 14), lines);
    }
}
