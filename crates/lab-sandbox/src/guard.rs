//! The guard: the process that supervises a sandbox from outside. It creates the namespaces, maps the users, waits for
//! the sandbox's init process to exit and then removes the cgroups and files.
//!
//! It runs single-threaded as `swarmlab sandbox-init guard DIR` and inherits two files. [`SOCKET_FD`] connects it to
//! the runner (the process that boots the sandbox), which sends the spec and receives the result of the boot.
//! [`LOCK_FD`] is the state directory's lock. If the disks are in a separate directory, that directory's lock is sent
//! with the spec.

use std::ffi::OsString;
use std::fs;
use std::io::{Read, Write};
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use nix::libc;
use nix::sys::signal::Signal;
use nix::sys::wait::waitpid;
use nix::unistd::Pid;

use crate::budget::Budget;
use crate::process::{fork_into, pipe};
use crate::protocol::Reply;
use crate::users::{self, Users};
use crate::{
    SandboxError, SandboxSpec, cgroup, delegation, disks, forwarding, init, internet, io_error, mounts, probe,
    protocol, share, state, tree_copy,
};

/// The inherited descriptor of the socket that connects to the runner (the process that boots the sandbox).
pub const SOCKET_FD: i32 = 3;
/// The inherited descriptor of the state directory's lock file, which is already locked.
pub const LOCK_FD: i32 = 4;

/// How often the guard process checks that the lab's state directory still exists. Polling is needed because inotify
/// reports nothing when the directory disappears at logout: its file system is only unmounted lazily, and stays alive
/// while the sandbox uses it.
pub(crate) const ORPHAN_CHECK: Duration = Duration::from_secs(1);

/// The entry point of `swarmlab sandbox-init`. `args` are the arguments after the subcommand.
pub fn main(args: &[OsString]) -> ExitCode {
    let dir = args.get(1).map(PathBuf::from);
    match (args.first().and_then(|mode| mode.to_str()), dir) {
        (Some("guard"), Some(dir)) => guard(&dir),
        (Some("scope"), Some(dir)) => exit_code(delegation::exec_guard(&dir)),
        (Some("seat"), Some(dir)) if args.len() > 3 => crate::seat::main(&dir, &args[2], &args[3..]),
        (Some("check-scope"), None) => exit_code(delegation::check_scope().map(drop)),
        (Some("machine"), Some(socket_dir)) => share::machine(&socket_dir),
        (Some(mode @ ("probe" | "quick-probe")), Some(dir)) => probe::main(&dir, mode == "probe"),
        (Some("capable"), None) => exit_code(nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWUTS)),
        (Some("forwarding"), Some(dir)) => exit_code(forwarding::watch(&dir)),
        (Some("remove"), Some(dir)) => {
            exit_code(state::remove_tree(&dir).map_err(io_error(format!("remove {}", dir.display()))))
        }
        (Some("measure"), Some(dir)) => exit_code(writeln!(std::io::stdout(), "{}", crate::usage::measure(&dir))),
        (Some("copy"), Some(from)) if args.len() == 3 => exit_code(tree_copy::copy_tree(&from, Path::new(&args[2]))),
        _ => {
            eprintln!("swarmlab sandbox-init is an internal command; don't run it directly");
            ExitCode::from(2)
        }
    }
}

pub(crate) fn exit_code(result: Result<(), impl std::fmt::Display>) -> ExitCode {
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Takes the inherited socket and lock, or returns `None` if swarmlab didn't start this process. Call it only once.
pub fn inherited() -> Option<(OwnedFd, OwnedFd)> {
    // SAFETY: The runner passes exactly these two descriptors, and nothing else in this process owns them.
    let [socket, lock] = [SOCKET_FD, LOCK_FD].map(|fd| unsafe { OwnedFd::from_raw_fd(fd) });
    for fd in [&socket, &lock] {
        let flags = nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC);
        if nix::fcntl::fcntl(fd, flags).is_err() {
            eprintln!("swarmlab sandbox-init is an internal command; don't run it directly");
            return None;
        }
    }
    Some((socket, lock))
}

/// Launches the sandbox whose state directory is `dir`, waits for it to exit, and cleans up.
fn guard(dir: &Path) -> ExitCode {
    let Some((socket, lock)) = inherited() else { return ExitCode::from(2) };
    let Ok(Some((spec, disk_lock))) = protocol::recv::<SandboxSpec>(socket.as_fd()) else {
        // The process that was booting the sandbox has exited.
        return exit_code(state::clean_up(dir));
    };

    // If the lab spans several sandboxes, the process that coordinates them (the switch) releases the disks instead.
    let disk_dir = if spec.share.is_some() { None } else { spec.disks.clone() };
    let launched = launch(dir, spec, &socket).inspect_err(|error| {
        let _ = protocol::send(socket.as_fd(), &Reply::Failed { message: error.to_string() }, &[]);
    });
    // Close this copy of the socket, so that the process at the other end sees end of file as soon as the sandbox's
    // init process exits.
    drop(socket);

    // Wait for the sandbox to exit.
    let lock = fs::File::from(lock);
    if let Ok((child, groups)) = launched {
        if disk_dir.as_deref().is_some_and(|disk_dir| becomes_unreachable(child, dir, disk_dir, &lock)) {
            return kill_orphan(child, &groups);
        }
        reap(child);
    }

    let released = disk_dir.as_deref().map_or(Ok(()), disks::release);
    let code = exit_code(released.and(state::clean_up(dir)));
    drop(disk_lock);
    // A shutdown waits for this lock, so the kernel must release it only when this process exits.
    std::mem::forget(lock);
    code
}

