//! What a decision is about: a group's work, a level of the rubric, a total, and a person.

use classroom::report::Topic;
use lab_teach::marking::Action;
use lab_teach::marking::view::Item;

use crate::course::{Course, give, sheet, zip};

pub const QUESTION: &str = "[[question]]\nid = \"why\"\ntext = \"Why?\"\npoints = 4\n\
                            rubric = [{ points = 4, comment = \"Right.\" }, { points = 1, comment = \"Half the story.\" }]\n";

/// Returns a sheet that solves the exercise, and has this written answer.
pub fn written(students: &str, answer: &str) -> Vec<u8> {
    [sheet(students, "right"), format!("\n```text {{question=why}}\n{answer}\n```\n").into()].concat()
}

/// Returns a course in which Ann and Ben have handed in together, and Cam has the same words on a sheet of their own.
fn course() -> Course {
    let course = Course::new();
    course.configure(QUESTION);
    course.write("in/ann.md", written("ann, ben", "Its node was drained at noon."));
    course.hand_in("in/cam.md", written("cam", "its node was drained at  noon"));
    course
}

fn mark(course: &Course, item: &str, points: &str, comment: &str) -> String {
    course.marker("teacher").decide(&[item.into()], &give(points), comment).unwrap().remove(0).id
}

fn item(course: &Course, name: &str) -> Item {
    let marker = course.marker("teacher");
    marker.item(&marker.find(name).unwrap())
}

#[test]
fn a_groups_answer_is_marked_once_for_all_unless_the_marker_says_otherwise() {
    let course = course();
    assert_eq!(
        Vec::from_iter(course.marker("teacher").queue().into_iter().map(|entry| entry.who)),
        ["ann, ben", "cam"]
    );
    course.decide("ann/why", give("3"));
    let regrade = course.decide("ben/why", give("2"));
    assert_eq!(course.totals(), "3 3 open 0 0");
    course.marker("teacher").undo(&regrade).unwrap();
    assert_eq!(course.totals(), "4 4 open 0 0");

    course.marker("teacher").decide_for(&["ben/why".into()], &give("0"), "", true).unwrap();
    assert_eq!(course.totals(), "4 1 open 0 0");
    // A later mark for the group doesn't undo that unnoticed.
    course.decide("ann/why", give("4"));
    assert_eq!(course.totals(), "5 open open 0 0");
    course.decide("ben/why", give("4"));
    assert_eq!(course.totals(), "5 5 open 0 0");
}

#[test]
fn a_sheet_with_only_a_written_answer_is_work() {
    let course = Course::new();
    course.configure(QUESTION);
    course.hand_in("first/ann.md", sheet("ann", "right"));
    let words =
        "- Student: ann\n\n```console {step=restart-never}\n```\n\n```text {question=why}\nIt was drained.\n```\n";
    course.hand_in("second/ann.md", words);

    assert_eq!(course.totals(), "open 0 0 0 0");
    let shown = serde_json::to_string(&item(&course, "ann/why")).unwrap();
    assert!(shown.contains("It was drained.") && shown.contains("commands are in another attempt"), "{shown}");

    // The second attempt can't be the best, if the exercise is worth more than the question.
    course.edit("assignment.toml", "last", "best");
    course.edit("assignment.toml", "points = 1\n", "points = 6\n");
    assert_eq!(item(&course, "ann/why").why.unwrap(), "the block is empty, but `ann.md` may be the answer");
    course.decide("ann/why", give("4"));
    assert_eq!(course.totals(), "10 0 0 0 0");
}

#[test]
fn withdrawing_a_groups_work_withdraws_each_partners_copy() {
    let course = Course::new();
    for (download, word) in [("first", "right"), ("second", "third")] {
        course.write(&format!("{download}/ann.md"), sheet("ann, ben", word));
        course.hand_in(&format!("{download}/ben.md"), sheet("ann, ben", word));
    }
    assert_eq!(course.topics(), [Topic::Attempts; 2]);

    course.decide("second/ann.md", Action::Withdraw);
    assert_eq!((course.topics(), course.totals()), (vec![], "1 1 0 0 0".into()));
}

#[test]
fn a_conflict_about_a_written_answer_is_not_called_unmarked() {
    let course = course();
    course.decide("ann/why", give("3"));
    for (mut tutor, points) in ["1", "2"].map(|points| (course.marker(points), points)) {
        tutor.decide(&["cam/why".into()], &give(points), "").unwrap();
    }
    let questions = course.marker("teacher").results.questions;
    assert_eq!(questions, ["the points of cam for `why` aren't certain: 1 gave 1, but 2 gave 2"]);
}

#[test]
fn a_partner_who_is_added_later_gets_the_works_mark() {
    let course = course();
    course.decide("cam/why", give("3"));
    course.decide("cam.md", Action::Assign("cam,dot".into()));
    assert_eq!(course.totals(), "open open 4 4 0");
}

