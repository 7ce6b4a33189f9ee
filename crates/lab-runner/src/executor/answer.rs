//! Runs the commands of a student's answer as they were typed, however they end.

use std::time::{Duration, Instant};

use classroom::grade::{End, Ran};
use classroom::sheet::annotation::Annotation;
use classroom::shell;
use lab::{Command, LAB_NODE, Step, recording};
use serde_json::Value;

use super::answer_shell;
use super::{Executor, convergence};
use lab_cluster::engine::{self, EngineError, ExecOptions, ExecResult, api};
use lab_cluster::host_command;

/// The longest time for a command that only looks, and would look on for ever.
const LOOKS_ON: Duration = Duration::from_secs(10);
/// All commands of an answer together may take so many times what one may.
const TIMES: u32 = 4;
/// Interrupted commands don't count against that limit until they have taken at least this long together.
const INTERRUPTED_TOTAL: Duration = Duration::from_secs(120);
/// A `docker` command isn't interrupted sooner than this, so that it sends its request on a busy machine too.
const INTERRUPT_EARLIEST: Duration = Duration::from_secs(3);
/// How long an interrupted command may take to exit before it is killed.
const INTERRUPT_GRACE: Duration = Duration::from_secs(2);
/// How much longer than the student a replay waits for a command to succeed, because a grading machine is busier.
const WAIT_MARGIN: Duration = Duration::from_secs(15);
/// How often a command is typed again that came at a bad moment.
const AGAIN: u32 = 5;
/// The longest pause between two commands.
const BREATH: Duration = Duration::from_secs(5);
/// Between two tries.
const A_MOMENT: Duration = Duration::from_millis(300);
/// Other objects that a copied id may have meant.
const OTHERS: usize = 4;
/// Between two signs of life of a node, where one is to be lost; three that are missed are its end.
const HEARTBEAT: Duration = Duration::from_millis(1500);
/// Longest time for one answer of the Docker API.
const API_TIMEOUT: Duration = Duration::from_secs(10);
/// The exit code of a command that Ctrl-C ended. Higher ones mean other signals.
const INTERRUPTED: i32 = 130;
/// Bytes of what a command printed that are kept.
const KEPT: usize = 16 << 10;

