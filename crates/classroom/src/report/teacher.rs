//! The teacher's report: a standalone HTML page that works offline.
//!
//! It lists the items that need attention, a grid of students and exercises, the most common mistakes, and each
//! student's work. Anything shown by colour is also shown by a symbol and a word.

use std::borrow::Cow;
use std::collections::BTreeMap;

use lab::{Diagnostic, Status};
use maud::{Html, html};

use super::html::{commas, message, page, render};
use super::mistakes::mistakes;
use super::{Badge, ClassGrades, Results, ending, result};
use crate::Points;
use crate::grade::{ExerciseGrade, Grade, Ran, Standing};
use crate::submission::FileRecord;
use crate::text::cut;

/// The maximum number of characters of output shown per command. The limit is low because the teacher's report covers a
/// whole class. Each student's own report shows more.
const MAX_OUTPUT_CHARS: usize = 400;

/// The teacher's report lists the items that need attention. Such a list is initially collapsed if its HTML is longer
/// than this many bytes.
const MAX_OPEN_LIST: usize = 4000;

/// Renders the teacher's page.
pub fn html(class: &ClassGrades) -> String {
    html_with(&with_distinct_names(class), html! {})
}

/// Like [`html()`], but also shows the warnings, the remarks and what became of each file.
pub fn html_of(results: &Results) -> String {
    let class = &*with_distinct_names(&results.class);
    let rows = rows(class);
    let unresolved = results.files.iter().filter(|file| file.needs_attention);
    let file_item = |file: &FileRecord| html! { li { code { (file.path) } ": " (message(&file.describe())) } };

    let extra = html! {
        @if !results.warnings.is_empty() || !results.questions.is_empty() || !results.is_complete() {
            section {
                h2 { "Before you publish the grades" }
                ul {
                    @for file in unresolved { (file_item(file)) }
                    @for text in results.questions.iter().chain(&results.warnings) { li { (message(text)) } }
                }
            }
        }
        @if !results.messages.is_empty() {
            section {
                h2 { "Messages from students" }
                ul { @for (id, text) in &results.messages { li { (student_link(&rows, id)) ": " (text) } } }
            }
        }
        @if !results.matches.is_empty() {
            section {
                h2 { "Answers with the same words" }
                p.quiet { "This alone shows nothing, because an exercise may have only one natural solution." }
                ul {
                    @for found in &results.matches {
                        @let about = class.assignment.exercises.iter().find(|exercise| exercise.id == found.exercise);
                        li {
                            (about.map_or(&found.exercise, |about| &about.title))
                            @if found.with_book { ", as in the book's solution: " } @else { ", as each other: " }
                            (commas(found.students.iter().map(|id| student_link(&rows, id))))
                        }
                    }
                }
            }
        }
        @if !results.remarks.is_empty() {
            section {
                h2 { "Extensions, groups and adjustments" }
                ul { @for (id, remarks) in &results.remarks { li { (student_link(&rows, id)) ": " (remarks.join(" ")) } } }
            }
        }
        section { details { summary { "All files " b { "(" (results.files.len()) ")" } } ul { @for file in &results.files { (file_item(file)) } } } }
    };
    html_with(class, extra)
}

/// Adds their ids to the names of namesakes.
fn with_distinct_names(class: &ClassGrades) -> Cow<'_, ClassGrades> {
    let mut by_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (row, grade) in class.grades.iter().enumerate() {
        by_name.entry(grade.student.shown()).or_default().push(row);
    }

    let mut distinct = Cow::Borrowed(class);
    for row in by_name.into_values().filter(|rows| rows.len() > 1).flatten() {
        let student = &mut distinct.to_mut().grades[row].student;
        student.name = format!("{} ({})", student.shown(), student.id);
    }
    distinct
}

fn html_with(class: &ClassGrades, extra: Html) -> String {
    let about = &class.assignment;
    let body = html! {
        header {
            h1 { (about.title) }
            @if !about.due.is_empty() { p.quiet { "Due " (about.due) } }
            (facts(class))
        }
        main { (extra) (needs_attention(class)) (grid(class)) (common_mistakes(class)) (students(class)) }
    };
    page(&about.title, include_str!("teacher.css"), include_str!("teacher.js"), &render(body))
}

