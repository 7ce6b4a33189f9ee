//! What a course system has, and what the teacher is told about the difference.

use std::fs::File;
use std::time::SystemTime;

use classroom::csv;
use classroom::report::Topic;
use classroom::report::published::{Difference, Remedy};
use lab_teach::assignment::write_handouts;
use lab_teach::freeze::{Adopt, Revision};
use lab_teach::marking::Action;

use crate::course::{Course, STUDENTS, content, give, sheet};

/// A course system with one assignment of 100 points. As Moodle, it imports as version 5.3 does.
pub struct System {
    pub is_moodle: bool,
    /// Each student's grade, and the minute in which it was last changed.
    pub grades: [(String, usize); 5],
    minute: usize,
}

impl System {
    pub fn new(is_moodle: bool) -> Self {
        Self { is_moodle, grades: Default::default(), minute: 0 }
    }

    pub fn set(&mut self, student: usize, grade: &str) {
        self.minute += 2;
        self.grades[student] = (grade.to_owned(), self.minute);
    }

    fn time(minute: usize) -> String {
        if minute == 0 { "-".into() } else { format!("21 December 2026 {}:{:02}", minute / 60, minute % 60) }
    }

    pub fn export(&self) -> (String, SystemTime) {
        let mut text = match self.is_moodle {
            true => {
                "Identifier,Full name,Email address,Status,Grade,Maximum Grade,Grade can be changed,\
                     Last modified (submission),Last modified (grade),Feedback comments\n"
            }
            false => "Student,ID,SIS Login ID,Section,Week 3 (9)\nPoints Possible,,,,100\n",
        }
        .to_owned();
        for ((id, (grade, changed)), number) in STUDENTS.iter().zip(&self.grades).zip(10..) {
            text += &match self.is_moodle {
                true => format!(
                    "Participant {number},{id},{id}@example.org, - ,{grade},100.00,Yes,-,{},\n",
                    Self::time(*changed)
                ),
                false => format!("{id},{number},{id},S,{grade}\n"),
            };
        }
        (text, SystemTime::now())
    }

    pub fn upload(&mut self, course: &Course) {
        let text = course.read(if self.is_moodle { "grades/moodle.csv" } else { "grades/canvas.csv" });
        for row in csv::read("", &text).0.iter().skip(1) {
            let student = STUDENTS.iter().position(|id| row.cells[2].starts_with(id)).unwrap();
            let grade = &row.cells[4];
            let is_skipped = self.is_moodle
                && (["", "0"].contains(&grade.as_str())
                    || row.cells[8].trim_start_matches('\'') != Self::time(self.grades[student].1));
            if !is_skipped && *grade != self.grades[student].0 {
                self.set(student, grade);
            }
        }
    }
}

pub fn with_addresses() -> Course {
    let course = Course::new();
    course.write("roster.csv", format!("id,email\n{}", STUDENTS.map(|id| format!("{id},{id}@example.org\n")).concat()));
    course
}

/// Does what `mark publish` does, and returns the differences and the warnings.
pub fn publish(course: &Course, export: Option<&(String, SystemTime)>) -> (Vec<Difference>, String) {
    let mut marker = course.marker("teacher");
    let mut warnings = Vec::new();
    if let Some((text, saved)) = export {
        let name = format!("export-{}.csv", saved.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_nanos());
        course.write(&name, text);
        File::options().write(true).open(course.path(&name)).unwrap().set_modified(*saved).unwrap();
        warnings = marker.add_export(&course.path(&name), &content()).unwrap();
    }
    let (mut written, results) = marker.write_reports(false).unwrap();
    (written.published.remove(0).differences, [warnings, results.warnings].concat().join("\n"))
}

fn remedies(course: &Course, system: &System) -> Vec<(String, Remedy)> {
    publish(course, Some(&system.export())).0.into_iter().map(|one| (one.student, one.remedy)).collect()
}

/// Returns a course in which everybody has full points, and a course system that has those.
fn published(is_moodle: bool) -> (Course, System) {
    let course = with_addresses();
    STUDENTS.iter().for_each(|id| course.write(&format!("in/{id}.md"), sheet(id, "right")));
    course.receive("in");

    let mut system = System::new(is_moodle);
    assert_eq!(remedies(&course, &system), STUDENTS.map(|id| (id.to_owned(), Remedy::Upload)));
    system.upload(&course);
    assert_eq!(remedies(&course, &system), []);
    (course, system)
}

