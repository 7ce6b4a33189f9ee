//! One machine in the simulated swarm: its agent, its manager (if any), its disks and its containers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_agent::{Agent, Config, Input};
use swarm_manager::consensus::ConsensusError;
use swarm_manager::manager::{Manager, ManagerConfig};
use swarm_types::*;

use crate::credentials::Credentials;
use crate::disk::{AgentDisk, ManagerDisk};
use crate::runtime::Runtime;

/// The network assignments that a node received from the managers. They survive process restarts.
#[derive(Debug, Default)]
pub(crate) struct NetworkAssignments {
    pub networks: BTreeMap<NetworkId, Arc<Network>>,
    pub attachments: BTreeMap<NetworkId, NetworkAttachment>,
    /// Incremented on every change.
    pub changes: u64,
}

/// One of a host's processes. If both time out at the same instant, the agent goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Process {
    Agent,
    Manager,
}

pub(crate) struct Host {
    pub node: NodeId,
    pub addr: String,
    /// The agent process, or `None` while the host is down.
    pub agent: Option<Agent>,
    pub manager: Option<Manager>,
    pub disk: AgentDisk,
    pub manager_disk: Option<(ManagerConfig, ManagerDisk)>,
    /// Identifies the Raft group that the manager's on-disk state belongs to. Each `--force-new-cluster` starts a new
    /// group with a new number.
    pub group: u64,
    pub runtime: Runtime,
    /// A counter that increases whenever the host's processes start or are killed. It keeps events that were meant for
    /// an earlier process from reaching a later process.
    pub incarnation: u64,
    /// Incremented on every power failure.
    pub boots: u64,
    /// A counter that increases with every new manager process. It keeps the new process from being notified about an
    /// earlier process's disk writes.
    pub manager_generation: u64,
    /// The agent's current connection, as (connection number, index of the manager's host).
    pub connection: Option<(u64, usize)>,
    /// Identifies the agent's connection if that connection has lost a message. No further messages arrive on such a
    /// connection, and the agent eventually times out.
    pub severed: Option<u64>,
    /// The latest arrival time per connection and direction, used to deliver messages in order.
    pub arrival: BTreeMap<(u64, bool), Timestamp>,
    /// The known managers, as stored on the agent's disk.
    pub managers: Vec<ManagerPeer>,
    /// The role in the node's certificate.
    pub role: NodeRole,
    /// The role assigned in the latest session message.
    pub assigned_role: NodeRole,
    /// The Raft ID assigned in the latest session message.
    pub assigned_raft_id: Option<u64>,
    /// The networks most recently assigned to the agent.
    pub networks: BTreeSet<NetworkId>,
    /// The node's own addresses from the latest session message.
    pub attachments: BTreeMap<NetworkId, NetworkAttachment>,
    /// The network assignments stored on disk.
    pub facts: NetworkAssignments,
    /// The Lamport time of the newest network key received.
    pub newest_key: u64,
    /// The node's certificate and the root CA that the node trusts.
    pub credentials: Credentials,
    /// The issuer that the node's certificate should have, according to the latest session message.
    pub expected_issuer: Option<Vec<u8>>,
    /// The unlock key that encrypts the manager's disk.
    pub lock: Option<SecretBytes>,
    /// How far the host's clock is ahead of the simulation's clock, in nanoseconds.
    pub clock: i64,
    /// Whether the host has left the swarm and hasn't rejoined yet.
    pub out: bool,
}

impl Host {
    pub fn new(number: usize, seed: u64) -> Self {
        Self {
            node: node_id(number),
            addr: format!("10.77.0.{}", 11 + number),
            agent: None,
            manager: None,
            disk: AgentDisk::default(),
            manager_disk: None,
            group: 0,
            runtime: Runtime::new(seed),
            incarnation: 0,
            boots: 0,
            manager_generation: 0,
            connection: None,
            severed: None,
            arrival: BTreeMap::new(),
            managers: Vec::new(),
            role: NodeRole::Worker,
            assigned_role: NodeRole::Worker,
            assigned_raft_id: None,
            networks: BTreeSet::new(),
            attachments: BTreeMap::new(),
            facts: NetworkAssignments::default(),
            newest_key: 0,
            credentials: Credentials::default(),
            expected_issuer: None,
            lock: None,
            clock: 0,
            out: false,
        }
    }

    /// Returns whether this connection from the agent to host `to` still delivers messages.
    pub fn is_connected(&self, connection: u64, to: usize) -> bool {
        self.connection == Some((connection, to)) && self.severed != Some(connection)
    }

    /// Returns whether the host needs an unlock key to start.
    pub fn is_locked(&self) -> bool {
        self.is_manager() && self.lock.is_some()
    }

    /// Returns whether the host is a member of the Raft group, or was a member when it went down.
    pub fn is_manager(&self) -> bool {
        self.manager_disk.is_some()
    }

    /// Returns the store of the host's manager, if that is running.
    pub fn store(&self) -> Option<&swarm_manager::store::Store> {
        self.manager.as_ref().map(Manager::store)
    }

    /// Returns the Raft ID on the host's disk.
    pub fn raft_id(&self) -> Option<u64> {
        self.manager_disk.as_ref().map(|(config, _)| config.raft_id)
    }

    /// Returns whether the node's certificate lacks the role or issuer from the latest session message.
    pub fn needs_new_certificate(&self) -> bool {
        self.role != self.assigned_role
            || self.expected_issuer.as_ref().is_some_and(|issuer| *issuer != self.credentials.issuer)
    }

    /// Returns whether the node has a manager's certificate but no valid Raft ID.
    pub fn needs_raft_id(&self) -> bool {
        self.role == NodeRole::Manager && (!self.is_manager() || self.has_stale_raft_id())
    }

