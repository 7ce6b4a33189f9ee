//! The cgroups of a sandbox: one subtree per sandbox in every hierarchy, with one group per node.
//!
//! This works with cgroup v1, v2 and hybrid setups, as root or in a delegated scope. Otherwise, containers' resource
//! limits are accepted but not enforced, and the node daemon prints a warning as Docker does. Each cgroup's path is
//! written to the state directory before the cgroup is created, so that the cgroup can be found after a crash.

use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::{SandboxError, io_error, json_error};

/// The name prefix of swarmlab's cgroups. The cleanup never removes a cgroup without this prefix, even if the state
/// directory lists that cgroup.
const PREFIX: &str = "swarmlab-";
const RECORD: &str = "cgroups.json";

/// One mounted hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hierarchy {
    /// The directory name in `/sys/fs/cgroup`, such as `memory` or `cpu,cpuacct`. Empty on a pure v2 system.
    pub folder: String,
    /// The mount options, such as `memory` or `name=systemd`. Empty for v2.
    pub options: String,
    /// The mount point.
    pub mount: PathBuf,
    /// This process's cgroup in the hierarchy.
    current: PathBuf,
}

impl Hierarchy {
    fn is_v2(&self) -> bool {
        self.options.is_empty()
    }

    fn base(&self, id: &str) -> PathBuf {
        if self.is_v2() {
            // In v2, a cgroup that contains processes can't have children with controllers, so create the sandbox's
            // cgroup at the top of the hierarchy.
            self.mount.join(format!("{PREFIX}{id}"))
        } else {
            // Create the sandbox's cgroup below this process's cgroup, so that this process's resource limits also
            // apply to the sandbox.
            self.current.join(format!("{PREFIX}{id}"))
        }
    }
}

/// Returns the mounted cgroup hierarchies.
pub fn hierarchies() -> Vec<Hierarchy> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    parse(&groups, &mounts)
}

fn parse(groups: &str, mounts: &str) -> Vec<Hierarchy> {
    let mut found: Vec<Hierarchy> = Vec::new();
    for hierarchy in mounts.lines().filter_map(|line| parse_mount(line, groups)) {
        if !found.iter().any(|known| known.options == hierarchy.options) {
            found.push(hierarchy);
        }
    }
    found
}

/// Parses a line of `/proc/self/mountinfo`. Returns `None` unless it mounts a cgroup hierarchy that appears in `groups`,
/// the text of `/proc/self/cgroup`.
fn parse_mount(line: &str, groups: &str) -> Option<Hierarchy> {
    let (mount_part, filesystem_part) = line.split_once(" - ")?;
    let mount_fields: Vec<&str> = mount_part.split(' ').collect();
    let filesystem_fields: Vec<&str> = filesystem_part.split(' ').collect();
    let [_id, _parent_id, _device, root, mount, ..] = mount_fields[..] else { return None };
    let [kind @ ("cgroup" | "cgroup2"), _source, super_options, ..] = filesystem_fields[..] else { return None };

    let mut memberships = groups.lines().filter_map(parse_membership);
    let (controllers, path) =
        memberships.find(|(controllers, _)| mounts_controllers(kind, super_options, controllers))?;

    // The mount shows only the part of the hierarchy below `root`.
    let below = Path::new(path).strip_prefix(root).unwrap_or(Path::new(""));
    let folder = match Path::new(mount).strip_prefix("/sys/fs/cgroup") {
        Ok(folder) => folder.to_string_lossy().into_owned(),
        Err(_) => controllers.trim_start_matches("name=").to_owned(),
    };
    Some(Hierarchy {
        folder,
        options: controllers.to_owned(),
        current: Path::new(mount).join(below),
        mount: PathBuf::from(mount),
    })
}

/// Returns the controllers and the path from a line of `/proc/self/cgroup`, which is `ID:CONTROLLERS:PATH`.
fn parse_membership(line: &str) -> Option<(&str, &str)> {
    let (_id, rest) = line.split_once(':')?;
    rest.split_once(':')
}

/// Returns whether a mount is the hierarchy with these controllers. That of v2 lists none.
fn mounts_controllers(kind: &str, super_options: &str, controllers: &str) -> bool {
    if kind == "cgroup2" {
        return controllers.is_empty();
    }
    // The mount options list the controllers (or `name=systemd`) among unrelated options.
    !controllers.is_empty() && controllers.split(',').all(|c| super_options.split(',').any(|option| option == c))
}

/// Creates the sandbox's subtrees and records them in its state directory. A delegated `scope` takes the place of the
/// machine's hierarchies.
pub fn create(dir: &Path, id: &str, scope: Option<PathBuf>) -> Result<Vec<PathBuf>, SandboxError> {
    let tops = match scope {
        Some(mount) => vec![Hierarchy { folder: String::new(), options: String::new(), current: mount.clone(), mount }],
        None => hierarchies(),
    };

    let paths: Vec<PathBuf> = tops.iter().map(|hierarchy| hierarchy.base(id)).collect();
    let record = serde_json::to_vec(&paths).map_err(json_error(format!("encode {RECORD}")))?;
    fs::write(dir.join(RECORD), record).map_err(io_error(format!("write {RECORD}")))?;

    let mut created = Vec::new();
    for (hierarchy, path) in tops.iter().zip(paths) {
        if hierarchy.is_v2() {
            vacate_top(&hierarchy.mount);
            enable_controllers(&hierarchy.mount);
        }

        // This cgroup may be left over from a killed sandbox whose state directory is gone. Remove the cgroup and
        // create it again, because processes can't be moved into a cgroup that an earlier sandbox has used.
        let _ = remove_group(&path);
        // If the hierarchy is read-only or hidden by another mount, skip it. The resource limits that depend on this
        // hierarchy are then not enforced.
        match make_group(&path) {
            Ok(()) => created.push(path),
            Err(error) => {
                eprintln!("skipping cgroup {}: {error}", path.display());
            }
        }
    }
    Ok(created)
}

