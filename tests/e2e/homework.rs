//! Tests that the teacher's grades match what the student solved in the lab. The tests cover the whole path from a
//! node's shell through `submit` to the grade.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use nix::sys::signal::{SigHandler, Signal, signal};
use serde_json::Value;

use crate::support::{CommandResult, Terminal, User, users};

const PROMPT: &str = "manager1$ ";
const GREEN: &str = "docker node update --label-add tea=green manager1";
const CHAPTER: &str = "# Tea\n\n```exercise {step=label}\nGive `manager1` the label `tea=green`.\n```\n";
const LAB: &str = r#"format_version = 1
title = "Tea"
[cluster]
managers = 1
workers = 0
[[step]]
id = "label"
kind = "exercise"
points = 1
hints = ["Use `docker node update`."]
solution = ["manager1$ docker node update --label-add tea=green manager1"]
reset = ["manager1$ docker node update --label-rm tea manager1"]
[[step.check]]
kind = "api"
path = "/nodes"
select = "/*/Spec/Labels/tea"
expect = { any = "green" }
words = "It has the label."
"#;

/// A student who has received an assignment's handout, and the teacher's folder from which the handout was created.
struct Student {
    user: User,
    teacher: PathBuf,
    folder: PathBuf,
}

impl Student {
    /// Creates an assignment with these exercises, each given as `(id, from)`. The labs `tea` and `more` belong to the
    /// assignment.
    fn with(settings: &str, exercises: &[(&str, &str)]) -> Self {
        let user = users().pop().unwrap();
        let teacher = user.folder("teacher");
        let mut toml = format!("format_version = 1\nid = \"hw\"\ntitle = \"Homework\"\n{settings}\n");
        for (id, from) in exercises {
            toml.push_str(&format!("[[exercise]]\nid = \"{id}\"\nfrom = \"{from}\"\npoints = 1\n"));
            if let Some(own) = from.strip_suffix("/label").filter(|lab| !lab.starts_with("chapter-")) {
                let own = teacher.join("exercises").join(own);
                fs::create_dir_all(&own).unwrap();
                fs::write(own.join("chapter.md"), CHAPTER).unwrap();
                fs::write(own.join("lab.toml"), LAB).unwrap();
            }
        }
        fs::write(teacher.join("assignment.toml"), toml).unwrap();
        fs::write(teacher.join("secret.txt"), "ab".repeat(32)).unwrap();
        user.ok(&["class", "handout", teacher.to_str().unwrap()]);
        Self { user, folder: teacher.join("handout/hw"), teacher }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.user.command(args);
        command.current_dir(&self.folder).env("HOME", &self.teacher).env("NO_COLOR", "1");
        command.env_remove("XDG_STATE_HOME").env_remove("XDG_RUNTIME_DIR");
        command
    }

    /// Runs `swarmlab ARGS`, which must succeed, and returns all that it printed.
    #[track_caller]
    fn ok(&self, args: &[&str]) -> String {
        let done = CommandResult::of(self.command(args).output().unwrap());
        assert_eq!(done.code, Some(0), "{args:?}: {done:?}");
        done.out + &done.err
    }

    #[track_caller]
    fn sh(&self, node: &str, line: &str) -> String {
        self.ok(&["shell", node, "--", "sh", "-c", line])
    }

    fn terminal(&self) -> Terminal {
        let mut shell = Terminal::open(self.command(&["shell", "manager1"]), (40, 200));
        shell.until(PROMPT);
        shell
    }

    #[track_caller]
    fn submit(&self, more: &[&str]) -> String {
        self.ok(&[&["submit", "--student", "ada"], more].concat())
    }

    fn sheet(&self) -> String {
        fs::read_to_string(self.folder.join("sheet.md")).unwrap()
    }

    /// Grades the packed submission as the teacher, and returns the result for each exercise.
    fn grades(&self) -> Vec<Value> {
        let (packed, teacher) = (self.folder.join("hw-ada.zip"), self.teacher.to_str().unwrap());
        let json = self.user.ok(&[
            "grade",
            packed.to_str().unwrap(),
            "--trusted",
            "--assignment",
            teacher,
            "--format",
            "json",
        ]);
        serde_json::from_str::<Value>(&json).unwrap()["grades"][0]["exercises"].as_array().unwrap().clone()
    }

    #[track_caller]
    fn gets_all_points(&self) {
        let grades = self.grades();
        assert!(grades.iter().all(|grade| grade["status"] == "pass"), "{}\n{grades:#?}", self.sheet());
    }
}

