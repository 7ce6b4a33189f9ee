//! Stores the disks of a learner's lab so that they survive logout and reboot.
//!
//! A lab's *disk directory* holds each node's [disks](state::DISKS) and log, the backup, the file [`KEPT`] and a lock. The disk
//! directory is normally under `$XDG_STATE_HOME` (the *persistent directory*), and the sandbox mounts the disks from
//! there.
//!
//! In three cases, the sandbox's own [state] directory serves as the disk directory instead: when `SWARMLAB_STATE_DIR`
//! is set, when the home directory can't hold disks, and when a lab that was stopped by swarmlab 0.1.0 hasn't been
//! moved yet. A temporary cluster has its disks in its state directory too, unless that is on a file system that
//! can't hold image layers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::statfs::statfs;
use nix::unistd::AccessFlags;

use crate::state::{self, KEPT};
use crate::tree_copy::copy_tree_as;
use crate::users::Users;
use crate::{NodeSpec, SandboxError, SandboxSpec, io_error, mapped_root};

/// How long to wait for the lock on a disk directory. After a logout, the old sandbox holds the lock until it notices
/// that its runtime directory was deleted, and exits.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// How many times a failed snapshot is retried.
const SNAPSHOT_ATTEMPTS: u32 = 3;
/// A symbolic link in a disk directory to the state directory of the sandbox that uses it. Login sessions share the disks,
/// but each may have its own runtime directory. If the link is deleted, the sandbox powers off.
const USED_BY: &str = "used-by";
/// The name prefix of a disk directory that is still being copied.
const MOVING: &str = ".moving-";
/// The name prefix of a temporary cluster's disk directory.
const TEMPORARY: &str = ".temporary-";
/// A temporary disk directory that isn't locked counts as abandoned at this age. A younger one may be about to be locked.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// The file systems that can be the upper layer of an overlay, as statfs(2) magic numbers: ext4, XFS, Btrfs, F2FS,
/// bcachefs and tmpfs. Containers need an overlay, so a home directory on NFS or eCryptfs can't hold a lab's disks.
const OVERLAY_CAPABLE: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0xca45_1a4e, 0x0102_1994];

/// The directories that hold this user's labs.
pub struct DiskStore {
    runtime: PathBuf,
    /// The directory for disks that survive a logout. It equals `runtime` if no such directory is available.
    persistent: PathBuf,
    /// The reason why the disks have to stay in the runtime directory, or `None` if they can be stored persistently.
    volatile: Option<String>,
}

impl DiskStore {
    /// Finds the runtime and persistent directories. The persistent directory is created only when a lab needs it.
    pub fn open() -> Result<Self, SandboxError> {
        let runtime = state::base_dir()?;
        let found = if state::configured_dir().is_some() { Ok(runtime.clone()) } else { persistent_dir() };
        Ok(match found {
            Ok(persistent) => Self { runtime, persistent, volatile: None },
            Err(why) => Self { persistent: runtime.clone(), runtime, volatile: Some(why.to_string()) },
        })
    }

    /// Returns the directory in which the disks of new labs are stored.
    pub fn path(&self) -> &Path {
        &self.persistent
    }

    /// Returns the reason why labs won't survive a logout or reboot, or `None` if they will.
    pub fn volatile(&self) -> Option<&str> {
        self.volatile.as_deref()
    }

    /// The disk directory of a lab, whether or not it exists.
    pub fn dir_of(&self, name: &str) -> PathBuf {
        let unmoved = self.runtime.join(name);
        if unmoved.join(KEPT).exists() { unmoved } else { self.persistent.join(name) }
    }

    /// Returns the value for [`SandboxSpec::disks`]: the lab's disk directory, or `None` if that is the sandbox's state
    /// directory.
    pub fn separate_dir_of(&self, name: &str) -> Option<PathBuf> {
        Some(self.dir_of(name)).filter(|dir| *dir != self.runtime.join(name))
    }

