//! Static checks on every exercise of the book. `swarmlab verify` runs the example answers; these tests need no cluster.
#![allow(clippy::unwrap_used)]

use lab::{CheckResult, ExampleKind, Examples, Ran, Source, Status, Step, StepKind};
use lab_runner::content::Content;

fn sources() -> Vec<Source> {
    lab_runner::assignment::book(&Content::Folder(env!("CARGO_MANIFEST_DIR").into())).unwrap()
}

/// Returns every exercise, with a name to use in failure messages.
fn exercises() -> Vec<(String, Step, Examples)> {
    let mut all = Vec::new();
    for source in sources() {
        let mut examples = source.examples();
        for step in source.parse(false).unwrap().steps.into_iter().filter(|step| step.kind == StepKind::Exercise) {
            let listed = examples.remove(&step.id).unwrap();
            all.push((format!("{}/{}", source.id, step.id), step, listed));
        }
    }
    assert!(all.len() >= 83, "only {} exercises were found", all.len());
    all
}

#[test]
fn every_check_catches_a_wrong_answer_and_every_exercise_has_an_alternative() {
    let mut missing = Vec::new();

    for (name, step, examples) in exercises() {
        let kinds = || examples.answers.iter().map(|answer| &answer.kind);
        let catches = |number: &usize| {
            kinds().any(|kind| matches!(kind, ExampleKind::Wrong { fails, .. } if fails.contains(number)))
        };
        missing.extend((1..=step.checks.len()).filter(|number| !catches(number)).map(|n| format!("{name}: check {n}")));

        if !kinds().any(|kind| *kind == ExampleKind::Alternative) {
            missing.push(format!("{name}: an alternative"));
        }
    }
    assert_eq!(missing, [""; 0]);
}

#[test]
fn failure_messages_contain_no_jargon_and_no_solution() {
    let mut found = Vec::new();
    for (name, step, _) in exercises() {
        for check in step.checks.iter().filter(|check| !check.riddle) {
            let result = CheckResult::trouble(check, "");
            let raw_number = result.expected.split(|c: char| !c.is_ascii_digit()).any(|digits| digits.len() > 8);
            let jargon = ["matches /", "something that", "\"\""].iter().any(|text| result.expected.contains(text));
            let hint = lab::state_hint(check, &result).unwrap();
            if raw_number || jargon || step.solution.iter().any(|command| hint.contains(&command.line)) {
                found.push(format!("{name}: {hint}"));
            }
        }
    }
    assert_eq!(found, [""; 0]);
}

#[test]
fn conditions_that_hold_from_the_start_earn_less_than_half() {
    for source in sources() {
        let weights = source.weights();
        let steps = source.parse(false).unwrap().steps;

        // The goal of the capstone's last exercise is that everything still holds.
        for step in steps.iter().filter(|step| step.kind == StepKind::Exercise && step.id != "handover") {
            let weighted = step.checks.iter().zip(&weights[&step.id]);
            let side: u32 = weighted.filter(|(check, _)| check.always.is_some()).map(|(_, weight)| weight).sum();
            assert!(2 * side < weights[&step.id].iter().sum(), "{}/{}", source.id, step.id);
        }
    }
}

#[test]
fn every_exercise_that_forbids_something_has_a_prohibition() {
    const PHRASES: [&str; 8] =
        ["without ", "don't ", "keep ", "leave ", "must stay", "must remain", "must still", "must not"];
    // In these, the phrase is part of the goal or of an explanation.
    const GOALS: [&str; 6] = [
        "chapter-3/restart-never",
        "chapter-3/workers-only",
        "chapter-4/database",
        "chapter-13/share",
        "chapter-15/migrate",
        "chapter-15/ledger",
    ];

    let mut unmarked = Vec::new();
    for (name, step, _) in exercises() {
        let text = step.task.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" ");
        if PHRASES.iter().any(|phrase| text.contains(phrase)) && !step.checks.iter().any(lab::Check::is_prohibition) {
            unmarked.push(name);
        }
    }
    assert_eq!(unmarked, GOALS);
}

