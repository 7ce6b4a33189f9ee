//! Tests the learner's commands (`start`, `status`, `check`, `hint`, `solve`, `reset`, `shell`, `stop`) and playground
//! clusters, with real containers on the embedded engine.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::Stdio;

use nix::fcntl::{Flock, FlockArg};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::{CommandResult, Learner, Terminal, eventually};

const CHAPTER: &str = "# A lab

```console {step=look}
manager1$ docker node ls --format '{{.Hostname}} {{.Status}}'
manager1 Ready
worker1 Ready
```

```exercise {step=scale}
Make a service `web` of `swarmlab/web:1.0` with **two** replicas on the network `inside`.
```

```exercise {step=publish}
Publish port 80 of `web` as port PORT of every node.
```

```console {step=reach}
lab$ curl -s localhost:PORT
version: 1.0
...
lab$ swarmlab fault partition worker1
worker1 is cut off from manager1
lab$ swarmlab fault heal
healed: worker1 is cut off from manager1
manager1$ netview inside
overlay network inside ([..])
...
```

```exercise {step=tidy}
Remove `web`.
```

```exercise {step=riddle}
Who leads? `echo NAME > /root/leader` on `worker1`.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 1

[[step]]
id = "look"
title = "Look at the nodes"
[[step.check]]
kind = "api"
path = "/nodes"
select = "/*/Status/State"
expect = { count = 2, all = "ready" }
always = "the lab starts with a swarm"
words = "Both nodes are ready."

[[step]]
id = "scale"
title = "Two of a kind"
kind = "exercise"
timeout = "60s"
hints = ["`docker service create` makes one.", "Its flag `--replicas` says how many.", "And `--network` where."]
solution = [
  "manager1$ docker network create -d overlay --attachable inside",
  "manager1$ docker service create -q --name web --replicas 2 --network inside swarmlab/web:1.0",
]
reset = [
  "manager1$ docker service rm web",
  "manager1$ until docker network rm inside 2>/dev/null; do sleep 0.1; done",
]
[[step.check]]
kind = "api"
path = '/tasks?filters={"service":["web"],"desired-state":["running"]}'
select = "/*/Status/State"
expect = { count = 2, all = "running" }
eventually = { timeout = "30s" }
words = "Two tasks of `web` run."
[[step.check]]
kind = "dns"
container = "web"
name = "tasks.web"
node = "manager1"
expect = { count = 2, all = { matches = "^10\\." } }
eventually = { timeout = "20s" }
words = "`tasks.web` means both of them."
[[step.check]]
kind = "http"
container = "web"
node = "worker1"
url = "http://web/"
requests = 10
expect = { count = 10, all = { contains = "version: 1.0" } }
eventually = { timeout = "20s" }
words = "A task reaches `web` by its name."

[[step]]
id = "publish"
title = "Out into the world"
kind = "exercise"
timeout = "60s"
hints = ["`docker service update --publish-add`"]
solution = ["manager1$ docker service update -q --publish-add published=PORT,target=80 web"]
reset = ["manager1$ docker service update -q --publish-rm 80 web"]
[[step.check]]
kind = "http"
node = "lab"
url = "http://localhost:PORT/"
requests = 5
expect = { all = { contains = "version: 1.0" } }
eventually = { timeout = "30s" }
words = "Your own browser sees it."
[[step.check]]
kind = "command"
node = "worker1"
run = "cat /proc/sys/kernel/hostname"
times = 4
expect = { count = 4, distinct = 1, share = 1, all = "worker1" }
always = "it only shows how a command is repeated"
words = "A node has one name."

[[step]]
id = "reach"
title = "Reach it"

[[step]]
id = "tidy"
title = "Nothing is left"
kind = "exercise"
needs = ["scale"]
hints = ["`docker service rm`"]
solution = ["manager1$ docker service rm web"]
reset = ["manager1$ docker service create -q --name web --replicas 2 --network inside swarmlab/web:1.0"]
[[step.given]]
kind = "api"
path = "/services"
expect = { count = 1 }
words = "There is a service `web`."
[[step.check]]
kind = "api"
path = "/services"
expect = { count = 0 }
words = "There is no service."

[[step]]
id = "riddle"
title = "A riddle"
kind = "exercise"
needs = []
hints = ["The list of nodes tells."]
solution = ["worker1$ echo manager1 > /root/leader"]
reset = ["worker1$ rm /root/leader"]
[[step.check]]
kind = "file"
node = "worker1"
path = "/root/leader"
expect = "manager1"
riddle = true
words = "The file names the leader."
[[step.wrong]]
name = "role"
run = "worker1$ echo Leader > /root/leader"
fails = 1
when = "Leader"
say = "That is a status."
"#;

fn learners() -> impl Iterator<Item = Learner> {
    Learner::all(CHAPTER, LAB)
}

#[track_caller]
fn contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn learner_works_through_a_lab_and_resumes_it() {
    needs!(Namespaces, Time);
    for learner in learners() {
        start_and_pass_the_first_demo(&learner);
        fail_a_check_and_ask_for_hints(&learner);
        solve_reset_and_skip_an_exercise(&learner);
        publish_a_port(&learner);
        pause_and_resume_a_node(&learner);
        stop_and_resume(&learner);
        discard_replay_and_start_over(&learner);

        learner.says("stop --discard", 0);
        learner.leaves_nothing();
    }
}

fn start_and_pass_the_first_demo(learner: &Learner) {
    contains(&learner.says("status", 2), &["swarmlab start CHAPTER"]);
    let printed = learner.says("start 7", 0);
    contains(
        &printed,
        &["chapter-7: A lab", "manager1, worker1", "Step 1: Look at the nodes (look)", "docker node ls"],
    );
    contains(&learner.says("start 7", 0), &["still running; nothing in it was changed"]);

    let status = learner.says("status", 0);
    contains(&status, &["0 of 6 steps finished, 0 of 4 points", "manager1, worker1"]);
    contains(&status, &[">           1  Look at the nodes", "            2  Two of a kind       exercise, 1 point"]);

    let printed = learner.says("check", 0);
    contains(&printed, &["pass  Both nodes are ready.\n", "Exercise 2: Two of a kind (scale)", "two replicas"]);
    assert_eq!(learner.state("look"), "done");
}

fn fail_a_check_and_ask_for_hints(learner: &Learner) {
    contains(
        &learner.says("check", 1),
        &["not yet: Two tasks of `web` run.", "Not yet. Run `swarmlab hint 2` for help"],
    );

    let first = learner.says("hint", 0);
    contains(
        &first,
        &[
            "wanted  2 running tasks\n  now     service web not found",
            "docker service ps web",
            "Hint 1 of 3: `docker service create` makes one.",
            "Run `swarmlab hint` again for the next hint.",
        ],
    );
    assert!(!first.contains("Hint 2"), "{first}");
    contains(&learner.says("hint scale", 0), &["Hint 1 of 3", "Hint 2 of 3"]);
}

fn solve_reset_and_skip_an_exercise(learner: &Learner) {
    // A solution that differs from the author's also passes, even if it's checked while the swarm is converging.
    learner.docker("network create -d overlay inside");
    learner.docker("service create -q --name web --network inside swarmlab/web:1.0");
    learner.docker("service scale -d web=2");
    let printed = learner.says("check 2", 0);
    contains(&printed, &["pass  `tasks.web` means both of them.\n", "A task reaches `web` by its name."]);
    assert_eq!(learner.state("scale"), "done");

    // After a reset, `solve` does the work, so the step counts as skipped.
    contains(&learner.says("reset", 0), &["You can try this step again: Exercise 2: Two of a kind (scale)."]);
    assert_eq!((learner.docker("service ls -q"), learner.state("scale")), (String::new(), "open".to_owned()));
    contains(&learner.says("solve", 0), &["docker service create", "Exercise 3: Out into the world (publish)"]);
    assert_eq!(learner.state("scale"), "skipped");
}

fn publish_a_port(learner: &Learner) {
    contains(&learner.says("solve publish", 0), &["Your own browser sees it.", "A node has one name."]);
    let status = learner.says("status", 0);
    contains(&status, &[&port_line(learner), "  skipped   3  Out into the world", ">           4  Reach it"]);
    contains(&learner.says("solve", 0), &["Exercise 5: Nothing is left (tidy)"]);
}

fn pause_and_resume_a_node(learner: &Learner) {
    contains(&learner.says("fault pause worker1", 0), &["worker1: frozen"]);
    contains(&learner.says("status", 0), &["fault: worker1: frozen; start it with `swarmlab fault start worker1`"]);
    contains(&learner.says("fault start worker1", 0), &["worker1: running"]);
    contains(&learner.says("fault kill worker9", 2), &["no node `worker9`", "did you mean `worker1`"]);
}

fn stop_and_resume(learner: &Learner) {
    // The learner's files, containers and services survive a stop and start.
    learner.sh("worker1", "echo mine > /root/note; docker run -d --name alone swarmlab/web:1.0");
    contains(&learner.says("stop", 0), &["Shut down the cluster", "resume where you left off"]);
    contains(&learner.says("status", 2), &["no lab is open"]);

    // Without an argument, `start` resumes the most recent chapter.
    contains(
        &learner.says("start", 0),
        &["Resumed chapter-7 where you left off", &port_line(learner), "Nothing is left (tidy)"],
    );
    let found = learner.sh("worker1", "cat /root/note; docker ps --filter name=alone --format '{{.Names}}'");
    assert_eq!(found, "mine\nalone\n");
    assert_eq!(learner.docker("service ls --format {{.Name}}"), "web");
}

fn discard_replay_and_start_over(learner: &Learner) {
    // If the nodes' disks were discarded, `start` replays the steps that the learner had finished.
    contains(&learner.says("stop --discard", 0), &["your progress is kept"]);
    learner.leaves_nothing();
    let again = learner.says("start sample", 0);
    contains(&again, &["Replaying earlier work: 4 steps.", "Reach it", "Nothing is left (tidy)", &port_line(learner)]);
    assert_eq!(learner.docker("service ls --format {{.Name}}"), "web");

    contains(&learner.says("start 7 --fresh", 0), &["Look at the nodes (look)"]);
    assert_eq!((learner.docker("service ls -q"), learner.state("scale")), (String::new(), "open".to_owned()));
}

/// Returns the line with which `start` and `status` list the published port of `web`.
fn port_line(learner: &Learner) -> String {
    format!("web  http://localhost:{port}  (published port {port})", port = learner.port)
}

#[test]
fn steps_need_real_work_and_can_be_tried_in_any_order() {
    needs!(Namespaces);
    for learner in learners() {
        learner.says("start 7", 0);

        // This exercise's condition is already true in a fresh lab, without any work by the learner, so it must not
        // count as solved.
        let printed = learner.says("check tidy", 1);
        contains(
            &printed,
            &[
                "pass  There is no service.",
                "pass only because the exercise isn't set up yet",
                "There is a service `web`.",
            ],
        );
        assert_eq!(learner.state("tidy"), "open");
        contains(&learner.says("hint", 0), &["Exercise 5: Nothing is left (tidy)"]);
        assert_eq!(learner.state("look"), "open", "naming a step doesn't mark earlier ones as done");

        // `solve` first replays the earlier steps.
        let printed = learner.says("solve 5", 0);
        contains(&printed, &["isn't set up. It needs this starting state:", "Replaying earlier work: 4 steps."]);
        assert_eq!((learner.state("scale"), learner.state("tidy")), ("skipped".to_owned(), "skipped".to_owned()));

        // After a reset, `web` exists, so removing it counts as the learner's work.
        contains(
            &learner.says("reset 5", 0),
            &["You can try this step again: Exercise 5: Nothing is left (tidy).", "Remove `web`."],
        );
        assert_eq!(learner.docker("service ls --format {{.Name}}"), "web");
        learner.docker("service rm web");
        learner.says("check 5", 0);
        assert_eq!(learner.state("tidy"), "done");

        a_riddles_answer_stays_hidden(&learner);
        learner.says("stop --discard", 0);
    }
}

fn a_riddles_answer_stays_hidden(learner: &Learner) {
    // When an exercise asks the learner to find something out, neither `check` nor `hint` reveals the answer.
    learner.sh("worker1", "echo worker1 > /root/leader");
    let printed = [learner.says("check riddle", 1), learner.says("hint riddle", 0)].concat();
    contains(&printed, &["not yet: The file names the leader.", "no answer yet, or a wrong one"]);
    assert!(!printed.contains("manager1"), "{printed}");

    learner.sh("worker1", "echo Leader > /root/leader");
    let printed = learner.says("check riddle", 1);
    assert_eq!(printed.matches("That is a status.").count(), 1, "{printed}");
}

#[test]
fn start_at_makes_that_step_current_regardless_of_progress() {
    needs!(Namespaces);
    for learner in learners() {
        // `start --at scale` must select that step in any state: first when it was skipped, and then when the learner
        // has solved it.
        learner.says("start 7 --at publish", 0);
        assert_eq!(learner.state("scale"), "skipped");
        for _ in 0..2 {
            contains(&learner.says("start 7 --at scale", 0), &["Exercise 2: Two of a kind (scale)"]);
            contains(&learner.says("check", 1), &["Exercise 2: Two of a kind (scale)\n"]);
            contains(&learner.says("hint", 0), &["Exercise 2: Two of a kind (scale)\n"]);
            learner.docker("network create -d overlay --attachable inside");
            learner.docker("service create -q --name web --network inside --replicas 2 swarmlab/web:1.0");
            contains(&learner.says("check", 0), &["Exercise 2: Two of a kind (scale)\n", "(publish)"]);
            assert_eq!(learner.state("scale"), "done");
        }
        learner.says("stop --discard", 0);
    }
}

#[test]
fn own_work_is_not_discarded_without_confirmation() {
    needs!(Namespaces);
    for learner in learners() {
        learner.says("start 7 --at publish", 0);
        // The lab contains none of the learner's own work, so starting over needs no confirmation.
        learner.says("start 7 --at publish", 0);

        learner.docker("config create mine /etc/hostname");
        learner.sh("worker1", "echo mine > /root/note");
        for line in ["start 7 --at publish", "reset look"] {
            let printed = learner.says(line, 2);
            contains(&printed, &["You would lose", "the config mine", "`--yes`"]);
        }

        // The first `solve` works on the lab as it is. The second has to rebuild the lab, which would discard the
        // learner's objects, so it requires confirmation.
        learner.says("solve tidy", 0);
        let printed = learner.says("solve tidy", 2);
        contains(&printed, &["isn't set up. It needs this starting state:", "the config mine", "`--yes`"]);

        // A stopped lab is protected too.
        learner.says("stop", 0);
        contains(&learner.says("start 7 --at publish", 2), &["the config mine", "`--yes`"]);
        learner.says("start 7", 0);
        assert_eq!(learner.docker("config ls --format {{.Name}}"), "mine");

        // On a terminal, `reset` asks, and the default answer is no.
        let mut reset = Terminal::open(learner.command(&["reset", "look"]), (30, 120));
        reset.until("the config mine");
        reset.until("[y/N] ");
        reset.types("\r");
        reset.until("cancelled; the lab wasn't changed");
        assert_eq!(reset.finish(), Some(2));

        learner.says("reset look --yes", 0);
        assert_eq!(learner.docker("config ls -q"), "");
        assert_eq!(learner.sh("worker1", "cat note"), "mine\n");
        learner.says("stop --discard", 0);
    }
}

#[test]
fn resumed_lab_has_a_leader_and_ready_nodes() {
    needs!(Namespaces);
    let chapter = "# Three\n\n```console {step=look}\nmanager1$ docker node ls -q | wc -l\n3\n```\n";
    let lab = "format_version = 1\ntitle = \"Three\"\n[cluster]\nmanagers = 3\n[[step]]\nid = \"look\"\n[[step.check]]\n\
               kind = \"api\"\npath = \"/nodes\"\nexpect = { count = 3 }\nalways = \"it only shows\"\nwords = \"Three.\"\n";
    let learner = Learner::all(chapter, lab).last().unwrap();
    learner.says("start 7", 0);
    learner.says("stop", 0);
    learner.says("start", 0);
    let nodes = learner.docker("node ls");
    assert_eq!(nodes.matches(" Ready ").count(), 3, "{nodes}");
    contains(&learner.says("check look", 0), &["pass  Three."]);
    learner.says("stop --discard", 0);
    learner.leaves_nothing();
}

/// One exercise that asks for a label on `web`, with the invariant that its tasks keep their image.
const INVARIANT_LAB: &str = r#"
format_version = 1
title = "A lab"
slug = "sample"
[cluster]
managers = 1
workers = 0
[[step]]
id = "mark"
title = "A label"
kind = "exercise"
hints = ["`--label-add`"]
solution = ["manager1$ docker service update -d --label-add a=b web"]
reset = ["manager1$ docker service update -d --label-rm a web"]
[[step.check]]
kind = "api"
path = "/services"
select = "/*/Spec/Labels/a"
expect = { contains = "b" }
words = "`web` has its label."
[[step.check]]
kind = "api"
path = '/tasks?filters={"service":["web"],"desired-state":["running"]}'
select = "/*/Spec/ContainerSpec/Image"
expect = { all = { contains = "web:1.0" } }
always = "they run from the beginning"
words = "The tasks of `web` are those that were there."
"#;

#[test]
fn invariants_are_checked_after_an_update_takes_effect() {
    needs!(Namespaces);
    let chapter = "# A lab\n\n```exercise {step=mark}\nGive `web` a label, and leave its tasks alone.\n```\n";
    let learner = Learner::all(chapter, INVARIANT_LAB).last().unwrap();
    learner.says("start 7", 0);
    learner.docker("service create -q --name web --replicas 2 swarmlab/web:1.0");
    // This update adds the label, but also replaces the tasks in the background.
    learner.docker("service update -d -q --label-add a=b --image swarmlab/web:2.0 web");

    let printed = learner.says("check mark", 1);
    contains(&printed, &["pass  `web` has its label.", "not yet: The tasks of `web`"]);
    learner.says("stop --discard", 0);
}

#[test]
fn concurrent_reset_waits_for_the_lock_with_a_message() {
    needs!(Namespaces);
    let learner = learners().last().unwrap();
    learner.says("start 7", 0);
    let lock = fs::File::open(learner.home.join(".local/state/swarmlab/open.lock")).unwrap();
    let turn = Flock::lock(lock, FlockArg::LockExclusive).unwrap();
    let mut second = learner.command(&["reset", "look"]).stderr(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(second.stderr.take().unwrap());
    let mut first_line = String::new();
    printed.read_line(&mut first_line).unwrap();
    contains(&first_line, &["Another terminal is preparing this lab"]);
    drop(turn);
    let mut rest = String::new();
    printed.read_to_string(&mut rest).unwrap();
    assert!(second.wait().unwrap().success(), "{rest}");
    learner.says("stop --discard", 0);
    learner.leaves_nothing();
}

#[test]
fn lab_survives_a_rebuild_of_the_binary() {
    needs!(Namespaces);
    // A running lab survives a rebuild of swarmlab by keeping a hard link to the old binary. Only the binary's owner
    // may create that link, so run this test only as that user.
    let learner = learners().next().unwrap();
    learner.says("start 7", 0);
    learner.user.replace_binary();
    assert_eq!(learner.sh("worker1", "docker run --rm swarmlab/tools:1.0 echo goes on"), "goes on\n");
    learner.says("stop --discard", 0);
    learner.leaves_nothing();
}

#[test]
fn node_shell_offers_lab_commands_but_no_host_commands() {
    needs!(Namespaces);
    for learner in learners() {
        learner.says("start 7", 0);
        only_lab_commands_work_on_a_node(&learner);
        shell_works_without_a_terminal(&learner);
        shell_has_editing_completion_and_history(&learner);
        learner.says("stop --discard", 0);
    }
}

#[test]
fn the_lab_daemon_listens_when_start_returns() {
    needs!(Namespaces);
    let learner = learners().last().unwrap();
    // The daemon reads the chapter before it listens, so a long one delays it.
    let long_chapter = format!("{CHAPTER}\n{}", "Some *more* `text`.\n\n".repeat(20_000));
    fs::write(learner.home.join("book/src/chapter-7.md"), long_chapter).unwrap();
    let socket = learner.user.state().join("lab-chapter-7/nodes/worker1/inside/lab.sock");

    learner.says("start 7", 0);
    std::os::unix::net::UnixStream::connect(&socket).unwrap();

    // A daemon that has died leaves its socket behind.
    fs::remove_file(&socket).unwrap();
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    contains(&learner.says("shell worker1 -- swarmlab status", 2), &["the lab didn't respond"]);
}

fn only_lab_commands_work_on_a_node(learner: &Learner) {
    let inside = |line: &str, code: i32| learner.says(&format!("shell worker1 -- swarmlab {line}"), code);
    contains(&inside("status", 0), &["chapter-7: A lab", "0 of 6 steps finished"]);
    contains(&inside("check 1", 0), &["pass  Both nodes are ready.", "Two of a kind (scale)"]);
    contains(&inside("hint", 0), &["Two tasks of `web` run."]);
    contains(&inside("stop", 2), &["this is worker1, a node of the lab", "Run `swarmlab stop` on your own machine"]);
    contains(&inside("start 3", 2), &["Run `swarmlab start 3` on your own machine"]);
}

fn shell_works_without_a_terminal(learner: &Learner) {
    // `shell` passes on the exit code of a command, and of a script on its standard input.
    let done = CommandResult::of(learner.command(&["shell", "worker1", "--", "sh", "-c", "exit 7"]).output().unwrap());
    assert_eq!(done.code, Some(7));

    let mut shell = learner.command(&["shell", "worker1"]);
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    shell.stdin.take().unwrap().write_all(b"hostname; exit 7\n").unwrap();
    let done = CommandResult::of(shell.wait_with_output().unwrap());
    assert_eq!((done.code, done.out.as_str()), (Some(7), "worker1\n"));
}

fn shell_has_editing_completion_and_history(learner: &Learner) {
    const LEFT: &str = "\x1b[D";
    const UP: &str = "\x1b[A";

    let mut shell = Terminal::open(learner.command(&["shell"]), (30, 120));
    shell.until("manager1$ ");
    // The arrow keys help to turn `.Host` into `.Hostname`, and Tab completes `docker` commands.
    shell.types("docker node ls --format '{{.Host}}'");
    shell.types(&format!("{LEFT}{LEFT}{LEFT}name\r"));
    shell.until("manager1\r\nworker1\r\n");
    shell.types("docker node insp\tself --format '{{.Spec.Role}}'\r");
    shell.until("manager\r");
    shell.types("stty size; exit 5\r");
    shell.until("30 120\r");
    assert_eq!(shell.finish(), Some(5));

    let mut shell = Terminal::open(learner.command(&["shell"]), (30, 120));
    shell.until("manager1$ ");
    // The previous shell's history is available, so this repeats `docker node inspect`.
    shell.types(&format!("{UP}{UP}\r"));
    shell.until("manager\r");
    shell.types("exit\r");
    shell.finish();
}

#[test]
fn interrupted_and_concurrent_starts_are_safe() {
    needs!(Namespaces);
    let learner = learners().last().unwrap();
    an_interrupted_start_can_be_repeated(&learner);
    only_one_of_two_concurrent_starts_succeeds(&learner);
    learner.leaves_nothing();
}

fn an_interrupted_start_can_be_repeated(learner: &Learner) {
    learner.says("start 7", 0);
    learner.says("solve 3", 0);
    learner.says("stop --discard", 0);

    let mut start = learner.command(&["start", "7"]).stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let lines = BufReader::new(start.stderr.take().unwrap()).lines().map_while(Result::ok);
    // Interrupt the start while it replays the earlier steps.
    assert!(lines.take_while(|line| !line.contains("Two of a kind")).count() > 0);
    kill(Pid::from_raw(start.id().cast_signed()), Signal::SIGINT).unwrap();
    start.wait().unwrap();

    contains(&learner.says("status", 0), &["chapter-7: A lab"]);
    contains(&learner.says("start 7", 0), &["Replaying earlier work", "Reach it (reach)"]);
    assert_eq!(learner.docker("service ls --format {{.Name}}"), "web");
    learner.says("stop --discard", 0);
}

fn only_one_of_two_concurrent_starts_succeeds(learner: &Learner) {
    let in_chapter_8 = |name: &str| learner.home.join(name.replace('7', "8"));
    for name in ["book/src/chapter-7.md", "labs/chapter-7/lab.toml"] {
        fs::create_dir_all(in_chapter_8(name).parent().unwrap()).unwrap();
        fs::copy(learner.home.join(name), in_chapter_8(name)).unwrap();
    }

    let both = ["7", "8"].map(|chapter| learner.command(&["start", chapter, "--fresh"]).stderr(Stdio::piped()).spawn());
    let both = both.map(|start| CommandResult::of(start.unwrap().wait_with_output().unwrap()));
    let mut codes = both.each_ref().map(|done| done.code);
    codes.sort();
    assert_eq!(codes, [Some(0), Some(2)], "{both:?}");
    contains(&format!("{both:?}"), &["is already open; run `swarmlab stop` to close it first"]);
    learner.says("stop --discard", 0);
}

#[test]
fn stop_finds_the_cluster_of_a_lab_with_a_long_id() {
    needs!(Namespaces);
    let learner = learners().last().unwrap();
    let id = "week-12-rolling-updates-in-depth";
    for path in ["book/src/chapter-7.md", "labs/chapter-7"] {
        fs::rename(learner.home.join(path), learner.home.join(path.replace("chapter-7", id))).unwrap();
    }
    learner.says(&format!("start {id}"), 0);
    contains(&learner.says("stop --discard", 0), &["Deleted the cluster"]);
    learner.leaves_nothing();
}

#[test]
fn run_and_verify_pass_on_a_chapter() {
    needs!(Namespaces, Time);
    for learner in learners() {
        let printed = learner.says("run 7 --format plain", 0);
        contains(&printed, &["Reach it", "Your own browser sees it."]);
        learner.leaves_nothing();
    }
    let learner = learners().last().unwrap();
    let printed = learner.says("verify 7", 0);
    contains(&printed, &["every check fails before its step and passes after it"]);
    learner.leaves_nothing();
}

#[test]
fn invalid_host_commands_are_reported_with_file_and_line() {
    let learner = learners().last().unwrap();
    let chapter = learner.home.join("book/src/chapter-7.md");
    let text = fs::read_to_string(&chapter).unwrap();
    for (from, to, expected) in [
        ("fault partition worker1", "fault partiton worker1", "unrecognized subcommand 'partiton'"),
        ("fault partition worker1", "fault partition worker2", "unknown node `worker2` in"),
        ("curl -s localhost", "curl -s example.org", "the URL must use plain HTTP and point to localhost"),
        ("lab$ curl -s", "lab$ wget -q", "wget"),
    ] {
        fs::write(&chapter, text.replace(from, to)).unwrap();
        let printed = learner.says("run 7", 2);
        contains(&printed, &["book/src/chapter-7.md:", expected]);
    }
}

#[test]
fn solve_waits_for_a_starting_task_instead_of_resetting() {
    needs!(Namespaces);

    // Make `tidy` require a running task, instead of only a service.
    let running = "path = '/tasks'\nwhere = { '/Status/State' = 'running' }\nexpect = { count = 1 }";
    let lab = LAB.replace("path = \"/services\"\nexpect = { count = 1 }", running);
    for learner in Learner::all(CHAPTER, &lab) {
        learner.says("start 7", 0);
        // The task stays in the starting state until the test creates the file.
        let health = "--health-cmd </tmp/ready --health-interval 500ms --health-retries 1000";
        learner
            .docker(&format!("service create -d --name web --constraint node.role==manager {health} swarmlab/web:1.0"));
        eventually(
            "the container runs",
            || if learner.docker("ps -q").is_empty() { Err("none".into()) } else { Ok(()) },
        );

        // Wait for the first line from `solve` before letting the task become healthy.
        let mut solve = learner.command(&["solve", "tidy"]).stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(solve.stdout.take().unwrap());
        let mut printed = String::new();
        output.read_line(&mut printed).unwrap();

        learner.docker(&format!("exec -d {} touch /tmp/ready", learner.docker("ps -q")));
        output.read_to_string(&mut printed).unwrap();
        assert!(solve.wait().unwrap().success(), "{printed}");
        contains(&printed, &["Waiting for the swarm: a task of `web` is starting.", "docker service rm web"]);
        assert!(!printed.contains("has to be reset"), "{printed}");
        learner.says("stop", 0);
    }
}

#[test]
fn cluster_env_points_docker_at_a_playground() {
    needs!(Namespaces);
    for learner in learners() {
        let up = learner.says("cluster up mine --managers 1 --workers 1", 0);
        contains(
            &up,
            &["worker1 joined the swarm", "eval \"$(swarmlab cluster env mine)\"", "swarmlab cluster down mine"],
        );
        contains(&learner.says("cluster up mine", 2), &["already running"]);

        let manager = docker_host(&learner.says("cluster env mine", 0));
        let worker = docker_host(&learner.says("cluster env mine worker1", 0));
        for (host, name) in [(manager, "manager1"), (worker, "worker1")] {
            let mut docker = learner.command(&["docker", "info", "--format", "{{.Name}} {{.Swarm.LocalNodeState}}"]);
            let done = CommandResult::of(docker.env("DOCKER_HOST", host).output().unwrap());
            assert_eq!(done.out, format!("{name} active\n"), "{done:?}");
        }

        contains(&learner.says("cluster env mine worker7", 2), &["no node `worker7`", "did you mean `worker1`"]);
        contains(&learner.says("cluster env other", 2), &["no cluster named \"other\" is running (running: mine)"]);
        contains(&learner.says("cluster ports mine", 0), &["No ports are published."]);
        contains(&learner.says("cluster ls", 0), &["mine", "embedded", "manager1 worker1"]);

        contains(&learner.says("cluster down mine", 0), &["mine is down."]);
        contains(&learner.says("cluster ls", 0), &["No clusters are running."]);
        learner.leaves_nothing();
    }
}

/// Returns the value of `DOCKER_HOST` from the output of `cluster env`.
fn docker_host(exports: &str) -> String {
    exports.lines().next().unwrap().strip_prefix("export DOCKER_HOST=").unwrap().to_owned()
}

#[test]
fn naming_a_later_step_does_not_return_to_a_demo() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        learner.says("start chapter-7", 0);
        learner.says("fault partition worker1", 0);
        learner.says("fault heal", 0);
        learner.says("hint riddle", 0);
        let printed = learner.says("check", 1);
        assert!(printed.contains("(riddle)"), "{printed}");
        learner.says("stop", 0);
    }
}

#[test]
fn sigterm_stops_a_run_whose_stderr_is_closed() {
    needs!(Namespaces);
    let chapter = "# A lab\n```console {step=wait}\nmanager1$ touch /root/waits; sleep 600\n```\n";
    let lab =
        "format_version = 1\ntitle = \"A lab\"\n[cluster]\nworkers = 0\n[[step]]\nid = \"wait\"\ntimeout = \"10m\"\n";
    for learner in Learner::all(chapter, lab) {
        let mut command = learner.command(&["run", "chapter-7"]);
        let mut run = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let marker = learner.user.state().join(format!("chapter-7-{}/nodes/manager1/home/waits", run.id()));
        eventually("the step runs", || fs::metadata(&marker).map(drop).map_err(|error| error.to_string()));

        drop(run.stderr.take());
        kill(Pid::from_raw(run.id().cast_signed()), Signal::SIGTERM).unwrap();
        let run = std::cell::RefCell::new(run);
        eventually("it has exited", || run.borrow_mut().try_wait().unwrap().map(drop).ok_or("it still runs".into()));
        assert_eq!(run.into_inner().wait().unwrap().code(), Some(130));
        learner.leaves_nothing();
    }
}
