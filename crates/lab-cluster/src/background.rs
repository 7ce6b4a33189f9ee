//! Processes of this program that go on when the command that started them has ended: a lab's forwarder and its attendant.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// This program in one of its hidden modes, in a session of its own, so that no terminal's Ctrl-C ends it. Its complaints go into
/// `MODE.log` in the lab's folder `dir`, which is its first argument.
pub fn command(mode: &str, dir: &Path) -> io::Result<Command> {
    let log = File::create(dir.join(format!("{mode}.log")))?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").arg(mode).arg(dir).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    // SAFETY: between fork and exec only setsid, which is async-signal-safe
    unsafe {
        command.pre_exec(|| {
            nix::libc::setsid();
            Ok(())
        });
    }
    Ok(command)
}
