//! `lab$`: a shell on the learner's own machine, where chapters say `swarmlab fault` and `curl`. It is the learner's own,
//! with their rights and files; a chapter's commands are put in there, and the learner runs them.

use std::ffi::OsString;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::tab::Work;

/// Set in shells that the workbook shows.
pub const INSIDE: &str = "SWARMLAB_LEARN";

/// The variables of every shell that the workbook shows.
pub fn environment() -> Vec<(String, String)> {
    let mut env = vec![
        ("TERM".to_owned(), "xterm-256color".to_owned()),
        // lines of boxes as characters, not by switching the alphabet
        ("NCURSES_NO_UTF8_ACS".to_owned(), "1".to_owned()),
    ];
    for name in ["NO_COLOR", "LANG", "LC_ALL"] {
        env.extend(std::env::var(name).ok().map(|value| (name.to_owned(), value)));
    }
    env
}

/// The shell. `tools` is a folder for what chapters use and this machine may not have.
pub fn shell(tools: &Path) -> Command {
    let bash = find("bash");
    let mut command = Command::new(bash.as_deref().unwrap_or(Path::new("/bin/sh")));
    if bash.is_some() {
        // its prompt would not be the book's
        command.arg("--norc");
    }
    command.envs(environment()).env("PS1", "lab$ ").env(INSIDE, "1");
    command.env("PATH", path_with(tools));
    command
}

/// `swarmlab COMMAND STEP`, by this very program.
pub fn own(command: &str, step: &str) -> Command {
    let mut own = Command::new("/proc/self/exe");
    own.arg0("swarmlab").args([command, step]);
    own
}

/// The same for a terminal that the workbook shows.
pub fn work(work: Work, step: &str) -> Command {
    let mut command = own(work.name(), step);
    // the learner was asked here already, and the keys do not reach this command
    command.env(crate::consent::AGREED, "1");
    command.envs(environment()).env(INSIDE, "1");
    command
}

fn path_with(tools: &Path) -> OsString {
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    // without the folder the shell is still one
    let _ = equip(tools);
    let all = std::iter::once(tools.to_owned()).chain(std::env::split_paths(&path));
    std::env::join_paths(all).unwrap_or(path)
}

/// Links to this program: `swarmlab`, which need not be installed, and a `curl` where there is none.
fn equip(tools: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(tools)?;
    let own = std::env::current_exe()?;
    let curl = find("curl").is_none_or(|found| found.parent() == Some(tools));
    for name in std::iter::once("swarmlab").chain(curl.then_some("curl")) {
        let link = tools.join(name);
        let _ = std::fs::remove_file(&link);
        symlink(&own, &link)?;
    }
    Ok(())
}

fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}
