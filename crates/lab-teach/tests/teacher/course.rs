//! An assignment in a temporary folder. Replays are simulated: an answer passes its three checks, unless it says `wrong` (none),
//! `third` (one) or `most` (two).

use std::collections::BTreeMap;
use std::fs;
use std::io::{Cursor, Write};
use std::path::{Path, PathBuf};

use classroom::assignment::Exercise;
use classroom::grade::Replay;
use classroom::report::{Results, Topic};
use classroom::sheet::facts::Facts;
use classroom::{archive, csv};
use lab::report::CheckReport;
use lab::{Command, Status};
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::replay::Replayed;
use lab_teach::gradebook::Store;
use lab_teach::grader::download::{Download, Expectation};
use lab_teach::grader::reports;
use lab_teach::marking::{Action, Marker};

/// A week after the deadline, when one of the extensions in Moodle's worksheets is still running.
pub const NOW: &str = "2026-12-27T22:00:00Z";
const LATE_RULE: &str = "[late]\ncosts = 10\ncloses = \"168h\"\n";

const LAB: &str = r#"format_version = 1
title = "Own"
cluster = { managers = 1, workers = 0 }
[[step]]
id = "restart-never"
kind = "exercise"
hints = ["None."]
solution = ["manager1$ true"]
reset = ["manager1$ true"]
check = [
  { kind = "command", run = "cat a", expect = "a", words = "First." },
  { kind = "command", run = "cat b", expect = "b", words = "Second." },
  { kind = "command", run = "cat c", expect = "c", words = "Third." },
]
"#;

const ASSIGNMENT: &str = r#"format_version = 1
id = "week-3"
title = "Week 3"
due = "2026-12-20"
time_zone = "Europe/Berlin"
keep = "last"
[[exercise]]
id = "restart-never"
from = "own/restart-never"
points = 1
"#;

pub const STUDENTS: [&str; 5] = ["ann", "ben", "cam", "dot", "eli"];

pub fn sheet(student: &str, word: &str) -> Vec<u8> {
    format!("- Student: {student}\n\n```console {{step=restart-never}}\nmanager1$ echo {word}\n```\n").into()
}

