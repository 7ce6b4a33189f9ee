//! A seeded student who works as people do: lists things, copies IDs and tokens from the screen, mistypes, gets refused and
//! pauses. Whether the answer is right or wrong, the grader must give the verdict that the lab gave, or ask the teacher.

mod assignments;
mod desk;
mod front;
mod page;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use fastrand::Rng;
use lab::{Example, ExampleKind, StepKind};
use lab_runner::content::Content;

use super::Student;
use crate::support::CommandResult;
use desk::Desk;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    BothSolved,
    BothUnsolved,
    TeacherAsked,
    WrongMark,
    Broken,
}

struct Trial {
    /// The exercise, such as `chapter-2/ghost`.
    from: String,
    nodes: Vec<String>,
    seed: u64,
    answer: Example,
    was_restored: AtomicBool,
}

/// `SWARMLAB_CHAPTERS=2,11/fence` chooses chapters or exercises, and `SWARMLAB_SEEDS=1,2` seeds. An even seed gives wrong answers.
#[test]
#[ignore = "slow: `.ci/run deep` runs it"]
fn every_mark_is_the_verdict_of_the_lab() {
    let seeds = std::env::var("SWARMLAB_SEEDS").unwrap_or_else(|_| "1,2,3,4,5".into());
    let trials: Vec<Trial> = seeds.split(',').flat_map(|seed| trials(seed.parse().unwrap())).collect();

    let counts = count_outcomes(&trials);
    let count = |outcome| counts.get(&outcome).copied().unwrap_or(0);
    println!("{} answers: {counts:?}", trials.len());
    assert!(!trials.is_empty());
    assert_eq!(count(Outcome::WrongMark) + count(Outcome::Broken), 0);
    assert!(count(Outcome::TeacherAsked) * 100 <= trials.len(), "at most 1% of the answers may need the teacher");

    // Some exercises can't start from a saved state, so a selection may have none that does.
    let restored = trials.iter().filter(|trial| trial.was_restored.load(Ordering::Relaxed)).count();
    let is_selection = ["SWARMLAB_CHAPTERS", "SWARMLAB_SEEDS"].iter().any(|name| std::env::var_os(name).is_some());
    println!("{restored} of them started from a saved state");
    assert!(is_selection || restored > 0);
}

/// Runs the trials in parallel, and returns how often each outcome occurred.
fn count_outcomes(trials: &[Trial]) -> BTreeMap<Outcome, usize> {
    let counts = Mutex::new(BTreeMap::new());
    side_by_side(trials, Trial::run, |trial, outcome| {
        let outcome = outcome.unwrap_or(Outcome::Broken);
        println!("{outcome:?}: {}, seed {}, {}", trial.from, trial.seed, trial.answer.name);
        *counts.lock().unwrap().entry(outcome).or_insert(0) += 1;
    });
    counts.into_inner().unwrap()
}

/// Runs each item in a thread of its own. After a panic, `done` gets `None`.
fn side_by_side<T: Sync, R: Send>(items: &[T], run: impl Fn(&T) -> R + Sync, done: impl Fn(&T, Option<R>) + Sync) {
    let queue = Mutex::new(items.iter());
    let work = || {
        // The braces release the lock before the item runs.
        while let Some(item) = { queue.lock().unwrap().next() } {
            done(item, std::thread::scope(|scope| scope.spawn(|| run(item)).join().ok()));
        }
    };

    // Students mostly wait. This many keep the machine under load.
    let default = 8 * std::thread::available_parallelism().unwrap().get();
    let students = std::env::var("SWARMLAB_STUDENTS").map_or(default, |count| count.parse().unwrap());
    std::thread::scope(|scope| {
        for _ in 0..students {
            scope.spawn(work);
        }
    });
}

/// Picks one example answer for each chosen exercise of the book. An even seed picks wrong answers.
fn trials(seed: u64) -> Vec<Trial> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let chapters = (1..).map(|number| format!("chapter-{number}")).take_while(|id| root.join("labs").join(id).is_dir());
    let wants_wrong_answer = seed.is_multiple_of(2);

    let mut trials = Vec::new();
    for chapter in chapters {
        let source = Content::Folder(root.to_owned()).source(&chapter).unwrap();
        let lab = source.parse(false).unwrap();
        let examples = source.examples();

        for step in lab.steps.iter().filter(|step| step.kind == StepKind::Exercise) {
            let from = format!("{chapter}/{}", step.id);
            let mut answers = examples[&step.id].with_solution(step);
            answers.retain(|answer| matches!(answer.kind, ExampleKind::Wrong { .. }) == wants_wrong_answer);
            // The tests' user has no subordinate IDs, so a task can't give a file to another owner.
            answers.retain(|answer| answer.commands.iter().all(|command| !command.line.contains(",uid=")));

            let answer = random(&from, seed).choice(answers).unwrap();
            if is_chosen(&from) {
                trials.push(Trial { from, nodes: lab.cluster.nodes(), seed, answer, was_restored: false.into() });
            }
        }
    }
    // Mix the heavy chapters with the light ones.
    Rng::with_seed(seed).shuffle(&mut trials);
    trials
}

