//! Runs the learner's commands on a lab that the test defines.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use super::{CommandResult, User, eventually, users};

/// A learner with a home directory that contains one lab.
pub struct Learner {
    /// The user that commands run as.
    pub user: User,
    /// The home directory, which contains the book and the labs.
    pub home: PathBuf,
    /// A free port, which replaces `PORT` in the lab's files.
    pub port: u16,
}

impl Learner {
    /// Creates a learner for each user, with this lab as chapter 7.
    pub fn all(chapter: &str, lab: &str) -> impl Iterator<Item = Self> {
        users().into_iter().map(move |user| {
            let home = user.folder("home");
            user.seed_cache(&home.join(".cache"));
            let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            let learner = Self { user, home, port };
            for (name, text) in
                [("book/src/chapter-7.md", chapter), ("book/src/SUMMARY.md", ""), ("labs/chapter-7/lab.toml", lab)]
            {
                let path = learner.home.join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text.replace("PORT", &port.to_string())).unwrap();
            }
            learner
        })
    }

    /// Builds a `swarmlab ARGS` command.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = self.user.command(args);
        command.current_dir(&self.home).env("HOME", &self.home).env("NO_COLOR", "1");
        // Unset `XDG_CACHE_HOME`, so that each learner has a separate cache. With a shared cache, a lab could start
        // from a snapshot that another test saved.
        command.env_remove("XDG_STATE_HOME").env_remove("XDG_RUNTIME_DIR").env_remove("XDG_CACHE_HOME");
        command
    }

    /// Runs `swarmlab` with arguments such as `check scale`. It must exit with `code`. Returns all its output.
    pub fn says(&self, line: &str, code: i32) -> String {
        let args: Vec<&str> = line.split(' ').collect();
        let done = CommandResult::of(self.command(&args).output().unwrap());
        assert_eq!(done.code, Some(code), "as {}: {line}: {done:?}", self.user.name());
        done.out + &done.err
    }

    /// Runs a `docker` command such as `node ls` against the first manager, and returns its trimmed standard output.
    pub fn docker(&self, line: &str) -> String {
        let mut args = vec!["docker"];
        args.extend(line.split(' '));
        let socket = self.user.state().join("lab-chapter-7/nodes/manager1/docker.sock");
        let mut command = self.command(&args);
        let done =
            CommandResult::of(command.env("DOCKER_HOST", format!("unix://{}", socket.display())).output().unwrap());
        assert_eq!(done.code, Some(0), "as {}: {line}: {done:?}", self.user.name());
        done.out.trim().to_owned()
    }

    /// Runs a shell line on a node, and returns its standard output.
    pub fn sh(&self, node: &str, line: &str) -> String {
        let done = CommandResult::of(self.command(&["shell", node, "--", "sh", "-c", line]).output().unwrap());
        assert_eq!(done.code, Some(0), "as {}: {line}: {done:?}", self.user.name());
        done.out
    }

    /// Returns a step's state, as reported by `swarmlab status`.
    pub fn state(&self, step: &str) -> String {
        let status: Value = serde_json::from_str(&self.says("status --format json", 0)).unwrap();
        let steps = status["steps"].as_array().unwrap();
        steps.iter().find(|found| found["id"] == step).unwrap()["state"].as_str().unwrap().to_owned()
    }

    /// Waits until none of the lab's mounts, directories, cgroups or processes remain.
    pub fn leaves_nothing(&self) {
        eventually(&format!("as {}: nothing is left", self.user.name()), || match self.user.traces() {
            left if left.is_empty() => Ok(()),
            left => Err(left.join("\n")),
        });
    }
}

/// A lab outlives the command that started it, so it would keep running after its test.
impl Drop for Learner {
    fn drop(&mut self) {
        let _ = self.command(&["stop", "--discard"]).output();
    }
}
