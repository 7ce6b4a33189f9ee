//! Runs the commands in a chapter's text, and publishes their output.

use std::sync::Arc;

use lab::{Evidence, LAB_NODE, ProgressEvent, Step, StepState, Typed};
use serde::Serialize;
use serde_json::{Value, json};

use super::error::{RequestError, Result};
use super::labs;
use crate::message::CommandAddress;
use crate::run_command::{self, Output};
use crate::state::{AppState, lock};
use lab_cluster::engine::EngineError;
use lab_cluster::host_command;
use lab_learner::active_lab::ActiveLab;
use lab_runner::error::CliError;
use lab_runner::executor::LEARNER_WAIT;
use lab_runner::steps::find_step;

/// A command's entry on the board.
#[derive(Default, Serialize)]
struct Run {
    runs: bool,
    text: String,
    /// Whether earlier output was dropped.
    cut: bool,
    code: Option<i32>,
    /// Whether the learner stopped it.
    stopped: bool,
    /// Whether it ended as it does in the book.
    expected: bool,
    /// An earlier step that it needs, if that step isn't done.
    before: Option<Value>,
}

impl Run {
    fn of(output: &Output, code: Option<i32>) -> Self {
        Self { runs: code.is_none(), text: output.text(), cut: output.cut, code, ..Self::default() }
    }
}

/// Runs a command, unless it's already running.
pub fn run(app: &Arc<AppState>, address: &CommandAddress) -> Result {
    let entry = entry(address, address.command);
    let previous = app.board().get(&entry).clone();
    if previous["runs"] == true {
        return Ok(());
    }

    app.show(&entry, json!(Run::of(&Output::default(), None)));
    let (active, step) = run_and_publish(app, address).inspect_err(|_| app.show(&entry, previous))?;
    let credited = credit(app, active, &step, address);
    app.record_action();
    credited
}

/// Stops a running command.
pub fn halt(app: &AppState, address: &CommandAddress) {
    if let Some(running) = lock(&app.running).remove(&entry(address, address.command)) {
        running.abandon();
    }
}

fn run_and_publish(app: &Arc<AppState>, address: &CommandAddress) -> Result<(ActiveLab, Step)> {
    let active = labs::ensure_running(app, &address.target)?;
    let step = find_step(&active.lab, &address.step)?.clone();
    let command = step.commands.get(address.command).ok_or(RequestError::Outdated)?;

    let mut run = execute(app, &active, &step, address)?;
    // Stopping a command isn't a failure, just as with Ctrl-C.
    run.expected = run.stopped || step.continue_on_error || run.code == Some(command.exit);

    // Many commands succeed without their prerequisites, and only print something else.
    if !run.expected || address.command == 0 {
        run.before =
            active.open_prerequisite(&step).map(|before| json!({ "step": before.id, "number": before.number }));
    }

    app.show(&entry(address, address.command), json!(run));
    Ok((active, step))
}

fn execute(app: &AppState, active: &ActiveLab, step: &Step, address: &CommandAddress) -> Result<Run> {
    let cluster = active.cluster()?;
    let lab::Command { node, line, .. } = &step.commands[address.command];
    if node == LAB_NODE {
        // The built-in `curl` takes the book's port, and finds the local one itself.
        let done = host_command::parse(line).map_err(CliError::other)?.run(&*cluster)?;
        return Ok(Run::of(&Output::of(&done.output), Some(done.exit_code)));
    }

    let entry = entry(address, address.command);
    let line = active.with_tokens(&*cluster, step).swap_remove(address.command);
    let (running, pipe) = run_command::begin(&*cluster, node, &line)?;
    let running = Arc::new(running);
    lock(&app.running).insert(entry.clone(), Arc::clone(&running));

    let output = run_command::follow(&running, pipe, &mut |so_far| app.show(&entry, json!(Run::of(so_far, None))));
    let code = running.finish();
    // Halting a command removes its entry.
    let stopped = lock(&app.running).remove(&entry).is_none();
    Ok(Run { stopped, ..Run::of(&output, Some(code.map_err(EngineError::from)?)) })
}

/// Evaluates a demo as soon as all its commands have run. The watcher could miss it: a fast reader may have moved on, and
/// commands that run outside the nodes leave no shell history.
fn credit(app: &AppState, mut active: ActiveLab, step: &Step, address: &CommandAddress) -> Result {
    let all_ran = (0..step.commands.len()).all(|command| app.board().get(&entry(address, command))["expected"] == true);
    let Some(cluster) = active.cluster().ok().filter(|_| all_ran && active.state(&step.id) != StepState::Done) else {
        return Ok(());
    };

    // A fault may take longer to show than a check waits. With this record, the watcher credits the step later.
    if let Some(fault) = step.faults().next().filter(|_| !active.progress().step(step).struck) {
        active.report(ProgressEvent::Selected(step))?;
        active.report(ProgressEvent::Fault(fault))?;
    }

    if active.judge(&*cluster, step, LEARNER_WAIT, &mut |_| {}).failure().is_none() {
        let mut evidence = Evidence::default();
        evidence.typed = Typed::Exact;
        active.credit(&*cluster, step, evidence)?;
    }
    Ok(())
}

/// Returns the name on the board of a command of the same step.
fn entry(address: &CommandAddress, command: usize) -> String {
    format!("run:{}/{}/{command}", address.target.chapter, address.step)
}
