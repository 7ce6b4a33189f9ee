//! What the teacher's page shows of a hosted class, besides the live class's progress.

use std::time::Duration;

use classroom::csv;
use classroom::report::html::page;
use maud::{Html, html};
use serde_json::{Value, json};

use super::{STYLE, minutes};
use crate::host::{Host, Live};
use crate::links::key_of;
use crate::store::Member;
use lab_learner::hosted::{Clock, Visitor};
use lab_learner::progress_file::student::now;

/// Renders the whole page.
pub fn dashboard(host: &Host, state: &Live) -> String {
    let [(_, summary), (_, seats)] = parts(host, state);
    let header = html! { (access(host, state)) div id="summary" { (Html::from_already_escaped(summary)) } };
    let more =
        html! { section.named.seating { h2 { "Seats" } div id="seats" { (Html::from_already_escaped(seats)) } } };
    state.saved.room.page_with(&header.into_string(), &more.into_string(), STYLE, now())
}

/// Returns the parts of the page that change, by their elements' ids.
pub fn parts(host: &Host, state: &Live) -> [(&'static str, String); 2] {
    [("summary", summary(host, state).into_string()), ("seats", seats(host, state).into_string())]
}

/// Returns a student's link.
pub fn link(host: &Host, member: &Member) -> String {
    format!("{}/{}", host.url, member.key)
}

/// Returns the joining code as it's shown.
pub fn code(state: &Live) -> String {
    let (first, second) = state.saved.code.split_at(state.saved.code.len() / 2);
    format!("{first}-{second}")
}

fn access(host: &Host, state: &Live) -> Html {
    let key = &state.saved.key;
    html! {
        @if host.material.students.is_empty() {
            p.join { "Students open " code { (host.url) } " and enter " code { (code(state)) } }
        }
        p.named {
            "Personal links: " a href={ "/" (key) "/links" } { "cards to print" } ", or "
            a href={ "/" (key) "/links.csv" } download="links.csv" { "a table for a mail merge" } "."
        }
    }
}

fn summary(host: &Host, state: &Live) -> Html {
    let count = |is_wanted: &dyn Fn(usize) -> bool| state.saved.enrolled().filter(|(seat, _)| is_wanted(*seat)).count();
    let running = count(&|seat| state.desks[seat].status.is_running);
    let waiting = count(&|seat| state.position(seat).is_some());
    let everyone = count(&|_| true);
    let left = |seat| if let Some(Clock::Running(seconds)) = state.clock(seat) { Some(seconds) } else { None };
    let soonest = state.saved.enrolled().filter_map(|(seat, _)| left(seat)).min();

    html! {
        @for problem in state.problems.values() { p.problem.named role="alert" { (problem) } }
        @match (&state.exam, soonest) {
            (None, _) => p.quiet {
                (running) " of at most " (host.labs) " labs are running."
                @if waiting > 0 { " " span.flag { (waiting) " waiting for room" } }
            },
            (Some(exam), _) if state.saved.timer.elapsed_ms.is_none() => p.exam.quiet-room {
                span { b { (running) " of " (everyone) } " clusters are ready." }
                span { b { (count(&|seat| state.desks[seat].is_waiting())) " of " (everyone) } " students have their link open." }
                @if let Some(starts) = exam.starts {
                    @let wait = Duration::try_from(jiff::Timestamp::now().duration_until(starts)).ok();
                    span { "The exam starts " (wait.map_or("once all are".to_owned(), |wait| format!("in {}", minutes(wait)))) "." }
                }
                button.primary id="start" data-post="start" data-confirm="Start the exam for everyone? This can't be undone." { "Start the exam" }
            },
            (Some(_), Some(seconds)) => p.exam {
                span { b { (minutes(Duration::from_secs(seconds))) } " left" }
                span { (count(&|seat| left(seat).is_some())) " of " (everyone) " still have time." }
            },
            (Some(_), None) if count(&|seat| state.is_settled(seat)) < everyone => p.exam { "Time is up. The last clusters are being judged." },
            (Some(_), None) => p.exam.quiet-room {
                span { b { "The exam is over." } " Run " code { "swarmlab mark" } " in its folder." }
                @if state.saved.has_debriefs { span { "The debriefs are released, for as long as the class is open." } } @else {
                    button id="debriefs" data-post="debriefs" data-confirm="Show every student their verdicts and the solutions?" { "Release the debriefs" }
                }
            },
        }
    }
}

/// Says in a few words what a seat is doing.
fn activity(state: &Live, seat: usize) -> &'static str {
    let desk = &state.desks[seat];
    let has_come = state.saved.members[seat].has_come;
    match state.clock(seat) {
        Some(Clock::Over) if !has_come => "absent",
        Some(Clock::Over) if state.is_settled(seat) => "handed in",
        Some(Clock::Over) => "being judged",
        Some(Clock::Waiting) if desk.status.is_running && desk.is_waiting() => "ready, and here",
        Some(Clock::Waiting) if desk.status.is_running => "ready",
        _ if state.position(seat).is_some() => "in the queue",
        _ if desk.status.ticket.is_some() && !desk.status.is_running => "preparing",
        _ if !has_come => "hasn't come",
        _ if desk.pages[Visitor::Student as usize] == 0 => "not connected",
        _ if desk.status.is_running => "working",
        _ => "reading",
    }
}

