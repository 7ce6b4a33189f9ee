//! Builds a container's mount tree: the overlay, kernel filesystems, devices and configured mounts. Before
//! `pivot_root`, every path is resolved as if the container's root directory were `/`, so that an image's symlinks
//! can't lead outside it.
//!
//! Device nodes that a container creates can't be opened, because its filesystems are mounted `nodev`. The usual
//! devices are bind-mounted from the node one by one. Docker uses the device cgroup instead, which isn't available in a
//! user namespace.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::Write;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::libc::{MOUNT_ATTR_NODEV, MOUNT_ATTR_NOEXEC, MOUNT_ATTR_NOSUID, MOUNT_ATTR_RDONLY, MOUNT_ATTR_STRICTATIME};
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::SFlag;
use nix::unistd::{chdir, fchdir, pivot_root, symlinkat};

use crate::atime::atime_attributes;
use crate::config::{Mount, MountSource, Network};
use crate::error::{Context, Result};
use crate::image::builtin;
use crate::mounts::{Reach, Tree, kind, restrict};
use crate::plan::{Paths, Plan};
use crate::rootfs::{self, Root};
use crate::shim::cgroup;

const MASKED: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "tty"];
const LINKS: [(&str, &str); 6] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("core", "/proc/kcore"),
    ("ptmx", "pts/ptmx"),
];

/// Mount flags for filesystems that only hold data: `nosuid`, `nodev` and `noexec`.
const DATA: u64 = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC;

/// Mounts the container's filesystems. The caller must be PID 1 in the container's namespaces.
pub(super) fn build(plan: &Plan, dir: &Path) -> Result<Root> {
    let what = || "failed to set up the container's root filesystem".to_owned();
    let mount_point = dir.join(Paths::ROOTFS);
    // pivot_root(2) rejects a mount that was inherited from the parent mount namespace. Create a new mount by
    // bind-mounting the container's root directory onto itself.
    let tree = Tree::copy(&mount_point).context(what)?;
    restrict(&tree, no_devices(plan), Reach::Below).context(what)?;
    tree.attach(File::open(&mount_point).context(what)?).context(what)?;
    let root = Root::at(tree.into());

    // Scripts look for this file to find out whether they run in a container.
    root.mount_point("/.dockerenv", false)?;
    kernel_file_systems(plan, &root)?;
    own_cgroups(plan, &root)?;
    devices(&root)?;
    builtin_mounts(plan, &root)?;
    configured_mounts(plan, &root)?;
    etc_files(plan, dir, &root)?;

    for (name, value) in &plan.sysctls {
        let file = root.open_at(&format!("/proc/sys/{}", name.replace('.', "/")), OFlag::O_WRONLY).map(File::from);
        let written = file.map_err(Into::into).and_then(|mut file| file.write_all(value.as_bytes()));
        written.context(|| format!("write sysctl key {name}"))?;
    }
    if !plan.privileged {
        mask_paths(&root)?;
        make_paths_read_only(&root)?;
    }
    Ok(root)
}

/// Mounts the init process's terminal at `/dev/console`.
pub(super) fn console(root: &Root, terminal: &OwnedFd) -> Result<()> {
    mount_at(root, "/dev/console", Tree::copy_of(terminal))
}

/// Makes the directory `root` this process's `/`, and detaches the old root filesystem.
pub(super) fn enter(plan: &Plan, root: Root) -> Result<()> {
    let what = || "failed to enter the container's root".to_owned();
    if plan.read_only {
        restrict(&root, MOUNT_ATTR_RDONLY, Reach::Here).context(what)?;
    }
    fchdir(&root).context(what)?;
    // This call mounts the old root filesystem on top of the new one, from where it is then unmounted. See
    // pivot_root(2).
    pivot_root(".", ".").context(what)?;
    umount2(".", MntFlags::MNT_DETACH).context(what)?;
    chdir("/").context(what)
}

fn no_devices(plan: &Plan) -> u64 {
    if plan.privileged { 0 } else { MOUNT_ATTR_NODEV }
}

fn mount_at(root: &Root, target: &str, tree: nix::Result<Tree>) -> Result<()> {
    let what = || format!("failed to mount {target} in the container");
    let tree = tree.context(what)?;
    let at = root.mount_point(target, tree.is_dir().context(what)?)?;
    tree.attach(at).context(what)
}

