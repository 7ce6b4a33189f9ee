//! Tests every kernel feature that the sandbox needs, in throwaway namespaces.
//!
//! [`run`] starts `swarmlab sandbox-init probe DIR` as a separate process, because only a single-threaded process can
//! create a user namespace. That process prints one line per feature, with the feature's name and either `ok` or the
//! error. `swarmlab doctor` explains the results.

use std::fs;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::wait::waitpid;

use crate::{SandboxError, io_error, mounts, process, state};

/// A kernel feature's name and, if it is unavailable, the reason.
pub type Ability = (String, Result<(), Refusal>);

/// The error that the probe's process reported for a kernel feature.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub String);

/// Tests all features in dependency order. Features that depend on a missing one may be omitted.
pub fn run() -> Result<Vec<Ability>, SandboxError> {
    /// This counter keeps the directory names unique when several boots fail and run the probe at the same time.
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let name = format!("probe{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
    let base = state::base_dir()?;
    // Lock the directory, so that a sandbox that starts at the same time doesn't remove it as stale.
    let (dir, lock) = state::create_locked(&base, &name)?;

    let output = std::process::Command::new("/proc/self/exe")
        .args(["sandbox-init", "probe"])
        .arg(&dir)
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| name == overlay_network::rules::IMITATE_MISSING))
        .stdin(Stdio::null())
        .output();
    drop(lock);
    let removed = state::remove(&dir);
    let output = output.map_err(io_error("start the process that tests kernel features"))?;
    removed?;

    // Each line has a feature's name, a tab, and either `ok` or the reason why the feature is missing.
    let mut abilities = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let Some((feature, outcome)) = line.split_once('\t') else { continue };
        let result = if outcome == "ok" { Ok(()) } else { Err(Refusal(outcome.to_owned())) };
        abilities.push((feature.to_owned(), result));
    }
    Ok(abilities)
}

/// The entry point of `swarmlab sandbox-init probe DIR`.
pub fn main(dir: &Path) -> ExitCode {
    if !state::privileged() && !report("user-namespaces", enter_user_namespace()) {
        return ExitCode::FAILURE;
    }

    let all = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC;
    if !report("namespaces", unshare(all)) {
        return ExitCode::FAILURE;
    }
    if !report("mount", mount_tmpfs(dir)) {
        return ExitCode::FAILURE;
    }

    report("overlayfs", overlay(dir));
    in_child(|| {
        for kind in ["proc", "sysfs", "devpts"] {
            report(kind, mount_fresh(dir, kind));
        }
    });

    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            for (name, result) in runtime.block_on(overlay_network::probe()) {
                report(name, result);
            }
        }
        Err(error) => {
            report("bridge", Err(error));
        }
    }
    ExitCode::SUCCESS
}

fn enter_user_namespace() -> std::io::Result<()> {
    let uid = nix::unistd::geteuid();
    let gid = nix::unistd::getegid();
    unshare(CloneFlags::CLONE_NEWUSER)?;

    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("0 {uid} 1\n"))?;
    fs::write("/proc/self/gid_map", format!("0 {gid} 1\n"))
}

fn mount_tmpfs(dir: &Path) -> std::io::Result<()> {
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)?;
    let mount_point = dir.join("tmpfs");
    fs::create_dir(&mount_point)?;
    Ok(mount(Some("tmpfs"), &mount_point, Some("tmpfs"), MsFlags::empty(), None::<&str>)?)
}

/// Prints a feature's line, and returns whether the feature is available.
fn report<E: std::fmt::Display>(name: &str, result: Result<(), E>) -> bool {
    match &result {
        Ok(()) => println!("{name}\tok"),
        Err(error) => println!("{name}\t{}", error.to_string().replace(['\n', '\t'], " ")),
    }
    result.is_ok()
}

/// Tests overlayfs: mounts an overlay on the file system that will hold container layers, and deletes a file in the
/// overlay.
fn overlay(dir: &Path) -> Result<(), std::io::Error> {
    let folders = ["lower", "upper", "work", "merged"].map(|name| dir.join(name));
    folders.iter().try_for_each(fs::create_dir)?;
    let [lower, upper, work, merged] = folders;
    fs::write(lower.join("file"), "lower")?;

    let options = |extra: &str| {
        format!("lowerdir={},upperdir={},workdir={}{extra}", lower.display(), upper.display(), work.display())
    };
    let try_mount =
        |options: String| mount(Some("overlay"), &merged, Some("overlay"), MsFlags::empty(), Some(options.as_str()));
    try_mount(options(",userxattr")).or_else(|_| try_mount(options("")))?;
    fs::remove_file(merged.join("file"))
}

fn mount_fresh(dir: &Path, kind: &str) -> Result<(), std::io::Error> {
    let mount_point = dir.join(kind);
    fs::create_dir(&mount_point)?;
    if kind != "devpts" {
        return Ok(mounts::try_mount_kernel(&mount_point, kind)?);
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let options = "newinstance,ptmxmode=0666";
    Ok(mount(Some(kind), &mount_point, Some(kind), flags, Some(options))?)
}

/// Runs a test in a child process. Only children enter the new PID namespace, and the namespace is destroyed when the
/// first child exits.
fn in_child(try_it: impl FnOnce()) {
    match process::fork() {
        Ok(None) => {
            try_it();
            // SAFETY: The child must exit, or it would continue as a second probe.
            unsafe { libc::_exit(0) }
        }
        Ok(Some(pid)) => {
            let _ = waitpid(pid, None);
        }
        Err(errno) => {
            report("proc", Err(errno));
        }
    }
}
