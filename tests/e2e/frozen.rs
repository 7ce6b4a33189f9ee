//! Tests that an assignment keeps the tasks that it was handed out with, whatever today's book says.
#![allow(clippy::unwrap_used)]

use std::fs;

use classroom::assignment::Book;

use crate::support::{Account, users};

/// The files are compiled in because the tests also run as a user who can't read the checkout.
macro_rules! fixtures {
    ($($path:literal,)*) => { &[$(($path, include_bytes!(concat!("../fixtures/frozen-1/", $path)))),*] };
}

const FIXTURES: &[(&str, &[u8])] = fixtures![
    "assignment/assignment.toml",
    "assignment/frozen.json",
    "handout/assignment.toml",
    "handout/exercises/book.frozen",
    "handout/sheet.md",
];

const SHEET_0_1_0: &str = include_str!("../fixtures/release-0.1.0/handout/sheet.md");
const SHEET_0_2_0: &str = include_str!("../fixtures/release-0.2.0/handout/sheet.md");

/// Returns a teacher's account with the assignment `hw`.
fn teacher(exercises: &str) -> Account {
    let account = Account::new(users().pop().unwrap());
    account.write(
        "hw/assignment.toml",
        format!("format_version = 1\nid = 'hw'\ntitle = 'Homework'\nexercise = [{exercises}]"),
    );
    account
}

#[test]
fn a_frozen_chapter_sets_up_and_grades_in_place_of_todays() {
    needs!(Namespaces);
    let mut account = Account::new(users().pop().unwrap());
    for (path, content) in FIXTURES {
        account.write(path, content);
    }

    account.cwd = account.home.join("handout");
    account.expect("start", 0, &["/lab/word"]);
    account.expect("shell manager1 -- cp /lab/word /root/first", 0, &[]);
    account.expect("check", 0, &[]);
    account.expect("start second", 0, &[]);
    account.expect("shell manager1 -- cp /root/first /root/second", 0, &[]);
    account.expect("status", 0, &["done      1"]);
    account.expect("submit --student ada --yes --no-replay", 0, &[]);
    account.expect("stop --discard", 0, &[]);

    account.expect("grade hw-ada.zip --assignment ../assignment --trusted", 0, &["2 of 2"]);
}

#[test]
fn a_sheet_of_0_1_0_is_graded_against_what_it_asked() {
    needs!(Namespaces);
    let account = teacher("{ id = 'key', from = 'chapter-8/from-file', points = 9 }");
    account.write("hw/roster.csv", "id\nada\nbob\n");
    let answer = "manager1$ docker secret create --label team=web session-key /lab/session.key";
    account.write(
        "hw/in/ada.md",
        format!("- Edition: `e28e540c`\n- Student: ada\n\n```console {{step=key}}\n{answer}\n```\n"),
    );

    account.expect("grade hw/in --trusted", 0, &["1 solved", "release 0.1.0"]);
    account.expect("class update hw --dry-run", 0, &["key: checks", "key: text"]);
    assert!(!account.home.join("hw/frozen.json").exists());
}

#[test]
fn every_chapter_of_an_earlier_release_can_be_handed_out_and_updated() {
    // One exercise from each chapter, in the book's order.
    let exercises = [
        "scale-web",
        "join-fourth",
        "restart-never",
        "database",
        "move",
        "alias",
        "free",
        "from-file",
        "unnoticed",
        "write",
        "dead-weight",
        "throw-out",
        "who",
        "stable",
        "translate",
        "open",
    ];
    let tables = exercises.iter().zip(1..).map(|(step, n)| format!("{{ id = 'e{n}', from = 'chapter-{n}/{step}' }},"));
    let account = teacher(&tables.collect::<String>());
    account.expect("class update hw", 2, &["--release"]);

    // An old handout shows which release the assignment came from.
    account.write("hw/handout/old/sheet.md", SHEET_0_1_0);
    account.expect("class handout hw", 0, &["release 0.1.0"]);
    account.expect("class update hw --release 0.2.0", 0, &["e8: checks"]);
}

#[test]
fn handouts_of_two_releases_need_a_decision() {
    let account = teacher("{ from = 'chapter-8/from-file', weights = [3] }");
    account.write("hw/handout/ada/sheet.md", SHEET_0_1_0);
    account.write("hw/handout/bob/sheet.md", SHEET_0_2_0);
    account.expect("class ci hw --for github", 2, &["0.2.0 or 0.1.0"]);

    account.expect("class update hw --release 0.1.0", 0, &[]);
    account.expect("class update hw --release 0.2.0", 0, &["+ 3, 3, 3"]);
}

#[test]
fn a_handouts_chapter_has_no_answers_and_must_be_intact() {
    let account = teacher("{ from = 'chapter-3/workers-only' }");
    account.expect("class handout hw", 0, &["frozen.json"]);

    let path = account.home.join("hw/handout/hw").join(Book::FILE);
    let packed = fs::read(&path).unwrap();
    let source = Book::unpack(Some(&packed)).unwrap().source("chapter-3").unwrap();
    assert!(source.examples().values().all(|examples| examples.answers.is_empty()));
    let steps = source.parse(true).unwrap().steps;
    assert!(steps.iter().flat_map(|step| &step.solution).all(|command| command.line == "true"));

    fs::write(&path, &packed[..packed.len() / 2]).unwrap();
    account.expect("start --labs hw/handout/hw", 2, &["book.frozen", "damaged"]);
    fs::remove_file(&path).unwrap();
    account.expect("start --labs hw/handout/hw", 2, &["book.frozen", "missing"]);
}
