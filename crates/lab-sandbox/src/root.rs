//! Builds the sandbox's root file system.
//!
//! It is a tmpfs with the machine's programs and libraries mounted read-only. The machine's home directories, data and
//! devices aren't visible. `node_root` derives each node's root file system from this one.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use nix::mount::{MsFlags, mount};

use crate::budget::{self, Disk};
use crate::cgroup::{self, Hierarchy};
use crate::mounts::{
    below, bind, bind_read_only, change_mount, ensure_dir, link_at, make_dir, make_mount_point, mount_kernel,
    mount_tmpfs, pivot,
};
use crate::{SandboxError, SandboxSpec, etc, io_error, memory_layers, program, state, users};

/// The mount point of the state directory. Only the sandbox's init process keeps this mount; nodes unmount it.
pub const STATE: &str = "/.state";
/// Returns the socket directory of a sandbox that holds [only one node](super::share) of a lab.
pub fn doors() -> std::path::PathBuf {
    Path::new(STATE).join("doors")
}

/// A temporary mount point for the files that a node's daemon and shells share. It is used while their root file
/// systems are built.
pub const SHARED: &str = "/.handed";
/// The first directory of `PATH`. It holds the swarmlab binary and the engine's tools.
pub const TOOLS: &str = "/swarmlab/bin";
/// The mount point, inside a node, of the only subdirectory of the node's state directory that its users may access.
pub const NODE_STATE: &str = "/run/swarmlab";
/// A file that exists in every node of a lab, and nowhere else. It is in `/run`, so that the journal of an
/// assignment doesn't take it for a student's file.
pub const NODE_MARKER: &str = "/run/swarmlab-lab-node";
/// The mount point of the sockets that a node's daemon may use, but its shells and containers may not.
pub const DAEMON_STATE: &str = "/run/swarmlab-daemon";
/// The mount point of the image layers that all of a user's labs share. Only the nodes' daemons see it.
pub const IMAGE_LAYERS: &str = "/swarmlab/layers";
/// The mount point of the directory that the user shares with the nodes.
pub const HOST_DIR: &str = "/shared";
/// Where a check's command finds the files that a node's users keep outside `/root`, read-only.
pub const HOST_FILES: &str = "/swarmlab/host";
/// The mount point of the cgroup hierarchies.
pub const CGROUP: &str = "/sys/fs/cgroup";

/// Returns `true` if this entry of the machine's `/` is mounted read-only in the sandbox. Symlinks such as `/bin` are
/// always recreated.
pub fn is_visible(name: &str) -> bool {
    matches!(name, "usr" | "bin" | "sbin" | "etc" | "opt" | "nix" | "gnu") || name.starts_with("lib")
}

/// The directories with the installed programs of NixOS and Guix.
const SYSTEM_PROFILES: [&str; 2] = ["/run/current-system/sw/bin", "/run/current-system/profile/bin"];

const DEVICES: [&str; 8] = ["null", "zero", "full", "random", "urandom", "tty", "fuse", "kmsg"];

/// Builds the sandbox's root file system at `DIR/root` and moves this process into it.
pub fn enter_sandbox(dir: &Path, spec: &SandboxSpec, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    // No mount made here may propagate back to the machine.
    change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    let root = dir.join("root");
    mount_tmpfs(&root, "mode=755")?;

    mount_machine_dirs(&root, spec)?;
    for name in ["proc", "sys", "dev", "tmp", "run", "var", "root", "home", "mnt", "swarmlab/bin"] {
        make_dir(&root.join(name))?;
    }
    install_tools(dir, &root, spec)?;
    mount_binds(&root, spec)?;

    make_dev(dir, &root.join("dev"))?;
    mount_devpts(&root.join("dev"))?;
    mount_kernel(&root.join("proc"), "proc")?;
    mount_kernel(&root.join("sys"), "sysfs")?;
    mount_cgroups(&below(&root, Path::new(CGROUP)), cgroups)?;
    mount_tmpfs(&root.join("tmp"), "mode=1777")?;

    make_dir(&below(&root, Path::new(SHARED)))?;
    mount_state(dir, &root, spec)?;
    pivot(&root)
}

