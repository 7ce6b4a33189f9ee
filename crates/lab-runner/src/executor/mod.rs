//! Runs the steps of a lab on a cluster and collects observations for its checks.
//!
//! The `lab` crate decides whether an observation passes, and [`crate::report`] displays the result. The executor only
//! uses the [`Cluster`] trait, so the same labs run on every engine.

mod answer;
pub mod answer_shell;
pub(crate) mod background;
mod chapter;
mod cluster_snapshot;
pub mod convergence;
mod endpoints;
mod history;
mod judge;
mod loss;
mod names;
mod observe;
mod outlook;
pub(crate) mod parts;
mod placement;
mod prepare;
mod reach;
mod tokens;
mod typist;
mod verify;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use lab::report::{CheckReport, CommandReport, StepReport};
use lab::{Check, CheckResult, LAB_NODE, RecordingMode, Status, Step, Verdict, WaitPolicy, Watch, recording};

pub use answer::MAX_INPUTS;
pub(crate) use answer::Pace;
pub use chapter::run_chapter_with;
pub use chapter::{Options, boot, cluster_spec, not_run, run_chapter};
pub use cluster_snapshot::{ClusterSnapshot, RestoreError};
pub use judge::{Haste, Judged, LEARNER_WAIT, too_slow};
pub use observe::Observer;
pub use placement::Placement;
pub use prepare::{StartError, StepFailure};
pub use verify::{Proof, verify_chapter, verify_step};

use lab_cluster::engine::{self, Cluster, EngineError, ExecOptions, Progress};
use lab_cluster::stopwatch::Stopwatch;
use lab_cluster::{host_command, speed};

/// The variable that is set for a lab's own commands, so that their failures aren't taken for the learner's.
pub const SCRIPTED: &str = "SWARMLAB_SCRIPTED";

/// The text that reports show for a command that was retried after a transient Docker error.
const RETRIED: &str = "Docker refused the command, so it was retried.";

