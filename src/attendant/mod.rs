//! The attendant of an open lab: a process that follows its learner, and lives exactly as long as the lab's cluster.
//!
//! It notes which demos have come true and whether an exercise's starting situation was there ([`lab::Tracker`] decides),
//! so that learners need not report each command; and it lets them say `swarmlab check`, `hint` and `status` inside a
//! node ([`desk`]), where neither the progress nor the other nodes are within reach.
//!
//! Where the learner has joined a class, it tells their teacher how far they are ([`room`](crate::room)).
//!
//! In the lab of an assignment it also notes the commands that are typed, for `swarmlab submit`.
//!
//! It only reads the cluster, and writes only the progress file and these notes. A lab works without it.

mod desk;
pub mod in_node;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use lab::{Evidence, Known, Step, StepKind, Tracker};

use crate::content::Content;
use crate::engine::{self, Cluster};
use crate::executor::{Executor, Observer};
use crate::lesson::credit::Credit;
use crate::lesson::homework::Notes;
use crate::lesson::pace::{PAUSE, Pace, longest_for};
use crate::lesson::{Lesson, typed};
use crate::sandbox::Courier;
use crate::session::{Session, StepState, cluster_name};
use crate::support::Failure;

/// The mode `swarmlab attendant DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let Some(dir) = args.first() else {
        eprintln!("swarmlab attendant is started by swarmlab itself");
        return ExitCode::from(2);
    };
    match attend(Path::new(dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn attend(dir: &Path) -> Result<(), Failure> {
    let life = Courier::connect(dir).map_err(engine::EngineError::from)?;
    std::thread::spawn(move || {
        life.wait_for_end();
        std::process::exit(0);
    });
    let mut lesson = Lesson::open(None)?;
    let cluster = engine::attach(&cluster_name(&lesson.lab))?;
    desk::open(dir, &lesson.lab.cluster.nodes());
    let lab = lesson.lab.clone();
    std::thread::spawn(move || crate::room::follow(&lab));
    let mut seen_failing = BTreeSet::new();
    let homework = match &lesson.content {
        Content::Assignment(folder) => Some(folder.clone()),
        _ => None,
    };
    let (mut pace, mut before) = (Pace::begin(), Vec::new());
    pace.listen_to(&*cluster);
    let given = lesson.lab.steps.iter().flat_map(|step| &step.given);
    // no event tells of what is typed, and the order among nodes is that in which it is seen
    let longest = if homework.is_some() { PAUSE } else { longest_for(given) };
    loop {
        if let Some(folder) = &homework
            && let Err(failure) = Notes::edit(folder, |notes| notes.follow(&*cluster))
        {
            eprintln!("{failure}");
        }
        let now = follow(&mut lesson, &*cluster, &mut seen_failing).unwrap_or_else(|failure| {
            eprintln!("{failure}");
            Vec::new()
        });
        pace.rest(now != before, longest, |time| {
            std::thread::sleep(time);
            false
        });
        before = now;
    }
}

/// One look at the cluster. Returns the steps that it looked at, and whether their checks pass. `seen_failing` has the demos
/// whose checks have failed while no open exercise came before them: only then can a change be the demo's own effect.
fn follow(
    lesson: &mut Lesson,
    cluster: &dyn Cluster,
    seen_failing: &mut BTreeSet<String>,
) -> Result<Vec<(String, bool)>, Failure> {
    lesson.refresh()?;
    let (lab, session) = (&lesson.lab, &lesson.session);
    // while steps are done again nothing in the cluster is the learner's doing
    if session.open().is_ok_and(|open| open.unfinished || open.chapter != lab.id) {
        return Ok(Vec::new());
    }
    let known = |step: &str| {
        let progress = session.step(&lab.id, step);
        Known { done: progress.state != StepState::Open, begun: progress.begun, struck: progress.struck }
    };
    let follows_open_exercise = |step: &Step| {
        let mut open = lab.steps[..step.number - 1].iter().rev().take_while(|before| !known(&before.id).done);
        open.any(|before| before.kind == StepKind::Exercise)
    };
    let lacks = |feature: &str| lesson.lacks(feature);
    let executor = Executor::new(cluster, &lacks);
    let (observer, mut seen) = (Observer::new(cluster), Vec::new());
    for (step, checks) in Tracker::asks(lab, &known) {
        let holds = executor.first_failing_in(&observer, checks).is_none();
        seen.push((step.id.clone(), holds));
        match (step.kind, holds) {
            (StepKind::Exercise, true) => Session::edit(|session| session.step_mut(&lab.id, &step.id).begun = true)?,
            (StepKind::Demo, true) => {
                let mut evidence = Evidence::default();
                evidence.saw_failing = seen_failing.contains(&step.id);
                if lesson.weigh(cluster, step, evidence) == Credit::Given && executor.passes_now(step) {
                    // `check` may have been faster, and the learner further on by now.
                    Session::edit(|session| {
                        if session.step(&lab.id, &step.id).state == StepState::Open {
                            session.come_true(lab, step);
                        }
                    })?;
                    typed::credit(cluster, lab)?;
                }
            }
            (StepKind::Demo, false) if !follows_open_exercise(step) => drop(seen_failing.insert(step.id.clone())),
            (_, false) => {}
        }
    }
    Ok(seen)
}
