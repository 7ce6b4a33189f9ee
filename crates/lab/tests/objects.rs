//! Tests checks of swarm objects, their messages, and example answers.
#![allow(clippy::unwrap_used)]

use lab::report::CheckReport;
use lab::{HealthCheck, Object, Observation, Source, Status};
use serde_json::{Value, json};

fn source(rest: &str) -> Source {
    let head = "format_version = 1\ntitle = \"T\"\n[cluster]\nworkers = 1\n[[step]]\nid = \"a\"\nkind = \"exercise\"\n\
                hints = [\"h\"]\nsolution = \"docker service scale web=3\"\nreset = \"r\"\n[[step.check]]\nwords = \"w\"\n";
    Source {
        id: "t".into(),
        chapter_path: "c.md".into(),
        chapter: "```exercise {step=a}\nDo it.\n```\n".into(),
        lab_path: "labs/t/lab.toml".into(),
        lab: format!("{head}{rest}"),
    }
}

/// Evaluates a check on a swarm of one manager and one labelled worker, in which the service `web` has the given
/// constraint.
fn report(check: &str, constraint: &str) -> CheckReport {
    let lab = source(check).parse(false).unwrap();
    let check = &lab.steps[0].checks[0];
    let object = Object::of(check).unwrap();

    let response = |path: &&str| match *path {
        "/nodes" => json!([
            { "ID": "m", "Spec": { "Role": "manager" }, "Description": { "Hostname": "manager1" } },
            { "ID": "w", "Spec": { "Role": "worker", "Labels": { "disk": "ssd" } }, "Description": { "Hostname": "worker1" } },
        ]),
        "/services" => json!([{ "ID": "s", "Spec": { "Name": "web", "TaskTemplate": {
            "ContainerSpec": { "Image": "web:1@sha256:0", "Secrets": [{ "SecretID": "k" }] },
            "Placement": { "Constraints": [constraint] },
        } } }]),
        "/secrets" => json!([{ "ID": "k", "Spec": { "Name": "key" } }]),
        _ => json!([]),
    };

    let responses: Vec<Value> = object.sources().iter().map(response).collect();
    CheckReport::new(check, lab::judge(check, &object.observe(&responses)))
}

const WORKERS_ONLY: &str = "kind = \"service\"\nname = \"web\"\n\
                            expect = { image = \"web:1\", allowed_nodes = [\"worker1\"], allows_new_manager = false }\n";

#[test]
fn constraints_are_evaluated_not_counted() {
    for right in ["node.role==worker", "node.role != Manager", "node.labels.disk == ssd"] {
        assert_eq!(report(WORKERS_ONLY, right).status, Status::Pass, "{right}");
    }
    for wrong in ["node.role == manager", "node.hostname!=manager1", "node.labels.Disk==ssd", "node.colour!=red"] {
        assert_eq!(report(WORKERS_ONLY, wrong).status, Status::Fail, "{wrong}");
    }
}

#[test]
fn a_failure_names_only_what_is_wrong() {
    let wrong = report(WORKERS_ONLY, "node.hostname!=manager1");
    assert_eq!(wrong.expected, "may run on a newly joined manager: no");
    assert_eq!(wrong.seen, "may run on a newly joined manager: yes");
    assert_eq!(report("kind = \"service\"\nname = \"we\"\n", "").seen, "there is no service `we`");
    assert_eq!(
        report("kind = \"secret\"\nname = \"key\"\nexpect = { services = [] }\n", "").seen,
        "services that use it: web"
    );
}

#[test]
fn numbers_are_shown_in_their_unit() {
    let lab = source("kind = \"api\"\npath = \"/swarm\"\nexpect = 2592000000000000\nunit = \"nanoseconds\"\n")
        .parse(false)
        .unwrap();
    let result =
        lab::judge(&lab.steps[0].checks[0], &Observation::Response { status: 200, body: "3600000000000".into() });
    assert_eq!((result.expected.as_str(), result.seen.as_str()), ("30 days", "1 hour"));
}

#[test]
fn a_wrong_answer_must_fail_its_check_and_show_its_advice() {
    let text = format!(
        "{WORKERS_ONLY}[[step.wrong]]\nname = \"n\"\nrun = \"x\"\nfails = 1\nwhen = \"manager1\"\nsay = \"That is a manager.\"\n\
         [[step.survivor]]\nmutant = \"1: web=*\"\nreason = \"Any number will do.\"\n"
    );
    let examples = source(&text).examples().remove("a").unwrap();

    let objection = |constraint| examples.answers[0].objection(&[report(&text, constraint)]);
    assert_eq!(objection("node.role==manager"), None);
    assert_eq!(objection("node.role==worker").unwrap(), "this wrong answer passes the checks");
    assert!(objection("node.hostname!=manager1").unwrap().contains("isn't shown"));

    let mutants = examples.mutants(&source(&text).parse(false).unwrap().steps[0], &[]);
    assert_eq!(mutants[0].name, "1: web=3 -> web=4");
    assert_eq!(mutants[0].objection(&[report(&text, "node.role==worker")]), None);
}

