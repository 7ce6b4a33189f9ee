//! `swarmlab new`: creates a lab of one's own, in a book outside this project.

use std::path::PathBuf;
use std::process::ExitCode;

use lab_runner::error::CliError;

/// Arguments of `swarmlab new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  swarmlab new my-course                 create a book with one lab
  swarmlab new my-course --lab backups   add another lab to it")]
pub struct Args {
    /// Folder of the book, which is created if necessary
    folder: PathBuf,
    /// Name of the lab
    #[arg(long, default_value = "first-lab", value_name = "NAME")]
    lab: String,
}

/// Runs the command.
pub fn run(Args { folder, lab }: Args) -> ExitCode {
    let chapter = match lab_teach::scaffold::new_lab(&folder, &lab) {
        Ok(chapter) => chapter,
        Err(error) => return CliError::report(error),
    };

    let folder = folder.display();
    say!("Created the lab `{lab}`");
    say!("  its text     {}", chapter.display());
    say!("  its checks   {folder}/labs/{lab}/lab.toml");
    say!("  run it       swarmlab run {lab} --labs {folder}");
    say!("  verify it    swarmlab verify {lab} --labs {folder}");
    say!("  read it      swarmlab serve --labs {folder}");
    ExitCode::SUCCESS
}
