//! A *seat*: the namespaces, cgroups and disk in which a host runs one student's workbench and labs.
//!
//! ```text
//! host ── keeper (outside; cleans up)
//!           └─ init: PID 1 of the seat's mount, pid, net and cgroup namespaces
//!                └─ swarmlab, as root, and the sandboxes that it boots
//! ```
//!
//! The programs in a seat are trusted. The seat keeps what they do for one student away from the others: its network has only
//! loopback, one set of limits covers all of it, and nothing outlives its program.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::budget::Budget;
use crate::process::{fork_into, pipe};
use crate::{SandboxError, cgroup, io_error, mounts, program, seat_disk};

/// The variable that is set for the programs in a seat.
const VARIABLE: &str = "SWARMLAB_SEAT";
/// The parent of the seats' runtime directories. A socket's path has to be short.
const RUNTIME: &str = "/run/swarmlab";
/// The subdirectories of the cache that a student can influence, and that seats therefore don't share.
const PRIVATE_CACHES: [&str; 2] = ["prepared", "previews"];

/// The limits of a lab in a seat. Its disks are on the seat's.
pub const LAB: Budget = Budget { processes: 4096, memory: 1 << 30, disk: None };
/// The limits of a whole seat. They leave room for the workbench beside a lab that has reached its own.
const WHOLE: Budget = Budget { processes: LAB.processes + 512, memory: LAB.memory + (256 << 20), disk: None };

/// Returns whether this process runs in a seat.
pub fn is_inside() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// One seat, which needn't be running.
#[derive(Debug, Clone)]
pub struct Seat {
    /// A short name that is unique on this machine. It must never change, because stored files have paths with it.
    pub name: String,
    /// The directory of its disk, and of the files that must stay writable when that is full.
    pub dir: PathBuf,
}

impl Seat {
    /// Returns the seat that this process runs in, with the path that its directory has there.
    pub fn current() -> Option<Self> {
        let name = std::env::var(VARIABLE).ok()?;
        Some(Self { dir: Path::new(RUNTIME).join(&name).join("files"), name })
    }

    /// Returns the path of one of its sockets, which is the same inside and outside.
    pub fn socket(&self, name: &str) -> PathBuf {
        self.runtime_dir().join(name)
    }

    fn runtime_dir(&self) -> PathBuf {
        Path::new(RUNTIME).join(&self.name)
    }

    /// Returns a command that starts the seat, and runs swarmlab in it with the arguments that the caller adds. It needs root.
    pub fn command(&self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("swarmlab").args(["sandbox-init", "seat"]).arg(&self.dir).arg(&self.name);
        command
    }

    /// Creates the seat's cgroups and namespaces, runs the program, and cleans up. Returns whether the program succeeded.
    fn keep(&self, args: &[OsString]) -> Result<bool, SandboxError> {
        let disk = seat_disk::open(&self.dir)?;
        let runtime = self.runtime_dir();
        let mut private = fs::DirBuilder::new();
        private.mode(0o700).recursive(true);
        for name in ["files", "home", "run"] {
            private.create(runtime.join(name)).map_err(io_error(format!("create {}", runtime.display())))?;
        }

        mounts::remount_sys_writable();
        cgroup::remove_recorded(&self.dir);
        let groups = cgroup::create(&self.dir, &format!("seat-{}", self.name), None)?;
        let succeeded = WHOLE.limit_groups(&groups).and_then(|()| self.run_init(&disk, &groups, args));

        cgroup::remove_recorded(&self.dir);
        // This can't delete a student's files, because their mounts were in the seat's namespace.
        let _ = fs::remove_dir_all(runtime);
        succeeded
    }

    fn run_init(&self, disk: &File, groups: &[PathBuf], args: &[OsString]) -> Result<bool, SandboxError> {
        let (mut go_read, go_write) = pipe()?;
        let init = || {
            // End of file means that the keeper has failed or exited.
            if nix::sys::prctl::set_pdeathsig(Signal::SIGKILL).is_err() || go_read.read(&mut [0]).unwrap_or(0) != 1 {
                return;
            }
            match self.furnish(disk).and_then(|cache| self.run_program(&cache, args)) {
                Ok(code) => std::process::exit(code),
                Err(error) => eprintln!("swarmlab: {error}"),
            }
        };
        let namespaces = libc::CLONE_NEWNS | libc::CLONE_NEWPID | libc::CLONE_NEWNET;
        let (child, go_write) = fork_into(namespaces, go_write, init).map_err(io_error("create namespaces"))?;

        let mut go = File::from(go_write);
        let started = cgroup::enter(groups, child.as_raw());
        let started = started.and_then(|()| go.write_all(b"g").map_err(io_error("start the seat")));
        drop(go);
        let code = wait_for(child, child);
        started.map(|()| code == 0)
    }

