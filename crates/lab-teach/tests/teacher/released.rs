//! The released methods that build results without a gradebook.

use std::fs;

use classroom::report::{Decisions, Results};
use classroom::submission::Intake;
use lab_runner::assignment::Class;
use lab_runner::output::{Kind, OutputDir};
use lab_teach::grader::download::Pending;

use crate::course::{Course, NOW, sheet, simulate};

/// Grades a download as release 0.3.0 did, and writes `grades.json`.
pub fn grade(course: &Course, path: &str) -> Results {
    let (class, download) = course.open(path);
    let Class { assignment, any, roster, directory, .. } = &class;
    let uploads = download.pending.into_iter().map(Pending::read);
    let intake = Intake::read(assignment, any, directory, uploads, &download.times, false);

    let mut grades = Vec::new();
    for submission in intake.submissions.iter().filter(|submission| submission.counts) {
        let replay = simulate(&any.exercises[0], &submission.sheet.as_ref().unwrap().answers["restart-never"]);
        grades.push(assignment.grade(any, &assignment.variants(roster), submission, &[replay]));
    }

    let mut results = Results::new(assignment, any, roster, &intake, grades);
    let (book, links) = class.gradebooks.last().unwrap();
    results.verify_stamps(assignment, &intake);
    results.doubt_slips(assignment, any, &intake);
    results.compare_with(assignment, book, links, Decisions::default(), NOW.parse().unwrap());
    results.doubt_lateness(assignment);

    let out = OutputDir::open(&course.path("grades"), Kind::Grades, &[]).unwrap();
    let batch = out.batch().unwrap();
    batch.add("grades.json", results.json()).unwrap();
    batch.commit().unwrap();
    results
}

#[test]
fn they_agree_with_the_gradebook_on_moodles_real_exports() {
    let fixtures = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/moodle")).unwrap();
    let files: Vec<_> = fixtures.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let names: Vec<_> = files.iter().filter_map(|file| file.strip_suffix("-download.zip")).collect();
    assert!(names.len() > 2);

    for name in names {
        let course = Course::from_moodle(name);
        let released = grade(&course, "download.zip");
        let current = course.grade("download.zip");
        assert_eq!(current.class.grades, released.class.grades, "{name}");
        assert_eq!(current.remarks, released.remarks, "{name}");
        assert!(current.questions.ends_with(&released.questions), "{name}");
    }
}

#[test]
fn adjustments_settle_their_doubts() {
    let course = Course::new();
    course.configure("[[adjustment]]\nstudent = \"ann\"\nexercise = \"restart-never\"\npoints = 0.5\n");
    ["ann", "ben"].iter().for_each(|id| course.write(&format!("in/{id}.md"), sheet(id, "third")));
    let class = course.class();
    let mut results = grade(&course, "in");
    for student in ["ann", "ben"] {
        results.doubt_answer(&class.assignment, student, &class.any.exercises[0], "it hung");
    }
    results.mark_unfetched("cam", "503");

    assert_eq!(crate::course::points(&results), "0.5 0.33 - 0 0");
    assert_eq!(results.questions[0], "the points of ben for `restart-never` aren't certain: it hung");
    assert_eq!((results.is_withheld("ann"), results.is_withheld("ben"), results.matters().len()), (false, true, 2));
}
