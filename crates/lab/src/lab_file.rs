//! Parses `lab.toml`, which defines the cluster and the step settings that aren't in the chapter.

use core::time::Duration;
use std::collections::BTreeMap;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::chapter::{ID_EXPECTED, is_id};
use crate::command_file::commands;
use crate::diagnostic::{Diagnostic, Lines};
use crate::model::{Check, ClusterNeeds, Command, ENGINES, Eventually, FEATURES, NodeNeeds, RecordingMode, StepKind};
use crate::table::{Sink, Table, cut, describe, integer};
use crate::{Examples, FORMAT_VERSION, check_file, example, limits};

/// The top-level keys of `lab.toml`.
pub const TOP_KEYS: &[&str] = &["format_version", "title", "slug", "cluster", "step"];
/// The keys of `[cluster]`.
pub const CLUSTER_KEYS: &[&str] = &["managers", "workers", "swarm", "election_timeout", "heartbeat", "metrics", "node"];
/// The keys of `[cluster.node.NAME]`.
pub const NODE_KEYS: &[&str] = &["engine_labels", "generic_resources"];
/// The keys of `[[step]]`.
pub const STEP_KEYS: &[&str] = &[
    "id",
    "title",
    "kind",
    "node",
    "timeout",
    "points",
    "needs",
    "exit",
    "continue_on_error",
    "recording",
    "settle",
    "hints",
    "solution",
    "reset",
    "requires",
    "skip",
    "given",
    "check",
    "wrong",
    "alternative",
    "survivor",
];

/// A parsed `lab.toml`.
pub(crate) struct LabFile {
    pub(crate) title: String,
    pub(crate) slug: Option<String>,
    pub(crate) cluster: ClusterNeeds,
    pub(crate) steps: Vec<StepFile>,
}

/// One `[[step]]`.
pub(crate) struct StepFile {
    pub(crate) id: String,
    pub(crate) line: usize,
    pub(crate) title: Option<String>,
    pub(crate) kind: StepKind,
    pub(crate) node: Option<String>,
    pub(crate) timeout: Duration,
    pub(crate) points: Option<u32>,
    pub(crate) needs: Option<Vec<String>>,
    pub(crate) needs_line: usize,
    /// A single exit code, which applies to the last command, or one exit code per command.
    pub(crate) exits: Option<Vec<i32>>,
    pub(crate) continue_on_error: bool,
    pub(crate) recording: RecordingMode,
    pub(crate) settle: Option<Eventually>,
    pub(crate) hints: Vec<String>,
    pub(crate) solution: Vec<Command>,
    pub(crate) reset: Vec<Command>,
    pub(crate) requires: Vec<String>,
    pub(crate) skip: BTreeMap<String, String>,
    pub(crate) given: Vec<Check>,
    pub(crate) checks: Vec<Check>,
    /// The weight of each check.
    pub(crate) weights: Vec<u32>,
    pub(crate) examples: Examples,
}

/// Parses `lab.toml`. Returns `None` if it's invalid TOML or too large.
///
/// If `handed_out` is set, exercises may omit the keys that would give away the answer.
pub(crate) fn read(file: &str, text: &str, handed_out: bool, found: &mut Vec<Diagnostic>) -> Option<LabFile> {
    let mut sink = Sink { file, lines: Lines::new(text), found };
    let document = document(text, &mut sink)?;
    let top = Table::new("lab.toml", 1, document.get_ref());
    top.only(TOP_KEYS, &mut sink);
    validate_version(&top, &mut sink);

    if !top.has("title") {
        top.missing("title", "the chapter's title, such as `title = \"Services\"`", &mut sink);
    }
    let slug = top.text("slug", &mut sink);
    if let Some(slug) = slug.as_deref().filter(|s| !is_id(s)) {
        let line = top.line_of("slug", &sink);
        sink.report(line, format!("`slug = \"{}\"`", cut(slug)), ID_EXPECTED);
    }

    let cluster = required_cluster(&top, &mut sink);
    let steps = steps(&top, &cluster.nodes(), handed_out, &mut sink);
    Some(LabFile { title: top.text("title", &mut sink).unwrap_or_default(), slug, cluster, steps })
}

