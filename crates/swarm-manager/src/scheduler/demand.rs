//! Resource accounting: what a task needs from a node, and what the node has left.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::*;

/// The resources that one task needs. Tasks with the same spec share this value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Demand {
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// The number of units needed of each generic resource kind.
    pub generic: Vec<(String, i64)>,
    /// The ports that the task publishes in host mode.
    pub host_ports: Vec<(PortProtocol, u16)>,
}

impl Demand {
    pub fn of(spec: &TaskSpec, endpoint: Option<&ServiceEndpoint>) -> Self {
        let reserved = spec.resources.as_ref().and_then(|resources| resources.reservations.as_ref());
        let ports = endpoint.map_or(&[][..], |endpoint| &endpoint.ports);

        let mut generic: BTreeMap<String, i64> = BTreeMap::new();
        for resource in reserved.into_iter().flat_map(|r| &r.generic) {
            let count = match resource {
                GenericResource::Discrete { value, .. } => *value,
                GenericResource::Named { .. } => 1,
            };
            let sum = generic.entry(resource.kind().to_owned()).or_default();
            *sum = sum.saturating_add(count);
        }

        Self {
            nano_cpus: reserved.map_or(0, |r| r.nano_cpus),
            memory_bytes: reserved.map_or(0, |r| r.memory_bytes),
            generic: generic.into_iter().collect(),
            host_ports: ports
                .iter()
                .filter(|port| port.publish_mode == PublishMode::Host && port.published_port != 0)
                .map(|port| (port.protocol, port.published_port))
                .collect(),
        }
    }
}

/// The total resources used by a node's tasks.
#[derive(Debug, Clone, Default)]
pub(super) struct Usage {
    nano_cpus: i64,
    memory_bytes: i64,
    /// The number of units in use for each kind of discrete (counted) generic resource. Named resources are tracked in
    /// `named`.
    discrete: BTreeMap<String, i64>,
    named: BTreeMap<String, BTreeSet<String>>,
    host_ports: BTreeMap<(PortProtocol, u16), u32>,
}

impl Usage {
    pub fn add(&mut self, demand: &Demand, claimed: &[GenericResource]) {
        self.nano_cpus = self.nano_cpus.saturating_add(demand.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_add(demand.memory_bytes);
        for port in &demand.host_ports {
            *self.host_ports.entry(*port).or_default() += 1;
        }

        for resource in claimed {
            match resource {
                GenericResource::Discrete { kind, value } => {
                    let sum = self.discrete.entry(kind.clone()).or_default();
                    *sum = sum.saturating_add(*value);
                }
                GenericResource::Named { kind, value } => {
                    self.named.entry(kind.clone()).or_default().insert(value.clone());
                }
            }
        }
    }

    pub fn subtract(&mut self, demand: &Demand, claimed: &[GenericResource]) {
        self.nano_cpus = self.nano_cpus.saturating_sub(demand.nano_cpus);
        self.memory_bytes = self.memory_bytes.saturating_sub(demand.memory_bytes);
        for port in &demand.host_ports {
            if let Some(count) = self.host_ports.get_mut(port) {
                *count -= 1;
                if *count == 0 {
                    self.host_ports.remove(port);
                }
            }
        }

        for resource in claimed {
            match resource {
                GenericResource::Discrete { kind, value } => {
                    if let Some(sum) = self.discrete.get_mut(kind) {
                        *sum = sum.saturating_sub(*value);
                    }
                }
                GenericResource::Named { kind, value } => {
                    if let Some(names) = self.named.get_mut(kind) {
                        names.remove(value);
                    }
                }
            }
        }
    }

    /// Returns whether a node with `offered` resources has room for `demand`.
    pub fn has_room(&self, offered: Option<&Resources>, demand: &Demand) -> bool {
        if demand.nano_cpus == 0 && demand.memory_bytes == 0 && demand.generic.is_empty() {
            return true;
        }
        let Some(offered) = offered else { return false };
        demand.nano_cpus <= offered.nano_cpus.saturating_sub(self.nano_cpus)
            && demand.memory_bytes <= offered.memory_bytes.saturating_sub(self.memory_bytes)
            && demand.generic.iter().all(|(kind, count)| self.left(offered, kind) >= *count)
    }

    /// Returns whether all of the host-mode ports in `demand` are free on the node.
    pub fn ports_free(&self, demand: &Demand) -> bool {
        demand.host_ports.iter().all(|port| !self.host_ports.contains_key(port))
    }

    fn left(&self, offered: &Resources, kind: &str) -> i64 {
        let taken = self.named.get(kind);
        let mut left = -self.discrete.get(kind).copied().unwrap_or(0);
        for resource in offered.generic.iter().filter(|r| r.kind() == kind) {
            match resource {
                GenericResource::Discrete { value, .. } => left = left.saturating_add(*value),
                GenericResource::Named { value, .. } => left += i64::from(taken.is_none_or(|t| !t.contains(value))),
            }
        }
        left
    }

    /// Chooses the generic resources for a task. The caller must have checked that there is room.
    pub fn claim(&self, offered: Option<&Resources>, demand: &Demand) -> Vec<GenericResource> {
        let mut claimed = Vec::new();
        for (kind, count) in &demand.generic {
            // Take free named resources first, and the rest as a discrete amount.
            let mut remaining = *count;
            let taken = self.named.get(kind);
            let is_taken = |name: &String| taken.is_some_and(|taken| taken.contains(name));
            let offered_of_kind = offered.into_iter().flat_map(|offered| &offered.generic).filter(|r| r.kind() == kind);
            for resource in offered_of_kind {
                let GenericResource::Named { value: name, .. } = resource else { continue };
                if remaining > 0 && !is_taken(name) {
                    claimed.push(resource.clone());
                    remaining -= 1;
                }
            }

            if remaining > 0 {
                claimed.push(GenericResource::Discrete { kind: kind.clone(), value: remaining });
            }
        }
        claimed
    }
}
