//! The shim, a small single-threaded process that supervises one running container.
//!
//! It creates the container, owns its standard streams, logs its output, serves the control socket, runs execs, and
//! records the exit status. It outlives the node daemon and exits when the container does. If the shim is killed, the
//! kernel kills the container too. Restarts, health checks and grace periods are handled by the daemon.
//!
//! It runs as `swarmlab shim DIR`, where `DIR` is the container's directory. It writes the result of creating the
//! container to stdout as one JSON line, then closes stdout. Stderr goes to the container's `shim.log`.

pub(crate) mod cgroup;
mod conn;
mod inside;
mod launch;
mod link;
mod process;
mod serve;
pub(crate) mod wire;

use std::fs::File;
use std::io::Write;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{dup2_stdin, dup2_stdout, pipe2, setsid};

use crate::durable;
use crate::error::{Context, Error, Result};
use crate::log::LogWriter;
use crate::members::Members;
use crate::plan::{Paths, Plan, ProcessId, RunState};
use crate::program::Program;
use crate::rootfs;
use inside::Streams;
use link::ToChild;
use process::Process;

/// The entry point of `swarmlab shim DIR`. It must be called before any thread is spawned.
pub fn main(args: impl IntoIterator<Item = String>) -> ExitCode {
    let Some(dir) = args.into_iter().next().map(PathBuf::from) else {
        eprintln!("swarmlab shim: expected the container's directory as an argument");
        return ExitCode::from(2);
    };
    match run(&dir) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("swarmlab shim: {e}");
            ExitCode::FAILURE
        }
    }
}

fn run(dir: &Path) -> Result<()> {
    let _ = setsid(); // This fails harmlessly if the process is already a group leader.
    let mut ready = detach_stdio()?;
    let signals = watch_signals()?;
    let _ = prctl::set_child_subreaper(true);
    let _ = prctl::set_name(c"swarmlab-shim");

    let created = create(dir);
    let pid_or_error = created.as_ref().map(|created| created.init.pid);
    // End the message with a newline, so that the daemon knows where to stop reading. EOF may come late, because
    // processes forked by the shim may still have this pipe open.
    let mut line = serde_json::to_vec(&pid_or_error).unwrap_or_default();
    line.push(b'\n');
    ready.write_all(&line).context(|| "failed to report the container's status to the daemon".into())?;
    drop(ready);

    let created = created?;
    serve::Shim::new(dir, created, signals).run()
}

/// A container whose namespaces exist and whose process waits to be started.
struct Created {
    plan: Plan,
    init: Process,
    run: RunState,
    /// The connection to the init process, which is waiting to be started.
    child_link: ToChild,
    listener: UnixListener,
    log: LogWriter,
    /// The processes to kill when the first one exits, if the container has no PID namespace that would do so.
    members: Option<Members>,
}

/// Creates the container that the plan in `dir` describes. A failure leaves no process or cgroup behind.
fn create(dir: &Path) -> Result<Created> {
    let text = std::fs::read(dir.join(Paths::PLAN))
        .context(|| format!("failed to read {}", dir.join(Paths::PLAN).display()))?;
    let mut plan: Plan = serde_json::from_slice(&text)
        .map_err(|e| Error::internal(format!("failed to parse the container's plan.json: {e}")))?;
    let log = LogWriter::open(plan.log_files.clone(), plan.host_settings.log_storage, plan.log.clone())?;

    let rootfs = rootfs::mount_overlay(&plan, dir)?;
    rootfs::take_from_host(&mut plan, dir)?;
    let program = {
        let root = rootfs::Root::open(&rootfs)?;
        let user = rootfs::resolve_user(&root, &plan.user, &plan.groups, plan.privilege)?;
        root.mkdir_all(&plan.cwd, 0o755)?;
        rootfs::fill_volumes(&plan, &root, dir)?;
        Program::for_init(&plan, user)
    };

    let mut init = Process::default();
    match start_init(&plan, dir, &program, &mut init) {
        Ok((child_link, listener, run)) => {
            let members = if plan.host_settings.shares_pids { Members::of(init.pid) } else { None };
            Ok(Created { plan, init, run, child_link, listener, log, members })
        }
        Err(e) => {
            if init.pid > 0 {
                let pid = nix::unistd::Pid::from_raw(init.pid);
                let _ = nix::sys::signal::kill(pid, Signal::SIGKILL);
                let _ = nix::sys::wait::waitpid(pid, None);
            }
            if let Some(group) = &plan.cgroup {
                cgroup::remove(group);
            }
            Err(e)
        }
    }
}

