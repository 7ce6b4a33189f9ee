//! Tests which cause a failed exercise leads with.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Machines, Observation, Probe, Refusal, Reply, Scene};
use serde_json::{Value, json};

const LAB: &str = r#"
format_version = 1
title = "T"
[cluster]
[[step]]
id = "a"
kind = "exercise"
hints = ["h"]
solution = ["manager1$ true"]
reset = ["manager1$ true"]
[[step.check]]
kind = "file"
path = "/answer"
words = "It answers."
[[step.check]]
kind = "service"
name = "mailer"
expect = { running = 1, command = "sleep infinity", ports = ["9000:80"] }
words = "It runs."
[[step.wrong]]
name = "a guess"
run = ["manager1$ true"]
fails = 1
say = "The author's guess."
"#;

struct TwoSwarms;

impl Machines for TwoSwarms {
    fn find_container(&self, _: &str) -> Option<String> {
        None
    }

    fn last_log_line(&self, task: &str) -> Option<String> {
        (task == "t").then(|| "there is no key".to_owned())
    }

    fn node_ids(&self) -> Vec<(String, Option<String>)> {
        vec![("manager1".into(), Some("n".into())), ("worker1".into(), Some("other".into())), ("worker2".into(), None)]
    }

    fn differs_from_start(&self, service: &str) -> bool {
        service == "recreated"
    }
}

