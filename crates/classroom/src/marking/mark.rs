//! One student's mark: the calculated grade, with what people have made of it.

use std::collections::{BTreeMap, BTreeSet};

use lab::Status;

use crate::Points;
use crate::assignment::{Adjustment, Assignment};
use crate::grade::{Grade, Standing};
use crate::report::matter::{Concern, STUDENTS};
use crate::report::results::Treatment;
use crate::report::{ClassGrades, Results, Subject, Topic};
use crate::submission::Intake;

/// Points or a comment from a person.
#[derive(Debug, Clone, Default)]
pub(crate) struct Award {
    /// The exercise or question, or `None` for the work as a whole.
    pub exercise: Option<String>,
    pub points: Option<Points>,
    pub comment: String,
}

impl From<&Adjustment> for Award {
    fn from(adjustment: &Adjustment) -> Self {
        let Adjustment { exercise, points, comment, .. } = adjustment.clone();
        Self { exercise, points, comment: comment.unwrap_or_default() }
    }
}

pub(crate) struct Mark {
    pub grade: Grade,
    /// Sentences that the student may read.
    pub remarks: Vec<String>,
    pub treatment: Treatment,
    pub is_excused: bool,
    /// The exercises whose points a person has set, and `None` for a total or an excuse.
    pub set: BTreeSet<Option<String>>,
}

impl Mark {
    pub fn new(grade: Grade) -> Self {
        Self { grade, remarks: Vec::new(), treatment: Treatment::default(), is_excused: false, set: BTreeSet::new() }
    }

    /// Takes the grades out of `class`, and notes each one's extension and who handed it in.
    pub fn all(assignment: &Assignment, intake: &Intake, class: &mut ClassGrades) -> Vec<Self> {
        let attempts = intake.submissions.iter().map(|one| (one.student.id.as_str(), one.attempt));
        let origins: BTreeMap<_, _> = attempts.zip(&intake.origins).filter(|((_, attempt), _)| *attempt > 0).collect();

        let mut marks = Vec::from_iter(std::mem::take(&mut class.grades).into_iter().map(Self::new));
        for Self { grade, remarks, treatment, .. } in &mut marks {
            let id = &grade.student.id;
            let extension = assignment.exceptions.extension_of(id);
            remarks.extend(extension.map(|due| format!("The deadline was extended to {}.", due.shown())));

            let Some(origin) = origins.get(&(id.as_str(), grade.attempt)) else { continue };
            let group = &intake.files[origin.file].students;
            if group.len() > 1 && group.contains(id) {
                let names = if intake.hides_names { String::new() } else { format!(" by {}", group.join(", ")) };
                remarks.push(format!("Group work{names}."));
            }
            treatment.variant = Some(origin.variant.clone());
            treatment.is_partners = !origin.is_own;
        }
        marks
    }

    /// Puts the marks back into `class`.
    pub fn into_results(marks: Vec<Self>, class: ClassGrades, intake: &Intake) -> Results {
        let mut results = Results::of_class(class, intake.files.clone());
        for Self { grade, remarks, treatment, is_excused, .. } in marks {
            let id = grade.student.id.clone();
            results.remarks.extend((!remarks.is_empty()).then(|| (id.clone(), remarks)));
            results.excused.extend(is_excused.then(|| id.clone()));
            results.treatments.insert(id, treatment);
            results.class.grades.push(grade);
        }
        results
    }

    /// Applies awards, those for the whole last. Returns what the teacher may not have intended.
    pub fn award(&mut self, assignment: &Assignment, mut awards: Vec<Award>) -> Vec<Concern> {
        awards.sort_by_key(|award| award.exercise.is_none());
        for Award { exercise, points, comment } in awards {
            let at = self.grade.exercises.iter().position(|one| Some(&one.id) == exercise.as_ref());
            if let Some(points) = points {
                self.set_points(assignment, at, points);
                self.set.insert(exercise);
            }
            if !comment.is_empty() {
                let place = at.map(|at| format!(" on “{}”", self.grade.exercises[at].title)).unwrap_or_default();
                self.remarks.push(format!("The teacher's comment{place}: {}", comment.trim()));
            }
        }
        self.lost_to_lateness().into_iter().chain(self.exceeds_maximum()).collect()
    }

    fn set_points(&mut self, assignment: &Assignment, exercise: Option<usize>, points: Points) {
        let grade = &mut self.grade;
        let instead_of = |old: Option<Points>| old.map(|old| format!(" (instead of {old})")).unwrap_or_default();
        let Some(exercise) = exercise.map(|at| &mut grade.exercises[at]) else {
            self.remarks.push(format!("The teacher set the total to {points}{}.", instead_of(grade.points)));
            self.treatment.is_adjusted = true;
            grade.points = Some(points);
            grade.standing = Standing::Graded;
            // The total replaces the late rule's result too.
            grade.late.iter_mut().for_each(|late| (late.percent, late.closed) = (0, false));
            return;
        };

        if assignment.question(&exercise.id).is_none() {
            let before = instead_of(exercise.points);
            self.remarks.push(format!("The teacher set the points for “{}” to {points}{before}.", exercise.title));
            self.treatment.is_adjusted = true;
        }
        exercise.points = Some(points);
        exercise.status = if points >= exercise.most { Status::Pass } else { Status::Fail };

        let earned = assignment.earned(&grade.exercises);
        grade.earned = earned.round();
        if grade.exercises.iter().all(|exercise| exercise.points.is_some()) {
            grade.points = Some(earned.less_percent(grade.late.as_ref().map_or(0, |late| late.percent)).round());
            grade.standing = Standing::Graded;
        }
    }

    fn lost_to_lateness(&self) -> Option<Concern> {
        let late = self.grade.late.as_ref().filter(|late| late.closed || late.percent == 100)?;
        let question = format!(
            "the adjustment for `{STUDENTS}` loses {}% to [late], because the work is {} late. Set the total instead, or list the \
             student under [extensions]",
            late.percent,
            late.shown()
        );
        let why = "the late rule leaves nothing of the points that were set";
        let concern = Concern::doubt(&self.grade.student.id, Topic::Closed, why);
        self.treatment.is_adjusted.then(|| concern.asking(question).withholding(true))
    }

    fn exceeds_maximum(&self) -> Option<Concern> {
        let Grade { student, points, most, exercises, .. } = &self.grade;
        let exceeds = *points > Some(*most) || exercises.iter().any(|one| one.points > Some(one.most));
        exceeds.then(|| {
            let warning = format!(
                "an adjustment gives `{}` more than the maximum; the file to upload may leave out the extra points",
                student.id
            );
            Concern::warning(Subject::Total(student.id.clone()), warning)
        })
    }

    pub fn excuse(&mut self) {
        self.is_excused = true;
        self.set.insert(None);
        self.treatment.is_withheld = true;
        self.grade.points = self.grade.points.filter(|_| self.grade.standing != Standing::Missing);
        self.remarks.push("Excused from this assignment.".into());
    }
}
