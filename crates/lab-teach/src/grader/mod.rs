//! Grades a class's submissions by replaying each answer in a fresh cluster, from its exercise's starting state.
//!
//! ```text
//! download --> gradebook --> uploads --Intake::read--> submissions --> answers --parallel replay--> replays (cached)
//!     --Assignment::grade--> evidence, from which `marking` derives the marks and reports
//! ```
//!
//! Identical answers to an exercise are replayed once, so they always get the same result. The `classroom` crate
//! defines the exercises, points and reports, and the executor prepares the starting state.

mod attachments;
pub mod book_answers;
pub mod ci;
pub mod download;
pub mod dry_run;
pub mod examples;
mod feedback;
pub mod progress;
pub mod proof;
mod replay_cache;
pub mod reports;
pub mod repositories;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use classroom::Files;
use classroom::alike::typed_attachments;
use classroom::assignment::{Edition, Exercise};
use classroom::course::Label;
use classroom::grade::Replay;
use classroom::marking::Evidence;
use classroom::sheet::facts::{self, Facts};
use classroom::submission::{Intake, Submission};
use classroom::variant::Values;
use lab::{Command, Lab};

use crate::gradebook::Store;
use attachments::Attachments;
use download::{Download, Pending, StoredUpload};
use lab_cluster::engine::Engine;
use lab_runner::assignment::Class;
use lab_runner::content::Content;
use lab_runner::digest::{self, key};
use lab_runner::error::CliError;
use lab_runner::output::OutputDir;
use lab_runner::replay::{Answer, ReplayTiming, Replayed, Replayer, adapt_to_sheet};
use lab_runner::worker_pool::{self, Jobs};
use progress::Progress;

/// Options for grading.
#[derive(Debug)]
pub struct GradeOptions {
    /// The directory of the reports, which also caches the result of running each answer.
    pub out: OutputDir,
    /// Run only this part of the answers.
    pub shard: Option<Shard>,
    /// The output directories of other runs. If there are any, their results are used and no answer is run.
    pub merged: Vec<PathBuf>,
    /// Grade only this student.
    pub student: Option<String>,
    /// Grade only this exercise.
    pub exercise: Option<String>,
    /// Whether to run the answers again even if their results are cached.
    pub again: bool,
    /// The limits on concurrent clusters.
    pub jobs: Jobs,
}

impl GradeOptions {
    /// Creates the directory of the cache.
    pub fn cache_dir(&self) -> Result<PathBuf, CliError> {
        self.out.cache_dir(replay_cache::DIR)
    }

    /// Returns whether the teacher asked to grade this student's answer to this exercise.
    fn selects(&self, student: &str, exercise: &str) -> bool {
        self.student.as_ref().is_none_or(|id| student.eq_ignore_ascii_case(id))
            && self.exercise.as_ref().is_none_or(|id| id == exercise)
    }
}

/// One of several parts of a class's answers, which can be run on different machines.
#[derive(Debug, Clone, Copy)]
pub struct Shard {
    /// The part's number, from 1.
    number: usize,
    count: usize,
}

impl Shard {
    /// Returns whether this part has the student with an id. That doesn't depend on who else there is.
    pub fn has(self, student: &str) -> bool {
        let number = usize::from_str_radix(&key(&[student.as_bytes()])[..7], 16).unwrap_or_default();
        number % self.count == self.number - 1
    }

    /// Returns a name for files, such as `1of2`.
    pub fn name(self) -> String {
        format!("{}of{}", self.number, self.count)
    }
}

/// The error from parsing a [`Shard`].
#[derive(Debug, thiserror::Error)]
#[error("expected I/N with I from 1 to N, such as 2/4")]
pub struct ParseShardError;

impl std::str::FromStr for Shard {
    type Err = ParseShardError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (number, count) = text.split_once('/').ok_or(ParseShardError)?;
        match (number.parse(), count.parse()) {
            (Ok(number), Ok(count)) if (1..=count).contains(&number) => Ok(Self { number, count }),
            _ => Err(ParseShardError),
        }
    }
}

/// The submissions of a download, parsed and matched to their students.
pub struct Examined {
    /// What marks are derived from.
    pub evidence: Evidence,
    /// What the teacher should know.
    pub warnings: Vec<String>,
    /// The uploads, in the order of the intake's files.
    pub uploads: Vec<StoredUpload>,
    attachments: Attachments,
    /// The versions of the assignment, by their placeholders' values.
    editions: BTreeMap<Values, Edition>,
}

/// The results of replays, by [`Evidence::replay_key`].
pub type Fresh = BTreeMap<String, Replayed>;

