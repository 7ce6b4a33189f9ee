//! The state of a node that belongs to a swarm: its agent, its certificate and, on a manager, the control plane.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarm_agent::{Agent, Input, Output, RuntimeEvent, SessionFacts};
use swarm_manager::dispatcher;
use swarm_types::{AgentMessage, DispatcherMessage, ManagerPeer, Network, NodeId, NodeRole, Reachability, Timestamp};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use super::agent_log::AgentLog;
use super::handle::Reply;
use super::held_sessions::{HOLD_TICKS, HeldSessions, Sender};
use super::identity::Identity;
use super::managing::{Event, RunningManager};
use super::renewal_schedule::Renewal;
use super::{Context, LoopEvent, NodeError, NodeErrorKind, messages, seed};
use crate::agent_io::{Lanes, Link, LinkEvent, TaskFiles};
use crate::ca::Credentials;
use crate::networking::NetworkFacts;
use crate::storage::{RaftLog, StorageError, Written};
use crate::transport::Listener;

/// How long a leaving node waits for its tasks to stop before it leaves anyway.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The agent's maximum backoff between session attempts, in Raft ticks (8 s with Docker's tick length).
const MAX_BACKOFF_TICKS: u32 = 8;

/// The default data path port, as in Docker (RFC 7348, section 8.1).
const VXLAN_PORT: u16 = 4789;

/// A node that belongs to a swarm.
pub(super) struct ActiveNode {
    pub context: Context,
    pub identity: Identity,
    pub credentials: watch::Sender<Arc<Credentials>>,
    pub agent: Agent,
    pub agent_log: AgentLog,
    pub lanes: Lanes,
    task_files: TaskFiles,
    link: AgentLink,
    link_number: u64,
    held: HeldSessions,
    /// What the managers reported about this node in the agent's latest session.
    pub facts: Option<Box<SessionFacts>>,
    /// The networks that the managers have sent to the agent. `None` until the agent has received them.
    networks: Option<Vec<Arc<Network>>>,
    /// The listener on the swarm port. Only managers and nodes being promoted have one.
    pub listener: Option<Listener>,
    pub managing: Option<RunningManager>,
    pub group_join: GroupJoin,
    pub renewal: Renewal,
    /// The error that keeps the node from working, if any.
    pub error: Option<String>,
    /// When to try the disk again, after a failed write.
    pub disk_retry: Option<Timestamp>,
    leaving: Option<Leaving>,
    left: bool,
    activation: Option<Activation>,
    /// Whether to keep the swarm state if the pending init or join request fails. This is `true` if the node was
    /// already in the swarm before the request.
    keep_state_on_failure: bool,
    /// The Tokio tasks that read Raft messages from other managers. Dropping them closes the connections.
    pub raft_readers: JoinSet<()>,
}

/// A pending init or join request, answered once the node is active.
struct Activation {
    reply: Reply<NodeId>,
    /// When the request times out. The join itself continues in the background.
    until: Timestamp,
}

/// A pending leave request, answered once the tasks have stopped.
struct Leaving {
    reply: Reply<()>,
    /// When the node leaves anyway.
    until: Timestamp,
}

/// The state of a manager's attempt to join the Raft group.
#[derive(Debug, Default)]
pub(super) struct GroupJoin {
    /// When to send the next request to join the Raft group.
    pub at: Option<Timestamp>,
    pub in_flight: bool,
    /// The address of a manager on which `docker swarm init --force-new-cluster` was run. If this is set, the request
    /// to join the Raft group goes to that manager.
    pub new_cluster_addr: Option<String>,
    /// Whether this manager failed to join the cluster that `--force-new-cluster` created. If so, it next tries to
    /// rejoin the old Raft group.
    pub rejoin_old_group: bool,
}

/// The agent's connection to a manager.
enum AgentLink {
    None,
    /// The manager runs in this process.
    Local,
    Remote(Link),
}

/// The outcome of one iteration of the event loop.
pub(super) enum Turn {
    /// There is nothing left to do.
    Quiet,
    /// The node has left the swarm. Holds the reply to the leave request.
    Left(Option<Reply<()>>),
    /// The pending init or join failed. Holds the channel for the reply, and the error.
    NotEntered(Reply<NodeId>, NodeError),
}

