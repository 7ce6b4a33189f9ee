//! A chapter's Markdown as the blocks that a terminal can show. Pure; how they look is [`prose`](super::prose)'s.
//!
//! Of HTML it knows what chapters use: figures, of which the words are kept, and folded text: the answers of a quiz. Links keep
//! their text only: the reader has the chapter, and no browser.

use lab::Lab;
use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

/// A piece of a line with one look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// Its text.
    pub text: String,
    /// How it stands out.
    pub look: Look,
}

/// How a piece of text stands out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Look {
    /// Not at all.
    #[default]
    Plain,
    /// `**...**`
    Strong,
    /// `*...*`
    Emphasis,
    /// What one types or reads on a screen.
    Code,
}

/// One block, and where it stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// How many lists it is in.
    pub depth: usize,
    /// What stands before its first line: `-` or `1.`
    pub marker: Option<String>,
    /// No empty line before it.
    pub close: bool,
    /// In a quotation.
    pub quoted: bool,
    /// Folded away: only shown to who asks for it.
    pub folded: bool,
    /// What it is.
    pub block: Block,
}

/// What a block is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Block {
    /// A heading of level 1 to 6.
    Heading(u8, Vec<Run>),
    /// A paragraph.
    Text(Vec<Run>),
    /// Lines to be shown as they are.
    Code(String),
    /// Rows of cells, the head first.
    Table(Vec<Vec<Vec<Run>>>),
    /// What a picture shows, in words.
    Picture(String),
    /// What is told of the folded blocks that follow.
    Fold(Vec<Run>),
    /// A step of the lab, by its index.
    Step(usize),
}

/// The blocks of a chapter.
pub fn chapter(text: &str, lab: &Lab) -> Vec<Item> {
    let step_at = |start: usize| lab.steps.iter().position(|step| step.block.start == start);
    read(text, &step_at)
}

/// The blocks of a piece of Markdown without steps.
pub fn piece(text: &str) -> Vec<Item> {
    read(text, &|_| None)
}

fn read(text: &str, step_at: &dyn Fn(usize) -> Option<usize>) -> Vec<Item> {
    let mut reader = Reader::default();
    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES | Options::ENABLE_GFM).into_offset_iter() {
        reader.take(event, &|| step_at(range.start));
    }
    reader.end_text();
    reader.items
}

#[derive(Default)]
struct Reader {
    items: Vec<Item>,
    /// The line that is being put together.
    runs: Vec<Run>,
    strong: usize,
    emphasis: usize,
    /// Each list around here with its next number.
    lists: Vec<Option<u64>>,
    quotes: usize,
    /// What stands before the next block.
    marker: Option<String>,
    /// Whether the next block follows the one before it without an empty line.
    close: bool,
    folded: bool,
    html: String,
    /// The block of code that is being read, and the step that it is, if it is one.
    code: Option<String>,
    step: Option<usize>,
    rows: Vec<Vec<Vec<Run>>>,
}

impl Reader {
    fn take(&mut self, event: Event<'_>, step: &dyn Fn() -> Option<usize>) {
        match event {
            Event::Text(text) => match &mut self.code {
                Some(code) => code.push_str(&text),
                None => self.say(&text, self.look()),
            },
            Event::Code(text) => self.say(&text, Look::Code),
            Event::SoftBreak | Event::HardBreak => self.say(" ", self.look()),
            Event::Html(text) => self.html.push_str(&text),
            Event::Start(tag) => self.start(&tag, step),
            Event::End(tag) => self.end(tag),
            _ => {}
        }
    }

