//! The manager side of a node: the control plane and its Raft log, links to the other managers, agent sessions, and
//! pending requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_manager::consensus::{ConsensusError, PersistedState};
use swarm_manager::control_api::{ControlError, ControlResponse};
use swarm_manager::dispatcher;
use swarm_manager::manager::{Answer, Manager, ManagerConfig, Output, RequestId};
use swarm_types::{AgentMessage, ClusterSpec, DispatcherMessage, ManagerPeer, NodeId, NodeRole, RaftSpec};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tracing::{debug, info, warn};

use super::handle::Reply;
use super::identity::Identity;
use super::log_broker::{CONNECT_TIMEOUT, LogBroker};
use super::manager_log::{self, ElectionLog};
use super::{Context, LoopEvent, NodeErrorKind, SwarmEvent, messages, seed};
use crate::ca::{Credentials, Peer};
use crate::storage::{RaftLog, RaftWriter, SealKey, StorageError};
use crate::transport::wire::{Answer as WireAnswer, Issued, Joined, ManagerFrame};
use crate::transport::{Connection, RaftLink, Receiving, Sending, Spare};

/// The maximum number of messages queued for one agent. An agent that falls further behind is disconnected, and
/// receives the full state when it reconnects.
const SESSION_QUEUE: usize = 64;

/// A running manager and its I/O.
pub(super) struct RunningManager {
    pub manager: Manager,
    /// Distinguishes the results of the current Raft log writer from those of an earlier writer.
    pub generation: u64,
    writer: RaftWriter,
    credentials: watch::Receiver<Arc<Credentials>>,
    links: BTreeMap<u64, RaftLink>,
    /// The Raft members that the leader listed when this manager joined. This list is used until the membership has
    /// been replicated to this manager's own Raft log.
    known_members: BTreeMap<u64, ManagerPeer>,
    sessions: BTreeMap<NodeId, Session>,
    next_connection: u64,
    waiting: BTreeMap<RequestId, Waiting>,
    pub logs: LogBroker,
    node: NodeId,
    elections: ElectionLog,
    /// The last known leader.
    pub leader: watch::Sender<Option<NodeId>>,
    /// When this manager lost its leader, unless it has one again.
    pub leader_lost_at: Option<tokio::time::Instant>,
    /// An idle connection for forwarding read-only requests to the leader.
    pub spare: Spare,
}

/// The reason why a manager didn't start.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error("the Raft log key must be 32 bytes long")]
    Key,
    #[error("{}", messages::no_state())]
    NoState,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Consensus(#[from] ConsensusError),
    #[error("failed to start the Raft log writer thread: {0}")]
    Thread(std::io::Error),
}

/// An agent's connection.
struct Session {
    connection: u64,
    peer: dispatcher::AgentNode,
    queue: mpsc::Sender<ManagerFrame>,
    reading: JoinHandle<()>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.reading.abort();
        // The Tokio task that writes to the connection isn't aborted. It sends its queued messages, which may say why
        // the session ended, and then exits.
    }
}

/// The recipient of a request's response.
pub(super) enum Waiting {
    Control(Reply<ControlResponse>),
    Issue(Box<Issued>, Reply<Issued>),
    Group(RaftSpec, Reply<Joined>),
}

/// What the node has to do after one of the manager's outputs was processed.
pub(super) enum Event {
    /// The manager's output has been fully handled, so there is nothing to do.
    Done,
    ToOwnAgent(Box<DispatcherMessage>),
    /// This manager was removed from the Raft group.
    Removed,
}