    /// Returns the directory in which temporary clusters have their disks.
    ///
    /// That is the runtime directory, unless only the persistent directory supports the extended attributes that
    /// overlayfs needs for replaced directories. The runtime directory is usually a tmpfs, which has them from Linux 6.6.
    pub fn temporary_path(&self) -> &Path {
        let is_better = |dir: &Path| create_private(dir).is_ok() && has_user_attributes(dir);
        if !has_user_attributes(&self.runtime) && is_better(&self.persistent) {
            &self.persistent
        } else {
            &self.runtime
        }
    }

    /// Returns the value of [`SandboxSpec::disks`] for a temporary cluster, and deletes the disks that such clusters
    /// left behind when the machine lost power.
    pub fn temporary_dir_of(&self, name: &str) -> Option<PathBuf> {
        let parent = self.temporary_path();
        if parent == self.runtime {
            return None;
        }

        for folder in state::folders(parent).iter().filter(|folder| folder.starts_with(TEMPORARY)) {
            let dir = parent.join(folder);
            let age = fs::metadata(&dir).and_then(|dir| dir.modified()).ok().and_then(|time| time.elapsed().ok());
            if age.is_some_and(|age| age > ABANDONED_AFTER) && state::is_free(&dir) {
                // If this fails, the next boot tries again.
                let _ = state::remove(&dir);
            }
        }
        Some(parent.join(format!("{TEMPORARY}{name}-{}", jiff::Timestamp::now().as_nanosecond())))
    }

    /// Whether a lab of this name has disks and isn't running.
    pub fn is_stopped(&self, name: &str) -> bool {
        self.dir_of(name).join(KEPT).exists() && self.running_dir(name).is_none()
    }

    /// Returns the state directory of a running sandbox, whichever login session booted it.
    pub fn running_dir(&self, name: &str) -> Option<PathBuf> {
        if state::running(&self.runtime, name) {
            return Some(self.runtime.join(name));
        }

        let dir = fs::read_link(self.persistent.join(name).join(USED_BY)).ok()?;
        (state::running(&self.persistent, name) && state::running(dir.parent()?, name)).then_some(dir)
    }

    /// Returns the sorted names of the sandboxes that are running or have disks.
    pub fn names(&self) -> BTreeSet<String> {
        let all = state::folders(&self.runtime).into_iter().chain(state::folders(&self.persistent));
        let has_disks = |name: &str| self.dir_of(name).join(KEPT).is_file() && self.dir_of(name).join("nodes").is_dir();
        all.filter(|name| !name.starts_with('.') && (has_disks(name) || self.running_dir(name).is_some())).collect()
    }

    /// Cuts the power of a sandbox whose sockets this session can't reach. Returns whether one was using the disks.
    pub fn cut_power(&self, name: &str) -> Result<bool, SandboxError> {
        if !state::running(&self.persistent, name) {
            return Ok(false);
        }

        // A sandbox of an earlier release has no link, and `lock` then says where to stop it.
        let dir = self.persistent.join(name);
        let _ = fs::remove_file(dir.join(USED_BY));
        lock(&dir).map(|_| true)
    }

    /// Deletes the disks of a lab that isn't running. Succeeds if the lab has no disks.
    pub fn discard(&self, name: &str) -> Result<(), SandboxError> {
        if self.running_dir(name).is_some() {
            return Ok(());
        }
        state::discard(&self.runtime, name)?;
        match self.separate_dir_of(name).filter(|dir| dir.exists()) {
            Some(dir) => lock(&dir).and_then(|_lock| state::remove(&dir)),
            None => Ok(()),
        }
    }

    /// Gives a stopped lab another name, which must be unused.
    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    pub fn rename(&self, name: &str, new_name: &str) -> Result<(), SandboxError> {
        let dir = self.dir_of(name);
        let _lock = lock(&dir)?;
        fs::rename(&dir, dir.with_file_name(new_name)).map_err(io_error(format!("rename {}", dir.display())))
    }

    /// The names of the stopped labs that are still in the runtime directory.
    pub fn unmoved(&self) -> Vec<String> {
        let mut names = if self.persistent == self.runtime { Vec::new() } else { state::folders(&self.runtime) };
        names.retain(|name| !name.starts_with('.') && state::is_kept(&self.runtime.join(name)));
        names
    }