/// Makes the machine's programs, libraries and `/etc` available below `root`.
fn mount_machine_dirs(root: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    for entry in fs::read_dir("/").map_err(io_error("list /"))?.flatten() {
        let name = entry.file_name();
        let Some(name) = name.to_str() else { continue };
        let here = root.join(name);
        let kind = entry.file_type().map_err(io_error("list /"))?;

        if kind.is_symlink() {
            if let Ok(target) = fs::read_link(entry.path()) {
                symlink(target, &here).map_err(io_error(format!("link /{name}")))?;
            }
        } else if name == "etc" {
            make_dir(&here)?;
            etc::copy(&entry.path(), &here, spec.trusted).map_err(io_error("copy files from /etc"))?;
        } else if kind.is_dir() && is_visible(name) && (name != "opt" || spec.trusted) {
            make_dir(&here)?;
            bind_read_only(&entry.path(), &here)?;
        }
    }

    // NixOS and Guix have no `/sbin`. Mounting their programs there puts them on the `PATH` of nodes and containers.
    let profile = SYSTEM_PROFILES.iter().map(Path::new).find(|profile| profile.is_dir());
    if let Some(profile) = profile
        && fs::symlink_metadata("/sbin").is_err()
    {
        make_dir(&root.join("sbin"))?;
        bind_read_only(profile, &root.join("sbin"))?;
    }
    Ok(())
}

/// Mounts the files and directories that the spec names.
fn mount_binds(root: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    let layers = spec.image_layers.iter().map(|outside| (outside.clone(), IMAGE_LAYERS.into()));
    for (outside, inside) in &spec.binds.iter().cloned().chain(layers).collect::<Vec<_>>() {
        let here = below(root, inside);
        make_mount_point(outside, &here)?;
        bind_read_only(outside, &here)?;
    }

    if let Some(outside) = &spec.host_dir {
        make_dir(&below(root, Path::new(HOST_DIR)))?;
        bind(outside, &below(root, Path::new(HOST_DIR)), MsFlags::empty())?;
    }
    Ok(())
}

/// Mounts the state directory `dir` at [`STATE`], and in it any disks and sockets that are stored elsewhere.
fn mount_state(dir: &Path, root: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    let state = below(root, Path::new(STATE));
    make_dir(&state)?;
    bind(dir, &state, MsFlags::empty())?;

    if let Some(disks) = &spec.disks {
        for node in &spec.nodes {
            let from = state::node_dir(disks, &node.name);
            let to = state::node_dir(&state, &node.name);
            state::DISKS.iter().try_for_each(|disk| bind(&from.join(disk), &to.join(disk), MsFlags::empty()))?;
        }
    }

    if let Some(share) = &spec.share {
        let socket_dir = below(root, &doors());
        make_dir(&socket_dir)?;
        bind(&share.doors, &socket_dir, MsFlags::empty())?;
        for name in crate::share::SOCKET_DIRS {
            let mount_point = state::node_dir(&state, &share.node).join(name);
            make_dir(&mount_point)?;
            bind(&socket_dir.join(name), &mount_point, MsFlags::empty())?;
        }
    }

    if let Some(disk) = spec.budget.and_then(|budget| budget.disk) {
        size_disks(&state, spec, &disk)?;
    } else if spec.layers_in_memory {
        memory_layers::mount(&state, spec)?;
    }
    Ok(())
}

/// Moves the nodes' disks to a single tmpfs of the given size.
fn size_disks(state: &Path, spec: &SandboxSpec, disk: &Disk) -> Result<(), SandboxError> {
    let disks = budget::disks(state);
    mount_tmpfs(&disks, &budget::size(disk))?;
    for node in &spec.nodes {
        for name in state::DISKS {
            let disk = state::node_dir(state, &node.name).join(name);
            let sized = disks.join(&node.name).join(name);
            make_dir(&disks.join(&node.name))?;
            // Copy the disk's existing contents to the tmpfs. There are only files to copy if the sandbox boots from a
            // snapshot.
            super::tree_copy::copy_tree(&disk, &sized).map_err(io_error("copy the snapshot to a node's disk"))?;
            bind(&sized, &disk, MsFlags::empty())?;
        }
        memory_layers::unpack(&disks.join(&node.name).join(state::DATA))
            .map_err(io_error("restore a node's layers"))?;
    }
    Ok(())
}

