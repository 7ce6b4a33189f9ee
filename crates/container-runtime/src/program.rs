//! The command, environment and user of a container process. The process itself is set up in `shim::inside`.

use serde::{Deserialize, Serialize};

use crate::caps::{self, Caps};
use crate::error::Result;
use crate::plan::Plan;
use crate::rootfs::User;

/// The `PATH` to use if the environment doesn't set one.
pub(crate) const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A program to run.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    /// The program's name or path, followed by its arguments.
    pub args: Vec<String>,
    pub env: Vec<String>,
    /// The working directory.
    pub cwd: String,
    pub user: User,
    pub caps: Caps,
    pub no_new_privileges: bool,
    /// Whether to install the default seccomp filter.
    pub seccomp: bool,
    /// Whether to allocate a terminal.
    pub tty: bool,
    /// The terminal size, as rows and columns.
    pub size: Option<(u16, u16)>,
}

/// A process to run in a running container.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ExecSpec {
    pub id: String,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub cwd: Option<String>,
    pub user: Option<String>,
    pub tty: bool,
    pub stdin: bool,
    pub privileged: bool,
    pub size: Option<(u16, u16)>,
}

impl Program {
    /// Returns the container's main program.
    pub(crate) fn for_init(plan: &Plan, user: User) -> Self {
        Self {
            args: plan.args.clone(),
            env: env(&plan.env, &user, plan.tty),
            cwd: plan.cwd.clone(),
            user,
            caps: plan.caps,
            no_new_privileges: plan.no_new_privileges,
            seccomp: !(plan.seccomp_unconfined || plan.privileged),
            tty: plan.tty,
            size: plan.console_size,
        }
    }

    /// Returns the program for an exec instance.
    pub(crate) fn for_exec(plan: &Plan, exec: &ExecSpec, user: User) -> Result<Self> {
        let mut all = plan.env.clone();
        crate::environment::merge(&mut all, &exec.env);
        Ok(Self {
            args: exec.args.clone(),
            env: env(&all, &user, exec.tty),
            cwd: exec.cwd.as_ref().unwrap_or(&plan.cwd).clone(),
            user,
            caps: if exec.privileged { caps::resolve(&[], &[], true)? } else { plan.caps },
            no_new_privileges: plan.no_new_privileges && !exec.privileged,
            seccomp: !(plan.seccomp_unconfined || plan.privileged || exec.privileged),
            tty: exec.tty,
            size: exec.size,
        })
    }

    /// Returns the program's `PATH`.
    pub(crate) fn path(&self) -> &str {
        self.env.iter().rev().find_map(|entry| entry.strip_prefix("PATH=")).unwrap_or(&DEFAULT_PATH[5..])
    }
}

/// Adds Docker's defaults for `PATH`, `HOME` and `TERM`.
fn env(given: &[String], user: &User, tty: bool) -> Vec<String> {
    let mut env = given.to_vec();
    let has = |env: &[String], name: &str| env.iter().any(|e| e.split('=').next() == Some(name));
    if !has(&env, "PATH") {
        env.insert(0, DEFAULT_PATH.into());
    }
    if !has(&env, "HOME") {
        env.push(format!("HOME={}", user.home));
    }
    if tty && !has(&env, "TERM") {
        env.push("TERM=xterm".into());
    }
    env
}
