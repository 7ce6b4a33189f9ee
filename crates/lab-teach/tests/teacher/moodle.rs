//! What Moodle's own exports say about dates, statuses, grades, groups and anonymous participants.

use classroom::report::Topic;
use lab_teach::assignment::write_handouts;

use crate::course::{Course, sheet};

/// Returns the course `a`, in which the teacher has given Bob the grade that a tutor entered. He answered another exercise.
fn with_bobs_total() -> Course {
    let course = Course::from_moodle("a");
    course.configure("[[adjustment]]\nstudent = \"bob@example.org\"\npoints = 0.8\n");
    course
}

#[test]
fn extensions_overrides_and_a_tutors_grade_count() {
    let mut course = Course::from_moodle("a");
    // Bob answered only an exercise that this assignment doesn't have.
    course.configure("[[adjustment]]\nstudent = \"bob@example.org\"\npoints = 1\n");
    course.write("worksheet.csv", course.read("worksheet.csv") + "Total,,,,,,,80,800,,,,\n");

    // In the worksheet's order: Ada was on time, Bob has a tutor's grade, Çağla has an extension, one Dan was late and
    // the other on time, and Minjun has a later due date. Fay's extension is still running, and Gus submitted nothing.
    // Grading again must change nothing.
    for _ in 0..2 {
        let results = course.grade("download.zip");
        assert_eq!(course.uploaded(), "100,80.00,100,70,100,100,,0");
        assert!(results.questions.is_empty() && results.warnings.concat().contains("(80.00; swarmlab gives 100)"));
        let bobs_participant_number = "_16_";
        assert!(!course.unzip("grades/feedback.zip").keys().any(|path| path.contains(bobs_participant_number)));
    }

    course.flags.push(Topic::CourseGrade);
    course.grade("download.zip");
    assert_eq!(course.uploaded(), "100,100,100,70,100,100,,0");
    assert!(course.read("grades/moodle.csv").contains("Oral exam by the TA: fine.<p>1 of 1 points"));

    // Once "Grade can be changed" is "No", even overwriting keeps the tutor's grade.
    course.edit("worksheet.csv", "80.00,100.00,Yes", "80.00,100.00,No");
    course.grade("download.zip");
    assert!(course.uploaded().starts_with("100,80.00,"));
}

#[test]
fn a_regrade_replaces_swarmlabs_own_grade_and_comment() {
    let course = Course::from_moodle("a");
    course.grade("download.zip");
    course.write("worksheet.csv", course.read("grades/moodle.csv").replace("<p>", "").replace("</p>", "  "));
    course.configure("[extensions]\n\"dan@example.org\" = 2026-12-24\n");
    for _ in 0..2 {
        course.grade("download.zip");
        assert_eq!(course.uploaded(), "100,80.00,100,100,100,100,,0");
        assert!(!course.read("grades/moodle.csv").contains("costs 30%"));
    }
}

#[test]
fn a_status_in_another_language_is_a_question() {
    let mut course = with_bobs_total();
    course.edit("worksheet.csv", "Extension granted until", "Lisäaikaa myönnetty");
    course.edit("worksheet.csv", "Status", "Tila");
    course.edit("worksheet.csv", "Due date", "Määräpäivä");
    let questions = course.grade("download.zip").questions;
    assert!(questions[0].contains("Lisäaikaa"), "{questions:?}");
    assert_eq!(course.uploaded(), "100,80.00,,70,100,100,,0");

    course.flags.push(Topic::Status);
    assert_eq!(course.grade("download.zip").questions, [""; 0]);
    assert_eq!(course.uploaded(), "100,80.00,70,70,100,100,0,0");
}

