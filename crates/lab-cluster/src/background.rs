//! Starts background processes that outlive the current command: a lab's port forwarder, image gateway and lab daemon.
//!
//! No command stays behind to notice that one of them has died, so [`supervised`] starts one under a process of its own,
//! which restarts it until the sandbox exits.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use lab_sandbox::InitConnection;
use nix::sys::signal::Signal;
use nix::unistd::{getpid, getppid};

/// The hidden subcommand that runs [`supervise`].
pub const SUPERVISOR: &str = "supervisor";

/// The variable that tells a supervisor which subcommand to run. As an argument, it would make a search of the process
/// list find both processes.
const SUPERVISED: &str = "SWARMLAB_SUPERVISED";

/// The delay before the first restart. It doubles while the process keeps dying, to spare the CPU and the log.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// The longest delay. A process that has run for this long starts over with [`FIRST_DELAY`].
const MAX_DELAY: Duration = Duration::from_secs(30);

/// Returns a command that runs the hidden swarmlab subcommand `mode`, with the lab's directory `dir` as its first
/// argument. The process runs in its own session, so Ctrl-C doesn't reach it, and its stderr goes to `MODE.log` in
/// `dir`.
pub fn command(mode: &str, dir: &Path) -> io::Result<Command> {
    detached(mode, mode, dir)
}

/// Like [`command`], but the process is restarted with the same arguments and standard streams if it fails or is killed.
/// It gets only the variables in `env`. Killing the returned command's process ends both.
pub fn supervised(mode: &str, dir: &Path, env: impl IntoIterator<Item = (OsString, OsString)>) -> io::Result<Command> {
    let mut command = detached(SUPERVISOR, mode, dir)?;
    command.env_clear().envs(env).env(SUPERVISED, mode);
    Ok(command)
}

/// The entry point of `swarmlab supervisor DIR [ARG...]`.
pub fn supervise(args: &[OsString]) -> ExitCode {
    let (Some(dir), Some(mode)) = (args.first(), std::env::var_os(SUPERVISED)) else {
        eprintln!("swarmlab {SUPERVISOR} is an internal command; don't run it directly");
        return ExitCode::from(2);
    };
    let sandbox = match InitConnection::connect(Path::new(dir)) {
        Ok(sandbox) => sandbox,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    std::thread::spawn(move || {
        sandbox.wait_for_exit();
        std::process::exit(0);
    });

    let mut delay = FIRST_DELAY;
    loop {
        let started = Instant::now();
        let reason = match run_child(&mode, args) {
            Ok(status) if status.success() => return ExitCode::SUCCESS,
            Ok(status) => status.to_string(),
            Err(error) => error.to_string(),
        };
        // A full disk mustn't end the supervisor.
        let _ = writeln!(io::stderr(), "swarmlab {} failed ({reason}); restarting it", mode.to_string_lossy());

        if started.elapsed() >= MAX_DELAY {
            delay = FIRST_DELAY;
        }
        std::thread::sleep(delay);
        delay = MAX_DELAY.min(delay * 2);
    }
}

/// Runs a subcommand in a child process that doesn't outlive this one.
fn run_child(mode: &OsStr, args: &[OsString]) -> io::Result<ExitStatus> {
    let supervisor = getpid();
    let mut command = subcommand(mode);
    command.args(args).env_remove(SUPERVISED);
    // SAFETY: The closure only makes two async-signal-safe system calls.
    unsafe {
        command.pre_exec(move || {
            nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
            if getppid() == supervisor { Ok(()) } else { Err(io::ErrorKind::Interrupted.into()) }
        });
    }
    command.status()
}

fn subcommand(mode: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").arg(mode);
    command
}

fn detached(mode: &str, log_name: &str, dir: &Path) -> io::Result<Command> {
    let log = File::create(dir.join(format!("{log_name}.log")))?;
    let mut command = subcommand(mode);
    command.arg(dir).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    // SAFETY: The closure only calls `setsid`, which is async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            nix::libc::setsid();
            Ok(())
        });
    }
    Ok(command)
}
