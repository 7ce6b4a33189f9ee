//! Replays a student's answer: runs its commands again, on a fresh cluster. The replay is repeated if a failure may be
//! the grading machine's fault.
//!
//! Only a failure to reach the exercise's starting state, a stall of the grader, or a machine that is too slow even without the student's
//! cluster, counts as an infrastructure error. If the student's commands break the cluster on every attempt, the answer
//! fails. Treating that as an infrastructure error would let students avoid a failing grade by breaking the cluster.

use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use classroom::Files;
use classroom::assignment::Exercise;
use classroom::grade::Replay;
use classroom::sheet::facts::Facts;
use lab::report::CheckReport;
use lab::{CheckResult, Command, Probe, Status, Step, WaitPolicy};

use crate::answer::doubt::Doubt;
use crate::content::Content;
use crate::error::CliError;
use crate::executor::{
    ClusterSnapshot, Executor, ExecutorState, Proof, StartError, boot, cluster_spec, too_slow, verify_step,
};
use crate::executor::{Haste, Pace, answer_shell, background, parts};
use crate::worker_pool::{self, Jobs, Semaphore};
use crate::{digest, fixtures};
use lab_cluster::engine::{
    self, Cluster, ClusterSpec, Engine, EngineError, ExecOptions, ImageAccess, ImageSource, Lifetime,
};
use lab_cluster::stopwatch::Stopwatch;

/// The maximum number of times that the grader runs one answer. After that, the last result is final.
const ATTEMPTS: u32 = 3;
/// An exercise's starting state is saved as a snapshot if at least this many answers start from it.
const SHARED_BY: usize = 3;

/// Returns the wait policy for an assigned exercise, in the grader and in `swarmlab check` alike. It's more patient than the one
/// for practice. Checks that don't use the Docker API get extra time, because DNS and network connections lag behind the state
/// that the API reports.
pub fn wait_policy(step: &Step) -> WaitPolicy {
    let only_api = step.checks.iter().all(|check| check.reads_api());
    WaitPolicy::WhileConverging {
        grace: Duration::from_secs(if only_api { 4 } else { 12 }),
        limit: Duration::from_secs(60),
    }
}

/// Runs students' answers for grading, each on a fresh cluster.
pub struct Replayer<'a> {
    engine: &'a dyn Engine,
    content: &'a Content,
    scratch: tempfile::TempDir,
    /// The directories mounted at `/lab`, by lab id and content hash.
    fixtures: Mutex<BTreeMap<String, Option<PathBuf>>>,
    boots: Semaphore,
    clusters: AtomicUsize,
    /// Whether clusters get resource limits, which untrusted commands need.
    strict: bool,
    /// The only outside images that answers can use.
    images: Vec<String>,
    /// Saved starting states, by [`start_key`]. Each is set once saving it has succeeded or failed.
    starts: BTreeMap<String, OnceLock<Option<(ClusterSnapshot, ExecutorState)>>>,
}

/// A job of [`Replayer::run_all`].
struct Job<'i, T> {
    item: &'i T,
    /// The item's [`start_key`], if its starting state is worth saving.
    key: Option<&'i String>,
    /// Whether to save the item's starting state, instead of replaying it.
    saves: bool,
}

impl Drop for Replayer<'_> {
    fn drop(&mut self) {
        // Delete the snapshots explicitly. `TempDir` can't delete them, because their files are owned by the sandbox's
        // user ids.
        self.starts.values().filter_map(OnceLock::get).flatten().for_each(|(snapshot, _)| snapshot.discard());
    }
}

