//! Links a chapter's blocks with the `[[step]]` tables of its `lab.toml`, and validates references to steps and nodes.

use std::collections::BTreeMap;

use crate::chapter::{Block, Body};
use crate::diagnostic::Diagnostic;
use crate::lab_file::{LabFile, StepFile};
use crate::limits;
use crate::model::{Command, LAB_NODE, Lab, Step, StepKind};

pub(crate) fn join(
    chapter_path: &str,
    lab_path: &str,
    blocks: Vec<Block>,
    file: LabFile,
    found: &mut Vec<Diagnostic>,
) -> Option<Lab> {
    if blocks.is_empty() && !found.iter().any(|d| d.file == chapter_path) {
        found.push(Diagnostic::new(
            chapter_path,
            1,
            "the chapter has no steps",
            "at least one block such as ```console {step=create-service}",
        ));
    }
    if blocks.len() > limits::STEPS {
        let line = blocks.get(limits::STEPS).map_or(1, |b| b.line);
        let text = format!("{} steps", blocks.len());
        found.push(Diagnostic::new(chapter_path, line, text, format!("at most {}", limits::STEPS)));
        return None;
    }
    let cluster = file.cluster.clone();
    let mut files: BTreeMap<String, StepFile> = file.steps.into_iter().map(|s| (s.id.clone(), s)).collect();
    let known: Vec<String> = files.keys().cloned().collect();
    let mut steps: Vec<Step> = Vec::new();
    let mut needs_lines: BTreeMap<String, usize> = BTreeMap::new();
    for block in blocks {
        if let Some(first) = steps.iter().find(|s| s.id == block.id) {
            let text = format!("duplicate block for step `{}` (first defined on line {})", block.id, first.line);
            found.push(Diagnostic::new(chapter_path, block.line, text, "a unique id for each block"));
            continue;
        }
        let Some(config) = files.remove(&block.id) else {
            let text = format!("the step `{}` has no [[step]] in {lab_path}", block.id);
            let diagnostic =
                Diagnostic::new(chapter_path, block.line, text, format!("[[step]] with `id = \"{}\"`", block.id));
            found.push(diagnostic.did_you_mean(&block.id, known.iter().map(String::as_str)));
            continue;
        };
        needs_lines.insert(block.id.clone(), config.needs_line);
        let before = steps.last().map(|s| s.id.clone());
        steps.extend(build_step(chapter_path, lab_path, block, config, before, found));
    }
    for (id, config) in &files {
        let text = format!("[[step]] `{id}` has no block in {chapter_path}, so the step's checks never run");
        let diagnostic = Diagnostic::new(lab_path, config.line, text, format!("a block ```console {{step={id}}}"));
        found.push(diagnostic.did_you_mean(id, steps.iter().map(|s| s.id.as_str())));
    }
    validate_needs(lab_path, &steps, &needs_lines, found);
    validate_nodes(chapter_path, lab_path, &cluster.nodes(), &steps, found);
    for (index, step) in steps.iter_mut().enumerate() {
        step.number = index + 1;
    }
    let id = lab_id(lab_path, chapter_path);
    Some(Lab { slug: file.slug.unwrap_or_else(|| id.clone()), id, title: file.title, cluster, steps })
}

/// Derives the lab's id from its directory, such as `chapter-3` for `labs/chapter-3/lab.toml`.
fn lab_id(lab_path: &str, chapter_path: &str) -> String {
    let folder = lab_path.rsplit(['/', '\\']).nth(1).filter(|f| !f.is_empty() && *f != ".");
    let stem = chapter_path.rsplit(['/', '\\']).next().unwrap_or_default().trim_end_matches(".md");
    folder.unwrap_or(stem).to_owned()
}

