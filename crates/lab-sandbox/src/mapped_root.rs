//! Runs file operations as a sandbox's root user, who can access the files of all users in the sandbox.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;

use nix::libc;
use nix::unistd::Pid;

use crate::process::{self, pipe};
use crate::{SandboxError, id_map, io_error, tree_copy};

/// Copies a directory whose files may belong to any user in a sandbox, and preserves the files' owners.
pub fn copy_as_mapped_root(from: &Path, to: &Path) -> Result<(), SandboxError> {
    if process::privileged() {
        return tree_copy::copy_tree(from, to).map_err(io_error("copy the lab's files"));
    }
    run_as_mapped_root("copy", &[from, to])
}

/// Runs `swarmlab sandbox-init MODE PATHS...` as root of a user namespace with the same ID mapping as a sandbox.
pub fn run_as_mapped_root(mode: &str, paths: &[&Path]) -> Result<(), SandboxError> {
    use std::os::unix::process::CommandExt;
    let failed = |why: String| SandboxError::Remote(format!("{mode}: {why}"));
    let (ready_read, ready_write) = pipe()?;
    let (go_read, go_write) = pipe()?;
    let (ready_fd, go_fd) = (std::os::fd::AsRawFd::as_raw_fd(&ready_write), std::os::fd::AsRawFd::as_raw_fd(&go_read));
    let mut command = std::process::Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(["sandbox-init", mode]).args(paths).env_clear().stdin(std::process::Stdio::null());
    // SAFETY: The closure only calls `unshare`, `read`, `write` and `getpid`, which are async-signal-safe.
    unsafe {
        command.pre_exec(move || {
            if libc::unshare(libc::CLONE_NEWUSER) != 0 {
                return Err(std::io::Error::last_os_error());
            }
            let pid = libc::getpid().to_ne_bytes();
            libc::write(ready_fd, pid.as_ptr().cast(), pid.len());
            let mut go = 0u8;
            libc::read(go_fd, (&raw mut go).cast(), 1);
            Ok(())
        });
    }
    // Call `output` on another thread, because it blocks until this thread has written the child's ID mapping. When
    // `output` returns, the other thread closes the child's ends of the pipes. That way the read below doesn't hang if
    // the child failed to start.
    let child = std::thread::spawn(move || {
        let result = command.output();
        drop((ready_write, go_read));
        result
    });
    let mut pid = [0u8; 4];
    let mut ready_read = ready_read;
    if ready_read.read_exact(&mut pid).is_ok() {
        id_map::map_caller(Pid::from_raw(i32::from_ne_bytes(pid)))?;
    }
    let _ = fs::File::from(go_write).write_all(b"g");
    match child.join() {
        Ok(Ok(output)) if output.status.success() => Ok(()),
        Ok(Ok(output)) => Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
        Ok(Err(error)) => Err(failed(error.to_string())),
        Err(_) => Err(failed("a thread panicked while working on the lab's files".into())),
    }
}
