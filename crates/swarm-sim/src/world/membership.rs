//! Cluster membership: how nodes react to role changes, and how the operator replaces nodes that leave or are lost.
//!
//! As in a real swarm, the managers announce a node's role, and the node adopts the role by renewing its certificate. A
//! renewal needs the current leader, which records the certificate in the store. A new manager then requests a Raft ID.
//! A manager that lost its disk has forgotten its votes, so it rejoins as a new node with a new Raft ID.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_agent::Input;
use swarm_manager::control_api::ControlRequest;
use swarm_manager::manager::{Manager, RequestId};
use swarm_manager::store::StoreAction;
use swarm_types::*;

use crate::credentials::Credentials;
use crate::disk::ManagerDisk;
use crate::host::Host;
use crate::world::bootstrap::new_node;
use crate::world::error::SimError;
use crate::world::{Event, World};

/// The interval between retries of a request.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long a manager that seems to have no Raft ID waits before requesting one. Often the ID has already been assigned
/// and the manager just hasn't been told yet, so waiting avoids a needless request.
const RECHECK_DELAY: Duration = Duration::from_secs(5);
/// The interval between the operator's steps.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a leaving node has to stop its tasks.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Membership {
    /// Pending requests for a Raft ID. Each has the requesting host and its process number (`Host::incarnation`).
    joins: BTreeMap<RequestKey, (usize, u64)>,
    renewals: BTreeMap<RequestKey, Renewal>,
    /// The node replacements in progress, by host.
    replacements: BTreeMap<usize, Replacement>,
    /// Hosts that know none of the current managers, even though their nodes were never marked as down. That indicates
    /// a bug in the swarm. The simulated operator doesn't give these hosts new manager addresses, which would hide the
    /// bug.
    abandoned: BTreeSet<usize>,
    replaced: u128,
}

/// A certificate that a host receives once the leader has recorded it in the store.
#[derive(Debug)]
struct Renewal {
    host: usize,
    /// The host's [`Host::incarnation`] at the time of the request.
    incarnation: u64,
    role: NodeRole,
    credentials: Credentials,
}

/// Identifies a request by the manager's host, that host's `manager_generation` and the request ID. The generation is
/// needed because a manager that restarts reuses request IDs.
type RequestKey = (usize, u64, RequestId);

fn request_key(world: &World<'_>, leader: usize, request: RequestId) -> RequestKey {
    (leader, world.hosts[leader].manager_generation, request)
}

/// The replacement of a node by a new node on the same host.
#[derive(Debug, Clone, Copy)]
struct Replacement {
    old: NodeId,
    role: NodeRole,
    step: Step,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// The node was told to leave.
    Leaving { until: Timestamp },
    /// The old node must be removed from the swarm.
    Remove,
    /// The host must be admitted as a new node.
    Admit { new: NodeId },
}

impl Membership {
    /// Returns whether a node is being replaced.
    pub fn is_busy(&self) -> bool {
        !self.replacements.is_empty()
    }
}

/// Handles the start of a host's processes.
pub(crate) fn started(world: &mut World<'_>, host: usize) {
    let incarnation = world.hosts[host].incarnation;
    let role = world.hosts[host].role;
    if role == NodeRole::Manager && !world.hosts[host].is_manager() {
        world.later(POLL_INTERVAL, Event::JoinGroup { host, incarnation });
    }
    world.hosts[host].assigned_role = role;
}

/// Handles a session message that carries the node's role and Raft ID.
pub(crate) fn role_assigned(world: &mut World<'_>, host: usize, node: &Node) {
    let this = &mut world.hosts[host];
    this.assigned_role = node.role;
    this.assigned_raft_id = node.manager_status.as_ref().map(|status| status.raft_id);

    let incarnation = this.incarnation;
    if this.needs_new_certificate() {
        world.later(Duration::from_millis(50), Event::Renew { host, incarnation });
    } else if this.needs_raft_id() {
        world.later(RECHECK_DELAY, Event::JoinGroup { host, incarnation });
    }
}

/// Returns the leader if `host` can connect to it.
fn reached_leader(world: &World<'_>, host: usize) -> Option<usize> {
    world.leader().filter(|leader| world.can_connect(host, *leader))
}

