//! The filters that decide which nodes can run a task, and the error message for a task that no node can run.

use swarm_types::*;

use super::demand::Demand;
use super::node_set::NodeInfo;
use crate::constraint::{self, Constraint};

/// The node filters, in evaluation order. The first one that rejects a node is reported as the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Filter {
    Ready,
    Resources,
    Plugins,
    Constraints,
    Platforms,
    HostPorts,
    MaxReplicas,
    Capacity,
}

const FILTERS: usize = 8;

/// The requirements that a group of identical tasks places on a node.
#[derive(Debug)]
pub(super) struct Requirements {
    pub service: ServiceId,
    pub demand: Demand,
    constraints: Vec<Constraint>,
    platforms: Vec<Platform>,
    /// The required plugins as (kind, name) pairs.
    plugins: Vec<(&'static str, String)>,
    log_plugin: Option<String>,
    max_replicas: u64,
}

impl Requirements {
    pub fn new(
        service: ServiceId,
        spec: &TaskSpec,
        endpoint: Option<&ServiceEndpoint>,
        network_drivers: &[String],
    ) -> Self {
        let volume_plugins =
            spec.container.mounts.iter().filter_map(volume_plugin).map(|name| ("Volume", name.clone()));
        let network_plugins =
            network_drivers.iter().filter(|name| !is_builtin_network(name)).map(|name| ("Network", name.clone()));
        let log_driver = spec.log_driver.as_ref().map(|driver| driver.name.clone());
        let placement = spec.placement.as_ref();

        Self {
            service,
            demand: Demand::of(spec, endpoint),
            // The control API has already rejected constraints that don't parse.
            constraints: placement.and_then(|p| constraint::parse_all(&p.constraints).ok()).unwrap_or_default(),
            platforms: placement.map(|p| p.platforms.clone()).unwrap_or_default(),
            plugins: volume_plugins.chain(network_plugins).collect(),
            log_plugin: log_driver.filter(|name| !name.is_empty() && name != "none"),
            max_replicas: placement.map_or(0, |p| p.max_replicas),
        }
    }

    /// Checks a node, returning the first filter that rejects it.
    pub fn check(&self, info: &NodeInfo) -> Result<(), Filter> {
        let node = info.node.as_ref();
        if !is_ready(node) {
            return Err(Filter::Ready);
        }
        if !info.usage.has_room(info.offered(), &self.demand) {
            return Err(Filter::Resources);
        }
        if !self.has_plugins(node) {
            return Err(Filter::Plugins);
        }
        if !constraint::all_match(&self.constraints, node) {
            return Err(Filter::Constraints);
        }
        if !self.has_platform(node) {
            return Err(Filter::Platforms);
        }
        if !info.usage.ports_free(&self.demand) {
            return Err(Filter::HostPorts);
        }
        if self.max_replicas != 0 && u64::from(info.tasks_of(self.service)) >= self.max_replicas {
            return Err(Filter::MaxReplicas);
        }
        if info.is_full_for(self.service) {
            return Err(Filter::Capacity);
        }
        Ok(())
    }

    /// Returns whether a node that passed `check` has room for another task. This reruns only the filters that depend
    /// on which tasks are already on the node.
    pub fn still_fits(&self, info: &NodeInfo) -> bool {
        info.usage.has_room(info.offered(), &self.demand)
            && !info.is_full_for(self.service)
            && info.usage.ports_free(&self.demand)
            && (self.max_replicas == 0 || u64::from(info.tasks_of(self.service)) < self.max_replicas)
    }

    fn has_plugins(&self, node: &Node) -> bool {
        if self.plugins.is_empty() && self.log_plugin.is_none() {
            return true;
        }
        // Don't reject a node that hasn't reported its plugins yet.
        let Some(description) = &node.description else { return true };

        let reports_log_plugins = description.plugins.iter().any(|(kind, _)| kind == "Log");
        self.plugins.iter().all(|(kind, name)| has_plugin(description, kind, name))
            && self.log_plugin.as_ref().is_none_or(|name| !reports_log_plugins || has_plugin(description, "Log", name))
    }

    fn has_platform(&self, node: &Node) -> bool {
        if self.platforms.is_empty() {
            return true;
        }
        let Some(description) = &node.description else { return true };
        self.platforms.iter().any(|platform| {
            (platform.os.is_empty() || platform.os == description.os)
                && (platform.architecture.is_empty()
                    || architecture(&platform.architecture) == architecture(&description.architecture))
        })
    }
}

fn has_plugin(node: &NodeDescription, wanted_kind: &str, wanted: &str) -> bool {
    let mut names = node.plugins.iter().filter(|(kind, _)| kind == wanted_kind).map(|(_, name)| name);
    names.any(|name| name == wanted || name.strip_suffix(":latest") == Some(wanted))
}

/// Returns the name of the volume plugin that a mount needs, if any.
fn volume_plugin(mount: &Mount) -> Option<&String> {
    let name = &mount.volume_driver.as_ref()?.name;
    let is_builtin = name.is_empty() || name == "local";
    if mount.kind == MountKind::Volume && !is_builtin { Some(name) } else { None }
}

/// Returns whether a node accepts new tasks.
pub(super) fn is_ready(node: &Node) -> bool {
    node.status.state == NodeState::Ready && node.spec.availability == NodeAvailability::Active
}

/// Returns whether every node supports this network driver.
fn is_builtin_network(driver: &str) -> bool {
    matches!(driver, "" | "overlay" | "bridge" | "host" | "null")
}

/// Converts the kernel's name for a CPU architecture to Go's name for it, such as `x86_64` to `amd64`.
fn architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The number of nodes that each filter rejected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Rejections {
    counts: [usize; FILTERS],
}

impl Rejections {
    pub fn count(&mut self, filter: Filter) {
        self.counts[filter as usize] += 1;
    }

    /// Formats the reasons why nodes were rejected, most frequent first, as SwarmKit does.
    pub fn explain(&self) -> String {
        let order = [
            Filter::Ready,
            Filter::Resources,
            Filter::Plugins,
            Filter::Constraints,
            Filter::Platforms,
            Filter::HostPorts,
            Filter::MaxReplicas,
            Filter::Capacity,
        ];

        let mut reasons: Vec<(usize, Filter)> = order.into_iter().map(|f| (self.counts[f as usize], f)).collect();
        reasons.retain(|(count, _)| *count > 0);
        reasons.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
        let texts: Vec<String> = reasons.into_iter().map(|(count, filter)| filter.explain(count)).collect();
        texts.join("; ")
    }
}

impl Filter {
    fn explain(self, nodes: usize) -> String {
        let on_nodes = |what: &str| match nodes {
            1 => format!("{what} on 1 node"),
            _ => format!("{what} on {nodes} nodes"),
        };
        match self {
            Self::Ready if nodes == 1 => "1 node not available for new tasks".to_owned(),
            Self::Ready => format!("{nodes} nodes not available for new tasks"),
            Self::Resources => on_nodes("insufficient resources"),
            Self::Plugins => on_nodes("missing plugin"),
            Self::Constraints => on_nodes("scheduling constraints not satisfied"),
            Self::Platforms => on_nodes("unsupported platform"),
            Self::HostPorts => on_nodes("host-mode port already in use"),
            Self::MaxReplicas => "max replicas per node limit exceed".to_owned(),
            Self::Capacity => on_nodes("swarmlab's container limit reached"),
        }
    }
}