fn expecting(properties: &str) -> String {
    LAB.replace(r#"running = 1, command = "sleep infinity", ports = ["9000:80"]"#, properties)
}

fn beginning_with_mailer(lab: &str) -> String {
    let given = "[[step.given]]\nkind = \"service\"\nname = \"mailer\"\nwords = \"`mailer` exists.\"\n[[step.wrong]]";
    lab.replace("[[step.wrong]]", given)
}

/// Returns the diagnosis for a service that is right except for `changes`, and whose only task has this status.
fn diagnose(lab: &str, changes: &[(&str, Value)], status: Value) -> String {
    let mut service = json!({ "ID": "s", "Spec": {
        "Name": "mailer",
        "EndpointSpec": { "Ports": [{ "PublishedPort": 9000, "TargetPort": 80, "PublishMode": "ingress" }] },
        "TaskTemplate": { "ContainerSpec": { "Image": "tools:1", "Args": ["sleep", "infinity"], "Mounts": [] }, "Placement": {}, "Networks": [] },
        "Labels": {},
        "Mode": {},
        "RollbackConfig": {},
        "UpdateConfig": {},
    }});
    let original = service["Spec"].clone();
    for (pointer, value) in changes {
        match *pointer {
            "UpdateStatus" => service["UpdateStatus"] = value.clone(),
            _ => *service["Spec"].pointer_mut(pointer).unwrap() = value.clone(),
        }
    }
    if original["UpdateConfig"] != service["Spec"]["UpdateConfig"] {
        service["PreviousSpec"] = original;
    }
    let task = json!({ "ID": "t", "ServiceID": "s", "NodeID": "n", "DesiredState": "running", "Spec": service["Spec"]["TaskTemplate"], "Status": status });
    let older = json!({
        "ServiceID": "s",
        "Spec": { "ContainerSpec": { "Image": "tols:2" } },
        "Status": { "State": "rejected", "Err": "No such image" },
    });
    let node = json!({
        "ID": "n",
        "Spec": { "Role": "manager", "Labels": { "disk": "ssd" } },
        "Description": { "Hostname": "manager1" },
        "ManagerStatus": { "Reachability": "reachable" },
    });
    let network = json!({ "Id": "b", "Name": "back" });
    let other = json!({ "ID": "o", "Spec": {
        "Name": "web",
        "Labels": { "com.docker.stack.namespace": "site" },
        "TaskTemplate": { "Networks": [{ "Target": "b" }] },
    }});
    let responses =
        [json!([service, other]), json!([node]), json!([task, older]), json!([network]), json!([]), json!([])];

    let lab = lab::parse("c.md", "```exercise {step=a}\nDo it.\n```\n", "labs/t/lab.toml", lab).unwrap();
    let report = |check: &lab::Check| {
        let seen = if let Probe::Object(object) = check.probe() {
            let response = |path| Scene::SOURCES.iter().position(|source| source == path).map(|at| &responses[at]);
            let own: Vec<Value> = object.sources().iter().map(|path| response(path).cloned().into()).collect();
            object.observe(&own)
        } else if let Probe::Http { .. } = check.probe() {
            Observation::Replies(vec![Reply::Err("connection refused".into())])
        } else {
            Observation::File(None)
        };
        CheckReport::new(check, lab::judge(check, &seen))
    };
    let mut reports: Vec<CheckReport> = lab.steps[0].checks.iter().map(report).collect();

    let known_names = BTreeSet::from(["mailer-canary"]);
    let scene = Scene { responses: &responses.map(Arc::new), known_names: &known_names, machines: &TwoSwarms };
    scene.diagnose(&lab.steps[0], &mut reports);
    assert!(reports.iter().all(|report| report.status == lab::Status::Fail));
    lab::diagnosis(&reports).unwrap().to_owned()
}

#[test]
fn the_most_specific_cause_leads() {
    let arguments = "/TaskTemplate/ContainerSpec/Args";
    let port = "/EndpointSpec/Ports/0";
    for (pointer, value, error, expected) in [
        ("/Name", json!("mailler"), "", "There is a service called `mailler`"),
        ("/Name", json!("quirky_hopper"), "", "Without `--name`"),
        ("/Name", json!("mailer-canary"), "", "There is no service `mailer`."),
        (
            "/Name",
            json!("mailer"),
            "task: non-zero exit (1)",
            "run `sleep infinity`, and fail. The latest one printed \"there is no key\"",
        ),
        (arguments, json!(["sleep infinity"]), "executable file not found in $PATH", "the quotes made that one word"),
        (arguments, json!(["slep", "infinity"]), "executable file not found in $PATH", "no program called `slep`"),
        (arguments, json!(["sleep", "infinity", "--replicas", "2"]), "", "`--replicas` comes after the image"),
        (
            arguments,
            json!(["sleep", "infinty"]),
            "task: non-zero exit (1)",
            "(command: now sleep infinty; wanted sleep infinity)",
        ),
        (arguments, json!(["swarmlab/web:1.0"]), "No such image: tools:1", "Docker took `tools:1` for the image"),
        ("/TaskTemplate/ContainerSpec/Image", json!("tools:2"), "No such image: tools:2", "no image `tools:2`"),
        ("/TaskTemplate/Placement", json!({ "Constraints": ["node.labels.disk == fast"] }), "", "`disk=ssd`"),
        ("/TaskTemplate/Placement", json!({ "Constraints": ["node.labels.role==worker"] }), "", "aren't labels"),
        (port, json!({ "PublishedPort": 80, "TargetPort": 9000 }), "", "The published port comes first"),
        (port, json!({ "PublishedPort": 9000, "TargetPort": 80, "PublishMode": "host" }), "", "in host mode"),
    ] {
        let found = diagnose(LAB, &[(pointer, value)], json!({ "State": "failed", "Err": error }));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn the_fault_that_an_exercise_begins_with_is_not_given_away() {
    let status = json!({ "State": "rejected", "Err": "No such image: tools:1" });
    assert_eq!(diagnose(&beginning_with_mailer(LAB), &[], status), "The author's guess.");
}

#[test]
fn a_service_that_the_learner_created_is_no_riddle() {
    let given = r#"[[step.given]]
kind = "api"
path = "/services"
select = "/*/Spec/Name"
expect = { lacks = "mailer" }
words = "There is no `mailer` yet."
[[step.wrong]]"#;
    let status = json!({ "State": "rejected", "Err": "No such image: tools:1" });
    assert!(diagnose(&LAB.replace("[[step.wrong]]", given), &[], status).contains("no image `tools:1`"));
}

#[test]
fn the_log_of_a_service_that_the_exercise_began_with_is_not_quoted() {
    let status = json!({ "State": "failed", "Err": "task: non-zero exit (1)" });
    assert_eq!(diagnose(&beginning_with_mailer(LAB), &[], status), "The author's guess.");
}

#[test]
fn a_wrong_placement_is_traced_to_the_constraints() {
    let placement = "/TaskTemplate/Placement";
    for (pointer, value, expected) in [
        (placement, json!({}), "`mailer` has no constraint"),
        ("/Labels", json!({ "node.role": "worker" }), "Its label `node.role=worker` has no effect"),
        (placement, json!({ "Preferences": [{}] }), "A placement preference only spreads"),
        (
            placement,
            json!({ "Constraints": ["node.role != manager1"] }),
            "`node.role!=manager1` of `mailer` rules out no",
        ),
    ] {
        let found = diagnose(&expecting(r#"allowed_nodes = ["worker1"]"#), &[(pointer, value)], json!({}));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_route_to_the_outside_is_blamed_on_the_network() {
    let changes = [("/TaskTemplate/Networks", json!([{ "Target": "b" }]))];
    let found = diagnose(&expecting("open_networks = []"), &changes, json!({}));
    assert!(found.contains("through `back`. Only a network that was created with `--internal`"), "{found}");
}

#[test]
fn swapped_ports_are_found_from_the_address_that_does_not_answer() {
    let lab = expecting("running = 1")
        .replace("\"file\"\npath = \"/answer\"", "\"http\"\nurl = \"http://worker1:9000/\"\nexpect = \"tea\"");
    let changes = [("/EndpointSpec/Ports/0", json!({ "PublishedPort": 80, "TargetPort": 9000 }))];
    assert!(diagnose(&lab, &changes, json!({})).contains("`mailer` publishes `80:9000`"));

    let changes = [("/EndpointSpec/Ports/0", json!({ "TargetPort": 9000 }))];
    assert!(diagnose(&lab, &changes, json!({})).contains("the swarm chose the published one"));
}

#[test]
fn missing_members_are_explained() {
    for (properties, expected) in [
        ("nodes = { count = 2 }", "in another swarm, or were removed from this one: `worker1`."),
        ("fault_tolerance = 1", "The swarm has 1 manager (`manager1`)."),
    ] {
        let lab = expecting(properties).replace("\"service\"\nname = \"mailer\"", "\"swarm\"");
        let found = diagnose(&lab, &[], json!({}));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_missing_or_unwanted_peer_is_blamed_on_neither_service() {
    let found = diagnose(&expecting(r#"peers = ["web"]"#), &[], json!({}));
    assert_eq!(
        found,
        "`mailer` (networks: none) and `web` (networks: `back`) share no network, so they can't find each other."
    );

    let changes = [("/TaskTemplate/Networks", json!([{ "Target": "b" }]))];
    let found = diagnose(&expecting(r#"peers = { lacks = "web" }"#), &changes, json!({}));
    assert!(found.ends_with("share a network, so they can reach each other."), "{found}");
}

#[test]
fn a_broken_condition_of_the_starting_state_is_no_riddle() {
    let lab = beginning_with_mailer(&expecting(r#"peers = { lacks = "web" }"#));
    let changes = [("/TaskTemplate/Networks", json!([{ "Target": "b" }]))];
    assert_eq!(diagnose(&lab, &changes, json!({})), "The author's guess.");

    let lab = lab.replace("words = \"It runs.\"", "words = \"It runs.\"\nalways = \"It did before.\"");
    assert!(diagnose(&lab, &changes, json!({})).contains("share a network"));
}

#[test]
fn a_setting_is_traced_to_the_option_that_was_used_instead() {
    for (properties, pointer, value, expected) in [
        ("replicas = 8", "/Mode", json!({ "Global": {} }), "has the mode `global`"),
        (
            r#"mounts = ["book:/data"]"#,
            "/TaskTemplate/ContainerSpec/Mounts",
            json!([{ "Type": "volume", "Source": "/data", "Target": "/book" }]),
            "the path `/data` as the `source` of a volume",
        ),
        ("running = 2", "/RollbackConfig", json!({ "Order": "start-first" }), "`--update-order` is still `stop-first`"),
        (
            "nodes = { count = 2 }",
            "/TaskTemplate/Placement",
            json!({ "Constraints": ["node.hostname==manager1"] }),
            "`node.hostname==manager1` of `mailer` rules out no",
        ),
    ] {
        let found = diagnose(&expecting(properties), &[(pointer, value)], json!({}));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_service_that_a_stack_lacks_is_no_misspelling() {
    let lab = LAB.replace("name = \"mailer\"", "name = \"till_register\"");
    for (stack, key, expected) in [
        ("till", "stock", "no service `register`, only `stock`"),
        ("shop", "register", "`register` is in the stack `shop`, but the exercise asks for `till`"),
    ] {
        let changes =
            [("/Name", json!(format!("{stack}_{key}"))), ("/Labels", json!({ "com.docker.stack.namespace": stack }))];
        let found = diagnose(&lab, &changes, json!({}));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_stack_is_not_blamed_for_a_port_that_another_service_holds() {
    let lab = LAB.replace("name = \"mailer\"", "name = \"site_mailer\"");
    assert!(diagnose(&lab, &[], json!({})).contains("while `mailer` publishes its port"));
}

#[test]
fn a_rejected_task_names_its_node() {
    let lab = expecting("running = 1").replace("say = \"The author's guess.\"", "");
    let found = diagnose(&lab, &[], json!({ "State": "rejected", "Err": "bind source path does not exist" }));
    assert_eq!(found, "manager1 rejects the tasks of `mailer`: bind source path does not exist.");
}

#[test]
fn a_service_that_was_created_again_with_other_settings_is_no_riddle() {
    let lab = beginning_with_mailer(LAB).replace("mailer", "recreated");
    let status = json!({ "State": "rejected", "Err": "No such image: tools:1" });
    assert!(diagnose(&lab, &[("/Name", json!("recreated"))], status).contains("no image `tools:1`"));
}

#[test]
fn a_published_port_that_refuses_is_traced_to_its_target() {
    let lab = expecting("running = 2")
        .replace("\"file\"\npath = \"/answer\"", "\"http\"\nurl = \"http://manager1:9000/\"\nexpect = \"tea\"");
    for (protocol, state, expected) in [
        ("tcp", "running", "publishes port 9000 and sends it to port 81 in the container, where nothing listens."),
        ("udp", "running", "publishes port 9000 for UDP"),
        ("tcp", "starting", "The author's guess."),
    ] {
        let port = json!({ "PublishedPort": 9000, "TargetPort": 81, "Protocol": protocol });
        let found = diagnose(&lab, &[("/EndpointSpec/Ports/0", port)], json!({ "State": state }));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn update_settings_that_came_without_a_release_are_named() {
    let lab = expecting("running = 2");
    let order = ("/UpdateConfig", json!({ "Order": "start-first" }));
    assert!(diagnose(&lab, std::slice::from_ref(&order), json!({})).contains("apply only to later releases"));

    let image = ("/TaskTemplate/ContainerSpec/Image", json!("tools:2"));
    let resumed = ("UpdateStatus", json!({ "State": "updating" }));
    for release in [image, resumed] {
        assert_eq!(diagnose(&lab, &[order.clone(), release], json!({})), "The author's guess.");
    }
}

#[test]
fn a_service_that_was_never_updated_has_no_wrong_setting() {
    assert_eq!(diagnose(&expecting("updated = true"), &[], json!({})), "The author's guess.");
}

#[test]
fn a_setting_that_a_rollback_undid_is_traced_to_the_failed_task() {
    let lab = expecting(r#"image = "tools:2""#);
    let found = diagnose(&lab, &[("UpdateStatus", json!({ "State": "rollback_completed" }))], json!({}));
    assert!(found.contains("rolled back, with every setting in it. A task from `tols:2` had failed"), "{found}");
    assert!(diagnose(&lab, &[], json!({})).starts_with("A setting of `mailer` is wrong"));
}

#[test]
fn a_refusal_is_followed_by_its_explanation_or_by_the_advice() {
    let lab = lab::parse("c.md", "```exercise {step=a}\nDo it.\n```\n", "labs/t/lab.toml", LAB).unwrap();
    let check = &lab.steps[0].checks[0];
    for (line, error, expected) in [
        (
            "service update --network-add back web",
            "Error response from daemon: network back not found",
            "Your last `docker service update` failed on worker1: \"network back not found\". A service's network must",
        ),
        ("service update web", "network is already attached", "attached\". The author's guess."),
        ("swarm join-token boss", "unknown role boss\n\nUsage: ...", "role boss\". The author's guess."),
        ("--debug swarm init", "no\x1b[2J", "Your last `docker` failed on worker1: \"no[2J\"."),
    ] {
        let mut reports = [CheckReport::new(check, lab::judge(check, &Observation::File(None)))];
        let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Refusal { node: "worker1", args: &args, error }.lead(&mut reports);

        let found = lab::diagnosis(&reports).unwrap();
        assert!(found.contains(expected), "{expected}: {found}");
    }
}
