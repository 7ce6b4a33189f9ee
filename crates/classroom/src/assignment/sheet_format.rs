//! Checks the format version of an answer sheet, which a `- Format: N` line above the first exercise declares. A sheet
//! without that line is version 1.

use lab::Diagnostic;

use super::stamp::head_lines;

/// The newest version that this build reads.
const FORMAT_VERSION: u64 = 1;

/// Checks that this build can read a sheet.
///
/// # Errors
/// The sheet declares a newer format version.
pub fn check_format(path: &str, text: &str) -> Result<(), Diagnostic> {
    let head = head_lines(text);
    let version = |line: &str| line.strip_prefix("- Format:")?.trim().parse::<u64>().ok();
    match head.enumerate().find_map(|(index, line)| Some((index + 1, version(line)?))) {
        Some((line, found)) if found > FORMAT_VERSION => Err(Diagnostic::new(
            path,
            line,
            format!("a newer swarmlab wrote this sheet (format version {found})"),
            format!("format version {FORMAT_VERSION}; upgrade swarmlab to use this sheet"),
        )),
        _ => Ok(()),
    }
}
