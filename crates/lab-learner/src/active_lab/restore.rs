//! Brings a lab's cluster to where its learner was, or to just before a step.
//!
//! A cluster that was stopped goes on from its nodes' disks. Where those are gone, and for
//! a step that builds on something that is not there, a fresh cluster has steps done again. Every step's checks are awaited
//! before the next begins, as in `swarmlab run`: what follows can build on it. The first that does not work ends it, and is
//! told. While it goes on, the progress file says that the cluster is unfinished, so that whoever interrupts it finds the
//! lab again by the next `start`.

use std::io::IsTerminal;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use lab::{Check, Lab, ProgressEvent, Step, StepKind};

use super::prepared::Entry;
use super::{Lesson, user_objects};
use crate::consent::Consent;
use crate::session::{Session, cluster_name};
use lab_cluster::background;
use lab_cluster::engine::{self, ClusterSpec, Lifetime, Progress};
use lab_runner::error::Failure;
use lab_runner::executor::convergence;
use lab_runner::executor::{Event, Executor, NoStart, boot, cluster_spec};
use lab_sandbox::state;

/// Steps that take less time than this are simply run again, which also restores what processes had in memory.
const WORTH_SAVING: Duration = Duration::from_secs(3);
/// How long a swarm may take to be as it was before a step, and the pause between two looks.
const SETTLE: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(200);

/// Held by whoever opens, closes or prepares the lab; waits for its turn, and says so.
pub fn alone() -> Result<impl Drop, Failure> {
    if Session::is_busy() {
        eprintln!("Another terminal is preparing this lab; waiting until it is done ...");
    }
    Ok(Session::alone()?)
}

/// Boots the lab's cluster from the disks of the one that was stopped.
pub fn resume(lesson: &Lesson, listen: Option<IpAddr>) -> Result<(), Failure> {
    boot_cluster(lesson, &ClusterSpec { resume: true, ..spec(lesson, listen)? })?;
    convergence::await_leader(&*lesson.cluster()?);
    Ok(())
}

fn spec(lesson: &Lesson, listen: Option<IpAddr>) -> Result<ClusterSpec, Failure> {
    let lab = &lesson.lab;
    let fixtures = lesson.content.fixtures(&lab.id, &Session::fixtures_dir(&lab.id)?)?;
    Ok(ClusterSpec { listen, ..cluster_spec(lab, cluster_name(lab), Lifetime::Detached, fixtures) })
}

/// Boots the lab's cluster, with the attendant that follows its learner.
fn boot_cluster(lesson: &Lesson, spec: &ClusterSpec) -> Result<(), Failure> {
    eprintln!("Booting {} ...", lesson.lab.cluster.nodes().join(", "));
    boot(&*engine::by_name(&lesson.engine)?, spec, &mut |event| {
        if let Event::Boot(Progress::Done { elapsed }) = event {
            eprintln!("The cluster is up after {:.1} s.", elapsed.as_secs_f32());
        }
    })?;
    start_attendant(&spec.name)
}

/// Starts the attendant that follows the learner in this cluster. It ends by itself with that.
pub fn start_attendant(cluster: &str) -> Result<(), Failure> {
    let dir = state::base_dir().map_err(engine::EngineError::from)?.join(cluster);
    let start = || background::command("attendant", &dir)?.current_dir("/").spawn();
    start().map(drop).map_err(Failure::io("start the lab's attendant"))
}

/// What a cluster must have had done to be where the learner is: the steps that are through, and those that they build
/// on.
pub fn done_before<'l>(lab: &'l Lab, through: &dyn Fn(&Step) -> bool) -> Vec<&'l Step> {
    let mut wanted: Vec<&str> = Vec::new();
    for step in lab.steps.iter().filter(|step| through(step)) {
        wanted.extend(lab.prerequisites(&step.id).into_iter().chain([step]).map(|step| step.id.as_str()));
    }
    lab.steps.iter().filter(|step| wanted.contains(&step.id.as_str())).collect()
}

