//! Opens and closes a learner's lab. Decides which chapter or exercise to open, and whether to keep, resume or rebuild
//! its cluster.

use std::net::IpAddr;
use std::path::Path;

use lab::{ProgressEvent, Step};

use crate::active_lab::homework::{Homework, Notes, Recorder, record_or_warn};
use crate::active_lab::{ActiveLab, restore, user_objects};
use crate::class::join::{Join, PendingJoin};
use crate::consent::Consent;
use crate::progress_file::student::now;
use crate::progress_file::{Open, ProgressFile, StepState, cluster_name};
use crate::work;
use lab_cluster::engine::{self, EngineError};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::released;
use lab_runner::report::count;
use lab_runner::say;
use lab_runner::steps::find_step;

/// Which lab to open, and how.
#[derive(Debug)]
pub struct OpenRequest<'a> {
    /// The chapter, or the exercise of an assignment. The default is the most recent one.
    pub chapter: Option<&'a str>,
    /// The step to start over at. The default is to resume.
    pub at: Option<&'a str>,
    /// Whether to discard the learner's progress in the chapter.
    pub fresh: bool,
    /// The engine for a new cluster. The default is the engine that the lab already has, or else `embedded`.
    pub engine: Option<&'a str>,
    /// Whether the learner has already agreed to lose work.
    pub consent: Consent,
    /// The live class to join, if any.
    pub join: &'a Join,
    /// An address to expose published ports on, in addition to loopback.
    pub listen: Option<IpAddr>,
    /// The directory given by `--labs`.
    pub labs: Option<&'a Path>,
}

/// Opens the lab, with its cluster in the state where the learner left off or at the start of the requested step. Also
/// returns the requested step, if any.
pub fn open(request: &OpenRequest<'_>) -> Result<(ActiveLab, Option<Step>), CliError> {
    // Even if a replayed step failed, the lab is running, and the learner needs their files.
    let opened = prepare(request).inspect_err(|_| drop(work::return_files()))?;

    // The first call to `collect` turns on command recording on the nodes, so call it before the student can type
    // anything.
    record_or_warn(Recorder::collect);
    work::return_files()?;
    Ok(opened)
}

