//! Mounts a container's overlay root filesystem in the shim's mount namespace, and looks up or creates files in it.
//!
//! The kernel resolves every path as if the container's root directory were `/`, so an image's symlinks can't lead
//! outside it. Mounts on top of the overlay are made in `shim::inside`.

use std::fs::{self, File};
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, readlinkat};
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, mkdirat};

use crate::config::MountSource;
use crate::confined;
use crate::error::{Context, Error, Kind, Result};
use crate::mounts::{Reach, Tree};
use crate::plan::{Paths, Plan};
use crate::privilege::{Privilege, id_ranges};

/// Enters a new mount namespace and mounts the overlay at `dir/rootfs`. The mount goes away with the shim and the
/// container, so it never has to be unmounted.
pub(crate) fn mount_overlay(plan: &Plan, dir: &Path) -> Result<PathBuf> {
    unshare(CloneFlags::CLONE_NEWNS).context(|| "failed to create a mount namespace".into())?;
    // Use slave propagation, so that unmounts on the node also take effect in this namespace. With private propagation,
    // this namespace would keep a secret's tmpfs alive after the node had unmounted it.
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)
        .context(|| "failed to set mount propagation".into())?;

    let rootfs = dir.join(Paths::ROOTFS);
    for name in [Paths::ROOTFS, "upper", "work"] {
        fs::create_dir_all(dir.join(name)).context(|| format!("failed to create {name} in {}", dir.display()))?;
    }
    // The root directory of the overlay takes its mode from the upper directory.
    fs::set_permissions(dir.join("upper"), fs::Permissions::from_mode(0o755))
        .context(|| "failed to set the permissions of the writable layer".into())?;

    // Keep paths out of the mount options: use relative layer names, and refer to the container's directory by file
    // descriptor. The options must fit in one memory page, and commas or colons in a path would need escaping.
    let dir_file = File::open(dir).context(|| format!("failed to open {}", dir.display()))?;
    std::env::set_current_dir(&plan.layers_dir).context(|| format!("failed to enter {}", plan.layers_dir.display()))?;
    let fd = dir_file.as_raw_fd();
    let mut options =
        format!("lowerdir={},upperdir=/proc/self/fd/{fd}/upper,workdir=/proc/self/fd/{fd}/work", plan.layers.join(":"));
    // Turn off directory redirects, with which overlayfs renames a directory without copying its contents to the upper
    // layer. The contents must be copied, because new image layers are built from the upper layer alone. In a user
    // namespace, redirects are already off.
    options.push_str(if plan.privilege.is_confined() { ",userxattr" } else { ",redirect_dir=off,metacopy=off" });

    let mounted = mount(Some("overlay"), &rootfs, Some("overlay"), MsFlags::empty(), Some(options.as_str()));
    std::env::set_current_dir("/").context(|| "failed to leave the layer directory".into())?;
    mounted.map_err(|errno| overlay_error(errno, plan.privilege))?;
    Ok(rootfs)
}

/// Returns the error for a failed overlay mount, with its likely cause.
fn overlay_error(errno: Errno, privilege: Privilege) -> Error {
    let hint = match errno {
        Errno::EPERM if privilege.is_confined() => {
            "; overlayfs in a user namespace needs Linux 5.11 or newer and no security \
                 module that forbids it: run `swarmlab doctor`"
        }
        Errno::EINVAL => {
            "; the state directory's filesystem may not support overlayfs (such as NFS or another overlay): \
                 set SWARMLAB_STATE_DIR to a directory on ext4, xfs, btrfs or tmpfs"
        }
        Errno::ENOENT => "; the image's layers were deleted from the image cache: pull the image again",
        Errno::ENODEV => "; the kernel has no overlayfs: run `modprobe overlay` as root",
        _ => "",
    };
    Error::new(Kind::Unsupported, format!("failed to mount the container's overlay filesystem: {errno}{hint}"))
}

/// Returns Docker's error for a bind mount whose source doesn't exist.
pub(crate) fn no_such_source(path: &Path) -> Error {
    let path = path.display();
    Error::invalid(format!("invalid mount config for type \"bind\": bind source path does not exist: {path}"))
}

