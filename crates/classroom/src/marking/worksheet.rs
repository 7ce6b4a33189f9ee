//! What Moodle's worksheet has to say against the grades.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::IsSettled;
use crate::assignment::Assignment;
use crate::course::{Gradebook, State};
use crate::grade::Grade;
use crate::report::matter::{Concern, STUDENTS};
use crate::report::{Subject, Topic};

/// The worksheet's dates have no seconds.
const DATE_PRECISION: SignedDuration = SignedDuration::from_mins(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Finding {
    Unreadable,
    Draft,
    NotDownloaded,
    Resubmitted,
    Unmatched,
    BeforeCutoff,
    StillOpen,
    LaterThanShown,
    OtherDeadline,
    NoTime,
}

/// Returns the concerns at the time `now`. `links` has the position in `grades` of each of the worksheet's students, and
/// `received` the time of the latest work that a download had from them.
pub(crate) fn concerns(
    assignment: &Assignment,
    (book, links): (&Gradebook, &[Option<usize>]),
    received: &BTreeMap<usize, Timestamp>,
    grades: &[Grade],
    is_settled: IsSettled<'_>,
    now: Timestamp,
) -> Vec<Concern> {
    let mut found = Vec::new();
    let mut example = None;
    for (row, link) in book.students.iter().zip(links) {
        let state = book.state(row, assignment.due.as_ref());
        let grade = link.and_then(|at| grades.get(at));
        let id = grade.map_or(&row.student.id, |grade| &grade.student.id);
        let findings = match grade {
            Some(grade) => Finding::all(assignment, &state, grade, link.and_then(|at| received.get(&at).copied()), now),
            None => Vec::from_iter((book.is_anonymous() && state.has_work).then_some(Finding::Unmatched)),
        };

        let concern = |finding: Finding, example: &str| {
            finding.concern(id, example).since(state.submitted.filter(|_| finding == Finding::Resubmitted))
        };

        // The later findings depend on the answers to the earlier ones.
        let Some(finding) = findings.into_iter().find(|finding| !is_settled(&concern(*finding, "").matter.subject))
        else {
            continue;
        };
        example = example.or(state.unreadable.clone());
        let concern = concern(finding, example.as_deref().unwrap_or_default());
        found.push((finding, concern.withholding(grade.is_some_and(|grade| finding.withholds(grade)))));
    }

    found.sort_by_key(|(finding, _)| *finding);
    found.into_iter().map(|(_, concern)| concern).collect()
}

impl Finding {
    fn all(
        assignment: &Assignment,
        state: &State,
        grade: &Grade,
        received: Option<Timestamp>,
        now: Timestamp,
    ) -> Vec<Self> {
        let mut all = Vec::from_iter(state.unreadable.as_ref().map(|_| Self::Unreadable));
        if grade.submission.is_empty() {
            let is_open = state.due.max(state.cutoff).map_or(state.has_extension, |end| now < end);
            all.extend(if state.has_work { Some(Self::NotDownloaded) } else { is_open.then_some(Self::StillOpen) });
        } else {
            let is_outdated = state.submitted.zip(received).is_some_and(|(shown, known)| shown > known);
            all.extend(state.is_draft.then_some(Self::Draft));
            all.extend(is_outdated.then_some(Self::Resubmitted));
            all.extend(Self::of_time(assignment, state, grade));
        }
        all
    }

    /// Compares what the late rule made of the time of submission with what Moodle says.
    fn of_time(assignment: &Assignment, state: &State, grade: &Grade) -> Option<Self> {
        let due = assignment.due.as_ref().filter(|_| assignment.late.is_some())?;
        let Some(submitted) = grade.submitted.as_deref().and_then(crate::due::moment) else {
            return state.denies_work.then_some(Self::NoTime);
        };

        let is_closed = grade.late.as_ref().is_some_and(|late| late.closed);
        if is_closed && state.cutoff.is_some_and(|cutoff| submitted <= cutoff) {
            return Some(Self::BeforeCutoff);
        }

        let loses_points = is_closed || grade.late.as_ref().is_some_and(|late| late.percent > 0);
        if loses_points
            && state.is_late == Some(false)
            && state.submitted.is_some_and(|shown| shown + DATE_PRECISION <= submitted)
        {
            return Some(Self::LaterThanShown);
        }

        let is_extended = assignment.exceptions.extension_of(&grade.student.id).is_some();
        // Without a column of due dates, the deadline was before any submission that Moodle calls late.
        let latest_due = state.due.or(state.submitted);
        let was_due_earlier =
            !is_extended && latest_due.is_some_and(|own| due.at.duration_since(own) >= DATE_PRECISION);
        let disagrees = if state.is_late? { was_due_earlier } else { loses_points };
        disagrees.then_some(Self::OtherDeadline)
    }

    /// `example` is a status or date that can't be read.
    fn concern(self, student: &str, example: &str) -> Concern {
        let sentence = self.describe(STUDENTS, example);
        let (topic, why) = match self {
            Self::Unreadable => (Topic::Status, "swarmlab can't read the status or date in the worksheet"),
            Self::OtherDeadline => (Topic::Status, "Moodle and assignment.toml disagree about the deadline"),
            Self::LaterThanShown => {
                (Topic::Status, "the graded work is late, but the student's own submission in Moodle isn't")
            }
            Self::NoTime => (Topic::Status, "the worksheet doesn't show this work or its time"),
            Self::Draft => (Topic::Draft, "Moodle has only a draft"),
            Self::NotDownloaded => (Topic::Missing, "the worksheet shows work, but no download has it"),
            Self::Resubmitted => (
                Topic::Missing,
                "the worksheet shows a later submission. Download it under a new name, or accept if it's the graded work again",
            ),
            Self::BeforeCutoff => (Topic::Closed, "the work came after `closes`, but before Moodle's cut-off date"),
            Self::StillOpen => return Concern::warning(Subject::Total(student.into()), sentence),
            Self::Unmatched => {
                let why = self.describe(student, "");
                return Concern::new(Subject::Setting(student.into()), Topic::Settings, why).asking(sentence);
            }
        };
        Concern::doubt(student, topic, why).asking(sentence)
    }

    /// Returns whether the grade is left out of the file to upload.
    fn withholds(self, grade: &Grade) -> bool {
        match self {
            // An extension can't change the grade of work that was on time.
            Self::Unreadable => grade.late.is_some() || grade.submitted.is_none(),
            _ => true,
        }
    }

    fn describe(self, students: &str, example: &str) -> String {
        match self {
            Self::Unreadable => format!(
                "the worksheet has a status or date that swarmlab can't read, such as `{example}`, for {students}. It may mean an \
                 extension or a draft, so only work that was on time is in the file to upload. Download the worksheet with \
                 Moodle set to English, or list any extensions under [extensions] and add --ignore-status"
            ),
            Self::Draft => format!(
                "Moodle has only a draft from {students}, so the file to upload has no grade for them. Add --accept-drafts, or \
                 set their points with `swarmlab mark`"
            ),
            Self::NotDownloaded => format!(
                "the worksheet shows work by {students}, but the download has none; download the submissions again, or set \
                 their points with `swarmlab mark`"
            ),
            Self::Resubmitted => format!(
                "the worksheet shows later work by {students} than any download has, so the file to upload has no grade for \
                 them. Download the submissions again, under a new name"
            ),
            Self::Unmatched => format!(
                "the worksheet shows work by {students}, but the sheets don't settle who that is. Assign their files with `swarmlab mark`"
            ),
            Self::BeforeCutoff => format!(
                "the work of {students} came after `closes` in [late], but before their cut-off date in Moodle, so the file to \
                 upload has no grade for them. List them under [extensions], or set their points with `swarmlab mark`"
            ),
            Self::StillOpen => {
                format!("{students} can still submit in Moodle, so the file to upload has no zero for them")
            }
            Self::OtherDeadline => format!(
                "Moodle and assignment.toml disagree about the deadline of {students}, so the file to upload has no grade for them. \
                 Check `due`, `time_zone` and [extensions], or add --ignore-status to go by assignment.toml"
            ),
            Self::LaterThanShown => format!(
                "the graded work of {students} is late, but their own submission in Moodle isn't, so the file to upload has no grade \
                 for them. It may be a partner's. Accept the penalty with `swarmlab mark`, or withdraw or date that file"
            ),
            Self::NoTime => format!(
                "the worksheet doesn't show the work of {students} or its time, so the file to upload has no grade for them. \
                 Download the worksheet again, or add --ignore-status to count the work as on time"
            ),
        }
    }
}