/// Returns whether to snapshot an exercise's starting state. Three conditions must hold, none of which depends on
/// measured time.
///
/// First, an earlier step must wait for a rolling update. That wait takes up most of the grading time, and a snapshot
/// avoids it.
///
/// Second, the conditions of [`snapshot_step`] must probe the running application, not just the API. Otherwise,
/// the answer could run while a restored cluster's processes are still restarting.
///
/// Third, the exercise must be from the book. `verify` tests those exercises by grading their example answers in the
/// same way.
fn is_worth_saving(exercise: &Exercise) -> bool {
    let detaches = |line: &str| line.split_whitespace().any(|word| ["-d", "--detach"].contains(&word));
    let waits = |command: &Command| command.line.starts_with("docker service update") && !detaches(&command.line);
    let probes = snapshot_step(exercise).given.iter().any(|check| !check.reads_api());
    exercise.of_book && probes && exercise.before().iter().flat_map(|step| step.commands_to_run()).any(waits)
}

/// Returns the exercise's step with the conditions that a saved or restored cluster must meet: its own (`given`), and the
/// checks whose requests succeed even before the answer (`always`).
fn snapshot_step(exercise: &Exercise) -> Step {
    let mut step = exercise.step().clone();
    let requests = step.checks.iter().filter(|check| matches!(check.probe(), Probe::Http { .. }));
    step.given.extend(requests.filter(|check| check.always.is_some()).cloned());
    step
}

/// Returns a key that is equal for exercises with the same starting state.
fn start_key(exercise: &Exercise, fixtures: Option<&Files>) -> String {
    let given = snapshot_step(exercise).given;
    let steps = format!("{} {:?} {:?} {:?}", exercise.lab.id, exercise.lab.cluster, exercise.before(), given);
    digest::key(&[digest::of_files(fixtures).as_bytes(), steps.as_bytes()])
}

/// How long it took to run and check one answer.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplayTiming {
    /// The time from the start of the cluster's boot until the exercise's starting state was reached. Time spent
    /// queueing behind other booting clusters isn't included.
    pub start: Duration,
    /// The total time.
    pub all: Duration,
}

/// A student's answer to one exercise, with everything that is needed to run it.
pub struct Answer<'a> {
    /// The student's version of the exercise.
    pub exercise: &'a Exercise,
    /// The files mounted at `/lab`, for a teacher's own lab.
    pub fixtures: Option<&'a Files>,
    /// The commands.
    pub commands: &'a [Command],
    /// The files submitted with the answer sheet.
    pub files: &'a Files,
}

/// The result of replaying an answer.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Replayed {
    /// What the commands did and the checks found.
    pub replay: Replay,
    /// Why that may not be the student's mark.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
}

/// Returns the exercise's step with all its checks, including hidden ones.
pub fn step_with_all_checks(exercise: &Exercise) -> Step {
    let checks = exercise.checks.iter().map(|weighed| weighed.check.clone()).collect();
    Step { checks, ..exercise.step().clone() }
}

impl<'a> Replayer<'a> {
    /// Creates a replayer that boots clusters on `engine`. For the book's labs, `content` provides the files that nodes
    /// see in `/lab`. Answers may use the built-in images and `images`.
    ///
    /// # Errors
    /// Fails if one of `images` isn't in the image cache. Grading never downloads, so every answer would fail.
    pub fn new(engine: &'a dyn Engine, content: &'a Content, images: &[String]) -> Result<Self, CliError> {
        let missing =
            if images.is_empty() { Vec::new() } else { lab_images::uncached(images).map_err(CliError::other)? };
        if !missing.is_empty() {
            return Err(CliError::usage(format!(
                "the assignment needs images that aren't in the image cache. Load them with `swarmlab image load FILE`, \
                 or run:\n  swarmlab image pull {}",
                missing.join(" ")
            )));
        }

        Ok(Self {
            engine,
            content,
            scratch: tempfile::tempdir().map_err(CliError::io("cannot create a temporary directory"))?,
            fixtures: Mutex::default(),
            boots: Semaphore::new(worker_pool::cpu_count()),
            clusters: AtomicUsize::new(0),
            strict: lab_cluster::machine::lacks_limits().is_none() && engine.name() == "embedded",
            images: images.to_vec(),
            starts: BTreeMap::new(),
        })
    }

