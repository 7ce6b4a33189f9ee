//! Parses comma-separated flag values like Go's `encoding/csv`.

use std::fmt;

/// A malformed CSV record.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CsvError {
    #[error("EOF")]
    Empty,
    #[error("{0}: bare \" in non-quoted-field")]
    BareQuote(Position),
    #[error("{0}: extraneous or missing \" in quoted-field")]
    UnbalancedQuote(Position),
}

/// The place of a syntax error.
#[derive(Debug)]
pub(crate) struct Position {
    line: usize,
    column: usize,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 1 {
            f.write_str("record on line 1; ")?;
        }
        write!(f, "parse error on line {}, column {}", self.line, self.column)
    }
}

/// Parses the first CSV record. Quoted fields may contain commas and newlines. As in Go, error columns are 1-based byte
/// offsets.
pub(crate) fn parse_csv(text: &str) -> Result<Vec<String>, CsvError> {
    // Empty lines are skipped.
    let text = text.trim_start_matches(['\n', '\r']);
    if text.is_empty() {
        return Err(CsvError::Empty);
    }

    let mut reader = Reader { rest: text, line: 1, from_line_start: text };
    let mut fields = Vec::new();
    loop {
        let field = if reader.skip("\"") { reader.quoted_field()? } else { reader.bare_field()? };
        fields.push(field);
        if !reader.skip(",") {
            return Ok(fields);
        }
    }
}

struct Reader<'a> {
    /// The text that hasn't been read yet.
    rest: &'a str,
    line: usize,
    /// All text from the start of the current line on.
    from_line_start: &'a str,
}

impl<'a> Reader<'a> {
    fn bare_field(&mut self) -> Result<String, CsvError> {
        let field = self.take_until(&[',', '\n', '"']);
        if self.rest.starts_with('"') {
            return Err(CsvError::BareQuote(self.position()));
        }
        Ok(field.trim_end_matches('\r').to_owned())
    }

    /// Reads the rest of a field after its opening quote.
    fn quoted_field(&mut self) -> Result<String, CsvError> {
        let mut field = String::new();
        loop {
            field.push_str(self.take_until(&['"', '\n']));
            if self.skip("\n") {
                field.push('\n');
                // A newline at the very end doesn't start another line in error positions.
                if !self.rest.is_empty() {
                    self.line += 1;
                    self.from_line_start = self.rest;
                }
            } else if self.skip("\"\"") {
                field.push('"');
            } else {
                break;
            }
        }

        // The closing quote must be the last character of the field.
        let position = self.position();
        let is_closed = self.skip("\"");
        let is_at_end = matches!(self.rest, "" | "\r") || self.rest.starts_with([',', '\n']);
        if !is_closed || !is_at_end {
            return Err(CsvError::UnbalancedQuote(position));
        }
        Ok(field)
    }

    fn take_until(&mut self, stops: &[char]) -> &'a str {
        let end = self.rest.find(stops).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Consumes `prefix` if it comes next, and returns whether it did.
    fn skip(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    fn position(&self) -> Position {
        Position { line: self.line, column: self.from_line_start.len() - self.rest.len() + 1 }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use crate::flags::csv;
    use proptest::prelude::*;

    #[test]
    fn fields_may_be_quoted() {
        assert_eq!(csv("a,\"b,\"\"c\"\"\",").unwrap(), ["a", "b,\"c\"", ""]);
        assert_eq!(csv("a,b\nc").unwrap(), ["a", "b"]);
        assert_eq!(csv("a,b\"c").unwrap_err(), "parse error on line 1, column 4: bare \" in non-quoted-field");
        assert_eq!(
            csv("\"a\"b").unwrap_err(),
            "parse error on line 1, column 3: extraneous or missing \" in quoted-field"
        );
        assert_eq!(
            csv("\"a").unwrap_err(),
            "parse error on line 1, column 3: extraneous or missing \" in quoted-field"
        );
        assert_eq!(csv("").unwrap_err(), "EOF");
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".{0,60}") {
            let _ = csv(&text);
        }
    }
}
