//! The lab that a learner is in: what `check`, `hint`, `solve`, `reset`, `status`, `shell` and `stop` act on, and what
//! `learn` shows. How these print is theirs; this module knows the lab, its cluster and the progress.

pub mod credit;
mod glance;
pub mod homework;
mod prepared;
pub mod restore;
pub mod typed;
pub mod user_objects;

use std::path::Path;
use std::sync::Arc;

use lab::{Check, Lab, Progress, ProgressEvent, Step, StepKind, WaitPolicy};

use crate::session::{Session, StepState, cluster_name};
use lab_cluster::engine::{self, Cluster, DownNode, EngineError};
use lab_runner::content::Content;
use lab_runner::error::Failure;
use lab_runner::executor::{Executor, Judged, Listener, convergence};
use lab_runner::steps::find_step;

/// How a join token begins.
const TOKEN: &str = "SWMTKN-";
/// How a published port of the learner's own machine is asked.
const OWN: &str = "localhost:";
/// So many steps ahead of a demo an exercise belongs to it.
const NEAR: usize = 2;

/// The open lab.
#[derive(Clone)]
pub struct Lesson {
    /// The lab.
    pub lab: Arc<Lab>,
    /// Where it was read from.
    pub content: Content,
    /// Progress, as it was when this was opened or last changed something.
    pub session: Session,
    /// The engine that its cluster runs on.
    pub engine: String,
}

/// A playground by its name, or the open lab's cluster.
pub fn open_cluster(named: Option<&str>, labs: Option<&Path>) -> Result<Box<dyn Cluster>, Failure> {
    match named {
        Some(name) => Ok(engine::attach(name)?),
        None => Lesson::open(labs)?.cluster(),
    }
}

impl Lesson {
    /// The open lab, with the chapters that it was started from unless others are named; the error says how to open one.
    pub fn open(labs: Option<&Path>) -> Result<Self, Failure> {
        let session = Session::load()?;
        let open = session.open()?.clone();
        let content = Content::find(labs.or(open.labs.as_deref()))?;
        let (_, lab) = content.lab(&open.chapter)?;
        Ok(Self { lab: Arc::new(lab), content, session, engine: open.engine })
    }

    /// The assignment that it was opened for, where this step is one of its exercises.
    pub fn homework(&self, step: &Step) -> Result<Option<homework::Homework>, Failure> {
        let homework = homework::Homework::of(&self.content)?;
        Ok(homework.filter(|homework| homework.exercise(&self.lab.id, &step.id).is_some()))
    }

    /// Its cluster, if that lives.
    pub fn cluster(&self) -> Result<Box<dyn Cluster>, Failure> {
        engine::attach(&cluster_name(&self.lab)).map_err(|error| match error {
            EngineError::NoSuchCluster { .. } | EngineError::Booting { .. } if Session::is_busy() => {
                Failure::usage("another terminal is preparing this lab; ask again in a moment")
            }
            EngineError::NoSuchCluster { .. } => Failure::usage(format!(
                "the cluster of {id} does not run; `swarmlab start {id}` goes on where you were",
                id = self.lab.id
            )),
            other => other.into(),
        })
    }

    /// The step that was named, by its id or its number in the book, or the first that is open.
    pub fn step(&self, named: Option<&str>) -> Result<&Step, Failure> {
        match named {
            Some(name) => find_step(&self.lab, name),
            None => self.current().ok_or_else(|| {
                Failure::usage(format!("every step of {} is done; name one to look at it again", self.lab.id))
            }),
        }
    }

    /// The same, and the learner is there from now on.
    pub fn turn_to(&mut self, named: Option<&str>) -> Result<Step, Failure> {
        let step = self.step(named)?.clone();
        self.report(ProgressEvent::Selected(&step))?;
        if named.is_some() {
            // Otherwise the next `check` would go back to the demo that was noticed before.
            self.report(ProgressEvent::Announced)?;
        }
        Ok(step)
    }

    /// The learner's progress, as of the last change or refresh.
    pub fn progress(&self) -> Progress {
        self.session.progress(&self.lab.id)
    }

    /// Where the learner is, see [`Progress::current`].
    pub fn current(&self) -> Option<&Step> {
        self.progress().current(&self.lab)
    }

