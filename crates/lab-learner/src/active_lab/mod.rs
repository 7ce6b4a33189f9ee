//! The lab that the learner has open, with its cluster and progress. `check`, `hint`, `solve`, `reset`, `status`,
//! `shell`, `stop` and `learn` act on it, and each of them formats its own output.

mod assigned;
pub mod credit;
mod diagnosis;
mod glance;
pub mod homework;
pub mod last_change;
pub mod mismatch;
pub mod outcome;
mod prepared;
mod rebuild;
pub mod restore;
mod rules;
pub mod typed;
pub mod user_objects;

use std::path::Path;
use std::sync::{Arc, OnceLock};

use lab::{Check, Lab, Progress, ProgressEvent, Sitting, Step, StepKind, WaitPolicy};

use crate::ending::Ending;
use crate::incident::{self, OpenIncident};
use crate::optional::Notices;
use crate::progress_file::{ProgressFile, StepState, cluster_name, lab_name, split_exercise_lab};
use lab_cluster::engine::{self, Cluster, DownNode, EngineError};
use lab_cluster::host_command::{FaultAction, faults_of};
use lab_runner::answer::doubt;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::executor::{Event, Executor, Haste, Judged, Listener, convergence};
use lab_runner::states::States;
use lab_runner::steps::find_step;

pub use rules::Rules;

/// The prefix of a join token.
const TOKEN: &str = "SWMTKN-";
/// The prefix of an address that refers to a published port on the host.
const LOCALHOST: &str = "localhost:";
/// A demo counts as the introduction to an exercise if it comes at most this many steps before the exercise.
const MAX_STEPS_AHEAD: usize = 2;

/// The open lab.
#[derive(Clone)]
pub struct ActiveLab {
    /// The lab.
    pub lab: Arc<Lab>,
    /// Where the lab's chapter and files are loaded from.
    pub content: Content,
    /// The progress file as of the last load or edit.
    pub progress_file: ProgressFile,
    /// The engine that its cluster runs on.
    pub engine: String,
    /// The lab whose disks it runs on. That is itself, unless they are [borrowed](homework::released::is_borrowed).
    pub disks: String,
    /// What the learner may do, and what becomes of their work.
    pub rules: Rules,
    homework: Option<Arc<homework::Homework>>,
    /// For an assigned exercise or an incident: the lab that has its set-up, and its step there.
    origin: Option<(Arc<Lab>, String)>,
    states: Arc<OnceLock<States>>,
    sittings: Arc<OnceLock<Vec<Sitting>>>,
    chapter: Arc<OnceLock<String>>,
}

/// Returns the playground that a command is meant for: the named one, or else the only running one if no lab is open.
pub fn playground(named: Option<&str>) -> Result<Option<String>, CliError> {
    let open = ProgressFile::load().ok().and_then(|progress_file| Some(progress_file.open().ok()?.chapter.clone()));
    if let Some(name) = named.map(homework::released::cluster_called) {
        // Work on an assignment is recorded, however its cluster is addressed.
        let is_homework = open.is_some_and(|id| split_exercise_lab(&id).is_some() && cluster_name(&id) == name);
        return Ok((!is_homework).then_some(name));
    }
    if ProgressFile::load()?.open().is_ok() {
        return Ok(None);
    }

    let playgrounds = engine::list()?.into_iter().filter(|cluster| cluster.playground);
    let mut names: Vec<String> = playgrounds.map(|cluster| cluster.name).collect();
    if names.len() > 1 {
        return Err(CliError::usage(format!(
            "no lab is open; choose a playground with --cluster ({})",
            names.join(", ")
        )));
    }
    Ok(names.pop())
}

/// Attaches to a [`playground`], or else to the open lab's cluster.
pub fn open_cluster(named: Option<&str>, labs: Option<&Path>) -> Result<Box<dyn Cluster>, CliError> {
    match playground(named)? {
        Some(name) => Ok(engine::attach(&name)?),
        None => ActiveLab::open(labs)?.cluster(),
    }
}

