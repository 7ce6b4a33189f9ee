//! Builds a node's root file system, from its disk and the parts of the sandbox's root that a node may see.
//!
//! A node has two parts, each with its own root file system. Shells and containers run in the *host* part, whose root is on
//! the node's disk: only `/dev`, `/run` and `/tmp` start empty at every boot, and `/usr` is the machine's. The daemon and the
//! lab's checks run in the *daemon* part, whose root is in memory, and which processes in the host part can't reach.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use container_runtime::HOST_LOGS;
use nix::mount::MsFlags;

use crate::cgroup::Hierarchy;
use crate::mounts::{
    below, bind, bind_read_only, change_mount, link_at, make_dir, make_read_only, mount_kernel, mount_tmpfs, pivot,
};
use crate::new_root::NewRoot;
use crate::root::{
    CGROUP, DAEMON_STATE, HOST_DIR, HOST_FILES, IMAGE_LAYERS, NODE_MARKER, NODE_STATE, SHARED, STATE, TOOLS,
    is_visible, make_dev, mount_cgroups, mount_devpts,
};
use crate::{NodeSpec, SandboxError, SandboxSpec, bashrc, io_error, node_etc, service, small_disk, state};

/// The directory in which Docker bind-mounts (pins) its network namespaces.
const NAMESPACES: &str = "/run/docker/netns";
/// The writable view of Docker's network namespace files, which the daemon uses. It is a subdirectory of [`SHARED`].
/// The node's shells see the same files read-only through [`NETNS_READ_ONLY`].
const NETNS_WRITABLE: &str = "netns";
const NETNS_READ_ONLY: &str = "netns-seen";
/// The same two views of the sockets of the node's init process.
const SOCKETS_WRITABLE: &str = "sockets";
const SOCKETS_READ_ONLY: &str = "sockets-seen";
/// The subdirectory of [`SHARED`] at which the host's root is mounted with its `/etc`.
const HOST_ROOT: &str = "root";
/// The name of the volumes directory in the daemon's data directory.
const VOLUMES: &str = "volumes";
/// Where people and monitoring stacks look for the daemon's data.
const DOCKER_DATA: &str = "/var/lib/docker";
/// The directories that a Linux host has, and that its users may remove or replace.
const USUAL_DIRS: [&str; 8] = ["home", "mnt", "opt", "srv", "var/cache", "var/log", "var/spool", "var/tmp"];

/// The part of a node that a root file system is built for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The whole node: shells, containers and the daemon run together, so the node's root user has the daemon's
    /// privileges.
    Whole,
    /// The part that runs shells and containers.
    Host,
    /// The part that runs the daemon and the checks.
    Daemon,
}

/// Sets up the mounts that both [parts](Part) of a node share, and the mounts that must stay read-only for shells and
/// containers. Call this before creating the namespaces of [`Part::Host`]. The kernel locks the mounts that a less
/// privileged namespace inherits, so the node's users can't change them.
pub fn prepare(spec: &SandboxSpec, node: &NodeSpec, cgroups: Option<&[Hierarchy]>) -> Result<(), SandboxError> {
    change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;
    mount_kernel(Path::new("/proc"), "proc")?;
    mount_devpts(Path::new("/dev"))?;
    mount_cgroups(Path::new(CGROUP), cgroups)?;

    let state = state::node_dir(Path::new(STATE), &node.name);
    small_disk::cover(&state)?;
    make_dir(&state.join(state::DATA).join(VOLUMES))?;
    mount_tmpfs(Path::new(SHARED), "mode=755")?;
    for name in [state::INSIDE, NETNS_WRITABLE, NETNS_READ_ONLY, SOCKETS_WRITABLE, SOCKETS_READ_ONLY, HOST_ROOT] {
        make_dir(&shared(name))?;
    }
    bind_read_only(&state.join(state::INSIDE), &shared(state::INSIDE))?;
    bind_read_only(&shared(SOCKETS_WRITABLE), &shared(SOCKETS_READ_ONLY))?;

    // The running daemon bind-mounts network namespaces here, and these mounts propagate to the node's shells.
    mount_tmpfs(&shared(NETNS_WRITABLE), "mode=755")?;
    change_mount(&shared(NETNS_WRITABLE), MsFlags::MS_SHARED)?;
    bind(&shared(NETNS_WRITABLE), &shared(NETNS_READ_ONLY), MsFlags::empty())?;
    make_read_only(&shared(NETNS_READ_ONLY), MsFlags::MS_SLAVE)?;

    mount_host_root(spec, node, &state.join(state::SYSTEM))
}