fn facts(class: &ClassGrades) -> Html {
    let handed_in = class.grades.iter().filter(|grade| !grade.submission.is_empty()).count();

    html! {
        ul.facts {
            li { b { (handed_in) } " of " (class.grades.len()) " handed in" }
            @if let Some((average, median)) = average_and_median(class) {
                li { b { (average) } " of " (class.assignment.most) " points on average" }
                li { "half have " b { (median) } " or more" }
            }
        }
    }
}

/// Returns the average and the median of the graded students' points, or `None` if no student is graded.
fn average_and_median(class: &ClassGrades) -> Option<(Points, Points)> {
    let mut points: Vec<u32> = class
        .grades
        .iter()
        .filter(|grade| grade.standing == Standing::Graded)
        .filter_map(|grade| grade.points)
        .map(Points::in_hundredths)
        .collect();
    points.sort_unstable();
    let median = *points.get(points.len() / 2)?;

    let sum: u64 = points.iter().copied().map(u64::from).sum();
    let count = points.len() as u64;
    let rounded_average = u32::try_from((sum + count / 2) / count).unwrap_or(u32::MAX);
    Some((Points::hundredths(rounded_average), Points::hundredths(median)))
}

/// Each student's row number and grade, by id.
type Rows<'a> = BTreeMap<&'a str, (usize, &'a Grade)>;

fn rows(class: &ClassGrades) -> Rows<'_> {
    class.grades.iter().enumerate().map(|(row, grade)| (grade.student.id.as_str(), (row, grade))).collect()
}

/// Returns a link to a student's work.
fn student_link(rows: &Rows<'_>, id: &str) -> Html {
    match rows.get(id) {
        Some((row, grade)) => html! { a href={ "#s" (row) } { (grade.student.shown()) } },
        None => html! { (id) },
    }
}

fn note(note: &Diagnostic) -> Html {
    html! {
        code { (note.file) ":" (note.line) } " " (message(&note.found)) ". Expected: " (message(&note.expected))
        @if let Some(help) = &note.help { " (" (message(help)) ")" }
        "."
    }
}

/// Renders the items that need the teacher's attention.
fn needs_attention(class: &ClassGrades) -> Html {
    let rows = rows(class);
    let mut lists = vec![
        ("Technical problem: grade these again", per_student(class, &rows, technical_problem)),
        ("Unreadable submissions: ask these students to resubmit", per_student(class, &rows, why_unreadable)),
        (
            "Answers that match another student's version of the exercises",
            per_student(class, &rows, |grade| other_variant(grade, &rows)),
        ),
        ("Suspiciously similar", similar(class, &rows)),
        ("Stuck: several failed attempts", stuck(class, &rows)),
        ("Late", per_student(class, &rows, lateness)),
        ("Problems with submissions", per_student(class, &rows, problems)),
        ("Other problems", class.notes.iter().map(note).collect()),
    ];
    lists.retain(|(_, items)| !items.is_empty());

    html! {
        @if !lists.is_empty() {
            section {
                h2 { "Needs your attention" }
                @for (title, items) in &lists {
                    @let list = html! { @for item in items { li { (item) } } }.into_string();
                    details open[list.len() < MAX_OPEN_LIST] {
                        summary { (title) " " b { "(" (items.len()) ")" } }
                        ul { (Html::from_already_escaped(list)) }
                    }
                }
            }
        }
    }
}

/// Lists the items that `describe` returns for each grade, each after a link to the student.
fn per_student<I: IntoIterator<Item = Html>>(
    class: &ClassGrades,
    rows: &Rows<'_>,
    describe: impl Fn(&Grade) -> I,
) -> Vec<Html> {
    let mut lines = Vec::new();
    for grade in &class.grades {
        for item in describe(grade) {
            lines.push(html! { (student_link(rows, &grade.student.id)) ": " (item) });
        }
    }
    lines
}

fn technical_problem(grade: &Grade) -> Option<Html> {
    let why = grade.exercises.iter().find_map(|exercise| exercise.trouble.as_deref());
    (grade.standing == Standing::Trouble).then(|| html! { (why.unwrap_or_default()) })
}

