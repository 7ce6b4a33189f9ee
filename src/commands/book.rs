//! `swarmlab book`: builds the book without mdBook installed, and checks the links of a built one.

mod links;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use mdbook_driver::MDBook;
use mdbook_driver::config::Config;

use crate::commands::args::LabsDir;
use lab_runner::content::Content;
use lab_runner::error::Failure;
use lab_runner::preprocessor::Swarmlab;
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
        /// Where to [default: what book.toml says; `swarmlab-book` for the binary's own book]
        #[arg(long, value_name = "DIR")]
        dest: Option<PathBuf>,
        /// For the web, with labs in the pages: the machine for them, as `book/online/make` has made it
        #[arg(long, value_name = "MACHINE")]
        online: Option<PathBuf>,
    },
    /// Build the book into a temporary folder, then check every link, anchor and picture in it
    Check {
        /// Check this built book instead
        #[arg(long, value_name = "DIR")]
        built: Option<PathBuf>,
    },
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).unwrap_or_else(Failure::report)
}

fn execute(args: &Args) -> Result<ExitCode, Failure> {
    let content = Content::find(args.labs.path())?;
    match &args.action {
        Action::Build { dest, online } => {
            if let Some(machine) = online.as_ref().filter(|machine| !online::is_machine(machine)) {
                let why = "no machine is there; `book/online/make`, in the project's sources, makes one and says where";
                return Err(Failure::usage(format!("{}: {why}", machine.display())));
            }
            let dest = dest.clone().or_else(|| content.folder().is_none().then(|| PathBuf::from("swarmlab-book")));
            let built = build(&content, dest.as_deref(), true)?;
            if let Some(machine) = online {
                online::bring(&built, machine).map_err(Failure::io("put the machine into the book"))?;
                say!("The book is in {}: put that folder on any host for web pages", built.display());
                return Ok(ExitCode::SUCCESS);
            }
            say!("The book is in {}; open {}", built.display(), built.join("index.html").display());
            Ok(ExitCode::SUCCESS)
        }
        Action::Check { built } => {
            let scratch = tempfile::tempdir().map_err(Failure::io("a temporary folder"))?;
            let built = match built {
                Some(built) => built.clone(),
                None => build(&content, Some(scratch.path()), true)?,
            };
            let found = links::check(&built).map_err(Failure::io("the built book"))?;
            for broken in &found.broken {
                say!("{broken}");
            }
            say!("{} pages, {} links and pictures, {} broken", found.pages, found.links, found.broken.len());
            Ok(if found.broken.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
        }
    }
}

/// Builds the book as HTML; where that is. Programs that its `book.toml` names, as mdBook's plugins are, run only where it is
/// `trusted`.
pub fn build(content: &Content, dest: Option<&Path>, trusted: bool) -> Result<PathBuf, Failure> {
    let scratch = tempfile::tempdir().map_err(Failure::io("a temporary folder"))?;
    let root = content.tree(scratch.path())?;
    let chain = |error: mdbook_driver::errors::Error| Failure::usage(format!("{error:#}"));
    let file = root.join("book.toml");
    let mut config = if file.exists() { Config::from_disk(file).map_err(chain)? } else { Config::default() };
    if !trusted {
        let html: Option<toml::Table> = config.get("output.html").map_err(chain)?;
        config
            .set("output", toml::Table::from_iter([("html".to_owned(), html.unwrap_or_default().into())]))
            .map_err(chain)?;
        config.set("preprocessor", toml::Table::new()).map_err(chain)?;
    }
    let mut book = MDBook::load_with_config(&root, config).map_err(chain)?;
    if let Some(dest) = dest {
        let here = std::env::current_dir().map_err(Failure::io("the current folder"))?;
        book.config.build.build_dir = here.join(dest);
    }
    // takes the place of the command that book.toml names for mdbook itself
    book.with_preprocessor(Swarmlab);
    book.build().map_err(chain)?;
    Ok(book.build_dir_for("html"))
}
