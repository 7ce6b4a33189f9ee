//! Finds a book's incidents, and proves that they are judged rightly. `lab_incident` composes them, and says what to try.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use classroom::Files;
use lab::report::CheckReport;
use lab::{Command, Lab, Reply, Status, Step, WaitPolicy};
use lab_incident::{APPLICATION, Audience, Counter, DIRECTORY, EXERCISE, Expectation, Incident, Library, Trial};
use serde::{Deserialize, Serialize};

use crate::content::{Content, embedded_files};
use crate::error::CliError;
use crate::executor::{Executor, Haste, StartError, boot, cluster_spec};
use crate::worker_pool::{self, Jobs, Semaphore};
use crate::{fixtures, folder, replay};
use lab_cluster::engine::{Cluster, ClusterSpec, Engine, EngineError, ImageAccess, ImageSource, Lifetime};
use lab_cluster::probe::{Answer, ask};
use lab_cluster::stopwatch::Stopwatch;

/// How long a symptom has to last. That covers several restarts of a task, and three missed heartbeats.
const LASTING: Duration = Duration::from_secs(16);

/// A book's incidents.
pub struct Incidents {
    /// The application and its causes.
    pub library: Library,
    /// The files that the nodes see in `/lab`.
    pub fixtures: Files,
}

impl Incidents {
    /// Reads the book's `labs/incidents`. A book without one has the built-in shop's, and a book with only causes has
    /// those for that shop.
    pub fn of(content: &Content) -> Result<Self, CliError> {
        let own = files_of(content)?;
        let built_in = match own.get(APPLICATION) {
            Some(_) => Files::new(),
            None => files_of(&Content::Embedded)?,
        };
        let has_causes = !own.below("causes").is_empty();
        let borrowed =
            built_in.iter().filter(|(path, _)| own.get(path).is_none() && !(has_causes && path.starts_with("causes/")));

        let root =
            content.folder().map(|folder| format!("{}/", folder.display())).unwrap_or_default() + "labs/" + DIRECTORY;
        let mut texts = Vec::new();
        for (path, bytes) in
            own.iter().chain(borrowed).filter(|(path, _)| path.ends_with(".toml") && !path.starts_with("fixtures/"))
        {
            texts.push((path, classroom::decode(&format!("{root}/{path}"), bytes).map_err(CliError::other)?));
        }

        let library = Library::read(&root, texts.iter().map(|(path, text)| (*path, &**text)));
        Ok(Self { library: library.map_err(|found| CliError::diagnostics(&found))?, fixtures: own.below("fixtures") })
    }
}

/// Fails unless the library has causes in this area.
pub fn check_area(library: &Library, area: &str) -> Result<(), CliError> {
    let known = library.areas();
    if known.contains(&area) {
        return Ok(());
    }
    Err(CliError::usage(format!("no area `{area}`{}", lab::suggestion(area, &known))))
}

fn files_of(content: &Content) -> Result<Files, CliError> {
    let directory = format!("labs/{DIRECTORY}/");
    if let Content::Folder(book) = content {
        return folder::read_all(&book.join(directory));
    }

    let mut files = Files::new();
    for (path, bytes) in embedded_files(&directory).map_err(CliError::io("cannot read the incidents"))? {
        files.add(&directory, &path.to_string_lossy(), bytes.into_owned()).map_err(CliError::other)?;
    }
    Ok(files)
}

/// How many of an application's requests have succeeded and failed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// The successes.
    pub confirmed: u64,
    /// The failures.
    pub failed: u64,
}

impl Counts {
    /// Asks the application. Returns `None` if it doesn't answer.
    pub fn read(cluster: &dyn Cluster, counter: &Counter) -> Option<Self> {
        let Answer::Lines(mut replies) = ask(cluster, &counter.node, &["http", &counter.url, "1"]).ok()? else {
            return None;
        };
        let Reply::Ok { body, .. } = replies.pop()? else { return None };
        serde_json::from_str(&body).ok()
    }
}

/// What a trial has shown.
#[derive(Debug)]
pub struct TrialResult {
    /// Why it didn't go as it has to, if it didn't.
    pub problem: Option<Problem>,
    /// How long the boot and the set-up took.
    pub set_up: Duration,
    /// How long the whole trial took.
    pub total: Duration,
}

