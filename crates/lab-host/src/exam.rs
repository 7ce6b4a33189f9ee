//! `exam.toml`, which makes an assignment an exam, and the clock that goes by it.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use lab_learner::hosted::Clock;
use lab_runner::assignment::{Class, EXAM};
use lab_runner::error::CliError;
use lab_runner::folder;

/// The longest exam, and the most extra time.
pub const MAX_MINUTES: u16 = 24 * 60;
/// How long before the start the clusters are set up.
const PREPARATION: SignedDuration = SignedDuration::from_mins(30);
/// The most that one tick adds to the clock. For the rest, the host stood still, and so did the students.
const MAX_TICK: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    format_version: Option<u32>,
    starts: Option<String>,
    minutes: f64,
    #[serde(default)]
    book: bool,
    #[serde(default)]
    extra_minutes: BTreeMap<String, f64>,
}

/// An exam's settings.
#[derive(Debug, Clone, PartialEq)]
pub struct Exam {
    /// When it starts by itself.
    pub starts: Option<Timestamp>,
    /// Whether students may read the book.
    pub book: bool,
    length: Duration,
    /// By the students' ids.
    extra: BTreeMap<String, Duration>,
}

/// How far an exam has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    /// For how many milliseconds it has run while the host did, or `None` before its start.
    pub elapsed_ms: Option<u64>,
}

impl Exam {
    /// Reads the settings of an assignment, which has none unless it's an exam.
    pub fn read(class: &Class) -> Result<Option<Self>, CliError> {
        let path = class.folder.join(EXAM);
        if !path.exists() {
            return Ok(None);
        }

        let wrong = |why: String| CliError::usage(format!("{}: {why}", path.display()));
        let bytes = folder::read_inside(&class.folder, &path);
        let bytes = bytes.ok_or_else(|| wrong("it can't be read, or is larger than 1 MiB".into()))?;
        let text = classroom::decode(&path.to_string_lossy(), &bytes).map_err(CliError::other)?;
        let file: File = toml::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        Self::of(file, class).map(Some).map_err(|mistake| wrong(mistake.to_string()))
    }

    fn of(file: File, class: &Class) -> Result<Self, CliError> {
        if file.format_version.is_some_and(|version| version != 1) {
            return Err(CliError::usage(
                "expected `format_version = 1`; if this file is for a newer swarmlab, upgrade",
            ));
        }
        if class.assignment.late.is_some() {
            return Err(CliError::usage("an exam can't be late; remove [late] from assignment.toml"));
        }

        let time = |text: &String| {
            let expected = || CliError::usage(format!("`starts` is `{text}`; write it as \"2026-10-05 09:00\""));
            classroom::course::read_time(text, class.assignment.due.as_ref()).ok_or_else(expected)
        };
        let mut extra = BTreeMap::new();
        for (name, minutes) in &file.extra_minutes {
            let unknown =
                || CliError::usage(format!("[extra_minutes] has `{name}`, who is no single student of the roster"));
            let student = &class.roster.students[class.directory.find(name).one().ok_or_else(unknown)?];
            extra.insert(student.id.clone(), duration(name, *minutes)?);
        }

        let starts = file.starts.as_ref().map(time).transpose()?;
        Ok(Self { starts, book: file.book, length: duration("minutes", file.minutes)?, extra })
    }

    /// Returns whether it's time to set up the clusters.
    pub fn is_near(&self, timer: Timer, now: Timestamp) -> bool {
        timer.elapsed_ms.is_some() || self.starts.is_none_or(|starts| now.duration_until(starts) <= PREPARATION)
    }

    /// Returns how long a student has.
    pub fn length_for(&self, student: &str) -> Duration {
        self.length + self.extra.get(student).copied().unwrap_or_default()
    }

    /// Returns where a student is.
    pub fn clock(&self, timer: Timer, student: &str) -> Clock {
        let Some(elapsed) = timer.elapsed_ms.map(Duration::from_millis) else { return Clock::Waiting };
        match self.length_for(student).saturating_sub(elapsed) {
            Duration::ZERO => Clock::Over,
            left => Clock::Running(left.as_secs() + u64::from(left.subsec_nanos() > 0)),
        }
    }
}

fn duration(key: &str, minutes: f64) -> Result<Duration, CliError> {
    let duration = Duration::try_from_secs_f64(minutes * 60.0).ok();
    let expected =
        || CliError::usage(format!("`{key}` is {minutes}; expected more than 0 and at most {MAX_MINUTES} minutes"));
    duration.filter(|_| minutes > 0.0 && minutes <= f64::from(MAX_MINUTES)).ok_or_else(expected)
}

impl Timer {
    /// Starts the exam, unless it has started.
    pub fn start(&mut self) {
        self.elapsed_ms.get_or_insert(0);
    }

    /// Adds the time since the last tick.
    pub fn tick(&mut self, passed: Duration) {
        let counted = u64::try_from(passed.min(MAX_TICK).as_millis()).unwrap_or_default();
        self.elapsed_ms = self.elapsed_ms.map(|elapsed| elapsed + counted);
    }
}

/// Makes the new assignment in `dir` an exam of this length, without hints.
#[allow(clippy::disallowed_methods, reason = "completes the folder that `class new` has just created")]
pub fn create(dir: &Path, minutes: u16) -> Result<(), CliError> {
    let io = CliError::io("cannot write the exam's settings");
    let settings = dir.join(folder::ASSIGNMENT);
    let text = std::fs::read_to_string(&settings).map_err(&io)?;
    let text = text.replacen("hints = true ", "hints = false", 1).replacen("group_size = 3", "group_size = 1", 1);

    std::fs::write(settings, text).map_err(&io)?;
    std::fs::write(dir.join(EXAM), include_str!("exam.toml").replace("MINUTES", &minutes.to_string())).map_err(&io)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_for_which_the_host_stood_still_is_given_back() {
        let extra = [("ada".to_owned(), Duration::from_secs(60))].into();
        let exam = Exam { starts: None, book: false, length: Duration::from_secs(3), extra };
        let mut timer = Timer::default();
        timer.tick(Duration::from_secs(1));
        assert_eq!(exam.clock(timer, "bob"), Clock::Waiting);

        timer.start();
        timer.tick(Duration::from_secs(600));
        assert_eq!(exam.clock(timer, "bob"), Clock::Running(1));
        timer.tick(Duration::from_secs(1));
        assert_eq!([exam.clock(timer, "bob"), exam.clock(timer, "ada")], [Clock::Over, Clock::Running(60)]);
    }
}