    /// Runs `work`, which replays an answer, on every item in parallel. `done` is called on this thread after each.
    ///
    /// A starting state that takes long to reach, and that several items need, is saved as a snapshot first. Other items
    /// run in the meantime. `start_of` returns an item's exercise and the files for `/lab`.
    pub fn run_all<'e, T: Sync, R: Send>(
        &mut self,
        jobs: Jobs,
        items: &[T],
        start_of: impl Fn(&T) -> (&'e Exercise, Option<&'e Files>) + Sync,
        work: impl Fn(&Self, &T) -> R + Sync,
        mut done: impl FnMut(&T, R),
    ) {
        let can_save = self.engine.name() == "embedded";
        let key_of =
            |(exercise, fixtures)| (can_save && is_worth_saving(exercise)).then(|| start_key(exercise, fixtures));
        let keys = Vec::from_iter(items.iter().map(&start_of).map(key_of));
        let queue = self.plan(items, &keys);

        let slot_of = |job: &Job<'_, T>| self.starts.get_key_value(job.key?);
        let is_ready = |job: &Job<'_, T>| job.saves || slot_of(job).is_none_or(|(_, slot)| slot.get().is_some());
        let run = |job: &Job<'_, T>| {
            let Some((key, slot)) = slot_of(job).filter(|_| job.saves) else { return Some(work(self, job.item)) };
            let (exercise, fixtures) = start_of(job.item);
            // After a panic, the items that need this state would otherwise wait forever.
            slot.get_or_init(|| catch_unwind(AssertUnwindSafe(|| self.save_start(key, exercise, fixtures))).ok()?);
            None
        };

        worker_pool::run_when_ready(jobs, &queue, is_ready, run, |job, result| {
            if let Some(result) = result {
                done(job.item, result);
            }
        });
    }

    /// Adds an unset entry to `starts` for each key that enough items share. Returns the jobs that set those, and then the replays.
    fn plan<'i, T>(&mut self, items: &'i [T], keys: &'i [Option<String>]) -> Vec<Job<'i, T>> {
        let mut queue = Vec::new();
        let mut uses = BTreeMap::<&String, usize>::new();
        for (item, key) in items.iter().zip(keys) {
            let Some(key) = key else { continue };
            let count = uses.entry(key).or_default();
            *count += 1;
            if *count == SHARED_BY {
                self.starts.entry(key.clone()).or_default();
                queue.push(Job { item, key: Some(key), saves: true });
            }
        }

        queue.extend(items.iter().zip(keys).map(|(item, key)| Job { item, key: key.as_ref(), saves: false }));
        queue
    }

    /// Prepares and snapshots a starting state. Errors are ignored here: without a snapshot, the earlier steps run
    /// again for each answer, and any error is reported then.
    fn save_start(
        &self,
        key: &str,
        exercise: &Exercise,
        fixtures: Option<&Files>,
    ) -> Option<(ClusterSnapshot, ExecutorState)> {
        // Boot this cluster with `strict` off, because the disks of a strict cluster can't be copied from outside.
        // Strict mode limits untrusted commands, and only the lab author's commands run here.
        let (cluster, _) = self.boot(&ClusterSpec { strict: false, ..self.spec(exercise, fixtures).ok()? }).ok()?;
        let lacks = |feature: &str| self.engine.lacks(feature);
        let mut executor = Executor::for_grading(&*cluster, &lacks);
        let before = exercise.before();

        let snapshot = match executor.prepare(&before, Some(&snapshot_step(exercise)), &mut |_| {}) {
            Ok(()) => ClusterSnapshot::take(&*cluster, &before, &self.scratch.path().join(key)).ok().flatten(),
            Err(_) => None,
        };

        let _ = cluster.shutdown();
        Some((snapshot?, executor.state()))
    }

    /// Runs and checks an answer on a fresh cluster, and tries again if a failure may be the grading machine's fault.
    /// Also returns the time taken.
    pub fn replay(&self, answer: &Answer<'_>) -> (Replayed, ReplayTiming) {
        let began = Instant::now();
        let mut timing = ReplayTiming::default();
        let mut replayed = self.replay_until_reliable(answer, Pace::Quick, &mut timing.start);

        // The slower replay is closer to what the student did, so its result counts even if it's worse.
        if replayed.doubt.is_some() && answer.commands.iter().any(|command| !Facts::of(command).pause.is_zero()) {
            replayed = self.replay_until_reliable(answer, Pace::Recorded, &mut timing.start);
        }

        timing.all = began.elapsed();
        (replayed, timing)
    }

    /// Runs an answer up to [`ATTEMPTS`] times, each time on a fresh cluster. `total_setup` accumulates the time spent on
    /// reaching the exercise's starting state.
    fn replay_until_reliable(&self, answer: &Answer<'_>, pace: Pace, total_setup: &mut Duration) -> Replayed {
        let step = step_with_all_checks(answer.exercise);
        let blank = Replay { exercise: answer.exercise.id.clone(), commands: vec![], checks: vec![], trouble: None };
        let without_doubt = |replay| Replayed { replay, doubt: None };

        let (mut earlier_parts, _) = parts::split(answer.exercise, answer.commands);
        let mut last = without_doubt(blank.clone());
        for _ in 0..ATTEMPTS {
            let clock = Stopwatch::start();
            let outcome =
                self.in_cluster(answer.exercise, answer.fixtures, earlier_parts, |executor, cluster, setup_time| {
                    *total_setup += setup_time;
                    copy_submitted_files(cluster, answer)?;
                    Ok(attempt(executor, cluster, answer, &step, pace))
                });

            // A stall can make requests fail, and it can hide an outage, so neither result counts.
            if let Some(stall) = clock.stall() {
                last = without_doubt(Replay { trouble: Some(stall.to_string()), ..blank.clone() });
                continue;
            }

            match outcome {
                Ok(Attempt::Reliable(replayed)) => return replayed,
                Ok(Attempt::Unreliable(replayed)) => last = replayed,
                Err(StartError::Unsupported(reason)) => {
                    let skipped = |check| CheckReport::new(check, CheckResult::skipped(check, &reason));
                    return without_doubt(Replay { checks: step.checks.iter().map(skipped).collect(), ..blank });
                }
                Err(error) => {
                    // A mistake in an earlier part costs points only there, so the teacher's solution takes its place.
                    if answer.exercise.before().iter().all(|step| !step.commands_to_run().is_empty()) {
                        earlier_parts = &[];
                    }
                    last = without_doubt(Replay { trouble: Some(error.to_string()), ..blank.clone() });
                }
            }
        }

        // The student's cluster is gone by now, so it can't be what slows the machine down.
        if let Some(note) = too_slow() {
            return without_doubt(Replay { trouble: Some(note), ..blank });
        }

        // A check that couldn't run in any attempt was broken by the answer.
        for check in last.replay.checks.iter_mut().filter(|check| check.status == Status::Error) {
            check.status = Status::Fail;
        }
        last
    }

    /// Runs an answer as [`replay`](Self::replay) does, and passes its cluster to `visit` instead of checking it.
    pub fn visit<T>(
        &self,
        answer: &Answer<'_>,
        visit: impl FnOnce(&dyn Cluster) -> Result<T, EngineError>,
    ) -> Result<T, StartError> {
        let (earlier_parts, own) = parts::split(answer.exercise, answer.commands);
        self.in_cluster(answer.exercise, answer.fixtures, earlier_parts, |executor, cluster, _| {
            copy_submitted_files(cluster, answer)?;
            executor.answer(&step_with_all_checks(answer.exercise), own, Pace::Quick);
            visit(cluster)
        })
    }

    /// Verifies that an exercise's checks fail in its starting state and pass after its solution.
    pub fn prove(&self, exercise: &Exercise, fixtures: Option<&Files>) -> Result<Vec<Proof>, StartError> {
        let step = step_with_all_checks(exercise);
        self.in_cluster(exercise, fixtures, &[], |executor, _, _| Ok(verify_step(executor, &step, &mut |_| {})))
    }

    /// Boots a cluster, brings it to the exercise's starting state, runs `work`, and shuts it down. `work` also
    /// receives the setup time.
    fn in_cluster<T>(
        &self,
        exercise: &Exercise,
        fixtures: Option<&Files>,
        earlier_parts: &[Command],
        work: impl FnOnce(&mut Executor<'_>, &dyn Cluster, Duration) -> Result<T, EngineError>,
    ) -> Result<T, StartError> {
        let lacks = |feature: &str| self.engine.lacks(feature);
        let (cluster, began, executor_state) = match self.boot_saved(exercise, fixtures) {
            Some((cluster, began, executor_state)) => (cluster, began, Some(executor_state)),
            None => {
                let (cluster, began) = self.boot(&self.spec(exercise, fixtures)?)?;
                (cluster, began, None)
            }
        };

        let mut executor = Executor::for_grading(&*cluster, &lacks);
        let prepared = match executor_state {
            Some(executor_state) => {
                executor.restore_state(executor_state);
                Ok(())
            }
            None => executor.prepare_with_parts(&exercise.before(), earlier_parts, Some(exercise.step())),
        };
        let result = prepared.and_then(|()| work(&mut executor, &*cluster, began.elapsed()).map_err(StartError::from));

        // Ignore a failed shutdown: it doesn't affect the grade, and the next boot removes any leftovers.
        let _ = cluster.shutdown();
        result
    }

    /// Like [`boot`](Self::boot), but from the exercise's saved starting state, if there is one that can be restored.
    fn boot_saved(
        &self,
        exercise: &Exercise,
        fixtures: Option<&Files>,
    ) -> Option<(Arc<dyn Cluster>, Instant, ExecutorState)> {
        if self.starts.is_empty() {
            return None;
        }

        let (snapshot, executor_state) = self.starts.get(&start_key(exercise, fixtures))?.get()?.as_ref()?;
        let spec = ClusterSpec { snapshot: Some(snapshot.disks()), ..self.spec(exercise, fixtures).ok()? };
        let (cluster, began) = self.boot(&spec).ok()?;

        let lacks = |feature: &str| self.engine.lacks(feature);
        let executor = Executor::for_grading(&*cluster, &lacks);
        let last = exercise.before().last().copied();
        if let Err(why) = executor.await_restored(snapshot, last, Some(&snapshot_step(exercise))) {
            eprintln!(
                "{}: cannot restore the saved starting state ({why}); running the earlier steps instead",
                exercise.id
            );
            let _ = cluster.shutdown();
            return None;
        }
        Some((cluster, began, executor_state.clone()))
    }

    /// Returns the specification of a uniquely named cluster for this exercise.
    fn spec(&self, exercise: &Exercise, fixtures: Option<&Files>) -> Result<ClusterSpec, StartError> {
        let fixtures_dir = self.fixtures(&exercise.lab.id, fixtures).map_err(StartError::Fixtures)?;
        let name = format!("grade-{}-{}", std::process::id(), self.clusters.fetch_add(1, Ordering::SeqCst));
        let images = ImageAccess { source: ImageSource::Pinned, pinned: self.images.clone() };
        Ok(ClusterSpec {
            strict: self.strict,
            images,
            ..cluster_spec(&exercise.lab, name, Lifetime::Foreground, fixtures_dir)
        })
    }

    /// Boots a cluster, first waiting if too many other clusters are booting. Also returns the time at which the boot
    /// started.
    fn boot(&self, spec: &ClusterSpec) -> Result<(Arc<dyn Cluster>, Instant), EngineError> {
        let _permit = self.boots.acquire();
        let began = Instant::now();
        Ok((boot(self.engine, spec, &mut |_| {})?, began))
    }

    /// Returns the directory to mount at `/lab`, writing it on first use.
    fn fixtures(&self, lab: &str, custom: Option<&Files>) -> io::Result<Option<PathBuf>> {
        let key = format!("{lab}-{}", digest::of_files(custom));
        let mut cache = self.fixtures.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = cache.get(&key) {
            return Ok(cached.clone());
        }

        let folder = self.scratch.path().join(&key);
        let dir = match custom {
            Some(files) => {
                fixtures::write(files.iter().map(|(path, content)| (Path::new(path), content)), &folder)?;
                (!files.is_empty()).then_some(folder)
            }
            None => self.content.fixtures(lab, &folder).map_err(io::Error::other)?,
        };
        cache.insert(key, dir.clone());
        Ok(dir)
    }
}

