//! The kinds of swarm object and their properties, with their keys in `lab.toml` and their labels in messages.

/// The kind of swarm object that a check is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Service,
    Swarm,
    Node,
    Stack,
    Network,
    Secret,
    Config,
}

impl ObjectKind {
    /// Each kind with its name in `lab.toml`.
    pub(crate) const ALL: [(&str, Self); 7] = [
        ("service", Self::Service),
        ("swarm", Self::Swarm),
        ("node", Self::Node),
        ("stack", Self::Stack),
        ("network", Self::Network),
        ("secret", Self::Secret),
        ("config", Self::Config),
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }

    pub(crate) fn properties(self) -> &'static [Property] {
        match self {
            Self::Service => SERVICE,
            Self::Swarm => SWARM,
            Self::Node => NODE,
            Self::Stack => STACK,
            Self::Network => NETWORK,
            Self::Secret => SECRET,
            Self::Config => CONFIG,
        }
    }
}

/// One property of an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Property {
    /// Its key in `expect`.
    pub(crate) key: &'static str,
    /// Its label in messages.
    pub(crate) label: &'static str,
    /// The command that shows this property, with `{}` for the object's name. `None` if the object's usual `inspect`
    /// command shows it.
    pub(crate) inspect_command: Option<&'static str>,
    /// Whether only a request can change it, and has done so by the time it's answered.
    pub(crate) is_declared: bool,
}

impl Property {
    /// Marks a property that can change while the swarm works. That includes anything about nodes, which report their names
    /// after they have joined.
    const fn observed(self) -> Self {
        Self { is_declared: false, ..self }
    }
}

const fn spec(key: &'static str, label: &'static str) -> Property {
    Property { key, label, inspect_command: None, is_declared: true }
}

const fn shown_by(inspect_command: &'static str, key: &'static str, label: &'static str) -> Property {
    Property { key, label, inspect_command: Some(inspect_command), is_declared: true }
}

const TASKS: &str = "docker service ps --no-trunc {}";
const FULL_SPEC: &str = "docker service inspect {}";
const SERVICES: &str = "docker service ls";

const SERVICE: &[Property] = &[
    spec("image", "image"),
    spec("command", "command"),
    spec("mode", "mode"),
    spec("replicas", "replicas"),
    shown_by(TASKS, "running", "running tasks").observed(),
    shown_by(TASKS, "keeps_running", "tasks that keep running").observed(),
    shown_by(TASKS, "outdated", "running tasks that still have earlier settings").observed(),
    shown_by(TASKS, "nodes", "nodes with a running task").observed(),
    shown_by(TASKS, "running_images", "images of the running tasks").observed(),
    shown_by(TASKS, "running_commands", "commands of the running tasks").observed(),
    shown_by(TASKS, "tasks", "tasks created so far").observed(),
    shown_by(TASKS, "completed", "completed tasks").observed(),
    shown_by(TASKS, "completed_on", "nodes with a completed task").observed(),
    spec("allowed_nodes", "nodes that the service may run on").observed(),
    spec("allows_new_worker", "may run on a newly joined worker"),
    spec("allows_new_manager", "may run on a newly joined manager"),
    spec("constraints", "constraints"),
    spec("placed_by", "node attributes used in constraints"),
    spec("spread", "spread by"),
    spec("max_per_node", "limit of replicas per node"),
    spec("networks", "networks"),
    spec("unencrypted_networks", "unencrypted networks"),
    spec("open_networks", "networks with a route to the outside"),
    spec("peers", "services that share a network with it"),
    shown_by(FULL_SPEC, "aliases", "network aliases"),
    spec("ports", "ports in the routing mesh"),
    spec("host_ports", "ports in host mode"),
    spec("published", "published ports").observed(),
    spec("endpoint_mode", "endpoint mode"),
    spec("mounts", "mounts"),
    shown_by(FULL_SPEC, "read_only", "read-only root file system"),
    spec("secrets", "secrets"),
    spec("secret_files", "secrets and their files"),
    shown_by(FULL_SPEC, "secret_modes", "secret files and their modes"),
    spec("configs", "configs"),
    spec("config_files", "configs and their files"),
    spec("env", "environment"),
    spec("labels", "labels"),
    spec("sysctls", "sysctls"),
    shown_by("docker stack ls", "stack", "stack"),
    shown_by(FULL_SPEC, "restart", "restart condition"),
    shown_by(FULL_SPEC, "stop_grace_period", "stop grace period in seconds"),
    spec("reserved_cpus", "reserved CPUs"),
    spec("reserved_memory", "reserved memory in MiB"),
    spec("cpu_limit", "CPU limit"),
    spec("memory_limit", "memory limit in MiB"),
    spec("update_order", "update order"),
    spec("update_failure_action", "action when an update fails"),
    spec("update_parallelism", "tasks updated at a time"),
    spec("update_max_failure_ratio", "maximum failure ratio"),
    spec("health_check", "health check").observed(),
    spec("bad_release", "an unhealthy release").observed(),
    spec("rollback_order", "rollback order"),
    spec("update_state", "state of the last update").observed(),
    shown_by(FULL_SPEC, "updated", "updated since it was created"),
];

const SWARM: &[Property] = &[
    spec("nodes", "nodes").observed(),
    spec("managers", "managers").observed(),
    spec("workers", "workers").observed(),
    spec("ready_nodes", "nodes that are ready").observed(),
    spec("down_nodes", "nodes that are down").observed(),
    spec("active_nodes", "active nodes").observed(),
    spec("drained_nodes", "drained nodes").observed(),
    spec("reachable_managers", "reachable managers").observed(),
    spec("leader", "leader").observed(),
    spec("fault_tolerance", "manager failures that the swarm can tolerate").observed(),
    shown_by(SERVICES, "services", "services"),
    shown_by("docker stack ls", "stacks", "stacks"),
    shown_by("docker network ls", "networks", "overlay networks").observed(),
    shown_by("docker secret ls", "secrets", "secrets"),
    shown_by("docker config ls", "configs", "configs"),
    shown_by("docker info", "certificate_days", "certificate validity in days"),
    shown_by("docker info", "autolock", "autolock"),
];

const NODE: &[Property] = &[
    shown_by("docker node ls", "role", "role").observed(),
    spec("state", "state").observed(),
    spec("availability", "availability").observed(),
    spec("labels", "labels").observed(),
    shown_by("docker node ps {}", "services", "services running on it").observed(),
];

const STACK: &[Property] =
    &[spec("services", "services"), shown_by("docker network ls", "networks", "networks").observed()];

const NETWORK: &[Property] = &[
    spec("services", "services attached to it"),
    spec("driver", "driver"),
    spec("encrypted", "encrypted"),
    spec("internal", "internal"),
    spec("attachable", "attachable"),
];

const SECRET: &[Property] = &[shown_by(SERVICES, "services", "services that use it"), spec("labels", "labels")];

const CONFIG: &[Property] =
    &[shown_by(SERVICES, "services", "services that use it"), spec("labels", "labels"), spec("text", "text")];
