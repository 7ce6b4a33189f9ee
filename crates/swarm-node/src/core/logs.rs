//! Service and task logs. The leader requests the logs from the nodes that run the tasks. Each task's log arrives over
//! a separate connection, and the leader merges the lines for the client.

use futures_util::StreamExt;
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
                let store = managing.manager.store();
                let frames = managing.logs.open_streams(&self.context, store, self.identity.node);
                for (node, frame) in frames {
                    managing.open_log(&self.context, node, frame);
                }
                let _ = reply.send(Ok(lines));
            }
            Ok(Route::There(leader)) => {
                let config = self.credentials.borrow().client.clone();
                tokio::spawn(async move {
                    let exchange = async {
                        let mut connection = dial(&leader.addr, config).await?;
                        let answer: Answer<()> = connection.ask(Request::Logs(Box::new(request)), hops + 1).await?;
                        Ok((connection, answer))
                    };
                    match exchange.await {
                        Ok((connection, Ok(()))) => {
                            let (lines, receiver) = mpsc::channel(QUEUE);
                            if reply.send(Ok(receiver)).is_ok() {
                                relay_lines(connection, leader.node_id, lines).await;
                            }
                        }
                        Ok((_, Err(refusal))) => drop(reply.send(Err(refusal))),
                        Err(error) => drop(reply.send(Err(unreachable(&error)))),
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
            let Ok(lines) = lines else { return };
            let mut lines = tokio_stream(lines).ready_chunks(64);
            let (mut sending, mut receiving) = connection.split();
            loop {
                let chunk: Vec<LogMessage> = tokio::select! {
                    chunk = lines.next() => match chunk {
                        Some(chunk) => chunk,
                        None => break,
                    },
                    // The peer never sends data, so this read only completes when the peer disconnects.
                    _ = receiving.receive_bytes() => return,
                };
                if sending.send(&chunk).await.is_err() {
                    return;
                }
            }
            sending.close().await;
        });
    }
}

fn tokio_stream(mut lines: mpsc::Receiver<LogMessage>) -> impl futures_util::Stream<Item = LogMessage> + Unpin {
    futures_util::stream::poll_fn(move |context| lines.poll_recv(context))
}
