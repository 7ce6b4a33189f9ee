//! The teacher's live page: who needs help, where the class is, and each student's progress.
//!
//! The page is complete when it loads, and then polls for [changes](Room::changes) every two seconds. Symbols and words
//! repeat everything that colours show.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::help::{Call, Why};
use super::message::{Mark, StepStatus};
use super::{Position, Presence, Room, Student};
use crate::report::html::{escape, line as marked, live_page};

/// The maximum number of stuck students to list. A teacher couldn't visit more.
const MAX_STUCK_SHOWN: usize = 8;
/// The number of busiest steps to name.
const MAX_BUSIEST_STEPS: usize = 3;
const STYLE: &str = concat!(include_str!("../report/teacher.css"), include_str!("room.css"));
const KEY: [(&str, &str, &str); 6] = [
    ("solved", "✓", "solved"),
    ("unsolved", "✗", "tried, not yet solved"),
    ("partly", "?", "used a hint"),
    ("skipped", "○", "shown by `solve`"),
    ("", "–", "passed by"),
    ("here", "•", "current step"),
];
const BOLD: &str = "Steps with a bold number are exercises.";

impl Room {
    /// Renders the page. `join` is the command that students type.
    pub fn page(&self, join: &str, now: i64) -> String {
        let parts = Parts::new(self, now);
        let names = self.names();
        let rows: String = self.students().into_iter().map(|one| row(self, &names, one)).collect();
        let key = KEY.map(|(class, sign, word)| format!("<span class=\"{class}\">{sign} {}</span>", marked(word)));
        let body = format!(
            "<header>\n<h1>{title}</h1>\n<ul class=\"facts\" id=\"facts\">{facts}</ul>\n\
             <p class=\"join\">Students type <code id=\"join\">{join}</code> <button id=\"copy\" hidden>copy</button></p>\n\
             <p class=\"tools\" hidden><label><input id=\"board\" type=\"checkbox\"> hide names, for the projector</label></p>\n\
             <p id=\"trouble\" role=\"alert\"></p>\n<p id=\"news\" role=\"status\"></p>\n</header>\n\
             <main data-version=\"{version}\">\n<section class=\"named\">\n<h2>Who needs help</h2>\n<div id=\"help\">{help}</div>\n</section>\n\
             <section>\n<h2>Where the class is</h2>\n<div id=\"most\">{most}</div>\n\
             <p class=\"find named\" hidden><label for=\"find\">Find</label><input id=\"find\" type=\"search\" autocomplete=\"off\">\
             <label for=\"order\">Order</label><select id=\"order\"><option value=\"name\">by name</option><option value=\"place\">furthest behind first</option></select></p>\n\
             <div class=\"map room\" role=\"region\" aria-label=\"Students and steps\" tabindex=\"0\">\n<table id=\"map\">\n\
             <thead id=\"head\">{head}</thead>\n<tbody id=\"rows\" class=\"named\">\n{rows}</tbody>\n</table>\n</div>\n\
             <p class=\"key named\">{key}{BOLD}</p>\n<details><summary>The steps by name</summary><div id=\"steps\">{steps}</div></details>\n</section>\n</main>\n",
            title = escape(&self.plan.title),
            join = escape(join),
            version = self.version(),
            facts = parts.facts,
            help = parts.help,
            most = parts.most,
            head = parts.head,
            steps = parts.steps,
            key = key.concat(),
        );
        live_page(&self.plan.title, STYLE, include_str!("room.js"), &body)
    }

    /// Returns the update for a page that shows version `since`: all summary parts, and the rows that have changed.
    pub fn changes(&self, since: u64, now: i64) -> Value {
        let parts = Parts::new(self, now);
        let names = self.names();
        let all = self.students();
        // A version from the future must belong to an earlier class.
        let since = if since > self.version() { 0 } else { since };
        let changed = all.iter().filter(|one| one.changed > since);
        let rows: Vec<Value> = changed.map(|one| json!([one.number, row(self, &names, one)])).collect();
        let hands = self.calls(now).into_iter().filter(|call| call.why == Why::Hand);
        json!({
            "version": self.version(),
            "parts": {
                "facts": parts.facts, "help": parts.help, "most": parts.most, "head": parts.head, "steps": parts.steps,
            },
            "order": all.iter().map(|one| one.number).collect::<Vec<_>>(),
            "rows": rows,
            "hands": hands.filter_map(|call| names.get(&call.student.number)).collect::<Vec<_>>(),
        })
    }