    /// Moves a stopped lab from the runtime directory to the persistent directory. The original is deleted only after a
    /// complete copy is in place, so the move can be interrupted at any point and repeated.
    ///
    /// If the destination already holds a different lab with the same name, that lab is renamed and its new path is
    /// returned.
    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    pub fn move_lab(&self, name: &str) -> Result<Option<PathBuf>, SandboxError> {
        let source = self.runtime.join(name);
        let target = self.persistent.join(name);

        create_private(&self.persistent)?;
        let _runtime = state::serialize(&self.runtime)?;
        let _persistent = state::serialize(&self.persistent)?;
        if !state::is_kept(&source) {
            return Ok(None);
        }
        state::keep_only_disks(&source)?;

        // Check whether an earlier, interrupted move has already copied the lab. The `KEPT` file is rewritten at every
        // boot and keeps its modification time when copied, so equal times mean that the copy is current. In that case,
        // only the original has to be deleted.
        let saved_at = |dir: &Path| fs::metadata(dir.join(KEPT)).and_then(|file| file.modified()).ok();
        if saved_at(&target).is_some_and(|time| Some(time) == saved_at(&source)) {
            return state::remove(&source).map(|()| None);
        }

        let displaced = if target.exists() { Some(set_aside(&target)?) } else { None };
        match fs::rename(&source, &target) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => self.copy(&source, &target)?,
            renamed => renamed.map_err(io_error(format!("rename {}", source.display())))?,
        }

        File::open(&self.persistent)
            .and_then(|dir| dir.sync_all())
            .map_err(io_error("sync the lab's files to disk after moving them"))?;
        state::remove(&source).map(|()| displaced)
    }

    #[allow(clippy::disallowed_methods, reason = "moves whole directories")]
    fn copy(&self, source: &Path, target: &Path) -> Result<(), SandboxError> {
        let partial = self.persistent.join(format!("{MOVING}{}", std::process::id()));
        state::remove(&partial)?;
        let sync = || -> io::Result<()> { Ok(nix::unistd::syncfs(File::open(&partial)?)?) };
        let copied = mapped_root::copy_as_mapped_root(source, &partial)
            .and_then(|()| sync().map_err(io_error("sync the lab's files to disk after copying them")))
            .and_then(|()| fs::rename(&partial, target).map_err(io_error(format!("create {}", target.display()))));
        copied.and(state::remove(&partial))
    }

    /// Deletes the leftovers of interrupted moves and deletions from the persistent directory.
    pub fn sweep(&self) -> Result<(), SandboxError> {
        if self.persistent == self.runtime || !self.persistent.exists() {
            return Ok(());
        }
        let _persistent = state::serialize(&self.persistent)?;
        let mut names = state::folders(&self.persistent);
        names.retain(|name| name.starts_with(MOVING) || name.starts_with(state::REMOVING_PREFIX));
        names.iter().try_for_each(|name| state::remove(&self.persistent.join(name)))
    }
}

/// The reason why there is no persistent directory for disks.
#[derive(Debug, thiserror::Error)]
enum PersistentDirError {
    #[error("neither HOME nor XDG_STATE_HOME is set")]
    NoHome,
    #[error("{} belongs to another user", .0.display())]
    NotOwned(PathBuf),
    #[error("{} is not a writable directory", .0.display())]
    NotWritable(PathBuf),
    #[error("{} is on a file system that doesn't support the overlay mounts that containers need", .0.display())]
    UnsupportedFileSystem(PathBuf),
}

/// Returns `$XDG_STATE_HOME/swarmlab/labs`, or the reason why that directory can't hold disks.
fn persistent_dir() -> Result<PathBuf, PersistentDirError> {
    let absolute = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".local/state")));
    let dir = state.ok_or(PersistentDirError::NoHome)?.join("swarmlab/labs");
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(&dir);

    if fs::metadata(&dir).is_ok_and(|found| found.uid() != nix::unistd::geteuid().as_raw()) {
        return Err(PersistentDirError::NotOwned(existing.to_owned()));
    }
    if !existing.is_dir() || nix::unistd::access(existing, AccessFlags::W_OK).is_err() {
        return Err(PersistentDirError::NotWritable(existing.to_owned()));
    }

    // The magic number's integer type differs between platforms, so compare only its low 32 bits.
    #[allow(clippy::unnecessary_cast, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let capable = statfs(existing).is_ok_and(|found| OVERLAY_CAPABLE.contains(&(found.filesystem_type().0 as u32)));
    if !(capable || machine_check::is_on_overlay(existing)) || !crate::program::allows_programs(existing) {
        return Err(PersistentDirError::UnsupportedFileSystem(existing.to_owned()));
    }
    Ok(dir)
}

