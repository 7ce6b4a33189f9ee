//! Builds the book without an mdBook installation.

mod includes;
pub mod links;
mod paths;

use std::path::{Path, PathBuf};

use mdbook_driver::MDBook;
use mdbook_driver::config::Config;

use crate::content::Content;
use crate::error::CliError;
use crate::output::{self, Batch, Kind, OutputDir};
use crate::paths::resolve;
use crate::preprocessor::Swarmlab;

/// A book that is ready to be rendered.
pub struct BookBuilder {
    mdbook: MDBook,
    /// One line for each `{{#include}}` that mdBook can't expand. It would leave those in the page without failing.
    pub broken_includes: Vec<String>,
    /// Holds the built-in book, and the pages of [`preview`](Self::preview).
    scratch: tempfile::TempDir,
}

impl BookBuilder {
    /// Reads a book. Only a `trusted` one may run the programs that its `book.toml` names, such as mdBook plugins, and read
    /// files outside its own directory.
    ///
    /// # Errors
    /// Fails if the book is invalid, or has a path that leads where it must not.
    pub fn load(content: &Content, trusted: bool) -> Result<Self, CliError> {
        let scratch = tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?;
        let root = content.tree(&scratch.path().join("source"))?;

        let file = root.join("book.toml");
        let mut config = if file.exists() { Config::from_disk(file).map_err(to_error)? } else { Config::default() };
        if !trusted {
            // Keep only the built-in HTML renderer.
            let html: Option<toml::Table> = config.get("output.html").map_err(to_error)?;
            let output = toml::Table::from_iter([("html".to_owned(), html.unwrap_or_default().into())]);
            config.set("output", output).map_err(to_error)?;
            config.set("preprocessor", toml::Table::new()).map_err(to_error)?;
            paths::check_sources(&root, &config)?;
        }
        paths::check_outputs(&root, &config)?;

        let mut mdbook = MDBook::load_with_config(&root, config).map_err(to_error)?;
        let includes = includes::of(&mdbook);
        if !trusted {
            includes.files.iter().try_for_each(|file| paths::check_source(&root, file))?;
        }

        // Run swarmlab's preprocessor in-process, instead of as the external command that `book.toml` configures.
        mdbook.with_preprocessor(Swarmlab);
        Ok(Self { mdbook, broken_includes: includes.broken, scratch })
    }

    /// Returns the directory that has `book.toml` and `labs`.
    pub fn root(&self) -> &Path {
        &self.mdbook.root
    }

    /// Renders the book, and returns the directory of its HTML, which lasts as long as `self`.
    pub fn preview(&mut self) -> Result<PathBuf, CliError> {
        self.render(&self.scratch.path().join("built"))
    }

    /// Opens `dest`, or else the directory that `book.toml` names. `inputs` is what the command reads besides the book.
    pub fn output(&self, dest: Option<&Path>, mut inputs: Vec<PathBuf>) -> Result<OutputDir, CliError> {
        let configured = self.root().join(&self.mdbook.config.build.build_dir);
        let dest = dest.unwrap_or(&configured);
        let source = self.mdbook.source_dir();
        if resolve(&source).starts_with(resolve(dest)) {
            let dest = dest.display();
            return Err(CliError::usage(format!("{dest} holds the book's sources; set --dest to another directory")));
        }

        inputs.extend([self.root().join("labs"), self.mdbook.theme_dir()]);
        if output::nested(dest, Kind::Book, &source).is_none() {
            inputs.push(source);
        }
        OutputDir::open(dest, Kind::Book, &inputs)
    }

    /// Renders the book for `out`, in place of an earlier build. Also returns the subdirectory of the HTML, which is empty
    /// unless the book has several renderers.
    pub fn build<'d>(&mut self, out: &'d OutputDir) -> Result<(Batch<'d>, PathBuf), CliError> {
        let mut batch = out.batch()?;
        batch.replace_all("");
        let html = self.render(batch.path())?;
        let html = html.strip_prefix(batch.path()).map_err(CliError::other)?.to_owned();

        // mdBook copies everything in the source directory, including an earlier build.
        if let Some(earlier) = output::nested(out.path(), Kind::Book, &self.mdbook.source_dir()) {
            batch.leave_out(&html.join(earlier))?;
        }
        Ok((batch, html))
    }

    #[allow(clippy::disallowed_methods, reason = "mdBook empties `scratch`, which is always temporary")]
    fn render(&mut self, scratch: &Path) -> Result<PathBuf, CliError> {
        self.mdbook.config.build.build_dir = scratch.to_owned();
        self.mdbook.build().map_err(to_error)?;
        Ok(self.mdbook.build_dir_for("html"))
    }
}

fn to_error(error: mdbook_driver::errors::Error) -> CliError {
    CliError::explained(format!("{error:#}"), error)
}