/// A progress event of a run.
#[derive(Debug)]
pub enum Event<'a> {
    /// A chapter is starting.
    Chapter(&'a lab::Lab),
    /// The cluster is booting.
    Boot(Progress),
    /// The cluster failed to boot.
    BootFailed(&'a EngineError),
    /// How much of the chapter an external swarm can run. It is sent before the first step.
    Forecast {
        /// The number of steps that aren't known to be skipped.
        runnable: usize,
        /// The number of steps that were asked for.
        total: usize,
    },
    /// A step is starting.
    Step(&'a Step),
    /// A command is starting. The fields are the node and the command line.
    Command(&'a str, &'a str),
    /// A command has finished.
    CommandDone(&'a CommandReport),
    /// The executor is waiting for the swarm to finish the change that is described.
    Converging(&'a str),
    /// The executor is waiting for a check to pass. The text is empty while all pass but must keep doing so.
    Check(&'a str),
    /// The check with this index has been observed once more. Its status may still change.
    Observed(usize, Status),
    /// A check has finished.
    CheckDone(&'a CheckReport),
    /// A step has finished.
    StepDone(&'a StepReport),
    /// Where the tasks run after a step. It is sent only if [`Options::show_placement`] is set.
    Placement(&'a Placement),
}

/// A callback that receives progress events.
pub type Listener<'l> = dyn FnMut(Event<'_>) + 'l;

/// The variables and id mappings that an executor has collected. They remain valid for a cluster restored from a
/// snapshot.
#[derive(Clone)]
pub struct ExecutorState {
    saved: BTreeMap<String, String>,
    bindings: BTreeMap<String, String>,
    seen_values: Vec<(&'static str, String)>,
}

/// Whom an executor works for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// Running or verifying a chapter. Results are shown in full.
    Running,
    /// Checking a learner's work. Values that would give away the answer to a `riddle` are hidden.
    Learning,
    /// Grading students' answers, while other executors run at the same time.
    Grading,
}

/// The last run of one of a step's commands.
struct Finished {
    done: CommandReport,
    timed_out: bool,
    /// The comparison with the chapter's output, if there was one.
    compared: Option<CheckResult>,
}

/// Runs steps on one cluster.
///
/// It tracks the state that later commands need: saved variables, and a mapping from the ids and tokens shown in the
/// chapter to their equivalents in this cluster.
pub struct Executor<'a> {
    cluster: &'a dyn Cluster,
    /// Given the name of a feature, returns the reason why the engine doesn't support it. Returns `None` for a
    /// supported feature.
    lacks: &'a dyn Fn(&str) -> Option<String>,
    saved: BTreeMap<String, String>,
    bindings: BTreeMap<String, String>,
    /// Ids and tokens that commands have printed, with the newest last.
    seen_values: Vec<(&'static str, String)>,
    purpose: Purpose,
    /// If set, a failed command is retried only while the swarm is converging. This avoids keeping a learner waiting.
    fails_fast: bool,
    /// One result for each retry after a transient Docker error, kept until it's added to a report.
    retries: Vec<CheckResult>,
    /// Why an external swarm forbade a request of the last command, if it did.
    refusal: Option<String>,
    /// Decides a fault's random choice. Without it, the choice differs from run to run.
    seed: Option<u64>,
    /// The commands that have run, if they are kept.
    transcript: Option<Vec<CommandReport>>,
    began: Stopwatch,
}

impl<'a> Executor<'a> {
    /// Creates an executor for `cluster`. `lacks` is the engine's [`engine::Engine::lacks`].
    pub fn new(cluster: &'a dyn Cluster, lacks: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self {
            cluster,
            lacks,
            saved: BTreeMap::new(),
            bindings: BTreeMap::new(),
            seen_values: Vec::new(),
            purpose: Purpose::Running,
            fails_fast: false,
            retries: Vec::new(),
            refusal: None,
            seed: None,
            transcript: None,
            began: Stopwatch::start(),
        }
    }

    /// Creates an executor whose results are shown to a learner. It hides expected and observed values that would give
    /// away the answer (in checks marked `riddle`).
    pub fn for_learner(cluster: &'a dyn Cluster, lacks: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { purpose: Purpose::Learning, ..Self::new(cluster, lacks) }
    }

    /// Creates an executor for grading.
    pub fn for_grading(cluster: &'a dyn Cluster, lacks: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { purpose: Purpose::Grading, ..Self::new(cluster, lacks) }
    }

    /// Makes the executor retry a failed command only while the swarm is converging. Use this when a learner is
    /// waiting.
    pub fn fail_fast(self) -> Self {
        Self { fails_fast: true, ..self }
    }

    /// Keeps the commands that run from now on, with their output, for [`take_transcript`](Self::take_transcript).
    pub fn with_transcript(self) -> Self {
        Self { transcript: Some(Vec::new()), ..self }
    }

    /// Returns the commands that have been kept, in order. One that was repeated appears each time.
    pub fn take_transcript(&mut self) -> Vec<CommandReport> {
        self.transcript.take().unwrap_or_default()
    }

    fn is_grading(&self) -> bool {
        self.purpose == Purpose::Grading
    }

    /// Returns the variables and id mappings collected so far.
    pub fn state(&self) -> ExecutorState {
        ExecutorState {
            saved: self.saved.clone(),
            bindings: self.bindings.clone(),
            seen_values: self.seen_values.clone(),
        }
    }

    /// Takes over the variables and id mappings that another executor saved.
    pub fn restore_state(&mut self, executor_state: ExecutorState) {
        ExecutorState { saved: self.saved, bindings: self.bindings, seen_values: self.seen_values } = executor_state;
    }

    /// Runs a demo's commands or an exercise's solution, and then the step's checks.
    pub fn step(&mut self, step: &Step, listen: &mut Listener<'_>) -> StepReport {
        let began = Stopwatch::start();
        let mut report = self.run_and_check(step, listen);

        // The commands may have changed the cluster, so they can't be repeated here.
        if report.status == Status::Fail
            && let Some(stall) = began.stall()
        {
            report.status = Status::Error;
            report.reason = Some(stall.to_string());
        }
        report
    }

    /// Like [`Self::step`], but a failure stays a failure even if this process stood still.
    fn run_and_check(&mut self, step: &Step, listen: &mut Listener<'_>) -> StepReport {
        let began = Stopwatch::start();
        if let Some(reason) = self.why_skipped(step) {
            return StepReport::new(step, Status::Skip, Some(reason));
        }

        let mut report = StepReport::new(step, Status::Pass, None);
        match self.run_commands(step, &mut report, listen) {
            Ok(true) => report.checks.extend(self.judge(step, WaitPolicy::Timeouts, listen).checks),
            // A command failed, and the report already says why.
            Ok(false) => {}
            Err(error) => report.reason = Some(error.to_string()),
        }

        report.status = match &report.reason {
            Some(_) if report.status == Status::Skip => Status::Skip,
            Some(_) => Status::Error,
            None => Status::of_all(report.checks.iter().map(|c| c.status)),
        };
        report.duration_ms = millis(began.elapsed());
        report
    }

    /// Runs the commands of a step. Returns `false` if one failed and the rest were skipped. If it failed because an
    /// external swarm forbids what it does, the report is marked as skipped.
    fn run_commands(
        &mut self,
        step: &Step,
        report: &mut StepReport,
        listen: &mut Listener<'_>,
    ) -> Result<bool, EngineError> {
        let command_count = step.commands_to_run().len();
        // Only the last command is repeated until it settles. The ones before it run once, so they must not see a swarm
        // that is still working on an earlier step.
        if command_count > 1
            && let Some(rule) = step.settle
        {
            self.await_convergence(step, rule, listen);
        }

        for (index, command) in step.commands_to_run().iter().enumerate() {
            let is_last = index + 1 == command_count;
            let settle = if is_last { step.settle } else { None };
            let finished = self.until_settled(step, command, settle, listen)?;
            listen(Event::CommandDone(&finished.done));

            let output_differs = finished.compared.as_ref().is_some_and(|result| result.status != Status::Pass);
            let has_failed = finished.done.exit != command.exit || output_differs;
            let passed_so_far = report.checks.iter().all(|check| check.status == Status::Pass);
            if let Some(refusal) = self.refusal.take()
                && has_failed
                && passed_so_far
            {
                report.commands.push(finished.done);
                report.status = Status::Skip;
                report.reason = Some(refusal);
                return Ok(false);
            }

            if !self.report_command(step, index, finished, report, listen) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn await_convergence(&self, step: &Step, rule: lab::Eventually, listen: &mut Listener<'_>) {
        let began = Instant::now();
        let mut poll_began = began;
        while let Some(activity) = convergence::in_progress(self.cluster, step)
            && began.elapsed() < stretched(rule.timeout)
        {
            listen(Event::Converging(&activity));
            std::thread::sleep(speed::pause(rule.interval, poll_began.elapsed()));
            poll_began = Instant::now();
        }
    }

    /// Adds the step's command at `index` to the report, with the checks of its exit code and output. Returns whether the
    /// step can continue.
    fn report_command(
        &mut self,
        step: &Step,
        index: usize,
        finished: Finished,
        report: &mut StepReport,
        listen: &mut Listener<'_>,
    ) -> bool {
        let Finished { done, timed_out, compared } = finished;
        let command = &step.commands_to_run()[index];
        let implied = |kind: &str, words: &str, result| {
            CheckReport::implied(&format!("{}/{kind}-{}", step.id, index + 1), kind, words, result)
        };

        for retry in std::mem::take(&mut self.retries) {
            add_check(implied("retry", RETRIED, retry), report, listen);
        }

        let exit_check = check_exit(step, command, done.exit, timed_out);
        let accepts_any_exit = step.continue_on_error && !timed_out;
        let exit_ok = accepts_any_exit || exit_check.status == Status::Pass;
        if !accepts_any_exit {
            add_check(implied("exit", "The command exits as expected.", exit_check), report, listen);
        }

        if let Some(recording) = &command.recording
            && step.recording != RecordingMode::Ignored
        {
            self.bind_recorded(&recording.text, &done.output);
        }
        if exit_ok && let Some(mut result) = compared {
            self.excuse_slow_machine(step, std::slice::from_mut(&mut result));
            add_check(implied("recording", "The output matches the chapter.", result), report, listen);
        }

        report.commands.push(done);
        exit_ok
    }

    /// Runs a command. If a retry `rule` is given, repeats the command until it prints the output that the chapter
    /// shows. If the chapter shows no output yet, repeats the command until the step's checks pass.
    fn until_settled(
        &mut self,
        step: &Step,
        command: &lab::Command,
        rule: Option<lab::Eventually>,
        listen: &mut Listener<'_>,
    ) -> Result<Finished, EngineError> {
        let awaits_first_recording = rule.is_some() && command.recording.as_ref().is_some_and(|r| r.text.is_empty());
        let rule = rule.map(|rule| lab::Eventually { timeout: stretched(rule.timeout), ..rule });
        let mut watch = Watch::new(rule);
        let mut last_progress = Instant::now();

        let differs = self.cluster.external_swarm().is_some_and(|swarm| reach::prints_other_nodes(command, swarm));
        let recording_mode = if differs { RecordingMode::Ignored } else { step.recording };

        loop {
            let poll_began = Instant::now();
            listen(Event::Command(&command.node, &self.line_to_run(command)));
            // The checks run first, so that the output to record shows the state in which they passed.
            let is_ready_to_record =
                awaits_first_recording && step.checks.iter().all(|c| self.observe_once(c).status == Status::Pass);

            // Discard any earlier refusal, so that only this command's counts.
            self.cluster.take_refusal();
            let (done, timed_out) = self.command(command, step.timeout)?;
            self.refusal = self.cluster.take_refusal();

            let Some(compared) = lab::judge_recording(command, recording_mode, &done.output) else {
                return Ok(Finished { done, timed_out, compared: None });
            };

            // When failing fast, give up on a command that keeps failing although the swarm has converged.
            let is_stuck =
                self.fails_fast && done.exit != command.exit && convergence::in_progress(self.cluster, step).is_none();
            if !is_stuck {
                last_progress = Instant::now();
            }
            let was_refused = self.refusal.is_some();
            let is_stuck_for_too_long = last_progress.elapsed() >= lab::PROPAGATION;
            if is_ready_to_record || was_refused || is_stuck_for_too_long {
                return Ok(Finished { done, timed_out, compared: Some(compared) });
            }

            match watch.observe(self.began.elapsed(), compared) {
                Verdict::Done(result) => return Ok(Finished { done, timed_out, compared: Some(result) }),
                Verdict::Again(at) => self.wait_until(at, poll_began.elapsed()),
            }
        }
    }

    /// Runs commands without comparing their output with the chapter's, to reset a step or to redo an earlier step.
    /// Stops at the first failure.
    pub fn commands(
        &mut self,
        commands: &[lab::Command],
        timeout: Duration,
    ) -> Result<Result<(), CommandReport>, EngineError> {
        for (at, command) in commands.iter().enumerate() {
            let (done, timed_out) = self.command(command, timeout)?;
            self.report_lost_nodes_after(commands, at);
            if let Some(recording) = &command.recording {
                self.bind_recorded(&recording.text, &done.output);
            }
            if done.exit != command.exit || timed_out {
                return Ok(Err(done));
            }
        }
        Ok(Ok(()))
    }

    /// Maps the ids and tokens in the chapter's recorded output to the ones that this run printed.
    fn bind_recorded(&mut self, recorded: &str, output: &str) {
        let observed = recording::tidy(output);
        self.bindings.extend(recording::bindings(recorded, &observed));
        self.seen_values.extend(recording::values(&observed));
    }

    /// Finds a replacement for each id or token in `line` that is unknown in this cluster. The replacement is the most
    /// recently printed value of the same kind, which is what a reader would copy. This is needed if the chapter has no
    /// recorded output to match ids against.
    fn bind_unrecorded(&mut self, line: &str) {
        for (class, quoted) in recording::values(line) {
            let real = self.seen_values.iter().any(|(_, value)| *value == quoted);
            if real || self.bindings.contains_key(&quoted) {
                continue;
            }
            if let Some((_, value)) = self.seen_values.iter().rev().find(|(c, _)| *c == class) {
                self.bindings.insert(quoted, value.clone());
            }
        }
    }

    /// Returns a command's line with this cluster's ids and tokens in place of the chapter's.
    fn line_to_run(&mut self, command: &lab::Command) -> String {
        if command.recording.is_some() {
            self.bind_unrecorded(&command.line);
        }
        self.substitute_bindings(&command.line)
    }

    /// Runs one command, and also returns whether it timed out.
    fn command(&mut self, command: &lab::Command, timeout: Duration) -> Result<(CommandReport, bool), EngineError> {
        let line = self.line_to_run(command);
        let result = if command.node == LAB_NODE {
            let invalid = |why| EngineError::Spec(format!("`lab$ {line}`: {why}"));
            host_command::parse(&line).map_err(invalid).and_then(|known| known.seeded(self.seed).run(self.cluster))
        } else {
            self.exec_with_retries(&command.node, &line, timeout)
        };
        lab_cluster::interrupt::hold_if_stopping();
        self.cluster.record_action();
        let result = result?;

        if let Some(name) = &command.save {
            self.saved.insert(name.clone(), String::from_utf8_lossy(&result.stdout).trim().to_owned());
        }

        let mut output = String::from_utf8_lossy(&result.output).into_owned();
        if result.truncated {
            output.push_str("\n(output truncated)");
        }
        let report = CommandReport {
            node: command.node.clone(),
            command: line,
            exit: result.exit_code,
            output,
            duration_ms: millis(result.duration),
        };
        if let Some(transcript) = &mut self.transcript {
            transcript.push(report.clone());
        }
        Ok((report, result.timed_out))
    }

    /// Runs a line on a node, and records each attempt that Docker refused with a transient error.
    fn exec_with_retries(
        &mut self,
        node: &str,
        line: &str,
        timeout: Duration,
    ) -> Result<engine::ExecResult, EngineError> {
        let options = ExecOptions {
            timeout: stretched(timeout),
            env: self.saved.clone().into_iter().chain([(SCRIPTED.to_owned(), "1".to_owned())]).collect(),
            output_limit: lab::limits::OUTPUT_BYTES,
            ..ExecOptions::default()
        };
        let shell = engine::Command::Shell(line.to_owned());

        let mut outputs = Vec::new();
        let once = || {
            let done = self.cluster.exec(node, &shell, &options)?;
            outputs.push(String::from_utf8_lossy(&done.output).trim().to_owned());
            Ok(done)
        };
        let result = answer::retry_transient(once, |done| std::str::from_utf8(&done.output).unwrap_or_default());

        // Every attempt but the last was retried. If the last one couldn't run, it left no output.
        if result.is_ok() {
            outputs.pop();
        }
        for seen in outputs {
            let expected = "one attempt".to_owned();
            self.retries.push(CheckResult { status: Status::Pass, expected, seen, asked: line.to_owned() });
        }
        result
    }

    /// Observes a check once.
    pub fn observe_once(&self, check: &Check) -> CheckResult {
        self.observe_with(&Observer::new(self.cluster), check).0
    }

    /// Returns a check's result, and the observation if the check failed.
    fn observe_with(&self, observer: &Observer<'_>, check: &Check) -> (CheckResult, Option<lab::Observation>) {
        if let Some(reason) = self.skip_reason(&check.skip, &check.requires) {
            return (CheckResult::skipped(check, &reason), None);
        }

        self.cluster.take_refusal();
        let observed = observer.observe(check);
        lab_cluster::interrupt::hold_if_stopping();

        let result = lab::judge(check, &observed);
        if result.status == Status::Pass
            && let Some(seen) = observer.doubt_about_tasks(check)
        {
            return (CheckResult { status: Status::Fail, seen, ..result }, None);
        }

        match self.cluster.take_refusal() {
            Some(refusal) if result.status != Status::Pass => (CheckResult::skipped(check, &refusal), None),
            _ if result.status == Status::Fail => (result, Some(observed)),
            _ => (result, None),
        }
    }

    /// Returns the first check that fails in a single observation. For a verdict, use [`judge`](Self::judge).
    pub fn first_failing<'c>(&self, checks: impl IntoIterator<Item = &'c Check>) -> Option<&'c Check> {
        self.first_failing_in(&Observer::new(self.cluster), checks)
    }

    /// Like [`first_failing`](Self::first_failing), but reuses an existing observer and its cached API responses.
    pub fn first_failing_in<'c>(
        &self,
        observer: &Observer<'_>,
        checks: impl IntoIterator<Item = &'c Check>,
    ) -> Option<&'c Check> {
        checks
            .into_iter()
            .find(|check| !matches!(self.observe_with(observer, check).0.status, Status::Pass | Status::Skip))
    }

    /// Counts the steps that can run and whose prerequisites can. `steps` must be in chapter order.
    fn count_runnable(&self, steps: &[&Step]) -> usize {
        let mut runnable = Vec::new();
        for step in steps {
            if self.why_skipped(step).is_none() && step.needs.iter().all(|need| runnable.contains(&need)) {
                runnable.push(&step.id);
            }
        }
        runnable.len()
    }

    fn why_skipped(&self, step: &Step) -> Option<String> {
        self.skip_reason(&step.skip, &step.requires)
            .or_else(|| reach::remote_skip_reason(step, self.cluster.external_swarm()?))
    }

    fn skip_reason(&self, skip: &BTreeMap<String, String>, requires: &[String]) -> Option<String> {
        self.capabilities().unmet(skip, requires).into_iter().next().map(|unmet| unmet.reason)
    }

    fn capabilities(&self) -> lab::Capabilities<'a> {
        lab::Capabilities::new(self.cluster.engine(), self.lacks)
    }

    /// Sleeps until the next observation is due. State is polled over a socket, so there is no event to wait for.
    fn wait_until(&self, at: Duration, poll_duration: Duration) {
        std::thread::sleep(speed::pause(at.saturating_sub(self.began.elapsed()), poll_duration));
    }
}

/// Judges how one of a step's commands ended.
fn check_exit(step: &Step, command: &lab::Command, exit: i32, timed_out: bool) -> CheckResult {
    let mut exit_check = lab::judge_exit(command, exit, timed_out, stretched(step.timeout));
    if timed_out && let Some(note) = too_slow() {
        // The machine is to blame for the timeout, so this is an error instead of a failure.
        exit_check.status = Status::Error;
        exit_check.seen = format!("{}; {note}", exit_check.seen);
    }

    exit_check
}

/// Lengthens a timeout by as much as this machine is currently slower than labs assume.
fn stretched(timeout: Duration) -> Duration {
    timeout * speed::stretch()
}

fn add_check(check: CheckReport, report: &mut StepReport, listen: &mut Listener<'_>) {
    listen(Event::CheckDone(&check));
    report.checks.push(check);
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
