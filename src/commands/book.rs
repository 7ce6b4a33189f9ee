//! `swarmlab book`: builds the book without an mdBook installation, and checks its links.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_runner::book::{BookBuilder, links};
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
    /// Build the book in a temporary directory and check every link, anchor, image, include and quiz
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
        Action::Build { dest, online } => build_book(&content, dest.as_deref(), online.as_deref()),
        Action::Check { built } => check_book(&content, built.as_deref()),
    }
}

fn build_book(content: &Content, dest: Option<&Path>, machine: Option<&Path>) -> Result<ExitCode, CliError> {
    let inputs = Vec::from_iter(machine.map(Path::to_owned));
    let machine = machine.map(online::Machine::read).transpose().map_err(CliError::other)?;
    if machine.is_some() {
        lab_web::check_libraries().map_err(CliError::other)?;
    }

    let default_dest = content.folder().is_none().then_some(Path::new("swarmlab-book"));
    let mut book = BookBuilder::load(content, true)?;
    book.broken_includes.iter().for_each(|broken| eprintln!("Warning: {broken}"));
    let out = book.output(dest.or(default_dest), inputs)?;
    let (batch, html) = book.build(&out)?;

    if let Some(machine) = &machine {
        let site = online::site(&batch.path().join(&html), book.root(), machine);
        for (name, content) in site.map_err(CliError::io("cannot build the online book"))? {
            batch.add(html.join(name), content)?;
        }
    }
    batch.commit()?;

    let built = lab_runner::paths::resolve(&out.path().join(html));
    if machine.is_some() {
        say!("Built the book in {}. Upload that directory to any static web host.", built.display());
    } else {
        say!("Built the book in {}. Open {} to read it.", built.display(), built.join("index.html").display());
    }
    Ok(ExitCode::SUCCESS)
}

fn check_book(content: &Content, built: Option<&Path>) -> Result<ExitCode, CliError> {
    let check_links = |dir: &Path| links::check(dir).map_err(CliError::io("cannot read the built book"));
    let found = match built {
        Some(built) => check_links(built)?,
        None => {
            let mut book = BookBuilder::load(content, true)?;
            let mut found = check_links(&book.preview()?)?;
            found.broken.append(&mut book.broken_includes);
            found
        }
    };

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
