//! Opens untrusted paths (from an image or a container) as if a given directory were `/`, so that symlinks can't lead
//! out of that directory.

use std::os::fd::{AsFd, OwnedFd};

use nix::NixPath;
use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::sys::stat::Mode;
use nix::sys::statfs::fstatfs;

/// The maximum number of retries when openat2(2) returns `EAGAIN`. This happens if anything on the machine is renamed
/// or mounted while the kernel resolves `..`, because the kernel can no longer guarantee that the path stays inside the
/// root directory. The limit can be high because each attempt takes only microseconds.
const MAX_RETRIES: u32 = 10_000;

/// Opens `path` as if `root` were `/`. `mode` applies to newly created files.
pub(crate) fn open(root: impl AsFd, path: &(impl NixPath + ?Sized), flags: OFlag, mode: Mode) -> nix::Result<OwnedFd> {
    let how = OpenHow::new()
        .flags(flags | OFlag::O_CLOEXEC)
        .mode(mode)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let mut tries = 0;
    loop {
        match openat2(root.as_fd(), path, how) {
            Err(Errno::EAGAIN) if tries < MAX_RETRIES => tries += 1,
            other => return other,
        }
    }
}

/// The `statfs(2)` magic numbers of kernel pseudo-filesystems.
const PSEUDO_FILESYSTEMS: [i64; 15] = [
    0x9fa0,      // proc
    0x6265_6572, // sysfs
    0x0027_e0eb, // cgroup
    0x6367_7270, // cgroup2
    0x6462_6720, // debugfs
    0x7472_6163, // tracefs
    0x7363_6673, // securityfs
    0x6265_6570, // configfs
    0xcafe_4a11, // bpf
    0x6165_676c, // pstore
    0xde5e_81e4, // efivarfs
    0xf97c_ff8c, // selinuxfs
    0x6e73_6673, // nsfs
    0x4249_4e4d, // binfmt_misc
    0x1cd1,      // devpts
];

/// Returns `false` if a directory is on a kernel pseudo-filesystem such as `/proc`. A user can bind-mount such a
/// directory into a container. Its files must not be copied, because the copy would give that user access to them with
/// the daemon's privileges.
pub(crate) fn has_data(folder: impl AsFd) -> bool {
    #[allow(clippy::unnecessary_cast)] // the type's size depends on the target
    fstatfs(folder).is_ok_and(|stat| !PSEUDO_FILESYSTEMS.contains(&(stat.filesystem_type().0 as i64)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// openat2(2) returns `EAGAIN` if any file on the machine is renamed while it resolves `..`, so `open` must retry.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "renaming is what this tests")]
    fn concurrent_renames_do_not_fail_lookups() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        std::fs::create_dir_all(at("root/a/b")).unwrap();
        std::fs::write(at("one"), "").unwrap();
        std::os::unix::fs::symlink("../../../a/b/../../a/b", at("root/a/link")).unwrap();
        let root = std::fs::File::open(at("root")).unwrap();

        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    std::fs::rename(at("one"), at("two")).unwrap();
                    std::fs::rename(at("two"), at("one")).unwrap();
                }
            });
            let look_up = || open(&root, "a/link", OFlag::O_PATH, Mode::empty());
            let first_error = (0..100_000).find_map(|_| look_up().err());
            done.store(true, Ordering::Relaxed);
            assert_eq!(first_error, None);
        });
    }
}
