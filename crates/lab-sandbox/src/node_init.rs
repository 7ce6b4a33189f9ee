//! A node's init process, which is PID 1 of the node's namespaces. It finishes setting up the node, runs programs for
//! clients of the node's `init.sock`, restarts its daemon, and reaps orphans.
//!
//! Each connection runs one program: the client sends `Spawn` with the program's file descriptors and receives
//! `Started`, then `Exited`. Closing the connection kills the program's session, unless `keep` was set.

use std::ffi::CString;
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::path::PathBuf;

use container_runtime::close_all_but;
use nix::errno::Errno;
use nix::libc;
use nix::poll::PollTimeout;
use nix::sched::CloneFlags;
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::cgroup::Hierarchy;
use crate::host::{self, Host};
use crate::node_root::{self, Part};
use crate::process::{NETWORK_READY, READY, open_null};
use crate::protocol::{Readable, Reply, Request, Who};
use crate::restart::{Daemon, Invocation};
use crate::{NodeSpec, SandboxError, SandboxSpec, io_error, process, protocol, root};

const PATH: &str = "/swarmlab/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Descriptors are moved to this number or above while a program's own descriptors get their final numbers.
const FIRST_SPARE_FD: RawFd = 64;

/// Runs a node's init process.
pub fn main(
    spec: &SandboxSpec,
    node: &NodeSpec,
    hierarchies: Option<&[Hierarchy]>,
    listener: OwnedFd,
    go: std::fs::File,
    ready: OwnedFd,
) -> ! {
    let mut ready = std::fs::File::from(ready);
    let code = match prepare(spec, node, hierarchies, listener, go, &ready) {
        Ok(mut server) => {
            let _ = ready.write_all(&[READY]);
            drop(ready);
            container_runtime::memory::give_back();
            server.serve();
            0
        }
        Err(error) => {
            let _ = ready.write_all(error.to_string().as_bytes());
            1
        }
    };
    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(code) }
}

/// Sets up the node in step with the sandbox's init process, which signals on `go` and receives reports on `ready`.
fn prepare(
    spec: &SandboxSpec,
    node: &NodeSpec,
    hierarchies: Option<&[Hierarchy]>,
    listener: OwnedFd,
    go: std::fs::File,
    mut ready: &std::fs::File,
) -> Result<Server, SandboxError> {
    close_all_but(&[libc::STDERR_FILENO, listener.as_raw_fd(), go.as_raw_fd(), ready.as_raw_fd()]);
    open_null()?;

    // Wait until the sandbox's init process has put this one into the node's cgroups.
    await_go(&go)?;
    if hierarchies.is_some() {
        nix::sched::unshare(CloneFlags::CLONE_NEWCGROUP).map_err(io_error("create a cgroup namespace"))?;
    }
    node_root::prepare(node, hierarchies)?;
    if let Some(hierarchies) = hierarchies {
        root::enter_leaf_cgroups(hierarchies)?;
    }

    let mut host = None;
    if spec.trusted {
        nix::unistd::sethostname(&node.name).map_err(io_error("set the hostname"))?;
    } else {
        host = Some(Host::start(spec, node)?);
    }

    // The network namespace exists now. Wait until it is connected to the bridge.
    ready.write_all(&[NETWORK_READY]).map_err(io_error("send the request to set up the node's network"))?;
    await_go(&go)?;
    drop(go);

    node_root::enter(spec, node, if spec.trusted { Part::Whole } else { Part::Daemon })?;
    if let Some(host) = &mut host {
        host.await_ready()?;
    }

    let signals = process::signal_fd(&[Signal::SIGCHLD])?;
    let data = spec.data_at.clone();
    Ok(Server { hostname: node.name.clone(), host, data, signals, listener, clients: Vec::new(), daemon: None })
}

fn await_go(mut go: &std::fs::File) -> Result<(), SandboxError> {
    match go.read(&mut [0u8; 1]) {
        Ok(1) => Ok(()),
        _ => Err(SandboxError::Remote("the sandbox's init process has exited".into())),
    }
}

struct Client {
    socket: OwnedFd,
    program: Option<Pid>,
    keep: bool,
}

struct Server {
    hostname: String,
    /// The separate namespaces for the node's shells and containers, or `None` if the sandbox is trusted.
    host: Option<Host>,
    /// The daemon's data directory.
    data: PathBuf,
    signals: SignalFd,
    listener: OwnedFd,
    clients: Vec<Client>,
    daemon: Option<Daemon>,
}

impl Server {
    /// Serves clients, reaps children and restarts the daemon, for as long as the node runs.
    fn serve(&mut self) {
        loop {
            let unattended = self.daemon.as_ref().and_then(Daemon::unattended_socket);
            let mut fds = vec![self.signals.as_fd(), self.listener.as_fd()];
            fds.extend(self.clients.iter().map(|client| client.socket.as_fd()));
            fds.extend(unattended);

            let next_start = self.daemon.as_ref().and_then(Daemon::next_start);
            let ready = match Readable::poll(&fds, next_start.map_or(PollTimeout::NONE, protocol::poll_timeout)) {
                Ok(ready) => ready,
                Err(Errno::EINTR) => continue,
                Err(_) => return,
            };

            // While the daemon is down, turn its clients away.
            if let Some(socket) = unattended
                && ready.has(&socket)
            {
                drop(protocol::accept(socket));
            }
            self.restart_daemon_if_due();

            self.serve_clients(&ready);

            if ready.has(&self.signals) {
                self.reap();
            }
            if ready.has(&self.listener)
                && let Ok(socket) = protocol::accept(self.listener.as_fd())
            {
                self.clients.push(Client { socket, program: None, keep: false });
            }
        }
    }

