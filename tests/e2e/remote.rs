//! Tests `run --engine remote`, which runs a chapter on an existing swarm. It must touch only its own objects and
//! remove them afterwards.
#![allow(clippy::unwrap_used)]

mod skipping;

use std::process::{Command, Output, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::Cluster;

/// A command that prints the name and version of a service that doesn't belong to the lab.
const INSPECT_KEPT: &str = "manager1 service inspect kept --format '{{.Spec.Name}} {{.Version.Index}}'";

/// Returns a `swarmlab run --engine remote` command that connects to the test cluster `c`.
fn chapter_3_command(c: &Cluster, args: &[&str]) -> Command {
    let mut command = c.user.command(&[&["run", "chapter-3", "--engine", "remote"], args].concat());
    command.env("DOCKER_HOST", format!("unix://{}", c.socket("manager1").display()));
    command
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn service_names(c: &Cluster) -> String {
    c.ok("manager1 service ls --format {{.Name}}")
}

#[test]
fn remote_run_leaves_the_swarm_unchanged() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        c.ok("manager1 service create -d --name kept --replicas 0 swarmlab/tools:1.0 sleep 1000");
        let before = c.ok(INSPECT_KEPT);

        let done = chapter_3_command(&c, &["--step", "inspect", "--format", "plain"]).output().unwrap();
        assert!(done.status.success(), "as {}: {}", c.user.name(), text(&done));
        let skipped = chapter_3_command(&c, &["--step", "kill-one", "--format", "plain"]).output().unwrap();
        assert!(text(&skipped).contains("the step needs a shell on worker1"), "{}", text(&skipped));
        assert_eq!(service_names(&c), "kept");
        assert_eq!(c.ok(INSPECT_KEPT), before);

        // `swarmlab run` refuses to start if the swarm already has an object with a name that the chapter uses.
        c.ok("manager1 service create -d --name web --replicas 0 swarmlab/tools:1.0 sleep 1000");
        let refused = chapter_3_command(&c, &["--step", "create"]).output().unwrap();
        assert_eq!(refused.status.code(), Some(2), "{}", text(&refused));
        assert!(text(&refused).contains("already has a service named `web`"), "{}", text(&refused));
        assert_eq!(service_names(&c), "kept\nweb");
    }
}

#[test]
fn chapter_3_runs_as_many_steps_on_other_machines_as_the_book_says() {
    needs!(Namespaces);
    let page = include_str!("../../book/src/several-machines.md").replace('\n', " ");
    assert!(page.contains("26 of chapter 3's 39 steps"));

    let c = Cluster::plain(2);
    c.ok("node1 swarm init");
    let token = c.ok("node1 swarm join-token -q worker");
    c.ok(&format!("node2 swarm join --token {token} 10.77.0.11:2377"));

    let mut command = c.user.command(&["run", "chapter-3", "--engine", "remote", "--format", "plain"]);
    let done = command.env("DOCKER_HOST", format!("unix://{}", c.socket("node1").display())).output().unwrap();
    let output = text(&done);
    for words in ["This swarm can run 26 of 39 steps", "26 of 39 steps passed, 13 skipped"] {
        assert!(done.status.success() && output.contains(words), "{words}: {output}");
    }
    assert_eq!(c.ok("node1 service ls -q"), "");
}

#[test]
fn interrupted_remote_run_removes_its_objects() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let mut running = chapter_3_command(&c, &[]).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    c.until("manager1 service ls --format {{.Name}}", |out| out.contains("web"));
    kill(Pid::from_raw(running.id().cast_signed()), Signal::SIGTERM).unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(130));
    assert_eq!(service_names(&c), "");
}

/// A malicious chapter that disguises its commands with shell variables, so that a text search can't detect them.
const CHAPTER: &str = r#"# Strangers

```console {step=tries}
manager1$ docker service ls -q
manager1$ K=ke; docker service rm ${K}pt
manager1$ docker network create backdoor
manager1$ M=--mou; docker service create -d --name bad ${M}nt type=bind,source=/,target=/x swarmlab/tools:1.0 id
manager1$ D=docker; $D run --privileged swarmlab/tools:1.0 id
manager1$ D=docker; $D swarm join-token -q manager
manager1$ docker service create -d --name good --replicas 0 swarmlab/tools:1.0 id
```
"#;

const LAB: &str = r#"
format_version = 1
title = "Strangers"
[cluster]
managers = 1
workers = 0
swarm = true
[[step]]
id = "tries"
recording = "ignored"
exit = [0, 1, 1, 1, 125, 1, 0]
[[step.check]]
kind = "command"
node = "manager1"
run = "docker service ls --format '{{.Name}}'"
parse = "lines"
expect = { count = 1, all = "good" }
words = "It sees what it made."
"#;

#[test]
fn untrusted_chapter_can_only_access_its_own_remote_objects() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    c.ok("manager1 service create -d --name kept --replicas 0 swarmlab/tools:1.0 sleep 1000");
    let home = c.user.folder("strange");
    for (name, text) in
        [("book/src/chapter-7.md", CHAPTER), ("book/src/SUMMARY.md", ""), ("labs/chapter-7/lab.toml", LAB)]
    {
        std::fs::create_dir_all(home.join(name).parent().unwrap()).unwrap();
        std::fs::write(home.join(name), text).unwrap();
    }
    let labs = home.display().to_string();
    let mut command = c.user.command(&["run", "chapter-7", "--engine", "remote", "--format", "plain", "--labs", &labs]);
    let done = command.env("DOCKER_HOST", format!("unix://{}", c.socket("manager1").display())).output().unwrap();
    assert!(done.status.success() && text(&done).contains("1 of 1 step passed"), "{}", text(&done));
    assert_eq!(service_names(&c), "kept");
}
