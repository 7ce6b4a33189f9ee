//! Derives marks from what was handed in and what people decided.
//!
//! ```text
//! submissions + replays --> Evidence --+
//!                                      +--Evidence::marks--> Results, with the matters that need a person
//! decisions ---------------> Log ------+
//! ```
//!
//! `review` says what the decisions make of a student's work, and `mark` applies that. `doubts`, `stamps` and `worksheet` are the rules
//! that find what needs a person. They only return concerns, and `marks` puts it all together.
//!
//! No mark is ever stored as an input. A [`Decision`] names the answer that it's about by a digest, so it can't apply to other work.

mod decide;
mod decision;
pub(crate) mod doubts;
pub(crate) mod evidence;
pub(crate) mod mark;
mod marks;
mod review;
pub(crate) mod stamps;
pub(crate) mod worksheet;

pub use decision::{Decision, Log, Ruling, Signature};
pub use evidence::{Arrival, Evidence};

/// Returns whether the teacher has already answered any question about a subject.
pub(crate) type IsSettled<'a> = &'a dyn Fn(&crate::report::Subject) -> bool;
