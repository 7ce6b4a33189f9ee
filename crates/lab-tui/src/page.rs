//! Parses a chapter's Markdown into blocks that a terminal can show. [`prose`](super::prose) lays them out.
//!
//! Only the HTML that chapters use is supported: figures, which are reduced to their description, and `<details>` for
//! quiz answers. Links keep only their text, because there is no browser to open them in.

use lab::Lab;
use lab_learner::signposts::Signpost;
use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

/// A span of text with a single style.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// Its text.
    pub text: String,
    /// Its style.
    pub style: TextStyle,
}

/// The inline style of a span of text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TextStyle {
    /// Regular text.
    #[default]
    Plain,
    /// `**...**`
    Strong,
    /// `*...*`
    Emphasis,
    /// Inline code.
    Code,
}

/// A block with its nesting context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// The list nesting depth.
    pub depth: usize,
    /// The list marker before the first line, such as `-` or `1.`.
    pub marker: Option<String>,
    /// Whether the block follows the previous one without a blank line.
    pub is_tight: bool,
    /// Whether the block is in a block quote.
    pub quoted: bool,
    /// Whether the block is collapsed until the reader asks for it.
    pub folded: bool,
    /// The content.
    pub block: Block,
}

/// The content of a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Block {
    /// A heading of level 1 to 6.
    Heading(u8, Vec<Run>),
    /// A paragraph.
    Text(Vec<Run>),
    /// A code block.
    Code(String),
    /// Rows of cells, starting with the header.
    Table(Vec<Vec<Vec<Run>>>),
    /// The description of a figure.
    Picture(String),
    /// The visible caption of the collapsed blocks that follow (an HTML `<summary>`).
    Fold(Vec<Run>),
    /// A step of the lab, by its index.
    Step(usize),
}

/// Parses a chapter.
pub fn chapter(text: &str, lab: &Lab) -> Vec<Item> {
    let step_at = |start: usize| lab.steps.iter().position(|step| step.block.start == start);
    read(text, &step_at)
}

/// Adds each signpost below the place to stop that follows its step, or else below that step.
pub fn add_signposts(items: &mut Vec<Item>, signposts: &[Signpost]) {
    let is_stop = |item: &Item| match &item.block {
        Block::Text(runs) => item.quoted && runs.first().is_some_and(|run| run.text == "A place to stop."),
        _ => false,
    };
    for signpost in signposts {
        let Some(step) = items.iter().position(|item| item.block == Block::Step(signpost.after)) else { continue };
        let mut rest = items[step + 1..].iter().take_while(|item| !matches!(item.block, Block::Step(_)));
        let at = step + 1 + rest.position(is_stop).map_or(0, |stop| stop + 1);
        items.splice(at..at, piece(&signpost.text));
    }
}

/// Parses a Markdown fragment that has no steps.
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
    /// The spans of the current block.
    runs: Vec<Run>,
    strong: usize,
    emphasis: usize,
    /// The enclosing lists, each with its next item number.
    lists: Vec<Option<u64>>,
    quotes: usize,
    /// The list marker for the next block.
    marker: Option<String>,
    /// Whether the next block follows the one before it without an empty line.
    is_tight: bool,
    folded: bool,
    html: String,
    /// The text of the current code block.
    code: Option<String>,
    step: Option<usize>,
    rows: Vec<Vec<Vec<Run>>>,
}

impl Reader {
    fn take(&mut self, event: Event<'_>, step: &dyn Fn() -> Option<usize>) {
        match event {
            Event::Text(text) => match &mut self.code {
                Some(code) => code.push_str(&text),
                None => self.push_text(&text, self.style()),
            },
            Event::Code(text) => self.push_text(&text, TextStyle::Code),
            Event::SoftBreak | Event::HardBreak => self.push_text(" ", self.style()),
            Event::Html(text) => self.html.push_str(&text),
            Event::Start(tag) => self.start(&tag, step),
            Event::End(tag) => self.end(tag),
            _ => {}
        }
    }

