//! Tests which cause a failed exercise leads with.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use lab::report::CheckReport;
use lab::{Observation, Probe, Scene};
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

/// Returns the diagnosis for a service that is right except for `changes`, and whose only task has this status.
fn diagnose(lab: &str, changes: &[(&str, Value)], status: Value) -> String {
    let mut service = json!({ "ID": "s", "Spec": {
        "Name": "mailer",
        "EndpointSpec": { "Ports": [{ "PublishedPort": 9000, "TargetPort": 80, "PublishMode": "ingress" }] },
        "TaskTemplate": { "ContainerSpec": { "Image": "tools:1", "Args": ["sleep", "infinity"] }, "Placement": {} },
    }});
    changes.iter().for_each(|(pointer, value)| *service["Spec"].pointer_mut(pointer).unwrap() = value.clone());
    let task = json!({ "ServiceID": "s", "NodeID": "n", "Spec": service["Spec"]["TaskTemplate"], "Status": status });
    let node = json!({ "ID": "n", "Spec": { "Labels": { "disk": "ssd" } } });
    let responses = [json!([service]), json!([node]), json!([task]), json!([]), json!([]), json!([])];

    let lab = lab::parse("c.md", "```exercise {step=a}\nDo it.\n```\n", "labs/t/lab.toml", lab).unwrap();
    let report = |check: &lab::Check| {
        let seen = if let Probe::Object(object) = check.probe() {
            object.observe(&responses)
        } else {
            Observation::File(None)
        };
        CheckReport::new(check, lab::judge(check, &seen))
    };
    let mut reports: Vec<CheckReport> = lab.steps[0].checks.iter().map(report).collect();

    let known_names = BTreeSet::from(["mailer-canary"]);
    let scene = Scene { responses: &responses.map(Arc::new), known_names: &known_names, find_container: &|_| None };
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
        ("/Name", json!("mailer-canary"), "", "The author's guess."),
        (arguments, json!(["sleep infinity"]), "executable file not found in $PATH", "the quotes made that one word"),
        (arguments, json!(["slep", "infinity"]), "executable file not found in $PATH", "no program called `slep`"),
        (arguments, json!(["sleep", "infinity", "--replicas", "2"]), "", "`--replicas` comes after the image"),
        (arguments, json!(["sleep", "infinty"]), "task: non-zero exit (1)", "(command: sleep infinty)"),
        ("/TaskTemplate/ContainerSpec/Image", json!("tools:2"), "No such image: tools:2", "no image `tools:2`"),
        ("/TaskTemplate/Placement", json!({ "Constraints": ["node.labels.disk == fast"] }), "", "`disk=ssd`"),
        (port, json!({ "PublishedPort": 80, "TargetPort": 9000 }), "", "The published port comes first"),
        (port, json!({ "PublishedPort": 9000, "TargetPort": 80, "PublishMode": "host" }), "", "in host mode"),
    ] {
        let found = diagnose(LAB, &[(pointer, value)], json!({ "State": "failed", "Err": error }));
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn the_fault_that_an_exercise_begins_with_is_not_given_away() {
    let given = "[[step.given]]\nkind = \"service\"\nname = \"mailer\"\nwords = \"`mailer` exists.\"\n[[step.wrong]]";
    let status = json!({ "State": "rejected", "Err": "No such image: tools:1" });
    assert_eq!(diagnose(&LAB.replace("[[step.wrong]]", given), &[], status), "The author's guess.");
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
