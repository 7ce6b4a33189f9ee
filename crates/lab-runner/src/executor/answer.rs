//! Runs the commands of a student's answer for grading, and notes where they behave differently than in the student's lab.

use std::time::{Duration, Instant};

use classroom::grade::{End, Ran};
use classroom::sheet::annotation::Annotation;
use classroom::sheet::facts::{self, Facts};
use classroom::sheet::input::Keys;
use classroom::shell;
use lab::{Command, LAB_NODE, Step};
use serde_json::Value;

use super::answer_shell;
use super::typist::{self, Stroke, Strokes};
use super::{Executor, convergence, stretched};
use crate::answer::binding::{Bindings, Bound, Unbound};
use crate::answer::classify;
use crate::answer::doubt::Difference;
use crate::answer::inventory::Inventory;
use crate::error::CliError;
use lab_cluster::engine::{self, Cluster, EngineError, ExecOptions, ExecResult, api};
use lab_cluster::host_command;
use lab_cluster::inspect::Manager;

/// The timeout for a command that would run forever, such as `docker events`.
const ENDLESS_COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a whole answer, as a multiple of the step's timeout for one command.
const TOTAL_TIMEOUT_FACTOR: u32 = 4;
/// A separate time budget for the commands in an answer that the student interrupted with Ctrl-C. These commands don't
/// count towards the answer's normal time limit. The budget is raised to that limit if the limit is longer.
const INTERRUPTED_TOTAL: Duration = Duration::from_secs(120);
/// The minimum time that a `docker` command runs before the grader simulates Ctrl-C. This gives the command time to
/// send its request, even on a busy machine.
const INTERRUPT_EARLIEST: Duration = Duration::from_secs(3);
/// How long an interrupted command may take to exit before it is killed.
const INTERRUPT_GRACE: Duration = Duration::from_secs(2);
/// The extra time that the grader waits for a command to succeed, beyond the time that the student waited. A grading
/// machine is busier than the student's.
const WAIT_MARGIN: Duration = Duration::from_secs(15);
/// How many times a command is retried after Docker refuses it with a transient error.
const MAX_RETRIES: u32 = 5;
/// The maximum wait between two commands for a node's role change to finish.
const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The longest pause of a student that the replay repeats, and the longest wait for the swarm to converge.
const MAX_PAUSE: Duration = Duration::from_secs(40);
/// The most time that one answer spends on such pauses and waits. It doesn't count towards the answer's time limit.
const PAUSES_TOTAL: Duration = Duration::from_secs(180);
/// The timeout for each request that lists objects.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(4);
/// The heartbeat period for exercises in which a node goes down. A node is marked down after three missed heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(1500);
/// The timeout for one Docker API request.
const API_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of a command that was interrupted by Ctrl-C. Higher codes mean other signals.
const INTERRUPTED: i32 = 130;
/// A shell's exit code for a command that doesn't exist.
const NOT_FOUND: i32 = 127;
/// The most lines that are typed into one command.
pub const MAX_INPUTS: usize = 200;
/// How many bytes of a command's output are stored.
const MAX_STORED_OUTPUT: usize = 16 << 10;

/// How a replay treats the student's pauses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    /// A pause ends once the swarm has converged.
    Quick,
    /// Pauses are repeated, which gives logs and metrics time to accumulate.
    Recorded,
}

/// The result of running an answer's commands.
#[derive(Default)]
pub(crate) struct Answered {
    /// One entry for each command.
    pub(crate) commands: Vec<Ran>,
    pub(crate) differences: Vec<Difference>,
    /// Whether a command couldn't be started at all, or ran into an election. A busy machine can cause either.
    pub(crate) was_disturbed: bool,
}

/// The time that an answer has left.
struct Budget {
    /// The limit for one command.
    each: Duration,
    commands: Duration,
    /// The limit for each command that the student interrupted. These don't use up `commands`.
    interrupted: Duration,
    pauses: Duration,
}

