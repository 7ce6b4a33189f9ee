//! One host goes down after the swarm has converged. The managers must mark the host's node as
//! down within Docker's timeouts and reschedule the node's tasks. Then the host comes back.

use std::time::Duration;

use swarm_types::*;

use crate::world::World;
use crate::world::error::{InvariantError, SimError};
use crate::world::invariants::converged_without;
use crate::world::outage::{self, Fault};

/// The time limit for marking a node as down: three missed heartbeat periods, plus the time to deliver one message and
/// commit one write.
const DOWN_TIMEOUT: Duration = Duration::from_secs(16);
/// The time limit for marking a node as down if it was the leader. The limit covers an election (10 to 20 s, or twice
/// that after a split vote), plus six heartbeat periods for nodes to reconnect to the new leader.
const LEADER_DOWN_TIMEOUT: Duration = Duration::from_secs(16 + 2 * 20 + 30);
/// The time limit for recreating tasks after their restart delay, scheduling them and starting them.
const RESCHEDULE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a returning host to resume its role and remove its old tasks.
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

/// Takes one host down and brings it back. A manager is only chosen if the remaining managers would still have a
/// quorum.
pub(crate) fn take_one_host_down(world: &mut World<'_>) -> Result<(), SimError> {
    let leader = world.leader().ok_or(InvariantError::NoLeader)?;
    let members = world.hosts[leader].manager.as_ref().map_or(0, |manager| manager.members().len());
    let may_go: Vec<usize> =
        (0..world.hosts.len()).filter(|host| !world.hosts[*host].is_manager() || members >= 3).collect();
    let index = usize::try_from(world.random.below(may_go.len() as u64)).unwrap_or(0);
    let Some(host) = may_go.get(index).copied() else { return Ok(()) };
    let node = world.hosts[host].node;

    world.trace(&format!("host {host} goes down and stays down"));
    let fault = if world.random.below(2) == 0 { Fault::Crash } else { Fault::PowerFailure };
    outage::stop(world, host, fault);
    world.away = Some(host);

    let timeout = if host == leader { LEADER_DOWN_TIMEOUT } else { DOWN_TIMEOUT };
    world
        .until("the stopped host to be marked as down", world.now.plus(timeout), |world| is_marked_down(world, node))?;
    world.trace(&format!("host {host} is down"));
    wait_for_convergence(world, Some(node), RESCHEDULE_TIMEOUT)?;

    world.away = None;
    world.start(host)?;
    wait_for_convergence(world, None, RETURN_TIMEOUT)
}

fn is_marked_down(world: &World<'_>, node: NodeId) -> bool {
    let node = world.leader_store().and_then(|store| store.nodes().get(node));
    node.is_some_and(|node| node.status.state == NodeState::Down)
}

/// Waits for the swarm to converge. If a node was taken down, pass it as `away` so that the wait ignores it.
fn wait_for_convergence(world: &mut World<'_>, away: Option<NodeId>, timeout: Duration) -> Result<(), SimError> {
    let deadline = world.now.plus(timeout);
    loop {
        match converged_without(world, away) {
            Ok(()) => return Ok(()),
            Err(reason) if world.now > deadline => {
                let how = if away.is_some() { "went down" } else { "came back" };
                return Err(SimError::NotReconverged { how, source: Box::new(reason) });
            }
            Err(_) => {}
        }

        world.advance_to(world.now.plus(Duration::from_secs(1)))?;
    }
}
