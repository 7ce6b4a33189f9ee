//! Starts background processes that outlive the current command: a lab's port forwarder, image gateway and lab daemon.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a command that runs the hidden swarmlab subcommand `mode`, with the lab's directory `dir` as its first
/// argument. The process runs in its own session, so Ctrl-C doesn't reach it, and its stderr goes to `MODE.log` in
/// `dir`.
pub fn command(mode: &str, dir: &Path) -> io::Result<Command> {
    let log = File::create(dir.join(format!("{mode}.log")))?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").arg(mode).arg(dir).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    // SAFETY: The closure only calls `setsid`, which is async-signal-safe.
    unsafe {
        command.pre_exec(|| {
            nix::libc::setsid();
            Ok(())
        });
    }
    Ok(command)
}
