//! Reads and writes CSV as spreadsheets do: RFC 4180 with comma, semicolon or tab separators, and multi-line quoted
//! cells. Output is escaped so that student input can't become a formula.

use csv::{QuoteStyle, ReaderBuilder, Terminator, WriterBuilder};
use lab::Diagnostic;

/// The CSV parser silently accepts an unclosed quote. To detect such a quote, this extra line is appended to the input.
/// If the line doesn't come back as a row of its own, it became part of an unclosed quoted cell.
const END: &str = "\nend";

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
    read_separated(file, text, separator(text))
}

/// Like [`read`], but with the separator to use unless the file declares one.
pub(crate) fn read_separated(file: &str, text: &str, separator: u8) -> (Vec<Row>, Vec<Diagnostic>) {
    let declared = declared_separator(text);
    let separator = declared.unwrap_or(separator);

    // The parser accepts an unclosed quote, so append the sentinel line `END` to detect one.
    let input = unpad_quotes(text, separator) + END;
    let mut rows = parse(&input, separator);
    let found = Vec::from_iter(remove_sentinel(file, &mut rows));

    for cell in rows.iter_mut().flat_map(|row| &mut row.cells) {
        *cell = cell.trim().to_owned();
    }
    let declaration_rows = usize::from(declared.is_some());
    let rows = rows.into_iter().skip(declaration_rows);
    (rows.filter(|row| row.cells.iter().any(|cell| !cell.is_empty())).collect(), found)
}

/// Removes [`END`], which is normally the last row. If an unclosed quote has swallowed it into a cell, reports that quote.
fn remove_sentinel(file: &str, rows: &mut Vec<Row>) -> Option<Diagnostic> {
    let mut last_row = rows.pop()?;
    let (last_cell, earlier_cells) = last_row.cells.split_last_mut()?;
    let without_sentinel = last_cell.strip_suffix(END)?;

    // The row is the file's own, so it goes back.
    *last_cell = without_sentinel.to_owned();
    let line_breaks: usize = earlier_cells.iter().map(|cell| cell.matches('\n').count()).sum();
    let line = last_row.line + line_breaks;
    rows.push(last_row);
    Some(Diagnostic::new(file, line, "this `\"` is never closed", "a closing `\"` at the end of the cell"))
}

fn parse(input: &str, separator: u8) -> Vec<Row> {
    let mut parser = ReaderBuilder::new();
    parser.has_headers(false).flexible(true).delimiter(separator).terminator(Terminator::Any(b'\n'));

    let mut rows = Vec::new();
    // Parsing can't fail: the input is valid UTF-8 in memory, and rows may have any length.
    for record in parser.from_reader(input.as_bytes()).into_records().flatten() {
        // The parser's position for a record is where the previous record ended. Skip any empty lines after that point
        // to get the line on which this record really starts.
        let (byte, line) = record.position().map_or((0, 1), |at| (at.byte() as usize, at.line() as usize));
        let skipped = input.as_bytes().iter().skip(byte).take_while(|byte| **byte == b'\n').count();
        rows.push(Row { line: line + skipped, cells: record.iter().map(str::to_owned).collect() });
    }
    rows
}

/// Returns the separator that Excel has declared in a `sep=` line.
pub(crate) fn declared_separator(text: &str) -> Option<u8> {
    text.strip_prefix("sep=")?.bytes().next().filter(u8::is_ascii)
}

/// Removes the spaces that people type before an opening quote, as in `7, "Lovelace, Ada"`. After a space, the CSV
/// parser would treat the quote as an ordinary character.
fn unpad_quotes(text: &str, separator: u8) -> String {
    let separator = char::from(separator);
    let mut output = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        // `rest` starts with a cell. Only a quote at its start is special; the one in `5" disk` isn't.
        let unpadded = rest.trim_start_matches(|c: char| c.is_whitespace() && c != '\n' && c != separator);
        if unpadded.starts_with('"') {
            rest = unpadded;
        }

        // An escaped quote reads like the end of one quoted part and the start of the next.
        while let Some(inside) = rest.strip_prefix('"') {
            let len_with_both_quotes = inside.find('"').map_or(rest.len(), |inside_len| inside_len + 2);
            let (quoted, after) = rest.split_at(len_with_both_quotes);
            output.push_str(quoted);
            rest = after;
        }

        let rest_of_cell = rest.split_inclusive([separator, '\n']).next().unwrap_or_default();
        output.push_str(rest_of_cell);
        rest = &rest[rest_of_cell.len()..];
    }
    output
}