impl RunningManager {
    /// Starts a manager from its Raft log. `known_members` lists members that the log may not contain yet.
    pub fn restore(
        context: &Context,
        identity: &Identity,
        raft_id: u64,
        known_members: BTreeMap<u64, ManagerPeer>,
        credentials: watch::Receiver<Arc<Credentials>>,
    ) -> Result<Self, StartError> {
        let (log, state) = open_raft_log(context, identity)?;

        let raft = identity.raft.clone();
        let config = ManagerConfig { raft_id, node_id: identity.node, raft, seed: seed() };
        let mut manager = Manager::new(context.now(), config, state)?;
        manager.set_tick(context.now(), context.options.tick);
        if let Some(per_node) = context.options.runner.max_tasks() {
            manager.limit_tasks(per_node);
        }

        static GENERATION: AtomicU64 = AtomicU64::new(1);
        let generation = GENERATION.fetch_add(1, Ordering::Relaxed);
        let writer = RaftWriter::start(log, generation, context.written.clone()).map_err(StartError::Thread)?;

        Ok(Self {
            manager,
            generation,
            writer,
            credentials,
            links: BTreeMap::new(),
            known_members,
            sessions: BTreeMap::new(),
            next_connection: 0,
            waiting: BTreeMap::new(),
            logs: LogBroker::default(),
            node: identity.node,
            elections: ElectionLog::default(),
            leader: watch::Sender::default(),
            leader_lost_at: None,
            spare: Spare::default(),
        })
    }

    /// Publishes the current leader's ID on the `leader` channel. Code that is forwarding a request watches this
    /// channel, so that it can stop waiting for a former leader.
    pub fn publish_leader(&mut self) {
        self.elections.observe(&self.manager);

        let elected = self.manager.leader().map(|peer| peer.node_id);
        // The winner of an election can't serve requests until it has caught up with its log.
        let leader = elected.filter(|leader| *leader != self.node || self.manager.is_leader());
        if self.leader.send_if_modified(|published| std::mem::replace(published, leader) != leader) {
            self.leader_lost_at = leader.is_none().then(tokio::time::Instant::now);
        }
    }

    /// Returns the leader, or the only member, which becomes the leader as soon as its first disk write completes.
    pub fn expected_leader(&self) -> Option<&ManagerPeer> {
        let members = self.manager.members();
        let only_member = if members.len() == 1 { members.values().next() } else { None };
        self.manager.leader().or(only_member)
    }

    /// Writes the initial state of a new swarm.
    pub fn write_first_state(context: &Context, identity: &Identity, state: &PersistedState) -> Result<(), StartError> {
        let (mut log, _) = open_raft_log(context, identity)?;
        Ok(log.write_state(state)?)
    }

    /// Rewrites the Raft log so that this manager is the only member, keeping the stored objects and applying `spec`.
    /// The log must not be in use by a running manager.
    pub fn write_state_of_one(
        context: &Context,
        identity: &Identity,
        raft_id: u64,
        spec: &ClusterSpec,
    ) -> Result<(), StartError> {
        let (mut log, state) = open_raft_log(context, identity)?;
        if state.snapshot.is_none() {
            return Err(StartError::NoState);
        }

        let config = ManagerConfig { raft_id, node_id: identity.node, raft: spec.raft.clone(), seed: seed() };
        let addr = identity.advertise_addr.to_string();
        let single_member_state = Manager::state_of_one(context.now(), &config, addr, spec, &state)?;
        Ok(log.write_state(&single_member_state)?)
    }

    /// Returns whether Raft messages from `node` are accepted. A manager that has just joined doesn't know the group's
    /// members yet, so it accepts any node with a manager certificate.
    pub fn is_member(&self, node: NodeId) -> bool {
        let members = self.manager.members();
        members.is_empty() || members.values().chain(self.known_members.values()).any(|member| member.node_id == node)
    }

    /// Returns whether the node named in the peer's certificate is still part of the swarm.
    pub fn knows(&self, peer: &Peer) -> bool {
        let store = self.manager.store();
        match store.cluster() {
            // This manager hasn't received the swarm's state yet, so rely on the peer's certificate alone.
            None => true,
            Some(cluster) => {
                !cluster.revoked_nodes.iter().any(|(node, _)| *node == peer.node)
                    && store.nodes().get(peer.node).is_some()
            }
        }
    }

    /// Returns whether the peer has been demoted but still presents a manager certificate.
    pub fn demoted(&self, peer: &Peer) -> bool {
        let is_worker = |node: &Arc<swarm_types::Node>| [node.role, node.spec.desired_role] == [NodeRole::Worker; 2];
        peer.role == NodeRole::Manager && self.manager.store().nodes().get(peer.node).is_some_and(is_worker)
    }

