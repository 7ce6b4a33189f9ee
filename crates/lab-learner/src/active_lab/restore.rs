//! Restores a lab's cluster to where the learner left off, or to the start of a step.
//!
//! A stopped cluster resumes from its nodes' disks. If the disks are gone, or a step's prerequisites are missing, the
//! steps are replayed on a fresh cluster. As in `swarmlab run`, each step's checks must pass before the next one
//! starts, and the first failure stops the replay and is reported. During a replay the progress file marks the cluster
//! as unfinished, so that the next `start` recovers from an interruption.

use std::io::IsTerminal;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use lab::{Check, Lab, ProgressEvent, Step, StepKind};

use super::homework::Homework;
use super::prepared::Entry;
use super::{ActiveLab, user_objects};
use crate::consent::Consent;
use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::background;
use lab_cluster::engine::{self, ClusterSpec, ImageAccess, ImageSource, Lifetime, Progress};
use lab_runner::error::CliError;
use lab_runner::executor::convergence;
use lab_runner::executor::{Event, Executor, RestoreError, Snapshot, StartError, boot, cluster_spec};
use lab_sandbox::state;

/// A snapshot is saved only if preparing the lab took longer than this. For a lab that is quick to prepare, running the
/// steps again is better, because a snapshot doesn't include the memory of running processes.
const WORTH_SAVING: Duration = Duration::from_secs(3);
/// How many times a snapshot is booted in the hope that its former leader wins the election.
const ELECTION_ATTEMPTS: u32 = 3;
/// How long the swarm may take to return to a step's starting state.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The polling interval while waiting for a step's starting state.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Takes the lock for opening, closing or preparing the lab. Prints a notice if it has to wait.
pub fn lock_lab() -> Result<impl Drop, CliError> {
    if ProgressFile::is_busy() {
        eprintln!("Another terminal is preparing this lab; waiting until it is done ...");
    }
    Ok(ProgressFile::lock_lab()?)
}

/// Boots a stopped lab's cluster from its disks.
pub fn resume(active: &ActiveLab, listen: Option<IpAddr>) -> Result<(), CliError> {
    boot_cluster(active, &ClusterSpec { resume: true, ..spec(active, listen)? })?;
    convergence::await_leader(&*active.cluster()?);
    Ok(())
}

fn spec(active: &ActiveLab, listen: Option<IpAddr>) -> Result<ClusterSpec, CliError> {
    let lab = &active.lab;
    let fixtures = active.content.fixtures(&lab.id, &ProgressFile::fixtures_dir(&lab.id)?)?;
    let pinned = Homework::of(&active.content)?.map(|homework| homework.class.assignment.images).unwrap_or_default();
    let images = ImageAccess { source: ImageSource::Registries, pinned };
    Ok(ClusterSpec { listen, images, ..cluster_spec(lab, cluster_name(&lab.id), Lifetime::Detached, fixtures) })
}

/// Boots the lab's cluster and starts the lab daemon.
fn boot_cluster(active: &ActiveLab, spec: &ClusterSpec) -> Result<(), CliError> {
    eprintln!("Booting {} ...", active.lab.cluster.nodes().join(", "));
    boot(&*engine::by_name(&active.engine)?, spec, &mut |event| {
        if let Event::Boot(Progress::Done { elapsed }) = event {
            eprintln!("The cluster is up after {:.1} s.", elapsed.as_secs_f32());
        }
    })?;
    start_daemon(&spec.name)
}

/// Starts the lab daemon for a cluster. The daemon exits when the cluster stops.
pub fn start_daemon(cluster: &str) -> Result<(), CliError> {
    let dir = state::base_dir().map_err(engine::EngineError::from)?.join(cluster);
    let start = || background::command("attendant", &dir)?.current_dir("/").spawn();
    start().map(drop).map_err(CliError::io("cannot start the lab daemon"))
}

/// Returns the steps to run on a fresh cluster to get back to where the learner left off: the completed steps and their
/// prerequisites.
pub fn steps_to_replay<'l>(lab: &'l Lab, is_completed: &dyn Fn(&Step) -> bool) -> Vec<&'l Step> {
    let mut step_ids: Vec<&str> = Vec::new();
    for step in lab.steps.iter().filter(|step| is_completed(step)) {
        step_ids.extend(lab.prerequisites(&step.id).into_iter().chain([step]).map(|step| step.id.as_str()));
    }
    lab.steps.iter().filter(|step| step_ids.contains(&step.id.as_str())).collect()
}

