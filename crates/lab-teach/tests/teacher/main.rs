//! Takes downloads to their reports and files to upload, without clusters. All students are made up.
#![allow(clippy::disallowed_methods)]
#![allow(clippy::unwrap_used)]

mod course;
mod decisions;
mod downloads;
mod editions;
mod gradebook;
mod moodle;
mod publishing;
mod released;
mod reports;
mod repositories;
mod table;
mod term;
mod tutors;
