//! Assembles a container's filesystem as a detached mount tree. The tree belongs to no mount namespace, so it can only
//! be reached through its file descriptor.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::libc::{MOUNT_ATTR_NODEV, MOUNT_ATTR_RDONLY};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use crate::config::MountSource;
use crate::error::{Context, Error, Result};
use crate::host::on_host;
use crate::image::EMPTY_LAYER;
use crate::image::builtin;
use crate::mounts::{Reach, Tree, restrict};
use crate::plan::{Paths, Plan};
use crate::rootfs::{Root, mount_overlay, no_such_source};

/// Which parts of a container's filesystem to include.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The filesystem as the container sees it, with volumes, bind mounts and the generated files in `/etc`. Excludes
    /// tmpfs mounts, secrets and configs.
    Mounted,
    /// Only the image and the writable layer.
    Layers,
}

/// Builds a container's mount tree. If the container has a shim, pass it as `shim`, so that the shim's overlay mount is
/// reused. Overlayfs doesn't support mounting the same upper layer twice: the two mounts would show inconsistent
/// contents.
pub(crate) fn open(plan: &Plan, dir: &Path, shim: Option<i32>, scope: Scope) -> Result<Root> {
    let submounts = match scope {
        Scope::Mounted => mounts(plan, dir)?,
        Scope::Layers => Vec::new(),
    };
    let result = std::thread::scope(|threads| {
        // Use a separate thread, so that the temporary mount namespace goes away when the thread exits.
        threads.spawn(|| assemble(plan, dir, shim, submounts)).join()
    });
    result.map_err(|_| Error::internal("the thread mounting the container's files panicked"))?
}

/// Returns the image layers of a container as one read-only tree.
pub(crate) fn below(plan: &Plan) -> Result<Root> {
    if let [only] = plan.layers.as_slice() {
        // Without an upper layer, overlayfs needs at least two lower layers.
        return Root::open(&plan.layers_dir.join(only));
    }

    let result = std::thread::scope(|threads| threads.spawn(|| mount_image_layers(plan)).join());
    let tree = result.map_err(|_| Error::internal("the thread mounting the image's files panicked"))??;
    Ok(Root::at(OwnedFd::from(tree)))
}

/// Mounts the image layers. This moves the calling thread to a new mount namespace.
fn mount_image_layers(plan: &Plan) -> Result<Tree> {
    let what = || "failed to mount the image's files".to_owned();
    enter_private_mount_namespace().context(what)?;

    std::env::set_current_dir(&plan.layers_dir).context(what)?;
    let options = format!("lowerdir={}", plan.layers.join(":"));
    // The empty base layer has no contents of its own, so it can serve as the mount point.
    let mount_point = Path::new(EMPTY_LAYER);
    mount(Some("overlay"), mount_point, Some("overlay"), MsFlags::MS_RDONLY, Some(options.as_str())).context(what)?;

    let tree = Tree::copy(mount_point);
    let _ = umount2(mount_point, MntFlags::MNT_DETACH);
    tree.context(what)
}

fn enter_private_mount_namespace() -> nix::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)
}

/// Opens a container's filesystem with `submounts` attached. The overlay comes from the namespace of the process `shim`,
/// or is mounted here if there is no shim. This moves the calling thread to a new mount namespace.
fn assemble(plan: &Plan, dir: &Path, shim: Option<i32>, submounts: Vec<(String, Tree)>) -> Result<Root> {
    let what = || "failed to mount the container's files".to_owned();
    let mount_point = match shim {
        None => mount_overlay(plan, dir)?,
        Some(shim) => {
            let shim_namespace = File::open(format!("/proc/{shim}/ns/mnt")).context(what)?;
            // A thread can't change its mount namespace while it shares its root and working directory with others.
            unshare(CloneFlags::CLONE_FS).context(what)?;
            setns(shim_namespace, CloneFlags::CLONE_NEWNS).context(what)?;
            enter_private_mount_namespace().context(what)?;
            dir.join(Paths::ROOTFS)
        }
    };

    let tree = attach_submounts(&mount_point, &submounts, plan.read_only);
    // Unmount the overlay now instead of when the thread exits. The returned tree is then the only reference that this
    // function leaves, so closing the tree releases the overlay.
    drop(submounts);
    let _ = umount2(&mount_point, MntFlags::MNT_DETACH);
    Ok(Root::at(OwnedFd::from(tree?)))
}

fn attach_submounts(mount_point: &Path, submounts: &[(String, Tree)], read_only: bool) -> Result<Tree> {
    let root = Root::open(mount_point)?;
    for (target, tree) in submounts {
        let what = || format!("failed to mount {target} in the container");
        tree.attach(root.mount_point(target, tree.is_dir().context(what)?)?).context(what)?;
    }

    let tree = Tree::copy(mount_point).context(|| "failed to mount the container's files".into())?;
    if read_only {
        restrict(&tree, MOUNT_ATTR_RDONLY, Reach::Here).context(|| "failed to mount the container's files".into())?;
    }
    // The daemon must never open a device node that the container supplied.
    restrict(&tree, MOUNT_ATTR_NODEV, Reach::Below).context(|| "failed to mount the container's files".into())?;
    Ok(tree)
}

/// Returns the mounts that go on top of the layers, in mount order.
fn mounts(plan: &Plan, dir: &Path) -> Result<Vec<(String, Tree)>> {
    let mut all = Vec::new();
    if plan.machine_userland {
        for path in builtin::machine_binds() {
            all.push((path.to_owned(), bind_tree(Path::new(path), true)?));
        }
    }
    all.extend(binds_and_volumes(plan)?);

    for name in ["hosts", "hostname", "resolv.conf"] {
        let target = format!("/etc/{name}");
        let file = dir.join("etc").join(name);
        // The generated `/etc` files don't exist until the container is first started.
        if file.exists() && plan.mounts.iter().all(|mount| mount.target != target) {
            all.push((target, bind_tree(&file, plan.read_only)?));
        }
    }
    Ok(all)
}

/// Returns the targets and trees of the container's bind mounts and volumes, outermost first.
fn binds_and_volumes(plan: &Plan) -> Result<Vec<(String, Tree)>> {
    let mut sources = Vec::new();
    for mount in &plan.mounts {
        if let MountSource::Bind(path) | MountSource::Volume { path, .. } = &mount.source {
            sources.push((mount, path));
        }
    }
    sources.sort_by_key(|(mount, _)| mount.target.split('/').filter(|part| !part.is_empty()).count());

    // The copies are made private, so that mounting one inside another doesn't propagate to the node.
    let copy = |path| Tree::copy_restricted(path, 0, Reach::Below);
    let trees = on_host(plan.host, || sources.iter().map(|(_, path)| copy(path)).collect::<Vec<_>>())?;

    let mut all = Vec::new();
    for ((mount, path), tree) in sources.into_iter().zip(trees) {
        let what = || format!("bind-mounting {}", path.display());
        let tree = match tree {
            Err(nix::errno::Errno::ENOENT) => return Err(no_such_source(path)),
            tree => tree.context(what)?,
        };
        if mount.read_only {
            restrict(&tree, MOUNT_ATTR_RDONLY, Reach::Below).context(what)?;
        }
        all.push((mount.target.clone(), tree));
    }

    Ok(all)
}

fn bind_tree(path: &Path, read_only: bool) -> Result<Tree> {
    let what = || format!("bind-mounting {}", path.display());
    let tree = Tree::copy(path).context(what)?;
    if read_only {
        restrict(&tree, MOUNT_ATTR_RDONLY, Reach::Below).context(what)?;
    }
    Ok(tree)
}
