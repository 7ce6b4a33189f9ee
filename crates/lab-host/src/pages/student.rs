//! What a student sees outside the workbench: joining, waiting for an exam, and its end.

use classroom::assignment::Exercise;
use classroom::report::html::{from_markdown, line, live_page};
use lab::Status;
use maud::{Html, html};

use super::{STYLE, minutes};
use crate::host::Host;
use lab_learner::hosted::Clock;
use lab_learner::hosted::exam::{Record, Verdict};

const NOTICE: &str = "Your lab runs on your teacher's machine. Your teacher sees your progress, and can look at your workbench. \
                      The page tells you when they do.";

/// Renders the form for the joining code. `own` is the key and the name of the seat that this browser already has.
pub fn joining(title: &str, own: Option<(&str, &str)>) -> String {
    let body = html! {
        main.text {
            h1 { (title) }
            @if let Some((key, name)) = own { p { a href={ "/" (key) } { "Continue as " (name) } ", or join as someone else." } }
            form {
                label { "The code from your teacher" input name="code" required autocomplete="off" spellcheck="false"; }
                label { "Your name" input name="name" required autocomplete="name"; }
                p.problem role="alert" {}
                button { "Join" }
            }
            p.quiet { (NOTICE) }
        }
    };
    live_page(title, STYLE, include_str!("joining.js"), &body.into_string())
}

/// Renders the page before or after a student's exam. Before it, the page has nothing of the tasks.
pub fn outside_exam(host: &Host, seat: usize, key: &str) -> String {
    let state = host.lock();
    let student = &state.saved.members[seat].student;
    let is_waiting = state.clock(seat) == Some(Clock::Waiting);
    let debrief = (state.saved.has_debriefs && state.is_settled(seat))
        .then(|| debrief(host, &state.saved.seat(&host.dir, seat), &student.id));
    let title = &host.material.plan.title;

    let body = html! {
        main.text.long[debrief.is_some()] data-poll={ "/" (key) "/live/open" } {
            h1 { (title) }
            p { b { (student.shown()) } }
            @if let Some(exam) = state.exam.as_ref().filter(|_| is_waiting) {
                p role="status" { "The exam hasn't started. Keep this page open, and your tasks will appear by themselves." }
                p { "You will have " (minutes(exam.length_for(&student.id))) "." }
                p.quiet { (NOTICE) }
            } @else if let Some(debrief) = debrief {
                (debrief)
            } @else {
                p role="status" { "Your exam is over. Your clusters and your saved answers are handed in for you, so you can close this page." }
                p.quiet { "If your teacher releases the debriefs, you will find yours at the same link." }
            }
        }
    };
    live_page(title, STYLE, include_str!("waiting.js"), &body.into_string())
}

fn debrief(host: &Host, seat: &lab_sandbox::seat::Seat, student: &str) -> Html {
    let edition = host.material.class.as_ref().and_then(|class| class.assignment.edition_of(student).ok());
    let record = Record::read(&seat.dir).unwrap_or_default();
    html! {
        p.quiet { "This is what the checks found. Your teacher may still change your mark." }
        @for (at, exercise) in edition.iter().flat_map(|edition| &edition.exercises).enumerate() {
            h2 { (at + 1) ". " (exercise.title) }
            (task_debrief(exercise, record.verdicts.get(&exercise.id)))
        }
    }
}

fn task_debrief(exercise: &Exercise, verdict: Option<&Verdict>) -> Html {
    let step = exercise.step();
    let reports = || verdict.iter().flat_map(|verdict| &verdict.result.checks);
    let has_passed = |id: &str| reports().any(|one| one.id == id && one.status == Status::Pass);
    let is_untried = |id: &str| reports().any(|one| one.id == id && one.is_untried());
    html! {
        details { summary { "The task" } (Html::from_already_escaped(from_markdown(&step.task))) }
        @match verdict {
            None => p { "You didn't open this task." },
            Some(verdict) if verdict.result.trouble.is_some() => p { "Your teacher marks this task by hand." },
            Some(_) => ul.checks {
                @for check in exercise.checks.iter().filter(|one| !one.hidden).map(|one| &one.check) {
                    @let words = Html::from_already_escaped(line(&check.words));
                    @if has_passed(&check.id) {
                        li.solved { "✓ " (words) }
                    } @else if is_untried(&check.id) {
                        li.quiet { "○ " (words) " Not checked, because an earlier check failed." }
                    } @else {
                        li.unsolved { "✗ " (words) }
                    }
                }
                @if exercise.checks.iter().any(|one| one.hidden && !has_passed(&one.check.id) && !is_untried(&one.check.id)) {
                    li.unsolved { "✗ A hidden check failed." }
                }
            },
        }
        @if !step.hints.is_empty() {
            h3 { "The way to it" }
            ol { @for hint in &step.hints { li { (Html::from_already_escaped(line(hint))) } } }
        }
        h3 { "One solution" }
        pre { code { @for command in &step.solution { (command.node) "$ " (command.line) "\n" } } }
    }
}
