//! Wraps text to the width of the terminal.

use textwrap::WordSplitter::NoHyphenation;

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
    let mut lines = Vec::new();
    let mut paragraph: Vec<&str> = Vec::new();
    let mut is_in_code = false;

    for line in text.lines() {
        let is_fence = line.trim_start().starts_with("```");
        if is_fence {
            is_in_code = !is_in_code;
        }

        let is_verbatim = is_in_code || is_fence || line.trim().is_empty() || line.starts_with('|');
        let is_in_list_item = paragraph.first() == Some(&"-");
        let continues_item = is_in_list_item && !line.trim_start().starts_with("- ");
        let starts_block = line.starts_with(['-', '>', ' ']) && !continues_item;
        if is_verbatim || starts_block {
            lines.extend(wrap_paragraph(&std::mem::take(&mut paragraph), columns));
        }

        if is_verbatim {
            lines.push(line.to_owned());
        } else {
            paragraph.extend(line.split_whitespace());
        }
    }

    lines.extend(wrap_paragraph(&paragraph, columns));
    lines
}

/// Wraps a paragraph or a list item, whose further lines are indented.
fn wrap_paragraph(words: &[&str], columns: usize) -> Vec<String> {
    let Some(first) = words.first() else { return Vec::new() };
    let indent = if *first == "-" { "  " } else { "" };

    // Don't break command-line options and paths across lines, so that they can be copied.
    let layout = textwrap::Options::new(columns).break_words(false).word_splitter(NoHyphenation);
    textwrap::wrap(&words.join(" "), layout.subsequent_indent(indent)).into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_item_is_wrapped_as_a_whole_and_indented() {
        assert_eq!(wrap("- one two three\n  four\n- five", 14), ["- one two", "  three four", "- five"]);
    }

    #[test]
    fn lines_are_broken_between_words_and_code_is_left_alone() {
        let text = "One two three\nfour five.\n\n- a list\n- of two\n\n```text\na line that is too long to fit\n```";
        let code = "a line that is too long to fit";
        let lines = ["One two three", "four five.", "", "- a list", "- of two", "", "```text", code, "```"];
        assert_eq!(wrap(text, 14), lines);
    }
}
