//! Runs the Docker CLI against the fake engine.

use crate::Line;
use crate::fake::{Engine, Requests};
use crate::outcome::Outcome;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The number of clients to run concurrently.
const CONCURRENCY: usize = 2;

/// The path of the Docker CLI.
pub struct Docker(PathBuf);

impl Docker {
    /// Finds the installed Docker CLI. Only versions 28.2 and 28.3 are accepted, because this crate reproduces the
    /// messages of those versions.
    pub fn find() -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let program =
            std::env::split_paths(&path).map(|directory| directory.join("docker")).find(|path| path.is_file());
        test_skip::require_docker_cli().then_some(program).flatten().map(Self)
    }

    /// Runs each command line and returns the outcomes.
    pub fn run_all(&self, engine: &Engine, lines: &[&str]) -> Result<Vec<Outcome>, String> {
        let folder = tempfile::Builder::new().prefix("swarmlab-requests-").tempdir().map_err(|e| e.to_string())?;
        let part = lines.len().div_ceil(CONCURRENCY).max(1);

        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for (at, lines) in lines.chunks(part).enumerate() {
                let socket = folder.path().join(format!("socket-{at}"));
                threads.push(scope.spawn(move || self.run_in_order(engine, lines, &socket)));
            }

            let mut out = Vec::new();
            for thread in threads {
                out.extend(thread.join().map_err(|_| "a client panicked")??);
            }
            Ok(out)
        })
    }

    fn run_in_order(&self, engine: &Engine, lines: &[&str], socket: &Path) -> Result<Vec<Outcome>, String> {
        let requests = Requests::default();
        engine.listen(socket, &requests)?;
        lines.iter().map(|line| self.run(line, socket, &requests)).collect()
    }

    /// Returns the help page of a command.
    pub fn help(&self, command: &str) -> Result<String, String> {
        let output = Command::new(&self.0)
            .args(command.split(' '))
            .arg("--help")
            // Docker's CLI would ask this machine's daemon which flags to hide.
            .env("DOCKER_HOST", "unix:///nonexistent/docker.sock")
            .output()
            .map_err(|e| format!("docker {command} --help: {e}"))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn run(&self, line: &str, socket: &Path, requests: &Requests) -> Result<Outcome, String> {
        let failed = |e: std::io::Error| format!("docker {line}: {e}");
        let line = Line::parse(line)?;
        // Select the canned responses for this line, and start with no recorded requests.
        requests.take(&line.variant);

        let mut child = Command::new(&self.0)
            .args(&line.words)
            .env_clear()
            .env("DOCKER_HOST", format!("unix://{}", socket.display()))
            .env("DOCKER_CONFIG", socket.with_file_name("config"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(failed)?;
        if let Some(mut stdin) = child.stdin.take() {
            // Ignore write errors, because a client that doesn't read its input may have exited already.
            let _ = stdin.write_all(line.input.as_bytes());
        }

        let output = child.wait_with_output().map_err(failed)?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let code = output.status.code().map_or(-1, i64::from);
        Ok(line.outcome(code, text(&output.stdout), text(&output.stderr), &requests.take("")))
    }
}
