//! `swarmlab completion` and `swarmlab man-pages`: generate shell completions and man pages from the argument parser.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Command;
use lab_runner::error::CliError;
use lab_runner::output::{Kind, OutputDir};

/// Arguments of `swarmlab completion`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The .deb package installs completions for Bash, fish and Zsh. Otherwise, add a line like this to ~/.bashrc:
  source <(swarmlab completion bash)"
)]
pub struct CompletionArgs {
    /// Shell to write the script for
    shell: clap_complete::Shell,
}

/// Arguments of `swarmlab man-pages`.
#[derive(Debug, clap::Args)]
pub struct ManArgs {
    /// Directory to write the pages to
    dir: PathBuf,
}

/// Prints the completion script for `command`.
pub fn completion(args: &CompletionArgs, mut command: Command) -> ExitCode {
    // The generator panics on a write error, such as a closed pipe, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "swarmlab", &mut script);
    let written = std::io::stdout().write_all(&script).map_err(CliError::io("cannot write to standard output"));
    written.map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

/// Writes a man page for `command` and for each of its subcommands.
pub fn man_pages(args: &ManArgs, command: Command) -> ExitCode {
    write_man_pages(args, command).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn write_man_pages(args: &ManArgs, command: Command) -> Result<(), CliError> {
    let out = OutputDir::open(&args.dir, Kind::ManPages, &[])?;
    let mut batch = out.batch()?;
    batch.replace_all("");
    clap_mangen::generate_to(command, batch.path()).map_err(CliError::io("cannot write the man pages"))?;
    batch.commit().map(drop)
}