/// Asks the leader for a new certificate, and schedules a retry in case that fails.
pub(crate) fn renew(world: &mut World<'_>, host: usize, incarnation: u64) -> Result<(), SimError> {
    let this = &world.hosts[host];
    if this.incarnation != incarnation || !this.is_up() || !this.needs_new_certificate() {
        return Ok(());
    }
    let id = this.node;
    world.later(RETRY_INTERVAL, Event::Renew { host, incarnation });

    let Some(leader) = reached_leader(world, host) else { return Ok(()) };
    let now = world.clock(leader);
    let Some(manager) = &mut world.hosts[leader].manager else { return Ok(()) };
    let Some(credentials) = manager.store().cluster().map(|cluster| Credentials::of(cluster)) else { return Ok(()) };
    let Some(node) = manager.store().nodes().get(id) else { return Ok(()) };

    let mut renewed = Node::clone(node);
    let role = node.role;
    renewed.certificate = NodeCertificate { role, not_after: now, ..NodeCertificate::default() };
    let update = StoreAction::Update(Object::Node(Arc::new(renewed)));
    let request = manager.write(now, vec![update]).map_err(|source| SimError::Renewal { source })?;

    let renewal = Renewal { host, incarnation, role, credentials };
    world.membership.renewals.insert(request_key(world, leader, request), renewal);
    world.drain(leader)
}

/// Completes a certificate renewal if `request` is the store write that recorded the new certificate.
pub(crate) fn renewed(world: &mut World<'_>, leader: usize, request: RequestId) -> Result<(), SimError> {
    let key = request_key(world, leader, request);
    let Some(Renewal { host, incarnation, role, credentials }) = world.membership.renewals.remove(&key) else {
        return Ok(());
    };
    if world.hosts[host].incarnation != incarnation {
        return Ok(());
    }

    let this = &mut world.hosts[host];
    if this.credentials.issuer != credentials.issuer {
        let in_session = this.connection.is_some();
        this.credentials.renew(credentials, in_session);
        let signer = this.credentials.signer();
        let description = Box::new(this.description());
        world.trace(&format!("host {host} has a certificate issued by {signer}"));
        world.agent_input(host, Input::Description(description))?;
    }

    if world.hosts[host].role == role {
        return Ok(());
    }
    world.hosts[host].role = role;
    world.trace(&format!("host {host} is now a {role:?}"));
    match role {
        NodeRole::Manager => world.later(Duration::from_millis(10), Event::JoinGroup { host, incarnation }),
        NodeRole::Worker => stop_managing(world, host),
    }
    Ok(())
}

/// Asks the leader for a Raft ID, and schedules a retry in case that fails.
pub(crate) fn join_group(world: &mut World<'_>, host: usize, incarnation: u64) -> Result<(), SimError> {
    let this = &world.hosts[host];
    if this.incarnation != incarnation || !this.needs_raft_id() {
        return Ok(());
    }
    let peer = this.peer();
    world.later(RETRY_INTERVAL, Event::JoinGroup { host, incarnation });

    let Some(leader) = reached_leader(world, host) else { return Ok(()) };
    let now = world.clock(leader);
    let Some(manager) = &mut world.hosts[leader].manager else { return Ok(()) };
    let Some(node) = manager.store().nodes().get(peer.node_id) else { return Ok(()) };
    if node.role != NodeRole::Manager || node.spec.desired_role != NodeRole::Manager {
        return Ok(());
    }

    let request = manager.add_member(now, peer.node_id, peer.addr).map_err(|source| SimError::JoinGroup { source })?;
    world.membership.joins.insert(request_key(world, leader, request), (host, incarnation));
    world.drain(leader)
}

/// Handles the leader's response that assigns a Raft ID to a new manager. Returns `false` if `request` didn't come from
/// [`join_group`].
pub(crate) fn joined_group(
    world: &mut World<'_>,
    leader: usize,
    request: RequestId,
    raft_id: u64,
) -> Result<bool, SimError> {
    let Some((host, incarnation)) = world.membership.joins.remove(&request_key(world, leader, request)) else {
        return Ok(false);
    };

    let this = &world.hosts[host];
    let is_outdated = this.incarnation != incarnation || this.role != NodeRole::Manager;
    if is_outdated || this.raft_id() == Some(raft_id) {
        return Ok(true);
    }

    // Discard the state that belongs to a previous Raft ID.
    if this.is_manager() {
        stop_managing(world, host);
    }

    world.trace(&format!("host {host} joins the Raft group"));
    let config = world.manager_config(host, raft_id);
    world.hosts[host].manager_disk = Some((config, ManagerDisk::default()));
    world.hosts[host].group = world.group;
    let now = world.clock(host);
    world.hosts[host].start_manager(now)?;
    world.drain(host)?;
    Ok(true)
}

/// Handles the removal of the host's manager from the Raft group.
pub(crate) fn no_longer_member(world: &mut World<'_>, host: usize) {
    world.trace(&format!("host {host} was removed from the Raft group"));
    stop_managing(world, host);
    // Schedule an attempt to rejoin the Raft group. The node may be promoted again before its demotion has given it a
    // worker certificate, and in that case nothing else would make it rejoin.
    let incarnation = world.hosts[host].incarnation;
    world.later(RECHECK_DELAY, Event::JoinGroup { host, incarnation });
}

