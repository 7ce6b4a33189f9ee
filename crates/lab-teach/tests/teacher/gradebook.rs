//! What the gradebook remembers, and what it asks.

use std::fs;

use classroom::report::Topic;
use lab_teach::marking::{Action, Marker};

use crate::course::{Course, content, give, sheet, zip};
use crate::released;

const ANN: &str = "ann/restart-never";

/// Returns a course in which Ann has a third of the points and Ben has all.
fn course() -> Course {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "third"));
    course.write("in/ben.md", sheet("ben", "right"));
    course.receive("in");
    course
}

#[test]
fn tutors_who_disagree_are_asked_and_those_who_agree_are_not() {
    let course = course();
    let mut tutors = ["one", "other"].map(|name| course.marker(name));
    for (tutor, points) in tutors.iter_mut().zip(["0.5", "0,75"]) {
        tutor.decide(&[ANN.into()], &give(points), "").unwrap();
        tutor.decide(&["ben".into()], &give("0.9"), "").unwrap();
    }
    assert_eq!(course.totals(), "open 0.9 0 0 0");
    assert_eq!(course.marker("teacher").queue()[0].why, "one gave 0.5, but other gave 0.75");

    course.decide(ANN, give("0.6"));
    assert_eq!(course.totals(), "0.6 0.9 0 0 0");
}

#[test]
fn tutors_who_disagree_about_a_file_are_asked() {
    let course = course();
    course.hand_in("in/final.md", sheet("nobody", "right"));
    for (mut tutor, student) in ["cam", "dot"].map(|student| (course.marker("tutor"), student)) {
        tutor.decide(&["final.md".into()], &Action::Assign(student.into()), "").unwrap();
    }
    assert_eq!(course.totals(), "0.33 1 open open open");

    course.decide("final.md", Action::Assign("dot".into()));
    assert_eq!(course.totals(), "0.33 1 0 1 0");
}

#[test]
fn an_adjustment_is_about_the_work_that_it_was_made_for() {
    let course = course();
    let settings = course.read("assignment.toml");
    let adjust = |points| {
        course.write("assignment.toml", format!("{settings}[[adjustment]]\nstudent = \"ann\"\npoints = {points}\n"))
    };
    adjust("0.4");
    assert_eq!(course.totals(), "0.4 1 0 0 0");

    course.hand_in("in/ann.md", sheet("ann", "right"));
    assert_eq!(course.topics(), [Topic::Changed]);
    adjust("0.8");
    assert_eq!(course.totals(), "0.8 1 0 0 0");
    course.write("assignment.toml", &settings);
    assert_eq!(course.totals(), "1 1 0 0 0");
}

#[test]
fn a_copy_is_one_submission_and_other_work_never_displaces_it_silently() {
    let course = course();
    course.hand_in("mail/from-ann.md", sheet("ann", "third"));
    assert_eq!(course.marker("teacher").files().len(), 2);

    course.hand_in("old/ben.md", sheet("ben", "wrong"));
    assert_eq!(course.topics(), [Topic::Attempts]);
    course.decide("old/ben.md", Action::Withdraw);
    course.receive("old");
    assert_eq!(course.totals(), "0.33 1 0 0 0");
}

#[test]
fn an_unmatched_file_can_be_renamed_or_corrected() {
    let course = course();
    course.hand_in("in/one.md", sheet("cma", "right"));
    course.hand_in("in/two.md", sheet("dto", "right"));
    assert_eq!(course.topics(), [Topic::File; 2]);

    fs::rename(course.path("in/one.md"), course.path("in/cam.md")).unwrap();
    course.hand_in("in/two.md", sheet("dot", "right"));
    assert_eq!(course.totals(), "0.33 1 1 1 0");
}

#[test]
fn unreadable_work_and_unknown_times_are_questions() {
    let course = course();
    course.hand_in("in/cam.zip", b"PK\x03\x04 cut off");
    course.configure("[late]\ncosts = 10\n");
    course.edit("assignment.toml", "2026-12-20", "2020-12-20");
    assert_eq!(course.topics(), [Topic::Unreadable, Topic::Status, Topic::Status]);

    course.decide("ann:status", Action::Accept);
    course.decide("ben.md", Action::Date("2020-12-21 10:00".into()));
    course.decide("cam:unreadable", give("0.5"));
    course.decide("dot", Action::Excuse);
    assert_eq!(course.totals(), "0.33 0.9 0.5 excused 0");
}