    fn start(&mut self, tag: &Tag<'_>, step: &dyn Fn() -> Option<usize>) {
        match tag {
            // In a quote, an image is a figure of the book, and is reduced to its description.
            Tag::Image { dest_url, .. } if self.quotes > 0 && dest_url.ends_with(".svg") => {
                self.push_text("Figure: ", TextStyle::Emphasis)
            }
            Tag::Image { dest_url, .. } => self.push_text(&format!("Picture {dest_url}: "), TextStyle::Emphasis),
            Tag::Strong => self.strong += 1,
            Tag::Emphasis => self.emphasis += 1,
            Tag::BlockQuote(kind) => {
                self.quotes += 1;
                if let Some(kind) = kind {
                    // This is an mdBook admonition, such as `> [!NOTE]`.
                    self.push_text(&format!("{kind:?}. "), TextStyle::Strong);
                }
            }

            Tag::List(first) => {
                self.end_text();
                self.lists.push(*first);
            }
            Tag::Item => self.marker = Some(self.next_marker()),

            Tag::CodeBlock(kind) => {
                self.end_text();
                let fenced = matches!(kind, CodeBlockKind::Fenced(_));
                self.step = if fenced { step() } else { None };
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
                self.is_tight = false;
            }
            TagEnd::Item => {
                // Items of a tight list aren't wrapped in paragraphs.
                self.end_text();
                self.marker = None;
            }
            TagEnd::List(_) => {
                self.lists.pop();
                self.is_tight = !self.lists.is_empty();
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

    /// Returns the number or bullet of the innermost list's next item.
    fn next_marker(&mut self) -> String {
        let Some(Some(number)) = self.lists.last_mut() else { return "-".to_owned() };
        let marker = format!("{number}.");
        *number += 1;
        marker
    }

    fn style(&self) -> TextStyle {
        match (self.strong, self.emphasis) {
            (0, 0) => TextStyle::Plain,
            (0, _) => TextStyle::Emphasis,
            _ => TextStyle::Strong,
        }
    }

    fn push_text(&mut self, text: &str, style: TextStyle) {
        match self.runs.last_mut() {
            Some(last) if last.style == style && style != TextStyle::Code => last.text.push_str(text),
            _ => self.runs.push(Run { text: text.to_owned(), style }),
        }
    }

    fn end_text(&mut self) {
        if !self.runs.is_empty() {
            let runs = std::mem::take(&mut self.runs);
            self.put(Block::Text(runs));
            self.is_tight = !self.lists.is_empty();
        }
    }

    fn put(&mut self, block: Block) {
        self.items.push(Item {
            depth: self.lists.len(),
            marker: self.marker.take(),
            is_tight: std::mem::take(&mut self.is_tight),
            quoted: self.quotes > 0,
            folded: self.folded,
            block,
        });
    }

    /// Handles an HTML block: `<details>` sections and figure descriptions.
    fn html(&mut self) {
        let html = std::mem::take(&mut self.html);
        let mut rest = html.as_str();
        while let Some((text, from_tag)) = rest.split_once('<') {
            if self.folded && !text.trim().is_empty() {
                self.put(Block::Text(vec![Run { text: plain(text), style: TextStyle::Plain }]));
            }
            rest = self.html_tag(from_tag);
        }
    }

    /// Handles the tag that follows a `<`, and returns the HTML that is left to read.
    fn html_tag<'h>(&mut self, from_tag: &'h str) -> &'h str {
        if from_tag.starts_with("summary") {
            let summary = between(from_tag, ">", "</summary>");
            // The summary stays visible, and what follows it is folded.
            self.folded = false;
            self.put(Block::Fold(inline(summary.unwrap_or_default())));
            self.folded = true;
            return from_tag.split_once("</summary>").map_or("", |(_, rest)| rest);
        }
        if from_tag.starts_with("figure") {
            self.put(Block::Picture(describe_figure(from_tag)));
            return from_tag.split_once("</figure>").map_or("", |(_, rest)| rest);
        }
        if from_tag.starts_with("/details") {
            self.folded = false;
        }

        // A `<` that is followed by whitespace doesn't start a tag.
        if from_tag.starts_with(char::is_whitespace) { from_tag } else { skip_tag(from_tag) }
    }
}

/// Skips the rest of a tag whose `<` has been read.
fn skip_tag(html: &str) -> &str {
    html.split_once('>').map_or(html, |(_, rest)| rest)
}

fn describe_figure(html: &str) -> String {
    let label = between(html, "aria-label=\"", "\"").map(plain).unwrap_or_default();
    let caption = between(html, "<figcaption>", "</figcaption>").map(plain).unwrap_or_default();
    [label, caption].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

fn number(level: HeadingLevel) -> u8 {
    level as u8
}

fn between<'t>(text: &'t str, from: &str, to: &str) -> Option<&'t str> {
    let (_, after) = text.split_once(from)?;
    after.split_once(to).map(|(inner, _)| inner)
}