#[test]
fn mistakes_in_objects_and_examples_are_named() {
    for (rest, wanted) in [
        ("kind = \"service\"\n", "has no `name`"),
        ("kind = \"service\"\nname = \"a\"\nexpect = { keeps_running = 1 }\n", "no `stable_for`"),
        ("kind = \"swarm\"\nweight = 0\n", "from 1 to 1000"),
        ("kind = \"swarm\"\n[[step.given]]\nkind = \"swarm\"\nwords = \"w\"\nweight = 2\n", "unknown key `weight`"),
        ("kind = \"swarm\"\nprohibition = 1\n", "`prohibition`"),
        (
            "kind = \"swarm\"\n[[step.given]]\nkind = \"swarm\"\nwords = \"w\"\nprohibition = true\n",
            "unknown key `prohibition`",
        ),
        ("kind = \"swarm\"\nexpect = { manager = [] }\n", "did you mean `managers`"),
        ("kind = \"swarm\"\n[[step.wrong]]\nname = \"n\"\nrun = \"x\"\nfails = 2\n", "from 1 to 1"),
        ("kind = \"swarm\"\n[[step.alternative]]\nname = \"n\"\nrun = \"worker9$ x\"\n", "unknown node `worker9`"),
    ] {
        let found = source(rest).parse(false).unwrap_err()[0].to_string();
        assert!(found.contains(wanted), "{found}");
    }
}

#[test]
fn a_rollback_counts_only_if_it_can_trigger() {
    let text = "kind = \"service\"\nname = \"web\"\nexpect = { bad_release = \"rolled back\" }\n";
    let lab = source(text).parse(false).unwrap();
    let check = &lab.steps[0].checks[0];

    for (action, ratio, health, status) in [
        ("rollback", 0.5, HealthCheck::Effective, Status::Pass),
        ("pause", 0.0, HealthCheck::Effective, Status::Fail),
        ("rollback", 1.0, HealthCheck::Effective, Status::Fail),
        ("rollback", 0.0, HealthCheck::PassesOnError, Status::Fail),
    ] {
        let update = json!({ "FailureAction": action, "MaxFailureRatio": ratio });
        let services = json!([{ "Spec": { "Name": "web", "UpdateConfig": update } }]);
        let observed = Object::of(check).unwrap().observe_with(&[services], health);
        assert_eq!(lab::judge(check, &observed).status, status, "{update} {health:?}");
    }
}

#[test]
fn a_riddle_shows_advice_but_no_value() {
    let text = "kind = \"file\"\npath = \"/port\"\nexpect = \"4789\"\nriddle = true\n\
                [[step.wrong]]\nname = \"n\"\nrun = \"x\"\nfails = 1\nwhen = \"7946\"\nsay = \"Gossip works.\"\n";
    let lab = source(text).parse(false).unwrap();
    let check = &lab.steps[0].checks[0];

    for (answer, hint) in [("7946", "w\n  why     Gossip works."), ("2377", "w")] {
        let result = lab::judge(check, &Observation::File(Some(answer.into())));
        assert_eq!(lab::state_hint(check, &result).unwrap(), hint);
        assert_eq!(lab::state_hint(check, &result.concealed(check)).unwrap(), hint);
    }
}

#[test]
fn only_a_declared_property_makes_a_spec_wrong() {
    let is_wrong = |kind: &str, expect: &str, observation: Observation| {
        let lab =
            source(&format!("kind = \"{kind}\"\nname = \"worker1\"\nexpect = {{ {expect} }}\n")).parse(false).unwrap();
        lab::has_wrong_spec(&lab.steps[0].checks[0], &observation)
    };
    let starting = |status| Observation::Response { status, body: json!({ "replicas": 3, "running": 1 }).to_string() };

    assert!(is_wrong("service", "replicas = 5, running = 5", starting(200)));
    assert!(!is_wrong("service", "replicas = 3, running = 3", starting(200)));
    assert!(!is_wrong("service", "replicas = 5", starting(503)), "there may soon be a leader");
    assert!(is_wrong("service", "running = 3", Observation::Missing(String::new())));
    assert!(!is_wrong("node", "role = \"worker\"", Observation::Missing(String::new())), "it may be joining");
}
