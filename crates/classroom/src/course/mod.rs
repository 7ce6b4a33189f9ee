//! The files that course systems export: rosters, gradebooks and the names in a download of submissions.
//!
//! ```text
//! roster file --Gradebook::read--> Gradebook --Directory::new--> Directory --identify(file name)--> Match
//! ```

mod age;
mod columns;
mod dates;
mod directory;
mod gradebook;
mod label;
mod table;
mod worksheet;

pub use columns::{MoodleColumns, RosterFormat};
pub(crate) use columns::{blackboard_id, participant};
pub use dates::read_time;
pub use directory::{Directory, Match};
pub use gradebook::{Enrolled, Gradebook};
pub use label::Label;
pub(crate) use worksheet::State;

/// A course system whose files swarmlab recognizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum System {
    /// Moodle.
    Moodle,
    /// Canvas.
    Canvas,
    /// Blackboard Learn.
    Blackboard,
    /// Brightspace.
    Brightspace,
    /// GitHub Classroom.
    GitHub,
}

/// Canvas's grade for a student who doesn't have to do the assignment.
pub(crate) const EXCUSED: &str = "EX";
