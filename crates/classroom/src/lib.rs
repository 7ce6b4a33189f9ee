//! Exercises that grade themselves, as far as no cluster is needed: assignments, answer sheets, variants, points and reports.
//!
//! Everything here is pure: texts and bytes go in, texts and bytes come out. Time, chance and files are the caller's, and so is
//! running what students wrote. Whatever is wrong with a file is a [`lab::Diagnostic`] with file, line and remedy, and what
//! students hand in never keeps others from being graded.
//!
//! The way of a class through this crate:
//!
//! ```text
//! folder --Assignment::read--> Assignment --edition_of(student)--> Edition --handout--> files for the student
//! parcels --submission::collect--> Submission --(the caller replays its answers)--> Replay
//!     --Assignment::grade--> Grade --ClassGrades::new--> ClassGrades --report--> pages, tables, JSON
//! ```
//!
//! Grading, step by step:
//!
//! ```
//! # use lab::Source;
//! # use classroom::{Files, Roster, alike::alike, assignment::{Assignment, Exercise}, grade::Replay};
//! # use classroom::{report::{ClassGrades, student, table, teacher}, submission::{Parcel, collect}};
//! # fn write(_name: &str, _text: String) {}
//! # fn grade(
//! #     folder: Files, book: Vec<Source>, parcels: Vec<Parcel>,
//! #     replay: impl Fn(&Exercise, &[lab::Command], &Files) -> Replay,
//! # ) -> Result<(), Vec<lab::Diagnostic>> {
//! let assignment = Assignment::read(&folder, &book)?;
//! let (roster, roster_notes) = Roster::read("roster.csv", folder.get("roster.csv").unwrap_or_default());
//! let any = assignment.edition_of("")?; // anybody's: for what is the same for all
//! let variants = assignment.variants(&roster);
//! let submissions = collect(&assignment, &any, &roster, parcels);
//! let mut grades = Vec::new();
//! for submission in submissions.iter().filter(|submission| submission.counts) {
//!     let edition = assignment.edition_of(&submission.student.id)?;
//!     let mut replays = Vec::new();
//!     for exercise in &edition.exercises {
//!         let answers = submission.sheet.as_ref().and_then(|sheet| sheet.answers.get(&exercise.id));
//!         let Some(commands) = answers.filter(|commands| !commands.is_empty()) else { continue };
//!         // a fresh cluster as `exercise.lab.cluster` says; the ways of `exercise.before()`; `exercise.step().given` must
//!         // hold; the commands, with the submission's files beside them; then every check of `exercise.checks`
//!         replays.push(replay(exercise, commands, &submission.files));
//!     }
//!     // `submission.fingerprint` names this grade for a run that was interrupted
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
pub mod csv;
mod digest;
pub mod due;
mod files;
pub mod grade;
pub mod limits;
mod points;
pub mod report;
pub mod room;
mod roster;
pub mod shell;
pub mod submission;
mod text;
pub mod variant;

pub use assignment::sheet;
pub use files::Files;
pub use points::Points;
pub use roster::{Roster, Student};
pub use text::decode;
