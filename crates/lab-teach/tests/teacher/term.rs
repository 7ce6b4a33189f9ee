//! Plays random terms, and compares the marks with a simple model after every event.

use std::collections::BTreeSet;

use classroom::Points;
use classroom::report::term::{self, Column};
use fastrand::Rng;
use lab_teach::marking::Action;

use crate::course::{Course, STUDENTS};

const VERSIONS: usize = 3;
const DOWNLOADS: usize = 4;
const ANSWERS: [(&str, u32); 3] = [("wrong", 0), ("third", 33), ("right", 100)];

/// A student, and a version of their work.
type Work = (usize, usize);

struct Decided {
    id: String,
    work: Work,
    /// In hundredths, or `None` for a withdrawal.
    points: Option<u32>,
    seen: BTreeSet<Work>,
}

struct Week {
    course: Course,
    keeps_last: bool,
    answers: Vec<(&'static str, u32)>,
    downloads: Vec<Vec<Work>>,
    received: BTreeSet<Work>,
    decided: Vec<Decided>,
}

fn file_name((student, version): Work) -> String {
    format!("{}-v{version}.md", STUDENTS[student])
}

impl Week {
    fn new(random: &mut Rng, keeps_last: bool) -> Self {
        let course = Course::with_late_rule();
        course.edit("assignment.toml", "last", if keeps_last { "last" } else { "best" });
        let answers: Vec<_> = (0..STUDENTS.len() * VERSIONS).map(|_| random.choice(ANSWERS).unwrap()).collect();

        let mut downloads = Vec::new();
        for number in 0..DOWNLOADS {
            let students = random.choose_multiple(0..STUDENTS.len(), 3);
            let all: Vec<Work> = students.into_iter().map(|student| (student, random.usize(..VERSIONS))).collect();
            let mut times = String::new();
            for &(student, version) in &all {
                let name = file_name((student, version));
                let (word, _) = answers[student * VERSIONS + version];
                course.write(
                    &format!("in{number}/{name}"),
                    crate::course::sheet(STUDENTS[student], &format!("{word}\nmanager1$ : {version}")),
                );
                times += &format!("{name},2026-12-1{version} 10:00\n");
            }
            course.write(&format!("in{number}/submitted.csv"), times);
            downloads.push(all);
        }

        let mut week = Self { course, keeps_last, answers, downloads, received: BTreeSet::new(), decided: Vec::new() };
        week.receive(random.usize(..DOWNLOADS));
        week
    }

    fn receive(&mut self, number: usize) {
        self.course.receive(&format!("in{number}"));
        self.received.extend(&self.downloads[number]);
    }

    fn present(&self) -> BTreeSet<Work> {
        &self.received - &self.decided.iter().filter(|one| one.points.is_none()).map(|one| one.work).collect()
    }

    fn play(&mut self, random: &mut Rng) {
        match (random.u32(..10), random.choice(self.present())) {
            (0..=3, Some((student, _))) => self.give(student, random.u32(..=100)),
            (4, Some(work)) => {
                let id = self.course.decide(&file_name(work), Action::Withdraw);
                self.decided.push(Decided { id, work, points: None, seen: BTreeSet::new() });
            }
            (5, _) if !self.decided.is_empty() => {
                let undone = self.decided.remove(random.usize(..self.decided.len()));
                self.course.marker("tutor").undo(&undone.id).unwrap();
            }
            (6, _) => self.course.edit("exercises/own/lab.toml", "First.", "First.."),
            (7, _) => self.kill_a_run(random.usize(..DOWNLOADS)),
            _ => self.receive(random.usize(..DOWNLOADS)),
        }
    }

    /// Gives points for the answer that the teacher is shown.
    fn give(&mut self, student: usize, points: u32) {
        let name = format!("{}/restart-never", STUDENTS[student]);
        let marker = self.course.marker("teacher");
        let version: usize =
            marker.item(&marker.find(&name).unwrap()).answer.rsplit(' ').next().unwrap().parse().unwrap();
        let id = self.course.decide(&name, Action::Give(Points::hundredths(points).to_string()));
        let is_deduction = points < self.answers[student * VERSIONS + version].1;
        let seen = if is_deduction { BTreeSet::new() } else { self.present() };
        self.decided.push(Decided { id, work: (student, version), points: Some(points), seen });
    }

    /// Leaves what a run does that dies while it writes the download's record.
    fn kill_a_run(&self, number: usize) {
        let dir = self.course.path("gradebook/downloads");
        let records = || BTreeSet::from_iter(dir.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        let before = records();
        self.course.receive(&format!("in{number}"));
        for record in &records() - &before {
            std::fs::write(&record, "{").unwrap();
            std::fs::rename(record, dir.join(".record.tmp")).unwrap();
        }
    }

    /// Returns the model's mark, or `None` if the teacher must be asked.
    fn expected(&self, student: usize) -> Option<u32> {
        let own = || self.decided.iter().filter(|one| one.work.0 == student && one.points.is_some());
        let mark = |work: Work| match own().rfind(|one| one.work == work) {
            Some(decided) => decided.points,
            None if own().next_back().is_some_and(|latest| !latest.seen.contains(&work)) => None,
            None => Some(self.answers[student * VERSIONS + work.1].1),
        };

        let marks: Vec<_> = self.present().into_iter().filter(|work| work.0 == student).map(mark).collect();
        match marks[..] {
            [] => own().next().is_none().then_some(0),
            [.., last] if self.keeps_last => last,
            _ if marks.contains(&Some(100)) => Some(100),
            _ => marks.into_iter().collect::<Option<Vec<_>>>()?.into_iter().max(),
        }
    }
}

/// `SWARMLAB_TERMS` sets the number of seeds.
#[test]
fn a_terms_totals_are_the_models() {
    let text = |points: Option<u32>| points.map(|points| Points::hundredths(points).to_string()).unwrap_or_default();
    for seed in 0..std::env::var("SWARMLAB_TERMS").map_or(6, |count| count.parse().unwrap()) {
        let mut random = Rng::with_seed(seed);
        let mut weeks = [true, false].map(|keeps_last| Week::new(&mut random, keeps_last));
        for event in 0..40 {
            weeks[random.usize(..2)].play(&mut random);

            let columns = weeks.each_ref().map(|week| Column::of(&week.course.marker("teacher").results));
            let table = term::table(&columns, false);
            assert_eq!(table.len(), 1 + STUDENTS.len());
            for (student, row) in table[1..].iter().enumerate() {
                let [first, second] = weeks.each_ref().map(|week| week.expected(student));
                let total = [first, second].into_iter().sum();
                assert_eq!(row[3..6], [first, second, total].map(text), "seed {seed}, event {event}, {}", row[0]);
            }
        }
    }
}