    /// Registers the recipient of a request's response.
    pub fn wait(&mut self, request: Result<RequestId, ConsensusError>, waiting: Waiting) -> Result<(), ConsensusError> {
        match request {
            Ok(request) => {
                self.waiting.insert(request, waiting);
                Ok(())
            }
            Err(error) => {
                waiting.fail(ControlError::new(NodeErrorKind::Internal, error.to_string()));
                Err(error)
            }
        }
    }

    /// Answers all pending requests with `error`.
    pub fn fail_requests(&mut self, error: &ControlError) {
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            waiting.fail(error.clone());
        }
    }

    /// Processes the manager's next output. Returns `None` if there is none.
    pub fn next(&mut self, context: &Context) -> Option<Event> {
        match self.manager.poll_output()? {
            Output::Persist(persist) => self.writer.write(persist),
            Output::SendRaft { to, member, bytes } => self.send_raft(context, to, member, bytes),
            Output::SendAgent { node, message } if node == self.node => {
                // The caller drops the message unless the local agent is connected to this manager.
                return Some(Event::ToOwnAgent(Box::new(message)));
            }
            Output::SendAgent { node, message } => self.send_agent(node, ManagerFrame::Dispatcher(message)),

            Output::Answered { request, answer } => {
                if let Some(waiting) = self.waiting.remove(&request) {
                    waiting.answer(answer);
                }
            }

            Output::Applied(events) => {
                let time = context.now();
                for event in events {
                    self.logs.applied(&event);
                    // Followers apply the same changes, and old ones again after a restart.
                    if self.manager.is_leader() {
                        manager_log::store_changed(&event, self.manager.store());
                    }
                    // Having no subscribers isn't an error.
                    let _ = context.events.send(SwarmEvent { time, event: Arc::new(event) });
                }
                self.open_logs(context);
            }
            Output::Replaced => debug!("the store was replaced by a snapshot"),

            Output::Leader { .. } => {
                let members = self.manager.members();
                self.links.retain(|raft_id, _| members.is_empty() || members.contains_key(raft_id));
            }
            Output::Removed => return Some(Event::Removed),

            Output::RotateNetworkKeys => {
                info!("rotating the swarm's network keys");
                if let Err(error) = self.manager.rotate_network_keys(context.now(), super::secrets::random_bytes) {
                    warn!("failed to rotate the network keys: {error}");
                }
            }
        }
        Some(Event::Done)
    }

    fn send_raft(&mut self, context: &Context, to: u64, member: Option<ManagerPeer>, bytes: Vec<u8>) {
        let Some(member) = member.or_else(|| self.known_members.get(&to).cloned()) else {
            debug!("dropped a Raft message for unknown member {to}");
            return;
        };

        if self.links.get(&to).is_none_or(|link| link.addr != member.addr) {
            let link = RaftLink::new(
                member.addr,
                (self.manager.raft_id(), to),
                self.credentials.clone(),
                context.lost.clone(),
            );
            self.links.insert(to, link);
        }

        let queued = self.links.get(&to).is_some_and(|link| link.send(bytes));
        if !queued {
            self.manager.unreachable(to);
        }
    }

    /// Sends a frame to a remote agent. The frame is dropped if the agent has no session.
    pub fn send_agent(&mut self, node: NodeId, frame: ManagerFrame) {
        if let Some(session) = self.sessions.get(&node)
            && session.queue.try_send(frame).is_err()
        {
            warn!("node {node} is not reading its messages; closing its session");
            self.sessions.remove(&node);
        }
    }

    /// Returns whether the node's agent is connected to this manager.
    pub fn has_session(&self, node: NodeId) -> bool {
        self.sessions.contains_key(&node)
    }

    /// Registers an agent's connection, replacing any previous one from the same node.
    pub fn add_session(&mut self, context: &Context, peer: Peer, addr: String, connection: Connection) {
        self.next_connection += 1;
        let number = self.next_connection;
        let (queue, frames) = mpsc::channel(SESSION_QUEUE);
        let (sending, receiving) = connection.split();
        let reading = tokio::spawn(read_session(receiving, peer.node, number, context.clone()));
        tokio::spawn(write_session(sending, frames));

        let peer = dispatcher::AgentNode { node_id: peer.node, role: peer.role, addr };
        let node = peer.node_id;
        self.sessions.insert(node, Session { connection: number, peer, queue, reading });
    }

    pub fn agent_message(
        &mut self,
        now: swarm_types::Timestamp,
        connection: u64,
        node: NodeId,
        message: AgentMessage,
    ) -> Result<(), ConsensusError> {
        match self.sessions.get(&node) {
            Some(session) if session.connection == connection => self.manager.handle_agent(now, &session.peer, message),
            _ => Ok(()),
        }
    }

    /// Forgets an agent's closed connection. The dispatcher isn't notified, because it detects a lost agent through
    /// missed heartbeats.
    pub fn agent_gone(&mut self, connection: u64, node: NodeId) {
        if self.sessions.get(&node).is_some_and(|session| session.connection == connection) {
            self.sessions.remove(&node);
        }
    }

    /// Returns the managers that nodes can connect to.
    pub fn managers(&self) -> Vec<ManagerPeer> {
        self.manager.members().values().cloned().collect()
    }

    /// Opens the task logs that readers are waiting for.
    pub fn open_logs(&mut self, context: &Context) {
        for (node, frame) in self.logs.open_streams(context, self.manager.store(), self.node) {
            self.open_log(context, node, frame);
        }
    }

    /// Requests a task's log from a node. If the node's agent isn't connected, the log stream ends immediately.
    fn open_log(&mut self, context: &Context, node: NodeId, frame: ManagerFrame) {
        let ManagerFrame::LogOpen { stream, .. } = frame else { return };
        if self.has_session(node) {
            self.send_agent(node, frame);
            context.spawn(async move {
                tokio::time::sleep(CONNECT_TIMEOUT).await;
                LoopEvent::LogExpired(stream)
            });
        } else {
            self.logs.expire(stream);
        }
    }
}

