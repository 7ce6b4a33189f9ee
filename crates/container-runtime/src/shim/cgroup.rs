//! Creates, limits, reads and removes a container's cgroups.
//!
//! Device access is restricted in `inside::root`, not through cgroups. Cgroups aren't used to kill processes either,
//! because the kernel kills all of a container's processes when its PID namespace ends.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::config::{HostSettings, Resources};
use crate::error::{Context, Error, Kind, Result};

pub(super) const ROOT: &str = "/sys/fs/cgroup";

/// The CFS period in microseconds, the same as Docker's.
const PERIOD: i64 = 100_000;

/// The cgroup controllers that are used for limits and accounting. Other controllers are left out, because joining
/// additional cgroup hierarchies would slow down the container's processes.
const CONTROLLERS: [&str; 5] = ["cpu", "cpuacct", "cpuset", "memory", "pids"];

/// Returns whether the machine has only cgroup v2.
pub(super) fn is_unified() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// Returns the cgroup v1 hierarchies that have one of the [`CONTROLLERS`], such as `memory` and `cpu,cpuacct`.
pub(super) fn hierarchies() -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(ROOT).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let ours =
        |entry: &fs::DirEntry| entry.file_name().to_string_lossy().split(',').any(|name| CONTROLLERS.contains(&name));
    folders.filter(ours).map(|entry| entry.path())
}

/// Returns the directory of the cgroup `path` in each hierarchy where it exists.
fn directories(path: &str) -> Vec<PathBuf> {
    let relative = path.trim_start_matches('/');
    let all = hierarchies().chain([ROOT.into()]).map(|hierarchy| hierarchy.join(relative));
    all.filter(|dir| dir.join("cgroup.procs").exists()).collect()
}

/// Creates a cgroup and its ancestors.
pub(crate) fn create(path: &str) -> Result<()> {
    let parts = path.split('/').filter(|part| !part.is_empty());
    if is_unified() {
        let mut dir = PathBuf::from(ROOT);
        for part in parts {
            delegate_controllers(&dir);
            dir = create_child(&dir, part)?;
        }
        return Ok(());
    }

    for mut dir in hierarchies() {
        for part in parts.clone() {
            let child = create_child(&dir, part)?;
            // Do this for an existing cgroup too, because another process may have only just created it.
            inherit_cpuset(&dir, &child)?;
            dir = child;
        }
    }
    Ok(())
}

/// Creates a cgroup unless it exists, and returns its directory.
fn create_child(parent: &Path, name: &str) -> Result<PathBuf> {
    let child = parent.join(name);
    if let Err(error) = fs::create_dir(&child)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error).context(|| format!("failed to create the control group {}", child.display()));
    }
    Ok(child)
}

/// Makes the controllers of a v2 cgroup available to its children.
fn delegate_controllers(dir: &Path) {
    for name in CONTROLLERS {
        // Ignore unavailable controllers here. `limit` reports an error if one is needed.
        let _ = fs::write(dir.join("cgroup.subtree_control"), format!("+{name}"));
    }
}

/// Copies the CPUs and memory nodes of a v1 cpuset from its parent, because a new one starts without any.
fn inherit_cpuset(parent: &Path, child: &Path) -> Result<()> {
    for name in ["cpuset.cpus", "cpuset.mems"] {
        let file = child.join(name);
        if fs::read_to_string(&file).is_ok_and(|list| list.trim().is_empty()) {
            let copied = fs::read(parent.join(name)).and_then(|list| fs::write(&file, list));
            copied.context(|| format!("failed to copy {name} to the control group {}", child.display()))?;
        }
    }
    Ok(())
}

/// Creates the cgroup `parent`, and returns whether any limit can be enforced in it. None can if the cgroup file system
/// is missing or read-only, or if no controller is delegated.
pub(crate) fn can_enforce(parent: &str) -> bool {
    create(parent).is_ok() && (can_limit_memory(parent) || has_any(parent, ["pids.max", "cpu.max", "cpu.cfs_quota_us"]))
}