    /// What `reset` takes back: the step that the learner dealt with last; the exercise after it, where that was a demo, since
    /// an exercise is what goes wrong.
    pub fn last(&self) -> Option<&Step> {
        if let Some(step) = self.progress().prepared_step(&self.lab) {
            return Some(step);
        }
        let last = self.progress().last_step(&self.lab);
        let exercise = self.current().filter(|step| step.kind == StepKind::Exercise);
        match last {
            Some(last) if last.kind == StepKind::Exercise => Some(last),
            last => exercise.or(last),
        }
    }

    /// What a demo has its learner type, with the prompts, and with this cluster's join tokens in place of the book's.
    pub fn lines(&self, step: &Step) -> Vec<String> {
        let quotes = step.commands.iter().any(|command| command.line.contains(TOKEN) || command.line.contains(OWN));
        let cluster = if quotes { self.cluster().ok() } else { None };
        let now = match &cluster {
            Some(cluster) => self.with_tokens(&**cluster, step),
            None => step.commands.iter().map(|command| command.line.clone()).collect(),
        };
        // one that is still the book's was replaced by now, or there is no swarm to ask: it would be refused
        let has_swarm = cluster.as_ref().is_some_and(|cluster| !convergence::have_left(&**cluster));
        let stand_in = if has_swarm { "YOUR-OLD-TOKEN" } else { "YOUR-TOKEN" };
        let line = |(command, line): (&lab::Command, String)| {
            let is_book_s = |word: &str| word.starts_with(TOKEN) && command.line.contains(word);
            let words = line.split(' ').map(|word| if is_book_s(word) { stand_in } else { word });
            format!("{}$ {}", command.node, words.collect::<Vec<_>>().join(" ").replace('\n', "\n  > "))
        };
        step.commands.iter().zip(now).map(line).collect()
    }

    /// The exercise that was solved while its learner is still asked about a demo just before it: what that one showed
    /// is over then, and does not come back.
    pub fn overtaken_by(&self, cluster: &dyn Cluster, step: &Step) -> Option<&Step> {
        let next = self.lab.steps.iter().skip(step.number).take(NEAR).find(|step| step.kind == StepKind::Exercise)?;
        if self.progress().prepared_step(&self.lab).is_some() {
            return None;
        }
        let begun = !next.given.is_empty() && self.session.step(&self.lab.id, &next.id).begun;
        let open = self.state(&next.id) == StepState::Open;
        (step.kind == StepKind::Demo && begun && open && self.holds(cluster, next)).then_some(next)
    }

    /// How far a step is.
    pub fn state(&self, step: &str) -> StepState {
        self.session.step(&self.lab.id, step).state
    }

    /// Whether a step was done, by whom ever. Of one that only shows something it is enough that it was passed by.
    pub fn is_through(&self, step: &Step) -> bool {
        match self.state(&step.id) {
            StepState::Open => false,
            StepState::PassedBy => !step.tells(),
            StepState::Done | StepState::Skipped => true,
        }
    }

    /// Applies an event to the progress file.
    pub fn report(&mut self, event: ProgressEvent<'_>) -> Result<(), Failure> {
        let lab = self.lab.clone();
        self.edit(|session, _| session.apply(&lab, event))
    }

    /// Notes that the learner went on to the next step.
    pub fn move_past(&mut self, step: &Step) -> Result<(), Failure> {
        self.report(ProgressEvent::MovedPast(step))?;
        self.cluster().map_or(Ok(()), |cluster| self.report_typed(&*cluster))
    }

    /// Changes the progress file.
    pub fn edit(&mut self, change: impl FnOnce(&mut Session, &str)) -> Result<(), Failure> {
        let chapter = self.lab.id.clone();
        self.session = Session::edit(|session| {
            change(session, &chapter);
            session.clone()
        })?;
        Ok(())
    }

    /// What an engine of this kind lacks.
    pub fn lacks(&self, feature: &str) -> Option<String> {
        engine::by_name(&self.engine).ok().and_then(|e| e.lacks(feature))
    }

