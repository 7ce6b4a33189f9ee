//! Whose work each file of a download is.

use classroom::report::Results;
use classroom::submission::Content;
use proptest::prelude::*;
use proptest::sample::select;

use crate::course::{Course, STUDENTS, points, sheet, zip};

type Files = Vec<(String, Vec<u8>)>;

/// Where each layout puts the file `FILE` of the student `ID`, whose number is `NO`.
const LAYOUTS: [&str; 9] = [
    "ID/FILE",
    "hw-ID/FILE",
    "hw-ID-FILE",
    "section-NO/ID/FILE",
    "ID_NO_assignsubmission_file/FILE",
    "ID_NO_assignsubmission_file_FILE",
    "ID_NO_900_FILE",
    "Week_ID_attempt_2026-12-19-10-00-00_FILE",
    "NO-77 - ID - Dec 19, 2026 959 PM/FILE",
];

/// What a student's archive may hold besides their sheet. `ID` is a classmate.
const EXTRAS: [&str; 6] =
    ["ID.md", "old-ID.md", "ID/sheet.md", "ID_1_assignsubmission_file/sheet.md", "ID_1_2_sheet.md", "a/b/ID.md"];

/// One student's upload: a sheet, or an archive that also has classmates' sheets.
#[derive(Debug, Clone)]
struct Work {
    answer: &'static str,
    sheet_path: &'static str,
    extras: std::collections::BTreeSet<(&'static str, &'static str)>,
}

fn works() -> impl Strategy<Value = Vec<Work>> {
    let extras = prop::collection::btree_set((select(&EXTRAS[..]), select(&STUDENTS[..])), 0..4);
    let work = (select(&["right", "third"][..]), select(&["sheet.md", "week/sheet.md", "mine.md"][..]), extras);
    prop::collection::vec(work.prop_map(|(answer, sheet_path, extras)| Work { answer, sheet_path, extras }), 3..5)
}

fn uploads(layout: &str, works: &[Work]) -> Files {
    works.iter().enumerate().map(|(at, work)| upload(layout, at, work)).collect()
}

/// Returns the path and content of the upload of `STUDENTS[at]`.
fn upload(layout: &str, at: usize, work: &Work) -> (String, Vec<u8>) {
    let path = layout.replace("ID", STUDENTS[at]).replace("NO", &at.to_string());
    let own = sheet(STUDENTS[at], work.answer);
    if work.extras.is_empty() {
        return (path.replace("FILE", "sheet.md"), own);
    }

    let mut files: Files = work.extras.iter().map(|(path, id)| (path.replace("ID", id), sheet(id, "wrong"))).collect();
    files.push((work.sheet_path.into(), own));
    (path.replace("FILE", "work.zip"), zip(&files))
}

fn results_of(files: &Files, is_reversed: bool) -> Results {
    let course = Course::new();
    course.write("download.zip", zip(files));
    let (class, mut download) = course.open("download.zip");
    if is_reversed {
        download.pending.reverse();
    }
    course.record("download.zip", &class, &download);
    course.marker("teacher").results
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(50),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_sheet_is_accounted_for(layout in select(&LAYOUTS[..]), works in works()) {
        let files = uploads(layout, &works);
        let results = results_of(&files, false);
        prop_assert_eq!(results.files.len(), files.len());
        for (((path, _), work), student) in files.iter().zip(&works).zip(STUDENTS) {
            let record = results.files.iter().find(|record| path.starts_with(&record.path)).unwrap();
            prop_assert_eq!(&record.students, &[student]);
            prop_assert_eq!(record.reason.matches("which is not graded").count(), work.extras.len());
        }
    }

    #[test]
    fn no_upload_changes_a_classmates_grade(layout in select(&LAYOUTS[..]), works in works(), author in 0..3usize) {
        let mut files = uploads(layout, &works);
        let mut with = results_of(&files, false).class.grades;
        files.remove(author);
        let mut without = results_of(&files, false).class.grades;

        with.remove(author);
        without.remove(author);
        prop_assert_eq!(with, without);
    }

    #[test]
    fn the_order_of_the_uploads_does_not_matter(layout in select(&LAYOUTS[..]), works in works(), turn in 0..3usize) {
        let mut files = uploads(layout, &works);
        files.extend([("one/eli.md".into(), sheet("eli", "right")), ("two/eli.md".into(), sheet("eli", "wrong"))]);
        let first = results_of(&files, false).class;
        files.rotate_left(turn);
        prop_assert_eq!(first, results_of(&files, true).class);
    }
}

