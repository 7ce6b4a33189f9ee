//! Updates a chapter's recorded output, changing as little as possible.

use core::ops::Range;

use crate::recording::{bindings, matches, matches_unordered, pair_lines, substitute, tidy};
use crate::{Diagnostic, Lab, RecordingMode};

/// The observed output of one of a step's commands.
#[derive(Debug, Clone)]
pub struct NewOutput {
    /// The step's id.
    pub step: String,
    /// The 0-based index of the command.
    pub command: usize,
    /// The command as it was executed, with that run's ids and tokens.
    pub ran: String,
    /// Its output.
    pub output: String,
}

/// Returns the chapter with its recordings (the recorded output of each command) updated.
///
/// A recording that still matches the output is left unchanged. In any other recording, lines that still match keep
/// their `[..]` wildcards, and the remaining lines are replaced. `...` lines are removed, so the author has to add them
/// back.
///
/// Ids and tokens stay consistent across the chapter. If one appears in an unchanged recording, new output uses that
/// old value too. Otherwise, commands that contain the old value are updated to the new one.
pub fn rewrite(chapter_path: &str, chapter: &str, lab: &Lab, outputs: &[NewOutput]) -> Result<String, Vec<Diagnostic>> {
    let mut problems = Vec::new();
    let mut changed: Vec<(Range<usize>, String)> = Vec::new();
    let mut ids = Ids::default();

    for new in outputs {
        let Some(step) = lab.step(&new.step) else { continue };
        let Some(command) = step.commands.get(new.command) else { continue };
        let Some(recording) = &command.recording else { continue };
        let observed = tidy(&new.output);
        ids.replaced.extend(bindings(&command.line, &new.ran));

        let still_matches = match step.recording {
            RecordingMode::Ordered => matches(&recording.text, &observed),
            RecordingMode::Unordered => matches_unordered(&recording.text, &observed),
            RecordingMode::Ignored => !recording.text.is_empty(),
        };
        if still_matches {
            ids.unchanged.extend(bindings(&recording.text, &observed));
            continue;
        }

        if let Some(line) = observed.lines().find(|line| is_unrecordable(line)) {
            problems.push(Diagnostic::new(
                chapter_path,
                command.source_line,
                format!("the output contains a line that looks like a prompt or a code fence: `{line}`"),
                "a command whose output can be recorded in a `console` block",
            ));
            continue;
        }

        ids.replaced.extend(bindings(&recording.text, &observed));
        changed.push((recording.range.clone(), new_recording(&recording.text, &observed)));
    }

    if !problems.is_empty() {
        return Err(problems);
    }
    Ok(apply(chapter, changed, ids))
}

/// Pairs of (old value, new value) for ids and tokens.
#[derive(Default)]
struct Ids {
    /// The pairs from output that stays as it is in the chapter.
    unchanged: Vec<(String, String)>,
    /// All the others.
    replaced: Vec<(String, String)>,
}

fn is_unrecordable(line: &str) -> bool {
    line.starts_with("```") || line.starts_with("~~~") || crate::chapter::prompt(line).is_some()
}

/// Returns the observed lines, except where a recorded line with wildcards still matches.
fn new_recording(recorded: &str, observed: &str) -> String {
    let mut text = String::new();
    for (old, line) in pair_lines(recorded, observed) {
        match (old, line) {
            (Some(old), Some(_)) if old.contains("[..]") => text.push_str(old),
            (_, Some(line)) => text.push_str(line),
            (_, None) => continue,
        }
        text.push('\n');
    }
    text
}

/// Puts the `changed` recordings into the chapter, and makes its ids consistent.
///
/// `ids` has (old, new) pairs: an id in the chapter, and the one that this run printed in its place.
fn apply(chapter: &str, changed: Vec<(Range<usize>, String)>, ids: Ids) -> String {
    const FULL_ID_LEN: usize = 25;

    // Drop the pairs of short ids, because replacing a short id could alter part of some other text. `substitute` still
    // replaces a short id if it's the start of a long id in the list.
    let Ids { mut unchanged, mut replaced } = ids;
    for pairs in [&mut unchanged, &mut replaced] {
        pairs.retain(|(old, new)| old.len() >= FULL_ID_LEN && new.len() >= FULL_ID_LEN);
    }

    // An id in an unchanged recording keeps its old value everywhere. So it is never replaced, and its new value is
    // mapped back to the old one in all new text.
    let new_to_old: Vec<(String, String)> = unchanged.iter().map(|(old, new)| (new.clone(), old.clone())).collect();
    replaced.retain(|(old, _)| !unchanged.iter().any(|(kept, _)| kept == old));
    for (_, new) in &mut replaced {
        *new = substitute(new, &new_to_old);
    }

    let with_new_recordings = splice(chapter, changed, &new_to_old);
    substitute(&with_new_recordings, &replaced)
}

/// Replaces each range of the chapter with its text, in which the ids of `new_to_old` get their old values.
fn splice(chapter: &str, mut changed: Vec<(Range<usize>, String)>, new_to_old: &[(String, String)]) -> String {
    changed.sort_by_key(|(range, _)| range.start);
    let mut out = String::with_capacity(chapter.len());
    let mut offset = 0;
    for (range, text) in changed {
        out.push_str(chapter.get(offset..range.start).unwrap_or_default());
        out.push_str(&substitute(&text, new_to_old));
        offset = range.end;
    }
    out.push_str(chapter.get(offset..).unwrap_or_default());
    out
}
