//! Runs this CLI and the Docker CLI against a fake engine and compares requests, output and exit codes. The command
//! lines come from `lines.txt` and from a generator for ports, networks and addresses.
//!
//! Docker's results for `lines.txt` are recorded in `official.jsonl`, so the test also runs on machines without Docker.
//! If Docker 28.2 or 28.3 is installed, the test also verifies the recording and compares the generated lines. To update the
//! recording, run `RECORD=1 cargo test -p docker-cli --test requests`.

mod fake;
mod generate;
mod help;
mod normal;
mod official;
mod ours;
mod outcome;

use outcome::Outcome;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The number of generated command lines of each kind.
const GENERATED_PER_KIND: usize = 150;

fn main() -> ExitCode {
    if !test_skip::is_selected() {
        return ExitCode::SUCCESS;
    }
    match compare() {
        Ok(summary) => {
            println!("requests: {summary}");
            ExitCode::SUCCESS
        }
        Err(report) => {
            println!("requests: FAILED\n{report}");
            ExitCode::FAILURE
        }
    }
}

/// Compares our CLI with Docker's recorded results. Returns a summary, or a report of the differences as the error.
fn compare() -> Result<String, String> {
    let engine = fake::Engine::new(include_str!("engine.json"))?;
    let lines: Vec<&str> = include_str!("lines.txt").lines().filter(|l| !l.is_empty() && !l.starts_with('#')).collect();
    let docker = official::Docker::find();
    if std::env::var_os("RECORD").is_some() {
        let docker = docker.ok_or("recording needs the CLI of Docker 28.2 or 28.3")?;
        let recorded = docker.run_all(&engine, &lines)?;
        return write_record(&lines, &recorded).map(|()| format!("{} lines recorded", lines.len()));
    }

    let record = read_record()?;
    let mut differences = String::new();
    for line in &lines {
        match record.get(*line) {
            Some(official) => differences.push_str(&Outcome::difference(line, official, &ours::run(&engine, line)?)),
            None => differences.push_str(&format!("== {line}\nnot in official.jsonl: record it with RECORD=1\n")),
        }
    }

    // If Docker is installed, also check the recording itself, and compare generated lines.
    let summary = match docker {
        None => format!("{} recorded lines agree", lines.len()),
        Some(docker) => {
            differences.push_str(&check_record(&docker, &engine, &lines, &record)?);
            let generated_summary = compare_generated(&docker, &engine, &mut differences)?;
            format!("{} written lines, {generated_summary} agree", lines.len())
        }
    };
    if differences.is_empty() { Ok(summary) } else { Err(differences) }
}

/// Reports the lines for which the installed Docker CLI no longer gives the recorded outcome.
fn check_record(
    docker: &official::Docker,
    engine: &fake::Engine,
    lines: &[&str],
    record: &BTreeMap<String, Outcome>,
) -> Result<String, String> {
    let mut differences = String::new();
    for (line, current) in lines.iter().zip(docker.run_all(engine, lines)?) {
        if record.get(*line).is_some_and(|recorded| *recorded != current) {
            differences.push_str(&format!("== {line}\nofficial.jsonl is out of date: record it with RECORD=1\n"));
        }
    }
    Ok(differences)
}

/// Runs the comparisons that have no recording, and returns a summary of what was compared.
fn compare_generated(
    docker: &official::Docker,
    engine: &fake::Engine,
    differences: &mut String,
) -> Result<String, String> {
    let generated = generate::lines(GENERATED_PER_KIND);
    let generated: Vec<&str> = generated.iter().map(String::as_str).collect();
    for (line, official) in generated.iter().zip(docker.run_all(engine, &generated)?) {
        differences.push_str(&Outcome::difference(line, &official, &ours::run(engine, line)?));
    }

    let engine_with_lists = engine
        .with("GET /containers/json", generate::containers(GENERATED_PER_KIND))
        .with("GET /services", generate::services(GENERATED_PER_KIND));
    let shown = ["ps --format '{{.Names}}: {{.Ports}}'", "service ls --format '{{.Name}}: {{.Ports}}'"];
    for (line, official) in shown.iter().zip(docker.run_all(&engine_with_lists, &shown)?) {
        differences.push_str(&Outcome::difference(line, &official, &ours::run(&engine_with_lists, line)?));
    }

    let (pages, help_differences) = help::compare(docker)?;
    differences.push_str(&help_differences);
    Ok(format!(
        "{} generated lines, {} generated port lists and {pages} help pages",
        generated.len(),
        2 * GENERATED_PER_KIND
    ))
}

fn record_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/requests/official.jsonl")
}

fn write_record(lines: &[&str], outcomes: &[Outcome]) -> Result<(), String> {
    let texts = lines.iter().zip(outcomes).map(|(line, outcome)| {
        let mut entry = json!({ "line": line });
        if let (Value::Object(entry), Value::Object(fields)) = (&mut entry, outcome.to_json()) {
            entry.extend(fields);
        }
        format!("{entry}\n")
    });
    std::fs::write(record_path(), texts.collect::<String>()).map_err(|e| e.to_string())
}

fn read_record() -> Result<BTreeMap<String, Outcome>, String> {
    let text = std::fs::read_to_string(record_path()).map_err(|e| format!("{}: {e}", record_path().display()))?;
    let mut record = BTreeMap::new();
    for line in text.lines() {
        let value: Value = serde_json::from_str(line).map_err(|e| format!("official.jsonl: {e}: {line}"))?;
        record.insert(value["line"].as_str().unwrap_or("").to_owned(), Outcome::from_json(&value));
    }
    Ok(record)
}

/// A parsed test command line.
struct Line {
    words: Vec<String>,
    /// The text to send to the command's standard input. In a test line, it follows `<<<`, as in `network prune <<< y`.
    input: String,
    /// The name of the set of canned responses to use. For example, the line `@worker info` selects `worker`.
    variant: String,
}

impl Line {
    fn parse(line: &str) -> Result<Self, String> {
        let (variant, rest) = match line.strip_prefix('@').and_then(|rest| rest.split_once(' ')) {
            Some((variant, rest)) => (variant.to_owned(), rest),
            None => (String::new(), line),
        };
        let (command, input) = match rest.split_once(" <<< ") {
            Some((command, input)) => (command, format!("{input}\n")),
            None => (rest, String::new()),
        };
        let words = docker_cli::spec::values::split_words(command).map_err(|e| format!("{line}: {e}"))?;
        Ok(Self { words, input, variant })
    }

    /// Builds the `Outcome` (exit code, output and requests) of this command line. For `docker info`, only the server
    /// section of the output is kept.
    fn outcome(&self, code: i64, out: String, err: String, requests: &[Value]) -> Outcome {
        let out = match (self.words.as_slice(), out.split_once("\nServer:\n")) {
            ([info], Some((_, server))) if info == "info" => server.to_owned(),
            _ => out,
        };
        Outcome::new(code, out, err, requests)
    }
}
