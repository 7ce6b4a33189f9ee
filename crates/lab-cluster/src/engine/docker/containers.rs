//! Implements `swarmlab docker-containers DIR`, which supervises a lab that runs on the `docker` engine. It uses
//! `testcontainers` to create one container per node.
//!
//! If this process dies, the containers exit and remove themselves. Only the network is left behind, and it is removed
//! when the next lab starts.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use futures_util::future;
use testcontainers::bollard::models::{DeviceMapping, HostConfig};
use testcontainers::core::{Mount, client::docker_client_instance};
use testcontainers::runners::AsyncRunner;
use testcontainers::{ContainerAsync, GenericImage, ImageExt};
use tokio::runtime::Runtime;

use super::objects::{self, DISKS_LABEL, IMAGE, docker_error};
use lab_sandbox::switch::{self, DOORS, Machines, PROGRAM, Parts};
use lab_sandbox::{SandboxError, SandboxSpec, container_disks, state};

/// The interface that Docker gives a container on its only network.
const UPLINK: &str = "eth0";
/// How long the cleanup waits for Docker, which may be shutting down.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);
/// The disk directory inside the container of a persistent lab's node. Other clusters have their disks in [`STATE`].
const DISKS: &str = "/disks";
/// The path of the state directory inside a node's container. A tmpfs is mounted there, because the node needs overlay
/// mounts and those can't be created on the container's own file system.
const STATE: &str = "/state";
/// The mount options of the tmpfs at [`STATE`].
const STATE_OPTIONS: &str = "exec,mode=755";
/// The mount point of the lab's directories in a container.
const BIND_ROOT: &str = "/shown";
/// The capabilities that mounts, namespaces and networking need, beyond Docker's defaults.
const CAPABILITIES: [&str; 2] = ["SYS_ADMIN", "NET_ADMIN"];
/// The security options that disable Docker's default profiles, which forbid creating namespaces and mounting `/proc`.
const UNCONFINED: [&str; 3] = ["seccomp=unconfined", "apparmor=unconfined", "label=disable"];
/// The device that encrypted overlay networks need.
const TAP: &str = "/dev/net/tun";

/// The entry point of `swarmlab docker-containers DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let (Some(dir), Ok(runtime)) = (args.first().map(PathBuf::from), runtime) else {
        eprintln!("swarmlab {} is an internal command; don't run it directly", super::MODE);
        return ExitCode::from(2);
    };
    let lab = format!("swarmlab-{}", dir.file_name().unwrap_or_default().to_string_lossy());
    let mut containers = Containers { runtime, dir: dir.clone(), disk_dir: dir.clone(), lab, started: Vec::new() };
    switch::main(&dir, UPLINK, &mut containers)
}

struct Containers {
    runtime: Runtime,
    dir: PathBuf,
    /// The lab's disk directory on this machine.
    disk_dir: PathBuf,
    /// The network's name and the prefix of the containers' names.
    lab: String,
    started: Vec<ContainerAsync<GenericImage>>,
}

impl Machines for Containers {
    fn start(&mut self, spec: &mut SandboxSpec, socket_dirs: &[(String, PathBuf)]) -> Result<(), SandboxError> {
        let mut parts = switch::parts(&self.dir)?;
        route_binds_through_container(spec, &mut parts);

        // The cache's files have this user's IDs, which the nodes don't share, so the nodes get copies of the layers.
        spec.image_layers = None;
        self.disk_dir = spec.disks.take().unwrap_or_else(|| self.dir.clone());

        let tag = self.runtime.block_on(self.prepare(&parts))?;
        if spec.persistent {
            container_disks::mark(&self.disk_dir)?;
            spec.disks = Some(DISKS.into());
        }

        let mut starts = Vec::new();
        for (node, socket_dir) in socket_dirs {
            let mut request = machine(&self.lab, &tag, node, socket_dir, &parts);
            request = request.with_label(DISKS_LABEL, self.disk_dir.to_string_lossy());
            if spec.persistent {
                request = self.disk_mounts(node).into_iter().fold(request, ImageExt::with_mount);
            }
            starts.push(request.start());
        }

        // Keep every container that did start, because one can only be dropped inside the runtime.
        let mut result = Ok(());
        for started in self.runtime.block_on(future::join_all(starts)) {
            match started {
                Ok(container) => self.started.push(container),
                Err(error) => result = Err(docker_error("start a container", &error)),
            }
        }
        result
    }