#[test]
fn canvas_gets_an_excuse_and_its_end() {
    let (course, mut system) = published(false);
    let excuse = course.decide("ann", Action::Excuse);
    system.set(1, "EX");
    assert_eq!(remedies(&course, &system), [("ann".into(), Remedy::Upload), ("ben".into(), Remedy::Decide)]);
    assert_eq!(course.totals(), "excused open 1 1 1");
    system.upload(&course);
    assert_eq!(system.grades[0].0, "EX");

    course.marker("teacher").undo(&excuse).unwrap();
    remedies(&course, &system);
    system.upload(&course);
    assert_eq!([&system.grades[0].0, &system.grades[1].0], ["100", "EX"]);
}

#[test]
fn a_grade_that_a_person_changes_back_is_theirs() {
    for is_moodle in [true, false] {
        let (course, mut system) = published(is_moodle);
        course.decide("ann", give("0.5"));
        publish(&course, None);
        system.upload(&course);
        assert_eq!(remedies(&course, &system), []);

        system.set(0, "100");
        remedies(&course, &system);
        assert_eq!(course.topics(), [Topic::CourseGrade]);
        system.upload(&course);
        assert_eq!(system.grades[0].0, "100");
    }
}

#[test]
fn an_excuse_replaces_a_persons_grade_only_if_that_is_accepted() {
    let (course, mut system) = published(false);
    course.decide("ann", Action::Excuse);
    system.set(0, "14");
    remedies(&course, &system);
    assert!(!course.read("grades/canvas.csv").contains("ann"));

    course.marker("teacher").accept_all(|matter| matter.topic == Topic::CourseGrade).unwrap();
    assert_eq!(remedies(&course, &system), [("ann".into(), Remedy::Upload)]);
}

#[test]
fn the_teacher_is_told_what_moodle_does_not_import() {
    let (course, mut system) = published(true);
    course.decide("ann", Action::Excuse);
    course.decide("ben", give("0"));
    let (_, warnings) = publish(&course, None);
    assert!(!course.read("grades/nbgrader.csv").contains("ann"));
    assert!(
        warnings.contains("a grade for ann, whom you have excused") && warnings.contains("check that of ben"),
        "{warnings}"
    );

    system.upload(&course);
    assert_eq!(remedies(&course, &system), [("ann".into(), Remedy::Remove), ("ben".into(), Remedy::CheckZero)]);
    system.set(0, "");
    system.set(1, "0.00");
    assert_eq!(remedies(&course, &system), []);
}

#[test]
fn a_grade_that_may_have_been_uploaded_since_the_export_is_a_difference() {
    let (course, _) = published(true);
    let mistake = course.decide("ann", give("0.5"));
    publish(&course, None);
    course.marker("teacher").undo(&mistake).unwrap();

    let [difference] = &publish(&course, None).0[..] else { panic!("not one difference") };
    assert_eq!([&difference.exported, &difference.written.concat(), &difference.mark], ["100", "50", "100"]);
}

#[test]
fn any_tutor_can_replace_a_grade_that_another_uploaded() {
    let (course, mut system) = published(true);
    let other = with_addresses();
    other.pull(&course);
    other.decide("ann", give("0.5"));
    assert_eq!(remedies(&other, &system), [("ann".into(), Remedy::Upload)]);
    system.upload(&other);
    assert_eq!(system.grades[0].0, "50");
}

