//! The state that the engine stores for a container, in addition to what the container runtime stores.

use container_runtime::{Healthcheck, Inspect};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_types::{Driver, Mount, SwarmAttachment};

use super::attachment::{Attachment, Endpoint, Published};
use super::ports::DesiredPorts;
use super::request::RestartPolicy;

/// The engine's persistent state for a container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The restart policy.
    pub restart: RestartPolicy,
    /// Whether to remove the container when it exits.
    pub auto_remove: bool,
    /// The network mode: `bridge`, `host`, `none`, `container:<id>`, or a network's name or ID.
    pub network: String,
    /// The requested networks, in interface order. This is `None` in records from earlier versions of swarmlab, where
    /// the `network` field names the only network.
    pub attachments: Option<Vec<Attachment>>,
    /// The ports to publish or expose.
    pub ports: DesiredPorts,
    /// The container's endpoints while it is running.
    pub endpoints: Vec<Endpoint>,
    /// The container's published ports while it is running.
    pub published: Vec<Published>,
    /// The `Config` object from the API request, plus the image's defaults. Fields that were never set are absent.
    pub config_json: Value,
    /// The `HostConfig` object from the API request.
    pub host_json: Value,
    /// Log driver and its options.
    pub log: Driver,
    /// The requested mounts.
    pub asked_mounts: Vec<Mount>,
    /// The resolved mounts, including the image's volumes.
    pub mounts: Vec<MountPoint>,
    /// The names of the container's anonymous volumes.
    pub anonymous: Vec<String>,
    /// How many times the restart policy has restarted the container.
    pub restart_count: u64,
    /// Whether a user stopped the container.
    pub stopped_by_user: bool,
    /// The ID of the swarm task that the container runs, if any.
    pub task: Option<String>,
    /// The container's attachments to swarm networks.
    pub swarm: Vec<SwarmAttachment>,
    /// For a standalone container, the IDs of the placeholder tasks that reserve its addresses on swarm networks. The
    /// managers create one such task per network.
    pub swarm_attachments: Vec<String>,
}

impl Default for Record {
    fn default() -> Self {
        Self {
            restart: RestartPolicy::No,
            auto_remove: false,
            network: "bridge".into(),
            attachments: None,
            ports: DesiredPorts::default(),
            endpoints: Vec::new(),
            published: Vec::new(),
            config_json: json!({}),
            host_json: json!({}),
            log: Driver::default(),
            asked_mounts: Vec::new(),
            mounts: Vec::new(),
            anonymous: Vec::new(),
            restart_count: 0,
            stopped_by_user: false,
            task: None,
            swarm: Vec::new(),
            swarm_attachments: Vec::new(),
        }
    }
}

/// A mount of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MountPoint {
    /// The mount type: `bind`, `volume` or `tmpfs`.
    pub kind: String,
    /// The volume's name, if this is a volume mount.
    pub name: String,
    /// The path on the node.
    pub source: String,
    /// The path inside the container.
    pub target: String,
    /// Whether the mount is read-only.
    pub read_only: bool,
    /// The options in the short `-v` syntax, such as `ro`.
    pub mode: String,
}

impl Record {
    /// Returns the container's effective settings, including the image's defaults, with the field names that the Docker
    /// API and image configurations use.
    pub fn settings(&self, inspect: &Inspect) -> Value {
        let config = &inspect.config;
        let mut settings = json!({
            "Image": config.image, "Entrypoint": config.entrypoint, "Cmd": config.cmd, "Tty": config.tty,
            "OpenStdin": config.open_stdin, "StopSignal": config.stop_signal,
            "Healthcheck": config.healthcheck.as_ref().map(health),
        });
        for (key, value) in self.config_json.as_object().into_iter().flatten() {
            settings[key] = value.clone();
        }
        let hostname = config.hostname.clone().unwrap_or_else(|| inspect.id.short().to_owned());
        settings["Hostname"] = json!(hostname);

        settings["Env"] = json!(environment(inspect));
        settings["User"] = json!(inspect.user);
        let has_default_dir = inspect.working_dir == "/" && config.working_dir.is_none();
        settings["WorkingDir"] = json!(if has_default_dir { "" } else { &inspect.working_dir });
        settings["Labels"] = json!(inspect.labels);
        settings
    }

    /// Returns the log driver's options, as given in the API request if there was one.
    pub fn log_options(&self) -> Value {
        match &self.host_json["LogConfig"]["Config"] {
            Value::Null => json!(self.log.options),
            given => given.clone(),
        }
    }

    /// Returns the container's requested networks. The list is empty if it shares another container's network.
    pub fn attachments(&self) -> Vec<Attachment> {
        match &self.attachments {
            Some(attachments) => attachments.clone(),
            None if self.network.starts_with("container:") => Vec::new(),
            None => vec![Attachment::to(&self.network)],
        }
    }
}

/// Lists the variables from the client, including those without a value, and then the image's remaining variables.
fn environment(inspect: &Inspect) -> Vec<&String> {
    let name_of = |variable: &String| variable.split('=').next().unwrap_or_default().to_owned();
    let from_client = &inspect.config.env;
    let client_names: Vec<String> = from_client.iter().map(name_of).collect();
    let from_image = inspect.env.iter().filter(|variable| !client_names.contains(&name_of(variable)));
    from_client.iter().chain(from_image).collect()
}

/// Serializes a health check in the image configuration format. Unset fields are omitted, so that their defaults apply.
fn health(from: &Healthcheck) -> Value {
    let mut shown = json!({"Test": from.test});
    for (key, time) in [
        ("Interval", from.interval),
        ("Timeout", from.timeout),
        ("StartPeriod", from.start_period),
        ("StartInterval", from.start_interval),
    ] {
        if let Some(time) = time {
            shown[key] = json!(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
    }
    if let Some(retries) = from.retries {
        shown["Retries"] = json!(retries);
    }
    shown
}
