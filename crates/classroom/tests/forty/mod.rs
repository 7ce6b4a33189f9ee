//! The synthetic class in `tests/fixtures/forty`: its assignment, the students' submissions and their expected grades.
//!
//! Some tests grade this class on real clusters, and others use no cluster. This module depends only on `classroom`,
//! `lab`, `toml` and `serde`, so that other crates can include it with `#[path]`.
#![allow(dead_code, clippy::unwrap_used)]

use std::collections::BTreeMap;

use classroom::assignment::Assignment;
use classroom::sheet::{self, Typed};
use classroom::submission::{Content, Entry, RawSubmission};
use classroom::{Files, archive, due, variant};
use lab::Source;
use serde::Deserialize;

macro_rules! fixture {
    ($path:literal) => {
        ($path, include_str!(concat!("../fixtures/forty/", $path)))
    };
}

const FOLDER: &[(&str, &str)] = &[
    fixture!("assignment.toml"),
    fixture!("secret.txt"),
    fixture!("exercises/shop/chapter.md"),
    fixture!("exercises/shop/lab.toml"),
];

/// One student's entry in the `class.toml` fixture.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Student {
    pub id: String,
    pub name: String,
    /// A description of what is special about this student's answers.
    pub why: String,
    pub once: Option<String>,
    pub mailer: Option<String>,
    pub coupons: Option<String>,
    pub shop: Option<String>,
    /// How the submission is packaged or corrupted. The default is a single sheet.
    #[serde(rename = "as", default)]
    pub form: String,
    /// If set, the answers are written with this other student's placeholder values, as if copied from that student.
    pub of: Option<String>,
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    #[serde(default)]
    pub hints: BTreeMap<String, u32>,
    pub submitted: Option<String>,
    /// The expected check results, by exercise.
    pub holds: Option<String>,
    pub points: Option<f64>,
    /// The expected grading status. Defaults to `graded`.
    pub standing: Option<String>,
    /// For copied answers, the student that the report should name as their likely source.
    pub fits: Option<String>,
    /// Text that one of the submission's diagnostics must contain.
    pub says: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Right {
    once: String,
    mailer: String,
    coupons: String,
    shop: String,
    holds: String,
    points: f64,
}

#[derive(Debug, Deserialize)]
struct Class {
    right: Right,
    student: Vec<Student>,
}

/// Returns the students. Any answer that `class.toml` omits defaults to the correct answer.
pub fn students() -> Vec<Student> {
    let Class { right, student } = toml::from_str(include_str!("../fixtures/forty/class.toml")).unwrap();
    let whole = |student: Student| Student {
        once: student.once.or(Some(right.once.clone())),
        mailer: student.mailer.or(Some(right.mailer.clone())),
        coupons: student.coupons.or(Some(right.coupons.clone())),
        shop: student.shop.or(Some(right.shop.clone())),
        holds: student.holds.or(Some(right.holds.clone())),
        points: student.points.or(student.standing.is_none().then_some(right.points)),
        standing: student.standing.or(Some("graded".into())),
        ..student
    };
    student.into_iter().map(whole).collect()
}

/// Returns the assignment folder, including the roster.
pub fn folder() -> Files {
    let mut files = Files::new();
    for (path, text) in FOLDER {
        files.add("forty", path, text.as_bytes().to_vec()).unwrap();
    }
    let rows = students().into_iter().map(|one| format!("\"{}\";{}\r\n", one.name.replace('"', "\"\""), one.id));
    let roster = format!("\u{feff}Name;Student ID\r\n{}", rows.collect::<String>());
    files.add("forty", "roster.csv", roster.into_bytes()).unwrap();
    files
}

/// Returns the student's submission, or `None` if they submit nothing.
pub fn parcel(student: &Student, assignment: &Assignment) -> Option<RawSubmission> {
    let edition = assignment.edition_of(&student.id).unwrap();
    let values = assignment.values(student.of.as_ref().unwrap_or(&student.id));
    let answers =
        [("once", &student.once), ("mailer", &student.mailer), ("coupons", &student.coupons), ("shop", &student.shop)];
    let answers = answers
        .into_iter()
        .map(|(id, lines)| (id.to_owned(), typed(lines.as_deref().unwrap_or_default(), &values)))
        .collect();
    let text = sheet::write(assignment, &edition, Some(&student.id), &answers, &student.hints);

    let mut files = Files::new();
    files.add("", "sheet.md", text.clone().into_bytes()).unwrap();
    for (path, text) in &student.files {
        files.add("", path, variant::fill(text, &values).into_bytes()).unwrap();
    }

    let (extension, content) = package(student, text, &files)?;
    let submitted = student.submitted.as_deref().unwrap_or("2026-10-05T12:00:00Z");
    Some(RawSubmission { name: format!("{}{extension}", student.id), submitted: due::moment(submitted), content })
}

/// Packages or damages a student's work as the fixture says, and returns its file extension and content. `text` is the
/// sheet, and `files` has the sheet and its attachments.
fn package(student: &Student, text: String, files: &Files) -> Option<(&'static str, Content)> {
    Some(match student.form.as_str() {
        "" => (".md", Content::File(text.into_bytes())),
        "zip" => (".zip", Content::File(archive::pack("forty", files))),
        "folder" => {
            let entries = files.iter().map(|(path, content)| (path.to_owned(), Entry::File(content.to_vec())));
            ("", Content::Folder(entries.collect()))
        }
        "bare" => (".md", Content::File(text.replace("manager1$ ", "").into_bytes())),
        "utf-16" => {
            let units = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            (".md", Content::File(units.encode_utf16().flat_map(u16::to_le_bytes).collect()))
        }
        "half a zip" => {
            let whole = archive::pack("forty", files);
            (".zip", Content::File(whole[..whole.len() / 2].to_vec()))
        }
        "link" => ("", Content::Folder(vec![("sheet.md".into(), Entry::Link)])),
        "another assignment" => (".md", Content::File(text.replace("`forty`", "`thirty-nine`").into_bytes())),
        "pdf" => (".pdf", Content::File(b"%PDF-1.7 answers".to_vec())),
        "careless" => {
            let text = text.replacen("\n```\n", "\n", 1).replace("{step=coupons}", "{step=coupon}");
            (".md", Content::File(text.into_bytes()))
        }
        "nothing" => return None,
        other => panic!("{}: as = {other:?}", student.id),
    })
}

/// Fills in an answer and splits it into commands, keeping backslash continuations together.
fn typed(answer: &str, values: &variant::Values) -> Vec<Typed> {
    let lines = variant::fill(answer, values).replace("\\\n", "\\\u{0}");
    lines.lines().map(|line| Typed { node: "manager1".into(), line: line.replace('\u{0}', "\n") }).collect()
}

/// Parses the assignment in [`folder`]. `book` must contain chapter 3.
pub fn assignment(book: &[Source]) -> Assignment {
    Assignment::read(&folder(), book).unwrap_or_else(|found| panic!("{found:#?}"))
}
