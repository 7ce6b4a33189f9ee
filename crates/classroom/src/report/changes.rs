//! Compares two runs of grading, and says whose points changed and why.

use std::collections::BTreeMap;

use super::{Results, result};
use crate::Points;
use crate::files::shown;
use crate::grade::{ExerciseGrade, Grade};

/// Returns one line for each student whose result differs.
pub fn between(before: &Results, after: &Results) -> Vec<String> {
    let mut earlier: BTreeMap<&str, &Grade> =
        before.class.grades.iter().map(|grade| (grade.student.id.as_str(), grade)).collect();

    let mut lines = Vec::new();
    for new in &after.class.grades {
        let id = new.student.id.as_str();
        match earlier.remove(id) {
            None if new.submission.is_empty() => {}
            None => lines.push(format!("{id}: new, {}", result(new))),
            Some(old) if result(old) == result(new) => {}
            Some(old) => {
                let mut why = reasons(old, new, before.remarks_of(id), after.remarks_of(id));
                let edition = &after.class.assignment.edition;
                if before.class.assignment.edition != *edition && old.attempt == new.attempt {
                    why.push(format!("this follows your update to edition `{edition}`"));
                }
                if after.excused.contains(id) {
                    why.push("the student is excused, so no points count".into());
                }
                lines.push(format!("{id}: {} -> {}: {}", result(old), result(new), why.join("; ")));
            }
        }
    }

    let gone = earlier.into_iter().filter(|(_, old)| !old.submission.is_empty());
    lines.extend(gone.map(|(id, old)| format!("{id}: no longer listed, had {}", result(old))));
    lines
}

fn reasons(old: &Grade, new: &Grade, old_remarks: &[String], new_remarks: &[String]) -> Vec<String> {
    let mut why = Vec::new();
    let sentence = |remark: &String| remark.trim_end_matches('.').to_owned();
    why.extend(new_remarks.iter().filter(|remark| !old_remarks.contains(remark)).map(sentence));
    let withdrawn = old_remarks.iter().filter(|remark| !new_remarks.contains(remark));
    why.extend(withdrawn.map(|remark| format!("withdrawn: {}", sentence(remark))));

    let penalty = |grade: &Grade| grade.late.as_ref().map_or(0, |late| if late.closed { 100 } else { late.percent });
    if penalty(old) != penalty(new) {
        why.push(format!("the late penalty is {}% instead of {}%", penalty(new), penalty(old)));
    }

    if old.submission == new.submission {
        why.extend(changed_exercises(old, new));
    } else if new.submission.is_empty() {
        why.push(format!("`{}` is gone", shown(&old.submission)));
    } else {
        why.push(format!("`{}` counts now", shown(&new.submission)));
    }
    why
}

/// Describes each exercise that was added or removed, or whose points changed.
fn changed_exercises(old: &Grade, new: &Grade) -> Vec<String> {
    let mut why = Vec::new();
    for after in &new.exercises {
        let id = &after.id;
        let Some(before) = old.exercises.iter().find(|before| before.id == *id) else {
            why.push(format!("`{id}` is a new exercise"));
            continue;
        };
        if before.points != after.points || before.most != after.most {
            let text = |points: Option<Points>| points.map_or("none".to_owned(), |points| points.to_string());
            why.push(format!("`{id}` {} -> {}{}", text(before.points), text(after.points), cause(before, after)));
        }
    }

    let removed = old.exercises.iter().filter(|before| new.exercises.iter().all(|after| after.id != before.id));
    why.extend(removed.map(|exercise| format!("`{}` was removed", exercise.id)));
    why
}

fn cause(old: &ExerciseGrade, new: &ExerciseGrade) -> &'static str {
    if [old, new].iter().any(|one| one.trouble.as_deref() == Some(crate::grade::NOT_RUN)) {
        " (one of the runs didn't replay it)"
    } else if old.trouble.is_some() || new.trouble.is_some() {
        " (a technical problem in one of the runs)"
    } else if old.most != new.most {
        " (its maximum changed)"
    } else if old.checks.is_empty() && new.checks.is_empty() {
        " (the answer, a decision or the rubric changed)"
    } else if differ_by(&old.commands, &new.commands, |ran| &ran.command) {
        " (the answer changed)"
    } else if differ_by(&old.checks, &new.checks, |check| (check.weight, &check.report.expected)) {
        " (its checks or their weights changed)"
    } else if differ_by(&old.checks, &new.checks, |check| check.report.status) {
        " (the checks gave another result)"
    } else {
        " (a decision, the rubric or the cost of hints changed)"
    }
}

fn differ_by<'a, T, K: PartialEq>(old: &'a [T], new: &'a [T], key: impl Fn(&'a T) -> K) -> bool {
    old.iter().map(&key).ne(new.iter().map(&key))
}
