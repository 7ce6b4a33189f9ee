//! The parts of automatic grading that need no cluster: assignments, answer sheets, variants, points and reports.
//!
//! The crate is pure. The caller supplies time, randomness and file contents, and runs the students' commands. Problems
//! in a file are reported as a [`lab::Diagnostic`] with file, line and fix. A bad submission never prevents others from
//! being graded.
//!
//! Data flows through the crate as follows:
//!
//! ```text
//! folder --Assignment::read--> Assignment --edition_of(student)--> Edition --handout--> files for the student
//! RawSubmission --submission::collect--> Submission --(the caller replays its answers)--> Replay
//!     --Assignment::grade--> Grade --ClassGrades::new--> ClassGrades --report--> pages, tables, JSON
//! ```
//!
//! # Example
//!
//! ```
//! # use lab::Source;
//! # use classroom::{Files, Roster, alike::alike, assignment::{Assignment, Exercise}, grade::Replay};
//! # use classroom::{report::{ClassGrades, student, table, teacher}, submission::{RawSubmission, collect}};
//! # fn write(_name: &str, _text: String) {}
//! # fn grade(
//! #     folder: Files, book: Vec<Source>, uploads: Vec<RawSubmission>,
//! #     replay: impl Fn(&Exercise, &[lab::Command], &Files) -> Replay,
//! # ) -> Result<(), Vec<lab::Diagnostic>> {
//! let assignment = Assignment::read(&folder, &book)?;
//! let (roster, roster_notes) = Roster::read("roster.csv", folder.get("roster.csv").unwrap_or_default());
//! let any = assignment.edition_of("")?; // Any student's version works for the parts that don't vary.
//! let variants = assignment.variants(&roster);
//! let submissions = collect(&assignment, &any, &roster, uploads);
//! let mut grades = Vec::new();
//! for submission in submissions.iter().filter(|submission| submission.counts) {
//!     let edition = assignment.edition_of(&submission.student.id)?;
//!     let mut replays = Vec::new();
//!     for exercise in &edition.exercises {
//!         let answers = submission.sheet.as_ref().and_then(|sheet| sheet.answers.get(&exercise.id));
//!         let Some(commands) = answers.filter(|commands| !commands.is_empty()) else { continue };
//!         // Start a fresh `exercise.lab.cluster`, run the steps in `exercise.before()` and verify
//!         // `exercise.step().given`. Then run the commands with the submitted files, and `exercise.checks`.
//!         replays.push(replay(exercise, commands, &submission.files));
//!     }
//!     // `submission.fingerprint` can serve as a cache key for resuming an interrupted run.
//!     grades.push(assignment.grade(&edition, &variants, submission, &replays));
//! }
//! let mut class = ClassGrades::new(&assignment, &any, &roster, &submissions, grades);
//! class.alike = alike(&assignment, &any, &submissions);
//! class.notes.extend(roster_notes);
//! write("class.html", teacher::html(&class));
//! write("grades.csv", table::csv(&class));
//! write("grades.json", class.json());
//! for grade in &class.grades {
//!     let edition = assignment.edition_of(&grade.student.id)?;
//!     write(&format!("{}.html", grade.student.file_name()), student::page(&assignment, &edition, grade));
//! }
//! # Ok(())
//! # }
//! ```

pub mod alike;
pub mod archive;
pub mod assignment;
mod compat;
pub mod course;
pub mod csv;
mod digest;
pub mod due;
mod files;
pub mod grade;
pub mod limits;
pub mod marking;
mod points;
pub mod report;
pub mod room;
mod roster;
pub mod shell;
pub mod submission;
mod text;
pub mod variant;

pub use assignment::sheet;
pub use files::{Files, is_junk, stem};
pub use points::Points;
pub use roster::{Roster, Student};
pub use text::{decode, decode_name};
