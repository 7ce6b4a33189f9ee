//! A program on a terminal that somebody else draws: on a node, on the learner's own machine, or a command of swarmlab at work.
//!
//! Each has threads of its own, that open it, read what it prints and write what is typed: a node that is frozen, or a
//! program that prints without end, never keeps the keyboard waiting.

pub mod host_shell;
pub mod tab;

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::libc;

use lab_cluster::engine::{self, NodeShell};
use tab::Ended;

/// A program on a terminal.
pub struct Opened {
    terminal: OwnedFd,
    program: Program,
}

/// Dropping it ends the program.
enum Program {
    Node(NodeShell),
    Own(Child),
}

impl Opened {
    /// A node's shell.
    pub fn on_node(shell: NodeShell) -> std::io::Result<Self> {
        Ok(Self { terminal: shell.terminal.try_clone()?, program: Program::Node(shell) })
    }

    /// A program of the learner's own machine, on a new terminal of (rows, columns).
    pub fn here(mut command: Command, (rows, columns): (u16, u16)) -> std::io::Result<Self> {
        let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
        let pty = nix::pty::openpty(&size, None)?;
        let end = || pty.slave.try_clone();
        command.stdin(end()?).stdout(end()?).stderr(end()?);
        // no program that is started later may keep this terminal open
        nix::fcntl::fcntl(&pty.master, nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC))?;
        nix::fcntl::fcntl(&pty.slave, nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC))?;
        // SAFETY: both calls are async-signal-safe.
        unsafe {
            command.pre_exec(|| {
                nix::unistd::setsid()?;
                // the standard input becomes the terminal whose keys make signals
                if libc::ioctl(0, libc::TIOCSCTTY, 0) < 0 {
                    return Err(std::io::Error::last_os_error());
                }
                Ok(())
            });
        }
        let child = command.spawn()?;
        Ok(Self { terminal: pty.master, program: Program::Own(child) })
    }
}

impl Program {
    fn finish(&mut self) -> Ended {
        match self {
            Self::Node(shell) => shell.finish().ok(),
            Self::Own(child) => child.wait().ok()?.code(),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Self::Own(child) = self {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A program at work on a terminal.
pub struct Terminal {
    typed: Sender<Vec<u8>>,
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    /// The terminal, while it is open.
    file: Option<OwnedFd>,
    size: (u16, u16),
}

impl Terminal {
    /// Opens it with (rows, columns). What comes by `keys` is typed there. `print` is given all that the program prints;
    /// while it does not return the program waits. `ended` is called once, when it has ended or could not be opened.
    pub fn start(
        open: impl FnOnce((u16, u16)) -> Result<Opened, String> + Send + 'static,
        size: (u16, u16),
        (typed, keys): (Sender<Vec<u8>>, Receiver<Vec<u8>>),
        print: impl Fn(&[u8]) + Send + 'static,
        ended: impl FnOnce(Ended) + Send + 'static,
    ) -> Self {
        let shared = Arc::new(Mutex::new(Shared { file: None, size }));
        let own = Self { typed, shared: Arc::clone(&shared) };
        std::thread::spawn(move || {
            let code = match open(size).and_then(|opened| prepare(opened, &shared, keys)) {
                Ok((mut program, output)) => {
                    // the window may have changed meanwhile
                    engine::resize(output.as_fd(), lock(&shared).size);
                    read(output, &print);
                    lock(&shared).file = None;
                    program.finish()
                }
                Err(why) => {
                    print(why.replace('\n', "\r\n").as_bytes());
                    None
                }
            };
            ended(code);
        });
        own
    }

    /// Types.
    pub fn types(&self, bytes: Vec<u8>) {
        // one that has ended takes nothing in
        let _ = self.typed.send(bytes);
    }

    /// Gives it this many rows and columns; whether it had others before.
    pub fn resize(&self, size: (u16, u16)) -> bool {
        let mut shared = lock(&self.shared);
        let other = shared.size != size;
        shared.size = size;
        if let Some(terminal) = shared.file.as_ref().filter(|_| other) {
            engine::resize(terminal.as_fd(), size);
        }
        other
    }
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lets what is typed go to the terminal, and what it prints be read.
fn prepare(opened: Opened, shared: &Mutex<Shared>, keys: Receiver<Vec<u8>>) -> Result<(Program, File), String> {
    let copy = || opened.terminal.try_clone().map_err(|error| format!("the shell's terminal: {error}"));
    let mut input = File::from(copy()?);
    lock(shared).file = Some(copy()?);
    std::thread::spawn(move || {
        for bytes in keys {
            if input.write_all(&bytes).is_err() {
                break;
            }
        }
    });
    Ok((opened.program, File::from(opened.terminal)))
}

fn read(mut output: File, print: &dyn Fn(&[u8])) {
    let mut bytes = [0u8; 16 * 1024];
    loop {
        match output.read(&mut bytes) {
            // a terminal whose last user has gone gives an error
            Ok(0) => return,
            Ok(count) => print(&bytes[..count]),
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(_) => return,
        }
    }
}
