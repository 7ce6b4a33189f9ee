//! Lays out a chapter's blocks as lines of a given width, and records the position of each step.

use lab::{Command, Lab, Step, StepKind};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::hidden::Hidden;
use crate::page::{self, Block, Item, Run, TextStyle};
use crate::theme::{self, Symbols};
use crate::wrap::{Pieces, columns, cut, wrap, wrap_verbatim};
use lab_learner::optional::Notices;
use lab_learner::progress_file::StepState;
use lab_runner::report::count;
use lab_runner::steps::{as_typed, position, your_turn};

/// The maximum text width, because longer lines are hard to read.
pub const MAX_WIDTH: usize = 92;
/// The maximum number of lines to show from a command's sample output in the book. Learners see the full output when
/// they run the command.
const OUTPUT_LINES: usize = 10;

/// The layout options.
pub struct LayoutOptions<'s> {
    /// The width, in columns.
    pub width: usize,
    /// The symbols that the terminal supports.
    pub symbols: &'s Symbols,
    /// The hint that says how to expand collapsed text, or `None` to show that text.
    pub fold: Option<&'s str>,
    /// The index of the current step.
    pub at: Option<usize>,
    /// Returns the state of a step.
    pub state: &'s dyn Fn(&Step) -> StepState,
    /// The steps to mark as optional.
    pub optional: &'s Notices,
    /// The steps to show without their title and output.
    pub hidden: &'s Hidden,
}

/// The laid-out text.
#[derive(Debug, Default)]
pub struct Sheet {
    /// Its lines.
    pub lines: Vec<Line<'static>>,
    /// The position of each step.
    pub steps: Vec<StepLines>,
}

/// The position of a step, in lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StepLines {
    /// The first line of the step's introduction, which is all the text between the previous step and this step.
    pub from: usize,
    /// The step's heading line.
    pub head: usize,
    /// The line after the step's last line.
    pub end: usize,
}

/// Lays out a chapter.
pub fn lay_out(items: &[Item], lab: &Lab, options: &LayoutOptions<'_>) -> Sheet {
    let mut sheet = Sheet { lines: Vec::new(), steps: vec![StepLines::default(); lab.steps.len()] };
    let width = options.width.min(MAX_WIDTH);
    let mut introduction_start = 0;
    let mut explains_prediction = false;

    let is_collapsed = |item: &Item| item.folded && options.fold.is_some();
    for item in items.iter().filter(|item| !is_collapsed(item)) {
        // The text after a prediction explains its result, so it waits until the reader has seen that or has moved on.
        match item.block {
            Block::Step(at) => {
                let is_ahead = options.at.is_some_and(|current| current <= at);
                explains_prediction = is_ahead && lab.steps.get(at).is_some_and(|step| options.hidden.contains(step));
            }
            Block::Heading(..) => explains_prediction = false,
            _ if explains_prediction => continue,
            _ => {}
        }

        if !item.is_tight && !sheet.lines.is_empty() {
            sheet.lines.push(Line::default());
        }

        if let Block::Step(at) = item.block {
            push_step(&mut sheet, lab, at, introduction_start, options);
            // The next step's introduction starts after the blank line that follows this step.
            introduction_start = sheet.lines.len() + 1;
        } else {
            sheet.lines.extend(block(item, width, options.symbols));
        }

        // After the caption of collapsed text, say how to expand it.
        if matches!(item.block, Block::Fold(_))
            && let Some(fold) = options.fold
            && let Some(line) = sheet.lines.last_mut()
        {
            line.spans.push(Span::styled(format!(": {fold}"), theme::FAINT));
        }
    }
    sheet
}

/// Appends the step at index `at`, and records which lines it occupies.
fn push_step(sheet: &mut Sheet, lab: &Lab, at: usize, introduction_start: usize, options: &LayoutOptions<'_>) {
    let Some(step) = lab.steps.get(at) else { return };
    let head = sheet.lines.len();
    sheet.lines.extend(self::step(lab, step, at, options.width.min(MAX_WIDTH), options));
    sheet.steps[at] = StepLines { from: introduction_start.min(head), head, end: sheet.lines.len() };
}

/// Lays out a Markdown fragment, such as a hint.
pub fn piece(text: &str, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for item in page::piece(text) {
        if !item.is_tight && !lines.is_empty() {
            lines.push(Line::default());
        }
        lines.extend(block(&item, width, symbols));
    }
    lines
}

/// Converts Markdown spans to styled text, applying `style` on top of each span's own style.
pub fn pieces(runs: &[Run], style: Style, symbols: &Symbols) -> Pieces {
    let mut pieces = Vec::new();
    for run in runs {
        let quote = if run.style == TextStyle::Code { symbols.code } else { "" };
        pieces.push((format!("{quote}{}{quote}", run.text), theme::of(run.style).patch(style)));
    }
    pieces
}