    /// Sets the role with which the node joins the swarm.
    pub fn join_as(&mut self, role: NodeRole) {
        self.role = role;
        self.assigned_role = role;
        self.out = false;
    }

    /// Returns whether the Raft ID on this manager's disk is outdated: the cluster has a different Raft ID for the
    /// manager, or none at all. This happens if the manager was demoted and promoted again while it was down.
    pub fn has_stale_raft_id(&self) -> bool {
        self.manager_disk.as_ref().is_some_and(|(config, _)| self.assigned_raft_id != Some(config.raft_id))
    }

    /// Erases the host's swarm state, including its identity.
    pub fn forget_swarm(&mut self) {
        self.kill();
        self.lose_disk();
        self.manager_disk = None;
        self.role = NodeRole::Worker;
        self.assigned_role = NodeRole::Worker;
        self.out = true;
    }

    /// Erases the agent's state and all containers.
    pub fn lose_disk(&mut self) {
        self.disk.lose_all();
        self.runtime.lose_all();
        self.facts = NetworkAssignments { changes: self.facts.changes + 1, ..NetworkAssignments::default() };
    }

    /// Records the networks assigned to the agent.
    pub fn set_networks(&mut self, networks: &[Arc<Network>]) {
        self.networks = networks.iter().map(|network| network.id).collect();
        let known = networks.iter().map(|network| (network.id, Arc::clone(network))).collect();
        if self.facts.networks != known {
            self.facts.networks = known;
            self.facts.changes += 1;
        }
    }

    /// Records the node's own addresses.
    pub fn set_attachments(&mut self, attachments: &BTreeMap<NetworkId, NetworkAttachment>) {
        if self.facts.attachments != *attachments {
            self.facts.attachments.clone_from(attachments);
            self.facts.changes += 1;
        }
        self.attachments.clone_from(attachments);
    }

    /// Converts simulation time to the time on the host's clock.
    pub fn time(&self, now: Timestamp) -> Timestamp {
        Timestamp::from_nanos(now.as_nanos() + self.clock)
    }

    /// Moves the host's clock ahead of simulation time.
    pub fn advance_clock(&mut self, time: std::time::Duration) {
        self.clock = Timestamp::from_nanos(self.clock).plus(time).as_nanos();
    }

    /// Returns the earliest timeout of the host's processes, in simulation time.
    pub fn timeout(&self) -> Option<(Timestamp, Process)> {
        let manager = self.manager.as_ref().map(|manager| (manager.poll_timeout(), Process::Manager));
        let agent = self.agent.as_ref().and_then(|agent| agent.poll_timeout()).map(|at| (at, Process::Agent));
        let (at, process) = manager.into_iter().chain(agent).min()?;
        Some((Timestamp::from_nanos(at.as_nanos() - self.clock), process))
    }

    pub fn peer(&self) -> ManagerPeer {
        ManagerPeer { node_id: self.node, addr: self.manager_addr() }
    }

    pub fn manager_addr(&self) -> String {
        format!("{}:2377", self.addr)
    }

    pub fn is_up(&self) -> bool {
        self.agent.is_some()
    }

    /// Starts the agent and, if there is one, the manager from their state on disk.
    pub fn start(&mut self, now: Timestamp, seed: u64) -> Result<(), HostError> {
        self.incarnation += 1;
        self.connection = None;
        let mut agent = Agent::new(Config { description: self.description(), managers: self.managers.clone(), seed });
        agent.handle(now, Input::Restored(self.disk.read()));
        self.agent = Some(agent);
        if let Some((config, _)) = &mut self.manager_disk {
            config.seed = seed;
        }
        self.start_manager(now)
    }

    /// Starts the manager if the host has manager state on disk.
    pub fn start_manager(&mut self, now: Timestamp) -> Result<(), HostError> {
        if let Some((config, disk)) = &mut self.manager_disk {
            self.manager_generation += 1;
            let manager = Manager::new(now, config.clone(), disk.read());
            self.manager = Some(manager.map_err(|source| HostError::Manager { addr: self.addr.clone(), source })?);
        }
        Ok(())
    }

    /// Kills the processes. Disks and containers are unaffected.
    pub fn kill(&mut self) {
        self.incarnation += 1;
        self.agent = None;
        self.manager = None;
        self.connection = None;
        self.networks.clear();
        self.attachments.clear();
        self.runtime.agent_killed();
    }

    /// Simulates a power failure.
    pub fn power_failure(&mut self, random: &mut IdSource) {
        self.kill();
        self.disk.power_failure(random);
        if let Some((_, disk)) = &mut self.manager_disk {
            disk.power_failure(random);
        }
        self.boots += 1;
        self.runtime.power_failure();
    }

    pub fn description(&self) -> NodeDescription {
        NodeDescription {
            hostname: format!("host-{}", self.addr),
            engine_labels: [("zone".to_owned(), format!("zone{}", self.node.bits() % 2))].into_iter().collect(),
            os: "linux".to_owned(),
            architecture: "x86_64".to_owned(),
            resources: Resources { nano_cpus: 4_000_000_000, memory_bytes: 8 << 30, ..Resources::default() },
            tls: NodeTlsInfo { cert_issuer_public_key: self.credentials.issuer.clone(), ..NodeTlsInfo::default() },
            ..NodeDescription::default()
        }
    }
}

pub(crate) fn node_id(number: usize) -> NodeId {
    // Like real node IDs, the simulated IDs look random and aren't ordered by host number.
    Id::from_bits(u128::from(IdSource::from_seed(number as u64 + 1).next_u64()) << 40 | number as u128)
}

/// The reason that a host can't start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HostError {
    #[error("the manager on {addr} failed to start: {source}")]
    Manager { addr: String, source: ConsensusError },
}
