//! Escapes untrusted text for Markdown, so that it can't produce links, headings or HTML.

/// Escapes inline text, such as a name or title.
pub fn plain(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if c.is_ascii_punctuation() && !",.;:?!'()/%=".contains(c) => out.extend(['\\', c]),
            '\n' | '\r' | '\t' => out.push(' '),
            c => out.push(c),
        }
    }
    // A leading number must not turn the line into a list item.
    match out.trim_start().chars().next() {
        Some(c) if c.is_ascii_digit() => out.replacen('.', "\\.", 1).replacen(')', "\\)", 1),
        _ => out,
    }
}

/// Formats text as an inline code span.
pub fn code(text: &str) -> String {
    let line: String = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    if line.is_empty() {
        return "nothing".to_owned();
    }
    let ticks = "`".repeat(longest_run(&line) + 1);
    let blank = if line.starts_with('`') || line.ends_with('`') { " " } else { "" };
    format!("{ticks}{blank}{line}{blank}{ticks}")
}

/// Formats text as a fenced code block.
pub fn block(language: &str, text: &str) -> String {
    let fence = "`".repeat((longest_run(text) + 1).max(3));
    let text: String = text.chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t')).collect();
    format!("{fence}{language}\n{}\n{fence}\n", text.trim_end())
}

/// Formats text as inline code if it's one line, and as an indented code block otherwise.
pub fn value(text: &str) -> String {
    match text.trim().contains('\n') {
        true => format!(
            "\n\n{}",
            block("text", text.trim_matches('\n')).lines().map(|line| format!("  {line}\n")).collect::<String>()
        ),
        false => code(text),
    }
}

fn longest_run(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped() {
        assert_eq!(plain("<b>*Ada*</b> [x](y)"), "\\<b\\>\\*Ada\\*\\</b\\> \\[x\\](y)");
        assert_eq!(plain("1. x"), "1\\. x");
        assert_eq!(code("a `b` c"), "``a `b` c``");
        assert_eq!(code("`"), "`` ` ``");
        assert_eq!(block("text", "a\n```\nb\u{1b}[1m\n"), "````text\na\n```\nb[1m\n````\n");
    }
}