fn why_unreadable(grade: &Grade) -> Option<Html> {
    (grade.standing == Standing::Unreadable).then(|| grade.notes.first().map(note).unwrap_or_default())
}

fn other_variant(grade: &Grade, rows: &Rows<'_>) -> Option<Html> {
    if grade.fits.is_empty() {
        return None;
    }
    let owners = grade.fits.iter().take(5).map(|id| student_link(rows, id));
    Some(html! { "the answers use values from the version of the exercises that was given to " (commas(owners)) })
}

fn similar(class: &ClassGrades, rows: &Rows<'_>) -> Vec<Html> {
    let similar = class.alike.iter().map(|alike| {
        let [first, second] = &alike.students;
        html! {
            (student_link(rows, first)) " and " (student_link(rows, second)) ": " (alike.percent) "% overlap between their sheets (unusual text counts more than common text)"
            details { summary { "the most unusual lines that both students wrote" } pre { @for line in &alike.lines { (line) "\n" } } }
        }
    });
    similar.collect()
}

fn stuck(class: &ClassGrades, rows: &Rows<'_>) -> Vec<Html> {
    let stuck = class.stuck.iter().map(|stuck| {
        let exercise = class.assignment.exercises.iter().find(|exercise| exercise.id == stuck.exercise);
        let title = exercise.map_or(&stuck.exercise, |exercise| &exercise.title);
        html! { (student_link(rows, &stuck.student)) ": " (title) ", " (stuck.attempts) " times" }
    });
    stuck.collect()
}

fn lateness(grade: &Grade) -> Option<Html> {
    let late = grade.late.as_ref()?;
    Some(html! { (late.shown()) ", " @if late.closed { "not accepted" } @else { (late.percent) "%" } })
}

fn problems(grade: &Grade) -> Vec<Html> {
    if grade.standing == Standing::Unreadable { Vec::new() } else { grade.notes.iter().map(note).collect() }
}

fn grid(class: &ClassGrades) -> Html {
    let exercises = &class.assignment.exercises;
    let key =
        [("solved", "✓"), ("partly", "◐"), ("unsolved", "✗"), ("unanswered", "–"), ("trouble", "!"), ("skipped", "○")];

    html! {
        section {
            h2 { "Students and exercises" }
            p.key { @for (word, sign) in key { span class=(word) { (sign) " " (word) } } }
            p.find hidden {
                label for="find" { "Find" }
                input id="find" type="search" autocomplete="off";
                span id="found" role="status" {}
            }
            div.map role="region" aria-label="Students and exercises" tabindex="0" {
                table id="map" {
                    thead { tr {
                        th scope="col" { "student" }
                        th scope="col" { "points" }
                        @for (column, exercise) in exercises.iter().enumerate() {
                            th scope="col" title=(exercise.title) { (column + 1) span.title { ". " (exercise.title) } }
                        }
                    } }
                    tbody { @for (row, grade) in class.grades.iter().enumerate() { (grid_row(row, grade)) "\n" } }
                    tfoot { tr {
                        th scope="row" { "solved by" }
                        td {}
                        @for column in 0..exercises.len() { td { (solved_by(class, column)) } }
                    } }
                }
            }
        }
    }
}

/// Returns the number of students who solved the exercise in `column`.
fn solved_by(class: &ClassGrades, column: usize) -> usize {
    let solved = |grade: &&Grade| grade.exercises.get(column).is_some_and(|graded| graded.status == Status::Pass);
    class.grades.iter().filter(solved).count()
}

fn grid_row(row: usize, grade: &Grade) -> Html {
    let name = grade.student.shown();
    let result = result(grade);
    let points = match grade.standing {
        Standing::Graded => grade.points.unwrap_or_default().to_string(),
        Standing::Trouble => "!".to_owned(),
        Standing::Unreadable => "?".to_owned(),
        Standing::Missing => "–".to_owned(),
    };
    let sort = grade.points.map_or(-1, |points| i64::from(points.in_hundredths()));

    html! {
        tr {
            th scope="row" data-sort=(name) { a href={ "#s" (row) } { (name) } }
            td data-sort=(sort) { a href={ "#s" (row) } title=(result) aria-label={ (name) ": " (result) } { (points) } }
            @for (column, exercise) in grade.exercises.iter().enumerate() { (cell(row, column, exercise)) }
        }
    }
}

