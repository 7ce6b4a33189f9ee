//! Splits a Dockerfile into logical lines: finds the escape character, strips comments and joins continuation lines.

use crate::{Error, MAX_DOCKERFILE};

/// An instruction with its arguments, and the 1-based number of its first line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    pub number: usize,
    pub text: String,
}

/// Returns the logical lines and the file's escape character.
pub(crate) fn read(text: &str) -> Result<(Vec<Line>, char), Error> {
    if text.len() > MAX_DOCKERFILE {
        return Err(Error::Whole(format!("the Dockerfile is longer than {MAX_DOCKERFILE} bytes")));
    }

    let text = text.trim_start_matches('\u{feff}');
    let escape = escape(text)?;

    let mut lines = Vec::new();
    // The logical line that is being continued.
    let mut open: Option<Line> = None;
    for (at, line) in text.lines().enumerate() {
        let bare = line.trim();
        if bare.starts_with('#') || bare.is_empty() {
            // Comments and blank lines are skipped even inside a continued line.
            continue;
        }

        let (part, continues) = match line.trim_end().strip_suffix(escape) {
            Some(part) => (part, true),
            None => (line.trim_end(), false),
        };
        let open_line = open.get_or_insert_with(|| Line { number: at + 1, text: String::new() });
        open_line.text.push_str(if open_line.text.is_empty() { part.trim_start() } else { part });
        if !continues {
            lines.extend(open.take());
        }
    }

    lines.extend(open);
    lines.retain(|line| !line.text.trim().is_empty());
    Ok((lines, escape))
}

/// Returns the Dockerfile's escape character, which an `# escape=` line can change. That line only takes effect among
/// the parser directives at the top of the file.
fn escape(text: &str) -> Result<char, Error> {
    for (at, line) in text.lines().enumerate() {
        let directive = line.trim().strip_prefix('#').and_then(|line| line.split_once('='));
        let Some((name, value)) = directive.map(|(name, value)| (name.trim(), value.trim())) else { break };
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            break;
        }
        if name.eq_ignore_ascii_case("escape") {
            return match value {
                "\\" => Ok('\\'),
                "`" => Ok('`'),
                other => Err(Error::At(at + 1, format!("invalid ESCAPE '{other}'. Must be ` or \\"))),
            };
        }
    }
    Ok('\\')
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<(usize, String)> {
        read(text).unwrap().0.into_iter().map(|line| (line.number, line.text)).collect()
    }

    #[test]
    fn continuation_lines_are_joined_and_comments_skipped() {
        let text = "# note\nRUN a \\\n  # in between\n\n  b \\ \n c\n\nRUN d\\\n";
        assert_eq!(texts(text), [(2, "RUN a   b  c".into()), (8, "RUN d".into())]);
    }

    #[test]
    fn escape_directive_applies_only_at_the_top() {
        assert_eq!(
            texts("# syntax=x\n# escape=`\nRUN a `\n b\\\nRUN c"),
            [(3, "RUN a  b\\".into()), (5, "RUN c".into())]
        );
        assert_eq!(read("RUN a\n# escape=`\n").unwrap().1, '\\');
        assert_eq!(read("# a note\n# escape=`\n").unwrap().1, '\\');
        assert!(read("# escape=x\n").unwrap_err().to_string().contains("line 1: invalid ESCAPE"));
    }
}
