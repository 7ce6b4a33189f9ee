//! Logs why the agent lost its manager, and why its tasks failed. The messages are SwarmKit's, because people search for them.

use std::collections::BTreeSet;

use swarm_agent::{Agent, Input, StoredTask};
use swarm_types::{DispatcherMessage, ManagerPeer, NodeId, Task, TaskId, TaskState, Timestamp};
use tracing::{error, info};

const TIMED_OUT: &str = "rpc error: code = DeadlineExceeded desc = context deadline exceeded";

/// What the log has already said about the agent.
pub(super) struct AgentLog {
    node: NodeId,
    /// The manager of the current connection, until its failure has been logged.
    manager: Option<ManagerPeer>,
    in_session: bool,
    failed_tasks: BTreeSet<TaskId>,
}

impl AgentLog {
    /// The failures among the `restored` tasks were logged by an earlier daemon.
    pub fn new(node: NodeId, restored: &[StoredTask]) -> Self {
        let tasks = restored.iter().map(|stored| &stored.task);
        let failed_tasks = tasks.filter(|task| has_failed(task)).map(|task| task.id).collect();
        Self { node, manager: None, in_session: false, failed_tasks }
    }

    /// Passes a manager's message to the agent, and logs what it does to the session.
    pub fn deliver(&mut self, agent: &mut Agent, now: Timestamp, message: DispatcherMessage) {
        if let DispatcherMessage::SessionInvalid { reason, leader } = &message {
            // A manager that isn't the leader sends every new agent on.
            if leader.is_some() && !agent.in_session() {
                self.manager = None;
            }
            self.session_failed(reason);
        }

        agent.handle(now, Input::Message(message));
        match (self.in_session, agent.in_session()) {
            (false, true) => self.session_opened(),
            (true, false) => self.session_failed("a change of this node's assignments was lost"),
            _ => {}
        }
    }

    pub fn connecting(&mut self, manager: &ManagerPeer) {
        self.manager = Some(manager.clone());
        self.in_session = false;
    }

    fn session_opened(&mut self) {
        self.in_session = true;
        if let Some(manager) = &self.manager {
            info!(module = "node/agent", node.id = %self.node, manager = manager.addr, "agent: registered");
        }
    }

    /// Logs the end of the current connection, unless that has been logged.
    pub fn session_failed(&mut self, reason: &str) {
        self.in_session = false;
        if let Some(manager) = self.manager.take() {
            error!(error = reason, module = "node/agent", node.id = %self.node, manager = manager.addr, "agent: session failed");
        }
    }

    /// Logs that the agent has closed its connection. If no other reason was logged, the manager has been silent.
    pub fn gave_up(&mut self) {
        match &self.manager {
            Some(ManagerPeer { node_id, addr }) if self.in_session => {
                error!(error = TIMED_OUT, module = "node/agent", node.id = %self.node, "heartbeat to manager {{{node_id} {addr}}} failed");
                self.session_failed(TIMED_OUT);
            }
            _ => self.session_failed("session initiation timed out"),
        }
    }

    /// Logs a task's failure, once.
    pub fn task_changed(&mut self, task: &Task) {
        if has_failed(task) && self.failed_tasks.insert(task.id) {
            error!(
                error = task.status.err,
                module = "node/agent/taskmanager",
                node.id = %self.node,
                service.id = task.service_id.map(tracing::field::display),
                task.id = %task.id,
                task.name = task.name(),
                "fatal task error"
            );
        }
    }

    pub fn task_removed(&mut self, task: TaskId) {
        self.failed_tasks.remove(&task);
    }
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}
