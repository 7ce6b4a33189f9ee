//! Disaster recovery after the quorum is permanently lost.
//!
//! The operator either runs `docker swarm init --force-new-cluster` on the last manager or restores a backup. Both may
//! lose the most recently acknowledged changes. Nothing else may be lost, and the swarm must converge again.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager::consensus::PersistedState;
use swarm_manager::control_api::ControlRequest;
use swarm_manager::manager::{Manager, ManagerConfig};
use swarm_types::*;

use crate::credentials::Credentials;
use crate::disk::ManagerDisk;
use crate::world::bootstrap::new_cluster;
use crate::world::error::SimError;
use crate::world::membership;
use crate::world::outage::{Fault, kill};
use crate::world::{Event, World};

/// How long a manager is stopped for a backup.
const BACKUP_DOWNTIME: Duration = Duration::from_secs(2);
/// The time from running `--force-new-cluster` until one of the lost managers comes back.
const RETURN_DELAY: Duration = Duration::from_secs(10);
/// The interval at which the operator checks the node list.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The time that the swarm has to clean up after a restore. Within this time, reconnected nodes must stop the tasks
/// that the restored managers don't know about, and lost nodes must be dropped.
const CATCH_UP_TIME: Duration = Duration::from_secs(60);

/// Tracks the period after a restore in which duplicate addresses are tolerated.
///
/// Restored managers don't know which addresses were allocated after their state was saved, and may allocate such an
/// address again. The duplicate is unavoidable while the address's first owner is unreachable, but it must disappear
/// soon after every node has reconnected.
#[derive(Default)]
pub(crate) struct Recovery {
    /// The hosts that have not had a session since the restore.
    unaware: BTreeSet<usize>,
    ends: Timestamp,
}

impl Recovery {
    /// Starts the period in which duplicate addresses are tolerated, for a swarm with this many hosts.
    pub fn begin(&mut self, hosts: usize) {
        self.unaware = (0..hosts).collect();
    }

    /// Records that a host received a session message.
    pub fn session_received(&mut self, host: usize, now: Timestamp) {
        if self.unaware.remove(&host) {
            self.ends = now.plus(CATCH_UP_TIME);
        }
    }

    /// Returns whether an address may still have two owners.
    pub fn is_active(&self, now: Timestamp) -> bool {
        !self.unaware.is_empty() || now < self.ends
    }
}

/// A backup of a manager's disk.
pub(crate) struct Backup {
    host: usize,
    node: NodeId,
    config: ManagerConfig,
    state: PersistedState,
    /// The store version at the time of the backup.
    version: Version,
    credentials: Credentials,
}

/// Destroys all managers but `survivor`. If there were three or more managers, one of the lost managers comes back with
/// its disk intact after the operator has run `--force-new-cluster`.
pub(crate) fn lose_majority(world: &mut World<'_>, survivor: usize, delay: Duration) {
    let is_fit = world.hosts[survivor].manager_disk.as_ref().is_some_and(|(_, disk)| disk.has_state());
    let others: Vec<usize> =
        (0..world.hosts.len()).filter(|host| *host != survivor && world.hosts[*host].is_manager()).collect();
    if !is_fit || others.is_empty() || world.membership.is_busy() {
        return;
    }

    world.trace(&format!("managers {others:?} are lost, only host {survivor} survives"));
    let (back, gone) = others.split_at(usize::from(others.len() > 1));
    for host in back {
        kill(world, *host, delay + RETURN_DELAY, Fault::PowerFailure);
    }
    for host in gone {
        membership::rejoin_as_new_node(world, *host, NodeRole::Manager);
    }
    world.later(delay, Event::ForceNewCluster { host: survivor });
}

/// Simulates `docker swarm init --force-new-cluster` on a manager.
pub(crate) fn force_new_cluster(world: &mut World<'_>, host: usize) -> Result<(), SimError> {
    let this = &mut world.hosts[host];
    let version = this.manager.as_ref().map(|manager| manager.store().version());
    let Some((config, disk)) = &mut this.manager_disk else { return Ok(()) };
    let config = config.clone();
    let state = disk.read();
    world.trace(&format!("host {host} forces a new cluster"));
    start_single_manager(world, host, config, &state, version.unwrap_or_default())
}

