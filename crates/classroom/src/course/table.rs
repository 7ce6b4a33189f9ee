//! Reads the rows of a spreadsheet, from a workbook or from text in any common encoding.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};

use calamine::{DataRef, Reader, Xlsx};
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{BIG5, EUC_KR, Encoding, GBK, ISO_8859_2, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251};
use lab::Diagnostic;
use unicode_normalization::UnicodeNormalization;

use super::columns::{RosterFormat, find_header, is_known_header};
use crate::csv::{self, Row};
use crate::{limits, text};

/// How much of a file is searched for the header row.
const HEAD_CHARS: usize = 200_000;
/// The most lines of a text file. A cell may have several.
const MAX_LINES: usize = 200_000;

/// A spreadsheet's rows.
#[derive(Default)]
pub(super) struct Table {
    pub rows: Vec<Row>,
    pub notes: Vec<Diagnostic>,
    /// The encoding, if it had to be guessed.
    pub guessed: Option<&'static str>,
}

/// Reads a file in the way that gives the most convincing header row.
pub(super) fn read(file: &str, bytes: &[u8], format: &RosterFormat) -> Result<Table, Diagnostic> {
    let refused = |what: &str| Diagnostic::new(file, 1, what, "a roster saved as .xlsx or as CSV");
    let mut readings = match bytes {
        [b'P', b'K', 3, 4, ..] => {
            workbook(bytes).map_err(|why| refused(&format!("the workbook can't be read: {why}")))?
        }
        [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            return Err(refused("this is a workbook in the old .xls format, or it has a password"));
        }
        [b'%', b'P', b'D', b'F', ..] => return Err(refused("this is a PDF file")),
        _ => delimited(file, bytes, format)?,
    };

    let header_score = |table: &Table| find_header(&table.rows, format).map(|(_, score)| score);
    // Search backwards so that the first reading wins a tie, because `max_by_key` returns the last maximum.
    let Some(best) = (0..readings.len()).rev().max_by_key(|at| header_score(&readings[*at])) else {
        return Ok(Table::default());
    };
    let mut table = readings.remove(best);

    // A workbook may have a worksheet for each section of the course.
    if bytes.starts_with(b"PK") {
        for other in readings {
            merge_worksheet(file, &mut table, other, format);
        }
    }

    for cell in table.rows.iter_mut().flat_map(|row| &mut row.cells).filter(|cell| !cell.is_ascii()) {
        *cell = cell.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}')).nfc().collect();
    }
    Ok(table)
}

/// Appends the rows of `other` if it has the same header row. If it merely looks like a roster, adds a note.
fn merge_worksheet(file: &str, table: &mut Table, other: Table, format: &RosterFormat) {
    let Some((own, _)) = find_header(&table.rows, format) else { return };
    let Some((at, known_headers)) = find_header(&other.rows, format) else { return };

    if table.rows[own].cells == other.rows[at].cells {
        table.rows.extend(other.rows.into_iter().skip(at + 1));
    } else if known_headers >= 2 {
        table.notes.push(Diagnostic::new(
            file,
            other.rows[at].line,
            "another worksheet seems to list students, but is ignored",
            "the same header row on every worksheet",
        ));
    }
}

pub(super) fn too_large(file: &str) -> Diagnostic {
    let found = format!(
        "the roster has more than {MAX_LINES} lines, {} cells or {} MiB of text",
        limits::ROSTER_CELLS,
        limits::ROSTER_BYTES >> 20
    );
    Diagnostic::new(
        file,
        1,
        found,
        format!("at most {} students, and only the columns that you need", limits::STUDENTS),
    )
}

/// Reads text whose cells are separated by commas, semicolons or tabs.
fn delimited(file: &str, bytes: &[u8], format: &RosterFormat) -> Result<Vec<Table>, Diagnostic> {
    let mut guessed = None;
    let legacy = || format.encoding.unwrap_or_else(|| *guessed.insert(guess_encoding(bytes)));
    let text = text::decode_with(file, bytes, limits::ROSTER_BYTES, legacy)?;

    if let Some(at) = text.lines().position(|line| line.starts_with("<<<<<<<") || line.starts_with(">>>>>>>")) {
        let expected = "a file without conflict markers; choose one side of the conflict, and delete the other";
        return Err(Diagnostic::new(file, at + 1, "an unfinished merge", expected));
    }
    let separator = csv::declared_separator(&text).unwrap_or_else(|| guess_separator(file, &text, format));

    // A short cell takes many times its size in memory, so they are counted before they are parsed.
    let lines = text.matches('\n').count();
    let cells = lines + text.matches(char::from(separator)).count();
    if lines > MAX_LINES || cells > limits::ROSTER_CELLS || text.len() > limits::ROSTER_BYTES {
        return Err(too_large(file));
    }

    let (rows, notes) = csv::read_separated(file, &text, separator);
    Ok(vec![Table { rows, notes, guessed: guessed.map(Encoding::name) }])
}