/// Returns whether `SWARMLAB_CHAPTERS` is unset, or lists this exercise or its chapter.
fn is_chosen(exercise: &str) -> bool {
    let Ok(list) = std::env::var("SWARMLAB_CHAPTERS") else { return true };
    list.split(',').any(|entry| format!("{exercise}/").starts_with(&format!("chapter-{entry}/")))
}

fn random(exercise: &str, seed: u64) -> Rng {
    Rng::with_seed(exercise.bytes().fold(seed, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())))
}

impl Trial {
    /// Enters the answer in a new student's lab, submits it, and compares the lab's verdict with the grader's.
    fn run(&self) -> Outcome {
        let mut student = Student::with("", &[("it", &self.from)]);
        // One wrong and one right answer in five start from a saved state, however quick the machine is.
        let is_restored = matches!(self.seed % 5, 4 | 0);
        if is_restored {
            student.user.env.push(("SWARMLAB_SAVE_STATES", "always".into()));
        }

        student.ok(&["start"]);
        if is_restored {
            let again = student.ok(&["start", "--fresh", "--yes"]);
            assert!(!again.contains("can't be restored"), "{again}");
            self.was_restored.store(again.contains("Restored the state"), Ordering::Relaxed);
        }

        let random = random(&self.from, self.seed);
        let mut front = front::Commands::new(&student);
        let mut desk = Desk::new(&student, &mut front, random);
        let node = desk.random.choice(&self.nodes).unwrap();
        desk.visit(node);
        self.answer.commands.iter().for_each(|command| desk.work_on(command));

        // Repeat the check while the swarm is still converging.
        let mut checks = (0..5).map(|_| CommandResult::of(student.command(&["check", "--plain"]).output().unwrap()));
        let check = checks.find(|check| !check.out.contains("again in a moment")).unwrap();
        assert!(matches!(check.code, Some(0 | 1)), "{check:?}");
        student.submit(&["--no-replay"]);
        student.ok(&["stop", "--discard"]);

        self.compare_with_grader(&student, &check, &desk.screen)
    }

    /// Grades the submission, and compares the result with the lab's `check`. Prints the details unless they agree.
    fn compare_with_grader(&self, student: &Student, check: &CommandResult, screen: &str) -> Outcome {
        let (grader_exit_code, results) = student.grade(&[]);
        let grade = &results["grades"][0]["exercises"][0];

        let is_solved = check.code == Some(0);
        let has_same_statuses = statuses_agree(&check.out, grade);
        let agrees = if grade["answered"] == true { has_same_statuses } else { !is_solved };
        let is_right_answer = !matches!(self.answer.kind, ExampleKind::Wrong { .. });
        let outcome = match grader_exit_code {
            // The lab itself must accept a right answer and reject a wrong one.
            _ if is_solved != is_right_answer => Outcome::Broken,
            Some(0) if agrees && is_solved => Outcome::BothSolved,
            Some(0) if agrees => Outcome::BothUnsolved,
            Some(0) => Outcome::WrongMark,
            Some(1) => Outcome::TeacherAsked,
            _ => Outcome::Broken,
        };

        self.log_visit(grade);
        if !matches!(outcome, Outcome::BothSolved | Outcome::BothUnsolved) {
            let sheet = student.sheet();
            let answer = sheet.split("```console").last().unwrap();
            println!(
                "--- {}, seed {}{answer}{}{}{}\n{grade}",
                self.from, self.seed, screen, check.out, results["questions"]
            );
        }
        outcome
    }

    /// Logs how the command from `Desk::visit` ended in the replay.
    fn log_visit(&self, grade: &serde_json::Value) {
        let is_visit = |ran: &&serde_json::Value| ran["command"].as_str().unwrap().ends_with(" hostname");
        if let Some(visit) = grade["commands"].as_array().unwrap().iter().find(is_visit) {
            println!("Visit: {} in {}, seed {}: {}", visit["end"], self.from, self.seed, visit["output"]);
        }
    }
}

/// Returns whether the lab's output and the grade give each check the same status.
fn statuses_agree(lab_output: &str, grade: &serde_json::Value) -> bool {
    let grader_statuses = grade["checks"].as_array().unwrap().iter().map(|check| check["status"].as_str().unwrap());
    lab_output.lines().filter_map(status_in).eq(grader_statuses)
}

/// Returns the status of the check that a line of `swarmlab check` reports.
fn status_in(line: &str) -> Option<&'static str> {
    let starts = [("    pass ", "pass"), ("    not yet: ", "fail"), ("    skip", "skip")];
    starts.into_iter().find(|(start, _)| line.starts_with(start)).map(|(_, status)| status)
}
