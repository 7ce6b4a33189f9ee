//! Nodes' machines as containers, by `testcontainers`: an image of nothing but names, a network without a way out, and a container
//! for each node. The keeper of such a lab, `swarmlab docker-containers DIR`.
//!
//! Whatever ends this process ends the containers, which remove themselves; only the network then stays until the next lab.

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
/// The image's name; its tag tells what is in it.
const IMAGE: &str = "swarmlab/machine";
/// Marks our networks.
const LABEL: &str = "org.swarmlab.lab";
/// Where a machine keeps its sandbox: in memory, as containers' own files cannot lie under others.
const STATE: &str = "/state";
/// Options of the file system there, with room for what the nodes' containers write.
const STATE_OPTIONS: &str = "exec,mode=755";
/// Where the lab's folders are shown.
const SHOWN: &str = "/shown";
/// What mounts and namespaces need, and what networks do. All else a container has anyway.
const CAPABILITIES: [&str; 2] = ["SYS_ADMIN", "NET_ADMIN"];
/// Else Docker forbids namespaces, and mounts of a /proc that shows all that is the container's own.
const UNCONFINED: [&str; 3] = ["seccomp=unconfined", "apparmor=unconfined", "label=disable"];
/// For delays of packets where the kernel has none.
const TAP: &str = "/dev/net/tun";

/// The mode `swarmlab docker-containers DIR`.
pub fn main(args: &[OsString]) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let (Some(dir), Ok(runtime)) = (args.first().map(PathBuf::from), runtime) else {
        eprintln!("swarmlab {} is started by swarmlab itself", super::MODE);
        return ExitCode::from(2);
    };
    let lab = format!("swarmlab-{}", dir.file_name().unwrap_or_default().to_string_lossy());
    let mut containers = Containers { runtime, dir: dir.clone(), lab, started: Vec::new() };
    switch::main(&dir, UPLINK, &mut containers)
}

struct Containers {
    runtime: Runtime,
    dir: PathBuf,
    /// Its network's name, and the beginning of its containers'.
    lab: String,
    started: Vec<ContainerAsync<GenericImage>>,
}

impl Machines for Containers {
    fn start(&mut self, spec: &mut SandboxSpec, doors: &[(String, PathBuf)]) -> Result<(), SandboxError> {
        let mut parts = switch::parts(&self.dir)?;
        for (number, (outside, _)) in spec.binds.iter_mut().enumerate() {
            let there = Path::new(SHOWN).join(number.to_string());
            parts.shown.push((std::mem::replace(outside, there.clone()), there));
        }
        let tag = self.runtime.block_on(prepare(&self.lab, &parts))?;
        let starts = doors.iter().map(|(node, doors)| machine(&self.lab, &tag, node, doors, &parts).start());
        for started in self.runtime.block_on(future::join_all(starts)) {
            self.started.push(started.map_err(|error| refused("start a container", &error))?);
        }
        Ok(())
    }

    fn remove(&mut self) {
        let started = std::mem::take(&mut self.started);
        self.runtime.block_on(async {
            // one that has ended has removed itself
            future::join_all(started.into_iter().map(ContainerAsync::rm)).await;
            if let Ok(docker) = docker_client_instance().await {
                let _ = docker.remove_network(&self.lab).await;
            }
        });
    }
}

fn refused(what: &str, why: &dyn std::fmt::Display) -> SandboxError {
    SandboxError::Refused(format!("Docker did not {what}: {why}"))
}

/// Makes sure of the image and makes the network; the image's tag.
async fn prepare(lab: &str, parts: &Parts) -> Result<String, SandboxError> {
    let docker = docker_client_instance().await.map_err(|error| refused("answer", &error))?;
    let archive = image(parts).map_err(|error| refused("get an image", &error))?;
    let tag = format!("{:.12x}", Sha256::digest(&archive));
    if docker.inspect_image(&format!("{IMAGE}:{tag}")).await.is_err() {
        let options = CreateImageOptionsBuilder::default().from_src("-").repo(IMAGE).tag(&tag).build();
        let made = docker.create_image(Some(options), Some(body_full(archive.into())), None);
        made.try_collect::<Vec<_>>().await.map_err(|error| refused("take the image of a node", &error))?;
    }
    forget_networks(&docker).await;
    let network = NetworkCreateRequest {
        name: lab.to_owned(),
        // nodes reach each other and nothing else: not this machine either, which so gets no address there
        internal: Some(true),
        options: Some(HashMap::from([("com.docker.network.bridge.inhibit_ipv4".to_owned(), "true".to_owned())])),
        ipam: Some(Ipam {
            config: Some(vec![IpamConfig {
                subnet: Some("10.77.0.0/24".into()),
                gateway: Some("10.77.0.1".into()),
                // containers' own addresses, which none uses, away from those of the nodes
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
        if why.contains("overlaps") {
            return SandboxError::Refused(format!(
                "{why}: does another lab run on this Docker? There can be one at a time; `docker network ls` shows whose it is"
            ));
        }
        refused("make a network", &why)
    })?;
    Ok(tag)
}

/// Removes what labs left that were killed. Docker keeps networks that are in use.
async fn forget_networks(docker: &Docker) {
    let ours = HashMap::from([("label", vec![LABEL])]);
    let options = ListNetworksOptionsBuilder::default().filters(&ours).build();
    for network in docker.list_networks(Some(options)).await.unwrap_or_default() {
        if let Some(name) = network.name {
            let _ = docker.remove_network(&name).await;
        }
    }
}

/// An archive of empty folders and links, over which a container is shown the rest.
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

/// The container that is a node's machine.
fn machine(
    lab: &str,
    tag: &str,
    node: &str,
    doors: &Path,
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
        .with_mount(Mount::bind_mount(path(doors), DOORS))
        .with_host_config_modifier(open_up);
    for capability in CAPABILITIES {
        request = request.with_cap_add(capability);
    }
    for option in UNCONFINED {
        request = request.with_security_opt(option);
    }
    for (here, there) in &parts.shown {
        let mount = Mount::bind_mount(path(here), path(there));
        request = request.with_mount(mount.with_access_mode(testcontainers::core::AccessMode::ReadOnly));
    }
    request
}

/// What testcontainers has no words for.
fn open_up(config: &mut HostConfig) {
    // whoever ends it, it leaves nothing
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