/// Tries each separator on the file's start, because a title above the header row may contain none, or another.
fn guess_separator(file: &str, text: &str, format: &RosterFormat) -> u8 {
    let likely = csv::separator(text);
    let others = b",;\t".iter().copied().filter(|other| *other != likely && text.as_bytes().contains(other));
    let start: String = text.chars().take(HEAD_CHARS).collect();
    let score =
        |separator: &u8| find_header(&csv::read_separated(file, &start, *separator).0, format).map(|found| found.1);
    std::iter::once(likely).chain(others).rev().max_by_key(score).unwrap_or(likely)
}

fn guess_encoding(bytes: &[u8]) -> &'static Encoding {
    // A known column name is better evidence than the statistics of a few personal names.
    let candidates = [EUC_KR, SHIFT_JIS, GBK, BIG5, WINDOWS_1251];
    if let Some(encoding) = candidates.into_iter().find(|encoding| has_known_header(bytes, encoding)) {
        return encoding;
    }
    if text::is_korean(bytes) {
        return EUC_KR;
    }

    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    let guess = detector.guess(None, Utf8Detection::Deny);
    // The two differ in only a few letters, and spreadsheets write the Windows one.
    if guess == ISO_8859_2 { WINDOWS_1250 } else { guess }
}

fn has_known_header(bytes: &[u8], encoding: &'static Encoding) -> bool {
    let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(bytes) else { return false };
    let mut cells = text.lines().take(20).flat_map(|line| line.split([',', ';', '\t']));
    cells.any(|cell| !cell.chars().any(|c| c.is_ascii_alphabetic()) && is_known_header(cell))
}

/// Why a workbook can't be read.
#[derive(Debug, thiserror::Error)]
enum WorkbookError {
    #[error(transparent)]
    Archive(#[from] zip::result::ZipError),
    #[error(transparent)]
    Unpack(#[from] io::Error),
    #[error(transparent)]
    Content(#[from] calamine::XlsxError),
    #[error("it unpacks to more than {} MiB", limits::ROSTER_BYTES >> 20)]
    TooLarge,
    #[error("it has more than {} rows", MAX_LINES)]
    TooManyRows,
}

/// Unpacks a workbook only to measure it, because the declared sizes may be wrong.
fn check_unpacked_size(bytes: &[u8]) -> Result<(), WorkbookError> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes))?;
    let mut left = limits::ROSTER_BYTES as u64;
    for index in 0..archive.len() {
        let size = io::copy(&mut archive.by_index(index)?.take(left + 1), &mut io::sink())?;
        left = left.checked_sub(size).ok_or(WorkbookError::TooLarge)?;
    }
    Ok(())
}

/// Returns one reading for each worksheet.
fn workbook(bytes: &[u8]) -> Result<Vec<Table>, WorkbookError> {
    check_unpacked_size(bytes)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes))?;

    let mut tables = Vec::new();
    let mut memory_left = 4 * limits::ROSTER_BYTES;
    let mut earlier_rows = 0;
    for name in workbook.sheet_names() {
        // A chart has no cells. Reading cell by cell avoids a rectangle as large as the farthest cell.
        let Ok(mut reader) = workbook.worksheet_cells_reader(&name) else { continue };
        let mut rows: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        while let Some(cell) = reader.next_cell()? {
            let text = cell_text(cell.get_value());
            let (row, column) = cell.get_position();
            let column = column as usize;
            if text.is_empty() || column >= limits::ROSTER_COLUMNS {
                continue;
            }
            if earlier_rows + rows.len() > MAX_LINES {
                return Err(WorkbookError::TooManyRows);
            }

            let cells = rows.entry(row).or_default();
            let padding = (column + 1).saturating_sub(cells.len());
            let memory = text.len() + padding * size_of::<String>();
            memory_left = memory_left.checked_sub(memory).ok_or(WorkbookError::TooLarge)?;
            cells.resize(cells.len() + padding, String::new());
            cells[column] = text;
        }

        earlier_rows += rows.len();
        let rows = rows.into_iter().map(|(row, cells)| Row { line: row as usize + 1, cells });
        tables.push(Table { rows: rows.collect(), ..Table::default() });
    }
    Ok(tables)
}

fn cell_text(value: &DataRef<'_>) -> String {
    match value {
        DataRef::String(text) | DataRef::DateTimeIso(text) => text.trim().to_owned(),
        DataRef::SharedString(text) => text.trim().to_owned(),
        DataRef::Int(number) => number.to_string(),
        DataRef::Float(number) => number.to_string(),
        DataRef::DateTime(time) => {
            let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
            format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
        }
        _ => String::new(),
    }
}
