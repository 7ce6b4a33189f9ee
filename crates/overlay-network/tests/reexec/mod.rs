//! Re-executes a test in new user, network and mount namespaces, where it can act as root without privileges.
#![allow(clippy::unwrap_used)]

use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::errno::Errno;
use nix::libc;

const MARK: &str = "OVERLAY_TEST_INSIDE";

/// Returns whether this is the re-executed child process.
pub fn is_child() -> bool {
    std::env::var_os(MARK).is_some()
}

/// Runs the calling test in new namespaces, asserts that it passes, and returns its stdout.
pub fn run() -> String {
    let mut child = command();
    unshare_as(&mut child, nix::unistd::geteuid().as_raw(), nix::unistd::getegid().as_raw());
    let output = child.output().unwrap();

    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{out}{err}");
    assert!(out.contains("1 passed"), "the test didn't run:\n{out}");
    test_skip::forward(&err);
    out.into_owned()
}

/// Returns the command that runs only the calling test.
pub fn command() -> Command {
    // The harness names each thread after its test.
    let test = std::thread::current().name().unwrap().to_owned();

    // Use `/proc/self/exe`, because the test binary may be in a directory that an unprivileged user can't access, such
    // as `/root`.
    let mut command = Command::new("/proc/self/exe");
    command.args(["--exact", &test, "--nocapture", "--include-ignored", "--test-threads=1"]).env(MARK, "1");
    command
}

/// Gives the child new namespaces, in which its own `uid` and `gid` are mapped to root.
pub fn unshare_as(child: &mut Command, uid: u32, gid: u32) {
    let files = [
        (c"/proc/self/setgroups", "deny".to_owned()),
        (c"/proc/self/uid_map", format!("0 {uid} 1")),
        (c"/proc/self/gid_map", format!("0 {gid} 1")),
    ];

    // SAFETY: The closure only makes system calls between fork and exec.
    unsafe {
        child.pre_exec(move || {
            Errno::result(libc::unshare(libc::CLONE_NEWUSER | libc::CLONE_NEWNET | libc::CLONE_NEWNS))?;
            for (path, text) in &files {
                let fd = Errno::result(libc::open(path.as_ptr(), libc::O_WRONLY))?;
                Errno::result(libc::write(fd, text.as_ptr().cast(), text.len()))?;
                libc::close(fd);
            }
            Ok(())
        });
    }
}