/// Handles a manager that has just learned that it is no longer a Raft member, because `--force-new-cluster` was run on
/// another manager. The dropped manager needs a new Raft ID.
pub(crate) fn left_behind(world: &mut World<'_>, host: usize) {
    world.trace(&format!("host {host} learns that a new cluster was forced without it"));
    stop_managing(world, host);
    let incarnation = world.hosts[host].incarnation;
    world.later(Duration::from_millis(10), Event::JoinGroup { host, incarnation });
}

pub(crate) fn stop_managing(world: &mut World<'_>, host: usize) {
    world.hosts[host].manager = None;
    world.hosts[host].manager_disk = None;
    world.client.manager_lost(host);
    world.break_connections_to(host);
}

/// Returns whether no role change is pending and all managers agree on the Raft membership.
fn is_calm(world: &World<'_>) -> bool {
    let disks: BTreeSet<u64> = world.hosts.iter().filter_map(Host::raft_id).collect();
    let agree = |manager: &Manager| manager.members().keys().copied().collect::<BTreeSet<_>>() == disks;
    let settled = |manager: &Manager| manager.store().nodes().iter().all(|node| node.role == node.spec.desired_role);
    let mut managers = world.hosts.iter().filter_map(|host| host.manager.as_ref());
    let roles_adopted = world.hosts.iter().all(|host| host.role == host.assigned_role);
    !world.membership.is_busy()
        && roles_adopted
        && !world.client.awaits_roles()
        && world.leader().is_some()
        && managers.all(|manager| agree(manager) && settled(manager))
}

/// Erases a manager's disk and replaces it with a new node. Does nothing unless the other managers form a quorum.
pub(crate) fn lose_manager(world: &mut World<'_>, host: usize) {
    let managers = world.hosts.iter().filter(|host| host.is_manager()).count();
    if managers < 3 || !world.hosts[host].is_manager() || !is_calm(world) {
        return;
    }
    world.trace(&format!("manager host {host} permanently loses its disk"));
    rejoin_as_new_node(world, host, NodeRole::Manager);
}

/// Takes the host out of the swarm. The operator then removes the host's old node and admits the host as a new node.
pub(crate) fn rejoin_as_new_node(world: &mut World<'_>, host: usize, role: NodeRole) {
    remove_from_swarm(world, host);
    begin(world, host, role, Step::Remove);
}

/// Makes a worker leave the swarm and rejoin as a new node.
pub(crate) fn leave(world: &mut World<'_>, host: usize) -> Result<(), SimError> {
    let this = &world.hosts[host];
    if !this.is_up() || this.is_manager() || this.role == NodeRole::Manager || !is_calm(world) {
        return Ok(());
    }
    world.trace(&format!("host {host} leaves the swarm"));
    let until = world.now.plus(LEAVE_TIMEOUT);
    begin(world, host, NodeRole::Worker, Step::Leaving { until });
    world.agent_input(host, Input::Leave)
}

fn begin(world: &mut World<'_>, host: usize, role: NodeRole, step: Step) {
    let old = world.hosts[host].node;
    if world.membership.replacements.insert(host, Replacement { old, role, step }).is_none() {
        world.later(POLL_INTERVAL, Event::Operator { host });
    }
}

pub(crate) fn remove_from_swarm(world: &mut World<'_>, host: usize) {
    world.gossip_sim.forget(host, world.now);
    world.hosts[host].forget_swarm();
    world.break_connections_to(host);
    world.client.manager_lost(host);
}

/// Gives the current manager addresses to each node that knows none of them. That happens if all the managers that a
/// node knew were replaced while the node was down. As in Docker, such a node can't find the new managers by itself.
pub(crate) fn redirect_all_stranded(world: &mut World<'_>) -> Result<(), SimError> {
    for host in stranded(world) {
        redirect(world, host)?;
    }
    Ok(())
}

/// Like [`redirect_all_stranded`], but gives the current manager addresses only to nodes that were marked as down. Used
/// after the faults have stopped, when demotions may still be in progress.
///
/// Other nodes get no help, because the swarm must ensure that they always know at least one current manager.
pub(crate) fn redirect_down_nodes(world: &mut World<'_>) -> Result<(), SimError> {
    let stranded = stranded(world);
    let Some(store) = world.leader_store() else { return Ok(()) };
    let (down, expected): (Vec<usize>, Vec<usize>) = stranded.into_iter().partition(|host| {
        let node = store.nodes().get(world.hosts[*host].node);
        node.is_none_or(|node| node.status.state == NodeState::Down)
    });

    world.membership.abandoned.extend(expected);
    for host in down {
        if !world.membership.abandoned.contains(&host) {
            redirect(world, host)?;
        }
    }
    Ok(())
}

