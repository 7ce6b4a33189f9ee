//! Renders the start and the end of each sitting, and lists all sittings for the sidebar.

use std::ops::Range;

use lab::{Lab, Sitting};
use maud::{Html, html};
use serde_json::{Value, json};

use super::render::{hide_from_markdown, inline, unquoted};

/// A sitting with its chapter.
pub(super) struct Entry<'l> {
    pub lab: &'l Lab,
    pub sitting: &'l Sitting,
}

impl Entry<'_> {
    fn anchor(&self) -> String {
        format!("sitting-{}", self.sitting.number.replace('.', "-"))
    }

    fn address(&self) -> String {
        format!("{}.html#{}", self.lab.id, self.anchor())
    }

    fn to_json(&self) -> Value {
        let Sitting { number, core, minutes, question, .. } = self.sitting;
        json!({
            "chapter": self.lab.id, "anchor": self.anchor(), "number": number, "core": core, "minutes": minutes,
            "question": question.replace('`', ""),
        })
    }
}

/// Returns the HTML that replaces the quotes in the chapter `text` of `lab`.
pub(super) fn replacements(text: &str, lab: &Lab, course: &[Entry<'_>]) -> Vec<(Range<usize>, String)> {
    let mut parts = Vec::new();
    for (index, entry) in course.iter().enumerate().filter(|(_, entry)| entry.lab.id == lab.id) {
        parts.push((entry.sitting.opener.clone(), opener(entry)));
        if let Some(range) = entry.sitting.stop.clone() {
            parts.push((range.clone(), stop(&text[range], entry, &course[index + 1..])));
        }
    }
    parts.into_iter().map(|(range, markup)| (range, hide_from_markdown(markup) + "\n")).collect()
}

/// Returns the hidden element from which the theme's script builds the sidebar's list.
pub(super) fn index(course: &[Entry<'_>]) -> String {
    let all: Value = course.iter().map(Entry::to_json).collect();
    hide_from_markdown(html! { div.lab-course hidden data-sittings=(all) {} })
}

fn opener(entry: &Entry<'_>) -> Html {
    let sitting = entry.sitting;
    html! {
        div.lab-sitting.lab-core[sitting.core] id=(entry.anchor()) data-first=(sitting.steps[0]) {
            p.lab-facts { b { "Sitting " (sitting.number) } " · " (sitting.path()) " · " (sitting.minutes) " minutes" }
            p.lab-topic { (inline(&sitting.question)) }
            p.lab-try { "To begin here, run " code { "swarmlab learn " (sitting.number) } }
        }
    }
}

/// Links to the next sitting and, if that leaves the core path, to where the path continues.
fn stop(quote: &str, entry: &Entry<'_>, later: &[Entry<'_>]) -> Html {
    let core = later.iter().find(|next| next.sitting.core);
    let following = later.first().filter(|next| next.lab.id == entry.lab.id && next.sitting.core == entry.sitting.core);
    let deeper = later.iter().find(|next| !next.sitting.core).filter(|next| is_on_offer(entry, next));
    let link = |next: &Entry<'_>| html! { a href=(next.address()) { (next.sitting.number) " " (inline(&next.sitting.question)) } };

    // The next opener is directly below, unless the path leaves the page.
    let just_continues = following.is_some();
    html! {
        div.lab-stop {
            p { (inline(&unquoted(quote))) }
            @if !just_continues {
                @if let Some(next) = core {
                    p.lab-facts { "Next on the core path: " (link(next)) }
                } @else if entry.sitting.core {
                    p.lab-facts { b { "You've reached the end of the core path." } }
                }
                @if let Some(next) = deeper { p.lab-facts { "Going deeper: " (link(next)) } }
            }
        }
    }
}

/// Returns whether to offer a deeper sitting after `entry`. A reader on the core path is offered only their chapter's.
fn is_on_offer(entry: &Entry<'_>, deeper: &Entry<'_>) -> bool {
    !entry.sitting.core || entry.sitting.rank().first() == deeper.sitting.rank().first()
}
