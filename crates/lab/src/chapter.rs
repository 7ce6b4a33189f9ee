//! Parses a chapter's step blocks, with their commands and recorded output.
//!
//! ````text
//! ```console {step=create-service}
//! manager1$ docker service ls        a command: node, `$`, a space, the command line
//! ID    NAME   MODE   [..]           recorded output; `[..]` matches any text, a `...` line any lines
//! manager1$ docker service create \  a command that continues
//! > --name web nginx                 on lines that start with `> `
//! ```
//! ```exercise {step=scale}
//! The task for the reader, in Markdown.
//! ```
//! ````

use core::ops::Range;

use pulldown_cmark::{CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use crate::diagnostic::{Diagnostic, Lines};
use crate::file_change::FileChange;
use crate::limits;
use crate::model::{Recording, Step};
use crate::table::{Sink, cut};

/// The attribute of a demo whose result the reader is asked to predict.
const PREDICT: &str = "predict";
/// The attribute of a demo whose commands the reader is asked to write.
const WRITE: &str = "write";

/// A fenced block with a step id.
pub(crate) struct Block {
    pub(crate) id: String,
    pub(crate) line: usize,
    pub(crate) range: Range<usize>,
    /// The `##` heading above the block.
    pub(crate) section: String,
    pub(crate) body: Body,
}

pub(crate) enum Body {
    Console(Vec<ConsoleCommand>),
    Exercise(String),
}

pub(crate) struct ConsoleCommand {
    pub(crate) node: String,
    pub(crate) line: String,
    pub(crate) source_line: usize,
    pub(crate) recording: Recording,
}

/// A lenient parser for a `console` block that a learner wrote. It receives the step id, the line of the opening fence,
/// and the block's lines with their byte offsets.
pub(crate) type AnswerParser<'a> = &'a dyn Fn(&str, usize, &[(usize, &str)], &mut Sink<'_>) -> Vec<ConsoleCommand>;

pub(crate) fn has_steps(text: &str) -> bool {
    Parser::new(text).any(|event| {
        matches!(&event, Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) if attributes(info).is_some())
    })
}

impl Step {
    /// Returns whether the step's block has the `predict` attribute, as in `console {step=healed predict}`. Front ends
    /// hide such a step's title, id, output and checks until the reader runs or reveals it.
    ///
    /// `chapter` must be the text that the step was parsed from.
    pub fn is_prediction(&self, chapter: &str) -> bool {
        self.has_attribute(chapter, PREDICT)
    }

    /// Returns whether the step's block has the `write` attribute. Front ends hide such a step's commands until the reader has
    /// written their own, or asks for them.
    ///
    /// `chapter` must be the text that the step was parsed from.
    pub fn is_to_write(&self, chapter: &str) -> bool {
        self.has_attribute(chapter, WRITE)
    }

    fn has_attribute(&self, chapter: &str, name: &str) -> bool {
        let fence = chapter.get(self.block.clone()).and_then(|block| block.lines().next());
        fence.and_then(attributes).is_some_and(|list| list.split([' ', ',']).any(|word| word.trim() == name))
    }
}

/// Parses the step blocks of a chapter or an answer sheet, in order. Returns `None` if the text is too large.
pub(crate) fn read(
    file: &str,
    text: &str,
    answer_parser: Option<AnswerParser<'_>>,
    found: &mut Vec<Diagnostic>,
) -> Option<Vec<Block>> {
    let mut sink = Sink { file, lines: Lines::new(text), found };
    if text.len() > limits::CHAPTER_BYTES {
        sink.report(
            1,
            format!("the chapter is too large ({} bytes)", text.len()),
            format!("at most {} bytes", limits::CHAPTER_BYTES),
        );
        return None;
    }

    let mut blocks = Vec::new();
    let mut depth = 0usize;
    let mut section = String::new();
    let mut in_heading = false;

    for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info))) => {
                if let Some(attributes) = attributes(&info) {
                    let fence = Fence { info: &info, attributes, line: sink.line(range.start), range, depth };
                    blocks.extend(block(text, fence, &section, answer_parser, &mut sink));
                } else if info.as_ref() == "exercise" {
                    let line = sink.lines.at(range.start);
                    sink.report(line, "an `exercise` block without an id", "```exercise {step=ID}");
                }
            }
            Event::Start(Tag::List(_) | Tag::BlockQuote(_)) => depth += 1,
            Event::End(TagEnd::List(_) | TagEnd::BlockQuote(_)) => depth = depth.saturating_sub(1),
            Event::Start(Tag::Heading { level: HeadingLevel::H2, .. }) => {
                section.clear();
                in_heading = true;
            }
            Event::End(TagEnd::Heading(_)) => in_heading = false,
            Event::Text(words) | Event::Code(words) if in_heading => section.push_str(&words),
            _ => {}
        }
    }
    Some(blocks)
}