/// Returns whether a cgroup has the memory controller, which some kernels turn off by default.
pub(crate) fn can_limit_memory(path: &str) -> bool {
    has_any(path, ["memory.limit_in_bytes", "memory.max"])
}

/// Returns whether the kernel accounts for a cgroup's swap.
pub(crate) fn can_limit_swap(path: &str) -> bool {
    has_any(path, ["memory.memsw.limit_in_bytes", "memory.swap.max"])
}

/// Returns whether a cgroup has the cpuset controller, which systemd doesn't delegate to users by default.
pub(crate) fn can_pin_cpus(path: &str) -> bool {
    has_any(path, ["cpuset.cpus"])
}

fn has_any<const N: usize>(path: &str, files: [&str; N]) -> bool {
    directories(path).iter().any(|dir| files.iter().any(|file| dir.join(file).exists()))
}

/// Opens a cgroup's files for a later call to [`join`]. They are opened early because the process might not be able to
/// see the cgroup filesystem when it calls `join`.
pub(crate) fn open(path: &str) -> Result<Vec<File>> {
    // Moving a whole process takes a lock that stalls every fork on the machine. In v1, a thread can move itself without it.
    let name = if is_unified() { "cgroup.procs" } else { "tasks" };
    let files = directories(path).into_iter().map(|dir| dir.join(name));
    files
        .map(|file| File::options().write(true).open(&file).context(|| format!("failed to open {}", file.display())))
        .collect()
}

/// Moves the current process, which must have only one thread, into the cgroup.
pub(crate) fn join(group: Vec<File>) -> Result<()> {
    group.into_iter().try_for_each(|mut file| file.write_all(b"0").context(|| "failed to join a control group".into()))
}

/// Applies resource limits to a cgroup, using the v1 or v2 interface files.
///
/// # Errors
/// Fails if the kernel rejects a value or the controller is unavailable.
pub(crate) fn limit(path: &str, resources: &Resources) -> Result<()> {
    let dirs = directories(path);
    let positive = |value: Option<i64>| value.filter(|value| *value > 0);

    // Like Docker, discard memory limits that can't be enforced. The container's creator got a warning.
    if let Some(bytes) = positive(resources.memory)
        && can_limit_memory(path)
    {
        write_limit(&dirs, "memory", &[("memory.limit_in_bytes", bytes), ("memory.max", bytes)])?;
    }
    if let Some(bytes) = positive(resources.memory_reservation)
        && can_limit_memory(path)
    {
        write_limit(&dirs, "memory", &[("memory.soft_limit_in_bytes", bytes), ("memory.low", bytes)])?;
    }

    if let Some(nano) = positive(resources.nano_cpus) {
        // The kernel rejects CPU quotas below 1 ms. With cgroup v1, the period doesn't need to be set, because `PERIOD`
        // is the kernel's default.
        let nano_cpus_per_microsecond = 1_000_000_000 / PERIOD;
        let quota = (nano / nano_cpus_per_microsecond).max(1000);
        write_limit(
            &dirs,
            "CPUs",
            &[("cpu.cfs_quota_us", quota.to_string()), ("cpu.max", format!("{quota} {PERIOD}"))],
        )?;
    }
    if let Some(shares) = resources.cpu_shares.filter(|shares| *shares > 0) {
        // Convert from v1 shares (2 to 262144) to a v2 weight (1 to 10000).
        let weight = 1 + (shares.clamp(2, 262_144) - 2) * 9999 / 262_142;
        write_limit(&dirs, "CPUs", &[("cpu.shares", shares), ("cpu.weight", weight)])?;
    }
    if let Some(cpus) = &resources.cpuset
        && !cpus.is_empty()
        && can_pin_cpus(path)
    {
        write_limit(&dirs, "CPUs", &[("cpuset.cpus", cpus)])?;
    }

    if let Some(count) = positive(resources.pids) {
        write_limit(&dirs, "processes", &[("pids.max", count)])?;
    }
    Ok(())
}