fn shared(name: &str) -> PathBuf {
    Path::new(SHARED).join(name)
}

fn etc_layers() -> node_etc::Layers {
    node_etc::Layers::at(shared("etc"))
}

/// Mounts the files that the host keeps on `disk` at [`HOST_ROOT`].
fn mount_host_root(spec: &SandboxSpec, node: &NodeSpec, disk: &Path) -> Result<(), SandboxError> {
    let files = disk.join("root");
    if !files.exists() {
        create_usual_dirs(&files)?;
    }
    let host_root = shared(HOST_ROOT);
    bind(&files, &host_root, MsFlags::empty())?;

    let layers = etc_layers();
    layers.create(spec, node)?;
    layers.mount(&NewRoot(&host_root).dir("/etc")?, Some(&disk.join(state::ETC)))
}

fn create_usual_dirs(root: &Path) -> Result<(), SandboxError> {
    USUAL_DIRS.iter().try_for_each(|name| make_dir(&root.join(name)))?;
    fs::set_permissions(root.join("var/tmp"), fs::Permissions::from_mode(0o1777)).map_err(io_error("create /var/tmp"))
}

/// Builds the root file system for one part of the node and moves this process into it. Call [`prepare`] first.
///
/// The sandbox's root file system is unmounted with all its submounts. As a result, a user who unmounts a directory finds
/// none of the sandbox's files underneath.
pub fn enter(spec: &SandboxSpec, node: &NodeSpec, part: Part) -> Result<(), SandboxError> {
    let state = state::node_dir(Path::new(STATE), &node.name);
    let root = NewRoot(Path::new("/mnt"));
    if part == Part::Daemon {
        mount_tmpfs(root.0, "mode=755")?;
        create_usual_dirs(root.0)?;
        etc_layers().mount(&root.dir("/etc")?, None)?;
    } else {
        bind(&shared(HOST_ROOT), root.0, MsFlags::empty())?;
    }

    mount_machine_dirs(&root)?;
    mount_lab_files(&root, spec, part)?;
    mount_kernel_dirs(&root)?;
    mount_scratch_dirs(&root)?;
    mount_node_state(&root, &state, part)?;
    mount_data(&root, spec, &state.join(state::DATA), part)?;
    mount_host_files(&root, &state.join(state::HOME), part)?;
    pivot(root.0)?;

    if part != Part::Daemon {
        // The node's users may have broken this file, and they need the node to repair it.
        if let Err(error) = bashrc::write(&node.name) {
            eprintln!("{}: couldn't write /root/.bashrc: {error}", node.name);
        }
    }
    if part == Part::Host {
        // As systemd does. A container's bind mount with `rslave` can then follow what the node's users mount.
        change_mount(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_SHARED)?;
    }
    Ok(())
}

/// Mounts the machine's programs and libraries, and recreates the links to them, such as `/bin`.
fn mount_machine_dirs(root: &NewRoot<'_>) -> Result<(), SandboxError> {
    for entry in fs::read_dir("/").map_err(io_error("list /"))?.flatten() {
        let path = entry.path();
        if entry.file_name().to_str().is_none_or(|name| name == "etc" || !is_visible(name)) {
            continue;
        }
        match fs::read_link(&path) {
            // Some systems link `/opt` to a directory that a node doesn't have.
            Ok(_) if path == Path::new("/opt") => {}
            Ok(target) => root.link(target, &path)?,
            Err(_) => root.bind(&path, &path)?,
        }
    }
    Ok(())
}

/// Mounts swarmlab's programs, and the files and directories that the spec names.
fn mount_lab_files(root: &NewRoot<'_>, spec: &SandboxSpec, part: Part) -> Result<(), SandboxError> {
    root.tmpfs("/swarmlab", "mode=755")?;
    let tools = root.dir(TOOLS)?;
    for entry in fs::read_dir(TOOLS).map_err(io_error("list the programs to install in the node"))?.flatten() {
        match fs::read_link(entry.path()) {
            Ok(target) => link_at(&target, &tools.join(entry.file_name()))?,
            Err(_) => root.bind(entry.path(), entry.path())?,
        }
    }

    let layers = (spec.image_layers.is_some() && part != Part::Host).then_some(Path::new(IMAGE_LAYERS));
    let host_dir = spec.host_dir.is_some().then_some(Path::new(HOST_DIR));
    let mut requested = spec.binds.iter().map(|(_, inside)| inside.as_path()).chain(layers).chain(host_dir);
    requested.try_for_each(|inside| root.bind(inside, inside))
}

