//! The swarm section of `docker info`, and the object counts for metrics.

use swarm_manager::manager::NO_LEADER;
use swarm_types::{NodeState, TaskState};

use super::{Core, LocalNodeState, SwarmCounts, SwarmInfo, messages};

impl Core {
    pub(super) fn info(&self) -> SwarmInfo {
        if self.locked.is_some() {
            let error = messages::locked().message;
            return SwarmInfo { state: LocalNodeState::Locked, error, ..SwarmInfo::default() };
        }
        if let Some(error) = self.broken.clone() {
            return SwarmInfo { state: LocalNodeState::Error, error, ..SwarmInfo::default() };
        }
        let Some(active) = &self.active else {
            let state = if self.joining.is_some() { LocalNodeState::Pending } else { LocalNodeState::Inactive };
            return SwarmInfo { state, ..SwarmInfo::default() };
        };

        let state = if active.error.is_some() {
            LocalNodeState::Error
        } else if active.facts.is_some() || active.managing.is_some() {
            LocalNodeState::Active
        } else {
            LocalNodeState::Pending
        };
        let mut info = SwarmInfo {
            state,
            error: active.error.clone().unwrap_or_default(),
            node_id: Some(active.identity.node),
            node_addr: active.identity.advertise_addr.ip().to_string(),
            remote_managers: active.identity.managers.clone(),
            ..SwarmInfo::default()
        };

        if let Some(managing) = &active.managing {
            let store = managing.manager.store();
            info.remote_managers = managing.managers();
            // A manager without a leader is still a manager. The missing leader is reported in `error`.
            info.control_available = true;
            // A manager that has just been elected can't serve requests yet either.
            if active.route(0).is_err() && info.error.is_empty() {
                info.error = NO_LEADER.to_owned();
            }
            info.nodes = store.nodes().len() as u64;
            info.managers = managing.manager.members().len() as u64;
            info.cluster = store.cluster().cloned();
        }
        info
    }

    /// Counts the swarm's objects. Returns `None` unless a manager is running.
    pub(super) fn counts(&self) -> Option<SwarmCounts> {
        let manager = &self.active.as_ref()?.managing.as_ref()?.manager;
        let store = manager.store();
        let mut counts = SwarmCounts {
            leads: manager.is_leader(),
            nodes: NodeState::ALL.into_iter().map(|state| (state, 0)).collect(),
            tasks: TaskState::ALL.into_iter().map(|state| (state, 0)).collect(),
            services: store.services().len() as u64,
            networks: store.networks().len() as u64,
            secrets: store.secrets().len() as u64,
            configs: store.configs().len() as u64,
        };

        for node in store.nodes().iter() {
            *counts.nodes.entry(node.status.state).or_default() += 1;
        }
        for task in store.tasks().iter() {
            *counts.tasks.entry(task.status.state).or_default() += 1;
        }
        Some(counts)
    }
}
