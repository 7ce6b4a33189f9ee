//! The rules that leave a grade in doubt because of the answers, the files or their times.

use super::evidence::Evidence;
use crate::assignment::{Assignment, Keep};
use crate::course::{Label, System};
use crate::grade::{Grade, Standing};
use crate::report::matter::{Concern, STUDENTS};
use crate::report::results::list;
use crate::report::{Subject, Topic};

const WORKSHEET_DATES: &str = "Moodle's worksheet dates work only in `swarmlab grade DOWNLOAD --roster WORKSHEET`, and not if it's \
                               newer than the download or another worksheet gave the same file another time";

pub(crate) fn about_answer(student: &str, exercise: &str, title: &str, topic: Topic, why: &str) -> Concern {
    let concern = Concern::new(Subject::Answer(student.into(), exercise.into()), topic, why);
    let why = &concern.matter.why;
    let question = match topic {
        Topic::NotReplayed => return concern,
        Topic::Written => format!("the written answers of {STUDENTS} still need a mark"),
        _ => format!("the points of {STUDENTS} for `{exercise}` aren't certain: {why}"),
    };

    let until = if topic == Topic::Replay { format!("seen this: {why}") } else { "marked it".to_owned() };
    concern
        .asking(question)
        .provisional(format!("The points for “{title}” are provisional until the teacher has {until}."))
}

/// Takes away the zero of a student whose repository couldn't be fetched, unless there is other work.
pub(crate) fn unfetched(grade: &mut Grade, why: &str) -> Option<Concern> {
    if grade.standing != Standing::Missing {
        return None;
    }
    grade.standing = Standing::Trouble;
    grade.points = None;
    grade.exercises.iter_mut().for_each(|exercise| exercise.points = None);

    let concern =
        Concern::doubt(&grade.student.id, Topic::Missing, format!("the repository couldn't be fetched ({why})"));
    let question = format!(
        "the repository of {STUDENTS} couldn't be fetched ({why}). Fetch again, or set the points with `swarmlab mark`"
    );
    Some(Concern { remark: Some("The repository couldn't be fetched.".into()), ..concern.asking(question) })
}

/// Doubts the work without a time that Canvas marks as late, or that otherwise `may_be_late`.
pub(crate) fn unknown_penalties(
    assignment: &Assignment,
    grades: &[Grade],
    may_be_late: impl Fn(&Grade) -> bool,
) -> Vec<Concern> {
    let question = format!(
        "the late penalty of {STUDENTS} is unknown, so the file to upload has no grade for them. Date the work with `swarmlab mark`, \
         or add --ignore-status to count it as on time"
    );
    let concern = |(grade, _): (&Grade, _)| {
        let why = "the time of submission is unknown, and so is the late penalty";
        let is_moodle = Label::parse(&grade.submission).is_some_and(|label| label.system == System::Moodle);
        let question = if is_moodle { format!("{question}. {WORKSHEET_DATES}") } else { question.clone() };
        Concern::doubt(&grade.student.id, Topic::Status, why).asking(question).withholding(true)
    };
    undated(assignment, grades)
        .filter(|(grade, is_late)| is_late.unwrap_or_else(|| may_be_late(grade)))
        .map(concern)
        .collect()
}

/// Returns a warning if a late penalty couldn't be applied to someone.
pub(crate) fn unapplied_penalties(assignment: &Assignment, grades: &[Grade]) -> Vec<String> {
    let causes = [
        (Some(true), "Canvas says that the work is late, but not by how much"),
        (None, "the time of submission is unknown"),
    ];
    let warning = |(kind, cause)| {
        let concerned = undated(assignment, grades).filter(|(grade, is_late)| grade.attempt > 0 && *is_late == kind);
        let (ids, files): (Vec<_>, Vec<_>) =
            concerned.map(|(grade, _)| (grade.student.id.as_str(), &grade.submission)).unzip();
        let example = crate::shell::quote(files.first()?);
        Some(format!(
            "[late] was not applied to {}, because {cause}. Give the times as in `swarmlab mark date {example} '2026-10-05 21:59'`",
            list(&ids)
        ))
    };
    causes.into_iter().filter_map(warning).collect()
}

/// Returns the grades whose time the late rule lacks, each with whether it's late. Only Canvas says that, and it always does.
fn undated<'g>(assignment: &Assignment, grades: &'g [Grade]) -> impl Iterator<Item = (&'g Grade, Option<bool>)> {
    let has_rule = assignment.late.is_some() && assignment.due.is_some();
    let is_late = |name| Label::parse(name).filter(|label| label.system == System::Canvas).map(|label| label.late);
    grades
        .iter()
        .filter(move |grade| has_rule && grade.submitted.is_none())
        .map(move |grade| (grade, is_late(&grade.submission)))
}

