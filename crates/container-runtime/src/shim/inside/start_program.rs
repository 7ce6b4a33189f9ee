//! Finds and executes a container's program. The error messages match Docker's.

use std::convert::Infallible;
use std::ffi::CString;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::SigSet;
use nix::unistd::execve;

use crate::error::{Error, Kind, Result};
use crate::program::Program;

/// Replaces the current process with the program. Returns only on failure.
pub(super) fn exec_program(program: &Program, path: &CString) -> Result<Infallible> {
    super::die_with_shim();
    // Reset the signal state, so that the program doesn't inherit the shim's blocked signals, Rust's ignored SIGPIPE,
    // or anything that the daemon inherited.
    let _ = SigSet::all().thread_unblock();
    default_signals();
    let texts = |all: &[String]| -> Vec<CString> { all.iter().filter_map(|text| CString::new(&**text).ok()).collect() };
    let Err(errno) = execve(path, &texts(&program.args), &texts(&program.env));
    Err(exec_error(program.args.first().map_or("", |name| name), errno))
}

// Resets all signals to their default action. This includes the two signals that the C library reserves, because a
// parent process may have set them to be ignored. The C library refuses to change those two, so this uses the raw
// system call.
fn default_signals() {
    let default_action = [0usize; 4];
    for n in 1..=64 {
        // SAFETY: the kernel reads a four-word `sigaction`, and all zeros means the default action. The mask is eight
        // bytes. The call fails harmlessly for signals that can't be changed.
        unsafe {
            libc::syscall(libc::SYS_rt_sigaction, n, default_action.as_ptr(), std::ptr::null_mut::<usize>(), 8);
        }
    }
}

/// Searches `PATH` for the program, as a shell would. Call this after switching to the program's user and working
/// directory.
pub(super) fn find(program: &Program) -> Result<CString> {
    let name = program.args.first().map_or("", |name| name);
    let path = if name.contains('/') { check_explicit_path(name)? } else { search_path(name, program.path())? };
    CString::new(path.into_os_string().into_vec()).map_err(|_| exec_error(name, Errno::ENOENT))
}

fn check_explicit_path(name: &str) -> Result<PathBuf> {
    match check(Path::new(name)) {
        Ok(()) => Ok(name.into()),
        Err(Errno::ENOENT) => {
            let message = format!("exec: \"{name}\": stat {name}: no such file or directory");
            Err(Error::new(Kind::CommandNotFound, message))
        }
        Err(other) => Err(exec_error(name, other)),
    }
}

fn search_path(name: &str, folders: &str) -> Result<PathBuf> {
    let mut denied = false;
    for folder in folders.split(':').filter(|_| !name.is_empty()) {
        let path = Path::new(if folder.is_empty() { "." } else { folder }).join(name);
        match check(&path) {
            Ok(()) => return Ok(path),
            Err(errno) => denied |= errno == Errno::EACCES,
        }
    }
    if denied {
        return Err(exec_error(name, Errno::EACCES));
    }
    Err(Error::new(Kind::CommandNotFound, format!("exec: \"{name}\": executable file not found in $PATH")))
}

fn check(path: &Path) -> std::result::Result<(), Errno> {
    let meta =
        std::fs::metadata(path).map_err(|error| Errno::from_raw(error.raw_os_error().unwrap_or(libc::ENOENT)))?;
    match (meta.is_dir(), meta.permissions().mode() & 0o111) {
        (true, _) => Err(Errno::EISDIR),
        (false, 0) => Err(Errno::EACCES),
        (false, _) => Ok(()),
    }
}

fn exec_error(name: &str, errno: Errno) -> Error {
    let kind = match errno {
        Errno::ENOENT | Errno::ENOTDIR => Kind::CommandNotFound,
        _ => Kind::CommandNotExecutable,
    };
    Error::new(kind, format!("exec: \"{name}\": {}", errno_text(errno)))
}

/// Returns Go's description of an errno, which is what Docker shows.
pub(super) fn errno_text(errno: Errno) -> &'static str {
    match errno {
        Errno::ENOENT => "no such file or directory",
        Errno::ENOTDIR => "not a directory",
        Errno::ENOEXEC => "exec format error",
        Errno::EACCES => "permission denied",
        Errno::EISDIR => "is a directory",
        other => other.desc(),
    }
}
