//! Runs the commands in a chapter's text, and publishes their output.

use std::sync::Arc;

use lab::{Evidence, LAB_NODE, ProgressEvent, Step, StepState, Typed};
use serde::Serialize;
use serde_json::json;

use super::error::{RequestError, Result};
use super::{labs, shells};
use crate::latest::{self, Latest};
use crate::message::CommandAddress;
use crate::prompt::suits_shell;
use crate::run_command::{self, Output};
use crate::state::{AppState, lock};
use crate::watchers::checks_view;
use lab_cluster::engine::EngineError;
use lab_cluster::host_command;
use lab_learner::active_lab::ActiveLab;
use lab_runner::error::CliError;
use lab_runner::executor::LEARNER_WAIT;
use lab_runner::states::Stage;
use lab_runner::steps::find_step;

/// The exit code of a command whose terminal was closed.
const HUNG_UP: i32 = 129;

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
    /// Whether it was typed into the node's terminal.
    typed: bool,
    /// Whether the page asked for that, but the terminal couldn't be used.
    diverted: bool,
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
    let credited = evaluate(app, active, &step, address);
    app.record_action();
    credited
}

/// Stops a running command.
pub fn halt(app: &AppState, address: &CommandAddress) {
    if let Some(stop) = lock(&app.running).remove(&entry(address, address.command)) {
        stop();
    }
}

fn run_and_publish(app: &Arc<AppState>, address: &CommandAddress) -> Result<(ActiveLab, Step)> {
    let active = labs::ensure_running(app, &address.target)?;
    let step = find_step(&active.lab, &address.step)?.clone();
    let command = step.commands.get(address.command).ok_or(RequestError::Outdated)?;

    Latest::default().publish(app, &active.lab.id, &step.id);

    let may_write = Some(command).filter(|command| !active.states().keeps_files(&step, &command.node));
    let (run, notes) =
        active.keeping_files(&*active.cluster()?, may_write, || execute(app, &active, &step, address))?;
    latest::add_notes(app, &active.lab.id, &step.id, notes);

    let mut run = run?;
    // Stopping a command isn't a failure, just as with Ctrl-C.
    run.expected = run.stopped || step.continue_on_error || run.code == Some(command.exit);

    app.show(&entry(address, address.command), json!(run));
    Ok((active, step))
}

fn execute(app: &Arc<AppState>, active: &ActiveLab, step: &Step, address: &CommandAddress) -> Result<Run> {
    let cluster = active.cluster()?;
    let lab::Command { node, line, .. } = &step.commands[address.command];
    if node == LAB_NODE {
        // The built-in `curl` takes the book's port, and finds the local one itself.
        let done = host_command::parse(line).map_err(CliError::other)?.run(&*cluster)?;
        return Ok(Run::of(&Output::of(&done.output), Some(done.exit_code)));
    }

    let entry = entry(address, address.command);
    let line = active.with_tokens(&*cluster, step).swap_remove(address.command);
    let terminal = address.terminal.filter(|_| suits_shell(&line));
    if let Some(size) = terminal {
        shells::open(app, node, size);
        if let Some(run) = type_in_terminal(app, &entry, node, &line) {
            return Ok(run);
        }
    }

    let (running, pipe) = run_command::begin(&*cluster, node, &line)?;
    let running = Arc::new(running);
    let to_stop = Arc::clone(&running);
    lock(&app.running).insert(entry.clone(), Box::new(move || to_stop.abandon()));

    let output = run_command::follow(&running, pipe, &mut |so_far| app.show(&entry, json!(Run::of(so_far, None))));
    let code = running.finish();
    // Halting a command removes its entry.
    let stopped = lock(&app.running).remove(&entry).is_none();
    Ok(Run { stopped, diverted: terminal.is_some(), ..Run::of(&output, Some(code.map_err(EngineError::from)?)) })
}

