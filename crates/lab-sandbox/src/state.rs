//! Files of the sandboxes of one user: where they lie, who owns them, and how those of the dead are removed.
//!
//! A state folder is alive while its `lock` is held. Guard and sandbox-init share the lock's open file, so it is
//! released by the kernel when the last of both ends, however that happens. A dead one is removed, unless it holds a
//! lab's [disks](super::disks) and the file `kept`.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::fcntl::{Flock, FlockArg};
use nix::unistd::Pid;

use crate::{SandboxError, SandboxSpec, budget, cgroup, guard, io_error, program, protocol};

/// The file that says that a dead sandbox's disks are to stay. What is in it is the engine's.
pub const KEPT: &str = "kept";
/// The last copy of a manager's swarm, in the sandbox's folder. It is kept with the disks.
pub const BACKUP: &str = "backup.tar";
/// The spec that the sandbox was booted with.
pub const SPEC: &str = "sandbox.json";
/// What of a node's folder is its disk: its daemon's data, and /root.
pub const DISKS: [&str; 2] = ["data", "home"];
/// What of a node's folder the node sees, at [`NODE_STATE`](super::NODE_STATE). All else there is out of its reach, so that
/// whoever is outside may open it: logs, configurations, sockets.
pub const INSIDE: &str = "inside";
/// How the folders are called that are just being removed.
pub const GOING: &str = ".going-";

/// Longest path of a unix socket that the kernel takes.
const MAX_SOCKET_PATH: usize = 107;

/// The directory that `SWARMLAB_STATE_DIR` names. It holds both sockets and disks.
pub fn configured_dir() -> Option<PathBuf> {
    std::env::var_os("SWARMLAB_STATE_DIR").filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The folder of all this user's sandboxes: `$SWARMLAB_STATE_DIR`, else `$XDG_RUNTIME_DIR/swarmlab`, else
/// `/tmp/swarmlab-UID`. Made if missing; refused when it belongs to another user, who could otherwise plant files.
pub fn base_dir() -> Result<PathBuf, SandboxError> {
    let uid = nix::unistd::geteuid().as_raw();
    let owned = |path: &Path| fs::symlink_metadata(path).is_ok_and(|meta| meta.is_dir() && meta.uid() == uid);
    let base = configured_dir().unwrap_or_else(|| {
        std::env::var_os("XDG_RUNTIME_DIR")
            .map(PathBuf::from)
            .filter(|dir| dir.is_absolute() && owned(dir))
            .map(|dir| dir.join("swarmlab"))
            .unwrap_or_else(|| PathBuf::from(format!("/tmp/swarmlab-{uid}")))
    });
    match fs::DirBuilder::new().mode(0o700).create(&base) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(io_error(format!("create {}", base.display()))(error)),
    }
    if !owned(&base) {
        return Err(SandboxError::Refused(format!(
            "{} belongs to someone else or is not a folder: remove it, or set SWARMLAB_STATE_DIR to a folder of yours",
            base.display()
        )));
    }
    base.canonicalize().map_err(io_error(format!("open {}", base.display())))
}

/// Whether namespaces can be made without a user namespace around them: root, and not one that a container has bereft
/// of its powers.
pub fn privileged() -> bool {
    /// Number of the capability that mounts and namespaces need.
    const CAP_SYS_ADMIN: u32 = 21;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);
    nix::unistd::geteuid().is_root() && effective & (1 << CAP_SYS_ADMIN) != 0
}

/// The folders of a node that are seen in it: its disk, and the one for this life.
pub fn seen(node: &Path) -> [PathBuf; 3] {
    [DISKS[0], DISKS[1], INSIDE].map(|name| node.join(name))
}

/// The folder of a node below a sandbox's folder.
pub fn node_dir(dir: &Path, node: &str) -> PathBuf {
    dir.join("nodes").join(node)
}

