//! Handing out, changing an assignment afterwards, and verifying the headers of its sheets.

use classroom::report::Topic;
use lab_runner::content::Content;
use lab_teach::assignment::write_handouts;
use lab_teach::freeze::{self, Adopt, Revision};

use crate::course::{Course, give, sheet};

fn hand_out(course: &Course) -> Revision {
    let revision = Revision::prepare(&course.path(""), &Content::Embedded, Adopt::Edits).unwrap();
    write_handouts(&revision.class, None, &course.path("handout")).unwrap();
    revision
}

/// Returns a course in which `ann` has handed in a right answer and `ben` a wrong one.
fn course() -> Course {
    let course = Course::new();
    course.add_variants();
    hand_out(&course);
    for (student, word) in [("ann", "right"), ("ben", "wrong")] {
        let sheet = course.read(&format!("handout/{student}/sheet.md"));
        course.write(&format!("in/{student}.md"), sheet.replace("manager1$ ", &format!("manager1$ echo {word}")));
    }
    course
}

fn assert_asks_about_ben(course: &Course, words: &str) {
    let results = course.grade("in");
    assert!(results.questions.concat().contains(words), "{words}: {:?}", results.questions);
    assert!(results.is_withheld("ben") && !results.is_withheld("ann"));
}

#[test]
fn edits_to_the_tasks_wait_for_adoption_but_points_do_not() {
    let course = course();
    let values = course.class().assignment.values("ann");
    course.edit("assignment.toml", "points = 1", "points = 7");
    assert_eq!(freeze::unadopted_edits(&course.class(), &Content::Embedded).unwrap(), None);

    course.write("exercises/own/lab.toml", "half an edit");
    course.write("exercises/own/fixtures/new", "");
    course.write("secret.txt", "");

    let class = course.class();
    assert_eq!(class.assignment.values("ann"), values);
    assert_eq!(class.any.exercises[0].checks.len(), 3);
    assert_eq!(class.any.exercises[0].points.to_string(), "7");
    assert!(class.any.fixtures["own"].is_empty());
    assert!(freeze::unadopted_edits(&class, &Content::Embedded).unwrap().is_some());
}

#[test]
fn handing_out_again_from_a_windows_checkout_changes_nothing() {
    let course = course();
    let frozen = course.read("frozen.json");
    for file in ["frozen.json", "assignment.toml", "exercises/own/lab.toml", "exercises/own/chapter.md"] {
        course.edit(file, "\n", "\r\n");
    }

    assert!(hand_out(&course).replaced.is_none());
    assert_eq!(course.read("frozen.json"), frozen);
}

#[test]
fn files_are_frozen_byte_for_byte() {
    let course = Course::new();
    let files: [(&str, &[u8]); 3] = [("a/binary", b"\xff\0\r\n"), ("empty", b""), ("mixed", b"a\r\nb\nc")];
    for (path, content) in files {
        course.write(&format!("exercises/own/fixtures/{path}"), content);
    }

    hand_out(&course);
    assert_eq!(Vec::from_iter(course.class().any.fixtures["own"].iter()), files);
}

#[test]
fn a_corrected_check_is_shown_and_earlier_sheets_stay_valid() {
    let course = course();
    for (old, new) in [("cat b", "cat d"), ("cat d", "cat e")] {
        course.edit("exercises/own/lab.toml", old, new);
        let (_, changes) = hand_out(&course).replaced.unwrap();
        let [change] = &changes[..] else { panic!("{changes:?}") };
        assert!(change.removed[0].contains(old) && change.added[0].contains(new));
    }

    let results = course.grade("in");
    assert_eq!(results.questions, [""; 0]);
    assert!(results.class.grades.iter().all(|grade| grade.notes.is_empty()));
}

#[test]
fn points_lost_to_a_changed_task_are_a_question_until_the_edition_is_accepted() {
    for (file, old, new) in
        [("exercises/own/chapter.md", "Do ", "Undo "), ("secret.txt", "7", "8"), ("assignment.toml", "99999", "88888")]
    {
        let course = course();
        course.edit(file, old, new);
        let mut revision = hand_out(&course);
        let (edition, _) = revision.replaced.unwrap();
        assert_asks_about_ben(&course, &format!("--accept {edition}"));

        revision.class.assignment.accept_edition(&edition);
        freeze::save(&revision.class).unwrap();
        assert_eq!(course.grade("in").questions, [""; 0]);
    }
}

