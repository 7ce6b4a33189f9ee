//! What a student writes in words: answers to written questions, and anything else outside the exercises' blocks.
//!
//! ````text
//! ## Question 1 (2 points)
//!
//! Why did the task move?
//!
//! ```text {question=why}
//! Its node was drained.
//! ```
//! ````

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use crate::assignment::Question;
use crate::text::cut;

/// How much of one answer or message the teacher is shown, in characters.
pub const MAX_CHARS: usize = 20_000;

/// A written question in a sheet, with its answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The question's id.
    pub id: String,
    /// The section above the block, in Markdown.
    pub prompt: String,
    /// The block's content.
    pub answer: String,
    /// The indexes of the block's lines, with its fences.
    lines: Range<usize>,
}

/// A fenced block.
struct Fenced<'t> {
    info: &'t str,
    body: Range<usize>,
    end: usize,
}

fn fenced<'t>(lines: &[&'t str]) -> Vec<Fenced<'t>> {
    let mut blocks = Vec::new();
    let mut at = 0;
    while let Some(line) = lines.get(at) {
        at += 1;
        let info = line.trim_start_matches('`');
        let Some(fence) = line.strip_suffix(info).filter(|fence| fence.len() >= 3) else { continue };

        // A block that lacks its closing fence ends where the next answer begins.
        let closes = |line: &&str| line.trim_end().trim_start_matches('`').is_empty();
        let opens = |line: &&str| line.contains("{step=") || line.contains("{question=");
        let mut length =
            lines[at..].iter().take_while(|line| !line.starts_with(fence) || !(closes(line) || opens(line))).count();
        // An answer in words may quote a code block, so it goes on to the last fence of its section.
        if info.contains("{question=") && lines.get(at + length).is_some_and(closes) {
            let section = lines[at + length..].iter().take_while(|line| !line.starts_with("## ") && !opens(line));
            let fences = section.enumerate().filter(|(_, line)| line.starts_with(fence) && closes(line));
            length += fences.last().map_or(0, |(offset, _)| offset);
        }
        let end = at + length + usize::from(lines.get(at + length).is_some_and(closes));
        blocks.push(Fenced { info, body: at..at + length, end });
        at = end;
    }
    blocks
}

/// Returns the written questions of a sheet.
pub fn written(sheet: &str) -> Vec<Written> {
    let lines: Vec<&str> = sheet.lines().collect();
    let mut all: Vec<Written> = Vec::new();
    for Fenced { info, body, end } in fenced(&lines) {
        let Some((id, _)) = info.split_once("{question=").and_then(|(_, rest)| rest.split_once('}')) else { continue };

        let start = body.start - 1;
        let above = &lines[all.last().map_or(0, |previous| previous.lines.end)..start];
        let heading = above.iter().rposition(|line| line.starts_with("## ")).unwrap_or(above.len());
        let answer = lines[body].join("\n").trim().to_owned();
        all.push(Written { id: id.trim().to_owned(), prompt: above[heading..].join("\n"), answer, lines: start..end });
    }
    all
}

/// Returns the sheet with another answer to the question `id`, or with another message for [`Question::MESSAGE`].
pub fn set(sheet: &str, id: &str, answer: &str) -> String {
    let block = block(id, answer);
    let Some(old) = written(sheet).into_iter().find(|old| old.id == id) else {
        return format!("{}\n\n## To your teacher\n\n{block}\n", sheet.trim_end());
    };

    let mut lines: Vec<&str> = sheet.lines().collect();
    lines.splice(old.lines, [block.as_str()]);
    lines.join("\n") + "\n"
}

pub(super) fn block(id: &str, answer: &str) -> String {
    let ticks = answer.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat((ticks + 1).max(3));
    format!("{fence}text {{question={id}}}\n{}\n{fence}", answer.trim())
}

/// Empties the lines of the written answers, so that a command that they quote isn't taken for a stray one.
pub(super) fn without_answers(sheet: &str) -> String {
    if !sheet.contains("{question=") {
        return sheet.to_owned();
    }
    let mut lines: Vec<&str> = sheet.lines().collect();
    written(sheet).into_iter().for_each(|block| lines[block.lines].fill(""));
    lines.join("\n") + "\n"
}

/// The words of a submitted sheet.
#[derive(Debug, Clone, Default)]
pub(crate) struct Prose {
    /// The answers, by question.
    pub answers: BTreeMap<String, String>,
    /// The lines outside the blocks, each with whether it follows an answer, where a handout has no text.
    lines: Vec<(String, bool)>,
}

impl Prose {
    pub fn read(sheet: &str) -> Self {
        let mut prose = Self::default();
        for Written { id, answer, .. } in written(sheet).into_iter().take(2 * crate::limits::EXERCISES) {
            let all = prose.answers.entry(id).or_default();
            *all = printable(&format!("{all}\n\n{answer}"));
        }

        let lines: Vec<&str> = sheet.lines().collect();
        let last = Fenced { info: "", body: lines.len() + 1..lines.len() + 1, end: 0 };
        let mut from = 0;
        let mut follows_answer = false;
        for block in fenced(&lines).into_iter().chain([last]) {
            for line in lines[from..block.body.start - 1].iter().map(|line| line.trim()) {
                follows_answer &= !line.starts_with("## ");
                if !line.is_empty() && !line.starts_with('#') && !is_header(line) {
                    prose.lines.push((line.to_owned(), follows_answer));
                }
            }
            let is_answer = block.info.contains("{step=") || block.info.contains("{question=");
            let quoted = lines.get(block.body).filter(|_| follows_answer && !is_answer).unwrap_or_default();
            prose.lines.extend(quoted.iter().map(|line| ((*line).to_owned(), true)));
            from = block.end;
            follows_answer |= is_answer;
        }
        prose
    }

