//! The state directories of a user's sandboxes: their layout, ownership and cleanup.
//!
//! A state directory is in use while its `lock` file is locked. The guard process and the sandbox's init process share
//! the open lock file, so the kernel releases the lock when both have exited, for whatever reason. A stale directory is
//! removed, unless it holds a lab's [disks](super::disks) and the file `kept`.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::fcntl::{Flock, FlockArg};
use nix::unistd::Pid;

pub use crate::process::privileged;
use crate::{
    SandboxError, SandboxSpec, budget, cgroup, container_disks, io_error, json_error, mapped_root, program, protocol,
};

/// The name of a file whose presence tells the cleanup to keep a sandbox's disks after the sandbox exits. The engine
/// defines the file's contents.
pub const KEPT: &str = "kept";
/// The empty file that marks a state directory. No directory without it is ever deleted, except those of earlier releases.
const MARKER: &str = ".swarmlab-cluster";
/// The latest backup of a manager's swarm state. It is kept with the disks.
pub const BACKUP: &str = "backup.tar";
/// The spec that the sandbox was booted with.
pub const SPEC: &str = "sandbox.json";
/// The subdirectories that make up a node's disk.
pub const DISKS: [&str; 3] = [DATA, HOME, SYSTEM];
/// The daemon's data.
pub const DATA: &str = "data";
/// `/root`.
pub const HOME: &str = "home";
/// The node's other files. Releases up to 0.4.0 didn't keep them.
pub const SYSTEM: &str = "system";
/// The subdirectory of [`SYSTEM`] with the changes to `/etc`.
pub const ETC: &str = "etc";
/// The daemon's log. It's kept with the node's disks, where the node can't see it.
pub const LOG: &str = "daemon.log";
/// The subdirectory that a node sees at [`NODE_STATE`](super::NODE_STATE). The node's logs, configuration files and
/// sockets are stored outside this subdirectory. The node therefore can't tamper with them, and processes outside the
/// sandbox can safely open them.
pub const INSIDE: &str = "inside";
/// The subdirectory that only a node's daemon sees, read-only, at [`DAEMON_STATE`](super::DAEMON_STATE).
pub const DAEMON_ONLY: &str = "daemon-only";
/// The name prefix of directories that are being removed.
pub const REMOVING_PREFIX: &str = ".going-";

/// The kernel's limit on the length of a Unix socket's path.
const MAX_SOCKET_PATH: usize = 107;

/// The directory that `SWARMLAB_STATE_DIR` names. It holds both sockets and disks.
pub fn configured_dir() -> Option<PathBuf> {
    std::env::var_os("SWARMLAB_STATE_DIR").filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// Returns the directory of this user's sandboxes, creating it if necessary: `$SWARMLAB_STATE_DIR`,
/// `$XDG_RUNTIME_DIR/swarmlab` or `/tmp/swarmlab-UID`. Fails if it belongs to another user, who could plant files in
/// it.
pub fn base_dir() -> Result<PathBuf, SandboxError> {
    let uid = nix::unistd::geteuid().as_raw();
    let owned = |path: &Path| fs::symlink_metadata(path).is_ok_and(|meta| meta.is_dir() && meta.uid() == uid);
    let base = match (configured_dir(), std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from)) {
        (Some(configured), _) => configured,
        (None, Some(runtime_dir)) if runtime_dir.is_absolute() && owned(&runtime_dir) => runtime_dir.join("swarmlab"),
        (None, _) => PathBuf::from(format!("/tmp/swarmlab-{uid}")),
    };

    match fs::DirBuilder::new().mode(0o700).create(&base) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(io_error(format!("create {}", base.display()))(error)),
    }
    if !owned(&base) {
        return Err(SandboxError::Refused(format!(
            "{} belongs to someone else or isn't a directory: remove it, or set SWARMLAB_STATE_DIR to a directory you own",
            base.display()
        )));
    }
    base.canonicalize().map_err(io_error(format!("open {}", base.display())))
}

/// Returns the subdirectories that are visible in a node: its [`DISKS`] and [`INSIDE`].
pub fn seen(node: &Path) -> [PathBuf; 4] {
    [DATA, HOME, SYSTEM, INSIDE].map(|name| node.join(name))
}

/// Returns a node's directory in the sandbox directory `dir`.
pub fn node_dir(dir: &Path, node: &str) -> PathBuf {
    dir.join("nodes").join(node)
}