/// Creates the container and its init process. `init` is filled in as soon as the process exists, so that the caller
/// can clean up after a later failure.
fn start_init(
    plan: &Plan,
    dir: &Path,
    program: &Program,
    init: &mut Process,
) -> Result<(ToChild, UnixListener, RunState)> {
    if let Some(group) = &plan.cgroup {
        cgroup::create(group)?;
        cgroup::limit(group, &plan.resources)?;
        cgroup::limit_swap(group, plan.resources.memory, &plan.host_settings)?;
    }

    let (ours, theirs) = streams(plan.tty, plan.open_stdin)?;
    *init = ours;
    let child_link = launch::create(plan, dir, program, theirs)?;
    let exited_early = || Error::internal("the container's process exited before it was started");
    let ready = child_link.receive()?.ok_or_else(exited_early)?;
    init.set_ready(ready)?;

    let listener = listen(dir, Paths::SOCKET)?;
    let run = RunState {
        shim: ProcessId::of(std::process::id() as i32).ok_or_else(exited_early)?,
        init: ProcessId::of(init.pid).ok_or_else(exited_early)?,
        started_at: None,
    };
    durable::write(&dir.join(Paths::RUN), &run)?;
    Ok((child_link, listener, run))
}

/// Creates the pipes for the standard streams, and returns the shim's ends and the child's ends. If the process needs a
/// terminal, the child opens the terminal itself.
fn streams(tty: bool, stdin: bool) -> Result<(Process, Streams)> {
    let mut ours = Process::default();
    let mut theirs = Streams::default();
    if tty {
        return Ok((ours, theirs));
    }

    let pipe = || pipe2(nix::fcntl::OFlag::O_CLOEXEC).context(|| "failed to create a pipe".into());
    let (out, their_out) = pipe()?;
    let (err, their_err) = pipe()?;
    ours.out = Some(nonblocking(out)?);
    ours.err = Some(nonblocking(err)?);
    theirs.stdout = Some(their_out);
    theirs.stderr = Some(their_err);

    if stdin {
        let (their_in, input) = pipe()?;
        ours.stdin = Some(nonblocking(input)?);
        theirs.stdin = Some(their_in);
    }
    Ok((ours, theirs))
}

fn nonblocking(fd: OwnedFd) -> Result<OwnedFd> {
    fcntl(fd.as_fd(), FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK))
        .context(|| "failed to make a stream non-blocking".into())?;
    Ok(fd)
}

fn listen(dir: &Path, name: &str) -> Result<UnixListener> {
    let handle = File::open(dir).context(|| format!("failed to open {}", dir.display()))?;
    let _ = std::fs::remove_file(dir.join(name));
    UnixListener::bind(Paths::short_socket(&handle, name))
        .context(|| format!("failed to listen on {}", dir.join(name).display()))
}

/// Moves the pipe that the shim uses to report to the daemon from stdout to another descriptor, so that no container
/// process inherits the pipe.
fn detach_stdio() -> Result<File> {
    let ready = std::io::stdout()
        .as_fd()
        .try_clone_to_owned()
        .context(|| "failed to duplicate the shim's pipe to the daemon".into())?;
    let null =
        File::options().read(true).write(true).open("/dev/null").context(|| "failed to open /dev/null".into())?;
    dup2_stdin(&null).context(|| "failed to detach standard input".into())?;
    dup2_stdout(&null).context(|| "failed to detach standard output".into())?;
    Ok(File::from(ready))
}

fn watch_signals() -> Result<SignalFd> {
    let mut set = SigSet::empty();
    for s in [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
        set.add(s);
    }
    set.thread_block().context(|| "failed to block signals".into())?;
    SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        .context(|| "failed to create a signalfd".into())
}
