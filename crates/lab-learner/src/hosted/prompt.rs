//! The `lab$` prompt of a seat. It's no shell: it takes only the commands that a chapter or a node may run on the lab.

use std::io::{BufRead, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

use crate::active_lab::ActiveLab;
use crate::daemon::is_allowed_on_node;
use lab_cluster::host_command::{self, HostCommand};
use lab_runner::error::CliError;

/// The hidden subcommand that runs [`main`].
pub const MODE: &str = "lab-prompt";
/// The maximum length of a line, which is also a terminal's.
const MAX_LINE_BYTES: u64 = 4096;

const GREETING: &str = "This prompt takes only the lab's own commands: swarmlab check, hint, status, hand, fault and backup, and \
                        curl localhost:PORT. For Docker, open a node's terminal.";

/// Returns the command that starts the prompt.
pub fn command() -> Command {
    let mut command = swarmlab(&[MODE.to_owned()]);
    command.envs(crate::terminal::host_shell::environment());
    command
}

fn swarmlab(words: &[String]) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(words).current_dir("/");
    command
}

/// Reads and runs commands until the input ends.
pub fn main() -> ExitCode {
    // Ctrl-C ends only the running command, because a handler isn't inherited.
    extern "C" fn ignore(_: i32) {}
    let action = SigAction::new(SigHandler::Handler(ignore), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: The handler does nothing.
    let _ = unsafe { sigaction(Signal::SIGINT, &action) };

    println!("{GREETING}");
    loop {
        print!("lab$ ");
        let _ = std::io::stdout().flush();

        let mut line = Vec::new();
        let read = std::io::stdin().lock().take(MAX_LINE_BYTES).read_until(b'\n', &mut line);
        let line = String::from_utf8_lossy(&line);
        if !matches!(read, Ok(1..)) || line.trim() == "exit" {
            return ExitCode::SUCCESS;
        }
        if let Err(error) = run(line.trim()) {
            eprintln!("lab: {error}");
        }
    }
}

fn run(line: &str) -> Result<(), CliError> {
    let words = Vec::from_iter(line.split_whitespace().map(str::to_owned));
    let Some((program, arguments)) = words.split_first() else { return Ok(()) };

    let is_for_learner = program == "swarmlab" && is_allowed_on_node(arguments);
    if !is_for_learner && let curl @ HostCommand::Curl(_) = host_command::parse(line).map_err(CliError::other)? {
        let done = curl.run(&*ActiveLab::open(None)?.cluster()?)?;
        return std::io::stdout().write_all(&done.output).map_err(CliError::io("cannot print the response"));
    }

    // The subcommands also record what homework needs, and hide what the learner has to find.
    swarmlab(arguments).status().map(drop).map_err(CliError::io("cannot run swarmlab"))
}
