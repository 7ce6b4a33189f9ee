//! A test cluster on the embedded engine that shuts down on drop, with helpers that run `docker` against its nodes.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{User, eventually, parent, processes, users};

/// How long to wait for a condition. It's generous because test machines are busy.
const TIMEOUT: Duration = Duration::from_secs(40);

/// A user's test cluster, named `c`. The methods take command lines whose first word names the target node.
pub struct Cluster {
    /// The user who owns the cluster.
    pub user: User,
}

/// The result of a finished command.
#[derive(Debug)]
pub struct CommandResult {
    /// Exit code.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Cluster {
    /// Starts one cluster for each user that [`users`] returns.
    pub fn each(managers: usize, workers: usize) -> impl Iterator<Item = Self> {
        users().into_iter().map(move |user| Self::up(user, &[("--managers", managers), ("--workers", workers)]))
    }

    /// Starts one cluster, as an ordinary user if the tests run as root. Use this if privileges don't matter to the
    /// test.
    pub fn one(managers: usize, workers: usize) -> Self {
        let user = users().pop().unwrap();
        Self::up(user, &[("--managers", managers), ("--workers", workers)])
    }

    /// Starts standalone engines that aren't in a swarm.
    pub fn plain(engines: usize) -> Self {
        Self::up(users().pop().unwrap(), &[("--plain", engines)])
    }

    fn up(user: User, counts: &[(&str, usize)]) -> Self {
        let counts: Vec<(&str, String)> = counts.iter().map(|(flag, count)| (*flag, count.to_string())).collect();
        let mut args = vec!["cluster", "up", "c"];
        for (flag, count) in &counts {
            args.extend([*flag, count.as_str()]);
        }
        user.ok(&args);
        Self { user }
    }

    /// Returns the host path of a node's Docker socket.
    pub fn socket(&self, node: &str) -> PathBuf {
        self.user.state().join("c/nodes").join(node).join("docker.sock")
    }

    /// Opens a raw connection to a node's socket.
    pub fn connect(&self, node: &str) -> UnixStream {
        let stream = UnixStream::connect(self.socket(node)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    /// Builds a `swarmlab docker ARGS` command for a node.
    pub fn command(&self, node: &str, args: &[&str]) -> Command {
        let mut all = vec!["docker"];
        all.extend(args);
        let mut command = self.user.command(&all);
        command.env("DOCKER_HOST", format!("unix://{}", self.socket(node).display()));
        command.env("DOCKER_CONFIG", "/nonexistent").env_remove("DOCKER_CONTEXT");
        command
    }

    /// Runs a `docker` command line, given as the node and the arguments (`manager1 node ls`). The line is split at
    /// whitespace, except within single quotes.
    pub fn docker(&self, line: &str) -> CommandResult {
        let words = words(line);
        let args: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        CommandResult::of(self.command(&words[0], &args).output().unwrap())
    }

    /// Runs a `docker` command line that must succeed, and returns its trimmed standard output.
    pub fn ok(&self, line: &str) -> String {
        let done = self.docker(line);
        assert_eq!(done.code, Some(0), "as {}: {line}: {done:?}", self.user.name());
        done.out.trim().to_owned()
    }

    /// Runs a `docker` command line that must exit with `code` and print `words` to standard error.
    pub fn refused(&self, line: &str, code: i32, words: &str) {
        let done = self.docker(line);
        let matches = done.code == Some(code) && done.err.contains(words);
        assert!(matches, "as {}: {line}: wanted exit {code} and {words:?}: {done:?}", self.user.name());
    }

    /// Repeats a `docker` command line until it succeeds and its output satisfies `fact`.
    pub fn until(&self, line: &str, fact: impl Fn(&str) -> bool) -> String {
        super::wait::within(TIMEOUT, &format!("as {}: {line}", self.user.name()), || {
            let done = self.docker(line);
            let out = done.out.trim();
            if done.code == Some(0) && fact(out) { Ok(out.to_owned()) } else { Err(format!("{done:?}")) }
        })
    }

    /// Cuts a node's power or starts the node, depending on `action`.
    pub fn power(&self, node: &str, action: &str) {
        self.user.ok(&["cluster", "node", "c", node, action]);
    }

    /// Kills the node's daemon from the host and waits for the new one.
    pub fn restart_daemon(&self, node: &str) {
        let daemon = self.daemon(node);
        kill(Pid::from_raw(daemon), Signal::SIGKILL).unwrap();
        eventually("the daemon exits", || match parent(daemon) {
            Some(_) => Err(format!("process {daemon} is still running")),
            None => Ok(()),
        });
        self.power(node, "start");
    }

    /// Returns the host PID of the node's daemon.
    pub fn daemon(&self, node: &str) -> i32 {
        let name = format!("HOSTNAME={node}");
        let inits: Vec<i32> = self.user.processes().into_iter().map(|(pid, _)| pid).collect();
        let is_ours = |pid: &i32| {
            let variables = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
            variables.split(|byte| *byte == 0).any(|one| one == name.as_bytes())
                && parent(*pid).is_some_and(|parent| inits.contains(&parent))
        };
        let found: Vec<i32> = processes("node-daemon").into_iter().map(|(pid, _)| pid).filter(is_ours).collect();
        assert_eq!(found.len(), 1, "daemons of {node}: {found:?}");
        found[0]
    }

    /// Runs a `docker` command line with `input` on standard input.
    pub fn feed(&self, line: &str, input: &[u8]) -> CommandResult {
        use std::io::Write as _;
        let words = words(line);
        let args: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        let mut command = self.command(&words[0], &args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // The write may fail, because the command can exit without reading all its input.
        let _ = child.stdin.take().unwrap().write_all(input);
        CommandResult::of(child.wait_with_output().unwrap())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = self.user.run(&["cluster", "down", "c"]);
    }
}

impl CommandResult {
    /// Converts the output of a finished process.
    pub fn of(output: Output) -> Self {
        Self {
            code: output.status.code(),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Splits a line at whitespace, except within single quotes.
pub fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (at, part) in line.split('\'').enumerate() {
        match at % 2 {
            0 => words.extend(part.split_whitespace().map(str::to_owned)),
            _ => words.push(part.to_owned()),
        }
    }
    words
}