#[test]
fn a_date_that_is_missing_or_disagrees_with_the_assignment_is_a_question() {
    // These are fragments of the worksheet's rows.
    let on_time = r#"ada@example.org,"Submitted for grading -  - ",,"Sunday, 20"#;
    let earlier_override = r#"ada@example.org,"Submitted for grading - 1 day 18 hours late -  - ",,"Friday, 18"#;
    let later_override = r#""Saturday, 26 December 2026, 11:59 PM""#;
    let due = r#"",,"Sunday, 20 December 2026, 11:59 PM",,,100.00,Yes"#;
    let late_work =
        format!(r#"Submitted for grading - 2 days 10 hours late -  - {due},"Wednesday, 23 December 2026, 10:00 AM""#);
    let no_work = format!("No submission -  - {due},-");

    // Each edit raises a question, and empties one of the grades `100,80.00,100,70,100,100,,0`.
    for (old, new, question, uploaded) in [
        // Moodle has an earlier deadline for Ada, the first student.
        (on_time, earlier_override, "disagree about the deadline", ",80.00,100,70,100,100,,0"),
        // The sixth student's later deadline is missing.
        (later_override, "", "disagree about the deadline", "100,80.00,100,70,100,,,0"),
        // The fourth student's work is in the download, but not in the worksheet.
        (&late_work, &no_work, "doesn't show the work", "100,80.00,100,,100,100,,0"),
    ] {
        let mut course = with_bobs_total();
        course.edit("worksheet.csv", old, new);
        assert!(course.grade("download.zip").questions.concat().contains(question), "{old}");
        assert_eq!(course.uploaded(), uploaded);

        course.flags.push(Topic::Status);
        assert_eq!(course.grade("download.zip").questions, [""; 0]);
    }
}

#[test]
fn drafts_are_a_question_and_online_text_is_read() {
    let mut course = Course::from_moodle("flow");
    assert!(course.grade("download.zip").questions[0].contains("--accept-drafts"));
    assert_eq!(course.uploaded(), ",0,,0,,0,0,0");

    course.flags.push(Topic::Draft);
    assert_eq!(course.grade("download.zip").questions, [""; 0]);
    assert_eq!(course.uploaded(), "1000,0,1000,0,1000,0,0,0");
}

#[test]
fn each_group_gets_one_report_without_personal_remarks() {
    let course = Course::from_moodle("team3");
    course.configure("[[adjustment]]\nstudent = \"bob@example.org\"\npoints = 0.5\ncomment = \"Private\"\n");
    course.edit("worksheet.csv", "Team B", "Team 'B'");
    course.edit("roster.csv", "Team B", "Team 'B'");
    course.grade("download.zip");
    assert_eq!(course.uploaded(), "100,50,100,100,100,100,0,0");

    let feedback = course.unzip("grades/feedback.zip");
    assert_eq!(feedback.len(), 3);
    for ((path, page), (number, team)) in feedback.iter().zip([("_25_", "A"), ("_26_", "B"), ("_27_", "C")]) {
        assert!(path.contains(number) && page.contains(&format!("Team {team}: 1 of 1")) && !page.contains("Private"));
    }
}

#[test]
fn anonymous_participants_keep_their_variants_with_either_roster() {
    let course = Course::from_moodle("blind");
    course.add_variants();
    let results = course.grade("download.zip");
    assert!(results.is_complete() && results.questions.is_empty());
    assert_eq!(course.uploaded(), "100,100,100,0,0,0,0,0");
    assert!(course.unzip("grades/feedback.zip").values().all(|page| !page.contains("Quill")));

    std::fs::remove_file(course.path("roster.csv")).unwrap();
    assert_eq!(course.grade("download.zip").variant_of("Participant 48"), "ada@example.org");
    assert_eq!(course.uploaded(), "100,100,100,0,0,0,0,0");
}

#[test]
fn two_anonymous_participants_who_name_one_student_are_a_question() {
    let course = Course::from_moodle("blind");
    for (number, student) in [(48, "ada@example.org"), (45, "ada@example.org"), (47, "cy@example.org")] {
        course.write(&format!("in/Participant_{number}_assignsubmission_file/sheet.md"), sheet(student, "right"));
    }
    assert!(!course.grade("in").is_complete());
    assert_eq!(course.uploaded(), ",,100,,,,,");

    course.configure("[owners]\nParticipant_45_assignsubmission_file = \"bob@example.org\"\n");
    assert!(course.grade("in").is_complete());
    assert_eq!(course.uploaded(), "100,100,100,0,0,0,0,0");
}

#[test]
fn an_anonymous_pair_is_a_question_if_the_partners_reports_differ() {
    let course = Course::from_moodle("blind");
    let folder = "Participant_48_assignsubmission_file";
    course.write(&format!("in/{folder}/sheet.md"), sheet("ada@example.org, bob@example.org", "right"));
    assert!(course.grade("in").is_complete());

    let comment = "[[adjustment]]\nstudent = \"ada@example.org\"\ncomment = \"Private\"\n";
    course.configure(comment);
    assert!(!course.grade("in").is_complete());

    course.configure(&format!("{comment}[owners]\n{folder} = \"bob@example.org\"\n"));
    assert!(course.grade("in").is_complete());
    assert!(course.uploaded().starts_with("100,") && !course.read("grades/moodle.csv").contains("Private"));
}

#[test]
fn a_grade_is_rounded_once_and_work_missing_from_the_download_is_a_question() {
    let course = Course::from_moodle("a");
    course.write("in/Ada Quill_13_assignsubmission_file/sheet.md", sheet("", "third"));
    course.write("in/Dan Reed_10_assignsubmission_file/sheet.md", sheet("", "third"));
    assert!(course.grade("in").questions[0].contains("but the download has none"));
    assert_eq!(course.uploaded(), "33.33,80.00,,23.33,,,,0");
}

#[test]
fn personal_handouts_state_the_late_rule_and_become_feedback_files() {
    let course = Course::from_moodle("a");
    course.add_variants();
    let mut class = course.class();
    class.add_roster(&course.path("worksheet.csv")).unwrap();
    write_handouts(&class, None, &course.path("out")).unwrap();

    let ada = format!("out/{}", class.roster.find("ada@example.org").unwrap().file_name());
    let own = std::fs::read(course.path(&format!("{ada}.zip"))).unwrap();
    let files = course.unzip("out/moodle-feedback.zip");
    assert_eq!(files.len(), 8);
    assert_eq!(files["ada quill_13_assignsubmission_file_/week-3.zip"], String::from_utf8_lossy(&own));

    let sheet = course.read(&format!("{ada}/sheet.md"));
    assert!(sheet.contains("loses 10% of its points") && sheet.contains("more than 7 days late"), "{sheet}");
}
