//! Boots a lab's cluster: from its disks, from a cached snapshot, or by running steps.
//!
//! A stopped cluster resumes from its nodes' disks. If the disks are gone, or a step's prerequisites are missing, the
//! steps are replayed on a fresh cluster. As in `swarmlab run`, each step's checks must pass before the next one
//! starts, and the first failure stops the replay and is reported. During a replay the progress file marks the cluster
//! as unfinished, so that the next `start` recovers from an interruption.

use std::io::IsTerminal;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use lab::{Capabilities, Command, ProgressEvent, Step, WaitPolicy};

use super::ActiveLab;
use super::prepared::Entry;
use crate::own_files::is_up;
use crate::progress_file::{ProgressFile, cluster_name};
use lab_cluster::engine::{self, ClusterSpec, ImageAccess, ImageSource, Lifetime, Progress};
use lab_cluster::home;
use lab_runner::error::CliError;
use lab_runner::executor::convergence;
use lab_runner::executor::{ClusterSnapshot, Event, Executor, RestoreError, StartError, boot, cluster_spec};

/// A snapshot is saved only if preparing the lab took longer than this. For a lab that is quick to prepare, running the
/// steps again is better, because a snapshot doesn't include the memory of running processes.
const WORTH_SAVING: Duration = Duration::from_secs(2);
/// If this variable is `always`, even quick steps are saved, as they would be on a slow machine.
const SAVE_STATES: &str = "SWARMLAB_SAVE_STATES";
/// How many times a snapshot is booted in the hope that its former leader wins the election.
const ELECTION_ATTEMPTS: u32 = 3;

/// Boots a stopped lab's cluster from its disks.
pub fn resume(active: &ActiveLab, listen: Option<IpAddr>) -> Result<(), CliError> {
    boot_cluster(active, &ClusterSpec { resume: true, ..spec(active, listen)? })?;
    convergence::await_resumed(&*active.cluster()?);
    Ok(())
}

fn spec(active: &ActiveLab, listen: Option<IpAddr>) -> Result<ClusterSpec, CliError> {
    let lab = active.source();
    let fixtures = active.content.fixtures(&lab.id, &ProgressFile::fixtures_dir(&active.disks)?)?;
    let images = ImageAccess { source: ImageSource::Registries, pinned: active.rules.pinned_images.clone() };
    Ok(ClusterSpec { listen, images, ..cluster_spec(lab, cluster_name(&active.disks), Lifetime::Detached, fixtures) })
}

/// Boots the lab's cluster and starts the lab daemon.
fn boot_cluster(active: &ActiveLab, spec: &ClusterSpec) -> Result<(), CliError> {
    eprintln!("Booting {} ...", active.lab.cluster.nodes().join(", "));
    boot(&*engine::by_name(&active.engine)?, spec, &mut |event| {
        if let Event::Boot(Progress::Done { elapsed }) = event {
            eprintln!("The cluster is up after {:.1} s.", elapsed.as_secs_f32());
        }
    })?;
    crate::daemon_startup::start(&spec.name)
}

/// Replaces the cluster with one on which `steps` have been run. `next` is the step that the learner wants to do next.
pub fn build(
    active: &mut ActiveLab,
    listen: Option<IpAddr>,
    steps: &[Step],
    next: Option<&Step>,
) -> Result<(), CliError> {
    // Leave out the optional steps here, so that a snapshot without them isn't reused once they can run.
    let lacks = |feature: &str| active.lacks(feature);
    let optional = Capabilities::new(&active.engine, &lacks).unavailable(steps);
    let steps: &[Step] = &Vec::from_iter(steps.iter().filter(|step| !optional.contains_key(&step.id)).cloned());
    let next = next.filter(|step| !active.progress().is_optional(step));

    // Mark the lab as unfinished first, so that the watcher never credits the learner with the steps that swarmlab is
    // about to run.
    active.edit(|progress_file, _| progress_file.set_unfinished(true))?;
    shut_down(active)?;

    let assigned = active.homework().zip(active.exercise());
    let own_parts =
        assigned.map(|(homework, exercise)| homework.begin_attempt(exercise)).transpose()?.unwrap_or_default();

    let spec = spec(active, listen)?;
    let fixtures = spec.binds.first().map(|(host_path, _)| host_path.as_path());
    // A secret start depends on what its programs remember, and an incident is rarely set up twice.
    let may_be_saved = active.engine == "embedded" && own_parts.is_empty() && !next.is_some_and(Step::has_secret_start);
    let cache_entry = Entry::of(active.source(), steps, fixtures).filter(|_| may_be_saved);

    if let Some(cache_entry) = &cache_entry
        && restore(active, &spec, cache_entry, steps.last(), next)?
    {
        return finish(active, steps);
    }

    // There is no usable snapshot, so run the steps.
    let began = Instant::now();
    boot_cluster(active, &spec)?;
    if active.only_step().is_some() {
        set_up_exercise(active, steps, &own_parts, next)?;
    } else if !steps.is_empty() {
        replay(active, steps)?;
    }
    if let Some(next) = next.filter(|next| !next.given.is_empty() && active.only_step().is_none()) {
        eprintln!("Waiting for the exercise's starting state ...");
        let lacks = |feature: &str| active.lacks(feature);
        // If it doesn't come, the lab is still usable, and `check` says what is missing.
        Executor::new(&*active.cluster()?, &lacks).await_given(next, WaitPolicy::Timeouts);
    }

    if let Some(cache_entry) = cache_entry
        && is_worth_saving(began.elapsed())
        && let Err(error) = cache_entry.save(&*active.cluster()?, steps)
    {
        eprintln!("Couldn't save a snapshot of the lab to speed up the next start: {error}");
    }
    finish(active, steps)
}

