//! A small class of students for tests. Its assignment has exercises from the book, and a custom exercise whose values
//! differ per student.
#![allow(dead_code, clippy::unwrap_used)]

pub mod made_up;

use classroom::assignment::{Assignment, Edition};
use classroom::{Files, Roster};
use lab::Source;

macro_rules! fixture {
    ($path:literal) => {
        ($path, include_str!(concat!("../fixtures/class/", $path)))
    };
}

pub const FOLDER: &[(&str, &str)] = &[
    fixture!("assignment.toml"),
    fixture!("roster.csv"),
    fixture!("exercises/teahouse/chapter.md"),
    fixture!("exercises/teahouse/lab.toml"),
    fixture!("exercises/teahouse/fixtures/note.txt"),
    ("secret.txt", "correct horse battery staple\n"),
];

/// Returns the real chapter 3 of the book.
pub fn book() -> Vec<Source> {
    vec![Source {
        id: "chapter-3".into(),
        chapter_path: "book/src/chapter-3.md".into(),
        chapter: include_str!("../../../../book/src/chapter-3.md").into(),
        lab_path: "labs/chapter-3/lab.toml".into(),
        lab: include_str!("../../../../labs/chapter-3/lab.toml").into(),
    }]
}

/// Returns the assignment folder, with `from` replaced by `to` in all files.
pub fn folder(from: &str, to: &str) -> Files {
    let mut files = Files::new();
    for (path, text) in FOLDER {
        let text = if from.is_empty() { (*text).to_owned() } else { text.replace(from, to) };
        files.add("folder", path, text.into_bytes()).unwrap();
    }
    files
}

pub fn assignment() -> Assignment {
    static READ: std::sync::OnceLock<Assignment> = std::sync::OnceLock::new();
    READ.get_or_init(|| Assignment::read(&folder("", ""), &book()).unwrap_or_else(|found| panic!("{found:#?}"))).clone()
}

pub fn edition(student: &str) -> Edition {
    assignment().edition_of(student).unwrap()
}

pub fn roster() -> Roster {
    Roster::read("roster.csv", folder("", "").get("roster.csv").unwrap()).0
}