/// How a trial went wrong.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// This engine or machine can't run the incident, so nothing was shown.
    #[error("skipped: {0}")]
    Unsupported(String),
    /// The files don't make a lab.
    #[error("{0}")]
    Invalid(String),
    /// The incident can't be set up.
    #[error("the set-up failed: {0}")]
    SetUp(StartError),
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A command of the debrief doesn't show what it says.
    #[error("`{command}` doesn't show `{shows}`:\n{output}")]
    #[allow(missing_docs)]
    NoEvidence { command: String, shows: String, output: String },
    /// The symptom went away by itself.
    #[error("the symptom didn't last: {}", .0.seen)]
    Passing(Box<CheckReport>),
    /// A command of a repair failed.
    #[error("{}$ {}: {}", .0.node, .0.command, .0.output.trim())]
    Command(Box<lab::report::CommandReport>),
    /// A check fails, although it has to pass. The text says when.
    #[error("{0}, this fails: {words} Wanted: {expected}; now: {seen}", words = .1.words, expected = .1.expected, seen = .1.seen)]
    Rejected(&'static str, Box<CheckReport>),
    /// All checks pass, although one has to fail.
    #[error("all checks pass")]
    Accepted,
}

impl From<StartError> for Problem {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Unsupported(reason) => Self::Unsupported(reason),
            other => Self::SetUp(other),
        }
    }
}

/// Runs trials, each in a fresh cluster.
pub struct Prover<'p> {
    engine: &'p dyn Engine,
    library: &'p Library,
    fixtures: Option<PathBuf>,
    boots: Semaphore,
    clusters: AtomicUsize,
    _scratch: tempfile::TempDir,
}

impl<'p> Prover<'p> {
    /// Creates a prover that boots clusters on `engine`.
    pub fn new(engine: &'p dyn Engine, incidents: &'p Incidents) -> Result<Self, CliError> {
        let failed = CliError::io("cannot write the incidents' fixtures");
        let scratch = tempfile::tempdir().map_err(&failed)?;
        let dir = scratch.path().join("fixtures");
        fixtures::write(incidents.fixtures.iter().map(|(path, content)| (path.as_ref(), content)), &dir)
            .map_err(&failed)?;

        Ok(Self {
            engine,
            library: &incidents.library,
            fixtures: (!incidents.fixtures.is_empty()).then_some(dir),
            boots: Semaphore::new(worker_pool::cpu_count()),
            clusters: AtomicUsize::new(0),
            _scratch: scratch,
        })
    }

    /// Runs trials in parallel. `done` is called on this thread after each.
    pub fn run_all(&self, jobs: Jobs, trials: &[Trial], done: impl FnMut(&Trial, TrialResult)) {
        worker_pool::run_parallel(jobs, trials, |trial| self.run(trial), done);
    }

    /// Runs a trial, and once more if the machine stood still during it, because that proves nothing.
    fn run(&self, trial: &Trial) -> TrialResult {
        let clock = Stopwatch::start();
        let result = self.run_once(trial);
        if result.problem.is_some() && clock.stall().is_some() { self.run_once(trial) } else { result }
    }

    fn run_once(&self, trial: &Trial) -> TrialResult {
        let began = Instant::now();
        let mut set_up = Duration::ZERO;
        let problem = self.in_cluster(trial, &mut set_up).err();
        TrialResult { problem, set_up, total: began.elapsed() }
    }

    fn in_cluster(&self, trial: &Trial, set_up: &mut Duration) -> Result<(), Problem> {
        let invalid = |found: Vec<lab::Diagnostic>| Problem::Invalid(CliError::diagnostics(&found).to_string());
        let audience = if trial.expectation == Expectation::Lasts { Audience::Learner } else { Audience::Student };
        let incident = self.library.compose(trial.code, audience).map_err(invalid)?;
        let lab = crate::content::parse(&incident.lab("incident")).map_err(invalid)?;

        let name = format!("proof-{}-{}", std::process::id(), self.clusters.fetch_add(1, Ordering::SeqCst));
        let images = ImageAccess::to(ImageSource::Cache);
        let spec = ClusterSpec { images, ..cluster_spec(&lab, name, Lifetime::Foreground, self.fixtures.clone()) };
        let permit = self.boots.acquire();
        let began = Instant::now();
        let cluster = boot(self.engine, &spec, &mut |_| {})?;
        drop(permit);

        let lacks = |feature: &str| self.engine.lacks(feature);
        let executor = Executor::for_grading(&*cluster, &lacks).with_transcript();
        let result = Run { executor, lab: &lab, is_on_docker: self.engine.name() == "dockerd" }.prove(
            trial,
            incident,
            &mut || *set_up = began.elapsed(),
        );

        // The next boot removes any leftovers.
        let _ = cluster.shutdown();
        result
    }
}

