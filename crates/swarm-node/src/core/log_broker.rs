//! The leader's log broker. When a client reads logs, the broker opens one stream for each requested task and merges
//! the lines of all streams.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt;
use swarm_manager::store::{Event, Store};
use swarm_types::{NodeId, Object, Task, TaskId, TaskState};
use tokio::sync::mpsc;
use tracing::debug;

use super::{Context, LogRequest};
use crate::runner::{LogMessage, LogStream, TaskLogRequest};
use crate::transport::wire::ManagerFrame;
use crate::transport::{Connection, TransportError};

/// How long a node has to connect to the leader after it was asked for a task's log.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of lines buffered for a slow reader before the senders block.
pub(super) const QUEUE: usize = 256;

/// Tracks log readers and the streams that feed them.
#[derive(Default)]
pub(super) struct LogBroker {
    next: u64,
    readers: BTreeMap<u64, Reader>,
    /// The log streams that the leader has requested and is still waiting for, because their nodes haven't connected
    /// yet.
    expected: BTreeMap<u64, (NodeId, mpsc::Sender<LogMessage>)>,
    changed: bool,
}

struct Reader {
    request: LogRequest,
    lines: mpsc::Sender<LogMessage>,
    opened: BTreeSet<TaskId>,
}

impl Reader {
    /// Returns a request and a node for each wanted log that isn't open yet, and marks it as open.
    fn new_logs(&mut self, store: &Store) -> Vec<(NodeId, TaskLogRequest)> {
        self.opened.retain(|task| store.tasks().get(*task).is_some());
        let named = self.request.tasks.iter().filter_map(|id| store.tasks().get(*id));
        let of_services = self.request.services.iter().flat_map(|id| store.service_tasks(*id));

        let mut logs = Vec::new();
        for task in named.chain(of_services).filter(|task| has_output(task)) {
            let Some(node) = task.node_id else { continue };
            let Some(service) = task.service_id else { continue };
            if self.opened.insert(task.id) {
                logs.push((node, TaskLogRequest { task: task.id, service, options: self.request.options.clone() }));
            }
        }
        logs
    }
}

impl LogBroker {
    /// Adds a client that reads logs. Call `open_streams` afterwards to open the logs that it requested.
    pub fn add(&mut self, request: LogRequest) -> mpsc::Receiver<LogMessage> {
        let (lines, receiver) = mpsc::channel(QUEUE);
        self.next += 1;
        self.readers.insert(self.next, Reader { request, lines, opened: BTreeSet::new() });
        self.changed = true;
        receiver
    }

    /// Handles a store event. If a task has changed while clients are reading logs, notes that there may be new logs to
    /// open.
    pub fn applied(&mut self, event: &Event) {
        self.changed |= !self.readers.is_empty() && matches!(event.object(), Object::Task(_));
    }

    /// Opens the logs of tasks that have started since the last call. Local logs are opened directly. For remote tasks,
    /// returns the requests to send to their nodes.
    pub fn open_streams(&mut self, context: &Context, store: &Store, this: NodeId) -> Vec<(NodeId, ManagerFrame)> {
        if !std::mem::take(&mut self.changed) {
            return Vec::new();
        }

        self.readers.retain(|_, reader| !reader.lines.is_closed());
        let mut frames = Vec::new();
        for reader in self.readers.values_mut() {
            for (node, request) in reader.new_logs(store) {
                if node == this {
                    let log = context.options.runner.logs(&request, node);
                    tokio::spawn(copy_lines(log, reader.lines.clone()));
                } else {
                    self.next += 1;
                    self.expected.insert(self.next, (node, reader.lines.clone()));
                    frames.push((node, ManagerFrame::LogOpen { stream: self.next, request }));
                }
            }
        }

        // Drop the readers that didn't ask to follow the logs, so that their channels close when the last stream ends.
        self.readers.retain(|_, reader| reader.request.options.follow);
        frames
    }

    /// Accepts the connection on which a node sends a requested log.
    pub fn connected(&mut self, node: NodeId, stream: u64, connection: Connection) {
        match self.expected.remove(&stream) {
            Some((expected, lines)) if expected == node => drop(tokio::spawn(relay_lines(connection, node, lines))),
            Some(entry) => drop(self.expected.insert(stream, entry)),
            None => {}
        }
    }

    /// Cancels a stream whose node never connected, and tells the reader.
    pub fn expire(&mut self, stream: u64) {
        if let Some((node, lines)) = self.expected.remove(&stream) {
            tokio::spawn(async move { lines.send(LogMessage::gap(node)).await });
        }
    }
}

/// Returns whether the task has, or had, a container.
fn has_output(task: &Task) -> bool {
    task.node_id.is_some() && task.status.state >= TaskState::Starting && task.status.state != TaskState::Rejected
}

/// Copies a local log to `lines` until either is closed.
async fn copy_lines(mut log: LogStream, lines: mpsc::Sender<LogMessage>) {
    while let Some(line) = until_closed(&lines, log.next()).await.flatten() {
        if lines.send(line).await.is_err() {
            return;
        }
    }
}

/// Copies log lines from `node`'s connection to `lines` until either is closed.
pub(super) async fn relay_lines(mut connection: Connection, node: NodeId, lines: mpsc::Sender<LogMessage>) {
    loop {
        match until_closed(&lines, connection.receive::<Vec<LogMessage>>()).await {
            Some(Ok(messages)) => {
                for message in messages {
                    if lines.send(message).await.is_err() {
                        return;
                    }
                }
            }
            Some(Err(TransportError::Closed)) | None => return,
            Some(Err(reason)) => {
                debug!("the log stream from node {node} broke: {reason}");
                let _ = lines.send(LogMessage::gap(node)).await;
                return;
            }
        }
    }
}

/// Runs `work`. Returns `None` if the client that reads the logs disconnects first.
async fn until_closed<T>(lines: &mpsc::Sender<LogMessage>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        result = work => Some(result),
        () = lines.closed() => None,
    }
}