fn mount_kernel_dirs(root: &NewRoot<'_>) -> Result<(), SandboxError> {
    make_dev(Path::new(STATE), &root.dir("/dev")?)?;
    root.bind("/dev/pts", "/dev/pts")?;
    mount_kernel(&root.dir("/proc")?, "proc")?;
    mount_kernel(&root.dir("/sys")?, "sysfs")?;

    let groups = below(root.0, Path::new(CGROUP));
    if groups.is_dir() {
        bind(Path::new(CGROUP), &groups, MsFlags::empty())?;
    }
    Ok(())
}

/// Mounts the directories that start empty at every boot.
fn mount_scratch_dirs(root: &NewRoot<'_>) -> Result<(), SandboxError> {
    for (path, options) in [("/dev/shm", "mode=1777"), ("/run", "mode=755"), ("/tmp", "mode=1777")] {
        root.tmpfs(path, options)?;
    }

    root.dir("/run/lock")?;
    root.link("/run", "/var/run")?;
    root.link("/run/lock", "/var/lock")
}

/// Marks the root file system as a node's, and mounts what `part` may see of the node's sockets and network namespaces.
fn mount_node_state(root: &NewRoot<'_>, state: &Path, part: Part) -> Result<(), SandboxError> {
    root.file(NODE_MARKER)?;
    if part == Part::Host {
        root.bind(shared(state::INSIDE), NODE_STATE)?;
        root.bind(shared(SOCKETS_READ_ONLY), service::DIR)?;
    } else {
        root.bind(state.join(state::INSIDE), NODE_STATE)?;
        root.bind(shared(SOCKETS_WRITABLE), service::DIR)?;
        make_dir(&state.join(state::DAEMON_ONLY))?;
        root.bind_read_only(state.join(state::DAEMON_ONLY), DAEMON_STATE)?;
    }

    // Checks use the daemon's own socket, because a connection to `docker.socket` would start a stopped daemon. A relative
    // link also works in a container that mounts all of `/run`.
    let sockets = if part == Part::Daemon { NODE_STATE } else { service::DIR };
    root.link(format!("{}/docker.sock", sockets.trim_start_matches("/run/")), "/run/docker.sock")?;

    match part {
        Part::Whole => Ok(()),
        Part::Host => root.bind(shared(NETNS_READ_ONLY), NAMESPACES),
        Part::Daemon => root.bind(shared(NETNS_WRITABLE), NAMESPACES),
    }
}

/// Mounts the daemon's data directory. The part of the node that runs shells and containers sees only the volumes and
/// the containers' logs, and reaches them by the paths that the API reports.
fn mount_data(root: &NewRoot<'_>, spec: &SandboxSpec, data: &Path, part: Part) -> Result<(), SandboxError> {
    let docker_data = Path::new(DOCKER_DATA);
    let mount_visible = |at: &Path| {
        make_dir(&data.join(HOST_LOGS))?;
        root.bind(data.join(HOST_LOGS), at.join("containers"))?;
        root.bind(data.join(VOLUMES), at.join(VOLUMES))
    };

    match part {
        Part::Whole => root.bind(data, &spec.data_at),
        Part::Host => {
            // `du /var/lib/docker` wouldn't follow a link, so the daemon's path is the link here.
            mount_visible(docker_data)?;
            root.link("docker", &spec.data_at)
        }
        Part::Daemon => {
            // Mounting the whole data directory covers these mounts. For a lab check, `host::judge` unmounts the
            // data directory, which leaves only them visible.
            mount_visible(&spec.data_at)?;
            root.bind(data, &spec.data_at)?;
            root.link(&spec.data_at, docker_data)
        }
    }
}

/// Mounts `/root`, and lets checks read the host's other files.
fn mount_host_files(root: &NewRoot<'_>, home: &Path, part: Part) -> Result<(), SandboxError> {
    if part == Part::Daemon {
        root.bind_read_only(home, "/root")?;
        return root.bind_read_only(shared(HOST_ROOT), HOST_FILES);
    }

    root.bind(home, "/root")?;
    if part == Part::Whole { root.link("/", HOST_FILES) } else { Ok(()) }
}
