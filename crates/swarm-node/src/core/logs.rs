//! Service and task logs. The leader requests the logs from the nodes that run the tasks. Each task's log arrives over
//! a separate connection, and the leader merges the lines for the client.

use std::sync::Arc;

use futures_util::StreamExt;
use rustls::ClientConfig;
use tokio::sync::mpsc;

use super::active_node::ActiveNode;
use super::forwarding::{Route, unreachable};
use super::handle::Reply;
use super::log_broker::{QUEUE, relay_lines};
use super::{LogRequest, messages};
use crate::runner::LogMessage;
use crate::transport::wire::{Answer, Request};
use crate::transport::{Connection, dial};

impl ActiveNode {
    /// Streams task logs. The leader collects them itself, and other managers fetch them from the leader.
    pub fn logs(&mut self, request: LogRequest, hops: u8, reply: Reply<mpsc::Receiver<LogMessage>>) {
        match self.route(hops) {
            Err(refusal) => drop(reply.send(Err(refusal))),

            Ok(Route::Here) => {
                let Some(managing) = &mut self.managing else { return };
                let lines = managing.logs.add(request);
                managing.open_logs(&self.context);
                let _ = reply.send(Ok(lines));
            }

            Ok(Route::There(leader)) => {
                let config = self.credentials.borrow().client.clone();
                tokio::spawn(async move {
                    let connection = match request_logs(&leader.addr, config, request, hops + 1).await {
                        Ok(connection) => connection,
                        Err(error) => return drop(reply.send(Err(error))),
                    };
                    let (lines, receiver) = mpsc::channel(QUEUE);
                    if reply.send(Ok(receiver)).is_ok() {
                        relay_lines(connection, leader.node_id, lines).await;
                    }
                });
            }
        }
    }

    /// Streams logs to a reader on another manager.
    pub fn logs_for(&mut self, request: LogRequest, hops: u8, mut connection: Connection) {
        let (reply, lines) = tokio::sync::oneshot::channel();
        self.logs(request, hops, reply);

        tokio::spawn(async move {
            let lines = lines.await.unwrap_or_else(|_| Err(messages::not_a_manager()));
            let answer: Answer<()> = lines.as_ref().map(drop).map_err(Clone::clone);
            if connection.send(&answer).await.is_err() {
                return;
            }

            if let Ok(lines) = lines {
                send_lines(lines, connection).await;
            }
        });
    }
}

/// Asks the leader for logs, and returns the connection on which they arrive.
async fn request_logs(addr: &str, config: Arc<ClientConfig>, request: LogRequest, hops: u8) -> Answer<Connection> {
    let mut connection = dial(addr, config).await.map_err(|error| unreachable(&error))?;
    connection.ask::<()>(Request::Logs(Box::new(request)), hops).await.map_err(|error| unreachable(&error))??;
    Ok(connection)
}

/// Sends log lines in batches, until they end or the peer disconnects.
async fn send_lines(mut lines: mpsc::Receiver<LogMessage>, connection: Connection) {
    let mut batches = futures_util::stream::poll_fn(move |context| lines.poll_recv(context)).ready_chunks(64);
    let (mut sending, mut receiving) = connection.split();

    loop {
        let batch = tokio::select! {
            batch = batches.next() => batch,
            // The peer never sends data, so this read only completes when the peer disconnects.
            _ = receiving.receive_bytes() => return,
        };
        let Some(batch) = batch else { break };
        if sending.send(&batch).await.is_err() {
            return;
        }
    }
    sending.close().await;
}