/// Gives a file to who owns its folder: the lab's root, if the machine's made it. Links are not followed.
pub fn hand_over(path: &Path) -> io::Result<()> {
    let owner = fs::symlink_metadata(path.parent().unwrap_or(path))?.uid();
    if owner == nix::unistd::geteuid().as_raw() {
        return Ok(());
    }
    std::os::unix::fs::lchown(path, Some(owner), Some(owner))
}

/// Lets whoever has this pipe open it again, as programs do with /dev/stdout: in a sandbox they are other users than its maker.
/// Other files are left as they are, and so is a pipe of somebody else's, who may have handed it to us as our input.
pub fn open_pipe(file: BorrowedFd<'_>) {
    if nix::sys::stat::fstat(file).is_ok_and(|stat| stat.st_mode & nix::libc::S_IFMT == nix::libc::S_IFIFO) {
        let _ = nix::sys::stat::fchmod(file, nix::sys::stat::Mode::from_bits_truncate(0o666));
    }
}

/// Makes and locks the folder of a new sandbox.
pub fn create(base: &Path, spec: &SandboxSpec) -> Result<(PathBuf, File), SandboxError> {
    let dir = base.join(&spec.name);
    let longest = spec.nodes.iter().map(|node| node.name.len()).max();
    let socket = dir.as_os_str().len() + "/nodes//docker.sock".len() + longest.unwrap_or(0);
    if socket > MAX_SOCKET_PATH {
        return Err(SandboxError::Refused(format!(
            "the path of a node's socket below {} would have {socket} bytes, the kernel allows {MAX_SOCKET_PATH}: \
             use a shorter name, or set SWARMLAB_STATE_DIR to a shorter folder",
            dir.display()
        )));
    }
    if !spec.resume {
        discard(base, &spec.name)?;
    }
    let (dir, lock) = create_locked(base, &spec.name)?;
    for node in &spec.nodes {
        for folder in seen(&node_dir(&dir, &node.name)) {
            fs::create_dir_all(folder).map_err(io_error("create node folder"))?;
        }
    }
    for mount_point in [dir.join("root"), budget::disks(&dir)] {
        fs::create_dir(mount_point).map_err(io_error("create mount point"))?;
    }
    let text =
        serde_json::to_vec_pretty(spec).map_err(|error| SandboxError::Remote(format!("encode spec: {error}")))?;
    fs::write(dir.join(SPEC), text).map_err(io_error("write sandbox.json"))?;
    Ok((dir, lock))
}

/// Makes a folder that counts as alive as long as the returned file is open somewhere.
pub fn create_locked(base: &Path, name: &str) -> Result<(PathBuf, File), SandboxError> {
    let dir = base.join(name);
    let _serial = serialize(base)?;
    match fs::DirBuilder::new().mode(0o700).create(&dir) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && is_kept(&dir) => leave_disks(&dir)?,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(SandboxError::Refused(format!(
                "a cluster named {name:?} is already running: stop it with `swarmlab cluster down {name}` or use another name"
            )));
        }
        Err(error) => return Err(io_error(format!("create {}", dir.display()))(error)),
    }
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(dir.join("lock"))
        .map_err(io_error("create lock"))?;
    // not `Flock`, which unlocks on drop for all who share the open file; blocking, as others may be looking
    #[allow(deprecated)]
    nix::fcntl::flock(std::os::fd::AsRawFd::as_raw_fd(&lock), FlockArg::LockExclusive)
        .map_err(io_error("lock state folder"))?;
    Ok((dir, lock))
}

/// Whether this is what is left of a sandbox that was halted.
pub fn is_kept(dir: &Path) -> bool {
    dir.join(KEPT).exists() && is_free(dir)
}

/// Removes what is left of a halted sandbox; fine where there is none.
pub fn discard(base: &Path, name: &str) -> Result<(), SandboxError> {
    let _serial = serialize(base)?;
    let dir = base.join(name);
    if is_kept(&dir) { remove(&dir) } else { Ok(()) }
}

