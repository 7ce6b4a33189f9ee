//! Disks that were written by nodes in Docker containers. Their files belong to IDs that an ordinary user has no control
//! over, even in a user namespace, so only another container can delete them.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::{SandboxError, io_error, process};

/// The file in a disk directory which records that containers use its disks.
pub const MARKER: &str = "used-by-containers";
/// The hidden subcommand that deletes the `nodes` of a disk directory, and whatever its lab has left in Docker.
pub const ERASE_MODE: &str = "docker-erase";

/// Records that containers are about to use the disks in `dir`.
pub fn mark(dir: &Path) -> Result<(), SandboxError> {
    let marker = dir.join(MARKER);
    fs::write(&marker, "").map_err(io_error(format!("create {}", marker.display())))
}

/// Returns whether containers have used the disks in `dir`.
pub fn is_marked(dir: &Path) -> bool {
    dir.join(MARKER).exists()
}

/// Has Docker delete the nodes' disks in a marked directory.
pub(crate) fn erase(dir: &Path) -> Result<(), SandboxError> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").arg(ERASE_MODE).arg(dir).stdin(Stdio::null());
    let output = command.output().map_err(io_error("start the process that deletes the lab's disks"))?;

    // Root can delete the files without Docker.
    if output.status.success() || process::privileged() {
        return Ok(());
    }

    let why = String::from_utf8_lossy(&output.stderr);
    Err(SandboxError::Refused(format!(
        "couldn't delete the lab's disks, because that needs Docker: {}\nFix that and run the command again, or delete \
         the disks with `sudo rm -r {}`",
        why.trim(),
        dir.display()
    )))
}
