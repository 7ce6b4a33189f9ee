//! Maps a sandbox's users to users on the machine, never with more privileges than the caller has.
//!
//! An ordinary user becomes the root user of a user namespace, which has additional users if the machine grants a
//! subordinate ID range. When swarmlab runs as the machine's root user, it reserves an ID range for each sandbox, so
//! that a node's root user is unprivileged outside the sandbox, as with Docker's `userns-remap`. Paths that this
//! remapped user can't reach are bind-mounted into the state directory during the boot.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::{Mode, SFlag, mknod};
use nix::unistd::{Gid, Pid, Uid};

use crate::id_map::{map_caller, write_map};
use crate::{SandboxError, SandboxSpec, cgroup, idmapped_mount, io_error, program, state};

/// The number of user and group IDs per sandbox. It is enough for the IDs that container images use.
const IDS_PER_SANDBOX: u32 = 1 << 16;
/// The first reserved ID. The `MAX_RANGES` ranges that start here are above the IDs that systemd assigns
/// (<https://systemd.io/UIDS-GIDS/>) and below the IDs that some programs treat as negative.
const FIRST_RESERVED_ID: u32 = 0x7000_0000;
const MAX_RANGES: u32 = 0x0fff;

/// The path of the TUN/TAP device, relative to `/dev` or [`STAGING`].
const TAP: &str = "net/tun";

/// The subdirectory of the state directory that holds the mounts of [`StagingMounts`].
pub const STAGING: &str = "shown";

/// How a sandbox's users map to the users of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Users {
    /// No mapping: swarmlab runs as the machine's root user and trusts the sandbox with the same privileges.
    Machine,
    /// A reserved ID range starting at `first`. It is used for an untrusted sandbox when swarmlab runs as the machine's
    /// root user.
    Reserved { first: u32 },
    /// The unprivileged user who runs swarmlab becomes the sandbox's root user, and that user's subordinate IDs become
    /// the sandbox's other users.
    Caller,
}

impl Users {
    /// Chooses the user mapping for a sandbox. Existing disks keep their ID range, even if the disks or the state
    /// directory have moved.
    pub fn of(dir: &Path, spec: &SandboxSpec) -> Self {
        let disks = spec.disks.as_deref().unwrap_or(dir);
        let data = spec.local_nodes().next().map(|node| state::node_dir(disks, &node.name).join(state::DATA));
        let owner = data.and_then(|data| fs::metadata(data).ok()).map(|data| data.uid());
        let used = owner.filter(|uid| {
            (FIRST_RESERVED_ID..FIRST_RESERVED_ID + MAX_RANGES * IDS_PER_SANDBOX).contains(uid)
                && uid % IDS_PER_SANDBOX == 0
        });

        match (state::privileged(), spec.trusted) {
            (false, _) => Self::Caller,
            (true, true) => Self::Machine,
            (true, false) => Self::Reserved {
                first: used.unwrap_or(FIRST_RESERVED_ID + (cgroup::path_hash(dir) % MAX_RANGES) * IDS_PER_SANDBOX),
            },
        }
    }

    /// Translates a user or group ID from another sandbox's reserved range to this sandbox's range.
    pub fn adopt(self, id: u32) -> u32 {
        match self {
            Self::Reserved { first } if id >= FIRST_RESERVED_ID => first + id % IDS_PER_SANDBOX,
            _ => id,
        }
    }

    /// Returns `CLONE_NEWUSER` if the mapping needs a user namespace, and 0 otherwise.
    pub fn namespace(self) -> i32 {
        if self == Self::Machine { 0 } else { nix::libc::CLONE_NEWUSER }
    }

    /// If the sandbox uses a reserved ID range, makes the sandbox's root user the owner of the sandbox's directories
    /// and cgroups.
    pub fn own(self, dir: &Path, spec: &SandboxSpec, groups: &[PathBuf]) -> Result<(), SandboxError> {
        let Self::Reserved { first } = self else { return Ok(()) };

        let mut folders = vec![dir.to_owned(), dir.join("root"), dir.join("nodes")];
        for node in fs::read_dir(dir.join("nodes")).map_err(io_error("list nodes"))?.flatten() {
            folders.extend(state::seen(&node.path()));
            folders.push(node.path());
        }
        if let Some(disks) = &spec.disks {
            folders.push(disks.join("nodes"));
            for node in spec.nodes.iter().map(|node| state::node_dir(disks, &node.name)) {
                folders.extend(state::DISKS.map(|disk| node.join(disk)));
                folders.push(node);
            }
        }

        for path in folders.into_iter().chain(cgroup::delegated(groups)) {
            chown(&path, Some(first), Some(first))
                .map_err(io_error(format!("change the owner of {} to the sandbox's root user", path.display())))?;
        }
        Ok(())
    }

