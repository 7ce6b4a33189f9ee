//! Parses comma-separated flag values like Go's `encoding/csv`.

/// Parses the first CSV record. Quoted fields may contain commas and newlines. As in Go, error columns are 1-based byte
/// offsets.
pub fn csv(text: &str) -> Result<Vec<String>, String> {
    // Empty lines are skipped.
    let text = text.trim_start_matches(['\n', '\r']);
    if text.is_empty() {
        return Err("EOF".into());
    }
    let mut fields = Vec::new();
    let mut rest = text;
    // Track the current line number and the offset at which that line starts.
    let (mut line, mut line_start) = (1, 0);
    let failure = |line: usize, column: usize, what: &str| {
        let record = if line > 1 { "record on line 1; " } else { "" };
        Err(format!("{record}parse error on line {line}, column {column}: {what}"))
    };
    loop {
        let column = |rest: &str, line_start: usize| text.len() - rest.len() - line_start + 1;
        let Some(quoted) = rest.strip_prefix('"') else {
            let end = rest.find([',', '\n']).unwrap_or(rest.len());
            let field = &rest[..end];
            if let Some(at) = field.find('"') {
                return failure(line, column(rest, line_start) + at, "bare \" in non-quoted-field");
            }
            fields.push(field.trim_end_matches('\r').to_owned());
            match rest[end..].strip_prefix(',') {
                Some(next) => rest = next,
                None => return Ok(fields),
            }
            continue;
        };
        let mut field = String::new();
        rest = quoted;
        loop {
            let end = rest.find(['"', '\n']).unwrap_or(rest.len());
            field.push_str(&rest[..end]);
            rest = &rest[end..];
            if let Some(next) = rest.strip_prefix('\n') {
                field.push('\n');
                rest = next;
                if !rest.is_empty() {
                    (line, line_start) = (line + 1, text.len() - rest.len());
                }
            } else if let Some(next) = rest.strip_prefix("\"\"") {
                field.push('"');
                rest = next;
            } else if let Some(next) = rest.strip_prefix('"') {
                let at = column(rest, line_start);
                fields.push(std::mem::take(&mut field));
                match next.strip_prefix(',') {
                    Some(next) => rest = next,
                    None if matches!(next, "" | "\r") || next.starts_with(['\n']) => return Ok(fields),
                    None => return failure(line, at, "extraneous or missing \" in quoted-field"),
                }
                break;
            } else {
                return failure(line, column(rest, line_start), "extraneous or missing \" in quoted-field");
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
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