/// Extracts the attributes from a code fence's opening line, such as `step=a` from `console {step=a}`. Returns `None`
/// if there is no `step` attribute.
fn attributes(info: &str) -> Option<&str> {
    let open = info.find('{')?;
    let inner = info.get(open + 1..)?;
    let inner = inner.split('}').next().unwrap_or(inner);
    inner.split([' ', ',']).any(|a| a.trim().split('=').next() == Some("step")).then_some(inner)
}

/// Parses one step block of `text`.
fn block(
    text: &str,
    fence: Fence<'_>,
    section: &str,
    answer_parser: Option<AnswerParser<'_>>,
    sink: &mut Sink<'_>,
) -> Option<Block> {
    let language = fence.language(sink)?;
    let id = fence.step_id(language, sink)?;
    let lines = fence.inner_lines(text, &id, sink)?;

    let body = match (language, answer_parser) {
        ("console", Some(parse_answer)) => Body::Console(parse_answer(&id, fence.line, &lines, sink)),
        ("console", None) => demo(&id, fence.line, &lines, sink)?,
        _ => exercise(&id, fence.line, &lines, sink)?,
    };
    Some(Block { id, line: fence.line, range: fence.range, section: section.to_owned(), body })
}

/// A fenced block that has a `step` attribute, but hasn't been validated.
struct Fence<'a> {
    /// The text after the opening backticks.
    info: &'a str,
    attributes: &'a str,
    line: usize,
    range: Range<usize>,
    /// The number of lists and block quotes around it.
    depth: usize,
}

