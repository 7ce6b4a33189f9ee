//! The shim's single-threaded poll(2) event loop, which handles signals, clients and output.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::conn::{BACKLOG, Conn, Role};
use super::launch;
use super::link::ToChild;
use super::process::{INPUT_BACKLOG, Process};
use super::wire::{Kind, Notice, Reply, Request};
use super::{Created, cgroup};
use crate::durable;
use crate::error::{Context, Error, Result};
use crate::log::{LogWriter, Stream};
use crate::members::Members;
use crate::plan::{ExitState, Paths, Plan, RunState};
use crate::program::{ExecSpec, Program};
use crate::{memory, rootfs};

/// How long the shim waits after the container exits for slow clients to read the remaining output.
const LINGER: Duration = Duration::from_secs(2);
const MAX_CLIENTS: usize = 512;

pub(super) struct Shim {
    dir: PathBuf,
    plan: Plan,
    run: RunState,
    init: Process,
    /// The connection to the init process. Set until the container is started.
    child_link: Option<ToChild>,
    log: LogWriter,
    members: Option<Members>,
    listener: UnixListener,
    signals: SignalFd,
    conns: BTreeMap<u64, Conn>,
    execs: BTreeMap<u64, Exec>,
    next: u64,
    /// The exit codes of reaped children, by PID. They are kept because an exec process may exit before the shim has
    /// learned which PID belongs to it.
    reaped: BTreeMap<i32, i32>,
    ended: Option<Instant>,
    log_failed: bool,
    buf: Vec<u8>,
}

/// An exec process. It is stored under the same key as the client connection that started it.
struct Exec {
    spec: ExecSpec,
    process: Process,
    /// The connection to the process. Set until the process has called `exec`.
    starting: Option<ToChild>,
}

#[derive(Clone, Copy)]
enum Token {
    Signal,
    Listener,
    Init(Stream),
    InitInput,
    Conn(u64),
    Exec(u64, Stream),
    ExecInput(u64),
    ExecStarting(u64),
}

impl Shim {
    pub(super) fn new(dir: &Path, created: Created, signals: SignalFd) -> Shim {
        let Created { plan, init, run, child_link, listener, log, members } = created;
        let _ = listener.set_nonblocking(true);
        Shim {
            dir: dir.into(),
            plan,
            run,
            init,
            child_link: Some(child_link),
            log,
            members,
            listener,
            signals,
            conns: BTreeMap::new(),
            execs: BTreeMap::new(),
            next: 0,
            reaped: BTreeMap::new(),
            ended: None,
            log_failed: false,
            buf: vec![0; 16 << 10],
        }
    }

    pub(super) fn run(mut self) -> Result<()> {
        loop {
            if let Some(at) = self.ended {
                let waiting = self.conns.values().any(|c| c.backlog() > 0 && !c.dead) || !self.execs.is_empty();
                if !waiting || at.elapsed() > LINGER {
                    return Ok(());
                }
            }
            for (token, ready) in self.wait()? {
                self.handle(token, ready);
            }
            self.clean_up();
        }
    }

