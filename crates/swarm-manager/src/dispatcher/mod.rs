//! The leader's side of the agent protocol: node liveness, assignments and task status reports.
//!
//! Agent messages come in through [`Dispatcher::handle_agent`], and responses and assignments go out through
//! [`Dispatcher::poll_message`]. Reports become store actions. Agents are trusted only as far as mutual TLS identifies
//! them: a node can report only on its own tasks, and can only advance their states.
//!
//! A node with a session is `READY`, and becomes `DOWN` after three heartbeat periods of silence. A new leader has no
//! sessions, so it marks nodes `UNKNOWN` and gives them twice as long to reconnect. The tasks of a node that stays down
//! for a day become `ORPHANED`.
//!
//! Connections and encoding are handled elsewhere, and the orchestrators replace the tasks of nodes that are down.

mod assignment;
mod deadlines;
mod session;
mod statuses;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use swarm_types::*;

use crate::component::Component;
use crate::store::{Event, Store, StoreAction};
use assignment::concerns_agent;
use deadlines::{DeadlineKind, Deadlines};
use session::{RateLimit, Session};
use statuses::{Settled, Statuses};

/// The minimum heartbeat period, regardless of the settings. Docker accepts periods as short as a nanosecond.
const MIN_PERIOD: Duration = Duration::from_millis(200);

/// The maximum number of actions in one of the dispatcher's proposals. Other components have a higher limit, but the
/// dispatcher's actions can't be stored compactly: each node description or task status takes about a kilobyte in the
/// Raft log.
const MAX_REPORTS: usize = 200;

/// A node is marked down after this many heartbeat periods without a heartbeat.
const SILENT_PERIODS: u32 = 3;
/// The number of heartbeat periods that a node has to reconnect after a leader change.
const UNKNOWN_PERIODS: u32 = 2 * SILENT_PERIODS;
/// How long a node must be down before its tasks are orphaned. A day gives the operator time to fix the machine. Until
/// then the tasks may still be running, so their volumes and addresses aren't reused.
const ORPHAN_AFTER: Duration = Duration::from_hours(24);

/// The identity of an agent, as established by its certificate and connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentNode {
    /// The agent's node ID.
    pub node_id: NodeId,
    /// The role in the agent's certificate.
    pub role: NodeRole,
    /// The agent's source IP address, or empty if unknown.
    pub addr: String,
}

/// The component that talks to agents. See the module documentation.
#[derive(Debug)]
pub struct Dispatcher {
    leading: bool,
    leader: Option<ManagerPeer>,
    ids: IdSource,
    sessions: BTreeMap<NodeId, Session>,
    deadlines: Deadlines,
    rate_limit: RateLimit,
    /// Node statuses and descriptions that haven't reached the store yet.
    node_statuses: BTreeMap<NodeId, NodeStatus>,
    descriptions: BTreeMap<NodeId, NodeDescription>,
    statuses: Statuses,
    /// Nodes that have been down long enough for their tasks to be orphaned.
    orphaned: BTreeSet<NodeId>,
    managers: Vec<ManagerPeer>,
    /// Nodes whose assignments need to be sent.
    dirty: BTreeSet<NodeId>,
    /// When the oldest unsent change to a node's assignments was recorded in `dirty`.
    dirty_since: Option<Timestamp>,
    messages: VecDeque<(NodeId, DispatcherMessage)>,
}

impl Dispatcher {
    /// Creates an idle dispatcher that takes session IDs from `ids`.
    pub fn new(ids: IdSource) -> Self {
        Self {
            leading: false,
            leader: None,
            ids,
            sessions: BTreeMap::new(),
            deadlines: Deadlines::default(),
            rate_limit: RateLimit::default(),
            node_statuses: BTreeMap::new(),
            descriptions: BTreeMap::new(),
            statuses: Statuses::default(),
            orphaned: BTreeSet::new(),
            managers: Vec::new(),
            dirty: BTreeSet::new(),
            dirty_since: None,
            messages: VecDeque::new(),
        }
    }

