//! The shim's single-threaded poll(2) event loop, which handles signals, clients and output.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd};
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

/// What a polled descriptor belongs to. The numbers are keys in `conns` and `execs`.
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

/// The descriptors for one call to poll(2), each with its token.
#[derive(Default)]
struct PollSet<'a> {
    tokens: Vec<Token>,
    fds: Vec<PollFd<'a>>,
}

impl<'a> PollSet<'a> {
    fn add(&mut self, token: Token, fd: BorrowedFd<'a>, flags: PollFlags) {
        self.tokens.push(token);
        self.fds.push(PollFd::new(fd, flags));
    }

    /// Waits for events, and returns the tokens of the descriptors that have any.
    fn wait(mut self, timeout: PollTimeout) -> Result<Vec<(Token, PollFlags)>> {
        match poll(&mut self.fds, timeout) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(errno) => return Err(errno).context(|| "failed to wait for events".into()),
        }
        let events = self.fds.iter().map(|fd| fd.revents().unwrap_or(PollFlags::empty()));
        Ok(self.tokens.into_iter().zip(events).filter(|(_, events)| !events.is_empty()).collect())
    }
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
                let waiting =
                    self.conns.values().any(|conn| conn.backlog() > 0 && !conn.dead) || !self.execs.is_empty();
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

    /// Waits until a signal, a client or one of the container's streams needs attention.
    fn wait(&self) -> Result<Vec<(Token, PollFlags)>> {
        let mut set = PollSet::default();
        set.add(Token::Signal, self.signals.as_fd(), PollFlags::POLLIN);
        if self.ended.is_none() && self.conns.len() < MAX_CLIENTS {
            set.add(Token::Listener, self.listener.as_fd(), PollFlags::POLLIN);
        }

        for stream in [Stream::Stdout, Stream::Stderr] {
            if let Some(fd) = self.init.fd(stream) {
                set.add(Token::Init(stream), fd, PollFlags::POLLIN);
            }
        }
        if let Some(fd) = self.init.stdin_to_write() {
            set.add(Token::InitInput, fd, PollFlags::POLLOUT);
        }
        self.add_clients(&mut set);
        self.add_execs(&mut set);

        // After the container has exited, wake up regularly to check `LINGER`.
        set.wait(if self.ended.is_some() { PollTimeout::from(200u16) } else { PollTimeout::NONE })
    }

    fn add_clients<'a>(&'a self, set: &mut PollSet<'a>) {
        for (id, conn) in &self.conns {
            // Stop reading from a client while its process doesn't keep up with the input.
            let input_full = match conn.role {
                Role::Attach { stdin: true, .. } => self.init.pending.len() > INPUT_BACKLOG,
                Role::Exec(n) => self.execs.get(&n).is_some_and(|exec| exec.process.pending.len() > INPUT_BACKLOG),
                _ => false,
            };
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::POLLIN, !input_full && !conn.finish);
            flags.set(PollFlags::POLLOUT, conn.backlog() > 0);
            set.add(Token::Conn(*id), conn.stream.as_fd(), flags);
        }
    }

    fn add_execs<'a>(&'a self, set: &mut PollSet<'a>) {
        for (id, exec) in &self.execs {
            if let Some(child_link) = &exec.starting {
                set.add(Token::ExecStarting(*id), child_link.as_fd(), PollFlags::POLLIN);
                // Don't read this exec's output yet. The client must first be told that the exec has started.
                continue;
            }

            // Exec output must not be lost, so stop reading while the client lags. The full pipe then blocks the
            // process.
            let client_has_room = self.conns.get(id).is_none_or(|conn| conn.backlog() < BACKLOG);
            for stream in [Stream::Stdout, Stream::Stderr] {
                if client_has_room && let Some(fd) = exec.process.fd(stream) {
                    set.add(Token::Exec(*id, stream), fd, PollFlags::POLLIN);
                }
            }
            if let Some(fd) = exec.process.stdin_to_write() {
                set.add(Token::ExecInput(*id), fd, PollFlags::POLLOUT);
            }
        }
    }

    fn handle(&mut self, token: Token, ready: PollFlags) {
        match token {
            Token::Signal => self.handle_signals(),
            Token::Listener => {
                if let Ok((stream, _)) = self.listener.accept()
                    && let Ok(conn) = Conn::new(stream)
                {
                    self.next += 1;
                    self.conns.insert(self.next, conn);
                }
            }
            Token::Init(stream) => {
                self.forward_init_output(stream);
            }
            Token::InitInput => self.init.write_pending(),
            Token::Conn(id) => {
                if ready.contains(PollFlags::POLLOUT)
                    && let Some(conn) = self.conns.get_mut(&id)
                {
                    conn.flush();
                }
                if ready.intersects(PollFlags::POLLIN | PollFlags::POLLHUP | PollFlags::POLLERR) {
                    self.read_from_client(id);
                }
            }
            Token::Exec(id, stream) => {
                self.forward_exec_output(id, stream);
            }
            Token::ExecInput(id) => {
                if let Some(exec) = self.execs.get_mut(&id) {
                    exec.process.write_pending();
                }
            }
            Token::ExecStarting(id) => self.exec_starting(id),
        }
    }

    /// Removes closed connections and finished execs.
    fn clean_up(&mut self) {
        let mut closed = Vec::new();
        for (id, conn) in &self.conns {
            let has_sent_everything = conn.finish && conn.backlog() == 0;
            if conn.dead || has_sent_everything {
                closed.push(*id);
            }
        }
        for id in closed {
            if let Some(conn) = self.conns.remove(&id) {
                self.client_left(id, conn.role);
            }
        }

        let mut exited = Vec::new();
        for (id, exec) in &self.execs {
            if exec.starting.is_none()
                && let Some(code) = self.reaped.get(&exec.process.pid)
            {
                exited.push((*id, *code));
            }
        }
        for (id, code) in exited {
            self.exec_ended(id, code);
        }
    }

    fn client_left(&mut self, id: u64, role: Role) {
        match role {
            Role::Attach { stdin: true, .. } if self.plan.stdin_once => self.init.end_input(),
            Role::Exec(n) => {
                debug_assert_eq!(id, n);
                if let Some(exec) = self.execs.get_mut(&n) {
                    exec.process.end_input();
                }
            }
            _ => {}
        }
    }

    fn handle_signals(&mut self) {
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
        if self.has_starting_exec() {
            let started = self.execs.values().filter(|exec| exec.starting.is_none());
            let known_pids: Vec<i32> = started.map(|exec| exec.process.pid).chain([self.init.pid]).collect();
            for pid in known_pids {
                self.collect_exit_codes(Some(Pid::from_raw(pid)));
            }
        } else {
            self.collect_exit_codes(None);
        }

        if self.ended.is_none()
            && let Some(&code) = self.reaped.get(&self.init.pid)
        {
            if let Some(members) = self.members.take() {
                members.kill();
            }
            self.init_ended(code);
        }

        self.discard_unneeded_exit_codes();
    }

    /// Discards the exit codes of intermediate child processes. They are kept while an exec process is still starting,
    /// because one of them may belong to that process.
    fn discard_unneeded_exit_codes(&mut self) {
        if !self.has_starting_exec() {
            let exec_pids: Vec<i32> = self.execs.values().map(|exec| exec.process.pid).collect();
            self.reaped.retain(|pid, _| exec_pids.contains(pid));
        }
    }

    fn has_starting_exec(&self) -> bool {
        self.execs.values().any(|exec| exec.starting.is_some())
    }

    /// Records the exit code of `child` if it has exited. `None` stands for all children.
    fn collect_exit_codes(&mut self, child: Option<Pid>) {
        loop {
            let (pid, code) = match waitpid(child, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) => (pid, code),
                Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, 128 + signal as i32),
                Ok(WaitStatus::StillAlive) => return,
                Ok(_) | Err(nix::errno::Errno::EINTR) => continue,
                Err(_) => return,
            };
            self.reaped.insert(pid.as_raw(), code);
        }
    }

    /// Passes the init process's output to the log and to attached clients. Returns whether there was any.
    fn forward_init_output(&mut self, stream: Stream) -> bool {
        let count = self.init.read(stream, &mut self.buf);
        if count == 0 {
            return false;
        }
        let output = &self.buf[..count];

        // A full disk must not stop the container. Drop the output and log the failure to `shim.log` once.
        let written = self.log.write(stream, output, durable::now_nanos());
        if let Err(error) = &written
            && !self.log_failed
        {
            self.log_failed = true;
            report(&format!("failed to write the container's log: {error}; some output was lost"));
        }
        let log_grew = written.unwrap_or(false);

        for conn in self.conns.values_mut() {
            match (conn.role, stream) {
                (Role::Attach { stdout: true, .. }, Stream::Stdout)
                | (Role::Attach { stderr: true, .. }, Stream::Stderr) => {
                    conn.send(frame_kind(stream), output);
                    // Disconnect a client that lags too far, so that it never blocks the container.
                    conn.dead |= conn.backlog() > 4 * BACKLOG;
                }
                // Don't queue a second notification. After each one, the client reads up to the end of the log.
                (Role::Follow, _) if log_grew && conn.backlog() == 0 => conn.send_json(&Reply::Notice(Notice::LogGrew)),
                _ => {}
            }
        }
        true
    }

    /// Stores the container's last output and its exit status, releases its resources, and notifies the clients.
    fn init_ended(&mut self, code: i32) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            while self.forward_init_output(stream) {}
        }

        let at = durable::now_nanos();
        let _ = self.log.flush(at);
        let group = self.plan.cgroup.as_deref();
        // 137 is 128 + SIGKILL, the signal that the OOM killer sends.
        let oom = code == 137 && group.is_some_and(cgroup::oom_killed);
        let exit = ExitState { code, oom, at, error: None };
        if let Err(e) = durable::write(&self.dir.join(Paths::EXIT), &exit) {
            report(&format!("failed to record the container's exit status: {e}"));
        }

        if let Some(group) = group {
            cgroup::remove(group);
        }
        let _ = std::fs::remove_file(self.dir.join(Paths::SOCKET));

        for conn in self.conns.values_mut() {
            if matches!(conn.role, Role::Watch | Role::Attach { .. }) {
                conn.send_json(&Reply::Notice(Notice::Exited { code, oom, at }));
            }
            // The client of an exec stays connected until it has the exit code of its own process.
            conn.finish |= !matches!(conn.role, Role::Exec(_));
        }
        self.init.out = None;
        self.init.err = None;
        self.init.stdin = None;
        self.ended = Some(Instant::now());
    }

    fn read_from_client(&mut self, id: u64) {
        let open = self.conns.get_mut(&id).is_some_and(|conn| conn.fill(&mut self.buf));
        while let Some(conn) = self.conns.get_mut(&id)
            && !conn.dead
            && let Some((kind, payload)) = conn.next_frame()
        {
            self.handle_frame(id, kind, payload);
        }
        if !open && let Some(conn) = self.conns.get_mut(&id) {
            conn.dead = true;
        }
    }

    fn handle_frame(&mut self, id: u64, kind: Kind, payload: Vec<u8>) {
        let Some(role) = self.conns.get(&id).map(|conn| conn.role) else {
            return;
        };
        let target = match role {
            Role::Attach { stdin: true, .. } => Some(&mut self.init),
            Role::Exec(exec_id) => self.execs.get_mut(&exec_id).map(|exec| &mut exec.process),
            _ => None,
        };

        match (kind, target) {
            (Kind::Data, Some(process)) => process.feed(&payload),
            // Clients share the container's stdin, so one client's EOF closes it only if `stdin_once` is set.
            (Kind::Eof, Some(process)) if self.plan.stdin_once || matches!(role, Role::Exec(_)) => process.end_input(),
            (Kind::Json, _) => match serde_json::from_slice::<Request>(&payload) {
                Ok(request) => self.handle_request(id, role, request),
                Err(e) => self.send_reply(id, Reply::Error(Error::internal(format!("invalid request: {e}")))),
            },
            _ => {}
        }
    }

    fn send_reply(&mut self, id: u64, reply: Reply) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.send_json(&reply);
            conn.finish |= conn.role == Role::New;
        }
    }

    fn handle_request(&mut self, id: u64, role: Role, request: Request) {
        let ok = Reply::Ok { pid: self.init.pid };
        match (role, request) {
            // Single requests, after which the connection closes.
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
            (Role::New, Request::Resize { height, width }) => {
                self.init.resize(height, width);
                self.send_reply(id, ok);
            }

            // Requests that turn the connection into a stream.
            (Role::New, Request::Watch) => self.become_role(id, Role::Watch),
            (Role::New, Request::Follow) => self.become_role(id, Role::Follow),
            (Role::New, Request::Attach { stdin, stdout, stderr }) => {
                self.become_role(id, Role::Attach { stdin, stdout, stderr });
            }
            (Role::New, Request::Exec(spec)) => match self.exec(id, spec) {
                Ok(()) => {
                    if let Some(conn) = self.conns.get_mut(&id) {
                        conn.role = Role::Exec(id);
                    }
                }
                Err(e) => self.send_reply(id, Reply::Error(e)),
            },

            // Requests on the stream of an exec process. They get no reply.
            (Role::Exec(exec_id), Request::Signal { signal }) => {
                if let Some(exec) = self.execs.get(&exec_id)
                    && exec.process.pid > 0
                {
                    let _ = send_signal(exec.process.pid, signal);
                }
            }
            (Role::Exec(exec_id), Request::Resize { height, width }) => {
                if let Some(exec) = self.execs.get_mut(&exec_id) {
                    exec.spec.size = Some((height, width));
                    exec.process.resize(height, width);
                }
            }

            _ => self
                .send_reply(id, Reply::Error(Error::internal("this request is not allowed on this shim connection"))),
        }
    }

    // Turns a connection into a stream and sends the client an acknowledgement. The client receives every event that
    // happens after the acknowledgement.
    fn become_role(&mut self, id: u64, role: Role) {
        let pid = self.init.pid;
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.role = role;
            conn.send_json(&Reply::Ok { pid });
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
        for conn in self.conns.values_mut().filter(|conn| conn.role == Role::Watch) {
            conn.send_json(&Reply::Notice(Notice::Started { at }));
        }
        // Most shims are idle from here on, so release the memory that was only needed during startup.
        memory::give_back();
        Ok(())
    }

    fn exec(&mut self, id: u64, exec: ExecSpec) -> Result<()> {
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
        self.execs.insert(id, Exec { spec: exec, process, starting });
        Ok(())
    }

    /// Handles a message from an exec process that is starting, and replies to its client once the outcome is known.
    fn exec_starting(&mut self, id: u64) {
        let Some(exec) = self.execs.get_mut(&id) else { return };
        let Some(child_link) = &exec.starting else { return };

        // The process first reports that it is ready. Then its socket closes when `exec` succeeds.
        let outcome = match child_link.receive() {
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

        let reply = match outcome {
            Ok(pid) => Reply::Ok { pid },
            Err(error) => {
                self.execs.remove(&id);
                if let Some(conn) = self.conns.get_mut(&id) {
                    conn.finish = true;
                }
                Reply::Error(error)
            }
        };
        self.send_reply(id, reply);
        // Reap any children that were skipped while this exec was starting.
        self.reap();
    }

    /// Passes an exec process's output to its client. Returns whether there was any.
    fn forward_exec_output(&mut self, key: u64, stream: Stream) -> bool {
        let count = self.execs.get_mut(&key).map_or(0, |exec| exec.process.read(stream, &mut self.buf));
        if count > 0
            && let Some(conn) = self.conns.get_mut(&key)
        {
            conn.send(frame_kind(stream), &self.buf[..count]);
        }
        count > 0
    }

    fn exec_ended(&mut self, key: u64, code: i32) {
        for stream in [Stream::Stdout, Stream::Stderr] {
            while self.forward_exec_output(key, stream) {}
        }

        let Some(exec) = self.execs.remove(&key) else {
            return;
        };
        self.reaped.remove(&exec.process.pid);
        let notice = Reply::Notice(Notice::ExecDied { id: exec.spec.id, code });
        for (id, conn) in &mut self.conns {
            if conn.role == Role::Watch || *id == key {
                conn.send_json(&notice);
                conn.finish |= *id == key;
            }
        }
    }
}

fn frame_kind(stream: Stream) -> Kind {
    match stream {
        Stream::Stdout => Kind::Data,
        Stream::Stderr => Kind::Err,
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
