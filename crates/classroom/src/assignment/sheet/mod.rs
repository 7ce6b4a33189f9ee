//! Reads and writes answer sheets: Markdown in the chapter format, with one `console` block per exercise.
//!
//! A sheet is generated either empty, for students to fill in, or from the commands that they typed in their lab. It's
//! read with the chapter parser.
//!
//! ````text
//! # Orchestration 1
//!
//! - Assignment: `orchestration-1`
//! - Edition: `3fa21c99`
//! - Release: `0.5.0`
//! - Variant: `ada`
//! - Student: `ada`
//!
//! ## 1. From three to ten
//!
//! The exercise's text.
//!
//! ```console {step=scale}
//! manager1$ docker service scale web=10
//! ```
//! ````

pub mod annotation;
mod block;
pub mod facts;
pub mod input;
mod prompt;
pub mod prose;
mod slips;
mod spaces;
mod update;

use core::cell::LazyCell;
use std::collections::BTreeMap;

use lab::{Answer, Command, Diagnostic};

use super::stamp::{head_key, head_lines};
use super::{Assignment, Edition};
use crate::limits;
use crate::text::cut;
use block::Block;
pub(crate) use slips::Slips;
pub use update::update;

pub use super::sheet_format::check_format;

/// The sheet's file name in a handout.
pub const FILE: &str = "sheet.md";

/// A parsed answer sheet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sheet {
    /// The assignment id in the header.
    pub assignment: Option<String>,
    /// The assignment's version, from the header's `Edition` line.
    pub edition: Option<String>,
    /// The student id in the header.
    pub student: Option<String>,
    /// The number of hints that the student used, by exercise. Students could edit these numbers, and the grader can't
    /// verify them.
    pub hints: BTreeMap<String, u32>,
    /// The commands by exercise. The list is empty for an empty block.
    pub answers: BTreeMap<String, Vec<Command>>,
}

/// A command as it was typed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Typed {
    /// The node, or `lab` for the student's own machine.
    pub node: String,
    /// The shell command, which may span several lines, followed by its [`facts`], if it has any.
    pub line: String,
}

impl From<&Command> for Typed {
    fn from(command: &Command) -> Self {
        Self { node: command.node.clone(), line: facts::Facts::of(command).append_to(&command.line) }
    }
}

impl Typed {
    /// Returns the command, with its facts below it.
    pub fn to_command(&self) -> Command {
        let (line, below) = facts::split(&self.line);
        let mut command = Command {
            node: self.node.clone(),
            line: line.to_owned(),
            source_line: 0,
            exit: 0,
            save: None,
            recording: None,
        };
        facts::attach(&mut command, below);
        command
    }
}

impl Sheet {
    /// Parses as much of an answer sheet as possible, and reports any problems. `edition` can be any student's version
    /// of the assignment.
    pub fn read(path: &str, text: &str, assignment: &Assignment, edition: &Edition) -> (Self, Vec<Diagnostic>) {
        Self::read_noting_slips(path, text, assignment, edition, &mut Slips::default())
    }

    /// Like [`read`](Self::read), and records in `slips` the problems that may cost an exercise points.
    pub(crate) fn read_noting_slips(
        path: &str,
        text: &str,
        assignment: &Assignment,
        edition: &Edition,
        slips: &mut Slips,
    ) -> (Self, Vec<Diagnostic>) {
        let (text, mut found) = close_fences(path, &prose::without_answers(&spaces::restore(text)));
        let text = text.as_str();
        if let Err(newer) = check_format(path, text) {
            return (Self::read_head(text, assignment), vec![newer]);
        }

        let mut sheet = Self::read_head(text, assignment);
        let stamp = super::Stamp::read(text);
        let drawn = stamp.variant.as_ref().or(sheet.student.as_ref()).and_then(|id| assignment.drawn_edition(id));
        let edition = drawn.as_ref().unwrap_or(edition);

        let (answers, answer_notes) = Self::read_answers(path, text, edition);
        answer_notes.iter().take(limits::NOTES).for_each(|note| slips.add(text, &answers, note));
        found.extend(answer_notes);
        sheet.check_head(path, text, assignment, &mut found);

        if answers.is_empty() {
            found.push(no_answers(path, text, assignment));
        } else {
            for line in stray_commands(text, assignment, edition).into_iter().take(limits::NOTES) {
                let what = "this command is outside the exercise blocks, so it is not run";
                let expected = "every command to be in a code block that has `{step=...}` on its opening line";
                let note = Diagnostic::new(path, line, what, expected);
                slips.add(text, &answers, &note);
                found.push(note);
            }
        }

        slips.add_misnamed(&answers, assignment);
        sheet.add_answers(path, answers, assignment, &mut found);
        if stamp.handed_out_by.is_some() {
            sheet.answers.values_mut().flatten().for_each(facts::attach_earlier_release);
        }

        found.sort_by_key(|diagnostic| diagnostic.line);
        (sheet, found)
    }