fn seats(host: &Host, state: &Live) -> Html {
    let is_exam = host.material.exam.is_some();
    html! {
        table.seats {
            thead { tr { th { "student" } th { "seat" } @if is_exam { th { "time left" } } th {} } }
            tbody { @for (seat, member) in state.saved.enrolled() { (seat_row(state, seat, member)) } }
        }
    }
}

fn seat_row(state: &Live, seat: usize, member: &Member) -> Html {
    let name = member.student.shown();
    let clock = state.clock(seat);
    let visit =
        |visitor, label| html! { a href={ "/" (key_of(&state.saved, seat, visitor)) } target="_blank" { (label) } };
    html! {
        tr {
            th scope="row" { (name) @if name != member.student.id { " " span.quiet { (member.student.id) } } }
            td {
                (activity(state, seat))
                @if member.browsers.len() > 1 { " " span.flag { (member.browsers.len()) " browsers" } }
                @if let Some(trouble) = &state.desks[seat].status.trouble { p.problem { (trouble) } }
            }
            @if let Some(clock) = clock {
                td { @match clock {
                    Clock::Waiting => (minutes(state.exam.iter().map(|exam| exam.length_for(&member.student.id)).sum())),
                    Clock::Running(seconds) => (minutes(Duration::from_secs(seconds))),
                    Clock::Over => "",
                } }
            }
            td {
                @if matches!(clock, None | Some(Clock::Running(_))) {
                    (visit(Visitor::Watcher, "Watch")) (visit(Visitor::Helper, "Open"))
                }
                button id={ "revoke" (seat) } data-post={ "revoke/" (seat) }
                    data-confirm={ "Give " (name) " a new link? The old one stops working, and their work stays." } { "New link" }
            }
        }
    }
}

/// Returns the seats as JSON, for scripts.
pub fn seats_document(host: &Host, state: &Live) -> Value {
    let seat = |(seat, member): (usize, &Member)| {
        json!({
            "number": seat,
            "id": member.student.id,
            "link": link(host, member),
            "activity": activity(state, seat),
            "browsers": member.browsers.len(),
            "clock": state.clock(seat),
            "trouble": state.desks[seat].status.trouble,
        })
    };
    state.saved.enrolled().map(seat).collect()
}

/// Renders a card for each student, to print and cut apart.
pub fn cards(host: &Host, state: &Live) -> String {
    let title = &host.material.plan.title;
    let body = html! {
        p.screen { "Print this page, and give each student their card. Whoever has a link works as that student." }
        div.cards {
            @for (_, member) in state.saved.enrolled() {
                section { h2 { (member.student.shown()) } p.quiet { (title) } p { code { (host.url) "/" wbr; (grouped(&member.key)) } } }
            }
        }
    };
    page(&format!("Links for {title}"), STYLE, "", &body.into_string())
}

/// Puts hyphens into a key, for a student who has to type it.
fn grouped(key: &str) -> String {
    Vec::from_iter(key.as_bytes().chunks(5).map(String::from_utf8_lossy)).join("-")
}

/// Renders the links as CSV.
pub fn links_table(host: &Host, state: &Live) -> String {
    let row = |(_, member): (usize, &Member)| {
        csv::row(
            [&member.student.id, &member.student.name, &member.student.email, &link(host, member)].map(String::as_str),
        )
    };
    format!(
        "\u{feff}{}{}",
        csv::row(["id", "name", "email", "link"]),
        String::from_iter(state.saved.enrolled().map(row))
    )
}
