//! Hands a command line that one of our stand-ins doesn't support to the machine's program of the same name.

use std::env;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Replaces this process with the first program called `name` on the `PATH` that isn't a link to swarmlab. Returns if
/// none can be run.
pub fn exec_installed(name: &str, args: &[impl AsRef<OsStr>]) {
    let path = env::var_os("PATH").unwrap_or_default();
    let candidates = env::split_paths(&path).filter(|dir| dir.is_absolute()).map(|dir| dir.join(name));
    for program in candidates.filter(|program| is_another_program(program)) {
        let error = Command::new(&program).arg0(name).args(args).exec();
        eprintln!("{name}: cannot run {}: {error}", program.display());
    }
}

/// Prints an applet's `refusal` of a command line, and how to get the real program.
pub(crate) fn explain(name: &str, refusal: &str) {
    eprintln!("{refusal}\nFor anything else, install {name} on your own machine, and the lab will use it.");
}

fn is_another_program(program: &Path) -> bool {
    let Ok(file) = program.canonicalize() else { return false };
    // Two copies of swarmlab would hand the command back and forth.
    !file.ends_with("swarmlab") && env::current_exe().is_ok_and(|own| own != file)
}