impl Drop for Student {
    fn drop(&mut self) {
        let _ = self.command(&["stop", "--discard"]).output();
    }
}

fn enter(shell: &mut Terminal, line: &str) {
    shell.types(&format!("{line}\n"));
    shell.until(PROMPT);
}

#[test]
fn edited_files_shell_state_and_interruptions_are_replayed() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label")]);
    // Start the lab with SIGINT ignored, as a background job in a script would be. Ctrl-C must still work in the lab.
    let mut start = student.command(&["start"]);
    let ignore = || {
        // SAFETY: no handler is installed.
        Ok(unsafe { signal(Signal::SIGINT, SigHandler::SigIgn) }.map(drop)?)
    };
    // SAFETY: `signal` is async-signal-safe.
    assert!(unsafe { start.pre_exec(ignore) }.output().unwrap().status.success());
    let mut shell = student.terminal();
    enter(&mut shell, "mkdir -p app/parts && cd app && FIRST=$(hostname)");
    // `tee` stands in for an editor, because it writes typed input to a file and exists on every machine.
    for (part, then) in [("gr", "A=$(cat parts/p)"), ("een", "B=$(cat parts/p)")] {
        shell.types(&format!("echo $((6*7))ready; tee parts/p >/dev/null && {then}\n"));
        shell.until("42ready");
        enter(&mut shell, &format!("{part}\n\u{4}"));
    }
    student.sh("manager1", "cd /tmp; export A=other");
    shell.types("sh -c 'echo $((6*7))waits; exec sleep 600' && B=wrong\n");
    shell.until("42waits");
    shell.types("\u{3}");
    shell.until(PROMPT);
    shell.types("echo $((6*7))ready; docker config create typed -\n");
    shell.until("42ready");
    enter(&mut shell, "by hand\n\u{4}");
    enter(
        &mut shell,
        "test -f parts/p && docker config inspect typed >/dev/null &&\ndocker node update --label-add tea=$A$B $FIRST",
    );
    student.ok(&["check"]);
    let printed = student.submit(&[]);
    assert!(printed.contains("Replay: solved") && printed.contains("# Ctrl-C after"), "{printed}");
    student.gets_all_points();
}

#[test]
fn newer_work_is_handed_in_and_no_work_is_lost() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label"), ("more", "more/label")]);
    student.ok(&["start"]);
    student.sh("manager1", &GREEN.replace("green", "red"));
    assert!(student.submit(&[]).contains("Replay: not solved"));
    student.sh("manager1", GREEN);
    assert!(student.ok(&["check"]).contains("Solved"));
    student.ok(&["start", "more"]);
    student.sh("manager1", "echo one > /tmp/a");
    student.submit(&["--no-replay"]);
    fs::write(student.folder.join("sheet.md"), student.sheet().replace("echo one", "echo mine")).unwrap();
    student.ok(&["fault", "kill", "manager1"]);
    student.ok(&["fault", "start", "manager1"]);
    student.sh("manager1", &format!("until {GREEN}; do sleep 0.2; done"));
    student.ok(&["start", "tea"]);
    student.sh("manager1", "docker node update --label-add just=looking manager1");
    let printed = student.submit(&[]);
    assert!(
        printed.contains("This is attempt 1 of 2") && printed.contains("Your edits in sheet.md were kept"),
        "{printed}"
    );
    let order = "manager1$ echo mine > /tmp/a\nlab$ swarmlab fault kill manager1\nlab$ swarmlab fault start manager1\nmanager1$ until";
    assert!(student.sheet().contains(order), "{}", student.sheet());
    student.gets_all_points();
}

#[test]
fn submit_explains_a_different_verdict_and_fresh_asks_before_it_discards_points() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label")]);
    student.ok(&["start"]);
    student.sh("manager1", GREEN);
    student.ok(&["check"]);
    fs::write(student.folder.join("sheet.md"), student.sheet().replace(PROMPT, "manager1$ docker node update x"))
        .unwrap();
    let printed = student.submit(&[]);
    for part in ["Your lab counted this exercise as solved", "`docker node update x` failed in the replay", "--anew"] {
        assert!(printed.contains(part), "{printed}");
    }
    let mut fresh = Terminal::open(student.command(&["start", "--fresh"]), (40, 200));
    fresh.until("You lose 1 point.");
    fresh.types("n\n");
    assert_eq!(fresh.finish(), Some(2));
    student.ok(&["start", "--fresh"]);
    assert!(student.submit(&["--anew"]).contains("Replay: solved"));
}