#[test]
fn work_that_an_earlier_release_graded_does_not_become_a_zero() {
    let course = course();
    fs::remove_dir_all(course.path("gradebook")).unwrap();
    released::grade(&course, "in");

    course.hand_in("late/cam.md", sheet("cam", "right"));
    assert_eq!(course.totals(), "open open 1 0 0");
    course.receive("in");
    assert_eq!(course.totals(), "0.33 1 1 0 0");
}

#[test]
fn synced_copies_are_harmless_and_damaged_files_are_named() {
    let course = course();
    course.decide(ANN, give("0.5"));
    for dir in ["decisions", "downloads", "replays", "files"] {
        let mut paths = course.path("gradebook").join(dir).read_dir().unwrap().map(|entry| entry.unwrap().path());
        let path = paths.find(|path| !path.ends_with(".gitattributes")).unwrap();
        let text = fs::read_to_string(&path).unwrap();

        for damaged in [String::new(), text.replace("0.5", "0.9"), text.replace("_version\": ", "_version\": 9")] {
            if damaged != text && (dir != "downloads" || !damaged.contains("0.9")) {
                fs::write(&path, damaged).unwrap();
                let error = Marker::open(&course.path(""), None, None, &content()).err().unwrap().to_string();
                assert!(error.contains(path.to_str().unwrap()), "{error}");
            }
        }
        fs::write(&path, &text).unwrap();
        fs::write(path.with_extension("conflicted copy.json"), text.replace('\n', "\r\n")).unwrap();
    }
    assert_eq!(course.totals(), "0.5 1 0 0 0");
}

#[test]
fn canvas_gets_anonymous_reports_under_its_own_names() {
    let course = course();
    course.write("canvas/anon_Xk3fA_9002_run.sh", "true");
    course.hand_in("canvas/anon_Xk3fA_9001_sheet.md", sheet("cam, dot", "right"));
    course.marker("teacher").write_reports(false).unwrap();
    let report = &course.unzip("grades/feedback.zip")["anon_Xk3fA_9001_sheet.md"];
    assert!(report.contains("1 of 1 points") && !report.contains("cam") && !report.contains("dot"), "{report}");

    course.hand_in("canvas/LATE_anon_77bQz_9003_sheet.md", sheet("cam", "wrong"));
    assert_eq!(course.topics(), [Topic::File; 2]);
}

#[test]
fn archives_in_an_archive_do_not_overwrite_each_other() {
    let course = course();
    let inner = |word| zip(&[("hw/sheet.md", sheet("cam", word))]);
    course.hand_in("in/cam.zip", zip(&[("hw.zip", inner("wrong")), ("hw (1).zip", inner("right"))]));
    assert_eq!(course.totals(), "0.33 1 1 0 0");
    assert!(course.marker("teacher").results.account().contains("second sheet"));
}

#[test]
fn the_same_random_id_is_a_copy_however_short_the_sheet() {
    let course = course();
    for (student, id) in [("cam", "k3x9w1qz7hbv"), ("dot", "k3x9w1qz7hbv"), ("eli", "5n2m8c4t6r0y")] {
        course.hand_in(
            &format!("in/{student}.md"),
            sheet(student, &format!("{id}\n#: exit 0\n#: {id} is the config note")),
        );
    }
    let alike = course.marker("teacher").results.class.alike;
    assert_eq!(Vec::from_iter(alike.iter().map(|pair| pair.students.join(" "))), ["cam dot"]);
}

#[test]
fn a_decision_is_not_lost_unnoticed_when_the_roster_changes_its_ids() {
    let course = course();
    course.decide(ANN, give("0.5"));
    course.write("roster.csv", "id,email\ns1,ann@example.org\ns2,ben@example.org\n");
    assert_eq!(course.topics(), [Topic::Settings]);

    course.decide("ann:settings", Action::Accept);
    assert_eq!(course.topics(), []);
}

