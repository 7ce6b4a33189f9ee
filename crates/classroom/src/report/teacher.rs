//! The teacher's report: a standalone HTML page that works offline.
//!
//! It lists the items that need attention, a grid of students and exercises, the most common mistakes, and each
//! student's work. Symbols and words repeat everything that colours show.

use lab::{Diagnostic, Status};

use super::html::{escape, line, page};
use super::mistakes::mistakes;
use super::{Badge, ClassGrades, result};
use crate::Points;
use crate::grade::{End, ExerciseGrade, Grade, Ran, Standing};
use crate::text::cut;

/// The maximum number of characters of output per command. This page covers a whole class, and the student's own report
/// shows more.
const MAX_OUTPUT_CHARS: usize = 400;

/// Renders the teacher's page.
pub fn html(class: &ClassGrades) -> String {
    let about = &class.assignment;
    let due = if about.due.is_empty() {
        String::new()
    } else {
        format!("<p class=\"quiet\">Due {}</p>\n", escape(&about.due))
    };
    let body = format!(
        "<header>\n<h1>{}</h1>\n{due}{}</header>\n<main>\n{}{}{}{}</main>\n",
        escape(&about.title),
        facts(class),
        needs_attention(class),
        map(class),
        common_mistakes(class),
        students(class),
    );
    page(&about.title, include_str!("teacher.css"), include_str!("teacher.js"), &body)
}

fn facts(class: &ClassGrades) -> String {
    let handed_in = class.grades.iter().filter(|grade| !grade.submission.is_empty()).count();
    let mut points: Vec<u32> = class
        .grades
        .iter()
        .filter(|grade| grade.standing == Standing::Graded)
        .filter_map(|grade| grade.points)
        .map(Points::in_hundredths)
        .collect();
    points.sort_unstable();
    let mut facts = vec![format!("<b>{handed_in}</b> of {} handed in", class.grades.len())];
    if let (Some(middle), Ok(count)) = (points.get(points.len() / 2), u64::try_from(points.len())) {
        let sum: u64 = points.iter().copied().map(u64::from).sum();
        let average = Points::hundredths(u32::try_from((sum + count / 2) / count).unwrap_or(u32::MAX));
        let most = class.assignment.most;
        facts.push(format!("<b>{average}</b> of {most} points on average"));
        facts.push(format!("half have <b>{}</b> or more", Points::hundredths(*middle)));
    }
    format!("<ul class=\"facts\">{}</ul>\n", facts.iter().map(|fact| format!("<li>{fact}</li>")).collect::<String>())
}

/// Returns a link to a student's work.
fn student_link(class: &ClassGrades, id: &str) -> String {
    match class.grades.iter().position(|grade| grade.student.id == id) {
        Some(at) => {
            format!("<a href=\"#s{at}\">{}</a>", escape(class.grades.get(at).map_or(id, |grade| grade.student.shown())))
        }
        None => escape(id),
    }
}

fn note(note: &Diagnostic) -> String {
    let help = note.help.as_ref().map(|help| format!(" ({})", line(help))).unwrap_or_default();
    let location = escape(&format!("{}:{}", note.file, note.line));
    format!("<code>{location}</code> {}. Expected: {}{help}.", line(&note.found), line(&note.expected))
}