#[test]
fn submit_shows_no_verdict_when_checks_are_hidden() {
    needs!(Namespaces);
    let student = Student::with("show_checks = false", &[("tea", "tea/label")]);
    student.ok(&["start"]);
    student.sh("manager1", GREEN);
    let printed = student.submit(&[]);
    assert!(printed.contains(GREEN) && !printed.contains("Replay"), "{printed}");
}

/// Set `SWARMLAB_CHAPTERS=2,10` to test only some chapters.
#[test]
#[ignore = "slow: `.ci/run deep` runs it"]
fn every_exercise_of_the_book_gets_the_verdict_of_the_lab() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let all = || fs::read_dir(root.join("labs")).unwrap().map(|lab| lab.unwrap().file_name().into_string().unwrap());
    let chapters: Vec<String> = match std::env::var("SWARMLAB_CHAPTERS") {
        Ok(numbers) => numbers.split(',').map(|number| format!("chapter-{}", number.trim())).collect(),
        Err(_) => all().filter(|id| root.join("labs").join(id).join("lab.toml").is_file()).collect(),
    };
    let mut exercises = Vec::new();
    for chapter in chapters {
        let paths = [format!("book/src/{chapter}.md"), format!("labs/{chapter}/lab.toml")];
        let [text, toml] = paths.each_ref().map(|path| fs::read_to_string(root.join(path)).unwrap());
        let steps = lab::parse(&paths[0], &text, &paths[1], &toml).unwrap().steps.into_iter();
        let steps = steps.filter(|step| step.kind == lab::StepKind::Exercise);
        exercises.extend(steps.map(|step| (format!("{chapter}/{}", step.id), step)));
    }
    let (queue, failed) = (Mutex::new(exercises.iter()), Mutex::new(Vec::new()));
    let work = || {
        while let Some((from, step)) = { queue.lock().unwrap().next() } {
            let passed = std::thread::scope(|scope| scope.spawn(|| solve_submit_and_grade(from, step)).join().is_ok());
            println!("{from}: {}", if passed { "ok" } else { "FAILED" });
            failed.lock().unwrap().extend((!passed).then_some(from));
        }
    };
    // The simulated students spend most of their time waiting, so run several per CPU.
    let students = 3 * std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|scope| (0..students).for_each(|_| drop(scope.spawn(work))));
    let (failed, tried) = (failed.into_inner().unwrap(), exercises.len());
    assert!(tried > 0 && failed.is_empty(), "{} of {tried} exercises failed: {failed:?}", failed.len());
}

fn solve_submit_and_grade(from: &str, step: &lab::Step) {
    let student = Student::with("", &[("it", from)]);
    student.ok(&["start"]);
    // Start the student's lab a second time, so that it is restored from a snapshot if one was saved. The grader always
    // runs the earlier steps instead, so this also tests that both methods give the same lab.
    let again = student.ok(&["start", "--fresh", "--yes"]);
    assert!(!again.contains("can't be restored"), "{again}");
    if again.contains("Restored the state") {
        let unsolved = CommandResult::of(student.command(&["check"]).output().unwrap());
        assert_eq!(unsolved.code, Some(1), "{unsolved:?}");
    }
    // Some solutions save a command's output in a shell variable. Imitate a student, who would copy and paste that
    // output instead.
    let mut copied = String::new();
    for command in &step.solution {
        if command.node == lab::LAB_NODE {
            if let Some(args) = command.line.strip_prefix("swarmlab ") {
                student.ok(&args.split_whitespace().collect::<Vec<_>>());
            }
            continue;
        }
        let mut shell = Terminal::open(student.command(&["shell", &command.node]), (40, 200));
        shell.until(&format!("{}$ ", command.node));
        shell.types(&format!("{copied}{}\nexit\n", command.line));
        let (code, output) = shell.finish_with_output();
        assert_eq!(code, Some(command.exit), "{}: {output}", command.line);
        if let Some(name) = &command.save {
            let value = student.sh(&command.node, &command.line);
            copied.push_str(&format!("export {name}={}\n", classroom::shell::quote(value.trim())));
        }
    }
    // `check` may give up while the swarm is converging, and a student would then run it again.
    let solved = || student.command(&["check"]).output().unwrap().status.success();
    assert!((0..10).any(|_| solved()), "the lab doesn't accept the solution");
    student.submit(&["--no-replay"]);
    student.ok(&["stop", "--discard"]);
    student.gets_all_points();
}
