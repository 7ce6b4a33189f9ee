//! Handles what the nodes' init processes tell the sandbox's: that a daemon is down, and that a node wants to go down.

use std::os::fd::{AsFd, OwnedFd};

use super::Init;
use crate::SandboxError;
use crate::node_init::Lasting;
use crate::protocol::{self, Invocation, NodeReport, Readable};
use crate::service::Power;
use crate::service_manager::Installation;

impl Init<'_> {
    /// Handles one node's report, and returns `false` if there is none.
    pub(super) fn on_reports(&mut self, ready: &Readable) -> bool {
        let mut sockets = self.nodes.iter().map(|node| node.reports.as_ref());
        let Some(index) = sockets.position(|socket| socket.is_some_and(|socket| ready.has(socket))) else {
            return false;
        };

        if let Err(error) = self.on_report(index) {
            eprintln!("{}: {error}", self.nodes[index].spec.name);
        }
        true
    }

    fn on_report(&mut self, index: usize) -> Result<(), SandboxError> {
        let node = &mut self.nodes[index];
        let Some(socket) = node.reports.take() else { return Ok(()) };
        match protocol::recv::<NodeReport>(socket.as_fd())? {
            // The node has lost power.
            None => Ok(()),
            Some((NodeReport::DaemonDown(is_down), _)) => {
                node.is_daemon_down = is_down;
                node.reports = Some(socket);
                Ok(())
            }
            Some((NodeReport::ShutDown { power, daemon }, files)) => {
                self.kill_node(index)?;
                if power == Power::Reboot { self.reboot(index, daemon, files) } else { Ok(()) }
            }
        }
    }

    fn reboot(&mut self, index: usize, daemon: Option<Invocation>, files: Vec<OwnedFd>) -> Result<(), SandboxError> {
        let mut files = files.into_iter();
        let listener = files.next().ok_or_else(|| SandboxError::Remote("the node's socket is missing".into()))?;
        let daemon = daemon.map(|invocation| Installation::new(invocation, files.collect())).transpose()?;
        self.restart(index, Lasting { listener, daemon })
    }
}