    /// Reports a header that names another assignment, or an unknown edition of this one.
    fn check_head(&self, path: &str, text: &str, assignment: &Assignment, found: &mut Vec<Diagnostic>) {
        if let Some(other) = self.assignment.as_ref().filter(|id| **id != assignment.id) {
            let what = format!("this sheet is for a different assignment, `{}`", cut(other, 60));
            let expected = format!("a sheet for the assignment `{}`", assignment.id);
            found.push(Diagnostic::new(path, line_of(text, "assignment"), what, expected));
        } else if let Some(other) = self.edition.as_ref().filter(|edition| !assignment.knows_edition(edition)) {
            let what = format!(
                "this sheet is for a different edition of the assignment (`{}`), so the exercises may not match",
                cut(other, 60)
            );
            let expected = format!("a sheet for the edition that is being graded (`{}`)", assignment.edition);
            found.push(Diagnostic::new(path, line_of(text, "edition"), what, expected));
        }
    }

    /// Stores the answers by exercise, and reports unknown exercises and duplicates.
    fn add_answers(&mut self, path: &str, answers: Vec<Answer>, assignment: &Assignment, found: &mut Vec<Diagnostic>) {
        let known: Vec<&str> = assignment.exercises().collect();
        for answer in answers {
            if !known.contains(&answer.step.as_str()) {
                let what = format!("no exercise `{}` in this assignment", answer.step);
                let expected = format!("one of `{}`", known.join("`, `"));
                let diagnostic = Diagnostic::new(path, answer.line, what, expected);
                found.push(diagnostic.did_you_mean(&answer.step, known.iter().copied()));
                continue;
            }

            if let Some(before) = self.answers.get_mut(&answer.step) {
                if !before.is_empty() && !answer.commands.is_empty() {
                    let what = format!("duplicate answer to `{}`", answer.step);
                    let expected =
                        "only one code block per exercise; the duplicate's commands are run after the earlier answer's";
                    found.push(Diagnostic::new(path, answer.line, what, expected));
                }
                before.extend(answer.commands);
            } else {
                self.answers.insert(answer.step, answer.commands);
            }
        }
    }

    /// Parses the answer blocks. All fences in `text` must be closed.
    fn read_answers(path: &str, text: &str, edition: &Edition) -> (Vec<Answer>, Vec<Diagnostic>) {
        let mut found = Vec::new();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        // The text that follows each command, by the command's line number.
        let mut below = BTreeMap::new();

        // Rewrite each block in the standard form, in place, so that line numbers stay the same.
        visit_blocks(path, text, edition, |_, block| {
            let fence_line = block.first_line - 1;
            found.extend(note_text_after_fence(path, &lines, fence_line));

            let normalized = block.normalize(&mut below, &mut found);
            let below_fence = lines.iter_mut().skip(fence_line);
            for (line, normal) in below_fence.zip(normalized) {
                *line = normal;
            }
        });

        // Normalization has given every command a prompt, so no default node is needed.
        let (mut answers, diagnostics) = lab::answers(path, &lines.join("\n"), &|_| String::new());
        found.extend(diagnostics);

        for command in answers.iter_mut().flat_map(|answer| &mut answer.commands) {
            if let Some(lines) = below.get(&command.source_line) {
                facts::attach(command, lines);
            }
        }
        (answers, found)
    }

    /// Parses the header above the first exercise. Lines such as `- Student: ada` may have Markdown formatting.
    pub(crate) fn read_head(text: &str, assignment: &Assignment) -> Self {
        let mut sheet = Self { student: listed_students(text, assignment), ..Self::default() };

        // Keep the first value of each header field. The teacher's introduction follows the header and may contain
        // lines that look like header fields.
        for (key, value) in head_lines(text).filter_map(head_key) {
            let value = unformatted(value);
            match key.as_str() {
                "assignment" if sheet.assignment.is_none() => sheet.assignment = value,
                "edition" if sheet.edition.is_none() => sheet.edition = value,
                "student" if sheet.student.is_none() => sheet.student = value,
                "hints" if sheet.hints.is_empty() => {
                    sheet.hints = value.unwrap_or_default().split(',').filter_map(hint_count).collect();
                }
                _ => {}
            }
        }
        sheet
    }

