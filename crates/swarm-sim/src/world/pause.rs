//! Pauses all hosts at once, as when the container or virtual machine that holds a lab is paused. No host has failed, so the
//! swarm must continue as it was.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::*;

use crate::host::Host;
use crate::world::World;
use crate::world::error::SimError;

/// The longest pause, in milliseconds.
const MAX_PAUSE_MS: u64 = 120_000;
/// How long the swarm is watched afterwards. It's longer than a heartbeat timeout and an election timeout.
const WATCH_TIME: Duration = Duration::from_secs(21);

/// Pauses a converged swarm for a random time.
pub(crate) fn pause_all_hosts(world: &mut World<'_>) -> Result<(), SimError> {
    let pause = Duration::from_millis(world.random.below(MAX_PAUSE_MS));
    world.trace(&format!("all hosts stand still for {pause:?}"));
    let now = world.now;
    world.hosts.iter_mut().for_each(|host| stand_still(host, now, pause));

    expect_no_failover(world)
}

/// Nothing happens during a pause, so it takes no simulated time, and only the host's clock advances.
fn stand_still(host: &mut Host, now: Timestamp, pause: Duration) {
    let due = host.timeout().map(|(at, _)| host.time(at));
    let mut stalls = StallDetector::default();
    stalls.wake(host.time(now), due);
    host.advance_clock(pause);

    let resumed = host.time(now);
    if let Some(stall) = stalls.wake(resumed, due) {
        host.manager.iter_mut().for_each(|manager| manager.stalled(resumed, stall));
        host.agent.iter_mut().for_each(|agent| agent.stalled(resumed, stall));
    }
}

/// Runs the swarm for a while, and fails if the leader changes or a node stops being ready.
fn expect_no_failover(world: &mut World<'_>) -> Result<(), SimError> {
    let leader = world.leader();
    let ready = ready_nodes(world);

    let end = world.now.plus(WATCH_TIME);
    while world.now < end {
        world.step()?;
        if world.leader() != leader || !ready.is_subset(&ready_nodes(world)) {
            return Err(SimError::FailoverAfterPause);
        }
    }
    Ok(())
}

fn ready_nodes(world: &World<'_>) -> BTreeSet<NodeId> {
    let nodes = world.hosts.iter().filter_map(|host| world.leader_store()?.nodes().get(host.node));
    nodes.filter(|node| node.status.state == NodeState::Ready).map(|node| node.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_that_the_hosts_do_not_notice_is_reported() -> Result<(), SimError> {
        let mut trace = |_: &str| {};
        let mut world = World::of(IdSource::from_seed(1), 1, 3, &mut trace);
        world.form_swarm()?;
        world.advance_to(world.now.plus(WATCH_TIME))?;

        world.hosts.iter_mut().for_each(|host| host.advance_clock(Duration::from_secs(25)));
        assert!(matches!(expect_no_failover(&mut world), Err(SimError::FailoverAfterPause)));
        Ok(())
    }
}
