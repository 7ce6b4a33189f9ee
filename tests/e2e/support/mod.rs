//! Shared helpers for the end-to-end tests: running the binary as a user with isolated state, and waiting for
//! conditions.
#![allow(clippy::unwrap_used)]

mod account;
mod browser;
mod cluster;
mod hub;
mod learner;
mod program;
mod site;
mod terminal;
mod traffic;
mod wait;

pub use account::{Account, subdirectories};
pub use browser::{Browser, Message, Socket};
pub use cluster::{Cluster, CommandResult, words};
pub use hub::{Fault, Hub};
pub use learner::Learner;
pub use program::write_program;
pub use site::Site;
pub use terminal::Terminal;
pub use traffic::{Shares, poll};
pub use wait::{eventually, within};

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex, Weak};

/// The UID of the ordinary user when root runs the tests. It doesn't have to exist in `/etc/passwd`.
const UNPRIVILEGED_UID: u32 = 54_321;

/// Returns the binary under test: `SWARMLAB_BIN` if set, or else the binary that Cargo built. Set `SWARMLAB_BIN` to run
/// the tests as a user who can't read Cargo's target directory.
pub fn binary() -> PathBuf {
    std::env::var_os("SWARMLAB_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_swarmlab").into()).into()
}

/// Returns whether this build can run `swarmlab serve`, and reports a skip if it can't.
pub fn has_web_libraries() -> bool {
    lab_web::check_libraries().inspect_err(|_| test_skip::skip("web-libraries")).is_ok()
}

/// A user that tests run commands as. Each user has a state folder and an executable copy of the swarmlab binary.
pub struct User {
    uid: Option<u32>,
    home: tempfile::TempDir,
    /// Keeps the binary that the one in `home` links to.
    _installed: Arc<tempfile::TempDir>,
    /// Environment variables that override the defaults for every command.
    pub env: Vec<(&'static str, OsString)>,
}

/// Returns the current user and, if that is root, also an ordinary user.
pub fn users() -> Vec<User> {
    let mut users = vec![User::new(None)];
    if nix::unistd::geteuid().is_root() {
        users.push(User::new(Some(UNPRIVILEGED_UID)));
    }
    users
}

/// Returns a directory in `/tmp` with the binary in it. The running tests share one, because the binary is large.
fn install() -> Arc<tempfile::TempDir> {
    static SHARED: Mutex<Weak<tempfile::TempDir>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap();
    if let Some(dir) = shared.upgrade() {
        return dir;
    }

    let dir = Arc::new(tempfile::Builder::new().prefix("e2e-").tempdir_in("/tmp").unwrap());
    let path = dir.path().join("swarmlab");
    let is_public = fs::metadata(binary()).unwrap().permissions().mode() & 0o055 == 0o055;
    if !is_public || fs::hard_link(binary(), &path).is_err() {
        write_program(&path, fs::File::open(binary()).unwrap());
    }

    *shared = Arc::downgrade(&dir);
    dir
}

impl User {
    fn new(uid: Option<u32>) -> Self {
        // Ignore `TMPDIR`, because socket paths must stay short.
        let home = tempfile::Builder::new().prefix("e2e-").tempdir_in("/tmp").unwrap();
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let installed = install();
        fs::hard_link(installed.path().join("swarmlab"), home.path().join("swarmlab")).unwrap();

        let user = Self { uid, home, _installed: installed, env: Vec::new() };
        fs::create_dir(user.state()).unwrap();
        chown(user.state(), uid, uid).unwrap();
        user
    }

    /// Replaces the binary with a new file, as a rebuild does.
    pub fn replace_binary(&self) {
        let next = self.home.path().join("next");
        write_program(&next, fs::File::open(self.binary()).unwrap());
        fs::rename(next, self.binary()).unwrap();
    }

    /// Returns a description of the user for failure messages.
    pub fn name(&self) -> String {
        self.uid.map_or("the caller".into(), |uid| format!("uid {uid}"))
    }

    /// Returns the user's UID, or `None` if this is the user who runs the tests.
    pub fn uid(&self) -> Option<u32> {
        self.uid
    }

    /// Returns the state directory of this user's sandboxes.
    pub fn state(&self) -> PathBuf {
        self.home.path().join("s")
    }

    /// Creates a directory that this user owns, outside the state directory.
    pub fn folder(&self, name: &str) -> PathBuf {
        let folder = self.home.path().join(name);
        fs::create_dir(&folder).unwrap();
        chown(&folder, self.uid, self.uid).unwrap();
        folder
    }

