//! Times a learner's commands.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use super::{BenchResult, SWARMLAB};

/// Runs `swarmlab ARGS` with this home directory and returns the elapsed seconds.
pub fn swarmlab(home: &Path, args: &[&str]) -> BenchResult<f64> {
    exiting_with(&[0], home, args)
}

/// Like [`swarmlab`], for a command that must exit with one of these codes.
pub fn exiting_with(codes: &[i32], home: &Path, args: &[&str]) -> BenchResult<f64> {
    let mut command = Command::new(&*SWARMLAB);
    command.args(args).current_dir(home).stdin(Stdio::null()).env("HOME", home).env("XDG_RUNTIME_DIR", home);
    let began = Instant::now();
    let output = command.env_remove("XDG_STATE_HOME").env_remove("XDG_CACHE_HOME").output()?;
    if !output.status.code().is_some_and(|code| codes.contains(&code)) {
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        return Err(format!("swarmlab {}: {text}", args.join(" ")).into());
    }
    Ok(began.elapsed().as_secs_f64())
}