/// An answer to grade, with its cache key.
struct Task<'a> {
    exercise: &'a Exercise,
    /// The files mounted at `/lab`, for a teacher's own lab.
    fixtures: Option<&'a Files>,
    commands: &'a [Command],
    /// The number of its upload in [`Attachments`].
    upload: usize,
    /// Its name in the gradebook.
    answer: String,
    key: String,
}

impl Task<'_> {
    fn replay(&self, replayer: &Replayer<'_>, attachments: &Attachments) -> (Replayed, ReplayTiming) {
        let Self { exercise, fixtures, commands, upload, .. } = *self;
        match attachments.load(upload) {
            Ok(files) => replayer.replay(&Answer { exercise, fixtures, commands, files: &files }),
            Err(error) => {
                let trouble = Some(format!("cannot read the submission's files: {error}"));
                let replay = Replay { exercise: exercise.id.clone(), commands: vec![], checks: vec![], trouble };
                (Replayed { replay, doubt: None }, ReplayTiming::default())
            }
        }
    }
}

/// A submission that counts, with its answers.
struct Attempt<'a> {
    submission: &'a Submission,
    tasks: Vec<Task<'a>>,
}

impl Examined {
    /// Reads the submissions. Their attachments wait on the file system of `scratch`.
    pub fn read(class: &Class, mut download: Download, scratch: &Path) -> Result<Self, CliError> {
        let Class { assignment, any, roster, gradebooks, .. } = class;
        let uploads = download.pending.iter().map(Pending::stored).collect();
        let (mut intake, attachments) = read_uploads(class, &mut download, scratch)?;
        let mut labels = intake.submissions.iter().filter_map(|submission| Label::parse(&submission.name));
        intake.hides_names =
            gradebooks.last().is_some_and(|(book, _)| book.is_anonymous()) || labels.any(|label| label.is_anonymous());

        let mut editions = BTreeMap::new();
        for origin in &intake.origins {
            if let Entry::Vacant(entry) = editions.entry(assignment.values(&origin.variant)) {
                entry.insert(assignment.edition_of(&origin.variant).map_err(|found| CliError::diagnostics(&found))?);
            }
        }

        let mut evidence = Evidence::new(assignment, any, roster, intake);
        evidence.arrivals = download.arrivals;
        evidence.received = download.received;
        evidence.unfetched = download.unfetched;
        evidence.graded_earlier = download.graded_earlier;
        evidence.exports.clone_from(gradebooks);
        Ok(Self { evidence, warnings: download.warnings, uploads, attachments, editions })
    }

    /// Returns the version of the assignment that the submission at `index` answers.
    pub fn edition(&self, class: &Class, index: usize) -> &Edition {
        &self.editions[&class.assignment.values(&self.evidence.intake.origins[index].variant)]
    }

    /// Returns the exercises that a submission answers, with their commands.
    pub fn answers(&self, class: &Class, index: usize) -> Vec<(&Exercise, &[Command])> {
        let Some(sheet) = &self.evidence.intake.submissions[index].sheet else { return Vec::new() };
        let exercises = self.edition(class, index).exercises.iter();
        let answers = exercises.filter_map(|exercise| Some((exercise, sheet.answers.get(&exercise.id)?.as_slice())));
        answers.filter(|(_, commands)| !commands.is_empty()).collect()
    }

    /// Reads the files beside a submission's sheet.
    pub fn files(&self, index: usize) -> Result<Files, CliError> {
        let upload = self.evidence.intake.origins[index].file;
        self.attachments.load(upload).map_err(CliError::io("cannot read the submission's files"))
    }

    /// Returns the positions of the submissions that count.
    pub fn counted(&self) -> Vec<usize> {
        let submissions = &self.evidence.intake.submissions;
        (0..submissions.len()).filter(|index| submissions[*index].counts).collect()
    }

    /// Replays the selected answers that aren't cached. Returns those results and the cached ones.
    pub fn replay(
        &self,
        class: &Class,
        options: &GradeOptions,
        engine: &dyn Engine,
        content: &Content,
    ) -> Result<Fresh, CliError> {
        // The host has stored an exam's verdicts, which a replay must not replace.
        if class.folder.join(lab_runner::assignment::EXAM).exists() {
            return Ok(Fresh::new());
        }

        let mut labs = LabHashes::default();
        let attempts: Vec<_> = self.counted().into_iter().map(|index| self.attempt(class, index, &mut labs)).collect();

        let mut replays = Replays { options, by_key: BTreeMap::new() };
        let pending = replays.load_cached(&attempts);
        let todo = replays.schedule(&attempts, &pending);
        if !todo.is_empty() && options.merged.is_empty() {
            replays.run(&todo, &self.attachments, Replayer::new(engine, content, &class.assignment.images)?);
        }

        let tasks = attempts.iter().flat_map(|attempt| &attempt.tasks);
        let keys: BTreeMap<_, _> = tasks.map(|task| (&task.answer, &task.key)).collect();
        Ok(keys
            .into_iter()
            .filter_map(|(answer, key)| Some((answer.clone(), replays.by_key.get(key)?.clone())))
            .collect())
    }

