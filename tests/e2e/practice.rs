//! Incidents, as a learner, an author and a teacher meet them. The gate `incidents_are_proven` tries all of the shop's.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::support::{Account, users};

const PAGE: &str = include_str!("../../book/src/own-incidents.md");
const REPAIR: &str = "shell manager1 -- docker node update --availability active worker1";
/// An incident of the shop in which `worker1` has lost the label `backup`. Codes must keep their meaning.
pub const LABEL_REMOVED: &str = "W1Z-41QM";

/// Returns an account that is in a book with the page's cause and application.
fn author() -> Account {
    let mut account = Account::new(users().pop().unwrap());
    account.expect("new course", 0, &[]);
    account.cwd = account.home.join("course");

    let blocks = PAGE.split("```toml\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    for (path, text) in ["causes/paused.toml", "application.toml"].into_iter().zip(blocks) {
        account.write(format!("course/labs/incidents/{path}"), text);
    }
    account
}

fn code_in(output: &str) -> &str {
    &output.split_once("Incident ").unwrap().1[..8]
}

fn record(account: &Account) -> Value {
    serde_json::from_str(&account.expect("practice --record --format json", 0, &[])).unwrap()
}

#[test]
fn nothing_names_the_cause_until_the_shop_is_repaired() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    let mut shown = account.expect(&format!("practice {LABEL_REMOVED}"), 0, &["Nobody can check out", "level 1"]);
    shown += &account.expect("status", 0, &["orders since the ticket: 0 confirmed"]);
    shown += &account.expect("status --format json", 0, &[LABEL_REMOVED]);
    shown += &account.expect("fault ls", 0, &["find out"]);
    shown += &account.expect("fault heal", 0, &[]);
    shown += &account.expect("check", 1, &["not yet: The trouble in the ticket is over"]);
    shown += &account.expect("hint", 0, &["Hint 1 of 3"]);
    shown += &account.expect("practice --debrief", 2, &["isn't solved yet"]);
    shown += &account.expect("practice --record", 0, &["0 of"]);
    for word in ["label", "constraints", "pending", "suitable", "backup"] {
        assert!(!shown.to_lowercase().contains(word), "{word}: {shown}");
    }

    // The incident waits for its learner.
    account.expect("stop", 0, &[]);
    account.expect("practice", 0, &[LABEL_REMOVED]);

    // This serves the customers, but the next deployment would undo it.
    let by_hand = "--constraint-rm 'node.labels.backup == true' --constraint-add node.hostname==worker1";
    account.expect_on_manager(&format!("docker service update --quiet {by_hand} leaves_orders"), "leaves_orders");
    account.expect_on_manager("curl -s localhost/status | grep -o '\"succeed\"'", "\"succeed\"");
    account.expect("check", 1, &["not yet: The repair survives tonight's deployment"]);

    account.expect_on_manager("sed -i 's/node.labels.backup == true/node.hostname==worker1/' leaves.yml", "");
    account.expect("check --wait", 0, &[]);
    let debrief =
        ["without help", "A label that a constraint needs", "constraints not satisfied on 5 nodes", "start 4.1"];
    account.expect("practice --debrief", 0, &debrief);
    assert_eq!(record(&account)["alone"], 1);
    account.expect("check", 0, &[]);
    account.expect("stop --discard", 0, &[]);

    // The tests of one user share a cache.
    let mut uninstall = account.command(&["disk", "rm", "--all", "--yes"]);
    let done = uninstall.env("XDG_CACHE_HOME", account.home.join("cache")).output().unwrap();
    assert!(!account.home.join(".local/state/swarmlab").exists(), "{done:?}");
}

