//! Crash recovery tests. The daemon is repeatedly killed at random moments. Every acknowledged change must survive, and
//! an interrupted create or remove must be atomic. State written by an earlier version must also load.
//!
//! One binary acts as the test, the daemon (`restarts daemon DIR SEED`), the shims and the containers' programs. Set
//! `KILLS=500` to change the number of kills, and `SEED=...` to reuse the seed of a failed run.

#![allow(clippy::unwrap_used, missing_docs)]

mod daemon;
mod migration;
mod model;

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::time::Duration;

use model::Model;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

/// How many times the daemon is killed by default. The number is small enough for the regular test suite.
const KILLS: u64 = 40;

/// Chooses this process's role from its name and arguments: a container's program, a shim, the daemon or the test.
fn main() -> ExitCode {
    let called_as = std::env::args().next().and_then(|arg0| arg0.rsplit('/').next().map(str::to_owned));
    if let Some(name) = called_as.filter(|name| lab_programs::APPLETS.contains(&name.as_str())) {
        return lab_programs::main(std::iter::once(name).chain(std::env::args().skip(1)));
    }

    let mut args = std::env::args().skip(1);
    match args.next().as_deref() {
        Some("shim") => container_runtime::shim::main(args),
        Some("lab-image") => lab_programs::main(args),
        Some("daemon") => daemon::main(&args.collect::<Vec<_>>()),
        Some("inside") => run_tests(),
        _ => rerun_in_new_namespaces(),
    }
}

/// Runs the tests in separate namespaces, so that they don't affect the machine and leave nothing behind.
fn rerun_in_new_namespaces() -> ExitCode {
    if !(test_skip::is_selected() && test_skip::require_root() && test_skip::require(test_skip::Capability::Ptrace)) {
        return ExitCode::SUCCESS;
    }
    let Some(temporary) = test_skip::dir_for_layers() else { return ExitCode::SUCCESS };
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS).unwrap();
    let done = Command::new("/proc/self/exe").arg("inside").env("TMPDIR", temporary).status().unwrap();
    if done.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_tests() -> ExitCode {
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
    mount(Some("proc"), "/proc", Some("proc"), MsFlags::empty(), None::<&str>).unwrap();

    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seed = number("SEED").unwrap_or_else(|| container_runtime::now_nanos().unsigned_abs());
    println!("SEED={seed}");
    migration::legacy_two_file_record_is_migrated();
    killed_daemon_leaves_no_lost_or_partial_containers(seed, number("KILLS").unwrap_or(KILLS));
    ExitCode::SUCCESS
}

fn killed_daemon_leaves_no_lost_or_partial_containers(seed: u64, kills: u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut random = Random(seed | 1);
    let mut model = Model::default();

    for _ in 0..kills {
        // A seed of 0 would tell the daemon to remove all containers.
        let nonzero_seed = 1 + random.below(u64::MAX - 1);
        let (mut child, stdout) = start(dir.path(), nonzero_seed);
        let mut lines = stdout.lines().map_while(Result::ok);
        model.found(lines.by_ref().take_while(|line| line != "ready"));

        // A sleep is deliberate here, because the kill must happen at an arbitrary moment.
        std::thread::sleep(Duration::from_micros(random.below(120_000)));
        child.kill().unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(nix::libc::SIGKILL), "the daemon exited before it was killed");
        lines.for_each(|line| model.apply(&line));
    }
    println!("killed {kills} times: {model}");

    assert_last_daemon_removes_everything(dir.path(), &mut model);
}

fn assert_last_daemon_removes_everything(dir: &Path, model: &mut Model) {
    let (mut child, stdout) = start(dir, 0);
    let mut lines = stdout.lines().map_while(Result::ok);
    model.found(lines.by_ref().take_while(|line| line != "ready"));
    assert_eq!(lines.last().as_deref(), Some("all removed"));
    assert!(child.wait().unwrap().success());
    assert_eq!(std::fs::read_dir(dir.join("containers")).unwrap().count(), 0);
}

/// Starts a daemon. If `seed` is 0, the daemon removes all containers and exits.
fn start(dir: &Path, seed: u64) -> (Child, BufReader<ChildStdout>) {
    let mut command = Command::new("/proc/self/exe");
    command.args(["daemon".as_ref(), dir.as_os_str(), seed.to_string().as_ref()]);
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap());
    (child, lines)
}

/// A deterministic pseudo-random number generator (xorshift).
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }
}
