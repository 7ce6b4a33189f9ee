//! The `lab$` shell on the learner's own machine, where chapters run `swarmlab fault` and `curl`. It has the learner's
//! own privileges and files, so a chapter's commands are only pasted into it, and the learner decides whether to run
//! them.

use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::tab::Work;

/// The environment variable that is set in the workbook's shells.
pub const INSIDE: &str = "SWARMLAB_LEARN";

/// Returns the environment variables for every shell in the workbook.
pub fn environment() -> Vec<(String, String)> {
    let mut env = vec![
        ("TERM".to_owned(), "xterm-256color".to_owned()),
        // Make ncurses draw boxes with Unicode characters instead of the alternate character set.
        ("NCURSES_NO_UTF8_ACS".to_owned(), "1".to_owned()),
    ];
    for name in ["NO_COLOR", "LANG", "LC_ALL"] {
        env.extend(std::env::var(name).ok().map(|value| (name.to_owned(), value)));
    }
    env
}

/// Returns the command that starts the `lab$` shell. `tools` is a directory for programs that chapters use but that may
/// not be installed on the learner's machine.
pub fn shell(tools: &Path) -> Command {
    let bash = find("bash");
    let mut command = Command::new(bash.as_deref().unwrap_or(Path::new("/bin/sh")));
    if bash.is_some() {
        // The learner's `.bashrc` would replace the prompt that the book shows.
        command.arg("--norc");
    }
    command.envs(environment()).env("PS1", "lab$ ").env(INSIDE, "1");
    command.env("PATH", path_with(tools));
    command
}

/// Returns a command that runs `swarmlab COMMAND STEP` with the current executable.
pub fn subcommand(command: &str, step: &str) -> Command {
    let mut exe = Command::new("/proc/self/exe");
    exe.arg0("swarmlab").args([command, step]);
    exe
}

/// Returns a command that runs `swarmlab solve` or `reset` in one of the workbook's terminals.
pub fn work(work: Work, step: &str) -> Command {
    let mut command = subcommand(work.name(), step);
    // The learner has already confirmed in the workbook, and this command can't prompt because it gets no keyboard
    // input.
    command.env(crate::consent::AGREED, "1");
    command.envs(environment()).env(INSIDE, "1");
    command
}

/// Returns a command that runs `swarmlab image pull IMAGES`.
pub fn pull(images: &[String]) -> Command {
    let mut command = subcommand("image", "pull");
    command.arg("--").args(images);
    command
}

fn path_with(tools: &Path) -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    // The shell is still usable without these tools.
    let _ = install_tools(tools);
    let all = std::iter::once(tools.to_owned()).chain(std::env::split_paths(&path));
    std::env::join_paths(all).unwrap_or(path)
}

/// Creates two symlinks to this executable: `swarmlab`, because it may not be on the `PATH`, and `curl`, if the host
/// has no curl.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
fn install_tools(tools: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(tools)?;
    let exe = std::env::current_exe()?;
    let curl = find("curl").is_none_or(|found| found.parent() == Some(tools));
    for name in std::iter::once("swarmlab").chain(curl.then_some("curl")) {
        let link = tools.join(name);
        let _ = std::fs::remove_file(&link);
        symlink(&exe, &link)?;
    }
    Ok(())
}

fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}