#[test]
fn a_mark_follows_its_level_of_the_rubric() {
    let course = course();
    mark(&course, "ann/why", "1", "half the story; who drained it?");
    mark(&course, "cam/why", "1", "See me.");
    course.edit("assignment.toml", "points = 1, comment", "points = 2, comment");
    assert_eq!(course.totals(), "3 3 2 0 0");
    assert!(course.grade("in").warnings[0].starts_with("ann, ben got 1 for “Half the story.” in `why`, and now get 2"));
    assert!(item(&course, "ben/why").history.last().unwrap().text.contains("(now 2, by the rubric)"));

    course.configure(&QUESTION.replace("Half the story.", "Incomplete."));
    assert_eq!(course.totals(), "2 2 2 0 0");
    course.configure(&QUESTION.replace("1, comment = \"Half the story.", "2, comment = \"Incomplete."));
    assert!(item(&course, "ann/why").why.unwrap().ends_with("the rubric no longer has that level"));
}

#[test]
fn a_mark_without_a_comment_follows_its_level_and_a_new_maximum_needs_a_level() {
    let course = course();
    course.decide("cam/why", give("4"));
    course.configure(&QUESTION.replacen('4', "5", 1));
    assert!(item(&course, "cam/why").why.unwrap().ends_with("but the maximum is now 5"));
    course.configure(&QUESTION.replace('4', "5"));
    assert_eq!(course.totals(), "open open 6 0 0");
}

#[test]
fn a_download_is_named_by_its_path_or_the_end_of_it() {
    let course = Course::new();
    for (folder, student) in [("one/a", "ann"), ("two/a", "ben"), ("two/b", "cam")] {
        course.write(&format!("{folder}/{student}.md"), sheet(student, "right"));
        course.receive(folder);
    }

    let marker = course.marker("teacher");
    for name in ["b", "two/b/", &course.path("one/../two/b").display().to_string()] {
        assert_eq!(marker.expand(name), [marker.find("cam.md").unwrap().to_string()], "{name}");
    }
    assert_eq!(marker.expand("a"), ["a"]);
}

#[test]
fn a_total_buries_neither_an_unmarked_answer_nor_a_later_mark() {
    let course = course();
    course.decide("cam", give("2"));
    assert_eq!(course.totals(), "open open open 0 0");

    let answer = course.decide("cam/why", give("4"));
    assert!(item(&course, "cam").why.unwrap().starts_with("teacher gave 2 in total, but the answers' marks"));
    course.decide("cam", give("4.5"));
    assert_eq!(course.totals(), "open open 4.5 0 0");

    course.marker("teacher").undo(&answer).unwrap();
    assert_eq!(course.totals(), "open open open 0 0");
}

#[test]
fn a_total_in_the_settings_stays_final_until_somebody_marks_an_answer() {
    let course = course();
    course.configure(&format!(
        "{QUESTION}[[adjustment]]\nstudent = \"cam\"\npoints = 2\n[[adjustment]]\nstudent = \"cam\"\nexercise = \"restart-never\"\npoints = 0\n"
    ));
    assert!(course.grade("in").warnings.concat().contains("nobody has marked their written answers"));
    assert_eq!(course.totals(), "open open 2 0 0");
    course.decide("cam/why", give("4"));
    assert_eq!(course.totals(), "open open open 0 0");
}

#[test]
fn the_marker_sees_all_that_was_handed_in() {
    let course = course();
    let quoting = "I listed the nodes:\n```\nworker1 Down\n```\nSo it missed its heartbeats.";
    course.hand_in("in/dot.md", written("dot", quoting));
    assert_eq!(item(&course, "dot/why").answer, quoting);

    let files =
        [("hw/sheet.md", written("eli", "")), ("why.txt", "It was down.".into()), ("photo.png", vec![0x89, 0, 0xff])];
    course.hand_in("in/eli.zip", zip(&files));
    let Item { why, handed_in, .. } = item(&course, "eli/why");
    assert_eq!(why.unwrap(), "the block is empty, but `photo.png` may be the answer");
    assert_eq!(Vec::from_iter(handed_in.iter().skip(1).map(|file| file.text.as_deref())), [None, Some("It was down.")]);
}

#[test]
fn a_file_that_the_commands_use_is_no_written_answer() {
    let course = course();
    let sheet = String::from_utf8(written("eli", "")).unwrap().replace("right", "right < stack.yml");
    course.hand_in("in/eli.zip", zip(&[("sheet.md", sheet.into()), ("stack.yml", "services:".into())]));
    assert_eq!(course.totals(), "open open open 0 1");
}

#[test]
fn equal_written_answers_are_reported_unless_they_are_a_groups() {
    let [found] = &course().grade("in").matches[..] else { panic!("not one match") };
    assert_eq!((found.students.join(" ").as_str(), found.with_book), ("ann cam", false));
}