    fn remove(&mut self) {
        // Dropping a handle would ask Docker to remove the container again, without a time limit.
        std::mem::forget(std::mem::take(&mut self.started));

        let clean_up = async {
            let Ok(docker) = docker_client_instance().await else { return };
            objects::remove_containers(&docker, &self.disk_dir).await;
            let _ = docker.remove_network(&self.lab).await;
        };
        let _ = self.runtime.block_on(async { tokio::time::timeout(CLEANUP_TIMEOUT, clean_up).await });
    }
}

/// The lab's directories reach a node in two steps: Docker mounts them in its container, and the sandbox mounts
/// them from there.
fn route_binds_through_container(spec: &mut SandboxSpec, parts: &mut Parts) {
    for (number, (source, _)) in spec.binds.iter_mut().enumerate() {
        let in_container = Path::new(BIND_ROOT).join(number.to_string());
        let on_host = std::mem::replace(source, in_container.clone());
        parts.shown.push((on_host, in_container));
    }
}

impl Containers {
    /// Removes what an earlier boot has left, creates the image and the network, and returns the image's tag.
    async fn prepare(&self, parts: &Parts) -> Result<String, SandboxError> {
        let docker = docker_client_instance().await.map_err(|error| docker_error("respond", &error))?;
        objects::remove_containers(&docker, &self.disk_dir).await;
        objects::forget_networks(&docker).await;

        objects::create_network(&docker, &self.lab).await?;
        objects::import_image(&docker, parts).await
    }

    /// Returns the mounts that give a node's container its own disks, and no other node's.
    fn disk_mounts(&self, node: &str) -> [Mount; 3] {
        state::DISKS.map(|disk| {
            let source = state::node_dir(&self.disk_dir, node).join(disk);
            let target = state::node_dir(Path::new(DISKS), node).join(disk);
            Mount::bind_mount(source.to_string_lossy(), target.to_string_lossy())
        })
    }
}

/// Describes the Docker container that one node runs in.
fn machine(
    lab: &str,
    tag: &str,
    node: &str,
    socket_dir: &Path,
    parts: &Parts,
) -> testcontainers::ContainerRequest<GenericImage> {
    let path = |path: &Path| path.to_string_lossy().into_owned();
    let mut request = GenericImage::new(IMAGE, tag)
        .with_entrypoint(PROGRAM)
        .with_cmd(["sandbox-init", "machine", DOORS])
        .with_container_name(format!("{lab}-{node}"))
        .with_hostname(node)
        .with_network(lab)
        .with_env_var("SWARMLAB_STATE_DIR", STATE)
        .with_mount(Mount::bind_mount(path(socket_dir), DOORS))
        .with_host_config_modifier(configure_host);

    for capability in CAPABILITIES {
        request = request.with_cap_add(capability);
    }
    for option in UNCONFINED {
        request = request.with_security_opt(option);
    }
    for (source, target) in &parts.shown {
        let mount = Mount::bind_mount(path(source), path(target));
        request = request.with_mount(mount.with_access_mode(testcontainers::core::AccessMode::ReadOnly));
    }
    request
}

/// Sets the options that `testcontainers` has no methods for.
fn configure_host(config: &mut HostConfig) {
    // Have Docker remove the container no matter how it exits, so that nothing is left behind.
    config.auto_remove = Some(true);
    config.tmpfs = Some(HashMap::from([(STATE.to_owned(), STATE_OPTIONS.to_owned())]));
    config.masked_paths = Some(Vec::new());
    config.readonly_paths = Some(Vec::new());
    if Path::new(TAP).exists() {
        let tap = || Some(TAP.to_owned());
        let device =
            DeviceMapping { path_on_host: tap(), path_in_container: tap(), cgroup_permissions: Some("rwm".into()) };
        config.devices = Some(vec![device]);
    }
}
