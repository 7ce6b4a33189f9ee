//! The thread that writes the Raft log, so that the event loop never waits for the disk. Writes queued during one
//! `fsync` are batched into the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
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
    epoch: u64,
    /// Weak, so that the channel still closes when the thread stops.
    results: mpsc::WeakUnboundedSender<(u64, Written)>,
    /// The number of queued writes that haven't been reported as on disk. After a failure, it never returns to zero.
    pending: Arc<AtomicUsize>,
}

impl RaftWriter {
    /// Starts the thread. Results are sent in write order, tagged with `epoch`.
    pub fn start(log: RaftLog, epoch: u64, results: mpsc::UnboundedSender<(u64, Written)>) -> std::io::Result<Self> {
        let (queue, writes) = channel();
        let pending = Arc::new(AtomicUsize::new(0));
        let mut writer =
            Self { queue: Some(queue), thread: None, epoch, results: results.downgrade(), pending: pending.clone() };

        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || run(log, &writes, epoch, &results, &pending))?;
        writer.thread = Some(thread);
        Ok(writer)
    }

    /// Queues a write.
    pub fn write(&self, persist: Persist) {
        // Every heartbeat causes an empty write. It's complete once the earlier ones are, which needn't wake the thread.
        if is_empty(&persist)
            && self.pending.load(Ordering::SeqCst) == 0
            && let Some(results) = self.results.upgrade()
        {
            let _ = results.send((self.epoch, Written::Through(persist.number)));
            return;
        }

        self.pending.fetch_add(1, Ordering::SeqCst);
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

fn is_empty(persist: &Persist) -> bool {
    let Persist { number: _, old_snapshots: _, snapshot, entries, hard_state, sync } = persist;
    snapshot.is_none() && entries.is_empty() && hard_state.is_none() && !sync
}

fn run(
    mut log: RaftLog,
    writes: &Receiver<Persist>,
    epoch: u64,
    results: &mpsc::UnboundedSender<(u64, Written)>,
    pending: &AtomicUsize,
) {
    let mut batch = Vec::new();
    while let Ok(first) = writes.recv() {
        batch.push(first);
        while batch.len() < BATCH
            && let Ok(next) = writes.try_recv()
        {
            batch.push(next);
        }

        let through = batch.last().map_or(0, |persist| persist.number);
        if let Err(error) = log.write(&batch) {
            let _ = results.send((epoch, Written::Failed(error)));
            return;
        }

        // Report first, so that no empty write overtakes these.
        let _ = results.send((epoch, Written::Through(through)));
        pending.fetch_sub(batch.len(), Ordering::SeqCst);
        batch.clear();
    }
}