/// In a container or scope, moves all processes from the top v2 cgroup to a child named `init`, as systemd and Docker in
/// Docker do. The kernel enables controllers only below a cgroup that has no processes, or below the machine's real root.
fn vacate_top(top: &Path) {
    // Every cgroup except the real root has this file.
    if !top.join("cgroup.type").exists() {
        return;
    }

    let leaf = top.join("init");
    // Repeat, because a process may fork between being listed and being moved.
    for _ in 0..5 {
        let processes = fs::read_to_string(top.join("cgroup.procs")).unwrap_or_default();
        if processes.is_empty() || make_group(&leaf).is_err() {
            return;
        }
        for pid in processes.lines() {
            // The process may have exited.
            let _ = fs::write(leaf.join("cgroup.procs"), pid);
        }
    }
}

/// Creates a cgroup that processes can join immediately.
pub fn make_group(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }

    // A v1 cpuset starts empty, and no process can join an empty cpuset.
    for file in ["cpuset.cpus", "cpuset.mems"] {
        if let Some(parent) = path.parent()
            && path.join("cgroup.procs").exists()
            && let Ok(value) = fs::read_to_string(parent.join(file))
            && !value.trim().is_empty()
        {
            let _ = fs::write(path.join(file), value.trim());
        }
    }
    Ok(())
}

/// Enables as many controllers as the kernel allows for the children of a v2 cgroup.
pub fn enable_controllers(group: &Path) {
    let Ok(all) = fs::read_to_string(group.join("cgroup.controllers")) else {
        return;
    };
    for controller in all.split_whitespace() {
        let _ = fs::write(group.join("cgroup.subtree_control"), format!("+{controller}"));
    }
}

/// Moves a process into the groups.
pub fn enter(groups: &[PathBuf], pid: i32) -> Result<(), SandboxError> {
    for group in groups {
        fs::write(group.join("cgroup.procs"), pid.to_string())
            .map_err(io_error(format!("enter cgroup {}", group.display())))?;
    }
    Ok(())
}

/// Removes the recorded cgroups of a sandbox that has exited, if there are any.
pub fn remove_recorded(dir: &Path) {
    let Ok(text) = fs::read(dir.join(RECORD)) else {
        return;
    };
    let paths: Vec<PathBuf> = serde_json::from_slice(&text).unwrap_or_default();
    for path in paths {
        let has_prefix = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX));
        if has_prefix && let Err(error) = remove_group(&path) {
            eprintln!("couldn't remove cgroup {}: {error}", path.display());
        }
    }
}

/// Removes a cgroup and its descendants. Succeeds if it doesn't exist.
pub fn remove_group(path: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    for entry in entries.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_group(&entry.path())?;
        }
    }

    // A cgroup's files can't be deleted, so only rmdir works. Retry briefly: a process that is being reaped keeps the
    // cgroup busy, and there is no event to wait for.
    for _ in 0..50 {
        match fs::remove_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                std::thread::sleep(std::time::Duration::from_millis(10));
            }
            result => return result,
        }
    }
    fs::remove_dir(path)
}

/// Returns the paths that a user needs to own in order to create child cgroups and move processes into them. The files
/// that set resource limits aren't included.
pub fn delegated(groups: &[PathBuf]) -> impl Iterator<Item = PathBuf> {
    let files = ["", "cgroup.procs", "cgroup.threads", "cgroup.subtree_control", "tasks"];
    groups.iter().flat_map(move |group| files.map(|file| group.join(file))).filter(|path| path.exists())
}

/// Returns a machine-wide unique ID for a sandbox, made from the name and path of its state directory.
pub fn id_of(dir: &Path) -> String {
    let name = dir.file_name().map(|name| name.to_string_lossy().into_owned());
    format!("{}-{:08x}", name.unwrap_or_default(), path_hash(dir))
}

/// Returns a stable hash of a state directory's path.
pub fn path_hash(dir: &Path) -> u32 {
    let mut hash: u32 = 0x811c_9dc5; // FNV-1a: short and stable, not cryptographic
    for byte in dir.as_os_str().as_bytes() {
        hash = (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    }
    hash
}

/// Returns a node's cgroup in each hierarchy, as mounted at `mount_root` inside the sandbox.
pub fn node_groups(mount_root: &Path, hierarchies: &[Hierarchy], node: &str) -> Vec<PathBuf> {
    hierarchies.iter().map(|hierarchy| mount_root.join(&hierarchy.folder).join(node)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v1_cgroups_are_nested_in_the_current_cgroup() {
        let found = parse(
            "4:memory:/a/b\n3:cpu,cpuacct:/\n1:name=systemd:/\n0::/\n",
            "1 0 0:1 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
             2 0 0:2 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
             3 0 0:3 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,name=systemd\n\
             4 0 0:4 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
        );
        let folders: Vec<&str> = found.iter().map(|h| h.folder.as_str()).collect();
        assert_eq!(folders, ["memory", "cpu,cpuacct", "systemd", "unified"]);
        assert_eq!(found[0].base("x"), Path::new("/sys/fs/cgroup/memory/a/b/swarmlab-x"));
        assert_eq!(found[2].options, "name=systemd");
    }

    #[test]
    fn v2_cgroups_are_created_at_the_root() {
        let found = parse("0::/user.slice/session\n", "4 0 0:4 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n");
        assert_eq!(found[0].folder, "");
        assert_eq!(found[0].base("x"), Path::new("/sys/fs/cgroup/swarmlab-x"));
    }
}
