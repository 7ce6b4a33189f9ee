//! The access time mode for a new `/proc` or `/sys`.
//!
//! In a user namespace, the kernel refuses such a mount unless it has the same mode as the existing one. Most machines
//! use `relatime`, but WSL uses `noatime`.

use std::ffi::CStr;

use nix::libc;
use nix::mount::MsFlags;

/// `ST_RELATIME`, which the `libc` crate lacks for musl.
const RELATIME: libc::c_ulong = 4096;

/// Returns the `mount` flags that select the access time mode of the mount at `path`, or no flags if it can't be read.
pub fn atime_flags(path: &CStr) -> MsFlags {
    let mut found = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: `path` is NUL-terminated, and `found` is read only after a successful call has filled it in.
    let flags = unsafe {
        if libc::statvfs(path.as_ptr(), found.as_mut_ptr()) != 0 {
            return MsFlags::empty();
        }
        found.assume_init().f_flag
    };

    let mut mode = MsFlags::empty();
    mode.set(MsFlags::MS_NOATIME, flags & libc::ST_NOATIME != 0);
    mode.set(MsFlags::MS_STRICTATIME, flags & (libc::ST_NOATIME | RELATIME) == 0);
    mode.set(MsFlags::MS_NODIRATIME, flags & libc::ST_NODIRATIME != 0);
    mode
}

/// Like [`atime_flags`], but returns `MOUNT_ATTR_*` flags.
pub(crate) fn atime_attributes(path: &CStr) -> u64 {
    let flags = atime_flags(path);
    let attributes = [
        (MsFlags::MS_NOATIME, libc::MOUNT_ATTR_NOATIME),
        (MsFlags::MS_STRICTATIME, libc::MOUNT_ATTR_STRICTATIME),
        (MsFlags::MS_NODIRATIME, libc::MOUNT_ATTR_NODIRATIME),
    ];
    attributes.iter().filter(|(flag, _)| flags.contains(*flag)).fold(0, |all, (_, attribute)| all | attribute)
}
