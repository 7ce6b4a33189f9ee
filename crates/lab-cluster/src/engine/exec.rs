//! Runs a command in a node to completion, with given input, a time limit and captured output.

use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;

use super::stdio_relay::poll;
use super::{Command, EngineError, ExecOptions, ExecResult};
use crate::stopwatch::Stopwatch;
use lab_sandbox::{Running, Sandbox, SandboxError, SpawnSpec, Who, pipe, poll_timeout};

/// How long to keep reading a command's output after the command exits. A limit is needed because background processes
/// that the command started may keep the output pipes open.
const DRAIN: Duration = Duration::from_millis(50);
/// How long to wait for a killed command. It normally exits immediately, but if its node is paused, the exit is never
/// reported.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a command and waits for it.
pub fn run(sandbox: &Sandbox, node: &str, command: &Command, options: &ExecOptions) -> Result<ExecResult, EngineError> {
    let started = Instant::now();
    let argv = match command {
        Command::Shell(line) => vec!["sh".into(), "-c".into(), line.clone()],
        Command::Argv(argv) => argv.clone(),
    };
    let spec = SpawnSpec {
        argv,
        env: options.env.clone(),
        cwd: options.cwd.clone().unwrap_or_else(|| PathBuf::from("/root")),
        who: if options.judges { Who::Judge } else { Who::Guest },
        tty: options.tty.then_some((24, 80)),
        keep: false,
        files: Vec::new(),
    };

    let (running, mut streams) = if options.tty {
        spawn_on_terminal(sandbox, node, spec, options)?
    } else {
        spawn_with_pipes(sandbox, node, spec, options)?
    };
    let exit_code = streams.pump(&running, options.timeout)?;
    Ok(ExecResult { exit_code, duration: started.elapsed(), ..streams.result })
}

fn spawn_on_terminal(
    sandbox: &Sandbox,
    node: &str,
    mut spec: SpawnSpec<'_>,
    options: &ExecOptions,
) -> Result<(Running, Streams), SandboxError> {
    spec.env.push(("TERM".into(), "xterm".into()));
    let mut running = sandbox.spawn(node, &spec)?;
    let Some(terminal) = running.take_terminal() else {
        return Err(SandboxError::Remote("the node didn't allocate a terminal (TTY) for the command".into()));
    };

    let mut input = None;
    if options.stdin.is_some() {
        let what = "duplicate the file descriptor of the command's terminal".into();
        input = Some(terminal.try_clone().map_err(|source| SandboxError::Io { what, source })?);
    }
    Ok((running, Streams::new(input, terminal, None, options)))
}

fn spawn_with_pipes(
    sandbox: &Sandbox,
    node: &str,
    spec: SpawnSpec<'_>,
    options: &ExecOptions,
) -> Result<(Running, Streams), SandboxError> {
    // The command's ends are closed here on return, so that each side sees EOF when the other is done.
    let (their_stdin, stdin) = pipe()?;
    let (stdout, their_stdout) = pipe()?;
    let (stderr, their_stderr) = pipe()?;
    let files = vec![their_stdin.as_fd(), their_stdout.as_fd(), their_stderr.as_fd()];
    let running = sandbox.spawn(node, &SpawnSpec { files, ..spec })?;

    let input = options.stdin.is_some().then_some(stdin);
    Ok((running, Streams::new(input, stdout, Some(stderr), options)))
}

#[derive(Clone, Copy)]
enum Output {
    Stdout,
    Stderr,
}

/// The streams used to write a command's input and collect its output.
struct Streams {
    input: Option<OwnedFd>,
    pending: Vec<u8>,
    written: usize,
    stdout: Option<OwnedFd>,
    stderr: Option<OwnedFd>,
    limit: usize,
    result: ExecResult,
}