/// Runs a command in the node's terminal, where the reader can recall it. Returns `None` if that would disturb the shell.
fn type_in_terminal(app: &AppState, entry: &str, node: &str, line: &str) -> Option<Run> {
    let (number, result) = app.terminals.enter(node, line)?;
    let terminals = Arc::clone(&app.terminals);
    lock(&app.running).insert(entry.to_owned(), Box::new(move || terminals.interrupt(number)));
    app.show(entry, json!(Run { runs: true, typed: true, ..Run::default() }));

    let finished = result.recv();
    lock(&app.running).remove(entry);
    let Ok(finished) = finished else {
        return Some(Run::of(&Output::of(b"The shell exited before the command did."), Some(HUNG_UP)));
    };

    let run = Run::of(&finished.output, Some(finished.code));
    let text = run.text.trim_suffix(&format!("{node}$")).trim_end().to_owned();
    Some(Run { text, typed: true, stopped: finished.stopped, ..run })
}

/// Says what is wrong with a run, and credits a demo as soon as all its commands have run. The watcher could miss it: a fast
/// reader may have moved on, and commands that run outside the nodes leave no shell history.
fn evaluate(app: &AppState, mut active: ActiveLab, step: &Step, address: &CommandAddress) -> Result {
    let Ok(cluster) = active.cluster() else { return Ok(()) };
    let chapter = active.lab.id.clone();
    let went_well = |command| app.board().get(&entry(address, command))["expected"] == true;

    if !went_well(address.command) {
        let stage = if address.command == 0 { Stage::Before } else { Stage::During };
        let mismatch = active.mismatch(&*cluster, step, stage);
        let is_too_early =
            mismatch.is_empty() && (step.settle.is_some() || active.in_progress(&*cluster, step).is_some());
        Latest { mismatch: Some(mismatch.explain_failed_demo()), is_too_early, ..Latest::default() }
            .publish(app, &chapter, &step.id);
        return Ok(());
    }
    // The reader may have made a change in the editor, which the checks will show.
    let is_change = |command: usize| step.commands[command].file_change().is_some();
    if !(0..step.commands.len()).all(|command| went_well(command) || (is_change(command) && command < address.command))
    {
        return Ok(());
    }

    // A fault may take longer to show than a check waits. With this record, the watcher credits the step later.
    if step.has_faults() && !active.progress().step(step).struck {
        active.report(ProgressEvent::Selected(step))?;
        active.report(ProgressEvent::Injected(step))?;
    }

    let judged = active.judge(&*cluster, step, LEARNER_WAIT, &mut |_| {});
    let mut latest = Latest::default();
    if judged.failure().is_some() {
        active.refresh()?;
        let mismatch = active.mismatch(&*cluster, step, Stage::During);
        // While nothing is different, the swarm may just need longer, and the watcher follows a pending step.
        latest.is_too_early = mismatch.is_empty() && active.is_pending(step);
        latest.mismatch = Some(mismatch.explain_failed_demo());
        latest.checks = checks_view(&judged.checks);
    } else if !step.is_observable() && !looks_as_in_book(app, step, address) {
        // Such a command often succeeds without what it should show.
        latest.mismatch = active.missing(&*cluster, step).explain();
    }
    latest.publish(app, &chapter, &step.id);

    if latest.mismatch.is_none() && (active.is_pending(step) || active.state(&step.id) != StepState::Done) {
        let mut evidence = Evidence::default();
        evidence.typed = Typed::Exact;
        active.credit(&*cluster, step, evidence)?;
    }
    Ok(())
}

fn looks_as_in_book(app: &AppState, step: &Step, address: &CommandAddress) -> bool {
    step.commands.iter().enumerate().all(|(index, command)| {
        let output = app.board().get(&entry(address, index))["text"].as_str().unwrap_or_default().to_owned();
        lab::judge_recording(command, step.recording, &output).is_some_and(|result| result.status == lab::Status::Pass)
    })
}

/// Returns the name on the board of a command of the same step.
fn entry(address: &CommandAddress, command: usize) -> String {
    format!("run:{}/{}/{command}", address.target.chapter, address.step)
}
