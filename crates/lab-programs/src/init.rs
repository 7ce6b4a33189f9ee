//! The init process for `--init`. It starts a program, forwards signals to it, reaps orphans, and exits with the
//! program's status.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let mut args = args.into_iter().skip_while(|a| a == "--");
    let Some(program) = args.next() else {
        eprintln!("init: expected a program to run as the first argument");
        return ExitCode::from(2);
    };

    // Block all signals, so that the loop below can wait for them.
    let all = SigSet::all();
    if let Err(error) = all.thread_block() {
        eprintln!("init: failed to block signals: {error}");
        return ExitCode::FAILURE;
    }

    let child = match spawn(&program, args) {
        Ok(child) => child,
        Err(error) => {
            eprintln!("init: {program}: {error}");
            return ExitCode::from(if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 });
        }
    };

    loop {
        let Ok(signal) = all.wait() else { continue };
        if signal != Signal::SIGCHLD {
            let _ = kill(child, signal);
        } else if let Some(code) = reap(child) {
            return code;
        }
    }
}

/// Starts the program in its own process group. The caller must have blocked all signals.
fn spawn(program: &str, args: impl Iterator<Item = String>) -> std::io::Result<Pid> {
    let mut command = Command::new(program);
    command.args(args).process_group(0);
    // SAFETY: the closure makes a single system call and doesn't allocate, so it is safe between fork and exec.
    unsafe {
        command.pre_exec(|| SigSet::all().thread_unblock().map_err(Into::into));
    }
    let child = Pid::from_raw(command.spawn()?.id() as i32);

    // If there is a terminal, make the program its foreground process group. This requires SIGTTOU to be blocked.
    // SAFETY: `tcsetpgrp` takes no pointers. It fails harmlessly if stdin is not a terminal.
    unsafe { nix::libc::tcsetpgrp(0, child.as_raw()) };
    Ok(child)
}

/// Reaps the processes that have exited. If `child` is among them, returns its exit code.
fn reap(child: Pid) -> Option<ExitCode> {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)).ok()? {
            WaitStatus::Exited(pid, code) if pid == child => return Some(ExitCode::from(code as u8)),
            WaitStatus::Signaled(pid, signal, _) if pid == child => return Some(ExitCode::from(128 + signal as u8)),
            WaitStatus::StillAlive => return None,
            _ => {}
        }
    }
}