#[test]
fn every_riddle_has_advice_for_a_wrong_answer() {
    for (name, step, _) in exercises() {
        for check in step.checks.iter().filter(|check| check.riddle) {
            let result = lab::judge(check, &lab::Observation::Missing("something else".to_owned()));
            let hint = lab::state_hint(check, &result.concealed(check)).unwrap();
            assert!(lab::HintParts::of(&hint).advice.is_some(), "{name}: {hint}");
        }
    }
}

#[test]
fn downtime_counts_even_if_a_later_request_fails_too() {
    let source = sources().into_iter().find(|source| source.id == "chapter-9").unwrap();
    let step = source.parse(false).unwrap().steps.into_iter().find(|step| step.id == "alone").unwrap();

    for (log, status) in [
        ("22x3333333333", Status::Pass),
        ("22x33333x3333333333", Status::Pass),
        ("22x33333", Status::Fail),
        ("2x23333333333", Status::Fail),
        ("223x3333333333", Status::Fail),
    ] {
        let ran = Ran { exit: 0, stdout: log.into(), stderr: String::new(), timed_out: false };
        assert_eq!(lab::judge(&step.checks[0], &lab::Observation::Output(vec![ran])).status, status, "{log}");
    }
}

#[test]
fn every_chapter_has_current_starting_states() {
    let content = Content::Folder(env!("CARGO_MANIFEST_DIR").into());
    for (_, lab) in content.all().unwrap() {
        let states = lab_runner::states::States::of(&content, &lab);
        assert!(states.has(&lab.steps[0]), "run `swarmlab record {}`", lab.id);
    }
}

/// Runs the check with this number, counting from 1, on each text in `/root/{file}`.
fn assert_verdicts(exercise: &str, number: usize, file: &str, right: &[&str], wrong: &[&str]) {
    let (chapter, step) = exercise.split_once('/').unwrap();
    let lab = sources().into_iter().find(|source| source.id == chapter).unwrap().parse(false).unwrap();
    let check = &lab.step(step).unwrap().checks[number - 1];
    let lab::Probe::Command { run, .. } = check.probe() else { panic!("{} runs no command", check.id) };
    let home = tempfile::tempdir().unwrap();

    for (texts, status) in [(right, Status::Pass), (wrong, Status::Fail), (&[""], Status::Fail)] {
        for text in texts.iter().flat_map(|text| [(*text).to_owned(), format!("{text}\n\n").replace('\n', "\r\n")]) {
            std::fs::write(home.path().join(file), &text).unwrap();
            let script = run.replace("/root/", "./");
            let output = std::process::Command::new("sh").args(["-c", &script]).current_dir(&home).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stderr), "");

            let stdout = String::from_utf8(output.stdout).unwrap();
            let ran = Ran { exit: output.status.code().unwrap(), stdout, stderr: String::new(), timed_out: false };
            assert_eq!(
                lab::judge(check, &lab::Observation::Output(vec![ran])).status,
                status,
                "{}: {text:?}",
                check.id
            );
        }
    }
}

#[test]
fn a_short_answer_counts_however_it_was_typed() {
    let right = ["4789\n4\n3", "4789/tcp 4789/udp 4 3", "Worker1: 4789; worker2 knows 4, and 3 answer"];
    assert_verdicts("chapter-6/which", 1, "closed", &right, &["4789 3 4", "4789 worker4 3", "7946 4 3\n4789 4 3"]);
    assert_verdicts("chapter-13/who", 1, "night", &["\u{feff}0\u{a0}"], &["10", "0\n1"]);
    assert_verdicts("chapter-16/slow", 1, "slow", &[" Worker4"], &["worker1", "worker4 worker3"]);
}

#[test]
fn a_log_line_counts_with_any_prefix_that_shows_the_task_and_node() {
    let right = [
        "shop_web.2@worker1    | GET /gift-cards \x1b[01;31m\x1b[K404\x1b[m\x1b[K",
        "12:abcdefghijklmnopqrstuvwxy.2.abcdefghijkl@abcdefghijklmnopqrstuvwxy | GET /gift-cards 404",
    ];
    let both = ["\n", " "].map(|between| format!("GET /order/4711 404{between}GET /gift-cards 404"));
    let both = both.each_ref().map(String::as_str);
    assert_verdicts("chapter-13/missing", 1, "missing", &right, &both);
    assert_verdicts("chapter-13/missing", 2, "missing", &right, &["GET /gift-cards 404"]);
}

