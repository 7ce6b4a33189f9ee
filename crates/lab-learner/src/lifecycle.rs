//! Opens and closes a learner's lab. Decides which chapter or exercise to open, and whether to keep, resume or rebuild
//! its cluster.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use lab::{Lab, Step};

use crate::active_lab::homework::{
    Homework, Notes, Recorder, record_or_warn, recording_copies,
    released::{adopt_disks, is_borrowed},
};
use crate::active_lab::{ActiveLab, restore, user_objects};
use crate::class::join::{Join, PendingJoin};
use crate::consent::Consent;
use crate::incident::{self, OpenIncident};
use crate::own_files::{self, OwnFiles};
use crate::progress_file::student::now;
use crate::progress_file::{Open, ProgressFile, StepState, cluster_name, lab_in_words, split_exercise_lab};
use lab_cluster::engine::{self, Cluster, EngineError};
use lab_cluster::home::Conflict;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::outline::find_sitting;
use lab_runner::released;
use lab_runner::report::count;
use lab_runner::say;
use lab_runner::steps::find_step;

/// Which lab to open, and how.
#[derive(Debug)]
pub struct OpenRequest<'a> {
    /// The chapter, a sitting, or the exercise of an assignment. The default is the most recent one.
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
    let class = request.join.find()?;
    let mut target = resolve_target(request, class.as_ref())?;

    // Serialize concurrent `start` commands, so that the later command sees the lab that the earlier command opened.
    let _lock = restore::lock_lab()?;
    // The open lab may be about to close, so collect the recorded commands that the lab daemon hasn't fetched yet.
    record_or_warn(Recorder::collect);
    if ProgressFile::load()?.open().is_ok_and(is_borrowed) {
        close(false)?;
    }
    adopt_disks()?;

    target.active.refresh()?;
    let lab = &Arc::clone(&target.active.lab);
    let previous = target.active.progress_file.clone();
    if request.fresh {
        confirm_loss_of_points(request.consent, &target.active)?;
    }
    let replaced = lab_to_replace(&target, &previous)?;
    enter_class(class.as_ref(), &target.active)?;

    let running = running_cluster(&lab.id)?;
    let plan = plan(request, &target, &previous, running.is_some())?;
    let engine_name = match (&running, request.engine) {
        (Some(cluster), _) if plan == Plan::Keep => cluster.engine().to_owned(),
        (_, Some(requested)) => requested.to_owned(),
        (_, None) => default_engine(&lab.id, replaced),
    };

    // These are the last chances to fail before a cluster is changed.
    engine::by_name(&engine_name)?;
    if plan == Plan::Rebuild {
        save_files(request, &target, &previous)?;
    }

    if replaced.is_some() {
        let discard_disks = false;
        close(discard_disks)?;
    }
    if plan == Plan::Rebuild
        && let Some(cluster) = &running
    {
        ProgressFile::edit(|progress_file| progress_file.set_unfinished(true))?;
        cluster.shutdown()?;
    }

    // A step of the book needs the lab's files. Anywhere else, the learner continues with their own.
    let Target { mut active, mut at } = target;
    let conflict = if at.is_some() { Conflict::Keep } else { Conflict::Replace };
    if plan == Plan::Rebuild && !active.rules.shares_cluster {
        at = active.current().cloned();
    }

    active.engine = engine_name;
    mark_open(&mut active, request.fresh)?;
    match plan {
        Plan::Keep => {
            say!("The cluster of {} is still running; nothing in it was changed.", lab_in_words(&active.lab.id))
        }
        Plan::Resume => {
            restore::resume(&active, request.listen)?;
            say!("Resumed {} where you left off.", lab_in_words(&active.lab.id));
        }
        Plan::Rebuild => restore::put_at(&mut active, request.listen, at.as_ref(), conflict)?,
    }

    // This also turns on command recording on the nodes, before the student can type anything.
    let cluster = active.cluster()?;
    own_files::announce(&recording_copies(|| own_files::return_late(&*cluster, &lab.id))?);
    Ok((active, at))
}

/// Takes the learner's files out of a cluster that is about to be replaced, and asks about whatever else they would lose.
fn save_files(request: &OpenRequest<'_>, target: &Target, previous: &ProgressFile) -> Result<(), CliError> {
    let lab = &target.active.lab;
    let files = OwnFiles::of_lab(&lab.id)?;
    if request.fresh {
        own_files::discard_waiting(&lab.id)?;
    }
    if request.fresh || is_unfinished(lab, previous) {
        return files.discard();
    }

    let objects = user_objects::of_lab(&target.active);
    request.consent.confirm_loss(&[objects, files.left_out()].concat())?;
    files.carry_over()
}