    /// Mounts what the programs see differently, and returns the directory of the cache.
    fn furnish(&self, disk: &File) -> Result<PathBuf, SandboxError> {
        mount_at(None, Path::new("/"), None, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None)?;
        mount_at(Some("proc".as_ref()), Path::new("/proc"), Some("proc"), MsFlags::MS_NOSUID, None)?;
        enter_cgroup_namespace()?;
        bring_up_loopback().map_err(io_error("bring up the seat's loopback interface"))?;

        let runtime = self.runtime_dir();
        let home = runtime.join("home");
        mount_at(Some(self.dir.as_os_str()), &runtime.join("files"), None, MsFlags::MS_BIND, None)?;
        mount_at(Some("tmpfs".as_ref()), &runtime.join("run"), Some("tmpfs"), MsFlags::empty(), Some("mode=700"))?;
        seat_disk::mount_at(disk, &home)?;

        // The seats share the images and the nodes' program, and so their memory.
        let no_cache = || SandboxError::Refused("there is no cache directory; set HOME or XDG_CACHE_HOME".into());
        let cache = program::cache().ok_or_else(no_cache)?;
        for name in PRIVATE_CACHES {
            let [own, shared] = [home.join(name), cache.join(name)];
            [&own, &shared].into_iter().try_for_each(fs::create_dir_all).map_err(io_error("create a cache"))?;
            mount_at(Some(own.as_os_str()), &shared, None, MsFlags::MS_BIND, None)?;
        }
        Ok(cache)
    }

    /// Runs the program, and reaps the processes that it leaves behind until it exits. Returns its exit code.
    fn run_program(&self, cache: &Path, args: &[OsString]) -> Result<i32, SandboxError> {
        let runtime = self.runtime_dir();
        let mut command = Command::new("/proc/self/exe");
        command.arg0("swarmlab").args(args).current_dir("/").env_clear();
        for name in ["PATH", "TERM", "SWARMLAB_LOG"] {
            command.envs(std::env::var_os(name).map(|value| (name, value)));
        }
        command.envs([(VARIABLE, self.name.as_str()), ("SWARMLAB_OFFLINE", "1"), ("LANG", "C.UTF-8")]);
        command.envs(["HOME", "TMPDIR"].map(|name| (name, runtime.join("home"))));
        command.env("XDG_RUNTIME_DIR", runtime.join("run")).env("XDG_CACHE_HOME", cache.parent().unwrap_or(cache));

        let program = command.spawn().map_err(io_error("start the seat's program"))?;
        Ok(wait_for(Pid::from_raw(-1), Pid::from_raw(program.id().cast_signed())))
    }
}

/// The entry point of `swarmlab sandbox-init seat DIR NAME ARG...`.
pub(crate) fn main(dir: &Path, name: &OsStr, args: &[OsString]) -> ExitCode {
    let seat = Seat { name: name.to_string_lossy().into_owned(), dir: dir.to_owned() };
    match seat.keep(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("swarmlab: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Reaps `children` until `last` has exited, and returns its exit code.
fn wait_for(children: Pid, last: Pid) -> i32 {
    loop {
        match waitpid(children, None) {
            Ok(WaitStatus::Exited(pid, code)) if pid == last => return code,
            Ok(WaitStatus::Signaled(pid, ..)) if pid == last => return 1,
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => return 1,
        }
    }
}

/// Makes the seat's cgroups the top of each hierarchy, as in a container, so that its sandboxes create theirs below them.
fn enter_cgroup_namespace() -> Result<(), SandboxError> {
    let hierarchies = cgroup::hierarchies();
    unshare(CloneFlags::CLONE_NEWCGROUP).map_err(io_error("create a cgroup namespace"))?;

    for hierarchy in hierarchies {
        let kind = if hierarchy.options.is_empty() { "cgroup2" } else { "cgroup" };
        umount2(&hierarchy.mount, MntFlags::MNT_DETACH).map_err(io_error("unmount the machine's cgroups"))?;
        mount_at(Some(kind.as_ref()), &hierarchy.mount, Some(kind), MsFlags::MS_NOSUID, Some(&hierarchy.options))?;
    }
    Ok(())
}

fn bring_up_loopback() -> io::Result<()> {
    let any: OwnedFd = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    // SAFETY: All zeros are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name[..2].copy_from_slice(&b"lo".map(|letter| letter as libc::c_char));
    request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;

    // SAFETY: The request takes a pointer to an `ifreq`, which outlives the call.
    Errno::result(unsafe { libc::ioctl(any.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request) })?;
    Ok(())
}

fn mount_at(
    source: Option<&OsStr>,
    target: &Path,
    kind: Option<&str>,
    flags: MsFlags,
    options: Option<&str>,
) -> Result<(), SandboxError> {
    mount(source, target, kind, flags, options).map_err(io_error(format!("mount {}", target.display())))
}
