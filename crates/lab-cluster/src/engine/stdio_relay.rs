//! Runs a program in a node and relays this process's standard streams through pipes.
//!
//! The pipes protect files that the streams are redirected to: if such a file were passed directly, a process in the
//! node could reopen the file and erase it. Stdin needs no pipe unless it is a regular file. Passing stdin directly
//! lets the program read only the input that it needs and leave the rest for the next command.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::poll::PollTimeout;
use nix::sys::stat::fstat;

use super::EngineError;
use lab_sandbox::{Running, Sandbox, SandboxError, SpawnSpec, pipe};

/// The number of bytes to copy at a time.
const CHUNK_SIZE: usize = 16 * 1024;

/// Runs a program and returns its exit code.
pub fn run(sandbox: &Sandbox, node: &str, spec: SpawnSpec<'_>) -> Result<i32, EngineError> {
    let stdin = std::io::stdin();
    let stdout = std::io::stdout();
    let stderr = std::io::stderr();
    let (child_stdin, input) = pipe()?;
    let (output, child_stdout) = pipe()?;
    let (errors, child_stderr) = pipe()?;

    // A regular file is relayed through a pipe. The program reads any other kind of input directly.
    let stdin_is_file = fstat(&stdin).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFREG);
    let stdin_source = if stdin_is_file { child_stdin.as_fd() } else { stdin.as_fd() };
    let files = vec![stdin_source, child_stdout.as_fd(), child_stderr.as_fd()];
    let running = sandbox.spawn(node, &SpawnSpec { files, ..spec })?;
    drop((child_stdin, child_stdout, child_stderr));

    for file in [&input, &output, &errors] {
        fcntl(file, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).map_err(failed)?;
    }
    let mut relay = Relay {
        input: stdin_is_file.then_some(input),
        pending: Vec::new(),
        stdout: Output { from: Some(output), to: stdout.as_fd() },
        stderr: Output { from: Some(errors), to: stderr.as_fd() },
    };
    relay.pump(&running, stdin.as_fd())?;
    Ok(running.finish()?)
}

fn failed(errno: Errno) -> EngineError {
    SandboxError::Io { what: "relay the command's input and output".into(), source: errno.into() }.into()
}

struct Relay<'a> {
    /// The pipe to the program's stdin, until the input ends or the program closes it.
    input: Option<OwnedFd>,
    /// Input that has been read but not yet written.
    pending: Vec<u8>,
    stdout: Output<'a>,
    stderr: Output<'a>,
}

/// A pipe from the program, until it is closed, and its destination.
struct Output<'a> {
    from: Option<OwnedFd>,
    to: BorrowedFd<'a>,
}

impl Relay<'_> {
    /// Relays data until the program has exited and its output is flushed. Later output from its children is lost.
    fn pump(&mut self, running: &Running, stdin: BorrowedFd<'_>) -> Result<(), EngineError> {
        loop {
            // Read more input only after the program has taken the last chunk.
            let reads = self.input.is_some() && self.pending.is_empty();
            let writes = !self.pending.is_empty();
            let raw = |fd: &Option<OwnedFd>| fd.as_ref().map(AsRawFd::as_raw_fd);
            let interests = [
                (Some(running.ended().as_raw_fd()), libc::POLLIN),
                (raw(&self.stdout.from), libc::POLLIN),
                (raw(&self.stderr.from), libc::POLLIN),
                (reads.then_some(stdin.as_raw_fd()), libc::POLLIN),
                (if writes { raw(&self.input) } else { None }, libc::POLLOUT),
            ];
            let [has_exited, has_stdout, has_stderr, has_input, takes_input] =
                poll(interests, PollTimeout::NONE).map_err(failed)?;

            if has_stdout {
                copy_output(&mut self.stdout);
            }
            if has_stderr {
                copy_output(&mut self.stderr);
            }
            if has_input {
                self.read_input(stdin);
            }
            if takes_input {
                self.write_input();
            }

            if has_exited {
                while copy_output(&mut self.stdout) {}
                while copy_output(&mut self.stderr) {}
                return Ok(());
            }
        }
    }

    fn read_input(&mut self, stdin: BorrowedFd<'_>) {
        let mut bytes = [0u8; CHUNK_SIZE];
        match nix::unistd::read(stdin, &mut bytes) {
            Ok(count) if count > 0 => self.pending.extend_from_slice(&bytes[..count]),
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            _ => self.input = None,
        }
    }

    fn write_input(&mut self) {
        let Some(input) = &self.input else { return };
        match nix::unistd::write(input, &self.pending) {
            Ok(count) => drop(self.pending.drain(..count)),
            Err(Errno::EINTR | Errno::EAGAIN) => {}
            Err(_) => {
                // The program closed its input.
                self.pending.clear();
                self.input = None;
            }
        }
    }
}

/// Copies one chunk of output and returns whether more may be available.
fn copy_output(Output { from, to }: &mut Output<'_>) -> bool {
    let Some(file) = from else { return false };
    let mut bytes = [0u8; CHUNK_SIZE];
    match nix::unistd::read(&*file, &mut bytes) {
        Ok(count) if count > 0 => {
            write_all(*to, &bytes[..count]);
            true
        }
        Err(Errno::EINTR) => true,
        Err(Errno::EAGAIN) => false,
        _ => {
            *from = None;
            false
        }
    }
}

/// Waits for events on the descriptors that are given, and returns which of them are ready. After a timeout or a
/// signal, none is.
pub(super) fn poll<const N: usize>(
    interests: [(Option<RawFd>, libc::c_short); N],
    timeout: PollTimeout,
) -> nix::Result<[bool; N]> {
    let mut fds = interests.map(|(fd, events)| libc::pollfd { fd: fd.unwrap_or(-1), events, revents: 0 });
    // SAFETY: The array outlives the call, and the kernel ignores negative descriptors.
    let ready = unsafe { libc::poll(fds.as_mut_ptr(), N as libc::nfds_t, timeout.into()) };
    match Errno::result(ready) {
        Ok(_) | Err(Errno::EINTR) => Ok(fds.map(|fd| fd.revents != 0)),
        Err(errno) => Err(errno),
    }
}

/// Writes all of `bytes`, giving up silently on an error.
pub(super) fn write_all(fd: BorrowedFd<'_>, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match nix::unistd::write(fd, bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(Errno::EINTR) => {}
            Err(_) => return,
        }
    }
}