impl Fence<'_> {
    fn language(&self, sink: &mut Sink<'_>) -> Option<&str> {
        let language = self.info.split([' ', ',', '{']).next().unwrap_or_default();
        if !["console", "exercise"].contains(&language) {
            let diagnostic = Diagnostic::new(
                sink.file,
                self.line,
                format!("a step block has the unsupported language `{}`", cut(language)),
                "`console` (commands and their output) or `exercise` (instructions in Markdown)",
            );
            sink.found.push(diagnostic.did_you_mean(language, ["console", "exercise"]));
            return None;
        }
        Some(language)
    }

    /// Returns the step's id, and reports unknown attributes.
    fn step_id(&self, language: &str, sink: &mut Sink<'_>) -> Option<String> {
        let mut id = "";
        for attribute in self.attributes.split([' ', ',']).map(str::trim).filter(|a| !a.is_empty()) {
            match attribute.split_once('=') {
                Some(("step", value)) => id = value.trim_matches('"'),
                None if [PREDICT, WRITE].contains(&attribute) && language == "console" => {}
                _ => self.report_unknown(attribute, sink),
            }
        }

        if !is_id(id) {
            sink.report(self.line, format!("invalid step id `{}`", cut(id)), ID_EXPECTED);
            return None;
        }
        Some(id.to_owned())
    }

    fn report_unknown(&self, attribute: &str, sink: &mut Sink<'_>) {
        let found = format!("unknown attribute `{}` in a step block", cut(attribute));
        let diagnostic = Diagnostic::new(
            sink.file,
            self.line,
            found,
            "only the `step=ID` attribute, and `predict` or `write` in a `console` block (other settings belong in lab.toml)",
        );

        let key = attribute.split('=').next().unwrap_or_default();
        let others = ["step", PREDICT, WRITE].into_iter().filter(|known| *known != attribute);
        sink.found.push(diagnostic.did_you_mean(key, others));
    }

    /// Returns the lines between the fences with their offsets, if the block is at the top level and closed.
    fn inner_lines<'t>(&self, text: &'t str, id: &str, sink: &mut Sink<'_>) -> Option<Vec<(usize, &'t str)>> {
        let starts_line = self.range.start == 0 || text.as_bytes().get(self.range.start - 1) == Some(&b'\n');
        if self.depth > 0 || !starts_line {
            sink.report(
                self.line,
                format!("the step `{id}` is indented, or inside a list or block quote"),
                "an unindented, top-level step block",
            );
            return None;
        }

        let source = text.get(self.range.clone())?;
        match with_offsets(source, self.range.start).as_slice() {
            [(_, opening), inner @ .., (_, last)] if closes(opening, last.trim_end()) => Some(inner.to_vec()),
            _ => {
                sink.report(
                    self.line,
                    format!("the block of step `{id}` is not closed"),
                    "a closing code fence with at least as many backticks or tildes as the opening fence",
                );
                None
            }
        }
    }
}

/// Returns whether `line` ends the block that starts with the line `opening`.
fn closes(opening: &str, line: &str) -> bool {
    let is_fence = |byte: u8| byte == b'`' || byte == b'~';
    let fence_len = opening.bytes().take_while(|byte| is_fence(*byte)).count();
    line.len() >= fence_len && line.bytes().all(is_fence)
}

fn demo(id: &str, line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>) -> Option<Body> {
    let commands = console(id, line, lines, sink);
    if commands.is_empty() {
        sink.report(line, format!("the step `{id}` has no command"), "a line such as `manager1$ docker node ls`");
        return None;
    }
    Some(Body::Console(commands))
}

fn exercise(id: &str, line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>) -> Option<Body> {
    let task = joined(lines).trim().to_owned();
    if task.is_empty() {
        sink.report(line, format!("the exercise `{id}` has no text"), "Markdown instructions inside the block");
        return None;
    }
    Some(Body::Exercise(task))
}

fn joined(lines: &[(usize, &str)]) -> String {
    lines.iter().map(|(_, line)| *line).collect::<Vec<_>>().join("\n")
}

/// The description of a valid id, for use in diagnostics.
pub const ID_EXPECTED: &str = "an id of at most 40 characters, such as `create-service` (lowercase letters, digits and \
                               `-`, starting with a letter)";

