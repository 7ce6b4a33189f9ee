//! What runs in a node for an answer: `swarmlab answer LINE` is a shell of the kind that students type in, with bounds.
//!
//! The bounds keep an answer that runs wild from slowing down its neighbours; they are not what keeps it inside, which is the
//! sandbox's. Whoever breaks this program breaks their own answer only: nothing that it says is believed.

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

/// The hidden mode's name.
pub const MODE: &str = "answer";
/// Asks it to unpack a tar archive from its input into the folder where commands run.
pub const FILES: &str = "--files";
/// Asks it to press Ctrl-C after so many milliseconds: `--interrupt MS LINE`.
pub const INTERRUPT: &str = "--interrupt";
/// Holds the number of the current shell, see [`annotation::shell_of`].
const CURRENT_SHELL: &str = "/tmp/.shell-number";
/// Bytes that one command may print.
pub const MOST_OUTPUT: usize = lab::limits::OUTPUT_BYTES;
/// Seconds that one process may compute.
pub const MOST_SECONDS: u64 = 30;
/// Bytes of one file that a command may write.
pub const MOST_FILE: u64 = 256 << 20;
/// Bytes of memory of one process.
const MOST_MEMORY: u64 = 768 << 20;
/// Processes and threads of the whole cluster, its daemons and containers included: an honest one has some hundred.
const MOST_PROCESSES: u64 = 800;

/// Variables, functions, aliases and the folder are those of the shell before, as in the terminal where it was typed.
const SHELL: &str = r#"
_state=/tmp/.shell$2
shopt -s expand_aliases
[ -f "$_state" ] && . "$_state" 2>/dev/null
trap '_code=$?; { declare -p | grep -v "^declare -[A-Za-z]*r"; declare -f; alias; printf "cd %q\n" "$PWD"; } >"$_state" 2>/dev/null; exit $_code' EXIT
eval "$1"
"#;

/// The mode `swarmlab answer LINE`.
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
        _ => Err(std::io::Error::other("it is started by swarmlab itself")),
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
    for (what, most) in [
        (Resource::RLIMIT_NPROC, MOST_PROCESSES),
        (Resource::RLIMIT_DATA, MOST_MEMORY),
        (Resource::RLIMIT_CPU, MOST_SECONDS),
        (Resource::RLIMIT_FSIZE, MOST_FILE),
        (Resource::RLIMIT_CORE, 0),
    ] {
        // one that is lower already stays
        let _ = setrlimit(what, most, most);
    }
    // the cluster's daemons come first, whatever an answer does
    // SAFETY: a plain number; it only makes this process and its children wait longer.
    unsafe { nix::libc::nice(10) };
    let (mut output, ours) = std::io::pipe()?;
    let bash = ["/bin/bash", "/usr/bin/bash"].into_iter().find(|path| Path::new(path).exists());
    let shell = std::fs::read_to_string(CURRENT_SHELL).unwrap_or_else(|_| "1".to_owned());
    let mut command = Command::new(bash.unwrap_or("/bin/sh"));
    match bash {
        Some(_) => command.args(["-c", SHELL, "bash"]).arg(line).arg(shell),
        None => command.arg("-c").arg(line),
    };
    command.stdin(Stdio::null()).stdout(ours.try_clone()?).stderr(ours);
    if let Some(after) = interrupt_after {
        interrupt_at(Instant::now() + after)?;
    }
    let mut child = command.spawn()?;
    // the command holds the writing ends: with them open here, reading would never end
    drop(command);
    let mut bytes = [0u8; 16 << 10];
    let mut told = 0;
    loop {
        let mut fds = [PollFd::new(output.as_fd(), PollFlags::POLLIN)];
        // what was left in the background may hold the output open for ever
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
        told += count;
        if count == 0 || std::io::stdout().write_all(&bytes[..count]).is_err() {
            break;
        }
        if told > MOST_OUTPUT {
            // whoever reads sees by the length why it ended
            let _ = child.kill();
            break;
        }
    }
    let _ = std::io::stdout().flush();
    let status = child.wait()?;
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

/// Sends SIGINT to this process group, as a terminal does on Ctrl-C. This process survives it to pass the output on.
fn interrupt_at(moment: Instant) -> std::io::Result<()> {
    extern "C" fn survive(_: i32) {}
    // SAFETY: the handler does nothing. Unlike an ignored signal, a handled one is reset for the child.
    unsafe { signal(Signal::SIGINT, SigHandler::Handler(survive)) }?;
    let press = move || {
        std::thread::sleep(moment.saturating_duration_since(Instant::now()));
        let _ = kill(Pid::from_raw(0), Signal::SIGINT);
    };
    std::thread::Builder::new().spawn(press).map(drop)
}
