//! The handle through which the HTTP routes send commands to the node's event loop and await the replies.

use std::time::Duration;

use swarm_manager::control_api::{ControlError, ControlErrorKind, ControlRequest, ControlResponse};
use swarm_types::{NodeId, ObjectId, SecretString, TaskId};
use tokio::sync::{broadcast, mpsc, oneshot};

use super::{InitOptions, JoinOptions, LogRequest, NodeError, SwarmCounts, SwarmEvent, SwarmInfo};
use crate::runner::LogMessage;

/// The capacity of the command queue. The event loop replies in microseconds, so the queue only fills if a client opens
/// this many connections at once. Further senders then wait.
const COMMAND_QUEUE: usize = 256;

/// The number of events that are buffered for a slow `docker events` reader. A reader that falls further behind loses
/// events.
const EVENT_QUEUE: usize = 1024;

/// A handle to the node's event loop. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct NodeHandle {
    commands: mpsc::Sender<Command>,
    events: broadcast::Sender<SwarmEvent>,
}

/// A request to the event loop.
#[derive(Debug)]
pub(crate) enum Command {
    Control(Box<ControlRequest>, Reply<ControlResponse>),
    Init(Box<InitOptions>, Reply<NodeId>),
    Join(Box<JoinOptions>, Reply<NodeId>),
    Leave { force: bool, reply: Reply<()> },
    Unlock(SecretString, Reply<()>),
    Info(oneshot::Sender<SwarmInfo>),
    Counts(oneshot::Sender<Option<SwarmCounts>>),
    Logs(Box<LogRequest>, Reply<mpsc::Receiver<LogMessage>>),
    Describe,
    Shutdown(oneshot::Sender<()>),
}

/// How long `swarm_unlock` waits for the unlocked manager to find a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type Reply<T> = oneshot::Sender<Result<T, NodeError>>;

impl NodeHandle {
    /// Creates a handle and the receiver for its commands.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Command>) {
        let (commands, receiver) = mpsc::channel(COMMAND_QUEUE);
        (Self { commands, events: broadcast::Sender::new(EVENT_QUEUE) }, receiver)
    }

    /// Returns the sender on which the event loop publishes events for `subscribe`.
    pub(crate) fn event_sender(&self) -> broadcast::Sender<SwarmEvent> {
        self.events.clone()
    }

    /// Sends a control API request. The leader handles it, other managers forward it, and other nodes reject it.
    pub async fn control(&self, request: ControlRequest) -> Result<ControlResponse, ControlError> {
        self.ask(|reply| Command::Control(Box::new(request), reply)).await
    }

    /// Attaches a container on this node to a swarm network, through any reachable manager.
    ///
    /// Returns the ID of the attachment task, which carries the addresses. The agent passes that task to the runner
    /// with [`swarm_types::TaskSpec::attachment`] set.
    pub async fn attach_network(
        &self,
        network: &str,
        container_id: &str,
        addresses: Vec<String>,
    ) -> Result<TaskId, ControlError> {
        let request = |node| ControlRequest::AttachNetwork {
            node,
            network: network.to_owned(),
            container_id: container_id.to_owned(),
            addresses,
        };
        let response = self.ask_for_this_node(request).await.map_err(|error| {
            ControlError::new(error.kind, format!("Could not attach to network {network}: {}", error.message))
        })?;

        match response {
            ControlResponse::Created { id: ObjectId::Task(id), .. } => Ok(id),
            _ => {
                Err(ControlError::new(ControlErrorKind::Internal, "the manager's response does not match the request"))
            }
        }
    }

    /// Removes one of this node's attachments. A missing attachment isn't an error, because the managers may have
    /// removed it first.
    pub async fn detach_network(&self, attachment: TaskId) -> Result<(), ControlError> {
        match self.ask_for_this_node(|node| ControlRequest::DetachNetwork { node, attachment }).await {
            Err(error) if error.kind != ControlErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    async fn ask_for_this_node(
        &self,
        request: impl FnOnce(NodeId) -> ControlRequest,
    ) -> Result<ControlResponse, ControlError> {
        match self.swarm_info().await.node_id {
            Some(node) => self.control(request(node)).await,
            None => Err(super::messages::not_in_swarm()),
        }
    }

    /// Creates a swarm with this node as its first manager.
    pub async fn swarm_init(&self, options: InitOptions) -> Result<NodeId, NodeError> {
        self.ask(|reply| Command::Init(Box::new(options), reply)).await
    }

    /// Joins a swarm.
    pub async fn swarm_join(&self, options: JoinOptions) -> Result<NodeId, NodeError> {
        self.ask(|reply| Command::Join(Box::new(options), reply)).await
    }

    /// Leaves the swarm.
    pub async fn swarm_leave(&self, force: bool) -> Result<(), NodeError> {
        self.ask(|reply| Command::Leave { force, reply }).await
    }

    /// Unlocks a locked manager with its unlock key (`SWMKEY-1-...`).
    ///
    /// Returns once the manager knows the leader, or after a few seconds. The wait is limited because no leader can be
    /// elected while too many other managers are still locked.
    pub async fn swarm_unlock(&self, key: SecretString) -> Result<(), NodeError> {
        self.ask(|reply| Command::Unlock(key, reply)).await?;
        self.wait_for_leader(LEADER_TIMEOUT).await;
        Ok(())
    }

    /// Returns the node's swarm status.
    pub async fn swarm_info(&self) -> SwarmInfo {
        let (reply, answer) = oneshot::channel();
        if self.commands.send(Command::Info(reply)).await.is_err() {
            return SwarmInfo::default();
        }
        answer.await.unwrap_or_default()
    }

    /// Returns the number of objects in the swarm, or `None` if this node isn't a manager.
    pub async fn swarm_counts(&self) -> Option<SwarmCounts> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Command::Counts(reply)).await.ok()?;
        answer.await.ok().flatten()
    }

    /// Waits up to `timeout` for a restarted manager to find a leader. Without a leader, the manager can't serve swarm
    /// requests. Returns immediately if the node isn't a manager.
    pub async fn wait_for_leader(&self, timeout: Duration) {
        let elected = async {
            loop {
                let info = self.swarm_info().await;
                if !info.control_available || info.error.is_empty() {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let _ = tokio::time::timeout(timeout, elected).await;
    }

    /// Subscribes to future changes of the swarm's objects. Only managers produce events.
    pub fn subscribe(&self) -> broadcast::Receiver<SwarmEvent> {
        self.events.subscribe()
    }

    /// Streams task logs from all nodes. The channel closes when the logs end. Drop the receiver to stop following.
    /// A [`LogMessage::gap`] names a node that couldn't be reached.
    pub async fn logs(&self, request: LogRequest) -> Result<mpsc::Receiver<LogMessage>, NodeError> {
        self.ask(|reply| Command::Logs(Box::new(request), reply)).await
    }

    /// Sends the task runner's description to the managers again. Call this when the engine's labels have changed.
    pub async fn update_description(&self) {
        let _ = self.commands.send(Command::Describe).await;
    }

    /// Stops the event loop. Containers keep running.
    pub async fn shutdown(&self) {
        let (reply, answer) = oneshot::channel();
        if self.commands.send(Command::Shutdown(reply)).await.is_ok() {
            let _ = answer.await;
        }
    }

    async fn ask<T>(&self, command: impl FnOnce(Reply<T>) -> Command) -> Result<T, NodeError> {
        let stopping = || NodeError::new(ControlErrorKind::Unavailable, "the node is shutting down");
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())?
    }
}