/// Where the cluster of a lab comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plan {
    /// It is already running.
    Keep,
    /// It boots from its disks.
    Resume,
    /// Earlier steps are replayed on new nodes.
    Rebuild,
}

/// Decides how to get a cluster, and tells the learner if their disks are missing.
fn plan(
    request: &OpenRequest<'_>,
    target: &Target,
    previous: &ProgressFile,
    is_running: bool,
) -> Result<Plan, CliError> {
    let id = &target.active.lab.id;
    if request.fresh || is_unfinished(&target.active.lab, previous) {
        return Ok(Plan::Rebuild);
    }

    let expects_disks = !is_running && request.at.is_none() && previous.expects_disks(id);
    if expects_disks && !engine::halted(&cluster_name(id))? {
        eprintln!(
            "The disks of {} are gone, so the files, volumes and services that you created are lost. \
             Your progress is kept, and swarmlab will now rebuild the lab on new nodes.",
            lab_in_words(id)
        );
    }

    match target.at {
        None if is_running => Ok(Plan::Keep),
        None if engine::halted(&cluster_name(id))? => Ok(Plan::Resume),
        _ => Ok(Plan::Rebuild),
    }
}

/// Returns whether a rebuild of the lab's cluster was interrupted. It then has to start over, because later steps need
/// ids and tokens that only the interrupted process knew.
fn is_unfinished(lab: &Lab, previous: &ProgressFile) -> bool {
    previous.open().is_ok_and(|open| open.chapter == lab.id && open.unfinished)
}

fn confirm_loss_of_points(consent: Consent, active: &ActiveLab) -> Result<(), CliError> {
    // A solved attempt at an assigned exercise is kept.
    let done =
        active.lab.steps.iter().filter(|step| !active.rules.is_graded && active.state(&step.id) == StepState::Done);
    let points: u32 = done.map(|step| step.points).sum();
    if points == 0 {
        return Ok(());
    }

    let points = count(points as usize, "point");
    consent.confirm(&format!("`--fresh` resets your progress in {}. You lose {points}.", active.lab.id))
}

/// Returns the running lab that has to close before `target` opens. Fails if the learner has to close it.
fn lab_to_replace<'p>(target: &Target, previous: &'p ProgressFile) -> Result<Option<&'p Open>, CliError> {
    let Ok(open) = previous.open() else { return Ok(None) };
    let name = cluster_name(&open.chapter);
    let is_running = || engine::list().is_ok_and(|all| all.iter().any(|cluster| cluster.name == name));
    if open.chapter == target.active.lab.id || !is_running() {
        return Ok(None);
    }

    // Learners move between the book and an exercise or an incident without running `swarmlab stop`.
    if target.active.only_step().is_some()
        || split_exercise_lab(&open.chapter).is_some()
        || open.chapter == incident::LAB
    {
        return Ok(Some(open));
    }
    Err(CliError::usage(format!("{} is already open; run `swarmlab stop` to close it first", open.chapter)))
}

/// Joins `class`, or reminds the learner of the class that they are already in.
fn enter_class(class: Option<&PendingJoin<'_>>, active: &ActiveLab) -> Result<(), CliError> {
    if let Some(class) = class {
        class.enter(active)?;
    } else if let Some(student) = active.progress_file.student(now()) {
        say!("{}, you are in the class `{}`. Run `swarmlab class leave` to leave it.", student.name, student.title);
    }
    Ok(())
}

