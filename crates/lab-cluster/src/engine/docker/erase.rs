//! Deletes a discarded lab's disks with a container, and removes what the lab has left in Docker.

use std::collections::HashMap;
use std::path::Path;

use futures_util::TryStreamExt;
use testcontainers::bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use testcontainers::bollard::query_parameters::RemoveImageOptions;
use testcontainers::bollard::{API_DEFAULT_VERSION, Docker, errors::Error};

use super::objects::{self, DISKS_LABEL, IMAGE, docker_error};
use lab_sandbox::SandboxError;
use lab_sandbox::switch::{self, PROGRAM, Parts};

/// How long Docker may take to respond, in seconds.
const TIMEOUT: u64 = 120;
/// The mount point of the disk directory in the container.
const DISKS: &str = "/mnt";

/// Deletes the nodes' disks in `disk_dir`, using the Docker Engine at `host`.
pub fn run(host: &str, disk_dir: &Path) -> Result<(), SandboxError> {
    let io_error = |source| SandboxError::Io { what: "prepare a container".into(), source };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(io_error)?;
    let scratch = tempfile::tempdir().map_err(io_error)?;
    let parts = switch::parts(scratch.path())?;

    runtime.block_on(async {
        let docker = connect(host).await.map_err(|error| docker_error("respond", &error))?;
        let image = format!("{IMAGE}:{}", objects::import_image(&docker, &parts).await?);
        let erased = run_to_completion(&docker, container(&image, disk_dir, &parts)).await;

        objects::remove_containers(&docker, disk_dir).await;
        objects::forget_networks(&docker).await;
        // Docker refuses this while another lab uses the image.
        let _ = docker.remove_image(&image, None::<RemoveImageOptions>, None).await;

        erased.map_err(|error| docker_error("run the container that deletes them", &error))
    })
}

/// Connects with an API version that the engine serves. Docker refuses a client that is newer than itself.
async fn connect(host: &str) -> Result<Docker, Error> {
    Docker::connect_with_unix(host, TIMEOUT, API_DEFAULT_VERSION)?.negotiate_version().await
}

/// Runs a container. An exit code other than 0 is an error.
async fn run_to_completion(docker: &Docker, container: ContainerCreateBody) -> Result<(), Error> {
    let id = docker.create_container(None, container).await?.id;
    docker.start_container(&id, None).await?;
    docker.wait_container(&id, None).try_collect::<Vec<_>>().await?;
    Ok(())
}

/// Describes a container without a network that can write only to `disk_dir`.
fn container(image: &str, disk_dir: &Path, parts: &Parts) -> ContainerCreateBody {
    let programs = parts.shown.iter().map(|(source, target)| Mount { read_only: Some(true), ..bind(source, target) });
    let host_config = HostConfig {
        mounts: Some(programs.chain([bind(disk_dir, Path::new(DISKS))]).collect()),
        network_mode: Some("none".into()),
        // SELinux would keep the container out of the user's home directory.
        security_opt: Some(vec!["label=disable".into()]),
        ..HostConfig::default()
    };

    ContainerCreateBody {
        image: Some(image.to_owned()),
        cmd: Some([PROGRAM, "sandbox-init", "remove", &format!("{DISKS}/nodes")].map(str::to_owned).into()),
        labels: Some(HashMap::from([(DISKS_LABEL.to_owned(), disk_dir.display().to_string())])),
        host_config: Some(host_config),
        ..ContainerCreateBody::default()
    }
}

fn bind(source: &Path, target: &Path) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.display().to_string()),
        target: Some(target.display().to_string()),
        ..Mount::default()
    }
}
