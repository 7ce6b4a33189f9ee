//! Wrappers for the descriptor-based mount API (Linux 5.12). Mounts are created detached and then attached. No path is
//! resolved twice, which rules out symlink races. The callers decide what is mounted where.

use std::ffi::{CStr, CString};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::null;

use nix::errno::Errno;
use nix::libc;
use nix::sys::stat::{SFlag, fstat};

use crate::descriptor;

/// A mount and its submounts. It starts out detached, and is unmounted on drop unless it has been attached.
pub(crate) struct Tree(OwnedFd);

impl Tree {
    /// Recursively clones the mounts at a path.
    pub(crate) fn copy(path: &Path) -> nix::Result<Self> {
        let path = CString::new(path.as_os_str().as_bytes()).map_err(|_| Errno::ENOENT)?;
        open_tree(libc::AT_FDCWD, &path, 0)
    }

    /// Like [`copy`](Self::copy), followed by [`restrict`].
    pub(crate) fn copy_restricted(path: &Path, attributes: u64, reach: Reach) -> nix::Result<Self> {
        let tree = Self::copy(path)?;
        restrict(&tree, attributes, reach)?;
        Ok(tree)
    }

    /// Recursively clones the mounts at an open file or directory.
    pub(crate) fn copy_of(path: impl AsFd) -> nix::Result<Self> {
        open_tree(path.as_fd().as_raw_fd(), c"", libc::AT_EMPTY_PATH.cast_unsigned())
    }

    /// Creates a filesystem that has no backing device, such as tmpfs. `attributes` is a set of `MOUNT_ATTR_*` flags.
    pub(crate) fn new(kind: &CStr, options: &[(&CStr, &str)], attributes: u64) -> nix::Result<Self> {
        // SAFETY: the name outlives the call.
        let context =
            descriptor::from_syscall(unsafe { libc::syscall(libc::SYS_fsopen, kind.as_ptr(), libc::FSOPEN_CLOEXEC) })?;

        // Set the mount's `source` option, which the `mount` command shows in its device column.
        fsconfig(&context, libc::FSCONFIG_SET_STRING, Some((c"source", kind)))?;
        for (name, value) in options {
            let value = CString::new(*value).map_err(|_| Errno::EINVAL)?;
            fsconfig(&context, libc::FSCONFIG_SET_STRING, Some((name, &value)))?;
        }
        fsconfig(&context, libc::FSCONFIG_CMD_CREATE, None)?;

        let flags = libc::FSMOUNT_CLOEXEC;
        let attributes = attributes as libc::c_uint;
        // SAFETY: this call takes no pointers.
        let mount_fd = unsafe { libc::syscall(libc::SYS_fsmount, context.as_raw_fd(), flags, attributes) };
        descriptor::from_syscall(mount_fd).map(Self)
    }

    /// Attaches the tree on top of `at`.
    pub(crate) fn attach(&self, at: impl AsFd) -> nix::Result<()> {
        let tree = self.0.as_raw_fd();
        let at = at.as_fd().as_raw_fd();
        let empty_path = c"".as_ptr();
        let flags = libc::MOVE_MOUNT_F_EMPTY_PATH | libc::MOVE_MOUNT_T_EMPTY_PATH;
        // SAFETY: both paths are the empty C string, which refers to the descriptors themselves.
        let moved = unsafe { libc::syscall(libc::SYS_move_mount, tree, empty_path, at, empty_path, flags) };
        Errno::result(moved).map(drop)
    }

    /// Returns whether the top of the mount tree is a directory.
    pub(crate) fn is_dir(&self) -> nix::Result<bool> {
        Ok(kind(&self.0)? == SFlag::S_IFDIR)
    }

    /// Returns whether the top of the mount tree is a device node.
    pub(crate) fn is_device(&self) -> nix::Result<bool> {
        Ok(matches!(kind(&self.0)?, SFlag::S_IFCHR | SFlag::S_IFBLK))
    }
}

impl AsFd for Tree {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl From<Tree> for OwnedFd {
    fn from(tree: Tree) -> Self {
        tree.0
    }
}

/// `MS_PRIVATE`, redefined because libc's constant has a different type on 32-bit targets.
const PRIVATE: u64 = 1 << 18;
/// `MS_SLAVE`, for the same reason.
const SLAVE: u64 = 1 << 19;

/// The mounts that a restriction applies to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// The mount and all its submounts. They are also made private, so mounts made elsewhere no longer propagate to
    /// them.
    Below,
    /// The mount and all its submounts. Mounts made elsewhere still propagate to them, but none propagate from them.
    BelowAsSlave,
    /// Only the mount at the path.
    Here,
}

/// Adds `MOUNT_ATTR_*` flags to existing mounts.
pub(crate) fn restrict(path: impl AsFd, attributes: u64, reach: Reach) -> nix::Result<()> {
    let (flags, propagation) = match reach {
        Reach::Below => (libc::AT_EMPTY_PATH | libc::AT_RECURSIVE, PRIVATE),
        Reach::BelowAsSlave => (libc::AT_EMPTY_PATH | libc::AT_RECURSIVE, SLAVE),
        Reach::Here => (libc::AT_EMPTY_PATH, 0),
    };
    let change = libc::mount_attr { attr_set: attributes, attr_clr: 0, propagation, userns_fd: 0 };
    let path = path.as_fd().as_raw_fd();
    let size = size_of_val(&change);
    // SAFETY: the struct outlives the call and has the given size.
    let done = unsafe { libc::syscall(libc::SYS_mount_setattr, path, c"".as_ptr(), flags, &raw const change, size) };
    Errno::result(done).map(drop)
}

/// Returns the file type of an open file.
pub(crate) fn kind(file: impl AsFd) -> nix::Result<SFlag> {
    Ok(SFlag::from_bits_truncate(fstat(file)?.st_mode) & SFlag::S_IFMT)
}

/// Configures a filesystem that is being created. `option` is a name and a value, if the command takes them.
fn fsconfig(context: &OwnedFd, command: libc::fsconfig_command, option: Option<(&CStr, &CStr)>) -> nix::Result<()> {
    let (name, value) = option.map_or((null(), null()), |(name, value)| (name.as_ptr(), value.as_ptr()));
    // SAFETY: each pointer is either null or a C string that outlives the call.
    let result = unsafe { libc::syscall(libc::SYS_fsconfig, context.as_raw_fd(), command, name, value, 0) };
    Errno::result(result).map(drop)
}

fn open_tree(at: RawFd, path: &CStr, flags: libc::c_uint) -> nix::Result<Tree> {
    let flags = flags | libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_RECURSIVE.cast_unsigned();
    // SAFETY: the path outlives the call.
    descriptor::from_syscall(unsafe { libc::syscall(libc::SYS_open_tree, at, path.as_ptr(), flags) }).map(Tree)
}