/// Reads `[cluster]`. If it is missing or isn't a table, returns the default, so that errors in the steps are reported too.
fn required_cluster(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> ClusterNeeds {
    if let Some(table) = top.table("cluster", sink) {
        return cluster(&table, sink);
    }

    if !top.has("cluster") {
        top.missing("cluster", "`[cluster]` with `managers`, `workers` and `swarm`", sink);
    }
    ClusterNeeds {
        managers: 1,
        workers: 0,
        swarm: true,
        election_timeout: None,
        heartbeat: None,
        metrics: false,
        node: BTreeMap::new(),
    }
}

fn steps(top: &Table<'_, '_>, nodes: &[String], handed_out: bool, sink: &mut Sink<'_>) -> Vec<StepFile> {
    let mut steps: Vec<StepFile> = Vec::new();
    for table in top.tables("step", limits::STEPS, sink) {
        let Some(step) = step(table, nodes, handed_out, sink) else { continue };
        match steps.iter().find(|earlier| earlier.id == step.id) {
            Some(first) => {
                let found = format!("duplicate [[step]] `{}` (first defined on line {})", step.id, first.line);
                sink.report(step.line, found, "a unique id for each step");
            }
            None => steps.push(step),
        }
    }
    steps
}

/// Parses one of a lab's TOML files, unless it's too large.
pub(crate) fn document<'t>(text: &'t str, sink: &mut Sink<'_>) -> Option<Spanned<DeTable<'t>>> {
    if text.len() > limits::LAB_BYTES {
        sink.report(
            1,
            format!("the file is too large ({} bytes)", text.len()),
            format!("at most {} bytes", limits::LAB_BYTES),
        );
        return None;
    }
    sink.parse(text)
}

pub(crate) fn validate_version(top: &Table<'_, '_>, sink: &mut Sink<'_>) {
    if !top.has("format_version") {
        top.missing("format_version", "`format_version = 1` on the first line", sink);
    } else if top.integer("format_version", 0..=i64::MAX, sink).is_some_and(|v| v != FORMAT_VERSION) {
        let line = top.line_of("format_version", sink);
        sink.report(
            line,
            "unsupported `format_version`",
            "`format_version = 1` (upgrade swarmlab to read newer formats)",
        );
    }
}

fn cluster(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> ClusterNeeds {
    table.only(CLUSTER_KEYS, sink);
    let mut needs = ClusterNeeds {
        managers: table.number("managers", 1..=limits::MANAGERS, sink).unwrap_or(1),
        workers: table.number("workers", 0..=limits::WORKERS, sink).unwrap_or(0),
        swarm: table.flag("swarm", sink).unwrap_or(true),
        election_timeout: table.duration("election_timeout", limits::ELECTION, sink),
        heartbeat: table.duration("heartbeat", limits::HEARTBEAT, sink),
        metrics: table.flag("metrics", sink).unwrap_or(false),
        node: BTreeMap::new(),
    };

    let Some(nodes) = table.table("node", sink) else { return needs };
    let names = needs.nodes();
    nodes.only(&names.iter().map(String::as_str).collect::<Vec<_>>(), sink);
    for name in names.into_iter().filter(|name| nodes.has(name)) {
        let Some(node) = nodes.table(&name, sink) else { continue };
        node.only(NODE_KEYS, sink);
        let settings = NodeNeeds {
            engine_labels: pairs(&node, "engine_labels", sink),
            generic_resources: pairs(&node, "generic_resources", sink),
        };
        needs.node.insert(name, settings);
    }
    needs
}

/// Reads a list of `NAME=VALUE` strings.
fn pairs(table: &Table<'_, '_>, key: &str, sink: &mut Sink<'_>) -> Vec<String> {
    let texts = table.texts(key, limits::NODE_SETTINGS, sink).unwrap_or_default();
    let is_pair =
        |text: &String| text.split_once('=').is_some_and(|(name, value)| !name.is_empty() && !value.is_empty());
    if let Some(invalid) = texts.iter().find(|text| !is_pair(text)) {
        let found = format!("`{}` in `{key}` of {}", cut(invalid), table.name);
        sink.report(table.line_of(key, sink), found, "strings such as \"disk=ssd\" or \"GPU=2\"");
    }
    texts
}

fn step_id(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<String> {
    let id = table.required_text("id", "the id of a block in the chapter, such as `id = \"create-service\"`", sink)?;
    if !is_id(&id) {
        let line = table.line_of("id", sink);
        sink.report(line, format!("`id = \"{}\"` in {}", cut(&id), table.name), ID_EXPECTED);
        return None;
    }
    Some(id)
}

fn step(mut table: Table<'_, '_>, nodes: &[String], handed_out: bool, sink: &mut Sink<'_>) -> Option<StepFile> {
    let id = step_id(&table, sink)?;
    table.name = format!("[[step]] `{id}`");
    table.only(STEP_KEYS, sink);

    let kinds = [("demo", StepKind::Demo), ("exercise", StepKind::Exercise)];
    let kind = table.choice("kind", &kinds, sink).unwrap_or(StepKind::Demo);
    let node = table.text("node", sink);
    let solution = commands(&table, "solution", node.as_deref(), sink);
    let reset = commands(&table, "reset", node.as_deref(), sink);

    let given = check_file::list(&table, "given", &id, sink);
    let errors_before = sink.found.len();
    let mut checks = check_file::list(&table, "check", &id, sink);
    let checks_are_valid = sink.found.len() == errors_before;
    let weights = if checks_are_valid { check_file::weights(&table, sink) } else { Vec::new() };

    // Only read the example answers if the checks parsed without errors. Examples refer to checks by number, and a
    // check that failed to parse would shift the numbers.
    let checks_and_weights_are_valid = sink.found.len() == errors_before;
    let examples = if checks_and_weights_are_valid {
        let nodes = example::Nodes { default: node.as_deref(), all: nodes };
        example::read(&table, &nodes, &mut checks, handed_out, sink)
    } else {
        Examples::default()
    };

    let modes = [
        ("ordered", RecordingMode::Ordered),
        ("unordered", RecordingMode::Unordered),
        ("ignored", RecordingMode::Ignored),
    ];
    let step = StepFile {
        line: table.line,
        title: table.text("title", sink),
        kind,
        node,
        timeout: table.duration("timeout", limits::TIMEOUT, sink).unwrap_or(Duration::from_secs(60)),
        points: table.number("points", 0..=limits::POINTS, sink),
        needs: table.texts("needs", limits::STEPS, sink),
        needs_line: table.line_of("needs", sink),
        exits: exits(&table, sink),
        continue_on_error: table.flag("continue_on_error", sink).unwrap_or(false),
        recording: table.choice("recording", &modes, sink).unwrap_or_default(),
        settle: table.table("settle", sink).and_then(|t| check_file::eventually(&t, sink)),
        hints: table.texts("hints", limits::HINTS, sink).unwrap_or_default(),
        solution,
        reset,
        requires: table.features(FEATURES, sink),
        skip: table.skips(ENGINES, sink),
        given,
        checks,
        weights,
        examples,
        id,
    };

    match kind {
        StepKind::Demo => validate_demo(&table, &step.id, sink),
        StepKind::Exercise => validate_exercise(&table, &step, handed_out, sink),
    }
    Some(step)
}

/// Reports keys that only an exercise can have.
fn validate_demo(table: &Table<'_, '_>, id: &str, sink: &mut Sink<'_>) {
    for key in ["solution", "hints", "given", "wrong", "alternative", "survivor"].into_iter().filter(|k| table.has(k)) {
        let line = table.line_of(key, sink);
        sink.report(
            line,
            format!("`{key}` isn't allowed in the demo step `{id}`"),
            "this key to be removed, because only a step with `kind = \"exercise\"` can use it",
        );
    }
}

/// Reports keys that only a demo can have, missing keys, and checks that can't show whether the exercise is solved.
fn validate_exercise(table: &Table<'_, '_>, step: &StepFile, handed_out: bool, sink: &mut Sink<'_>) {
    let id = &step.id;
    for key in ["exit", "settle", "recording"].into_iter().filter(|k| table.has(k)) {
        let line = table.line_of(key, sink);
        sink.report(
            line,
            format!("`{key}` isn't allowed in the exercise `{id}`"),
            "this key to be removed, because it applies to recorded commands and an exercise has none",
        );
    }

    let required = [
        ("solution", "`solution = [\"manager1$ ...\"]`: the commands that solve the exercise"),
        ("reset", "`reset = [\"manager1$ ...\"]`: the commands that undo the solution, so that the learner can retry"),
        ("hints", "`hints = [...]` with one to three increasingly specific hints"),
        ("check", "at least one [[step.check]] that passes once the exercise is solved"),
    ];
    for (key, expected) in required.into_iter().filter(|(k, _)| !table.has(k) && !handed_out) {
        table.missing(key, expected, sink);
    }

    // A check with an error of its own is missing from the list, and may be the one without `always`.
    let listed = table.raw("check").and_then(|list| list.get_ref().as_array()).map(|list| list.len());
    let is_complete = !step.checks.is_empty() && listed == Some(step.checks.len());
    let all_always = is_complete && step.checks.iter().all(|c| c.always.is_some());
    if all_always {
        sink.report(
            table.line,
            format!("every check of the exercise `{id}` sets the `always` key"),
            "at least one check that doesn't set `always` and that fails until the exercise is solved",
        );
    }
}

/// Reads `exit = 1` or `exit = [0, 1]`.
fn exits(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Vec<i32>> {
    let value = table.raw("exit")?;
    let code = |v: &DeValue<'_>| integer(v).and_then(|n| i32::try_from(n).ok()).filter(|n| (0..=255).contains(n));
    let codes = match value.get_ref() {
        DeValue::Array(list) if !list.is_empty() => list.iter().map(|v| code(v.get_ref())).collect::<Option<Vec<_>>>(),
        single => code(single).map(|c| vec![c]),
    };

    if codes.is_none() {
        let line = table.line_of("exit", sink);
        let found = format!("`exit` in {} is {}", table.name, describe(value.get_ref()));
        sink.report(
            line,
            found,
            "an exit code from 0 to 255 for the last command, or a list with one exit code per command",
        );
    }
    codes
}
