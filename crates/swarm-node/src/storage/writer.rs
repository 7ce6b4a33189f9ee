//! The thread that writes the Raft log, so that the event loop never waits for the disk. Writes queued during one
//! `fsync` are batched into the next.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use swarm_manager::consensus::Persist;
use tokio::sync::mpsc;

use super::{RaftLog, StorageError};

/// The maximum number of writes that share one `fsync`.
const BATCH: usize = 64;

/// The thread's stack size. It only encodes and writes, so a small stack is enough.
const STACK_BYTES: usize = 256 * 1024;

/// The result of a write.
#[derive(Debug)]
pub enum Written {
    /// All writes up to this sequence number are on disk.
    Through(u64),
    /// A write failed, and the thread has stopped.
    Failed(StorageError),
}

/// A handle to the writer thread. Dropping it flushes the queue and stops the thread.
#[derive(Debug)]
pub struct RaftWriter {
    queue: Option<Sender<Persist>>,
    thread: Option<JoinHandle<()>>,
}

impl RaftWriter {
    /// Starts the thread. Results are sent in write order, tagged with `epoch`.
    pub fn start(log: RaftLog, epoch: u64, results: mpsc::UnboundedSender<(u64, Written)>) -> std::io::Result<Self> {
        let (queue, writes) = channel();
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || run(log, &writes, epoch, &results))?;
        Ok(Self { queue: Some(queue), thread: Some(thread) })
    }

    /// Queues a write.
    pub fn write(&self, persist: Persist) {
        // The thread only exits early after a failure, which it has already reported.
        if let Some(queue) = &self.queue {
            let _ = queue.send(persist);
        }
    }
}

impl Drop for RaftWriter {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn run(mut log: RaftLog, writes: &Receiver<Persist>, epoch: u64, results: &mpsc::UnboundedSender<(u64, Written)>) {
    let mut batch = Vec::new();
    while let Ok(first) = writes.recv() {
        batch.push(first);
        while batch.len() < BATCH
            && let Ok(next) = writes.try_recv()
        {
            batch.push(next);
        }

        let through = batch.last().map_or(0, |persist| persist.number);
        let result = log.write(&batch);
        batch.clear();
        match result {
            Ok(()) => drop(results.send((epoch, Written::Through(through)))),
            Err(error) => {
                let _ = results.send((epoch, Written::Failed(error)));
                return;
            }
        }
    }
}