/// Writes a limit on `what`. `alternatives` are file names and their values, of which the first that exists is used.
fn write_limit(dirs: &[PathBuf], what: &str, alternatives: &[(&str, impl std::fmt::Display)]) -> Result<()> {
    for (name, value) in alternatives {
        if let Some(file) = find_file(dirs, name) {
            return fs::write(&file, value.to_string())
                .context(|| format!("failed to limit {what} by writing {value} to {}", file.display()));
        }
    }
    let message =
        format!("cannot limit {what}: the cgroup controller is missing from the kernel or not delegated to this node");
    Err(Error::new(Kind::Unsupported, message))
}

fn find_file(dirs: &[PathBuf], name: &str) -> Option<PathBuf> {
    dirs.iter().map(|dir| dir.join(name)).find(|file| file.exists())
}

/// Applies the swap settings. Like Docker, this discards those that the kernel lacks.
pub(crate) fn limit_swap(path: &str, memory: Option<i64>, settings: &HostSettings) -> Result<()> {
    let mut values = Vec::new();
    if let Some((memory, swap)) = memory.zip(settings.swap_bytes) {
        // Cgroup v1 limits memory and swap together, and v2 limits swap alone. A negative amount means no limit.
        let total = if swap < 0 { -1 } else { memory.saturating_add(swap) };
        values.push(("memory.memsw.limit_in_bytes", total.to_string()));
        values.push(("memory.swap.max", if swap < 0 { "max".to_owned() } else { swap.to_string() }));
    }
    if let Some(percent) = settings.swappiness {
        values.push(("memory.swappiness", percent.to_string()));
    }

    for (name, value) in values {
        if let Some(file) = find_file(&directories(path), name) {
            fs::write(&file, &value)
                .context(|| format!("failed to limit swap by writing {value} to {}", file.display()))?;
        }
    }
    Ok(())
}

/// Freezes or thaws a cgroup. Returns `false` if that isn't possible, as with cgroup v1.
pub(crate) fn freeze(path: &str, frozen: bool) -> bool {
    let file = Path::new(ROOT).join(path.trim_start_matches('/')).join("cgroup.freeze");
    file.exists() && fs::write(file, if frozen { "1" } else { "0" }).is_ok()
}

/// Returns whether a cgroup is frozen.
pub(crate) fn is_frozen(path: &str) -> bool {
    let file = Path::new(ROOT).join(path.trim_start_matches('/')).join("cgroup.freeze");
    fs::read_to_string(file).is_ok_and(|text| text.trim() == "1")
}

/// Returns whether the OOM killer has killed a process in the cgroup.
pub(crate) fn oom_killed(path: &str) -> bool {
    directories(path).iter().any(|dir| {
        ["memory.oom_control", "memory.events"].iter().any(|file| {
            let text = fs::read_to_string(dir.join(file)).unwrap_or_default();
            text.lines().any(|l| l.strip_prefix("oom_kill ").is_some_and(|n| n.trim() != "0"))
        })
    })
}

/// Reads a number from the first of `files` that exists in any hierarchy.
pub(crate) fn read_number(path: &str, files: &[&str]) -> Option<u64> {
    directories(path)
        .iter()
        .find_map(|dir| files.iter().find_map(|file| fs::read_to_string(dir.join(file)).ok()?.trim().parse().ok()))
}

/// How long to wait for all processes in a cgroup to exit. Even a killed process needs CPU time to exit, so this can be
/// slow on a busy machine.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Removes a cgroup's directories once its last process has exited.
pub(crate) fn remove(path: &str) {
    let deadline = Instant::now() + REMOVE_TIMEOUT;
    for dir in directories(path) {
        while fs::remove_dir(&dir).is_err_and(|e| e.raw_os_error() == Some(nix::libc::EBUSY))
            && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}