/// Makes the sources of bind mounts and volumes available to the shim. Each source is resolved in the mount namespace
/// of the node's users and mounted under `dir/host`, and `plan` is updated with the new path. The shim must not resolve
/// the original paths in its own namespace, because a symlink could lead to the daemon's files.
pub(crate) fn take_from_host(plan: &mut Plan, dir: &Path) -> Result<()> {
    let Some(host) = plan.host else { return Ok(()) };

    // Collect each source's path, to be rewritten below, and how far restrictions on its mount reach.
    let reaches: Vec<Reach> = plan.mounts.iter().map(|mount| plan.reach_of(&mount.target)).collect();
    let mut sources = Vec::new();
    for (mount, reach) in plan.mounts.iter_mut().zip(reaches) {
        if let MountSource::Bind(path) | MountSource::Volume { path, .. } = &mut mount.source {
            sources.push((path, reach));
        }
    }
    if sources.is_empty() {
        return Ok(());
    }

    // The node's mounts are shared, and no mount of the shim's may propagate to them.
    let trees: Vec<_> =
        host.on(|| sources.iter().map(|(path, reach)| Tree::copy_restricted(path, 0, *reach)).collect())?;

    let host_dir = dir.join("host");
    let _ = fs::remove_dir_all(&host_dir);
    let paths = sources.into_iter().map(|(path, _)| path);
    for (number, (path, tree)) in paths.zip(trees).enumerate() {
        let mount_point = host_dir.join(number.to_string());
        attach_source(path, tree, &host_dir, &mount_point)?;
        *path = mount_point;
    }
    Ok(())
}

/// Attaches the `copy` of the mount at `source` to `mount_point`, which is created in `host_dir`.
fn attach_source(source: &Path, copy: nix::Result<Tree>, host_dir: &Path, mount_point: &Path) -> Result<()> {
    let what = || format!("failed to mount {} from the host", source.display());
    let tree = match copy {
        Err(Errno::ENOENT) => return Err(no_such_source(source)),
        other => other.context(what)?,
    };

    if tree.is_dir().context(what)? {
        fs::create_dir_all(mount_point).context(what)?;
    } else {
        fs::create_dir_all(host_dir).context(what)?;
        fs::write(mount_point, "").context(what)?;
    }
    tree.attach(File::open(mount_point).context(what)?).context(what)
}

/// The maximum number of missing directories and dangling symlinks in a path that is created in a container.
const MAX_CREATION_STEPS: usize = 255;

/// A directory that is treated as `/` when paths inside it are resolved.
pub(crate) struct Root(OwnedFd);

impl AsFd for Root {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Root {
    pub(crate) fn at(directory: OwnedFd) -> Root {
        Root(directory)
    }

    pub(crate) fn open(path: &Path) -> Result<Root> {
        let file = File::open(path).context(|| format!("failed to open {}", path.display()))?;
        Ok(Root(file.into()))
    }

    pub(crate) fn open_at(&self, path: &str, flags: OFlag) -> nix::Result<OwnedFd> {
        confined::open(&self.0, if path.is_empty() { "." } else { path }, flags, Mode::empty())
    }

    /// Reads up to 4 MiB of a file as text. Returns `None` unless it is a regular file.
    fn read(&self, path: &str) -> Option<String> {
        let fd = self.open_at(path, OFlag::O_RDONLY | OFlag::O_NONBLOCK).ok()?;
        let file = File::from(fd);
        if !file.metadata().ok()?.is_file() {
            return None;
        }
        let mut text = Vec::new();
        file.take(4 << 20).read_to_end(&mut text).ok()?;
        Some(String::from_utf8_lossy(&text).into_owned())
    }

    /// Creates a directory and its parents. Symlinks are resolved as if this `Root` directory were `/`.
    /// As in Docker, the target of a dangling symlink is created too.
    pub(crate) fn mkdir_all(&self, path: &str, mode: u32) -> Result<OwnedFd> {
        self.open_or_create(path, true, mode).context(|| format!("failed to create {path} in the container"))
    }

    /// Opens a mount point, creating an empty directory or file if it doesn't exist.
    pub(crate) fn mount_point(&self, path: &str, folder: bool) -> Result<OwnedFd> {
        self.open_or_create(path, folder, 0o755).context(|| format!("failed to create {path} in the container"))
    }

