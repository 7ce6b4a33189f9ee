//! The parts of the Docker Engine API's responses that swarmlab reads. A missing or null field has its default value.
#![allow(missing_docs, reason = "most fields are named as in Docker's API, and the others have a comment")]

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

type Labels = BTreeMap<String, String>;

/// The response to `GET /info`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Info {
    pub swarm: Membership,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Membership {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub local_node_state: String,
    /// Whether the daemon acts as a manager.
    pub control_available: bool,
    pub remote_managers: Option<Vec<Peer>>,
}

/// A manager, as another node knows it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Peer {
    /// Its `IP:PORT`.
    pub addr: String,
}

/// The response to `GET /swarm`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmSettings {
    #[serde(rename = "ID")]
    pub id: String,
    pub join_tokens: JoinTokens,
    pub spec: SwarmSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JoinTokens {
    pub worker: String,
    pub manager: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmSpec {
    pub encryption_config: EncryptionConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EncryptionConfig {
    pub auto_lock_managers: bool,
}

/// The response to `GET /swarm/unlockkey`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UnlockKey {
    pub unlock_key: String,
}

/// An entry of `GET /nodes`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Member {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: MemberSpec,
    pub description: Description,
    pub status: Status,
    pub manager_status: Option<ManagerStatus>,
    pub created_at: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MemberSpec {
    pub availability: String,
    pub labels: Labels,
    pub role: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Description {
    pub hostname: String,
    pub engine: Engine,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Engine {
    pub labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ManagerStatus {
    pub leader: bool,
    pub reachability: String,
}

/// The status of a node, a task or an update.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Status {
    pub state: String,
    pub message: String,
    pub err: String,
    pub timestamp: String,
}

/// An entry of `GET /services?status=true`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub created_at: String,
    pub spec: ServiceSpec,
    pub endpoint: Endpoint,
    pub update_status: Status,
    pub service_status: Counts,
    pub previous_spec: Option<ServiceSpec>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSpec {
    pub name: String,
    pub mode: Mode,
    pub task_template: TaskSpec,
    pub endpoint_spec: Endpoint,
    pub update_config: UpdateConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UpdateConfig {
    pub order: String,
    pub failure_action: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Mode {
    pub global: Option<IgnoredAny>,
    pub global_job: Option<IgnoredAny>,
    pub replicated_job: Option<ReplicatedJob>,
    pub replicated: Replicated,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Replicated {
    pub replicas: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ReplicatedJob {
    pub total_completions: usize,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Counts {
    pub desired_tasks: usize,
    pub completed_tasks: usize,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Endpoint {
    pub ports: Vec<ServicePort>,
    #[serde(rename = "VirtualIPs")]
    pub virtual_ips: Vec<VirtualIp>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct VirtualIp {
    #[serde(rename = "NetworkID")]
    pub network: String,
    pub addr: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServicePort {
    pub protocol: String,
    pub published_port: u16,
    pub target_port: u16,
    pub publish_mode: String,
}

/// An entry of `GET /tasks`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Task {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "ServiceID")]
    pub service: String,
    #[serde(rename = "NodeID")]
    pub node: String,
    pub slot: u64,
    pub created_at: String,
    pub desired_state: String,
    pub status: Status,
    pub spec: TaskSpec,
    pub networks_attachments: Vec<Attachment>,
    /// A hash of the whole spec, including what [`TaskSpec`] leaves out.
    #[serde(skip)]
    pub spec_digest: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaskSpec {
    pub container_spec: ContainerSpec,
    pub force_update: u64,
    pub networks: Vec<NetworkTarget>,
    pub placement: Placement,
    pub resources: Resources,
    pub restart_policy: RestartPolicy,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Placement {
    pub constraints: Vec<String>,
    pub max_replicas: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Resources {
    pub reservations: Reservations,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Reservations {
    pub memory_bytes: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RestartPolicy {
    /// In nanoseconds.
    pub delay: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerSpec {
    pub image: String,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub secrets: Vec<Reference>,
    pub configs: Vec<Reference>,
    pub mounts: Vec<Mount>,
    pub healthcheck: Healthcheck,
}

/// A mount of a service or a container.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Mount {
    /// The name of a container's volume.
    pub name: String,
    pub source: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Healthcheck {
    pub test: Vec<String>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Reference {
    #[serde(rename = "SecretName", alias = "ConfigName")]
    pub name: String,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkTarget {
    pub target: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Attachment {
    pub addresses: Vec<String>,
    pub network: Stored,
}

/// An entry of `GET /networks`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Network {
    pub id: String,
    pub name: String,
    pub scope: String,
    pub ingress: bool,
    pub internal: bool,
    pub options: Labels,
    pub driver: String,
    /// The other nodes, if the node that answered is part of this overlay network.
    pub peers: Option<Vec<IgnoredAny>>,
    /// What that node has learned by gossip. Only a verbose response has it.
    pub services: BTreeMap<String, KnownService>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct KnownService {
    pub tasks: Vec<KnownTask>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct KnownTask {
    pub name: String,
    #[serde(rename = "EndpointIP")]
    pub address: String,
}

/// An entry of `GET /secrets` or `GET /configs`, without its data.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Stored {
    pub spec: Named,
    #[serde(rename = "ID")]
    pub id: String,
}

/// The response to `GET /volumes`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Volumes {
    pub volumes: Vec<Volume>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Volume {
    pub name: String,
    pub created_at: String,
}

/// An entry of `GET /images/json`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Image {
    pub id: String,
    pub repo_tags: Vec<String>,
    pub repo_digests: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Named {
    pub name: String,
}

/// An entry of `GET /containers/json`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Container {
    pub id: String,
    pub names: Vec<String>,
    pub image: String,
    pub labels: Labels,
    pub ports: Vec<ContainerPort>,
    pub mounts: Vec<Mount>,
    pub state: String,
    pub status: String,
    pub network_settings: NetworkSettings,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NetworkSettings {
    /// By the network's name.
    pub networks: BTreeMap<String, ContainerEndpoint>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerEndpoint {
    #[serde(rename = "NetworkID")]
    pub network: String,
    #[serde(rename = "IPAddress")]
    pub address: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerPort {
    #[serde(rename = "Type")]
    pub protocol: String,
    pub public_port: u16,
    pub private_port: u16,
}

impl Member {
    /// Returns the node's host name.
    pub fn name(&self) -> &str {
        &self.description.hostname
    }

    pub fn is_ready(&self) -> bool {
        self.status.state == "ready"
    }
}

impl Status {
    /// Returns when a task reached its state.
    pub fn since(&self) -> Option<Timestamp> {
        self.timestamp.parse().ok()
    }
}

impl Task {
    /// Returns whether the task's container runs, as far as the managers know.
    pub fn is_running(&self) -> bool {
        self.status.state == "running"
    }

    /// Returns whether the task's container has exited, or will never start.
    pub fn has_ended(&self) -> bool {
        matches!(&*self.status.state, "complete" | "shutdown" | "failed" | "rejected" | "orphaned" | "remove")
    }
}

impl Container {
    /// Returns the name, such as `web.2.ID` for a task's container.
    pub fn name(&self) -> &str {
        self.names.first().map_or("", |name| name.trim_start_matches('/'))
    }

    /// Returns the name of the container's service, if it belongs to one.
    pub fn service(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.service.name").map(String::as_str)
    }

    /// Returns the ID of the container's task, or its own if it has no task.
    pub fn task_id(&self) -> &str {
        self.task().unwrap_or(&self.id)
    }

    /// Returns the ID of the container's task, if it belongs to one.
    pub fn task(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.task.id").map(String::as_str)
    }
}
