//! Checks that every step of the book declares the features and images that its commands and stack files use, and that
//! it depends neither on a program that a machine may lack nor on the letters of a random ID.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use lab::{LAB_NODE, Lab, Probe, Step, StepKind};
use lab_runner::answer::borrowed;
use lab_runner::content::Content;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// Text in a command or stack file, and the feature that it uses.
const USES: [(&str, &str); 4] = [
    ("fault delay", "delay"),
    ("--opt encrypted", "encryption"),
    ("encrypted: ", "encryption"),
    ("--user ", "user-ids"),
];
/// The outside images that stay root. All others switch to a user of their own.
const ROOT_IMAGES: [&str; 1] = ["traefik:v3"];

fn labs() -> Vec<Lab> {
    Content::Folder(ROOT.into()).all().unwrap().into_iter().map(|(_, lab)| lab).collect()
}

/// Returns a step's commands, and the files in `/lab` that they run or deploy.
fn source(lab: &Lab, step: &Step) -> String {
    let mut text = String::new();
    for command in step.commands_to_run().iter().filter(|command| !command.line.starts_with("cat /lab/")) {
        text += &command.line;
        for name in command.line.split_whitespace().filter_map(|word| word.strip_prefix("/lab/")) {
            // The name may be that of a directory.
            text += &fs::read_to_string(format!("{ROOT}/labs/{}/fixtures/{name}", lab.id)).unwrap_or_default();
        }
    }
    text
}

fn used_features(source: &str, images: &BTreeSet<&str>) -> Vec<String> {
    let uses = USES.iter().filter(|(text, _)| source.contains(text));
    let mut features: Vec<String> = uses.map(|(_, feature)| (*feature).to_owned()).collect();

    for image in images.iter().filter(|image| source.contains(**image)) {
        features.push(format!("image:{image}"));
        if !ROOT_IMAGES.contains(image) && !source.contains("user: root") {
            features.push("user-ids".to_owned());
        }
    }
    features
}

fn declares(lab: &Lab, step: &Step, feature: &String) -> bool {
    lab.prerequisites(&step.id).into_iter().chain([step]).any(|step| step.requires.contains(feature))
}

#[test]
fn every_step_declares_what_it_uses() {
    let labs = labs();
    let required = labs.iter().flat_map(|lab| &lab.steps).flat_map(|step| &step.requires);
    let images: BTreeSet<&str> = required.filter_map(|feature| lab::required_image(feature)).collect();

    for lab in &labs {
        for step in &lab.steps {
            for feature in used_features(&source(lab, step), &images) {
                assert!(declares(lab, step, &feature), "{}/{} doesn't require {feature}", lab.id, step.id);
            }
        }
    }
}

#[test]
fn no_exercise_passes_only_because_its_checks_are_skipped() {
    for lab in labs() {
        for step in lab.steps.iter().filter(|step| step.kind == StepKind::Exercise) {
            let mut goals = step.checks.iter().filter(|check| check.always.is_none());
            let one_runs = goals.any(|check| check.requires.iter().all(|feature| declares(&lab, step, feature)));
            assert!(one_runs, "{}/{} must require what its checks require", lab.id, step.id);
        }
    }
}

#[test]
fn no_step_or_check_uses_a_program_that_a_machine_may_lack() {
    let mut found = Vec::new();
    for lab in labs() {
        // An outside image brings its own programs.
        let needs_image = |step: &Step| step.requires.iter().any(|feature| lab::required_image(feature).is_some());
        for step in lab.steps.iter().filter(|step| !needs_image(step)) {
            let commands = step.commands_to_run().iter().chain(&step.reset).filter(|command| command.node != LAB_NODE);
            let checks = step.checks.iter().chain(&step.given).filter_map(|check| match check.probe() {
                Probe::Command { run, .. } => Some(run),
                _ => None,
            });

            for line in commands.map(|command| command.line.as_str()).chain(checks) {
                let programs = borrowed::programs(line).into_iter().filter(|name| !line.contains(&format!("{name}()")));
                found.extend(programs.map(|name| format!("{}/{}: {name}", lab.id, step.id)));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}

fn files_under(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_under(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// Returns `true` if a line filters containers by so short a word that a random ID may contain it. One task ID in 2,000
/// contains `web`, and one in three million a given word of five letters.
fn filters_by_short_word(line: &str) -> bool {
    let mut names =
        line.split("docker ps ").skip(1).filter_map(|flags| flags.split(['|', ')']).next()?.split_once(" name="));
    names.any(|(_, name)| {
        let word = name.split(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter)).next().unwrap();
        (1..5).contains(&word.len())
    })
}

#[test]
fn no_filter_matches_another_containers_random_id() {
    assert!(filters_by_short_word("docker exec $(docker ps -q -f name=web) nslookup stock"));

    let mut found = Vec::new();
    for file in ["book/src", "labs"].iter().flat_map(|dir| files_under(&Path::new(ROOT).join(dir))) {
        let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
        let lines = text.lines().filter(|line| filters_by_short_word(line));
        found.extend(lines.map(|line| format!("{}: {line}", file.display())));
    }
    assert!(found.is_empty(), "start these names with `^`: {found:#?}");
}