    /// Opens a directory or file, after creating what is missing on the way to it. That includes the targets of dangling
    /// symlinks, which `/var/run` and `/etc/resolv.conf` often are in images. New directories get `mode`.
    fn open_or_create(&self, path: &str, is_folder: bool, mode: u32) -> nix::Result<OwnedFd> {
        let flags = if is_folder { OFlag::O_PATH | OFlag::O_DIRECTORY } else { OFlag::O_PATH };
        let mut path = path.to_owned();
        for _ in 0..MAX_CREATION_STEPS {
            match self.open_at(&path, flags) {
                Err(Errno::ENOENT) => {}
                result => return result,
            }

            let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
            let (existing_len, parent) = self.open_longest_prefix(&parts)?;
            let existing = &parts[..existing_len];
            let name = parts[existing_len];
            let rest = &parts[existing_len + 1..];

            // `name` is the first component that can't be opened. Follow or create it, and then try again.
            if let Ok(target) = readlinkat(&parent, name) {
                let target = target.to_string_lossy();
                let base: &[&str] = if target.starts_with('/') { &[] } else { existing };
                path = [base, &[&*target], rest].concat().join("/");
            } else if is_folder || !rest.is_empty() {
                match mkdirat(&parent, name, Mode::from_bits_truncate(mode)) {
                    // In a shared volume, another container may have been faster.
                    Ok(()) | Err(Errno::EEXIST) => {}
                    Err(error) => return Err(error),
                }
            } else {
                let file_mode = Mode::from_bits_truncate(0o644);
                return confined::open(&self.0, &*path, OFlag::O_CREAT | OFlag::O_RDONLY, file_mode);
            }
        }
        Err(Errno::ELOOP)
    }

    /// Opens the deepest existing ancestor of a path, and returns it with its number of components.
    fn open_longest_prefix(&self, parts: &[&str]) -> nix::Result<(usize, OwnedFd)> {
        for count in (0..parts.len()).rev() {
            if let Ok(ancestor) = self.open_at(&parts[..count].join("/"), OFlag::O_PATH) {
                return Ok((count, ancestor));
            }
        }
        Err(Errno::ENOENT)
    }
}

/// The user that a process runs as.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct User {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
    pub home: String,
}

/// Resolves `user[:group]` against the container's own /etc/passwd and /etc/group.
pub(crate) fn resolve_user(root: &Root, spec: &str, extra_groups: &[String], privilege: Privilege) -> Result<User> {
    let passwd = root.read("etc/passwd").unwrap_or_default();
    let group = root.read("etc/group").unwrap_or_default();
    let user = lookup_user(&passwd, &group, spec, extra_groups)?;
    if privilege.is_confined() {
        check_mapped("uid", user.uid, "/proc/self/uid_map")?;
        check_mapped("gid", user.gid, "/proc/self/gid_map")?;
        if !privilege.has_users() && !extra_groups.is_empty() {
            return Err(Error::new(
                Kind::Unsupported,
                "supplementary groups cannot be set without root: the lab's user namespace forbids setgroups",
            ));
        }
        let groups = if privilege.has_users() { user.groups } else { Vec::new() };
        return Ok(User { groups, ..user });
    }
    Ok(user)
}

/// Resolves `user[:group]` and the `extra` groups, given the contents of `/etc/passwd` and `/etc/group`.
fn lookup_user(passwd_file: &str, group_file: &str, spec: &str, extra: &[String]) -> Result<User> {
    let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
    let account = find_account(passwd_file, if user.is_empty() { "0" } else { user })?;
    let gid = if group.is_empty() { account.gid } else { find_gid(group_file, group)? };

    // As `login` does, add every group that lists the user as a member, unless a group was given explicitly.
    let mut groups = vec![gid];
    if group.is_empty()
        && let Some(name) = account.name
    {
        groups.extend(groups_with_member(group_file, name));
    }
    for group in extra {
        groups.push(find_gid(group_file, group)?);
    }

    let mut seen = std::collections::BTreeSet::new();
    groups.retain(|gid| seen.insert(*gid));
    Ok(User { uid: account.uid, gid, groups, home: account.home.to_owned() })
}

/// A line of `/etc/passwd`, or the defaults for a UID that has none.
struct Account<'a> {
    name: Option<&'a str>,
    uid: u32,
    gid: u32,
    home: &'a str,
}