impl Budget {
    fn new(step: &Step, commands: &[Command]) -> Self {
        let each = stretched(step.timeout);
        let total = each * TOTAL_TIMEOUT_FACTOR;
        let interruptions = commands.iter().filter(|command| was_interrupted(command)).count().max(1);
        let interrupted = INTERRUPTED_TOTAL.max(total) / u32::try_from(interruptions).unwrap_or(u32::MAX);
        Self { each, commands: total, interrupted, pauses: PAUSES_TOTAL }
    }

    fn timeout_for(&self, command: &Command, is_last: bool) -> Duration {
        let is_endless = classify::only_follows(&command.line);
        let own = if is_endless { self.each.min(ENDLESS_COMMAND_TIMEOUT) } else { self.each };
        // Leave half of the time to the later commands, in case this one hangs.
        let share = if is_last { self.commands } else { self.commands / 2 };
        own.min(if was_interrupted(command) { self.interrupted } else { share })
    }

    /// Deducts the time that a command took, unless the student interrupted it.
    fn charge(&mut self, command: &Command, took: Duration) {
        if !was_interrupted(command) {
            self.commands = self.commands.saturating_sub(took);
        }
    }

    /// Polls until `is_ready`, for at most `limit`. It's asked at least once.
    fn wait(&mut self, limit: Duration, mut is_ready: impl FnMut() -> bool) {
        let began = Instant::now();
        while !is_ready() && began.elapsed() < limit.min(self.pauses) {
            std::thread::sleep(RETRY_DELAY);
        }

        // Requests to a swarm without a leader are slow, so even asking once has to be paid for.
        self.commands = self.commands.saturating_sub(began.elapsed().saturating_sub(self.pauses));
        self.pauses = self.pauses.saturating_sub(began.elapsed());
    }
}

/// Replaces the student's IDs in an answer with those of the replay's cluster.
struct IdTranslator {
    bindings: Bindings,
    inventory: Inventory,
    /// Whether any of the answer's commands needs the inventory.
    answer_names_objects: bool,
    /// How many values have been entered without an echo.
    hidden_values: usize,
}

impl IdTranslator {
    fn new(executor: &Executor<'_>, step: &Step, commands: &[Command]) -> Self {
        let nodes: Vec<&str> = executor.cluster.nodes().iter().map(|node| node.name.as_str()).collect();
        let bindings = Bindings::new(&format!("{} {}", step.task, nodes.join(" ")), executor.bindings.clone());
        let answer_names_objects = commands.iter().any(|command| {
            let facts = Facts::of(command);
            bindings.needs_inventory(command, &facts) || !facts.input.is_empty()
        });
        Self { bindings, inventory: Inventory::default(), answer_names_objects, hidden_values: 0 }
    }

    /// Translates one command. If an object that it names is missing, waits for the object to appear.
    fn translate(&mut self, cluster: &dyn Cluster, command: &Command, facts: &Facts, budget: &mut Budget) -> Bound {
        // Also refresh before a `lab$` command: after a fault, the node that knows an object may no longer answer.
        let needs_inventory =
            self.bindings.needs_inventory(command, facts) || (self.answer_names_objects && command.node == LAB_NODE);

        let mut bound = Bound { line: command.line.clone(), unbound: None };
        budget.wait(WAIT_MARGIN, || {
            if needs_inventory {
                self.inventory.refresh(cluster, INVENTORY_TIMEOUT);
            }
            bound = self.bindings.bind(command, facts, &self.inventory);
            !matches!(bound.unbound, Some(Unbound::Missing(_)))
        });
        bound
    }

