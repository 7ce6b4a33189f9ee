//! The hidden mode `swarmlab answer LINE`, which runs one line of a student's answer on a node, in a shell with
//! a pseudo-terminal and resource limits.
//!
//! The limits keep a runaway answer from slowing down the grading of other answers. Security comes from the sandbox,
//! not from these limits. The grader trusts nothing that this program reports, so a student who tampers with the
//! program only breaks their own answer.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};

use classroom::sheet::annotation;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::pty::{Winsize, openpty};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigHandler, Signal, kill, signal};
use nix::sys::termios;
use nix::unistd::Pid;

use super::typist::{Screen, Stroke, Strokes};

/// The name of the hidden subcommand that runs one line of a student's answer.
pub const MODE: &str = "answer";
/// The flag that unpacks a tar archive from standard input into the working directory.
pub const FILES: &str = "--files";
/// The flag that exits with 0 if no earlier command has left a process running on the node.
pub const AT_REST: &str = "--at-rest";
/// The flag that types into the command: `--keys JSON LINE`.
pub const KEYS: &str = "--keys";
/// A shell command that makes the following lines start in new shells.
pub const FORGET_SHELLS: &str = "rm -f /tmp/.shell-number /tmp/.shell[0-9]*";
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
/// How long a command may be silent before it's told that no input will come.
const INPUT_WAIT: Duration = Duration::from_secs(1);
const ERASE_LINE: &str = "\x1b[2K";

/// A wrapper script that carries variables, functions, aliases and the working directory over from the previous
/// command, as an interactive shell would. Pagers write to a pipe, where they don't wait for a key.
const SHELL: &str = r#"
_state=/tmp/.shell$2
shopt -s expand_aliases
export PAGER=cat
less() { command less "$@" | cat; }
more() { command more "$@" | cat; }
[ -f "$_state" ] && . "$_state" 2>/dev/null
trap '_code=$?; { declare -p | grep -v "^declare -[A-Za-z]*r"; declare -f; alias; printf "cd %q\n" "$PWD"; } >"$_state" 2>/dev/null; exit $_code' EXIT
eval "$1"
"#;