#[test]
fn points_are_asked_about_again_if_the_assignment_overtakes_them() {
    let course = course();
    let why = || course.marker("teacher").queue().remove(0).why;
    course.decide(ANN, give("0.5"));
    course.edit("assignment.toml", "points = 1", "points = 10");
    assert_eq!(why(), "teacher gave 0.5 of 1, but the maximum is now 10");

    course.decide(ANN, give("5"));
    course.edit("exercises/own/lab.toml", "First.", "Anything.");
    assert!(why().ends_with("the same work now earns 10"));
    course.decide(ANN, Action::Accept);
    assert_eq!(course.totals(), "10 10 0 0 0");
}

#[test]
fn an_adjustment_from_before_the_upgrade_does_not_cap_new_work() {
    let course = Course::new();
    course.configure("[[adjustment]]\nstudent = \"ann\"\npoints = 0.4\n");
    course.write("in/ann.md", sheet("ann", "third"));
    released::grade(&course, "in");

    course.hand_in("in/ann.md", sheet("ann", "right"));
    assert_eq!(course.topics(), [Topic::Changed]);
}

#[test]
fn a_reused_path_loses_nothing() {
    let course = course();
    course.decide("ben", give("0.9"));
    course.hand_in("in/ben.md", course.read("in/ben.md").replace('\n', "\r\n"));
    course.hand_in("in/ann.md", sheet("ann", "right"));
    course.hand_in("in/ann.md", sheet("ann", "third"));
    assert_eq!(course.totals(), "1 0.9 0 0 0");

    course.hand_in("in/mail.md", sheet("me", "right"));
    course.hand_in("in/mail.md", sheet("cam", "wrong"));
    assert_eq!(course.topics(), [Topic::File]);
}

#[test]
fn a_copied_gradebook_does_not_count_for_another_assignment() {
    let course = course();
    course.edit("assignment.toml", "week-3", "week-4");
    let error = Marker::open(&course.path(""), None, None, &content()).err().unwrap().to_string();
    assert!(error.contains("belongs to the assignment `week-3`"), "{error}");
}

/// Returns a course that was due on 20 December 2020, and in which the best attempt counts.
fn moodle_course() -> Course {
    let course = Course::with_late_rule();
    course.edit("assignment.toml", "2026", "2020");
    course.edit("assignment.toml", "last", "best");
    course.write("roster.csv", "id,name,email\nann,ann,ann@example.org\nben,ben,ben@example.org\n");
    course
}

/// Returns a worksheet that lists only one student.
fn worksheet(student: &str, day: u32, grade: &str) -> String {
    let number = student.as_bytes()[0];
    let late = if day > 20 { " - 10 hours late" } else { "" };
    format!(
        "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,Last modified (submission),\
         Last modified (grade),Feedback comments\nParticipant {number},{student},{student}@example.org,Submitted for grading{late},\
         {grade},100.00,Yes,\"{day} December 2020, 10:00 AM\",-,\n"
    )
}

/// Grades one student's answer with a worksheet that lists only them.
fn from_moodle(course: &Course, student: &str, word: &str, day: u32, grade: &str) {
    let number = student.as_bytes()[0];
    course.write(&format!("{word}/worksheet.csv"), worksheet(student, day, grade));
    course.hand_in(&format!("{word}/{student}_{number}_assignsubmission_file/sheet.md"), sheet(student, word));
}

#[test]
fn a_worksheet_of_another_day_does_not_date_the_work() {
    let course = moodle_course();
    from_moodle(&course, "ann", "third", 19, "");
    from_moodle(&course, "ann", "right", 19, "");
    assert_eq!(course.topics(), [Topic::Status]);

    from_moodle(&course, "ann", "right", 21, "");
    from_moodle(&course, "ann", "third", 21, "");
    assert_eq!(course.totals(), "0.9 0");
    course.decide("right/ann_97_assignsubmission_file", Action::Withdraw);
    assert_eq!(course.totals(), "0.33 0");
}

#[test]
fn an_old_download_does_not_get_the_time_of_a_resubmission() {
    let course = moodle_course();
    from_moodle(&course, "ann", "third", 19, "");
    from_moodle(&course, "ann", "third", 21, "");
    assert!(course.marker("teacher").queue()[0].why.contains("shows a later submission"));
    assert_eq!(crate::course::points(&course.marker("teacher").results), "0.33 0");

    from_moodle(&course, "ann", "right", 21, "");
    assert_eq!((course.topics(), course.totals()), (vec![], "0.9 0".into()));
}