/// Returns the hosts that are up but know none of the current managers.
fn stranded(world: &World<'_>) -> Vec<usize> {
    let managers: BTreeSet<String> = world.hosts.iter().filter(|h| h.is_manager()).map(Host::manager_addr).collect();
    let knows_none = |host: &Host| !host.managers.iter().any(|peer| managers.contains(&peer.addr));
    let hosts = world.hosts.iter().enumerate();
    hosts.filter(|(_, host)| host.is_up() && !host.is_manager() && knows_none(host)).map(|(host, _)| host).collect()
}

fn redirect(world: &mut World<'_>, host: usize) -> Result<(), SimError> {
    let managers: Vec<ManagerPeer> = world.hosts.iter().filter(|h| h.is_manager()).map(Host::peer).collect();
    world.trace(&format!("host {host} knows no current manager and is given their addresses"));
    world.hosts[host].managers.clone_from(&managers);
    world.agent_input(host, Input::Managers(managers))
}

/// Handles an agent that has stopped all of its tasks and left the swarm.
pub(crate) fn left(world: &mut World<'_>, host: usize) {
    if let Some(replacement) = world.membership.replacements.get_mut(&host) {
        replacement.step = Step::Remove;
        world.gossip_sim.leave(host, world.now, &world.network);
        remove_from_swarm(world, host);
    }
}

/// Performs the operator's next step in replacing a host's node.
pub(crate) fn operate(world: &mut World<'_>, host: usize) -> Result<(), SimError> {
    let Some(replacement) = world.membership.replacements.get(&host).copied() else { return Ok(()) };
    world.later(POLL_INTERVAL, Event::Operator { host });

    match replacement.step {
        Step::Leaving { until } => {
            if world.now >= until {
                left(world, host);
            }
            Ok(())
        }
        Step::Remove => remove_old_node(world, host, replacement),
        Step::Admit { new } => admit_new_node(world, host, new, replacement.role),
    }
}

/// Sends the next request that removes the host's old node. Once that node is gone, chooses the new node's ID.
fn remove_old_node(world: &mut World<'_>, host: usize, replacement: Replacement) -> Result<(), SimError> {
    let Some(leader) = world.leader() else { return Ok(()) };
    let now = world.clock(leader);
    let Some(manager) = &mut world.hosts[leader].manager else { return Ok(()) };

    let old = replacement.old;
    let Some(node) = manager.store().nodes().get(old) else {
        // The old node is gone. Derive the new ID from the old one and a counter.
        world.membership.replaced += 1;
        let new = Id::from_bits(old.bits() ^ (world.membership.replaced << 20));
        world.membership.replacements.insert(host, Replacement { step: Step::Admit { new }, ..replacement });
        return world.drain(leader);
    };

    // Demote a manager before removing it, but only if it is in the Raft group. A promoted node that never joined the
    // group can't be demoted, and is removed directly.
    let is_member = manager.members().values().any(|member| member.node_id == old);
    let request = if node.spec.desired_role == NodeRole::Manager && is_member {
        let spec = NodeSpec { desired_role: NodeRole::Worker, ..node.spec.clone() };
        ControlRequest::UpdateNode { node: old.to_string(), version: node.meta.version, spec }
    } else {
        ControlRequest::RemoveNode { node: old.to_string(), force: true }
    };
    manager.control(now, &request).map_err(|source| SimError::OperatorRequest { source })?;
    world.drain(leader)
}

/// Creates the node `new` in the store. Once it's there, starts the host as that node.
fn admit_new_node(world: &mut World<'_>, host: usize, new: NodeId, role: NodeRole) -> Result<(), SimError> {
    let Some(leader) = world.leader() else { return Ok(()) };
    let now = world.clock(leader);
    let Some(manager) = &mut world.hosts[leader].manager else { return Ok(()) };

    if manager.store().nodes().get(new).is_none() {
        let create = StoreAction::Create(Object::Node(new_node(new, role).into()));
        manager.write(now, vec![create]).map_err(|source| SimError::OperatorRequest { source })?;
        return world.drain(leader);
    }

    let credentials = manager.store().cluster().map(|cluster| Credentials::of(cluster)).unwrap_or_default();
    let peer = world.hosts[leader].peer();
    let this = &mut world.hosts[host];
    this.node = new;
    this.credentials = credentials;
    this.managers = vec![peer];
    this.join_as(role);

    world.trace(&format!("host {host} rejoins as node {new}"));
    world.membership.replacements.remove(&host);
    world.start(host)
}
