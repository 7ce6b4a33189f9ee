//! The teacher's live web page: who needs help, which steps the class is on, and each student's progress.
//!
//! The page is complete when it loads, and then polls for [changes](Room::changes) every two seconds. Anything shown by
//! colour is also shown by a symbol and a word.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use serde_json::{Value, json};

use super::help::{Call, Why};
use super::message::{Mark, StepStatus};
use super::{Position, Presence, Room, Student};
use crate::report::html::{commas, live_page, message, render};

/// The maximum number of stuck students to list. A teacher couldn't visit more.
const MAX_STUCK_SHOWN: usize = 8;
/// The maximum number of steps in the sentence that tells the teacher which steps most students are on.
const MAX_BUSIEST_STEPS: usize = 3;
const STYLE: &str = concat!(include_str!("../report/teacher.css"), include_str!("room.css"));
const KEY: [(&str, &str, &str); 6] = [
    ("solved", "✓", "solved"),
    ("unsolved", "✗", "tried, not yet solved"),
    ("partly", "?", "used a hint"),
    ("skipped", "○", "solution shown by `swarmlab solve`"),
    ("", "–", "moved on without solving"),
    ("here", "•", "current step"),
];

impl Room {
    /// Renders the teacher's web page. `join` is the command that students type to join the class.
    pub fn page(&self, join: &str, now: i64) -> String {
        let join =
            html! { p.join { "Students type " code id="join" { (join) } " " button id="copy" hidden { "copy" } } };
        self.page_with(&render(join), "", "", now)
    }

    /// Like [`page`](Self::page), with other HTML in the header, `more` at the end, and a style sheet for both. None of these is
    /// escaped. A button with `data-post` posts to that path, after asking any question in its `data-confirm`.
    pub fn page_with(&self, header: &str, more: &str, style: &str, now: i64) -> String {
        let names = self.names();
        let body = html! {
            header {
                h1 { (self.plan.title) }
                ul.facts id="facts" { (facts(self)) }
                (Html::from_already_escaped(header.to_owned()))
                p.tools hidden { label { input id="board" type="checkbox"; " hide names, for the projector" } }
                p id="trouble" role="alert" {}
                p id="news" role="status" {}
            }
            main data-version=(self.version()) {
                section.named { h2 { "Who needs help" } div id="help" { (help(self, now)) } }
                section {
                    h2 { "Class progress" }
                    div id="most" { (busiest_steps(self)) }
                    p.find.named hidden {
                        label for="find" { "Find" }
                        input id="find" type="search" autocomplete="off";
                        label for="order" { "Order" }
                        select id="order" {
                            option value="name" { "by name" }
                            option value="place" { "by progress, lowest first" }
                        }
                    }
                    div.map.room role="region" aria-label="Students and steps" tabindex="0" {
                        table id="map" {
                            thead id="head" { (header_row(self)) }
                            tbody.named id="rows" { @for student in self.students() { (row(self, &names, student)) } }
                        }
                    }
                    p.key.named {
                        @for (class, sign, meaning) in KEY { span class=(class) { (sign) " " (message(meaning)) } }
                        "Steps with a bold number are exercises."
                    }
                    details { summary { "Step titles" } div id="steps" { (step_table(self)) } }
                }
                (Html::from_already_escaped(more.to_owned()))
            }
        };
        live_page(&self.plan.title, &format!("{STYLE}{style}"), include_str!("room.js"), &render(body))
    }

    /// Returns what an open web page needs to catch up from version `since` of the room's state: the whole summary, and
    /// the rows of the students who have changed.
    pub fn changes(&self, since: u64, now: i64) -> Value {
        let names = self.names();
        let all = self.students();

        // If the page's version is higher than the room's, the page was loaded from an earlier class, so send
        // everything.
        let since = if since > self.version() { 0 } else { since };
        let changed = all.iter().filter(|student| student.changed > since);
        let rows: Vec<Value> =
            changed.map(|student| json!([student.number, render(row(self, &names, student))])).collect();
        let hands = self.calls(now).into_iter().filter(|call| call.why == Why::Hand);

        json!({
            "version": self.version(),
            "parts": {
                "facts": render(facts(self)), "help": render(help(self, now)), "most": render(busiest_steps(self)),
                "head": render(header_row(self)), "steps": render(step_table(self)),
            },
            "order": all.iter().map(|student| student.number).collect::<Vec<_>>(),
            "rows": rows,
            "hands": hands.filter_map(|call| names.get(&call.student.number)).collect::<Vec<_>>(),
        })
    }