    /// Writes the ID maps of a process's new user namespace.
    pub fn map(self, child: Pid) -> Result<(), SandboxError> {
        match self {
            Self::Machine => Ok(()),
            Self::Reserved { first } => {
                let line = format!("0 {first} {IDS_PER_SANDBOX}\n");
                ["uid_map", "gid_map"].iter().try_for_each(|file| write_map(child, file, &line))
            }
            Self::Caller => map_caller(child),
        }
    }

    /// Like [`map`](Self::map), but a file's owner and group become root.
    fn map_as_root(self, child: Pid, file: &fs::Metadata) -> Result<(), SandboxError> {
        let Self::Reserved { first } = self else { return self.map(child) };
        write_map(child, "uid_map", &map_with_root_as(file.uid(), first))?;
        write_map(child, "gid_map", &map_with_root_as(file.gid(), first))
    }

    /// Switches the calling process to the root user of its user namespace. This is needed with a reserved ID range,
    /// because the process starts as the machine's root user, who has no ID in that namespace.
    pub fn become_root(self) -> Result<(), SandboxError> {
        if !matches!(self, Self::Reserved { .. }) {
            return Ok(());
        }
        switch_to_root().map_err(io_error("switch to the sandbox's root user"))
    }
}

fn switch_to_root() -> nix::Result<()> {
    let user = Uid::from_raw(0);
    let group = Gid::from_raw(0);
    nix::unistd::setgroups(&[])?;
    nix::unistd::setresgid(group, group, group)?;
    nix::unistd::setresuid(user, user, user)?;
    // Changing users clears the dumpable flag, which locks the process out of its own `/proc` files.
    nix::sys::prctl::set_dumpable(true)
}

/// Returns an ID map onto the range that starts at `first`, in which `owner` is root. No ID in the range maps back to the
/// machine's root user unless that is the owner.
fn map_with_root_as(owner: u32, first: u32) -> String {
    let others = [1..owner.min(IDS_PER_SANDBOX), owner.saturating_add(1)..IDS_PER_SANDBOX];
    let lines = others
        .iter()
        .filter(|ids| !ids.is_empty())
        .map(|ids| format!("{} {} {}\n", ids.start, first + ids.start, ids.len()));
    format!("{owner} {first} 1\n{}", lines.collect::<String>())
}

/// While this value exists, the guard process is in a temporary mount namespace. There, the swarmlab binary and the
/// directories that the sandbox will bind-mount are mounted under the working directory, so that the sandbox's
/// unprivileged users can reach them. Dropping this value returns the process to its original namespace.
pub struct StagingMounts {
    original_namespace: fs::File,
}

impl StagingMounts {
    /// Enters the namespace, sets up the mounts and rewrites the paths in `spec` to match.
    pub fn enter(dir: &Path, spec: &mut SandboxSpec, users: Users) -> Result<Self, SandboxError> {
        let original_namespace =
            fs::File::open("/proc/self/ns/mnt").map_err(io_error("open the current mount namespace"))?;
        unshare(CloneFlags::CLONE_NEWNS).map_err(io_error("create a mount namespace"))?;
        // From here on, an error drops `staging`, which leaves the namespace.
        let staging = Self { original_namespace };
        mount_at(None, Path::new("/"), None, MsFlags::MS_REC | MsFlags::MS_PRIVATE)?;

        let mount_point = dir.join(STAGING);
        fs::DirBuilder::new()
            .mode(0o755)
            .recursive(true)
            .create(&mount_point)
            .map_err(io_error("create a mount point"))?;
        mount_at(None, &mount_point, Some("tmpfs"), MsFlags::MS_NOSUID)?;

        create_tap_device(&mount_point)?;
        stage_program(dir, &mount_point)?;
        stage_directories(spec, users, &mount_point)?;
        nix::unistd::chdir(dir).map_err(io_error("enter the state directory"))?;
        Ok(staging)
    }
}