impl Streams {
    fn new(input: Option<OwnedFd>, stdout: OwnedFd, stderr: Option<OwnedFd>, options: &ExecOptions) -> Self {
        if let Some(input) = &input {
            // Make writes non-blocking, so that this thread doesn't hang if the command never reads its input.
            let flags = nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK);
            let _ = nix::fcntl::fcntl(input, flags);
        }
        Self {
            input,
            pending: options.stdin.clone().unwrap_or_default(),
            written: 0,
            stdout: Some(stdout),
            stderr,
            limit: options.output_limit,
            result: ExecResult::default(),
        }
    }

    /// Transfers data until the command has exited and all its output has been read. Returns the exit code.
    fn pump(&mut self, running: &Running, timeout: Duration) -> Result<i32, EngineError> {
        let clock = Stopwatch::start();
        let mut deadline = timeout;
        let mut exit_code = None;
        while exit_code.is_none() || self.stdout.is_some() || self.stderr.is_some() {
            if self.written == self.pending.len() {
                // Close the input, so that the command sees end of file.
                self.input = None;
            }

            // The first deadline kills the command. Later ones limit the wait for its exit and its remaining output.
            let time_left = deadline.saturating_sub(clock.elapsed());
            if time_left.is_zero() {
                if exit_code.is_some() || self.result.timed_out {
                    break;
                }
                self.result.timed_out = true;
                let _ = running.signal(libc::SIGKILL);
                deadline = clock.elapsed() + KILL_TIMEOUT;
                continue;
            }

            let still_running = if exit_code.is_none() { Some(running) } else { None };
            let has_exited = self.transfer(still_running, time_left)?;
            if has_exited {
                exit_code = Some(running.finish()?);
                deadline = clock.elapsed() + DRAIN;
            }
        }
        Ok(exit_code.unwrap_or(128 + libc::SIGKILL))
    }

    /// Waits up to `timeout`, and serves the streams that are ready. Returns whether the `running` command has exited.
    fn transfer(&mut self, running: Option<&Running>, timeout: Duration) -> Result<bool, SandboxError> {
        let raw = |fd: &Option<OwnedFd>| fd.as_ref().map(AsRawFd::as_raw_fd);
        let interests = [
            (raw(&self.stdout), libc::POLLIN),
            (raw(&self.stderr), libc::POLLIN),
            (raw(&self.input), libc::POLLOUT),
            (running.map(|running| running.ended().as_raw_fd()), libc::POLLIN),
        ];
        let [has_stdout, has_stderr, takes_input, has_exited] = poll(interests, poll_timeout(timeout))
            .map_err(|errno| SandboxError::Io { what: "wait for the command's output".into(), source: errno.into() })?;

        if has_stdout {
            self.read(Output::Stdout);
        }
        if has_stderr {
            self.read(Output::Stderr);
        }
        if takes_input {
            self.write();
        }
        Ok(has_exited)
    }

    fn read(&mut self, output: Output) {
        let (stream, captured) = match output {
            Output::Stdout => (&mut self.stdout, &mut self.result.stdout),
            Output::Stderr => (&mut self.stderr, &mut self.result.stderr),
        };
        let Some(fd) = stream else { return };

        let mut bytes = [0u8; 16 * 1024];
        match nix::unistd::read(fd, &mut bytes) {
            // A terminal returns EIO once its other side is closed.
            Ok(0) | Err(Errno::EIO) => *stream = None,
            Ok(count) => {
                let room = self.limit.saturating_sub(captured.len()).min(count);
                captured.extend_from_slice(&bytes[..room]);
                self.result.output.extend_from_slice(&bytes[..room]);
                self.result.truncated |= room < count;
            }
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            Err(_) => *stream = None,
        }
    }

    fn write(&mut self) {
        let Some(input) = &self.input else { return };
        match nix::unistd::write(input, &self.pending[self.written..]) {
            Ok(count) => self.written += count,
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            // The command closed its stdin, so discard the remaining input.
            Err(_) => self.written = self.pending.len(),
        }
    }
}
