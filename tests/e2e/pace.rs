//! Tests a lab at a person's pace: going to any step, keeping files, stalls, and the modes of `verify` that try all that.
#![allow(clippy::unwrap_used)]

use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{Account, CommandResult, eventually, parent, processes, users};

const CHAPTER: &str = "# Tea

```console {step=open}
manager1$ echo green > menu; docker service create -q --name shop --replicas 2 swarmlab/web:1.0 > /dev/null
```

```console {step=look}
manager1$ docker service inspect --format '{{.Spec.Name}}' shop
shop
```

```exercise {step=count}
Write the number of tasks to `answer`.
```

```console {step=close}
manager1$ echo closed > menu; docker service rm shop
shop
```
";

const LAB: &str = r#"format_version = 1
title = "Tea"
cluster = { managers = 1, workers = 1, election_timeout = "700ms", heartbeat = "1s" }
[[step]]
id = "open"
check = [{ kind = "service", name = "shop", expect = { replicas = 2 }, words = "`shop` has two replicas." }]
[[step]]
id = "look"
[[step]]
id = "count"
kind = "exercise"
hints = ["Count them."]
solution = ["manager1$ docker service ps -q -f desired-state=running shop | wc -l > answer"]
reset = ["manager1$ rm -f answer"]
check = [{ kind = "command", run = "cat answer", exit = "any", expect = "2", words = "The answer is right." }]
[[step]]
id = "close"
"#;

fn author(mut account: Account, chapter: &str, lab: &str) -> Account {
    account.use_own_cache();
    account.write("course/book/src/SUMMARY.md", "- [Tea](tea.md)\n");
    account.write("course/book/src/tea.md", chapter);
    account.write("course/labs/tea/lab.toml", lab);
    account.cwd = account.home.join("course");
    account
}

pub fn one_author(chapter: &str, lab: &str) -> Account {
    author(Account::new(users().pop().unwrap()), chapter, lab)
}

fn sh(account: &Account, node: &str, line: &str) -> String {
    CommandResult::of(account.command(&["shell", node, "--", "sh", "-c", line]).output().unwrap()).out
}

fn files(account: &Account, node: &str) -> String {
    sh(account, node, "grep -H . * | xargs").trim().to_owned()
}

#[test]
fn a_lab_says_what_is_missing_and_goes_to_any_step_with_points_and_files() {
    needs!(Namespaces);
    for user in users() {
        let account = author(Account::new(user), CHAPTER, LAB);
        account.expect("record tea", 0, &["states.toml"]);
        account.expect("start tea --at count", 0, &[]);
        sh(&account, "manager1", "echo mint >> menu; echo 7 > answer; chown 999 menu; chmod 0 menu");
        sh(&account, "worker1", "echo own > notes; chown 999 notes; chmod 0 notes");

        account.expect("reset count", 0, &["`/root/answer` on manager1 is kept as `/root/answer.mine`"]);

        a_broken_step_is_explained_and_repaired(&account);
        a_solution_keeps_the_learners_version(&account);
        starting_over_keeps_a_copy(&account);
    }
}

fn a_broken_step_is_explained_and_repaired(account: &Account) {
    let explanation = ["The service `shop` is missing.", "swarmlab goto"];
    sh(account, "manager1", "docker service rm shop");
    account.expect("check look", 1, &explanation);
    account.expect("stop", 0, &[]);
    account.expect("start", 0, &explanation);

    // A difference never fails a right answer.
    sh(account, "manager1", "echo 2 > answer");
    account.expect("check count", 0, &[]);

    // The files of a node that is off come along too.
    account.expect("fault kill worker1", 0, &[]);
    account.expect("goto look", 0, &["/root/menu.mine"]);
    assert_eq!(files(account, "manager1"), "answer.mine:7 answer.mine-2:2 menu:green menu.mine:green menu.mine:mint");
    assert_eq!(files(account, "worker1"), "notes:own");
    account.expect("status", 0, &["1 of 1 points"]);
    account.expect("check look", 0, &["Exercise 3"]);
}

fn a_solution_keeps_the_learners_version(account: &Account) {
    sh(account, "manager1", "rm *.mine*; echo sage > menu");
    account.expect("solve close", 0, &["/root/menu.mine"]);
    assert_eq!(sh(account, "manager1", "cat menu menu.mine"), "closed\nsage\n");
}

fn starting_over_keeps_a_copy(account: &Account) {
    account.expect("stop", 0, &[]);
    account.expect("start --fresh", 0, &["work recover"]);
    assert_eq!(files(account, "worker1"), "");
    account.expect("work recover", 0, &["tea@"]);
    assert_eq!(files(account, "worker1"), "notes:own");

    account.expect("work recover ../labs", 2, &["there is no copy"]);
    account.expect("stop --discard", 0, &["work recover"]);
}

