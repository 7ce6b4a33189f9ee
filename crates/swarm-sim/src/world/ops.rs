//! Applies a scenario's operations to the simulated swarm.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::scenario::Op;
use crate::world::error::SimError;
use crate::world::outage::{Fault, kill};
use crate::world::{Event, World};
use crate::world::{certificates, disaster, locks, membership, users};

/// Applies one operation.
pub(crate) fn apply(world: &mut World<'_>, op: Op) -> Result<(), SimError> {
    let count = world.hosts.len();
    match op {
        Op::Request(choice) => return world.client_turn(Some(choice)),
        Op::Read { user, choice } => users::read(world, user, choice),
        Op::Write { user } => return users::write(world, user),
        Op::Lock => return locks::operate(world, true),
        Op::EndLock => return locks::operate(world, false),
        Op::NewRoot => return certificates::rotate(world),

        // After shrinking has removed workers from a scenario, an operation may refer to a host that no longer exists.
        Op::Kill { host, .. }
        | Op::PowerFailure { host, .. }
        | Op::DiskFailure { host, .. }
        | Op::ReplaceManager { host }
        | Op::Leave { host }
        | Op::LoseMajority { survivor: host, .. }
        | Op::BackUp { host }
            if host >= count => {}

        Op::Kill { host, back_after } => kill(world, host, Duration::from_millis(back_after), Fault::Crash),
        Op::PowerFailure { host, back_after } => {
            kill(world, host, Duration::from_millis(back_after), Fault::PowerFailure)
        }
        Op::DiskFailure { host, back_after } => {
            // A manager that loses its disk has forgotten its votes, so it must not return as the same Raft member.
            if !world.hosts[host].is_manager() && !world.hosts[host].out {
                kill(world, host, Duration::from_millis(back_after), Fault::PowerFailure);
                world.trace(&format!("host {host} loses its disk"));
                world.hosts[host].lose_disk();
            }
        }

        Op::CutOff { hosts, time } => {
            world.gossip_sim.record_disruption(&world.network, world.now);
            world.network.partition(hosts.into_iter().collect::<BTreeSet<_>>());
            world.later(Duration::from_millis(time), Event::Heal);
        }
        Op::BadNetwork { lost, doubled, delay, time } => {
            world.gossip_sim.record_disruption(&world.network, world.now);
            world.network.loss = lost;
            world.network.doubled = doubled;
            world.network.delay = Duration::from_millis(delay);
            world.later(Duration::from_millis(time), Event::Heal);
        }

        Op::ReplaceManager { host } => membership::lose_manager(world, host),
        Op::Leave { host } => return membership::leave(world, host),
        Op::LoseMajority { survivor, patience } => {
            disaster::lose_majority(world, survivor, Duration::from_millis(patience));
        }
        Op::BackUp { host } => disaster::back_up(world, host),
        Op::Restore => return disaster::restore(world),
    }
    Ok(())
}