impl ActiveLab {
    pub(crate) fn new(lab: Lab, content: Content, progress_file: ProgressFile) -> Self {
        let engine = progress_file.engine(&lab.id).to_owned();
        let incident = (lab.id == incident::LAB).then(|| OpenIncident::of(&content)).flatten();
        Self {
            origin: incident.and_then(|incident| Some((incident.set_up()?, lab_incident::EXERCISE.to_owned()))),
            disks: lab.id.clone(),
            lab: Arc::new(lab),
            content,
            progress_file,
            engine,
            rules: Rules::SELF_STUDY,
            homework: None,
            states: Arc::default(),
            sittings: Arc::default(),
            chapter: Arc::default(),
        }
    }

    /// Returns what messages call the lab.
    pub fn name(&self) -> &str {
        lab_name(&self.lab.id)
    }

    /// Returns the recorded starting states of the lab's steps.
    pub fn states(&self) -> &States {
        self.states.get_or_init(|| States::of(&self.content, &self.lab))
    }

    /// Returns the chapter's sittings. An assignment has none.
    pub fn sittings(&self) -> &[Sitting] {
        // Building the book reports a malformed sitting.
        self.sittings.get_or_init(|| self.lab.sittings("", self.chapter()).unwrap_or_default())
    }

    /// Returns the text that the lab's steps are in. That of an assignment is empty.
    fn chapter(&self) -> &str {
        let read = || self.content.text(&self.content.chapter_file(&self.lab.id)).unwrap_or_default();
        self.chapter.get_or_init(|| if self.rules.shares_cluster { read() } else { String::new() })
    }

    /// Loads the open lab from the `labs` directory, or else from the directory that the lab was started from. If no
    /// lab is open, the error says how to open one.
    pub fn open(labs: Option<&Path>) -> Result<Self, CliError> {
        let progress_file = ProgressFile::load()?;
        let open = progress_file.open()?.clone();

        let folder = labs.or(open.labs.as_deref());
        let content = match Content::find(folder)? {
            // Homework always records its folder, so this is the book's lab, seen from a handout's directory.
            Content::Assignment(_) if folder.is_none() => Content::Embedded,
            content => content,
        };

        let active = match homework::Homework::of(&content)?.map(Arc::new) {
            Some(homework) => {
                let exercise = match split_exercise_lab(&open.chapter) {
                    Some((_, exercise)) => exercise.to_owned(),
                    None => homework::Notes::read(&homework.folder)?.now.unwrap_or_default(),
                };
                // Reading the handout may have migrated its progress.
                Self::of_exercise(&homework, homework.named(&exercise)?, ProgressFile::load()?)
            }
            None => Self::new(content.lab(&open.chapter)?.1, content, progress_file),
        };
        Ok(Self { engine: open.engine, disks: open.chapter, ..active })
    }

    /// Attaches to the lab's cluster. Fails if it isn't running.
    pub fn cluster(&self) -> Result<Box<dyn Cluster>, CliError> {
        engine::attach(&cluster_name(&self.disks)).map_err(|error| match error {
            EngineError::NoSuchCluster { .. } | EngineError::Booting { .. } if ProgressFile::is_busy() => {
                CliError::usage("another terminal is preparing this lab; try again in a moment")
            }
            EngineError::NoSuchCluster { .. } => CliError::usage(format!(
                "the cluster of {id} isn't running; run `swarmlab start {id}` to continue where you left off",
                id = self.name()
            )),
            other => other.into(),
        })
    }

    /// Finds a step by ID or number. Without a name, returns the current step.
    pub fn step(&self, named: Option<&str>) -> Result<&Step, CliError> {
        if let Some(name) = named {
            return self.named_step(name);
        }

        self.current().or(self.only_step().filter(|_| self.is_incident())).ok_or_else(|| {
            CliError::usage(format!(
                "every step of {} that this machine can run is done; to revisit a step, pass its number or id",
                self.lab.id
            ))
        })
    }

