//! Tests that a lab that was slow to prepare is restored from a snapshot the next time. The restored lab has the same
//! swarm tasks and only the files among the learner's changes.
#![allow(clippy::unwrap_used)]

use std::fs;

use crate::support::{CommandResult, Learner, eventually};

const CHAPTER: &str = "# A lab

```console {step=shop}
manager1$ sleep 3; date +%N > /root/run; echo open | docker secret create word - && docker network create -d overlay inside
...
manager1$ docker service create -q --name web --replicas 2 -p PORT:80 --secret word --network inside --constraint node.hostname!=worker2 swarmlab/web:1.0
...
manager1$ docker run -d --name own -v /var/run/docker.sock:/socket swarmlab/web:1.0
...
lab$ swarmlab fault kill worker2
worker2: power cut
```

```exercise {step=scale}
Scale `web` to three replicas.
```

```console {step=three}
manager1$ docker service scale -d web=3
...
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
[cluster]
managers = 1
workers = 2

[[step]]
id = "shop"
recording = "ignored"

[[step]]
id = "scale"
kind = "exercise"
hints = ["`docker service scale`"]
solution = ["manager1$ docker service scale -d web=3"]
reset = ["manager1$ docker service scale -d web=2"]
[[step.check]]
kind = "service"
name = "web"
expect = { replicas = 3 }
words = "It has three."
[[step.check]]
kind = "command"
run = "ls /root"
expect = { contains = "run" }
always = "the first step wrote it"
words = "The file `run` is still there."

[[step]]
id = "three"
[[step.check]]
kind = "service"
name = "web"
expect = { replicas = 3 }
words = "It has three."
"#;

const RESTORED: &str = "Restored the state";

fn start(learner: &Learner) -> String {
    prepare(learner, &["start", "chapter-7", "--at", "scale", "--yes"])
}

/// Runs a command that must succeed, and returns its progress messages.
fn prepare(learner: &Learner, args: &[&str]) -> String {
    let done = CommandResult::of(learner.command(args).output().unwrap());
    assert_eq!(done.code, Some(0), "as {}: {done:?}", learner.user.name());
    done.err
}

/// Returns the state that must be identical in a restored lab.
fn state(learner: &Learner) -> String {
    let line =
        "cat /root/run; ls /root; docker service ps web --format '{{.ID}} {{.DesiredState}}'; docker ps -q | sort";
    learner.sh("manager1", line)
}

#[test]
fn a_state_that_was_prepared_before_is_restored() {
    needs!(Namespaces, Time);
    for learner in Learner::all(CHAPTER, LAB) {
        assert!(!start(&learner).contains(RESTORED));
        let prepared = state(&learner);

        solve_the_exercise(&learner);
        reset_restores_the_snapshot(&learner, &prepared);
        power_cut_fails_restored_tasks(&learner);
        damaged_snapshot_is_not_restored(&learner, &prepared);

        learner.says("stop --discard", 0);
        learner.leaves_nothing();
    }
}

fn solve_the_exercise(learner: &Learner) {
    learner.sh("manager1", "touch /root/mine; docker service update -d --replicas 3 web");
    learner.says("check", 0);

    // The next demo's check now passes too, but that alone doesn't complete the demo.
    let printed = learner.says("check three", 0);
    assert!(printed.contains("you haven't run this step's commands") && learner.state("three") != "done", "{printed}");
}

fn reset_restores_the_snapshot(learner: &Learner, prepared: &str) {
    // The exercise's reset commands can't recreate this file, so `reset` has to restore the snapshot.
    learner.sh("manager1", "rm /root/run");
    let printed = prepare(learner, &["reset", "scale", "--yes"]);
    assert!(printed.contains(RESTORED), "{printed}");
    // This fails unless the learner's own file has come along.
    learner.sh("manager1", "rm /root/mine");

    // The published port, the tasks and the fault are back.
    learner.sh("manager1", &format!("curl -sf 127.0.0.1:{}", learner.port));
    assert_eq!(state(learner), prepared);
    assert!(learner.says("fault ls", 0).contains("worker2"));

    // So are the secret and the overlay network.
    let in_task = |line: &str| learner.sh("worker1", &format!("docker exec $(docker ps -q) sh -c '{line}'"));
    assert_eq!(in_task("cat /run/secrets/word"), "open\n");
    eventually("both tasks answer", || {
        let hosts = in_task("for n in 1 2 3 4; do curl -s web; done | grep ^hostname | sort -u | wc -l");
        if hosts.trim() == "2" { Ok(()) } else { Err(hosts) }
    });

    // The exercise is unsolved again.
    learner.says("check", 1);
}

/// In a restored lab, cutting a node's power makes its tasks fail, as in any other lab.
fn power_cut_fails_restored_tasks(learner: &Learner) {
    learner.says("fault kill worker1", 0);
    learner.says("fault start worker1", 0);
    eventually("its task has failed", || {
        let tasks = learner.docker("service ps web --filter desired-state=shutdown -q");
        if tasks.is_empty() { Err(learner.docker("service ps web")) } else { Ok(()) }
    });
}

fn damaged_snapshot_is_not_restored(learner: &Learner, prepared: &str) {
    let entry = fs::read_dir(learner.home.join(".cache/swarmlab/prepared")).unwrap().next().unwrap().unwrap();
    fs::write(entry.path().join("disks/kept"), "damaged").unwrap();
    let printed = start(learner);
    assert!(printed.contains("Running the steps instead"), "{printed}");
    assert_ne!(state(learner), prepared);
}

const LOCKED_CHAPTER: &str = "# A lab

```console {step=shop}
manager1$ sleep 3; date +%N > /root/run; docker network create -d overlay inside
...
manager1$ docker service create -q --name web -p PORT:80 --network inside --constraint node.hostname==manager1 swarmlab/web:1.0
...
manager1$ docker swarm update --autolock
...
manager2$ until docker info | grep -q 'Autolock Managers: true'; do sleep 0.1; done
lab$ swarmlab fault kill manager2
...
lab$ swarmlab fault start manager2
...
```

```console {step=scale}
manager1$ docker service scale -d web=3
...
```
";

const LOCKED_LAB: &str = r#"
format_version = 1
title = "A lab"
[cluster]
managers = 3
workers = 0

[[step]]
id = "shop"
recording = "ignored"

[[step]]
id = "scale"
"#;

#[test]
fn only_the_managers_that_were_locked_are_locked_after_a_restore_or_a_stop() {
    needs!(Namespaces);
    for learner in Learner::all(LOCKED_CHAPTER, LOCKED_LAB) {
        assert!(!start(&learner).contains(RESTORED));
        let prepared = state(&learner);

        let printed = start(&learner);
        assert!(printed.contains(RESTORED), "{printed}");
        expect_one_locked_manager(&learner, &prepared);

        learner.says("stop", 0);
        learner.says("start", 0);
        expect_one_locked_manager(&learner, &prepared);

        // A running lab has the key on no disk.
        let kept = learner.user.state().join("lab-chapter-7/kept");
        assert!(!fs::read_to_string(kept).unwrap().contains("SWMKEY"));
    }
}

fn expect_one_locked_manager(learner: &Learner, prepared: &str) {
    let states =
        ["manager1", "manager2", "manager3"].map(|node| learner.sh(node, "docker info -f {{.Swarm.LocalNodeState}}"));
    assert_eq!(states, ["active\n", "locked\n", "active\n"]);
    assert_eq!(state(learner), prepared);

    // The routing mesh needs the key of the gossip, which only an unlocked manager has.
    learner.sh(
        "manager3",
        &format!("curl -sf -m 2 --retry 15 --retry-delay 1 --retry-all-errors 127.0.0.1:{}", learner.port),
    );
}
