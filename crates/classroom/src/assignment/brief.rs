//! Composes an exercise's *brief*: everything that a student reads about it, without the chapter around it.
//!
//! A chapter's `context.md` says what each exercise needs. In a lab without one, that is the text that leads up to the exercise.

use lab::{Lab, Step, StepKind};

use super::book::{CHAPTER_DIR, CONTEXT, LINKED, Provenance};
use super::markdown::{Portable, TEXT_DIR, without_comments};
use super::{Assignment, Edition, Exercise};
use crate::variant::fill;

/// Returns the section `## STEP` of a lab's `context.md`, with a demo's commands in place of each `{{#commands DEMO}}`.
pub fn context_of(context: &str, lab: &Lab, step: &str) -> Option<String> {
    let mut lines = context.lines();
    lines.find(|line| line.strip_prefix("## ").map(str::trim) == Some(step))?;

    let expand = |line: &str| {
        let demo = lab.step(line.strip_circumfix("{{#commands ", "}}")?)?;
        Some(commands_of(demo))
    };
    let section = lines.take_while(|line| !line.starts_with("## "));
    let expanded: Vec<String> = section.map(|line| expand(line).unwrap_or_else(|| line.to_owned())).collect();
    Some(expanded.join("\n").trim().to_owned())
}

impl Assignment {
    /// Returns an exercise's instructions with their context, in Markdown. Its pictures are relative to the handout.
    pub fn brief(&self, edition: &Edition, exercise: &Exercise) -> String {
        self.compose(edition, exercise).text
    }

    /// Returns a sentence for each picture, include or linked file that a handout will lack.
    pub fn missing_from_handout(&self, edition: &Edition) -> Vec<String> {
        let briefs =
            edition.exercises.iter().map(|exercise| (format!("`{}`", exercise.id), self.compose(edition, exercise)));

        let mut sentences = Vec::new();
        for (place, text) in briefs.chain([("the introduction".to_owned(), self.introduction())]) {
            sentences.extend(text.missing.iter().map(|file| {
                format!(
                    "{place} refers to `{file}`, which students won't get. A picture or include must be a file of at most {} MiB \
                     in your folder, and a link needs a full address",
                    crate::limits::FILE_BYTES >> 20
                )
            }));
        }
        sentences
    }

    pub(super) fn introduction(&self) -> Portable {
        match self.handed_out {
            true => Portable::plain(&self.text),
            false => Portable::of(&self.text, "", &mut |path| self.text_files.get(path).map(<[u8]>::to_vec)),
        }
    }

    pub(super) fn compose(&self, edition: &Edition, exercise: &Exercise) -> Portable {
        if let Some(handed_out) = self.text_files.get(&path_of(exercise)) {
            return Portable::plain(lab::unix_text(&String::from_utf8_lossy(handed_out)).trim());
        }
        let Some(source) = self.custom_labs.get(&exercise.lab.id) else { return self.compose_from_book(exercise) };

        let chapter = self.filled(source, &edition.values).chapter;
        let step = exercise.step();
        let is_last = step.number == exercise.lab.steps.len();
        let closing = chapter.get(step.block.end..).filter(|_| is_last).map(prose).unwrap_or_default();
        let text = paragraphs([lead_in(&chapter, exercise), step.task.clone(), closing]);

        let dir = format!("exercises/{}", source.id);
        let mut brief = Portable::of(&text, &dir, &mut |path| self.linked.get(path).map(<[u8]>::to_vec));
        brief.text = fill(&brief.text, &edition.values);
        brief
    }

    fn compose_from_book(&self, exercise: &Exercise) -> Portable {
        let lab = &exercise.lab;
        let step = exercise.step();
        let Some(chapter) = self.chapters.chapters.get(&lab.id) else { return Portable::plain(step.task.trim()) };

        let file = |path: &str| String::from_utf8_lossy(chapter.files.get(path).unwrap_or_default());
        let context = match context_of(&file(CONTEXT), lab, &step.id) {
            None if chapter.provenance == Provenance::Own => lead_in(&file("chapter.md"), exercise),
            context => context.unwrap_or_default(),
        };

        let mut place = lab.id.replace("chapter-", "chapter ");
        if !self.book.is_empty() {
            place = format!("[{place}]({}/{}.html)", self.book, lab.id);
        }
        let heading = if step.section.is_empty() { &lab.title } else { &step.section };
        let text = paragraphs([
            context,
            step.task.clone(),
            format!("For background, see \"{heading}\" in {place} of the book."),
        ]);

        match chapter.provenance {
            Provenance::Own => Portable::of(&text, CHAPTER_DIR, &mut |path| {
                chapter.files.get(&format!("{LINKED}/{path}")).map(<[u8]>::to_vec)
            }),
            _ => Portable::plain(&text),
        }
    }
}

/// Returns where a handout has an exercise's brief.
pub(super) fn path_of(exercise: &Exercise) -> String {
    format!("{TEXT_DIR}/{}.md", exercise.id)
}

/// Returns the opening of a chapter, and its text from the previous exercise to this one. A demo is shown only if text introduces
/// it. Otherwise it's mere set-up, which could give a riddle away.
fn lead_in(chapter: &str, exercise: &Exercise) -> String {
    let mut parts = Vec::new();
    let mut opening_parts = None;
    let mut position = 0;
    for step in exercise.lab.steps.iter().take(exercise.step().number) {
        let text = prose(chapter.get(position..step.block.start).unwrap_or_default());
        let is_shown = step.kind == StepKind::Demo && !text.is_empty();
        position = step.block.end;

        parts.push(text);
        parts.extend(is_shown.then(|| commands_of(step)));
        let opening_parts = *opening_parts.get_or_insert(parts.len());
        if step.kind == StepKind::Exercise && step.id != exercise.step {
            parts.truncate(opening_parts);
        }
    }
    paragraphs(parts)
}

/// Returns text without its comments and its two top levels of headings, which the sheet uses itself.
fn prose(text: &str) -> String {
    use pulldown_cmark::{Event, HeadingLevel, Parser, Tag};

    let mut text = without_comments(text);
    let is_top_heading =
        |event: &Event<'_>| matches!(event, Event::Start(Tag::Heading { level, .. }) if *level <= HeadingLevel::H2);
    let events = Parser::new(&text).into_offset_iter();
    let headings: Vec<_> = events.filter(|(event, _)| is_top_heading(event)).map(|(_, range)| range).collect();
    headings.into_iter().rev().for_each(|range| text.replace_range(range, ""));
    text.trim_start_matches('\n').trim_end().to_owned()
}

fn commands_of(demo: &Step) -> String {
    let lines =
        demo.commands.iter().map(|command| format!("{}$ {}\n", command.node, command.line.replace('\n', "\n> ")));
    format!("```text\n{}```", lines.collect::<String>())
}

fn paragraphs(parts: impl IntoIterator<Item = String>) -> String {
    let parts = parts.into_iter().map(|part| part.trim_end().to_owned()).filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("\n\n")
}