/// Parses inline HTML, in which only `<code>` is styled.
fn inline(html: &str) -> Vec<Run> {
    let mut runs = Vec::new();
    for (at, part) in html.split("<code>").enumerate() {
        let (code, text) = match part.split_once("</code>") {
            Some((code, text)) if at > 0 => (code, text),
            _ => ("", part),
        };
        for (text, style) in [(code, TextStyle::Code), (text, TextStyle::Plain)] {
            if !text.is_empty() {
                runs.push(Run { text: plain(text), style });
            }
        }
    }
    runs
}

/// Strips HTML tags and decodes entities.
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
        let actual: Vec<_> = items
            .iter()
            .map(|item| match &item.block {
                Block::Text(runs) => (item.depth, item.marker.as_deref().unwrap_or(""), item.is_tight, text(runs)),
                other => panic!("{other:?}"),
            })
            .collect();

        let after_blank = |depth, marker, words: &str| (depth, marker, false, words.to_owned());
        let tight = |depth, marker, words: &str| (depth, marker, true, words.to_owned());
        assert_eq!(
            actual,
            [
                after_blank(0, "", "Before:"),
                after_blank(1, "1.", "one"),
                tight(1, "2.", "two"),
                tight(2, "-", "inner x"),
                after_blank(0, "", "After."),
            ]
        );
    }

    #[test]
    fn details_content_is_marked_as_folded() {
        let items = piece(
            "<details><summary>1. What does <code>ps</code> do?</summary>\n\nIt lists.\n</details>\n\
             <details><summary>2. Why?</summary>\n\nBecause.\n</details>\n\nText.\n",
        );
        let actual: Vec<_> = items.iter().map(|item| (item.folded, matches!(item.block, Block::Fold(_)))).collect();
        assert_eq!(actual, [(false, true), (true, false), (false, true), (true, false), (false, false)]);
        let Block::Fold(runs) = &items[0].block else { panic!("{items:?}") };
        assert_eq!((text(runs).as_str(), runs[1].style), ("1. What does ps do?", TextStyle::Code));
    }

    #[test]
    fn a_figure_becomes_its_description() {
        let items = piece(
            "<figure>\n<svg aria-label=\"A box &amp; a line\"><path/></svg>\n<figcaption>So.</figcaption></figure>\n",
        );
        assert_eq!(items.len(), 1);
        assert_eq!(items[0].block, Block::Picture("A box & a line So.".to_owned()));
    }

    #[test]
    fn every_step_of_every_chapter_appears_in_order() {
        let checkout = lab_runner::content::Content::Folder(concat!(env!("CARGO_MANIFEST_DIR"), "/../..").into());
        for (source, lab) in checkout.all().unwrap_or_else(|error| panic!("{error}")) {
            let steps: Vec<usize> = chapter(&source.chapter, &lab)
                .iter()
                .filter_map(|item| if let Block::Step(at) = item.block { Some(at) } else { None })
                .collect();
            assert_eq!(steps, (0..lab.steps.len()).collect::<Vec<_>>(), "{}", lab.id);
        }
    }

    #[test]
    fn details_in_one_html_block_keep_their_own_captions_and_text() {
        let items =
            piece("<details><summary>A</summary><p>1</p></details>\n<details><summary>B</summary>2</details>\n");
        let blocks: Vec<Block> = items.into_iter().map(|item| item.block).collect();
        assert_eq!(
            blocks,
            [Block::Fold(inline("A")), Block::Text(inline("1")), Block::Fold(inline("B")), Block::Text(inline("2"))]
        );
    }
}
