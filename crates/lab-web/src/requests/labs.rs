//! Starts, stops and resets labs.

use std::process::Command;
use std::sync::Arc;

use lab::Lab;
use lab_incident::Code;

use super::error::{RequestError, Result};
use super::subcommand::{self, swarmlab};
use crate::latest::{self, Latest};
use crate::message::{StepAddress, Target};
use crate::state::{AppState, lock};
use lab_learner::active_lab::ActiveLab;
use lab_learner::consent::AGREED;
use lab_learner::own_files::NOTE;
use lab_learner::practice::{self, OpenIncident};
use lab_runner::error::CliError;
use lab_runner::steps::find_step;

/// Returns the open lab, if its cluster is running.
pub fn running(app: &AppState) -> Option<ActiveLab> {
    app.active().ok().filter(|active| active.cluster().is_ok())
}

/// Returns the definition of a lab, which needn't be running.
pub fn definition(app: &AppState, target: &Target) -> Result<Arc<Lab>> {
    Ok(match &target.homework {
        Some(assigned) => {
            let homework = app.library.open(&assigned.handout)?;
            homework.lab(homework.named(&assigned.exercise)?).into()
        }
        None if target.chapter == practice::LAB => {
            OpenIncident::current()?.ok_or(RequestError::Outdated)?.content().lab(practice::LAB)?.1.into()
        }
        None => app.source.content.lab(&target.chapter)?.1.into(),
    })
}

/// Starts a lab unless it's running.
pub fn ensure_running(app: &Arc<AppState>, target: &Target) -> Result<ActiveLab> {
    let _lifecycle = lock(&app.lifecycle);
    if let Some(active) = ready(app, target) {
        return Ok(active);
    }

    start(app, target, &[])?;
    // An exercise's earlier part may have opened instead.
    Some(app.active()?)
        .filter(|active| app.library.exercise_of(active) == target.homework)
        .ok_or(RequestError::Outdated)
}

/// Starts or resumes a lab, and says so if its next step can't work.
pub fn open(app: &Arc<AppState>, target: &Target) -> Result {
    let active = ensure_running(app, target)?;
    if let Some(step) = active.progress().upcoming(&active.lab) {
        let mismatch = active.missing_after_resume(&*active.cluster()?, step).explain();
        Latest { mismatch, ..Latest::default() }.publish(app, &active.lab.id, &step.id);
    }
    Ok(())
}

/// Discards the progress in a chapter, and starts its lab on new nodes.
pub fn start_over(app: &Arc<AppState>, target: &Target) -> Result {
    let _lifecycle = lock(&app.lifecycle);
    start(app, target, &["--fresh".to_owned()])?;
    app.forget(&format!("run:{}/", target.chapter));
    app.forget("notes:");
    Ok(())
}

/// Sets up a new incident. Another lab is stopped, and can be resumed.
pub fn practise(app: &Arc<AppState>, code: Option<&str>, level: Option<u8>, area: Option<&str>) -> Result {
    let code = code.map(str::parse::<Code>).transpose().map_err(CliError::other)?;
    let mut command = swarmlab("practice");
    name_book(app, &mut command)?;
    command.args(level.map(|level| format!("--level={level}"))).args(area.map(|area| format!("--area={area}")));
    command.arg(code.map_or_else(|| "--new".to_owned(), String::from));

    let _lifecycle = lock(&app.lifecycle);
    change(app, "Setting up the incident…", &mut command).map(drop)
}

/// Stops the open lab.
pub fn stop(app: &Arc<AppState>) -> Result {
    let _lifecycle = lock(&app.lifecycle);
    halt(app)
}

/// Like [`stop`], for a caller that holds [`AppState::lifecycle`]. An exam's task is judged first.
pub fn halt(app: &Arc<AppState>) -> Result {
    if let Some((exam, active)) = app.exam().and_then(|exam| Some((exam, running(app)?))) {
        let _preparing = app.prepare("Recording your cluster's state…");
        exam.leave(&active)?;
    }
    let _preparing = app.prepare("Stopping the lab…");
    subcommand::run(&mut swarmlab("stop"), |_| {})
}

/// Resumes the lab that was open last, unless one is running.
pub fn resume(app: &Arc<AppState>) -> Result {
    let _lifecycle = lock(&app.lifecycle);
    if running(app).is_some() {
        return Ok(());
    }
    change(app, "Resuming the lab…", &mut swarmlab("start")).map(drop)
}

