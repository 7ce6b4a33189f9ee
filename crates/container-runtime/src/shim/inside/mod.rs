//! The setup that a container process performs between `fork` and `exec`: it creates or joins the container, drops
//! privileges, reports to the shim, and executes the program. This runs in a fork of the shim; see `launch`.

mod root;
mod start_program;
mod terminal;

use std::convert::Infallible;
use std::ffi::CString;
use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::sys::stat::{Mode, fstat, umask};
use nix::unistd::{
    Gid, Uid, chdir, dup2_stderr, dup2_stdin, dup2_stdout, setgroups, sethostname, setresgid, setresuid, setsid,
};

use super::link::ToShim;
use crate::config::{Network, Ulimit};
use crate::descriptor::close_all_but;
use crate::error::{Context, Error, Kind, Result};
use crate::plan::Plan;
use crate::program::Program;
use crate::rootfs::Root;
use terminal::Terminal;

/// The standard streams to give to the child process. All three are `None` if the process uses a terminal. If only
/// `stdin` is `None`, the process inherits `/dev/null` from the shim as its standard input.
#[derive(Default)]
pub(super) struct Streams {
    pub stdin: Option<OwnedFd>,
    pub stdout: Option<OwnedFd>,
    pub stderr: Option<OwnedFd>,
}

/// Runs in the container's init process. Sets up the container, waits for the start request, and executes the program.
pub(super) fn run_init(
    plan: &Plan,
    dir: &Path,
    program: &Program,
    streams: Streams,
    shim: &ToShim,
) -> Result<Infallible> {
    detach_from_shim(plan, &streams, shim)?;
    set_host_and_domain_name(plan)?;
    match &plan.network_path {
        Some(path) => {
            let what = || "failed to join the other container's network".to_owned();
            setns(File::open(path).context(what)?, CloneFlags::CLONE_NEWNET).context(what)?;
        }
        None if plan.network == Network::New => {
            loopback_up().context(|| "failed to bring up the loopback interface".into())?
        }
        None => {}
    }

    let root = root::build(plan, dir)?;
    let terminal = program.tty.then(|| Terminal::open(&root, program.size)).transpose()?;
    if let Some(terminal) = &terminal {
        root::console(&root, &terminal.slave)?;
    }
    root::enter(plan, root)?;

    let path = prepare_exec(plan, program, streams, terminal, shim)?;
    shim.wait_for_start()?;
    start_program::exec_program(program, &path)
}

/// Runs in an exec process, which has already joined the container's namespaces.
pub(super) fn run_exec(plan: &Plan, program: &Program, streams: Streams, shim: &ToShim) -> Result<Infallible> {
    detach_from_shim(plan, &streams, shim)?;
    let terminal = match program.tty {
        true => Some(Terminal::open(&Root::open(Path::new("/"))?, program.size)?),
        false => None,
    };
    let path = prepare_exec(plan, program, streams, terminal, shim)?;
    start_program::exec_program(program, &path)
}

/// Detaches the forked process from the shim's descriptors and session, and applies the umask and ulimits.
fn detach_from_shim(plan: &Plan, streams: &Streams, shim: &ToShim) -> Result<()> {
    die_with_shim();
    let stream_fds = [&streams.stdin, &streams.stdout, &streams.stderr];
    let stream_fds = stream_fds.into_iter().flatten().map(AsRawFd::as_raw_fd);
    close_all_but(&stream_fds.chain([0, 1, 2, shim.as_raw_fd()]).collect::<Vec<_>>());
    setsid().context(|| "failed to start a new session".into())?;
    umask(Mode::from_bits_truncate(0o022));
    plan.ulimits.iter().try_for_each(set_ulimit)
}

/// Asks the kernel to kill this process if the shim dies. Without the shim, nothing would reap the process, log its
/// output or report its exit. Call this again after changing user, because that change resets the setting.
fn die_with_shim() {
    let _ = prctl::set_pdeathsig(Signal::SIGKILL);
}

fn set_host_and_domain_name(plan: &Plan) -> Result<()> {
    sethostname(&plan.hostname).context(|| format!("failed to set the host name {}", plan.hostname))?;
    let Some(domain) = &plan.domainname else { return Ok(()) };
    // SAFETY: the string outlives the call, and its length is passed with it.
    let named = unsafe { libc::setdomainname(domain.as_ptr().cast(), domain.len()) };
    Errno::result(named).map(drop).context(|| format!("failed to set the domain name {domain}"))
}

nix::ioctl_write_ptr_bad!(set_flags, libc::SIOCSIFFLAGS, libc::ifreq);

fn loopback_up() -> nix::Result<()> {
    let any = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    // SAFETY: an all-zero ifreq is valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(b"lo") {
        *to = *from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_UP | libc::IFF_RUNNING) as i16;
    // SAFETY: the request outlives the call and holds an interface name and flags, as this ioctl requires.
    unsafe { set_flags(any.as_raw_fd(), &request) }.map(drop)
}