#[test]
fn a_header_that_does_not_fit_is_a_question() {
    for (old, new, words) in [
        ("Edition: `", "Edition: `x", "no record"),
        ("Release: `", "Release: `9", "Upgrade"),
        ("Variant: `ben", "Variant: `ann", "variant of `ann`"),
        ("`ben`\n- Student: `ben", "`ann`\n- Student: `ann, ben", "variant of `ann`"),
    ] {
        let course = course();
        course.edit("in/ben.md", old, new);
        assert_asks_about_ben(&course, words);
        assert_eq!(course.grade("in").variant_of("ben"), "ben");
    }
}

#[test]
fn a_pair_is_graded_for_the_handout_that_it_used() {
    let course = course();
    course.edit("in/ben.md", "Student: `ben", "Student: `cam, ben");

    let results = course.grade("in");
    assert_eq!(results.variant_of("cam"), "ben");
    assert_eq!(results.questions, [""; 0]);
}

#[test]
fn a_damaged_or_newer_frozen_copy_is_refused() {
    for (old, new, words) in [
        ("cat b", "cat x", "damaged"),
        ("}", "", "damaged"),
        ("\"format_version\": 2", "\"format_version\": 3", "newer"),
    ] {
        let course = course();
        course.edit("frozen.json", old, new);
        let error = Revision::prepare(&course.path(""), &Content::Embedded, Adopt::Book).err().unwrap().to_string();
        assert!(error.contains("frozen.json") && error.contains(words), "{error}");
    }
}

const QUESTION: &str = "[[question]]\nid = \"why\"\ntext = \"Why did it move?\"\npoints = 2\n";

#[test]
fn a_written_question_is_frozen_but_its_points_are_not() {
    let course = Course::new();
    course.configure(QUESTION);
    hand_out(&course);
    let sheet = course.read("handout/week-3/sheet.md").replace("manager1$ ", "manager1$ echo right");
    course.write("in/ann.md", sheet.replace("{question=why}\n", "{question=why}\nIt was drained."));
    course.write("in/ben.md", sheet);

    course.configure(&(QUESTION.replace("Why", "Where").replace('2', "3") + &QUESTION.replace("why", "how")));
    let [question] = &course.class().assignment.questions[..] else { panic!("the new question counts") };
    assert_eq!((question.text.as_str(), question.points.to_string()), ("Why did it move?", "3".into()));
    assert_eq!(question.title, "Why did it move?");
    assert!(freeze::unadopted_edits(&course.class(), &Content::Embedded).unwrap().is_some());
    course.receive("in");
    course.decide("ann/why", give("3"));
    assert_eq!(course.totals(), "4 1 0 0 0");

    // Neither of them saw the new question, so its zero isn't theirs.
    assert_eq!(hand_out(&course).replaced.unwrap().1.len(), 2);
    assert_eq!(course.topics(), [Topic::Edition; 2]);
    let marker = course.marker("teacher");
    assert!(marker.item(&marker.find("ann/why").unwrap()).notes.concat().contains("asked this differently"));
}

#[test]
fn an_unsolved_exercise_earns_at_most_half_only_if_nobody_had_the_assignment_before() {
    for (is_graded_first, totals) in [(false, "0.5 0.33 1 0 0"), (true, "0.67 0.33 1 0 0")] {
        let course = Course::new();
        for (student, word) in [("ann", "most"), ("ben", "third"), ("cam", "right")] {
            course.write(&format!("in/{student}.md"), sheet(student, word));
        }
        if is_graded_first {
            course.receive("in");
        }
        hand_out(&course);
        course.receive("in");
        assert_eq!(course.totals(), totals);

        course.edit("exercises/own/lab.toml", "cat b", "cat d");
        hand_out(&course);
        assert_eq!(course.totals(), totals);
    }
}

#[test]
fn a_student_keeps_their_variant_when_their_address_changes() {
    let course = Course::new();
    course.write("roster.csv", "name,email\nAnn Oak,oak@example.org\nBen Elm,elm@example.org\n");
    course.add_variants();
    hand_out(&course);
    let before = course.class();

    course.edit("roster.csv", "oak@", "ann@");
    let after = course.class();
    assert_eq!(after.roster.students[0].email, "ann@example.org");
    assert_eq!(after.assignment.values(&after.roster.students[0].id), before.assignment.values("oak@example.org"));
}