fn build_step(
    chapter_path: &str,
    lab_path: &str,
    block: Block,
    config: StepFile,
    before: Option<String>,
    found: &mut Vec<Diagnostic>,
) -> Option<Step> {
    let id = config.id;
    let (commands, task) = match (block.body, config.kind) {
        (Body::Console(console), StepKind::Demo) => {
            let last = console.len().saturating_sub(1);
            let exits = config.exits.unwrap_or_default();
            if exits.len() > 1 && exits.len() != console.len() {
                let text = format!(
                    "`exit` of [[step]] `{id}` lists {} exit codes, but the number of commands is {}",
                    exits.len(),
                    console.len()
                );
                found.push(Diagnostic::new(
                    lab_path,
                    config.line,
                    text,
                    "a single exit code for the last command, or one exit code per command",
                ));
            }
            let exit = |index: usize| match exits.as_slice() {
                [one] => {
                    if index == last {
                        *one
                    } else {
                        0
                    }
                }
                many => many.get(index).copied().unwrap_or(0),
            };
            let commands = console.into_iter().enumerate().map(|(index, c)| Command {
                node: c.node,
                line: c.line,
                source_line: c.source_line,
                exit: exit(index),
                save: None,
                recording: Some(c.recording),
            });
            (commands.collect::<Vec<_>>(), String::new())
        }
        (Body::Exercise(task), StepKind::Exercise) => (Vec::new(), task),
        (Body::Console(_), StepKind::Exercise) => {
            let text = format!("`{id}` is an exercise in lab.toml, but a `console` block in the chapter");
            found.push(Diagnostic::new(
                chapter_path,
                block.line,
                text,
                format!("```exercise {{step={id}}} with the instructions in Markdown"),
            ));
            return None;
        }
        (Body::Exercise(_), StepKind::Demo) => {
            let text = format!("`{id}` is a demo step in {lab_path}, but an `exercise` block in the chapter");
            found.push(Diagnostic::new(
                chapter_path,
                block.line,
                text,
                "`kind = \"exercise\"` in lab.toml, or a `console` block in the chapter",
            ));
            return None;
        }
    };
    let default_node =
        config.node.clone().or_else(|| commands.last().map(|c| c.node.clone()).filter(|n| n != LAB_NODE));
    let (mut given, mut checks) = (config.given, config.checks);
    for check in given.iter_mut().chain(&mut checks).filter(|c| c.node.is_empty()) {
        // API checks default to a manager, because most of them read swarm state, which workers don't serve.
        check.node = match &default_node {
            Some(node) if !check.reads_api() || config.node.is_some() || node.starts_with("manager") => node.clone(),
            _ => "manager1".to_owned(),
        };
    }
    Some(Step {
        number: 0,
        section: block.section,
        title: config.title.unwrap_or_else(|| id.replace('-', " ")),
        kind: config.kind,
        line: block.line,
        block: block.range,
        commands,
        task,
        timeout: config.timeout,
        points: config.points.unwrap_or(u32::from(config.kind == StepKind::Exercise)),
        needs: config.needs.unwrap_or_else(|| before.into_iter().collect()),
        given,
        checks,
        hints: config.hints,
        solution: config.solution,
        reset: config.reset,
        continue_on_error: config.continue_on_error,
        settle: config.settle,
        recording: config.recording,
        requires: config.requires,
        skip: config.skip,
        id,
    })
}

/// Verifies that each step's prerequisites (`needs`) are earlier steps.
fn validate_needs(lab_path: &str, steps: &[Step], lines: &BTreeMap<String, usize>, found: &mut Vec<Diagnostic>) {
    let line = |id: &str| lines.get(id).copied().unwrap_or(1);
    for (index, step) in steps.iter().enumerate() {
        for need in &step.needs {
            match steps.iter().position(|s| s.id == *need) {
                None => {
                    let text = format!("step `{}` needs `{need}`, which doesn't exist", step.id);
                    let others = steps.iter().map(|s| s.id.as_str()).filter(|id| *id != step.id);
                    let diagnostic = Diagnostic::new(lab_path, line(&step.id), text, "the ids of earlier steps");
                    found.push(diagnostic.did_you_mean(need, others));
                }
                Some(needed_index) if needed_index >= index => {
                    let kind =
                        if reaches(steps, need, &step.id) { "part of a dependency cycle" } else { "a later step" };
                    let text = format!("step `{}` needs `{need}`, which is {kind}", step.id);
                    found.push(Diagnostic::new(
                        lab_path,
                        line(&step.id),
                        text,
                        "only steps that come earlier in the chapter",
                    ));
                }
                Some(_) => {}
            }
        }
    }
}

fn reaches(steps: &[Step], from: &str, to: &str) -> bool {
    let mut open = vec![from];
    let mut seen: Vec<&str> = Vec::new();
    while let Some(id) = open.pop() {
        if id == to {
            return true;
        }
        if !seen.contains(&id) {
            seen.push(id);
            open.extend(steps.iter().filter(|s| s.id == id).flat_map(|s| s.needs.iter().map(String::as_str)));
        }
    }
    false
}

fn validate_nodes(chapter_path: &str, lab_path: &str, names: &[String], steps: &[Step], found: &mut Vec<Diagnostic>) {
    let mut check_node = |file: &str, line: usize, node: &str, allow_host: bool| {
        if names.iter().any(|n| n == node) || (allow_host && node == LAB_NODE) {
            return;
        }
        let all = match (names.first(), names.last()) {
            (Some(first), Some(last)) if names.len() > 4 => {
                format!("one of the lab's {} nodes, from `{first}` to `{last}`", names.len())
            }
            _ => format!("one of {}", names.iter().map(|n| format!("`{n}`")).collect::<Vec<_>>().join(", ")),
        };
        let diagnostic =
            Diagnostic::new(file, line, format!("unknown node `{node}`"), format!("{all} (see [cluster] in lab.toml)"));
        found.push(diagnostic.did_you_mean(node, names.iter().map(String::as_str)));
    };
    for step in steps {
        for command in &step.commands {
            check_node(chapter_path, command.source_line, &command.node, true);
        }
        for command in step.solution.iter().chain(&step.reset) {
            check_node(lab_path, command.source_line, &command.node, true);
        }
        for check in step.given.iter().chain(&step.checks).filter(|check| check.node != crate::ANY_MANAGER) {
            // The only kind of check that may run on the learner's own machine is an HTTP request to a published port.
            let is_http = matches!(check.probe(), crate::Probe::Http { from: crate::Location::Node, .. });
            check_node(lab_path, check.line, &check.node, is_http);
        }
    }
}
