//! Mount helpers whose errors name the paths involved.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::{SandboxError, io_error};

/// Makes the mount at `root` this process's root directory and unmounts the old root file system.
pub fn pivot(root: &Path) -> Result<(), SandboxError> {
    nix::unistd::chdir(root).map_err(io_error("enter the new root file system"))?;
    // This mounts the old root file system on top of the new one, so that the old one can be unmounted without a
    // temporary directory.
    nix::unistd::pivot_root(".", ".").map_err(io_error("change the root file system"))?;
    umount2(".", MntFlags::MNT_DETACH).map_err(io_error("unmount the old root file system"))?;
    nix::unistd::chdir("/").map_err(io_error("enter the new root file system"))
}

/// Changes a mount's propagation type.
pub fn change_mount(path: &Path, flags: MsFlags) -> Result<(), SandboxError> {
    mount(None::<&str>, path, None::<&str>, flags, None::<&str>)
        .map_err(io_error(format!("change mount {}", path.display())))
}

pub fn mount_tmpfs(path: &Path, options: &str) -> Result<(), SandboxError> {
    mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some(options))
        .map_err(io_error(format!("mount tmpfs at {}", path.display())))
}

/// Mounts a new `proc` or `sysfs`.
pub fn mount_kernel(path: &Path, kind: &str) -> Result<(), SandboxError> {
    machine_check::mount_kernel(path, kind).map_err(io_error(format!("mount {kind} at {}", path.display())))
}

/// Remounts `/sys` as writable if a container runtime made it read-only. While `/sys` is read-only, a nested user
/// namespace can't mount its own sysfs. The remount gives the container's root user no new privileges.
pub fn remount_sys_writable() {
    use nix::sys::statvfs::{FsFlags, statvfs};
    let sys = Path::new("/sys");
    if statvfs(sys).is_ok_and(|sys| sys.flags().contains(FsFlags::ST_RDONLY)) {
        // If this fails, the sandbox reports the error when it mounts sysfs.
        let _ = mount(None::<&str>, sys, None::<&str>, MsFlags::MS_REMOUNT, None::<&str>);
    }
}

pub fn bind(source: &Path, target: &Path, extra_flags: MsFlags) -> Result<(), SandboxError> {
    mount(
        Some(source),
        target,
        None::<&str>,
        // Always bind recursively. In a user namespace, the kernel refuses a bind mount that leaves out submounts,
        // because it would reveal the paths that they cover.
        MsFlags::MS_BIND | MsFlags::MS_REC | extra_flags,
        None::<&str>,
    )
    .map_err(io_error(format!("bind-mount {} at {}", source.display(), target.display())))
}

pub fn bind_read_only(source: &Path, target: &Path) -> Result<(), SandboxError> {
    bind(source, target, MsFlags::empty())?;
    make_read_only(target, MsFlags::empty())
}

/// Makes a mount recursively read-only. A non-empty `propagation`, such as `MS_SLAVE`, also sets its propagation type.
pub fn make_read_only(target: &Path, propagation: MsFlags) -> Result<(), SandboxError> {
    let path = std::ffi::CString::new(target.as_os_str().as_encoded_bytes())
        .map_err(|error| io_error("convert the mount path to a C string")(io::Error::other(error)))?;
    let attributes = nix::libc::mount_attr {
        attr_set: nix::libc::MOUNT_ATTR_RDONLY,
        attr_clr: 0,
        #[allow(clippy::useless_conversion)] // `c_ulong` has 32 bits on some targets.
        propagation: u64::from(propagation.bits()),
        userns_fd: 0,
    };

    // SAFETY: `path` and `attributes` outlive the call, and the size that is passed is that of `attributes`.
    let result = unsafe {
        nix::libc::syscall(
            nix::libc::SYS_mount_setattr,
            nix::libc::AT_FDCWD,
            path.as_ptr(),
            nix::libc::AT_RECURSIVE,
            &raw const attributes,
            size_of::<nix::libc::mount_attr>(),
        )
    };
    nix::errno::Errno::result(result)
        .map(drop)
        .map_err(io_error(format!("make {} read-only (needs Linux 5.12)", target.display())))
}

pub fn below(root: &Path, absolute: &Path) -> PathBuf {
    root.join(absolute.trim_prefix("/"))
}

pub fn make_dir(path: &Path) -> Result<(), SandboxError> {
    fs::create_dir_all(path).map_err(io_error(format!("create {}", path.display())))
}

/// Creates the directory or empty file that `source` can be bind-mounted on.
pub fn make_mount_point(source: &Path, target: &Path) -> Result<(), SandboxError> {
    if !source.is_file() {
        return make_dir(target);
    }

    target.parent().map_or(Ok(()), make_dir)?;
    fs::write(target, "").map_err(io_error(format!("create {}", target.display())))
}

pub fn ensure_dir(path: &Path) -> Result<(), SandboxError> {
    if path.is_dir() { Ok(()) } else { make_dir(path) }
}

pub fn link_at(target: &Path, path: &Path) -> Result<(), SandboxError> {
    symlink(target, path).map_err(io_error(format!("link {}", path.display())))
}
