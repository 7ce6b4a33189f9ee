//! The student's report: each exercise's instructions, the observed results, commands for investigating a failure, and
//! further reading. Feedback comes before the score. The report doesn't reveal hidden checks, other students' names, or
//! expected values that would give away the answer (in checks marked `riddle`).

use lab::{Diagnostic, Status};

use super::markdown::{block, code, plain, value};
use super::{Badge, ending, html, result};
use crate::assignment::{Assignment, Edition, Exercise};
use crate::grade::{CheckGrade, ExerciseGrade, Grade, Ran, Standing};
use crate::limits;

/// Renders the report as Markdown. `edition` must be this student's version of the assignment.
pub fn markdown(assignment: &Assignment, edition: &Edition, grade: &Grade) -> String {
    markdown_with(assignment, edition, grade, &[])
}

/// Like [`markdown`], but with remarks in plain text, such as the teacher's comment.
pub fn markdown_with(assignment: &Assignment, edition: &Edition, grade: &Grade, remarks: &[String]) -> String {
    let mut out = format!("# {}\n\n{}\n\n", plain(&assignment.title), headline(grade));
    for remark in remarks {
        out.push_str(&format!("{}\n\n", plain(remark)));
    }
    if !grade.fits.is_empty() {
        out.push_str(
            "The names and numbers in this sheet match another student's version of the exercises, not yours.\n\n",
        );
    }

    if !grade.notes.is_empty() {
        out.push_str("## About your sheet\n\n");
        out.extend(grade.notes.iter().map(note_item));
        out.push('\n');
    }
    if matches!(grade.standing, Standing::Unreadable | Standing::Missing) {
        return out;
    }

    out.push_str("| | exercise | points |\n|---|---|---|\n");
    for (number, exercise) in grade.exercises.iter().enumerate() {
        let title = plain(&exercise.title);
        out.push_str(&format!("| {} | {}\\. {title} | {} |\n", Badge::of(exercise).sign, number + 1, points(exercise)));
    }

    for (number, (exercise, definition)) in grade.exercises.iter().zip(&edition.exercises).enumerate() {
        out.push_str(&format!("\n## {}. {}\n\n", number + 1, plain(&exercise.title)));
        out.push_str(&exercise_section(assignment, definition, exercise));
    }
    out
}

/// Renders the report as a standalone HTML page.
pub fn page(assignment: &Assignment, edition: &Edition, grade: &Grade) -> String {
    page_of(assignment, grade, &markdown(assignment, edition, grade))
}

/// Like [`page`], but for a report that is already in Markdown.
pub fn page_of(assignment: &Assignment, grade: &Grade, markdown: &str) -> String {
    let report = html::from_markdown(markdown);
    let body = maud::html! { main.text { (maud::Html::from_already_escaped(report)) } }.into_string();
    html::page(&format!("{}: {}", assignment.title, grade.student.shown()), "", "", &body)
}

/// Returns the report's first paragraph: the result, any late penalty, and why there is no score yet.
fn headline(grade: &Grade) -> String {
    let mut out = format!("**{}: {}.**", plain(grade.student.shown()), result(grade));
    if let Some(late) = &grade.late {
        out.push_str(&format!(" Submitted {} late", late.shown()));
        match late.percent {
            _ if late.closed => out.push_str(", after submissions had closed."),
            0 => out.push('.'),
            percent => {
                out.push_str(&format!(", so you lose {percent}% of the {} points that you earned.", grade.earned));
            }
        }
    }

    out.push_str(match grade.standing {
        Standing::Trouble => {
            " A technical problem interrupted grading. That is not your fault and costs you nothing: your work will be graded again."
        }
        Standing::Unreadable => " Your answers could not be read, for the reasons below. Please submit them again.",
        Standing::Graded | Standing::Missing => "",
    });
    out
}

fn note_item(note: &Diagnostic) -> String {
    let help = note.help.as_ref().map(|help| format!(" ({})", prose(help))).unwrap_or_default();
    let location = format!("{}:{}", note.file, note.line);
    format!("- {}: {}. Expected: {}{help}.\n", code(&location), prose(&note.found), prose(&note.expected))
}

fn points(exercise: &ExerciseGrade) -> String {
    match exercise.points {
        Some(points) => format!("{points} of {}", exercise.most),
        None => format!("not graded (out of {})", exercise.most),
    }
}

/// Escapes a message that quotes untrusted text. The parts between backticks are rendered as code.
fn prose(text: &str) -> String {
    let parts = text.split('`').enumerate();
    let paired = text.matches('`').count().is_multiple_of(2);
    let parts = parts.map(|(at, part)| if at % 2 == 1 && paired { code(part) } else { plain(part) });
    parts.collect::<Vec<_>>().join(if paired { "" } else { "\\`" })
}