#[test]
fn help_and_repetition_dont_count_and_the_record_moves_with_the_work() {
    needs!(Namespaces);
    let account = author();
    let first = account.expect("practice", 0, &["The site has been down"]);
    account.expect("solve", 0, &["swarmlab made the repair", "no suitable node"]);

    // Neither a reset nor the same code turns a shown repair into the learner's own.
    account.expect("reset --yes", 0, &[]);
    account.expect(REPAIR, 0, &[]);
    account.expect("check --wait", 0, &[]);
    account.expect(&format!("practice {}", code_in(&first).to_lowercase()), 0, &[code_in(&first)]);
    account.expect(REPAIR, 0, &[]);
    account.expect("check --wait", 0, &[]);
    account.expect("practice --debrief", 0, &["You had had it before"]);
    account.expect("practice --record", 0, &["0 of 1 cause", "missed", "comes back within a day"]);

    let next = account.expect("practice", 0, &[]);
    assert_ne!(code_in(&next), code_in(&first));
    account.expect(REPAIR, 0, &[]);
    account.expect("check --wait", 0, &[]);
    account.expect("work export ../work.json", 0, &[]);
    account.expect("stop --discard", 0, &[]);

    let elsewhere = author();
    elsewhere.write("work.json", fs::read(account.home.join("work.json")).unwrap());
    elsewhere.expect("work import ../work.json --yes", 0, &[]);
    assert_eq!((record(&elsewhere), &record(&account)["alone"]), (record(&account), &1.into()));
}

#[test]
fn a_class_gets_incidents_of_the_shop() {
    needs!(Namespaces);
    let account = Account::new(users().pop().unwrap());
    account.expect("class new hw --incidents tasks", 0, &[]);
    account.write("hw/roster.csv", "id\nada\nbob\n");
    account.write("hw/secret.txt", "7".repeat(64));
    account.expect("class handout hw", 0, &["incident-1, for ada", "incident-1, for bob"]);
}

#[test]
fn a_wrong_request_says_what_to_do() {
    let account = Account::new(users().pop().unwrap());
    account.expect("practice W1Z-41QN", 2, &["typing mistake"]);
    account.expect("practice --level 4", 2, &["1, 2 or 3"]);
    account.expect("practice --debrief", 2, &["run `swarmlab practice`"]);
    account.expect("class new hw --incidents netwroks", 2, &["networks"]);
    account.expect("class new hw --incidents data,data", 2, &["twice"]);
    assert!(!account.home.join("hw").exists());
}

#[test]
fn the_proof_accepts_the_pages_example_and_finds_a_weak_check() {
    needs!(Namespaces);
    let account = author();
    account.expect("verify incidents --jobs 8", 0, &["8 of 8 trials"]);

    let path = account.cwd.join("labs/incidents/application.toml");
    account.write(&path, fs::read_to_string(&path).unwrap().replace("allows_new_manager = false, ", ""));
    account.expect("verify incidents --only blind", 1, &["blind: no-constraints", "all checks pass"]);
}