/// Lets a node's root user connect to a socket in [`INSIDE`]. That user may have any ID on this machine, so the socket
/// is opened to everyone, and the state directory keeps others out. The node's users can't replace the socket.
pub fn hand_over(socket: &Path) -> io::Result<()> {
    fs::set_permissions(socket, fs::Permissions::from_mode(0o666))
}

/// Makes a pipe world-accessible, so that a sandbox's users can reopen it through `/dev/stdout`. Other files are
/// unchanged, as are pipes that belong to another user.
pub fn open_pipe(file: BorrowedFd<'_>) {
    if nix::sys::stat::fstat(file).is_ok_and(|stat| stat.st_mode & nix::libc::S_IFMT == nix::libc::S_IFIFO) {
        let _ = nix::sys::stat::fchmod(file, nix::sys::stat::Mode::from_bits_truncate(0o666));
    }
}

/// Creates and locks the state directory of a new sandbox.
pub fn create(base: &Path, spec: &SandboxSpec) -> Result<(PathBuf, File), SandboxError> {
    let dir = base.join(&spec.name);
    let longest_name = spec.nodes.iter().map(|node| node.name.len()).max();
    let socket_path_len = dir.as_os_str().len() + "/nodes//docker.sock".len() + longest_name.unwrap_or(0);
    if socket_path_len > MAX_SOCKET_PATH {
        return Err(SandboxError::Refused(format!(
            "the path of a node's socket in {} would be {socket_path_len} bytes long, but the kernel allows at most \
             {MAX_SOCKET_PATH}: use a shorter cluster name, or set SWARMLAB_STATE_DIR to a shorter path",
            dir.display()
        )));
    }

    if !spec.resume {
        discard(base, &spec.name)?;
    }
    let (dir, lock) = create_locked(base, &spec.name)?;
    for node in &spec.nodes {
        for folder in seen(&node_dir(&dir, &node.name)) {
            create_node_dir(&folder)?;
        }
    }
    if let Some(disks) = &spec.disks
        && spec.share.is_none()
    {
        for node in &spec.nodes {
            let [log, link] = [disks, &dir].map(|top| node_dir(top, &node.name).join(LOG));
            std::os::unix::fs::symlink(log, link).map_err(io_error("link the daemon's log"))?;
        }
    }
    for mount_point in [dir.join("root"), budget::disks(&dir)] {
        fs::create_dir(mount_point).map_err(io_error("create a mount point"))?;
    }

    let text = serde_json::to_vec_pretty(spec).map_err(json_error("encode spec"))?;
    fs::write(dir.join(SPEC), text).map_err(io_error("write sandbox.json"))?;
    Ok((dir, lock))
}

/// Creates a directory that is visible in a node, unless it exists. Its mode doesn't depend on the caller's umask.
pub fn create_node_dir(dir: &Path) -> Result<(), SandboxError> {
    if dir.is_dir() {
        return Ok(());
    }
    let created = fs::create_dir_all(dir).and_then(|()| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)));
    created.map_err(io_error(format!("create {}", dir.display())))
}

/// Creates and locks a directory. It counts as in use while any copy of the returned file is open.
pub fn create_locked(base: &Path, name: &str) -> Result<(PathBuf, File), SandboxError> {
    let dir = base.join(name);
    let _serial = serialize(base)?;
    match fs::DirBuilder::new().mode(0o700).create(&dir) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => reuse_dir(&dir, name)?,
        Err(error) => return Err(io_error(format!("create {}", dir.display()))(error)),
    }

    File::create(dir.join(MARKER)).map_err(io_error(format!("write to {}", dir.display())))?;
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(dir.join("lock"))
        .map_err(io_error("create the lock file"))?;
    // Call `flock` directly, because dropping nix's `Flock` guard would release the lock for every process that shares
    // the file. Use a blocking call, because another process may hold the lock briefly while it checks whether the
    // sandbox is running.
    #[allow(deprecated)]
    nix::fcntl::flock(std::os::fd::AsRawFd::as_raw_fd(&lock), FlockArg::LockExclusive)
        .map_err(io_error("lock the state directory"))?;
    Ok((dir, lock))
}