impl ActiveNode {
    /// Starts a node from the identity stored on its disk.
    pub fn restore(context: Context, mut identity: Identity) -> Result<Self, StorageError> {
        identity.refresh_address();

        let unusable = |reason: String| StorageError::Unusable { path: context.dir.clone(), reason };
        let credentials = identity.credentials().map_err(|error| unusable(error.to_string()))?;
        let role = credentials.facts.peer.role;
        let renewal = Renewal::plan(&credentials.facts);

        let (task_files, tasks, damaged) = TaskFiles::open(&context.dir.join("tasks"))?;
        for warning in damaged {
            warn!("{warning}");
        }

        let mut description = context.options.runner.description();
        description.tls = credentials.tls_info.clone();
        let config = swarm_agent::Config { description, managers: identity.managers.clone(), seed: seed() };
        let mut agent = Agent::new(config);
        agent.set_max_backoff(context.options.tick * MAX_BACKOFF_TICKS);
        let agent_log = AgentLog::new(identity.node, &tasks);
        agent.handle(context.now(), Input::Restored(tasks));

        let epoch = context.epoch;
        let wrap = move |task, event| (epoch, LoopEvent::Runtime(task, event));
        let lanes = Lanes::new(context.options.runner.clone(), context.mailbox.clone(), wrap);

        let mut active = Self {
            credentials: watch::Sender::new(Arc::new(credentials)),
            agent,
            agent_log,
            lanes,
            task_files,
            link: AgentLink::None,
            link_number: 0,
            held: HeldSessions::default(),
            facts: None,
            networks: None,
            listener: None,
            managing: None,
            group_join: GroupJoin::default(),
            renewal,
            error: None,
            disk_retry: None,
            leaving: None,
            left: false,
            activation: None,
            keep_state_on_failure: false,
            raft_readers: JoinSet::new(),
            identity,
            context,
        };
        if role == NodeRole::Manager {
            active.manage();
        }
        Ok(active)
    }

    /// Stores the reply channel of an init or join request. The request is answered once the node is active.
    pub fn set_entering(&mut self, reply: Reply<NodeId>, until: Timestamp) {
        self.activation = Some(Activation { reply, until });
    }

    /// Stores the reply channel of a request, as `set_entering` does. Use this for a node that is already in the swarm
    /// and must stay in the swarm even if the request fails.
    pub fn set_returning(&mut self, reply: Reply<NodeId>, until: Timestamp) {
        self.set_entering(reply, until);
        self.keep_state_on_failure = true;
        // The node only counts as active again once its agent has a new session with a manager.
        self.facts = None;
    }

    /// Returns whether an init or join request is waiting for the node to become active.
    pub fn is_activating(&self) -> bool {
        self.activation.is_some()
    }

    /// Returns whether the node already listens on `addr`, either directly or through a wildcard address.
    pub fn listens_at(&self, addr: SocketAddr) -> bool {
        let is_wildcard = |bound: SocketAddr| bound.ip().is_unspecified() && bound.port() == addr.port();
        self.listener.as_ref().is_some_and(|listener| listener.addr == addr || is_wildcard(listener.addr))
    }

    /// Starts the manager from its Raft log, or schedules a request to join the Raft group if it has no Raft ID yet.
    pub fn manage(&mut self) {
        if let Err(error) = self.listen() {
            return self.fail(messages::cannot_listen(self.identity.listen_addr, &error));
        }
        let Some(raft_id) = self.identity.raft_id else {
            self.group_join.at = Some(self.context.now());
            return;
        };

        let credentials = self.credentials.subscribe();
        match RunningManager::restore(&self.context, &self.identity, raft_id, Default::default(), credentials) {
            Ok(managing) => self.managing = Some(managing),
            Err(error) => self.start_failed(error),
        }
    }

    fn listen(&mut self) -> std::io::Result<()> {
        if self.listener.is_none() {
            self.listener = Some(self.listen_at(self.identity.listen_addr)?);
        }
        Ok(())
    }

