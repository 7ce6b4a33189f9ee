//! Keeps a node's images, containers and `/etc` in memory if its disk is on overlayfs, as in a Docker container.
//!
//! overlayfs can't be the writable layer of another overlay, and can't store a whiteout. The rest of the disk works there,
//! so the swarm's state, volumes and other files stay on it. The layers are copied to the disk when the lab stops, and after a
//! power loss they are as of that copy.

use std::fs;
use std::path::{Path, PathBuf};

use nix::mount::MsFlags;

use crate::mounts::{bind, make_dir, mount_tmpfs};
use crate::tree_copy::copy_tree;
use crate::{NodeSpec, SandboxError, SandboxSpec, budget, io_error, saved_copy, state};

/// The directories that have layers, each with the disk that it's on.
const LAYERS: [(&str, &str); 3] = [(state::DATA, "containers"), (state::DATA, "images"), (state::SYSTEM, state::ETC)];
/// The subdirectory of a daemon's data with their copies.
const SAVED: &str = "saved-layers";

/// Returns `spec`, with its layers in memory if its disks need that. `base` holds the state directories.
pub fn choose(spec: &SandboxSpec, base: &Path, snapshot: Option<&Path>) -> SandboxSpec {
    let mut spec = spec.clone();
    // Docker Engine picks its own storage, and limited disks are in memory as a whole.
    if spec.trusted || spec.budget.is_some_and(|budget| budget.disk.is_some()) {
        return spec;
    }

    // A node in a Docker container has its disks mounted below a directory of the container's own file system.
    if spec.share.is_some() && spec.persistent {
        return spec;
    }

    let disks = spec.disks.clone().unwrap_or_else(|| base.join(&spec.name));
    let source = snapshot.unwrap_or(&disks);
    spec.layers_in_memory =
        machine_check::is_on_overlay(&disks) || spec.nodes.iter().any(|node| saved(source, node).is_some());

    // The image cache protects only the links that it finds on a disk, so nodes get copies unless they have such links.
    let has_links = spec.nodes.iter().any(|node| data(source, node).join("images/layers").exists());
    if spec.layers_in_memory && !has_links {
        spec.image_layers = None;
    }
    spec
}

/// Puts the saved layers where a daemon expects them, in the copy of a node's `data` that is in memory as a whole.
#[allow(clippy::disallowed_methods, reason = "moves whole directories")]
pub fn unpack(data: &Path) -> std::io::Result<()> {
    for (disk, name) in LAYERS.iter().filter(|(_, name)| data.join(SAVED).join(name).exists()) {
        let place = data.with_file_name(disk).join(name);
        state::remove_tree(&place)?;
        fs::rename(data.join(SAVED).join(name), place)?;
    }
    Ok(())
}

fn data(disks: &Path, node: &NodeSpec) -> PathBuf {
    state::node_dir(disks, &node.name).join(state::DATA)
}

fn saved(disks: &Path, node: &NodeSpec) -> Option<PathBuf> {
    saved_copy::latest(&data(disks, node).join(SAVED))
}

/// Covers each node's directories of layers with copies on a tmpfs. `state` is the sandbox's view of its state directory.
pub fn mount(state: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    let memory = budget::disks(state);
    mount_tmpfs(&memory, "mode=755")?;

    for node in spec.local_nodes() {
        make_dir(&memory.join(&node.name))?;

        for (disk, name) in LAYERS {
            let place = state::node_dir(state, &node.name).join(disk).join(name);
            let saved = saved(state, node).map(|saved| saved.join(name)).filter(|saved| saved.is_dir());
            let copy = memory.join(&node.name).join(name);
            make_dir(&place)?;
            copy_tree(saved.as_ref().unwrap_or(&place), &copy)
                .map_err(io_error("load a node's images and containers"))?;
            bind(&copy, &place, MsFlags::empty())?;
        }
    }
    Ok(())
}

/// Copies the layers to the nodes' disks.
pub fn save(state: &Path, spec: &SandboxSpec) -> Result<(), SandboxError> {
    for node in spec.local_nodes() {
        saved_copy::replace(&budget::disks(state).join(&node.name), &data(state, node).join(SAVED))
            .map_err(io_error(format!("save the images and containers of {}", node.name)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::FileTypeExt;

    use nix::sys::stat::{Mode, SFlag, mknod};

    use super::*;

    /// Neither Git nor tar can store a socket, so this builds the fixture of version 1.
    #[test]
    fn saved_layers_get_their_whiteouts_back() {
        let disk = tempfile::tempdir().unwrap();
        let upper = disk.path().join("saved-layers/containers/1/upper");
        fs::create_dir_all(&upper).unwrap();
        mknod(&upper.join("gone"), SFlag::S_IFSOCK, Mode::from_bits_truncate(0o1000), 0).unwrap();
        let memory = tempfile::tempdir_in("/dev/shm").unwrap();
        let data = memory.path().join("data");

        copy_tree(disk.path(), &data).unwrap();
        unpack(&data).unwrap();

        assert!(data.join("containers/1/upper/gone").metadata().unwrap().file_type().is_char_device());
    }
}
