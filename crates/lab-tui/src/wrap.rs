//! Wraps styled text to a given width.

use ratatui::style::Style;
use ratatui::text::{Line, Span};
use unicode_width::UnicodeWidthChar;

/// A sequence of styled text spans.
pub type Pieces = Vec<(String, Style)>;

/// Returns the display width of `text`.
pub fn columns(text: &str) -> usize {
    text.chars().filter_map(UnicodeWidthChar::width).sum()
}

/// Wraps text at whitespace into lines of at most `width` columns. Longer words are split anywhere. The first line is
/// prefixed with `first` and the others with `next`. Both prefixes count towards the width.
pub fn wrap(pieces: &[(String, Style)], width: usize, first: &Pieces, next: &Pieces) -> Vec<Line<'static>> {
    let mut out =
        Out { width: width.max(1), next: next.clone(), lines: Vec::new(), line: first.clone(), used: measure(first) };

    // Whitespace is held back until the next word, which turns it into one space or a line break.
    let mut gap: Option<Style> = None;
    let from_first_word = words(pieces).into_iter().skip_while(|word| matches!(word, Word::Blank(_)));
    for word in from_first_word {
        match word {
            Word::Blank(style) => gap = Some(style),
            Word::Solid(word) => {
                if let Some(style) = gap.take() {
                    let fits = out.used + 1 + measure(&word) <= out.width;
                    if fits { out.push(" ", style) } else { out.end_line() }
                }
                for (text, style) in word {
                    out.push(&text, style);
                }
            }
        }
    }
    out.finish()
}

/// Wraps a line of code at the last column, keeping all of its spaces. Every line starts with `indent`.
pub fn wrap_verbatim(text: &str, style: Style, width: usize, indent: &Pieces) -> Vec<Line<'static>> {
    let mut out = Out { width, next: indent.clone(), lines: Vec::new(), line: indent.clone(), used: measure(indent) };
    out.push(text, style);
    out.finish()
}

/// Truncates `text` to `width` columns, ending it with `ellipsis` if anything was removed.
pub fn cut(text: &str, width: usize, ellipsis: &str) -> String {
    if columns(text) <= width {
        return text.to_owned();
    }
    let room = width.saturating_sub(columns(ellipsis));
    let mut out = String::new();
    let mut used = 0;
    for c in text.chars() {
        used += c.width().unwrap_or(0);
        if used > room {
            break;
        }
        out.push(c);
    }
    out + ellipsis
}

enum Word {
    Blank(Style),
    Solid(Pieces),
}

/// Splits text into words and whitespace. A word may have several styles.
fn words(pieces: &[(String, Style)]) -> Vec<Word> {
    let mut words = Vec::new();
    for (text, style) in pieces {
        for c in text.chars() {
            match words.last_mut() {
                _ if c.is_whitespace() => words.push(Word::Blank(*style)),
                Some(Word::Solid(word)) => match word.last_mut() {
                    Some((last, last_style)) if last_style == style => last.push(c),
                    _ => word.push((c.to_string(), *style)),
                },
                _ => words.push(Word::Solid(vec![(c.to_string(), *style)])),
            }
        }
    }
    words
}

fn measure(pieces: &Pieces) -> usize {
    pieces.iter().map(|(text, _)| columns(text)).sum()
}

struct Out {
    width: usize,
    next: Pieces,
    lines: Vec<Line<'static>>,
    line: Pieces,
    used: usize,
}

impl Out {
    fn push(&mut self, text: &str, style: Style) {
        for c in text.chars() {
            let char_width = c.width().unwrap_or(0);
            // Don't break a line that holds only its indent so far.
            if self.used + char_width > self.width && self.used > measure(&self.next) {
                self.end_line();
            }
            self.used += char_width;
            match self.line.last_mut() {
                Some((last, last_style)) if *last_style == style => last.push(c),
                _ => self.line.push((c.to_string(), style)),
            }
        }
    }

    fn end_line(&mut self) {
        let line = std::mem::replace(&mut self.line, self.next.clone());
        self.used = measure(&self.line);
        self.lines.push(to_line(line));
    }

    fn finish(mut self) -> Vec<Line<'static>> {
        let line = std::mem::take(&mut self.line);
        self.lines.push(to_line(line));
        self.lines
    }
}

fn to_line(pieces: Pieces) -> Line<'static> {
    Line::from(pieces.into_iter().map(|(text, style)| Span::styled(text, style)).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str, width: usize, first: &str, next: &str) -> Vec<String> {
        let piece = |text: &str| vec![(text.to_owned(), Style::new())];
        wrap(&piece(text), width, &piece(first), &piece(next)).iter().map(Line::to_string).collect()
    }

    #[test]
    fn text_wraps_at_whitespace_and_keeps_its_indent() {
        assert_eq!(lines("one two  three four", 9, "- ", "  "), ["- one two", "  three", "  four"]);
        assert_eq!(lines("", 9, "- ", "  "), ["- "]);
    }

    #[test]
    fn a_word_longer_than_a_line_is_broken_anywhere() {
        assert_eq!(lines("see abcdefghij k", 6, "", " "), ["see", " abcde", " fghij", " k"]);
    }

    #[test]
    fn wide_characters_count_two_columns() {
        assert_eq!(lines("世界 世界", 5, "", ""), ["世界", "世界"]);
        assert_eq!(cut("世界世界", 5, "…"), "世界…");
        assert_eq!(cut("abc", 3, "…"), "abc");
    }

    #[test]
    fn a_word_of_two_styles_stays_together() {
        let bold = Style::new().add_modifier(ratatui::style::Modifier::BOLD);
        let pieces = vec![("ab ".to_owned(), Style::new()), ("cd".to_owned(), bold), (",".to_owned(), Style::new())];
        let actual: Vec<String> = wrap(&pieces, 5, &Vec::new(), &Vec::new()).iter().map(Line::to_string).collect();
        assert_eq!(actual, ["ab", "cd,"]);
    }
}