    /// Ends all sessions after a loss of leadership, and redirects agents to `leader` if it is known.
    pub fn stop(&mut self, leader: Option<ManagerPeer>) {
        self.leading = false;
        self.leader = leader;
        for node in std::mem::take(&mut self.sessions).into_keys() {
            self.refuse(node, "this manager is no longer the leader");
        }
        self.forget_all();
    }

    /// Handles a message from an agent. If this manager isn't the leader, the response redirects the agent to the
    /// leader.
    pub fn handle_agent(&mut self, now: Timestamp, from: &AgentNode, message: AgentMessage, store: &Store) {
        let node = from.node_id;
        if !self.leading {
            return self.refuse(node, "this manager is not the swarm leader");
        }
        let Some(known) = store.nodes().get(node) else {
            return self.refuse(node, "node is not part of the swarm");
        };
        if known.spec.membership != NodeMembership::Accepted {
            return self.refuse(node, "node has not been accepted into the swarm yet");
        }

        // Every message except the request for a session must name the node's current session.
        let session_id = match &message {
            AgentMessage::Session { session, description } => {
                return self.open(now, from, *session, description, store);
            }
            AgentMessage::Heartbeat { session }
            | AgentMessage::TaskStatuses { session, .. }
            | AgentMessage::Leave { session } => *session,
        };
        if self.sessions.get(&node).is_none_or(|session| session.id != session_id) {
            return self.refuse(node, "session has expired or was replaced");
        }

        // Any valid message counts as a heartbeat.
        let period = heartbeat_period(store);
        self.deadlines.set(node, now.plus(period * SILENT_PERIODS), DeadlineKind::Session);
        match message {
            AgentMessage::Session { .. } => {}
            AgentMessage::Heartbeat { .. } => {
                self.send(node, DispatcherMessage::HeartbeatAck { heartbeat_period: period })
            }
            AgentMessage::TaskStatuses { statuses, .. } => {
                let settled = self.statuses.receive(node, statuses, store);
                self.acknowledge(settled);
            }
            AgentMessage::Leave { .. } => self.down(now, node, "node left the swarm", store),
        }
    }

    /// Returns the next outgoing message and its recipient.
    pub fn poll_message(&mut self) -> Option<(NodeId, DispatcherMessage)> {
        self.messages.pop_front()
    }

    /// Returns the number of open sessions.
    pub fn sessions(&self) -> usize {
        self.sessions.len()
    }

