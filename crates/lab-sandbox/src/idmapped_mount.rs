//! Bind-mounts a directory so that its owners are translated into a sandbox's range of user IDs. This lets sandboxes with
//! different ranges use the same files.

use std::ffi::CString;
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;

use nix::errno::Errno;
use nix::libc;
use nix::unistd::Pid;

use crate::process::{fork_into, pipe};
use crate::{SandboxError, io_error};

/// The first Linux version whose overlayfs accepts an ID-mapped layer.
const MIN_KERNEL: [u32; 2] = [5, 19];
const OPEN_TREE_CLONE: libc::c_uint = 1;
const MOVE_MOUNT_F_EMPTY_PATH: libc::c_uint = 4;

/// Mounts `source` at `target` with the ID mapping that `map` writes for a process. The caller must be the machine's root
/// user, and single-threaded.
pub fn bind(source: &Path, target: &Path, map: &dyn Fn(Pid) -> Result<(), SandboxError>) -> Result<(), SandboxError> {
    let uname = nix::sys::utsname::uname().map_err(io_error("read the kernel's version"))?;
    let release = uname.release().to_string_lossy();
    if release.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse::<u32>().ok()).lt(MIN_KERNEL) {
        return Err(SandboxError::Refused(format!("Linux {release} has no ID-mapped overlay layers")));
    }

    let namespace = user_namespace(map)?;
    mount(source, target, &namespace).map_err(io_error(format!("create an ID-mapped mount of {}", source.display())))
}

/// Clones the mount at `source`, gives the clone the mapping of `namespace`, and attaches it at `target`.
fn mount(source: &Path, target: &Path, namespace: &File) -> std::io::Result<()> {
    let source = CString::new(source.as_os_str().as_encoded_bytes())?;
    let target = CString::new(target.as_os_str().as_encoded_bytes())?;
    let attributes = libc::mount_attr {
        attr_set: libc::MOUNT_ATTR_IDMAP,
        attr_clr: 0,
        propagation: 0,
        userns_fd: namespace.as_raw_fd().unsigned_abs().into(),
    };
    let cwd = libc::AT_FDCWD;
    let empty = c"".as_ptr();
    let size = size_of::<libc::mount_attr>();
    let flags = OPEN_TREE_CLONE | libc::O_CLOEXEC.unsigned_abs();

    // SAFETY: The strings and `attributes` outlive the calls, and nothing else owns the new descriptor.
    unsafe {
        let tree = Errno::result(libc::syscall(libc::SYS_open_tree, cwd, source.as_ptr(), flags))?;
        let tree = OwnedFd::from_raw_fd(RawFd::try_from(tree).map_err(std::io::Error::other)?);
        let fd = tree.as_raw_fd();
        Errno::result(libc::syscall(
            libc::SYS_mount_setattr,
            fd,
            empty,
            libc::AT_EMPTY_PATH,
            &raw const attributes,
            size,
        ))?;
        Errno::result(libc::syscall(libc::SYS_move_mount, fd, empty, cwd, target.as_ptr(), MOVE_MOUNT_F_EMPTY_PATH))?;
    }
    Ok(())
}

/// Creates a user namespace that only serves to describe a mapping.
fn user_namespace(map: &dyn Fn(Pid) -> Result<(), SandboxError>) -> Result<File, SandboxError> {
    let (mut wait, release) = pipe()?;
    let (child, release) = fork_into(libc::CLONE_NEWUSER, release, || drop(wait.read(&mut [0])))
        .map_err(io_error("create a user namespace"))?;
    let open = || File::open(format!("/proc/{child}/ns/user")).map_err(io_error("open a user namespace"));
    let namespace = map(child).and_then(|()| open());
    drop(release);
    while nix::sys::wait::waitpid(child, None) == Err(Errno::EINTR) {}
    namespace
}