    /// Returns the room's state as JSON, for scripts.
    pub fn document(&self, now: i64) -> Value {
        let names = self.names();
        let calls: BTreeMap<u32, Call<'_>> =
            self.calls(now).into_iter().map(|call| (call.student.number, call)).collect();
        let student = |one: &Student| {
            let marks =
                one.marks.iter().filter_map(|(at, mark)| Some((self.plan.steps.get(*at)?.step.clone(), json!(mark))));
            json!({
                "number": one.number, "name": names.get(&one.number), "presence": format!("{:?}", one.presence).to_lowercase(),
                "at": match &one.position { Position::At(at) => self.plan.steps.get(*at).map(|plan_step| plan_step.step.clone()), _ => None },
                "seconds": now - one.since, "solved": one.solved(), "hand": one.hand_since().is_some(),
                "needs_help": calls.contains_key(&one.number), "steps": marks.collect::<serde_json::Map<_, _>>(),
            })
        };
        let steps = self.plan.steps.iter().zip(self.crowd()).map(|(plan_step, crowd)| {
            json!({ "chapter": plan_step.chapter, "id": plan_step.step, "title": plan_step.name(), "here": crowd.here, "solved": crowd.solved })
        });
        json!({
            "format_version": 1, "title": self.plan.title, "here": self.present(),
            "students": self.students().into_iter().map(student).collect::<Vec<_>>(),
            "steps": steps.collect::<Vec<_>>(),
        })
    }
}

/// The parts of the page that are rendered again for every update.
struct Parts {
    facts: String,
    help: String,
    most: String,
    head: String,
    steps: String,
}

impl Parts {
    fn new(room: &Room, now: i64) -> Self {
        let crowd = room.crowd();
        let largest = crowd.iter().map(|step| step.here).max().unwrap_or(0).max(1);
        let steps = || room.plan.steps.iter().zip(&crowd);
        let head: String = steps()
            .map(|(plan_step, crowd)| {
                // Student counts are small enough to be exact as floats.
                let height = crowd.here as f64 / largest as f64;
                let count = if crowd.here > 0 { crowd.here.to_string() } else { String::new() };
                let label = escape(&plan_step.label);
                let label = if plan_step.exercise { format!("<b>{label}</b>") } else { label };
                let title = escape(&plan_step.name());
                format!("<th scope=\"col\" title=\"{title}\"><span class=\"bar\" style=\"--n:{height:.2}\">{count}</span>{label}</th>")
            })
            .collect();
        let list: String = steps()
            .map(|(plan_step, crowd)| {
                let title = escape(&plan_step.name());
                format!("<tr><th scope=\"row\">{title}</th><td>{}</td><td>{}</td></tr>\n", crowd.here, crowd.solved)
            })
            .collect();
        Self {
            facts: facts(room),
            help: help(room, now),
            most: most(room, &crowd.iter().map(|step| step.here).collect::<Vec<_>>()),
            head: format!(
                "<tr><th scope=\"col\" class=\"named\">student</th><th scope=\"col\" class=\"named\">at</th>{head}</tr>"
            ),
            steps: format!(
                "<table><thead><tr><th scope=\"col\">step</th><th scope=\"col\">here now</th><th scope=\"col\">solved by</th></tr></thead>\n\
                 <tbody>\n{list}</tbody></table>"
            ),
        }
    }
}

fn facts(room: &Room) -> String {
    let count = |wanted: &dyn Fn(&Student) -> bool| room.students.iter().filter(|one| wanted(one)).count();
    let facts = [
        (room.present(), "here", true),
        (count(&|one| one.hand_since().is_some()), "with a hand up", false),
        (count(&|one| one.position == Position::Through), "finished", false),
        (count(&|one| matches!(one.position, Position::Elsewhere(_))), "in another chapter", false),
        (count(&|one| one.presence == Presence::Silent), "not responding", false),
        (count(&|one| one.presence == Presence::Gone), "gone", false),
    ];
    let shown = facts.iter().filter(|(count, _, always)| *always || *count > 0);
    shown.map(|(count, word, _)| format!("<li><b>{count}</b> {word}</li>")).collect()
}

/// Describes in one sentence which steps most students are on.
fn most(room: &Room, here: &[usize]) -> String {
    let mut positions: Vec<usize> =
        (0..here.len()).filter(|at| here.get(*at).is_some_and(|count| *count > 0)).collect();
    positions.sort_by_key(|at| (here.get(*at).map(|count| std::cmp::Reverse(*count)), *at));
    let name = |at: &usize| format!("{} ({})", escape(&room.plan.name(*at)), here.get(*at).copied().unwrap_or(0));
    let positions: Vec<String> = positions.iter().take(MAX_BUSIEST_STEPS).map(name).collect();
    match positions.as_slice() {
        [] => "<p class=\"quiet\">Nobody is at a step yet.</p>".to_owned(),
        [first] => format!("<p>All are at <b>{first}</b>.</p>"),
        [first, rest @ ..] => format!("<p>Most are at <b>{first}</b>, then {}.</p>", rest.join(", ")),
    }
}

