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
//! - Release: `0.2.0`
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
mod prompt;
mod update;

use std::collections::{BTreeMap, BTreeSet};

use lab::{Answer, Command, Diagnostic};

use super::stamp::head_key;
use super::{Assignment, Edition};
use crate::text::cut;
use block::Block;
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

impl Sheet {
    /// Parses as much of an answer sheet as possible, and reports any problems. `edition` can be any student's version
    /// of the assignment.
    pub fn read(path: &str, text: &str, assignment: &Assignment, edition: &Edition) -> (Self, Vec<Diagnostic>) {
        let (text, mut found) = close_fences(path, text);
        let text = text.as_str();
        if let Err(newer) = check_format(path, text) {
            return (Self::read_head(text, assignment), vec![newer]);
        }
        let (answers, answer_notes) = Self::read_answers(path, text, edition);
        found.extend(answer_notes);
        let mut sheet = Self::read_head(text, assignment);
        let mut report = |line, what: String, expected: &str| found.push(Diagnostic::new(path, line, what, expected));
        if let Some(other) = sheet.assignment.as_ref().filter(|id| **id != assignment.id) {
            let what = format!("this sheet is for a different assignment, `{}`", cut(other, 60));
            report(line_of(text, "assignment"), what, &format!("a sheet for the assignment `{}`", assignment.id));
        }
        let other = sheet.edition.as_ref().filter(|edition| !assignment.knows_edition(edition));
        if let Some(other) = other.filter(|_| sheet.assignment.as_ref().is_none_or(|id| *id == assignment.id)) {
            let what = format!(
                "this sheet is for a different edition of the assignment (`{}`), so the exercises may not match",
                cut(other, 60)
            );
            report(
                line_of(text, "edition"),
                what,
                &format!("a sheet for the edition that is being graded (`{}`)", assignment.edition),
            );
        }
        if answers.is_empty() {
            let fence = text.lines().position(|line| line.starts_with("```"));
            let what = match fence {
                Some(_) => "this code block has no exercise id",
                None => "the sheet contains no answers",
            };
            let first = assignment.exercises().next().unwrap_or_default();
            report(
                fence.map_or(1, |at| at + 1),
                what.to_owned(),
                &format!("a code block for each exercise, with an opening line such as ```console {{step={first}}}"),
            );
        } else {
            for line in stray_commands(text, assignment, edition) {
                let what = "this command is outside the exercise blocks, so it is not run".to_owned();
                report(line, what, "every command to be in a code block that has `{step=...}` on its opening line");
            }
        }
        let known: Vec<&str> = assignment.exercises().collect();
        for answer in answers {
            if !known.contains(&answer.step.as_str()) {
                let what = format!("no exercise `{}` in this assignment", answer.step);
                let expected = format!("one of `{}`", known.join("`, `"));
                let diagnostic = Diagnostic::new(path, answer.line, what, expected);
                found.push(diagnostic.did_you_mean(&answer.step, known.iter().copied()));
                continue;
            }
            if let Some(before) = sheet.answers.get_mut(&answer.step) {
                if !before.is_empty() && !answer.commands.is_empty() {
                    let what = format!("duplicate answer to `{}`", answer.step);
                    let expected =
                        "only one code block per exercise; the duplicate's commands are run after the earlier answer's";
                    found.push(Diagnostic::new(path, answer.line, what, expected));
                }
                before.extend(answer.commands);
            } else {
                sheet.answers.insert(answer.step, answer.commands);
            }
        }
        if super::Stamp::read(text).handed_out_by.is_some() {
            sheet.answers.values_mut().flatten().for_each(facts::attach_earlier_release);
        }

        found.sort_by_key(|diagnostic| diagnostic.line);
        (sheet, found)
    }

