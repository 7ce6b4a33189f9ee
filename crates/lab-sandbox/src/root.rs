//! File systems of the sandbox: what the programs in it see of the machine.
//!
//! The sandbox has a root of its own (a tmpfs) in which the machine's programs and libraries appear read-only; homes,
//! data and devices of the machine do not appear at all. `node_root` makes the nodes' from that.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use nix::mount::{MsFlags, mount};

use crate::budget::{self, Disk};
use crate::cgroup::{self, Hierarchy};
use crate::mounts::{
    below, bind, bind_read_only, change_mount, link_at, make_dir, make_dir_unless_there, mount_kernel, mount_tmpfs,
    pivot,
};
use crate::{SandboxError, SandboxSpec, etc, io_error, program, state, users};

/// Where the state folder appears inside, for sandbox-init only; nodes take it away.
pub const STATE: &str = "/.state";
/// Where those outside find the sockets of a sandbox that holds only a [share](super::share) of a lab.
pub fn doors() -> std::path::PathBuf {
    Path::new(STATE).join("doors")
}

/// Where a node keeps what its two parts share, while their roots are made.
pub const HANDED: &str = "/.handed";
/// First folder of PATH: our binary and what the engine adds.
pub const TOOLS: &str = "/swarmlab/bin";
/// Where a part of a node's own state folder appears in it.
pub const NODE_STATE: &str = "/run/swarmlab";
/// Where control groups appear.
pub const CGROUP: &str = "/sys/fs/cgroup";

/// Entries of the machine's / that appear inside, read-only. Symbolic links are always taken over (`/bin` -> `usr/bin`).
pub fn appears(name: &str) -> bool {
    matches!(name, "usr" | "bin" | "sbin" | "etc" | "opt" | "nix" | "gnu") || name.starts_with("lib")
}

const DEVICES: [&str; 8] = ["null", "zero", "full", "random", "urandom", "tty", "fuse", "kmsg"];

/// Builds the sandbox's root at `DIR/root` and moves this process into it.
pub fn enter_sandbox(dir: &Path, spec: &SandboxSpec, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    // nothing done here may travel back to the machine
    change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    let root = dir.join("root");
    mount_tmpfs(&root, "mode=755")?;
    for entry in fs::read_dir("/").map_err(io_error("list /"))?.flatten() {
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        let here = root.join(name);
        let kind = entry.file_type().map_err(io_error("list /"))?;
        if kind.is_symlink() {
            if let Ok(target) = fs::read_link(entry.path()) {
                symlink(target, &here).map_err(io_error(format!("link /{name}")))?;
            }
        } else if name == "etc" && !spec.trusted {
            make_dir(&here)?;
            etc::copy(&entry.path(), &here).map_err(io_error("copy what programs need of /etc"))?;
        } else if kind.is_dir() && appears(name) && (name != "opt" || spec.trusted) {
            make_dir(&here)?;
            bind_read_only(&entry.path(), &here)?;
        }
    }
    for name in ["proc", "sys", "dev", "tmp", "run", "var", "root", "home", "mnt", "swarmlab/bin"] {
        make_dir(&root.join(name))?;
    }
    install_tools(dir, &root, spec)?;
    for (outside, inside) in &spec.binds {
        let here = below(&root, inside);
        make_dir(&here)?;
        bind_read_only(outside, &here)?;
    }
    make_dev(dir, &root.join("dev"))?;
    mount_devpts(&root.join("dev"))?;
    mount_kernel(&root.join("proc"), "proc")?;
    mount_kernel(&root.join("sys"), "sysfs")?;
    mount_cgroups(&below(&root, Path::new(CGROUP)), cgroups)?;
    mount_tmpfs(&root.join("tmp"), "mode=1777")?;
    make_dir(&below(&root, Path::new(HANDED)))?;
    let state = below(&root, Path::new(STATE));
    make_dir(&state)?;
    bind(dir, &state, MsFlags::empty())?;
    if let Some(disks) = &spec.disks {
        for node in &spec.nodes {
            let (from, to) = (state::node_dir(disks, &node.name), state::node_dir(&state, &node.name));
            state::DISKS.iter().try_for_each(|disk| bind(&from.join(disk), &to.join(disk), MsFlags::empty()))?;
        }
    }
    if let Some(share) = &spec.share {
        let doors = below(&root, &doors());
        make_dir(&doors)?;
        bind(&share.doors, &doors, MsFlags::empty())?;
    }
    if let Some(disk) = spec.budget.and_then(|budget| budget.disk) {
        size_disks(&state, spec, &disk)?;
    }
    pivot(&root)
}

/// Puts the nodes' disks into one file system of this size.
fn size_disks(state: &Path, spec: &SandboxSpec, disk: &Disk) -> Result<(), SandboxError> {
    let disks = budget::disks(state);
    mount_tmpfs(&disks, &budget::size(disk))?;
    for node in &spec.nodes {
        for name in state::DISKS {
            let (disk, sized) = (state::node_dir(state, &node.name).join(name), disks.join(&node.name).join(name));
            make_dir(&disks.join(&node.name))?;
            // It's empty unless the sandbox boots from a snapshot.
            super::tree_copy::copy_tree(&disk, &sized).map_err(io_error("fill a disk"))?;
            bind(&sized, &disk, MsFlags::empty())?;
        }
    }
    Ok(())
}