    /// Binds a listener for the swarm port.
    pub fn listen_at(&self, addr: SocketAddr) -> std::io::Result<Listener> {
        let context = &self.context;
        let incoming = context.wrap(|incoming| LoopEvent::Incoming(Box::new(incoming)));
        let listener = Listener::bind(addr, self.credentials.subscribe(), context.mailbox.clone(), incoming)?;
        info!("listening for swarm connections on {}", listener.addr);
        Ok(listener)
    }

    /// Stops the manager and deletes its Raft state.
    pub fn stop_managing(&mut self) {
        if self.managing.take().is_some() {
            info!("this node is no longer a manager");
        }
        // If an error stopped the manager, clear that error. The node can still work as a worker.
        self.error = None;
        self.group_join = GroupJoin::default();
        self.listener = None;
        self.drop_manager(self.context.now());

        self.identity.raft_id = None;
        self.identity.lock_version = Default::default();

        // Drop the unlock key, because autolock doesn't apply to workers. Each write keeps the previous identity file
        // as a backup, so it takes two writes to get rid of a locked one.
        let was_locked = self.identity.unlock_key.take().is_some();
        if was_locked {
            self.store_identity();
        }
        self.store_identity();

        if let Err(error) = remove_dir(&self.context.dir.join("raft")) {
            warn!("{error}");
        }
    }

    /// Stops the manager and ends the agent's local session. The state on disk is kept.
    pub fn drop_manager(&mut self, now: Timestamp) {
        self.managing = None;
        self.held = HeldSessions::default();
        if matches!(self.link, AgentLink::Local) {
            self.link = AgentLink::None;
            self.agent.handle(now, Input::Disconnected);
        }
    }

    /// Ends the agent's session, local or remote, so that the agent reconnects to a manager.
    pub fn drop_session(&mut self, now: Timestamp) {
        if !matches!(self.link, AgentLink::None) {
            self.link = AgentLink::None;
            self.agent.handle(now, Input::Disconnected);
        }
    }

    /// Stops the manager after a fatal error. `docker info` shows the reason, and restarting the daemon starts the
    /// manager again.
    pub fn fail(&mut self, reason: String) {
        error!("{reason}");
        if let Some(managing) = &mut self.managing {
            managing.fail_requests(&messages::manager_stopped(&reason));
        }
        self.drop_manager(self.context.now());
        self.error = Some(reason);
    }

    pub fn store_identity(&mut self) {
        if let Err(error) = self.identity.store(&self.context.dir) {
            self.storage_failed(&error);
        }
    }

    pub fn role(&self) -> NodeRole {
        self.credentials.borrow().facts.peer.role
    }

    /// Returns whether the node has a manager certificate, even if its control plane isn't running.
    pub fn is_manager(&self) -> bool {
        self.role() == NodeRole::Manager
    }

    /// Returns the error for a request that needs a running manager.
    pub fn not_managing(&self) -> NodeError {
        match &self.error {
            Some(reason) if self.is_manager() => messages::manager_stopped(reason),
            _ => messages::not_a_manager(),
        }
    }

    /// Returns whether this node is the leader.
    pub fn leads(&self) -> bool {
        self.managing.as_ref().is_some_and(|managing| managing.manager.is_leader())
    }