    /// Turns replays into points. Those that aren't `fresh` come from the gradebook. Returns the number of distinct answers that have
    /// neither.
    pub fn grade(&mut self, class: &Class, fresh: &Fresh, store: &Store) -> Result<usize, CliError> {
        let stored = store.replays()?;
        let variants = class.assignment.variants(&class.roster);

        let grade_one = |&index: &usize| {
            let mut missing = Vec::new();
            let mut replays = Vec::new();
            let mut doubts = BTreeMap::new();
            let mut stricter = Vec::new();
            for (exercise, commands) in self.answers(class, index) {
                let answer = self.evidence.replay_key(index, &exercise.id);
                let found =
                    if fresh.contains_key(&answer) { fresh.get(&answer).cloned() } else { stored.get(&answer)? };
                let Some(Replayed { replay, doubt }) = found else {
                    missing.push(answer);
                    continue;
                };
                match doubt {
                    Some(doubt)
                        if doubt.difference().is_none() && self.evidence.has_other_checks(index, &exercise.id) =>
                    {
                        stricter.push(exercise.id.clone());
                    }
                    doubt => doubts.extend(doubt.map(|doubt| (exercise.id.clone(), doubt.describe(commands)))),
                }
                replays.push(adapt_to_sheet(replay, &exercise.id, commands));
            }

            let submission = &self.evidence.intake.submissions[index];
            let grade = class.assignment.grade(self.edition(class, index), &variants, submission, &replays);
            Ok::<_, CliError>((index, grade, doubts, missing, stricter))
        };

        let mut missing = BTreeSet::new();
        let mut affected: BTreeMap<String, usize> = BTreeMap::new();
        for graded in map_on_all_cpus(&self.counted(), grade_one) {
            let (index, grade, doubts, lacking, stricter) = graded?;
            stricter.into_iter().for_each(|exercise| *affected.entry(exercise).or_default() += 1);
            self.evidence.add_grade(index, grade, doubts);
            missing.extend(lacking);
        }

        self.warnings.extend(affected.into_iter().map(|(exercise, sheets)| {
            let sheets = lab::count(sheets, "sheet");
            format!(
                "your update changed the checks of `{exercise}`, and fewer of them pass than in the lab for {sheets}"
            )
        }));
        Ok(missing.len())
    }

    fn attempt(&self, class: &Class, index: usize, labs: &mut LabHashes) -> Attempt<'_> {
        let upload = self.evidence.intake.origins[index].file;
        let mut tasks = Vec::new();
        for (exercise, commands) in self.answers(class, index) {
            let fixtures = self.edition(class, index).fixtures.get(&exercise.lab.id);
            let key = labs.key(exercise, fixtures, commands, self.attachments.digest(upload), &class.assignment.images);
            tasks.push(Task {
                exercise,
                fixtures,
                commands,
                upload,
                answer: self.evidence.replay_key(index, &exercise.id),
                key,
            });
        }
        Attempt { submission: &self.evidence.intake.submissions[index], tasks }
    }
}

