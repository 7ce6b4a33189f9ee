//! A user account as on a stock Linux system: a home directory, and a runtime directory on another file system that is
//! deleted at logout. `SWARMLAB_STATE_DIR` isn't set.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{CommandResult, User, eventually, processes};

/// A user with a home directory and a runtime directory.
pub struct Account {
    /// The user that commands run as.
    pub user: User,
    /// `$HOME`.
    pub home: PathBuf,
    /// The working directory of commands.
    pub cwd: PathBuf,
    /// The value of `$SWARMLAB_STATE_DIR`, for the tests that set this variable.
    pub state_dir: Option<PathBuf>,
    runtime: tempfile::TempDir,
}

impl Account {
    /// Creates an account with an empty home directory.
    pub fn new(user: User) -> Self {
        let home = user.folder("home");
        let runtime = tempfile::Builder::new().prefix("e2e-").tempdir_in("/dev/shm").unwrap();
        chown(runtime.path(), user.uid(), user.uid()).unwrap();
        assert_ne!(home.metadata().unwrap().dev(), runtime.path().metadata().unwrap().dev());
        Self { user, cwd: home.clone(), home, state_dir: None, runtime }
    }

    /// Stops sharing a cache with other tests and earlier runs, which may have saved images or a lab's state in it.
    pub fn use_own_cache(&mut self) {
        let cache = self.home.join(".cache");
        self.user.seed_cache(&cache);
        self.user.env.push(("XDG_CACHE_HOME", cache.into()));
    }

    /// Returns the runtime directory, which holds the sockets. Release 0.1.0 also kept the nodes' disks there.
    pub fn runtime(&self) -> PathBuf {
        self.runtime.path().join("swarmlab")
    }

    /// Returns the persistent directory that holds the nodes' disks.
    pub fn labs(&self) -> PathBuf {
        self.home.join(".local/state/swarmlab/labs")
    }

    /// Creates a directory and its parents for this user.
    pub fn create_dir(&self, dir: &Path) {
        if !dir.exists() {
            self.create_dir(dir.parent().unwrap());
            fs::create_dir(dir).unwrap();
            chown(dir, self.user.uid(), self.user.uid()).unwrap();
        }
    }

    /// Writes a file for this user. A relative path starts at the home directory. Returns the absolute path.
    pub fn write(&self, path: impl AsRef<Path>, contents: impl AsRef<[u8]>) -> PathBuf {
        let path = self.home.join(path);
        self.create_dir(path.parent().unwrap());
        fs::write(&path, contents).unwrap();
        chown(&path, self.user.uid(), self.user.uid()).unwrap();
        path
    }

    /// Builds a `swarmlab ARGS` command.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.user.command(args);
        command.current_dir(&self.cwd).env("HOME", &self.home).env("NO_COLOR", "1");
        command.env("XDG_RUNTIME_DIR", self.runtime.path()).env_remove("XDG_STATE_HOME");
        command.env("SWARMLAB_STATE_DIR", self.state_dir.clone().unwrap_or_default());
        command
    }

    /// Runs a line such as `check web`, which must exit with `code` and print all of `parts`. Returns all its output.
    #[track_caller]
    pub fn expect(&self, line: &str, code: i32, parts: &[&str]) -> String {
        let done = CommandResult::of(self.command(&line.split(' ').collect::<Vec<_>>()).output().unwrap());
        let output = format!("{}{}", done.out, done.err);
        let as_expected = done.code == Some(code) && parts.iter().all(|part| output.contains(part));
        assert!(as_expected, "as {}: {line}: wanted exit code {code} and {parts:?}: {done:?}", self.user.name());
        output
    }

    /// Waits until a shell line on `manager1` succeeds and prints `expected`.
    pub fn expect_on_manager(&self, line: &str, expected: &str) {
        eventually(&format!("as {}: {line}", self.user.name()), || {
            let done =
                CommandResult::of(self.command(&["shell", "manager1", "--", "sh", "-c", line]).output().unwrap());
            if done.code == Some(0) && done.out.trim() == expected { Ok(()) } else { Err(format!("{done:?}")) }
        });
    }

    /// Simulates a logout by deleting the runtime directory's contents, whether or not a lab is running.
    pub fn log_out(&self) {
        fs::remove_dir_all(self.runtime()).unwrap();
    }

    /// Kills this account's labs without giving them a chance to clean up.
    pub fn cut_power(&self) {
        let marker = format!("{}/", self.runtime.path().display());
        eventually("the lab's processes exit", || {
            let left = processes(&marker);
            // The sandbox's init takes all nodes with it at once. If a part of a node died first, its daemon would notice.
            let is_listed = |pid| left.iter().any(|(other, _)| *other == pid);
            for (pid, _) in
                left.iter().filter(|(pid, _)| !super::parent(*pid).and_then(super::parent).is_some_and(is_listed))
            {
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(*pid), nix::sys::signal::Signal::SIGKILL);
            }
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        });
    }
}

/// A test that fails must not leave its lab running.
impl Drop for Account {
    fn drop(&mut self) {
        let _ = self.command(&["stop", "--discard"]).output();
    }
}

/// Returns the sorted names of the directories in `dir`, or none if it doesn't exist.
pub fn subdirectories(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir());
    let mut names: Vec<String> = entries.map(|entry| entry.file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