/// One trial in its cluster.
struct Run<'r> {
    executor: Executor<'r>,
    lab: &'r Lab,
    is_on_docker: bool,
}

impl Run<'_> {
    fn prove(mut self, trial: &Trial, incident: Incident, on_ready: &mut dyn FnMut()) -> Result<(), Problem> {
        let lab = self.lab;
        let Some(exercise) = lab.step(EXERCISE) else { return Err(Problem::Invalid("the lab has no exercise".into())) };
        let before = lab.prerequisites(EXERCISE);
        match trial.expectation {
            Expectation::Healthy => self.executor.prepare(&before[..1], None, &mut |_| {})?,
            _ => self.executor.prepare(&before, Some(exercise), &mut |_| {})?,
        }
        on_ready();

        match trial.expectation {
            Expectation::Healthy => {
                let mut healthy = exercise.clone();
                healthy.checks.retain(lab_incident::is_of_application);
                self.must_pass(&healthy, &trial.commands, "before any cause")
            }
            Expectation::Lasts => self.must_last(exercise, incident).and_then(|()| self.must_fail(exercise, &[])),
            Expectation::Fails => self.must_fail(exercise, &trial.commands),
            Expectation::Passes => {
                self.must_pass(exercise, &trial.commands, "after the answer")?;
                self.must_pass(exercise, &trial.renewal, "after new tasks and a redeployment")
            }
        }
    }

    fn must_last(&mut self, exercise: &Step, incident: Incident) -> Result<(), Problem> {
        let transcript = self.executor.take_transcript();
        for mut explanation in incident.explanations {
            explanation.add_output(&transcript);
            if let Some(finding) =
                explanation.evidence.into_iter().find(|finding| !finding.output.contains(&finding.shows))
            {
                return Err(Problem::NoEvidence {
                    command: finding.command,
                    shows: finding.shows,
                    output: finding.output,
                });
            }
        }

        let began = Instant::now();
        while began.elapsed() < LASTING {
            std::thread::sleep(LASTING / 4);
            let briefly = WaitPolicy::WhileConverging { grace: lab::PROPAGATION, limit: lab::PROPAGATION };
            if let Some(gone) = self.executor.await_given(exercise, briefly) {
                return Err(Problem::Passing(gone.into()));
            }
        }
        Ok(())
    }

    fn must_pass(&mut self, exercise: &Step, commands: &[Command], when: &'static str) -> Result<(), Problem> {
        if let Some(failed) = self.run(exercise, commands)? {
            return Err(Problem::Command(failed.into()));
        }
        self.verdict(exercise).map_or(Ok(()), |check| Err(Problem::Rejected(when, check.into())))
    }

    fn must_fail(&mut self, exercise: &Step, commands: &[Command]) -> Result<(), Problem> {
        self.run(exercise, commands)?;
        match self.verdict(exercise) {
            Some(check) if check.status == Status::Error => Err(Problem::Rejected("as an error", check.into())),
            Some(_) => Ok(()),
            None => Err(Problem::Accepted),
        }
    }

    /// Runs all commands, as a person at a terminal would. Returns the first that failed.
    fn run(&mut self, exercise: &Step, commands: &[Command]) -> Result<Option<lab::report::CommandReport>, Problem> {
        let mut first_failure = None;
        for command in commands {
            let failure = self.executor.commands(std::slice::from_ref(command), exercise.timeout)?.err();
            first_failure = first_failure.or(failure);
        }
        Ok(first_failure)
    }

    /// Judges as the grader does, and returns the check that fails.
    fn verdict(&self, exercise: &Step) -> Option<CheckReport> {
        // Docker Engine's gossip can take a minute to catch up, of which its API shows nothing.
        let policy = if self.is_on_docker { WaitPolicy::Timeouts } else { replay::wait_policy(exercise) };
        self.executor.judge_with(exercise, policy, Haste::Verdict, &mut |_| {}).failure().cloned()
    }
}