/// Returns the results in the order of `items`.
fn map_on_all_cpus<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    /// Fewer items aren't worth a thread.
    const MIN_SHARE: usize = 200;

    let shares = items.chunks(items.len().div_ceil(worker_pool::cpu_count()).max(MIN_SHARE));
    std::thread::scope(|scope| {
        let threads: Vec<_> = shares.map(|share| scope.spawn(|| share.iter().map(&work).collect::<Vec<_>>())).collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Reads the pending uploads. Their attachments are stored in `folder`, and only those to compare for similarity stay in memory.
fn read_uploads(class: &Class, download: &mut Download, folder: &Path) -> Result<(Intake, Attachments), CliError> {
    let no_room =
        |error| CliError::caused_by(format!("cannot store the submitted files in {}", folder.display()), error);
    let mut attachments = Attachments::create_in(folder).map_err(no_room)?;

    let Class { assignment, any, directory, .. } = class;
    let uploads = std::mem::take(&mut download.pending).into_iter().map(Pending::read);
    let read =
        Intake::read_with(assignment, any, directory, uploads, &download.times, download.is_single, |submission| {
            attachments.push(&submission.files)?;
            submission.files = typed_attachments(&submission.files);
            Ok(())
        });

    let mut intake = read.map_err(no_room)?;
    intake.files.append(&mut download.ignored);
    Ok((intake, attachments))
}

/// The replays of one run of grading. Identical answers have the same cache key, so they share one replay.
struct Replays<'o> {
    options: &'o GradeOptions,
    by_key: BTreeMap<String, Replayed>,
}

impl Replays<'_> {
    /// Loads the cached replays, and returns the keys of the selected answers that still have to run.
    fn load_cached(&mut self, attempts: &[Attempt<'_>]) -> BTreeSet<String> {
        let mut pending = BTreeSet::new();
        for attempt in attempts {
            for Task { exercise, key, .. } in &attempt.tasks {
                let is_selected = self.options.selects(&attempt.submission.student.id, &exercise.id);
                let must_run_again = is_selected && self.options.again;
                if !must_run_again && let Some(replay) = self.cached(key) {
                    self.by_key.insert(key.clone(), replay);
                } else if is_selected {
                    pending.insert(key.clone());
                }
            }
        }
        pending
    }

    /// Looks up a replay. One that comes from a shard is copied to this run's cache.
    fn cached(&self, key: &str) -> Option<Replayed> {
        if let Some(replay) = self.by_key.get(key) {
            return Some(replay.clone());
        }
        if let Some(replay) = self.options.merged.iter().find_map(|shard| replay_cache::get(shard, key)) {
            let _ = replay_cache::put(&self.options.out, key, &replay);
            return Some(replay);
        }
        replay_cache::get(self.options.out.path(), key)
    }

    /// Returns this shard's part of the `pending` answers, slowest first.
    fn schedule<'a>(&self, attempts: &'a [Attempt<'a>], pending: &BTreeSet<String>) -> Vec<&'a Task<'a>> {
        let mut seen = BTreeSet::new();
        let mut distinct: Vec<&Task<'_>> = Vec::new();
        for task in attempts.iter().flat_map(|attempt| &attempt.tasks) {
            if seen.insert(&task.key) {
                distinct.push(task);
            }
        }
        distinct.sort_by_cached_key(|task| std::cmp::Reverse(weight(task.exercise)));

        // Dealing out all answers, cached or not, gives every shard the same division and a similar load.
        let shard = self.options.shard.unwrap_or(Shard { number: 1, count: 1 });
        let dealt = distinct.into_iter().skip(shard.number - 1).step_by(shard.count);
        dealt.filter(|task| pending.contains(&task.key)).collect()
    }

    /// Replays the answers in parallel, and caches each replay that had no infrastructure error.
    fn run<'t>(&mut self, todo: &[&Task<'t>], attachments: &Attachments, mut replayer: Replayer<'_>) {
        let options = self.options;
        let mut progress = Progress::new(todo.len(), options.jobs);

        let mut cache_error = None;
        let start_of = |task: &&Task<'t>| (task.exercise, task.fixtures);
        let work = |replayer: &Replayer<'_>, task: &&Task<'_>| task.replay(replayer, attachments);
        replayer.run_all(options.jobs, todo, start_of, work, |task, (replay, took)| {
            progress.done(&task.exercise.id, took);
            if replay.replay.trouble.is_none()
                && let Err(error) = replay_cache::put(&options.out, &task.key, &replay)
            {
                cache_error = Some(error);
            }
            self.by_key.insert(task.key.clone(), replay);
        });
        progress.end();

        if let Some(error) = cache_error {
            eprintln!("swarmlab: {}: cannot write to the grading cache: {error}", options.out.path().display());
        }
    }
}

/// Estimates the relative cost of grading an answer, based on the steps that must run before the exercise. Steps that
/// inject faults take longest.
fn weight(exercise: &Exercise) -> usize {
    let before = exercise.before();
    before.iter().map(|step| 1 + 10 * step.fault_commands().count()).sum()
}

/// Caches the hash of each lab, so that it's computed only once.
#[derive(Default)]
struct LabHashes(Vec<(Arc<Lab>, String)>);

impl LabHashes {
    /// Returns a cache key that covers everything that can affect the result of running an answer.
    fn key(
        &mut self,
        exercise: &Exercise,
        fixtures: Option<&Files>,
        commands: &[Command],
        attachments_digest: &str,
        images: &[String],
    ) -> String {
        let fixtures_digest = digest::of_files(fixtures);
        let lab = self.hash_of(&exercise.lab);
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
        parts.extend([fixtures_digest.as_bytes(), attachments_digest.as_bytes()]);
        key(&parts)
    }

    fn hash_of(&mut self, lab: &Arc<Lab>) -> String {
        if let Some((_, hash)) = self.0.iter().find(|(known, _)| Arc::ptr_eq(known, lab)) {
            return hash.clone();
        }
        let hash = key(&[format!("{lab:?}").as_bytes()]);
        self.0.push((Arc::clone(lab), hash.clone()));
        hash
    }
}

/// Returns everything that decides how a command is replayed.
fn as_replayed(command: &Command) -> String {
    let pasted: Vec<&str> = facts::pasted_output(command).map(|(_, line)| line).collect();
    format!("{:?}", (&command.node, &command.line, Facts::of(command), pasted))
}