#[test]
fn a_command_that_failed_in_a_shell_does_not_finish_its_step() {
    needs!(Namespaces);
    let account = one_author(CHAPTER, LAB);
    account.expect("start tea --at look", 0, &[]);
    let type_step =
        || sh(&account, "manager1", "echo \"docker service inspect --format '{{.Spec.Name}}' shop\" | bash -i");

    sh(&account, "manager1", "docker service rm shop");
    type_step();
    account.expect("check look", 1, &["didn't go as it does in the book", "swarmlab goto 2"]);

    sh(&account, "manager1", "docker service create -d --name shop swarmlab/web:1.0");
    type_step();
    account.expect("check look", 0, &["Exercise 3"]);
}

/// Stops the processes with their descendants for a while, as pausing their container does.
fn freeze(roots: &[i32], time: Duration) {
    let descends = |pid: &i32| std::iter::successors(Some(*pid), |pid| parent(*pid)).any(|pid| roots.contains(&pid));
    let all: Vec<Pid> = processes("").into_iter().map(|(pid, _)| pid).filter(descends).map(Pid::from_raw).collect();
    let signal_all = |signal| all.iter().filter(|pid| kill(**pid, signal).is_ok()).count();

    assert!(signal_all(Signal::SIGSTOP) > roots.len());
    std::thread::sleep(time);
    signal_all(Signal::SIGCONT);
}

#[test]
fn a_lab_keeps_its_tasks_through_a_stall_and_a_stop() {
    needs!(Namespaces);
    let account = one_author(CHAPTER, LAB);
    account.expect("start tea --at look", 0, &[]);
    let tasks = || sh(&account, "manager1", "sleep 2; docker service ps --format '{{.ID}} {{.DesiredState}}' shop");
    let before = tasks();
    assert_eq!(before.matches("Running").count(), 2);

    let lab = processes(&format!("{}/", account.runtime().display()));
    freeze(&Vec::from_iter(lab.into_iter().map(|(pid, _)| pid)), Duration::from_secs(6));
    assert_eq!(tasks(), before);

    sh(&account, "manager1", "echo 'alias d=docker' >> .bashrc");
    account.expect("stop", 0, &[]);
    account.expect("start", 0, &[]);
    assert_eq!(tasks(), before);
    assert_eq!(sh(&account, "manager1", "tail -n 1 .bashrc"), "alias d=docker\n");
}

#[test]
fn a_stop_keeps_the_events_but_a_restart_of_the_daemon_does_not() {
    needs!(Namespaces);
    let account = one_author(CHAPTER, LAB);
    account.expect("start tea --at look", 0, &[]);
    sh(&account, "manager1", "docker service rm shop");
    let removals = || sh(&account, "manager1", "docker events --since 1 --until 0s -f type=service -f event=remove");

    for _ in 0..2 {
        account.expect("stop", 0, &[]);
        account.expect("start", 0, &[]);
        assert_eq!(removals().matches("name=shop").count(), 1);
    }
    sh(&account, "manager1", "systemctl restart docker");
    assert_eq!(removals(), "");
}

#[test]
fn a_published_port_answers_on_every_node_as_soon_as_a_lab_resumes() {
    needs!(Namespaces);
    let account = one_author(CHAPTER, &LAB.replace("workers = 1", "workers = 4"));
    let nodes = ["manager1", "worker1", "worker2", "worker3", "worker4"];
    let ask_all = format!("for node in {}; do curl -fsm 0.9 $node:8080 & done | grep -c ^version", nodes.join(" "));
    account.expect("start tea", 0, &[]);
    let create = "docker service create -q --name shop -p 8080:80 --no-healthcheck swarmlab/web:1.0 > /dev/null";
    sh(&account, "manager1", create);
    account.expect_on_manager(&ask_all, "5");

    // The nodes find each other in a different order every time.
    for round in 1..=5 {
        account.expect("stop", 0, &[]);
        account.expect("start", 0, &[]);
        assert_eq!(sh(&account, "manager1", &ask_all), "5\n", "resume {round}");
    }
}

#[test]
fn a_stalled_replay_is_repeated_and_a_stalled_step_is_an_error() {
    needs!(Namespaces);
    // This solution waits for the test, which makes it fail with SIGKILL, or pass with SIGTERM.
    let sleep = format!("sleep 600.0{}", std::process::id());
    let solution = format!("manager1$ {sleep}; [ $? = 143 ] && docker service ps");
    let account = one_author(CHAPTER, &LAB.replace("manager1$ docker service ps", &solution));
    let sleeper =
        || processes(&sleep).into_iter().find(|(_, line)| line.starts_with("sleep")).map(|(pid, _)| Pid::from_raw(pid));

    for (args, code, text) in
        [(&["verify", "tea", "--answers"][..], 0, "as expected"), (&["run", "tea"], 2, "paused or overloaded")]
    {
        let child: Child = account.command(args).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let first = eventually("the solution runs", || sleeper().ok_or_else(String::new));
        freeze(&[child.id().cast_signed()], Duration::from_secs(7));
        kill(first, Signal::SIGKILL).unwrap();

        let output = std::thread::spawn(|| child.wait_with_output().unwrap());
        while !output.is_finished() {
            if let Some(later) = sleeper() {
                let _ = kill(later, Signal::SIGTERM);
            }
            std::thread::sleep(Duration::from_millis(200));
        }

        let done = CommandResult::of(output.join().unwrap());
        assert!(done.code == Some(code) && done.out.contains(text), "{done:?}");
    }
}

