//! The modes of `swarmlab verify` that go through chapters at a person's pace.
//!
//! A user has one open lab, so each chapter is rehearsed by a process with a temporary state directory.

use std::fs::Permissions;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use crate::commands::args::ChapterArgs;
use lab_learner::rehearsal::{self, Mode, Tally};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::report::count;
use lab_runner::worker_pool::{self, Jobs};

/// The variable that passes the mode to such a process.
const REHEARSAL: &str = "SWARMLAB_REHEARSAL";

/// The options that choose a mode.
#[derive(Debug, clap::Args)]
#[group(multiple = false, conflicts_with_all = ["checks", "answers", "mutate", "step", "only", "repeat"])]
pub struct PaceArgs {
    /// Instead, wait before every step, which must still go as in the book [default: 30s]
    #[arg(long, value_name = "TIME", num_args = 0..=1, default_missing_value = "30s", value_parser = crate::commands::duration)]
    wait: Option<Duration>,
    /// Instead, stop and start the lab before every step, which must pass at once or after the offered repair
    #[arg(long)]
    resume: bool,
    /// Instead, repeat and skip steps, go back, remove objects, edit files and freeze the lab [default: 1]
    #[arg(long, value_name = "SEED", num_args = 0..=1, default_missing_value = "1")]
    walk: Option<u64>,
    /// Instead, begin at each sitting and read on through the next, which must both go as in the book
    #[arg(long)]
    sittings: bool,
}

impl PaceArgs {
    pub fn mode(&self) -> Option<Mode> {
        let flagged = self.resume.then_some(Mode::Resume).or(self.sittings.then_some(Mode::Sittings));
        self.wait.map(Mode::Wait).or(flagged).or(self.walk.map(Mode::Walk))
    }
}

/// Rehearses one chapter, if [`run`] has started this process for that.
pub fn run_as_child(of: &ChapterArgs) -> Option<Result<ExitCode, CliError>> {
    let mode = serde_json::from_str(&std::env::var(REHEARSAL).ok()?).ok()?;
    let tally = rehearsal::rehearse(&of.chapter, &of.engine, of.labs.path(), mode);
    Some(tally.inspect(|tally| say!("{}", serde_json::json!(tally))).map(|_| ExitCode::SUCCESS))
}

/// Rehearses the chapters side by side, and prints the counts.
pub fn run(content: &Content, chapters: &[String], engine: &str, mode: Mode, jobs: Option<u16>) -> ExitCode {
    // Waiting costs little, but a repair boots a cluster.
    let per_cpu = if matches!(mode, Mode::Wait(_)) { 8 } else { 2 };
    let jobs = Jobs::of(jobs.or_else(|| u16::try_from(per_cpu * worker_pool::cpu_count()).ok()));

    let mut total = Tally::default();
    let mut has_error = false;
    let work = |chapter: &String| rehearse(content, chapter, engine, mode);
    worker_pool::run_parallel(jobs, chapters, work, |chapter, result| match result {
        Ok(tally) => {
            say!("{chapter}: {}", summary(&tally));
            tally.repaired.iter().for_each(|repair| say!("  repaired  {repair}"));
            tally.problems.iter().for_each(|problem| say!("  PROBLEM   {problem}"));
            total.add(tally);
        }
        Err(error) => {
            has_error = true;
            say!("{chapter}: couldn't be verified: {error}");
        }
    });

    if chapters.len() > 1 {
        say!("\nIn total: {}", summary(&total));
    }
    ExitCode::from(if has_error { 2 } else { u8::from(!total.problems.is_empty()) })
}

fn summary(Tally { at_once, repaired, unavailable, edits, problems }: &Tally) -> String {
    let mut parts = vec![format!("{at_once} passed at once"), format!("{} after a repair", repaired.len())];
    parts.extend((*unavailable > 0).then(|| format!("{unavailable} can't run on this machine")));
    parts.extend((*edits > 0).then(|| count(*edits, "file edit")));
    format!("{}; {}", parts.join(", "), count(problems.len(), "problem"))
}

fn rehearse(content: &Content, chapter: &str, engine: &str, mode: Mode) -> Result<Tally, CliError> {
    let failed = CliError::io("cannot start the chapter's process");
    let state = tempfile::Builder::new()
        .prefix("swarmlab-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()
        .map_err(&failed)?;

    let mut command = Command::new("/proc/self/exe");
    command.arg0("swarmlab").args(["verify", "--engine", engine]);
    if let Some(folder) = content.folder() {
        command.arg("--labs").arg(folder);
    }
    command.args(["--", chapter]).env(REHEARSAL, serde_json::json!(mode).to_string());
    command.env("XDG_STATE_HOME", state.path()).env("SWARMLAB_STATE_DIR", state.path());

    let (output, writer) = std::io::pipe().map_err(&failed)?;
    command.stdin(Stdio::null()).stdout(writer.try_clone().map_err(&failed)?).stderr(writer);
    let mut child = command.spawn().map_err(&failed)?;
    drop(command);

    // The last line is the result or the error.
    let mut last = String::new();
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if !line.starts_with('{') {
            eprintln!("{chapter}: {line}");
        }
        last = line;
    }

    child.wait().map_err(&failed)?;
    serde_json::from_str(&last).map_err(|_| CliError::usage(last))
}
