//! Finds the files that a book's chapters include, and the includes that can't work.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use mdbook_driver::MDBook;
use regex::Regex;

use crate::paths::resolve;

const MAX_INCLUDED_MIB: u64 = 16;

/// An escaped directive, which lasts to the last `}}` of its line, or a directive with its name and arguments.
static DIRECTIVE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\\\{\{#.*\}\}|\{\{\s*#(\w+)\s+([^}]+)\}\}").expect("the pattern is valid"));

/// What a book includes.
#[derive(Default)]
pub struct Includes {
    /// Every file that a directive names, directly or in an included file.
    pub files: BTreeSet<PathBuf>,
    /// A line for each directive that can't be expanded.
    pub broken: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("it isn't a regular file of at most {MAX_INCLUDED_MIB} MiB")]
    Unsuitable,
    #[error("it has no `ANCHOR: {0}`")]
    NoAnchor(String),
    #[error("it has no line {0}")]
    NoLine(usize),
    #[error("it includes itself")]
    Cycle,
}

/// Follows the includes of every chapter.
pub fn of(book: &MDBook) -> Includes {
    let mut includes = Includes::default();
    for chapter in book.book.chapters() {
        if let Some(path) = &chapter.path {
            includes.scan(&book.source_dir().join(path), &chapter.content, &mut Vec::new());
        }
    }
    includes
}

impl Includes {
    /// Follows the directives in `text`, which is from `file`. `open` has the files that led here.
    fn scan(&mut self, file: &Path, text: &str, open: &mut Vec<PathBuf>) {
        open.push(resolve(file));
        for found in DIRECTIVE.captures_iter(text) {
            let Some((name, arguments)) = found.get(1).zip(found.get(2)) else { continue };
            let target = arguments.as_str().split_whitespace().next().unwrap_or_default();
            let (path, part) = match name.as_str() {
                "include" | "rustdoc_include" => target.split_once(':').unwrap_or((target, "")),
                "playground" | "playpen" => (target, ""),
                _ => continue,
            };

            if let Err(why) = self.follow(&file.with_file_name("").join(path), part, open) {
                let line = text[..name.start()].matches('\n').count() + 1;
                self.broken.push(format!("{}:{line}: cannot include {path}: {why}", file.display()));
            }
        }
        open.pop();
    }

    fn follow(&mut self, path: &Path, part: &str, open: &mut Vec<PathBuf>) -> Result<(), Broken> {
        // The directives in a linked file are relative to the link, so only its directory is resolved.
        let path = resolve(path.parent().unwrap_or(path)).join(path.file_name().unwrap_or_default());
        let is_new = self.files.insert(path.clone());
        let text = read(&path)?;
        if part.is_empty() && open.contains(&resolve(&path)) {
            return Err(Broken::Cycle);
        }

        if is_new {
            self.scan(&path, &text, open);
        }
        check_part(&text, part.split(':').next().unwrap_or_default())
    }
}

fn read(path: &Path) -> Result<String, Broken> {
    let found = path.metadata()?;
    if !found.is_file() || found.len() > MAX_INCLUDED_MIB << 20 {
        return Err(Broken::Unsuitable);
    }
    Ok(io::read_to_string(std::fs::File::open(path)?.take(found.len()))?)
}

/// Checks that `text` has the line or the anchor at which an include starts.
fn check_part(text: &str, start: &str) -> Result<(), Broken> {
    let ends_name = |c: char| !c.is_alphanumeric() && c != '_' && c != '-';
    let mut anchors = text.split("ANCHOR:").skip(1).filter_map(|rest| rest.trim_start().split(ends_name).next());

    match start.parse() {
        Ok(line) if line > text.lines().count() => Err(Broken::NoLine(line)),
        Err(_) if !start.is_empty() && !anchors.any(|anchor| anchor == start) => {
            Err(Broken::NoAnchor(start.to_owned()))
        }
        _ => Ok(()),
    }
}
