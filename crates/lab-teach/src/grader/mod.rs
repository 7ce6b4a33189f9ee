//! Grades a class's submissions by replaying each answer in a fresh cluster, from its exercise's starting state.
//!
//! ```text
//! download --> uploads --Intake::read--> submissions --> answers --parallel replay--> replays (cached)
//!     --Assignment::grade--> grades --> reports
//! ```
//!
//! Identical answers to an exercise are replayed once, so they always get the same result. The `classroom` crate
//! defines the exercises, points and reports, and the executor prepares the starting state.

pub mod book_answers;
pub mod ci;
pub mod download;
pub mod examples;
mod feedback;
mod output;
pub mod progress;
pub mod proof;
mod replay_cache;
pub mod reports;
pub mod repositories;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use classroom::Files;
use classroom::assignment::{Edition, Exercise};
use classroom::grade::Grade;
use classroom::report::{Decisions, Results};
use classroom::sheet::facts::{self, Facts};
use classroom::submission::Intake;
use lab::{Command, Diagnostic, Lab};

use download::{Download, Pending};
use lab_cluster::engine::Engine;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::digest::key;
use lab_runner::error::CliError;
use lab_runner::replay::{Answer, Replayed, Replayer, adapt_to_sheet, write};
use lab_runner::worker_pool::{self, Jobs};
use progress::Progress;
use replay_cache::ReplayCache;

/// Options for grading.
#[derive(Debug)]
pub struct GradeOptions {
    /// The directory that caches the result of running each answer.
    pub cache_dir: PathBuf,
    /// Run only this part of the answers.
    pub shard: Option<Shard>,
    /// The caches of other runs. If there are any, their results are used and no answer is run.
    pub merged: Vec<PathBuf>,
    /// Grade only this student.
    pub student: Option<String>,
    /// Grade only this exercise.
    pub exercise: Option<String>,
    /// Whether to run the answers again even if their results are cached.
    pub again: bool,
    /// The teacher's answers to the questions that grading can raise.
    pub decisions: Decisions,
    /// The limits on concurrent clusters.
    pub jobs: Jobs,
}

/// One of several parts of a class's answers, which can be run on different machines.
#[derive(Debug, Clone, Copy)]
pub struct Shard {
    /// The part's number, from 1.
    number: usize,
    count: usize,
}

impl std::str::FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let shard = text
            .split_once('/')
            .and_then(|(number, count)| Some(Self { number: number.parse().ok()?, count: count.parse().ok()? }));
        shard
            .filter(|shard| (1..=shard.count).contains(&shard.number))
            .ok_or("expected I/N with I from 1 to N, such as 2/4")
    }
}

/// The result of grading.
pub struct Graded {
    /// The grades.
    pub results: Results,
    /// The number of answers that weren't run, because grading was limited to one student, exercise or shard.
    pub left_out: usize,
}

/// An answer to grade, with its cache key.
struct Task<'a> {
    answer: Answer<'a>,
    key: String,
}