/// Returns whether the file system of `dir` supports extended attributes in the `user` namespace.
pub fn has_user_attributes(dir: &Path) -> bool {
    let Ok(dir) = File::open(dir) else { return false };
    // SAFETY: The name is NUL-terminated, and a size of 0 asks only for the length of the value.
    let length =
        unsafe { nix::libc::fgetxattr(dir.as_raw_fd(), c"user.overlay.opaque".as_ptr(), std::ptr::null_mut(), 0) };
    Errno::result(length) != Err(Errno::EOPNOTSUPP)
}

fn create_private(dir: &Path) -> Result<(), SandboxError> {
    fs::DirBuilder::new().mode(0o700).recursive(true).create(dir).map_err(io_error(format!("create {}", dir.display())))
}

/// Moves a disk directory out of the way by renaming it. The new name isn't a valid lab name, so it can't conflict with
/// any lab.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
fn set_aside(dir: &Path) -> Result<PathBuf, SandboxError> {
    let _lock = lock(dir)?;
    let aside = dir.with_extension(format!("replaced-{}", jiff::Timestamp::now().as_second()));
    fs::rename(dir, &aside).map_err(io_error(format!("rename {}", dir.display())))?;
    Ok(aside)
}

/// Creates any missing subdirectories of a disk directory, and locks the disk directory. The lock is held until every
/// copy of the returned file is closed.
pub fn claim(dir: &Path, nodes: &[NodeSpec]) -> Result<File, SandboxError> {
    create_private(dir)?;
    let lock = lock(dir)?;
    for disk in nodes.iter().flat_map(|node| state::DISKS.map(|disk| state::node_dir(dir, &node.name).join(disk))) {
        state::create_node_dir(&disk)?;
    }
    Ok(lock)
}

/// Records which sandbox uses a disk directory that the caller has [claimed](claim).
pub(crate) fn link_to_sandbox(dir: &Path, state_dir: &Path) -> Result<(), SandboxError> {
    let link = dir.join(USED_BY);
    let _ = fs::remove_file(&link);
    std::os::unix::fs::symlink(state_dir, &link).map_err(io_error(format!("create {}", link.display())))
}

