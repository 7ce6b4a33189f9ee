//! Creates the initial swarm.

use std::collections::BTreeMap;

use swarm_manager::ca::{DIGEST_DIGITS, SECRET_DIGITS, format_token};
use swarm_manager::manager::{Manager, ManagerConfig, RequestId};
use swarm_manager::store::StoreAction;
use swarm_types::*;

use crate::credentials::Credentials;
use crate::disk::ManagerDisk;
use crate::host::node_id;
use crate::world::error::SimError;
use crate::world::{RECOVERY_TIME, World};

pub(crate) fn new_cluster() -> Cluster {
    Cluster {
        id: Id::from_bits(1),
        meta: Meta::default(),
        spec: ClusterSpec {
            raft: RaftSpec { snapshot_interval: 50, log_entries_for_slow_followers: 10, ..RaftSpec::default() },
            ..ClusterSpec::default()
        },
        root_ca: first_root(),
        network_keys: Vec::new(),
        unlock_key: None,
        default_address_pool: vec!["10.0.0.0/8".to_owned()],
        subnet_size: 24,
        data_path_port: 4789,
        revoked_nodes: Vec::new(),
    }
}

/// Returns a placeholder root CA. The simulation never signs anything.
fn first_root() -> RootCa {
    let token = |digit: &str| format_token(&"0".repeat(DIGEST_DIGITS), &SecretString(digit.repeat(SECRET_DIGITS)));
    RootCa {
        certificate: "first root".to_owned(),
        digest: format!("sha256:{}", "00".repeat(32)),
        join_tokens: JoinTokens { worker: token("1"), manager: token("2") },
        ..RootCa::default()
    }
}

/// The name of the overlay network that exists from the start.
pub(crate) const OVERLAY: &str = "overlay1";

pub(crate) fn new_network(name: &str) -> StoreAction {
    let spec = NetworkSpec {
        annotations: Annotations::named(name),
        driver: Some(Driver { name: "overlay".to_owned(), ..Driver::default() }),
        ..NetworkSpec::default()
    };
    let id = Id::from_bits(2);
    let meta = Meta::default();
    let network = swarm_types::Network { id, meta, spec, driver_state: None, ipam: None, pending_delete: false };
    StoreAction::Create(Object::Network(network.into()))
}

pub(crate) fn new_node(id: NodeId, role: NodeRole) -> Node {
    Node {
        id,
        meta: Meta::default(),
        spec: NodeSpec { desired_role: role, ..NodeSpec::default() },
        role,
        description: None,
        status: NodeStatus::default(),
        manager_status: None,
        certificate: NodeCertificate::default(),
        attachments: BTreeMap::new(),
    }
}

impl World<'_> {
    /// Bootstraps the first manager, then joins the other managers and the workers. No faults are injected.
    pub fn form_swarm(&mut self) -> Result<(), SimError> {
        self.start_first_manager()?;
        let deadline = self.now.plus(RECOVERY_TIME);
        self.until("the first leader", deadline, |world| world.leader().is_some())?;
        self.on_manager(0, |manager, now| manager.write(now, vec![new_network(OVERLAY)]).map(|_| ()))?;

        for number in 1..self.hosts.len() {
            self.join_host(number, deadline)?;
        }
        self.until("all nodes to be ready", deadline, Self::all_nodes_are_ready)
    }

    fn start_first_manager(&mut self) -> Result<(), SimError> {
        let config = self.manager_config(0, 1);
        let cluster = new_cluster();
        let node = new_node(node_id(0), NodeRole::Manager);
        for host in &mut self.hosts {
            host.credentials = Credentials::of(&cluster);
        }

        let addr = self.hosts[0].manager_addr();
        let state = Manager::bootstrap_state(self.now, &config, addr, cluster, node).map_err(SimError::Bootstrap)?;
        self.hosts[0].manager_disk = Some((config, ManagerDisk::new(state)));
        self.hosts[0].managers = vec![self.hosts[0].peer()];
        self.hosts[0].join_as(NodeRole::Manager);
        self.start(0)
    }

    /// Joins a host to the swarm through the first manager, and starts it.
    fn join_host(&mut self, number: usize, deadline: Timestamp) -> Result<(), SimError> {
        let is_manager = number < self.managers;
        let role = if is_manager { NodeRole::Manager } else { NodeRole::Worker };
        self.hosts[number].managers = vec![self.hosts[0].peer()];
        self.hosts[number].join_as(role);

        let node = node_id(number);
        let create = StoreAction::Create(Object::Node(new_node(node, role).into()));
        self.on_manager(0, |manager, now| manager.write(now, vec![create]).map(|_| ()))?;
        self.until("the new node to appear in the store", deadline, |world| world.knows_node(0, node))?;
        if is_manager {
            self.join_raft_group(number, deadline)?;
        }

        self.start(number)?;
        self.until("the new host to catch up", deadline, |world| !is_manager || world.knows_node(number, node))
    }

    fn join_raft_group(&mut self, number: usize, deadline: Timestamp) -> Result<(), SimError> {
        let peer = self.hosts[number].peer();
        let mut request = RequestId(0);
        self.on_manager(0, |manager, now| {
            request = manager.add_member(now, peer.node_id, peer.addr)?;
            Ok(())
        })?;
        self.until("the new manager to join the Raft group", deadline, |world| {
            world.members.contains_key(&(0, request))
        })?;

        let raft_id = self.members.remove(&(0, request)).unwrap_or_default();
        let config = self.manager_config(number, raft_id);
        self.hosts[number].manager_disk = Some((config, ManagerDisk::default()));
        Ok(())
    }

    fn all_nodes_are_ready(&self) -> bool {
        let Some(store) = self.leader_store() else { return false };
        store.nodes().iter().filter(|node| node.status.state == NodeState::Ready).count() == self.hosts.len()
    }

    fn knows_node(&self, host: usize, node: NodeId) -> bool {
        self.hosts[host].manager.as_ref().is_some_and(|m| m.store().nodes().get(node).is_some())
    }

    pub fn manager_config(&mut self, host: usize, raft_id: u64) -> ManagerConfig {
        // Use small limits, so that snapshots and lagging followers are common.
        let raft = RaftSpec { snapshot_interval: 50, log_entries_for_slow_followers: 10, ..RaftSpec::default() };
        ManagerConfig { raft_id, node_id: self.hosts[host].node, raft, seed: self.random.next_u64() }
    }
}