impl Drop for RunningManager {
    fn drop(&mut self) {
        self.fail_requests(&messages::not_a_manager());
    }
}

impl Waiting {
    fn answer(self, answer: Result<Answer, ControlError>) {
        match (self, answer) {
            (waiting, Err(error)) => waiting.fail(error),
            (Self::Control(reply), Ok(Answer::Control(response))) => drop(reply.send(Ok(response))),
            (Self::Issue(issued, reply), Ok(Answer::Written)) => drop(reply.send(Ok(*issued))),
            (Self::Group(raft, reply), Ok(Answer::Member { raft_id, members })) => {
                let _ = reply.send(Ok(Joined { raft_id, members, raft }));
            }
            (waiting, Ok(_)) => waiting
                .fail(ControlError::new(NodeErrorKind::Internal, "the manager's response does not match the request")),
        }
    }

    fn fail(self, error: ControlError) {
        match self {
            Self::Control(reply) => drop(reply.send(Err(error))),
            Self::Issue(_, reply) => drop(reply.send(Err(error))),
            Self::Group(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

/// Opens the node's Raft log, and warns about any repairs.
fn open_raft_log(context: &Context, identity: &Identity) -> Result<(RaftLog, PersistedState), StartError> {
    let key = SealKey::new(&identity.raft_key).ok_or(StartError::Key)?;
    let (log, state, repairs) = RaftLog::open(&context.dir.join("raft"), key)?;
    for repair in repairs {
        warn!("{repair}");
    }
    Ok((log, state))
}

async fn read_session(mut receiving: Receiving, node: NodeId, connection: u64, context: Context) {
    let post = |loop_event| context.mailbox.send((context.epoch, loop_event));
    let reason = loop {
        match receiving.receive().await {
            Ok(message) => {
                if post(LoopEvent::Agent { connection, node, message }).await.is_err() {
                    return;
                }
            }
            Err(reason) => break reason,
        }
    };
    debug!("session of node {node} ended: {reason}");
    let _ = post(LoopEvent::AgentGone { connection, node }).await;
}

async fn write_session(mut sending: Sending, mut frames: mpsc::Receiver<ManagerFrame>) {
    let opened: WireAnswer<()> = Ok(());
    if sending.send(&opened).await.is_err() {
        return;
    }
    while let Some(frame) = frames.recv().await {
        if sending.send(&frame).await.is_err() {
            return;
        }
    }
    sending.close().await;
}

/// Returns the name of a role, for log messages.
pub(super) const fn role_text(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Manager => "manager",
        NodeRole::Worker => "worker",
    }
}
