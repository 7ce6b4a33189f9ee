//! Reads what Moodle's grading worksheet records about a student: the status, the dates, and whether the grade is locked.
//!
//! The columns are found by their order, which is the same in every language. Statuses are understood only in English.

use jiff::Timestamp;

use super::dates::read_time;
use crate::csv::Row;
use crate::due::Due;
use crate::text::words;

/// The parts of a status that don't affect a grade. Most are the states of a marking workflow.
const NEUTRAL: [&str; 12] = [
    "",
    "submitted",
    "graded",
    "resubmitted",
    "follow up submission received",
    "submission changes not allowed",
    "not marked",
    "in marking",
    "marking completed",
    "in review",
    "ready for release",
    "released",
];

/// The positions of the worksheet's columns that describe a submission's state.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StateColumns {
    pub status: Option<usize>,
    due: Option<usize>,
    cutoff: Option<usize>,
    submitted: usize,
}

/// The state of one student's submission.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Whether Moodle has a file or text from the student.
    pub has_work: bool,
    /// Whether the status says that nothing was handed in.
    pub denies_work: bool,
    /// Whether the student has yet to submit the current attempt.
    pub is_draft: bool,
    /// Whether Moodle calls the submission late, if it says either.
    pub is_late: Option<bool>,
    pub is_overdue: bool,
    pub has_extension: bool,
    pub is_locked: bool,
    /// When the student last changed it.
    pub submitted: Option<Timestamp>,
    /// The student's deadline, from an extension or an override.
    pub due: Option<Timestamp>,
    /// When Moodle stops accepting the student's work.
    pub cutoff: Option<Timestamp>,
    /// The first status or date that can't be read.
    pub unreadable: Option<String>,
}

impl StateColumns {
    /// `submitted` is the column with the time of submission.
    pub fn find(header: &[String], rows: &[Row], submitted: usize) -> Self {
        let titled = |titles: &[&str]| header.iter().position(|cell| titles.contains(&words(cell).concat().as_str()));
        let cells = |at: usize| rows.iter().filter_map(move |row| row.cells.get(at));

        let status =
            titled(&["status", "statut", "estado", "estatus", "stato", "상태", "ステータス", "状态", "статус"])
                .or_else(|| (1..submitted).find(|at| cells(*at).all(|cell| cell.contains(" -"))));

        // If any student has an override, three dates follow the status: opening, due and cut-off.
        let is_time = |cell: &String| cell.contains(':') && cell.matches(char::is_numeric).count() > 6;
        let has_times = |at: usize| at < submitted && cells(at).all(|cell| cell.is_empty() || is_time(cell));
        let dates = status.filter(|status| (status + 1..=status + 3).all(has_times));
        Self {
            status,
            due: titled(&["duedate"]).or(dates.map(|status| status + 2)),
            cutoff: titled(&["cutoffdate"]).or(dates.map(|status| status + 3)),
            submitted,
        }
    }

    /// Reads a row. Its times are in the time zone of `due`, and without a deadline they don't matter.
    pub fn read(&self, cells: &[String], due: Option<&Due>) -> State {
        let cell = |at: Option<usize>| at.and_then(|at| cells.get(at)).map_or("", String::as_str);
        let submitted = cell(Some(self.submitted));
        let grade_can_be_changed = cell(self.submitted.checked_sub(1));
        let mut state = State {
            has_work: submitted.contains(char::is_numeric),
            is_locked: grade_can_be_changed == "No",
            ..State::default()
        };

        state.due = state.time(cell(self.due), due);
        state.cutoff = state.time(cell(self.cutoff), due);
        state.submitted = state.time(submitted, due);

        for part in cell(self.status).split(" -") {
            match words(part).join(" ").as_str() {
                "submitted for grading" => state.is_late = Some(false),
                "no submission" => state.denies_work = true,
                "draft not submitted" | "reopened" => state.is_draft = true,
                text if text.ends_with(" late") => state.is_late = Some(true),
                text if text.starts_with("extension granted until") => {
                    let until = state.time(part.split_once(':').map_or(part, |(_, time)| time), due);
                    state.has_extension = true;
                    state.due = state.due.max(until);
                }
                text if text.starts_with("assignment is overdue") => state.is_overdue = true,
                text if NEUTRAL.contains(&text) => {}
                _ => state.note_unreadable(part),
            }
        }
        state
    }
}

impl State {
    fn time(&mut self, text: &str, due: Option<&Due>) -> Option<Timestamp> {
        let time = read_time(text, due);
        if time.is_none() && due.is_some() && !["", "-"].contains(&text) {
            self.note_unreadable(text);
        }
        time
    }

    fn note_unreadable(&mut self, text: &str) {
        self.unreadable.get_or_insert_with(|| crate::files::shown(text.trim()));
    }
}