/// Returns a concern for each `[[adjustment]]` that names none of the students.
pub(crate) fn stray_adjustments(assignment: &Assignment, grades: &[Grade]) -> Vec<Concern> {
    let students = assignment.exceptions.adjustments.iter().map(|adjustment| adjustment.student());
    let concern = |id: &str| {
        let why = format!("the adjustment for `{id}` has no effect, because there is no such student");
        Concern::new(Subject::Setting(id.to_owned()), Topic::Settings, &why)
            .asking(format!("{why}. Correct it in assignment.toml"))
    };
    students.filter(|id| grades.iter().all(|grade| grade.student.id != *id)).map(concern).collect()
}

impl Evidence {
    /// Returns the concerns about the files in the gradebook.
    pub(super) fn about_files(&self, grades: &[Grade]) -> Vec<Concern> {
        let unmatched = self.intake.files.iter().zip(&self.arrivals).filter(|(file, _)| file.needs_attention);
        let mut concerns = Vec::from_iter(
            unmatched.map(|(file, arrival)| Concern::new(Subject::File(arrival.id.clone()), Topic::File, &file.reason)),
        );
        concerns.extend(self.messages.keys().map(|id| Concern::doubt(id, Topic::Message, "the student wrote to you")));

        for grade in grades {
            let Some((topic, why)) = self.doubt_about_files(grade) else { continue };
            let concern = Concern::doubt(&grade.student.id, topic, why).asking(format!("for {STUDENTS}, {why}"));
            let concern = concern.since(self.last_repeated(grade).filter(|_| topic == Topic::Attempts));
            // Unreadable work has no points, and the student should learn why.
            concerns.push(concern.withholding(topic != Topic::Unreadable));
        }
        concerns
    }

    /// Returns when a download last showed that the student had gone back to work that isn't graded.
    fn last_repeated(&self, grade: &Grade) -> Option<jiff::Timestamp> {
        let others = self.submissions_of(&grade.student.id).iter().filter(|at| Some(**at) != self.graded(grade));
        others.filter_map(|at| self.arrivals[self.intake.origins[*at].file].repeated).max()
    }

    fn doubt_about_files(&self, grade: &Grade) -> Option<(Topic, &'static str)> {
        let id = &grade.student.id;
        if grade.standing == Standing::Unreadable {
            return Some((Topic::Unreadable, "the submission can't be read. Give points, or add a readable one"));
        }
        if grade.submission.is_empty() && self.graded_earlier.contains(id) {
            return Some((
                Topic::Missing,
                "earlier reports had work that the gradebook lacks. Grade that download again",
            ));
        }

        // Work from one download can only displace that of another if their order is known.
        let entry = |at: usize| {
            let file = self.intake.origins[at].file;
            (&self.intake.submissions[at], &self.arrivals[file])
        };
        let (graded, graded_arrival) = entry(self.graded(grade)?);
        for (other, arrival) in self.submissions_of(id).iter().map(|at| entry(*at)) {
            let is_earlier = arrival.time < graded_arrival.time;
            if is_earlier
                && graded.submitted.is_some()
                && other.submitted == graded.submitted
                && self.may_be_late(grade)
            {
                return Some((
                    Topic::Status,
                    "new work has the same time as earlier work. Accept that time, or date the file",
                ));
            }
            if other.counts || other.sheet.is_none() || arrival.time == graded_arrival.time {
                continue;
            }
            if self.assignment.attempts.is_some_and(|limit| other.attempt > limit) {
                return Some((
                    Topic::Attempts,
                    "the downloads together exceed `attempts`. Accept that, or withdraw a file",
                ));
            }

            let is_revision = is_earlier && other.name == graded.name && arrival.source == graded_arrival.source;
            let has_order = other.submitted.zip(graded.submitted).is_some_and(|(one, other)| one != other);
            let has_returned = arrival.repeated > Some(graded_arrival.repeated.unwrap_or(graded_arrival.time));
            if self.assignment.keep == Keep::Last && (has_returned || !(has_order || is_revision)) {
                return Some((
                    Topic::Attempts,
                    "it's unknown which submission is the last. Accept the graded one, or withdraw it",
                ));
            }
        }
        None
    }

    /// Returns `false` if the work was in the gradebook before it could lose points.
    pub(super) fn may_be_late(&self, grade: &Grade) -> bool {
        let arrived = self.graded(grade).map(|at| self.arrivals[self.intake.origins[at].file].time);
        self.assignment.lateness_of(&grade.student.id, arrived).is_some_and(|late| late.closed || late.percent > 0)
    }
}
