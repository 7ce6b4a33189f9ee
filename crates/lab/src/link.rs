//! Links a chapter's blocks with the `[[step]]` tables of its `lab.toml`, and validates references to steps and nodes.

use std::collections::BTreeMap;

use crate::chapter::{Block, Body, ConsoleCommand};
use crate::diagnostic::Diagnostic;
use crate::lab_file::{LabFile, StepFile};
use crate::limits;
use crate::model::{Check, Command, LAB_NODE, Lab, Step, StepKind};

/// Builds the lab. Its errors are added to `found`, and the lab is valid only if there are none.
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

    let steps = link_steps(chapter_path, lab_path, blocks, file.steps, found);
    validate_nodes(chapter_path, lab_path, &file.cluster.nodes(), &steps, found);

    let id = lab_id(lab_path, chapter_path);
    Some(Lab { slug: file.slug.unwrap_or_else(|| id.clone()), id, title: file.title, cluster: file.cluster, steps })
}

/// Pairs each block with the `[[step]]` that has the same id.
fn link_steps(
    chapter_path: &str,
    lab_path: &str,
    blocks: Vec<Block>,
    configs: Vec<StepFile>,
    found: &mut Vec<Diagnostic>,
) -> Vec<Step> {
    let mut unused: BTreeMap<String, StepFile> = configs.into_iter().map(|step| (step.id.clone(), step)).collect();
    let known: Vec<String> = unused.keys().cloned().collect();
    let mut steps: Vec<Step> = Vec::new();
    let mut needs_lines: BTreeMap<String, usize> = BTreeMap::new();

    for block in blocks {
        if let Some(first) = steps.iter().find(|s| s.id == block.id) {
            let text = format!("duplicate block for step `{}` (first defined on line {})", block.id, first.line);
            found.push(Diagnostic::new(chapter_path, block.line, text, "a unique id for each block"));
            continue;
        }
        let Some(config) = unused.remove(&block.id) else {
            let text = format!("the step `{}` has no [[step]] in {lab_path}", block.id);
            let diagnostic =
                Diagnostic::new(chapter_path, block.line, text, format!("[[step]] with `id = \"{}\"`", block.id));
            found.push(diagnostic.did_you_mean(&block.id, known.iter().map(String::as_str)));
            continue;
        };

        needs_lines.insert(block.id.clone(), config.needs_line);
        steps.extend(build_step(chapter_path, lab_path, block, config, steps.last(), found));
    }

    for (id, config) in &unused {
        let text = format!("[[step]] `{id}` has no block in {chapter_path}, so the step's checks never run");
        let diagnostic = Diagnostic::new(lab_path, config.line, text, format!("a block ```console {{step={id}}}"));
        found.push(diagnostic.did_you_mean(id, steps.iter().map(|s| s.id.as_str())));
    }

    validate_needs(lab_path, &steps, &needs_lines, found);
    steps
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
    mut config: StepFile,
    previous: Option<&Step>,
    found: &mut Vec<Diagnostic>,
) -> Option<Step> {
    let (commands, task) = commands_and_task(chapter_path, lab_path, block.body, block.line, &config, found)?;
    let id = config.id;

    for check in config.given.iter_mut().chain(&mut config.checks).filter(|check| check.node.is_empty()) {
        check.node = config.node.clone().unwrap_or_else(|| default_node(check, &commands).to_owned());
    }

    Some(Step {
        number: previous.map_or(1, |previous| previous.number + 1),
        section: block.section,
        title: config.title.unwrap_or_else(|| id.replace('-', " ")),
        kind: config.kind,
        line: block.line,
        block: block.range,
        commands,
        task,
        timeout: config.timeout,
        points: config.points.unwrap_or(u32::from(config.kind == StepKind::Exercise)),
        needs: config.needs.unwrap_or_else(|| previous.iter().map(|previous| previous.id.clone()).collect()),
        given: config.given,
        checks: config.checks,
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

/// Returns a demo's commands or an exercise's task, and leaves the other empty. Returns `None` if the chapter and
/// `lab.toml` disagree about the kind of step.
fn commands_and_task(
    chapter_path: &str,
    lab_path: &str,
    body: Body,
    block_line: usize,
    config: &StepFile,
    found: &mut Vec<Diagnostic>,
) -> Option<(Vec<Command>, String)> {
    let id = &config.id;
    match (body, config.kind) {
        (Body::Console(console), StepKind::Demo) => {
            let exits = config.exits.as_deref().unwrap_or_default();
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
            Some((demo_commands(console, exits), String::new()))
        }
        (Body::Exercise(task), StepKind::Exercise) => Some((Vec::new(), task)),
        (Body::Console(_), StepKind::Exercise) => {
            let text = format!("`{id}` is an exercise in lab.toml, but a `console` block in the chapter");
            found.push(Diagnostic::new(
                chapter_path,
                block_line,
                text,
                format!("```exercise {{step={id}}} with the instructions in Markdown"),
            ));
            None
        }
        (Body::Exercise(_), StepKind::Demo) => {
            let text = format!("`{id}` is a demo step in {lab_path}, but an `exercise` block in the chapter");
            found.push(Diagnostic::new(
                chapter_path,
                block_line,
                text,
                "`kind = \"exercise\"` in lab.toml, or a `console` block in the chapter",
            ));
            None
        }
    }
}

/// Gives a demo's commands their expected exit codes. A single code applies to the last command.
fn demo_commands(console: Vec<ConsoleCommand>, exits: &[i32]) -> Vec<Command> {
    let last = console.len().saturating_sub(1);
    let mut commands = Vec::new();
    for (index, ConsoleCommand { node, line, source_line, recording }) in console.into_iter().enumerate() {
        let exit = match exits {
            [only] if index == last => *only,
            [_] => 0,
            each => each.get(index).copied().unwrap_or(0),
        };
        commands.push(Command { node, line, source_line, exit, save: None, recording: Some(recording) });
    }
    commands
}

/// Returns where a check runs if neither it nor its step names a node.
fn default_node<'c>(check: &Check, commands: &'c [Command]) -> &'c str {
    match commands.last().map(|command| command.node.as_str()) {
        None | Some(LAB_NODE) => "manager1",
        // API checks default to a manager, because most of them read swarm state, which workers don't serve.
        Some(node) if check.reads_api() && !node.starts_with("manager") => "manager1",
        Some(node) => node,
    }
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

/// Returns whether the step `from` is `to`, or needs it directly or indirectly.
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

fn unknown_node(file: &str, line: usize, node: &str, names: &[String]) -> Diagnostic {
    let all = match (names.first(), names.last()) {
        (Some(first), Some(last)) if names.len() > 4 => {
            format!("one of the lab's {} nodes, from `{first}` to `{last}`", names.len())
        }
        _ => format!("one of {}", names.iter().map(|n| format!("`{n}`")).collect::<Vec<_>>().join(", ")),
    };
    let diagnostic =
        Diagnostic::new(file, line, format!("unknown node `{node}`"), format!("{all} (see [cluster] in lab.toml)"));
    diagnostic.did_you_mean(node, names.iter().map(String::as_str))
}

/// Verifies that every command and check runs on one of the cluster's nodes, or on the host where that is allowed.
fn validate_nodes(chapter_path: &str, lab_path: &str, names: &[String], steps: &[Step], found: &mut Vec<Diagnostic>) {
    let exists = |node: &String| node == LAB_NODE || names.contains(node);
    for step in steps {
        for (file, commands) in [(chapter_path, &step.commands), (lab_path, &step.solution), (lab_path, &step.reset)] {
            for command in commands.iter().filter(|command| !exists(&command.node)) {
                found.push(unknown_node(file, command.source_line, &command.node, names));
            }
        }

        for check in step.given.iter().chain(&step.checks).filter(|check| check.node != crate::ANY_MANAGER) {
            if !exists(&check.node) || (check.node == LAB_NODE && !check.probe().works_from_outside()) {
                found.push(unknown_node(lab_path, check.line, &check.node, names));
            }
        }
    }
}