    /// Returns whether the sheet has no command at all, like the one in a handout.
    pub(crate) fn is_blank(&self) -> bool {
        self.answers.values().all(Vec::is_empty)
    }

    /// Returns all commands as one string, for comparing sheets.
    pub fn written(&self) -> String {
        let lines = self.answers.values().flatten().map(|command| command.line.as_str());
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// Reports any text after the `{step=...}` of the opening fence on the 1-based `fence_line`.
fn note_text_after_fence(path: &str, lines: &[String], fence_line: usize) -> Option<Diagnostic> {
    let (_, after_attributes) = lines.get(fence_line - 1)?.split_once('}')?;
    if after_attributes.trim().is_empty() {
        return None;
    }
    let what = "the extra text on this code block's opening line is not run as a command";
    Some(Diagnostic::new(path, fence_line, what, "commands only on the lines below the opening line"))
}

/// Returns the diagnostic for a sheet in which no answer block was found.
fn no_answers(path: &str, text: &str, assignment: &Assignment) -> Diagnostic {
    let fence = text.lines().position(|line| line.starts_with("```"));
    let what = match fence {
        Some(_) => "this code block has no exercise id",
        None => "the sheet contains no answers",
    };
    let first = assignment.exercises().next().unwrap_or_default();
    let expected = format!("a code block for each exercise, with an opening line such as ```console {{step={first}}}");
    Diagnostic::new(path, fence.map_or(1, |at| at + 1), what, expected)
}

/// Joins the values of the first run of `Student` lines above the teacher's introduction.
fn listed_students(text: &str, assignment: &Assignment) -> Option<String> {
    let introduction = assignment.text.trim().lines().next().map(str::trim);
    let filled = head_lines(text).filter(|line| !line.trim().is_empty());
    let fields = filled.take_while(|line| Some(line.trim()) != introduction);

    let students = fields.skip_while(|line| student_field(line).is_none()).map_while(student_field);
    unformatted(&students.filter_map(unformatted).collect::<Vec<_>>().join("; "))
}

/// Returns the value of a `Student` line. A group may write `Students:`, or one numbered line for each member.
fn student_field(line: &str) -> Option<&str> {
    let (key, value) = head_key(line)?;
    key.strip_prefix("student")?.chars().all(|c| c.is_ascii_digit() || "(s) ".contains(c)).then_some(value)
}

/// Strips the Markdown formatting around a header's value. Returns `None` if nothing is left.
fn unformatted(value: &str) -> Option<String> {
    let plain = value.trim_matches(|c: char| c.is_whitespace() || "`*|_".contains(c));
    (!plain.is_empty()).then(|| plain.to_owned())
}

/// Parses one entry of the `Hints` line: an exercise's id and a number.
fn hint_count(entry: &str) -> Option<(String, u32)> {
    let (id, count) = entry.trim().rsplit_once(' ')?;
    Some((id.trim_matches(['`', ' ']).to_owned(), count.parse().ok()?))
}

/// Calls `visit` with the exercise's id and the content of each block.
fn visit_blocks(path: &str, text: &str, edition: &Edition, mut visit: impl FnMut(&str, &Block<'_>)) {
    let lines: Vec<&str> = text.lines().collect();
    for answer in lab::answers(path, text, &|_| String::new()).0 {
        let Some([opening, rest @ ..]) = lines.get(answer.line - 1..) else { continue };
        let fence = opening.get(..opening.len() - opening.trim_start_matches(['`', '~']).len()).unwrap_or_default();
        let closes = |line: &&str| line.starts_with(fence) && line.trim_end().trim_matches(['`', '~']).is_empty();
        let Some(inner) = rest.iter().position(closes).and_then(|end| rest.get(..end)) else { continue };

        let exercise = edition.exercises.iter().find(|exercise| exercise.id == answer.step);
        let nodes = exercise.map(|exercise| exercise.lab.cluster.nodes()).unwrap_or_default();
        let node = exercise.map_or_else(|| "manager1".to_owned(), |exercise| exercise.node());
        let block = Block { path, first_line: answer.line + 1, lines: inner, nodes: &nodes, default_node: &node };
        visit(&answer.step, &block);
    }
}

/// Finds commands that are outside the exercise blocks, and returns the 1-based line number of the first such command
/// in each section. Example commands in the teacher's text are ignored.
fn stray_commands(text: &str, assignment: &Assignment, edition: &Edition) -> Vec<usize> {
    let nodes: Vec<String> = edition.exercises.iter().flat_map(|exercise| exercise.lab.cluster.nodes()).collect();
    let examples = LazyCell::new(|| {
        let briefs = edition.exercises.iter().map(|exercise| assignment.brief(edition, exercise));
        let questions = assignment.questions.iter().map(|question| question.text.clone());
        briefs.chain(questions).chain([assignment.introduction().text]).collect::<Vec<_>>().join("\n")
    });
    let is_example = |line: &str| examples.lines().any(|example| is_variant_of(example, line, edition));

    let mut strays = Vec::new();
    let mut section_has_stray = false;
    let mut exercise_fence = None;
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        exercise_fence = exercise_fence_after(line, exercise_fence);
        if line.starts_with("## ") {
            section_has_stray = false;
        }

        let prompted = prompt::any(line, &nodes).is_some_and(|prompt| !prompt.command.is_empty());
        let is_sentence = line.ends_with('.');
        let is_command = prompted || (prompt::runs_docker(line.trim_matches('`')) && !is_sentence);
        if is_command && exercise_fence.is_none() && !section_has_stray && !is_example(line) {
            strays.push(number);
            section_has_stray = true;
        }
    }
    strays
}

/// Returns whether `line` is `example`, a line of `edition`, as any student's variant has it.
fn is_variant_of(example: &str, line: &str, edition: &Edition) -> bool {
    let varies =
        |word: &str| edition.values.values().any(|value| value.split_whitespace().any(|part| word.contains(part)));
    let fixed = || example.split_whitespace().filter(|word| !varies(word));
    if fixed().count() == example.split_whitespace().count() {
        return fixed().eq(line.split_whitespace());
    }

    let mut words = line.split_whitespace();
    fixed().count() > 1 && fixed().all(|word| words.any(|other| other == word))
}

/// Returns the opening fence of the exercise block that is open after `line`, given the one that was `open` before it.
fn exercise_fence_after<'t>(line: &'t str, open: Option<&'t str>) -> Option<&'t str> {
    let info = line.trim_start_matches(['`', '~']);
    let fence = line.strip_suffix(info).filter(|fence| fence.len() >= 3);
    match (open, fence) {
        (None, Some(_)) if info.contains("step") => fence,
        (Some(opening), Some(closing)) if info.is_empty() && closing.starts_with(opening) => None,
        _ => open,
    }
}

/// Inserts missing closing fences, so that an unclosed block doesn't swallow the next answer. Line numbers are
/// preserved.
fn close_fences(path: &str, text: &str) -> (String, Vec<Diagnostic>) {
    /// A code block that hasn't been closed yet, by line indexes.
    struct Open {
        start: usize,
        first_blank: Option<usize>,
    }

    let mut found = Vec::new();
    let mut lines: Vec<&str> = text.lines().collect();
    let mut open: Option<Open> = None;
    for (index, line) in text.lines().enumerate() {
        let is_fence = line.starts_with("```");
        if is_fence && line.contains("{step=") {
            if let Some(previous) = open {
                found.push(unclosed(path, previous.start));
                // Only a blank line can become the closing fence without moving the others.
                if let Some(blank) = previous.first_blank {
                    lines[blank] = "```";
                }
            }
            open = Some(Open { start: index, first_blank: None });
        } else if is_fence && line.trim_end().trim_start_matches('`').is_empty() {
            open = None;
        } else if line.is_empty()
            && let Some(block) = &mut open
        {
            block.first_blank.get_or_insert(index);
        }
    }

    if let Some(last) = open {
        found.push(unclosed(path, last.start));
        lines.push("```");
    }
    if found.is_empty() { (text.to_owned(), found) } else { (lines.join("\n") + "\n", found) }
}

fn unclosed(path: &str, line_index: usize) -> Diagnostic {
    Diagnostic::new(path, line_index + 1, "this code block is not closed", "a closing ``` line after its last command")
}

/// Generates an answer sheet with the student's commands and hint counts. To get a blank sheet for a handout, pass no
/// commands and no hint counts.
pub fn write(
    assignment: &Assignment,
    edition: &Edition,
    student: Option<&str>,
    answers: &BTreeMap<String, Vec<Typed>>,
    hints: &BTreeMap<String, u32>,
) -> String {
    let mut out = format!("# {}\n\n", assignment.title);
    out.push_str(&format!("- Assignment: `{}`\n- Edition: `{}`\n", assignment.id, assignment.edition));
    out.push_str(&format!("{}\n", release_line()));
    let variant_owner = if assignment.handed_out { assignment.student.as_deref() } else { student };
    if let Some(id) = variant_owner {
        out.push_str(&format!("- Variant: `{id}`\n"));
    }
    match student {
        Some(student) => out.push_str(&format!("- Student: `{student}`\n")),
        None => out.push_str("- Student:\n"),
    }
    if let Some(line) = hints_line(hints) {
        out.push_str(&format!("{line}\n"));
    }

    if let Some(due) = &assignment.due {
        out.push_str(&format!("\n**Due {}.**\n", due.shown()));
        out.extend(assignment.late.as_ref().and_then(|rule| rule.describe()).map(|rule| format!("{rule}\n")));
    }
    if !assignment.text.is_empty() {
        out.push_str(&format!("\n{}\n", assignment.introduction().text.trim()));
    }

    // `Stamp` recognizes old sheets by this paragraph, so its wording must differ from theirs.
    out.push_str(
        "\nIn each exercise's block, write the commands that solve it. Start each command with its node's prompt, as in a\n\
         terminal. You can leave their output in. Put any files that your commands need next to this sheet.\n",
    );

    for (number, exercise) in edition.exercises.iter().enumerate() {
        let unit = if exercise.points.in_hundredths() == 100 { "point" } else { "points" };
        out.push_str(&format!("\n## {}. {} ({} {unit})\n\n", number + 1, exercise.title, exercise.points));
        out.push_str(&format!("{}\n\n", assignment.brief(edition, exercise)));

        let lines: Vec<String> = match answers.get(&exercise.id) {
            Some(typed) if !typed.is_empty() => typed.iter().map(prompted).collect(),
            _ => vec![format!("{}$ ", exercise.node())],
        };
        out.push_str(&format!("{}\n", fenced(&exercise.id, &lines.join("\n"))));
    }

    for (question, number) in assignment.questions.iter().zip(1..) {
        let unit = if question.points.in_hundredths() == 100 { "point" } else { "points" };
        out.push_str(&format!("\n## Question {number} ({} {unit})\n\n", question.points));
        out.push_str(&format!("{}\n\n{}\n", question.text, prose::block(&question.id, "")));
    }
    out
}

fn release_line() -> String {
    format!("- Release: `{}`", super::RELEASE)
}

/// Returns the header line with the hint counts, or `None` if no hints were used.
fn hints_line(hints: &BTreeMap<String, u32>) -> Option<String> {
    let taken: Vec<String> =
        hints.iter().filter(|(_, count)| **count > 0).map(|(id, count)| format!("`{id}` {count}")).collect();
    (!taken.is_empty()).then(|| format!("- Hints: {}", taken.join(", ")))
}

/// Formats an exercise's answer as a Markdown code block. The fence is long enough that backticks in `body` can't end
/// the block early.
fn fenced(id: &str, body: &str) -> String {
    let ticks = body.lines().map(|line| line.chars().take_while(|c| *c == '`').count()).max().unwrap_or(0);
    let fence = "`".repeat((ticks + 1).max(3));
    format!("{fence}console {{step={id}}}\n{body}\n{fence}")
}

/// Formats a command with its prompt, as a terminal shows it.
fn prompted(typed: &Typed) -> String {
    let line = typed.line.replace('\r', "");
    let (command, facts) = facts::split(line.trim());
    format!("{}$ {}{}{facts}", typed.node, command.replace('\n', "\n> "), spaces::facts_for(command))
}

/// Returns the 1-based number of the header line for `key`.
fn line_of(text: &str, key: &str) -> usize {
    let has_key = |line: &str| line.trim_start_matches(['-', '*', ' ', '|', '`']).to_lowercase().starts_with(key);
    text.lines().position(has_key).map_or(1, |at| at + 1)
}
