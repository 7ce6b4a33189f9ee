//! Reports a run, both live and as a final document.
//!
//! Live output goes to standard output, or to standard error if standard output is reserved for JSON or XML.

pub mod interim;
mod junit;
mod live;
mod paint;
mod pretty;
mod table;
mod task_grid;

use std::io::{self, Write};
use std::process::ExitCode;

use lab::Status;
use lab::report::{Report, Reports};

pub use lab::count;
pub use live::Live;
pub use paint::Paint;
pub use pretty::Pretty;
pub use table::proofs;

/// The values of `--format`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable text, with colours and live progress on a terminal
    Pretty,
    /// Plain text, for screen readers and logs
    Plain,
    /// One JSON document
    Json,
    /// JUnit XML
    Junit,
}

/// Returns the exit code for a status: 0 for a pass or skip, 1 for a failure, and 2 for an infrastructure error.
pub fn exit_code(status: Status) -> ExitCode {
    match status {
        Status::Pass | Status::Skip => ExitCode::SUCCESS,
        Status::Fail => ExitCode::from(1),
        Status::Error => ExitCode::from(2),
    }
}

/// Writes the final document to standard output for the `json` and `junit` formats, and does nothing for the others. In
/// JSON, a single chapter is written as a [`Report`]. If `many` is set, it's wrapped in [`Reports`] instead.
pub fn document(format: Format, reports: Reports, many: bool) -> io::Result<()> {
    let text = match format {
        Format::Pretty | Format::Plain => return Ok(()),
        Format::Json => json(reports, many)?,
        Format::Junit => junit::document(&reports).map_err(io::Error::other)?,
    };
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.write_all(b"\n")?;
    out.flush()
}

fn json(reports: Reports, many: bool) -> io::Result<String> {
    let text = match reports.chapters.as_slice() {
        [only] if !many => serde_json::to_string_pretty::<Report>(only)?,
        _ => serde_json::to_string_pretty(&reports)?,
    };
    Ok(text)
}

/// Formats milliseconds as `850 ms` or `12.3 s`.
pub fn elapsed(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{}.{} s", ms / 1000, ms % 1000 / 100) }
}

#[cfg(test)]
mod tests;
