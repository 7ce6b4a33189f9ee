//! An agent's connection to a remote manager. The connection carries the agent's session. This module also sends task
//! logs when the manager requests them.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use rustls::ClientConfig;
use swarm_types::{AgentMessage, DispatcherMessage, NodeId};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tracing::debug;

use crate::runner::{LogMessage, TaskLogRequest, TaskRunner};
use crate::transport::wire::{Answer, ManagerFrame, Request};
use crate::transport::{Connection, Sending, TransportError, dial};

/// The maximum number of messages queued for the manager. Agents send few messages, so a full queue means that the
/// manager is unreachable.
const QUEUE: usize = 256;

/// How long a closing link may take to flush its queue.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of log lines per frame.
const MAX_LINES_PER_FRAME: usize = 64;

/// The maximum number of concurrent log streams. Further requests are ignored.
const MAX_LOG_STREAMS: usize = 1000;

/// An event on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// The connection is established.
    Up,
    /// A message arrived from the dispatcher.
    Message(DispatcherMessage),
    /// The connection failed or was lost, for the given reason.
    Down(String),
}

/// A connection to a manager. Dropping it closes the connection.
#[derive(Debug)]
pub struct Link {
    queue: Option<mpsc::Sender<AgentMessage>>,
    task: Option<JoinHandle<()>>,
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// Everything needed to read task logs from the runner and stream them to the manager.
#[derive(Clone)]
struct Logs {
    runner: Arc<dyn TaskRunner>,
    node: NodeId,
    addr: String,
    config: Arc<ClientConfig>,
}

impl Link {
    /// Connects in the background. Events are converted with `wrap` and sent to `mailbox`.
    pub fn open<M: Send + 'static>(
        addr: String,
        config: Arc<ClientConfig>,
        runner: Arc<dyn TaskRunner>,
        node: NodeId,
        mailbox: mpsc::Sender<M>,
        wrap: impl Fn(LinkEvent) -> M + Send + Sync + 'static,
    ) -> Self {
        let (queue, frames) = mpsc::channel(QUEUE);
        let logs = Logs { runner, node, addr: addr.clone(), config: config.clone() };

        let task = tokio::spawn(async move {
            let down = match dial(&addr, config).await {
                Ok(connection) => run(connection, logs, frames, &mailbox, &wrap).await,
                Err(error) => Err(error),
            };
            let reason = match down {
                // For this, rustls has a long message about its own manual.
                Err(TransportError::Lost(error)) if error.kind() == ErrorKind::UnexpectedEof => TransportError::Closed,
                Err(error) => error,
                Ok(()) => TransportError::Closed,
            };
            let _ = mailbox.send(wrap(LinkEvent::Down(reason.to_string()))).await;
        });
        Self { queue: Some(queue), task: Some(task) }
    }

    /// Queues a message for the manager. Returns `false` if the queue is full or closed, in which case the link should
    /// be treated as down.
    pub fn send(&self, message: AgentMessage) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.try_send(message).is_ok())
    }

    /// Flushes the queue and closes the connection in the background.
    pub fn finish(mut self) {
        self.queue = None;
        if let Some(task) = self.task.take() {
            let abort = task.abort_handle();
            tokio::spawn(async move {
                if timeout(FLUSH_TIMEOUT, task).await.is_err() {
                    abort.abort();
                }
            });
        }
    }
}

/// Opens a session, then sends the agent's `messages` and passes the manager's to `mailbox` until the connection fails.
async fn run<M>(
    mut connection: Connection,
    logs: Logs,
    messages: mpsc::Receiver<AgentMessage>,
    mailbox: &mpsc::Sender<M>,
    wrap: &(impl Fn(LinkEvent) -> M + Send + Sync),
) -> Result<(), TransportError> {
    connection.hello(Request::Session, 0).await?;
    let opened: Answer<()> = connection.receive().await?;
    if let Err(refused) = opened {
        return Err(TransportError::Malformed(refused.message));
    }

    let (sending, mut receiving) = connection.split();
    // Dropping the link drops this set, which aborts the Tokio tasks in it.
    let mut tasks = JoinSet::new();
    tasks.spawn(send(sending, messages));
    let _ = mailbox.send(wrap(LinkEvent::Up)).await;

    loop {
        match receiving.receive().await? {
            ManagerFrame::Dispatcher(message) => drop(mailbox.send(wrap(LinkEvent::Message(message))).await),
            ManagerFrame::LogOpen { stream, request } => {
                // Forget finished streams, so that they don't count toward the limit.
                while tasks.try_join_next().is_some() {}
                // One of the tasks is `send`, which isn't a log stream.
                if tasks.len() <= MAX_LOG_STREAMS {
                    tasks.spawn(send_log(stream, request, logs.clone()));
                }
            }
        }
    }
}

async fn send(mut sending: Sending, mut messages: mpsc::Receiver<AgentMessage>) {
    while let Some(message) = messages.recv().await {
        // A failed send isn't reported here, because the connection's receiving half reports the lost connection.
        if sending.send(&message).await.is_err() {
            return;
        }
    }
    sending.close().await;
}

async fn send_log(stream: u64, request: TaskLogRequest, logs: Logs) {
    if let Err(error) = stream_log(stream, &request, logs).await {
        debug!("failed to send the log of task {}: {error}", request.task);
    }
}

async fn stream_log(stream: u64, request: &TaskLogRequest, logs: Logs) -> Result<(), TransportError> {
    let mut connection = dial(&logs.addr, logs.config).await?;
    connection.hello(Request::LogStream { stream }, 0).await?;
    let (mut sending, mut receiving) = connection.split();

    let mut lines = logs.runner.logs(request, logs.node).ready_chunks(MAX_LINES_PER_FRAME);
    loop {
        let messages: Option<Vec<LogMessage>> = tokio::select! {
            messages = lines.next() => messages,
            // The manager never sends data on a log connection, so this read only completes when it disconnects.
            _ = receiving.receive_bytes() => None,
        };
        let Some(messages) = messages else { break };
        sending.send(&messages).await?;
    }

    sending.close().await;
    // Wait for the manager to close too. Unread session tickets would reset the connection and cut off the log.
    let _ = receiving.receive_bytes().await;
    Ok(())
}
