//! Aligns columns like Go's `text/tabwriter`. As in Docker, cells are padded with spaces.
//!
//! A cell is text terminated by a tab. Text after the last tab of a line isn't part of any column. Cells in the same
//! column get the same width as long as they are on consecutive lines.

/// How columns are laid out.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The minimum width of a column, including padding.
    pub min_width: usize,
    /// Spaces after the longest cell.
    pub padding: usize,
}

/// The layout of Docker's lists.
pub const LIST: Layout = Layout { min_width: 10, padding: 3 };

/// Replaces tabs with spaces so that the columns line up.
pub fn align(text: &str, layout: Layout) -> String {
    let lines: Vec<Vec<&str>> = text.split('\n').map(|line| line.split('\t').collect()).collect();
    let widths = cell_widths(&lines, layout);

    let mut out = String::with_capacity(text.len() * 2);
    for (at, line) in lines.iter().enumerate() {
        if at > 0 {
            out.push('\n');
        }
        for (column, cell) in line.iter().enumerate() {
            out.push_str(cell);
            if let Some(width) = widths[at].get(column) {
                out.extend(std::iter::repeat_n(' ', width.saturating_sub(cell.chars().count())));
            }
        }
    }
    out
}

/// Returns the width of each cell that ends with a tab, by line and column.
fn cell_widths(lines: &[Vec<&str>], layout: Layout) -> Vec<Vec<usize>> {
    // The last cell of a line has no tab after it, so it belongs to no column.
    let column_count = |line: &[&str]| line.len().saturating_sub(1);
    let columns = lines.iter().map(|line| column_count(line)).max().unwrap_or(0);
    let mut widths: Vec<Vec<usize>> = lines.iter().map(|line| Vec::with_capacity(column_count(line))).collect();

    for column in 0..columns {
        let has_column = |line: &[&str]| column < column_count(line);

        // Each run of consecutive lines that have this column gets its own width.
        let mut start = 0;
        for run in lines.chunk_by(|above, below| has_column(above) == has_column(below)) {
            let end = start + run.len();
            if has_column(&run[0]) {
                let width = column_width(run, column, layout);
                for line_widths in &mut widths[start..end] {
                    line_widths.push(width);
                }
            }
            start = end;
        }
    }
    widths
}

/// Returns the width of a column that all of `lines` have. An empty column still gets the minimum width. Go's
/// `tabwriter` does the same unless its `DiscardEmptyColumns` option is set.
fn column_width(lines: &[Vec<&str>], column: usize, layout: Layout) -> usize {
    let longest = lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
    (longest + layout.padding).max(layout.min_width)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn columns_have_a_minimum_width_and_padding() {
        assert_eq!(align("ID\tNAME\n0123456789\tx\n", LIST), "ID           NAME\n0123456789   x\n");
        assert_eq!(align("A\tB\tC", LIST), "A         B         C");
    }

    #[test]
    fn a_line_without_tabs_resets_column_widths() {
        assert_eq!(align("a\tb\nplain\nlongest-of-all\tb", LIST), "a         b\nplain\nlongest-of-all   b");
    }

    proptest! {
        #[test]
        fn any_text_aligns(text in "[a-z\t\n]{0,60}") {
            prop_assert!(!align(&text, LIST).contains('\t'));
        }
    }
}