fn kernel_file_systems(plan: &Plan, root: &Root) -> Result<()> {
    mount_at(root, "/proc", Tree::new(c"proc", &[], DATA | atime_attributes(c"/proc")))?;
    let dev_attributes = MOUNT_ATTR_NOSUID | MOUNT_ATTR_STRICTATIME | no_devices(plan);
    mount_at(root, "/dev", Tree::new(c"tmpfs", &[(c"mode", "755"), (c"size", "65536k")], dev_attributes))?;

    let mut pts_options = vec![(c"ptmxmode", "0666"), (c"mode", "0620")];
    // The `tty` group only exists if the user namespace maps more than one ID.
    if plan.privilege.has_users() {
        pts_options.push((c"gid", "5"));
    }
    mount_at(root, "/dev/pts", Tree::new(c"devpts", &pts_options, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC))?;

    let sys = if plan.network == Network::Host && plan.privilege.is_confined() {
        // The kernel only allows a new sysfs mount if the process's user namespace owns its network namespace. That
        // isn't the case here, so bind-mount the existing `/sys` instead.
        Tree::copy_restricted(Path::new("/sys"), DATA | MOUNT_ATTR_RDONLY, Reach::Below)
    } else {
        let attributes = if plan.privileged { DATA } else { DATA | MOUNT_ATTR_RDONLY };
        let attributes = attributes | atime_attributes(c"/sys");
        // If the machine's own sysfs is read-only, as in a Docker container, the kernel allows no writable one.
        Tree::new(c"sysfs", &[], attributes).or_else(|_| Tree::new(c"sysfs", &[], attributes | MOUNT_ATTR_RDONLY))
    };
    mount_at(root, "/sys", sys)?;

    mount_at(root, "/dev/mqueue", Tree::new(c"mqueue", &[], DATA))?;
    mount_at(root, "/dev/shm", Tree::new(c"tmpfs", &[(c"mode", "1777"), (c"size", &plan.shm_size.to_string())], DATA))
}

/// Shows the container its own cgroups, read-only. Java, Node.js and Go size their heaps and thread pools from them.
fn own_cgroups(plan: &Plan, root: &Root) -> Result<()> {
    let Some(group) = &plan.cgroup else { return Ok(()) };
    let group = group.trim_start_matches('/');
    if cgroup::is_unified() {
        return bind(plan, root, cgroup::ROOT, &Path::new(cgroup::ROOT).join(group), /* read_only */ true);
    }

    // Cgroup v1 has a directory for each hierarchy, so mount them side by side on a tmpfs.
    let what = || format!("failed to set up {} in the container", cgroup::ROOT);
    mount_at(root, cgroup::ROOT, Tree::new(c"tmpfs", &[(c"mode", "755")], DATA))?;
    let top = root.mount_point(cgroup::ROOT, /* folder */ true)?;
    for hierarchy in cgroup::hierarchies() {
        bind(plan, root, &hierarchy.to_string_lossy(), &hierarchy.join(group), /* read_only */ true)?;

        // Programs expect `cpu` even if it is mounted as `cpu,cpuacct`.
        let name = hierarchy.file_name().unwrap_or_default().to_string_lossy();
        if name.contains(',') {
            for controller in name.split(',') {
                symlinkat(&*name, &top, controller).context(what)?;
            }
        }
    }
    restrict(&top, MOUNT_ATTR_RDONLY, Reach::Here).context(what)
}

fn devices(root: &Root) -> Result<()> {
    for name in DEVICES {
        let path = format!("/dev/{name}");
        mount_at(root, &path, Tree::copy(Path::new(&path)))?;
    }
    let folder = root.mount_point("/dev", true)?;
    for (name, target) in LINKS {
        symlinkat(target, &folder, name).context(|| format!("failed to create /dev/{name} in the container"))?;
    }
    Ok(())
}

fn bind(plan: &Plan, root: &Root, target: &str, source: &Path, read_only: bool) -> Result<()> {
    let what = || format!("failed to bind-mount {} at {target}", source.display());
    let tree = match Tree::copy(source) {
        Err(Errno::ENOENT) => return Err(rootfs::no_such_source(source)),
        tree => tree.context(what)?,
    };

    let mut attributes = if tree.is_device().context(what)? { 0 } else { no_devices(plan) };
    if read_only {
        attributes |= MOUNT_ATTR_RDONLY;
    }
    restrict(&tree, attributes, plan.reach_of(target)).context(what)?;
    mount_at(root, target, Ok(tree))
}

