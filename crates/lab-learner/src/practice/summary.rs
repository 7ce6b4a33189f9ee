//! The one view of what a learner has solved without help.

use lab_incident::{Area, Library, Outcome};
use serde::Serialize;

use super::{OpenIncident, Record};
use lab_runner::report::count;

/// Where a learner stands.
#[derive(Debug, Serialize)]
pub struct Summary {
    /// How many causes they solved without help the last time.
    pub alone: usize,
    /// How many causes there are.
    pub causes: usize,
    /// How many incidents they have brought to an end.
    pub incidents: usize,
    /// The details.
    pub areas: Vec<Area>,
}

impl Summary {
    /// Sums up a record. The `open` incident is left out until it's over, because its cause's row would change.
    pub fn of(library: &Library, record: &Record, open: Option<&OpenIncident>) -> Self {
        let unsolved = open.filter(|open| open.is_unsolved(record)).and_then(|open| open.attempt(record));
        let attempts = Vec::from_iter(record.attempts.iter().filter(|attempt| Some(*attempt) != unsolved).cloned());
        let areas = library.standing(&attempts);

        Self {
            alone: areas.iter().flat_map(|area| &area.met).filter(|cause| cause.alone).count(),
            causes: library.causes().len(),
            incidents: attempts.iter().filter(|attempt| attempt.outcome != Outcome::Unsolved).count(),
            areas,
        }
    }

    /// Returns the headline.
    pub fn sentence(&self) -> String {
        format!(
            "You have solved {} of {} without help, in {}.",
            self.alone,
            count(self.causes, "cause"),
            count(self.incidents, "incident")
        )
    }
}

/// Says when a cause comes back. Both times are in seconds since the Unix epoch.
pub fn days_until(due: i64, now: i64) -> String {
    match usize::try_from(due - now).unwrap_or(0).div_ceil(24 * 3600) {
        0 => "comes back now".to_owned(),
        1 => "comes back within a day".to_owned(),
        days => format!("comes back in {days} days"),
    }
}
