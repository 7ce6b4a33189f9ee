//! Rosters, adjustments and what the reports say.

use classroom::Points;
use classroom::course::Gradebook;

use crate::course::{Course, sheet};

#[test]
fn a_report_explains_a_known_mistake() {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "wrong"));
    course.grade("in");
    let report = course.read("grades/students/ann.md");
    assert!(report.contains("It is decimal.") && report.contains("ls -l"), "{report}");
}

#[test]
fn a_total_replaces_the_late_penalty_and_an_exercises_points_do_not() {
    let course = Course::with_late_rule();
    course.write("in/ann.md", sheet("ann", "right"));
    course.write("in/ben.md", sheet("ben", "right"));
    course.write("submitted.csv", "ann,2026-12-22 10:00\nben,2027-02-01 10:00\n");
    course.configure(
        "[[adjustment]]\nstudent = \"ann\"\npoints = 1\n\
         [[adjustment]]\nstudent = \"ben\"\nexercise = \"restart-never\"\npoints = 1\n",
    );
    assert!(course.grade("in").questions.concat().starts_with("the adjustment for `ben` loses 100%"));
    assert!(!course.read("grades/students/ann.md").contains("you lose"));
}

#[test]
fn the_later_of_two_extensions_for_one_student_counts() {
    for (by_name, by_id) in [("2026-12-24", "2026-12-22"), ("2026-12-22", "2026-12-24")] {
        let course = Course::new();
        std::fs::remove_file(course.path("roster.csv")).unwrap();
        course.write("students.csv", "id,name\nann,Ann Oak\nben,Ben Elm\n");
        course.configure(&format!("[extensions]\n\"Ann Oak\" = {by_name}\nann = {by_id}\nben = 2026-12-24\n"));

        let mut class = course.class();
        class.add_roster(&course.path("students.csv")).unwrap();
        assert_eq!(class.assignment.due_of("ann").unwrap().at, class.assignment.due_of("ben").unwrap().at);
    }
}

#[test]
fn the_teachers_page_tells_namesakes_apart() {
    let course = Course::new();
    course.write("roster.csv", "id,name\nann,Ann Oak\nann2,Ann Oak\n");
    course.write("in/ann.md", sheet("ann", "right"));
    course.grade("in");
    assert!(course.read("grades/class.html").contains("Ann Oak (ann2)"));
}

#[test]
fn canvas_and_blackboard_keep_a_persons_grade() {
    for (file, roster) in [
        ("canvas", "Student,ID,SIS Login ID,Section,Week 3 (9)\nA,1,ann,S,0.5\nB,2,ben,S,\n"),
        ("blackboard", "Username,Week 3 [Total Pts: 1 Score] |47\nann,0.5\nben,Needs Grading\n"),
    ] {
        let course = Course::new();
        course.write("roster.csv", roster);
        course.write("in/ann.md", sheet("ann", "right"));
        course.write("in/ben.md", sheet("ben", "right"));
        assert!(course.grade("in").warnings.concat().contains("--overwrite"));
        let upload = course.read(&format!("grades/{file}.csv"));
        assert!(upload.contains("ben") && !upload.contains("ann"), "{upload}");
    }
}

#[test]
fn the_median_of_an_even_number_of_grades_lies_between_the_middle_two() {
    let points = [0, 1000, 1100].map(Points::hundredths);
    let medians = [0, 2, 3].map(|count| Points::median(&points[..count]).map(Points::in_hundredths));
    assert_eq!(medians, [None, Some(500), Some(1000)]);
}

#[test]
fn a_roster_with_too_many_lines_or_cells_is_refused() {
    let padded = format!("id{}\n{}", ",x".repeat(999), "a\n".repeat(2001));
    for text in ["\n".repeat(200_001), format!("id,name\na{}", ",".repeat(2_000_000)), padded] {
        let error = Gradebook::read("roster.csv", text.as_bytes(), &Default::default()).unwrap_err();
        assert!(error.found.contains("2000000 cells"), "{error}");
    }
}

#[test]
fn a_roster_with_conflict_markers_is_refused() {
    let text = "id\nann\n<<<<<<< HEAD\nben\n=======\ncam\n>>>>>>> tutor\n";
    let error = Gradebook::read("roster.csv", text.as_bytes(), &Default::default()).unwrap_err();
    assert_eq!((error.line, error.found.as_str()), (3, "an unfinished merge"));
}
