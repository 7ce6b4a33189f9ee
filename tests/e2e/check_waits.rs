//! Tests that `swarmlab check` waits only while its answer can still change.
#![allow(clippy::unwrap_used)]

use crate::pace::one_author;
use crate::support::{Learner, eventually};

const CHAPTER: &str = "# A lab

```exercise {step=web}
Run two replicas of `web`.
```

```exercise {step=note}
Create `/root/note`.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
[cluster]
managers = 1

[[step]]
id = "web"
kind = "exercise"
hints = ["h"]
solution = "docker service create --name web --replicas 2 swarmlab/web:1.0"
reset = "docker service rm web"
[[step.check]]
kind = "service"
name = "web"
expect = { replicas = 2, running = 2 }
words = "`web` runs two replicas."

[[step]]
id = "note"
kind = "exercise"
needs = []
hints = ["h"]
solution = "touch note"
reset = "rm note"
[[step.check]]
kind = "file"
path = "/root/note"
words = "The note exists."
"#;

#[test]
fn a_wrong_spec_is_reported_while_tasks_start_and_a_right_one_is_awaited() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        learner.says("start 7", 0);
        learner.docker("service create -d --name web --health-start-period 1h swarmlab/web:unhealthy");
        let wrong = learner.says("check web", 1);
        assert!(wrong.contains("Not yet.") && !wrong.contains("waiting"), "{wrong}");

        learner.docker("service rm web");
        learner.docker("service create -d --name web --replicas 2 swarmlab/web:slow");
        let right = learner.says("check web", 0);
        assert!(right.contains("waiting, because a task of `web` is starting"), "{right}");
        learner.says("stop --discard", 0);
    }
}

#[test]
fn a_quiet_lab_gets_no_grace_until_the_next_command() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        learner.says("start 7", 0);
        learner.docker("service create -d --name web --replicas 2 --constraint node.hostname==none swarmlab/web:1.0");
        eventually("an answer without a wait", || {
            let output = learner.says("check web", 1);
            if output.contains("waiting") { Err(output) } else { Ok(()) }
        });

        learner.sh("manager1", "setsid sh -c 'sleep 1; touch note' </dev/null >/dev/null 2>&1 & sleep 0.1");
        learner.says("check note", 0);
        learner.says("stop --discard", 0);
    }
}

#[test]
fn the_grader_waits_for_work_that_an_answer_left_running() {
    needs!(Namespaces);
    let create = "docker service create --name web --replicas 2 swarmlab/web:1.0";
    // No word of this line shows that it leaves a process behind.
    let late = format!("s=sets; ${{s}}id -f sh -c 'sleep 1; {create}' </dev/null >/dev/null 2>/dev/null; sleep 0.1");
    let account = one_author(CHAPTER, &LAB.replace(create, &late));
    account.expect("verify tea --answers", 0, &["as expected"]);
}

#[test]
fn the_grader_waits_for_a_container_that_controls_docker() {
    needs!(Namespaces);
    let image = r#""TaskTemplate":{"ContainerSpec":{"Image":"swarmlab/web:1.0"}}"#;
    let spec = format!(r#"{{"Name":"web","Mode":{{"Replicated":{{"Replicas":2}}}},{image}}}"#);
    let create = "curl --unix-socket /api -H Content-Type:application/json -d $SPEC http://docker/services/create";
    let run = format!("docker run -d -v /var/run/docker.sock:/api -e 'SPEC={spec}' swarmlab/tools:1.0");
    let late = format!("{run} sh -c 'sleep 1; {create}'").replace('"', "\\\"");

    let lab = LAB.replace("docker service create --name web --replicas 2 swarmlab/web:1.0", &late);
    one_author(CHAPTER, &lab).expect("verify tea --answers", 0, &["as expected"]);
}

#[test]
fn a_node_is_at_rest_while_only_containers_run() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        learner.says("start 7", 0);
        learner.docker("run -d --no-healthcheck swarmlab/web:2.0");
        learner.says("shell manager1 -- swarmlab answer --at-rest", 0);

        learner.sh("manager1", "setsid -f sleep 600 </dev/null >/dev/null 2>&1; sleep 0.1");
        learner.says("shell manager1 -- swarmlab answer --at-rest", 1);
        learner.says("stop --discard", 0);
    }
}

#[test]
fn verify_waits_for_a_starting_state_that_the_previous_step_has_only_asked_for() {
    needs!(Namespaces);
    let chapter = "# A lab

```console {step=web}
manager1$ docker service create --detach --name web swarmlab/web:slow >/dev/null
```

```exercise {step=note}
Create `/root/note`.
```
";
    let (head, steps) = LAB.split_once("[[step]]").unwrap();
    let (_, note) = steps.split_once("[[step]]").unwrap();
    let web = "[[step.check]]\nkind = \"service\"\nname = \"web\"\nwords = \"`web` exists.\"\n";
    let given =
        "[[step.given]]\nkind = \"service\"\nname = \"web\"\nexpect = { running = 1 }\nwords = \"`web` runs.\"\n";
    let lab = format!("{head}[[step]]\nid = \"web\"\n{web}[[step]]{note}{given}");

    Learner::all(chapter, &lab).last().unwrap().says("verify --checks 7", 0);
}
