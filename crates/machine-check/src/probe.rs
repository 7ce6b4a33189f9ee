//! Tests the kernel features that a sandbox needs by using them, in throwaway namespaces.

use std::fmt::Display;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::{fs, io};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, statfs};
use nix::unistd::{AccessFlags, ForkResult, access, fork, getegid, geteuid};

/// The features that [`probe`] tests, in order.
pub const FEATURES: [&str; 7] = ["user-namespaces", "namespaces", "mount", "overlayfs", "proc", "sysfs", "devpts"];

const NONE: Option<&str> = None;

/// Moves this process into new namespaces, and [reports](report) each feature. Returns whether it got those namespaces.
///
/// The process must have one thread, and can start no other afterwards. `dir` is an empty directory on the file system that will
/// hold containers, or `None` to test only the kernel. `is_privileged` says that root tests for itself.
pub fn probe(dir: Option<&Path>, is_privileged: bool) -> bool {
    let all = CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC;
    let memory = dir.map_or("/tmp".into(), |dir| dir.join("tmpfs"));

    // Root stays outside a user namespace here, but its nodes need one too.
    if is_privileged {
        in_child("user-namespaces", || _ = report("user-namespaces", unshare(CloneFlags::CLONE_NEWUSER)));
    } else if !report("user-namespaces", enter_user_namespace()) {
        return false;
    }
    if !report("namespaces", unshare(all)) || !report("mount", mount_tmpfs(&memory)) {
        return false;
    }

    report("overlayfs", overlay(dir.filter(|dir| !is_on_overlay(dir)).unwrap_or(&memory)));
    // Any directory will do as the mount point, and this one can be reached without a mapped user.
    in_child("proc", || mount_kernel_views(Path::new("/dev"), is_privileged, all));
    true
}

/// Prints a line with a feature's name, a tab, and `ok` or the error. Returns whether the feature is available.
pub fn report(name: &str, result: Result<(), impl Display>) -> bool {
    let outcome = result.as_ref().map_or_else(|error| error.to_string().replace(['\n', '\t'], " "), |()| "ok".into());
    // SAFETY: Standard output stays open. `println!` could wait forever for a lock that another thread held at a fork.
    let stdout = unsafe { BorrowedFd::borrow_raw(1) };
    let _ = nix::unistd::write(stdout, format!("{name}\t{outcome}\n").as_bytes());
    result.is_ok()
}

/// Reads the lines of [`report`]: each feature, with its error if it has one.
pub fn parse(lines: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    lines
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .map(|(name, outcome)| (name, (outcome != "ok").then_some(outcome)))
}

/// Returns whether `path` is on overlayfs, or would be if it existed.
pub fn is_on_overlay(path: &Path) -> bool {
    path.ancestors()
        .find_map(|dir| statfs(dir).ok())
        .is_some_and(|found| found.filesystem_type() == OVERLAYFS_SUPER_MAGIC)
}

/// Returns whether this user may create the cgroups that limit a lab. Docker mounts them read-only.
pub fn has_writable_cgroups() -> bool {
    let is_writable = |dir: &str| access(&Path::new(dir).join("cgroup.procs"), AccessFlags::W_OK).is_ok();
    is_writable("/sys/fs/cgroup") || is_writable("/sys/fs/cgroup/pids")
}

/// Mounts a new `proc` or `sysfs`. In a user namespace, the kernel insists on the access-time flags of the machine's own
/// mount, and on read-only if that is, so this tries them all.
pub fn mount_kernel(path: &Path, kind: &str) -> nix::Result<()> {
    let safe = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    for access in [safe, safe | MsFlags::MS_RDONLY] {
        for atime in [MsFlags::MS_RELATIME, MsFlags::MS_NOATIME, MsFlags::MS_STRICTATIME] {
            for flags in [access | atime, access | atime | MsFlags::MS_NODIRATIME] {
                match mount(Some(kind), path, Some(kind), flags, NONE) {
                    Err(nix::Error::EPERM) => {}
                    mounted => return mounted,
                }
            }
        }
    }
    Err(nix::Error::EPERM)
}

fn enter_user_namespace() -> io::Result<()> {
    let uid = geteuid();
    let gid = getegid();
    // A process that has just changed its user can't write its own files in `/proc`.
    nix::sys::prctl::set_dumpable(true)?;
    unshare(CloneFlags::CLONE_NEWUSER)?;

    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("0 {uid} 1\n"))?;
    fs::write("/proc/self/gid_map", format!("0 {gid} 1\n"))
}

fn mount_tmpfs(at: &Path) -> io::Result<()> {
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    // Docker's seccomp profile forbids this call even with the capability. Elsewhere, it only fails to find the path.
    if nix::unistd::pivot_root("", "") == Err(nix::Error::EPERM) {
        return Err(nix::Error::EPERM.into());
    }

    fs::create_dir_all(at)?;
    Ok(mount(Some("tmpfs"), at, Some("tmpfs"), MsFlags::empty(), NONE)?)
}

/// Mounts an overlay, and deletes a file in it.
fn overlay(dir: &Path) -> io::Result<()> {
    std::env::set_current_dir(dir)?;
    ["lower", "upper", "work", "merged"].iter().try_for_each(fs::create_dir)?;
    fs::write("lower/file", "lower")?;

    // Without `volatile`, unmounting would write out everything that is pending on this file system.
    let options = "lowerdir=lower,upperdir=upper,workdir=work,volatile";
    let try_mount = |options: &str| mount(Some("overlay"), "merged", Some("overlay"), MsFlags::empty(), Some(options));
    let deleted = try_mount(&format!("{options},userxattr"))
        .or_else(|_| try_mount(options))
        .map_err(io::Error::from)
        .and_then(|()| fs::remove_file("merged/file"));

    // Outside this user namespace, nobody may enter the kernel's work directory.
    let _ = nix::mount::umount("merged");
    let _ = fs::remove_dir_all("work");
    deleted
}

/// Mounts `proc`, `sysfs` and `devpts` as a node does. Only in a user namespace do a container's hidden paths prevent that.
fn mount_kernel_views(dir: &Path, is_privileged: bool, namespaces: CloneFlags) {
    if is_privileged && unshare(CloneFlags::CLONE_NEWUSER | namespaces).is_ok() {
        return in_child("proc", || mount_kernel_views(dir, false, namespaces));
    }

    // The caller still needs what these mounts cover.
    let _ = unshare(CloneFlags::CLONE_NEWNS);
    for kind in ["proc", "sysfs"] {
        report(kind, mount_kernel(dir, kind));
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    report("devpts", mount(Some("devpts"), dir, Some("devpts"), flags, Some("newinstance,ptmxmode=0666")));
}

/// Tests `feature` in a child process. Only children enter a new PID namespace.
fn in_child(feature: &str, test: impl FnOnce()) {
    // SAFETY: The process has one thread.
    match unsafe { fork() } {
        Ok(ForkResult::Child) => {
            test();
            // SAFETY: The child must exit, or it would continue as a second probe.
            unsafe { nix::libc::_exit(0) }
        }
        Ok(ForkResult::Parent { child }) => _ = nix::sys::wait::waitpid(child, None),
        Err(errno) => _ = report(feature, Err(errno)),
    }
}
