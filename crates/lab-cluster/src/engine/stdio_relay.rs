//! Runs a program in a node and relays this process's standard streams through pipes.
//!
//! The pipes protect files that the streams are redirected to: if such a file were passed directly, a process in the
//! node could reopen the file and erase it. Stdin needs no pipe unless it is a regular file. Passing stdin directly
//! lets the program read only the input that it needs and leave the rest for the next command.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::sys::stat::fstat;

use super::EngineError;
use lab_sandbox::{Running, Sandbox, SandboxError, SpawnSpec, pipe};

/// The number of bytes to copy at a time.
const CHUNK_SIZE: usize = 16 * 1024;

/// Runs a program and returns its exit code.
pub fn run(sandbox: &Sandbox, node: &str, spec: SpawnSpec<'_>) -> Result<i32, EngineError> {
    let (their_input, input) = pipe()?;
    let (output, their_output) = pipe()?;
    let (errors, their_errors) = pipe()?;
    let (stdin, stdout, stderr) = (std::io::stdin(), std::io::stdout(), std::io::stderr());
    let is_file = fstat(&stdin).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFREG);
    let reads = if is_file { their_input.as_fd() } else { stdin.as_fd() };
    let files = vec![reads, their_output.as_fd(), their_errors.as_fd()];
    let running = sandbox.spawn(node, &SpawnSpec { files, ..spec })?;
    drop((their_input, their_output, their_errors));
    for file in [&input, &output, &errors] {
        fcntl(file, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).map_err(failed)?;
    }
    let mut relay = Relay {
        input: is_file.then_some(input),
        pending: Vec::new(),
        outputs: [(Some(output), stdout.as_fd()), (Some(errors), stderr.as_fd())],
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
    /// The pipes from the program's stdout and stderr, each with its destination.
    outputs: [(Option<OwnedFd>, BorrowedFd<'a>); 2],
}

impl Relay<'_> {
    /// Relays data until the program has exited and its output is flushed. Later output from its children is lost.
    fn pump(&mut self, running: &Running, stdin: BorrowedFd<'_>) -> Result<(), EngineError> {
        loop {
            let reads = self.input.is_some() && self.pending.is_empty();
            let writes = if self.pending.is_empty() { None } else { self.input.as_ref() };
            let raw = |fd: Option<&OwnedFd>| fd.map_or(-1, AsRawFd::as_raw_fd);
            let mut fds = [
                (running.ended().as_raw_fd(), libc::POLLIN),
                (raw(self.outputs[0].0.as_ref()), libc::POLLIN),
                (raw(self.outputs[1].0.as_ref()), libc::POLLIN),
                (if reads { stdin.as_raw_fd() } else { -1 }, libc::POLLIN),
                (raw(writes), libc::POLLOUT),
            ]
            .map(|(fd, events)| libc::pollfd { fd, events, revents: 0 });
            // SAFETY: The array outlives the call, and the kernel ignores negative descriptors.
            let ready = unsafe { libc::poll(fds.as_mut_ptr(), fds.len() as libc::nfds_t, -1) };
            match Errno::result(ready) {
                Ok(_) => {}
                Err(Errno::EINTR) => continue,
                Err(errno) => return Err(failed(errno)),
            }
            for (output, fd) in self.outputs.iter_mut().zip(&fds[1..3]) {
                if fd.revents != 0 {
                    copy_output(output);
                }
            }
            if fds[3].revents != 0 {
                self.read_input(stdin);
            }
            if fds[4].revents != 0 {
                self.write_input();
            }
            if fds[0].revents != 0 {
                self.outputs.iter_mut().for_each(|output| while copy_output(output) {});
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
fn copy_output((from, to): &mut (Option<OwnedFd>, BorrowedFd<'_>)) -> bool {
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