    /// Puts the nodes' binary into a new cache directory, if another test has made it. Writing a copy for every test would
    /// keep the disk busy.
    pub fn seed_cache(&self, cache: &Path) {
        let own = cache.join("swarmlab");
        fs::create_dir_all(&own).unwrap();
        [cache, &own].iter().for_each(|dir| chown(dir, self.uid, self.uid).unwrap());

        for entry in fs::read_dir(self.shared_cache().join("swarmlab")).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with("node-") {
                let _ = fs::hard_link(entry.path(), own.join(entry.file_name()));
            }
        }
    }

    /// Returns the cache directory that all tests of this user share, so that it's filled once per build.
    fn shared_cache(&self) -> PathBuf {
        let cache =
            Path::new("/tmp").join(format!("e2e-cache-{}", self.uid.unwrap_or(nix::unistd::geteuid().as_raw())));
        if fs::create_dir(&cache).is_ok() {
            chown(&cache, self.uid, self.uid).unwrap();
        }
        cache
    }

    fn binary(&self) -> PathBuf {
        self.home.path().join("swarmlab")
    }

    /// Builds a `swarmlab ARGS` command.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(self.binary());
        command.args(args).env("SWARMLAB_STATE_DIR", self.state()).stdin(Stdio::null()).current_dir("/");
        // No test may contact a public registry.
        command.env("SWARMLAB_OFFLINE", "1").env("XDG_CONFIG_HOME", "/nonexistent");
        command.env("XDG_CACHE_HOME", self.shared_cache());
        if let Some(uid) = self.uid {
            command.uid(uid).gid(uid);
        }
        command.envs(self.env.iter().cloned());
        command
    }

    /// Runs `swarmlab ARGS` to completion.
    pub fn run(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    /// Runs `swarmlab ARGS`, which must succeed, and returns its standard output.
    pub fn ok(&self, args: &[&str]) -> String {
        let output = self.run(args);
        assert!(
            output.status.success(),
            "as {}: swarmlab {}: {}\n{}{}",
            self.name(),
            args.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a shell line on a node of the cluster `c`, and returns its standard output.
    pub fn sh(&self, node: &str, line: &str) -> String {
        self.ok(&["cluster", "exec", "c", node, "sh", "-c", line])
    }

    /// Returns the mounts, directories, cgroups and processes that belong to this user's sandboxes.
    pub fn traces(&self) -> Vec<String> {
        let state = self.state();
        let marker = state.to_str().unwrap();
        let mut found: Vec<String> = fs::read_to_string("/proc/thread-self/mountinfo")
            .unwrap()
            .lines()
            .filter(|line| line.contains(marker))
            .map(str::to_owned)
            .collect();
        for entry in fs::read_dir(&state).unwrap().flatten() {
            if entry.path().is_dir() {
                found.push(entry.path().display().to_string());
            }
        }
        found.extend(cgroups(&state));
        found.extend(self.processes().iter().map(|(pid, line)| format!("process {pid}: {line}")));
        found
    }

    /// Returns the PID and command line of each process whose command line contains this user's directory.
    pub fn processes(&self) -> Vec<(i32, String)> {
        processes(self.home.path().to_str().unwrap())
    }
}

/// Returns the cgroups of the cluster `c` in this state directory. Their names end with a hash of the path, which
/// distinguishes them from those of other tests.
fn cgroups(state: &Path) -> Vec<String> {
    let mut hash: u32 = 0x811c_9dc5;
    for byte in state.join("c").to_str().unwrap().bytes() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    let wanted = format!("swarmlab-c-{hash:08x}");
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::from("/sys/fs/cgroup")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if entry.file_name().to_str() == Some(&wanted) {
                found.push(entry.path().display().to_string());
            } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(entry.path());
            }
        }
    }
    found
}

/// Returns the processes whose command line contains `text`.
pub fn processes(text: &str) -> Vec<(i32, String)> {
    fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| {
            let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
            let line = fs::read(entry.path().join("cmdline")).ok()?;
            let line = String::from_utf8_lossy(&line).replace('\0', " ");
            (line.contains(text) && pid != i32::try_from(std::process::id()).ok()?).then_some((pid, line))
        })
        .collect()
}

/// Returns the PID of a process's parent.
pub fn parent(pid: i32) -> Option<i32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}