/// Makes `host` the only manager of a new Raft group that starts from `state`. Changes after `version` are lost.
fn start_single_manager(
    world: &mut World<'_>,
    host: usize,
    config: ManagerConfig,
    state: &PersistedState,
    version: Version,
) -> Result<(), SimError> {
    let now = world.clock(host);
    let addr = world.hosts[host].manager_addr();
    // Give the new manager process a new random seed. With the old seed, the manager would generate the same Raft IDs
    // again, and new members would get the IDs of former members.
    let config = ManagerConfig { seed: world.random.next_u64(), ..config };
    // This stands in for the cluster spec that `docker swarm init` builds from its flags.
    let spec = new_cluster().spec;
    let state = Manager::state_of_one(now, &config, addr, &spec, state)
        .map_err(|source| SimError::ForceNewCluster { host, source })?;

    // Forget what the clients and checkers know about the old Raft group.
    membership::stop_managing(world, host);
    world.client.lost_after(version)?;
    world.pending_reads = Default::default();
    world.checker.forget();
    world.recovery.begin(world.hosts.len());
    world.group += 1;

    let this = &mut world.hosts[host];
    this.group = world.group;
    this.manager_disk = Some((config, ManagerDisk::new(state)));
    this.lock = None;
    this.managers = vec![this.peer()];
    let is_up = this.is_up();
    let managers = this.managers.clone();

    world.later(POLL_INTERVAL, Event::ReconcileNodes);
    if !is_up {
        return world.start(host);
    }
    world.hosts[host].start_manager(now)?;
    world.agent_input(host, swarm_agent::Input::Managers(managers))
}

/// Stops a manager briefly and backs up its disk.
pub(crate) fn back_up(world: &mut World<'_>, host: usize) {
    let this = &mut world.hosts[host];
    let Some(version) = this.manager.as_ref().map(|manager| manager.store().version()) else { return };
    let node = this.node;
    let credentials = this.credentials.clone();
    let Some((config, disk)) = this.manager_disk.as_mut().filter(|(_, disk)| disk.has_state()) else { return };
    let config = config.clone();
    let state = disk.read();
    world.backup = Some(Backup { host, node, config, state, version, credentials });
    world.trace(&format!("host {host}'s disk is backed up"));
    kill(world, host, BACKUP_DOWNTIME, Fault::Crash);
}

/// Destroys all managers and restores the backup. Does nothing if the root CA has changed since the backup, because the
/// workers would not trust the old CA.
pub(crate) fn restore(world: &mut World<'_>) -> Result<(), SimError> {
    let has_current_credentials =
        |backup: &Backup| world.hosts.iter().all(|host| host.credentials == backup.credentials);
    if world.membership.is_busy() || !world.backup.as_ref().is_some_and(has_current_credentials) {
        return Ok(());
    }
    let Some(Backup { host, node, config, state, version, credentials }) = world.backup.take() else { return Ok(()) };

    world.trace(&format!("all managers are lost, and host {host} restores the backup"));
    let is_lost = |other: &usize| *other != host && world.hosts[*other].role == NodeRole::Manager;
    let lost: Vec<usize> = (0..world.hosts.len()).filter(is_lost).collect();
    for manager in lost {
        membership::rejoin_as_new_node(world, manager, NodeRole::Manager);
    }

    membership::remove_from_swarm(world, host);
    let this = &mut world.hosts[host];
    this.node = node;
    this.credentials = credentials;
    this.join_as(NodeRole::Manager);
    start_single_manager(world, host, config, &state, version)
}

/// Compares the managers' node list with the actual hosts. Hosts that aren't in the list rejoin, and nodes that no
/// longer exist are removed from it.
pub(crate) fn reconcile_nodes(world: &mut World<'_>) -> Result<(), SimError> {
    world.later(POLL_INTERVAL, Event::ReconcileNodes);
    let Some(leader) = world.leader().filter(|_| !world.membership.is_busy()) else { return Ok(()) };
    let Some(manager) = &world.hosts[leader].manager else { return Ok(()) };
    let known: Vec<NodeId> = manager.store().nodes().iter().map(|node| node.id).collect();

    let stranger = world.hosts.iter().position(|host| !host.out && !known.contains(&host.node));
    if let Some(host) = stranger {
        world.trace(&format!("host {host} is unknown to the managers and rejoins"));
        membership::rejoin_as_new_node(world, host, world.hosts[host].role);
        return Ok(());
    }

    let Some(gone) = known.into_iter().find(|node| world.host_of(*node).is_none()) else { return Ok(()) };
    world.trace(&format!("node {gone} no longer exists and is removed"));
    let remove = ControlRequest::RemoveNode { node: gone.to_string(), force: true };
    world.on_manager(leader, |manager, now| manager.control(now, &remove).map(drop))
}