/// Finds a user by name or number.
fn find_account<'a>(passwd_file: &'a str, user: &str) -> Result<Account<'a>> {
    for fields in rows(passwd_file) {
        let [name, _password, uid, gid, _comment, home, ..] = fields[..] else { continue };
        if name == user || (uid == user && user.parse::<u32>().is_ok()) {
            let uid = parse_id(uid).ok_or_else(|| Error::invalid(format!("/etc/passwd: bad uid for user {user}")))?;
            return Ok(Account { name: Some(name), uid, gid: parse_id(gid).unwrap_or(0), home });
        }
    }

    match parse_id(user) {
        Some(uid) => Ok(Account { name: None, uid, gid: 0, home: "/" }),
        None => Err(Error::invalid(format!("unable to find user {user}: no matching entries in passwd file"))),
    }
}

/// Finds a group by name or number.
fn find_gid(group_file: &str, group: &str) -> Result<u32> {
    let listed = rows(group_file).find_map(|fields| match fields[..] {
        [name, _password, gid, ..] if name == group => Some(gid),
        _ => None,
    });
    let gid = listed.and_then(parse_id).or_else(|| parse_id(group));
    gid.ok_or_else(|| Error::invalid(format!("unable to find group {group}: no matching entries in group file")))
}

fn groups_with_member(group_file: &str, user: &str) -> impl Iterator<Item = u32> {
    rows(group_file).filter_map(move |fields| match fields[..] {
        [_name, _password, gid, members, ..] if members.split(',').any(|member| member == user) => parse_id(gid),
        _ => None,
    })
}

/// Splits each line of `/etc/passwd` or `/etc/group` into its fields.
fn rows(file: &str) -> impl Iterator<Item = Vec<&str>> {
    file.lines().map(|line| line.split(':').collect())
}

fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| *id < 1 << 31)
}

fn check_mapped(what: &str, id: u32, map: &str) -> Result<()> {
    let text = fs::read_to_string(map).context(|| format!("failed to read {map}"))?;
    if id_ranges(&text).any(|(first, count)| id >= first && id - first < count) {
        return Ok(());
    }
    Err(Error::new(
        Kind::Unsupported,
        format!(
            "the container asks to run as {what} {id}, which is not mapped in this lab's user namespace. Either run \
             the container as root (`--user root`), or install newuidmap and give your account a range in /etc/subuid \
             and /etc/subgid, or run the lab as root"
        ),
    ))
}

/// Populates empty volumes from the image, as Docker does when a volume is first used. `dir` is the container's directory.
pub(crate) fn fill_volumes(plan: &Plan, root: &Root, dir: &Path) -> Result<()> {
    for mount in &plan.mounts {
        let MountSource::Volume { path, no_copy: false } = &mount.source else {
            continue;
        };

        // Another replica must not start on a half-filled volume.
        let _lock = lock_volume(&dir.join("../../volumes.lock"), path)
            .context(|| format!("failed to lock the volume at {}", mount.target))?;

        let empty =
            fs::read_dir(path).context(|| format!("failed to read volume {}", path.display()))?.next().is_none();
        if !empty {
            continue;
        }
        if let Ok(source) = root.open_at(&mount.target, OFlag::O_RDONLY | OFlag::O_DIRECTORY) {
            // Refer to the source directory by its open descriptor, so that its path isn't resolved again and no
            // symlink is followed.
            let from = PathBuf::from(format!("/proc/self/fd/{}", source.as_raw_fd()));
            File::open(path)
                .and_then(|to| copy_tree(&from, &to, 0))
                .context(|| format!("failed to copy the image's files into the volume at {}", mount.target))?;
        }
    }
    Ok(())
}

/// Waits for a volume's lock, which lasts until the result is dropped.
///
/// A container's program may lock the volume's directory itself, and each shim sees that directory under another path.
/// The lock is therefore on one byte of the file `locks`, at the directory's inode number.
fn lock_volume(locks: &Path, volume: &Path) -> std::io::Result<File> {
    let byte = libc::flock {
        l_type: libc::F_WRLCK as _,
        l_whence: libc::SEEK_SET as _,
        l_start: (fs::metadata(volume)?.ino() % (1 << 31)) as _,
        l_len: 1,
        l_pid: 0,
    };

    let file = File::create(locks)?;
    nix::fcntl::fcntl(&file, nix::fcntl::FcntlArg::F_OFD_SETLKW(&byte))?;
    Ok(file)
}