/// Renders the items that need the teacher's attention.
fn needs_attention(class: &ClassGrades) -> String {
    let link = |id: &str| student_link(class, id);
    let all = |wanted: &dyn Fn(&Grade) -> Option<String>| -> Vec<String> {
        class
            .grades
            .iter()
            .filter_map(|grade| Some(format!("{}: {}", link(&grade.student.id), wanted(grade)?)))
            .collect()
    };
    let title = |id: &str| {
        let exercise = class.assignment.exercises.iter().find(|exercise| exercise.id == id);
        escape(exercise.map_or(id, |exercise| exercise.title.as_str()))
    };
    let first_note = |grade: &Grade| grade.notes.first().map(note).unwrap_or_default();
    let parts: [(&str, Vec<String>); 8] = [
        ("Technical problem: grade these again", all(&|grade| {
            let why = grade.exercises.iter().find_map(|exercise| exercise.trouble.clone());
            (grade.standing == Standing::Trouble).then(|| escape(&why.unwrap_or_default()))
        })),
        ("Not readable: ask for a resubmission", all(&|grade| (grade.standing == Standing::Unreadable).then(|| first_note(grade)))),
        ("Written for another student's variant", all(&|grade| {
            let whose: Vec<String> = grade.fits.iter().take(5).map(|id| link(id)).collect();
            (!whose.is_empty()).then(|| format!("matches the variant of {}", whose.join(", ")))
        })),
        ("Suspiciously similar", class.alike.iter().map(|alike| {
            let lines: String = alike.lines.iter().map(|line| format!("{}\n", escape(line))).collect();
            let [first, second] = &alike.students;
            format!(
                "{} and {}: {}% overlap in uncommon content<details><summary>rarest shared lines</summary><pre>{lines}</pre></details>",
                link(first), link(second), alike.percent
            )
        }).collect()),
        ("Stuck: several failed attempts", class.stuck.iter().map(|stuck| {
            format!("{}: {}, {} times", link(&stuck.student), title(&stuck.exercise), stuck.attempts)
        }).collect()),
        ("Late", all(&|grade| {
            let late = grade.late.as_ref()?;
            let cost = if late.closed { "not accepted".to_owned() } else { format!("{}%", late.percent) };
            Some(format!("{}, {cost}", late.shown()))
        })),
        ("Problems with submissions", class.grades.iter().filter(|grade| grade.standing != Standing::Unreadable).flat_map(|grade| {
            grade.notes.iter().map(|one| format!("{}: {}", link(&grade.student.id), note(one)))
        }).collect()),
        ("Other problems", class.notes.iter().map(note).collect()),
    ];
    let parts = parts.into_iter().filter(|(_, lines)| !lines.is_empty());
    let parts: String = parts
        .map(|(title, lines)| {
            let lines: String = lines.iter().map(|line| format!("<li>{line}</li>\n")).collect();
            let (count, open) = (lines.matches("<li>").count(), if lines.len() < 4000 { " open" } else { "" });
            format!("<details{open}><summary>{title} <b>({count})</b></summary><ul>\n{lines}</ul></details>\n")
        })
        .collect();
    if parts.is_empty() {
        String::new()
    } else {
        format!("<section>\n<h2>Needs your attention</h2>\n{parts}</section>\n")
    }
}

fn map(class: &ClassGrades) -> String {
    let heads = class.assignment.exercises.iter().enumerate().map(|(at, exercise)| {
        let title = escape(&exercise.title);
        format!("<th scope=\"col\" title=\"{title}\">{}<span class=\"title\">. {title}</span></th>", at + 1)
    });
    let rows = class.grades.iter().enumerate().map(|(row, grade)| {
        let name = escape(grade.student.shown());
        let cells = grade.exercises.iter().enumerate().map(|(column, exercise)| cell(row, column, exercise));
        let points = match grade.standing {
            Standing::Graded => grade.points.unwrap_or_default().to_string(),
            Standing::Trouble => "!".to_owned(),
            Standing::Unreadable => "?".to_owned(),
            Standing::Missing => "–".to_owned(),
        };
        let sort = grade.points.map_or(-1, |points| i64::from(points.in_hundredths()));
        let result = escape(&result(grade));
        format!(
            "<tr><th scope=\"row\" data-sort=\"{name}\"><a href=\"#s{row}\">{name}</a></th>\
             <td data-sort=\"{sort}\"><a href=\"#s{row}\" title=\"{result}\" aria-label=\"{name}: {result}\">{points}</a></td>{}</tr>\n",
            cells.collect::<String>()
        )
    });
    let solved = class.assignment.exercises.iter().enumerate().map(|(at, _)| {
        let solved =
            class.grades.iter().filter(|grade| grade.exercises.get(at).is_some_and(|one| one.status == Status::Pass));
        format!("<td>{}</td>", solved.count())
    });
    let key =
        [("solved", "✓"), ("partly", "◐"), ("unsolved", "✗"), ("unanswered", "–"), ("trouble", "!"), ("skipped", "○")];
    let key: String = key.iter().map(|(word, sign)| format!("<span class=\"{word}\">{sign} {word}</span>")).collect();
    format!(
        "<section>\n<h2>Students and exercises</h2>\n<p class=\"key\">{key}</p>\n\
         <p class=\"find\" hidden><label for=\"find\">Find</label><input id=\"find\" type=\"search\" autocomplete=\"off\"><span id=\"found\" role=\"status\"></span></p>\n\
         <div class=\"map\" role=\"region\" aria-label=\"Students and exercises\" tabindex=\"0\">\n<table id=\"map\">\n\
         <thead><tr><th scope=\"col\">student</th><th scope=\"col\">points</th>{}</tr></thead>\n<tbody>\n{}</tbody>\n\
         <tfoot><tr><th scope=\"row\">solved by</th><td></td>{}</tr></tfoot>\n</table>\n</div>\n</section>\n",
        heads.collect::<String>(),
        rows.collect::<String>(),
        solved.collect::<String>(),
    )
}