fn running_cluster(chapter: &str) -> Result<Option<Box<dyn Cluster>>, EngineError> {
    match engine::attach(&cluster_name(chapter)) {
        Ok(cluster) => Ok(Some(cluster)),
        Err(EngineError::NoSuchCluster { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_stopped(chapter: &str) -> bool {
    engine::halted(&cluster_name(chapter)).unwrap_or(false)
}

/// Records that a lab is open. With `fresh`, forgets the learner's earlier work in a chapter.
fn mark_open(active: &mut ActiveLab, fresh: bool) -> Result<(), CliError> {
    if let Some((homework, exercise)) = active.homework().zip(active.exercise()) {
        homework.edit_notes(|notes| notes.switch_to(&exercise.id))?;
    }

    let open = Open::of(&active.content, &active.lab, &active.engine);
    active.edit(|progress_file, id| {
        if fresh {
            progress_file.forget(id);
        }
        progress_file.enter(open);
    })
}

/// Returns the engine that wrote a lab's disks. A lab without disks inherits the engine of the lab that it replaces.
fn default_engine(lab: &str, replaced: Option<&Open>) -> String {
    let inherited = replaced.map_or("embedded", |open| &open.engine);
    engine::engine_of_disks(&cluster_name(lab)).unwrap_or_else(|| inherited.to_owned())
}

/// The lab and step to open.
struct Target {
    active: ActiveLab,
    /// The step to start over at, or `None` to resume.
    at: Option<Step>,
}

fn resolve_target(request: &OpenRequest<'_>, class: Option<&PendingJoin<'_>>) -> Result<Target, CliError> {
    let progress_file = ProgressFile::load()?;
    let mut content = Content::find(request.labs)?;

    // The default is the chapter of the class that the learner is joining, or else the lab that they opened last.
    let mut chapter = request.chapter;
    if chapter.is_none() && !matches!(content, Content::Assignment(_)) {
        if let Some(class) = class {
            chapter = Some(chapter_of_class(class)?);
        } else if let Some(last) = progress_file.last() {
            chapter = Some(&last.chapter);
            if request.labs.is_none() && last.labs.is_some() {
                content = Content::find(last.labs.as_deref())?;
            }
        }
    }

    if chapter == Some(incident::LAB)
        && let Some(incident) = OpenIncident::current()?
    {
        content = incident.content();
    }

    match Homework::of(&content)? {
        // The book stays within reach from a handout's directory.
        Some(homework)
            if request.chapter.is_some_and(|name| homework.named(name).is_err() && name.starts_with("chapter-")) =>
        {
            content = Content::Embedded;
        }
        Some(homework) => return resolve_exercise(request, &Arc::new(homework), progress_file),
        None => {}
    }

    let Some(chapter) = chapter else {
        return Err(CliError::usage(
            "you haven't opened a lab yet; run `swarmlab start 1` for the first chapter, or `swarmlab list` to see all \
             chapters",
        ));
    };
    let (of_sitting, sitting) = find_sitting(&content, chapter)?.unzip();
    let (_, lab) = match content.lab(of_sitting.as_deref().unwrap_or(chapter)) {
        Ok(found) => found,
        // Commands suggest `swarmlab start EXERCISE` in any directory.
        Err(error) => {
            let folder =
                progress_file.last().and_then(|last| last.labs.as_deref()).filter(|folder| Content::is_handout(folder));
            let homework = folder
                .and_then(|folder| Homework::read(folder).ok())
                .filter(|homework| homework.named(chapter).is_ok());
            return resolve_exercise(request, &Arc::new(homework.ok_or(error)?), progress_file);
        }
    };

    // A learner who has stopped in the middle of the sitting continues there.
    let upcoming = progress_file.progress(&lab).upcoming(&lab).filter(|_| !request.fresh);
    let begun_now = sitting.filter(|sitting| !upcoming.is_some_and(|step| sitting.contains(step)));
    let at = request.at.or(begun_now.as_ref().map(|sitting| sitting.steps[0].as_str()));
    let at = at.map(|step| find_step(&lab, step).cloned()).transpose()?;
    Ok(Target { active: ActiveLab::new(lab, content, progress_file), at })
}

fn chapter_of_class<'c>(class: &'c PendingJoin<'_>) -> Result<&'c str, CliError> {
    let title = &class.welcome.title;
    class.welcome.chapter.as_deref().ok_or_else(|| {
        CliError::usage(format!(
            "this class is working on the assignment `{title}`; run this command in the assignment's handout folder"
        ))
    })
}

/// Chooses the exercise that the student named, or else the current one, or else the first.
fn resolve_exercise(
    request: &OpenRequest<'_>,
    homework: &Arc<Homework>,
    progress_file: ProgressFile,
) -> Result<Target, CliError> {
    warn_of_other_release(homework);
    record_or_warn(Recorder::collect);

    let notes = Notes::read(&homework.folder)?;
    let current = notes.now.as_deref().filter(|id| homework.named(id).is_ok());
    let mut exercise = homework.named(request.chapter.or(current).unwrap_or("1"))?;
    let needs_cluster = request.fresh || !notes.has_started(&exercise.id);
    if let Some(part) = homework.unsolved_part(exercise, &notes).filter(|_| needs_cluster) {
        let reason = format!("`{}` continues from your solution to `{}`", exercise.id, part.id);
        if request.fresh {
            return Err(CliError::usage(format!("{reason}; run `swarmlab start {}` first", part.id)));
        }
        say!("{reason}, so that exercise opens first.");
        exercise = part;
    }
    homework.ensure_complete(exercise)?;

    let active = ActiveLab::of_exercise(homework, exercise, progress_file);
    let at = active.current().filter(|_| homework.has_new_set_up(exercise, &notes)).cloned();
    if at.is_some() {
        say!("Your teacher has changed how `{}` is set up, so it starts again on a new cluster.", exercise.id);
    }
    Ok(Target { active, at })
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

/// Closes the open lab, and returns the progress and a message for the learner. The cluster stops even if nothing can be
/// written. The caller must hold [`restore::lock_lab`].
pub fn close(discard: bool) -> Result<(ProgressFile, String), CliError> {
    record_or_warn(Recorder::collect);
    let mut progress_file = ProgressFile::load().inspect_err(|_| halt_all_labs())?;

    // A closed lab may still have disks to discard, or be running because a session that couldn't see it closed it.
    let has_cluster =
        |chapter: &str| (discard && is_stopped(chapter)) || engine::attach(&cluster_name(chapter)).is_ok();
    let chapter = match progress_file.last().filter(|last| has_cluster(&last.chapter)) {
        Some(last) => last.chapter.clone(),
        None => progress_file.open()?.chapter.clone(),
    };

    // A stopped lab can't be asked, and a later rebuild needs the list for its question.
    let running = ActiveLab::open(None).ok().filter(|active| active.cluster().is_ok());
    let objects = running.as_ref().filter(|_| !discard).map(user_objects::of_lab);
    running.iter().for_each(crate::class::report_last_state);

    // Work on an exercise that was only half set up couldn't be graded.
    let is_half_set_up =
        progress_file.open().is_ok_and(|open| open.unfinished && split_exercise_lab(&open.chapter).is_some());
    let discard = discard || is_half_set_up;

    let name = lab_in_words(&chapter);
    let message = if discard && delete_cluster(&chapter)? {
        format!("Deleted the cluster of {name}; your progress is kept.")
    } else if halt(&chapter)? {
        format!("Shut down the cluster of {name}. Run `swarmlab start` to resume where you left off.")
    } else {
        format!("The cluster of {name} was not running.")
    };

    let saved = ProgressFile::edit(|latest| {
        if discard {
            latest.forget_disks(&chapter);
        } else if let Some(objects) = objects {
            latest.record_user_objects(&chapter, objects);
        }
        latest.leave();
        progress_file = latest.clone();
    });
    if let Err(error) = saved {
        eprintln!("Warning: {error}. `swarmlab disk` shows what you can remove.");
    }
    Ok((progress_file, message))
}

/// Deletes a lab's cluster and its progress, whether or not it's open. A copy of the learner's files is kept.
pub(crate) fn discard(chapter: &str) -> Result<(), CliError> {
    let _lock = restore::lock_lab()?;
    delete_cluster(chapter)?;
    Ok(ProgressFile::edit(|progress_file| {
        progress_file.replace_chapter(chapter, Default::default(), None);
        progress_file.forget(chapter);
    })?)
}

/// Powers a lab off, and returns whether it was running.
fn halt(chapter: &str) -> Result<bool, EngineError> {
    match running_cluster(chapter)? {
        Some(cluster) => cluster.halt().map(|()| true),
        None => engine::cut_power(&cluster_name(chapter)),
    }
}

/// Without a readable progress file, only a cluster's name says that it's a learner's lab.
fn halt_all_labs() {
    let running = engine::list().unwrap_or_default().into_iter();
    for cluster in running.filter(|cluster| !cluster.playground && cluster.name.starts_with(&cluster_name(""))) {
        match engine::attach(&cluster.name).and_then(|cluster| cluster.halt()) {
            Ok(()) => eprintln!("Shut down the cluster {}.", cluster.name),
            Err(error) => eprintln!("Warning: {error}"),
        }
    }
}

/// Deletes a lab's cluster once there is a copy of the learner's files. Returns whether it had one.
fn delete_cluster(chapter: &str) -> Result<bool, CliError> {
    let name = cluster_name(chapter);
    if let Err(error) = OwnFiles::of_lab(chapter).and_then(|files| files.discard()) {
        halt(chapter)?;
        let advice =
            format!("The lab is stopped, but not deleted. `swarmlab disk rm {name}` deletes it without a copy.");
        return Err(CliError::explained(format!("{error}\n{advice}"), error));
    }

    let existed = match running_cluster(chapter)? {
        Some(cluster) => cluster.shutdown().map(|()| true)?,
        None => engine::cut_power(&name)? || is_stopped(chapter),
    };
    // A running cluster deletes its disks as it exits, but can't report a failure, so this applies to it too.
    engine::discard(&name)?;
    Ok(existed)
}
