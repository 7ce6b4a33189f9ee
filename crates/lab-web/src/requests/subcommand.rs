//! Runs swarmlab's own subcommands, so that a page behaves exactly like the command line.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use super::error::{RequestError, Result};
use lab_runner::error::{NEEDS_CONSENT, PARENT_ASKS};

/// What a subcommand prints before its error.
const ERROR_PREFIX: &str = "swarmlab: ";

/// Returns the command `swarmlab NAME`.
pub fn swarmlab(name: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    // In the server's own directory, it might find a handout where the page means the book.
    command.arg0("swarmlab").arg(name).current_dir("/").env(PARENT_ASKS, "1");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

/// Runs a command from [`swarmlab`], and passes each of its progress messages to `on_progress`.
pub fn run(command: &mut Command, mut on_progress: impl FnMut(&str)) -> Result {
    let mut child = command.spawn().map_err(RequestError::Spawn)?;
    let mut printed = String::new();
    let stderr = child.stderr.take();
    let lines = stderr.into_iter().flat_map(|pipe| BufReader::new(pipe).lines().map_while(|line| line.ok()));
    for line in lines {
        printed += &format!("{line}\n");
        // Everything from the error prefix on is the error message, not progress.
        if !printed.contains(ERROR_PREFIX) {
            on_progress(line.trim());
        }
    }

    let reason = printed.rsplit(ERROR_PREFIX).next().unwrap_or_default().trim().to_owned();
    match child.wait().map_err(RequestError::Spawn)?.code() {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(NEEDS_CONSENT) => Err(RequestError::NeedsConsent(reason)),
        Some(_) => Err(RequestError::Failed(reason)),
        None => Err(RequestError::Failed("swarmlab was interrupted. Try again.".to_owned())),
    }
}