/// Prepares an existing directory for the sandbox `name`. Fails unless it is empty or holds the disks of a stopped sandbox.
fn reuse_dir(dir: &Path, name: &str) -> Result<(), SandboxError> {
    if !dir.is_symlink() && fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none()) {
        return fs::set_permissions(dir, fs::Permissions::from_mode(0o700))
            .map_err(io_error("make the state directory private"));
    }
    if is_kept(dir) {
        return keep_only_disks(dir);
    }
    if is_ours(dir) {
        return Err(already_running(name));
    }
    Err(SandboxError::Refused(format!(
        "{} exists and isn't a cluster: use another name, or set SWARMLAB_STATE_DIR to an empty directory",
        dir.display()
    )))
}

/// Returns the error for a name that a running sandbox has.
pub fn already_running(name: &str) -> SandboxError {
    SandboxError::Refused(format!(
        "a cluster named {name:?} is already running: log in with `swarmlab shell --cluster {name}`, or use another name for a new one"
    ))
}

/// Returns `true` if `dir` holds the disks of a stopped sandbox.
pub fn is_kept(dir: &Path) -> bool {
    is_ours(dir) && dir.join(KEPT).exists() && is_free(dir)
}

/// Removes the disks of a stopped sandbox, if there are any.
pub fn discard(base: &Path, name: &str) -> Result<(), SandboxError> {
    let _serial = serialize(base)?;
    let dir = base.join(name);
    if is_kept(&dir) { remove(&dir) } else { Ok(()) }
}

/// Removes a stopped sandbox's sockets and records, and keeps its disks, daemon logs and backup.
pub fn keep_only_disks(dir: &Path) -> Result<(), SandboxError> {
    // The cgroups still exist if the guard process, which normally removes them, was killed together with the sandbox.
    cgroup::remove_recorded(dir);
    program::forget(dir);

    let nodes = dir.join("nodes");
    remove_all_but(dir, &["nodes", "lock", MARKER, BACKUP, KEPT, container_disks::MARKER])
        .and_then(|()| {
            fs::read_dir(&nodes)?.try_for_each(|node| remove_all_but(&node?.path(), &[DATA, HOME, SYSTEM, LOG]))
        })
        .map_err(io_error(format!("clean up {}", dir.display())))
}

fn remove_all_but(folder: &Path, stays: &[&str]) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if stays.iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

/// Takes the lock that keeps state directories from being created while stale ones are being removed. Without it, a new
/// directory that isn't locked yet could be mistaken for a stale one.
pub fn serialize(base: &Path) -> Result<Flock<File>, SandboxError> {
    let file = File::options().create(true).append(true).open(base.join(".lock"));
    let file = file.map_err(io_error("open the lock file that all sandboxes share"))?;
    Flock::lock(file, FlockArg::LockExclusive)
        .map_err(|(_, errno)| io_error("lock the parent directory of the sandboxes")(errno))
}

/// Opens a sandbox's lock file, if it exists.
pub fn open_lock(dir: &Path) -> Result<Option<File>, SandboxError> {
    match File::open(dir.join("lock")) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(format!("open {}/lock", dir.display()))(error)),
    }
}

/// Returns `true` if no process holds the directory's lock.
pub(crate) fn is_free(dir: &Path) -> bool {
    match open_lock(dir) {
        // Test with a shared lock. With an exclusive lock, two concurrent calls could block each other and wrongly
        // report that the directory is in use.
        Ok(Some(file)) => Flock::lock(file, FlockArg::LockSharedNonblock).is_ok(),
        Ok(None) => true,
        Err(_) => false,
    }
}

/// Returns `true` if a sandbox with this name is running.
pub fn running(base: &Path, name: &str) -> bool {
    let dir = base.join(name);
    // Names come from the command line, so reject path traversal.
    !name.is_empty() && !name.contains(['/', '.']) && dir.is_dir() && !is_free(&dir)
}

/// Returns the sorted names of the running sandboxes.
pub fn list(base: &Path) -> Vec<String> {
    let mut names: Vec<String> = folders(base);
    names.retain(|name| !name.starts_with(REMOVING_PREFIX) && !is_free(&base.join(name)));
    names.sort();
    names
}

/// Names of the directories in `base`.
pub fn folders(base: &Path) -> Vec<String> {
    fs::read_dir(base)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| entry.path().is_dir())
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect()
}