    /// Returns when to call `tick` next.
    pub fn deadline(&self) -> Option<Timestamp> {
        let deadlines = [
            self.managing.as_ref().map(|managing| managing.manager.poll_timeout()),
            self.leaving.as_ref().map(|leaving| leaving.until),
            self.activation.as_ref().map(|activation| activation.until),
            self.agent.poll_timeout(),
            self.renewal.deadline(),
            self.group_join.at,
            self.held.deadline(),
            self.disk_retry,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Adjusts deadlines after the system clock jumped by `offset_nanos`. See
    /// [`Core::follow_clock`](super::Core::follow_clock).
    pub fn clock_set(&mut self, offset_nanos: i64) {
        if let Some(managing) = &mut self.managing {
            managing.manager.clock_set(offset_nanos);
        }
        self.agent.clock_set(offset_nanos);
        self.held.clock_set(offset_nanos);

        let deadlines = [
            self.leaving.as_mut().map(|leaving| &mut leaving.until),
            self.activation.as_mut().map(|activation| &mut activation.until),
            self.group_join.at.as_mut(),
            self.disk_retry.as_mut(),
        ];
        for deadline in deadlines.into_iter().flatten() {
            *deadline = deadline.moved(offset_nanos);
        }
        self.renewal.clock_set(&self.credentials.borrow().facts);
    }

    /// Keeps the time for which this process stood still from counting against other nodes.
    pub fn stalled(&mut self, now: Timestamp, stall: Duration) {
        if let Some(managing) = &mut self.managing {
            managing.manager.stalled(now, stall);
        }
        self.agent.stalled(now, stall);
    }

    pub fn tick(&mut self, now: Timestamp) {
        let due = |at: Option<Timestamp>| at.is_some_and(|at| at <= now);

        if let Some(managing) = &mut self.managing
            && managing.manager.poll_timeout() <= now
            && let Err(error) = managing.manager.tick(now)
        {
            self.fail(error.to_string());
        }
        if due(self.agent.poll_timeout()) {
            self.agent.tick(now);
        }

        if due(self.renewal.deadline()) {
            self.renew(now);
        }
        if due(self.disk_retry) {
            self.retry_disk(now);
        }
        if due(self.group_join.at) {
            self.join_group();
        }

        // Time out the user's pending requests.
        if self.leaving.as_ref().is_some_and(|leaving| leaving.until <= now) {
            warn!("timed out waiting for tasks to stop; leaving the swarm anyway");
            self.left = true;
        }
        if let Some(activation) = self.activation.take_if(|activation| activation.until <= now) {
            let _ = activation.reply.send(Err(messages::join_timed_out()));
        }
    }

    pub fn handle_event(&mut self, now: Timestamp, loop_event: LoopEvent) {
        match loop_event {
            // Traffic from other nodes.
            LoopEvent::Incoming(incoming) => self.incoming(now, *incoming),
            LoopEvent::Raft { from, bytes } => self.raft_message(now, from, &bytes),
            LoopEvent::Agent { connection, node, message } => {
                self.agent_message(now, Sender::Remote { connection, node }, message);
            }
            LoopEvent::AgentGone { connection, node } => {
                if let Some(managing) = &mut self.managing {
                    managing.agent_gone(connection, node);
                }
            }

            // The local agent's inputs. Events from its earlier connections are dropped.
            LoopEvent::Link(number, event) if number == self.link_number => self.link_event(now, event),
            LoopEvent::Link(..) => {}
            LoopEvent::Runtime(task, event) => {
                if event == RuntimeEvent::Removed {
                    self.lanes.removed(task);
                }
                self.agent.handle(now, Input::Runtime { task, event });
            }

            // Results of background work.
            LoopEvent::GroupJoined(result) => self.group_joined(now, result),
            LoopEvent::GroupChecked(checked) => self.group_checked(now, *checked),
            LoopEvent::Signed(signed) => self.signed(now, *signed),
            LoopEvent::Renewed(result) => self.renewed(now, *result),
            LoopEvent::LogExpired(stream) => {
                if let Some(managing) = &mut self.managing {
                    managing.logs.expire(stream);
                }
            }
            LoopEvent::Control(pending) => self.dispatch(now, *pending),
            LoopEvent::Entered(_) => {}
        }
    }

    fn raft_message(&mut self, now: Timestamp, from: NodeId, bytes: &[u8]) {
        let Some(managing) = &mut self.managing else { return };
        if !managing.is_member(from) {
            return;
        }

        match managing.manager.handle_raft(now, bytes) {
            Ok(()) => {}
            Err(error) if managing.manager.has_failed() => self.fail(error.to_string()),
            // A malformed message from one peer must not stop this manager.
            Err(error) => warn!("failed to handle a Raft message from node {from}: {error}"),
        }
    }

    /// Handles the result of a write by the Raft log's writer thread.
    pub fn written(&mut self, generation: u64, written: Written) {
        let Some(managing) = self.managing.as_mut().filter(|managing| managing.generation == generation) else {
            return;
        };
        match written {
            Written::Through(number) => {
                if let Err(error) = managing.manager.persisted(self.context.now(), number) {
                    self.fail(error.to_string());
                }
            }
            Written::Failed(error) => self.storage_failed(&error),
        }
    }

    fn link_event(&mut self, now: Timestamp, event: LinkEvent) {
        match event {
            LinkEvent::Up => self.agent.handle(now, Input::Connected),
            LinkEvent::Message(message) => self.agent_log.deliver(&mut self.agent, now, message),
            LinkEvent::Down(reason) => {
                self.agent_log.session_failed(&reason);
                self.link = AgentLink::None;
                self.agent.handle(now, Input::Disconnected);
            }
        }
    }

    /// Processes the outputs of the manager and the agent until neither has any left.
    pub fn settle(&mut self, now: Timestamp) -> Turn {
        while self.process_outputs(now) {}
        self.persist_settings();
        if let Some(managing) = &mut self.managing {
            managing.publish_leader();
        }

        // Answer a pending leave, init or join request if its outcome is known.
        if self.left {
            return Turn::Left(self.leaving.take().map(|leaving| leaving.reply));
        }
        if let Some(reason) = &self.error
            && let Some(Activation { reply, .. }) = self.activation.take()
        {
            let error = NodeError::new(NodeErrorKind::Internal, reason.clone());
            if !self.keep_state_on_failure {
                return Turn::NotEntered(reply, error);
            }
            let _ = reply.send(Err(error));
        }
        self.reply_if_active();
        Turn::Quiet
    }

    /// Drains the manager, the agent and the held sessions once. Returns whether there was anything to do, which may have
    /// caused more output.
    fn process_outputs(&mut self, now: Timestamp) -> bool {
        let mut progressed = false;
        while let Some(event) = self.managing.as_mut().and_then(|managing| managing.next(&self.context)) {
            progressed = true;
            match event {
                Event::Done => {}
                Event::ToOwnAgent(message) => self.handle_local_agent_message(now, *message),
                Event::Removed => {
                    self.stop_managing();
                    self.check_membership(now);
                }
            }
        }

        while let Some(output) = self.agent.poll_output() {
            progressed = true;
            self.handle_agent_output(now, output);
        }

        while let Some((sender, request)) = self.held.release(now, self.is_electing()) {
            progressed = true;
            self.dispatch_agent_message(now, sender, request);
        }
        progressed
    }

    /// Persists the Raft configuration and the autolock key. At its next start, the daemon needs both before it can
    /// read the Raft log.
    fn persist_settings(&mut self) {
        let managing = self.managing.as_ref();
        let Some(cluster) = managing.and_then(|managing| managing.manager.store().cluster()) else { return };
        let unlock_key = cluster.unlock_key.as_ref().map(|lock| &lock.key);

        // While the log is replayed, the cluster object may have an older key than the identity.
        let cluster_is_newer = cluster.meta.version > self.identity.lock_version;
        let key_changed = unlock_key != self.identity.unlock_key.as_ref();
        if key_changed && cluster_is_newer {
            self.identity.unlock_key = unlock_key.cloned();
            self.identity.lock_version = cluster.meta.version;
            self.identity.raft.clone_from(&cluster.spec.raft);
            info!(
                "this manager {} to be unlocked after a restart",
                if unlock_key.is_some() { "needs" } else { "does not need" }
            );
            if let Err(error) = self.identity.store_lock(&self.context.dir) {
                self.storage_failed(&error);
            }
        } else if cluster.spec.raft != self.identity.raft {
            self.identity.raft.clone_from(&cluster.spec.raft);
            self.store_identity();
        }
    }

    /// Returns whether this manager can neither open a session nor name another manager that can.
    fn is_electing(&self) -> bool {
        self.managing.as_ref().is_some_and(|RunningManager { manager, .. }| {
            !manager.is_leader() && manager.leader().is_none_or(|leader| leader.node_id == self.identity.node)
        })
    }

    /// Handles an agent's message to this node's manager.
    fn agent_message(&mut self, now: Timestamp, sender: Sender, message: AgentMessage) {
        if matches!(message, AgentMessage::Session { .. }) && self.is_electing() {
            self.held.hold(now.plus(self.context.options.tick * HOLD_TICKS), sender, message);
        } else {
            self.dispatch_agent_message(now, sender, message);
        }
    }

    /// Passes a message to the dispatcher, unless its sender has disconnected in the meantime.
    fn dispatch_agent_message(&mut self, now: Timestamp, sender: Sender, message: AgentMessage) {
        let Some(managing) = &mut self.managing else { return };
        let result = match sender {
            Sender::Remote { connection, node } => managing.agent_message(now, connection, node, message),
            Sender::Local { link } if link == self.link_number && matches!(self.link, AgentLink::Local) => {
                let addr = self.identity.advertise_addr.ip().to_string();
                let from = dispatcher::AgentNode { node_id: self.identity.node, role: NodeRole::Manager, addr };
                managing.manager.handle_agent(now, &from, message)
            }
            Sender::Local { .. } => Ok(()),
        };
        if let Err(error) = result {
            self.fail(error.to_string());
        }
    }

    fn handle_local_agent_message(&mut self, now: Timestamp, message: DispatcherMessage) {
        if matches!(self.link, AgentLink::Local) {
            self.agent_log.deliver(&mut self.agent, now, message);
        }
    }

    fn handle_agent_output(&mut self, now: Timestamp, output: Output) {
        match output {
            Output::Connect(manager) => self.connect(now, manager),
            Output::Disconnect => {
                self.agent_log.gave_up();
                self.link = AgentLink::None;
            }
            Output::Send(message) => self.send_to_manager(now, message),

            Output::Runtime(command) => self.lanes.command(command),
            Output::Persist(task) => {
                self.agent_log.task_changed(&task.task);
                if let Err(error) = self.task_files.put(&task) {
                    warn!("{error}");
                }
            }
            Output::Forget(task) => {
                self.agent_log.task_removed(task);
                if let Err(error) = self.task_files.remove(task) {
                    warn!("{error}");
                }
            }

            Output::Session(facts) => self.session_facts(now, facts),
            Output::Networks(networks) => {
                self.networks = Some(networks);
                self.publish_networks();
            }
            Output::Left => {
                if let AgentLink::Remote(link) = std::mem::replace(&mut self.link, AgentLink::None) {
                    link.finish();
                }
                self.left = true;
            }
        }
    }

    /// Sends a message from the local agent, or ends the agent's session if that's impossible.
    fn send_to_manager(&mut self, now: Timestamp, message: AgentMessage) {
        let is_sent = match &self.link {
            AgentLink::Local if self.managing.is_some() => {
                return self.agent_message(now, Sender::Local { link: self.link_number }, message);
            }
            AgentLink::Remote(link) => link.send(message),
            _ => false,
        };
        if !is_sent {
            self.agent_log.session_failed("the manager isn't accepting messages");
            self.link = AgentLink::None;
            self.agent.handle(now, Input::Disconnected);
        }
    }

    /// Connects the agent to the leader. If the leader is unknown, connects to the manager that the agent chose.
    fn connect(&mut self, now: Timestamp, chosen: ManagerPeer) {
        self.link_number += 1;
        let leader = self.managing.as_ref().and_then(RunningManager::expected_leader);
        let target = leader.cloned().unwrap_or(chosen);
        self.agent_log.connecting(&target);

        if target.node_id == self.identity.node {
            if self.managing.is_some() {
                self.link = AgentLink::Local;
                self.agent.handle(now, Input::Connected);
            } else {
                self.agent.handle(now, Input::Disconnected);
            }
            return;
        }

        let context = &self.context;
        let epoch = context.epoch;
        let number = self.link_number;
        self.link = AgentLink::Remote(Link::open(
            target.addr,
            self.credentials.borrow().client.clone(),
            context.options.runner.clone(),
            self.identity.node,
            context.mailbox.clone(),
            move |event| (epoch, LoopEvent::Link(number, event)),
        ));
    }

    fn session_facts(&mut self, now: Timestamp, facts: Box<SessionFacts>) {
        if !facts.managers.is_empty() && facts.managers != self.identity.managers {
            self.identity.managers.clone_from(&facts.managers);
            self.store_identity();
        }

        self.trust(&facts.trust_root);
        let differs = |wanted: &Vec<u8>| *wanted != self.credentials.borrow().tls_info.cert_issuer_public_key;
        let reissue = facts.issuer.as_ref().is_some_and(differs);
        if reissue || facts.node.role != self.role() {
            self.renew(now);
        }

        self.facts = Some(facts);
        self.check_membership(now);
        self.publish_networks();
    }

    /// Passes the node's network configuration to the task runner, once the managers have sent both the session details
    /// (`facts`) and the networks.
    fn publish_networks(&self) {
        let Some(facts) = &self.facts else { return };
        let Some(networks) = &self.networks else { return };

        let address = self.identity.advertise_addr.ip();
        let manager = |peer: &ManagerPeer| Some(peer.addr.parse::<SocketAddr>().ok()?.ip());
        self.context.options.runner.networks(Some(NetworkFacts {
            node: self.identity.node,
            name: self.context.options.runner.description().hostname,
            address,
            data_path: self.identity.data_path.unwrap_or(address),
            data_path_port: u16::try_from(facts.data_path_port).ok().filter(|port| *port != 0).unwrap_or(VXLAN_PORT),
            managers: facts.managers.iter().filter_map(manager).collect(),
            keys: facts.network_keys.clone(),
            networks: networks.clone(),
            attachments: facts.node.attachments.clone(),
        }));
    }

    /// Answers the pending init or join request if the node has become active.
    fn reply_if_active(&mut self) {
        if self.activation.is_none() || self.facts.is_none() {
            return;
        }

        let is_working_manager = self.managing.as_ref().is_some_and(|managing| {
            managing.manager.leader().is_some() && managing.manager.store().nodes().get(self.identity.node).is_some()
        });
        if (is_working_manager || self.role() == NodeRole::Worker)
            && let Some(activation) = self.activation.take()
        {
            let _ = activation.reply.send(Ok(self.identity.node));
        }
    }

    /// Returns the warning with which `docker swarm leave` is refused unless `--force` is given. Returns `None` if the
    /// node may leave without that flag.
    pub fn leave_warning(&self) -> Option<NodeError> {
        if !self.is_manager() {
            return None;
        }
        let Some(managing) = self.managing.as_ref().filter(|managing| managing.manager.leader().is_some()) else {
            return Some(messages::leaving_manager(None));
        };

        let statuses = managing.manager.manager_statuses();
        let unreachable = statuses.values().filter(|status| status.reachability == Reachability::Unreachable).count();
        let reachable = statuses.len() - unreachable;
        Some(messages::leaving_manager(Some((reachable, unreachable))))
    }

    /// Starts leaving the swarm: notifies the managers and stops all tasks.
    pub fn leave(&mut self, now: Timestamp, reply: Reply<()>) {
        if self.leaving.is_some() {
            let message = "the node is already leaving the swarm";
            let _ = reply.send(Err(NodeError::new(NodeErrorKind::Unavailable, message)));
            return;
        }

        if let Some(activation) = self.activation.take() {
            let _ = activation.reply.send(Err(messages::left_while_joining()));
        }
        self.leaving = Some(Leaving { reply, until: now.plus(LEAVE_TIMEOUT) });
        self.agent.handle(now, Input::Leave);
    }
}

/// Deletes all swarm state in `dir`.
pub(super) fn remove_state(dir: &Path) -> Result<(), StorageError> {
    if !dir.exists() {
        return Ok(());
    }
    // Remove the identity first, so that an interrupted removal leaves the node outside the swarm.
    crate::storage::CheckedFile::new(dir.join("identity")).remove()?;
    remove_dir(dir)
}

fn remove_dir(dir: &Path) -> Result<(), StorageError> {
    match std::fs::remove_dir_all(dir) {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(StorageError::Io { action: "remove", path: dir.to_owned(), source })
        }
        _ => Ok(()),
    }
}

/// Deletes any existing Raft log to make room for a new one.
pub(super) fn fresh_raft_dir(dir: &Path) -> Result<(), StorageError> {
    if RaftLog::exists(dir) {
        remove_dir(dir)?;
    }
    Ok(())
}