/// Returns the most frequent separator in the first non-empty line.
pub(crate) fn separator(text: &str) -> u8 {
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    let count = |separator: &u8| first.split('"').step_by(2).flat_map(str::bytes).filter(|c| c == separator).count();
    // If counts are equal, the later separator in this list wins.
    b"\t;,".iter().copied().max_by_key(count).unwrap_or(b',')
}

/// Formats one row, including its line ending. Cells that a spreadsheet would treat as formulas are prefixed with `'`,
/// as OWASP advises (<https://owasp.org/www-community/attacks/CSV_Injection>).
pub fn row<'a>(cells: impl IntoIterator<Item = &'a str>) -> String {
    let cells: Vec<String> = cells.into_iter().map(defuse_formula).collect();
    // In many locales, spreadsheets also split cells at `;` and tabs, so quote the whole row if it contains one of those
    // characters. Otherwise the second half of `a;=1+1` would become a formula.
    let fragile = cells.iter().any(|cell| cell.contains([';', '\t']) || cell.trim() != cell);
    let style = if fragile { QuoteStyle::Always } else { QuoteStyle::Necessary };
    let mut writer = WriterBuilder::new().quote_style(style).terminator(Terminator::CRLF).from_writer(Vec::new());
    // Writing one record to memory can't fail.
    let _ = writer.write_record(&cells);
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

fn defuse_formula(text: &str) -> String {
    let number = text.parse::<f64>().is_ok_and(f64::is_finite);
    let formula = text.trim_start().starts_with(['=', '+', '-', '@', '|', '%', '＝', '＋', '－', '＠'])
        || text.starts_with(['\t', '\r', '\n']);
    // Course systems write a dash for an empty value.
    if formula && !number && text != "-" { format!("'{text}") } else { text.to_owned() }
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
    fn hand_typed_rows_keep_their_cells_and_lines() {
        let (rows, found) = read("x.csv", "id, name\r\n\n\n7, \"Lovelace, \"\"A\"\"\n\" \n\n8,5\" disk,x\nend");
        let rows: Vec<_> = rows.iter().map(|row| (row.line, row.cells.join("|"))).collect();
        let expected = [(1, "id|name"), (4, "7|Lovelace, \"A\""), (7, "8|5\" disk|x"), (8, "end")];
        assert_eq!(rows, expected.map(|(line, cells)| (line, cells.to_owned())));
        assert_eq!(found, []);
    }

    #[test]
    fn a_stray_quote_does_not_affect_later_cells() {
        let (rows, _) = read("x.csv", "id,note,name\n8,5\" disk, \"Lovelace, Ada\"\n9,x, \"a, \"\"b\"\"\"\n");
        let rows: Vec<_> = rows.iter().skip(1).map(|row| row.cells.join("|")).collect();
        assert_eq!(rows, ["8|5\" disk|Lovelace, Ada", "9|x|a, \"b\""]);
    }

    #[test]
    fn no_text_becomes_a_formula() {
        let written = row(["=1+1", "+49 30", "-2.5", "@SUM(A1)", " =1", "a-b", "＝1", "x,\"y\""]);
        assert_eq!(written, "'=1+1,'+49 30,-2.5,'@SUM(A1),' =1,a-b,'＝1,\"x,\"\"y\"\"\"\r\n");
        assert_eq!(row(["\t=1"]), "\"'\t=1\"\r\n");
        assert_eq!(row(["a;=1+1"]), "\"a;=1+1\"\r\n");
    }
}