    /// Returns whether any question is answered.
    pub fn has_answers(&self) -> bool {
        self.answers.iter().any(|(id, text)| id != Question::MESSAGE && !text.is_empty())
    }

    /// Adds text that came with the sheet to the message.
    pub fn add_comment(&mut self, comment: &str) {
        self.lines.extend(comment.lines().map(|line| (line.to_owned(), true)));
    }

    /// Returns what the student wrote besides answers to `questions`. Without the `handout` that the sheet came from, only the text
    /// below an answer is known to be the student's.
    pub fn message(&self, questions: &[Question], handout: Option<&Wording<'_>>) -> String {
        let is_new = |line: &str| handout.is_some_and(|wording| !wording.has(line));
        let own = self.lines.iter().filter(|(line, follows_answer)| *follows_answer || is_new(line));
        let unasked = self.answers.iter().filter(|(id, _)| questions.iter().all(|question| question.id != **id));
        let texts: Vec<&str> =
            own.map(|(line, _)| line).chain(unasked.map(|(_, text)| text)).map(String::as_str).collect();
        printable(&texts.join("\n"))
    }
}

fn is_header(line: &str) -> bool {
    const KEYS: [&str; 7] = ["assignment", "edition", "release", "variant", "student", "hints", "format"];
    let key = crate::assignment::stamp::head_key(line).map(|(key, _)| key).unwrap_or_default();
    // The teacher may have changed the deadline and its rule since the sheet was written.
    let is_deadline = ["**Due ", "Late work loses ", "Work that is "].iter().any(|start| line.starts_with(start));
    is_deadline || KEYS.iter().any(|known| key.strip_prefix(known).is_some_and(|rest| rest.len() <= 3))
}

fn printable(text: &str) -> String {
    cut(text.trim(), MAX_CHARS).replace(|c: char| c.is_control() && c != '\n', " ")
}

/// The pairs of neighbouring words in a blank sheet. They recognize its text in any variant, however it's wrapped.
pub(crate) struct Wording<'t>(BTreeSet<(&'t str, &'t str)>);

impl<'t> Wording<'t> {
    pub fn of(text: &'t str) -> Self {
        Self(pairs(text).collect())
    }

    fn has(&self, line: &str) -> bool {
        let unknown = pairs(line).filter(|pair| !self.0.contains(pair)).count();
        unknown < 3 || 3 * unknown < 2 * pairs(line).count()
    }
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_whitespace().zip(text.split_whitespace().skip(1))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const BLANK: &str = "- Student: ada\n\n## 1. Scale\n\nScale the service teapot to ten replicas.\n\n```console {step=a}\n```\n\n\
                         ## Question 1\n\nWhy?\n\n```text {question=why}\n\n```\n";

    #[test]
    fn any_answer_is_read_back() {
        let pieces = ["```", "\n", "````text {question=x}", "```console {step=a}", "## ", "왜", " ", "manager1$ ls"];
        let mut random = fastrand::Rng::with_seed(1);
        let mut sheet = BLANK.to_owned();
        for _ in 0..500 {
            let answer: String = (0..random.usize(..9)).map(|_| pieces[random.usize(..pieces.len())]).collect();
            sheet = set(&sheet, "why", &answer);
            assert_eq!(Prose::read(&sheet).answers, [("why".to_owned(), answer.trim().to_owned())].into());
            assert_eq!(without_answers(&sheet).trim(), without_answers(BLANK).trim());
            assert!(Prose::read(&answer).lines.len() <= answer.lines().count());
        }
    }

    #[test]
    fn a_code_block_does_not_end_an_answer_or_hide_a_message() {
        for quote in ["```\nworker1 Down\n```", "```console\nmanager1$ ls\n```"] {
            let answer = format!("I listed them:\n{quote}\nSo it's down.");
            let prose = Prose::read(&BLANK.replace("why}\n", &format!("why}}\n{answer}")));
            assert_eq!((&prose.answers["why"], prose.lines.last().unwrap().0.as_str()), (&answer, "Why?"));
        }
        let sheet = BLANK.replace("a}\n```\n", "a}\n```\nIt said:\n```\nno such node\n```\n");
        assert!(Prose::read(&sheet).message(&[], None).starts_with("It said:\nno such node"));
    }

    #[test]
    fn a_message_is_what_the_handout_lacks() {
        let message = |sheet: &str| Prose::read(sheet).message(&[], Some(&Wording::of(BLANK)));
        assert_eq!(message(&BLANK.replace("teapot ", "kettle\n")), "");
        assert_eq!(message(&format!("I was ill on Monday.\n{BLANK}Sorry!")), "I was ill on Monday.\nSorry!");
        assert_eq!(message(&format!("Late work loses 10% of its points for each started day.\n{BLANK}")), "");
        assert_eq!(message(&set(BLANK, Question::MESSAGE, "Hi\x1b[2J")), "Hi [2J");
    }
}