pub fn zip(files: &[(impl AsRef<str>, Vec<u8>)]) -> Vec<u8> {
    let options = zip::write::SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, content) in files {
        archive.start_file(path.as_ref(), options).unwrap();
        archive.write_all(content).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Returns every student's points, in the roster's order.
pub fn points(results: &Results) -> String {
    let all = results.class.grades.iter().map(|grade| grade.points.map_or("-".into(), |points| points.to_string()));
    all.collect::<Vec<String>>().join(" ")
}

pub fn content() -> Content {
    Content::find(None).unwrap()
}

pub struct Course {
    home: tempfile::TempDir,
    has_late_rule: bool,
    /// The topics that `grade`'s flags accept.
    pub flags: Vec<Topic>,
}

impl Course {
    pub fn new() -> Self {
        let course = Self { home: tempfile::tempdir().unwrap(), has_late_rule: false, flags: Vec::new() };
        course.configure("");
        course.write("secret.txt", "7".repeat(64));
        course.write("exercises/own/lab.toml", LAB);
        course.write("exercises/own/chapter.md", "# Own\n\n```exercise {step=restart-never}\nDo it.\n```\n");
        course.write("roster.csv", format!("id\n{}\n", STUDENTS.join("\n")));
        course
    }

    pub fn with_late_rule() -> Self {
        let course = Self { has_late_rule: true, ..Self::new() };
        course.configure("");
        course
    }

    /// Returns a course with Moodle's participants, `worksheet.csv` and `download.zip`.
    pub fn from_moodle(name: &str) -> Self {
        let course = Self::with_late_rule();
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/moodle");
        course.write("roster.csv", fs::read(fixtures.join("participants.csv")).unwrap());
        for file in ["worksheet.csv", "download.zip"] {
            course.write(file, fs::read(fixtures.join(format!("{name}-{file}"))).unwrap());
        }
        course
    }

    pub fn configure(&self, settings: &str) {
        let late = if self.has_late_rule { LATE_RULE } else { "" };
        self.write("assignment.toml", format!("{ASSIGNMENT}{late}{settings}"));
    }

    pub fn add_variants(&self) {
        self.configure("[variant]\nword = { from = 10000, to = 99999 }\n");
        self.edit("exercises/own/chapter.md", "Do it", "Do @word@");
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.home.path().join(path)
    }

    pub fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    pub fn edit(&self, path: &str, from: &str, to: &str) {
        assert!(self.read(path).contains(from), "{from}");
        self.write(path, self.read(path).replace(from, to));
    }

    pub fn unzip(&self, path: &str) -> BTreeMap<String, String> {
        let files = archive::unpack(path, &fs::read(self.path(path)).unwrap()).0;
        files.iter().map(|(path, content)| (path.into(), String::from_utf8_lossy(content).into())).collect()
    }

    /// Returns the grades in `moodle.csv`, separated by commas.
    pub fn uploaded(&self) -> String {
        let rows = csv::read("", &self.read("grades/moodle.csv")).0;
        let column = rows[0].cells.iter().position(|header| header == "Grade").unwrap();
        rows[1..].iter().map(|row| row.cells[column].as_str()).collect::<Vec<_>>().join(",")
    }

    pub fn class(&self) -> Class {
        Class::read(&self.path(""), &content()).unwrap()
    }

    /// Opens a download, together with `worksheet.csv` if there is one.
    pub fn open(&self, path: &str) -> (Class, Download) {
        let mut class = self.class();
        let worksheet = Some(self.path("worksheet.csv")).filter(|file| file.exists());
        let expected =
            Expectation { gradebook: Some(&self.store()), export: worksheet.as_deref(), ..Expectation::default() };
        let download = Download::open(&self.path(path), &mut class, expected).unwrap();
        (class, download)
    }

    /// Does what `grade` does with a download.
    pub fn grade(&self, path: &str) -> Results {
        self.receive(path);
        let mut marker = self.marker("teacher");
        marker.accept_all(|matter| self.flags.contains(&matter.topic)).unwrap();
        marker.write_reports(false).unwrap().1
    }

    pub fn store(&self) -> Store {
        Store::open(&self.path(""), None).unwrap()
    }

    /// Adds a download to the gradebook, as `grade` does before it replays anything. Returns the warnings.
    pub fn receive(&self, path: &str) -> String {
        let (class, download) = self.open(path);
        self.record(path, &class, &download);
        download.warnings.concat()
    }

    pub fn record(&self, path: &str, class: &Class, download: &Download) {
        download.record(&self.path(path), class, &self.store(), &reports::previous(&self.path("grades"))).unwrap();
    }

    pub fn hand_in(&self, path: &str, content: impl AsRef<[u8]>) {
        self.write(path, content);
        self.receive(path.split('/').next().unwrap());
    }

    pub fn topics(&self) -> Vec<Topic> {
        self.marker("teacher").queue().iter().map(|entry| entry.topic).collect()
    }

    /// Takes all that the other tutor's gradebook has, as a merge does.
    pub fn pull(&self, other: &Self) {
        for dir in other.path("gradebook").read_dir().unwrap().flatten().filter(|entry| entry.path().is_dir()) {
            for file in dir.path().read_dir().unwrap().flatten() {
                let name = format!("gradebook/{}/{}", dir.file_name().display(), file.file_name().display());
                if !self.path(&name).exists() {
                    self.write(&name, fs::read(file.path()).unwrap());
                }
            }
        }
    }

    /// Opens the gradebook, and adds the replays that it lacks.
    pub fn marker(&self, author: &str) -> Marker {
        let open = || Marker::open(&self.path(""), None, Some(author), &content()).unwrap();
        let marker = open();
        let Marker { class, examined, .. } = &marker;
        let store = self.store();
        let mut stored = store.replays().unwrap();
        let mut is_complete = true;
        for index in examined.counted() {
            for (exercise, commands) in examined.answers(class, index) {
                let key = examined.evidence.replay_key(index, &exercise.id);
                if stored.get(&key).unwrap().is_none() {
                    stored.add(&key, &Replayed { replay: simulate(exercise, commands), doubt: None }).unwrap();
                    is_complete = false;
                }
            }
        }
        if is_complete { marker } else { open() }.at(NOW.parse().unwrap())
    }

    /// Makes a decision, and returns its id.
    pub fn decide(&self, item: &str, action: Action) -> String {
        self.marker("teacher").decide(&[item.to_owned()], &action, "").unwrap().remove(0).id
    }

    /// Returns every student's total, in the roster's order.
    pub fn totals(&self) -> String {
        let marker = self.marker("teacher");
        Vec::from_iter(marker.results.class.grades.iter().map(|grade| marker.total(grade))).join(" ")
    }
}

pub fn give(points: &str) -> Action {
    Action::Give(points.into())
}

pub fn simulate(exercise: &Exercise, commands: &[Command]) -> Replay {
    let passed = match commands.first().map(|command| command.line.as_str()) {
        _ if exercise.checks[0].check.words == "Anything." => 3,
        Some("echo wrong") => 0,
        Some("echo third") => 1,
        Some("echo most") => 2,
        // It stands for an answer that depends on chance.
        Some("echo lucky") if Facts::of(&commands[0]).status.is_none() => 1,
        _ => 3,
    };
    let checks = exercise.checks.iter().enumerate().map(|(at, weighed)| CheckReport {
        id: weighed.check.id.clone(),
        kind: "command".into(),
        words: weighed.check.words.clone(),
        status: if at < passed { Status::Pass } else { Status::Fail },
        expected: "a".into(),
        seen: "b".into(),
        command: "cat a".into(),
        hint: Some("First.\n  wanted  a\n  now     b\n  why     It is decimal.\n  look at it yourself: ls -l".into()),
    });
    Replay { exercise: exercise.id.clone(), commands: Vec::new(), checks: checks.collect(), trouble: None }
}