/// Bind-mounts the swarmlab binary into [`TOOLS`] and adds symlinks for its applets and the spec's tools.
fn install_tools(dir: &Path, root: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    let tools = below(root, Path::new(TOOLS));
    let mount_point = tools.join("swarmlab");
    let candidates = [dir.join(users::STAGING), dir.to_owned()].map(|folder| folder.join(program::PROGRAM));
    let installed = candidates.into_iter().find(|path| is_running_binary(path));
    let path = match installed {
        Some(path) => path,
        None => fs::read_link("/proc/self/exe").map_err(io_error("find the swarmlab binary"))?,
    };

    fs::write(&mount_point, b"").map_err(io_error("create the mount point for the swarmlab binary"))?;
    if is_running_binary(&path) {
        bind_read_only(&path, &mount_point)?;
    } else {
        // The binary was replaced or removed since this process started, but `/proc/self/exe` still has its contents.
        fs::copy("/proc/self/exe", &mount_point).map_err(io_error("copy the swarmlab binary"))?;
        let executable = fs::Permissions::from_mode(0o755);
        fs::set_permissions(&mount_point, executable).map_err(io_error("copy the swarmlab binary"))?;
    }

    for applet in lab_programs::APPLETS {
        link_at(Path::new("swarmlab"), &tools.join(applet))?;
    }
    for (name, target) in &spec.tools {
        link_at(target, &tools.join(name))?;
    }
    Ok(())
}

fn is_running_binary(path: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    match (fs::metadata(path), fs::metadata("/proc/self/exe")) {
        (Ok(a), Ok(b)) => (a.dev(), a.ino()) == (b.dev(), b.ino()),
        _ => false,
    }
}

/// Populates `/dev` with devices, symlinks and an empty `pts` directory.
pub fn make_dev(dir: &Path, dev: &Path) -> Result<(), SandboxError> {
    mount_tmpfs(dev, "mode=755")?;
    for name in DEVICES {
        bind_device(Path::new("/dev"), name, dev)?;
    }

    // Prefer the guard's copy of the TUN/TAP device, which every user can open.
    make_dir(&dev.join("net"))?;
    let staging = dir.join(users::STAGING);
    let is_staged = staging.join("net/tun").exists();
    bind_device(if is_staged { &staging } else { Path::new("/dev") }, "net/tun", dev)?;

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

/// Bind-mounts a device, because a user namespace can't create device nodes.
fn bind_device(from: &Path, name: &str, dev: &Path) -> Result<(), SandboxError> {
    let source = from.join(name);
    if !source.exists() {
        return Ok(());
    }
    let target = dev.join(name);
    fs::write(&target, b"").map_err(io_error(format!("create /dev/{name}")))?;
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

/// Mounts the cgroup hierarchies. If the sandbox has no cgroups, only an
/// empty tmpfs is mounted. Container runtimes can create their cgroup directories in that tmpfs, but the directories
/// have no effect.
pub fn mount_cgroups(mount_point: &Path, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    if !mount_point.is_dir() {
        return Ok(());
    }

    // Mount a tmpfs first, even on a system with only cgroup v2. A node inherits the sandbox's cgroup mount at this
    // path, and the kernel refuses to mount the same file system directly on top of it.
    mount_tmpfs(mount_point, "mode=755")?;
    for hierarchy in cgroups.into_iter().flatten() {
        let target = mount_point.join(&hierarchy.folder);
        ensure_dir(&target)?;
        let (kind, options) =
            if hierarchy.options.is_empty() { ("cgroup2", None) } else { ("cgroup", Some(hierarchy.options.as_str())) };
        mount(Some(kind), &target, Some(kind), MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC, options)
            .map_err(io_error(format!("mount cgroup {}", hierarchy.folder)))?;

        // Programs expect `/sys/fs/cgroup/cpu` even if `cpu` and `cpuacct` are mounted together.
        if hierarchy.folder.contains(',') {
            for controller in hierarchy.folder.split(',') {
                let _ = symlink(&hierarchy.folder, mount_point.join(controller));
            }
        }
    }
    Ok(())
}

/// Moves this process into a leaf cgroup, because a v2 cgroup can't have both processes and children with controllers.
pub fn enter_leaf_cgroups(hierarchies: &[Hierarchy]) -> Result<(), SandboxError> {
    for hierarchy in hierarchies.iter().filter(|h| h.options.is_empty()) {
        let top = Path::new(CGROUP).join(&hierarchy.folder);
        let leaf = top.join("init");
        cgroup::make_group(&leaf).map_err(io_error("create a cgroup for the init process"))?;
        // PID 0 means the writing process, in any PID namespace.
        cgroup::enter(&[leaf], 0)?;
        cgroup::enable_controllers(&top);
    }
    Ok(())
}
