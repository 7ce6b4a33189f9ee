//! Tests that a lab's answers and scripts are inlined, and that errors point into the files that the author wrote.
#![allow(clippy::unwrap_used)]

use std::io::ErrorKind;

use lab::{Diagnostic, Source};

const CHAPTER: &str = "```exercise {step=brew}\nBrew.\n```\n```console {step=pour}\nmanager1$ pour\n```\n";
const LAB: &str = r#"format_version = 1
title = "Tea"
[cluster]
[[step]]
id = "brew"
kind = "exercise"
hints = ["Use water."]
solution = "brew"
reset = "empty"
[[step.check]]
kind = "command"
script = "checks/pot.sh"
words = "The pot is full."
[[step]]
id = "pour"
timeout = "5s""#;
const SCRIPT: &str = r#"script = "checks/pot.sh""#;
const ANSWERS: &str = r#"format_version = 1
[[step]]
id = "brew"
[[step.wrong]]
name = "cold"
run = "soak"
fails = 1
[[step.alternative]]
name = "in a cup"
run = "steep""#;

fn source(lab: &str) -> Source {
    Source {
        id: "tea".into(),
        chapter_path: "tea.md".into(),
        chapter: CHAPTER.into(),
        lab_path: "labs/tea/lab.toml".into(),
        lab: lab.into(),
    }
}

fn assemble(lab: &str, answers: Option<&str>) -> Result<Source, Vec<Diagnostic>> {
    source(lab).assemble(&|path| match (path, answers) {
        ("tea/answers.toml", Some(answers)) => Ok(answers.to_owned()),
        ("tea/checks/pot.sh", _) => Ok("# shellcheck shell=sh\r\n\r\ncat \"pot\" \\\r\n lid\r\n".to_owned()),
        ("tea/checks/writes.sh", _) => Ok("rm pot".to_owned()),
        ("tea/checks/long.sh", _) => Ok("true\n".repeat(1000)),
        ("checks/shared.sh", _) => Ok("echo \"$@\" @cup@ a@b @cup@".to_owned()),
        _ => Err(ErrorKind::NotFound.into()),
    })
}

fn first_error(lab: &str, answers: &str) -> String {
    assemble(lab, Some(answers)).and_then(|source| source.parse(false)).unwrap_err()[0].to_string()
}

/// Handouts remove answers by their keys in a step, so they must end up there and nowhere else.
#[test]
fn an_assembled_lab_equals_its_single_file_layout() {
    let examples = &ANSWERS[ANSWERS.find("[[step.wrong]]").unwrap()..];
    let single =
        LAB.replace(SCRIPT, "run = '''\ncat \"pot\" \\\n lid\n'''").replace("full.\"", &format!("full.\"\n{examples}"));
    assert_eq!(assemble(&single, None).unwrap().lab, single);

    for line_ending in ["\n", "\r\n"] {
        let assembled = assemble(&LAB.replace('\n', line_ending), Some(&ANSWERS.replace('\n', line_ending))).unwrap();
        assert_eq!(assembled.lab.parse::<toml::Table>().unwrap(), single.parse().unwrap());
        assert_eq!(assembled.examples()["brew"].answers.len(), 2);
    }
}

#[test]
fn a_shared_script_gets_its_values() {
    let lab = LAB.replace(SCRIPT, "script = { file = '../checks/shared.sh', cup = 'mug' }");
    assert!(assemble(&lab, None).unwrap().lab.contains(r#"run = "echo \"$@\" mug a@b mug""#));
}

#[test]
fn a_bad_script_is_reported_at_its_check() {
    for (script, message) in [
        ("script = 'checks/gone.sh'", "cannot read the script `checks/gone.sh`"),
        ("script = '/checks/pot.sh'", "invalid script path"),
        ("script = '../../checks/pot.sh'", "invalid script path"),
        ("script = 'checks/../../pot.sh'", "invalid script path"),
        ("script = 'fixtures/pot.sh'", "invalid script path"),
        ("script = 'checks/writes.sh'", "may modify the lab"),
        ("script = 'checks/long.sh'", "too long"),
        ("script = '../checks/shared.sh'", "needs a value for `@cup@`"),
        ("script = { file = 'checks/pot.sh', cup = 'mug' }", "has no placeholder `@cup@`"),
        ("script = {}", "has no `file`"),
        ("script.file = 'checks/pot.sh'", "invalid `script`"),
        ("script = 'checks/pot.sh'\nrun = 'true'", "both `run` and `script`"),
    ] {
        let error = first_error(&LAB.replace(SCRIPT, script), ANSWERS);
        assert!(error.starts_with("labs/tea/lab.toml:12: ") && error.contains(message), "{script}: {error}");
    }
}

#[test]
fn errors_name_the_file_and_line_that_the_author_wrote() {
    for (valid, invalid, start) in [
        ("version = 1", "version = 2", "1: unsupported `format_version`"),
        ("\"brew\"", "\"brow\"", "2: the step `brow` has no [[step]]"),
        ("\"brew\"", "\"brew\"\nsurvivor = [{}]", "4: `survivor`"),
        ("step.wrong", "step.check", "4: unknown key `check`"),
        ("fails = 1", "fails = 2", "7: `fails`"),
        ("fails = 1", "fails =", "7: invalid TOML"),
    ] {
        let error = first_error(LAB, &ANSWERS.replace(valid, invalid));
        assert!(error.starts_with(&format!("labs/tea/answers.toml:{start}")), "{error}");
    }

    let below_the_answers = first_error(&LAB.replace("5s", "soon"), ANSWERS);
    assert!(below_the_answers.starts_with("labs/tea/lab.toml:16: `timeout`"), "{below_the_answers}");
}

#[test]
fn a_script_is_refused_in_a_lab_that_was_not_assembled() {
    assert!(source(LAB).parse(false).unwrap_err()[0].found.contains("has a `script`"));
}
