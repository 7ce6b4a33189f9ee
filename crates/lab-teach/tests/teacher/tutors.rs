//! Plays random assignments with two tutors who merge in any order, and compares the marks with a model and with a course system.

use std::collections::BTreeSet;

use classroom::report::published::Remedy;
use fastrand::Rng;
use lab_teach::marking::Action;

use crate::course::{Course, STUDENTS, give};
use crate::decisions::{QUESTION, written};
use crate::publishing::{System, publish, with_addresses};

/// The sheet of each student. The first two are a group.
const SHEETS: [usize; 5] = [0, 0, 1, 2, 3];

#[derive(Clone, Copy)]
enum Ruling {
    /// The rubric's second level, for a sheet.
    Level(usize),
    /// Points with the tutor's own comment, which follow no level.
    Points(usize, u32),
    /// An excuse for a student.
    Excuse(usize),
    Undo(usize),
}

struct Decided {
    id: String,
    ruling: Ruling,
    /// The decisions that its author knew.
    knew: BTreeSet<usize>,
}

struct Tutor {
    course: Course,
    knows: BTreeSet<usize>,
}

struct Week {
    tutors: [Tutor; 2],
    decided: Vec<Decided>,
    /// The points of the rubric's second level.
    level: u32,
    system: System,
    exports: Vec<(String, std::time::SystemTime)>,
}

impl Week {
    fn new(is_moodle: bool) -> Self {
        let system = System::new(is_moodle);
        let exports = vec![system.export()];
        let tutors = [(); 2].map(|()| {
            let course = with_addresses();
            course.configure(QUESTION);
            for students in ["ann, ben", "cam", "dot", "eli"] {
                course.write(&format!("in/{}.md", &students[..3]), written(students, students));
            }
            course.receive("in");
            publish(&course, exports.first());
            Tutor { course, knows: BTreeSet::new() }
        });
        Self { tutors, decided: Vec::new(), level: 1, system, exports }
    }

    fn play(&mut self, random: &mut Rng) {
        let at = random.usize(..2);
        let student = random.usize(..STUDENTS.len());
        let course = &self.tutors[at].course;
        match random.u32(..12) {
            0..=2 => self.decide(at, student, Ruling::Level(SHEETS[student])),
            3 | 4 => self.decide(at, student, Ruling::Points(SHEETS[student], random.u32(..=4))),
            5 => self.decide(at, student, Ruling::Excuse(student)),
            6 => {
                if let Some(undone) = random.choice(self.live(&self.tutors[at].knows)) {
                    self.decide(at, student, Ruling::Undo(undone));
                }
            }
            7 => {
                self.level = random.u32(..=3);
                let settings = QUESTION.replace("points = 1,", &format!("points = {},", self.level));
                self.tutors.iter().for_each(|tutor| tutor.course.configure(&settings));
            }
            8 => self.pull(at),
            9 => self.exports.push(self.system.export()),
            _ => {
                publish(course, random.choice(&self.exports));
                if random.bool() {
                    self.system.upload(course);
                }
            }
        }
    }

    fn pull(&mut self, at: usize) {
        self.tutors[at].course.pull(&self.tutors[1 - at].course);
        self.tutors[at].knows = &self.tutors[0].knows | &self.tutors[1].knows;
    }

    fn decide(&mut self, at: usize, student: usize, ruling: Ruling) {
        let tutor = &mut self.tutors[at];
        let mut marker = tutor.course.marker(&format!("tutor {at}"));
        let answer = [format!("{}/why", STUDENTS[student])];
        let decisions = match ruling {
            Ruling::Level(_) => marker.decide(&answer, &give(&self.level.to_string()), ["Half the story.", ""][at]),
            Ruling::Points(_, points) => marker.decide(&answer, &give(&points.to_string()), "See me."),
            Ruling::Excuse(_) => marker.decide(&[STUDENTS[student].into()], &Action::Excuse, ""),
            Ruling::Undo(undone) => marker.undo(&self.decided[undone].id).map(|one| vec![one]),
        };

        self.decided.push(Decided { id: decisions.unwrap().remove(0).id, ruling, knew: tutor.knows.clone() });
        tutor.knows.insert(self.decided.len() - 1);
    }