    fn wait(&self) -> Result<Vec<(Token, PollFlags)>> {
        let mut tokens = vec![Token::Signal];
        let mut fds = vec![PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
        let mut add = |token, fd, flags| {
            tokens.push(token);
            fds.push(PollFd::new(fd, flags));
        };
        if self.ended.is_none() && self.conns.len() < MAX_CLIENTS {
            add(Token::Listener, self.listener.as_fd(), PollFlags::POLLIN);
        }
        for s in [Stream::Stdout, Stream::Stderr] {
            if let Some(fd) = self.init.fd(s) {
                add(Token::Init(s), fd, PollFlags::POLLIN);
            }
        }
        if let (Some(fd), false) = (&self.init.stdin, self.init.pending.is_empty()) {
            add(Token::InitInput, fd.as_fd(), PollFlags::POLLOUT);
        }
        for (id, c) in &self.conns {
            let held = match c.role {
                Role::Attach { stdin: true, .. } => self.init.pending.len() > INPUT_BACKLOG,
                Role::Exec(n) => self.execs.get(&n).is_some_and(|e| e.process.pending.len() > INPUT_BACKLOG),
                _ => false,
            };
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::POLLIN, !held && !c.finish);
            flags.set(PollFlags::POLLOUT, c.backlog() > 0);
            add(Token::Conn(*id), c.stream.as_fd(), flags);
        }
        for (n, e) in &self.execs {
            if let Some(child_link) = &e.starting {
                add(Token::ExecStarting(*n), child_link.as_fd(), PollFlags::POLLIN);
                // Don't read this exec's output yet. The client must first be told that the exec has started.
                continue;
            }
            // Exec output must not be lost, so stop reading while the client lags. The full pipe then blocks the
            // process.
            let room = self.conns.get(n).is_none_or(|c| c.backlog() < BACKLOG);
            for s in [Stream::Stdout, Stream::Stderr] {
                if let (Some(fd), true) = (e.process.fd(s), room) {
                    add(Token::Exec(*n, s), fd, PollFlags::POLLIN);
                }
            }
            if let (Some(fd), false) = (&e.process.stdin, e.process.pending.is_empty()) {
                add(Token::ExecInput(*n), fd.as_fd(), PollFlags::POLLOUT);
            }
        }
        let timeout = if self.ended.is_some() { PollTimeout::from(200u16) } else { PollTimeout::NONE };
        match poll(&mut fds, timeout) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(e) => return Err(e).context(|| "failed to wait for events".into()),
        }
        let ready = fds.iter().map(|f| f.revents().unwrap_or(PollFlags::empty()));
        Ok(tokens.into_iter().zip(ready).filter(|(_, r)| !r.is_empty()).collect())
    }

    fn handle(&mut self, token: Token, ready: PollFlags) {
        match token {
            Token::Signal => self.signalled(),
            Token::Listener => {
                if let Ok((stream, _)) = self.listener.accept()
                    && let Ok(conn) = Conn::new(stream)
                {
                    self.next += 1;
                    self.conns.insert(self.next, conn);
                }
            }
            Token::Init(s) => {
                self.init_output(s);
            }
            Token::InitInput => self.init.write_pending(),
            Token::Conn(id) => {
                if ready.contains(PollFlags::POLLOUT)
                    && let Some(c) = self.conns.get_mut(&id)
                {
                    c.flush();
                }
                if ready.intersects(PollFlags::POLLIN | PollFlags::POLLHUP | PollFlags::POLLERR) {
                    self.client(id);
                }
            }
            Token::Exec(n, s) => {
                self.exec_output(n, s);
            }
            Token::ExecInput(n) => {
                if let Some(e) = self.execs.get_mut(&n) {
                    e.process.write_pending();
                }
            }
            Token::ExecStarting(n) => self.exec_starting(n),
        }
    }

    /// Removes closed connections and finished execs.
    fn clean_up(&mut self) {
        let gone: Vec<u64> =
            self.conns.iter().filter(|(_, c)| c.dead || (c.finish && c.backlog() == 0)).map(|(id, _)| *id).collect();
        for id in gone {
            if let Some(c) = self.conns.remove(&id) {
                self.left(id, c.role);
            }
        }
        let done: Vec<(u64, i32)> = self
            .execs
            .iter()
            .filter(|(_, e)| e.starting.is_none())
            .filter_map(|(n, e)| self.reaped.get(&e.process.pid).map(|code| (*n, *code)))
            .collect();
        for (n, code) in done {
            self.exec_ended(n, code);
        }
    }

    fn left(&mut self, id: u64, role: Role) {
        match role {
            Role::Attach { stdin: true, .. } if self.plan.stdin_once => self.init.end_input(),
            Role::Exec(n) => {
                debug_assert_eq!(id, n);
                if let Some(e) = self.execs.get_mut(&n) {
                    e.process.end_input();
                }
            }
            _ => {}
        }
    }

    fn signalled(&mut self) {
        while let Ok(Some(info)) = self.signals.read_signal() {
            if info.ssi_signo != Signal::SIGCHLD as u32 && self.ended.is_none() {
                // The node is shutting down, so kill the container immediately.
                let _ = kill(Pid::from_raw(self.init.pid), Signal::SIGKILL);
            }
        }
        self.reap();
    }

    /// Reaps exited children. While an exec process is starting, the shim doesn't know its PID yet. If that process
    /// were reaped now, its PID could be reused before the shim learns it. During that time, only children with known
    /// PIDs are reaped.
    fn reap(&mut self) {
        let mut known: Vec<Option<Pid>> = vec![None];
        if self.execs.values().any(|exec| exec.starting.is_some()) {
            let execs = self.execs.values().filter(|exec| exec.starting.is_none()).map(|exec| exec.process.pid);
            known = execs.chain([self.init.pid]).map(|pid| Some(Pid::from_raw(pid))).collect();
        }
        for wanted in known {
            loop {
                let (pid, code) = match waitpid(wanted, Some(WaitPidFlag::WNOHANG)) {
                    Ok(WaitStatus::Exited(pid, code)) => (pid, code),
                    Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, 128 + signal as i32),
                    Ok(WaitStatus::StillAlive) | Err(nix::errno::Errno::ECHILD) => break,
                    Ok(_) | Err(nix::errno::Errno::EINTR) => continue,
                    Err(_) => break,
                };
                self.reaped.insert(pid.as_raw(), code);
            }
        }
        if let (Some(code), None) = (self.reaped.get(&self.init.pid).copied(), self.ended) {
            self.members.take().iter().for_each(Members::kill);
            self.init_ended(code);
        }
        // Discard the exit codes of intermediate child processes. Keep them while an exec process is still starting,
        // because one of the codes may belong to that process.
        if self.execs.values().all(|e| e.starting.is_none()) {
            let exec_pids: Vec<i32> = self.execs.values().map(|e| e.process.pid).collect();
            self.reaped.retain(|pid, _| exec_pids.contains(pid));
        }
    }

    fn init_output(&mut self, stream: Stream) -> bool {
        let mut buf = std::mem::take(&mut self.buf);
        let n = self.init.read(stream, &mut buf);
        if n > 0 {
            // A full disk must not stop the container. Drop the output and log the failure to `shim.log` once.
            let stored = self.log.write(stream, &buf[..n], durable::now_nanos()).unwrap_or_else(|e| {
                if !std::mem::replace(&mut self.log_failed, true) {
                    report(&format!("failed to write the container's log: {e}; some output was lost"));
                }
                false
            });
            let kind = if stream == Stream::Stdout { Kind::Data } else { Kind::Err };
            for c in self.conns.values_mut() {
                match c.role {
                    Role::Attach { stdout, stderr, .. } if if stream == Stream::Stdout { stdout } else { stderr } => {
                        c.send(kind, &buf[..n]);
                        c.dead |= c.backlog() > 4 * BACKLOG;
                    }
                    // Don't queue a second notification. After each one, the client reads everything up to the end of
                    // the log.
                    Role::Follow if stored && c.backlog() == 0 => c.send_json(&Reply::Notice(Notice::LogGrew)),
                    _ => {}
                }
            }
        }
        self.buf = buf;
        n > 0
    }

    fn init_ended(&mut self, code: i32) {
        for s in [Stream::Stdout, Stream::Stderr] {
            while self.init_output(s) {}
        }
        let at = durable::now_nanos();
        let _ = self.log.flush(at);
        let group = self.plan.cgroup.as_deref();
        let oom = code == 137 && group.is_some_and(cgroup::oom_killed);
        let exit = ExitState { code, oom, at, error: None };
        if let Err(e) = durable::write(&self.dir.join(Paths::EXIT), &exit) {
            report(&format!("failed to record the container's exit status: {e}"));
        }
        group.map(cgroup::remove);
        let _ = std::fs::remove_file(self.dir.join(Paths::SOCKET));
        for c in self.conns.values_mut() {
            if matches!(c.role, Role::Watch | Role::Attach { .. }) {
                c.send_json(&Reply::Notice(Notice::Exited { code, oom, at }));
            }
            c.finish |= !matches!(c.role, Role::Exec(_));
        }
        (self.init.out, self.init.err, self.init.stdin) = (None, None, None);
        self.ended = Some(Instant::now());
    }

    fn client(&mut self, id: u64) {
        let mut buf = std::mem::take(&mut self.buf);
        let open = self.conns.get_mut(&id).is_some_and(|c| c.fill(&mut buf));
        self.buf = buf;
        while let Some(c) = self.conns.get_mut(&id)
            && !c.dead
            && let Some((kind, payload)) = c.next_frame()
        {
            self.frame(id, kind, payload);
        }
        if !open && let Some(c) = self.conns.get_mut(&id) {
            c.dead = true;
        }
    }

    fn frame(&mut self, id: u64, kind: Kind, payload: Vec<u8>) {
        let Some(role) = self.conns.get(&id).map(|c| c.role) else {
            return;
        };
        let target = match role {
            Role::Attach { stdin: true, .. } => Some(&mut self.init),
            Role::Exec(n) => self.execs.get_mut(&n).map(|e| &mut e.process),
            _ => None,
        };
        match (kind, target) {
            (Kind::Data, Some(p)) => p.feed(&payload),
            // Clients share the container's stdin, so one client's EOF closes it only if `stdin_once` is set.
            (Kind::Eof, Some(p)) if self.plan.stdin_once || matches!(role, Role::Exec(_)) => p.end_input(),
            (Kind::Json, _) => match serde_json::from_slice::<Request>(&payload) {
                Ok(r) => self.request(id, role, r),
                Err(e) => self.send_reply(id, Reply::Error(Error::internal(format!("invalid request: {e}")))),
            },
            _ => {}
        }
    }

    fn send_reply(&mut self, id: u64, reply: Reply) {
        if let Some(c) = self.conns.get_mut(&id) {
            c.send_json(&reply);
            c.finish |= c.role == Role::New;
        }
    }

    fn request(&mut self, id: u64, role: Role, request: Request) {
        let ok = Reply::Ok { pid: self.init.pid };
        match (role, request) {
            (Role::New, Request::Start) => {
                let reply = match self.start() {
                    Ok(()) => ok,
                    Err(e) => Reply::Error(e),
                };
                self.send_reply(id, reply);
            }
            (Role::New, Request::Status) => {
                let started = self.run.started_at.is_some();
                self.send_reply(id, Reply::Status { pid: self.init.pid, started });
            }
            (Role::New, Request::Signal { signal }) => {
                let reply = match send_signal(self.init.pid, signal) {
                    Ok(()) => ok,
                    Err(e) => Reply::Error(e),
                };
                self.send_reply(id, reply);
            }
            (Role::Exec(n), Request::Signal { signal }) => {
                if let Some(pid) = self.execs.get(&n).map(|e| e.process.pid).filter(|p| *p > 0) {
                    let _ = send_signal(pid, signal);
                }
            }
            (Role::New, Request::Resize { height, width }) => {
                self.init.resize(height, width);
                self.send_reply(id, ok);
            }
            (Role::Exec(n), Request::Resize { height, width }) => {
                if let Some(e) = self.execs.get_mut(&n) {
                    e.spec.size = Some((height, width));
                    e.process.resize(height, width);
                }
            }
            (Role::New, Request::Watch) => self.become_role(id, Role::Watch),
            (Role::New, Request::Follow) => self.become_role(id, Role::Follow),
            (Role::New, Request::Attach { stdin, stdout, stderr }) => {
                self.become_role(id, Role::Attach { stdin, stdout, stderr });
            }
            (Role::New, Request::Exec(spec)) => match self.exec(id, spec) {
                Ok(()) => {
                    if let Some(c) = self.conns.get_mut(&id) {
                        c.role = Role::Exec(id);
                    }
                }
                Err(e) => self.send_reply(id, Reply::Error(e)),
            },
            _ => self
                .send_reply(id, Reply::Error(Error::internal("this request is not allowed on this shim connection"))),
        }
    }

    // Turns a connection into a stream and sends the client an acknowledgement. The client receives every event that
    // happens after the acknowledgement.
    fn become_role(&mut self, id: u64, role: Role) {
        let pid = self.init.pid;
        if let Some(c) = self.conns.get_mut(&id) {
            c.role = role;
            c.send_json(&Reply::Ok { pid });
        }
    }

    fn start(&mut self) -> Result<()> {
        let Some(child_link) = self.child_link.take() else {
            return Err(Error::conflict("the container has already been started"));
        };
        child_link.start()?;
        // If `exec` succeeds, the socket closes without a message. If `exec` fails, the process sends an error.
        child_link.receive()?;
        let at = durable::now_nanos();
        self.run.started_at = Some(at);
        durable::write(&self.dir.join(Paths::RUN), &self.run)?;
        for c in self.conns.values_mut().filter(|c| c.role == Role::Watch) {
            c.send_json(&Reply::Notice(Notice::Started { at }));
        }
        // Most shims are idle from here on, so release the memory that was only needed during startup.
        memory::give_back();
        Ok(())
    }

    fn exec(&mut self, n: u64, exec: ExecSpec) -> Result<()> {
        if self.run.started_at.is_none() || self.ended.is_some() {
            return Err(Error::conflict("the container is not running"));
        }
        let user = {
            let root = rootfs::Root::open(&self.dir.join(Paths::ROOTFS))?;
            rootfs::resolve_user(
                &root,
                exec.user.as_deref().unwrap_or(&self.plan.user),
                &self.plan.groups,
                self.plan.privilege,
            )?
        };
        let program = Program::for_exec(&self.plan, &exec, user)?;
        let (process, theirs) = super::streams(exec.tty, exec.stdin)?;
        let starting = Some(launch::exec(&self.plan, self.init.pid, &program, theirs)?);
        self.execs.insert(n, Exec { spec: exec, process, starting });
        Ok(())
    }

    fn exec_starting(&mut self, n: u64) {
        let Some(exec) = self.execs.get_mut(&n) else { return };
        let Some(child_link) = &exec.starting else { return };
        let reply = match child_link.receive() {
            Ok(Some(ready)) => match exec.process.set_ready(ready) {
                Ok(()) => return,
                Err(error) => Err(error),
            },
            Ok(None) if exec.process.pid > 0 => Ok(exec.process.pid),
            Ok(None) => Err(Error::internal("the exec process exited before running its command: see shim.log")),
            Err(error) => Err(error),
        };
        exec.starting = None;
        // The terminal size may have changed since the request arrived.
        if let Some((height, width)) = exec.spec.size {
            exec.process.resize(height, width);
        }
        let reply = match reply {
            Ok(pid) => Reply::Ok { pid },
            Err(error) => {
                self.execs.remove(&n);
                if let Some(c) = self.conns.get_mut(&n) {
                    c.finish = true;
                }
                Reply::Error(error)
            }
        };
        self.send_reply(n, reply);
        // Reap any children that were skipped while this exec was starting.
        self.reap();
    }

    fn exec_output(&mut self, n: u64, stream: Stream) -> bool {
        let mut buf = std::mem::take(&mut self.buf);
        let got = self.execs.get_mut(&n).map_or(0, |e| e.process.read(stream, &mut buf));
        if got > 0
            && let Some(c) = self.conns.get_mut(&n)
        {
            c.send(if stream == Stream::Stdout { Kind::Data } else { Kind::Err }, &buf[..got]);
        }
        self.buf = buf;
        got > 0
    }

    fn exec_ended(&mut self, n: u64, code: i32) {
        for s in [Stream::Stdout, Stream::Stderr] {
            while self.exec_output(n, s) {}
        }
        let Some(e) = self.execs.remove(&n) else {
            return;
        };
        self.reaped.remove(&e.process.pid);
        let notice = Reply::Notice(Notice::ExecDied { id: e.spec.id, code });
        for (id, c) in &mut self.conns {
            if c.role == Role::Watch || *id == n {
                c.send_json(&notice);
                c.finish |= *id == n;
            }
        }
    }
}

fn send_signal(pid: i32, signal: i32) -> Result<()> {
    // Use the raw call, because nix's `Signal` has no variants for realtime signals.
    // SAFETY: the call takes no pointers. The PID can't have been reused, because this child hasn't been reaped.
    match unsafe { nix::libc::kill(pid, signal) } {
        0 => Ok(()),
        _ => Err(Error::conflict(format!("cannot send signal {signal}: {}", nix::errno::Errno::last()))),
    }
}

/// Writes a line to `shim.log`. Unlike `eprintln!`, this doesn't panic if the disk is full.
fn report(line: &str) {
    let _ = nix::unistd::write(std::io::stderr(), format!("{line}\n").as_bytes());
}