fn block(item: &Item, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let list_indent = item.depth.saturating_sub(1) * 2;
    let quote_indent = if item.quoted { 2 } else { 0 };
    let margin = list_indent + quote_indent;

    // The first line has the list marker, and the following lines hang below its text.
    let marker = item.marker.as_ref().map_or_else(String::new, |marker| format!("{marker} "));
    let hang = if item.depth > 0 { columns(&marker).max(2) } else { 0 };
    let first_prefix = vec![(format!("{}{marker:hang$}", " ".repeat(margin)), theme::PLAIN)];
    let next_prefix = vec![(" ".repeat(margin + hang), theme::PLAIN)];

    match &item.block {
        Block::Heading(level, runs) => {
            let style = if *level <= 2 { theme::TITLE } else { theme::STRONG };
            wrap(&pieces(runs, style, symbols), width, &first_prefix, &next_prefix)
        }
        Block::Text(runs) => wrap(&pieces(runs, theme::PLAIN, symbols), width, &first_prefix, &next_prefix),
        Block::Fold(runs) => wrap(&pieces(runs, theme::STRONG, symbols), width, &first_prefix, &next_prefix),
        Block::Picture(words) => wrap(&[(format!("[{words}]"), theme::FAINT)], width, &first_prefix, &next_prefix),
        Block::Code(code) => {
            let indent = vec![(" ".repeat(margin + hang + 2), theme::PLAIN)];
            code.lines().flat_map(|line| wrap_verbatim(line, theme::TYPED_TEXT, width, &indent)).collect()
        }
        Block::Table(rows) => table(rows, width, symbols),
        Block::Step(_) => Vec::new(),
    }
}

/// Lays out a table. If it is too wide, the widest columns are narrowed and their cells wrap.
fn table(rows: &[Vec<Vec<Run>>], width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let widths = column_widths(rows, width, symbols);
    let Some((header, body)) = rows.split_first() else { return Vec::new() };

    let mut lines = table_row(header, &widths, theme::STRONG, symbols);
    let rule = widths.iter().map(|width| symbols.across.repeat(*width)).collect::<Vec<_>>().join("  ");
    lines.push(Line::styled(rule, theme::FAINT));
    for row in body {
        lines.extend(table_row(row, &widths, theme::PLAIN, symbols));
    }
    lines
}

fn column_widths(rows: &[Vec<Vec<Run>>], width: usize, symbols: &Symbols) -> Vec<usize> {
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let mut widths: Vec<usize> = vec![0; count];
    for row in rows {
        for (column, cell) in row.iter().enumerate() {
            let needed = pieces(cell, theme::PLAIN, symbols).iter().map(|(text, _)| columns(text)).sum();
            widths[column] = widths[column].max(needed);
        }
    }

    // Columns are two spaces apart.
    let room = width.saturating_sub(2 * count.saturating_sub(1)).max(count);
    while widths.iter().sum::<usize>() > room {
        if let Some(widest) = widths.iter_mut().max_by_key(|width| **width) {
            *widest -= 1;
        }
    }
    widths
}

/// Wraps each cell within its column, and puts the cells' lines side by side.
fn table_row(row: &[Vec<Run>], widths: &[usize], style: Style, symbols: &Symbols) -> Vec<Line<'static>> {
    let mut cells = Vec::new();
    for (cell, width) in row.iter().zip(widths) {
        cells.push(wrap(&pieces(cell, style, symbols), *width, &Vec::new(), &Vec::new()));
    }

    let mut lines = Vec::new();
    for at in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
        let mut spans = Vec::new();
        for (cell, width) in cells.iter().zip(widths) {
            let line = cell.get(at).cloned().unwrap_or_default();
            let missing = width.saturating_sub(line.width()) + 2;
            spans.extend(line.spans);
            spans.push(Span::raw(" ".repeat(missing)));
        }
        lines.push(Line::from(spans));
    }
    lines
}

