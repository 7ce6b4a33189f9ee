//! Verifies the release, edition and variant on each sheet, and asks the teacher if points may have been lost to a task that the
//! student was never set.

use std::collections::BTreeMap;

use lab::Status;

use super::IsSettled;
use crate::assignment::{Assignment, RELEASE};
use crate::files::shown;
use crate::grade::Grade;
use crate::report::matter::{Concern, STUDENTS};
use crate::report::{Subject, Topic};
use crate::submission::{Intake, Origin};

/// Why a sheet may answer another task than the one that was graded.
enum Mismatch<'a> {
    UnknownBook,
    UnknownEdition { edition: Option<&'a str>, release: Option<&'a str> },
    EarlierEdition { edition: &'a str, changed: Vec<&'a str> },
    Variant(&'a str),
    Release(&'a str),
}

/// Compares the header of every graded sheet with the assignment. A mismatch is a warning if the exercises that it affects
/// are solved anyway. Otherwise it is a question, and the grade is withheld.
pub(crate) fn concerns(
    assignment: &Assignment,
    intake: &Intake,
    grades: &[Grade],
    is_settled: IsSettled<'_>,
) -> Vec<Concern> {
    let grades: BTreeMap<&str, &Grade> = grades.iter().map(|grade| (&*grade.student.id, grade)).collect();

    let mut concerns = Vec::new();
    for (submission, origin) in intake.submissions.iter().zip(&intake.origins).filter(|(one, _)| one.counts) {
        let id = submission.student.id.as_str();
        let subject = Subject::doubt(id, Topic::Edition);
        let Some(grade) = grades.get(id).filter(|_| !is_settled(&subject)) else { continue };

        for mismatch in Mismatch::all(assignment, origin) {
            let fact = mismatch.describe(assignment, STUDENTS);
            if !mismatch.may_cost_points(assignment, grade, is_settled) {
                let is_written = |id: &&str| assignment.question(id).is_some();
                let effect = match &mismatch {
                    Mismatch::EarlierEdition { changed, .. } if changed.iter().any(is_written) => {
                        "Allow for that in the marks of their written answers"
                    }
                    _ => "That cost them no points",
                };
                concerns.push(Concern::warning(subject.clone(), format!("{fact}. {effect}")));
                continue;
            }

            let remedy = mismatch.remedy();
            let concern = Concern::doubt(id, Topic::Edition, mismatch.describe(assignment, id))
                .asking(format!(
                    "{fact}, so their grades are withheld. {remedy}, or set their points with `swarmlab mark`"
                ))
                .provisional(
                    "The points are provisional, because the sheet may be for another release, edition or variant.",
                );
            concerns.push(concern);
        }
    }
    concerns
}

impl<'a> Mismatch<'a> {
    fn all(assignment: &'a Assignment, origin: &'a Origin) -> impl Iterator<Item = Self> {
        let stamp = &origin.stamp;
        let edition = stamp.edition.as_deref();
        let task = match assignment.changed_for(stamp, &origin.variant) {
            _ if !assignment.possible_releases.is_empty() => Some(Self::UnknownBook),
            None => {
                let release = stamp.handed_out_by.filter(|release| !assignment.chapters().is_from(release));
                Some(Self::UnknownEdition { edition, release })
            }
            Some(changed) if changed.is_empty() => None,
            Some(changed) => edition.map(|edition| Self::EarlierEdition { edition, changed }),
        };

        let variant = stamp.variant.as_deref().filter(|id| assignment.values(id) != assignment.values(&origin.variant));
        [task, variant.map(Self::Variant), stamp.unknown_release().map(Self::Release)].into_iter().flatten()
    }

    fn may_cost_points(&self, assignment: &Assignment, grade: &Grade, is_settled: IsSettled<'_>) -> bool {
        let failed = grade.exercises.iter().filter(|exercise| exercise.status == Status::Fail);
        let mut undecided =
            failed.filter(|exercise| !is_settled(&Subject::Answer(grade.student.id.clone(), exercise.id.clone())));
        undecided.any(|exercise| match self {
            // Another edition may not have had the exercise at all.
            Self::UnknownEdition { .. } => true,
            // The person who marks a written answer is told that it was asked differently.
            Self::EarlierEdition { .. } if exercise.answered && assignment.question(&exercise.id).is_some() => false,
            Self::EarlierEdition { changed, .. } => changed.contains(&exercise.id.as_str()),
            Self::UnknownBook | Self::Variant(_) | Self::Release(_) => exercise.answered,
        })
    }

    fn describe(&self, assignment: &Assignment, students: &str) -> String {
        let sheets = format!("the work of {students}");
        match self {
            Self::UnknownBook => format!(
                "{sheets} may have been set with release {}, whose exercises differ",
                assignment.possible_releases.join(" or ")
            ),
            Self::UnknownEdition { release: Some(release), .. } => {
                format!("{sheets} was set with release {release}, but graded with the exercises of another release")
            }
            Self::UnknownEdition { edition, .. } => format!(
                "{sheets} is for edition `{}`, which this folder has no record of, but was graded with edition `{}`",
                edition.unwrap_or_default(),
                assignment.edition
            ),
            Self::EarlierEdition { edition, changed } => format!(
                "{sheets} is for the earlier edition `{edition}`, which asked `{}` differently or not at all",
                changed.join("`, `")
            ),
            Self::Variant(id) => {
                format!("{sheets} is on the handout with the variant of `{}`, but was graded for their own", shown(id))
            }
            Self::Release(release) => {
                format!("{sheets} was written with release `{release}`, but graded with {RELEASE}")
            }
        }
    }

    fn remedy(&self) -> String {
        let accept = |edition| format!("`swarmlab class update --accept {edition}` to let the grades stand");
        match self {
            Self::UnknownBook => "Name the release that you used with `swarmlab class update --release RELEASE`".into(),
            Self::UnknownEdition { edition, release } => {
                let choose = format!(
                    "Run `swarmlab class update --release {}` if an earlier release made the class's handouts",
                    release.unwrap_or("RELEASE")
                );
                edition.map_or_else(|| choose.clone(), |edition| format!("{choose}, run {}", accept(edition)))
            }
            Self::EarlierEdition { edition, .. } => format!("Run {}", accept(edition)),
            Self::Variant(_) => {
                "It may be a copy, or the wrong handout. List the students under `groups` if they worked together"
                    .into()
            }
            Self::Release(_) => "Upgrade swarmlab and grade again".into(),
        }
    }
}
