//! Converts the mounts of services and of `docker run --mount` to and from JSON.

use serde_json::{Value, json};
use swarm_types::{Mount, MountKind};

use super::{Fields, InvalidField, Result, Writer, driver, read_driver};

/// Formats a mount.
pub fn mount(from: &Mount) -> Value {
    let kind = match from.kind {
        MountKind::Bind => "bind",
        MountKind::Volume => "volume",
        MountKind::Tmpfs => "tmpfs",
        MountKind::NamedPipe => "npipe",
        MountKind::Cluster => "cluster",
        MountKind::Image => "image",
    };

    let bind = Writer::default()
        .text("Propagation", &from.bind_propagation)
        .flag("NonRecursive", from.bind_non_recursive)
        .flag("CreateMountpoint", from.bind_create_mountpoint)
        .build();
    let volume = Writer::default()
        .flag("NoCopy", from.volume_no_copy)
        .map("Labels", &from.volume_labels)
        .text("Subpath", &from.volume_subpath)
        .some("DriverConfig", from.volume_driver.as_ref().map(driver))
        .build();
    let tmpfs = Writer::default().number("SizeBytes", from.tmpfs_size_bytes).number("Mode", from.tmpfs_mode).build();

    let non_empty = |options: Value| (options != json!({})).then_some(options);
    Writer::default()
        .put("Type", kind)
        .text("Source", &from.source)
        .text("Target", &from.target)
        .flag("ReadOnly", from.read_only)
        .text("Consistency", &from.consistency)
        .some("BindOptions", non_empty(bind))
        .some("VolumeOptions", non_empty(volume))
        .some("TmpfsOptions", non_empty(tmpfs))
        .build()
}

/// Parses a mount.
pub fn read_mount(fields: &Fields<'_>) -> Result<Mount> {
    let kind = match fields.string("Type")?.as_str() {
        "bind" => MountKind::Bind,
        "volume" => MountKind::Volume,
        "tmpfs" => MountKind::Tmpfs,
        "npipe" => MountKind::NamedPipe,
        "cluster" => MountKind::Cluster,
        "image" => MountKind::Image,
        other => return Err(InvalidField::Value(format!("invalid MountType: {other:?}"))),
    };
    fields.refuse_all(&["ImageOptions", "ClusterOptions"])?;

    let mut mount = Mount {
        kind,
        source: fields.string("Source")?,
        target: fields.string("Target")?,
        read_only: fields.boolean("ReadOnly")?,
        consistency: fields.string("Consistency")?,
        ..Mount::default()
    };

    if let Some(bind) = fields.object("BindOptions")? {
        bind.refuse_all(&["ReadOnlyNonRecursive", "ReadOnlyForceRecursive"])?;
        mount.bind_propagation = bind.string("Propagation")?;
        mount.bind_non_recursive = bind.boolean("NonRecursive")?;
        mount.bind_create_mountpoint = bind.boolean("CreateMountpoint")?;
    }
    if let Some(volume) = fields.object("VolumeOptions")? {
        mount.volume_no_copy = volume.boolean("NoCopy")?;
        mount.volume_labels = volume.map("Labels")?;
        mount.volume_subpath = volume.string("Subpath")?;
        mount.volume_driver = volume.nested("DriverConfig", read_driver)?;
    }
    if let Some(tmpfs) = fields.object("TmpfsOptions")? {
        tmpfs.refuse("Options", "")?;
        mount.tmpfs_size_bytes = tmpfs.int("SizeBytes")?;
        mount.tmpfs_mode = tmpfs.int("Mode")?;
    }
    Ok(mount)
}