fn step(lab: &Lab, step: &Step, at: usize, width: usize, options: &LayoutOptions<'_>) -> Vec<Line<'static>> {
    let is_current = options.at == Some(at);
    let bar = if is_current {
        Span::styled(format!("{} ", options.symbols.here), theme::STRONG)
    } else {
        Span::styled(format!("{} ", options.symbols.bar), theme::FAINT)
    };

    let width = width.saturating_sub(2);
    let mut lines = wrap(&head(lab, step, options), width, &Vec::new(), &vec![("  ".to_owned(), theme::PLAIN)]);
    match step.kind {
        StepKind::Demo if options.hidden.is_to_write(step) => {
            lines.extend(piece(&your_turn(step), width, options.symbols))
        }
        StepKind::Demo => {
            for command in &step.commands {
                lines.extend(self::command(command, width));
                if !options.hidden.contains(step) {
                    lines.extend(output(command, width, options.symbols));
                }
            }
        }
        StepKind::Exercise => lines.extend(piece(&step.task, width, options.symbols)),
    }

    for line in &mut lines {
        line.spans.insert(0, bar.clone());
    }
    lines
}

/// Formats a step's heading, such as `Exercise 2 of 7: Eight at once (2 points) ✓ done`.
pub fn head(lab: &Lab, step: &Step, options: &LayoutOptions<'_>) -> Pieces {
    let label = if step.kind == StepKind::Exercise { position(lab, step) } else { format!("Step {}", step.number) };
    let mut head = vec![(format!("{label}: {}", options.hidden.title(step)), theme::STRONG)];
    if step.points > 0 {
        head.push((format!(" ({})", count(step.points as usize, "point")), theme::PLAIN));
    }
    match (options.state)(step) {
        _ if options.optional.get(step).is_some() => head.push((" (optional)".to_owned(), theme::PLAIN)),
        StepState::Open | StepState::PassedBy => {}
        StepState::Done => head.push((format!(" {} done", options.symbols.done), theme::GOOD)),
        StepState::Skipped => head.push((format!(" {} skipped", options.symbols.skipped), theme::FAINT)),
    }
    head
}

/// Lays out a command with its prompt.
pub fn command(command: &Command, width: usize) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for (at, line) in as_typed(command).lines().enumerate() {
        let prompt = if at == 0 { format!("{}$ ", command.node) } else { "> ".to_owned() };
        // Wrapping drops leading spaces, but they matter in a here-document that contains YAML.
        let indent: String = line.chars().take_while(|c| *c == ' ').collect();
        let first = vec![(prompt + &indent, theme::TYPED_TEXT)];
        lines.extend(wrap(
            &[(line.to_owned(), theme::STRONG)],
            width,
            &first,
            &vec![("    ".to_owned(), theme::PLAIN)],
        ));
    }

    for line in command.file_change().iter().flat_map(|change| change.diff.lines()) {
        let style = if line.starts_with('+') {
            theme::GOOD
        } else if line.starts_with('-') {
            theme::ALERT
        } else {
            theme::FAINT
        };
        lines.extend(wrap_verbatim(line, style, width, &Vec::new()));
    }
    lines
}

fn output(command: &Command, width: usize, symbols: &Symbols) -> Vec<Line<'static>> {
    let text = command.recording.as_ref().map(|recording| recording.text.as_str()).unwrap_or_default();
    let shown = if text.lines().count() > OUTPUT_LINES + 1 { OUTPUT_LINES } else { OUTPUT_LINES + 1 };
    let mut lines = Vec::new();
    for line in text.lines().take(shown) {
        let line = line.replace("[..]", symbols.cut).replace('\t', "  ");
        lines.push(Line::from(Span::styled(cut(&line, width, symbols.cut), theme::FAINT)));
    }

    let hidden = text.lines().count().saturating_sub(shown);
    if hidden > 0 {
        lines.push(Line::from(Span::styled(format!("{} {}", symbols.cut, count(hidden, "more line")), theme::FAINT)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAPTER: &str = include_str!("../../lab/tests/fixtures/sample/chapter.md");
    const LAB: &str = include_str!("../../lab/tests/fixtures/sample/lab.toml");

    fn sheet(width: usize) -> (Lab, Sheet) {
        let lab =
            lab::parse("c.md", CHAPTER, "labs/chapter-0/lab.toml", LAB).unwrap_or_else(|errors| panic!("{errors:?}"));
        let state = |_: &Step| StepState::Open;
        let options = LayoutOptions {
            width,
            symbols: &theme::UNICODE,
            fold: Some("Ctrl-G a"),
            at: Some(0),
            state: &state,
            optional: &Notices::default(),
            hidden: &Hidden::default(),
        };
        let sheet = lay_out(&page::chapter(CHAPTER, &lab), &lab, &options);
        (lab, sheet)
    }

    #[test]
    fn step_positions_match_the_layout() {
        let (lab, sheet) = sheet(60);
        for ((step, lines), label) in lab.steps.iter().zip(&sheet.steps).zip(["Step 1", "Step 2", "Exercise 1 of 1"]) {
            let head = sheet.lines[lines.head].to_string();
            assert!(head.contains(&format!("{label}: {}", step.title)), "{head}");
            assert!(lines.from <= lines.head && lines.head < lines.end, "{lines:?}");
        }
    }

    #[test]
    fn no_line_is_wider_than_the_page() {
        for width in [20, 33, 60, 200] {
            let (_, sheet) = sheet(width);
            for line in &sheet.lines {
                assert!(line.width() <= width, "{width}: {line}");
            }
        }
    }

    #[test]
    fn a_table_that_is_too_wide_breaks_its_cells() {
        let lines = piece("| a | long one |\n|---|---|\n| x | one two three four |\n", 12, &theme::UNICODE);
        let actual: Vec<String> = lines.iter().map(|line| line.to_string().trim_end().to_owned()).collect();
        assert_eq!(actual, ["a  long one", "─  ─────────", "x  one two", "   three", "   four"]);
    }
}