#[test]
fn equal_commands_with_different_results_are_a_question() {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "lucky\n#: exit 0"));
    course.hand_in("in/ben.md", sheet("ben", "lucky"));
    assert_eq!((course.totals().as_str(), course.topics()), ("1 open 0 0 0", vec![Topic::Replay]));
}

#[test]
fn a_student_stays_the_same_when_their_address_or_name_changes() {
    let course = Course::new();
    course.write("roster.csv", "name,email\nAnn Oak,oak@example.org\nBen Elm,elm@example.org\n");
    course.write("in/a.md", sheet("oak@example.org", "third"));
    course.hand_in("in/Ben Elm.md", sheet("", "right"));
    course.decide("Ann Oak/restart-never", give("0.5"));

    for (old, new) in [("oak@", "ann@"), ("Ben Elm", "Ben Ash"), ("Ann Oak", "Ann Fir"), ("ann@", "fir@")] {
        course.edit("roster.csv", old, new);
        assert_eq!((course.totals().as_str(), course.topics()), ("0.5 1", vec![]), "{new}");
        course.receive("in");
    }
}

#[test]
fn namesakes_are_told_apart_and_never_guessed() {
    let course = Course::new();
    course.configure(QUESTION);
    course.write("roster.csv", "name,email\nKim,one@example.org\nKim,two@example.org\n");
    course.hand_in("in/a.md", written("one@example.org", "Drained."));
    assert_eq!(course.marker("teacher").queue()[0].who, "Kim (one@example.org)");

    course.edit("roster.csv", "one@", "three@");
    assert_eq!(course.topics(), [Topic::Written]);
    course.edit("roster.csv", "two@", "four@");
    assert_eq!(course.topics(), [Topic::File]);
}

#[test]
fn a_doubtful_time_can_be_set_by_the_students_name() {
    let course = Course::with_late_rule();
    course.edit("assignment.toml", "2026", "2020");
    course.hand_in("in/ann.md", sheet("ann", "right"));
    assert!(item(&course, "ann:status").needs_date);
    course.decide("ann:status", Action::Date("2020-12-21 10:00".into()));
    assert_eq!(course.totals(), "0.9 0 0 0 0");
}

#[test]
fn a_total_does_not_cancel_a_later_extension() {
    let course = Course::with_late_rule();
    course.configure(QUESTION);
    course.write("submitted.csv", "ann,2026-12-22 10:00\n");
    course.hand_in("in/ann.md", written("ann", "Drained."));
    course.decide("ann/why", give("4"));
    course.decide("ann", give("4.5"));
    assert_eq!(course.totals(), "4.5 0 0 0 0");

    course.configure(&format!("{QUESTION}[extensions]\nann = 2026-12-24\n"));
    assert_eq!(course.topics(), [Topic::Changed]);
    course.decide("ann", Action::Accept);
    assert_eq!(course.totals(), "5 0 0 0 0");
}

#[test]
fn a_students_name_dates_nothing_if_they_have_several_files() {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "third"));
    course.hand_in("in/ann-2.md", sheet("ann", "right"));
    let refused = course.marker("teacher").decide(&["ann".into()], &Action::Date("2026-12-21 10:00".into()), "");
    assert!(refused.unwrap_err().to_string().contains("several files"));
}

#[test]
fn a_new_attachment_is_a_new_written_answer() {
    let course = course();
    let hand_in = |path: &str, text: &str| {
        course.hand_in(path, zip(&[("sheet.md", written("dot", "See the file.")), ("why.txt", text.into())]))
    };
    course.edit("assignment.toml", "last", "best");
    hand_in("in/dot.zip", "No idea.");
    course.decide("dot/why", give("0"));

    hand_in("mail/dot.zip", "It missed its heartbeats.");
    let Item { why, handed_in, .. } = item(&course, "dot/why");
    assert_eq!(
        (why.unwrap().as_str(), handed_in[1].text.as_deref()),
        ("the work has changed since teacher gave 0", Some("It missed its heartbeats."))
    );
}

#[test]
fn a_comment_in_blackboards_receipt_is_a_message() {
    let course = course();
    for (student, comment) in
        [("dot", "It was drained."), ("eli", "There are no student comments for this assignment.")]
    {
        let name = format!("bb/Week_{student}_attempt_2026-12-19-10-00-00");
        let fields =
            "Submission Field:\r\nThere is no student submission text data for this assignment.\r\n\r\nComments:";
        course.write(
            &format!("{name}.txt"),
            format!("Name: {student}\r\n\r\n{fields}\r\n{comment}\r\n\r\nFiles:\r\n\tFilename: a"),
        );
        course.write(&format!("{name}_sheet.md"), written(student, ""));
    }
    course.receive("bb");
    assert_eq!(
        (course.totals().as_str(), item(&course, "dot/why").message.as_str()),
        ("open open open open 1", "It was drained.")
    );
}
