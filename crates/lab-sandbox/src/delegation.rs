//! Gets an ordinary user a cgroup for a sandbox, where systemd delegates cgroup v2 to users.
//!
//! A login session's cgroup belongs to root, so only systemd can move a process out of it. The guard is therefore started
//! by `systemd-run`, in a scope that systemd removes when its last process exits.

use std::env;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::root::CGROUP;
use crate::{SandboxSpec, Supervisor, state};

/// The environment variable that gives the guard the directory of its scope.
const SCOPE: &str = "SWARMLAB_SCOPE";

/// A node fails a task whose limit it can't set, so a scope with only some of these controllers isn't used.
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// Returns the command that starts `program` as a guard in a scope of its own, or `None` if it can't have one. The state
/// directory is the command's one missing argument.
pub(crate) fn guard_command(program: &Path, supervisor: &Supervisor, spec: &SandboxSpec) -> Option<Command> {
    // The user owns the scope, so its limits protect against accidents. A budget must hold against untrusted commands.
    let is_wanted = *supervisor == Supervisor::GUARD && spec.budget.is_none() && !state::privileged();
    if !is_wanted || !Path::new(CGROUP).join("cgroup.controllers").exists() {
        return None;
    }

    let runtime_dir = env::var_os("XDG_RUNTIME_DIR")?;
    // Try it first, because a lab must also start where this fails.
    let trial = in_scope(program, &runtime_dir, "check-scope").stdin(Stdio::null()).output().ok()?;
    trial.status.success().then(|| in_scope(program, &runtime_dir, "scope"))
}

/// Returns the command that runs `sandbox-init MODE` in a new scope.
fn in_scope(program: &Path, runtime_dir: &OsStr, mode: &str) -> Command {
    let mut command = Command::new("systemd-run");
    command.args(["--user", "--scope", "--quiet", "--collect", "--description=swarmlab"]);
    command.args(["--property=Delegate=yes", "--property=TasksMax=infinity", "--"]);
    command.arg(program).args(["sandbox-init", mode]).env_clear().env("XDG_RUNTIME_DIR", runtime_dir);
    command
}

/// Returns the directory of this process's cgroup, if it has all the [`CONTROLLERS`].
pub(crate) fn check_scope() -> io::Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let own = groups.lines().find_map(|line| line.strip_prefix("0::/")).ok_or(io::ErrorKind::NotFound)?;
    let scope = Path::new(CGROUP).join(own);

    let available = fs::read_to_string(scope.join("cgroup.controllers"))?;
    match CONTROLLERS.iter().find(|name| !available.split_whitespace().any(|one| one == **name)) {
        Some(name) => Err(io::Error::other(format!("the {name} controller isn't delegated to {}", scope.display()))),
        None => Ok(scope),
    }
}

/// Replaces this process, which `systemd-run` started, with the guard under its usual name. Returns only on failure.
pub(crate) fn exec_guard(dir: &Path) -> io::Result<()> {
    let mut guard = Command::new(env::current_exe()?);
    guard.arg0("swarmlab").args(Supervisor::GUARD.mode).arg(dir);
    Err(guard.env_remove("XDG_RUNTIME_DIR").env(SCOPE, check_scope()?).exec())
}

/// Returns the directory of the guard's scope, if it has one.
pub(crate) fn scope() -> Option<PathBuf> {
    env::var_os(SCOPE).map(PathBuf::from)
}