/// Undoes an exercise.
pub fn reset(app: &Arc<AppState>, address: &StepAddress) -> Result {
    move_to_step(app, address, "reset", "Resetting the exercise…")
}

/// Puts a lab at a step.
pub fn prepare(app: &Arc<AppState>, address: &StepAddress) -> Result {
    move_to_step(app, address, "goto", "Preparing the lab…")
}

fn move_to_step(
    app: &Arc<AppState>,
    StepAddress { target, step }: &StepAddress,
    command: &str,
    activity: &str,
) -> Result {
    let _lifecycle = lock(&app.lifecycle);
    let lab = definition(app, target)?;
    let step = find_step(&lab, step)?;
    if ready(app, target).is_none() {
        start(app, target, &[])?;
    }

    let notes = change(app, activity, swarmlab(command).args(target.yes.then_some("--yes")).args(["--", &step.id]))?;
    app.forget(latest::PREFIX);
    for later in &lab.steps[step.number - 1..] {
        app.forget(&format!("run:{}/{}/", lab.id, later.id));
    }
    latest::add_notes(app, &lab.id, &step.id, notes);
    Ok(())
}

/// Runs `swarmlab start` with these options, after stopping any other lab. The caller holds [`AppState::lifecycle`].
pub fn start(app: &Arc<AppState>, target: &Target, options: &[String]) -> Result {
    let mut command = start_command(app, target, options)?;

    let other = running(app).filter(|active| !is_target(app, active, target));
    let is_next_exercise = |other: &ActiveLab| !other.rules.shares_cluster && target.homework.is_some();
    if let Some(other) = other.as_ref().filter(|other| !target.instead && !is_next_exercise(other)) {
        return Err(RequestError::OtherLab(app.library.title_of(other)));
    }

    let _preparing = app.prepare("Starting the lab…");
    if other.is_some() {
        halt(app)?;
    }
    change(app, "Starting the lab…", command.envs(target.yes.then_some((AGREED, "1")))).map(drop)
}

fn start_command(app: &AppState, target: &Target, options: &[String]) -> Result<Command> {
    let mut command = swarmlab("start");
    command.args(options);

    let Some(assigned) = &target.homework else {
        name_book(app, &mut command)?;
        command.args(["--", &definition(app, target)?.id]);
        return Ok(command);
    };

    let homework = app.library.open(&assigned.handout)?;
    let exercise = homework.named(&assigned.exercise)?;
    command.arg("--labs").arg(&homework.folder).args(["--", &exercise.id]);
    Ok(command)
}

fn name_book(app: &AppState, command: &mut Command) -> Result {
    if let Some(folder) = app.source.content.folder() {
        command.arg("--labs").arg(folder.canonicalize().map_err(CliError::io("cannot find the labs"))?);
    }
    Ok(())
}

/// Runs a subcommand that changes the lab, and returns its messages about the learner's files.
fn change(app: &Arc<AppState>, activity: &str, command: &mut Command) -> Result<Vec<String>> {
    let _preparing = app.prepare(activity);
    let _turn = app
        .seat
        .as_ref()
        .map(|seat| seat.take_turn(|text| app.show("activity", text.into())).ok_or(RequestError::NotRunning))
        .transpose()?;
    app.show("activity", activity.into());

    let mut notes = Vec::new();
    subcommand::run(command, |line| match line.strip_prefix(NOTE) {
        Some(note) => notes.push(note.to_owned()),
        None if app.exam().is_none() => app.show("activity", line.into()),
        None => {}
    })?;
    if let Some(exam) = app.exam() {
        exam.note_start(&app.active()?)?;
    }
    Ok(notes)
}

/// Returns the target's lab if it's running, and wasn't interrupted while it was being prepared.
fn ready(app: &AppState, target: &Target) -> Option<ActiveLab> {
    let active = running(app).filter(|active| is_target(app, active, target))?;
    active.progress_file.open().is_ok_and(|open| !open.unfinished).then_some(active)
}

fn is_target(app: &AppState, active: &ActiveLab, target: &Target) -> bool {
    active.lab.id == target.chapter && app.library.exercise_of(active) == target.homework
}