/// Runs the `swarmlab answer` mode.
#[allow(clippy::disallowed_methods, reason = "runs in a replay's throwaway node")]
pub fn main(args: &[OsString]) -> ExitCode {
    let result = match args {
        [flag] if flag == FILES => tar::Archive::new(std::io::stdin()).unpack(".").map(|()| 0),
        [flag] if flag == AT_REST => has_other_processes().map(u8::from),
        [flag, json, line] if flag == KEYS => {
            run(line, serde_json::from_slice(json.as_encoded_bytes()).unwrap_or_default())
        }
        [line] => match line.to_str().and_then(annotation::shell_of) {
            Some(number) => std::fs::write(CURRENT_SHELL, number.to_string()).map(|()| 0),
            None => run(line, Strokes::new()),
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

/// Runs a line in a shell on a new terminal, and returns the shell's exit code.
fn run(line: &OsString, strokes: Strokes) -> std::io::Result<u8> {
    limit_resources();

    let mut terminal = Terminal::open()?;
    let mut command = shell_command(line);
    command.stdin(terminal.slave.try_clone()?).stdout(terminal.slave.try_clone()?).stderr(terminal.slave.try_clone()?);
    survive_interrupts()?;

    let mut child = command.spawn()?;
    converse(&mut terminal, &mut child, strokes)?;
    let _ = std::io::stdout().flush();

    let status = child.wait()?;
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

/// Returns whether the node that this runs on has processes besides its init and its containers. Its daemon isn't visible.
fn has_other_processes() -> std::io::Result<bool> {
    let own_depth = namespace_depth(Path::new("/proc/self"));
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<u32>() else { continue };

        // A process that has just ended may have left a child that this listing misses.
        let is_in_container = namespace_depth(&entry.path()) > own_depth;
        if pid != 1 && pid != std::process::id() && !is_in_container {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the number of PID namespaces that a process is in, or `None` if it has ended.
fn namespace_depth(process: &Path) -> Option<usize> {
    let status = std::fs::read_to_string(process.join("status")).ok()?;
    Some(status.lines().find_map(|line| line.strip_prefix("NSpid:"))?.split_whitespace().count())
}

fn limit_resources() {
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
}

fn shell_command(line: &OsString) -> Command {
    let bash = ["/bin/bash", "/usr/bin/bash", "/sbin/bash"].into_iter().find(|path| Path::new(path).exists());
    let shell = std::fs::read_to_string(CURRENT_SHELL).unwrap_or_else(|_| "1".to_owned());
    let mut command = Command::new(bash.unwrap_or("/bin/sh"));
    match bash {
        Some(_) => command.args(["-c", SHELL, "bash"]).arg(line).arg(shell),
        None => command.arg("-c").arg(line),
    };
    command
}

/// Types `strokes` and copies the terminal's output to standard output, until the shell has exited or has printed too much.
fn converse(terminal: &mut Terminal, child: &mut Child, mut strokes: Strokes) -> std::io::Result<()> {
    let mut bytes = [0u8; 16 << 10];
    let mut written = 0;
    let mut quiet_since = Instant::now();
    let mut last_stroke = Instant::now();
    let mut has_open_line = false;
    loop {
        // A background process may keep the terminal open forever, so the shell's exit ends the command.
        let has_exited = child.try_wait()?.is_some();

        let screen = Screen {
            elapsed: last_stroke.elapsed(),
            quiet: quiet_since.elapsed(),
            has_open_line,
            is_raw: terminal.is_raw(),
        };
        if let Some((_, stroke)) =
            strokes.front().filter(|(after, stroke)| !has_exited && stroke.is_due(*after, &screen))
        {
            terminal.strike(stroke)?;
            strokes.pop_front();
            last_stroke = Instant::now();
            quiet_since = last_stroke;
            has_open_line = false;
        }

        let mut fds = [PollFd::new(terminal.master.as_fd(), PollFlags::POLLIN)];
        let timeout_ms: u8 = if has_exited { 0 } else { 25 };
        let has_output = match poll(&mut fds, PollTimeout::from(timeout_ms)) {
            Err(nix::errno::Errno::EINTR) => continue,
            ready_count => ready_count? != 0,
        };

        if !has_output {
            if has_exited {
                break;
            }
            // A silent command may be waiting for input, which nobody will type.
            if strokes.is_empty() && quiet_since.elapsed() >= INPUT_WAIT && !terminal.has_unread_input() {
                terminal.end_input()?;
                quiet_since = Instant::now();
            }
            continue;
        }

        let count = terminal.master.read(&mut bytes)?;
        quiet_since = Instant::now();
        has_open_line = !bytes[..count].ends_with(b"\n");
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
    Ok(())
}

/// A pseudo-terminal with nobody at the keyboard.
struct Terminal {
    master: File,
    slave: OwnedFd,
}

impl Terminal {
    fn open() -> std::io::Result<Self> {
        let pty = openpty(&Winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 }, None)?;
        let mut settings = termios::tcgetattr(&pty.slave)?;
        settings.output_flags.remove(termios::OutputFlags::ONLCR);
        termios::tcsetattr(&pty.slave, termios::SetArg::TCSANOW, &settings)?;

        // Unlike the originals, the copies are closed on exec.
        Ok(Self { master: pty.master.try_clone()?.into(), slave: pty.slave.try_clone()? })
    }

    fn is_raw(&self) -> bool {
        termios::tcgetattr(&self.slave).is_ok_and(|settings| !settings.local_flags.contains(termios::LocalFlags::ISIG))
    }

    fn has_unread_input(&self) -> bool {
        poll(&mut [PollFd::new(self.slave.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
    }

    fn strike(&mut self, stroke: &Stroke) -> std::io::Result<()> {
        match stroke {
            Stroke::Keys(keys) => self.master.write_all(keys.replace('\n', "\r").as_bytes()),
            // This isn't the command's controlling terminal, so it sends no signals itself.
            Stroke::Interrupt => Ok(kill(Pid::from_raw(0), Signal::SIGINT)?),
        }
    }

    /// Presses Ctrl-D. If no program is waiting for input, the key is taken back, because it would turn into a stray byte when
    /// a later `docker exec -it` switches the terminal to raw mode.
    fn end_input(&mut self) -> std::io::Result<()> {
        self.master.write_all(b"\x04")?;
        std::thread::sleep(Duration::from_millis(10));
        Ok(termios::tcflush(&self.slave, termios::FlushArg::TCIFLUSH)?)
    }
}

/// Converts what a command wrote to its terminal into lines of text.
pub(super) fn plain_text(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output).replace("\r\n", "\n");
    if !text.contains(ERASE_LINE) {
        return text;
    }

    // A progress display redraws its lines. Keep the last state of each.
    let redrawn = lab::recording::tidy(&text.replace('\r', "\n"));
    redrawn.lines().filter(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect()
}

/// Keeps this process running when its group gets SIGINT, so that it can forward the interrupted command's output.
fn survive_interrupts() -> std::io::Result<()> {
    extern "C" fn ignore_signal(_: i32) {}
    // SAFETY: the handler does nothing. A handler is used because a child process would inherit an ignored signal,
    // whereas a handled signal is reset to its default action.
    unsafe { signal(Signal::SIGINT, SigHandler::Handler(ignore_signal)) }?;
    Ok(())
}
