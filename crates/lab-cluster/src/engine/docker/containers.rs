//! Implements `swarmlab docker-containers DIR`, which supervises a lab that runs on the `docker` engine. It uses
//! `testcontainers` to create a nearly empty image, an internal network and one container per node.
//!
//! If this process dies, the containers exit and remove themselves. Only the network is left behind, and it is removed
//! when the next lab starts.

use std::collections::HashMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use futures_util::{TryStreamExt, future};
use sha2::{Digest, Sha256};
use testcontainers::bollard::models::{DeviceMapping, HostConfig, Ipam, IpamConfig, NetworkCreateRequest};
use testcontainers::bollard::query_parameters::{CreateImageOptionsBuilder, ListNetworksOptionsBuilder};
use testcontainers::bollard::{Docker, body_full};
use testcontainers::core::{Mount, client::docker_client_instance};
use testcontainers::runners::AsyncRunner;
use testcontainers::{ContainerAsync, GenericImage, ImageExt};
use tokio::runtime::Runtime;

use lab_sandbox::switch::{self, DOORS, Machines, PROGRAM, Parts};
use lab_sandbox::{SandboxError, SandboxSpec};

/// The interface that Docker gives a container on its only network.
const UPLINK: &str = "eth0";
/// The image's name. Its tag is a hash of its contents.
const IMAGE: &str = "swarmlab/machine";
/// The label on swarmlab's networks.
const LABEL: &str = "org.swarmlab.lab";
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
/// The device that is used to delay packets if the kernel has no netem.
const TAP: &str = "/dev/net/tun";

/// The entry point of `swarmlab docker-containers DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let (Some(dir), Ok(runtime)) = (args.first().map(PathBuf::from), runtime) else {
        eprintln!("swarmlab {} is an internal command; don't run it directly", super::MODE);
        return ExitCode::from(2);
    };
    let lab = format!("swarmlab-{}", dir.file_name().unwrap_or_default().to_string_lossy());
    let mut containers = Containers { runtime, dir: dir.clone(), lab, started: Vec::new() };
    switch::main(&dir, UPLINK, &mut containers)
}

struct Containers {
    runtime: Runtime,
    dir: PathBuf,
    /// The network's name and the prefix of the containers' names.
    lab: String,
    started: Vec<ContainerAsync<GenericImage>>,
}

impl Machines for Containers {
    fn start(&mut self, spec: &mut SandboxSpec, socket_dirs: &[(String, PathBuf)]) -> Result<(), SandboxError> {
        let mut parts = switch::parts(&self.dir)?;
        for (number, (outside, _)) in spec.binds.iter_mut().enumerate() {
            let target = Path::new(BIND_ROOT).join(number.to_string());
            parts.shown.push((std::mem::replace(outside, target.clone()), target));
        }
        let tag = self.runtime.block_on(prepare(&self.lab, &parts))?;
        let starts = socket_dirs.iter().map(|(node, dir)| machine(&self.lab, &tag, node, dir, &parts).start());
        for started in self.runtime.block_on(future::join_all(starts)) {
            self.started.push(started.map_err(|error| docker_error("start a container", &error))?);
        }
        Ok(())
    }

    fn remove(&mut self) {
        let started = std::mem::take(&mut self.started);
        self.runtime.block_on(async {
            // Ignore errors, because a container that has exited has already removed itself.
            future::join_all(started.into_iter().map(ContainerAsync::rm)).await;
            if let Ok(docker) = docker_client_instance().await {
                let _ = docker.remove_network(&self.lab).await;
            }
        });
    }
}

fn docker_error(what: &str, why: &dyn std::fmt::Display) -> SandboxError {
    SandboxError::Refused(format!("Docker failed to {what}: {why}"))
}

/// Imports the image if necessary, creates the network and returns the image's tag.
async fn prepare(lab: &str, parts: &Parts) -> Result<String, SandboxError> {
    let docker = docker_client_instance().await.map_err(|error| docker_error("respond", &error))?;
    let archive = image(parts).map_err(|error| docker_error("get the files for the node image", &error))?;
    let tag = format!("{:.12x}", Sha256::digest(&archive));
    if docker.inspect_image(&format!("{IMAGE}:{tag}")).await.is_err() {
        let options = CreateImageOptionsBuilder::default().from_src("-").repo(IMAGE).tag(&tag).build();
        let import = docker.create_image(Some(options), Some(body_full(archive.into())), None);
        import.try_collect::<Vec<_>>().await.map_err(|error| docker_error("import the node image", &error))?;
    }
    forget_networks(&docker).await;
    let network = NetworkCreateRequest {
        name: lab.to_owned(),
        // Make the network internal, so that nodes can reach only each other. The network's bridge gets no IP address,
        // so the nodes can't reach this machine either.
        internal: Some(true),
        options: Some(HashMap::from([("com.docker.network.bridge.inhibit_ipv4".to_owned(), "true".to_owned())])),
        ipam: Some(Ipam {
            config: Some(vec![IpamConfig {
                subnet: Some("10.77.0.0/24".into()),
                gateway: Some("10.77.0.1".into()),
                // The lab assigns the nodes' addresses itself, but Docker also gives each container an address. Limit
                // Docker to a separate range, so that the addresses don't collide.
                ip_range: Some("10.77.0.128/25".into()),
                ..IpamConfig::default()
            }]),
            ..Ipam::default()
        }),
        labels: Some(HashMap::from([(LABEL.to_owned(), lab.to_owned())])),
        ..NetworkCreateRequest::default()
    };
    docker.create_network(network).await.map_err(|error| {
        let why = error.to_string();
        // Docker has no error code for overlapping subnets, so check the message.
        if why.contains("overlaps") {
            return SandboxError::Refused(format!(
                "{why}: is another lab running on this Docker Engine? Only one lab can run at a time; run `docker network ls` to see the other lab's name"
            ));
        }
        docker_error("create a network", &why)
    })?;
    Ok(tag)
}

/// Removes the Docker networks left over from labs that were killed. Running labs are unaffected, because Docker
/// refuses to remove a network that is in use.
async fn forget_networks(docker: &Docker) {
    let filters = HashMap::from([("label", vec![LABEL])]);
    let options = ListNetworksOptionsBuilder::default().filters(&filters).build();
    for network in docker.list_networks(Some(options)).await.unwrap_or_default() {
        if let Some(name) = network.name {
            let _ = docker.remove_network(&name).await;
        }
    }
}

/// Builds the node image as a tar archive of empty directories and symlinks. All other files are bind-mounted into the
/// containers.
fn image(parts: &Parts) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    let header = |kind, mode| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(0);
        header
    };
    for folder in ["dev", "home", "machine", "mnt", "proc", "root", "run", "sys", "tmp", "var"] {
        archive.append_data(&mut header(tar::EntryType::Directory, 0o755), folder, std::io::empty())?;
    }
    let mut links = parts.links.clone();
    links.sort();
    for (name, target) in links {
        let name = name.strip_prefix("/").unwrap_or(&name);
        archive.append_link(&mut header(tar::EntryType::Symlink, 0o777), name, target)?;
    }
    archive.into_inner()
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
    (config.masked_paths, config.readonly_paths) = (Some(Vec::new()), Some(Vec::new()));
    if Path::new(TAP).exists() {
        let tap = || Some(TAP.to_owned());
        let device =
            DeviceMapping { path_on_host: tap(), path_in_container: tap(), cgroup_permissions: Some("rwm".into()) };
        config.devices = Some(vec![device]);
    }
}