/// Returns whether `id` is a valid step id.
pub fn is_id(id: &str) -> bool {
    id.len() <= 40
        && id.starts_with(|c: char| c.is_ascii_lowercase())
        && id.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

/// Splits `source` into lines without terminators, each with its starting byte offset.
fn with_offsets(source: &str, base: usize) -> Vec<(usize, &str)> {
    let mut out = Vec::new();
    let mut offset = base;
    for line in source.split_inclusive('\n') {
        out.push((offset, line.trim_end_matches('\n').trim_end_matches('\r')));
        offset += line.len();
    }
    out
}

/// Splits a line such as `manager1$ docker ps` into node and command. A bare `manager1$` has an empty command.
pub(crate) fn prompt(line: &str) -> Option<(&str, &str)> {
    let (node, rest) = line.split_once('$')?;
    let command = if rest.is_empty() { rest } else { rest.strip_prefix(' ')? };
    let named = node.starts_with(|c: char| c.is_ascii_lowercase())
        && node.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    named.then_some((node, command.trim_end()))
}

/// Returns the text of a line that continues a command with `> `.
pub(crate) fn continuation(line: &str) -> Option<&str> {
    if line == ">" { Some("") } else { line.strip_prefix("> ") }
}

/// Parses the lines of a demo into commands, each with its recorded output.
fn console(id: &str, fence_line: usize, lines: &[(usize, &str)], sink: &mut Sink<'_>) -> Vec<ConsoleCommand> {
    let mut commands: Vec<ConsoleCommand> = Vec::new();
    let mut index = 0;
    while let Some((_, line)) = lines.get(index) {
        let source_line = fence_line + 1 + index;
        let Some((node, first)) = prompt(line) else {
            report_missing_prompt(id, source_line, line, sink);
            break;
        };
        index += 1;

        let mut text = first.to_owned();
        while let Some(more) = lines.get(index).and_then(|(_, next)| continuation(next)) {
            text.push('\n');
            text.push_str(more);
            index += 1;
        }

        // The output runs up to the next prompt.
        let mut output_start = index;
        index += lines[index..].iter().take_while(|(_, line)| prompt(line).is_none()).count();
        if let Some(line) = FileChange::command_line(&text, joined(&lines[output_start..index]).trim_end()) {
            text = line;
            output_start = index;
        }
        let recording = Recording {
            text: joined(&lines[output_start..index]).trim_end().to_owned(),
            range: offset_of(lines, output_start)..offset_of(lines, index),
        };

        validate_command(id, source_line, &text, &recording, sink);
        commands.push(ConsoleCommand { node: node.to_owned(), line: text, source_line, recording });
        if commands.len() > limits::COMMANDS {
            sink.report(
                fence_line,
                format!("more than {} commands in step `{id}`", limits::COMMANDS),
                "fewer commands (split this step into several steps)",
            );
            break;
        }
    }
    commands
}

fn report_missing_prompt(id: &str, number: usize, line: &str, sink: &mut Sink<'_>) {
    let found = if line.trim_start().starts_with("$ ") || line.starts_with("# ") {
        format!("a prompt in step `{id}` has no node name: `{}`", cut(line))
    } else {
        format!("step `{id}` has output before its first command: `{}`", cut(line))
    };
    sink.report(number, found, "a prompt that names the node, such as `manager1$ docker node ls`");
}

/// Reports an unfinished, empty or oversized command that starts on line `number`.
fn validate_command(id: &str, number: usize, command: &str, recording: &Recording, sink: &mut Sink<'_>) {
    if command.ends_with('\\') {
        let last_line = number + command.matches('\n').count();
        sink.report(
            last_line,
            format!("a command in step `{id}` ends in `\\`"),
            "a continuation line that starts with `> `",
        );
    }
    if command.trim().is_empty() {
        sink.report(number, format!("a prompt in step `{id}` has no command"), "a command after the prompt");
    }

    if command.len() > limits::COMMAND_BYTES {
        sink.report(
            number,
            format!("the command is too long ({} bytes)", command.len()),
            format!("at most {} bytes", limits::COMMAND_BYTES),
        );
    }
    if recording.text.len() > limits::RECORDING_BYTES {
        sink.report(
            number,
            format!("the recorded output is too long ({} bytes)", recording.text.len()),
            format!("at most {} bytes", limits::RECORDING_BYTES),
        );
    }
}

/// Returns the offset of the line at `index`. After the last line, that is where the closing fence starts.
fn offset_of(lines: &[(usize, &str)], index: usize) -> usize {
    if let Some((offset, _)) = lines.get(index) {
        return *offset;
    }

    // Add one byte for the line ending. "\r\n" needn't be handled, because this offset is only used to rewrite recorded
    // output in chapters that have "\n" endings, as they do in Git.
    lines.last().map_or(0, |(offset, line)| offset + line.len() + 1)
}
