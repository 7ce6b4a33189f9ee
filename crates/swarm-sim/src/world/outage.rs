//! Takes a host down for a while.

use std::time::Duration;

use swarm_types::IdSource;

use crate::world::{Event, World};

/// Kills a host's daemon, or cuts its power if `power` is set, and schedules a restart after `outage`.
pub(crate) fn kill(world: &mut World<'_>, host: usize, outage: Duration, power: bool) {
    if !world.hosts[host].is_up() {
        return;
    }
    world.trace(&format!("host {host} {} for {outage:?}", if power { "loses power" } else { "is killed" }));
    if power {
        let mut random = IdSource::from_seed(world.random.next_u64());
        world.hosts[host].power_failure(&mut random);
    } else {
        world.hosts[host].kill();
    }
    world.gossip_sim.stop(host, world.now);
    world.break_connections_to(host);
    world.client.manager_lost(host);
    world.later(outage, Event::Start { host });
}
