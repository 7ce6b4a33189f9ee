//! Tests that the teacher's grades match what the student solved in the lab. The tests cover the whole path from a
//! node's shell through `submit` to the grade.
#![allow(clippy::unwrap_used)]

mod handouts;
mod own_lab;
mod terminal;
mod untidy;

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::{SigHandler, Signal, signal};
use serde_json::Value;

use crate::support::{CommandResult, Terminal, User, users};

const PROMPT: &str = "manager1$ ";
const GREEN: &str = "docker node update --label-add tea=green manager1";
const CTRL_C: &str = "\u{3}";
const CTRL_D: &str = "\u{4}";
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
pub struct Student {
    user: User,
    teacher: PathBuf,
    folder: PathBuf,
}

impl Student {
    /// Creates an assignment with these exercises, each given as `(id, from)`. The labs `tea` and `more` belong to the
    /// assignment.
    fn with(settings: &str, exercises: &[(&str, &str)]) -> Self {
        Self::with_files(settings, exercises, &[])
    }

    /// Like [`Self::with`], with more files in the teacher's folder.
    fn with_files(settings: &str, exercises: &[(&str, &str)], files: &[(&str, &str)]) -> Self {
        let user = users().pop().unwrap();
        let teacher = user.folder("teacher");
        for (path, text) in files {
            fs::create_dir_all(teacher.join(path).parent().unwrap()).unwrap();
            fs::write(teacher.join(path), text).unwrap();
        }

        let mut toml = format!("format_version = 1\nid = \"hw\"\ntitle = \"Homework\"\n{settings}\n");
        for (id, from) in exercises {
            toml.push_str(&format!("[[exercise]]\nid = \"{id}\"\nfrom = \"{from}\"\npoints = 1\n"));

            // `from` is `LAB/STEP`. A lab that isn't a chapter of the book needs its files in the assignment.
            if let Some(lab) = from.strip_suffix("/label")
                && !lab.starts_with("chapter-")
            {
                let lab_dir = teacher.join("exercises").join(lab);
                fs::create_dir_all(&lab_dir).unwrap();
                fs::write(lab_dir.join("chapter.md"), CHAPTER).unwrap();
                fs::write(lab_dir.join("lab.toml"), LAB).unwrap();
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

    /// Grades the packed submission as the teacher, and returns the exit code and the results.
    fn grade(&self, more: &[&str]) -> (Option<i32>, Value) {
        self.grade_as("json", more)
    }

    fn grade_as(&self, format: &str, more: &[&str]) -> (Option<i32>, Value) {
        let mut command = self.user.command(&["grade", "--trusted", "--format", format, "--assignment"]);
        command.arg(&self.teacher).arg(self.folder.join("hw-ada.zip")).args(more);

        let done = CommandResult::of(command.output().unwrap());
        (done.code, serde_json::from_str(&done.out).unwrap_or_else(|_| panic!("{done:?}")))
    }

    #[track_caller]
    fn gets_all_points(&self) {
        let (code, results) = self.grade(&[]);
        let grades = results["grades"][0]["exercises"].as_array().unwrap();
        assert!(grades.iter().all(|grade| grade["status"] == "pass"), "{}\n{grades:#?}", self.sheet());
        assert_eq!(code, Some(0), "{results:#}");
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

/// Runs a command that reads from the terminal, and types `input` and Ctrl-D.
fn enter_with_input(shell: &mut Terminal, line: &str, input: &str) {
    // The marker is computed, so that the echo of the typed line doesn't match it.
    shell.types(&format!("echo $((6*7))ready; {line}\n"));
    shell.until("42ready");

    // Enter after Ctrl-D would bring a second prompt, which the next command would take for its own end.
    shell.types(&format!("{input}{CTRL_D}"));
    shell.until(PROMPT);
}

#[test]
fn edited_files_shell_state_and_interruptions_are_replayed() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label")]);

    start_with_sigint_ignored(&student);

    // The answer builds `green` from $A and $B, which hold two versions of one file.
    let mut shell = student.terminal();
    enter(&mut shell, "mkdir -p app/parts && cd app && FIRST=$(hostname)");

    // `tee` stands in for an editor, because it writes typed input to a file and exists on every machine.
    enter_with_input(&mut shell, "tee parts/p >/dev/null && A=$(cat parts/p)", "gr\n");
    enter_with_input(&mut shell, "tee parts/p >/dev/null && B=$(cat parts/p)", "een\n");

    // Neither another shell nor an interrupted command may change the directory or the variables.
    student.sh("manager1", "cd /tmp; export A=other");
    shell.types("sh -c 'echo $((6*7))waits; exec sleep 600' && B=wrong\n");
    // Only the command's output contains `42`, so the terminal's echo can't match.
    shell.until("42waits");
    shell.types(CTRL_C);
    shell.until(PROMPT);

    // The last command sets the right label only if the replay reproduces everything before it.
    enter_with_input(&mut shell, "docker config create typed -", "by hand\n");
    enter(
        &mut shell,
        "test -f parts/p && docker config inspect typed >/dev/null &&\ndocker node update --label-add tea=$A$B $FIRST",
    );

    student.ok(&["check"]);
    let printed = student.submit(&[]);
    assert!(printed.contains("Replay: solved") && printed.contains("# Ctrl-C after"), "{printed}");
    student.gets_all_points();
}

fn start_with_sigint_ignored(student: &Student) {
    // Start the lab with SIGINT ignored, as a background job in a script would be. Ctrl-C must still work in the lab.
    let mut start = student.command(&["start"]);
    let ignore = || {
        // SAFETY: no handler is installed.
        Ok(unsafe { signal(Signal::SIGINT, SigHandler::SigIgn) }.map(drop)?)
    };
    // SAFETY: `signal` is async-signal-safe.
    assert!(unsafe { start.pre_exec(ignore) }.output().unwrap().status.success());
}

#[test]
fn newer_work_is_handed_in_and_no_work_is_lost() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label"), ("more", "more/label")]);
    student.ok(&["start"]);

    // The student corrects the first exercise after submitting it.
    student.sh("manager1", &GREEN.replace("green", "red"));
    assert!(student.submit(&[]).contains("Replay: not solved"));
    student.sh("manager1", GREEN);
    assert!(student.ok(&["check"]).contains("Solved"));

    // In the second exercise, the student edits the sheet by hand and then continues in the lab.
    student.ok(&["start", "more"]);
    student.sh("manager1", "echo one > /tmp/a");
    student.submit(&["--no-replay"]);
    fs::write(student.folder.join("sheet.md"), student.sheet().replace("echo one", "echo mine")).unwrap();

    student.ok(&["fault", "kill", "manager1"]);
    student.ok(&["fault", "start", "manager1"]);
    student.sh("manager1", &format!("until {GREEN}; do sleep 0.2; done"));

    // A second attempt at the first exercise must not replace the solved one.
    student.ok(&["start", "tea", "--fresh"]);
    student.sh("manager1", "docker node update --label-add just=looking manager1");

    let printed = student.submit(&[]);
    assert!(
        printed.contains("This is attempt 1 of 2") && printed.contains("Your edits in sheet.md were kept"),
        "{printed}"
    );

    let order = "manager1$ echo mine > /tmp/a\n\
                 lab$ swarmlab fault kill manager1\n\
                 lab$ swarmlab fault start manager1\n\
                 manager1$ until";
    let sheet = student.sheet();
    let commands: Vec<&str> = sheet.lines().filter(|line| !line.starts_with("#: ")).collect();
    assert!(commands.join("\n").contains(order), "{}", student.sheet());
    student.gets_all_points();
}

#[test]
fn submit_explains_a_different_verdict_and_fresh_keeps_the_solved_attempt() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label")]);
    student.ok(&["start"]);
    student.sh("manager1", GREEN);
    student.ok(&["check"]);

    // The student writes a failing command into the sheet.
    fs::write(student.folder.join("sheet.md"), student.sheet().replace(PROMPT, "manager1$ docker node update x"))
        .unwrap();
    let printed = student.submit(&[]);
    for part in ["Your lab counted this exercise as solved", "`docker node update x` failed in the replay", "--anew"] {
        assert!(printed.contains(part), "{printed}");
    }

    assert!(printed.contains("1  tea  the replay fails 1 of 1 checks; your teacher will decide"), "{printed}");
    assert_eq!(student.grade(&[]).0, Some(1), "the verdict is handed in with an edited answer too");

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

#[test]
fn copied_ids_name_the_same_objects_in_the_replay_and_a_claim_earns_nothing() {
    needs!(Namespaces);
    let student = Student::with("", &[("tea", "tea/label")]);
    student.ok(&["start"]);

    let run = |colour| student.sh("manager1", &format!("docker run -d -e TEA={colour} swarmlab/tools:1.0 sleep 600"));
    let green_id = run("green");
    run("red");
    let node_id = student.sh("manager1", "docker node ls -q");

    // The student pastes a container's ID into a command that is refused, and the node's ID into a file.
    let mut shell = student.terminal();
    enter(&mut shell, &format!("docker rm {green_id:.12}"));
    enter_with_input(&mut shell, "tee node >/dev/null", &node_id);

    // The replay must also translate a generated service name, and confirm the prompt of `prune`.
    enter(&mut shell, "docker network create unused");
    enter(&mut shell, "docker service create -d --replicas 0 swarmlab/web:1.0");
    let generated_name = student.sh("manager1", "docker service ls --format '{{.Name}}'");
    enter(&mut shell, &format!("docker service rm {} || rm node", generated_name.trim()));
    shell.types("docker network prune\n");
    shell.until("[y/N]");
    enter(&mut shell, "y");

    // The label is set only if all of that worked and the ID's prefix names the green container.
    enter(&mut shell, &format!("TEA=$(docker exec -it {green_id:.6} sh -c 'ls -d / >/dev/null; printf $TEA')"));
    enter(&mut shell, "docker network inspect unused || docker node update --label-add tea=$TEA $(cat node)");
    student.ok(&["check"]);

    // Playing on afterwards doesn't cost the points that the lab showed.
    enter(&mut shell, "docker node update --label-rm tea manager1");
    student.submit(&[]);
    student.gets_all_points();

    a_false_claim_earns_nothing(&student);
}

/// Breaks the answer in a sheet that still claims to be solved. The grader gives no points and asks the teacher.
fn a_false_claim_earns_nothing(student: &Student) {
    let sheet = student.sheet().replace("$(cat node)", "nobody; false");
    fs::write(student.folder.join("sheet.md"), sheet).unwrap();
    student.submit(&["--no-replay"]);
    let (code, results) = student.grade(&[]);
    let question = results["questions"][0].as_str().unwrap();
    assert_eq!((code, results["grades"][0]["points"].as_f64()), (Some(1), Some(0.0)));
    assert!(question.contains("claims that 1 of 1") && question.contains("nobody; false`, failed"), "{question}");
    assert_eq!(student.grade_as("exercism", &[]).1["status"], "error");
    assert_eq!(student.grade(&["--accept-replays"]).0, Some(0));
}