impl Executor<'_> {
    /// Has the managers notice a lost node after some seconds instead of fifteen. Answers that wait for that, and exercises that
    /// begin with it, are graded so much sooner. Only for these: on a busy machine nodes are that late now and then, and what
    /// they run is then not what the managers say. `false` while there is no swarm.
    pub(super) fn quicken(&self) -> bool {
        let Some(manager) = self.cluster.nodes().first() else { return false };
        let Ok(socket) = self.cluster.socket(&manager.name) else { return false };
        let call = |method, path: &str, body: Option<&Value>| api::call(&socket, method, path, body, API_TIMEOUT).ok();
        let Some(swarm) = call("GET", "/swarm", None) else { return false };
        let mut spec = swarm.get("Spec").cloned().unwrap_or_default();
        spec["Dispatcher"] = serde_json::json!({ "HeartbeatPeriod": HEARTBEAT.as_nanos() as u64 });
        let version = swarm.pointer("/Version/Index").and_then(Value::as_u64).unwrap_or_default();
        call("POST", &format!("/swarm/update?version={version}"), Some(&spec)).is_some()
    }

    /// Runs the commands of an answer. They may fail, and the next one is run all the same, as in a terminal. Also tells whether
    /// all could be run at all: nodes can be switched off.
    pub fn answer(&mut self, step: &Step, commands: &[Command]) -> (Vec<Ran>, bool) {
        if commands.iter().any(|command| command.node == LAB_NODE) {
            self.quicken();
        }
        let mut end = Instant::now() + step.timeout * TIMES;
        let mut spare = INTERRUPTED_TOTAL.max(step.timeout * TIMES);
        let interrupted = |command: &Command| matches!(Annotation::of(&command.line), Some(Annotation::Interrupted(_)));
        let share =
            spare / u32::try_from(commands.iter().filter(|one| interrupted(one)).count().max(1)).unwrap_or(u32::MAX);
        let (mut all, mut sure) = (Vec::new(), true);
        for (at, command) in commands.iter().enumerate() {
            // who typed this had read what the last one did, and by then the nodes had their roles
            let breath = (Instant::now() + BREATH).min(end);
            while at > 0 && Instant::now() < breath && convergence::changes_role(self.cluster).is_some() {
                std::thread::sleep(A_MOMENT);
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let why = format!("the {} s for the whole exercise were over", (step.timeout * TIMES).as_secs());
                all.push(ran(command, End::Stopped(why), String::new()));
                break;
            }
            let own = if looks_on(&command.line) { LOOKS_ON.min(step.timeout) } else { step.timeout };
            // commands that hang must leave time for the ones after them
            let left = if at + 1 < commands.len() { left / 2 } else { left };
            let (began, timeout) = (Instant::now(), own.min(if interrupted(command) { share } else { left }));
            all.push(self.annotated(command, timeout).unwrap_or_else(|error| {
                sure = false;
                ran(command, End::Stopped(format!("{} did not run it: {error}", command.node)), String::new())
            }));
            if interrupted(command) {
                let free = began.elapsed().min(spare);
                (end, spare) = (end + free, spare - free);
            }
            self.tell_losses_after(commands, at);
        }
        (all, sure)
    }

    /// Runs one command. If it succeeded in the lab only after a pause, it is tried again until that pause is over.
    fn annotated(&mut self, command: &Command, timeout: Duration) -> Result<Ran, EngineError> {
        let wait = match Annotation::of(&command.line) {
            Some(Annotation::Waited(pause)) => pause.saturating_add(WAIT_MARGIN).min(timeout),
            _ => Duration::ZERO,
        };
        let began = Instant::now();
        let mut done = self.typed(command, timeout)?;
        while matches!(done.end, End::Exit(1..)) && began.elapsed() + A_MOMENT < wait {
            std::thread::sleep(A_MOMENT);
            done = self.typed(command, timeout)?;
        }
        Ok(done)
    }

    /// Runs one command. Ids and tokens in it were copied from another cluster's output: each stands for the newest of its kind
    /// here, or, where that is refused, for another.
    fn typed(&mut self, command: &Command, timeout: Duration) -> Result<Ran, EngineError> {
        self.bind_loose(&command.line);
        let once = || self.once(command, &self.as_now(&command.line), timeout);
        let mut done = until_unchanged(once, |done| &done.output)?;
        let copied =
            recording::values(&command.line).into_iter().find(|(_, quoted)| self.bindings.contains_key(quoted));
        if let (End::Exit(1..INTERRUPTED), Some((class, quoted))) = (&done.end, copied) {
            let of_kind = self.loose.iter().rev().filter(|(own, _)| *own == class).map(|(_, value)| value.clone());
            let tried = self.bindings.get(&quoted).cloned();
            let mut others: Vec<String> = Vec::new();
            for other in of_kind.filter(|value| Some(value) != tried.as_ref()) {
                if !others.contains(&other) {
                    others.push(other);
                }
            }
            for other in others.into_iter().take(OTHERS) {
                self.bindings.insert(quoted.clone(), other);
                let again = self.once(command, &self.as_now(&command.line), timeout)?;
                if again.end == End::Exit(0) {
                    done = again;
                    break;
                }
            }
        }
        self.loose.extend(recording::values(&recording::tidy(&done.output)));
        self.saved.extend(command.save.clone().map(|name| (name, done.output.trim().to_owned())));
        Ok(done)
    }

    fn once(&self, command: &Command, line: &str, timeout: Duration) -> Result<Ran, EngineError> {
        if command.node == LAB_NODE {
            // a student's mistake, where a chapter's would be its author's
            let result = host_command::parse(line).and_then(|known| known.run(self.cluster).map_err(|e| e.to_string()));
            let (code, output) = match result {
                Ok(result) => (result.exit_code, String::from_utf8_lossy(&result.output).into_owned()),
                Err(why) => (2, format!("lab: {why}\n")),
            };
            return Ok(ran(command, End::Exit(code), output));
        }
        if !self.cluster.nodes().iter().any(|node| node.name == command.node) {
            let known: Vec<&str> = self.cluster.nodes().iter().map(|node| node.name.as_str()).collect();
            let output = format!("no node `{}` here: there are {}\n", command.node, known.join(", "));
            return Ok(ran(command, End::Exit(127), output));
        }
        let env = self.saved.clone().into_iter().chain(patience()).collect();
        let interrupt = interrupt_after(line, timeout);
        let timeout = interrupt.map_or(timeout, |after| after + INTERRUPT_GRACE);
        let options =
            ExecOptions { timeout, env, output_limit: answer_shell::MOST_OUTPUT + 1, ..ExecOptions::default() };
        let mut argv = vec!["swarmlab".to_owned(), answer_shell::MODE.to_owned()];
        if let Some(after) = interrupt {
            argv.extend([answer_shell::INTERRUPT.to_owned(), after.as_millis().to_string()]);
        }
        argv.push(without_terminal(line));
        let result = self.cluster.exec(&command.node, &engine::Command::Argv(argv), &options);
        lab_cluster::interrupt::hold_if_stopping();
        let result = result?;
        let end = if interrupt.is_some() && result.timed_out { End::Exit(INTERRUPTED) } else { how(&result, timeout) };
        Ok(ran(command, end, String::from_utf8_lossy(&result.output).into_owned()))
    }
}

