//! Runs the commands of a student's answer as they were typed, however they end.

use std::time::{Duration, Instant};

use classroom::grade::{End, Ran};
use lab::{Command, LAB_NODE, Step, recording};
use serde_json::Value;

use super::answer_shell;
use super::{Executor, motion};
use crate::engine::{self, EngineError, ExecOptions, ExecResult, api};
use crate::lab_line;

/// The longest time for a command that only looks, and would look on for ever.
const LOOKS_ON: Duration = Duration::from_secs(10);
/// All commands of an answer together may take so many times what one may.
const TIMES: u32 = 4;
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
        let end = Instant::now() + step.timeout * TIMES;
        let (mut all, mut sure) = (Vec::new(), true);
        for (at, command) in commands.iter().enumerate() {
            // who typed this had read what the last one did, and by then the nodes had their roles
            let breath = (Instant::now() + BREATH).min(end);
            while at > 0 && Instant::now() < breath && motion::changes_role(self.cluster).is_some() {
                std::thread::sleep(A_MOMENT);
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let why = format!("the {} s for the whole exercise were over", (step.timeout * TIMES).as_secs());
                all.push(ran(command, End::Stopped(why), String::new()));
                break;
            }
            let own = if looks_on(&command.line) { LOOKS_ON.min(step.timeout) } else { step.timeout };
            all.push(self.typed(command, own.min(left)).unwrap_or_else(|error| {
                sure = false;
                ran(command, End::Stopped(format!("{} did not run it: {error}", command.node)), String::new())
            }));
            self.tell_losses_after(commands, at);
        }
        (all, sure)
    }

    /// Runs one command. Ids and tokens in it were copied from another cluster's output: each stands for the newest of its kind
    /// here, or, where that is refused, for another.
    fn typed(&mut self, command: &Command, timeout: Duration) -> Result<Ran, EngineError> {
        self.bind_loose(&command.line);
        let once = || self.once(command, &self.as_now(&command.line), timeout);
        let mut done = until_unchanged(once, |done| &done.output)?;
        let copied =
            recording::values(&command.line).into_iter().find(|(_, quoted)| self.bindings.contains_key(quoted));
        if let (End::Exit(1..), Some((class, quoted))) = (&done.end, copied) {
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
            let result = lab_line::parse(line).and_then(|known| known.run(self.cluster).map_err(|e| e.to_string()));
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
        let options =
            ExecOptions { timeout, env, output_limit: answer_shell::MOST_OUTPUT + 1, ..ExecOptions::default() };
        let argv = ["swarmlab", answer_shell::MODE, line].map(str::to_owned).into();
        let result = self.cluster.exec(&command.node, &engine::Command::Argv(argv), &options);
        crate::interrupt::hold_if_stopping();
        let result = result?;
        let end = how(&result, timeout);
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
    fn who_looks_on_for_ever_is_not_waited_for() {
        for line in ["docker service logs -f web", "watch docker node ls", "docker events", "docker logs --follow a"] {
            assert!(looks_on(line), "{line}");
        }
        for line in ["docker service logs web", "docker rm -f web", "docker service create --name top a"] {
            assert!(!looks_on(line), "{line}");
        }
    }
}
