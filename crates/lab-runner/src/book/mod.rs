//! Builds the book without an mdBook installation.

pub mod links;

use std::path::{Path, PathBuf};

use mdbook_driver::MDBook;
use mdbook_driver::config::Config;

use crate::content::Content;
use crate::error::CliError;
use crate::preprocessor::Swarmlab;

/// Builds the book as HTML and returns the output directory. `book.toml` can name external programs, such as mdBook
/// plugins, which are run only if the book is `trusted`.
///
/// # Errors
/// Fails if the book is invalid, or the output directory is neither empty nor an earlier build.
pub fn build(content: &Content, dest: Option<&Path>, trusted: bool) -> Result<PathBuf, CliError> {
    let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
    let root = content.tree(scratch.path())?;
    let to_error = |error: mdbook_driver::errors::Error| CliError::explained(format!("{error:#}"), error);

    let file = root.join("book.toml");
    let mut config = if file.exists() { Config::from_disk(file).map_err(to_error)? } else { Config::default() };
    if !trusted {
        // Keep only the built-in HTML renderer.
        let html: Option<toml::Table> = config.get("output.html").map_err(to_error)?;
        let output = toml::Table::from_iter([("html".to_owned(), html.unwrap_or_default().into())]);
        config.set("output", output).map_err(to_error)?;
        config.set("preprocessor", toml::Table::new()).map_err(to_error)?;
    }

    let mut book = MDBook::load_with_config(&root, config).map_err(to_error)?;
    if let Some(dest) = dest {
        let cwd = std::env::current_dir().map_err(CliError::io("cannot get the current directory"))?;
        book.config.build.build_dir = cwd.join(dest);
    }
    let built = book.build_dir_for("html");
    ensure_replaceable(&built)?;

    // Run swarmlab's preprocessor in-process, instead of as the external command that `book.toml` configures.
    book.with_preprocessor(Swarmlab);
    book.build().map_err(to_error)?;
    Ok(built)
}

/// Refuses a directory that holds something other than an earlier build, because mdBook empties it first.
fn ensure_replaceable(directory: &Path) -> Result<(), CliError> {
    let has = |name: &str| directory.join(name).exists();
    let has_files = directory.read_dir().is_ok_and(|mut entries| entries.next().is_some());

    // A site is often published from a Git checkout, whose history would be lost.
    let is_earlier_build = has(".nojekyll") && has("toc.html") && !has(".git");
    if has_files && !is_earlier_build {
        return Err(CliError::usage(format!(
            "{} has files that aren't part of a built book, and building would delete them. Set --dest to a new or empty directory",
            directory.display()
        )));
    }
    Ok(())
}