    /// Translates a command and what was typed into it.
    fn translate_with_input(
        &mut self,
        cluster: &dyn Cluster,
        command: &Command,
        facts: &Facts,
        budget: &mut Budget,
    ) -> (Bound, Strokes) {
        let mut bound = self.translate(cluster, command, facts, budget);
        let mut strokes = Strokes::new();
        for input in facts.input.iter().take(MAX_INPUTS) {
            let mut known = Facts::default();
            known.meanings.clone_from(&facts.meanings);
            let line = match &input.keys {
                Keys::Text(text) => text.clone(),
                Keys::Value(description) => {
                    // A word keeps its value, but a key may be rotated, so each use gets a word of its own.
                    self.hidden_values += 1;
                    let word = format!("SWMKEY-1-{}", self.hidden_values);
                    known.meanings.insert(word.clone(), Some(description.clone()));
                    word + "\n"
                }
                _ => "not-recorded\n".to_owned(),
            };

            let typed = self.translate(cluster, &Command { line, recording: None, ..command.clone() }, &known, budget);
            bound.unbound = bound.unbound.or(typed.unbound);
            strokes.push_back((input.after.min(MAX_PAUSE), Stroke::Keys(typed.line)));
        }
        (bound, strokes)
    }
}

impl Executor<'_> {
    /// Shortens the heartbeat period, so that managers notice a lost node in a few seconds instead of fifteen. Returns
    /// `false` if there is no swarm yet.
    ///
    /// This speeds up the grading of exercises in which a node goes down. Don't use it for other exercises: on a busy
    /// machine, a healthy node can miss such a short deadline, and the managers then report the wrong state for its
    /// tasks.
    pub(super) fn shorten_heartbeat(&self) -> bool {
        let Some(manager) = Manager::of(self.cluster, convergence::TIMEOUT) else { return false };
        let socket = manager.daemon.socket;
        let call = |method, path: &str, body: Option<&Value>| api::call(&socket, method, path, body, API_TIMEOUT).ok();
        let Some(swarm) = call("GET", "/swarm", None) else { return false };

        let mut spec = swarm.get("Spec").cloned().unwrap_or_default();
        spec["Dispatcher"] = serde_json::json!({ "HeartbeatPeriod": HEARTBEAT.as_nanos() as u64 });
        let version = swarm.pointer("/Version/Index").and_then(Value::as_u64).unwrap_or_default();
        call("POST", &format!("/swarm/update?version={version}"), Some(&spec)).is_some()
    }

    /// Runs the commands of an answer. As in a terminal, a failed command doesn't stop the following ones.
    pub(crate) fn answer(&mut self, step: &Step, commands: &[Command], pace: Pace) -> Answered {
        if self.is_grading() && commands.iter().any(|command| command.node == LAB_NODE) {
            self.shorten_heartbeat();
        }

        let mut ids = IdTranslator::new(self, step, commands);
        let mut budget = Budget::new(step, commands);
        let mut answered = Answered::default();
        for (index, command) in commands.iter().enumerate() {
            let facts = facts_of(command);
            if let Some(skipped) = skip(command, &facts, &budget) {
                answered.differences.extend(Difference::of(index, None, &facts, &skipped));
                answered.commands.push(skipped);
                continue;
            }

            // A student who copies an ID waits until a listing shows it. If the command has no recorded exit code, assume
            // that they waited for the swarm to converge.
            let is_first = index == 0;
            let must_converge = ids.answer_names_objects && !is_first && facts.status.is_none();
            self.catch_up(step, &facts, must_converge, pace, &mut budget);
            if !is_first {
                budget.wait(ROLE_CHANGE_TIMEOUT, || convergence::pending_role_change(self.cluster).is_none());
            }

            let (bound, strokes) = ids.translate_with_input(self.cluster, command, &facts, &mut budget);
            let began = Instant::now();
            let is_last = index + 1 == commands.len();
            let timeout = budget.timeout_for(command, is_last);
            let done = self.run_like_lab(command, &bound, &strokes, &facts, timeout).unwrap_or_else(|error| {
                answered.was_disturbed = true;
                let reason = format!("cannot run the command on {}: {error}", command.node);
                ran(command, End::Stopped(reason), String::new())
            });
            budget.charge(command, began.elapsed());

            // Record how the result differs from the student's, and keep the output for later commands.
            answered.was_disturbed |= ran_into_election(&facts, &done);
            let unbound = bound.unbound.or_else(|| ids.bindings.overlooked(command, &facts, &done.output));
            answered.differences.extend(Difference::of(index, unbound.as_ref(), &facts, &done));
            ids.bindings.observe(command, &done.output);
            if let Some(name) = &command.save {
                self.saved.insert(name.clone(), done.output.trim().to_owned());
            }
            answered.commands.push(done);
            self.report_lost_nodes_after(commands, index);
        }
        answered.differences.extend(Difference::by_chance(commands));
        answered
    }

    /// Waits until the swarm has come as far as the student's had when the next command was typed.
    fn catch_up(&self, step: &Step, facts: &Facts, must_converge: bool, pace: Pace, budget: &mut Budget) {
        let pause = facts.pause.min(MAX_PAUSE);
        let earliest = Instant::now() + if pace == Pace::Recorded { pause } else { Duration::ZERO };
        let limit = if facts.converged || must_converge { MAX_PAUSE } else { pause };
        if !limit.is_zero() {
            budget.wait(limit, || Instant::now() >= earliest && convergence::has_converged(self.cluster, step));
        }
    }

    /// Runs one command. If it succeeded in the lab but fails here, it may just be too early, so it's repeated unchanged for
    /// as long as the student had paused, plus [`WAIT_MARGIN`].
    fn run_like_lab(
        &self,
        command: &Command,
        bound: &Bound,
        strokes: &Strokes,
        facts: &Facts,
        timeout: Duration,
    ) -> Result<Ran, EngineError> {
        let retry_for = retry_period(command, bound, facts).min(timeout);

        let began = Instant::now();
        loop {
            let once = || self.once(command, &bound.line, strokes.clone(), timeout);
            let done = if strokes.len() > 1 { once() } else { retry_transient(once, |done| &done.output) }?;
            let has_failed = matches!(done.end, End::Exit(1..));
            let is_out_of_time = began.elapsed() + RETRY_DELAY >= retry_for;
            if !has_failed || is_out_of_time {
                return Ok(done);
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Runs a command with the `lab$` prompt. If it's invalid, that is the student's mistake, so it counts as a failed
    /// command and not as an infrastructure error.
    fn once_on_host(&self, command: &Command, line: &str) -> Ran {
        let result = host_command::parse(line).map_err(CliError::other).and_then(|known| Ok(known.run(self.cluster)?));
        match result {
            Ok(result) => {
                ran(command, End::Exit(result.exit_code), String::from_utf8_lossy(&result.output).into_owned())
            }
            Err(reason) => ran(command, End::Exit(2), format!("lab: {reason}\n")),
        }
    }

    /// Runs `line`, which is the text of `command` with this cluster's IDs.
    fn once(&self, command: &Command, line: &str, mut strokes: Strokes, timeout: Duration) -> Result<Ran, EngineError> {
        if command.node == LAB_NODE {
            return Ok(self.once_on_host(command, line));
        }
        if !self.cluster.nodes().iter().any(|node| node.name == command.node) {
            let known: Vec<&str> = self.cluster.nodes().iter().map(|node| node.name.as_str()).collect();
            let output = format!("no node `{}` in this cluster; the nodes are {}\n", command.node, known.join(", "));
            return Ok(ran(command, End::Exit(NOT_FOUND), output));
        }

        let env = self.saved.clone().into_iter().chain([monitor_env()]).collect();
        let ctrl_c_after = interrupt_after(line, timeout);
        strokes.extend(ctrl_c_after.map(|after| (after, Stroke::Interrupt)));

        // An interrupted line has an exit code only if it went on to its next command.
        let ends_at_ctrl_c = ctrl_c_after.is_some() && Facts::of(command).status.is_none();
        let typing = typist::duration(&strokes).min(timeout.max(INTERRUPT_EARLIEST));
        let timeout = typing + if ends_at_ctrl_c { INTERRUPT_GRACE } else { timeout };
        let options =
            ExecOptions { timeout, env, output_limit: answer_shell::MAX_OUTPUT_BYTES + 1, ..ExecOptions::default() };

        let mut argv = vec!["swarmlab".to_owned(), answer_shell::MODE.to_owned()];
        if !strokes.is_empty() {
            argv.extend([answer_shell::KEYS.to_owned(), serde_json::json!(strokes).to_string()]);
        }
        argv.push(line.to_owned());

        let result = self.cluster.exec(&command.node, &engine::Command::Argv(argv), &options);
        lab_cluster::interrupt::hold_if_stopping();
        let result = result?;

        let end =
            if ctrl_c_after.is_some() && result.timed_out { End::Exit(INTERRUPTED) } else { outcome(&result, timeout) };
        Ok(ran(command, end, answer_shell::plain_text(&result.output)))
    }
}

/// Returns how long a command may be repeated while it fails, which is zero if it must run only once.
fn retry_period(command: &Command, bound: &Bound, facts: &Facts) -> Duration {
    // A longer conversation may have changed something before it failed.
    if bound.unbound.is_some() || facts.input.len() > 1 {
        return Duration::ZERO;
    }

    let student_pause = match Annotation::of(&command.line) {
        Some(Annotation::Waited(pause)) => pause,
        _ if facts.status == Some(0) && classify::can_be_repeated(&command.line) => facts.pause,
        _ => return Duration::ZERO,
    };
    student_pause.saturating_add(WAIT_MARGIN)
}

/// Returns the facts about a command. Docker's refusal in the pasted output is one of them.
fn facts_of(command: &Command) -> Facts {
    let mut facts = Facts::of(command);
    let last_line = facts::pasted_output(command).last();
    if last_line.is_some_and(|(_, line)| line.trim_start().starts_with("Error response from daemon")) {
        facts.status = facts.status.or(Some(1));
    }
    facts
}

/// Returns the report of a command that mustn't run.
fn skip(command: &Command, facts: &Facts, budget: &Budget) -> Option<Ran> {
    // With different timing, a refused command could succeed.
    if let Some(code @ 1..) = facts.status.filter(|_| classify::is_all_or_nothing(&command.line)) {
        return Some(ran(command, End::Exit(code), "(not run again, because it was refused in the lab)".to_owned()));
    }

    let limit = (budget.each * TOTAL_TIMEOUT_FACTOR).as_secs();
    let reason = format!("the exercise's commands exceeded their total time limit of {limit} s");
    budget.commands.is_zero().then(|| ran(command, End::Stopped(reason), String::new()))
}

/// What managers answer while they lack a leader. The request may have taken effect, so only a fresh cluster can repeat it.
const ELECTION_ERRORS: [&str; 2] = ["The swarm does not have a leader", "leadership changed while"];

/// Returns whether a command met a swarm without a leader, although nothing says that it failed for the student.
fn ran_into_election(facts: &Facts, done: &Ran) -> bool {
    let failed_in_lab = matches!(facts.status, Some(1..));
    let met_election = ELECTION_ERRORS.iter().any(|error| done.output.contains(error));
    met_election && !failed_in_lab && !classify::only_reads(&done.command)
}

fn was_interrupted(command: &Command) -> bool {
    matches!(Annotation::of(&command.line), Some(Annotation::Interrupted(_)))
}

/// Docker errors that may be transient: an object changed between the client's two requests, or a manager on a busy
/// machine was briefly unreachable.
const TRANSIENT_ERRORS: [&str; 2] = ["update out of sequence", "this would result in a loss of quorum"];

/// Retries a command while Docker refuses it with a transient error, as a person would.
pub(super) fn retry_transient<T>(
    mut once: impl FnMut() -> Result<T, EngineError>,
    output: impl Fn(&T) -> &str,
) -> Result<T, EngineError> {
    let mut done = once()?;
    for _ in 0..MAX_RETRIES {
        if !TRANSIENT_ERRORS.iter().any(|refusal| output(&done).contains(refusal)) {
            break;
        }
        std::thread::sleep(RETRY_DELAY);
        done = once()?;
    }
    Ok(done)
}

/// Returns an environment variable that makes `docker service create` return sooner, by shortening its wait to see
/// whether the tasks keep running. This is safe because the exercise's checks test that more reliably.
pub(super) fn monitor_env() -> (String, String) {
    (docker_cli::MONITOR.to_owned(), "500".to_owned())
}

pub(super) fn ran(command: &Command, end: End, mut output: String) -> Ran {
    if let Some((cut, _)) = output.char_indices().find(|(at, _)| *at >= MAX_STORED_OUTPUT) {
        output.truncate(cut);
    }
    Ran { line: command.source_line, node: command.node.clone(), command: command.line.clone(), end, output }
}

fn outcome(result: &ExecResult, timeout: Duration) -> End {
    let of_signal = |signal: nix::sys::signal::Signal| 128 + signal as i32;
    if result.truncated || result.output.len() > answer_shell::MAX_OUTPUT_BYTES {
        End::Flooded(answer_shell::MAX_OUTPUT_BYTES as u64)
    } else if result.timed_out {
        End::TimedOut(timeout.as_secs().max(1))
    } else if result.exit_code == of_signal(nix::sys::signal::SIGXCPU) {
        End::Stopped(format!("exceeded the CPU time limit of {} s", answer_shell::MAX_CPU_SECONDS))
    } else if result.exit_code == of_signal(nix::sys::signal::SIGXFSZ) {
        End::Stopped(format!("exceeded the file size limit of {} MiB", answer_shell::MAX_FILE_BYTES >> 20))
    } else {
        End::Exit(result.exit_code)
    }
}

/// Returns how long to let a command run if the student interrupted it with Ctrl-C. A single `docker` call gets at
/// least [`INTERRUPT_EARLIEST`]. Other command lines get no extra time, because they could then reach later commands
/// that never ran for the student.
fn interrupt_after(line: &str, limit: Duration) -> Option<Duration> {
    let Annotation::Interrupted(after) = Annotation::of(line)? else { return None };
    let is_docker = matches!(shell::calls(line).as_slice(), [call] if call.program() == "docker");
    Some(after.min(limit).max(if is_docker { INTERRUPT_EARLIEST } else { Duration::ZERO }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_disturbs_a_change_that_the_sheet_does_not_report_as_failed() {
        let disturbs = |line: &str, status, output: &str| {
            let mut facts = Facts::default();
            facts.status = status;
            let done =
                Ran { line: 1, node: "m".into(), command: line.into(), end: End::Exit(1), output: output.into() };
            ran_into_election(&facts, &done)
        };
        let no_leader =
            "Error response from daemon: rpc error: code = Unknown desc = The swarm does not have a leader.";

        assert!(disturbs("docker service rm web", None, no_leader));
        assert!(disturbs("docker service rm web", Some(0), no_leader));
        assert!(!disturbs("docker service rm web", Some(1), no_leader));
        assert!(!disturbs("docker service rm web", None, "Error response from daemon: service web not found"));
        assert!(!disturbs("docker node ls", None, no_leader));
    }

    #[test]
    fn only_a_single_docker_call_gets_more_time_than_its_student_gave_it() {
        let after = |line: &str| interrupt_after(line, Duration::from_secs(60)).map(|after| after.as_millis());
        assert_eq!(after("docker service create a  # Ctrl-C after 0.5 s"), Some(3000));
        assert_eq!(after("sleep 2; docker service rm a  # Ctrl-C after 0.5 s"), Some(500));
        assert_eq!(after("sleep 999  # Ctrl-C after 900 s"), Some(60_000));
        assert_eq!(after("docker node rm a  # waited 3 s"), None);
    }
}
