//! `swarmlab book`: builds the book without an mdBook installation, and checks its links.

use std::path::PathBuf;
use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_runner::book::{build, links};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_web::online;

/// Arguments of `swarmlab book`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Build the book as HTML
    Build {
        /// Output directory [default: as set in book.toml, or `swarmlab-book` for the built-in book]
        #[arg(long, value_name = "DIR")]
        dest: Option<PathBuf>,
        /// Build for the web, with labs that run in the page; MACHINE is this release's online book, as an archive or
        /// unpacked, or the output of `book/online/make`
        #[arg(long, value_name = "MACHINE")]
        online: Option<PathBuf>,
    },
    /// Build the book in a temporary directory and check every link, anchor, image and quiz
    Check {
        /// Check the already built book in this directory instead
        #[arg(long, value_name = "DIR")]
        built: Option<PathBuf>,
    },
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(CliError::report)
}

fn execute(args: &Args) -> Result<ExitCode, CliError> {
    let content = Content::find(args.labs.path())?;
    match &args.action {
        Action::Build { dest, online } => {
            let machine = online.as_deref().map(online::Machine::read).transpose().map_err(CliError::other)?;
            if online.is_some() {
                lab_web::check_libraries().map_err(|missing| CliError::usage(missing.to_string()))?;
            }
            let dest = dest.clone().or_else(|| content.folder().is_none().then(|| PathBuf::from("swarmlab-book")));
            let built = build(&content, dest.as_deref(), true)?;
            if let Some(machine) = machine {
                let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
                online::publish(&built, &content.tree(scratch.path())?, &machine)
                    .map_err(CliError::io("cannot build the online book"))?;
                say!("Built the book in {}. Upload that directory to any static web host.", built.display());
                return Ok(ExitCode::SUCCESS);
            }
            say!("Built the book in {}. Open {} to read it.", built.display(), built.join("index.html").display());
            Ok(ExitCode::SUCCESS)
        }
        Action::Check { built } => {
            let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
            let built = match built {
                Some(built) => built.clone(),
                None => build(&content, Some(scratch.path()), true)?,
            };
            let found = links::check(&built).map_err(CliError::io("cannot read the built book"))?;
            for broken in &found.broken {
                say!("{broken}");
            }
            say!("Checked {} pages with {} links and images: {} broken", found.pages, found.links, found.broken.len());
            let mut has_sound_quizzes = true;
            for id in content.ids()? {
                let source = content.source(&id)?;
                for problem in lab_runner::preprocessor::quiz::problems(&lab::unix_text(&source.chapter)) {
                    say!("{}: {problem}", source.chapter_path);
                    has_sound_quizzes = false;
                }
            }
            Ok(if found.broken.is_empty() && has_sound_quizzes { ExitCode::SUCCESS } else { ExitCode::from(1) })
        }
    }
}
