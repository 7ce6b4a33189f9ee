//! Makes a chapter's multiple-choice questions answerable, and checks that their answers can't be guessed.
//!
//! A question's choices are a list of `- a) ...` items. The `<details>` after it has a paragraph `**b.** ...` for the right
//! choice, and an item for each wrong one.

use std::fmt::Write as _;
use std::ops::Range;

use super::render::{hide_from_markdown, inline};

const OPEN: &str = "<details><summary>Answer</summary>";
const CLOSE: &str = "</details>";

/// A question's choices and answer.
struct Question {
    /// Where both are in the chapter.
    range: Range<usize>,
    /// The letter of the right choice.
    key: char,
    choices: Vec<Choice>,
}

struct Choice {
    letter: char,
    text: String,
    reason: Option<String>,
}

/// An item such as `- a) ...`, with its continuation lines.
struct Item {
    offset: usize,
    letter: char,
    text: String,
}

fn items(list: &str) -> Vec<Item> {
    let mut items: Vec<Item> = Vec::new();
    let mut offset = 0;
    for line in list.split_inclusive('\n') {
        if let [b'-', b' ', letter @ b'a'..=b'h', b')', b' ', ..] = line.as_bytes() {
            items.push(Item { offset, letter: char::from(*letter), text: line[5..].to_owned() });
        } else if let Some(item) = items.last_mut() {
            item.text.push_str(line.trim_start_matches(' '));
        }
        offset += line.len();
    }
    items
}

fn questions(chapter: &str) -> Vec<Question> {
    chapter.match_indices(OPEN).filter_map(|(open, _)| question(chapter, open)).collect()
}

/// Parses the question whose answer starts at the offset `open`. The Markdown looks like this:
///
/// ```text
/// - a) A wrong choice
/// - b) The right choice
///
/// <details><summary>Answer</summary>
///
/// **b.** Why b is right.
///
/// - a) Why a is wrong.
/// </details>
/// ```
fn question(chapter: &str, open: usize) -> Option<Question> {
    // The choices are the last list before the answer, unless that belongs to an earlier question.
    let start = chapter[..open].rfind("\n- a) ")? + 1;
    let list = &chapter[start..open];
    if list.contains(CLOSE) {
        return None;
    }

    let (answer, _) = chapter[open + OPEN.len()..].split_once(CLOSE)?;
    let (key, reasons) = parse_answer(answer)?;

    let mut choices = Vec::new();
    for Item { letter, text, .. } in items(list) {
        let reason = reasons.iter().find(|reason| reason.letter == letter).map(|reason| reason.text.trim().to_owned());
        choices.push(Choice { letter, text: text.trim().to_owned(), reason });
    }

    let end = open + OPEN.len() + answer.len() + CLOSE.len();
    Some(Question { range: start..end, key, choices })
}

/// Returns the letter of the right choice, and the explanations of the choices.
fn parse_answer(answer: &str) -> Option<(char, Vec<Item>)> {
    let (key, _) = answer.trim_start().strip_prefix("**")?.split_once(".**")?;
    let key: char = key.parse().ok()?;

    // The answer's list explains the wrong choices, and the paragraph before it explains the right one.
    let mut reasons = items(answer);
    let paragraph_end = reasons.first().map_or(answer.len(), |first| first.offset);
    let (_, why_right) = answer[..paragraph_end].split_once(".**")?;
    reasons.push(Item { offset: 0, letter: key, text: why_right.to_owned() });
    Some((key, reasons))
}

/// Turns each choice into a `<details>` element with its verdict and explanation, which needs no script for the mouse or the
/// keyboard. A question that doesn't explain every choice is left as it is.
pub fn render(chapter: &str) -> String {
    let mut out = chapter.to_owned();
    // Replace from the end, so that the earlier ranges stay valid.
    for (number, question) in questions(chapter).iter().enumerate().rev() {
        let mut html = String::new();
        for Choice { letter, text, reason } in &question.choices {
            let (class, verdict) =
                if *letter == question.key { ("lab-right", "✓ Correct.") } else { ("lab-wrong", "✗ Not quite.") };
            let reason = reason.as_deref().unwrap_or_default();
            let choice = hide_from_markdown(inline(&format!("**{letter})** {text}")));
            let _ = write!(
                html,
                "<details class=\"lab-choice {class}\" name=\"quiz-{number}\"><summary>{choice}</summary>\n\n**{verdict}** {reason}\n\n</details>\n"
            );
        }

        if question.choices.iter().all(|choice| choice.reason.is_some()) {
            out.replace_range(question.range.clone(), &html);
        }
    }
    out
}

/// Returns what is wrong with a chapter's quiz.
pub fn problems(chapter: &str) -> Vec<String> {
    let questions = questions(chapter);
    let mut problems = Vec::new();

    for (number, question) in (1..).zip(&questions) {
        let unexplained = question.choices.iter().filter(|choice| choice.reason.is_none());
        problems.extend(unexplained.map(|Choice { letter, .. }| {
            format!("question {number} doesn't explain choice {letter}; add `- {letter}) ...` to its answer")
        }));
        if question.choices.iter().all(|choice| choice.letter != question.key) {
            problems
                .push(format!("the answer to question {number} is {}, which isn't one of its choices", question.key));
        }
    }

    // No letter may be right more often than an even spread requires.
    let fewest_choices = questions.iter().map(|question| question.choices.len()).min().unwrap_or(1);
    let most = questions.len().div_ceil(fewest_choices);
    for letter in 'a'..='h' {
        let count = questions.iter().filter(|question| question.key == letter).count();
        if count > most {
            problems.push(format!(
                "{letter} is the answer to {count} of {} questions; reorder the choices so that it's at most {most}",
                questions.len()
            ));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUESTION: &str = "**1.** Which?\n\n- a) `One`,\n  continued.\n- b) Two.\n\n<details><summary>Answer</summary>\n\n**b.** It's even.\n\n- a) It's odd.\n\n</details>\n\n";

    #[test]
    fn each_choice_opens_its_own_explanation() {
        let html = render(QUESTION);
        assert!(html.contains("lab-choice lab-wrong\" name=\"quiz-0\"><summary><strong>a)</strong> <code>One</code>, continued.</summary>\n\n**✗ Not quite.** It's odd."), "{html}");
        assert!(html.contains("**✓ Correct.** It's even.\n\n</details>") && !html.contains("Answer"), "{html}");
        assert_eq!(problems(QUESTION), [""; 0]);
    }

    #[test]
    fn missing_explanations_and_lopsided_keys_are_problems() {
        let unexplained = QUESTION.replace("- a) It's odd.\n", "");
        assert_eq!(render(&unexplained), unexplained);
        assert!(problems(&unexplained)[0].starts_with("question 1 doesn't explain choice a"));
        assert!(problems(&QUESTION.repeat(2))[0].starts_with("b is the answer to 2 of 2 questions"));
    }
}
