//! Checks the paths in a book, which mdBook follows wherever they lead.

use std::fs;
use std::path::{Path, PathBuf};

use mdbook_driver::config::Config;
use mdbook_summary::SummaryItem;

use crate::error::CliError;
use crate::paths::{resolve, stays_inside};

/// Fails if mdBook would write a page or a copy outside the output directory.
pub fn check_outputs(root: &Path, config: &Config) -> Result<(), CliError> {
    let html = config.html_config().unwrap_or_default();
    let redirects = html.redirect.keys().map(|from| PathBuf::from(from.trim_start_matches('/')));
    let assets = html.additional_css.iter().chain(&html.additional_js).cloned();
    let configured = assets.chain(redirects).chain(html.input_404.iter().map(PathBuf::from));
    let renderers: Option<toml::Table> = config.outputs().ok().map(toml::Table::from_iter);
    let renderers = renderers.into_iter().flatten().map(|(name, _)| PathBuf::from(name));
    refuse_escapes(&root.join("book.toml"), configured.chain(renderers))?;

    let summary = root.join(&config.book.src).join("SUMMARY.md");
    refuse_escapes(&summary, chapters(&summary).into_iter())
}

fn refuse_escapes(file: &Path, mut paths: impl Iterator<Item = PathBuf>) -> Result<(), CliError> {
    let Some(path) = paths.find(|path| !stays_inside(path)) else { return Ok(()) };
    Err(CliError::usage(format!(
        "{}: the path {path:?} would be written outside the built book; use a relative path without `..`",
        file.display()
    )))
}

/// Returns the chapters' paths. mdBook reports a summary that can't be read.
fn chapters(summary: &Path) -> Vec<PathBuf> {
    let text = fs::read_to_string(summary).unwrap_or_default();
    let Ok(summary) = mdbook_summary::parse_summary(&text) else { return Vec::new() };

    let mut pending = [summary.prefix_chapters, summary.numbered_chapters, summary.suffix_chapters].concat();
    let mut paths = Vec::new();
    while let Some(item) = pending.pop() {
        if let SummaryItem::Link(link) = item {
            paths.extend(link.location);
            pending.extend(link.nested_items);
        }
    }
    paths
}

/// Fails if the book's sources, theme, styles or scripts would bring in a file from outside `root`.
pub fn check_sources(root: &Path, config: &Config) -> Result<(), CliError> {
    let html = config.html_config().unwrap_or_default();
    let named = [&config.book.src].into_iter().chain(&html.additional_css).chain(&html.additional_js);

    for top in named.map(|path| root.join(path)).chain([html.theme_dir(root)]) {
        for entry in walkdir::WalkDir::new(top).follow_links(true) {
            match &entry {
                Ok(entry) => check_source(root, entry.path())?,
                Err(error) => error.path().map_or(Ok(()), |path| check_source(root, path))?,
            }
        }
    }
    Ok(())
}

/// Fails if `path` leads outside `root`.
pub fn check_source(root: &Path, path: &Path) -> Result<(), CliError> {
    // mdBook creates a missing chapter, even at the other end of a dangling link.
    let resolved = resolve(path);
    let target = fs::read_link(&resolved).map(|target| resolve(&resolved.with_file_name("").join(target)));
    let resolved = target.unwrap_or(resolved);

    if resolved.starts_with(resolve(root)) && !resolved.is_symlink() {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{} leads outside the book; copy it into the book. If you trust this book, run the command in its directory, \
         without --labs",
        path.display()
    )))
}