/// Gives the lab a new cluster on which these steps have been done. `next` is the step that the learner wants to do then.
pub fn build(lesson: &mut Lesson, listen: Option<IpAddr>, steps: &[Step], next: Option<&Step>) -> Result<(), Failure> {
    // This comes first, so that the watcher never takes the steps for the learner's work.
    lesson.edit(|session, _| session.unfinished(true))?;
    let spec = spec(lesson, listen)?;
    let fixtures = spec.binds.first().map(|(outside, _)| outside.as_path());
    let entry = Entry::of(&lesson.lab, steps, fixtures).filter(|_| lesson.engine == "embedded");
    if let Some(entry) = &entry
        && restore(lesson, &spec, entry, steps.last(), next)?
    {
        return finish(lesson, steps);
    }
    let began = Instant::now();
    boot_cluster(lesson, &spec)?;
    if !steps.is_empty() {
        replay(lesson, steps)?;
    }
    if let Some(entry) = entry.filter(|_| began.elapsed() > WORTH_SAVING)
        && let Err(error) = entry.save(&*lesson.cluster()?, steps)
    {
        eprintln!("This state couldn't be saved for next time: {error}");
    }
    finish(lesson, steps)
}

/// Boots the lab from a saved state. Returns false, with no cluster running, if there is none or it doesn't work.
fn restore(
    lesson: &Lesson,
    spec: &ClusterSpec,
    entry: &Entry,
    last: Option<&Step>,
    next: Option<&Step>,
) -> Result<bool, Failure> {
    let Some(snapshot) = entry.snapshot() else { return Ok(false) };
    let attempt = || -> Result<(), Failure> {
        boot_cluster(lesson, &ClusterSpec { snapshot: Some(snapshot.disks()), ..spec.clone() })?;
        let cluster = lesson.cluster()?;
        let lacks = |feature: &str| lesson.lacks(feature);
        Executor::new(&*cluster, &lacks).await_restored(&snapshot, last, next).map_err(Failure::usage)
    };
    match attempt() {
        Ok(()) => eprintln!("Restored the state that was prepared earlier."),
        Err(why) => {
            eprintln!("The state that was prepared earlier can't be restored ({why}). Running the steps instead.");
            snapshot.discard();
            lesson.cluster().map_or(Ok(()), |cluster| cluster.shutdown())?;
            return Ok(false);
        }
    }
    Ok(true)
}

/// Hands the cluster to the learner. Those of `steps` that they hadn't done count as skipped.
fn finish(lesson: &mut Lesson, steps: &[Step]) -> Result<(), Failure> {
    let lab = lesson.lab.clone();
    lesson.edit(|session, _| {
        session.unfinished(false);
        steps.iter().for_each(|step| session.apply(&lab, ProgressEvent::Replayed(step)));
    })
}

/// Runs these steps on the lab's new cluster. If one fails, the learner gets the cluster as it is.
fn replay(lesson: &mut Lesson, steps: &[Step]) -> Result<(), Failure> {
    let cluster = lesson.cluster()?;
    let mut started = 0_usize;
    let prepared = {
        let lacks = |feature: &str| lesson.lacks(feature);
        let bar = Bar::new(steps.len());
        Executor::new(&*cluster, &lacks).prepare(&steps.iter().collect::<Vec<_>>(), None, &mut |step| {
            started += 1;
            bar.next(step);
        })
    };
    let Err(NoStart::Lacks(why) | NoStart::Trouble(why)) = prepared else { return Ok(()) };
    let (worked, rest) = steps.split_at(started.saturating_sub(1));
    finish(lesson, worked)?;
    Err(Failure::usage(format!(
        "{} did not work again: {why}\nThe lab is as far as that. `swarmlab start {} --fresh` begins it anew.",
        rest.first().map(super::heading).unwrap_or_default(),
        lesson.lab.id,
    )))
}

