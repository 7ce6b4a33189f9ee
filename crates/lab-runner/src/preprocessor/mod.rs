//! The mdBook preprocessor, which renders a chapter's steps using the same [`lab::parse`] as the runner.
//!
//! mdBook runs it as `swarmlab preprocessor` or `mdbook-swarmlab`, and `swarmlab book build` calls it in-process.

mod embed;
mod figure;
pub mod quiz;
mod render;
mod sittings;
mod yaml;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use lab::{Lab, Sitting, Source};
use mdbook_preprocessor::book::{Book, Chapter};
use mdbook_preprocessor::errors::{Error, Result};
use mdbook_preprocessor::{Preprocessor, PreprocessorContext};

use crate::content::{Content, ContentError};
use crate::samples::Samples;

/// The preprocessor that renders steps as HTML.
pub struct Swarmlab;

impl Preprocessor for Swarmlab {
    fn name(&self) -> &str {
        "swarmlab"
    }

    fn run(&self, context: &PreprocessorContext, mut book: Book) -> Result<Book> {
        let mut errors: Vec<String> = Vec::new();
        let content = Content::Folder(context.root.clone());

        // Every page lists the sittings of all chapters.
        let mut labs = Vec::new();
        for chapter in book.chapters().filter(|chapter| lab::has_steps(&chapter.content)) {
            match lab_of(&context.root, &context.config.book.src, chapter) {
                Ok((lab, sittings)) => labs.push((chapter.path.clone(), lab, sittings)),
                Err(error) => errors.push(error.to_string()),
            }
        }
        let entries =
            labs.iter().flat_map(|(_, lab, all)| all.iter().map(move |sitting| sittings::Entry { lab, sitting }));
        let mut course: Vec<_> = entries.collect();
        // A lab's sittings may belong to other chapters, as the milestones do.
        course.sort_by_key(|entry| entry.sitting.rank());

        book.for_each_chapter_mut(|chapter| {
            if let Some((_, lab, _)) = labs.iter().find(|(path, ..)| *path == chapter.path) {
                let text = lab::unix_text(&chapter.content);
                let parts = [
                    render::steps(&text, lab),
                    render::predictions(&text, lab),
                    sittings::replacements(&text, lab, &course),
                ];
                chapter.content = quiz::render(&render::splice(&text, parts.concat()));
            }

            let directory = chapter.path.as_deref().and_then(Path::parent).unwrap_or(Path::new(""));
            chapter.content = figure::render(&chapter.content, &context.config.book.src.join(directory), &content);
            if !course.is_empty() {
                chapter.content += &format!("\n\n{}\n", sittings::index(&course));
            }

            match embed::steps(&chapter.content, &content) {
                Ok(text) => chapter.content = text,
                Err(error) => errors.push(format!("{}: {error}", chapter.name)),
            }
        });
        if errors.is_empty() { Ok(book) } else { Err(Error::msg(errors.join("\n"))) }
    }

    fn supports_renderer(&self, renderer: &str) -> Result<bool> {
        // Other renderers get the original code blocks, with commands and their output.
        Ok(renderer == "html")
    }
}

/// The reason why a chapter's steps can't be rendered.
#[derive(Debug, thiserror::Error)]
enum LabError {
    #[error("{chapter} has steps, but its lab file {lab} cannot be read: {source}")]
    Unreadable { chapter: String, lab: String, source: io::Error },
    #[error(transparent)]
    Content(#[from] ContentError),
}

/// Parses a chapter's lab, which is `labs/<chapter file stem>/lab.toml` under the book's root directory.
fn lab_of(root: &Path, src: &Path, chapter: &Chapter) -> std::result::Result<(Lab, Vec<Sitting>), LabError> {
    let file = chapter.path.as_deref().unwrap_or(Path::new("chapter.md"));
    let stem = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let lab_path = format!("labs/{stem}/lab.toml");
    let chapter_path = src.join(file).display().to_string();
    let lab = std::fs::read_to_string(root.join(&lab_path)).map_err(|source| LabError::Unreadable {
        chapter: chapter_path.clone(),
        lab: lab_path.clone(),
        source,
    })?;

    let content = Content::Folder(root.to_owned());
    let samples = Samples::read(&content, &stem)?;
    let source = Source { id: stem, chapter_path, chapter: lab::unix_text(&chapter.content), lab_path, lab };
    let source = content.assemble(source)?;
    let lab = crate::content::parse(&source).map_err(ContentError::Malformed)?;
    Ok((samples.shown(&lab), crate::outline::sittings(&source, &lab)?))
}

/// Implements mdBook's preprocessor protocol. mdBook either passes the arguments `supports RENDERER`, or sends the book
/// on standard input.
pub fn main(args: &[OsString]) -> ExitCode {
    if args.first().is_some_and(|a| a == "supports") {
        let html = args.get(1).is_some_and(|renderer| renderer == "html");
        return if html { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let (context, book) = mdbook_preprocessor::parse_input(io::stdin())?;
    let book = Swarmlab.run(&context, book)?;
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, &book)?;
    out.flush()?;
    Ok(())
}
