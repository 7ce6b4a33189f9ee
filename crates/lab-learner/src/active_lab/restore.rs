//! Puts a lab at a step, forwards or backwards, with the learner's points and files. `goto`, `start --at`, `reset` and `solve`
//! all end in `put_at`.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use lab::{Check, Command, ProgressEvent, Step, StepKind};

use super::homework::{Recorder, record_or_warn, recording_copies};
pub use super::rebuild::resume;
use super::{ActiveLab, rebuild, user_objects};
use crate::consent::Consent;
use crate::own_files::{self, MINE, OwnFiles};
use crate::progress_file::ProgressFile;
use lab_cluster::engine::Cluster;
use lab_cluster::home::{Conflict, Rules};
use lab_runner::error::CliError;
use lab_runner::executor::{Executor, convergence};
use lab_runner::states::Stage;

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

/// Puts the open lab at the start of `step`, if the learner agrees to lose the Docker objects that they added.
pub fn go_to(active: &mut ActiveLab, step: &Step, consent: Consent) -> Result<(), CliError> {
    record_or_warn(Recorder::collect);
    let files = OwnFiles::of_lab(&active.disks)?;
    if active.progress_file.open()?.unfinished {
        // The learner's files are still waiting, and these are from the interrupted steps.
        files.discard()?;
    } else {
        let objects = user_objects::of_lab(active);
        consent.confirm_loss(&[objects, files.left_out()].concat())?;
        files.carry_over()?;
    }
    put_at(active, None, Some(step), Conflict::Keep)
}

/// Replaces the cluster with one at the start of the step `at`, or else where the learner left off. The caller has taken care
/// of the old cluster's files. `conflict` says whether those that wait replace the lab's.
pub(crate) fn put_at(
    active: &mut ActiveLab,
    listen: Option<IpAddr>,
    at: Option<&Step>,
    conflict: Conflict,
) -> Result<(), CliError> {
    let only_step = active.only_step().filter(|_| active.is_incident()).cloned();
    let at = at.or(only_step.as_ref());
    let lab = &active.lab;
    let steps = match (at.or(active.progress().upcoming(lab)), lab.steps.last()) {
        (Some(step), _) => active.set_up(step),
        (None, last) => last.into_iter().flat_map(|last| active.set_up(last).into_iter().chain([last])).collect(),
    };
    let steps: Vec<Step> = steps.into_iter().cloned().collect();

    let built = rebuild::build(active, listen, &steps, at);
    let Ok(cluster) = active.cluster() else { return built };

    // Even if a replayed step failed, the lab is running, and the learner needs their files.
    let rules = |node: &str| active.file_rules(conflict, at.filter(|_| conflict == Conflict::Keep), node);
    own_files::announce(&recording_copies(|| own_files::return_waiting(&*cluster, &active.disks, &rules))?);
    built?;

    active.report(ProgressEvent::Prepared(at))?;
    let Some(step) = at else { return Ok(()) };

    // The learner's first command may come before the watcher has seen the starting state.
    // A secret one has just been awaited, and a symptom may come and go.
    if step.has_secret_start() || (!step.given.is_empty() && active.failing_precondition(&*cluster, step).is_none()) {
        active.report(ProgressEvent::Started(step))?;
    }
    active.accept_differences(&*cluster, step, Stage::Before)
}

impl ActiveLab {
    /// Runs `work`, which runs `commands` of the lab, and keeps the learner's version of each file that they replace or delete.
    /// Also returns the messages about that.
    pub fn keeping_files<'c, T>(
        &self,
        cluster: &dyn Cluster,
        commands: impl IntoIterator<Item = &'c Command>,
        work: impl FnOnce() -> T,
    ) -> Result<(T, Vec<String>), CliError> {
        let nodes = commands.into_iter().map(|command| command.node.as_str()).collect();
        own_files::protect(cluster, &self.disks, &nodes, &self.file_rules(Conflict::KeepChanges, None, ""), work)
    }

    /// Returns how the learner's files come back to a node that is at the start of a step, if `at` is given.
    fn file_rules(&self, conflict: Conflict, at: Option<&Step>, node: &str) -> Rules {
        let reserved = at.map(|step| match self.states().has(step) {
            true => self.states().files_created_from(&self.lab, step, node),
            false => user_objects::names_in(step).collect(),
        });
        let from_book = self.states().files_of_demos(&self.lab);
        Rules { reserved: reserved.unwrap_or_default(), from_book, ..Rules::new(conflict, MINE) }
    }
}

/// Starts the nodes that the learner left switched off, because running or undoing a step needs those nodes.
pub fn start_down_nodes(active: &ActiveLab, step: &Step) -> Result<(), CliError> {
    let cluster = active.cluster()?;
    let down_nodes = active.unexpected_down_nodes(&*cluster, step);
    for down in &down_nodes {
        eprintln!("Switching {} on ...", down.name);
        cluster.start_node(&down.name)?;
        record_or_warn(|recorder| {
            recorder.lab_command(crate::journal::now(), format!("swarmlab fault start {}", down.name))
        });
    }
    if !down_nodes.is_empty() {
        convergence::await_leader_and_nodes(&*cluster);
    }
    Ok(())
}

/// Like [`go_to`], but first tries the step's `reset` commands, which keep the cluster and the learner's objects.
pub fn reset_step(active: &mut ActiveLab, step: &Step, consent: Consent) -> Result<(), CliError> {
    start_down_nodes(active, step)?;
    record_or_warn(Recorder::collect);
    if undo(active, step)? {
        record_or_warn(|recorder| recorder.reset(&step.reset));
        return active.report(ProgressEvent::Prepared(Some(step)));
    }
    eprintln!("{} can't be undone on the running cluster, so the cluster has to be rebuilt.", super::heading(step));
    go_to(active, step, consent)
}

/// Runs the step's `reset` commands, and returns whether they restored its starting state. They can fail to do so if
/// later steps were done or the step was never set up. Returns `false` if the step has no `reset` commands.
fn undo(active: &ActiveLab, step: &Step) -> Result<bool, CliError> {
    let cluster = active.cluster()?;
    // The commands might wait until their timeout for something that is gone.
    let has_loss = || active.differences(&*cluster, step, Stage::During).iter().any(|difference| difference.is_loss());
    let is_unverifiable = step.kind == StepKind::Exercise && step.checks.is_empty();
    // Nothing can tell whether a secret start is whole again.
    if step.reset.is_empty() || is_unverifiable || step.has_secret_start() || has_loss() {
        return Ok(false);
    }

    eprintln!("Undoing {} ...", super::heading(step));
    let lacks = |feature: &str| active.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    let (ran, notes) = active.keeping_files(&*cluster, &step.reset, || executor.commands(&step.reset, step.timeout))?;
    own_files::announce(&notes);

    Ok(ran?.is_ok() && active.failing_precondition(&*cluster, step).is_none() && is_undone(&executor, step))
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