#[test]
fn each_student_gets_a_proven_draw_and_a_copied_answer_fails() {
    needs!(Namespaces, Time);
    let mut account = author();
    let paused = fs::read_to_string(account.cwd.join("labs/incidents/causes/paused.toml")).unwrap();
    for (name, number, set_up, repair) in [
        ("paused", "1", "--constraint-add node.id==none", "--constraint-rm node.id==none"),
        ("scaled", "2", "--replicas 0", "--replicas 1"),
    ] {
        let cause = paused
            .replace("number = 1", &format!("number = {number}"))
            .replace("node update --availability @place@ worker1", &format!("service update -d {set_up} @site@"))
            .replace("node update --availability active worker1", &format!("service update -d {repair} @site@"));
        account.write(format!("course/labs/incidents/causes/{name}.toml"), cause);
    }
    account.expect("class new ../hw --incidents scheduling", 0, &["can find its cause"]);

    account.cwd = account.home.clone();
    account.write("hw/secret.txt", "7".repeat(64));
    account.write("hw/roster.csv", "id\nada\nbob\ncy\n");
    refuses_a_draw_that_doesnt_work(&account);
    account.expect("class handout hw", 0, &["incident-1, for ada", "for cy"]);

    let files = ["ada", "bob", "cy"].map(|id| account.home.join(format!("hw/handout/{id}/exercises/incident-1")));
    let labs = files.map(|dir| fs::read_to_string(dir.join("lab.toml")).unwrap());
    assert_eq!(BTreeSet::from_iter(&labs).len(), 3);
    let sheet = fs::read_to_string(account.home.join("hw/handout/ada/sheet.md")).unwrap();
    for word in ["node.id", "--replicas", "paused", "scaled", "scheduling", "pending"] {
        assert!(labs.iter().chain([&sheet]).all(|text| !text.contains(word)), "{word}");
    }

    // Bob hands in Ada's answer, and Cy gives up the port.
    let answer = solve_as(&mut account, "ada", false);
    account.write("hw/in/ada.md", &answer);
    account.write("hw/in/bob.md", answer.replace("`ada`", "`bob`").replace(": ada", ": bob"));
    let wrong = solve_as(&mut account, "cy", true);
    account.write("hw/in/cy.md", wrong);
    account.expect("grade hw/in --trusted", 1, &["1 solved"]);

    let grades: Value = serde_json::from_slice(&fs::read(account.home.join("hw/grades/grades.json")).unwrap()).unwrap();
    let points = [0, 1, 2].map(|index| grades["grades"][index]["points"].as_f64());
    assert_eq!(points, [Some(5.0), Some(0.0), Some(2.5)], "{grades:#}");

    // What wasn't tried isn't reported as failed.
    let report = fs::read_to_string(account.home.join("hw/grades/students/bob.md")).unwrap();
    assert!(report.matches("- ✗").count() == 1 && report.contains("Not checked, because"), "{report}");
}

fn refuses_a_draw_that_doesnt_work(account: &Account) {
    let paths =
        ["paused", "scaled"].map(|key| account.home.join(format!("hw/exercises/incident-1/draws/{key}/lab.toml")));
    let texts = paths.each_ref().map(|path| fs::read_to_string(path).unwrap());
    for (path, text) in paths.iter().zip(&texts) {
        account.write(path, text.replace("docker service create", "docker service craete"));
    }
    account.expect("class handout hw --student ada", 2, &["ed` didn't work", "nothing was handed out", "[variant]"]);
    assert!(!account.home.join("hw/handout/ada").exists());

    for (path, text) in paths.iter().zip(&texts) {
        account.write(path, text);
    }
}

/// Brings the site back, whichever the cause is, and returns the sheet.
fn solve_as(account: &mut Account, student: &str, drops_port: bool) -> String {
    account.cwd = account.home.join("hw/handout").join(student);
    account.expect("start", 0, &["The site has been down"]);
    account.expect("fault ls", 0, &["find out"]);
    account.expect("check", 1, &[]);

    let listed = account.expect("shell manager1 -- docker service ls --format {{.Name}}:{{.Replicas}}", 0, &[]);
    let (name, replicas) = listed.trim().split_once(':').unwrap();
    let update =
        |options: &str| account.expect(&format!("shell manager1 -- docker service update -q {options} {name}"), 0, &[]);
    update(if replicas.ends_with("/0") { "--replicas 1" } else { "--constraint-rm node.id==none" });
    account.expect("check --wait", 0, &[]);
    if drops_port {
        update("--publish-rm 80");
    }

    account.expect(&format!("submit --student {student} --yes --no-replay"), 0, &[]);
    account.expect("stop --discard", 0, &[]);
    let sheet = fs::read_to_string(account.cwd.join("sheet.md")).unwrap();
    account.cwd = account.home.clone();
    sheet
}