fn prepare(request: &OpenRequest<'_>) -> Result<(ActiveLab, Option<Step>), CliError> {
    let class = request.join.find()?;
    let Target { content, lab, at, exercise } = resolve_target(request, class.as_ref())?;
    // Serialize concurrent `start` commands, so that the later command sees the lab that the earlier command opened.
    let _lock = restore::lock_lab()?;
    let previous = ProgressFile::load()?;
    // The open lab may be about to close, so collect the recorded commands that the lab daemon hasn't fetched yet.
    record_or_warn(Recorder::collect);
    let is_done = |step: &&Step| previous.step(&lab.id, &step.id).state == StepState::Done;
    let points: u32 = lab.steps.iter().filter(is_done).map(|step| step.points).sum();
    if request.fresh && points > 0 {
        let points = count(points as usize, "point");
        request.consent.confirm(&format!("`--fresh` resets your progress in {}. You lose {points}.", lab.id))?;
    }
    let mut leaves_other_lab = false;
    if let Ok(open) = previous.open() {
        let is_running = || engine::list().is_ok_and(|all| all.iter().any(|c| c.name == cluster_name(&open.chapter)));
        leaves_other_lab = open.chapter != lab.id && is_running();
        // An assignment can have exercises from several labs, so a student may switch between those labs without
        // running `swarmlab stop`.
        let same_assignment = exercise.is_some() && open.labs == Open::of(&content, &lab, &open.engine).labs;
        if leaves_other_lab && !same_assignment {
            return Err(CliError::usage(format!(
                "{} is already open; run `swarmlab stop` to close it first",
                open.chapter
            )));
        }
    }
    match (&class, previous.student(now())) {
        (Some(class), _) => class.enter(&lab)?,
        (None, Some(student)) => {
            say!("{}, you are in the class `{}`. Run `swarmlab class leave` to leave it.", student.name, student.title);
        }
        (None, None) => {}
    }
    let running = match engine::attach(&cluster_name(&lab.id)) {
        Ok(cluster) => Some(cluster),
        Err(EngineError::NoSuchCluster { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    // If a rebuild of the cluster was interrupted, start the rebuild over. Continuing isn't possible, because later
    // steps need ids and tokens that only the interrupted process knew.
    let unfinished = previous.open().is_ok_and(|open| open.chapter == lab.id && open.unfinished);
    let wants_old_disks = running.is_none() && !request.fresh && request.at.is_none() && !unfinished;
    if wants_old_disks && previous.expects_disks(&lab.id) && !engine::halted(&cluster_name(&lab.id))? {
        eprintln!(
            "The disks of {} are gone, so the files, volumes and services that you created are lost. \
             Your progress is kept, and swarmlab will now rebuild the lab on new nodes.",
            lab.id
        );
    }
    let reused = running.as_ref().filter(|_| !request.fresh && at.is_none() && !unfinished);
    let engine_name = match (reused, request.engine) {
        (Some(cluster), _) => cluster.engine().to_owned(),
        (None, Some(requested)) => requested.to_owned(),
        (None, None) => default_engine(&lab.id, previous.open().ok().filter(|_| leaves_other_lab)),
    };
    engine::by_name(&engine_name)?;
    if at.is_some() && !request.fresh && !unfinished {
        request.consent.confirm_loss(&user_objects::of_lab(&lab, &previous))?;
    }
    if leaves_other_lab {
        close(false)?;
    }
    if reused.is_none()
        && let Some(cluster) = &running
    {
        cluster.shutdown()?;
    }
    if request.fresh {
        work::discard_files(&lab.id)?;
    }
    let id = lab.id.clone();
    let open = Open::of(&content, &lab, &engine_name);
    let progress_file = ProgressFile::edit(|progress_file| {
        if request.fresh {
            progress_file.forget(&id);
        }
        progress_file.enter(open);
        progress_file.clone()
    })?;
    let mut active = ActiveLab { lab: lab.into(), content, progress_file, engine: engine_name };
    if let (Some(exercise), Some(folder), true) = (&exercise, active.content.folder(), at.is_some()) {
        Notes::edit(folder, |notes| notes.begin(exercise))?;
    }
    if reused.is_some() {
        say!("The cluster of {id} is still running; nothing in it was changed.");
    } else {
        let resume = !request.fresh && at.is_none() && !unfinished && engine::halted(&cluster_name(&active.lab.id))?;
        if resume {
            restore::resume(&active, request.listen)?;
            say!("Resumed {id} where you left off.");
            return Ok((active, None));
        }
        let steps: Vec<Step> = match &at {
            Some(step) => active.lab.prerequisites(&step.id).into_iter().cloned().collect(),
            None => {
                let is_completed = |step: &Step| matches!(active.state(&step.id), StepState::Done | StepState::Skipped);
                restore::steps_to_replay(&active.lab, &is_completed).into_iter().cloned().collect()
            }
        };
        restore::build(&mut active, request.listen, &steps, at.as_ref())?;
        active.report(ProgressEvent::Prepared(at.as_ref()))?;
    }
    Ok((active, at))
}

/// Returns the engine that wrote a lab's disks. A lab without disks inherits the engine of the lab that it replaces.
fn default_engine(lab: &str, replaced: Option<&Open>) -> String {
    let inherited = replaced.map_or("embedded", |open| &open.engine);
    engine::engine_of_disks(&cluster_name(lab)).unwrap_or_else(|| inherited.to_owned())
}

/// The lab and step to open.
struct Target {
    content: Content,
    lab: lab::Lab,
    /// The step to start over at, or `None` to resume.
    at: Option<Step>,
    /// The id of the exercise, if this is an assignment.
    exercise: Option<String>,
}

fn resolve_target(request: &OpenRequest<'_>, class: Option<&PendingJoin<'_>>) -> Result<Target, CliError> {
    let progress_file = ProgressFile::load()?;
    let mut content = Content::find(request.labs)?;
    let in_assignment = matches!(content, Content::Assignment(_));
    // A student who joins a class without naming a chapter gets the class's chapter.
    let class_welcome = class.filter(|_| request.chapter.is_none() && !in_assignment).map(|class| &class.welcome);
    if let Some(welcome) = class_welcome.filter(|welcome| welcome.chapter.is_none()) {
        let title = &welcome.title;
        return Err(CliError::usage(format!(
            "this class is working on the assignment `{title}`; run this command in the assignment's handout folder"
        )));
    }
    let chapter = request.chapter.or(class_welcome.and_then(|welcome| welcome.chapter.as_deref()));
    let last = progress_file.last().filter(|_| chapter.is_none() && !in_assignment);
    if let Some(labs) = last.and_then(|last| last.labs.as_deref()).filter(|_| request.labs.is_none()) {
        content = Content::find(Some(labs))?;
    }
    let Some(homework) = Homework::of(&content)? else {
        let no_chapter = "you haven't opened a lab yet; run `swarmlab start 1` for the first chapter, or `swarmlab list` to \
         see all chapters";
        let chapter = chapter.or(last.map(|last| last.chapter.as_str())).ok_or_else(|| CliError::usage(no_chapter))?;
        let (_, lab) = content.lab(chapter)?;
        let at = request.at.map(|step| find_step(&lab, step).cloned()).transpose()?;
        return Ok(Target { content, lab, at, exercise: None });
    };
    warn_of_other_release(&homework);
    let current = Notes::read(&homework.folder)?.now;
    let exercise = match (request.chapter, &current) {
        (Some(name), _) => homework.named(name)?,
        (None, Some(current)) => homework.named(current)?,
        (None, None) => {
            homework.exercises().first().ok_or_else(|| CliError::usage("this assignment has no exercises"))?
        }
    };
    let (_, lab) = content.lab(&exercise.lab.id)?;
    let step = find_step(&lab, &exercise.step)?.clone();
    // Resume the exercise only if the student's cluster for this exercise still exists.
    let same_origin = progress_file.origin(&lab.id) == homework.folder.canonicalize().ok().as_deref();
    let cluster_exists =
        || engine::attach(&cluster_name(&lab.id)).is_ok() || engine::halted(&cluster_name(&lab.id)).unwrap_or(false);
    let resumes = current.as_deref() == Some(&exercise.id) && same_origin && !request.fresh && cluster_exists();
    let exercise = Some(exercise.id.clone());
    Ok(Target { content, lab, at: (!resumes).then_some(step), exercise })
}

/// Tells the student if a handout's exercises may differ from the book that they read, or from what the teacher set.
fn warn_of_other_release(homework: &Homework) {
    let assignment = &homework.class.assignment;
    let chapters = assignment.chapters();
    if !chapters.depends_on_release() {
        return;
    }

    if let Some(release) = released::RELEASES.iter().find(|release| chapters.is_from(release)) {
        eprintln!(
            "Note: this handout has the exercises of release {release}, which may differ from those in today's book."
        );
    } else if matches!(released::book_of_handout(&homework.folder), Ok(None)) {
        eprintln!(
            "Warning: this handout (edition `{}`) doesn't show which release of swarmlab made it, so the lab uses today's \
             exercises. If they differ from those in sheet.md, ask your teacher for a new handout.",
            assignment.edition
        );
    }
}

/// Closes the open lab, and returns the new progress and a message for the learner. The caller must hold
/// [`restore::lock_lab`].
pub fn close(discard: bool) -> Result<(ProgressFile, String), CliError> {
    record_or_warn(Recorder::collect);
    let progress_file = ProgressFile::load()?;
    // The disks of a lab that is already closed can still be discarded.
    let stopped =
        progress_file.last().filter(|last| discard && engine::halted(&cluster_name(&last.chapter)).unwrap_or(false));
    let chapter = stopped.map_or_else(|| progress_file.open(), Ok)?.chapter.clone();
    let message = match engine::attach(&cluster_name(&chapter)) {
        Ok(cluster) if discard => {
            cluster.shutdown()?;
            format!("Deleted the cluster of {chapter}; your progress is kept.")
        }
        Ok(cluster) => {
            // While the cluster can still be queried, record the objects that the learner created. A later rebuild asks
            // for confirmation before discarding them.
            if let Ok(active) = ActiveLab::open(None) {
                let objects = user_objects::of_lab(&active.lab, &active.progress_file);
                ProgressFile::edit(|progress_file| progress_file.record_user_objects(&chapter, objects))?;
            }
            cluster.halt()?;
            format!("Shut down the cluster of {chapter}. Run `swarmlab start` to resume where you left off.")
        }
        Err(EngineError::NoSuchCluster { .. }) if stopped.is_some() => {
            format!("Deleted the cluster of {chapter}; your progress is kept.")
        }
        Err(EngineError::NoSuchCluster { .. }) => format!("The cluster of {chapter} was not running."),
        Err(error) => return Err(error.into()),
    };

    // A running cluster deletes its disks as it exits, but can't report a failure, so this applies to it too.
    if discard {
        engine::discard(&cluster_name(&chapter))?;
    }

    let progress_file = ProgressFile::edit(|progress_file| {
        if discard {
            progress_file.forget_disks(&chapter);
        }
        progress_file.leave();
        progress_file.clone()
    })?;
    Ok((progress_file, message))
}
