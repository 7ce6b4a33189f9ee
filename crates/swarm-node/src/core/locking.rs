//! Autolock: a manager's keys are encrypted at rest with an unlock key that only the swarm's owner has.
//!
//! After a restart, the manager waits for that key, so the disk alone isn't enough to read the swarm's secrets or to
//! impersonate the manager. The `identity` module does the encryption. The unlock key is part of the cluster object,
//! and each manager re-encrypts its keys when the unlock key changes.

use swarm_manager::ca::parse_unlock_key;
use swarm_types::SecretString;
use tracing::{info, warn};

use super::active_node::ActiveNode;
use super::handle::Reply;
use super::{Core, NodeError, messages};
use crate::agent_io::TaskFiles;

impl Core {
    /// Handles `docker swarm unlock`.
    pub(super) fn unlock(&mut self, key: &SecretString) -> Result<(), NodeError> {
        let Some(locked) = &self.locked else {
            return Err(match &self.active {
                Some(active) if active.is_manager() => messages::not_locked(),
                _ => self.no_manager(),
            });
        };
        let key = parse_unlock_key(&key.0).ok_or_else(messages::no_unlock_key)?;
        let identity = locked.unlocked(key).ok_or_else(messages::wrong_unlock_key)?;
        self.context.epoch += 1;
        let active = ActiveNode::restore(self.context.clone(), identity).map_err(messages::internal)?;
        info!("node {} was unlocked and is rejoining its swarm", active.identity.node);
        self.locked = None;
        self.active = Some(Box::new(active));
        Ok(())
    }

    /// Leaves a swarm whose state is locked or unreadable. As with a normal leave, the task containers are removed.
    pub(super) fn leave_unreadable(&mut self, force: bool, reply: Reply<()>) {
        if !force && self.locked.is_some() {
            return drop(reply.send(Err(messages::leaving_locked())));
        }

        let tasks = match TaskFiles::open(&self.context.dir.join("tasks")) {
            Ok((_, tasks, _)) => tasks,
            Err(error) => {
                warn!("failed to read this node's tasks while leaving the swarm: {error}");
                Vec::new()
            }
        };

        let runner = self.context.options.runner.clone();
        self.locked = None;
        self.broken = None;
        let result = self.forget_swarm();
        tokio::spawn(async move {
            for stored in tasks {
                if let Err(error) = runner.remove(stored.task.id).await {
                    warn!("failed to remove a task container after leaving the swarm: {error}");
                }
            }
            let _ = reply.send(result);
        });
    }
}
