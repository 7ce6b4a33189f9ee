//! `swarmlab start`: starts or resumes a chapter's lab.

use std::process::ExitCode;

use lab::{ProgressEvent, Step};

use super::join::{Join, PendingJoin};
use crate::commands::args::{LabsDir, Listen};
use crate::commands::ports::print_forwards;
use lab_cluster::engine::{self, EngineError};
use lab_learner::active_lab::homework::{Homework, Notes, Recorder, record_or_warn};
use lab_learner::active_lab::{ActiveLab, restore, user_objects};
use lab_learner::consent::Consent;
use lab_learner::session::student::now;
use lab_learner::session::{Open, ProgressFile, StepState, cluster_name};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::report::count;
use lab_runner::steps::find_step;

/// Arguments of `swarmlab start`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter id, number or name (`chapter-3`, `3`), or an exercise if run in an assignment folder [default: the most
    /// recent one]
    chapter: Option<String>,
    /// Engine that runs the cluster: embedded, docker or dockerd
    #[arg(long, default_value = "embedded")]
    engine: String,
    /// Discard your progress in the chapter and start over
    #[arg(long)]
    fresh: bool,
    /// Start over at this step; its prerequisites are run for you
    #[arg(long, value_name = "STEP")]
    at: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    join: Join,
    #[command(flatten)]
    listen: Listen,
    #[command(flatten)]
    labs: LabsDir,
}

impl Args {
    /// Returns the arguments that resume a chapter, or restart it if `fresh` is set. The default is the most recent
    /// chapter.
    pub fn of(chapter: Option<String>, fresh: bool, join: Join, listen: Listen, labs: LabsDir) -> Self {
        Self {
            chapter,
            engine: "embedded".to_owned(),
            fresh,
            at: None,
            consent: Consent::default(),
            join,
            listen,
            labs,
        }
    }
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let (lesson, at) = open(args)?;
    print_overview(&lesson, at.as_ref())
}

/// Opens the lab and brings its cluster to the learner's position. Also returns the requested step, if any.
pub fn open(args: &Args) -> Result<(ActiveLab, Option<Step>), CliError> {
    let opened = prepare(args)?;
    // This enables the journals before the student can type anything.
    record_or_warn(Recorder::collect);
    Ok(opened)
}

