//! Runs the commands of a student's answer for grading. The commands run as the student typed them, and a failed
//! command doesn't stop the rest.

use std::time::{Duration, Instant};

use classroom::grade::{End, Ran};
use classroom::sheet::annotation::Annotation;
use classroom::shell;
use lab::{Command, LAB_NODE, Step, recording};
use serde_json::Value;

use super::answer_shell;
use super::{Executor, convergence};
use crate::error::CliError;
use lab_cluster::engine::{self, EngineError, ExecOptions, ExecResult, api};
use lab_cluster::host_command;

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
/// A student's command may contain an id that only existed in the student's cluster. This is the maximum number of
/// other ids from the grading cluster to try if the first replacement fails.
const MAX_ALTERNATIVE_IDS: usize = 4;
/// The heartbeat period for exercises in which a node goes down. A node is marked down after three missed heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(1500);
/// The timeout for one Docker API request.
const API_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of a command that was interrupted by Ctrl-C. Higher codes mean other signals.
const INTERRUPTED: i32 = 130;
/// How many bytes of a command's output are stored.
const MAX_STORED_OUTPUT: usize = 16 << 10;

impl Executor<'_> {
    /// Shortens the heartbeat period, so that managers notice a lost node in a few seconds instead of fifteen. Returns
    /// `false` if there is no swarm yet.
    ///
    /// This speeds up the grading of exercises in which a node goes down. Don't use it for other exercises: on a busy
    /// machine, a healthy node can miss such a short deadline, and the managers then report the wrong state for its
    /// tasks.
    pub(super) fn shorten_heartbeat(&self) -> bool {
        let Some(manager) = self.cluster.nodes().first() else { return false };
        let Ok(socket) = self.cluster.socket(&manager.name) else { return false };
        let call = |method, path: &str, body: Option<&Value>| api::call(&socket, method, path, body, API_TIMEOUT).ok();
        let Some(swarm) = call("GET", "/swarm", None) else { return false };
        let mut spec = swarm.get("Spec").cloned().unwrap_or_default();
        spec["Dispatcher"] = serde_json::json!({ "HeartbeatPeriod": HEARTBEAT.as_nanos() as u64 });
        let version = swarm.pointer("/Version/Index").and_then(Value::as_u64).unwrap_or_default();
        call("POST", &format!("/swarm/update?version={version}"), Some(&spec)).is_some()
    }

    /// Runs the commands of an answer. As in a terminal, a failed command doesn't stop the following ones.
    ///
    /// The returned `bool` is `false` if a command couldn't be started at all, for example because its node was powered
    /// off.
    pub fn answer(&mut self, step: &Step, commands: &[Command]) -> (Vec<Ran>, bool) {
        if commands.iter().any(|command| command.node == LAB_NODE) {
            self.shorten_heartbeat();
        }
        let step_timeout = step.timeout * lab_cluster::speed::stretch();
        let mut overall_deadline = Instant::now() + step_timeout * TOTAL_TIMEOUT_FACTOR;
        let mut interrupt_budget = INTERRUPTED_TOTAL.max(step_timeout * TOTAL_TIMEOUT_FACTOR);
        let interrupted = |command: &Command| matches!(Annotation::of(&command.line), Some(Annotation::Interrupted(_)));
        let share = interrupt_budget
            / u32::try_from(commands.iter().filter(|other| interrupted(other)).count().max(1)).unwrap_or(u32::MAX);
        let (mut results, mut all_started) = (Vec::new(), true);
        for (index, command) in commands.iter().enumerate() {
            // Wait for any promotion or demotion to finish. The student didn't need an explicit wait, because a person
            // pauses between commands to read the output.
            let deadline = (Instant::now() + ROLE_CHANGE_TIMEOUT).min(overall_deadline);
            while index > 0 && Instant::now() < deadline && convergence::pending_role_change(self.cluster).is_some() {
                std::thread::sleep(RETRY_DELAY);
            }
            let remaining = overall_deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                let reason = format!(
                    "the exercise's commands exceeded their total time limit of {} s",
                    (step_timeout * TOTAL_TIMEOUT_FACTOR).as_secs()
                );
                results.push(ran(command, End::Stopped(reason), String::new()));
                break;
            }
            let command_timeout = if runs_until_interrupted(&command.line) {
                ENDLESS_COMMAND_TIMEOUT.min(step.timeout)
            } else {
                step_timeout
            };
            // Allow this command only half of the remaining time, so that later commands can still run if it hangs.
            let remaining = if index + 1 < commands.len() { remaining / 2 } else { remaining };
            let (began, timeout) =
                (Instant::now(), command_timeout.min(if interrupted(command) { share } else { remaining }));
            results.push(self.run_annotated(command, timeout).unwrap_or_else(|error| {
                all_started = false;
                ran(
                    command,
                    End::Stopped(format!("cannot run the command on {}: {error}", command.node)),
                    String::new(),
                )
            }));
            if interrupted(command) {
                let refund = began.elapsed().min(interrupt_budget);
                (overall_deadline, interrupt_budget) = (overall_deadline + refund, interrupt_budget - refund);
            }
            self.report_lost_nodes_after(commands, index);
        }
        (results, all_started)
    }

    /// Runs one command. If the answer sheet says that the student had to wait before the command succeeded, the
    /// command is retried for the same time plus [`WAIT_MARGIN`].
    fn run_annotated(&mut self, command: &Command, timeout: Duration) -> Result<Ran, EngineError> {
        let wait = match Annotation::of(&command.line) {
            Some(Annotation::Waited(pause)) => pause.saturating_add(WAIT_MARGIN).min(timeout),
            _ => Duration::ZERO,
        };
        let began = Instant::now();
        let mut done = self.run_translated(command, timeout)?;
        while matches!(done.end, End::Exit(1..)) && began.elapsed() + RETRY_DELAY < wait {
            std::thread::sleep(RETRY_DELAY);
            done = self.run_translated(command, timeout)?;
        }
        Ok(done)
    }

    /// Runs one command after replacing any ids and tokens that came from the student's own cluster. Each is replaced
    /// with the newest id or token of the same kind from the grading cluster. If the command fails, it's retried with
    /// older values.
    fn run_translated(&mut self, command: &Command, timeout: Duration) -> Result<Ran, EngineError> {
        self.bind_unrecorded(&command.line);
        let once = || self.once(command, &self.substitute_bindings(&command.line), timeout);
        let mut done = retry_transient(once, |done| &done.output)?;
        let copied =
            recording::values(&command.line).into_iter().find(|(_, quoted)| self.bindings.contains_key(quoted));
        if let (End::Exit(1..INTERRUPTED), Some((class, quoted))) = (&done.end, copied) {
            let of_kind =
                self.seen_values.iter().rev().filter(|(kind, _)| *kind == class).map(|(_, value)| value.clone());
            let tried = self.bindings.get(&quoted).cloned();
            let mut others: Vec<String> = Vec::new();
            for other in of_kind.filter(|value| Some(value) != tried.as_ref()) {
                if !others.contains(&other) {
                    others.push(other);
                }
            }
            for other in others.into_iter().take(MAX_ALTERNATIVE_IDS) {
                self.bindings.insert(quoted.clone(), other);
                let retried = self.once(command, &self.substitute_bindings(&command.line), timeout)?;
                if retried.end == End::Exit(0) {
                    done = retried;
                    break;
                }
            }
        }
        self.seen_values.extend(recording::values(&recording::tidy(&done.output)));
        self.saved.extend(command.save.clone().map(|name| (name, done.output.trim().to_owned())));
        Ok(done)
    }

    fn once(&self, command: &Command, line: &str, timeout: Duration) -> Result<Ran, EngineError> {
        if command.node == LAB_NODE {
            // A command with the `lab$` prompt runs on the student's own machine. If such a command is invalid, that is
            // the student's mistake, so report a failed command instead of an infrastructure error.
            let result =
                host_command::parse(line).map_err(CliError::other).and_then(|known| Ok(known.run(self.cluster)?));
            let (code, output) = match result {
                Ok(result) => (result.exit_code, String::from_utf8_lossy(&result.output).into_owned()),
                Err(reason) => (2, format!("lab: {reason}\n")),
            };
            return Ok(ran(command, End::Exit(code), output));
        }
        if !self.cluster.nodes().iter().any(|node| node.name == command.node) {
            let known: Vec<&str> = self.cluster.nodes().iter().map(|node| node.name.as_str()).collect();
            let output = format!("no node `{}` in this cluster; the nodes are {}\n", command.node, known.join(", "));
            return Ok(ran(command, End::Exit(127), output));
        }
        let env = self.saved.clone().into_iter().chain(monitor_env()).collect();
        let interrupt = interrupt_after(line, timeout);
        let timeout = interrupt.map_or(timeout, |after| after + INTERRUPT_GRACE);
        let options =
            ExecOptions { timeout, env, output_limit: answer_shell::MAX_OUTPUT_BYTES + 1, ..ExecOptions::default() };
        let mut argv = vec!["swarmlab".to_owned(), answer_shell::MODE.to_owned()];
        if let Some(after) = interrupt {
            argv.extend([answer_shell::INTERRUPT.to_owned(), after.as_millis().to_string()]);
        }
        argv.push(without_terminal(line));
        let result = self.cluster.exec(&command.node, &engine::Command::Argv(argv), &options);
        lab_cluster::interrupt::hold_if_stopping();
        let result = result?;
        let end =
            if interrupt.is_some() && result.timed_out { End::Exit(INTERRUPTED) } else { outcome(&result, timeout) };
        Ok(ran(command, end, String::from_utf8_lossy(&result.output).into_owned()))
    }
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
pub(super) fn monitor_env() -> Option<(String, String)> {
    Some((docker_cli::MONITOR.to_owned(), "500".to_owned()))
}