    /// Returns the nodes that haven't reconnected since the leader changed and haven't timed out yet. Their lists of
    /// managers may be out of date, because the lists came from the previous leader.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.deadlines.nodes_with(DeadlineKind::Unknown)
    }

    /// Restarts the nodes' heartbeat timeouts if the leader has been without a quorum for longer than a heartbeat period.
    ///
    /// The leader itself is then probably cut off. If it marked nodes down, the entry would wait in its log and could be
    /// committed after the partition has healed, which would replace healthy tasks.
    pub(crate) fn allow_for_isolation(&mut self, now: Timestamp, isolated_for: Duration, store: &Store) {
        let period = heartbeat_period(store);
        if isolated_for > period {
            self.deadlines.postpone_to(now.plus(period * SILENT_PERIODS));
        }
    }

    fn open(
        &mut self,
        now: Timestamp,
        from: &AgentNode,
        resumed: Option<SessionId>,
        description: &NodeDescription,
        store: &Store,
    ) {
        let node = from.node_id;
        if let Some(session) = self.sessions.get_mut(&node)
            && Some(session.id) == resumed
        {
            // The agent may have reconnected and missed messages on the old connection, so resend all of its
            // assignments.
            session.sent = assignment::Sent::default();
            session.dirty.clear();
        } else if self.rate_limit.admit(now, node) {
            self.sessions.insert(node, Session::new(self.ids.id()));
        } else {
            return self.refuse(node, "node is opening sessions too often, try again later");
        }

        self.deadlines.set(node, now.plus(heartbeat_period(store) * SILENT_PERIODS), DeadlineKind::Session);
        self.orphaned.remove(&node);
        let addr = match store.nodes().get(node) {
            Some(known) if from.addr.is_empty() => known.status.addr.clone(),
            _ => from.addr.clone(),
        };
        self.node_statuses.insert(node, NodeStatus { state: NodeState::Ready, message: String::new(), addr });
        self.descriptions.insert(node, description.clone());

        self.send_session_info(node, store);
        if let Some(session) = self.sessions.get_mut(&node) {
            let set = session.sent.complete(node, store);
            self.send(node, DispatcherMessage::Assignments(set));
        }
    }

    fn send_session_info(&mut self, node: NodeId, store: &Store) {
        let (Some(session), Some(known)) = (self.sessions.get(&node), store.nodes().get(node)) else { return };
        let message = DispatcherMessage::Session {
            session: session.id,
            node: Box::new(Node::clone(known)),
            managers: self.managers.clone(),
            network_keys: store.cluster().map(|c| c.network_keys.clone()).unwrap_or_default(),
            data_path_port: store.cluster().map_or(0, |c| c.data_path_port),
            heartbeat_period: heartbeat_period(store),
            trust_root: store.cluster().map(|c| c.root_ca.certificate.clone()).unwrap_or_default(),
            issuer: store.cluster().and_then(|c| Some(c.root_ca.rotation.as_ref()?.public_key.clone())),
        };
        self.send(node, message);
    }

    fn broadcast_session_info(&mut self, store: &Store) {
        let nodes: Vec<NodeId> = self.sessions.keys().copied().collect();
        for node in nodes {
            self.send_session_info(node, store);
        }
    }

    fn send(&mut self, node: NodeId, message: DispatcherMessage) {
        self.messages.push_back((node, message));
    }

    fn refuse(&mut self, node: NodeId, reason: &str) {
        let message = DispatcherMessage::SessionInvalid { reason: reason.to_owned(), leader: self.leader.clone() };
        self.send(node, message);
    }

    fn acknowledge(&mut self, settled: Vec<Settled>) {
        let mut by_node: BTreeMap<NodeId, Vec<(TaskId, TaskState)>> = BTreeMap::new();
        for Settled { node, task, state } in settled {
            by_node.entry(node).or_default().push((task, state));
        }
        for (node, tasks) in by_node {
            if self.sessions.contains_key(&node) {
                self.send(node, DispatcherMessage::StatusesStored { tasks });
            }
        }
    }

    fn down(&mut self, now: Timestamp, node: NodeId, message: &str, store: &Store) {
        self.sessions.remove(&node);
        self.dirty.remove(&node);
        let addr = store.nodes().get(node).map(|n| n.status.addr.clone()).unwrap_or_default();
        self.node_statuses.insert(node, NodeStatus { state: NodeState::Down, message: message.to_owned(), addr });
        self.deadlines.set(node, now.plus(ORPHAN_AFTER), DeadlineKind::Down);
    }

    fn forget_all(&mut self) {
        self.sessions.clear();
        self.deadlines = Deadlines::default();
        self.rate_limit = RateLimit::default();
        self.node_statuses.clear();
        self.descriptions.clear();
        self.statuses = Statuses::default();
        self.orphaned.clear();
        self.dirty.clear();
        self.dirty_since = None;
    }

    fn mark(&mut self, now: Timestamp, node: NodeId, task: TaskId) {
        if let Some(session) = self.sessions.get_mut(&node) {
            session.dirty.insert(task);
            self.dirty.insert(node);
            self.dirty_since.get_or_insert(now);
        }
    }

    fn task_event(&mut self, now: Timestamp, event: &Event) {
        match event {
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } if concerns_agent(old, new) => {
                for node in [old.node_id, new.node_id].into_iter().flatten() {
                    self.mark(now, node, new.id);
                }
            }
            Event::Created(Object::Task(task)) | Event::Removed(Object::Task(task)) => {
                if let Some(node) = task.node_id {
                    self.mark(now, node, task.id);
                }
            }
            _ => {}
        }
    }

    fn node_event(&mut self, now: Timestamp, event: &Event, store: &Store) {
        let managers_changed = match event {
            Event::Removed(Object::Node(node)) => {
                self.node_removed(node.id);
                node.manager_status.is_some()
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } => {
                self.node_updated(now, old, new, store);
                old.manager_status != new.manager_status
            }
            Event::Created(Object::Node(node)) => node.manager_status.is_some(),
            _ => false,
        };

        if managers_changed {
            let managers = managers(store);
            if managers != self.managers {
                self.managers = managers;
                self.broadcast_session_info(store);
            }
        }
    }

    fn node_removed(&mut self, node: NodeId) {
        if self.sessions.remove(&node).is_some() {
            self.refuse(node, "node was removed from the swarm");
        }

        self.deadlines.clear(node);
        self.rate_limit.forget(node);
        self.node_statuses.remove(&node);
        self.descriptions.remove(&node);
        self.orphaned.remove(&node);
        self.dirty.remove(&node);
    }

    fn node_updated(&mut self, now: Timestamp, old: &Node, new: &Node, store: &Store) {
        // Check whether something other than the dispatcher, such as a `LoseNode` request, marked the node as down. The
        // dispatcher's own changes can be recognized because they are still listed in `node_statuses`.
        let went_down = old.status.state != NodeState::Down && new.status.state == NodeState::Down;
        if went_down && !self.node_statuses.contains_key(&new.id) {
            self.down(now, new.id, &new.status.message, store);
        }

        let attachments_changed = old.attachments != new.attachments;
        let role_changed = old.role != new.role || old.manager_status != new.manager_status;
        if old.spec != new.spec || role_changed || old.certificate != new.certificate || attachments_changed {
            self.send_session_info(new.id, store);
        }

        // The node's attachments determine which networks it needs, so update its assignments.
        if attachments_changed && self.sessions.contains_key(&new.id) {
            self.dirty.insert(new.id);
            self.dirty_since.get_or_insert(now);
        }
    }

    /// Sends pending assignment changes to each node in `dirty`.
    fn flush(&mut self, store: &Store) {
        self.dirty_since = None;
        for node in std::mem::take(&mut self.dirty) {
            let Some(session) = self.sessions.get_mut(&node) else { continue };
            let dirty = std::mem::take(&mut session.dirty);
            if let Some(set) = session.sent.incremental(node, &dirty, store) {
                self.send(node, DispatcherMessage::Assignments(set));
            }
        }
    }

    fn orphan_actions(&mut self, now: Timestamp, store: &Store, actions: &mut Vec<StoreAction>) {
        // A node stays in the set until the store shows that all of its tasks are orphaned.
        self.orphaned.retain(|node| {
            let before = actions.len();
            for task in store.node_tasks(*node) {
                if (TaskState::Assigned..=TaskState::Running).contains(&task.status.state) {
                    let status = TaskStatus { state: TaskState::Orphaned, timestamp: now, ..task.status.clone() };
                    actions.push(StoreAction::SetTaskStatus { id: task.id, status });
                }
            }
            actions.len() > before
        });
    }
}

