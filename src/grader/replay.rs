//! One answer in a cluster of its own, tried again where the machine stumbles.
//!
//! Trouble is the machine's only where an exercise cannot even begin. A cluster that began well, again and again, and breaks
//! each time by the same commands, was broken by these: that is a fail, and no way to be never graded.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use classroom::Files;
use classroom::assignment::Exercise;
use classroom::grade::Replay;
use lab::report::CheckReport;
use lab::{CheckKind, CheckResult, Command, Status, Step, WaitPolicy};

use super::crew::{self, Gate};
use super::known_replays;
use crate::content::Content;
use crate::engine::{self, Cluster, ClusterSpec, Engine, EngineError, ExecOptions, Lifetime};
use crate::executor::answer_shell;
use crate::executor::{Executor, NoStart, Proof, boot, cluster_spec, verify_step};

/// How often an answer is replayed at most before what was seen last counts.
const ATTEMPTS: u32 = 3;

/// A grader waits longer than a learner would, because nobody can ask again. DNS and connections converge last.
fn wait_policy(step: &Step) -> WaitPolicy {
    let only_api = step.checks.iter().all(|check| matches!(check.kind, CheckKind::Api { .. }));
    WaitPolicy::WhileConverging {
        grace: Duration::from_secs(if only_api { 4 } else { 12 }),
        limit: Duration::from_secs(60),
    }
}

/// Where answers are replayed.
pub struct Site<'a> {
    engine: &'a dyn Engine,
    content: &'a Content,
    scratch: tempfile::TempDir,
    /// The folders shown as `/lab`, by what is in them.
    fixtures: Mutex<BTreeMap<String, Option<PathBuf>>>,
    boots: Gate,
    clusters: AtomicUsize,
    /// Whether clusters are held to a budget, as strangers' commands need.
    strict: bool,
}

/// How long the replay of an answer took.
#[derive(Debug, Clone, Copy, Default)]
pub struct Took {
    /// From the boot of a cluster until the exercise began there. Not the wait for other clusters to boot.
    pub start: Duration,
    /// All of it.
    pub all: Duration,
}

/// An answer to be replayed.
pub struct Answer<'a> {
    /// The exercise as its student has it.
    pub exercise: &'a Exercise,
    /// The files that nodes see in `/lab`, of an own lab.
    pub fixtures: Option<&'a Files>,
    /// The commands.
    pub commands: &'a [Command],
    /// The files beside the sheet.
    pub files: &'a Files,
}

/// The exercise's step with all its checks, hidden ones too.
pub fn asked(exercise: &Exercise) -> Step {
    let checks = exercise.checks.iter().map(|weighed| weighed.check.clone()).collect();
    Step { checks, ..exercise.step().clone() }
}

impl<'a> Site<'a> {
    /// Clusters of this engine; `content` has the files of the book's labs.
    pub fn new(engine: &'a dyn Engine, content: &'a Content) -> io::Result<Self> {
        Ok(Self {
            engine,
            content,
            scratch: tempfile::tempdir()?,
            fixtures: Mutex::default(),
            boots: Gate::new(crew::processors()),
            clusters: AtomicUsize::new(0),
            strict: crate::sandbox::state::privileged() && engine.name() == "embedded",
        })
    }

    /// Replays an answer until what it shows is sure. Also tells how long that took.
    pub fn replay(&self, answer: &Answer<'_>) -> (Replay, Took) {
        let (began, mut took) = (Instant::now(), Took::default());
        let replay = self.until_sure(answer, &mut took.start);
        took.all = began.elapsed();
        (replay, took)
    }

    /// Adds to `start` how long it took until the exercise began.
    fn until_sure(&self, answer: &Answer<'_>, start: &mut Duration) -> Replay {
        let step = asked(answer.exercise);
        let blank = Replay { exercise: answer.exercise.id.clone(), commands: vec![], checks: vec![], trouble: None };
        let mut last = blank.clone();
        for _ in 0..ATTEMPTS {
            let began = self.in_cluster(answer.exercise, answer.fixtures, |executor, cluster, took| {
                *start += took;
                hand_out(cluster, answer)?;
                let (commands, ran) = executor.answer(&step, answer.commands);
                let judged = executor.judge(&step, wait_policy(&step), &mut |_| {});
                let holds = judged.checks.iter().all(|check| check.status == Status::Pass);
                let sure = holds || (ran && !judged.slow);
                Ok((commands, judged.checks, sure))
            });
            match began {
                Ok((commands, checks, sure)) => {
                    let sure = sure && checks.iter().all(|check| check.status != Status::Error);
                    last = Replay { commands, checks, ..blank.clone() };
                    if sure {
                        return last;
                    }
                }
                Err(NoStart::Lacks(reason)) => {
                    let skipped = |check| CheckReport::new(check, CheckResult::skipped(check, &reason));
                    return Replay { checks: step.checks.iter().map(skipped).collect(), ..blank };
                }
                Err(NoStart::Trouble(why)) => last = Replay { trouble: Some(why), ..blank.clone() },
            }
        }
        for check in last.checks.iter_mut().filter(|check| check.status == Status::Error) {
            check.status = Status::Fail;
        }
        last
    }