fn is_worth_saving(preparation: Duration) -> bool {
    preparation > WORTH_SAVING || std::env::var_os(SAVE_STATES).is_some_and(|value| value == "always")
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
    snapshot: &ClusterSnapshot,
    last: Option<&Step>,
    next: Option<&Step>,
) -> Result<(), SnapshotError> {
    boot_cluster(active, &ClusterSpec { snapshot: Some(snapshot.disks()), ..spec.clone() })?;
    eprintln!("Waiting for the saved tasks to come back ...");

    let cluster = active.cluster()?;
    let lacks = |feature: &str| active.lacks(feature);
    Executor::new(&*cluster, &lacks).await_restored(snapshot, last, next)?;
    if let Some(next) = next {
        active.await_lasting(&*cluster, next, &next.checks);
    }
    Ok(())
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
    mark_files(active, steps)?;

    let lab = active.lab.clone();
    let exercise = active.only_step().and_then(|step| lab.step(&step.id));
    active.edit(|progress_file, chapter| {
        progress_file.set_unfinished(false);
        progress_file.forget_disks(chapter);
        if let Some(exercise) = exercise {
            return progress_file.apply(&lab, ProgressEvent::Reset(exercise));
        }
        progress_file.apply(&lab, ProgressEvent::Rebuilt);
        steps.iter().for_each(|step| progress_file.apply(&lab, ProgressEvent::Replayed(step)));
    })
}

/// Records which files `steps` have written. Where that fails, they count as the learner's, which loses nothing.
fn mark_files(active: &ActiveLab, steps: &[Step]) -> Result<(), CliError> {
    let Some(first) = steps.first() else { return Ok(()) };
    let cluster = active.cluster()?;
    let states = active.states();

    for node in cluster.nodes().iter().filter(|node| is_up(&*cluster, &node.name)) {
        // The learner may already have opened a shell, so only the recorded paths count, if there is a record.
        let paths =
            states.has(first).then(|| Vec::from_iter(states.files_created_from(&active.lab, first, &node.name)));
        if paths.as_ref().is_none_or(|paths| !paths.is_empty()) {
            let _ = home::mark_as_written(&*cluster, &node.name, paths);
        }
    }
    Ok(())
}

/// Brings a new cluster to the start of an assigned exercise or an incident. If that fails, there is no lab, because work in it
/// couldn't be judged.
fn set_up_exercise(
    active: &ActiveLab,
    steps: &[Step],
    own_parts: &[Command],
    exercise: Option<&Step>,
) -> Result<(), CliError> {
    let (source, advice) = match own_parts {
        [] if active.is_incident() => ("", "Run `swarmlab practice` to try again."),
        [] => ("", "Try again, or tell your teacher."),
        _ => {
            (" from your answers to its earlier parts", "`swarmlab submit` shows whether those work on a new cluster.")
        }
    };
    eprintln!("Setting up the exercise{source} ...");

    let cluster = active.cluster()?;
    let lacks = |feature: &str| active.lacks(feature);
    let steps: Vec<&Step> = steps.iter().collect();
    let mut executor = Executor::new(&*cluster, &lacks).with_transcript();
    let Err(error) = executor.prepare_with_parts(&steps, own_parts, exercise) else {
        return active
            .incident()
            .map_or(Ok(()), |incident| incident.note_start(&*cluster, &executor.take_transcript()));
    };

    shut_down(active)?;
    Err(CliError::explained(format!("cannot set up `{}`{source}: {error}\n{advice}", active.name()), error))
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
        "cannot prepare the lab, because {} failed: {reason}\nThe remaining steps weren't run. Run `swarmlab goto STEP` to \
         try again, or `swarmlab start {} --fresh` to start over.",
        rest.first().map(super::heading).unwrap_or_default(),
        active.lab.id,
    )))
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
