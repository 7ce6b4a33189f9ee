//! Compares made-up clusters with the states in `states-1.toml`.
#![allow(clippy::unwrap_used)]

use super::record::Traced;
use super::*;

/// The exercise `release` needs `open`, but not `aside`.
fn lab() -> Lab {
    let demo = |id: &str| format!("```console {{step={id}}}\nmanager1$ true\n```\n");
    let chapter =
        [demo("open"), demo("aside"), "```exercise {step=release}\nDo it.\n```\n".into(), demo("later")].concat();
    let file = r#"format_version = 1
        title = "T"
        cluster = { managers = 1, workers = 0 }
        step = [
          { id = "open" },
          { id = "aside" },
          { id = "release", kind = "exercise", needs = ["open"], solution = "s", reset = "r", hints = ["h"], check = [{ kind = "command", run = "true", words = "w" }] },
          { id = "later" },
        ]"#;
    lab::parse("c.md", &chapter, "labs/t/lab.toml", file).unwrap()
}

fn states() -> States {
    toml::from_str(include_str!("states-1.toml")).unwrap()
}

fn facts(pairs: &[(&str, &str)]) -> Facts {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Returns what is said about a lab that was prepared for `release`, and then got `changes`.
fn said(stage: Stage, changes: &[(&str, &str)], unknown: &[&str]) -> String {
    let lab = lab();
    let mut seen = Survey {
        facts: states().after(lab.steps[..1].iter()),
        unknown: unknown.iter().map(|&part| part.into()).collect(),
    };
    seen.facts.extend(facts(changes));
    Vec::from_iter(states().differences(&seen, &lab, &lab.steps[2], stage).iter().map(Difference::to_string)).join(" ")
}

#[test]
fn what_a_step_does_not_depend_on_is_no_difference() {
    for change in [
        ("secret word", "yes"),
        ("service mine", "yes"),
        ("volume scratch", ""),
        ("file manager1:/root/key: content", "1f"),
    ] {
        assert_eq!(said(Stage::Before, &[change], &[]), "", "{change:?}");
    }
}

#[test]
fn a_difference_is_named_once_and_only_if_it_was_seen() {
    let removed = [("service shop", ""), ("service shop: image", "")];
    assert_eq!(said(Stage::During, &removed, &[]), "The service `shop` is missing.");
    assert_eq!(said(Stage::During, &removed, &["service"]), "");
    assert_eq!(said(Stage::During, &[("file manager1:/root/key", "")], &[]), "`/root/key` on manager1 is missing.");
    assert_eq!(
        said(Stage::During, &[("config menu", "yes")], &[]),
        "The config `menu` exists, which this step doesn't expect."
    );
    assert_eq!(said(Stage::During, &[("faults of links", "1")], &[]), "Network faults: 1 instead of none.");
}

#[test]
fn an_attempt_is_no_difference_but_a_later_steps_setting_is() {
    let attempt = [("service shop: image", "typo"), ("service shop: replicas", "4")];
    assert_eq!(said(Stage::During, &attempt, &[]), "");
    assert!(said(Stage::Before, &attempt, &[]).contains("`typo` instead of `web:1`"));
    assert_eq!(
        said(Stage::During, &[("service shop: replicas", "1")], &[]),
        "The service `shop` is scaled to 1 instead of 3."
    );
}

#[test]
fn only_what_two_runs_share_is_required() {
    let trace = |container: &str, port: &str| {
        let facts = facts(&[(container, "running"), ("service shop", "yes"), ("service shop: published ports", port)]);
        Trace { start: Facts::new(), steps: vec![Traced { id: "open".into(), holds: vec![port.into()], facts }] }
    };
    let states = states().recorded_again(&lab(), &[trace("container calm_owl", "1"), trace("container bold_elk", "2")]);

    assert_eq!(states.steps[0].changes, facts(&[("service shop", "yes"), ("service shop: published ports", VARIES)]));
    assert!(states.steps[0].holds.is_empty() && states.describe(&lab()));
    assert_eq!(toml::from_str::<States>(&states.to_toml()).unwrap(), states);
}

#[test]
fn any_key_can_be_described() {
    let mut random = fastrand::Rng::with_seed(72);
    let parts = ["file", "service", " ", ": ", ":/root/", "content", "차", ""];
    for _ in 0..2000 {
        let key: String = (0..6).map(|_| random.choice(parts).unwrap()).collect();
        assert!(key.starts_with(Key::of(&key).object));
        assert!(Difference { key, recorded: "a".into(), seen: String::new() }.to_string().ends_with('.'));
    }
}
