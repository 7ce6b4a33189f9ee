//! Everything that belongs to one learner: their progress, the active lab and its watcher, their terminals, and the student's side
//! of a class. The front ends `lab-tui` and `lab-web` are built on it.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod access_key;
pub mod active_lab;
pub mod class;
pub mod consent;
pub mod daemon;
pub mod daemon_startup;
pub mod ending;
pub mod hand;
pub mod hosted;
mod incident;
pub mod journal;
pub mod lifecycle;
pub mod optional;
pub mod own_files;
pub mod page_notes;
pub mod picture;
pub mod practice;
pub mod progress_file;
pub mod rehearsal;
pub mod signposts;
pub mod solve;
mod step_numbers;
pub mod storage;
pub mod submit;
pub mod terminal;
pub mod text_file;
pub mod watcher;
pub mod work;