/// Our binary, found by its name and as what the engine's spec asks for; bound, so that it may lie anywhere.
fn install_tools(dir: &Path, root: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    let tools = below(root, Path::new(TOOLS));
    let own = tools.join("swarmlab");
    let kept = [dir.join(users::SHOWN), dir.to_owned()].map(|folder| folder.join(program::PROGRAM));
    let kept = kept.into_iter().find(|kept| same_file(kept));
    let path = kept.map_or_else(|| fs::read_link("/proc/self/exe"), Ok).map_err(io_error("find our own binary"))?;
    fs::write(&own, b"").map_err(io_error("place our binary"))?;
    if same_file(&path) {
        bind_read_only(&path, &own)?;
    } else {
        // replaced or removed since we started (a new build, say): our own open file still has the old content
        fs::copy("/proc/self/exe", &own).map_err(io_error("copy our binary"))?;
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(&own, executable).map_err(io_error("copy our binary"))?;
    }
    for applet in lab_programs::APPLETS {
        link_at(Path::new("swarmlab"), &tools.join(applet))?;
    }
    for (name, target) in &spec.tools {
        link_at(target, &tools.join(name))?;
    }
    Ok(())
}

fn same_file(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    match (fs::metadata(path), fs::metadata("/proc/self/exe")) {
        (Ok(a), Ok(b)) => (a.dev(), a.ino()) == (b.dev(), b.ino()),
        _ => false,
    }
}

/// Devices, and an empty folder for terminals.
pub fn make_dev(dir: &Path, dev: &Path) -> Result<(), SandboxError> {
    mount_tmpfs(dev, "mode=755")?;
    for name in DEVICES {
        bind_device(Path::new("/dev"), name, dev)?;
    }
    make_dir(&dev.join("net"))?;
    let shown = dir.join(users::SHOWN);
    let shows = shown.join("net/tun").exists();
    bind_device(if shows { &shown } else { Path::new("/dev") }, "net/tun", dev)?;
    for (target, name) in [
        ("/proc/self/fd", "fd"),
        ("/proc/self/fd/0", "stdin"),
        ("/proc/self/fd/1", "stdout"),
        ("/proc/self/fd/2", "stderr"),
        ("pts/ptmx", "ptmx"),
    ] {
        symlink(target, dev.join(name)).map_err(io_error(format!("link /dev/{name}")))?;
    }
    ["pts", "shm", "mqueue"].iter().try_for_each(|name| make_dir(&dev.join(name)))
}

/// Device files cannot be made in a user namespace, only shown.
fn bind_device(from: &Path, name: &str, dev: &Path) -> Result<(), SandboxError> {
    let source = from.join(name);
    if !source.exists() {
        return Ok(());
    }
    let target = dev.join(name);
    fs::write(&target, b"").map_err(io_error(format!("place /dev/{name}")))?;
    bind(&source, &target, MsFlags::empty())
}

pub fn mount_devpts(dev: &Path) -> Result<(), SandboxError> {
    mount(
        Some("devpts"),
        &dev.join("pts"),
        Some("devpts"),
        MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC,
        Some("newinstance,ptmxmode=0666,mode=0620"),
    )
    .map_err(io_error("mount /dev/pts"))
}

/// Control groups: real ones as root, else an empty folder where runtimes may make theirs to no effect.
pub fn mount_cgroups(mount_point: &Path, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    if !mount_point.is_dir() {
        return Ok(());
    }
    // below version 2 as the only one too: the kernel mounts no file system onto itself, and a node begins with the sandbox's
    mount_tmpfs(mount_point, "mode=755")?;
    for hierarchy in cgroups.into_iter().flatten() {
        let target = mount_point.join(&hierarchy.folder);
        make_dir_unless_there(&target)?;
        let (kind, options) =
            if hierarchy.options.is_empty() { ("cgroup2", None) } else { ("cgroup", Some(hierarchy.options.as_str())) };
        mount(Some(kind), &target, Some(kind), MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC, options)
            .map_err(io_error(format!("mount cgroup {}", hierarchy.folder)))?;
        // programs look for /sys/fs/cgroup/cpu where the machine mounts cpu and cpuacct as one
        if hierarchy.folder.contains(',') {
            for controller in hierarchy.folder.split(',') {
                let _ = symlink(&hierarchy.folder, mount_point.join(controller));
            }
        }
    }
    Ok(())
}

/// Leaves the cgroup that the namespace starts at to its children: version 2 lets no group have both processes of
/// its own and children with controllers.
pub fn make_way_in_cgroups(hierarchies: &[Hierarchy]) -> Result<(), SandboxError> {
    for hierarchy in hierarchies.iter().filter(|h| h.options.is_empty()) {
        let top = Path::new(CGROUP).join(&hierarchy.folder);
        let leaf = top.join("init");
        cgroup::make_group(&leaf).map_err(io_error("make cgroup leaf"))?;
        // 0: the writer itself, whatever its number in whichever namespace
        cgroup::enter(&[leaf], 0)?;
        cgroup::enable_controllers(&top);
    }
    Ok(())
}