/// Returns a teacher whose assignment has one exercise, which is set up by `demo`.
fn teacher_with(demo: &str, cluster: &str, step: &str) -> Account {
    let account = Account::new(users().pop().unwrap());
    account.write("hw/assignment.toml", "format_version = 1\nid = 'hw'\ntitle = 'A'\nexercise = [{ from = 'x/fix' }]");
    account.write(
        "hw/exercises/x/chapter.md",
        format!("# X\n\n```console {{step=night}}\n{demo}\n```\n\n```exercise {{step=fix}}\nFix it.\n```\n"),
    );
    account.write(
        "hw/exercises/x/lab.toml",
        format!(
            "format_version = 1\ntitle = 'X'\ncluster = {{ {cluster} }}\n[[step]]\nid = 'night'\n[[step]]\nid = 'fix'\n\
             kind = 'exercise'\nhints = ['Look.']\nsolution = ['manager1$ touch /root/fixed']\nreset = ['manager1$ true']\n{step}"
        ),
    );
    account
}

#[test]
fn a_random_fault_strikes_the_same_node_every_time_and_a_sealed_script_stays_sealed() {
    needs!(Namespaces);
    let demo = "manager1$ sh /lab/night.sh\nlab$ swarmlab fault kill worker1,worker2,worker3,worker4 --any";
    let check = "check = [{ kind = 'command', run = 'ls /root/fixed', words = 'It is fixed.' }]";
    let mut account = teacher_with(demo, "managers = 1, workers = 4", check);
    account.write("hw/exercises/x/fixtures/night.sh", "#!/bin/sh\n# swarmlab: sealed\necho rooibos >/root/cause\n");
    account.expect("class handout hw", 0, &[]);

    account.cwd = account.home.join("hw/handout/hw");
    assert!(!fs::read_to_string(account.cwd.join("exercises/x/fixtures/night.sh")).unwrap().contains("rooibos"));
    let is_off = |node: &&str| !account.command(&["shell", node, "--", "true"]).output().unwrap().status.success();
    let struck = BTreeSet::from_iter((0..5).map(|_| {
        account.expect("start --fresh --yes", 0, &[]);
        account.expect_on_manager("cat cause", "rooibos");
        ["worker1", "worker2", "worker3", "worker4"].into_iter().find(is_off).unwrap()
    }));
    assert_eq!(struck.len(), 1);
    account.expect("stop --discard", 0, &[]);
}

#[test]
fn a_task_that_dies_every_few_seconds_doesnt_keep_running() {
    needs!(Namespaces);
    let demo =
        "manager1$ docker service create -d --name till --restart-delay 0s swarmlab/tools:1.0 sleep 5 >/dev/null";
    let check = "check = [{ kind = 'service', name = 'till', expect = { keeps_running = 1 }, words = 'It keeps running.', \
                 eventually = { timeout = '20s', stable_for = '1s' } }]";
    let mut account = teacher_with(demo, "managers = 1, workers = 0", check);
    account.expect("class handout hw", 0, &[]);

    account.cwd = account.home.join("hw/handout/hw");
    account.expect("start", 0, &[]);
    account.expect_on_manager("docker service ps till | grep -q Complete && echo died", "died");
    for _ in 0..2 {
        account.expect("check", 1, &["not yet: It keeps running."]);
    }

    // The task keeps its timestamps through the break, which is longer than any of its lives.
    account.expect("stop", 0, &[]);
    std::thread::sleep(std::time::Duration::from_secs(10));
    account.expect("start", 0, &[]);
    account.expect("check", 1, &["not yet: It keeps running."]);

    account.expect_on_manager("docker service update -d --args 'sleep infinity' till", "till");
    account.expect("check --wait", 0, &[]);
    account.expect("stop --discard", 0, &[]);
}

#[test]
fn the_commands_that_class_new_prints_name_the_authors_book() {
    let account = Account::new(users().pop().unwrap());
    account.expect("new pack", 0, &[]);
    let printed = account.expect("class new exam --labs pack --chapters first-lab", 0, &[]);
    let next = printed.lines().find_map(|line| line.split_once("hand it out  swarmlab ")).unwrap().1;
    account.expect(next, 0, &[]);
}