    /// Returns the room's state as JSON, for scripts.
    pub fn document(&self, now: i64) -> Value {
        let names = self.names();
        let needs_help: BTreeSet<u32> = self.calls(now).iter().map(|call| call.student.number).collect();
        let students = self.students().into_iter().map(|student| {
            self.student_document(student, names.get(&student.number), needs_help.contains(&student.number), now)
        });

        let steps = self.plan.steps.iter().zip(self.crowd()).map(|(plan_step, crowd)| {
            json!({
                "chapter": plan_step.chapter,
                "id": plan_step.step,
                "title": plan_step.name(),
                "here": crowd.here,
                "solved": crowd.solved,
            })
        });

        json!({
            "format_version": 1,
            "title": self.plan.title,
            "here": self.present(),
            "students": students.collect::<Vec<_>>(),
            "steps": steps.collect::<Vec<_>>(),
        })
    }

    fn student_document(&self, student: &Student, name: Option<&String>, needs_help: bool, now: i64) -> Value {
        let step_id = |at: usize| self.plan.steps.get(at).map(|plan_step| plan_step.step.clone());
        let marks = student.marks.iter().filter_map(|(at, mark)| Some((step_id(*at)?, json!(mark))));
        let current = if let Position::At(at) = student.position { step_id(at) } else { None };

        json!({
            "number": student.number,
            "name": name,
            "presence": format!("{:?}", student.presence).to_lowercase(),
            "at": current,
            "seconds": now - student.since,
            "solved": student.solved(),
            "hand": student.hand_since().is_some(),
            "needs_help": needs_help,
            "steps": marks.collect::<serde_json::Map<_, _>>(),
        })
    }
}

/// Renders the header of the grid of students and steps. A bar shows the number of students on each step.
fn header_row(room: &Room) -> Html {
    let crowd = room.crowd();
    let largest = crowd.iter().map(|step| step.here).max().unwrap_or(0).max(1);
    html! {
        tr {
            th.named scope="col" { "student" }
            th.named scope="col" { "at" }
            @for (step, crowd) in room.plan.steps.iter().zip(&crowd) {
                th scope="col" title=(step.name()) {
                    span.bar style=(format!("--n:{:.2}", crowd.here as f64 / largest as f64)) {
                        @if crowd.here > 0 { (crowd.here) }
                    }
                    @if step.exercise { b { (step.label) } } @else { (step.label) }
                }
            }
        }
    }
}

fn step_table(room: &Room) -> Html {
    html! {
        table {
            thead { tr { @for title in ["step", "here now", "solved by"] { th scope="col" { (title) } } } }
            tbody {
                @for (step, crowd) in room.plan.steps.iter().zip(room.crowd()) {
                    tr { th scope="row" { (step.name()) } td { (crowd.here) } td { (crowd.solved) } }
                }
            }
        }
    }
}

fn facts(room: &Room) -> Html {
    let count = |wanted: &dyn Fn(&Student) -> bool| room.students.iter().filter(|student| wanted(student)).count();
    let facts = [
        (room.present(), "here", true),
        (count(&|student| student.hand_since().is_some()), "with a hand up", false),
        (count(&|student| student.position == Position::Through), "finished", false),
        (count(&|student| matches!(student.position, Position::Elsewhere(_))), "in another chapter", false),
        (count(&|student| student.presence == Presence::Silent), "not responding", false),
        (count(&|student| student.presence == Presence::Gone), "gone", false),
    ];
    let shown = facts.iter().filter(|(count, _, always)| *always || *count > 0);
    html! { @for (count, word, _) in shown { li { b { (count) } " " (word) } } }
}

/// Describes in one sentence which steps most students are on.
fn busiest_steps(room: &Room) -> Html {
    let mut steps: Vec<(usize, usize)> = room.crowd().iter().map(|step| step.here).enumerate().collect();
    steps.retain(|(_, count)| *count > 0);
    steps.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    steps.truncate(MAX_BUSIEST_STEPS);
    let name = |(at, count): &(usize, usize)| html! { (room.plan.name(*at)) " (" (count) ")" };
    match steps.as_slice() {
        [] => html! { p.quiet { "No student has started a step yet." } },
        [first] => html! { p { "All students are at " b { (name(first)) } "." } },
        [first, rest @ ..] => {
            html! { p { "Most students are at " b { (name(first)) } ", then " (commas(rest.iter().map(name))) "." } }
        }
    }
}