    fn live(&self, known: &BTreeSet<usize>) -> Vec<usize> {
        let undoes = |at: usize| if let Ruling::Undo(undone) = self.decided[at].ruling { Some(undone) } else { None };
        known
            .iter()
            .copied()
            .filter(|at| undoes(*at).is_none() && known.iter().all(|other| undoes(*other) != Some(*at)))
            .collect()
    }

    /// Returns the model's total for somebody who knows these decisions.
    fn expected(&self, known: &BTreeSet<usize>, student: usize) -> String {
        let live = self.live(known);
        if live.iter().any(|at| matches!(self.decided[*at].ruling, Ruling::Excuse(excused) if excused == student)) {
            return "excused".into();
        }

        let points = |at: usize| match self.decided[at].ruling {
            Ruling::Level(sheet) if sheet == SHEETS[student] => Some(self.level),
            Ruling::Points(sheet, points) if sheet == SHEETS[student] => Some(points),
            _ => None,
        };
        let marks = Vec::from_iter(live.into_iter().filter(|at| points(*at).is_some()));
        let holding = marks.iter().filter(|at| marks.iter().all(|other| !self.decided[*other].knew.contains(at)));
        match Vec::from_iter(BTreeSet::from_iter(holding.filter_map(|at| points(*at))))[..] {
            [points] => (1 + points).to_string(),
            _ => "open".into(),
        }
    }

    /// Checks that the course system has each mark, or that the difference is listed. Returns the remedies.
    fn compare(&self, export: Option<&(String, std::time::SystemTime)>, place: &str) -> BTreeSet<Remedy> {
        let Tutor { course, knows } = &self.tutors[0];
        let (differences, _) = publish(course, export);
        for (student, (grade, _)) in self.system.grades.iter().enumerate() {
            let wanted = match self.expected(knows, student).as_str() {
                "excused" if !self.system.is_moodle => "EX".to_owned(),
                total => total.parse::<u32>().map_or(String::new(), |total| (total * 20).to_string()),
            };
            let is_listed = differences.iter().any(|one| one.student == STUDENTS[student]);
            assert!(
                *grade == wanted || is_listed,
                "{place}: {} has `{grade}` instead of `{wanted}`",
                STUDENTS[student]
            );
            assert!(*grade != wanted || !is_listed || export.is_none(), "{place}: {differences:?}");
        }
        differences.iter().map(|one| one.remedy).collect()
    }
}

/// `SWARMLAB_TERMS` sets the number of seeds.
#[test]
fn the_course_system_has_the_models_marks_or_the_difference_is_shown() {
    for seed in 0..std::env::var("SWARMLAB_TERMS").map_or(4, |count| count.parse().unwrap()) {
        let mut random = Rng::with_seed(seed);
        let mut week = Week::new(seed % 2 == 0);
        for event in 0..50 {
            let place = format!("seed {seed}, event {event}");
            week.play(&mut random);
            for Tutor { course, knows } in &week.tutors {
                let expected = Vec::from_iter((0..STUDENTS.len()).map(|student| week.expected(knows, student)));
                // A tutor who hasn't merged takes the other's upload for a person's grade.
                let marker = course.marker("teacher");
                let is_asked = |id| marker.queue().iter().any(|entry| entry.item == format!("{id}:course-grade"));
                for ((grade, expected), id) in marker.results.class.grades.iter().zip(expected).zip(STUDENTS) {
                    assert!(marker.total(grade) == expected || is_asked(id), "{place}: {id} hasn't {expected}");
                }
            }
            if event % 10 == 9 {
                week.pull(0);
                week.compare(None, &place);
            }
        }

        week.compare(Some(&week.system.export()), &format!("seed {seed}"));
        week.system.upload(&week.tutors[0].course);
        let left = week.compare(Some(&week.system.export()), &format!("seed {seed}, at the end"));
        assert!(left.is_subset(&[Remedy::Remove, Remedy::Decide].into()), "seed {seed}: {left:?}");
    }
}