    fn start(&mut self, tag: &Tag<'_>, step: &dyn Fn() -> Option<usize>) {
        match tag {
            Tag::Strong => self.strong += 1,
            Tag::Emphasis => self.emphasis += 1,
            Tag::BlockQuote(kind) => {
                self.quotes += 1;
                if let Some(kind) = kind {
                    // an aside of mdBook's: `> [!NOTE]`
                    self.say(&format!("{kind:?}. "), Look::Strong);
                }
            }
            Tag::List(first) => {
                self.end_text();
                self.lists.push(*first);
            }
            Tag::Item => {
                self.marker = Some(match self.lists.last_mut() {
                    Some(Some(number)) => {
                        *number += 1;
                        format!("{}.", *number - 1)
                    }
                    _ => "-".to_owned(),
                });
            }
            Tag::CodeBlock(kind) => {
                self.end_text();
                let fenced = matches!(kind, CodeBlockKind::Fenced(_));
                self.step = step().filter(|_| fenced);
                self.code = Some(String::new());
            }
            Tag::HtmlBlock => {
                self.end_text();
                self.html.clear();
            }
            Tag::TableHead | Tag::TableRow => self.rows.push(Vec::new()),
            _ => {}
        }
    }

    fn end(&mut self, tag: TagEnd) {
        match tag {
            TagEnd::Strong => self.strong = self.strong.saturating_sub(1),
            TagEnd::Emphasis => self.emphasis = self.emphasis.saturating_sub(1),
            TagEnd::BlockQuote(_) => self.quotes = self.quotes.saturating_sub(1),
            TagEnd::Paragraph => {
                self.end_text();
                self.close = false;
            }
            TagEnd::Item => {
                // the text of a list without empty lines has no paragraph around it
                self.end_text();
                self.marker = None;
            }
            TagEnd::List(_) => {
                self.lists.pop();
                self.close = !self.lists.is_empty();
            }
            TagEnd::Heading(level) => {
                let runs = std::mem::take(&mut self.runs);
                self.put(Block::Heading(number(level), runs));
            }
            TagEnd::CodeBlock => {
                let code = self.code.take().unwrap_or_default();
                match self.step.take() {
                    Some(step) => self.put(Block::Step(step)),
                    None => self.put(Block::Code(code.trim_end().to_owned())),
                }
            }
            TagEnd::TableCell => {
                let cell = std::mem::take(&mut self.runs);
                if let Some(row) = self.rows.last_mut() {
                    row.push(cell);
                }
            }
            TagEnd::Table => {
                let rows = std::mem::take(&mut self.rows);
                self.put(Block::Table(rows));
            }
            TagEnd::HtmlBlock => self.html(),
            _ => {}
        }
    }

    fn look(&self) -> Look {
        match (self.strong, self.emphasis) {
            (0, 0) => Look::Plain,
            (0, _) => Look::Emphasis,
            _ => Look::Strong,
        }
    }

    fn say(&mut self, text: &str, look: Look) {
        match self.runs.last_mut() {
            Some(last) if last.look == look && look != Look::Code => last.text.push_str(text),
            _ => self.runs.push(Run { text: text.to_owned(), look }),
        }
    }

    fn end_text(&mut self) {
        if !self.runs.is_empty() {
            let runs = std::mem::take(&mut self.runs);
            self.put(Block::Text(runs));
            self.close = !self.lists.is_empty();
        }
    }

    fn put(&mut self, block: Block) {
        self.items.push(Item {
            depth: self.lists.len(),
            marker: self.marker.take(),
            close: std::mem::take(&mut self.close),
            quoted: self.quotes > 0,
            folded: self.folded,
            block,
        });
    }

    /// Takes in a block of HTML: where something is folded, and the words of a figure.
    fn html(&mut self) {
        let html = std::mem::take(&mut self.html);
        let mut rest = html.as_str();
        while let Some((before, after)) = rest.split_once('<') {
            if self.folded && !before.trim().is_empty() {
                self.put(Block::Text(vec![Run { text: plain(before), look: Look::Plain }]));
            }
            rest = after;
            if after.starts_with("/details") {
                self.folded = false;
            } else if after.starts_with("summary") {
                let told = between(after, "<summary>", "</summary>").or_else(|| between(after, ">", "</summary>"));
                self.folded = false;
                self.put(Block::Fold(inline(told.unwrap_or_default())));
                self.folded = true;
                rest = after.split_once("</summary>").map_or("", |(_, rest)| rest);
            } else if after.starts_with("figure") {
                let shown = between(after, "aria-label=\"", "\"").map(plain).unwrap_or_default();
                let caption = between(after, "<figcaption>", "</figcaption>").map(plain).unwrap_or_default();
                let words = [shown, caption].into_iter().filter(|part| !part.is_empty());
                self.put(Block::Picture(words.collect::<Vec<_>>().join(" ")));
                rest = after.split_once("</figure>").map_or("", |(_, rest)| rest);
            }
        }
    }
}