fn ran(command: &Command, end: End, mut output: String) -> Ran {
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

/// Replaces `-it` with `-i` in `docker run` and `docker exec`, because Docker refuses `-t` without a terminal.
fn without_terminal(line: &str) -> String {
    let mut out = line.to_owned();
    for call in shell::calls(line).iter().rev() {
        let argv = call.argv();
        let attaches = call.program() == "docker" && argv.iter().take(3).any(|word| ["run", "exec"].contains(word));
        let Some(text) = line.get(call.range.clone()).filter(|_| attaches) else { continue };
        let flags = [" -it ", " -ti ", " -i -t ", " -t -i ", " --interactive --tty "];
        let found = flags.iter().filter_map(|flag| Some((text.find(flag)?, flag.len()))).min();
        if let Some((at, length)) = found.filter(|_| !argv.iter().any(|word| ["-d", "--detach"].contains(word))) {
            out.replace_range(call.range.start + at..call.range.start + at + length, " -i ");
        }
    }
    out
}

/// Returns whether a command runs until the user presses Ctrl-C.
fn runs_until_interrupted(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    let starts_with = |prefix: &[&str]| words.starts_with(prefix);
    let follows = words.iter().any(|word| ["-f", "--follow"].contains(word)) && words.contains(&"logs");
    follows
        || starts_with(&["watch"])
        || starts_with(&["top"])
        || starts_with(&["docker", "events"])
        || starts_with(&["docker", "stats"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_docker_call_gets_more_time_than_its_student_gave_it() {
        let after = |line: &str| interrupt_after(line, Duration::from_secs(60)).map(|after| after.as_millis());
        assert_eq!(after("docker service create a  # Ctrl-C after 0.5 s"), Some(3000));
        assert_eq!(after("sleep 2; docker service rm a  # Ctrl-C after 0.5 s"), Some(500));
        assert_eq!(after("sleep 999  # Ctrl-C after 900 s"), Some(60_000));
        assert_eq!(after("docker node rm a  # waited 3 s"), None);
    }

    #[test]
    fn a_container_is_attached_without_a_terminal() {
        assert_eq!(without_terminal("cd a; docker exec -it c ls -it x"), "cd a; docker exec -i c ls -it x");
        for line in ["docker run -d -it a sh", "ls -it a", "echo 'docker run -it a'"] {
            assert_eq!(without_terminal(line), line);
        }
    }

    #[test]
    fn detects_commands_that_run_until_interrupted() {
        for line in ["docker service logs -f web", "watch docker node ls", "docker events", "docker logs --follow a"] {
            assert!(runs_until_interrupted(line), "{line}");
        }
        for line in ["docker service logs web", "docker rm -f web", "docker service create --name top a"] {
            assert!(!runs_until_interrupted(line), "{line}");
        }
    }
}