/// Of a halted sandbox only the disks are of use: sockets, logs and records were of its last life.
pub fn leave_disks(dir: &Path) -> Result<(), SandboxError> {
    // These are still there if the guard was killed together with the sandbox.
    cgroup::remove_recorded(dir);
    program::forget(dir);
    let clear = |folder: &Path, stays: &[&str]| -> io::Result<()> {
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
    };
    let nodes = dir.join("nodes");
    clear(dir, &["nodes", "lock", BACKUP, KEPT])
        .and_then(|()| fs::read_dir(&nodes)?.try_for_each(|node| clear(&node?.path(), &DISKS)))
        .map_err(io_error(format!("take up {}", dir.display())))
}

/// Held while folders are made or reaped, so that nobody reaps a folder between its making and its locking.
pub fn serialize(base: &Path) -> Result<Flock<File>, SandboxError> {
    let file = File::create(base.join(".lock")).map_err(io_error("open state lock"))?;
    Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, errno)| io_error("lock state")(errno))
}

/// The lock file of a sandbox, if there is such a folder.
pub fn open_lock(dir: &Path) -> Result<Option<File>, SandboxError> {
    match File::open(dir.join("lock")) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error(format!("open {}/lock", dir.display()))(error)),
    }
}

/// Whether nobody holds the lock (any more).
fn is_free(dir: &Path) -> bool {
    match open_lock(dir) {
        // shared: two who look at the same time must not take each other for the owner
        Ok(Some(file)) => Flock::lock(file, FlockArg::LockSharedNonblock).is_ok(),
        Ok(None) => true,
        Err(_) => false,
    }
}

/// Whether there is a sandbox of that name that is alive.
pub fn running(base: &Path, name: &str) -> bool {
    let dir = base.join(name);
    // no path tricks: names come from command lines
    !name.is_empty() && !name.contains(['/', '.']) && dir.is_dir() && !is_free(&dir)
}

/// Names of the sandboxes that are alive.
pub fn list(base: &Path) -> Vec<String> {
    let mut names: Vec<String> = folders(base);
    names.retain(|name| !name.starts_with(GOING) && !is_free(&base.join(name)));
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

/// Removes what sandboxes left behind that ended without cleaning up: their names, each with the result.
pub fn reap(base: &Path) -> Vec<(String, Result<(), SandboxError>)> {
    let Ok(_serial) = serialize(base) else {
        return Vec::new();
    };
    folders(base)
        .into_iter()
        .filter(|name| is_free(&base.join(name)) && (name.starts_with(GOING) || !is_kept(&base.join(name))))
        .map(|name| {
            let result = remove(&base.join(&name));
            (name, result)
        })
        .collect()
}

/// Ends the traces of a sandbox that has ended: all, or all but the disks where it was halted.
pub fn bury(dir: &Path) -> Result<(), SandboxError> {
    if dir.join(KEPT).exists() {
        cgroup::remove_recorded(dir);
        program::forget(dir);
        return Ok(());
    }
    remove(dir)
}

/// Removes a dead sandbox's cgroups and files.
pub fn remove(dir: &Path) -> Result<(), SandboxError> {
    cgroup::remove_recorded(dir);
    program::forget(dir);
    // First out of the way: the name is free at once, and nobody who boots a sandbox of that name has files taken away.
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let going = dir.with_file_name(format!("{GOING}{}-{name}", std::process::id()));
    let dir = match fs::rename(dir, &going) {
        Ok(()) => going.as_path(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(_) => dir,
    };
    if remove_tree(dir).is_ok() {
        return Ok(());
    }
    // Containers leave files of other (mapped) users and folders without permissions: only root of the same user
    // namespace may remove those, so a helper process enters one and does.
    guard::remove_as_mapped_root(dir)
}

/// Removes a folder whose users have all ended; fine when it is not there. What lies deeper moves up first: labs nest folders
/// as deep as they like, and who follows them down needs an open file and a piece of the stack for each.
pub fn remove_tree(dir: &Path) -> io::Result<()> {
    let mut moved = 0u64;
    let mut again = true;
    while std::mem::take(&mut again) {
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                fs::remove_file(entry.path())?;
                continue;
            }
            for inner in fs::read_dir(entry.path())? {
                let inner = inner?;
                if inner.file_type()?.is_dir() {
                    moved += 1;
                    fs::rename(inner.path(), dir.join(format!("{GOING}{}-{moved}", std::process::id())))?;
                } else {
                    fs::remove_file(inner.path())?;
                }
            }
            fs::remove_dir(entry.path())?;
            again = true;
        }
    }
    fs::remove_dir(dir)
}

