//! Starts a program for a node's init process, in the namespaces of the program's [role](Who).

use std::ffi::CString;
use std::io::Read;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::libc;
use nix::sys::wait::waitpid;
use nix::unistd::Pid;

use crate::host::{self, Host};
use crate::protocol::Who;
use crate::{SandboxError, io_error, process};

const PATH: &str = "/swarmlab/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Descriptors are moved to this number or above while a program's own descriptors get their final numbers.
const FIRST_SPARE_FD: RawFd = 64;

/// A program that is about to start.
pub struct Program<'a> {
    pub argv: &'a [String],
    pub env: &'a [(String, String)],
    pub cwd: &'a std::path::Path,
    pub who: Who,
    /// The daemon's files, which must not enter the namespaces of the node's users, even until the exec.
    pub withheld: &'a [OwnedFd],
    pub host: Option<&'a Host>,
    pub data: &'a std::path::Path,
    pub hostname: &'a str,
}

impl Program<'_> {
    /// Forks and executes the program, and waits until the exec has succeeded or failed. Returns the PID and, if `tty`
    /// asks for a terminal, its master side.
    pub fn start(
        &self,
        tty: Option<(u16, u16)>,
        files: &[BorrowedFd<'_>],
    ) -> Result<(Pid, Option<OwnedFd>), SandboxError> {
        let name = self.argv.first().map(String::as_str).unwrap_or_default();
        let environment = self.environment();
        let argv = c_strings(self.argv.iter().map(String::as_str))?;
        let envp = c_strings(environment.iter().map(String::as_str))?;
        let candidates = search_path(name, &environment)?;
        let cwd = c_string(&self.cwd.to_string_lossy())?;

        let pty = match tty {
            Some((rows, columns)) => Some(open_pty(rows, columns)?),
            None => None,
        };
        let stdio: Vec<RawFd> = match &pty {
            Some(pty) => vec![pty.slave.as_raw_fd(); 3],
            None => files.iter().map(AsRawFd::as_raw_fd).collect(),
        };
        if stdio.len() < 3 {
            return Err(SandboxError::Remote(
                "a request to run a program must include stdin, stdout and stderr".into(),
            ));
        }

        // The child reports an error number on one pipe and, if it forks again, the program's PID on the other.
        let (mut failure_read, failure_write) = process::pipe()?;
        let (mut pid_read, pid_write) = process::pipe()?;
        let Some(child) = process::fork().map_err(io_error("fork"))? else {
            // Move the error pipe to a high descriptor number, so that setting up the program's descriptors doesn't
            // overwrite it.
            //
            // SAFETY: This only duplicates a descriptor of this process.
            let failure_fd = unsafe { libc::fcntl(failure_write.as_raw_fd(), libc::F_DUPFD_CLOEXEC, FIRST_SPARE_FD) };
            for file in self.withheld {
                // SAFETY: The child never uses or drops these descriptors.
                unsafe { libc::close(file.as_raw_fd()) };
            }

            let errno = match self.enter_namespaces(pid_write) {
                Ok(()) => execute(&candidates, &argv, &envp, &cwd, &stdio, pty.is_some()),
                Err(errno) => errno,
            };
            exit_with_error(failure_fd, errno)
        };
        drop((failure_write, pid_write));

        let pid = await_exec(name, child, &mut pid_read, &mut failure_read)?;
        Ok((pid, pty.map(|pty| pty.master)))
    }

    /// Moves the forked process into the namespaces for its role. For a user's program ([`Who::Guest`]), the process
    /// forks again and writes the new child's PID to the pipe `pid_write`. The second fork is needed because a process
    /// can't enter a PID namespace itself; only its new children can.
    fn enter_namespaces(&self, pid_write: OwnedFd) -> Result<(), Errno> {
        let Some(host) = self.host else { return Ok(()) };
        match self.who {
            Who::Daemon => Ok(()),
            Who::Judge => host::judge(host.handle(), self.data),
            Who::Guest => {
                host::enter(host.handle())?;
                if let Some(pid) = process::fork_sibling()? {
                    nix::unistd::write(&pid_write, &pid.as_raw().to_ne_bytes())?;
                    // SAFETY: Exits the intermediate process. The program continues in the child.
                    unsafe { libc::_exit(0) }
                }
                Ok(())
            }
        }
    }

    fn environment(&self) -> Vec<String> {
        let mut all: Vec<(String, String)> = [
            ("PATH", PATH),
            ("HOME", "/root"),
            ("USER", "root"),
            ("LOGNAME", "root"),
            ("SHELL", "/bin/sh"),
            ("LANG", "C.UTF-8"),
            ("HOSTNAME", self.hostname),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();

        if let (Some(host), Who::Daemon | Who::Judge) = (self.host, self.who) {
            // Files that learners put in the node's home directory must not influence the daemon or a check.
            all.retain(|(key, _)| key != "HOME");
            all.push(("HOME".into(), "/".into()));
            all.push((container_runtime::HOST.into(), host.pid.to_string()));
        }

        for (key, value) in self.env {
            all.retain(|(known, _)| known != key);
            all.push((key.clone(), value.clone()));
        }
        all.into_iter().map(|(k, v)| format!("{k}={v}")).collect()
    }
}

/// Waits until the forked `child` has executed the program `name` or failed to, and returns the program's PID.
fn await_exec(
    name: &str,
    child: Pid,
    pid_read: &mut std::fs::File,
    failure_read: &mut std::fs::File,
) -> Result<Pid, SandboxError> {
    let mut pid = child;
    if let Some(program) = read_number(pid_read) {
        // The child was only an intermediate process: it forked the program with `CLONE_PARENT` and exited. Reap
        // the child, and track the program's PID instead.
        let _ = waitpid(child, None);
        pid = Pid::from_raw(program);
    }

    if let Some(errno) = read_number(failure_read) {
        let _ = waitpid(pid, None);
        return Err(io_error(format!("run {name:?}"))(Errno::from_raw(errno)));
    }
    Ok(pid)
}

/// Reports an error to the parent, and exits the forked child.
fn exit_with_error(failure_fd: RawFd, errno: Errno) -> ! {
    let code = (errno as i32).to_ne_bytes();
    // SAFETY: `code` is a valid four-byte buffer. The child must exit, or it would continue as a second init.
    unsafe {
        libc::write(failure_fd, code.as_ptr().cast(), code.len());
        libc::_exit(127)
    }
}

/// Returns the paths at which a shell would look for the program `name`.
fn search_path(name: &str, environment: &[String]) -> Result<Vec<CString>, SandboxError> {
    if name.contains('/') {
        return Ok(vec![c_string(name)?]);
    }
    let path = environment.iter().find_map(|entry| entry.strip_prefix("PATH=")).unwrap_or(PATH);
    path.split(':').map(|dir| c_string(&format!("{dir}/{name}"))).collect()
}

/// Reads the number that a child wrote to a pipe, or returns `None` if it closed the pipe without writing.
fn read_number(pipe: &mut std::fs::File) -> Option<i32> {
    let mut bytes = [0; 4];
    pipe.read_exact(&mut bytes).ok()?;
    Some(i32::from_ne_bytes(bytes))
}

/// Executes the program in the forked child. Returns only on failure.
fn execute(
    candidates: &[CString],
    argv: &[CString],
    envp: &[CString],
    cwd: &CString,
    stdio: &[RawFd],
    tty: bool,
) -> Errno {
    // SAFETY: The child is single-threaded and only makes system calls on its own descriptors before exec.
    unsafe {
        if libc::setsid() < 0 {
            return Errno::last();
        }

        // First move the descriptors to higher numbers, so that assigning their final numbers can't overwrite any of
        // them.
        let mut moved_fds = Vec::with_capacity(stdio.len());
        for fd in stdio {
            let fd = libc::fcntl(*fd, libc::F_DUPFD_CLOEXEC, FIRST_SPARE_FD);
            if fd < 0 {
                return Errno::last();
            }
            moved_fds.push(fd);
        }
        for (number, fd) in moved_fds.iter().enumerate() {
            if libc::dup2(*fd, i32::try_from(number).unwrap_or(i32::MAX)) < 0 {
                return Errno::last();
            }
        }

        if tty && libc::ioctl(0, libc::TIOCSCTTY, 0) < 0 {
            return Errno::last();
        }
        if libc::chdir(cwd.as_ptr()) < 0 {
            return Errno::last();
        }

        // Restore the default signal handling that programs expect. Rust ignores SIGPIPE, and the node's init process
        // blocks SIGCHLD. SIGINT, SIGQUIT or SIGHUP may be ignored too, if a script started swarmlab with `&` or
        // `nohup`. Programs in the node would inherit these settings, and Ctrl-C would then have no effect on them.
        for signal in [libc::SIGPIPE, libc::SIGINT, libc::SIGQUIT, libc::SIGHUP] {
            libc::signal(signal, libc::SIG_DFL);
        }
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut());
    }

    let mut exec_error = Errno::ENOENT;
    for candidate in candidates {
        let Err(errno) = nix::unistd::execve(candidate, argv, envp);
        // Like a shell, keep searching `PATH`, but remember that a matching file couldn't be executed.
        if !matches!(errno, Errno::ENOENT | Errno::ENOTDIR) {
            exec_error = errno;
        }
    }
    exec_error
}

struct Pty {
    master: OwnedFd,
    slave: OwnedFd,
}

/// Opens a pseudoterminal in this node's `/dev/pts`.
fn open_pty(rows: u16, columns: u16) -> Result<Pty, SandboxError> {
    let size = nix::pty::Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    let pty = nix::pty::openpty(&size, None).map_err(io_error("open a terminal"))?;
    for fd in [&pty.master, &pty.slave] {
        let flag = nix::fcntl::FcntlArg::F_SETFD(nix::fcntl::FdFlag::FD_CLOEXEC);
        nix::fcntl::fcntl(fd, flag).map_err(io_error("open a terminal"))?;
    }
    Ok(Pty { master: pty.master, slave: pty.slave })
}

fn c_string(text: &str) -> Result<CString, SandboxError> {
    CString::new(text)
        .map_err(|_| SandboxError::Refused(format!("{text:?} contains a NUL byte, which isn't allowed in a command")))
}

fn c_strings<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<CString>, SandboxError> {
    texts.map(c_string).collect()
}