/// Returns whether [`DiskStore::cut_power`] was called, or the whole disk directory was deleted.
pub(crate) fn is_power_cut(dir: &Path) -> bool {
    dir.join(USED_BY).symlink_metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Locks a disk directory. The state directory's lock isn't enough, because login sessions with different runtime
/// directories share the same disks.
fn lock(dir: &Path) -> Result<File, SandboxError> {
    let open = File::options().create(true).truncate(false).write(true).open(dir.join("lock"));
    let file = open.map_err(io_error(format!("open {}/lock", dir.display())))?;
    state::lock_within(file, LOCK_TIMEOUT)?.ok_or_else(|| {
        SandboxError::Refused(format!(
            "the lab's disks in {} are in use, because the lab is already running in another login session (with a \
             different XDG_RUNTIME_DIR). Run `swarmlab stop` in that session first",
            dir.display()
        ))
    })
}

/// Copies a running lab's disk directory. If the lab is idle, the copy matches what would be on the disks after a power
/// loss.
pub fn snapshot(dir: &Path, to: &Path) -> Result<(), SandboxError> {
    create_private(to)?;
    let mut attempts = 0..SNAPSHOT_ATTEMPTS;
    // The copy fails if a node replaces a file while it is being copied, so retry.
    while let Err(error) = mapped_root::copy_as_mapped_root(&dir.join("nodes"), &to.join("nodes")) {
        state::remove(&to.join("nodes"))?;
        attempts.next().ok_or(error)?;
    }
    copy_if_present(dir, to, state::BACKUP)?;
    state::keep_only_disks(to)
}

/// Replaces a sandbox's empty disks with copies from a [`snapshot`] before the sandbox boots. `dir` is the sandbox's
/// state directory.
pub fn fill(dir: &Path, spec: &SandboxSpec, snapshot: &Path) -> Result<(), SandboxError> {
    let users = Users::of(dir, spec);
    let target = spec.disks.as_deref().unwrap_or(dir);
    for (node, disk) in spec.nodes.iter().flat_map(|node| state::DISKS.map(|disk| (&node.name, disk))) {
        let [from, to] = [snapshot, target].map(|top| state::node_dir(top, node).join(disk));
        fs::remove_dir(&to).map_err(io_error(format!("replace {}", to.display())))?;
        match users {
            Users::Reserved { .. } => copy_tree_as(&from, &to, &|id| users.adopt(id))
                .map_err(io_error("copy the snapshot to a node's disk"))?,
            Users::Machine | Users::Caller => mapped_root::copy_as_mapped_root(&from, &to)?,
        }
    }

    for node in &spec.nodes {
        copy_if_present(&state::node_dir(snapshot, &node.name), &state::node_dir(target, &node.name), state::LOG)?;
    }
    copy_if_present(snapshot, target, state::BACKUP)
}

fn copy_if_present(from: &Path, to: &Path, name: &str) -> Result<(), SandboxError> {
    match fs::copy(from.join(name), to.join(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(format!("copy {name}"))(error)),
        _ => Ok(()),
    }
}

/// Deletes a disk directory that is outside the state directory, after its sandbox has exited. Does nothing if the
/// disks are marked to be kept.
pub fn release(dir: &Path) -> Result<(), SandboxError> {
    if dir.join(KEPT).exists() { Ok(()) } else { state::remove(dir) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const NOTE: &str = "nodes/manager1/home/note";

    fn store(top: &Path) -> DiskStore {
        DiskStore { runtime: top.join("run"), persistent: top.join("labs"), volatile: None }
    }

    fn stopped_lab(dir: &Path, note: &str, saved_at: u64) {
        fs::create_dir_all(dir.join(NOTE).parent().unwrap()).unwrap();
        fs::write(dir.join(NOTE), note).unwrap();
        File::create(dir.join("lock")).unwrap();
        File::create(dir.join(KEPT))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH + Duration::from_secs(saved_at))
            .unwrap();
    }

    fn note(dir: &Path) -> String {
        fs::read_to_string(dir.join(NOTE)).unwrap()
    }

    #[test]
    fn a_move_that_was_interrupted_while_copying_starts_over() {
        let top = tempfile::tempdir().unwrap();
        let store = store(top.path());
        stopped_lab(&store.runtime.join("lab"), "whole", 1);
        stopped_lab(&store.persistent.join(format!("{MOVING}1")), "wh", 1);
        assert_eq!(note(&store.dir_of("lab")), "whole");
        store.sweep().unwrap();
        assert_eq!(store.move_lab("lab").unwrap(), None);
        assert_eq!(note(&store.persistent.join("lab")), "whole");
        assert_eq!((state::folders(&store.runtime), state::folders(&store.persistent)), (vec![], vec!["lab".into()]));
    }

    #[test]
    fn a_move_that_was_interrupted_after_copying_deletes_the_original() {
        let top = tempfile::tempdir().unwrap();
        let store = store(top.path());
        stopped_lab(&store.runtime.join("lab"), "same", 1);
        stopped_lab(&store.persistent.join("lab"), "same", 1);
        assert_eq!(store.move_lab("lab").unwrap(), None);
        assert_eq!((state::folders(&store.runtime), state::folders(&store.persistent)), (vec![], vec!["lab".into()]));
    }

    #[test]
    fn a_move_keeps_a_different_lab_with_the_same_name() {
        let top = tempfile::tempdir().unwrap();
        let store = store(top.path());
        stopped_lab(&store.runtime.join("lab"), "after a downgrade", 2);
        stopped_lab(&store.persistent.join("lab"), "before", 1);
        let aside = store.move_lab("lab").unwrap().unwrap();
        store.sweep().unwrap();
        assert_eq!((note(&aside), note(&store.dir_of("lab"))), ("before".into(), "after a downgrade".into()));
    }
}