fn cell(row: usize, column: usize, exercise: &ExerciseGrade) -> String {
    let badge = Badge::of(exercise);
    let sort =
        exercise.points.map_or(-1, |points| i64::from(points.in_hundredths()) * 2 + i64::from(exercise.answered));
    let points = match exercise.points {
        Some(points) if exercise.answered => format!(" {points}"),
        _ => String::new(),
    };
    let title = escape(&format!("{}: {}", exercise.title, badge.word));
    // An unanswered exercise has no section of its own to link to.
    let location = if exercise.answered { format!("s{row}e{column}") } else { format!("s{row}") };
    format!(
        "<td class=\"{}\" data-sort=\"{sort}\"><a href=\"#{location}\" title=\"{title}\" aria-label=\"{title}{points}\">{}{points}</a></td>",
        badge.word, badge.sign
    )
}

fn common_mistakes(class: &ClassGrades) -> String {
    let all = mistakes(class);
    if all.is_empty() {
        return String::new();
    }
    let all = all.iter().take(20).map(|mistake| {
        let title = class.assignment.exercises.get(mistake.exercise).map_or("", |exercise| exercise.title.as_str());
        let examples = mistake.examples.iter().map(|example| {
            format!(
                "<h3>{}</h3>\n<p>Seen: <code>{}</code></p>\n{}",
                student_link(class, &example.grade.student.id),
                escape(example.check.report.seen.trim()),
                commands(&example.exercise.commands)
            )
        });
        let unit = if mistake.count == 1 { "student" } else { "students" };
        format!(
            "<details><summary><b>{} {unit}</b>, {}. {}: {}</summary>\n{}</details>\n",
            mistake.count,
            mistake.exercise + 1,
            escape(title),
            line(mistake.words),
            examples.collect::<String>()
        )
    });
    format!("<section>\n<h2>What went wrong most often</h2>\n{}</section>\n", all.collect::<String>())
}

fn students(class: &ClassGrades) -> String {
    let all = class.grades.iter().enumerate().map(|(row, grade)| {
        let exercises = grade.exercises.iter().enumerate().filter(|(_, exercise)| exercise.answered);
        let exercises = exercises.map(|(column, exercise)| work(row, column, exercise)).collect::<String>();
        let notes: String = grade.notes.iter().map(|one| format!("<li>{}</li>\n", note(one))).collect();
        let email = if grade.student.email.is_empty() { String::new() } else { format!(", {}", escape(&grade.student.email)) };
        format!(
            "<details id=\"s{row}\"><summary><b>{}</b>: {}</summary>\n<p class=\"quiet\">{}{email}. {}</p>\n<ul>{notes}</ul>\n{exercises}</details>\n",
            escape(grade.student.shown()),
            escape(&result(grade)),
            escape(&grade.student.id),
            escape(&grade.submission),
        )
    });
    format!("<section>\n<h2>Each student's work</h2>\n{}</section>\n", all.collect::<String>())
}

fn work(row: usize, column: usize, exercise: &ExerciseGrade) -> String {
    let badge = Badge::of(exercise);
    let points =
        exercise.points.map_or_else(|| "not graded".to_owned(), |points| format!("{points} of {}", exercise.most));
    let wrong = exercise.checks.iter().filter(|check| check.report.status != Status::Pass);
    let wrong: String = wrong
        .map(|check| {
            let hidden = if check.hidden { " (hidden)" } else { "" };
            format!(
                "<li>{}{hidden}<br>expected <code>{}</code>, seen <code>{}</code></li>\n",
                line(&check.report.words),
                escape(&check.report.expected),
                escape(check.report.seen.trim())
            )
        })
        .collect();
    format!(
        "<h3 id=\"s{row}e{column}\">{} {}. {}: {points}</h3>\n<ul>{wrong}</ul>\n{}",
        badge.sign,
        column + 1,
        escape(&exercise.title),
        commands(&exercise.commands)
    )
}

fn commands(all: &[Ran]) -> String {
    if all.is_empty() {
        return String::new();
    }
    let all = all.iter().take(crate::limits::SHOWN_COMMANDS).map(|ran| {
        let end = match &ran.end {
            End::Exit(0) => String::new(),
            End::Exit(code) => format!("\n[exit code {code}]"),
            End::TimedOut(seconds) => format!("\n[timed out after {seconds} s]"),
            End::Flooded(_) => "\n[stopped: too much output]".to_owned(),
            End::Stopped(why) => format!("\n[stopped: {why}]"),
        };
        let output = cut(ran.output.trim_end(), MAX_OUTPUT_CHARS);
        let output = if output.is_empty() { output } else { format!("\n{output}") };
        escape(&format!("{}$ {}{output}{end}\n", ran.node, cut(&ran.command, MAX_OUTPUT_CHARS)))
    });
    format!("<pre>{}</pre>\n", all.collect::<String>())
}