/// Grades the submissions of a download.
pub fn grade(
    class: &Class,
    download: Download,
    options: &GradeOptions,
    engine: &dyn Engine,
    content: &Content,
) -> Result<Graded, CliError> {
    let Class { assignment, any, roster, notes, directory, .. } = class;
    let to_error =
        |found: Vec<Diagnostic>| CliError::usage(found.iter().map(|item| format!("{item}\n")).collect::<String>());
    let uploads = download.pending.into_iter().map(Pending::read);
    let mut intake = Intake::read(assignment, any, directory, uploads, &download.times, download.is_single);
    intake.files.extend(download.ignored);
    let (counted, origins): (Vec<_>, Vec<_>) =
        intake.submissions.iter().zip(&intake.origins).filter(|(one, _)| one.counts).unzip();
    let editions: Result<Vec<Edition>, _> =
        origins.iter().map(|origin| assignment.edition_of(&origin.variant)).collect();
    let editions = editions.map_err(to_error)?;
    let io = CliError::io("cannot create the grading cache");
    let cache = ReplayCache::open(options.cache_dir.clone()).map_err(&io)?;
    let merged: Vec<ReplayCache> = options.merged.iter().cloned().map(ReplayCache::existing).collect();
    // Identical answers have the same cache key, so they are run only once. The slowest answers are run first: those
    // for exercises that come late in a chapter.
    let mut labs = LabHashes::default();
    let mut tasks_by_student: Vec<Vec<Task<'_>>> = Vec::new();
    let mut replays: BTreeMap<String, Replayed> = BTreeMap::new();
    let mut pending: BTreeSet<String> = BTreeSet::new();
    let mut left_out = 0;
    for (submission, edition) in counted.iter().zip(&editions) {
        let mut tasks = Vec::new();
        for exercise in &edition.exercises {
            let commands = submission.sheet.as_ref().and_then(|sheet| sheet.answers.get(&exercise.id));
            let Some(commands) = commands.filter(|commands| !commands.is_empty()) else { continue };
            let fixtures = edition.fixtures.get(&exercise.lab.id);
            let answer = Answer { exercise, fixtures, commands, files: &submission.files };
            let key = labs.key(&answer, &assignment.images);
            let chosen = options.student.as_ref().is_none_or(|id| submission.student.id.eq_ignore_ascii_case(id))
                && options.exercise.as_ref().is_none_or(|id| exercise.id == *id);
            let from_shard =
                || merged.iter().find_map(|shard| shard.get(&key)).inspect(|replay| drop(cache.put(&key, replay)));
            let cached = if options.again && chosen {
                None
            } else {
                replays.get(&key).cloned().or_else(from_shard).or_else(|| cache.get(&key))
            };
            match cached {
                Some(replay) => drop(replays.insert(key.clone(), replay)),
                None if chosen => drop(pending.insert(key.clone())),
                None => left_out += 1,
            }
            tasks.push(Task { answer, key });
        }
        tasks_by_student.push(tasks);
    }
    let mut seen = BTreeSet::new();
    let mut todo: Vec<&Task<'_>> = tasks_by_student.iter().flatten().filter(|task| seen.insert(&task.key)).collect();
    todo.sort_by_cached_key(|task| std::cmp::Reverse(weight(task.answer.exercise)));
    // Dealing out all answers, cached or not, gives every shard the same division and a similar load.
    let is_mine = |at: usize| options.shard.is_none_or(|shard| at % shard.count + 1 == shard.number);
    let todo: Vec<&Task<'_>> = todo
        .into_iter()
        .enumerate()
        .filter(|(at, task)| is_mine(*at) && pending.contains(&task.key))
        .map(|(_, task)| task)
        .collect();
    left_out += pending.len() - todo.len();
    if !merged.is_empty() && !todo.is_empty() {
        return Err(CliError::usage(format!(
            "{} of the answers are in none of the shards. Every shard must finish, with the same submissions, assignment and build of \
             swarmlab as this command. To run the missing answers here, repeat it without --merge",
            todo.len()
        )));
    }
    if !todo.is_empty() {
        let mut replayer = Replayer::new(engine, content, &assignment.images)?;
        let mut progress = Progress::new(todo.len(), options.jobs);
        replayer.prepare_snapshots(todo.iter().map(|task| (task.answer.exercise, task.answer.fixtures)), options.jobs);
        let mut cache_error = None;
        let work = |task: &&Task<'_>| replayer.replay(&task.answer);
        worker_pool::run_parallel(options.jobs, &todo, work, |task, (replay, took)| {
            progress.done(&task.answer.exercise.id, took);
            if replay.replay.trouble.is_none()
                && let Err(error) = cache.put(&task.key, &replay)
            {
                cache_error = Some(error);
            }
            replays.insert(task.key.clone(), replay);
        });
        progress.end();
        if let Some(error) = cache_error {
            eprintln!("swarmlab: {}: cannot write to the grading cache: {error}", options.cache_dir.display());
        }
    }
    let variants = assignment.variants(roster);
    let mut grades: Vec<Grade> = Vec::new();
    for ((submission, edition), tasks) in counted.iter().zip(&editions).zip(&tasks_by_student) {
        let found = tasks.iter().filter_map(|task| {
            let replay = replays.get(&task.key)?.replay.clone();
            Some(adapt_to_sheet(replay, &task.answer.exercise.id, task.answer.commands))
        });
        grades.push(assignment.grade(edition, &variants, submission, &found.collect::<Vec<_>>()));
    }
    let mut results = Results::new(assignment, any, roster, &intake, grades);
    results.class.notes.extend(notes.iter().cloned());
    results.warnings.extend(download.warnings);
    results.verify_stamps(assignment, &intake);

    for (submission, tasks) in counted.iter().zip(&tasks_by_student).filter(|_| !options.decisions.accept_replays) {
        for Task { answer, key } in tasks {
            let Some(doubt) = replays.get(key).and_then(|replayed| replayed.doubt.as_ref()) else { continue };
            results.doubt_answer(assignment, &submission.student.id, answer.exercise, &doubt.describe(answer.commands));
        }
    }
    if download.is_single {
        return Ok(Graded { results, left_out });
    }
    let if_absent = |at: &usize| {
        results.class.grades.get(*at).filter(|grade| grade.submission.is_empty()).map(|grade| grade.student.id.as_str())
    };
    results.warnings.extend(download.times.keys().filter_map(if_absent).map(download::unused_time));

    for (student, why) in &download.unfetched {
        results.mark_unfetched(student, why);
    }
    if let Some((book, links)) = class.gradebooks.iter().rfind(|(book, _)| book.moodle().is_some()) {
        results.compare_with(assignment, book, links, options.decisions, jiff::Timestamp::now());
    }
    Ok(Graded { results, left_out })
}