/// Refusals that may be over in a moment: something has changed between the client's two requests, or a manager has not been heard of
/// just now on a busy machine.
const PASSING: [&str; 2] = ["update out of sequence", "this would result in a loss of quorum"];

/// Types a command again while Docker refuses it for what may be over in a moment, as a person does.
pub(super) fn until_unchanged<T>(
    mut once: impl FnMut() -> Result<T, EngineError>,
    output: impl Fn(&T) -> &str,
) -> Result<T, EngineError> {
    let mut done = once()?;
    for _ in 0..AGAIN {
        if !PASSING.iter().any(|refusal| output(&done).contains(refusal)) {
            break;
        }
        std::thread::sleep(A_MOMENT);
        done = once()?;
    }
    Ok(done)
}

/// `docker service create` watches tasks that run for some seconds before it calls them stable. Checks do that better.
pub(super) fn patience() -> Option<(String, String)> {
    Some((docker_cli::MONITOR.to_owned(), "500".to_owned()))
}

fn ran(command: &Command, end: End, mut output: String) -> Ran {
    if let Some((cut, _)) = output.char_indices().find(|(at, _)| *at >= KEPT) {
        output.truncate(cut);
    }
    Ran { line: command.source_line, node: command.node.clone(), command: command.line.clone(), end, output }
}

fn how(result: &ExecResult, timeout: Duration) -> End {
    let of_signal = |signal: nix::sys::signal::Signal| 128 + signal as i32;
    if result.truncated || result.output.len() > answer_shell::MOST_OUTPUT {
        End::Flooded(answer_shell::MOST_OUTPUT as u64)
    } else if result.timed_out {
        End::TimedOut(timeout.as_secs().max(1))
    } else if result.exit_code == of_signal(nix::sys::signal::SIGXCPU) {
        End::Stopped(format!("more than {} s of computing", answer_shell::MOST_SECONDS))
    } else if result.exit_code == of_signal(nix::sys::signal::SIGXFSZ) {
        End::Stopped(format!("a file of more than {} MiB", answer_shell::MOST_FILE >> 20))
    } else {
        End::Exit(result.exit_code)
    }
}

/// When to interrupt a command that the student interrupted. Anything but a single `docker` call gets exactly the student's time,
/// because the part of it that never ran must not run now.
fn interrupt_after(line: &str, limit: Duration) -> Option<Duration> {
    let Annotation::Interrupted(after) = Annotation::of(line)? else { return None };
    let is_docker = matches!(shell::calls(line).as_slice(), [call] if call.program() == "docker");
    Some(after.min(limit).max(if is_docker { INTERRUPT_EARLIEST } else { Duration::ZERO }))
}

/// A line with `docker run -i` in place of `docker run -it`, which Docker refuses without a terminal. The same goes for `exec`.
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

/// Whether a command looks on until somebody presses Ctrl-C, as people do in a lab.
fn looks_on(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    let begins = |with: &[&str]| words.starts_with(with);
    let follows = words.iter().any(|word| ["-f", "--follow"].contains(word)) && words.contains(&"logs");
    follows || begins(&["watch"]) || begins(&["top"]) || begins(&["docker", "events"]) || begins(&["docker", "stats"])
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
    fn who_looks_on_for_ever_is_not_waited_for() {
        for line in ["docker service logs -f web", "watch docker node ls", "docker events", "docker logs --follow a"] {
            assert!(looks_on(line), "{line}");
        }
        for line in ["docker service logs web", "docker rm -f web", "docker service create --name top a"] {
            assert!(!looks_on(line), "{line}");
        }
    }
}