    /// Judges a step, with hints that name this machine's ports.
    pub fn judge(&self, cluster: &dyn Cluster, step: &Step, policy: WaitPolicy, listen: &mut Listener<'_>) -> Judged {
        let lacks = |feature: &str| self.lacks(feature);
        Executor::for_learner(cluster, &lacks).judge(step, policy, &mut |event| match event {
            lab_runner::executor::Event::CheckDone(check) => {
                listen(lab_runner::executor::Event::CheckDone(&glance::localized(cluster, check.clone())));
            }
            other => listen(other),
        })
    }

    /// What of an exercise's starting situation is not there, and never was since the lab was opened: without it, what
    /// the exercise asks for was true from the beginning, and nobody's doing.
    pub fn never_begun<'s>(&self, cluster: &dyn Cluster, step: &'s Step) -> Option<&'s Check> {
        // who came here by all the steps before it was faster than the attendant's look
        let before = self.lab.prerequisites(&step.id);
        let came_here = !before.is_empty() && before.iter().all(|s| self.is_through(s));
        if came_here || self.session.step(&self.lab.id, &step.id).begun {
            return None;
        }
        self.missing(cluster, step)
    }

    /// Of the steps that a demo builds on, the first that nobody has done. An exercise says by itself what it begins with.
    pub fn not_done_before(&self, step: &Step) -> Option<&Step> {
        let before = self.lab.prerequisites(&step.id).into_iter();
        before
            .filter(|_| step.given.is_empty())
            .find(|before| before.tells() && self.state(&before.id) == StepState::Open)
    }

    /// The nodes that do not run, where that belongs neither to the step nor to what leads to it.
    pub fn forgotten(&self, cluster: &dyn Cluster, step: &Step) -> Vec<DownNode> {
        let breaks = |step: &Step| step.faults().next().is_some();
        if breaks(step) || self.lab.prerequisites(&step.id).into_iter().any(breaks) {
            return Vec::new();
        }
        cluster.broken().unwrap_or_default().nodes
    }

    /// Whether the learner has yet to find out which node a riddle switched off.
    pub fn hides_down_node(&self) -> bool {
        let is_riddle = |fault: &str| fault.starts_with("kill") && (fault.contains("--one") || fault.contains("--any"));
        self.lab.steps.iter().filter(|step| step.faults().any(is_riddle)).any(|riddle| {
            let asks = self.lab.steps.iter().skip(riddle.number).find(|step| step.kind == StepKind::Exercise);
            let is_posed = self.session.step(&self.lab.id, &riddle.id).struck || self.is_through(riddle);
            is_posed && asks.is_some_and(|exercise| self.state(&exercise.id) == StepState::Open)
        })
    }

    /// Whether the swarm that a step builds on is gone: none of the managers is in one any more.
    pub fn swarm_is_gone(&self, cluster: &dyn Cluster, step: &Step) -> bool {
        let makes = |s: &&Step| s.way().iter().any(|command| command.line.contains("docker swarm init"));
        let made = self.lab.prerequisites(&step.id).into_iter().filter(makes).any(|s| self.is_through(s));
        (self.lab.cluster.swarm || made) && convergence::have_left(cluster)
    }

    /// Whether a step passes as things are, see [`Executor::passes_now`].
    pub fn holds(&self, cluster: &dyn Cluster, step: &Step) -> bool {
        let lacks = |feature: &str| self.lacks(feature);
        Executor::new(cluster, &lacks).passes_now(step)
    }

    /// What of an exercise's starting situation is not there right now.
    pub fn missing<'s>(&self, cluster: &dyn Cluster, step: &'s Step) -> Option<&'s Check> {
        let lacks = |feature: &str| self.lacks(feature);
        Executor::new(cluster, &lacks).first_failing(&step.given)
    }

    /// Points of the steps that the learner did, and of all.
    pub fn points(&self) -> (u32, u32) {
        let done = self.lab.steps.iter().filter(|s| self.state(&s.id) == StepState::Done);
        (done.map(|s| s.points).sum(), self.lab.points())
    }
}

/// `Exercise 14: Eight at once (scale-web)`
pub fn heading(step: &Step) -> String {
    let kind = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    format!("{kind} {}: {} ({})", step.number, step.title, step.id)
}