    fn named_step(&self, name: &str) -> Result<&Step, CliError> {
        // Releases up to 0.3.0 also took the ID that an exercise has in its chapter.
        let is_former_name =
            self.exercise().is_some_and(|exercise| exercise.step == name) && self.lab.step(name).is_none();
        let step = find_step(&self.lab, if is_former_name { self.name() } else { name })?;
        if !self.is_here(step) {
            return Err(CliError::usage(format!("that exercise isn't open; run `swarmlab start {}` first", step.id)));
        }
        Ok(step)
    }

    /// Finds a step like [`Self::step`], and makes it the current step.
    pub fn select_step(&mut self, named: Option<&str>) -> Result<Step, CliError> {
        let step = self.step(named)?.clone();
        self.report(ProgressEvent::Selected(&step))?;
        if named.is_some() {
            // Mark earlier results as announced. Otherwise, the next `check` would report on an earlier demo that was
            // completed in the background.
            self.report(ProgressEvent::Announced)?;
        }
        Ok(step)
    }

    /// Returns the learner's progress as of the last change or refresh.
    pub fn progress(&self) -> Progress {
        self.progress_file.progress(&self.lab)
    }

    /// Explains the steps that this machine can't run right now.
    pub fn optional(&self) -> Notices {
        Notices::of(&self.lab, &self.progress_file)
    }

    /// Returns the chapter's result, if the learner has reached its end.
    pub fn ending(&self) -> Option<Ending> {
        Ending::of(&self.lab, &self.progress(), &self.content)
    }

    /// Returns the learner's current step. See [`Progress::current`].
    pub fn current(&self) -> Option<&Step> {
        // An assigned exercise is the current one even if this machine can't run it.
        self.exercise().map_or_else(|| self.progress().current(&self.lab), |exercise| self.lab.step(&exercise.id))
    }

    /// Returns the step that `reset` undoes by default, which is normally the step that the learner worked on last. If
    /// that step is a demo and the current step is an exercise, returns the exercise, because learners redo exercises
    /// more often than demos.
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

    /// Returns a demo's commands with their prompts, and with this cluster's join tokens in place of the book's.
    pub fn lines(&self, step: &Step) -> Vec<String> {
        let needs_cluster =
            step.commands.iter().any(|command| command.line.contains(TOKEN) || command.line.contains(LOCALHOST));
        let cluster = if needs_cluster { self.cluster().ok() } else { None };
        let resolved = match &cluster {
            Some(cluster) => self.with_tokens(&**cluster, step),
            None => step.commands.iter().map(|command| command.line.clone()).collect(),
        };

        // If the cluster has no swarm, or its join token was rotated, the command still contains the token printed in
        // the book. Docker would reject that token, so show a placeholder instead.
        let has_swarm = cluster.as_ref().is_some_and(|cluster| !convergence::managers_have_left(&**cluster));
        let placeholder = if has_swarm { "YOUR-OLD-TOKEN" } else { "YOUR-TOKEN" };

        let mut lines = Vec::new();
        for (command, line) in step.commands.iter().zip(resolved) {
            let is_recorded_token = |word: &str| word.starts_with(TOKEN) && command.line.contains(word);
            let words = line.split(' ').map(|word| if is_recorded_token(word) { placeholder } else { word });
            let line = words.collect::<Vec<_>>().join(" ");
            lines.push(lab_runner::steps::with_prompt(command, &line));
        }
        lines
    }

    /// Returns the exercise that follows the demo `step`, if the learner has already solved that exercise. The demo can
    /// then no longer pass, because solving the exercise changed the cluster state that the demo checks.
    pub fn overtaken_by(&self, cluster: &dyn Cluster, step: &Step) -> Option<&Step> {
        let mut ahead = self.lab.steps.iter().skip(step.number).take(MAX_STEPS_AHEAD);
        let next = ahead.find(|step| step.kind == StepKind::Exercise)?;
        if self.progress().prepared_step(&self.lab).is_some() {
            return None;
        }

        let begun = !next.given.is_empty() && self.progress_file.step(&self.lab.id, &next.id).begun;
        let open = self.is_pending(next);
        (step.kind == StepKind::Demo && begun && open && self.passes_now(cluster, next)).then_some(next)
    }