/// Grades Ann's answer in an archive that was `saved` on a day of December, with a worksheet of the day on which she `submitted`.
/// Returns the warnings.
fn from_archive(course: &Course, word: &str, saved: u32, submitted: u32) -> String {
    let archive = format!("{saved}.zip");
    course.write(&archive, zip(&[("ann_97_assignsubmission_file/sheet.md", sheet("ann", word))]));
    course.write("worksheet.csv", worksheet("ann", submitted, ""));
    for (file, day) in [(archive.as_str(), saved), ("worksheet.csv", submitted)] {
        let time: jiff::Timestamp = format!("2020-12-{day}T12:00Z").parse().unwrap();
        fs::File::options().write(true).open(course.path(file)).unwrap().set_modified(time.into()).unwrap();
    }
    course.receive(&archive)
}

#[test]
fn an_archive_does_not_have_work_that_was_handed_in_after_it_was_saved() {
    for (word, expected) in [("right", "0.9 0"), ("third", "0.33 0")] {
        let course = moodle_course();
        from_archive(&course, "third", 19, 21);
        assert!(course.topics().contains(&Topic::Missing), "{word}");

        from_archive(&course, word, 21, 21);
        assert!(!course.topics().contains(&Topic::Missing), "{word}");
        if word == "third" {
            assert_eq!(course.topics(), [Topic::Status]);
            course.decide("ann:status", Action::Accept);
        }
        assert_eq!(course.totals(), expected);
    }
}

#[test]
fn an_old_worksheet_does_not_put_late_work_on_time() {
    let course = moodle_course();
    assert!(from_archive(&course, "right", 21, 19).contains("worksheet.csv was saved more than an hour before 21.zip"));
    from_archive(&course, "right", 21, 21);
    assert_eq!(course.topics(), [Topic::Missing]);

    from_archive(&course, "right", 22, 21);
    assert_eq!(course.topics(), [Topic::Status]);
    course.decide("ann_97_assignsubmission_file", Action::Date("2020-12-21 10:00".into()));
    assert_eq!(course.totals(), "0.9 0");
}

#[test]
fn work_that_was_saved_on_time_stays_so_when_it_is_handed_in_again() {
    let course = moodle_course();
    assert_eq!(from_archive(&course, "right", 19, 19), "");
    assert_eq!(from_archive(&course, "right", 21, 21), "");
    assert_eq!((course.topics(), course.totals()), (vec![], "1 0".into()));
}

#[test]
fn the_teacher_is_told_how_to_take_back_an_extension() {
    let course = moodle_course();
    let plain = worksheet("ann", 21, "");
    course.write(
        "worksheet.csv",
        plain.replace(" - 10 hours late", " - Extension granted until: 24 December 2020 10:00"),
    );
    course.hand_in("in/ann_97_assignsubmission_file/sheet.md", sheet("ann", "right"));
    fs::write(course.path("worksheet.csv"), &plain).unwrap();
    let file = fs::File::options().write(true).open(course.path("worksheet.csv")).unwrap();
    file.set_modified(std::time::SystemTime::now()).unwrap();
    assert!(course.receive("in").contains("to judge by the extension of ann. If you've removed that"));
    assert_eq!(course.totals(), "1 0");

    course.write("worksheet.csv", plain.replace(",-,", ",26 December 2020 10:00,"));
    assert_eq!((course.receive("in"), course.totals()), (String::new(), "0.9 0".into()));
}

#[test]
fn work_that_moodle_calls_late_shows_a_mistyped_deadline() {
    let course = moodle_course();
    course.edit("assignment.toml", "12-20", "12-30");
    from_moodle(&course, "ann", "right", 21, "");
    assert_eq!(course.marker("teacher").queue()[0].why, "Moodle and assignment.toml disagree about the deadline");
}