    /// Handles the requests that have arrived, and drops the clients that have disconnected.
    fn serve_clients(&mut self, ready: &Readable) {
        for mut client in std::mem::take(&mut self.clients) {
            let is_connected = if ready.has(&client.socket) { self.on_client(&mut client) } else { true };
            if is_connected {
                self.clients.push(client);
            } else if !client.keep
                && let Some(pid) = client.program
            {
                // A program ends with its client's connection, unless the client asked to keep it.
                let _ = nix::sys::signal::killpg(pid, Signal::SIGKILL);
            }
        }
    }

    fn restart_daemon_if_due(&mut self) {
        let is_due = |daemon: &mut Daemon| daemon.next_start().is_some_and(|wait| wait.is_zero());
        let Some(mut daemon) = self.daemon.take_if(is_due) else { return };
        match self.program(&daemon.invocation, Who::Daemon).start(None, &daemon.files) {
            Ok((pid, _)) => daemon.started(pid),
            Err(error) => daemon.failed(&format!("the daemon didn't start: {error}")),
        }
        self.daemon = Some(daemon);
    }

    fn program<'a>(&'a self, Invocation { argv, env, cwd }: &'a Invocation, who: Who) -> Program<'a> {
        let withheld = self.daemon.as_ref().map_or(&[][..], |daemon| &daemon.files);
        Program { argv, env, cwd, who, withheld, host: self.host.as_ref(), data: &self.data, hostname: &self.hostname }
    }

    /// Handles one request and returns whether to keep the connection open.
    fn on_client(&mut self, client: &mut Client) -> bool {
        let (request, files) = match protocol::recv::<Request>(client.socket.as_fd()) {
            Ok(Some(received)) => received,
            Ok(None) | Err(_) => return false,
        };

        let socket = client.socket.as_fd();
        let send_failure = |message: String| protocol::send(socket, &Reply::Failed { message }, &[]).is_ok();
        match request {
            Request::Spawn { argv, env, cwd, who, tty, keep } if client.program.is_none() => {
                let invocation = Invocation { argv, env, cwd };
                let (pid, terminal) = match self.program(&invocation, who).start(tty, &files) {
                    Ok(started) => started,
                    Err(error) => return send_failure(error.to_string()),
                };

                client.program = Some(pid);
                client.keep = keep;
                if keep && who == Who::Daemon {
                    self.daemon = Some(Daemon::new(invocation, files, pid));
                }
                let reply_files: Vec<_> = terminal.iter().map(AsFd::as_fd).collect();
                protocol::send(socket, &Reply::Started { fresh: true }, &reply_files).is_ok()
            }
            Request::Signal { signal } => {
                if let (Some(pid), Ok(signal)) = (client.program, Signal::try_from(signal)) {
                    let _ = nix::sys::signal::killpg(pid, signal);
                }
                true
            }
            _ => {
                let message =
                    "unexpected request: each connection to a node's init process can only run one program".to_owned();
                send_failure(message)
            }
        }
    }

    fn reap(&mut self) {
        while let Ok(Some(_)) = self.signals.read_signal() {}
        while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            let (pid, code) = match status {
                WaitStatus::Exited(pid, code) => (pid, code),
                WaitStatus::Signaled(pid, signal, _) => (pid, 128 + signal as i32),
                WaitStatus::StillAlive => break,
                _ => continue,
            };

            if let Some(daemon) = self.daemon.as_mut().filter(|daemon| daemon.has_pid(pid)) {
                // End the daemon's helpers. Containers keep running, because their shims have their own sessions.
                let _ = nix::sys::signal::killpg(pid, Signal::SIGKILL);
                daemon.failed(&format!("the daemon exited with code {code}"));
            }
            if let Some(at) = self.clients.iter().position(|c| c.program == Some(pid)) {
                let client = self.clients.swap_remove(at);
                let _ = protocol::send(client.socket.as_fd(), &Reply::Exited { code }, &[]);
            }
        }
    }
}

struct Program<'a> {
    argv: &'a [String],
    env: &'a [(String, String)],
    cwd: &'a std::path::Path,
    who: Who,
    /// The daemon's files, which must not enter the namespaces of the node's users, even until the exec.
    withheld: &'a [OwnedFd],
    host: Option<&'a Host>,
    data: &'a std::path::Path,
    hostname: &'a str,
}

impl Program<'_> {
    /// Forks and executes the program, and waits until the exec has succeeded or failed. Returns the PID and, if `tty`
    /// asks for a terminal, its master side.
    fn start(&self, tty: Option<(u16, u16)>, files: &[OwnedFd]) -> Result<(Pid, Option<OwnedFd>), SandboxError> {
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