/// Switches on what was forgotten, since nothing of a step can be done or undone there.
pub fn wake(lesson: &Lesson, step: &Step) -> Result<(), Failure> {
    let cluster = lesson.cluster()?;
    let forgotten = lesson.forgotten(&*cluster, step);
    for down in &forgotten {
        eprintln!("Switching {} on ...", down.name);
        cluster.start_node(&down.name)?;
    }
    if !forgotten.is_empty() {
        convergence::await_leader(&*cluster);
    }
    Ok(())
}

/// Makes the cluster as it is when a step begins: by the step's own `reset`, or by way of a fresh cluster.
pub fn begin_anew(lesson: &mut Lesson, step: &Step, consent: Consent) -> Result<(), Failure> {
    wake(lesson, step)?;
    if undo(lesson, step)? {
        return lesson.report(ProgressEvent::Prepared(Some(step)));
    }
    eprintln!("{} can only begin anew on fresh machines.", super::heading(step));
    set_back(lesson, step, consent)
}

/// Undoes the step by its own commands; `false` where it has none, or they did not lead back to where it begins: other
/// steps were done since, or it never was.
fn undo(lesson: &Lesson, step: &Step) -> Result<bool, Failure> {
    if step.reset.is_empty() {
        return Ok(false);
    }
    let cluster = lesson.cluster()?;
    let lacks = |feature: &str| lesson.lacks(feature);
    let mut executor = Executor::new(&*cluster, &lacks);
    let worked = executor.commands(&step.reset, step.timeout)?.is_ok();
    Ok(worked && lesson.missing(&*cluster, step).is_none() && is_undone(&executor, step))
}

/// Whether the step is unsolved and can be solved. The author's commands undo the author's solution. After another attempt the
/// step may still pass, or something that it must keep, such as the original service, may be gone for good.
fn is_undone(executor: &Executor<'_>, step: &Step) -> bool {
    let (kept, asked): (Vec<&Check>, Vec<&Check>) = step.checks.iter().partition(|check| check.always.is_some());
    let passes = |checks: &[&Check]| executor.first_failing(checks.iter().copied()).is_none();
    let end = Instant::now() + SETTLE;
    while (!asked.is_empty() && passes(&asked)) || (step.kind == StepKind::Exercise && !passes(&kept)) {
        if Instant::now() > end {
            return false;
        }
        std::thread::sleep(LOOK);
    }
    true
}

/// Gives the lab a fresh cluster that is just before a step, if its learner agrees to lose what is their own in it.
pub fn set_back(lesson: &mut Lesson, step: &Step, consent: Consent) -> Result<(), Failure> {
    consent.to_lose(&user_objects::of_lab(&lesson.lab, &lesson.session))?;
    let before: Vec<Step> = lesson.lab.prerequisites(&step.id).into_iter().cloned().collect();
    let cluster = lesson.cluster();
    if let Ok(cluster) = &cluster {
        cluster.shutdown()?;
    }
    build(lesson, None, &before, Some(step))?;
    lesson.report(ProgressEvent::Prepared(Some(step)))
}

/// How far a replay is: a line that moves on a terminal, else one for each step.
struct Bar {
    bar: Option<ProgressBar>,
    steps: usize,
}

impl Bar {
    fn new(steps: usize) -> Self {
        eprintln!("Doing again what was done: {}.", lab_runner::report::count(steps, "step"));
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
            eprintln!("  {} done again", self.steps);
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
    fn what_a_step_builds_on_is_done_again_with_it() {
        let chained = LAB.replace("needs = []\n", "");
        for (text, wanted) in [(LAB, vec!["scale"]), (&chained, vec!["look", "refused", "scale"])] {
            let lab = lab::parse("c.md", CHAPTER, "labs/chapter-0/lab.toml", text).unwrap();
            let steps = done_before(&lab, &|step| step.id == "scale");
            assert_eq!(steps.iter().map(|step| step.id.as_str()).collect::<Vec<_>>(), wanted);
        }
    }
}