/// Waits for the end of a process (child or not); false when the deadline comes first.
pub fn wait_for_exit(pid: Pid, deadline: Instant) -> bool {
    match container_runtime::open_process(pid.as_raw()) {
        Ok(process) => protocol::wait_readable(process.as_fd(), deadline),
        Err(_) => true, // no such process
    }
}

/// Waits until nobody holds the lock any more.
pub fn wait_for_unlock(lock: File, timeout: Duration) -> Result<(), SandboxError> {
    let late = || SandboxError::Remote(format!("the sandbox did not end within {} s", timeout.as_secs()));
    let lock = lock_within(lock, timeout)?.ok_or_else(late)?;
    // Closing isn't enough: a process that another thread is just starting may have a copy of the file.
    lock.unlock().map_err(io_error("unlock the state folder"))
}

/// Locks a file until every copy of it is closed; `None` if it is still locked after `timeout`. The kernel has no lock with a
/// timeout, hence the thread.
pub fn lock_within(file: File, timeout: Duration) -> Result<Option<File>, SandboxError> {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let _ = sender.send(file.lock().map(|()| file));
    });
    receiver.recv_timeout(timeout).ok().transpose().map_err(io_error("wait for the sandbox's end"))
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
            tools: Vec::new(),
            data_at,
            trusted: false,
            resume,
            disks: None,
            budget: None,
            share: None,
        }
    }

    #[test]
    fn of_a_halted_sandbox_the_disks_stay_and_of_any_other_nothing() {
        let base = tempfile::tempdir().unwrap();
        let base = base.path();
        let note = base.join("lab/nodes/manager1/home/note");
        let (dir, lock) = create(base, &spec(true)).unwrap();
        fs::write(&note, "mine").unwrap();
        fs::write(dir.join("nodes/manager1/daemon.log"), "old").unwrap();
        fs::write(dir.join(KEPT), "").unwrap();
        assert!(running(base, "lab") && !is_kept(&dir) && reap(base).is_empty());
        assert!(create(base, &spec(true)).is_err(), "it still runs");
        bury(&dir).unwrap();
        drop(lock);
        assert!(is_kept(&dir) && list(base).is_empty() && reap(base).is_empty());

        let (_, lock) = create(base, &spec(true)).unwrap();
        assert_eq!(fs::read_to_string(&note).unwrap(), "mine");
        assert!(!dir.join("nodes/manager1/daemon.log").exists());
        assert!(dir.join(KEPT).exists(), "a boot that fails or loses power must not cost the disks");
        fs::remove_file(dir.join(KEPT)).unwrap();
        bury(&dir).unwrap();
        drop(lock);
        assert!(!dir.exists());

        let (_, lock) = create(base, &spec(false)).unwrap();
        fs::write(dir.join(KEPT), "").unwrap();
        drop(lock);
        let (_, lock) = create(base, &spec(false)).unwrap();
        assert!(!note.exists(), "who does not resume begins with empty disks");
        drop(lock);
        assert_eq!(reap(base).len(), 1);
        assert_eq!(folders(base), [] as [&str; 0]);
    }
}