fn mount_at(source: Option<&Path>, target: &Path, kind: Option<&str>, flags: MsFlags) -> Result<(), SandboxError> {
    mount(source, target, kind, flags, None::<&str>)
        .map_err(io_error(format!("mount {}", source.unwrap_or(target).display())))
}

/// Mounts the swarmlab binary below `mount_point`.
fn stage_program(dir: &Path, mount_point: &Path) -> Result<(), SandboxError> {
    let installed = dir.join(program::PROGRAM);
    let exe = if installed.exists() { installed } else { PathBuf::from("/proc/self/exe") };

    // The path can't be resolved if the binary was replaced after this process started. In that case, skip the
    // mount: the sandbox then copies the binary from `/proc/self/exe`.
    if let Ok(exe) = exe.canonicalize() {
        let program = mount_point.join(program::PROGRAM);
        fs::write(&program, "").map_err(io_error("create the mount point for the swarmlab binary"))?;
        mount_at(Some(&exe), &program, None, MsFlags::MS_BIND)?;
    }
    Ok(())
}

/// Mounts everything that `spec` names below `mount_point`, and makes its paths relative to the state directory.
fn stage_directories(spec: &mut SandboxSpec, users: Users, mount_point: &Path) -> Result<(), SandboxError> {
    for (number, (outside, _)) in spec.binds.iter_mut().enumerate() {
        let name = number.to_string();
        crate::mounts::make_mount_point(outside, &mount_point.join(&name))?;
        mount_at(Some(outside), &mount_point.join(&name), None, MsFlags::MS_BIND | MsFlags::MS_REC)?;
        *outside = Path::new(STAGING).join(name);
    }

    if let Some(layers) = spec.image_layers.take() {
        fs::create_dir(mount_point.join("layers")).map_err(io_error("create a mount point"))?;
        match idmapped_mount::bind(&layers, &mount_point.join("layers"), &|child| users.map(child)) {
            Ok(()) => spec.image_layers = Some(Path::new(STAGING).join("layers")),
            Err(error) => eprintln!("each node will have its own copy of an image: {error}"),
        }
    }

    if let Some(host_dir) = &mut spec.host_dir {
        fs::create_dir(mount_point.join("host")).map_err(io_error("create a mount point"))?;
        let owner = fs::metadata(&host_dir).map_err(io_error(format!("open {}", host_dir.display())))?;
        idmapped_mount::bind(host_dir, &mount_point.join("host"), &|child| users.map_as_root(child, &owner)).map_err(
            |error| {
                SandboxError::Refused(format!("{error}: share another directory, or run swarmlab as an ordinary user"))
            },
        )?;
        *host_dir = Path::new(STAGING).join("host");
    }

    if let Some(disks) = &mut spec.disks {
        let nodes = mount_point.join("nodes");
        fs::create_dir(&nodes).map_err(io_error("create a mount point"))?;
        mount_at(Some(&disks.join("nodes")), &nodes, None, MsFlags::MS_BIND | MsFlags::MS_REC)?;
        *disks = PathBuf::from(STAGING);
    }
    Ok(())
}

/// Creates a copy of the TUN/TAP device node that every user can open. The copy is needed on machines without udev,
/// where only root can open the original. udev grants the same access, which is safe because a process can only use the
/// device in its own network namespaces.
fn create_tap_device(mount_point: &Path) -> Result<(), SandboxError> {
    let Ok(device) = fs::metadata(Path::new("/dev").join(TAP)) else { return Ok(()) };
    let here = mount_point.join(TAP);
    fs::create_dir_all(here.parent().unwrap_or(mount_point)).map_err(io_error("create a mount point"))?;
    mknod(&here, SFlag::S_IFCHR, Mode::empty(), device.rdev())
        .map_err(std::io::Error::from)
        .and_then(|()| fs::set_permissions(&here, fs::Permissions::from_mode(0o666)))
        .map_err(io_error("create /dev/net/tun"))
}

impl Drop for StagingMounts {
    fn drop(&mut self) {
        if setns(&self.original_namespace, CloneFlags::CLONE_NEWNS).is_err() {
            // Directories are still bind-mounted inside the state directory, so the guard process's normal cleanup
            // would delete their files. Abort to prevent that. The state directory is removed when the next sandbox
            // starts.
            std::process::abort();
        }
    }
}
