//! The parts of the Docker Engine API's responses that the picture reads. A missing or null field has its default value.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IgnoredAny, IntoDeserializer, Visitor};
use serde_json::Value;

/// Longer names and messages are truncated to this number of characters.
const MAX_TEXT_CHARS: usize = 300;

type Labels = BTreeMap<String, String>;

/// Converts a response to one of this module's types.
pub fn parse<T: DeserializeOwned>(response: &Value) -> serde_json::Result<T> {
    T::deserialize(Sanitized(response))
}

/// Reads a value with its text truncated, and without the nulls that Docker sends for empty lists.
struct Sanitized<'v>(&'v Value);

impl<'v> Deserializer<'v> for Sanitized<'v> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        match self.0 {
            Value::Object(fields) => {
                let present = fields.iter().filter(|(_, field)| !field.is_null());
                visitor.visit_map(MapDeserializer::new(present.map(|(name, field)| (name.as_str(), Self(field)))))
            }
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(items.iter().map(Self))),
            Value::String(text) if text.len() > MAX_TEXT_CHARS => visitor.visit_string(truncated(text)),
            Value::String(text) => visitor.visit_str(text),
            Value::Number(number) => number.deserialize_any(visitor),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Null => visitor.visit_unit(),
        }
    }

    fn deserialize_option<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_ignored_any<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'v>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier
    }
}

impl<'v> IntoDeserializer<'v, serde_json::Error> for Sanitized<'v> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Limits the length of text that comes from a lab.
pub fn truncated(text: &str) -> String {
    text.chars().take(MAX_TEXT_CHARS).collect()
}

/// Shortens an ID as Docker's tables do.
pub fn short_id(id: &str) -> String {
    id.chars().take(12).collect()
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
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct MemberSpec {
    pub availability: String,
    pub labels: Labels,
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
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ServiceSpec {
    pub name: String,
    pub mode: Mode,
    pub task_template: TaskSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Mode {
    pub global: Option<IgnoredAny>,
    pub global_job: Option<IgnoredAny>,
    pub replicated_job: Option<ReplicatedJob>,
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
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaskSpec {
    pub container_spec: ContainerSpec,
    pub force_update: u64,
    pub networks: Vec<NetworkTarget>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerSpec {
    pub image: String,
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub secrets: Vec<Reference>,
    pub configs: Vec<Reference>,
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
}

/// An entry of `GET /secrets` or `GET /configs`, without its data.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Stored {
    pub spec: Named,
}

/// The response to `GET /volumes`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Volumes {
    pub volumes: Vec<Named>,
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
    pub mounts: Vec<Named>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerPort {
    #[serde(rename = "Type")]
    pub protocol: String,
    pub public_port: u16,
    pub private_port: u16,
}

impl Task {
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
        self.labels.get("com.docker.swarm.task.id").unwrap_or(&self.id)
    }
}
