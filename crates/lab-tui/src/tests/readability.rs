//! Tests that every exercise, hint and message can be read in a small window.

use std::sync::Arc;

use lab::{Status, StepKind, StepProgress};
use pulldown_cmark::{Event, Parser};

use super::{model, press, render, report_all};
use crate::model::Model;
use crate::theme::UNICODE;
use lab_learner::active_lab::mismatch::Mismatch;
use lab_learner::watcher::event::WatchEvent;
use lab_runner::content::Content;

const SIZES: [(u16, u16); 2] = [(80, 24), (120, 30)];

/// Keeps only letters and digits, so that text compares equal however it is wrapped and framed.
fn letters(text: &str) -> String {
    text.chars().filter(|c| c.is_alphanumeric()).collect()
}

#[track_caller]
fn assert_shows(screen: &str, markdown: &str) {
    let shown = letters(screen);
    for event in Parser::new(markdown) {
        if let Event::Text(text) | Event::Code(text) | Event::InlineHtml(text) = event {
            // The cells of a table wrap side by side, so only their words stay together.
            let separator = if text.contains('|') { ' ' } else { '\n' };
            for part in text.split(separator) {
                assert!(shown.contains(&letters(part)), "no {part:?} on\n{screen}");
            }
        }
    }
}

/// Opens the details and scrolls to their end. Returns each line once.
fn read_details(model: &mut Model, size: (u16, u16)) -> String {
    press(model, "^G m");
    let mut read = String::new();
    loop {
        let screen = render(model, size, &UNICODE);
        let rows: Vec<&str> = screen.lines().skip(1).collect();
        if !screen.contains("↓ more") {
            return read + &rows.join("\n");
        }
        read = format!("{read}{}\n", rows[0]);
        press(model, "Down");
    }
}

fn assert_readable(model: &mut Model, size: (u16, u16)) {
    let step = model.step().clone();
    report_all(model, Status::Fail);

    // A hint is shown in full without any scrolling.
    for (number, hint) in (1..).zip(&step.hints) {
        press(model, "^G h");
        model.hinted(model.at, number);
        assert_shows(&render(model, size, &UNICODE), &format!("Hint {number} of {}. {hint}", step.hints.len()));
    }

    let details = read_details(model, size);
    let checks = step.checks.iter().map(|check| &check.words);
    for text in checks.chain(&step.hints).chain([&step.task]) {
        assert_shows(&details, text);
    }
}

#[test]
fn every_exercise_and_hint_of_the_book_is_readable() {
    let checkout = Content::Folder(concat!(env!("CARGO_MANIFEST_DIR"), "/../..").into());
    for (_, lab) in checkout.all().unwrap() {
        let lab = Arc::new(lab);
        for step in lab.steps.iter().filter(|step| step.kind == StepKind::Exercise || !step.hints.is_empty()) {
            for size in SIZES {
                let progress = vec![StepProgress::default(); lab.steps.len()];
                assert_readable(&mut Model::new(lab.clone(), progress, step.number - 1), size);
            }
        }
    }
}

#[test]
fn a_hint_that_is_larger_than_the_window_is_shown_from_its_start_and_scrolls() {
    let words: Vec<String> = (0..600).map(|number| format!("word{number}")).collect();
    let hint = format!("Type this:\n\n```text\n{}\n```", words.join(" "));
    for size in SIZES {
        let mut model = model();
        Arc::make_mut(&mut model.lab).steps[0].hints = vec![hint.clone()];

        press(&mut model, "^G h");
        model.hinted(0, 1);
        assert_shows(&render(&mut model, size, &UNICODE), "Hint 1 of 1. Type this: word0");
        assert_shows(&read_details(&mut model, size), &hint);
    }
}

#[test]
fn a_message_is_shown_in_full_or_says_how_to_read_the_rest() {
    for size in SIZES {
        for focus in ["^G", "^G Esc"] {
            let mut model = model();
            press(&mut model, focus);
            let mismatch = Mismatch { missing: vec!["The service `shop` is missing.".into()], changed: Vec::new() };
            model.on_watch_event(WatchEvent::Mismatch(0, mismatch.explain()));
            for part in ["shop is missing.", "Ctrl-G L"] {
                assert_shows(&render(&mut model, size, &UNICODE), part);
            }

            let long = "The lab can't be reached. ".repeat(100);
            model.on_watch_event(WatchEvent::Error(long.clone()));
            assert_shows(&render(&mut model, size, &UNICODE), "Ctrl-G m shows");
            assert_shows(&read_details(&mut model, size), &long);
        }
    }
}

#[test]
fn the_help_fits_a_standard_terminal() {
    let mut model = model();
    press(&mut model, "^G ?");
    let screen = render(&mut model, SIZES[0], &UNICODE);
    for (_, description) in crate::keys::HELP.iter().flat_map(|(_, entries)| *entries) {
        assert_shows(&screen, description);
    }
}