fn cell(row: usize, column: usize, exercise: &ExerciseGrade) -> Html {
    let badge = Badge::of(exercise);
    let sort =
        exercise.points.map_or(-1, |points| i64::from(points.in_hundredths()) * 2 + i64::from(exercise.answered));
    let points = match exercise.points {
        Some(points) if exercise.answered => format!(" {points}"),
        _ => String::new(),
    };
    let title = format!("{}: {}", exercise.title, badge.word);
    // An unanswered exercise has no section of its own to link to.
    let link = if exercise.answered { format!("#s{row}e{column}") } else { format!("#s{row}") };

    html! {
        td class=(badge.word) data-sort=(sort) {
            a href=(link) title=(title) aria-label={ (title) (points) } { (badge.sign) (points) }
        }
    }
}

fn common_mistakes(class: &ClassGrades) -> Html {
    let rows = rows(class);
    let all = mistakes(class);
    let title = |at: usize| class.assignment.exercises.get(at).map_or("", |exercise| exercise.title.as_str());

    html! {
        @if !all.is_empty() {
            section {
                h2 { "What went wrong most often" }
                @for mistake in all.iter().take(20) {
                    details {
                        summary {
                            b { (lab::count(mistake.count, "student")) }
                            ", " (mistake.exercise + 1) ". " (title(mistake.exercise)) ": " (message(mistake.words))
                        }
                        @for example in &mistake.examples {
                            h3 { (student_link(&rows, &example.grade.student.id)) }
                            p { "Seen: " code { (example.check.report.seen.trim()) } }
                            (commands(&example.exercise.commands))
                        }
                    }
                }
            }
        }
    }
}

fn students(class: &ClassGrades) -> Html {
    html! {
        section {
            h2 { "Each student's work" }
            @for (row, grade) in class.grades.iter().enumerate() {
                details id={ "s" (row) } {
                    summary { b { (grade.student.shown()) } ": " (result(grade)) }
                    p.quiet {
                        (grade.student.id)
                        @if !grade.student.email.is_empty() { ", " (grade.student.email) }
                        ". " (grade.submission)
                    }
                    ul { @for diagnostic in &grade.notes { li { (note(diagnostic)) } } }
                    @for (column, exercise) in grade.exercises.iter().enumerate() {
                        @if exercise.answered { (exercise_details(row, column, exercise)) }
                    }
                }
                "\n"
            }
        }
    }
}

fn exercise_details(row: usize, column: usize, exercise: &ExerciseGrade) -> Html {
    html! {
        h3 id={ "s" (row) "e" (column) } {
            (Badge::of(exercise).sign) " " (column + 1) ". " (exercise.title) ": "
            @if let Some(points) = exercise.points { (points) " of " (exercise.most) } @else { "not graded" }
        }
        ul {
            @for check in exercise.checks.iter().filter(|check| check.report.status != Status::Pass) {
                li {
                    (message(&check.report.words)) @if check.hidden { " (hidden)" }
                    br;
                    "expected " code { (check.report.expected) } ", seen " code { (check.report.seen.trim()) }
                }
            }
        }
        (commands(&exercise.commands))
    }
}

fn commands(all: &[Ran]) -> Html {
    let shown: String = all.iter().take(crate::limits::SHOWN_COMMANDS).map(transcript).collect();
    html! { @if !all.is_empty() { pre { (shown) } } }
}

fn transcript(ran: &Ran) -> String {
    let end = ending(&ran.end).map(|end| format!("\n{end}")).unwrap_or_default();
    let output = cut(ran.output.trim_end(), MAX_OUTPUT_CHARS);
    let output = if output.is_empty() { output } else { format!("\n{output}") };
    format!("{}$ {}{output}{end}\n", ran.node, cut(&ran.command, MAX_OUTPUT_CHARS))
}