    /// Proves an exercise as `verify` does a chapter's: its checks fail at its start, and hold after its solution.
    pub fn prove(&self, exercise: &Exercise, fixtures: Option<&Files>) -> Result<Vec<Proof>, NoStart> {
        let step = asked(exercise);
        self.in_cluster(exercise, fixtures, |executor, _, _| Ok(verify_step(executor, &step, &mut |_| {})))
    }

    /// Boots a cluster, brings it to where the exercise begins, and ends it after the work, which is told how long that took.
    fn in_cluster<T>(
        &self,
        exercise: &Exercise,
        fixtures: Option<&Files>,
        work: impl FnOnce(&mut Executor<'_>, &dyn Cluster, Duration) -> Result<T, EngineError>,
    ) -> Result<T, NoStart> {
        let trouble = |error: io::Error| NoStart::Trouble(format!("the files of the lab: {error}"));
        let shown = self.fixtures(&exercise.lab.id, fixtures).map_err(trouble)?;
        let number = self.clusters.fetch_add(1, Ordering::SeqCst);
        let name = format!("grade-{}-{number}", std::process::id());
        let lab = cluster_spec(&exercise.lab, name, Lifetime::Foreground, shown);
        let spec = ClusterSpec { strict: self.strict, ..lab };
        let (cluster, began): (Arc<dyn Cluster>, _) = {
            let _pass = self.boots.pass();
            let began = Instant::now();
            (boot(self.engine, &spec, &mut |_| {})?, began)
        };
        let lacks = |feature: &str| self.engine.lacks(feature);
        let mut executor = Executor::for_grades(&*cluster, &lacks);
        let result = match executor.prepare(&exercise.before(), Some(exercise.step()), &mut |_| {}) {
            Ok(()) => work(&mut executor, &*cluster, began.elapsed()).map_err(NoStart::from),
            Err(why) => Err(why),
        };
        // one that does not end well has nothing to do with the answer; the next boot removes what it left
        let _ = cluster.shutdown();
        result
    }

    /// The folder that nodes see as `/lab`.
    fn fixtures(&self, lab: &str, own: Option<&Files>) -> io::Result<Option<PathBuf>> {
        let parts: Vec<&[u8]> = own.into_iter().flat_map(Files::iter).flat_map(|(p, c)| [p.as_bytes(), c]).collect();
        let key = format!("{lab}-{}", known_replays::key(&parts));
        let mut all = self.fixtures.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = all.get(&key) {
            return Ok(found.clone());
        }
        let folder = self.scratch.path().join(&key);
        let made = match own {
            Some(files) => {
                write(files, &folder)?;
                (!files.is_empty()).then_some(folder)
            }
            None => self.content.fixtures(lab, &folder).map_err(|error| io::Error::other(error.to_string()))?,
        };
        all.insert(key, made.clone());
        Ok(made)
    }
}

/// Writes files below a folder; [`Files`] lead nowhere else.
pub fn write(files: &Files, folder: &Path) -> io::Result<()> {
    for (path, content) in files.iter() {
        let to = folder.join(path);
        fs::create_dir_all(to.parent().unwrap_or(folder))?;
        fs::write(to, content)?;
    }
    Ok(())
}

/// Puts the files beside the sheet where commands run, on every node that the answer speaks to.
fn hand_out(cluster: &dyn Cluster, answer: &Answer<'_>) -> Result<(), EngineError> {
    if answer.files.is_empty() {
        return Ok(());
    }
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in answer.files.iter() {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o755);
        // a path that the format cannot hold is left out, and the command that needs it says so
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

/// The replay of equal commands in another sheet, where they stand on other lines and may name the ids of another cluster.
pub fn as_in(mut replay: Replay, exercise: &str, commands: &[Command]) -> Replay {
    exercise.clone_into(&mut replay.exercise);
    for (ran, command) in replay.commands.iter_mut().zip(commands) {
        ran.line = command.source_line;
        ran.command.clone_from(&command.line);
    }
    replay
}