/// Returns `true` if [`create_locked`] made this directory. `SWARMLAB_STATE_DIR` may hold the user's own files too.
fn is_ours(dir: &Path) -> bool {
    let has = |name: &str| dir.join(name).is_file();
    // Releases up to 0.3.0 wrote no marker.
    let is_unmarked = || has("lock") && dir.join("nodes").is_dir() && (has(SPEC) || has(KEPT));
    has(MARKER) || is_unmarked()
}

/// Removes the state of sandboxes that exited without cleaning up. Returns each name with its result.
pub fn reap(base: &Path) -> Vec<(String, Result<(), SandboxError>)> {
    let Ok(_serial) = serialize(base) else {
        return Vec::new();
    };
    folders(base)
        .into_iter()
        .filter(|name| name.starts_with(REMOVING_PREFIX) || is_ours(&base.join(name)))
        .filter(|name| is_free(&base.join(name)) && (name.starts_with(REMOVING_PREFIX) || !is_kept(&base.join(name))))
        .map(|name| {
            let result = remove(&base.join(&name));
            (name, result)
        })
        .collect()
}

/// Cleans up after a sandbox that has exited. Disks marked with [`KEPT`] are preserved.
pub fn clean_up(dir: &Path) -> Result<(), SandboxError> {
    if dir.join(KEPT).exists() {
        cgroup::remove_recorded(dir);
        program::forget(dir);
        return Ok(());
    }
    remove(dir)
}

/// Removes a dead sandbox's cgroups and files.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
pub fn remove(dir: &Path) -> Result<(), SandboxError> {
    if container_disks::is_marked(dir) {
        container_disks::erase(dir)?;
    }

    cgroup::remove_recorded(dir);
    program::forget(dir);

    // Rename the directory before deleting it. A new sandbox can then use the same name immediately, and this deletion
    // can't remove the new sandbox's files.
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let removing = dir.with_file_name(format!("{REMOVING_PREFIX}{}-{name}", std::process::id()));
    let dir = match fs::rename(dir, &removing) {
        Ok(()) => removing.as_path(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(_) => dir,
    };

    if remove_tree(dir).is_ok() {
        return Ok(());
    }
    // Containers leave behind files that belong to other mapped users, and directories with no permissions. Only the
    // root user of a user namespace with the same ID mapping can remove those.
    remove_as_mapped_root(dir)
}

/// Removes a directory whose files may belong to any user in a sandbox.
fn remove_as_mapped_root(dir: &Path) -> Result<(), SandboxError> {
    if privileged() {
        return remove_tree(dir).map_err(io_error(format!("remove {}", dir.display())));
    }
    mapped_root::run_as_mapped_root("remove", &[dir])
}

/// Removes a directory tree that is no longer in use. Succeeds if it doesn't exist.
///
/// Nested directories are moved to the top of the tree instead of being visited recursively, because a lab can nest
/// them deeply enough to exhaust the stack or the file descriptors.
pub fn remove_tree(dir: &Path) -> io::Result<()> {
    let mut moved = 0u64;
    let mut may_have_entries = true;
    while may_have_entries {
        may_have_entries = false;
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };

        for entry in entries {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                remove_one_level(&entry.path(), dir, &mut moved)?;
                may_have_entries = true;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
    }
    fs::remove_dir(dir)
}

/// Removes `dir` and its files, and moves its subdirectories to `top`. `moved` counts those, to give them unique names.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
fn remove_one_level(dir: &Path, top: &Path, moved: &mut u64) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            *moved += 1;
            fs::rename(entry.path(), top.join(format!("{REMOVING_PREFIX}{}-{moved}", std::process::id())))?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir(dir)
}

/// Waits for a process to exit, even if it isn't a child of this process. Returns `false` if the deadline passes first.
pub fn wait_for_exit(pid: Pid, deadline: Instant) -> bool {
    match container_runtime::open_process(pid.as_raw()) {
        Ok(process) => protocol::wait_readable(process.as_fd(), deadline),
        Err(_) => true, // The process doesn't exist.
    }
}

/// Waits until the lock is released.
pub fn wait_for_unlock(lock: File, timeout: Duration) -> Result<(), SandboxError> {
    let late = || SandboxError::Remote(format!("the sandbox didn't exit within {} s", timeout.as_secs()));
    let lock = lock_within(lock, timeout)?.ok_or_else(late)?;
    // Unlock explicitly. Closing the file isn't enough, because a child process that another thread is starting may
    // have a copy of the descriptor.
    lock.unlock().map_err(io_error("unlock the state directory"))
}

