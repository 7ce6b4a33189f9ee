//! The file with every incident that a learner has opened.

use std::path::Path;

use lab_incident::{Attempt, Outcome};
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use crate::progress_file;
use lab_runner::error::CliError;

const FILE: &str = "practice.json";
const FORMAT: FileFormat = FileFormat { name: "the record of your practice", version: 1, max_bytes: 8 << 20 };
/// How many attempts are kept. Ten a day would take over five years to reach that.
const MAX_ATTEMPTS: usize = 20_000;

/// A learner's attempts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    format_version: u32,
    /// In the order in which they began.
    pub attempts: Vec<Attempt>,
}

impl Record {
    /// Reads the record, which is empty before the first incident.
    pub fn load() -> Result<Self, CliError> {
        Self::read(&progress_file::folder()?.join(FILE))
    }

    fn read(path: &Path) -> Result<Self, CliError> {
        let stored =
            FORMAT.read(path).map_err(|error| CliError::explained(error.with_remedy("move it away"), error))?;
        Ok(stored.unwrap_or(Self { format_version: FORMAT.version, attempts: Vec::new() }))
    }

    /// Adds attempts, or completes the record's own. Importing the same ones twice changes nothing.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    pub fn add(attempts: &[Attempt]) -> Result<(), CliError> {
        if attempts.is_empty() {
            return Ok(());
        }
        let folder = progress_file::folder()?;
        let _lock = progress_file::lock(&folder, "practice.lock")?;

        let mut record = Self::load()?;
        record.merge(attempts);
        versioned_file::write(&folder.join(FILE), &record)
            .map_err(CliError::io("cannot store the record of your practice"))
    }

    /// An attempt's first result is final, so a reset can't turn a shown repair into the learner's own.
    fn merge(&mut self, attempts: &[Attempt]) {
        for attempt in attempts {
            match self.attempts.iter_mut().rfind(|known| (known.code, known.began) == (attempt.code, attempt.began)) {
                Some(known) if known.outcome == Outcome::Unsolved => known.clone_from(attempt),
                Some(_) => {}
                None => self.attempts.push(attempt.clone()),
            }
        }

        self.attempts.sort_by_key(|attempt| attempt.began);
        self.attempts.drain(..self.attempts.len().saturating_sub(MAX_ATTEMPTS));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn version_1() -> Record {
        Record::read(Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src/incident/version-1/practice.json"))).unwrap()
    }

    #[test]
    fn version_1_is_read_whole() {
        let written = serde_json::to_value(version_1()).unwrap();
        assert_eq!(
            written,
            serde_json::from_str::<serde_json::Value>(include_str!("version-1/practice.json")).unwrap()
        );
    }

    #[test]
    fn only_an_unsolved_attempt_gets_another_result() {
        let mut record = version_1();
        let solved =
            Vec::from_iter(record.attempts.iter().map(|known| Attempt { outcome: Outcome::Alone, ..known.clone() }));
        record.merge(&solved);
        record.merge(&version_1().attempts);

        let outcomes = Vec::from_iter(record.attempts.iter().map(|attempt| attempt.outcome));
        assert_eq!(outcomes, [Outcome::Shown, Outcome::Alone]);
    }
}
