//! The thread on which a node's DNS servers run.
//!
//! The daemon's own thread blocks in netlink calls, which share one lock with every network namespace on the machine.
//! While other clusters boot, a call can take seconds, and running containers must still resolve names.

use std::io;
use std::thread::JoinHandle;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A Tokio runtime with a thread of its own. Dropping it ends its tasks, and waits until their sockets are closed.
pub(super) struct ServerThread {
    runtime: Handle,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl ServerThread {
    /// Starts the thread in the caller's network namespace, from which queries are then forwarded.
    pub(super) fn start() -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (report, reported) = std::sync::mpsc::channel();

        // A runtime may not be dropped in async code, so it lives entirely on the new thread.
        let thread =
            std::thread::Builder::new().name("dns".into()).spawn(move || {
                match Builder::new_current_thread().enable_all().build() {
                    Ok(runtime) => {
                        let _ = report.send(Ok(runtime.handle().clone()));
                        let _ = runtime.block_on(stopped);
                    }
                    Err(error) => drop(report.send(Err(error))),
                }
            })?;

        let runtime = reported.recv().map_err(io::Error::other)??;
        Ok(Self { runtime, running: Some((stop, thread)) })
    }

    pub(super) fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
