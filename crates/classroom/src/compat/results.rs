//! The released way to build [`Results`] by hand, without a gradebook. Each method applies one of the rules of
//! [`marking`](crate::marking), with the assignment's adjustments in place of decisions.

use jiff::Timestamp;

use crate::Roster;
use crate::assignment::{Assignment, Edition, Exercise};
use crate::course::Gradebook;
use crate::grade::{Grade, Standing};
use crate::marking::mark::{Award, Mark};
use crate::marking::{doubts, evidence, stamps, worksheet};
use crate::report::given::unrecorded;
use crate::report::matter::Concern;
use crate::report::{ClassGrades, Decisions, Results, Subject, Topic};
use crate::submission::Intake;

impl Results {
    /// Selects each student's grade from `graded`, the grades of the attempts that count, and applies the adjustments.
    pub fn new(
        assignment: &Assignment,
        edition: &Edition,
        roster: &Roster,
        intake: &Intake,
        graded: Vec<Grade>,
    ) -> Self {
        let mut class = ClassGrades::new(assignment, edition, roster, &intake.submissions, graded);
        class.alike = crate::alike::in_class(assignment, edition, intake);
        let mut concerns = doubts::stray_adjustments(assignment, &class.grades);

        let mut marks = Mark::all(assignment, intake, &mut class);
        for mark in &mut marks {
            let own = assignment.exceptions.adjustments.iter().filter(|one| one.student() == mark.grade.student.id);
            let awards = own.map(Award::from).collect();
            concerns.extend(mark.award(assignment, awards));
        }

        let mut results = Mark::into_results(marks, class, intake);
        results.raise(&concerns);
        results.warnings.extend(doubts::unapplied_penalties(assignment, &results.class.grades));
        results
    }

    /// Takes over the previous run's record of the grades that swarmlab has given.
    pub fn remember(&mut self, before: Option<&Self>) {
        let grades = before.into_iter().flat_map(|before| &before.class.grades);
        let points = grades.map(|grade| (&grade.student, grade.points));
        self.given = Some(before.and_then(|before| before.given.clone()).unwrap_or_else(|| unrecorded(points)));
    }

    /// Adds the questions and warnings that Moodle's worksheet raises at the time `now`, and withholds the grades that depend on
    /// them. `links` has the position in the roster of each of the worksheet's students.
    pub fn compare_with(
        &mut self,
        assignment: &Assignment,
        book: &Gradebook,
        links: &[Option<usize>],
        decisions: Decisions,
        now: Timestamp,
    ) {
        let is_settled = |subject: &Subject| match subject {
            Subject::Doubt(_, Topic::Draft, _) if decisions.accept_drafts => true,
            Subject::Doubt(_, Topic::Status, _) if decisions.ignore_status => true,
            _ => self.is_settled(assignment, subject),
        };
        self.raise(&worksheet::concerns(
            assignment,
            (book, links),
            &Default::default(),
            &self.class.grades,
            &is_settled,
            now,
        ));
    }

    /// Compares the header of every graded sheet with the assignment. A mismatch is a warning if the exercises that it affects
    /// are solved anyway. Otherwise it is a question, and the grade is withheld.
    pub fn verify_stamps(&mut self, assignment: &Assignment, intake: &Intake) {
        self.raise(&stamps::concerns(assignment, intake, &self.class.grades, &|one| self.is_settled(assignment, one)));
    }

    /// Records `why` the replay of an answer doesn't establish its points, unless the teacher has set them. The student's grade
    /// is provisional, and isn't uploaded.
    pub fn doubt_answer(&mut self, assignment: &Assignment, student: &str, exercise: &Exercise, why: &str) {
        self.raise_unsettled(
            assignment,
            vec![doubts::about_answer(student, &exercise.id, &exercise.title, Topic::Replay, why)],
        );
    }

    /// Doubts each failed exercise whose real answer may not have run, because of a slip in the sheet or because a later submission
    /// is unreadable. `edition` can be any student's.
    pub fn doubt_slips(&mut self, assignment: &Assignment, edition: &Edition, intake: &Intake) {
        let mut concerns = Vec::new();
        for grade in self.class.grades.iter().filter(|grade| grade.standing == Standing::Graded) {
            let id = &grade.student.id;
            let own =
                Vec::from_iter(intake.submissions.iter().zip(&intake.origins).filter(|(one, _)| one.student.id == *id));
            let failures = evidence::doubtful_failures(edition, grade, &own).into_iter();
            concerns
                .extend(failures.map(|(one, why)| doubts::about_answer(id, &one.id, &one.title, Topic::Replay, why)));
        }
        self.raise_unsettled(assignment, concerns);
    }

    /// Withholds the grades of work that the course system marks as late, if the late rule lacks the time of submission.
    pub fn doubt_lateness(&mut self, assignment: &Assignment) {
        self.raise_unsettled(assignment, doubts::unknown_penalties(assignment, &self.class.grades, |_| false));
    }

    /// Records that a student's repository couldn't be fetched. Unless there is other work, the student has no grade yet.
    pub fn mark_unfetched(&mut self, student: &str, why: &str) {
        let grade = self.class.grades.iter_mut().find(|grade| grade.student.id == student);
        let concern = grade.and_then(|grade| doubts::unfetched(grade, why));
        self.raise(concern.as_slice());
    }

    fn raise_unsettled(&mut self, assignment: &Assignment, mut concerns: Vec<Concern>) {
        concerns.retain(|concern| !self.is_settled(assignment, &concern.matter.subject));
        self.raise(&concerns);
    }

    fn is_settled(&self, assignment: &Assignment, subject: &Subject) -> bool {
        let Some(student) = subject.student() else { return false };
        let is_about_it = |exercise: &String| matches!(subject, Subject::Answer(_, id) if id == exercise);
        let mut own =
            assignment.exceptions.adjustments.iter().filter(|one| one.student() == student && one.points.is_some());
        self.excused.contains(student) || own.any(|one| one.exercise.as_ref().is_none_or(is_about_it))
    }
}