    /// Returns the state of a step.
    pub fn state(&self, step: &str) -> StepState {
        self.progress_file.step(&self.lab.id, step).state
    }

    /// Returns whether a step is still to be done on this cluster.
    pub fn is_pending(&self, step: &Step) -> bool {
        self.progress_file.step(&self.lab.id, &step.id).is_pending()
    }

    /// Returns whether a step was completed on this cluster. A read-only demo counts as completed once
    /// the learner has moved past it.
    pub fn is_completed(&self, step: &Step) -> bool {
        !self.is_pending(step) && (self.state(&step.id) != StepState::PassedBy || !step.is_observable())
    }

    /// Applies an event to the progress file.
    pub fn report(&mut self, event: ProgressEvent<'_>) -> Result<(), CliError> {
        let lab = self.lab.clone();
        self.edit(|progress_file, _| progress_file.apply(&lab, event))?;

        match (event, self.is_incident()) {
            (ProgressEvent::Passed(step, _) | ProgressEvent::Solved(step), true) if !self.is_pending(step) => {
                let progress = self.progress_file.step(&lab.id, &step.id);
                self.incident().map_or(Ok(()), |incident| incident.note_end(self.cluster().ok().as_deref(), &progress))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether the lab is an incident for practice.
    pub fn is_incident(&self) -> bool {
        self.origin.is_some() && self.homework.is_none()
    }

    /// Reads the incident that the lab is for.
    pub fn incident(&self) -> Option<OpenIncident> {
        self.is_incident().then(|| OpenIncident::of(&self.content)).flatten()
    }

    /// Returns whether the learner has to find out what is broken, so that no listing may say.
    pub fn hides_what_is_broken(&self) -> bool {
        self.current().is_some_and(|step| step.has_secret_start() && self.is_pending(step))
    }

    /// Records that the learner moved on to the next step.
    pub fn move_past(&mut self, step: &Step) -> Result<(), CliError> {
        self.report(ProgressEvent::MovedPast(step))?;
        self.cluster().map_or(Ok(()), |cluster| self.report_typed(&*cluster))
    }

    /// Changes the progress file.
    pub fn edit(&mut self, change: impl FnOnce(&mut ProgressFile, &str)) -> Result<(), CliError> {
        let chapter = self.lab.id.clone();
        self.progress_file = ProgressFile::edit(|progress_file| {
            change(progress_file, &chapter);
            progress_file.clone()
        })?;
        Ok(())
    }

    /// Returns why the lab's engine doesn't support `feature`, or `None` if it does.
    pub fn lacks(&self, feature: &str) -> Option<String> {
        engine::by_name(&self.engine).ok().and_then(|e| e.lacks(feature))
    }

    /// Evaluates a step's checks. The hints name the cause of a failure, if it can be found.
    pub fn judge(&self, cluster: &dyn Cluster, step: &Step, policy: WaitPolicy, listen: &mut Listener<'_>) -> Judged {
        let lacks = |feature: &str| self.lacks(feature);
        // The results of homework are compared with the grader's, check by check.
        let haste = if self.rules.is_graded { Haste::AllResults } else { Haste::Verdict };

        let mut judged = Executor::for_learner(cluster, &lacks).judge_with(step, policy, haste, &mut |event| {
            if !matches!(event, Event::CheckDone(_)) {
                listen(event);
            }
        });
        self.explain(cluster, step, &mut judged.checks);
        judged.checks.iter().for_each(|check| listen(Event::CheckDone(check)));

        // A passing verdict is recorded when it's credited.
        if judged.status() == lab::Status::Fail && judged.in_progress.is_none() {
            self.record_verdict(doubt::verdict(&judged.checks));
        }
        judged
    }

    /// Returns a precondition of the exercise that has never been met since the lab was opened. In that case the
    /// exercise isn't set up, and its checks may pass although the learner did nothing.
    pub fn unmet_precondition<'s>(&self, cluster: &dyn Cluster, step: &'s Step) -> Option<&'s Check> {
        // The lab daemon only polls, so it can miss a starting state that lasted briefly. If the learner completed all
        // prerequisites, assume that the exercise reached its starting state.
        let before = self.lab.prerequisites(&step.id);
        let prerequisites_done = !before.is_empty() && before.iter().all(|s| self.is_completed(s));
        if prerequisites_done || self.progress_file.step(&self.lab.id, &step.id).begun {
            return None;
        }
        self.failing_precondition(cluster, step)
    }

    /// Returns the first of a demo's prerequisites that isn't done yet and whose result is missing from the cluster.
    /// Returns `None` for a step that declares its own starting state.
    pub fn open_prerequisite(&self, step: &Step) -> Option<&Step> {
        if !step.given.is_empty() {
            return None;
        }

        // The learner may have used other commands than the book's, or been faster than the watcher.
        let is_in_place = |before: &Step| self.cluster().is_ok_and(|cluster| self.passes_now(&*cluster, before));
        let mut prerequisites = self.lab.prerequisites(&step.id).into_iter();
        prerequisites.find(|before| before.is_observable() && self.is_pending(before) && !is_in_place(before))
    }

    /// Returns the nodes that are down. Returns no nodes if the step or one of its prerequisites injects faults,
    /// because outages are then expected.
    pub fn unexpected_down_nodes(&self, cluster: &dyn Cluster, step: &Step) -> Vec<DownNode> {
        if step.has_faults() || self.builds_on(step).into_iter().any(Step::has_faults) {
            return Vec::new();
        }
        cluster.broken().unwrap_or_default().nodes
    }

    /// Returns whether to hide which node is down, because finding that node is the goal of a troubleshooting exercise
    /// that the learner hasn't solved yet.
    pub fn hides_down_node(&self) -> bool {
        let is_riddle = |fault: FaultAction| matches!(fault, FaultAction::Kill { .. }) && fault.is_secret();
        let steps = &self.source().steps;
        let progress = self.source_progress();
        steps.iter().filter(|step| faults_of(step).any(is_riddle)).any(|riddle| {
            let next_exercise = steps.iter().skip(riddle.number).find(|step| step.kind == StepKind::Exercise);
            let is_posed = progress.step(riddle).struck || progress.step(riddle).replayed || self.is_completed(riddle);
            is_posed && next_exercise.is_some_and(|exercise| progress.step(exercise).is_pending())
        })
    }

    /// Returns whether the step needs a swarm but all managers have left it.
    fn swarm_is_gone(&self, cluster: &dyn Cluster, step: &Step) -> bool {
        let inits_swarm =
            |s: &&Step| s.commands_to_run().iter().any(|command| command.line.contains("docker swarm init"));
        let initialized =
            self.builds_on(step).into_iter().filter(inits_swarm).any(|s| self.origin.is_some() || self.is_completed(s));
        (self.lab.cluster.swarm || initialized) && convergence::managers_have_left(cluster)
    }

    /// Returns whether a step passes right now. See [`Executor::passes_now`].
    pub fn passes_now(&self, cluster: &dyn Cluster, step: &Step) -> bool {
        let lacks = |feature: &str| self.lacks(feature);
        Executor::new(cluster, &lacks).passes_now(step)
    }

    /// Returns the first precondition of an exercise that isn't met right now.
    pub fn failing_precondition<'s>(&self, cluster: &dyn Cluster, step: &'s Step) -> Option<&'s Check> {
        let lacks = |feature: &str| self.lacks(feature);
        Executor::new(cluster, &lacks).first_failing(&step.given)
    }

    /// Returns the points that the learner has earned and the lab's total.
    pub fn points(&self) -> (u32, u32) {
        let done = self.lab.steps.iter().filter(|s| self.state(&s.id) == StepState::Done);
        (done.map(|s| s.points).sum(), self.lab.points())
    }
}

/// Formats a step's heading, such as `Exercise 14: Eight at once (scale-web)`.
pub fn heading(step: &Step) -> String {
    let kind = if step.kind == StepKind::Exercise { "Exercise" } else { "Step" };
    format!("{kind} {}: {} ({})", step.number, step.title, step.id)
}