/// Estimates the relative cost of grading an answer, based on the steps that must run before the exercise. Steps that
/// inject faults take longest.
fn weight(exercise: &Exercise) -> usize {
    let before = exercise.before();
    before.iter().map(|step| 1 + 10 * step.faults().count()).sum()
}

/// Caches the hash of each lab, so that it's computed only once.
#[derive(Default)]
struct LabHashes(Vec<(Arc<Lab>, String)>);

impl LabHashes {
    /// Returns a cache key that covers everything that can affect the result of running an answer.
    fn key(&mut self, answer: &Answer<'_>, images: &[String]) -> String {
        let Answer { exercise, fixtures, commands, files } = answer;
        let known = self.0.iter().find(|(lab, _)| Arc::ptr_eq(lab, &exercise.lab)).map(|(_, hash)| hash.clone());
        let lab = known.unwrap_or_else(|| {
            let hash = key(&[format!("{:?}", exercise.lab).as_bytes()]);
            self.0.push((Arc::clone(&exercise.lab), hash.clone()));
            hash
        });
        // A check's line number doesn't affect its result.
        let checks = exercise.checks.iter().map(|weighed| lab::Check { line: 0, ..weighed.check.clone() });
        let checks = format!("{:?}", checks.collect::<Vec<_>>());
        let lines: Vec<String> = commands.iter().map(as_replayed).collect();
        // The key identifies the exact build, because the checking code and the container engine can change between
        // builds with the same version number.
        let mut parts: Vec<&[u8]> =
            vec![lab_sandbox::build_identity().as_bytes(), lab.as_bytes(), exercise.step.as_bytes()];
        parts.extend(images.iter().map(String::as_bytes));
        parts.push(checks.as_bytes());
        parts.extend(lines.iter().map(String::as_bytes));
        for files in fixtures.iter().copied().chain([*files]) {
            parts.push(b"files");
            parts.extend(files.iter().flat_map(|(path, content)| [path.as_bytes(), content]));
        }
        key(&parts)
    }
}

/// Returns everything that decides how a command is replayed.
fn as_replayed(command: &Command) -> String {
    let pasted: Vec<&str> = facts::pasted_output(command).map(|(_, line)| line).collect();
    format!("{:?}", (&command.node, &command.line, Facts::of(command), pasted))
}

/// Writes the files of a handout or report under `folder`, creating it if necessary.
pub fn write_files(files: &Files, folder: &Path) -> Result<(), CliError> {
    write(files, folder).map_err(|error| CliError::usage(format!("{}: {error}", folder.display())))
}