const IN_TASK: &str = "docker exec $(docker ps -q)";

/// Returns a chapter and a lab that keep the count in a container's memory, so that a restart loses it.
fn forgetful_lab() -> (String, String) {
    let chapter = CHAPTER.replace("> /dev/null", &format!("> /dev/null; {IN_TASK} sh -c 'echo 2 > /dev/shm/count'"));
    let solution = "docker service ps -q -f desired-state=running shop | wc -l";
    (chapter, LAB.replace(solution, &format!("{IN_TASK} cat /dev/shm/count")))
}

#[test]
fn verify_asks_for_a_starting_state_even_if_a_saved_state_lacks_it_too() {
    needs!(Namespaces);
    let (chapter, lab) = forgetful_lab();
    // Only a state that is slow to prepare is saved.
    let account = one_author(&chapter.replace("echo green", "sleep 2; echo green"), &lab);
    account.expect("start tea --at count", 0, &[]);
    account.expect("stop --discard", 0, &[]);

    account.expect("verify tea --resume", 1, &["from a saved snapshot", "no repair is offered; add a [[step.given]]"]);
}

#[test]
fn verify_finds_steps_that_only_work_in_a_hurry_or_in_one_sitting() {
    needs!(Namespaces, Time);
    let (chapter, lab) = forgetful_lab();
    let account = one_author(&chapter, &lab);
    account.expect("verify tea --wait 10ms", 0, &["4 passed at once"]);
    account.expect("verify tea --resume", 1, &["count, after resuming: fails, and no repair is offered"]);

    let given = format!(
        "given = [{{ kind = 'command', run = '{IN_TASK} cat /dev/shm/count', words = 'There is a count.' }}]\nreset ="
    );
    account.write("course/labs/tea/lab.toml", lab.replace("reset =", &given));
    account.expect("record tea", 0, &[]);
    account.expect("verify tea --resume", 0, &["3 passed at once, 1 after a repair", "There is a count."]);

    let hurried = chapter.replace(
        "docker service inspect",
        "[ $(($(date +%s) - $(date -r menu +%s))) -lt 2 ] && docker service inspect",
    );
    account.write("course/book/src/tea.md", hurried);
    account.expect("verify tea --wait 2s", 1, &["states.toml isn't used", "PROBLEM   look"]);
    account.expect("status", 2, &["no lab is open"]);
}

#[test]
fn a_walk_takes_the_offered_repairs_and_loses_no_edit() {
    needs!(Namespaces);
    let account = one_author(CHAPTER, LAB);
    account.expect("record tea", 0, &[]);
    account.expect("verify tea --walk", 0, &["  repaired  ", "2 file edits; 0 problems"]);
}

/// The tea chapter in two sittings, of which the second begins at `count`.
fn in_sittings() -> String {
    let opener = |number: u8| format!("> **Sitting 1.{number}** · core path · 20 minutes\n>\n> Why?\n\n");
    CHAPTER
        .replace("# Tea\n\n", &format!("# Tea\n\n{}", opener(1)))
        .replace("```exercise", &format!("{}```exercise", opener(2)))
}

#[test]
fn a_sitting_starts_with_what_it_needs_and_that_is_not_progress() {
    needs!(Namespaces);
    let account = one_author(&in_sittings(), &LAB.replace("id = \"count\"", "id = \"count\"\nneeds = [\"open\"]"));
    account.expect("start 1.2", 0, &["Replaying earlier work: 1 step."]);
    account.expect("status", 0, &["0 of 2 sittings done", "0 of 4 steps finished"]);

    account.expect("solve count", 0, &[]);
    account.expect("reset count", 0, &[]);
    sh(&account, "manager1", "echo 2 > answer");
    account.expect("check count", 0, &[]);
    account.expect("status", 0, &["1 of 2 sittings done", "done with help"]);

    account.expect("goto close --yes", 0, &["Replaying earlier work: 2 steps."]);
    account.expect("stop --discard", 0, &[]);
    account.expect("verify tea --sittings", 0, &["2 passed at once", "0 problems"]);
}

#[test]
fn verify_finds_a_sitting_that_lacks_what_it_needs() {
    needs!(Namespaces);
    let account = one_author(&in_sittings(), &LAB.replace("id = \"count\"", "id = \"count\"\nneeds = []"));
    account.expect("verify tea --sittings", 1, &["from sitting 1.2, count:", "`needs`"]);
}
