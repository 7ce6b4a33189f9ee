//! Tests engine labels and generic resources. A lab assigns them to its nodes, and a service can require them.
#![allow(clippy::unwrap_used)]

use std::fs;

use crate::support::{User, users};

const CHAPTER: &str = "\
# Offers

```console {step=ask}
manager1$ docker service create --quiet --name fast --constraint engine.labels.disk==ssd --generic-resource GPU=2 swarmlab/tools:1.0 sh -c 'echo GPUs: $DOCKER_RESOURCE_GPU; sleep 1000'
manager1$ docker service create --detach --name more --generic-resource GPU=2 swarmlab/tools:1.0 sleep 1000
```

```console {step=add}
worker2$ echo '{\"labels\": [\"zone=a\"], \"node-generic-resources\": [\"SSD=1\", \"TAPE=1\"]}' >/etc/docker/daemon.json
worker2$ docker kill $(docker ps -q)
worker2$ systemctl restart docker
```
";

const LAB: &str = r#"
format_version = 1
title = "Offers"
slug = "offers"

[cluster]
workers = 2

[cluster.node.worker2]
engine_labels = ["disk=ssd"]
generic_resources = ["GPU=red", "GPU=blue", "GPU=green", "SSD=3"]

[[step]]
id = "ask"
node = "manager1"
recording = "ignored"

[[step.check]]
kind = "command"
run = "docker service logs --raw fast"
expect = { matches = "^GPUs: [a-z]+,[a-z]+$" }
eventually = { timeout = "30s" }
words = "The task knows which two are its own."

[[step.check]]
kind = "command"
run = "docker service ps fast --format '{{.Node}}'"
expect = "worker2"
words = "It runs where the label is."

[[step.check]]
kind = "command"
run = "docker service ps more --no-trunc --format '{{.CurrentState}} {{.Error}}'"
expect = { matches = "^Pending .*no suitable node \\(insufficient resources on 3 nodes\\)" }
eventually = { timeout = "30s" }
words = "One is left, and two are asked for."

[[step.check]]
kind = "command"
node = "worker2"
run = "docker info --format '{{json .Labels}} {{len .GenericResources}}'"
expect = "[\"disk=ssd\"] 4"
always = "it is told at the start"
words = "The engine tells what it has."

[[step]]
id = "add"
node = "manager1"
recording = "ignored"

[[step.check]]
kind = "command"
run = "docker node inspect worker2 --format '{{json .Description.Engine.Labels}} {{len .Description.Resources.GenericResources}}'"
expect = '{"disk":"ssd","zone":"a"} 5'
eventually = { timeout = "30s" }
words = "The settings in daemon.json are added to the lab's."
"#;

#[test]
fn services_are_scheduled_by_engine_labels_and_generic_resources() {
    needs!(Namespaces);
    run_chapter(&users().pop().unwrap(), "embedded");
}

#[test]
fn docker_engine_gets_the_same_labels_and_generic_resources() {
    needs!(Namespaces, Root, Program("dockerd"), Program("docker"));
    run_chapter(&users().remove(0), "dockerd");
}

fn run_chapter(user: &User, engine: &str) {
    let folder = user.folder("offers");
    for (name, text) in [("book/src/chapter-7.md", CHAPTER), ("labs/chapter-7/lab.toml", LAB)] {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    user.ok(&["run", "chapter-7", "--engine", engine, "--labs", folder.to_str().unwrap()]);
}
