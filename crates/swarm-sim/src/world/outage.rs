//! Takes a host down for a while.

use std::time::Duration;

use swarm_types::IdSource;

use crate::world::{Event, World};

/// How a host goes down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The daemon is killed. Disks and containers are unaffected.
    Crash,
    PowerFailure,
}

/// Takes a host down, and schedules a restart after `outage`.
pub(crate) fn kill(world: &mut World<'_>, host: usize, outage: Duration, fault: Fault) {
    if !world.hosts[host].is_up() {
        return;
    }

    let what = match fault {
        Fault::Crash => "is killed",
        Fault::PowerFailure => "loses power",
    };
    world.trace(&format!("host {host} {what} for {outage:?}"));
    stop(world, host, fault);
    world.later(outage, Event::Start { host });
}

/// Takes a host down without scheduling a restart.
pub(crate) fn stop(world: &mut World<'_>, host: usize, fault: Fault) {
    if fault == Fault::PowerFailure {
        let mut random = IdSource::from_seed(world.random.next_u64());
        world.hosts[host].power_failure(&mut random);
    } else {
        world.hosts[host].kill();
    }
    world.gossip_sim.stop(host, world.now);
    world.break_connections_to(host);
    world.client.manager_lost(host);
}