fn set_ulimit(wanted: &Ulimit) -> Result<()> {
    let resource = match wanted.name.to_ascii_lowercase().as_str() {
        "as" => Resource::RLIMIT_AS,
        "core" => Resource::RLIMIT_CORE,
        "cpu" => Resource::RLIMIT_CPU,
        "data" => Resource::RLIMIT_DATA,
        "fsize" => Resource::RLIMIT_FSIZE,
        "locks" => Resource::RLIMIT_LOCKS,
        "memlock" => Resource::RLIMIT_MEMLOCK,
        "msgqueue" => Resource::RLIMIT_MSGQUEUE,
        "nice" => Resource::RLIMIT_NICE,
        "nofile" => Resource::RLIMIT_NOFILE,
        "nproc" => Resource::RLIMIT_NPROC,
        "rss" => Resource::RLIMIT_RSS,
        "rtprio" => Resource::RLIMIT_RTPRIO,
        "rttime" => Resource::RLIMIT_RTTIME,
        "sigpending" => Resource::RLIMIT_SIGPENDING,
        "stack" => Resource::RLIMIT_STACK,
        other => return Err(Error::invalid(format!("invalid ulimit type: {other}"))),
    };

    let value = |limit: i64| libc::rlim_t::try_from(limit).unwrap_or(libc::RLIM_INFINITY);
    let what = || format!("failed to set the limit {} to {}:{}", wanted.name, wanted.soft, wanted.hard);
    match setrlimit(resource, value(wanted.soft), value(wanted.hard)) {
        Err(Errno::EPERM) => {
            let (_, allowed) = getrlimit(resource).context(what)?;
            let why = format!("this node can't exceed {allowed}, the hard limit that swarmlab was started with");
            Err(Error::new(Kind::Unsupported, format!("{}: {why}; lower or remove this ulimit", what())))
        }
        result => result.context(what),
    }
}

/// Connects the streams, switches to the program's user, and reports readiness to the shim. Returns the program's path.
fn prepare_exec(
    plan: &Plan,
    program: &Program,
    streams: Streams,
    terminal: Option<Terminal>,
    shim: &ToShim,
) -> Result<CString> {
    let master = connect_streams(streams, terminal, Uid::from_raw(program.user.uid))?;

    let chdir_result = chdir(&*program.cwd);
    if program.seccomp {
        crate::seccomp::confine(program.caps)
            .map_err(|error| Error::internal(format!("failed to install the container's seccomp filter: {error}")))?;
    }
    become_user(plan, program)?;

    // If `chdir` failed for the root user, try again as the program's user, who may have access to a directory that the
    // root user can't enter.
    if chdir_result.is_err()
        && let Err(errno) = chdir(&*program.cwd)
    {
        let why = start_program::errno_text(errno);
        let message = format!("chdir to cwd (\"{}\") set in config.json failed: {why}", program.cwd);
        let kind = if errno == Errno::EACCES { Kind::CommandNotExecutable } else { Kind::CommandNotFound };
        return Err(Error::new(kind, message));
    }

    let path = start_program::find(program)?;
    shim.ready(master.as_ref())?;
    Ok(path)
}

/// Makes the terminal, or else `streams`, this process's standard streams. Returns the terminal's master end.
///
/// The program's user becomes the `owner` of the streams, because programs also open them by path. For example, many
/// images link their log files to `/dev/stdout`.
fn connect_streams(streams: Streams, terminal: Option<Terminal>, owner: Uid) -> Result<Option<OwnedFd>> {
    if let Some(terminal) = terminal {
        terminal.control()?;
        let slave = &terminal.slave;
        let _ = nix::unistd::fchown(slave, Some(owner), None);
        redirect_stdio(Some(slave), Some(slave), Some(slave))?;
        return Ok(Some(terminal.master));
    }

    for stream in [&streams.stdin, &streams.stdout, &streams.stderr].into_iter().flatten() {
        // A stream that isn't a pipe is `/dev/null`, whose owner must not change because the whole machine shares it.
        if fstat(stream).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFIFO) {
            let _ = nix::unistd::fchown(stream, Some(owner), None);
        }
    }
    redirect_stdio(streams.stdin.as_ref(), streams.stdout.as_ref(), streams.stderr.as_ref())?;
    Ok(None)
}

fn redirect_stdio(stdin: Option<&OwnedFd>, stdout: Option<&OwnedFd>, stderr: Option<&OwnedFd>) -> Result<()> {
    let what = || "failed to connect the standard streams".to_owned();
    stdin.map_or(Ok(()), dup2_stdin).context(what)?;
    stdout.map_or(Ok(()), dup2_stdout).context(what)?;
    stderr.map_or(Ok(()), dup2_stderr).context(what)
}

fn become_user(plan: &Plan, program: &Program) -> Result<()> {
    let user = &program.user;
    let what = || format!("failed to switch to user {}:{}", user.uid, user.gid);
    program.caps.limit_bounding_set().context(what)?;
    if plan.privilege.has_users() {
        let groups: Vec<Gid> = user.groups.iter().map(|group| Gid::from_raw(*group)).collect();
        setgroups(&groups).context(what)?;
    }

    let uid = Uid::from_raw(user.uid);
    let gid = Gid::from_raw(user.gid);
    setresgid(gid, gid, gid).context(what)?;
    setresuid(uid, uid, uid).context(what)?;

    // Only the root user's capabilities need restricting. For any other user, the kernel has already cleared all
    // capabilities during the switch to that user.
    if uid.is_root() {
        program.caps.apply().context(what)?;
    }
    if program.no_new_privileges {
        prctl::set_no_new_privs().context(what)?;
    }
    Ok(())
}
