//! Forks the shim to create a container process.
//!
//! A process can't move into another PID namespace; only its new children start there. Entering each nested PID
//! namespace therefore takes an intermediate process, which forks and then exits. All of these processes are children
//! of the shim, which reaps them. Their setup work doesn't affect the shim's memory.

use std::convert::Infallible;
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::prctl;
use nix::unistd::{ForkResult, fork};

use super::cgroup;
use super::inside::{self, Streams};
use super::link::{self, ToChild, ToShim};
use crate::config::Network;
use crate::error::{Context, Error, Result};
use crate::host::{Host, open_process};
use crate::plan::Plan;
use crate::program::Program;

/// The namespaces that a container has to itself by default.
const OWN: CloneFlags = CloneFlags::CLONE_NEWPID
    .union(CloneFlags::CLONE_NEWNS)
    .union(CloneFlags::CLONE_NEWIPC)
    .union(CloneFlags::CLONE_NEWUTS);

/// Creates the container and its init process, which waits for [`ToChild::start`].
pub(super) fn create(plan: &Plan, dir: &Path, program: &Program, streams: Streams) -> Result<ToChild> {
    let mut spaces = OWN;
    spaces.set(CloneFlags::CLONE_NEWNET, plan.network == Network::New);
    spaces.set(CloneFlags::CLONE_NEWPID, !plan.host_settings.shares_pids);
    fork_and_run(plan, |shim, groups| {
        let what = || "failed to create the container's namespaces".to_owned();
        if let Some(host) = plan.host {
            host.enter().context(what)?;
            continue_in_child(CloneFlags::empty()).context(what)?;
            Host::set_up_mounts().context(what)?;
        }
        continue_in_child(spaces).context(what)?;
        enter_cgroups(plan, groups)?;
        inside::run_init(plan, dir, program, streams, shim)
    })
}

/// Starts a program in the namespaces of the container's init process.
pub(super) fn exec(plan: &Plan, first: i32, program: &Program, streams: Streams) -> Result<ToChild> {
    let mut spaces = OWN;
    spaces.set(CloneFlags::CLONE_NEWNET, plan.network == Network::New || plan.network_path.is_some());
    spaces.set(CloneFlags::CLONE_NEWUSER, plan.host.is_some());
    fork_and_run(plan, |shim, groups| {
        let what = || "failed to join the container's namespaces".to_owned();
        let first = open_process(first).context(what)?;
        setns(first, spaces).context(what)?;
        continue_in_child(CloneFlags::empty()).context(what)?;
        enter_cgroups(plan, groups)?;
        inside::run_exec(plan, program, streams, shim)
    })
}

/// Joins the container's cgroups and makes them the root of a cgroup namespace, so that the paths in
/// `/proc/self/cgroup` match the container's `/sys/fs/cgroup`.
fn enter_cgroups(plan: &Plan, groups: Vec<File>) -> Result<()> {
    cgroup::join(groups)?;
    if plan.cgroup.is_none() || plan.host_settings.shares_cgroups {
        return Ok(());
    }
    unshare(CloneFlags::CLONE_NEWCGROUP).context(|| "failed to create a cgroup namespace".into())
}

/// Runs `work` in a forked process and reports any failure to the shim. `work` receives the open cgroup files that the
/// container process needs to join its cgroups.
fn fork_and_run(plan: &Plan, work: impl FnOnce(&ToShim, Vec<File>) -> Result<Infallible>) -> Result<ToChild> {
    let (child_link, shim) = link::pair()?;
    // SAFETY: the shim is single-threaded, so the child can safely run arbitrary code after the fork.
    if let ForkResult::Parent { .. } = unsafe { fork() }.context(|| "failed to fork the shim".into())? {
        return Ok(child_link);
    }
    drop(child_link);

    // A panic must terminate the child here instead of unwinding into the shim's event loop.
    let done = catch_unwind(AssertUnwindSafe(|| {
        let groups = prepare_child(plan)?;
        work(&shim, groups)
    }));

    // `work` ends in `exec`, so this point is only reached after a failure.
    let error = match done {
        Ok(Err(error)) => error,
        _ => Error::internal("the container's process panicked: see shim.log"),
    };
    let code = error.exit_code();
    if let Err(error) = shim.failed(error) {
        eprintln!("{error}");
    }
    // SAFETY: `_exit` terminates the process without running the shim's exit handlers.
    unsafe { libc::_exit(code) }
}

/// Opens the cgroups and sets the OOM score while the forked process still has the shim's privileges and mounts.
fn prepare_child(plan: &Plan) -> Result<Vec<File>> {
    let groups = plan.cgroup.as_deref().map_or(Ok(Vec::new()), cgroup::open)?;
    if let Some(score) = plan.oom_score_adj {
        std::fs::write("/proc/self/oom_score_adj", score.to_string())
            .context(|| format!("failed to set oom_score_adj to {score}"))?;
    }
    // Keep processes in the container from inspecting this copy of the shim.
    prctl::set_dumpable(false).context(|| "failed to fork the shim".into())?;
    Ok(groups)
}

/// Clones the current process into new namespaces of the given kinds. The clone has the same parent as the current
/// process. This function returns in the clone, and the original process exits.
fn continue_in_child(spaces: CloneFlags) -> nix::Result<()> {
    let flags = spaces.bits() | libc::CLONE_PARENT | libc::SIGCHLD;
    // SAFETY: no new stack or pointers are passed, so the child continues with a copy of the process, as after `fork`.
    match Errno::result(unsafe { libc::syscall(libc::SYS_clone, flags, 0, 0, 0, 0) })? {
        0 => Ok(()),
        // SAFETY: `_exit` terminates the process without running the shim's exit handlers.
        _ => unsafe { libc::_exit(0) },
    }
}