fn prepare(args: &Args) -> Result<(ActiveLab, Option<Step>), CliError> {
    let class = args.join.find()?;
    let Target { content, lab, at, exercise } = resolve_target(args, class.as_ref())?;
    // Serialize concurrent starts, so that the second one sees the first one's lab as open.
    let _lock = restore::alone()?;
    let before = ProgressFile::load()?;
    // The open lab may be about to close, with commands that the lab daemon hasn't collected yet.
    record_or_warn(Recorder::collect);
    let is_done = |step: &&Step| before.step(&lab.id, &step.id).state == StepState::Done;
    let points: u32 = lab.steps.iter().filter(is_done).map(|step| step.points).sum();
    if args.fresh && points > 0 {
        let points = count(points as usize, "point");
        args.consent.confirm(&format!("`--fresh` discards your progress in {}, including {points}.", lab.id))?;
    }
    let mut leaves_other_lab = false;
    if let Ok(open) = before.open() {
        let runs = || engine::list().is_ok_and(|all| all.iter().any(|c| c.name == format!("lab-{}", open.chapter)));
        leaves_other_lab = open.chapter != lab.id && runs();
        // The exercises of one assignment can come from several labs.
        let same_assignment = exercise.is_some() && open.labs == Open::of(&content, &lab, &open.engine).labs;
        if leaves_other_lab && !same_assignment {
            return Err(CliError::usage(format!(
                "{} is already open; run `swarmlab stop` to close it first",
                open.chapter
            )));
        }
    }
    match (&class, before.student(now())) {
        (Some(class), _) => class.enter(&lab)?,
        (None, Some(student)) => {
            say!("{}, you are in the class `{}`. Run `swarmlab class leave` to leave it.", student.name, student.title);
        }
        (None, None) => {}
    }
    let running = match engine::attach(&cluster_name(&lab)) {
        Ok(cluster) => Some(cluster),
        Err(EngineError::NoSuchCluster { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    // An interrupted rebuild starts over, because ids and tokens are only valid within one run.
    let unfinished = before.open().is_ok_and(|open| open.chapter == lab.id && open.unfinished);
    let wants_old_disks = running.is_none() && !args.fresh && args.at.is_none() && !unfinished;
    if wants_old_disks && before.expects_disks(&lab.id) && !engine::halted(&cluster_name(&lab))? {
        eprintln!(
            "The disks of {} are gone, and with them the files, volumes and services that you created. \
             Your progress is kept, and the lab is rebuilt on new nodes.",
            lab.id
        );
    }
    let keeps = running.as_ref().filter(|_| !args.fresh && at.is_none() && !unfinished);
    let engine_name = keeps.map_or_else(|| args.engine.clone(), |cluster| cluster.engine().to_owned());
    engine::by_name(&engine_name)?;
    if at.is_some() && !args.fresh && !unfinished {
        args.consent.confirm_loss(&user_objects::of_lab(&lab, &before))?;
    }
    if leaves_other_lab {
        super::stop::close(false)?;
    }
    if keeps.is_none()
        && let Some(cluster) = &running
    {
        cluster.shutdown()?;
    }
    let id = lab.id.clone();
    let open = Open::of(&content, &lab, &engine_name);
    let session = ProgressFile::edit(|session| {
        if args.fresh {
            session.forget(&id);
        }
        session.enter(open);
        session.clone()
    })?;
    let mut lesson = ActiveLab { lab: lab.into(), content, session, engine: engine_name };
    if let (Some(exercise), Some(folder), true) = (&exercise, lesson.content.folder(), at.is_some()) {
        Notes::edit(folder, |notes| notes.begin(exercise))?;
    }
    if keeps.is_some() {
        say!("The cluster of {id} is still running; nothing in it was changed.");
    } else {
        let resume = !args.fresh && at.is_none() && !unfinished && engine::halted(&cluster_name(&lesson.lab))?;
        if resume {
            restore::resume(&lesson, args.listen.address()?)?;
            say!("Resumed {id} where you left off.");
            return Ok((lesson, None));
        }
        let steps: Vec<Step> = match &at {
            Some(step) => lesson.lab.prerequisites(&step.id).into_iter().cloned().collect(),
            None => {
                let through = |step: &Step| matches!(lesson.state(&step.id), StepState::Done | StepState::Skipped);
                restore::done_before(&lesson.lab, &through).into_iter().cloned().collect()
            }
        };
        restore::build(&mut lesson, args.listen.address()?, &steps, at.as_ref())?;
        lesson.report(ProgressEvent::Prepared(at.as_ref()))?;
    }
    Ok((lesson, at))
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

fn resolve_target(args: &Args, class: Option<&PendingJoin<'_>>) -> Result<Target, CliError> {
    let session = ProgressFile::load()?;
    let mut content = Content::find(args.labs.path())?;
    let in_assignment = matches!(content, Content::Assignment(_));
    // A student who joins a class without naming a chapter gets the class's chapter.
    let of_class = class.filter(|_| args.chapter.is_none() && !in_assignment).map(|class| &class.welcome);
    if let Some(welcome) = of_class.filter(|welcome| welcome.chapter.is_none()) {
        let title = &welcome.title;
        return Err(CliError::usage(format!(
            "this class is working on the assignment `{title}`; run this command in your handout folder"
        )));
    }
    let chapter = args.chapter.as_ref().or(of_class.and_then(|welcome| welcome.chapter.as_ref()));
    let last = session.last().filter(|_| chapter.is_none() && !in_assignment);
    if let Some(labs) = last.and_then(|last| last.labs.as_deref()).filter(|_| args.labs.path().is_none()) {
        content = Content::find(Some(labs))?;
    }
    let Some(homework) = Homework::of(&content)? else {
        let none = "you haven't opened a lab yet; run `swarmlab start 1` for the first chapter, or `swarmlab list` to \
         see all chapters";
        let chapter = chapter.or(last.map(|last| &last.chapter)).ok_or_else(|| CliError::usage(none))?;
        let (_, lab) = content.lab(chapter)?;
        let at = args.at.as_deref().map(|step| find_step(&lab, step).cloned()).transpose()?;
        return Ok(Target { content, lab, at, exercise: None });
    };
    let now = Notes::read(&homework.folder)?.now;
    let exercise = match (&args.chapter, &now) {
        (Some(name), _) => homework.named(name)?,
        (None, Some(now)) => homework.named(now)?,
        (None, None) => {
            homework.exercises().first().ok_or_else(|| CliError::usage("this assignment has no exercises"))?
        }
    };
    let (_, lab) = content.lab(&exercise.lab.id)?;
    let step = find_step(&lab, &exercise.step)?.clone();
    // Resume the exercise only if the cluster that it was started on still exists.
    let own = session.origin(&lab.id) == homework.folder.canonicalize().ok().as_deref();
    let there = || engine::attach(&cluster_name(&lab)).is_ok() || engine::halted(&cluster_name(&lab)).unwrap_or(false);
    let resumes = now.as_deref() == Some(&exercise.id) && own && !args.fresh && there();
    let exercise = Some(exercise.id.clone());
    Ok(Target { content, lab, at: (!resumes).then_some(step), exercise })
}

fn print_overview(lesson: &ActiveLab, at: Option<&Step>) -> Result<(), CliError> {
    let lab = &lesson.lab;
    if let Some(homework) = Homework::of(&lesson.content)? {
        return print_assignment(lesson, &homework, at);
    }
    say!("\n{}: {}", lab.id, lab.title);
    say!("  nodes           {}", lab.cluster.nodes().join(", "));
    say!("  open a shell    swarmlab shell {}", lab.cluster.nodes().first().map_or("manager1", String::as_str));
    say!("  check a step    swarmlab check");
    say!("  get help        swarmlab hint, or as a last resort: swarmlab solve");
    print_class_hint(lesson);
    say!("  see progress    swarmlab status");
    say!("  stop for now    swarmlab stop");
    print_forwards(&*lesson.cluster()?)?;
    match at {
        Some(step) => super::step::print(lesson, step),
        None => super::step::print_next(lesson),
    }
    Ok(())
}

fn print_class_hint(lesson: &ActiveLab) {
    if lesson.session.student(now()).is_some() {
        say!("  raise a hand    swarmlab hand");
    }
}

fn print_assignment(lesson: &ActiveLab, homework: &Homework, at: Option<&Step>) -> Result<(), CliError> {
    let assignment = &homework.class.assignment;
    let notes = Notes::read(&homework.folder)?;
    say!("\n{}", assignment.title);
    for (number, exercise) in homework.exercises().iter().enumerate() {
        let here = if notes.now.as_deref() == Some(&exercise.id) { ">" } else { " " };
        say!("{here} {:>2}  {}  ({})", number + 1, exercise.title, exercise.id);
    }
    let attempts = notes.now.as_deref().map_or(0, |now| notes.attempts(now).len());
    if at.is_some() && attempts > 1 {
        say!("\nThis is a new cluster. Your earlier work on this exercise is kept for `swarmlab submit`.");
    }
    say!("\n  nodes           {}", lesson.lab.cluster.nodes().join(", "));
    say!("  open a shell    swarmlab shell {}", lesson.lab.cluster.nodes().first().map_or("manager1", String::as_str));
    if assignment.show_checks {
        say!("  check a step    swarmlab check");
    }
    if assignment.hints {
        let costs = assignment.hint_costs;
        let costs =
            if costs > 0 { format!(" (each hint costs {costs}% of the exercise's points)") } else { String::new() };
        say!("  get help        swarmlab hint{costs}");
    }
    print_class_hint(lesson);
    say!("  next exercise   swarmlab start EXERCISE");
    say!("  hand it in      swarmlab submit, which writes what you typed into sheet.md");
    print_forwards(&*lesson.cluster()?)?;
    let now = notes.now.as_deref().and_then(|id| homework.named(id).ok());
    let step = at.or_else(|| lesson.lab.step(&now?.step));
    if let Some(step) = step {
        super::step::print(lesson, step);
    }
    Ok(())
}
