//! `swarmlab doctor`: prints what this machine lacks for running labs. Exits with 0 if labs run here, and with 1 otherwise.

use std::io::IsTerminal;
use std::process::ExitCode;

use lab_cluster::machine::{Severity, check};
use lab_runner::text::{columns, wrap};

/// Columns below which there is no room for a table.
const NARROW: usize = 72;

/// Arguments of `swarmlab doctor`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Pretty)]
    format: Format,
}

/// How findings are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// For people
    Pretty,
    /// For scripts
    Json,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let findings = check();
    let good = findings.iter().all(|finding| finding.severity != Severity::Missing);
    match args.format {
        Format::Json => {
            let report = serde_json::json!({ "format_version": 1, "ok": good, "findings": findings });
            println!("{report:#}");
        }
        Format::Pretty => {
            for finding in &findings {
                let mark = match finding.severity {
                    Severity::Ok => "ok     ",
                    Severity::Note => "note   ",
                    Severity::Missing => "MISSING",
                };
                println!("{mark}  {:<16}  {}", finding.id, seen(&finding.what));
                if !finding.remedy.is_empty() {
                    // one line, so that it can be copied
                    println!("{:1$}remedy: {2}", "", indent(), finding.remedy);
                }
            }
            println!("{}", if good { "Labs run on this machine." } else { "Labs do not run on this machine yet." });
        }
    }
    if good { ExitCode::SUCCESS } else { ExitCode::from(1) }
}

/// Where what was seen begins; in a narrow terminal on a line of its own.
fn indent() -> usize {
    if std::io::stdout().is_terminal() && columns() < NARROW { 9 } else { 27 }
}

/// What was seen, with its lines broken between words; as it is where it goes to a program.
fn seen(what: &str) -> String {
    if !std::io::stdout().is_terminal() {
        return what.to_owned();
    }
    let indent = indent();
    let next = format!("\n{:indent$}", "");
    let lines = wrap(what, columns().saturating_sub(indent)).join(&next);
    if columns() < NARROW { format!("{next}{lines}") } else { lines }
}
