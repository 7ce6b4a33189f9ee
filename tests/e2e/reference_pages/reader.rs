//! A reader of the book: an ordinary user who types commands into a shell.

use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::server::Server;
use crate::support::{Account, CommandResult, users};

/// An account that has `swarmlab` and `docker` on its `PATH`, and no settings.
pub struct Reader {
    /// The reader's account.
    pub account: Account,
    bin: PathBuf,
}

impl Reader {
    /// Creates a reader who isn't root.
    pub fn new() -> Self {
        let account = Account::new(users().pop().unwrap());
        let bin = account.user.folder("bin");
        for name in ["swarmlab", "docker"] {
            symlink(account.command(&[]).get_program(), bin.join(name)).unwrap();
        }
        Self { account, bin }
    }

    /// Runs the lines in order. Each must succeed.
    pub fn follow(&mut self, lines: Vec<String>) {
        for line in lines {
            self.run(&line);
        }
    }

    /// Runs a line that must succeed, and returns its output. The effects of `cd` and `export DOCKER_HOST` last.
    pub fn run(&mut self, line: &str) -> String {
        if let Some(dir) = line.strip_prefix("cd ") {
            self.account.cwd = self.account.cwd.join(dir).canonicalize().unwrap();
            return String::new();
        }
        if let Some(host) = line.strip_prefix("export DOCKER_HOST=") {
            self.account.user.env.push(("DOCKER_HOST", host.trim().into()));
            return String::new();
        }

        let done = CommandResult::of(self.command(line).output().unwrap());
        assert!(done.code == Some(0), "{line}: exit code {:?}\n{}{}", done.code, done.out, done.err);
        done.out
    }

    /// Starts a line that runs until Ctrl-C, and waits until it prints `ready`.
    pub fn start(&self, line: &str, ready: &str) -> Server {
        Server::start(self.command(line), ready)
    }

    /// Starts the playground `play`, and points `docker` at its first manager.
    pub fn use_playground(&mut self, flags: &str) {
        self.run(&format!("swarmlab cluster up play {flags}"));
        let export = self.run("swarmlab cluster env play");
        self.run(export.lines().next().unwrap());
    }

    /// Builds the command for a line. One that starts with `sudo` needs a test that runs as root.
    fn command(&self, line: &str) -> Command {
        let as_root = line.strip_prefix("sudo ");
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("exec {}", as_root.unwrap_or(line)));
        shell.current_dir(&self.account.cwd).stdin(Stdio::null()).env_clear();

        let swarmlab = self.account.command(&[]);
        shell.envs(swarmlab.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shell.env("PATH", format!("{}:{}", self.bin.display(), std::env::var("PATH").unwrap()));

        // Imitate `sudo`: stay root, with a separate home directory and the reader's IDs in the environment.
        if as_root.is_some() {
            let uid = self.account.user.uid().unwrap().to_string();
            let home = self.account.home.with_file_name("root");
            std::fs::create_dir_all(&home).unwrap();
            shell.env("SUDO_UID", &uid).env("SUDO_GID", &uid);
            shell.env("HOME", &home).env("XDG_RUNTIME_DIR", &home).env_remove("XDG_CACHE_HOME");
        } else if let Some(uid) = self.account.user.uid() {
            shell.uid(uid).gid(uid);
        }
        shell
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.command("swarmlab cluster down play").output();
    }
}