fn help(room: &Room, now: i64) -> String {
    let names = room.names();
    let calls = room.calls(now);
    let (hands, stuck): (Vec<&Call<'_>>, Vec<&Call<'_>>) = calls.iter().partition(|call| call.why == Why::Hand);
    let shown = hands
        .iter()
        .chain(stuck.iter().take(MAX_STUCK_SHOWN))
        .map(|call| line(room, &names, call, now))
        .collect::<String>();
    match (shown.is_empty(), stuck.len().saturating_sub(MAX_STUCK_SHOWN)) {
        (true, _) => "<p class=\"quiet\">Nobody right now.</p>".to_owned(),
        (_, 0) => format!("<ol class=\"calls\">\n{shown}</ol>"),
        (_, more) => {
            format!("<ol class=\"calls\">\n{shown}</ol>\n<p class=\"quiet\">{more} more seem to be stuck.</p>")
        }
    }
}

fn line(room: &Room, names: &BTreeMap<u32, String>, call: &Call<'_>, now: i64) -> String {
    let number = call.student.number;
    let name = escape(names.get(&number).map_or("", String::as_str));
    let elapsed = format_duration(now - call.since);
    let mark = call.student.here();
    let times = |count: u32, one: &str, many: &str| match count {
        0 => None,
        1 => Some(one.to_owned()),
        count => Some(many.replace('#', &count.to_string())),
    };
    let tried = times(mark.tries, "tried once", "tried # times");
    let details: Vec<String> = tried.into_iter().chain(times(mark.hints, "a hint", "# hints")).collect();
    let details = if details.is_empty() {
        String::new()
    } else {
        format!(" <span class=\"quiet\">({})</span>", details.join(", "))
    };
    let (class, why) = match call.why {
        Why::Hand => ("hand", format!("hand up for {elapsed}")),
        Why::Tried(_) | Why::Long => ("stuck", format!("on this step for {elapsed}")),
    };
    let position = match &call.student.position {
        Position::At(at) => escape(&room.plan.name(*at)),
        Position::Through => "finished".to_owned(),
        Position::Elsewhere(chapter) => escape(chapter),
    };
    let button = match call.why {
        Why::Hand => format!(
            " <button id=\"h{number}\" data-helped=\"{number}\" aria-label=\"Mark {name} as helped\">Mark as helped</button>"
        ),
        _ => String::new(),
    };
    format!(
        "<li class=\"{class}\"><b>{name}</b> <span class=\"why\">{why}</span> <span class=\"step\">{position}{details}</span>{button}</li>\n"
    )
}

/// Formats a duration coarsely, to be read at a glance.
fn format_duration(seconds: i64) -> String {
    match seconds / 60 {
        ..1 => "a moment".to_owned(),
        minutes @ 1..60 => format!("{minutes} min"),
        minutes => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

fn row(room: &Room, names: &BTreeMap<u32, String>, one: &Student) -> String {
    let name = escape(names.get(&one.number).map_or("", String::as_str));
    let (at, position) = match &one.position {
        Position::At(at) => {
            (room.plan.steps.get(*at).map_or_else(String::new, |plan_step| escape(&plan_step.label)), *at)
        }
        Position::Through => ("all done".to_owned(), room.plan.steps.len()),
        Position::Elsewhere(chapter) => (escape(chapter), 0),
    };
    let cells = (0..room.plan.steps.len()).map(|at| {
        let here = one.position == Position::At(at);
        let (class, sign) = cell_style(one.marks.get(&at).copied().unwrap_or_default(), here);
        match (class, here) {
            ("", false) => format!("<td>{sign}</td>"),
            (_, false) => format!("<td class=\"{class}\">{sign}</td>"),
            (_, true) => format!("<td class=\"{class} here\">{sign}</td>"),
        }
    });
    let note = match (one.hand_since().is_some(), one.presence) {
        (true, _) => " <span class=\"up\">hand</span>",
        (_, Presence::Here) => "",
        (_, Presence::Silent) => " <span class=\"quiet\">silent</span>",
        (_, Presence::Gone) => " <span class=\"quiet\">gone</span>",
    };
    format!(
        "<tr id=\"r{}\" data-place=\"{position}\"><th scope=\"row\">{name}{note}</th><td>{at}</td>{}</tr>\n",
        one.number,
        cells.collect::<String>()
    )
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