fn exercise_section(assignment: &Assignment, definition: &Exercise, exercise: &ExerciseGrade) -> String {
    let badge = Badge::of(exercise);
    let mut out = format!("{} **{}**, {} points", badge.sign, badge.word, points(exercise));
    if exercise.hints > 0 && assignment.hint_costs > 0 {
        out.push_str(&format!(
            ", hints used: {} (each costs {}% of the points)",
            exercise.hints, assignment.hint_costs
        ));
    }
    out.push_str("\n\n");

    for line in definition.step().task.trim().lines() {
        out.push_str(&format!("> {line}\n"));
    }
    out.push('\n');

    if exercise.points.is_none() {
        out.push_str(
            "This exercise couldn't be graded because of a technical problem. Your answer will be graded again, with no penalty.\n",
        );
        return out;
    }

    out.extend(exercise.checks.iter().filter(|check| !check.hidden).map(check_item));
    let hidden: Vec<_> = exercise.checks.iter().filter(|check| check.hidden).collect();
    if !hidden.is_empty() {
        let passed = hidden.iter().filter(|check| check.report.status == Status::Pass).count();
        out.push_str(&format!(
            "- {passed} of {} hidden checks passed. Only your teacher can see them.\n",
            hidden.len()
        ));
    }

    if !exercise.commands.is_empty() && exercise.status != Status::Pass {
        let shown: String = exercise.commands.iter().take(limits::SHOWN_COMMANDS).map(transcript).collect();
        out.push_str(&format!("\nThis is what your commands did:\n\n{}", block("console", &shown)));
    }

    if let Some(more) = &definition.read_on {
        out.push_str(&format!("\n**Further reading:** {more}\n"));
    } else if definition.of_book && exercise.status != Status::Pass {
        out.push_str(&format!("\n**Further reading:** {}\n", book_reference(assignment, definition)));
    }
    out
}

/// Formats a command and its output as a terminal shows them.
fn transcript(ran: &Ran) -> String {
    let end = ending(&ran.end).map(|end| end + "\n").unwrap_or_default();
    let output = if ran.output.trim().is_empty() { String::new() } else { format!("{}\n", ran.output.trim_end()) };
    format!("{}$ {}\n{output}{end}", ran.node, ran.command.replace('\n', "\n> "))
}

fn check_item(check: &CheckGrade) -> String {
    let report = &check.report;
    match report.status {
        Status::Pass => format!("- ✓ {}\n", report.words),
        Status::Skip => format!("- ○ {} This check can't run on the grading machine.\n", report.words),
        _ if report.is_untried() => format!("- ○ {} Not checked, because an earlier check failed.\n", report.words),
        Status::Fail | Status::Error if check.riddle => {
            let advice = lab::HintParts::of(report.hint.as_deref().unwrap_or_default()).advice;
            let why = advice.map(|why| format!("  - why: {}\n", code(why.trim())));
            format!("- ✗ {}\n{}", report.words, why.unwrap_or_default())
        }
        Status::Fail | Status::Error => {
            let mut out = format!(
                "- ✗ {}\n  - expected {}\n  - seen {}\n",
                report.words,
                value(&report.expected),
                value(&report.seen)
            );

            // Treat the hint as untrusted and format its parts as code. The hint quotes command output, which a student
            // could craft to imitate those parts.
            let hint = lab::HintParts::of(report.hint.as_deref().unwrap_or_default());
            if let Some(why) = hint.advice {
                out.push_str(&format!("  - why: {}\n", code(why.trim())));
            }
            if let Some(command) = hint.command {
                out.push_str(&format!("  - to see for yourself, run: {}\n", code(command)));
            }
            out
        }
    }
}

/// Lists the failed checks in plain text, for grading systems that only show a few lines.
pub(crate) fn brief(exercise: &ExerciseGrade) -> String {
    if !exercise.answered {
        return "This exercise was not answered.".to_owned();
    }
    if exercise.points.is_none() {
        return "This exercise couldn't be graded because of a technical problem. Your answer will be graded again."
            .to_owned();
    }

    if exercise.checks.is_empty() {
        return format!("{} points.", points(exercise));
    }

    let failed =
        exercise.checks.iter().filter(|check| check.report.status == Status::Fail && !check.report.is_untried());
    let (hidden, open): (Vec<_>, Vec<_>) = failed.partition(|check| check.hidden);
    let mut lines: Vec<String> = open.into_iter().map(brief_failure).collect();

    if !hidden.is_empty() {
        lines.push(format!("Hidden checks that failed: {}. Only your teacher can see them.", hidden.len()));
    }
    if lines.is_empty() { "All checks passed.".to_owned() } else { lines.join("\n") }
}

fn brief_failure(check: &CheckGrade) -> String {
    let report = &check.report;
    if check.riddle {
        return format!("Not met: {}{}", report.words, why_line(check));
    }
    format!("{}\n  expected {}\n  seen {}{}", report.words, report.expected, report.seen.trim(), why_line(check))
}

fn why_line(check: &CheckGrade) -> String {
    let hint = lab::HintParts::of(check.report.hint.as_deref().unwrap_or_default());
    hint.advice.map(|why| format!("\n  why {}", why.trim())).unwrap_or_default()
}

/// Returns a Markdown reference to the book section that contains the exercise.
fn book_reference(assignment: &Assignment, definition: &Exercise) -> String {
    let lab = &definition.lab;
    let step = definition.step();
    let section = if step.section.is_empty() { String::new() } else { format!(", “{}”", plain(&step.section)) };
    let location = format!("{}{section}", plain(&lab.title));
    if assignment.book.is_empty() {
        return format!("{location} (see {} in the book)", code(&lab.id));
    }
    format!("[{location}]({}/{}.html#{})", assignment.book, lab.id, anchor(&step.section))
}

/// Derives the anchor from a heading as mdBook does.
fn anchor(heading: &str) -> String {
    let mut anchor = heading.trim().to_lowercase().replace(char::is_whitespace, "-");
    anchor.retain(|c| c.is_alphanumeric() || c == '_' || c == '-');
    anchor
}