/// One run of an answer.
enum Attempt {
    Reliable(Replayed),
    /// It didn't pass, and that may be the grading machine's fault.
    Unreliable(Replayed),
}

/// Runs an answer's commands and then the checks, on a cluster that is in the exercise's starting state.
fn attempt(
    executor: &mut Executor<'_>,
    cluster: &dyn Cluster,
    answer: &Answer<'_>,
    step: &Step,
    pace: Pace,
) -> Attempt {
    let (earlier_parts, own) = parts::split(answer.exercise, answer.commands);
    let answered = executor.answer(step, own, pace).after_parts(earlier_parts);
    let judged = executor.judge_with(step, wait_policy(step), haste(cluster, answer), &mut |_| {});

    let passes = judged.checks.iter().all(|check| check.status == Status::Pass);
    let has_error = judged.checks.iter().any(|check| check.status == Status::Error);
    let was_disturbed = has_error || answered.was_disturbed || judged.slow;

    let doubt = Doubt::of(answer.exercise, answer.commands, &judged.checks, &answered.differences);
    let exercise = answer.exercise.id.clone();
    let replay = Replay { exercise, commands: answered.commands, checks: judged.checks, trouble: None };
    let replayed = Replayed { replay, doubt };
    if was_disturbed && !passes { Attempt::Unreliable(replayed) } else { Attempt::Reliable(replayed) }
}