    /// Parses the answer blocks. All fences in `text` must be closed.
    fn read_answers(path: &str, text: &str, edition: &Edition) -> (Vec<Answer>, Vec<Diagnostic>) {
        let mut found = Vec::new();
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut below = BTreeMap::new();
        visit_blocks(path, text, edition, |_, block| {
            let fence = lines.get(block.first_line - 2).and_then(|fence| fence.split_once('}'));
            if fence.is_some_and(|(_, after)| !after.trim().is_empty()) {
                let what = "the extra text on this code block's opening line is not run as a command";
                found.push(Diagnostic::new(
                    path,
                    block.first_line - 1,
                    what,
                    "commands only on the lines below the opening line",
                ));
            }
            for (line, normal) in
                lines.iter_mut().skip(block.first_line - 1).zip(block.normalize(&mut below, &mut found))
            {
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
        let head = text.lines().take_while(|line| !line.starts_with("## ") && !line.starts_with("```"));
        let plain = |value: &str| {
            Some(value.trim_matches(|c: char| c.is_whitespace() || "`*|_".contains(c)).to_owned())
                .filter(|value| !value.is_empty())
        };
        // A group may write `Students:`, or one line for each member.
        let student = |line| {
            let (key, value) = head_key(line)?;
            key.strip_prefix("student")?.chars().all(|c| c.is_ascii_digit() || "(s) ".contains(c)).then_some(value)
        };
        let introduction = assignment.text.trim().lines().next().map(str::trim);
        let students = head
            .clone()
            .filter(|line| !line.trim().is_empty())
            .take_while(|line| Some(line.trim()) != introduction)
            .map(student)
            .skip_while(Option::is_none)
            .map_while(|value| value);
        let student = plain(&students.filter_map(plain).collect::<Vec<_>>().join("; "));
        let mut sheet = Self { student, ..Self::default() };
        for line in head {
            let Some((key, value)) = head_key(line) else { continue };
            let value = plain(value);
            // Keep the first value of each header field. The teacher's introduction follows the header and may contain
            // lines that look like header fields.
            let first = |field: &mut Option<String>| *field = field.take().or_else(|| value.clone());
            match key.as_str() {
                "assignment" => first(&mut sheet.assignment),
                "edition" => first(&mut sheet.edition),
                "student" => first(&mut sheet.student),
                "hints" if sheet.hints.is_empty() => {
                    let pairs = value.iter().flat_map(|value| value.split(','));
                    let pairs = pairs.filter_map(|pair| pair.trim().rsplit_once(' '));
                    let hint =
                        |(id, count): (&str, &str)| Some((id.trim_matches(['`', ' ']).to_owned(), count.parse().ok()?));
                    sheet.hints = pairs.filter_map(hint).collect();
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
    let tasks = edition.exercises.iter().map(|exercise| &exercise.step().task).chain([&assignment.text]);
    let examples: BTreeSet<&str> = tasks.flat_map(|task| task.lines()).map(str::trim).collect();
    // The opening fence of the current exercise block, if any.
    let mut open: Option<&str> = None;
    let mut noted = false;
    let mut is_stray = |line| {
        let line: &str = str::trim(line);
        let info = line.trim_start_matches(['`', '~']);
        let fence = line.strip_suffix(info).filter(|fence| fence.len() >= 3);
        match (open, fence) {
            (None, Some(_)) if info.contains("step") => open = fence,
            (Some(first), Some(last)) if info.is_empty() && last.starts_with(first) => open = None,
            _ => {}
        }
        noted &= !line.starts_with("## ");
        let prompted = prompt::any(line, &nodes).is_some_and(|prompt| !prompt.command.is_empty());
        let is_command = prompted || prompt::runs_docker(line.trim_matches('`')) && !line.ends_with('.');
        let stray = open.is_none() && !noted && is_command && !examples.contains(line);
        noted |= stray;
        stray
    };
    text.lines().zip(1..).filter(|(line, _)| is_stray(*line)).map(|(_, number)| number).collect()
}

/// Inserts missing closing fences, so that an unclosed block doesn't swallow the next answer. Line numbers are
/// preserved.
fn close_fences(path: &str, text: &str) -> (String, Vec<Diagnostic>) {
    let mut found = Vec::new();
    let mut lines: Vec<&str> = text.lines().collect();
    // If a code block is open: the index of its first line, and the index of its first blank line, if any.
    let mut open: Option<(usize, Option<usize>)> = None;
    for index in 0..=lines.len() {
        let line = lines.get(index).copied();
        let begins = line.is_some_and(|line| line.starts_with("```") && line.contains("{step="));
        match (open, line) {
            (Some((start, gap)), line) if begins || line.is_none() => {
                found.push(Diagnostic::new(
                    path,
                    start + 1,
                    "this code block is not closed",
                    "a closing ``` line after its last command",
                ));
                match (gap, line) {
                    (Some(gap), Some(_)) => lines[gap] = "```",
                    (_, None) => lines.push("```"),
                    // The next block starts before any blank line, so there is no spare line to turn into a closing
                    // fence.
                    (None, Some(_)) => {}
                }
                open = begins.then_some((index, None));
            }
            (Some((start, None)), Some("")) => open = Some((start, Some(index))),
            (Some(_), Some(line)) if line.trim_end().trim_start_matches('`').is_empty() && line.starts_with("```") => {
                open = None
            }
            (None, Some(_)) if begins => open = Some((index, None)),
            _ => {}
        }
    }
    if found.is_empty() { (text.to_owned(), found) } else { (lines.join("\n") + "\n", found) }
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
    let recipient = if assignment.handed_out { assignment.student.as_deref() } else { student };
    out.extend(recipient.map(|id| format!("- Variant: `{id}`\n")));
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
        out.push_str(&format!("\n{}\n", assignment.text.trim()));
    }
    // `Stamp` recognizes the sheets of earlier releases by their wording of this paragraph, so don't return to it.
    out.push_str(
        "\nIn each exercise's block, write the commands that solve it. Start each command with its node's prompt, as in a\n\
         terminal. You can leave their output in. Put any files that your commands need next to this sheet.\n",
    );
    for (number, exercise) in edition.exercises.iter().enumerate() {
        let unit = if exercise.points.in_hundredths() == 100 { "point" } else { "points" };
        out.push_str(&format!("\n## {}. {} ({} {unit})\n\n", number + 1, exercise.title, exercise.points));
        out.push_str(&format!("{}\n\n", exercise.step().task.trim()));
        let lines: Vec<String> = match answers.get(&exercise.id) {
            Some(typed) if !typed.is_empty() => typed.iter().map(prompted).collect(),
            _ => vec![format!("{}$ ", exercise.node())],
        };
        out.push_str(&format!("{}\n", fenced(&exercise.id, &lines.join("\n"))));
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
    format!("{}$ {}{facts}", typed.node, command.replace('\n', "\n> "))
}

/// Returns the 1-based number of the header line for `key`.
fn line_of(text: &str, key: &str) -> usize {
    let has_key = |line: &str| line.trim_start_matches(['-', '*', ' ', '|', '`']).to_lowercase().starts_with(key);
    text.lines().position(has_key).map_or(1, |at| at + 1)
}
