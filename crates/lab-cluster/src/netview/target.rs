//! Resolves a Docker network or container name to a network namespace.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use overlay_network::NetNamespace;
use overlay_network::inspect::View;
use serde_json::Value;

use super::TargetArgs;
use crate::engine::api::{self, ApiError};
use lab::suggestion;

/// The directory in which Docker bind-mounts (pins) network namespaces. Its files can be passed to `nsenter
/// --net=FILE`.
const NAMESPACES: &str = "/var/run/docker/netns";
/// The node's own Docker socket.
const SOCKET: &str = "/run/docker.sock";
const TIMEOUT: Duration = Duration::from_secs(5);
/// The number of characters of the network ID that appear in a namespace name such as `1-x2mdqjzxy6`.
const ID_IN_FILE: usize = 10;

/// An error from finding or reading a target.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    #[error(transparent)]
    Net(#[from] overlay_network::NetError),
    #[error("couldn't inspect the network: {0}")]
    InspectNetwork(ApiError),
    #[error("the {0} isn't set up on this node, because none of the node's tasks use it")]
    NoNamespace(String),
    #[error("the {0} has no namespace or bridge of its own, so there is nothing to show")]
    UnsupportedDriver(String),
    #[error("no network `{name}` on this node{suggestion}")]
    NoSuchNetwork { name: String, suggestion: String },
    /// Docker's own message, such as for an unknown container.
    #[error("{0}")]
    Refused(String),
    #[error("couldn't inspect the container: {0}")]
    InspectContainer(#[source] ApiError),
    #[error("container {0} isn't running, so it has no network")]
    NotRunning(String),
}

/// A network namespace, or one bridge network in the node's namespace.
pub struct Target {
    /// A description, such as `overlay network web`.
    pub title: String,
    /// The namespace's file, or `None` for the node's own namespace.
    pub file: Option<PathBuf>,
    /// Limits the view to this bridge and its ports.
    pub(super) bridge: Option<String>,
    /// The namespace files in Docker's `netns` directory, each with its network's name. Only set when the target is the
    /// node's own namespace.
    pub namespaces: Vec<(String, Option<String>)>,
}

impl Target {
    /// Resolves the target. The node's own namespace can be shown even if Docker isn't running.
    pub async fn find(what: &TargetArgs) -> Result<Self, TargetError> {
        if let Some(name) = &what.container {
            return container(name).await;
        }
        let Some(wanted) = &what.network else {
            return node_namespace().await;
        };
        let pinned = Path::new(NAMESPACES).join(wanted);
        if !wanted.contains('/') && pinned.exists() {
            let title = format!("namespace {wanted}");
            return Ok(Self { title, file: Some(pinned), bridge: None, namespaces: Vec::new() });
        }
        network(wanted).await
    }

    /// Reads the target's network configuration.
    pub async fn inspect(&self) -> Result<View, TargetError> {
        let namespace = match &self.file {
            None => NetNamespace::current(),
            Some(file) => NetNamespace::at(file),
        };
        let view = namespace?.inspect().await?;
        Ok(match &self.bridge {
            None => view,
            Some(bridge) => restrict_to_bridge(view, bridge),
        })
    }
}

/// Reduces a view to one bridge and its ports.
fn restrict_to_bridge(mut view: View, bridge: &str) -> View {
    view.links.retain(|link| link.name == bridge || link.master.as_deref() == Some(bridge));
    let link_names: Vec<String> = view.links.iter().map(|link| link.name.clone()).collect();
    view.routes.retain(|route| link_names.contains(&route.dev));
    view.neighbors.retain(|entry| link_names.contains(&entry.dev));
    view.forwarding.retain(|entry| link_names.contains(&entry.dev));
    // The node's firewall rules cover all bridges, so `netview` shows them only when no network is specified.
    view.tables.clear();
    view
}

async fn get(path: &str) -> Result<Value, ApiError> {
    api::get(Path::new(SOCKET), &lab::encode_query(path), TIMEOUT).await
}

async fn node_namespace() -> Result<Target, TargetError> {
    let host = nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let entries = std::fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    let mut files: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    files.sort();

    // If Docker doesn't respond, list the files without network names.
    let names = if files.is_empty() { BTreeMap::new() } else { networks().await.unwrap_or_default() };
    let namespaces = files.iter().map(|file| (file.clone(), network_of(file, &names))).collect();
    Ok(Target { title: format!("node {host}"), file: None, bridge: None, namespaces })
}

/// Returns the name of the network whose ID is abbreviated in the name of a namespace file.
fn network_of(file: &str, names: &BTreeMap<String, String>) -> Option<String> {
    let (_, short_id) = file.split_once('-')?;
    names.iter().find(|(id, _)| id.starts_with(short_id)).map(|(_, name)| name.clone())
}

/// Returns a map from network IDs to names. The names come from both the node's network list and its containers,
/// because a container can be attached to a network that is missing from that list.
async fn networks() -> Result<BTreeMap<String, String>, ApiError> {
    let listed = get("/networks").await?;
    let containers = get("/containers/json").await?;

    let mut names = BTreeMap::new();
    for network in listed.as_array().into_iter().flatten() {
        if let (Some(id), Some(name)) = (network["Id"].as_str(), network["Name"].as_str()) {
            names.insert(id.to_owned(), name.to_owned());
        }
    }
    for container in containers.as_array().into_iter().flatten() {
        for (name, network) in container["NetworkSettings"]["Networks"].as_object().into_iter().flatten() {
            if let Some(id) = network["NetworkID"].as_str().filter(|id| !id.is_empty()) {
                names.entry(id.to_owned()).or_insert_with(|| name.clone());
            }
        }
    }
    Ok(names)
}

/// Returns the namespace file of the overlay network with this ID.
fn pinned(id: &str) -> PathBuf {
    let short: String = id.chars().take(ID_IN_FILE).collect();
    Path::new(NAMESPACES).join(format!("1-{short}"))
}

async fn network(wanted: &str) -> Result<Target, TargetError> {
    let found = match get(&format!("/networks/{wanted}")).await {
        Ok(found) => found,
        Err(ApiError::Refused { status: 404, .. }) => return unlisted(wanted).await,
        Err(error) => return Err(TargetError::InspectNetwork(error)),
    };

    let id = found["Id"].as_str().unwrap_or_default();
    let name = found["Name"].as_str().unwrap_or(wanted);
    let driver = found["Driver"].as_str().unwrap_or_default();
    let title = format!("{driver} network {name}");

    match driver {
        "overlay" => {
            let file = pinned(id);
            if !file.exists() {
                return Err(TargetError::NoNamespace(title));
            }
            Ok(Target { title, file: Some(file), bridge: None, namespaces: Vec::new() })
        }
        "bridge" => {
            let bridge = match found["Options"]["com.docker.network.bridge.name"].as_str() {
                Some(configured) => configured.to_owned(),
                None if name == "bridge" => "docker0".to_owned(),
                None if name == "docker_gwbridge" => name.to_owned(),
                None => format!("br-{id:.12}"),
            };
            Ok(Target { title, file: None, bridge: Some(bridge), namespaces: Vec::new() })
        }
        _ => Err(TargetError::UnsupportedDriver(title)),
    }
}

/// Finds a network that has a namespace on this node but is missing from the node's network list.
async fn unlisted(wanted: &str) -> Result<Target, TargetError> {
    let names = networks().await.unwrap_or_default();
    let matched = names.iter().find(|(id, name)| *name == wanted || id.starts_with(wanted));
    match matched.map(|(id, name)| (pinned(id), name)).filter(|(file, _)| file.exists()) {
        Some((file, name)) => {
            let title = format!("overlay network {name}");
            Ok(Target { title, file: Some(file), bridge: None, namespaces: Vec::new() })
        }
        None => {
            let names: Vec<&str> = names.values().map(String::as_str).collect();
            Err(TargetError::NoSuchNetwork { name: wanted.to_owned(), suggestion: suggestion(wanted, &names) })
        }
    }
}

async fn container(wanted: &str) -> Result<Target, TargetError> {
    let found = get(&format!("/containers/{wanted}/json")).await.map_err(|error| match error {
        ApiError::Refused { message, .. } => TargetError::Refused(message),
        ApiError::Transport(_) => TargetError::InspectContainer(error),
    })?;

    let name = found["Name"].as_str().unwrap_or(wanted).trim_start_matches('/').to_owned();
    let pid = found["State"]["Pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 0);
    match pid.and_then(container_runtime::process) {
        Some(pid) => Ok(Target {
            title: format!("container {name}"),
            file: Some(PathBuf::from(format!("/proc/{pid}/ns/net"))),
            bridge: None,
            namespaces: Vec::new(),
        }),
        None => Err(TargetError::NotRunning(name)),
    }
}
