//! Creates and removes what a lab needs in Docker besides its nodes: a nearly empty image and an internal network. Also
//! removes a lab's containers, which it finds by label, so that this works after a crash too.

use std::collections::HashMap;
use std::path::Path;

use futures_util::{StreamExt, TryStreamExt, future};
use sha2::{Digest, Sha256};
use testcontainers::bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use testcontainers::bollard::query_parameters::{
    CreateImageOptionsBuilder, InspectImageOptions, ListContainersOptionsBuilder, ListNetworksOptionsBuilder,
    RemoveContainerOptionsBuilder, WaitContainerOptionsBuilder,
};
use testcontainers::bollard::{Docker, body_full, errors::Error};

use lab_sandbox::SandboxError;
use lab_sandbox::switch::Parts;

/// The image's name. Its tag is a hash of its contents.
pub const IMAGE: &str = "swarmlab/machine";
/// The label on swarmlab's networks.
const LABEL: &str = "org.swarmlab.lab";
/// The label on a lab's containers. Its value is the lab's disk directory, which no two running labs share.
pub const DISKS_LABEL: &str = "org.swarmlab.disks";

/// Returns the error for a request that Docker failed.
pub fn docker_error(what: &str, why: &dyn std::fmt::Display) -> SandboxError {
    SandboxError::Refused(format!("Docker failed to {what}: {why}"))
}

/// Imports the image if necessary, and returns its tag.
pub async fn import_image(docker: &Docker, parts: &Parts) -> Result<String, SandboxError> {
    let archive = image(parts).map_err(|error| docker_error("get the files for the node image", &error))?;
    let tag = format!("{:.12}", hex::encode(Sha256::digest(&archive)));
    if docker.inspect_image(&format!("{IMAGE}:{tag}"), None::<InspectImageOptions>).await.is_err() {
        let options = CreateImageOptionsBuilder::default().from_src("-").repo(IMAGE).tag(&tag).build();
        let import = docker.create_image(Some(options), Some(body_full(archive.into())), None);
        import.try_collect::<Vec<_>>().await.map_err(|error| docker_error("import the node image", &error))?;
    }
    Ok(tag)
}

/// Creates the network that connects the nodes.
pub async fn create_network(docker: &Docker, lab: &str) -> Result<(), SandboxError> {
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
    Ok(())
}

/// Removes the containers of the lab with this disk directory, and waits until they are gone. The caller must hold
/// the directory's lock. If this fails, the lab's next boot tries again.
pub async fn remove_containers(docker: &Docker, disk_dir: &Path) {
    let filters = HashMap::from([("label", vec![format!("{DISKS_LABEL}={}", disk_dir.display())])]);
    let options = ListContainersOptionsBuilder::default().all(true).filters(&filters).build();
    let containers = docker.list_containers(Some(options)).await.unwrap_or_default();

    let ids = containers.iter().filter_map(|container| container.id.as_deref());
    future::join_all(ids.map(|id| remove_container(docker, id))).await;
}

async fn remove_container(docker: &Docker, id: &str) {
    let force = RemoveContainerOptionsBuilder::default().force(true).build();
    let removed = docker.remove_container(id, Some(force)).await;

    // A conflict means that the container has exited, and Docker is already removing it.
    if matches!(removed, Err(Error::DockerResponseServerError { status_code: 409, .. })) {
        let until_removed = WaitContainerOptionsBuilder::default().condition("removed").build();
        docker.wait_container(id, Some(until_removed)).next().await;
    }
}

/// Removes the Docker networks left over from labs that were killed. Running labs are unaffected, because Docker
/// refuses to remove a network that is in use.
pub async fn forget_networks(docker: &Docker) {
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
        let name = name.trim_prefix("/");
        archive.append_link(&mut header(tar::EntryType::Symlink, 0o777), name, target)?;
    }
    archive.into_inner()
}
