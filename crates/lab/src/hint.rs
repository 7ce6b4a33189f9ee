//! Generates a hint from a check's current result. This hint is shown before the hints that the lab's author wrote.

use crate::probe::words::inspect_command;
use crate::{Check, CheckResult, Status};

pub(crate) const ADVICE: &str = "\n  why     ";
pub(crate) const COMMAND: &str = "\n  look at it yourself: ";

/// The optional parts of a hint from [`state_hint`]. Reports store the hint as a single string, and this type extracts
/// the parts from that string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HintParts<'a> {
    /// The author's explanation of the observed value.
    pub advice: Option<&'a str>,
    /// A command with which the learner can inspect the checked state, including its prompt.
    pub command: Option<&'a str>,
}

impl<'a> HintParts<'a> {
    /// Finds the advice and the command in `hint`. Treat both as untrusted text: the hint also quotes command output,
    /// which could be mistaken for advice or a command if the hint has none.
    pub fn of(hint: &'a str) -> Self {
        let (rest, command) = hint.rsplit_once(COMMAND).map_or((hint, None), |(rest, command)| (rest, Some(command)));
        Self { advice: rest.rsplit_once(ADVICE).and_then(|(_, advice)| advice.lines().next()), command }
    }
}

/// Describes the expected and actual state, with a command to inspect it. Returns `None` if the check passed or was
/// skipped.
pub fn state_hint(check: &Check, result: &CheckResult) -> Option<String> {
    if !matches!(result.status, Status::Fail | Status::Error) {
        return None;
    }
    if check.riddle {
        return Some(riddle_hint(check, result));
    }

    let look = match &check.look {
        Some(with_prompt) if with_prompt.contains("$ ") => Some(with_prompt.clone()),
        Some(command) => Some(format!("{}$ {command}", check.node)),
        None => inspect_command(check, &result.seen),
    };

    let error_prefix = if result.status == Status::Error { "could not be checked: " } else { "" };
    let mut hint = format!("{}\n  wanted  {}\n  now     {error_prefix}{}", check.words, result.expected, result.seen);
    if let Some(advice) = check.expect.as_ref().and_then(|predicate| predicate.feedback.advice(&result.seen)) {
        hint.push_str(&format!("{ADVICE}{advice}"));
    }
    if let Some(look) = look {
        hint.push_str(&format!("{COMMAND}{look}"));
    }
    Some(hint)
}

/// Shows only what the author wrote, because the expected and observed values would give away the answer.
fn riddle_hint(check: &Check, result: &CheckResult) -> String {
    if let Some(wanted) = check.wanted().filter(|_| check.is_discreet()) {
        return format!("{}\n  wanted  {wanted}", check.words);
    }
    if result.status == Status::Fail
        && let Some(expect) = &check.expect
        && let Some(advice) = expect.feedback.riddle_advice(&result.seen)
    {
        return format!("{}{ADVICE}{advice}", check.words);
    }
    check.words.clone()
}