/// Kills a sandbox whose state directory was deleted. No client can reach it without its sockets, and it would keep the
/// disks locked and block the lab's next boot.
fn kill_orphan(child: Pid, groups: &[PathBuf]) -> ExitCode {
    let _ = nix::sys::signal::kill(child, Signal::SIGKILL);
    reap(child);

    // Skip the usual cleanup, because a directory that is now at the same path belongs to another sandbox.
    exit_code(groups.iter().try_for_each(|group| cgroup::remove_group(group)))
}

fn reap(child: Pid) {
    while waitpid(child, None) == Err(nix::errno::Errno::EINTR) {}
}

/// Waits until the sandbox's init process exits. Returns `true` earlier if its state directory is deleted, as happens at
/// logout, or if a session that can't see that directory cuts the power.
fn becomes_unreachable(child: Pid, dir: &Path, disk_dir: &Path, lock: &fs::File) -> bool {
    while !state::wait_for_exit(child, Instant::now() + ORPHAN_CHECK) {
        if is_orphaned(dir, lock) || disks::is_power_cut(disk_dir) {
            return true;
        }
    }
    false
}

/// Returns whether the state directory that `lock` belongs to is no longer at `dir`.
pub(crate) fn is_orphaned(dir: &Path, lock: &fs::File) -> bool {
    let identity = |file: fs::Metadata| (file.dev(), file.ino());
    fs::metadata(dir.join("lock")).map(identity).ok() != lock.metadata().map(identity).ok()
}

/// Starts the sandbox's init process in new namespaces and returns its PID and cgroups.
fn launch(dir: &Path, mut spec: SandboxSpec, socket: &OwnedFd) -> Result<(Pid, Vec<PathBuf>), SandboxError> {
    // Nodes have the usual umask, whatever the caller's is. The state directory is private, so this exposes nothing.
    nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o022));
    if state::privileged() {
        mounts::remount_sys_writable();
    }
    let (groups, budget) = create_cgroups(dir, &spec)?;

    let users = Users::of(dir, &spec);
    users.own(dir, &spec, &groups)?;
    // With reserved user IDs, the sandbox's users can't access the parents of the state directory. Make the state
    // directory the working directory, so that they can reach it through relative paths.
    let staging_mounts = match users {
        Users::Reserved { .. } => Some(users::StagingMounts::enter(dir, &mut spec, users)?),
        Users::Machine | Users::Caller => None,
    };

    // Fork the init process. It waits until `release` sends it a byte.
    let flags = users.namespace()
        | libc::CLONE_NEWNS
        | libc::CLONE_NEWPID
        | libc::CLONE_NEWNET
        | libc::CLONE_NEWUTS
        | libc::CLONE_NEWIPC;
    let (mut go_read, go_write) = pipe()?;
    let run_init = || {
        // End of file means that the guard process failed or exited before it wrote the user ID mapping.
        if go_read.read(&mut [0]).unwrap_or(0) != 1 {
            return;
        }

        // Don't set per-user limits in a trusted sandbox. Such a sandbox uses the machine's own users, so dockerd's
        // containers and the machine's other processes count toward the same limits.
        let limit = || if spec.trusted { Ok(()) } else { budget.limit_users() };
        if let Err(error) = users.become_root().and_then(|()| limit()) {
            let _ = protocol::send(socket.as_fd(), &Reply::Failed { message: error.to_string() }, &[]);
            return;
        }
        let dir = if staging_mounts.is_some() { Path::new(".") } else { dir };
        init::main(dir, &spec, socket, !groups.is_empty());
    };
    let (child, go_write) = fork_into(flags, go_write, run_init).map_err(io_error("create namespaces"))?;
    drop((go_read, staging_mounts));

    if let Err(error) = release(child, users, &spec, &groups, go_write) {
        let _ = nix::sys::signal::kill(child, Signal::SIGKILL);
        let _ = waitpid(child, None);
        return Err(error);
    }
    Ok((child, groups))
}

/// Creates the sandbox's cgroups, if it can have any, and sets their limits. Only limits that the spec asks for must
/// succeed.
fn create_cgroups(dir: &Path, spec: &SandboxSpec) -> Result<(Vec<PathBuf>, Budget), SandboxError> {
    let scope = delegation::scope();
    let has_cgroups = state::privileged() || scope.is_some();
    let groups = if has_cgroups { cgroup::create(dir, &cgroup::id_of(dir), scope)? } else { Vec::new() };

    let budget = spec.budget.unwrap_or_else(Budget::of_machine);
    if let Err(error) = budget.limit_groups(&groups) {
        if spec.budget.is_some() {
            return Err(error);
        }
        if has_cgroups {
            eprintln!("{error}");
        }
    }
    Ok((groups, budget))
}

/// Gives the waiting init process its users, cgroups and network links, and then lets it continue.
fn release(child: Pid, users: Users, spec: &SandboxSpec, groups: &[PathBuf], go: OwnedFd) -> Result<(), SandboxError> {
    users.map(child)?;
    cgroup::enter(groups, child.as_raw())?;

    if let Some(share) = &spec.share {
        share::move_uplink(share, child)?;
    }
    if let Some(program) = &spec.internet {
        // The descriptor is left open, so that the route out lasts as long as this process.
        std::mem::forget(internet::connect(program, child)?);
    }

    fs::File::from(go).write_all(b"g").map_err(io_error("send the start signal to the sandbox's init process"))
}