#[test]
fn sheets_of_several_students_are_a_class_whatever_their_names() {
    for (name, content) in
        [("sheet (1).md", sheet("ben", "right")), ("x.zip", zip(&[("sheet.md", sheet("ben", "right"))]))]
    {
        let course = Course::new();
        course.write("in/sheet.md", sheet("ann", "right"));
        course.write("in/backup.md", sheet("ann", "right"));
        assert!(course.open("in").1.is_single);

        course.write(&format!("in/{name}"), content);
        assert_eq!(points(&course.grade("in")), "1 1 0 0 0", "{name}");
    }
}

#[test]
fn work_that_anyone_could_have_signed_does_not_replace_a_students_own() {
    let bundle = zip(&[("z-ann.md", sheet("ann", "wrong")), ("submitted.csv", b"ann,2027-05-01 10:00".into())]);
    for (name, content) in [("z.md", sheet("ann", "wrong")), ("z.zip", bundle)] {
        let course = Course::new();
        course.write("in/ann.md", sheet("ann", "right"));
        course.write(&format!("in/{name}"), content);
        let results = course.grade("in");
        assert_eq!((points(&results).as_str(), results.is_complete()), ("1 0 0 0 0", false), "{name}");
    }
}

#[test]
fn a_copy_that_names_its_author_answers_the_copiers_variant() {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "right"));
    course.write("in/ben.md", sheet("ann, ben", "right"));
    assert_eq!(course.grade("in").variant_of("ben"), "ben");
}

#[test]
fn a_large_archive_loses_only_its_large_files() {
    let course = Course::new();
    course.write("in/ann.zip", zip(&[("photo.jpg", vec![7; 5 << 20]), ("sheet.md", sheet("ann", "right"))]));
    assert_eq!(points(&course.grade("in")), "1 0 0 0 0");
    assert!(course.read("grades/students/ann.md").contains("is larger than 1 MiB"));
}

#[test]
fn a_file_that_canvas_renamed_has_both_names() {
    let course = Course::new();
    course.write("in/ann_1_7_sheet-1.md", sheet("ann", "right"));
    course.write("in/ann_1_8_run-1.sh", "true");
    let Content::Folder(files) = course.open("in").1.pending.remove(0).read().raw.content else { panic!("one file") };
    assert_eq!(files.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["sheet-1.md", "run-1.sh", "run.sh"]);
}

#[test]
fn dots_in_a_name_are_part_of_it_and_marks_of_origin_are_no_work() {
    for roster in ["id\n", "id\nkim\nkim.minsu\nkim.jiwoo\n"] {
        let course = Course::new();
        course.write("roster.csv", roster);
        course.write("in/kim.minsu.md", sheet("", "right"));
        course.write("in/kim.jiwoo.md", sheet("", "wrong"));
        course.write("in/kim.jiwoo.md:Zone.Identifier", "[ZoneTransfer]\nZoneId=3\n");

        let results = course.grade("in");
        let points = ["kim.minsu", "kim.jiwoo"].map(|id| results.class.of(id).unwrap().points.unwrap().to_string());
        assert_eq!((points.join(" ").as_str(), results.matters()), ("1 0", &[][..]), "{roster}");
        assert_eq!(results.files.iter().filter(|file| !file.students.is_empty()).count(), 2);
    }
}
