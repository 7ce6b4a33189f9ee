//! Probes the kernel's features by using them, in a child process that belongs to an ordinary user.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;
use std::{fs, io};

use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, mknod};

const TUN: &str = "/dev/net/tun";
const NOBODY: u32 = 65534;
const NONE: Option<&str> = None;

pub(crate) fn allows_namespaces() -> bool {
    static ALLOWED: OnceLock<bool> = OnceLock::new();
    *ALLOWED.get_or_init(|| ordinary_user_can(enter_namespaces))
}

/// Ubuntu lets anyone create a user namespace but grants no capabilities in it, so the first call proves nothing.
fn enter_namespaces() -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWUSER)?;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWPID)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)
}

/// Returns whether an ordinary user can open the TUN device, after trying to arrange that for the calling thread.
pub(crate) fn provide_tun() -> bool {
    ordinary_user_can(open_tun) || (create_private_tun().is_ok() && ordinary_user_can(open_tun))
}

fn open_tun() -> nix::Result<()> {
    open(TUN, OFlag::O_RDWR, Mode::empty()).map(drop)
}

/// Moves the calling thread to a mount namespace in which everyone may open the device. Only root can do that.
fn create_private_tun() -> io::Result<()> {
    let device = fs::metadata(TUN)?.rdev();

    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    mount(Some("tmpfs"), "/dev/net", Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;

    mknod(TUN, SFlag::S_IFCHR, Mode::empty(), device)?;
    fs::set_permissions(TUN, fs::Permissions::from_mode(0o666))
}

fn ordinary_user_can(attempt: fn() -> nix::Result<()>) -> bool {
    let mut child = Command::new("/bin/sh");
    child.args(["-c", ":"]).current_dir("/");
    if nix::unistd::geteuid().is_root() {
        child.uid(NOBODY).gid(NOBODY);
    }

    // SAFETY: The attempts in this file only make system calls, with paths that are short enough for the stack.
    unsafe { child.pre_exec(move || Ok(attempt()?)) };
    child.status().is_ok_and(|status| status.success())
}
