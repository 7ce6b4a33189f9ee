//! A seeded student who works as people do: lists things, copies IDs and tokens from the screen, mistypes, gets refused and
//! pauses. Whether the answer is right or wrong, the grader must give the verdict that the lab gave, or ask the teacher.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use fastrand::Rng;
use lab::{Example, ExampleKind, StepKind};
use lab_runner::content::Content;

use super::Student;
use crate::support::{CommandResult, Terminal};

/// How long the student waits for a command before pressing Ctrl-C.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
const LISTINGS: [&str; 5] =
    ["docker node ls", "docker service ls", "docker ps -a", "docker network ls", "docker images"];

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
}

/// Runs the trials in parallel, and returns how often each outcome occurred.
fn count_outcomes(trials: &[Trial]) -> BTreeMap<Outcome, usize> {
    let queue = Mutex::new(trials.iter());
    let counts = Mutex::new(BTreeMap::new());
    let work = || {
        // The braces release the lock before the trial runs.
        while let Some(trial) = { queue.lock().unwrap().next() } {
            // A trial has its own thread, so that a panic only counts as `Broken`.
            let outcome = std::thread::scope(|scope| scope.spawn(|| trial.run()).join().unwrap_or(Outcome::Broken));
            println!("{outcome:?}: {}, seed {}, {}", trial.from, trial.seed, trial.answer.name);
            *counts.lock().unwrap().entry(outcome).or_insert(0) += 1;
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

    counts.into_inner().unwrap()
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
                trials.push(Trial { from, nodes: lab.cluster.nodes(), seed, answer });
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
        let student = Student::with("", &[("it", &self.from)]);
        student.ok(&["start"]);
        // A lab that is started again may come from a snapshot, which has to be the same lab.
        if self.seed.is_multiple_of(5) {
            let again = student.ok(&["start", "--fresh", "--yes"]);
            assert!(!again.contains("can't be restored"), "{again}");
        }

        let random = random(&self.from, self.seed);
        let mut desk = Desk {
            student: &student,
            random,
            terminals: BTreeMap::new(),
            copied: BTreeMap::new(),
            screen: String::new(),
        };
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

/// The student's open terminals.
struct Desk<'a> {
    student: &'a Student,
    random: Rng,
    terminals: BTreeMap<String, Terminal>,
    /// The outputs that the example answer keeps in variables.
    copied: BTreeMap<String, String>,
    /// The last line that each command printed, for the report of a failure.
    screen: String,
}

impl Desk<'_> {
    /// Runs one command of the answer as an untidy student would: after detours, and with pasted values and IDs.
    fn work_on(&mut self, command: &lab::Command) {
        let node = &command.node;
        if node == lab::LAB_NODE {
            // The command may switch nodes off, which would end their shells.
            self.terminals.clear();
            if let Some(args) = command.line.strip_prefix("swarmlab ") {
                self.student.command(&args.split_whitespace().collect::<Vec<_>>()).output().unwrap();
            }
            return;
        }

        for _ in 0..self.random.usize(1..=2) {
            self.digress(node, &command.line);
        }

        let line = self.paste_variables(node, &command.line);
        let line = self.paste_substitution(node, &line).unwrap_or(line);
        let line = self.replace_names(node, &line).unwrap_or(line);
        let mut output = self.enter(node, &line);
        for _ in 0..3 {
            // On a busy machine, a manager can miss a heartbeat. People try again.
            if output.contains("loss of quorum") || output.contains("update out of sequence") {
                std::thread::sleep(Duration::from_secs(1));
                output = self.enter(node, &line);
            }
        }

        if let Some(variable) = &command.save {
            self.copied.insert(variable.clone(), output);
        }
    }

    /// Runs a command in a container on `node`, which works in the replay only if the tasks were placed alike.
    fn visit(&mut self, node: &str) {
        let screen = self.enter(node, "docker ps --format '{{.ID}} {{.Names}}'");
        let words: Vec<&str> = screen.split_whitespace().collect();
        if let Some(container) = self.random.choice(words) {
            self.enter(node, &format!("docker exec -it {container} hostname"));
        }
    }

    /// Does something that doesn't help.
    fn digress(&mut self, node: &str, next: &str) {
        let line = match self.random.usize(..6) {
            0 => return std::thread::sleep(Duration::from_millis(self.random.u64(500..4000))),
            1 if next.starts_with("docker ") && is_simple(next) => {
                let (right, wrong) = self.random.choice([("docker", "dokcer"), ("docker ", "docker s")]).unwrap();
                Some(next.replacen(right, wrong, 1))
            }
            // Docker refuses to remove the leader or a running container.
            2 => self.id_of(node, "docker node ls", "Leader").map(|id| format!("docker node rm {id}")),
            3 => self.id_of(node, "docker ps -a", "Up").map(|id| format!("docker rm {id}")),
            4 => Some("docker service rm k7x2m9q4w1z8".to_owned()),
            _ => self.random.choice(LISTINGS).map(str::to_owned),
        };
        if let Some(line) = line {
            self.enter(node, &line);
        }
    }

    fn paste_variables(&mut self, node: &str, line: &str) -> String {
        let mut line = line.to_owned();
        for (name, value) in self.copied.clone() {
            let quoted = classroom::shell::quote(&value);
            if quoted == value {
                line = line.replace(&format!("${name}"), &value);
            }
            if line.contains(&name) {
                self.enter(node, &format!("export {name}={quoted}"));
            }
        }
        line
    }

    /// Runs the first half of `A | xargs B` or `B $(A)`, and pastes its output into the second.
    fn paste_substitution(&mut self, node: &str, line: &str) -> Option<String> {
        let (before, inner, after) = match line.split_once(" | xargs ") {
            Some((inner, outer)) => (format!("{} ", outer.trim_start_matches("-r ")), inner, ""),
            None => {
                let (before, rest) = line.split_once("$(")?;
                let (inner, after) = rest.rsplit_once(')')?;
                (before.to_owned(), inner, after)
            }
        };
        if !before.starts_with("docker ") || !inner.starts_with("docker ") || !is_simple(&before) || inner.contains('$')
        {
            return None;
        }

        let output = self.enter(node, inner);
        Some(format!("{before}{}{after}", output.split_whitespace().collect::<Vec<_>>().join(" ")))
    }

    /// Replaces the names at the end of a command with IDs from a listing.
    fn replace_names(&mut self, node: &str, line: &str) -> Option<String> {
        if !is_simple(line) {
            return None;
        }

        // Choose the command that lists the IDs, and how many of the last words may be names.
        let (listing, max_names) = match line.split(' ').collect::<Vec<_>>().as_slice() {
            ["docker", "rm" | "stop" | "kill" | "start", arguments @ ..] => {
                ("docker ps -a".to_owned(), arguments.len())
            }
            ["docker", "stack" | "volume" | "swarm" | "image" | "container", ..] => return None,
            ["docker", noun, "update" | "rollback", ..] => (format!("docker {noun} ls"), 1),
            ["docker", noun, "rm" | "scale" | "promote" | "demote", arguments @ ..] => {
                (format!("docker {noun} ls"), arguments.len())
            }
            _ => return None,
        };

        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        for word in words.iter_mut().rev().take(max_names).filter(|word| !word.starts_with('-')) {
            // An argument of `scale` has the form NAME=REPLICAS.
            let name = word.split('=').next().unwrap().to_owned();
            if let Some(id) = self.id_of(node, &listing, &name) {
                *word = word.replacen(&name, &id, 1);
            }
        }
        Some(words.join(" "))
    }

    /// Runs a listing and returns the ID in the only row that has `cell`, or enough of it to be unique.
    fn id_of(&mut self, node: &str, listing: &str, cell: &str) -> Option<String> {
        let screen = self.enter(node, listing);
        let rows: Vec<&str> =
            screen.lines().skip(1).filter(|row| row.split_whitespace().any(|one| one == cell)).collect();
        let [row] = rows.as_slice() else { return None };
        let id = row.split(' ').next().filter(|id| id.len() >= 12)?;

        let shortest = self.random.choice([1, 2, 3, 4, 7, id.len(), id.len()]).unwrap();
        let is_unique = |prefix: &&str| screen.split_whitespace().filter(|cell| cell.starts_with(prefix)).count() == 1;
        (shortest..=id.len()).map(|length| &id[..length]).find(is_unique).map(str::to_owned)
    }

    /// Pastes a command into the node's terminal, presses Enter and returns what the command printed.
    fn enter(&mut self, node: &str, line: &str) -> String {
        // Bash turns bracketed paste on at each prompt, and off when it runs a command.
        const PASTE_MODE_ON: &str = "\x1b[?2004h";
        const PASTE_MODE_OFF: &str = "\x1b[?2004l";
        const PASTE_START: &str = "\x1b[200~";
        const PASTE_END: &str = "\x1b[201~";

        let prompt = format!("{PASTE_MODE_ON}{node}$ ");
        let mut terminal = match self.terminals.remove(node) {
            Some(terminal) => terminal,
            None => {
                let mut terminal = Terminal::open(self.student.command(&["shell", node]), (50, 250));
                // The node may be off.
                let Some(_) = terminal.read_until(&prompt, COMMAND_TIMEOUT) else { return String::new() };
                terminal
            }
        };

        terminal.types(&format!("{PASTE_START}{}{PASTE_END}\n", line.trim_end()));
        terminal.until(PASTE_MODE_OFF);
        let output = terminal.read_until(&prompt, COMMAND_TIMEOUT).or_else(|| {
            terminal.types(super::CTRL_C);
            terminal.read_until(&prompt, COMMAND_TIMEOUT)
        });

        // Reuse the terminal only if its prompt came back.
        if output.is_some() {
            self.terminals.insert(node.to_owned(), terminal);
        } else {
            drop(terminal);
        }
        let output = lab::recording::tidy(&output.unwrap_or_default());
        self.screen += &format!("{node}$ {line:.60}: {:.200}\n", output.lines().last().unwrap_or_default());
        output
    }
}

fn is_simple(line: &str) -> bool {
    !line.contains(['\n', '|', ';', '&', '>', '$'])
}
