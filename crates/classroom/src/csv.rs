//! Reads and writes CSV as spreadsheets do: RFC 4180 with comma, semicolon or tab separators, and multi-line quoted
//! cells. Output is escaped so that student input can't become a formula.

use lab::Diagnostic;

/// One row of a CSV file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The 1-based line on which the row starts.
    pub line: usize,
    /// The cells, with surrounding whitespace trimmed.
    pub cells: Vec<String>,
}

/// Parses all non-empty rows. An unclosed quote is reported, because it swallows the remaining rows.
pub fn read(file: &str, text: &str) -> (Vec<Row>, Vec<Diagnostic>) {
    let mut rows: Vec<Row> = Vec::new();
    let mut found = Vec::new();
    // Excel can declare the separator in a `sep=` line.
    let named = text.strip_prefix("sep=").and_then(|rest| rest.chars().next());
    let separator = named.unwrap_or_else(|| separator(text));
    let mut row = Row { line: 1, cells: Vec::new() };
    let mut cell = String::new();
    let mut line = 1;
    let mut quoted_since = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        line += usize::from(c == '\n');
        match (c, quoted_since) {
            ('"', Some(_)) if chars.peek() == Some(&'"') => {
                chars.next();
                cell.push('"');
            }
            ('"', Some(_)) => quoted_since = None,
            (c, Some(_)) => cell.push(c),
            ('"', None) if cell.trim().is_empty() => {
                cell.clear();
                quoted_since = Some(line);
            }
            ('\n', None) => {
                row.cells.push(core::mem::take(&mut cell).trim().to_owned());
                rows.push(core::mem::replace(&mut row, Row { line, cells: Vec::new() }));
            }
            (c, None) if c == separator => row.cells.push(core::mem::take(&mut cell).trim().to_owned()),
            (c, None) => cell.push(c),
        }
    }
    row.cells.push(cell.trim().to_owned());
    rows.push(row);
    if let Some(line) = quoted_since {
        found.push(Diagnostic::new(file, line, "this `\"` is never closed", "a closing `\"` at the end of the cell"));
    }
    if named.is_some() {
        rows.remove(0);
    }
    rows.retain(|row| row.cells.iter().any(|cell| !cell.is_empty()));
    (rows, found)
}

/// Returns the most frequent separator in the first non-empty line.
fn separator(text: &str) -> char {
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let mut quoted = false;
    let mut counts = [(',', 0), (';', 0), ('\t', 0)];
    for c in first.chars() {
        quoted ^= c == '"';
        for (separator, count) in &mut counts {
            *count += usize::from(!quoted && c == *separator);
        }
    }
    // Reversing makes the first separator win a tie.
    counts.iter().rev().max_by_key(|(_, count)| *count).map_or(',', |(separator, _)| *separator)
}

/// Formats one row, including its line ending. Cells that a spreadsheet would treat as formulas are prefixed with `'`,
/// as OWASP advises (<https://owasp.org/www-community/attacks/CSV_Injection>).
pub fn row<'a>(cells: impl IntoIterator<Item = &'a str>) -> String {
    let cells: Vec<String> = cells.into_iter().map(cell).collect();
    format!("{}\r\n", cells.join(","))
}

fn cell(text: &str) -> String {
    let number = text.parse::<f64>().is_ok_and(f64::is_finite);
    let formula = text.trim_start().starts_with(['=', '+', '-', '@', '|', '%', '＝', '＋', '－', '＠'])
        || text.starts_with(['\t', '\r', '\n']);
    let text = if formula && !number { format!("'{text}") } else { text.to_owned() };
    match text.contains([',', ';', '\t', '"', '\n', '\r']) || text.trim() != text {
        true => format!("\"{}\"", text.replace('"', "\"\"")),
        false => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(text: &str) -> Vec<Vec<String>> {
        read("x.csv", text).0.into_iter().map(|row| row.cells).collect()
    }

    #[test]
    fn every_separator_and_quoted_cells_are_read() {
        let expected = [["id", "name"], ["1", "Love,lace; \"Ada\"\nB"]];
        for separator in [",", ";", "\t"] {
            let text = format!("\nid{separator} name\n\n1{separator}\"Love,lace; \"\"Ada\"\"\nB\"\n{separator}\n");
            assert_eq!(cells(&text), expected, "{separator:?}");
        }
        assert_eq!(cells("sep=;\na;b"), [["a", "b"]]);
    }

    #[test]
    fn an_unclosed_quote_is_reported_with_its_line() {
        let (_, found) = read("x.csv", "id,name\n1,\"Ada\n2,Bob\n");
        assert_eq!((found.len(), found.first().map(|d| d.line)), (1, Some(2)));
    }

    #[test]
    fn no_text_becomes_a_formula() {
        let written = row(["=1+1", "+49 30", "-2.5", "@SUM(A1)", " =1", "a-b", "\t=1", "＝1", "x,\"y\""]);
        assert_eq!(written, "'=1+1,'+49 30,-2.5,'@SUM(A1),' =1,a-b,\"'\t=1\",'＝1,\"x,\"\"y\"\"\"\r\n");
    }
}
