//! Grades the synthetic class of forty students without starting clusters, by using the expected check results from the
//! fixture.
#![allow(clippy::unwrap_used)]

use crate::class;
use crate::forty;

use std::collections::BTreeSet;

use classroom::Roster;
use classroom::alike::alike;
use classroom::report::{ClassGrades, teacher};
use classroom::submission::collect;

#[test]
fn every_student_gets_the_expected_grade() {
    let assignment = forty::assignment(&class::book());
    let (roster, found) = Roster::read("roster.csv", forty::folder().get("roster.csv").unwrap());
    let students = forty::students();
    assert_eq!((found, roster.students.len()), (vec![], 40));

    let any = assignment.edition_of("").unwrap();
    let uploads = students.iter().filter_map(|student| forty::parcel(student, &assignment));
    let submissions = collect(&assignment, &any, &roster, uploads);

    let variants = assignment.variants(&roster);
    let grades = submissions.iter().filter(|one| one.counts).map(|submission| {
        let edition = assignment.edition_of(&submission.student.id).unwrap();
        let student = students.iter().find(|one| one.id == submission.student.id).unwrap();
        // `holds` has a word for each exercise: one letter for each check's result, or `-` if there is no answer.
        let holds = student.holds.as_ref().unwrap().split(' ');
        let answered = edition.exercises.iter().zip(holds).filter(|(_, holds)| *holds != "-");
        let replays: Vec<_> =
            answered.map(|(exercise, holds)| class::made_up::replay(exercise, submission, holds)).collect();
        assignment.grade(&edition, &variants, submission, &replays)
    });
    let mut class = ClassGrades::new(&assignment, &any, &roster, &submissions, grades.collect());

    for student in &students {
        assert_expected_grade(student, class.of(&student.id).unwrap());
    }

    // In the class as a whole, no sheets are alike, one student submitted nothing, and no file names collide.
    class.alike = alike(&assignment, &any, &submissions);
    assert_eq!(class.alike, []);
    assert!(teacher::html(&class).contains("<b>39</b> of 40 handed in"));
    let names: BTreeSet<String> = roster.students.iter().map(|student| student.file_name()).collect();
    assert_eq!(names.len(), 40);
}

/// Compares a grade with what the fixture expects for the student.
fn assert_expected_grade(student: &forty::Student, grade: &classroom::grade::Grade) {
    let standing = serde_json::to_value(grade.standing).unwrap();
    assert_eq!(standing.as_str(), student.standing.as_deref(), "{student:?}: {:#?}", grade.notes);
    let points = grade.points.map(|points| points.to_string().parse::<f64>().unwrap());
    assert_eq!(points, student.points, "{student:?}: {grade:#?}");
    assert_eq!(grade.fits, student.fits.iter().cloned().collect::<Vec<_>>(), "{student:?}");

    let message: String = grade.notes.iter().map(|note| format!("{note}\n")).collect();
    // Don't expect notes about how a command behaved, because this test never runs the commands.
    let note_is_about_upload = !student.form.is_empty() || student.standing.as_deref() != Some("graded");
    match &student.says {
        Some(note) if note_is_about_upload => assert!(message.contains(note), "{student:?}: {message}"),
        _ => assert!(message.is_empty(), "{student:?}: {message}"),
    }
}