/// Mounts the swarmlab binary and its libraries if needed. For built-in images, also mounts the machine's `/usr` and
/// related paths.
fn builtin_mounts(plan: &Plan, root: &Root) -> Result<()> {
    if plan.machine_userland {
        for path in builtin::machine_binds() {
            bind(plan, root, path, Path::new(path), true)?;
        }
    }
    if let Some(exe) = &plan.exe {
        bind(plan, root, builtin::EXE, exe, true)?;
        if !plan.machine_userland {
            for (name, file) in builtin::loader::libraries() {
                bind(plan, root, name, file, true)?;
            }
        }
    }
    Ok(())
}

/// Mounts `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`. As in Docker, this is done even if a volume is mounted
/// at `/etc`.
fn etc_files(plan: &Plan, dir: &Path, root: &Root) -> Result<()> {
    for name in ["hosts", "hostname", "resolv.conf"] {
        let target = format!("/etc/{name}");
        if !plan.mounts.iter().any(|mount| mount.target == target) {
            bind(plan, root, &target, &dir.join("etc").join(name), plan.read_only)?;
        }
    }
    Ok(())
}

fn configured_mounts(plan: &Plan, root: &Root) -> Result<()> {
    let mut sorted: Vec<&Mount> = plan.mounts.iter().collect();
    sorted.sort_by_key(|mount| mount.target.split('/').filter(|part| !part.is_empty()).count());
    for mount in sorted {
        match &mount.source {
            MountSource::Bind(path) | MountSource::Own(path) | MountSource::Volume { path, .. } => {
                bind(plan, root, &mount.target, path, mount.read_only)?;
            }
            MountSource::Tmpfs { size, mode } => tmpfs(plan, root, mount, *size, *mode)?,
        }
    }
    Ok(())
}

fn tmpfs(plan: &Plan, root: &Root, mount: &Mount, size: Option<u64>, mode: Option<u32>) -> Result<()> {
    let mut options = plan.host_settings.tmpfs_options.get(&mount.target).cloned().unwrap_or_default();
    options.parameters.extend(size.map(|size| ("size".to_owned(), size.to_string())));
    options.parameters.extend(mode.map(|mode| ("mode".to_owned(), format!("{mode:o}"))));

    // Only a privileged container gets the `dev` option, because no device cgroup would restrict the others.
    let mut attributes = options.attributes | no_devices(plan);
    if mount.read_only {
        attributes |= MOUNT_ATTR_RDONLY;
    }

    let names: Vec<CString> =
        options.parameters.keys().map(|name| CString::new(name.as_str()).unwrap_or_default()).collect();
    let values = options.parameters.values().map(String::as_str);
    let parameters: Vec<(&CStr, &str)> = names.iter().map(CString::as_c_str).zip(values).collect();
    let tree = Tree::new(c"tmpfs", &parameters, attributes)
        .context(|| format!("failed to mount a tmpfs at {} with the options {:?}", mount.target, options.parameters))?;
    mount_at(root, &mount.target, Ok(tree))
}

/// Opens each of `paths`, skipping those that this kernel doesn't provide.
fn present<'a>(root: &Root, paths: &'a [&str]) -> impl Iterator<Item = (&'a str, OwnedFd)> {
    paths.iter().filter_map(|path| Some((*path, root.open_at(path, OFlag::O_PATH).ok()?)))
}

/// Hides the kernel paths that would let the container see or control too much of the machine.
fn mask_paths(root: &Root) -> Result<()> {
    let mut empty: Option<Tree> = None;
    for (path, mount_point) in present(root, &MASKED) {
        let what = || format!("failed to hide {path} from the container");
        if kind(&mount_point).context(what)? != SFlag::S_IFDIR {
            Tree::copy(Path::new("/dev/null")).and_then(|null| null.attach(mount_point)).context(what)?;
            continue;
        }

        let cover = match &empty {
            Some(first) => Tree::copy_of(first),
            None => Tree::new(c"tmpfs", &[(c"size", "0")], DATA | MOUNT_ATTR_RDONLY),
        };
        let cover = cover.context(what)?;
        cover.attach(mount_point).context(what)?;
        empty.get_or_insert(cover);
    }
    Ok(())
}

/// Makes the paths that configure the kernel read-only.
fn make_paths_read_only(root: &Root) -> Result<()> {
    for (path, mount_point) in present(root, &READ_ONLY) {
        let what = || format!("failed to make {path} read-only in the container");
        let copy = Tree::copy_of(&mount_point).context(what)?;
        restrict(&copy, MOUNT_ATTR_RDONLY, Reach::Below).context(what)?;
        copy.attach(mount_point).context(what)?;
    }
    Ok(())
}