#[test]
fn the_teacher_is_told_what_a_date_costs_and_that_a_marked_answer_is_missing() {
    let course = moodle_course();
    course.hand_in("in/ann.md", sheet("ann", "right"));
    for (item, action, expected) in [
        ("ann", Action::Date("2020-12-21 10:00".into()), "late, which costs ann 10%."),
        ("ann", Action::Date("2020-06-12 10:00".into()), "That is on time for ann."),
        ("ben/restart-never", give("1"), "The gradebook has no work of ben that counts."),
    ] {
        let subject = course.marker("teacher").decide(&[item.into()], &action, "").unwrap().remove(0).subject;
        let remarks = course.marker("teacher").remarks_on(&subject).concat();
        assert!(remarks.ends_with(expected), "{remarks}");
    }
}

#[test]
fn a_late_partner_is_not_taken_for_another_deadline() {
    let course = moodle_course();
    course.edit("assignment.toml", "keep =", "groups = [[\"ann\", \"ben\"]]\nkeep =");
    from_moodle(&course, "ann", "third", 19, "");
    from_moodle(&course, "ben", "right", 21, "");
    let queue = course.marker("teacher").queue();
    assert!(queue.len() == 1 && queue[0].why.contains("the student's own submission in Moodle isn't"));

    course.decide("ann:status", Action::Accept);
    assert_eq!(course.totals(), "0.9 0.9");
}

#[test]
fn new_work_of_an_excused_student_is_not_reported_as_counting() {
    let course = course();
    course.decide("cam", Action::Excuse);
    course.grade("in");
    course.write("in/cam.md", sheet("cam", "right"));
    course.grade("in");
    assert!(course.read("grades/changes.txt").contains("the student is excused, so no points count"));
}

#[test]
fn accepting_one_resubmission_does_not_hide_the_next() {
    let course = moodle_course();
    from_moodle(&course, "ann", "third", 17, "");
    for day in [18, 19] {
        from_moodle(&course, "ann", "third", day, "");
        assert_eq!(course.topics(), [Topic::Missing], "{day}");
        let marker = course.marker("teacher");
        assert_eq!(
            marker.item(&marker.find("ann:missing").unwrap()).accepting,
            "keeps the submission that is graded now"
        );
        course.decide("ann:missing", Action::Accept);
        assert_eq!(course.topics(), [], "{day}");
    }
}

#[test]
fn a_return_to_an_earlier_answer_is_asked_about() {
    let moodle = moodle_course();
    moodle.edit("assignment.toml", "best", "last");
    from_moodle(&moodle, "ann", "right", 17, "");
    from_moodle(&moodle, "ann", "third", 18, "");
    moodle.write("again/worksheet.csv", moodle.read("third/worksheet.csv").replace("18 Dec", "19 Dec"));
    moodle.hand_in("again/ann_97_assignsubmission_file/sheet.md", sheet("ann", "right"));

    let canvas = Course::new();
    for (number, word) in [(1, "right"), (2, "third"), (3, "right")] {
        canvas.hand_in(&format!("in{number}/ann_10_900{number}_sheet.md"), sheet("ann", word));
        if number == 2 {
            canvas.decide("ann:attempts", Action::Accept);
        }
    }

    for (course, file) in [(moodle, "third/ann_97_assignsubmission_file"), (canvas, "ann_10_9002_sheet.md")] {
        assert_eq!(course.topics(), [Topic::Attempts], "{file}");
        course.decide(file, Action::Withdraw);
        assert_eq!(course.topics(), [], "{file}");
        assert!(course.totals().starts_with("1 0"), "{file}");
    }
}

#[test]
fn a_listed_time_does_not_date_later_work() {
    let course = moodle_course();
    course.write("submitted.csv", "ann,2020-12-19 10:00\n");
    course.hand_in("in/ann.md", sheet("ann", "third"));
    course.hand_in("mail/ann.md", sheet("ann", "right"));
    assert_eq!(course.topics(), [Topic::Status]);
}

#[test]
fn one_groups_worksheet_leaves_the_others_rows() {
    let course = moodle_course();
    from_moodle(&course, "ann", "third", 19, "66.67");
    from_moodle(&course, "ben", "right", 19, "");
    assert_eq!(course.totals(), "open 1");

    course.decide("ann:course-grade", give("0.67"));
    course.marker("teacher").write_reports(false).unwrap();
    assert_eq!((course.totals(), course.uploaded()), ("0.67 1".into(), "100,66.67".into()));
    from_moodle(&course, "ann", "third", 19, "30.00");
    assert_eq!(course.topics(), [Topic::CourseGrade]);
}
