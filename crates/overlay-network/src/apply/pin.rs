//! Pinned network namespaces. A pin is a bind mount of a namespace onto a file. It keeps the namespace alive even if no
//! process runs in it.
//!
//! Pins are created in the caller's mount namespace, like Docker's pins in `/var/run/docker/netns`. To enter a pinned
//! namespace, run `nsenter --net=FILE`.

use std::fs::{self, File};
use std::io::{Error, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statfs::{NSFS_MAGIC, statfs};
use nix::unistd::{ForkResult, fork, pipe2};

use super::{NetError, NetNamespace, in_thread, io};

impl NetNamespace {
    /// Returns whether a namespace is mounted at `path`. A reboot or a crash can leave the file behind without a mount.
    pub fn is_pinned(path: &Path) -> bool {
        statfs(path).is_ok_and(|found| found.filesystem_type() == NSFS_MAGIC)
    }

    /// Opens the network namespace that is pinned (bind-mounted) at `path`. If no namespace is pinned there, creates an
    /// empty namespace and any missing parent directory. `users` is the path of the user namespace that will own the
    /// new network namespace. `None` means the caller's user namespace.
    pub fn pinned(path: &Path, users: Option<&Path>) -> Result<Self, NetError> {
        if Self::is_pinned(path) {
            return Self::at(path);
        }

        let what = format!("create network namespace {}", path.display());
        let file = match users {
            Some(users) => owned_by(&File::open(users).map_err(io(&what))?).map_err(io(&what))?,
            None => in_thread(&what, || {
                unshare(CloneFlags::CLONE_NEWNET).map_err(|errno| io(&what)(errno.into()))?;
                File::open("/proc/thread-self/ns/net").map_err(io(&what))
            })?,
        };

        let namespace = Self::of_file(file, what)?;
        namespace.pin(path)?;
        Ok(namespace)
    }

    /// Pins the namespace by bind-mounting it at `path`, which keeps it alive. Does nothing if a namespace is already
    /// pinned there.
    pub fn pin(&self, path: &Path) -> Result<(), NetError> {
        let what = format!("pin network namespace at {}", path.display());
        if Self::is_pinned(path) {
            return Ok(());
        }

        let source = match &self.file {
            Some(file) => format!("/proc/self/fd/{}", file.as_raw_fd()),
            None => "/proc/thread-self/ns/net".to_owned(),
        };

        // A bind mount needs an existing file as its target.
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir).map_err(io(&what))?;
        }
        match File::create_new(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(io(what)(error)),
            _ => {}
        }

        mount(Some(source.as_str()), path, None::<&str>, MsFlags::MS_BIND, None::<&str>)
            .map_err(|errno| io(what)(errno.into()))
    }

    /// Removes the bind mount that keeps a namespace alive. The namespace is destroyed once no process or open file
    /// refers to it. Idempotent.
    pub fn unpin(path: &Path) -> Result<(), NetError> {
        let what = format!("remove network namespace {}", path.display());
        // Mounts can be stacked, so keep unmounting until `EINVAL` shows that no mount is left.
        loop {
            match umount2(path, MntFlags::MNT_DETACH) {
                Ok(()) => {}
                Err(Errno::EINVAL | Errno::ENOENT) => break,
                Err(errno) => return Err(io(what)(Error::from(errno))),
            }
        }

        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(io(what)(error)),
            _ => Ok(()),
        }
    }
}

/// Creates a network namespace owned by the given user namespace. A forked child process does the work, because only a
/// single-threaded process can enter a user namespace. The child stays alive until the parent has opened the new
/// network namespace.
fn owned_by(users: &File) -> Result<File, Error> {
    let (status_read, status_write) = pipe2(OFlag::O_CLOEXEC)?;
    let (done_read, done_write) = pipe2(OFlag::O_CLOEXEC)?;

    // SAFETY: The child of a multithreaded process may only make async-signal-safe calls, and this child only makes
    // system calls.
    let child = match unsafe { fork() }? {
        ForkResult::Parent { child } => child,
        ForkResult::Child => unsafe {
            // Create the namespace, and send the parent 0 or the error number.
            let entered =
                libc::setns(users.as_raw_fd(), libc::CLONE_NEWUSER) == 0 && libc::unshare(libc::CLONE_NEWNET) == 0;
            let errno = if entered { 0 } else { *libc::__errno_location() };
            let status = errno.to_ne_bytes();
            libc::write(status_write.as_raw_fd(), status.as_ptr().cast(), status.len());

            // Block until the parent closes the pipe or exits.
            libc::close(done_write.as_raw_fd());
            libc::read(done_read.as_raw_fd(), [0u8; 1].as_mut_ptr().cast(), 1);
            libc::_exit(0)
        },
    };

    // Wait for the child's result, and open its namespace while it is still alive.
    drop(status_write);
    let file = read_child_status(status_read.into()).and_then(|()| File::open(format!("/proc/{child}/ns/net")));

    // Let the child exit.
    drop(done_write);
    let _ = nix::sys::wait::waitpid(child, None);
    file
}

/// Reads the error number that the child sends, which is 0 on success.
fn read_child_status(mut pipe: File) -> Result<(), Error> {
    let mut status = [0; 4];
    let read = pipe.read_exact(&mut status);
    match i32::from_ne_bytes(status) {
        0 => read,
        errno => Err(Error::from_raw_os_error(errno)),
    }
}