/// Creates a new cluster on which `steps` have been run. `next` is the step that the learner wants to do next.
pub fn build(
    active: &mut ActiveLab,
    listen: Option<IpAddr>,
    steps: &[Step],
    next: Option<&Step>,
) -> Result<(), CliError> {
    // Leave out the optional steps here, so that a snapshot without them isn't reused once they can run.
    let progress = active.progress();
    let steps: &[Step] = &Vec::from_iter(steps.iter().filter(|step| !progress.is_optional(step)).cloned());
    let next = next.filter(|step| !progress.is_optional(step));

    // Mark the lab as unfinished first, so that the watcher never credits the learner with the steps that swarmlab is
    // about to run.
    active.edit(|progress_file, _| progress_file.set_unfinished(true))?;
    let spec = spec(active, listen)?;
    let fixtures = spec.binds.first().map(|(host_path, _)| host_path.as_path());
    let cache_entry = Entry::of(&active.lab, steps, fixtures).filter(|_| active.engine == "embedded");

    if let Some(cache_entry) = &cache_entry
        && restore(active, &spec, cache_entry, steps.last(), next)?
    {
        return finish(active, steps);
    }

    // There is no usable snapshot, so run the steps.
    let began = Instant::now();
    boot_cluster(active, &spec)?;
    if !steps.is_empty() {
        replay(active, steps)?;
    }

    if let Some(cache_entry) = cache_entry
        && began.elapsed() > WORTH_SAVING
        && let Err(error) = cache_entry.save(&*active.cluster()?, steps)
    {
        eprintln!("Couldn't save a snapshot of the lab to speed up the next start: {error}");
    }
    finish(active, steps)
}

/// Boots the lab from a cached snapshot. Returns `false`, with no cluster running, if there is no snapshot or it can't
/// be restored.
fn restore(
    active: &ActiveLab,
    spec: &ClusterSpec,
    entry: &Entry,
    last: Option<&Step>,
    next: Option<&Step>,
) -> Result<bool, CliError> {
    let Some(snapshot) = entry.snapshot() else { return Ok(false) };

    // The former leader has a head start in the election, but loses it if a busy machine starts its daemon late.
    let mut outcome = boot_snapshot(active, spec, &snapshot, last, next);
    for _ in 1..ELECTION_ATTEMPTS {
        if !matches!(outcome, Err(SnapshotError::Restore(RestoreError::OtherLeader))) {
            break;
        }
        shut_down(active)?;
        outcome = boot_snapshot(active, spec, &snapshot, last, next);
    }

    if let Err(reason) = outcome {
        eprintln!("The lab's saved snapshot can't be restored ({reason}). Running the steps instead.");
        snapshot.discard();
        shut_down(active)?;
        return Ok(false);
    }
    eprintln!("Restored the state of the lab from a saved snapshot.");
    Ok(true)
}

