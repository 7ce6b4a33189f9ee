//! Updates the answers in an existing sheet, preserving everything else that the student wrote.

use std::collections::BTreeMap;

use super::{Sheet, Typed, close_fences, fenced, head_key, hints_line, prompted, release_line, visit_blocks};
use crate::assignment::Edition;

/// Returns the answer sheet `text` with its answers, student id and hint counts updated.
///
/// Exercises that aren't in `answers` keep their blocks. If a new answer only adds commands to the old answer, the
/// added commands are appended to the existing block.
pub fn update(
    text: &str,
    edition: &Edition,
    student: &str,
    answers: &BTreeMap<String, Vec<Typed>>,
    hints: &BTreeMap<String, u32>,
) -> String {
    let (text, _) = close_fences("", text);
    let (old, _) = Sheet::read_answers("", &text, edition);
    let mut blocks = Vec::new();
    visit_blocks("", &text, edition, |id, block| {
        blocks.push((id.to_owned(), block.first_line - 1..block.first_line - 1 + block.lines.len(), block.is_bare()));
    });
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let mut missing = answers.clone();
    missing.retain(|_, typed| !typed.is_empty());
    // Work backwards, so that the line ranges of earlier blocks stay valid.
    for (at, (id, range, _)) in blocks.iter().enumerate().rev() {
        let Some(typed) = answers.get(id) else { continue };
        missing.remove(id);
        let before = old.iter().filter(|answer| answer.step == *id).flat_map(|answer| &answer.commands);
        let before: Vec<Typed> = before.map(Typed::from).collect();
        let is_last = blocks.iter().skip(at + 1).all(|(other, ..)| other != id);
        let added = typed.strip_prefix(before.as_slice()).filter(|_| !before.is_empty());
        let all_prompted = blocks.iter().all(|(other, range, bare)| other != id || !bare || range.is_empty());
        let body: Vec<String> = match added {
            Some([]) => continue,
            Some(_) if all_prompted && !is_last => continue,
            Some(added) if all_prompted => {
                lines.get(range.clone()).unwrap_or_default().iter().cloned().chain(added.iter().map(prompted)).collect()
            }
            _ if is_last => typed.iter().map(prompted).collect(),
            _ => Vec::new(),
        };
        lines.splice(range.start - 1..=range.end, [fenced(id, &body.join("\n"))]);
    }
    for exercise in &edition.exercises {
        let Some(typed) = missing.get(&exercise.id) else { continue };
        let body: Vec<String> = typed.iter().map(prompted).collect();
        lines.push(format!("\n## {}\n\n{}", exercise.title, fenced(&exercise.id, &body.join("\n"))));
    }
    set_head(&mut lines, "student", &format!("- Student: `{student}`"));
    set_release(&mut lines);
    if let Some(line) = hints_line(hints) {
        set_head(&mut lines, "hints", &line);
    }
    lines.join("\n") + "\n"
}

/// Records this release in the header. A new line goes above the students, whose lines must stay together.
fn set_release(lines: &mut Vec<String>) {
    let has_key = |line: &String, name: &str| head_key(line).is_some_and(|(key, _)| key.starts_with(name));
    let students = lines.iter().position(|line| has_key(line, "student")).unwrap_or_default();
    match lines.iter_mut().take(students).find(|line| has_key(line, "release")) {
        Some(line) => *line = release_line(),
        None => lines.insert(students, release_line()),
    }
}

/// Replaces the answer sheet's header line for `key`. If there is no such line, inserts one after the last known header
/// line.
fn set_head(lines: &mut Vec<String>, key: &str, line: &str) {
    let head = lines.iter().take_while(|line| !line.starts_with("## ") && !line.starts_with("```"));
    let keys: Vec<Option<String>> = head.map(|line| Some(head_key(line)?.0)).collect();
    let find = |key: &str| keys.iter().position(|existing| existing.as_deref() == Some(key));
    match find(key).and_then(|at| lines.get_mut(at)) {
        Some(existing) => line.clone_into(existing),
        None => {
            let last = ["assignment", "edition", "student"].into_iter().filter_map(find).max();
            lines.insert(last.map_or(0, |at| at + 1), line.to_owned());
        }
    }
}
