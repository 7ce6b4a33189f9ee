//! Checkpoints let a node boot from a copy of a running node's disk and keep the same tasks in the same containers.
//! Without a checkpoint, the node would recover as it does from a power failure.
//!
//! A checkpoint is a directory in the state directory. It holds the tasks' secret and config files, which otherwise
//! exist only in memory, so it's meant for clusters without real secrets. A daemon that finds a checkpoint restarts the
//! previously running containers before its agent can report them as failed. The containers' processes start over.

use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use container_runtime::{ContainerId, HealthStatus, State, Status};

use super::{EngineTasks, files};

/// The name of the checkpoint directory within the state directory.
pub const CHECKPOINT: &str = "checkpoint";

/// Writes a checkpoint. The calling process must be in the daemon's mount namespace.
pub fn write(state_dir: &Path) -> io::Result<()> {
    let checkpoint = state_dir.join(CHECKPOINT);
    fs::DirBuilder::new().mode(0o700).recursive(true).create(&checkpoint)?;
    match files::folder(state_dir) {
        Some(files) if files.exists() => copy_into(&files, &checkpoint),
        _ => Ok(()),
    }
}

/// Restarts the containers that were running at the checkpoint, and deletes the checkpoint. When the container runtime
/// is opened, it finds those containers' processes gone and marks the containers as exited. They can therefore be
/// recognized by an exit time at or after `opened`.
pub async fn restore(tasks: &EngineTasks, state_dir: &Path, opened: SystemTime) -> io::Result<()> {
    let checkpoint = state_dir.join(CHECKPOINT);
    if let Some(files) = &tasks.files {
        copy_into(&checkpoint, files)?;
    }
    fs::remove_dir_all(&checkpoint)?;

    let opened = i64::try_from(opened.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos()).unwrap_or(i64::MAX);
    let all = tasks.engine.runtime().list().into_iter();
    let interrupted =
        all.filter(|container| container.state.status == Status::Exited && container.state.finished_at >= Some(opened));
    let restarts = interrupted.map(|container| restart(tasks, container.id, container.healthcheck.is_some()));
    futures_util::future::join_all(restarts).await;
    Ok(())
}

async fn restart(tasks: &EngineTasks, id: ContainerId, has_health_check: bool) {
    let started = tasks.engine.start(&id).await.and_then(|_| tasks.engine.runtime().watch(&id));
    let Ok(mut state) = started.inspect_err(|error| tracing::warn!(container = %id, "restart failed: {error}")) else {
        return;
    };

    let networking = tasks.networking().clone();
    // Add the container to the load balancer here. The agent won't do it, because it already considers the task
    // running.
    tokio::spawn(async move {
        let is_healthy = |state: &State| state.health.as_ref().is_some_and(|now| now.status == HealthStatus::Healthy);
        if state.wait_for(|state| !has_health_check || is_healthy(state)).await.is_ok() {
            networking.serve(id.as_str(), true).await;
        }
    });
}

/// Copies directories and regular files with their owners and modes.
fn copy_into(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let target = to.join(entry.file_name());
        if metadata.is_dir() {
            copy_into(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
        }
        std::os::unix::fs::chown(&target, Some(metadata.uid()), Some(metadata.gid()))?;
        fs::set_permissions(&target, metadata.permissions())?;
    }
    Ok(())
}