impl Component for Dispatcher {
    fn name(&self) -> &'static str {
        "dispatcher"
    }

    fn start(&mut self, now: Timestamp, store: &Store) {
        self.forget_all();
        self.leading = true;
        self.leader = None;
        self.managers = managers(store);

        let grace = heartbeat_period(store) * UNKNOWN_PERIODS;
        for node in store.nodes().iter().filter(|n| n.spec.membership == NodeMembership::Accepted) {
            if node.status.state == NodeState::Down {
                self.deadlines.set(node.id, now.plus(ORPHAN_AFTER), DeadlineKind::Down);
                continue;
            }
            let message = "Node moved to \"unknown\" state due to leadership change in cluster".to_owned();
            let status = NodeStatus { state: NodeState::Unknown, message, addr: node.status.addr.clone() };
            self.node_statuses.insert(node.id, status);
            self.deadlines.set(node.id, now.plus(grace), DeadlineKind::Unknown);
        }
    }

    fn handle(&mut self, now: Timestamp, event: &Event, store: &Store) {
        if !self.leading {
            return;
        }

        match event.object() {
            Object::Task(_) => self.task_event(now, event),
            Object::Node(_) => self.node_event(now, event, store),
            Object::Cluster(new) => {
                if let Event::Updated { old: Object::Cluster(old), .. } = event
                    && affects_sessions(old, new)
                {
                    self.broadcast_session_info(store);
                }
            }
            Object::Network(_) | Object::Secret(_) | Object::Config(_) => {
                // When a network, secret or config changes, recheck the assignments of every connected node. Finding
                // only the affected nodes isn't worthwhile, because such changes are rare and the check is cheap.
                if !matches!(event, Event::Created(_)) {
                    self.dirty.extend(self.sessions.keys().copied());
                    self.dirty_since.get_or_insert(now);
                }
            }
            Object::Service(_) => {}
        }
    }

    fn tick(&mut self, now: Timestamp, store: &Store) {
        while let Some((node, kind)) = self.deadlines.pop_due(now) {
            match kind {
                DeadlineKind::Session => self.down(now, node, "heartbeat failure", store),
                DeadlineKind::Unknown => self.down(now, node, "heartbeat failure for node in \"unknown\" state", store),
                DeadlineKind::Down => drop(self.orphaned.insert(node)),
            }
        }
        if self.dirty_since.is_some() {
            self.flush(store);
        }
    }

    fn poll_actions(&mut self, now: Timestamp, store: &Store) -> Vec<StoreAction> {
        if !self.leading {
            return Vec::new();
        }

        // Forget the node statuses and descriptions that are now in the store, and propose the rest. This also retries
        // those from a proposal that Raft dropped.
        let nodes = store.nodes();
        self.node_statuses.retain(|id, status| nodes.get(*id).is_some_and(|node| node.status != *status));
        self.descriptions.retain(|id, new| nodes.get(*id).is_some_and(|node| node.description.as_ref() != Some(new)));

        let mut actions = Vec::new();
        for (id, status) in &self.node_statuses {
            actions.push(StoreAction::SetNodeStatus { id: *id, status: status.clone() });
        }
        for (id, description) in &self.descriptions {
            actions.push(StoreAction::SetNodeDescription { id: *id, description: description.clone() });
        }

        let settled = self.statuses.settle(store);
        self.acknowledge(settled);
        actions.extend(self.statuses.actions(MAX_REPORTS.saturating_sub(actions.len())));
        self.orphan_actions(now, store, &mut actions);
        actions.truncate(MAX_REPORTS);

        if self.dirty_since.is_some() {
            self.flush(store);
        }
        actions
    }

    fn poll_timeout(&self) -> Option<Timestamp> {
        [self.dirty_since, self.deadlines.first()].into_iter().flatten().min()
    }

    fn stalled(&mut self, _now: Timestamp, stall: Duration) {
        self.deadlines.postpone_by(stall);
    }

    fn clock_set(&mut self, offset_nanos: i64) {
        self.deadlines.clock_set(offset_nanos);
        self.rate_limit.clock_set(offset_nanos);
        self.dirty_since = self.dirty_since.map(|at| at.moved(offset_nanos));
    }
}

/// Returns the configured heartbeat period, raised to at least `MIN_PERIOD` so that nodes can keep up.
fn heartbeat_period(store: &Store) -> Duration {
    let default = Duration::from_secs(5);
    let period = store.cluster().map_or(default, |cluster| cluster.spec.heartbeat_period);
    if period.is_zero() { default } else { period.max(MIN_PERIOD) }
}

/// Returns the managers that agents can connect to.
fn managers(store: &Store) -> Vec<ManagerPeer> {
    let managers = store.nodes().iter().filter_map(|node| {
        let status = node.manager_status.as_ref()?;
        (!status.addr.is_empty()).then(|| ManagerPeer { node_id: node.id, addr: status.addr.clone() })
    });
    managers.collect()
}

/// Returns whether an update of the cluster changes what agents are told about their sessions.
fn affects_sessions(old: &Cluster, new: &Cluster) -> bool {
    old.root_ca.certificate != new.root_ca.certificate
        || old.root_ca.rotation != new.root_ca.rotation
        || old.network_keys != new.network_keys
        || old.spec.heartbeat_period != new.spec.heartbeat_period
}