/// Returns whether a wrong specification is final once the answer's commands have ended.
fn haste(cluster: &dyn Cluster, answer: &Answer<'_>) -> Haste {
    let before = answer.exercise.before();
    let commands = before.iter().flat_map(|step| step.commands_to_run()).chain(answer.commands);
    let mut used = cluster.nodes().iter().filter(|node| commands.clone().any(|command| command.node == node.name));

    if used.all(|node| background::is_at_rest(cluster, &node.name)) { Haste::AllResults } else { Haste::None }
}

/// Copies the submitted files to the working directory of every node that the answer uses.
fn copy_submitted_files(cluster: &dyn Cluster, answer: &Answer<'_>) -> Result<(), EngineError> {
    if answer.files.is_empty() {
        return Ok(());
    }

    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in answer.files.iter() {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        // Skip a path that tar can't represent. Any command that needs the file will report it as missing.
        let _ = archive.append_data(&mut header, path, content);
    }
    let archive = archive.into_inner().unwrap_or_default();

    for node in cluster.nodes() {
        if answer.commands.iter().any(|command| command.node == node.name) {
            let options = ExecOptions { stdin: Some(archive.clone()), ..ExecOptions::default() };
            let argv = ["swarmlab", answer_shell::MODE, answer_shell::FILES].map(str::to_owned).into();
            cluster.exec(&node.name, &engine::Command::Argv(argv), &options)?;
        }
    }
    Ok(())
}

/// Reuses the result of running one student's answer for another student who gave the same answer. The result gets
/// the line numbers of the second sheet.
pub fn adapt_to_sheet(mut replay: Replay, exercise: &str, commands: &[Command]) -> Replay {
    exercise.clone_into(&mut replay.exercise);
    for (ran, command) in replay.commands.iter_mut().zip(commands) {
        ran.line = command.source_line;
    }
    replay
}