#[test]
fn an_event_counts_in_any_format_that_shows_the_replicas() {
    let right = [
        "service update x (name=shop_stock, replicas.new=1, replicas.old=0)",
        "map[name:shop_stock replicas.new:0 replicas.old:1]",
        "{\n  \"name\": \"shop_stock\",\n  \"replicas.new\": \"0\"\n}",
        "NAME\tREPLICAS\nshop_stock\t0",
        "shop_stock: 1->0",
        "replicas.new=0",
    ];
    let wrong = [
        "0",
        "service update x (name=shop_web, replicas.new=0, replicas.old=6)",
        "service update x (name=shop_stock, replicas.new=10, replicas.old=1)",
        "container die x (com.docker.swarm.service.name=shop_stock, exitCode=0, image=swarmlab/web:1.0)",
        "shop_stock replicated 0/1",
    ];
    assert_verdicts("chapter-13/who", 2, "night-event", &right, &wrong);
}

#[test]
fn latencies_count_in_any_format_that_compares_the_workers() {
    for row in [
        r#"{instance="10.0.9.3:80", node="NODE"} => VALUE @[1700000000.5]"#,
        "up{node=\"NODE\"} => 1 @[1]\n{node=\"NODE\"} => VALUE @[2]",
        r#"{"metric":{"node":"NODE"},"value":[1700000000.5,"VALUE"]},"#,
        "{\n \"metric\": {\n  \"node\": \"NODE\"\n },\n \"value\": [\n  1.5,\n  \"VALUE\"\n ]\n},",
        "NODE,VALUE",
        "VALUEs\tNODE",
    ] {
        let table = |values: &[&str]| {
            let rows = ["worker3", "worker2", "worker1"].iter().zip(values);
            rows.map(|(node, value)| row.replace("NODE", node).replace("VALUE", value) + "\n").collect::<String>()
        };
        let wrong: [&str; 3] = [&table(&["0.1", "0.4", "0.1"]), &table(&["1", "1", "1"]), &table(&["0.4"])];
        assert_verdicts("chapter-13/which", 4, "latency", &[&table(&["0.48", "9e-03", "NaN"])], &wrong);
    }
}

#[test]
fn any_part_of_a_ping_counts_that_shows_the_slow_workers_delay() {
    let right = [
        "64 bytes from 10.77.0.17: icmp_seq=1 ttl=64 time=300 ms",
        "--- worker4 ping statistics ---\nrtt min/avg/max/mdev = 300.1/300.2/300.3/0.1 ms",
        "worker3\ntime=0.1 ms\nWORKER4\ntime=1200 ms",
        "worker3 0.412\nworker4 300.412",
    ];
    let wrong = [
        "worker4",
        "64 bytes from worker4: time=0.400 ms",
        "worker4\n64 bytes from worker1 (10.77.0.14): time=300 ms",
        "--- worker4 ping statistics ---\n3 packets transmitted, 0 received, 100% packet loss, time 2003ms",
    ];
    assert_verdicts("chapter-16/slow", 2, "slow-ping", &right, &wrong);
}

fn incidents() -> lab_incident::Library {
    lab_runner::incidents::Incidents::of(&Content::Folder(env!("CARGO_MANIFEST_DIR").into())).unwrap().library
}

#[test]
fn the_shop_has_enough_causes_and_all_make_valid_labs() {
    let library = incidents();
    assert_eq!([library.validate(), library.easy_recipes()].concat(), []);
    assert!(library.causes().len() >= 30);
    assert_eq!(library.areas(), ["scheduling", "releases", "tasks", "networks", "data", "nodes"]);
}

#[test]
fn every_cause_names_a_sitting_of_the_book() {
    let labs = lab_runner::outline::outline(&Content::Folder(env!("CARGO_MANIFEST_DIR").into())).unwrap();
    let sittings = Vec::from_iter(labs.iter().flat_map(|lab| &lab.sittings));
    for cause in incidents().causes() {
        assert!(sittings.iter().any(|sitting| Some(&sitting.number) == cause.sitting.as_ref()), "{}", cause.name);
    }
}