/// Locks a file until every copy of its descriptor is closed. Returns `None` if another process still holds the lock
/// after `timeout`. The kernel has no lock with a timeout, so this waits on a separate thread.
pub fn lock_within(file: File, timeout: Duration) -> Result<Option<File>, SandboxError> {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let _ = sender.send(file.lock().map(|()| file));
    });
    receiver.recv_timeout(timeout).ok().transpose().map_err(io_error("wait for the sandbox to exit"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn spec(resume: bool) -> SandboxSpec {
        let node = super::super::NodeSpec { name: "manager1".into(), address: [10, 77, 0, 11].into() };
        let data_at = "/var/lib/swarmlab".into();
        SandboxSpec {
            name: "lab".into(),
            nodes: vec![node],
            binds: Vec::new(),
            image_layers: None,
            layers_in_memory: false,
            host_dir: None,
            internet: None,
            tools: Vec::new(),
            data_at,
            trusted: false,
            resume,
            persistent: true,
            disks: None,
            budget: None,
            share: None,
        }
    }

    #[test]
    fn only_a_halted_sandbox_keeps_its_disks() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        let note = base.join("lab/nodes/manager1/home/note");
        let resuming = spec(true);

        // The `KEPT` file makes the cleanup spare the disks.
        let (dir, lock) = create(base, &resuming).unwrap();
        fs::write(&note, "mine").unwrap();
        fs::write(dir.join("nodes/manager1/daemon.log"), "old").unwrap();
        fs::write(dir.join("nodes/manager1/daemon.json"), "old").unwrap();
        fs::write(dir.join(KEPT), "").unwrap();
        assert!(running(base, "lab"));
        assert!(!is_kept(&dir), "only a sandbox that has stopped counts as kept");
        assert!(reap(base).is_empty(), "a running sandbox isn't reaped");
        assert!(create(base, &resuming).is_err(), "it still runs");

        clean_up(&dir).unwrap();
        drop(lock);
        assert!(is_kept(&dir));
        assert!(list(base).is_empty());
        assert!(reap(base).is_empty(), "a kept sandbox isn't reaped");

        // Resuming keeps the disks and the logs, and nothing else. Without `KEPT`, the cleanup removes everything.
        let (_, lock) = create(base, &resuming).unwrap();
        assert_eq!(fs::read_to_string(&note).unwrap(), "mine");
        assert!(dir.join("nodes/manager1/daemon.log").exists());
        assert!(!dir.join("nodes/manager1/daemon.json").exists());
        assert!(dir.join(KEPT).exists(), "a boot that fails or loses power must not cost the disks");
        fs::remove_file(dir.join(KEPT)).unwrap();
        clean_up(&dir).unwrap();
        drop(lock);
        assert!(!dir.exists());
    }

    #[test]
    fn starting_over_discards_even_kept_disks() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        let note = base.join("lab/nodes/manager1/home/note");
        let starting_over = spec(false);

        let (dir, lock) = create(base, &starting_over).unwrap();
        fs::write(&note, "mine").unwrap();
        fs::write(dir.join(KEPT), "").unwrap();
        drop(lock);
        let (_, lock) = create(base, &starting_over).unwrap();
        assert!(!note.exists(), "a boot without resume starts with empty disks");
        drop(lock);
        // The last sandbox exited without a cleanup.
        assert_eq!(reap(base).len(), 1);
        assert_eq!(folders(base), [] as [&str; 0]);
    }

    #[test]
    fn the_users_own_directories_are_never_reaped() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        let files = ["thesis/chapter.tex", "locked/lock", "photos/kept"].map(|name| base.join(name));
        for file in &files {
            fs::create_dir(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
            fs::set_permissions(file, fs::Permissions::from_mode(0o600)).unwrap();
        }
        discard(base, "photos").unwrap();
        drop(create_locked(base, "dead").unwrap());
        assert_eq!(reap(base).iter().map(|(name, _)| name).collect::<Vec<_>>(), ["dead"]);
        assert!(create_locked(base, "thesis").unwrap_err().to_string().contains("isn't a cluster"));
        assert!(files.iter().all(|file| file.exists()));
    }
}
