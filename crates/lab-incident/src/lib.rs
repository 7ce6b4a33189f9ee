//! Composes incidents: an application that worked, something that broke it, and a ticket that doesn't say what.
//!
//! ```text
//! application.toml, causes/, oddities/ --read--> Library --compose(Code)--> Incident: an ordinary lab, and its debrief
//! a learner's attempts --next--> Code                      Library --proof--> the trials that `verify` runs
//! ```
//!
//! The crate is pure, so one code gives the same incident everywhere. `book/src/own-incidents.md` is the format's reference.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

mod assign;
mod code;
mod command;
mod compose;
mod debrief;
mod draw;
mod format;
mod library;
mod proof;
mod record;
#[cfg(test)]
mod tests;

pub use code::{Code, CodeError, Level};
pub use compose::{Audience, EXERCISE, Incident, is_of_application};
pub use debrief::{Explanation, Finding};
pub use format::{Cause, Counter};
pub use library::{APPLICATION, Library};
pub use proof::{Expectation, Trial};
pub use record::{Area, Attempt, Next, Outcome, Reason, Standing, Wish};

/// The directory in `labs/` that has a book's incidents.
pub const DIRECTORY: &str = "incidents";