/// Recursively copies a directory's contents. Symlinks in the destination are never followed, because another process
/// may be modifying the destination.
fn copy_tree(from: &Path, to: &File, depth: usize) -> std::io::Result<()> {
    if depth > 256 {
        return Err(std::io::Error::other("directories are nested more than 256 levels deep"));
    }
    let directory = fs::metadata(from)?;
    copy_owner(&directory, to)?;

    let target_dir = PathBuf::from(format!("/proc/self/fd/{}", to.as_raw_fd()));
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let meta = entry.metadata()?;
        let target = target_dir.join(entry.file_name());
        if meta.is_dir() {
            fs::create_dir(&target)?;
            let flags = libc::O_NOFOLLOW | libc::O_DIRECTORY;
            copy_tree(&entry.path(), &File::options().read(true).custom_flags(flags).open(&target)?, depth + 1)?;
        } else if meta.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, &target)?;
            let _ = std::os::unix::fs::lchown(&target, Some(meta.uid()), Some(meta.gid()));
        } else if meta.is_file() {
            let mut copy = File::create_new(&target)?;
            std::io::copy(&mut File::open(entry.path())?, &mut copy)?;
            copy_owner(&meta, &copy)?;
            copy.set_modified(meta.modified()?)?;
        }
        // Sockets, FIFOs and devices are not copied.
    }
    to.set_modified(directory.modified()?)
}

fn copy_owner(meta: &fs::Metadata, to: &File) -> std::io::Result<()> {
    // Ignore errors. Changing the owner fails if the user namespace maps only one UID, but in that case the root user
    // owns every file anyway.
    let _ = std::os::unix::fs::fchown(to, Some(meta.uid()), Some(meta.gid()));
    to.set_permissions(fs::Permissions::from_mode(meta.mode() & 0o7777))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n";
    const GROUP: &str = "root:x:0:\napp:x:1001:\nwheel:x:10:root,app\n";

    #[test]
    fn filling_a_volume_holds_up_only_that_volume() {
        let [node, one, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let locks = node.path().join("locks");
        let filling = lock_volume(&locks, one.path()).unwrap();

        let replica = std::thread::spawn({
            let locks = locks.clone();
            let volume = one.path().join(".");
            move || lock_volume(&locks, &volume).map(|_lock| volume.join("filled").exists())
        });
        lock_volume(&locks, other.path()).unwrap();

        fs::write(one.path().join("filled"), "").unwrap();
        drop(filling);
        assert!(replica.join().unwrap().unwrap());
    }

    #[test]
    fn users_and_groups_resolve_by_name_and_number() {
        let u = |s: &str| lookup_user(PASSWD, GROUP, s, &[]).unwrap();
        assert_eq!(u(""), User { uid: 0, gid: 0, groups: vec![0, 10], home: "/root".into() });
        assert_eq!(u("app"), User { uid: 1000, gid: 1001, groups: vec![1001, 10], home: "/home/app".into() });
        assert_eq!(u("1000:wheel").gid, 10);
        assert_eq!(u("4242"), User { uid: 4242, gid: 0, groups: vec![0], home: "/".into() });
        assert!(
            lookup_user(PASSWD, GROUP, "nobody", &[]).unwrap_err().message.contains("no matching entries in passwd")
        );
        assert!(lookup_user(PASSWD, GROUP, "app:nope", &[]).is_err());
    }

    #[test]
    fn symlinks_cannot_escape_the_root() {
        let d = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/../../../", d.path().join("up")).unwrap();
        let root = Root::open(d.path()).unwrap();
        root.mkdir_all("/up/made/here", 0o755).unwrap();
        assert!(d.path().join("made/here").is_dir());
    }

    #[test]
    fn a_mount_point_below_dangling_links_creates_their_targets() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("var")).unwrap();
        for (link, target) in [("var/run", "../run"), ("run", "/state/run"), ("loop", "missing/../loop")] {
            std::os::unix::fs::symlink(target, dir.path().join(link)).unwrap();
        }

        let root = Root::open(dir.path()).unwrap();
        root.mount_point("/var/run/app/socket", false).unwrap();
        assert!(dir.path().join("state/run/app/socket").is_file());
        assert!(root.mount_point("/loop/app", true).is_err());
    }
}
