//! Runs file operations as a sandbox's root user, who can access the files of all users in the sandbox.

use std::fs;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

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
    output_as_mapped_root(mode, paths).map(drop)
}

/// Like [`run_as_mapped_root`], and returns what the command printed.
pub fn output_as_mapped_root(mode: &str, paths: &[&Path]) -> Result<String, SandboxError> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(["sandbox-init", mode]).args(paths).env_clear();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output =
        spawn_as_mapped_root(command)?.wait_with_output().map_err(io_error(format!("{mode} the lab's files")))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(SandboxError::Remote(format!("{mode}: {}", String::from_utf8_lossy(&output.stderr).trim()))),
    }
}

/// Returns whether [`spawn_as_mapped_root`] works for this user. It doesn't where user namespaces are forbidden or, as
/// on Ubuntu 24.04, have no capabilities.
pub fn has_mapped_root() -> bool {
    static WORKS: LazyLock<bool> =
        LazyLock::new(|| process::privileged() || run_as_mapped_root("capable", &[]).is_ok());
    *WORKS
}

/// Starts a command as a user who can create and access the files of all users in a sandbox. That is the machine's root
/// user if swarmlab runs as root, and otherwise root of a user namespace with the same ID mapping as a sandbox.
pub fn spawn_as_mapped_root(mut command: Command) -> Result<Child, SandboxError> {
    if process::privileged() {
        return command.spawn().map_err(io_error("start a helper process"));
    }

    // The child enters a user namespace, sends its PID, and waits to hear whether its IDs were mapped.
    let (mut ready_read, ready_write) = pipe()?;
    let (go_read, go_write) = pipe()?;
    let ready_fd = ready_write.as_raw_fd();
    let go_fd = go_read.as_raw_fd();
    // SAFETY: The closure only calls `unshare`, `read`, `write` and `getpid`, which are async-signal-safe.
    unsafe {
        command.pre_exec(move || {
            if libc::unshare(libc::CLONE_NEWUSER) != 0 {
                return Err(io::Error::last_os_error());
            }
            let pid = libc::getpid().to_ne_bytes();
            libc::write(ready_fd, pid.as_ptr().cast(), pid.len());
            let mut is_mapped = 0u8;
            libc::read(go_fd, (&raw mut is_mapped).cast(), 1);
            if is_mapped == 1 { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::EPERM)) }
        });
    }

    // Call `spawn` on another thread, because it blocks until this thread has written the child's ID mapping. When
    // `spawn` returns, the other thread closes the child's ends of the pipes. That way the read below doesn't hang if
    // the child failed to start.
    let spawning = std::thread::spawn(move || {
        let child = command.spawn();
        drop((ready_write, go_read));
        child
    });

    let mut pid = [0u8; 4];
    let mut mapped = Ok(());
    if ready_read.read_exact(&mut pid).is_ok() {
        mapped = id_map::map_caller(Pid::from_raw(i32::from_ne_bytes(pid)));
    }
    let _ = fs::File::from(go_write).write_all(&[u8::from(mapped.is_ok())]);

    let child = spawning.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    mapped.and(child.map_err(io_error("start a process in a user namespace (run `swarmlab doctor`)")))
}