#[test]
fn an_older_worksheet_never_undoes_a_newer_one() {
    let (course, mut system) = published(true);
    let (old, _) = system.export();
    let extended = old.replacen(" - ", "Extension granted until: 24 December 2026 10:00", 1);
    system.set(1, "40");

    for (newer, expected) in [(extended, "extended to"), (system.export().0, "`40`")] {
        publish(&course, Some(&(newer, SystemTime::now())));
        // It's saved from an email, so its file is the newest.
        let (_, warnings) = publish(&course, Some(&(format!("{old}\n"), SystemTime::now())));
        assert!(warnings.contains("is older than"), "{warnings}");

        let marker = course.marker("teacher");
        let said = format!("{:?} {:?}", marker.results.remarks, marker.results.matters());
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn an_older_export_of_canvas_does_not_hide_a_persons_grade() {
    let (course, mut system) = published(false);
    let old = system.export();
    system.set(1, "40");
    remedies(&course, &system);
    assert_eq!(publish(&course, Some(&old)).0[0].exported, "40");
    assert!(!course.read("grades/canvas.csv").contains("ben"));

    let (blank, saved_again) = System::new(false).export();
    assert_eq!(publish(&course, Some(&(blank, saved_again))).0[0].exported, "40");
}

#[test]
fn no_flag_replaces_an_excuse_or_a_grade_for_work_on_paper() {
    let course = Course::new();
    course.write("in/ann.md", sheet("ann", "right"));
    course.hand_in("in/ben.md", sheet("ben", "right"));
    let mut system = System::new(false);
    for (student, grade) in ["EX", "40", "70"].into_iter().enumerate() {
        system.set(student, grade);
    }
    remedies(&course, &system);
    assert_eq!(course.totals(), "open open open 0 0");

    let mut marker = course.marker("teacher");
    marker.accept_all(|matter| !matter.needs_own_decision).unwrap();
    marker.write_reports(true).unwrap();
    system.upload(&course);
    assert_eq!(system.grades.clone().map(|(grade, _)| grade), ["EX", "100", "70", "0", "0"]);

    course.decide("cam", give("0.7"));
    assert_eq!(course.totals(), "open 1 0.7 0 0");
}

#[test]
fn a_cleared_grade_does_not_hide_a_new_excuse() {
    let (course, mut system) = published(false);
    system.set(0, "");
    system.set(1, "EX");
    assert_eq!(remedies(&course, &system), [("ann".into(), Remedy::Upload), ("ben".into(), Remedy::Decide)]);
}

#[test]
fn another_assignments_export_is_refused() {
    let (course, system) = published(true);
    for other in [system.export().0.replace("Participant 1", "Participant 7"), System::new(false).export().0] {
        course.write("other.csv", other);
        let error = course.marker("teacher").add_export(&course.path("other.csv"), &content()).unwrap_err().to_string();
        assert!(error.contains("isn't for the same assignment"), "{error}");
        assert_eq!(publish(&course, None).0, []);
    }
}

#[test]
fn the_file_to_upload_is_not_taken_for_an_export() {
    for (is_moodle, upload, copy) in [(true, "moodle.csv", "moodle (1).csv"), (false, "canvas.csv", "canvas.csv")] {
        let (course, _) = published(is_moodle);
        course.decide("ann", give("0.5"));
        publish(&course, None);

        course.write(copy, course.read(&format!("grades/{upload}")));
        let error = course.marker("teacher").add_export(&course.path(copy), &content()).unwrap_err().to_string();
        assert!(error.contains("wrote for you to upload"), "{error}");
        assert_eq!(publish(&course, None).0.len(), 1);
    }
}

#[test]
fn what_an_earlier_release_uploaded_reaches_the_gradebook() {
    let (course, system) = published(true);
    std::fs::remove_dir_all(course.path("gradebook/uploads")).unwrap();
    course.decide("ann", give("0.5"));
    publish(&course, None);

    let other = with_addresses();
    other.pull(&course);
    assert_eq!(remedies(&other, &system), [("ann".into(), Remedy::Upload)]);
}

#[test]
fn a_tutor_without_the_corrected_edition_uploads_nothing() {
    let hand_out = |course: &Course| {
        let revision = Revision::prepare(&course.path(""), &content(), Adopt::Edits).unwrap();
        write_handouts(&revision.class, None, &course.path("handout")).unwrap();
    };
    let [course, other] = [(); 2].map(|()| with_addresses());
    [&course, &other].into_iter().for_each(hand_out);
    course.hand_in("in/ann.md", sheet("ann", "third"));
    course.edit("exercises/own/lab.toml", "First.", "Anything.");
    hand_out(&course);
    publish(&course, Some(&System::new(false).export()));

    other.pull(&course);
    publish(&other, None);
    assert!(
        other.marker("tutor").queue()[0].why.contains("frozen.json")
            && !other.read("grades/canvas.csv").contains("ann")
    );
    other.write("frozen.json", course.read("frozen.json"));
    assert_eq!(other.totals(), "1 0 0 0 0");
}

#[test]
fn a_groups_worksheet_gets_the_others_newest_rows_after_an_old_one_was_passed() {
    let (course, mut system) = published(true);
    publish(&course, Some(&System::new(true).export()));

    system.set(0, "40");
    let (whole, saved) = system.export();
    let (differences, warnings) =
        publish(&course, Some(&(String::from_iter(whole.split_inclusive('\n').take(2)), saved)));
    assert_eq!(Vec::from_iter(differences.iter().map(|one| &*one.exported)), ["40"], "{warnings}");
}