/// Why a snapshot didn't produce a usable cluster.
#[derive(Debug, thiserror::Error)]
enum SnapshotError {
    #[error(transparent)]
    Boot(#[from] CliError),
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

fn boot_snapshot(
    active: &ActiveLab,
    spec: &ClusterSpec,
    snapshot: &Snapshot,
    last: Option<&Step>,
    next: Option<&Step>,
) -> Result<(), SnapshotError> {
    boot_cluster(active, &ClusterSpec { snapshot: Some(snapshot.disks()), ..spec.clone() })?;

    let cluster = active.cluster()?;
    let lacks = |feature: &str| active.lacks(feature);
    Ok(Executor::new(&*cluster, &lacks).await_restored(snapshot, last, next)?)
}

/// Deletes the lab's cluster, if it is running.
fn shut_down(active: &ActiveLab) -> Result<(), CliError> {
    if let Ok(cluster) = active.cluster() {
        cluster.shutdown()?;
    }
    Ok(())
}

/// Marks the cluster as ready for the learner. Each step in `steps` is marked as skipped, unless the learner had
/// already done it.
fn finish(active: &mut ActiveLab, steps: &[Step]) -> Result<(), CliError> {
    let lab = active.lab.clone();
    active.edit(|progress_file, _| {
        progress_file.set_unfinished(false);
        steps.iter().for_each(|step| progress_file.apply(&lab, ProgressEvent::Replayed(step)));
    })
}

/// Runs `steps` on the lab's new cluster. If a step fails, the cluster is left in that state for the learner.
fn replay(active: &mut ActiveLab, steps: &[Step]) -> Result<(), CliError> {
    let cluster = active.cluster()?;
    let mut started = 0_usize;
    let prepared = {
        let lacks = |feature: &str| active.lacks(feature);
        let bar = Bar::new(steps.len());
        Executor::new(&*cluster, &lacks).prepare(&steps.iter().collect::<Vec<_>>(), None, &mut |step| {
            started += 1;
            bar.next(step);
        })
    };

    let reason = match prepared {
        Ok(()) => return Ok(()),
        Err(StartError::EarlierStep { cause, .. }) => cause.to_string(),
        Err(error) => error.to_string(),
    };

    // The step that started last is the one that failed.
    let (completed, rest) = steps.split_at(started.saturating_sub(1));
    finish(active, completed)?;
    Err(CliError::usage(format!(
        "cannot prepare the lab, because {} failed: {reason}\nThe remaining steps weren't run. Run `swarmlab start {} \
         --fresh` to start over.",
        rest.first().map(super::heading).unwrap_or_default(),
        active.lab.id,
    )))
}

/// Starts the nodes that the learner left switched off, because running or undoing a step needs those nodes.
pub fn start_down_nodes(active: &ActiveLab, step: &Step) -> Result<(), CliError> {
    let cluster = active.cluster()?;
    let down_nodes = active.unexpected_down_nodes(&*cluster, step);
    for down in &down_nodes {
        eprintln!("Switching {} on ...", down.name);
        cluster.start_node(&down.name)?;
    }
    if !down_nodes.is_empty() {
        convergence::await_leader(&*cluster);
    }
    Ok(())
}

/// Resets the cluster to the start of a step, with the step's `reset` commands or else with a fresh cluster.
pub fn reset_step(active: &mut ActiveLab, step: &Step, consent: Consent) -> Result<(), CliError> {
    start_down_nodes(active, step)?;
    if undo(active, step)? {
        return active.report(ProgressEvent::Prepared(Some(step)));
    }
    eprintln!("{} can't be undone on the running cluster, so the cluster has to be rebuilt.", super::heading(step));
    rebuild_before(active, step, consent)
}

/// Runs the step's `reset` commands, and returns whether they restored its starting state. They can fail to do so if
/// later steps were done or the step was never set up. Returns `false` if the step has no `reset` commands.
fn undo(active: &ActiveLab, step: &Step) -> Result<bool, CliError> {
    if step.reset.is_empty() {
        return Ok(false);
    }
    let cluster = active.cluster()?;
    let lacks = |feature: &str| active.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    let succeeded = executor.commands(&step.reset, step.timeout)?.is_ok();
    Ok(succeeded && active.failing_precondition(&*cluster, step).is_none() && is_undone(&executor, step))
}

/// Returns whether the step is unsolved and can be solved again. This isn't guaranteed after a reset, because the
/// `reset` commands only undo the author's solution. After a different solution, the step may still pass. The learner
/// may also have deleted an object that the step requires them to keep, such as the original service.
fn is_undone(executor: &Executor<'_>, step: &Step) -> bool {
    let (invariants, goals): (Vec<&Check>, Vec<&Check>) = step.checks.iter().partition(|check| check.always.is_some());
    let passes = |checks: &[&Check]| executor.first_failing(checks.iter().copied()).is_none();

    let deadline = Instant::now() + SETTLE_TIMEOUT;
    while (!goals.is_empty() && passes(&goals)) || (step.kind == StepKind::Exercise && !passes(&invariants)) {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Replaces the cluster with a fresh one at the start of `step`, if the learner agrees to lose the objects that they
/// created.
pub fn rebuild_before(active: &mut ActiveLab, step: &Step, consent: Consent) -> Result<(), CliError> {
    consent.confirm_loss(&user_objects::of_lab(&active.lab, &active.progress_file))?;
    let before: Vec<Step> = active.lab.prerequisites(&step.id).into_iter().cloned().collect();
    shut_down(active)?;
    build(active, None, &before, Some(step))?;
    active.report(ProgressEvent::Prepared(Some(step)))
}

/// Shows progress while swarmlab runs steps to prepare a lab: a progress bar on a terminal, and otherwise one line per
/// step.
struct Bar {
    bar: Option<ProgressBar>,
    steps: usize,
}

impl Bar {
    fn new(steps: usize) -> Self {
        eprintln!("Replaying earlier work: {}.", lab_runner::report::count(steps, "step"));
        let bar = std::io::stderr().is_terminal().then(|| {
            let bar = ProgressBar::with_draw_target(u64::try_from(steps).ok(), ProgressDrawTarget::stderr());
            if let Ok(style) = ProgressStyle::with_template("  {pos} of {len}  {wide_msg}") {
                bar.set_style(style);
            }
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        Self { bar, steps }
    }

    fn next(&self, step: &Step) {
        match &self.bar {
            Some(bar) => {
                bar.inc(1);
                bar.set_message(step.title.clone());
            }
            None => eprintln!("  {}: {}", step.number, step.title),
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
            eprintln!("  {} replayed", self.steps);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const CHAPTER: &str = include_str!("../../../lab/tests/fixtures/sample/chapter.md");
    const LAB: &str = include_str!("../../../lab/tests/fixtures/sample/lab.toml");

    #[test]
    fn prerequisites_are_replayed_with_a_step() {
        let chained = LAB.replace("needs = []\n", "");
        for (text, step_ids) in [(LAB, vec!["scale"]), (&chained, vec!["look", "refused", "scale"])] {
            let lab = lab::parse("c.md", CHAPTER, "labs/chapter-0/lab.toml", text).unwrap();
            let steps = steps_to_replay(&lab, &|step| step.id == "scale");
            assert_eq!(steps.iter().map(|step| step.id.as_str()).collect::<Vec<_>>(), step_ids);
        }
    }
}