fn number(level: HeadingLevel) -> u8 {
    level as u8
}

fn between<'t>(text: &'t str, from: &str, to: &str) -> Option<&'t str> {
    let (_, after) = text.split_once(from)?;
    after.split_once(to).map(|(inner, _)| inner)
}

/// The runs of a line of HTML that knows `<code>`.
fn inline(html: &str) -> Vec<Run> {
    let mut runs = Vec::new();
    for (at, part) in html.split("<code>").enumerate() {
        let (code, text) = match part.split_once("</code>") {
            Some((code, text)) if at > 0 => (code, text),
            _ => ("", part),
        };
        for (text, look) in [(code, Look::Code), (text, Look::Plain)] {
            if !text.is_empty() {
                runs.push(Run { text: plain(text), look });
            }
        }
    }
    runs
}

/// Text without its tags, and with the characters that its entities mean.
fn plain(html: &str) -> String {
    let mut out = String::new();
    let mut in_tag = false;
    for c in html.chars() {
        match c {
            '<' => in_tag = true,
            '>' if in_tag => in_tag = false,
            c if !in_tag => out.push(c),
            _ => {}
        }
    }
    for (entity, c) in [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&nbsp;", " "), ("&amp;", "&")] {
        out = out.replace(entity, c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(runs: &[Run]) -> String {
        runs.iter().map(|run| run.text.as_str()).collect()
    }

    #[test]
    fn lists_keep_their_numbers_and_their_depth() {
        let items = piece("Before:\n\n1. one\n2. two\n   - inner `x`\n\nAfter.\n");
        let told: Vec<_> = items
            .iter()
            .map(|item| match &item.block {
                Block::Text(runs) => (item.depth, item.marker.as_deref().unwrap_or(""), item.close, text(runs)),
                other => panic!("{other:?}"),
            })
            .collect();
        let line = |depth, marker, close, text: &str| (depth, marker, close, text.to_owned());
        assert_eq!(
            told,
            [
                line(0, "", false, "Before:"),
                line(1, "1.", false, "one"),
                line(1, "2.", true, "two"),
                line(2, "-", true, "inner x"),
                line(0, "", false, "After."),
            ]
        );
    }

    #[test]
    fn what_is_folded_is_known_to_be() {
        let items = piece(
            "<details><summary>1. What does <code>ps</code> do?</summary>\n\nIt lists.\n</details>\n\
             <details><summary>2. Why?</summary>\n\nBecause.\n</details>\n\nText.\n",
        );
        let told: Vec<_> = items.iter().map(|item| (item.folded, matches!(item.block, Block::Fold(_)))).collect();
        assert_eq!(told, [(false, true), (true, false), (false, true), (true, false), (false, false)]);
        let Block::Fold(runs) = &items[0].block else { panic!("{items:?}") };
        assert_eq!((text(runs).as_str(), runs[1].look), ("1. What does ps do?", Look::Code));
    }

    #[test]
    fn a_figure_is_told_in_words() {
        let items = piece(
            "<figure>\n<svg aria-label=\"A box &amp; a line\"><path/></svg>\n<figcaption>So.</figcaption></figure>\n",
        );
        assert_eq!(items.len(), 1);
        assert_eq!(items[0].block, Block::Picture("A box & a line So.".to_owned()));
    }

    #[test]
    fn every_step_of_every_chapter_has_its_place() {
        let checkout = lab_runner::content::Content::Folder(concat!(env!("CARGO_MANIFEST_DIR"), "/../..").into());
        for (source, lab) in checkout.all().unwrap_or_else(|error| panic!("{error}")) {
            let steps: Vec<usize> = chapter(&source.chapter, &lab)
                .iter()
                .filter_map(|item| if let Block::Step(at) = item.block { Some(at) } else { None })
                .collect();
            assert_eq!(steps, (0..lab.steps.len()).collect::<Vec<_>>(), "{}", lab.id);
        }
    }
}
