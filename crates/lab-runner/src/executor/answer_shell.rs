//! The hidden mode `swarmlab answer LINE`, which runs one line of a student's answer on a node, in a shell with
//! resource limits.
//!
//! The limits keep a runaway answer from slowing down the grading of other answers. Security comes from the sandbox,
//! not from these limits. The grader trusts nothing that this program reports, so a student who tampers with the
//! program only breaks their own answer.

use std::ffi::OsString;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use classroom::sheet::annotation;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigHandler, Signal, kill, signal};
use nix::unistd::Pid;

/// The name of the hidden subcommand that runs one line of a student's answer.
pub const MODE: &str = "answer";
/// The flag that unpacks a tar archive from standard input into the working directory.
pub const FILES: &str = "--files";
/// The flag that simulates Ctrl-C after a number of milliseconds: `--interrupt MS LINE`.
pub const INTERRUPT: &str = "--interrupt";
/// The file that holds the number of the current shell. A student may have used several shells on one node; see
/// [`annotation::shell_of`].
const CURRENT_SHELL: &str = "/tmp/.shell-number";
/// The maximum output of one command, in bytes.
pub const MAX_OUTPUT_BYTES: usize = lab::limits::OUTPUT_BYTES;
/// The maximum CPU time of one process, in seconds.
pub const MAX_CPU_SECONDS: u64 = 30;
/// The maximum size of a file that a command writes, in bytes.
pub const MAX_FILE_BYTES: u64 = 256 << 20;
/// The maximum memory of one process, in bytes.
const MAX_MEMORY_BYTES: u64 = 768 << 20;
/// The maximum number of processes and threads in the cluster, including daemons and containers. A few hundred is
/// normal.
const MAX_PROCESSES: u64 = 800;

/// A wrapper script that carries variables, functions, aliases and the working directory over from the previous
/// command, as an interactive shell would.
const SHELL: &str = r#"
_state=/tmp/.shell$2
shopt -s expand_aliases
[ -f "$_state" ] && . "$_state" 2>/dev/null
trap '_code=$?; { declare -p | grep -v "^declare -[A-Za-z]*r"; declare -f; alias; printf "cd %q\n" "$PWD"; } >"$_state" 2>/dev/null; exit $_code' EXIT
eval "$1"
"#;

/// Runs the `swarmlab answer` mode.
pub fn main(args: &[OsString]) -> ExitCode {
    let result = match args {
        [flag] if flag == FILES => tar::Archive::new(std::io::stdin()).unpack(".").map(|()| 0),
        [flag, after, line] if flag == INTERRUPT => {
            run(line, after.to_str().and_then(|after| after.parse().ok()).map(Duration::from_millis))
        }
        [line] => match line.to_str().and_then(annotation::shell_of) {
            Some(number) => std::fs::write(CURRENT_SHELL, number.to_string()).map(|()| 0),
            None => run(line, None),
        },
        _ => Err(std::io::Error::other("this command is internal to swarmlab and isn't meant to be run by hand")),
    };
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("swarmlab {MODE}: {error}");
            ExitCode::from(126)
        }
    }
}

fn run(line: &OsString, interrupt_after: Option<Duration>) -> std::io::Result<u8> {
    for (resource, limit) in [
        (Resource::RLIMIT_NPROC, MAX_PROCESSES),
        (Resource::RLIMIT_DATA, MAX_MEMORY_BYTES),
        (Resource::RLIMIT_CPU, MAX_CPU_SECONDS),
        (Resource::RLIMIT_FSIZE, MAX_FILE_BYTES),
        (Resource::RLIMIT_CORE, 0),
    ] {
        // This call fails if the existing limit is already lower, which is fine.
        let _ = setrlimit(resource, limit, limit);
    }
    // The cluster's daemons take priority over the answer.
    // SAFETY: `nice` takes no pointers and only lowers the priority of this process and its children.
    unsafe { nix::libc::nice(10) };
    let (mut output, writer) = std::io::pipe()?;
    let bash = ["/bin/bash", "/usr/bin/bash", "/sbin/bash"].into_iter().find(|path| Path::new(path).exists());
    let shell = std::fs::read_to_string(CURRENT_SHELL).unwrap_or_else(|_| "1".to_owned());
    let mut command = Command::new(bash.unwrap_or("/bin/sh"));
    match bash {
        Some(_) => command.args(["-c", SHELL, "bash"]).arg(line).arg(shell),
        None => command.arg("-c").arg(line),
    };
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    if let Some(after) = interrupt_after {
        interrupt_at(Instant::now() + after)?;
    }
    let mut child = command.spawn()?;
    // Drop `command` to close its copies of the pipe's write end. Otherwise, reading from the pipe would never reach
    // EOF.
    drop(command);
    let mut bytes = [0u8; 16 << 10];
    let mut written = 0;
    loop {
        let mut fds = [PollFd::new(output.as_fd(), PollFlags::POLLIN)];
        // Poll with a timeout, because a background process may keep the pipe open forever.
        let ready = match poll(&mut fds, PollTimeout::from(50u8)) {
            Err(nix::errno::Errno::EINTR) => continue,
            ready => ready?,
        };
        if ready == 0 {
            if child.try_wait()?.is_some() {
                break;
            }
            continue;
        }
        let count = output.read(&mut bytes)?;
        written += count;
        if count == 0 || std::io::stdout().write_all(&bytes[..count]).is_err() {
            break;
        }
        if written > MAX_OUTPUT_BYTES {
            // The command has printed too much, so kill it. The caller detects this case from the length of the output.
            let _ = child.kill();
            break;
        }
    }
    let _ = std::io::stdout().flush();
    let status = child.wait()?;
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

/// Sends SIGINT to the current process group, as a terminal does on Ctrl-C. The current process catches the signal and
/// keeps running, so that it can forward the interrupted command's output.
fn interrupt_at(deadline: Instant) -> std::io::Result<()> {
    extern "C" fn ignore_signal(_: i32) {}
    // SAFETY: the handler does nothing. A handler is used because a child process would inherit an ignored signal,
    // whereas a handled signal is reset to its default action.
    unsafe { signal(Signal::SIGINT, SigHandler::Handler(ignore_signal)) }?;
    let send_sigint = move || {
        std::thread::sleep(deadline.saturating_duration_since(Instant::now()));
        let _ = kill(Pid::from_raw(0), Signal::SIGINT);
    };
    std::thread::Builder::new().spawn(send_sigint).map(drop)
}
