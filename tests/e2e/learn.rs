//! Tests `swarmlab learn` with a real lab, both on a terminal and in plain-text mode.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::support::{CommandResult, Terminal, User, eventually, users};

/// The key that precedes each command of `swarmlab learn`.
const CTRL_G: &str = "\x07";
const ENTER_ALTERNATE_SCREEN: &str = "\x1b[?1049h";
const LEAVE_ALTERNATE_SCREEN: &str = "\x1b[?1049l";

const CHAPTER: &str = "# Labels

A node can carry a label.

```console {step=look}
manager1$ docker node ls --format '{{.Hostname}}'
manager1
worker1
```

```console {step=first}
manager1$ docker node update --label-add disk=fast worker1
worker1
```

```exercise {step=second}
Give `manager1` the label `disk` with the value `slow`.
```
";

const LAB: &str = r#"
format_version = 1
title = "Labels"
[cluster]
managers = 1
workers = 1

[[step]]
id = "look"
title = "The machines"
[[step.check]]
kind = "api"
path = "/nodes"
expect = { count = 2 }
always = "the lab starts with a swarm"
words = "Two machines are there."

[[step]]
id = "first"
title = "A fast disk"
[[step.check]]
kind = "api"
path = "/nodes"
select = "/*/Spec/Labels/disk"
expect = { any = "fast" }
words = "A node has a fast disk."

[[step]]
id = "second"
title = "A slow one"
kind = "exercise"
hints = ["As before, on another node."]
solution = ["manager1$ docker node update --label-add disk=slow manager1"]
reset = ["manager1$ docker node update --label-rm disk manager1"]
[[step.check]]
kind = "api"
path = "/nodes"
select = "/*/Spec/Labels/disk"
expect = { any = "slow" }
words = "Another has a slow one."
"#;

struct Learner {
    user: User,
    home: PathBuf,
}

impl Learner {
    fn all() -> impl Iterator<Item = Self> {
        users().into_iter().map(|user| {
            let home = user.folder("home");
            for (name, text) in
                [("book/src/chapter-7.md", CHAPTER), ("book/src/SUMMARY.md", ""), ("labs/chapter-7/lab.toml", LAB)]
            {
                let path = home.join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            Self { user, home }
        })
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = self.user.command(args);
        command.current_dir(&self.home).env("HOME", &self.home).env("NO_COLOR", "1").env("LC_ALL", "C.UTF-8");
        command.env_remove("XDG_STATE_HOME").env_remove("XDG_RUNTIME_DIR");
        command
    }

    fn discard_lab(&self) {
        let done = CommandResult::of(self.command(&["stop", "--discard"]).output().unwrap());
        assert_eq!(done.code, Some(0), "as {}: {done:?}", self.user.name());
        eventually(&format!("as {}: nothing is left", self.user.name()), || match self.user.traces() {
            left if left.is_empty() => Ok(()),
            left => Err(left.join("\n")),
        });
    }
}

#[test]
fn a_learner_works_through_a_chapter_in_one_window() {
    needs!(Namespaces);
    for learner in Learner::all() {
        let mut window = Terminal::open(learner.command(&["learn", "7"]), (40, 150));
        window.until(ENTER_ALTERNATE_SCREEN);
        window.until_shown("A node can carry a label.");
        window.until_shown("manager1$");
        finish_all_three_steps(&mut window);

        // The shell on the learner's own machine has this binary in its PATH.
        window.types(&format!("{CTRL_G}3"));
        window.until_shown("lab$");
        window.types("swarmlab status | head -n 2\r");
        window.until_shown("3 of 3 steps finished");

        window.types(&format!("{CTRL_G}q"));
        window.until(LEAVE_ALTERNATE_SCREEN);
        window.until("chapter-7 is still running.");
        assert!(window.echoes(), "the terminal is restored");
        assert_eq!(window.finish(), Some(0));

        // Closing the window also leaves the lab running.
        let mut window = Terminal::open(learner.command(&["learn"]), (24, 80));
        window.until_shown("manager1$");
        window.signal(nix::libc::SIGHUP);
        window.until(LEAVE_ALTERNATE_SCREEN);
        assert!(window.echoes(), "the terminal is restored");
        window.finish();
        learner.discard_lab();
    }
}

fn finish_all_three_steps(window: &mut Terminal) {
    // A step whose check always passes is marked as done once its command has run. The workbook types the command
    // into the shell, and the learner presses Enter to run it.
    window.until_shown("○ Two machines are there.");
    window.types(&format!("{CTRL_G}\r\r"));
    window.until_shown("✓ Two machines are there.");
    window.until_shown("✓ Done.");

    window.types(&format!("{CTRL_G}n"));
    window.until_shown("Step 2 of 3");
    window.types(&format!("{CTRL_G}\r\r"));
    window.until_shown("✓ Done.");

    window.types(&format!("{CTRL_G}n"));
    window.until_shown("Exercise 1 of 1");
    // Typing a command moves the focus to the shell.
    window.types("docker node update --label-add disk=slow manager1\r");
    window.until_shown("✓ Well done!");
}

#[test]
fn learn_prints_plain_text_without_a_terminal() {
    needs!(Namespaces);
    for learner in Learner::all() {
        let mut command = learner.command(&["learn", "7"]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut typed = child.stdin.take().unwrap();
        typed.write_all(b"solve\nnext\nsolve\nnext\nshell manager1\nhostname\nexit\nquit\n").unwrap();
        let done = CommandResult::of(child.wait_with_output().unwrap());
        assert_eq!(done.code, Some(0), "as {}: {done:?}", learner.user.name());
        for part in
            ["A node can carry a label.", "disk=fast worker1", "Give `manager1` the label", "\nmanager1\n", "Back in"]
        {
            assert!(done.out.contains(part), "as {}: no {part:?} in {done:?}", learner.user.name());
        }
        learner.discard_lab();
    }
}

#[test]
fn plain_text_hides_a_prediction_until_it_is_revealed() {
    needs!(Namespaces);
    let learner = Learner::all().next().unwrap();
    let chapter = CHAPTER.replace("{step=look}", "{step=look predict}");
    fs::write(learner.home.join("book/src/chapter-7.md"), chapter).unwrap();

    let read = |typed: &str| {
        let output = assert_cmd::Command::from_std(learner.command(&["learn", "7"])).write_stdin(typed).output();
        CommandResult::of(output.unwrap()).out
    };
    let hidden = read("check\nquit\n");
    let revealed = read("reveal\nquit\n");
    learner.discard_lab();

    assert!(hidden.contains("manager1$ docker node ls"), "{hidden}");
    for answer in ["The machines", "(look)", "\n  worker1\n", "Two machines are there."] {
        assert!(!hidden.contains(answer) && revealed.contains(answer), "{answer:?}:\n{hidden}\n{revealed}");
    }
}
