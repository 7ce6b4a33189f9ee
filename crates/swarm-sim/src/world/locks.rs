//! Simulates autolock: the operator enables it, rotates the unlock key and disables it. With autolock enabled, a
//! manager that stops stays down until the operator enters the unlock key for that manager's disk.
//!
//! The disk is locked with the newest key that the manager saw before it stopped, which may not be the swarm's current
//! key. Disk encryption is implemented in `swarm-node` and not modelled here.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager::control_api::{ControlRequest, FreshSecrets, Rotate};
use swarm_manager::manager::Manager;
use swarm_manager::store::Store;
use swarm_types::*;

use crate::world::World;
use crate::world::error::{InvariantError, SimError};

#[derive(Debug)]
pub(crate) struct Locks {
    random: IdSource,
    /// Every key that the operator has submitted, including those that were never applied.
    keys: BTreeSet<Vec<u8>>,
}

impl Locks {
    pub fn new(seed: u64) -> Self {
        Self { random: IdSource::from_seed(seed), keys: BTreeSet::new() }
    }

    /// Returns a random delay after which the operator unlocks a locked manager.
    pub fn unlock_delay(&mut self) -> Duration {
        Duration::from_millis(500 + self.random.below(10_000))
    }

    /// Checks that the store has an unlock key if and only if autolock is enabled, and that the operator knows the key.
    pub fn check(&self, store: &Store) -> Result<(), InvariantError> {
        let Some(cluster) = store.cluster() else { return Ok(()) };
        match &cluster.unlock_key {
            Some(_) if !cluster.spec.auto_lock_managers => Err(InvariantError::UnexpectedUnlockKey),
            None if cluster.spec.auto_lock_managers => Err(InvariantError::MissingUnlockKey),
            Some(lock) if !self.keys.contains(&lock.key.0) => Err(InvariantError::UnknownUnlockKey),
            _ => Ok(()),
        }
    }
}

/// Enables or disables autolock. If it is already enabled, enabling it rotates the unlock key.
pub(crate) fn operate(world: &mut World<'_>, lock: bool) -> Result<(), SimError> {
    let Some(leader) = world.leader() else { return Ok(()) };
    let cluster = world.hosts[leader].manager.as_ref().and_then(|manager| manager.store().cluster());
    let Some(cluster) = cluster.map(|cluster| Cluster::clone(cluster)) else { return Ok(()) };

    let mut spec = Box::new(cluster.spec);
    let rotates_key = lock && spec.auto_lock_managers;
    spec.auto_lock_managers = lock;
    let key: Vec<u8> = (0..4).flat_map(|_| world.locks.random.next_u64().to_be_bytes()).collect();
    world.locks.keys.insert(key.clone());

    let what = if rotates_key {
        "rotate the unlock key"
    } else if spec.auto_lock_managers {
        "enable autolock"
    } else {
        "disable autolock"
    };
    world.trace(&format!("request to host {leader}: {what}"));

    let request = ControlRequest::UpdateCluster {
        version: cluster.meta.version,
        spec,
        rotate: Rotate { unlock_key: rotates_key, ..Rotate::default() },
        fresh: Some(FreshSecrets { unlock_key: SecretBytes(key), ..FreshSecrets::default() }),
    };
    world.on_manager(leader, |manager, now| manager.control(now, &request).map(drop))
}

/// Checks a manager's store after a change and records the key that now encrypts its disk.
pub(crate) fn applied(world: &mut World<'_>, host: usize) -> Result<(), SimError> {
    let Some(store) = world.hosts[host].manager.as_ref().map(Manager::store) else { return Ok(()) };
    world.locks.check(store).map_err(|cause| InvariantError::OnHost { host, source: Box::new(cause) })?;
    let lock = store.cluster().and_then(|cluster| cluster.unlock_key.clone());
    world.hosts[host].lock = lock.map(|lock| lock.key);
    Ok(())
}