fn help(room: &Room, now: i64) -> Html {
    let names = room.names();
    let calls = room.calls(now);
    let (hands, stuck): (Vec<&Call<'_>>, Vec<&Call<'_>>) = calls.iter().partition(|call| call.why == Why::Hand);
    let shown = hands.iter().chain(stuck.iter().take(MAX_STUCK_SHOWN));
    html! {
        @if calls.is_empty() {
            p.quiet { "Nobody right now." }
        } @else {
            ol.calls { @for call in shown { (help_item(room, &names, call, now)) } }
            @if stuck.len() > MAX_STUCK_SHOWN {
                p.quiet { (stuck.len() - MAX_STUCK_SHOWN) " more students seem to be stuck." }
            }
        }
    }
}

fn help_item(room: &Room, names: &BTreeMap<u32, String>, call: &Call<'_>, now: i64) -> Html {
    let number = call.student.number;
    let name = names.get(&number).map_or("", String::as_str);
    let details = efforts(call.student.here());
    let (class, why) = match call.why {
        Why::Hand => ("hand", "hand up for "),
        Why::Tried(_) | Why::Long => ("stuck", "on this step for "),
    };

    html! {
        li class=(class) {
            b { (name) } " " span.why { (why) (format_duration(now - call.since)) } " "
            span.step {
                @match &call.student.position {
                    Position::At(at) => (room.plan.name(*at)),
                    Position::Through => "finished",
                    Position::Elsewhere(chapter) => (chapter),
                }
                @if !details.is_empty() { " " span.quiet { "(" (details.join(", ")) ")" } }
            }
            @if call.why == Why::Hand {
                " "
                button id={ "h" (number) } data-helped=(number) aria-label={ "Mark " (name) " as helped" } {
                    "Mark as helped"
                }
            }
        }
    }
}

/// Describes a student's failed checks and hints on one step.
fn efforts(mark: Mark) -> Vec<String> {
    let mut phrases = Vec::new();
    match mark.tries {
        0 => {}
        1 => phrases.push("tried once".to_owned()),
        tries => phrases.push(format!("tried {tries} times")),
    }
    match mark.hints {
        0 => {}
        1 => phrases.push("a hint".to_owned()),
        hints => phrases.push(format!("{hints} hints")),
    }
    phrases
}

/// Formats a duration coarsely, to be read at a glance.
fn format_duration(seconds: i64) -> String {
    match seconds / 60 {
        ..1 => "a moment".to_owned(),
        minutes @ 1..60 => format!("{minutes} min"),
        minutes => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

fn row(room: &Room, names: &BTreeMap<u32, String>, student: &Student) -> Html {
    let (label, position) = match &student.position {
        Position::At(at) => (room.plan.steps.get(*at).map_or("", |step| step.label.as_str()), *at),
        Position::Through => ("all done", room.plan.steps.len()),
        Position::Elsewhere(chapter) => (chapter.as_str(), 0),
    };
    let note = match (student.hand_since().is_some(), student.presence) {
        (true, _) => Some(("up", "hand")),
        (_, Presence::Here) => None,
        (_, Presence::Silent) => Some(("quiet", "silent")),
        (_, Presence::Gone) => Some(("quiet", "gone")),
    };

    html! {
        tr id={ "r" (student.number) } data-place=(position) {
            th scope="row" {
                (names.get(&student.number).map_or("", String::as_str))
                @if let Some((class, word)) = note { " " span class=(class) { (word) } }
            }
            td { (label) }
            @for at in 0..room.plan.steps.len() {
                @let here = student.position == Position::At(at);
                @let (class, sign) = cell_style(student.marks.get(&at).copied().unwrap_or_default(), here);
                @let class = if here { format!("{class} here") } else { class.to_owned() };
                td class=[(!class.is_empty()).then_some(class)] { (sign) }
            }
        }
    }
}

/// Returns the CSS class and symbol of a cell.
fn cell_style(mark: Mark, here: bool) -> (&'static str, &'static str) {
    match mark {
        Mark { is: StepStatus::Solved, .. } => ("solved", "✓"),
        Mark { is: StepStatus::Shown, .. } => ("skipped", "○"),
        Mark { is: StepStatus::Passed, .. } => ("", "–"),
        Mark { tries: 1.., .. } => ("unsolved", "✗"),
        Mark { hints: 1.., .. } => ("partly", "?"),
        _ if here => ("", "•"),
        _ => ("", ""),
    }
}
