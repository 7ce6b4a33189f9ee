//! Simulated users who are slow to send their updates. Each user reads a service, pauses, and then sends an update to a
//! manager that claims to be the leader. If another user updated the service in the meantime, the store must reject the
//! stale write.

use std::sync::Arc;

use swarm_manager::manager::Manager;
use swarm_types::Service;

use crate::scenario::SLOW_USERS;
use crate::world::World;
use crate::world::error::SimError;

/// For each simulated user, the service that they have read but not yet updated.
pub(crate) type PendingReads = [Option<Arc<Service>>; SLOW_USERS];

/// Picks one of the managers that claim to be the leader.
fn some_leader(world: &World<'_>, choice: u64) -> Option<usize> {
    let leads = |host: &usize| world.hosts[*host].manager.as_ref().is_some_and(Manager::is_leader);
    pick((0..world.hosts.len()).filter(leads).collect(), choice)
}

fn pick<T>(all: Vec<T>, choice: u64) -> Option<T> {
    let index = usize::try_from(choice.checked_rem(all.len() as u64)?).ok()?;
    all.into_iter().nth(index)
}

pub(crate) fn read(world: &mut World<'_>, user: usize, choice: u64) {
    let leader = some_leader(world, choice).and_then(|host| Some((host, world.hosts[host].manager.as_ref()?)));
    let Some((host, manager)) = leader else { return };
    let Some(service) = pick(manager.store().services().iter().cloned().collect(), choice) else { return };
    let name = &service.spec.annotations.name;
    world.trace(&format!("user {user} reads {name} r{} on host {host}", crate::client::revision_of(&service.spec)));
    world.client.history.read(service.id, crate::client::revision_of(&service.spec), world.now);
    if let Some(pending_read) = world.pending_reads.get_mut(user) {
        *pending_read = Some(service);
    }
}

pub(crate) fn write(world: &mut World<'_>, user: usize) -> Result<(), SimError> {
    let Some(service) = world.pending_reads.get_mut(user).and_then(Option::take) else { return Ok(()) };
    let Some(host) = some_leader(world, user as u64) else { return Ok(()) };
    let client_request = world.client.revise(&service);
    world.submit(host, client_request)
}
