//! `swarmlab doctor`: reports what this machine needs in order to run labs. Exits with 0 if labs can run, and 1
//! otherwise.

use std::io::IsTerminal;
use std::process::ExitCode;

use lab_cluster::machine::{Finding, Severity, check};
use lab_runner::text::{columns, wrap};

/// Terminals with fewer columns than this are too narrow for a table.
const MIN_TABLE_COLUMNS: usize = 72;

/// Arguments of `swarmlab doctor`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Pretty)]
    format: Format,
}

/// The output format for findings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable text
    Pretty,
    /// JSON, for scripts
    Json,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let is_fine = |findings: &[Finding]| findings.iter().all(|finding| finding.severity != Severity::Missing);
    let mut findings = check();
    if is_fine(&findings) {
        findings.extend(lab_cluster::trial::run());
        findings.extend((!crate::IN_PAGE).then(lab_host::capacity::finding));
    }
    let ok = is_fine(&findings);

    match args.format {
        Format::Json => {
            let report = serde_json::json!({ "format_version": 1, "ok": ok, "findings": findings });
            println!("{report:#}");
        }
        Format::Pretty => {
            findings.iter().for_each(print_finding);
            println!("{}", if ok { "This machine can run labs." } else { "This machine can't run labs yet." });
        }
    }
    if ok { ExitCode::SUCCESS } else { ExitCode::from(1) }
}

fn print_finding(finding: &Finding) {
    let mark = match finding.severity {
        Severity::Ok => "ok     ",
        Severity::Note => "note   ",
        Severity::Missing => "MISSING",
    };
    println!("{mark}  {:<16}  {}", finding.id, wrap_finding(&finding.what));

    if !finding.remedy.is_empty() {
        // Don't wrap the remedy, so that it can be copied.
        println!("{:1$}remedy: {2}", "", indent(), finding.remedy);
    }
}

/// Returns the column at which a finding's text starts. In a narrow terminal, the text goes on its own line.
fn indent() -> usize {
    if std::io::stdout().is_terminal() && columns() < MIN_TABLE_COLUMNS { 9 } else { 27 }
}

/// Wraps a finding's text to the terminal width. Text for a pipe or file is left unchanged.
fn wrap_finding(text: &str) -> String {
    if !std::io::stdout().is_terminal() {
        return text.to_owned();
    }
    let indent = indent();
    let next = format!("\n{:indent$}", "");
    let lines = wrap(text, columns().saturating_sub(indent)).join(&next);
    if columns() < MIN_TABLE_COLUMNS { format!("{next}{lines}") } else { lines }
}
