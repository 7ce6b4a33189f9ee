//! Too many managers are lost for good: the operator has the last one go on alone (`docker swarm init --force-new-cluster`), or
//! begins again with a copy of a manager's disk. Both may lose what was acknowledged to users last; nothing else may be lost, and
//! all must come right again.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager::consensus::PersistedState;
use swarm_manager::control_api::ControlRequest;
use swarm_manager::manager::{Manager, ManagerConfig};
use swarm_types::*;

use crate::disk::ManagerDisk;
use crate::papers::Papers;
use crate::world::acts::kill;
use crate::world::beginnings::new_cluster;
use crate::world::membership;
use crate::world::{Event, World};

/// A manager is stopped for so long to copy its disk.
const COPYING: Duration = Duration::from_secs(2);
/// One of the lost managers turns up again so long after the others were given up.
const TURNS_UP: Duration = Duration::from_secs(10);
/// Between two looks at which nodes there are.
const LOOK: Duration = Duration::from_secs(5);

/// A node that has heard from the managers has stopped the tasks that they do not know within this time, and lost nodes are dropped.
const CATCHING_UP: Duration = Duration::from_secs(60);

/// Managers that go on from an earlier state cannot know which addresses were given out since, and may give one out again.
/// Nothing can prevent that while its holder is out of reach; it must end soon after every node has heard from them.
#[derive(Default)]
pub(crate) struct Recovery {
    /// Hosts that have had no session since.
    unaware: BTreeSet<usize>,
    ends: Timestamp,
}

impl Recovery {
    /// A host got the facts of a session.
    pub fn heard(&mut self, host: usize, now: Timestamp) {
        if self.unaware.remove(&host) {
            self.ends = now.plus(CATCHING_UP);
        }
    }

    /// Whether an address may still have two holders.
    pub fn lasts(&self, now: Timestamp) -> bool {
        !self.unaware.is_empty() || now < self.ends
    }
}

/// The copy of a manager's disk.
pub(crate) struct Backup {
    host: usize,
    node: NodeId,
    config: ManagerConfig,
    state: PersistedState,
    /// How far its store was.
    version: Version,
    papers: Papers,
}

/// All managers but one are lost. Of three or more, one turns up again with its disk when the others have been given up.
pub(crate) fn lose_majority(world: &mut World<'_>, survivor: usize, patience: Duration) {
    let is_fit = world.hosts[survivor].manager_disk.as_ref().is_some_and(|(_, disk)| disk.has_state());
    let others: Vec<usize> =
        (0..world.hosts.len()).filter(|host| *host != survivor && world.hosts[*host].is_manager()).collect();
    if !is_fit || others.is_empty() || world.membership.is_busy() {
        return;
    }
    world.trace(&format!("managers {others:?} are lost, host {survivor} is left"));
    let (back, gone) = others.split_at(usize::from(others.len() > 1));
    for host in back {
        kill(world, *host, patience + TURNS_UP, true);
    }
    for host in gone {
        membership::come_back_as_another(world, *host, NodeRole::Manager);
    }
    world.later(patience, Event::GoOnAlone { host: survivor });
}

/// The operator has a manager go on without the others.
pub(crate) fn go_on_alone(world: &mut World<'_>, host: usize) -> Result<(), String> {
    let this = &mut world.hosts[host];
    let version = this.manager.as_ref().map(|manager| manager.store().version());
    let Some((config, disk)) = &mut this.manager_disk else { return Ok(()) };
    let (config, state) = (config.clone(), disk.read());
    world.trace(&format!("host {host} goes on alone"));
    alone(world, host, config, &state, version.unwrap_or_default())
}

fn alone(
    world: &mut World<'_>,
    host: usize,
    config: ManagerConfig,
    state: &PersistedState,
    version: Version,
) -> Result<(), String> {
    let (now, addr) = (world.clock(host), world.hosts[host].manager_addr());
    // Another process, which draws other random numbers: else it would give newcomers the raft ids of those who are left behind.
    let config = ManagerConfig { seed: world.random.next_u64(), ..config };
    // as the command's flags have it
    let spec = new_cluster().spec;
    let state = Manager::state_of_one(now, &config, addr, &spec, state)
        .map_err(|error| format!("host {host} cannot go on alone: {error}"))?;
    membership::stop_managing(world, host);
    world.client.lost_after(version)?;
    world.thoughts = Default::default();
    world.checker.forget();
    world.recovery.unaware = (0..world.hosts.len()).collect();
    world.group += 1;
    let this = &mut world.hosts[host];
    this.group = world.group;
    (this.manager_disk, this.lock) = (Some((config, ManagerDisk::new(state))), None);
    this.managers = vec![this.peer()];
    let (is_up, managers) = (this.is_up(), this.managers.clone());
    world.later(LOOK, Event::TidyUp);
    if !is_up {
        return world.start(host);
    }
    world.hosts[host].start_manager(now)?;
    world.agent_input(host, swarm_agent::Input::Managers(managers))
}

/// A manager's disk is copied, while its processes are stopped.
pub(crate) fn back_up(world: &mut World<'_>, host: usize) {
    let this = &mut world.hosts[host];
    let Some(version) = this.manager.as_ref().map(|manager| manager.store().version()) else { return };
    let (node, papers) = (this.node, this.papers.clone());
    let Some((config, disk)) = this.manager_disk.as_mut().filter(|(_, disk)| disk.has_state()) else { return };
    let (config, state) = (config.clone(), disk.read());
    world.backup = Some(Backup { host, node, config, state, version, papers });
    world.trace(&format!("host {host}'s disk is copied"));
    kill(world, host, COPYING, false);
}

/// All managers are lost for good, and the operator begins again with the copy. Where the root has changed since, the workers would
/// not know it: then it is kept.
pub(crate) fn restore(world: &mut World<'_>) -> Result<(), String> {
    let fits = |backup: &Backup| world.hosts.iter().all(|host| host.papers == backup.papers);
    if world.membership.is_busy() || !world.backup.as_ref().is_some_and(fits) {
        return Ok(());
    }
    let Some(Backup { host, node, config, state, version, papers }) = world.backup.take() else { return Ok(()) };
    world.trace(&format!("all managers are lost, and host {host} begins again with the copy"));
    let is_lost = |one: &usize| *one != host && world.hosts[*one].role == NodeRole::Manager;
    let lost: Vec<usize> = (0..world.hosts.len()).filter(is_lost).collect();
    for lost in lost {
        membership::come_back_as_another(world, lost, NodeRole::Manager);
    }
    membership::out_of_the_swarm(world, host);
    let this = &mut world.hosts[host];
    (this.node, this.role, this.role_told, this.out, this.papers) =
        (node, NodeRole::Manager, NodeRole::Manager, false, papers);
    alone(world, host, config, &state, version)
}

/// The operator looks which nodes the managers know and which there are: those that are not known join anew, and those that are no
/// more are removed.
pub(crate) fn tidy_up(world: &mut World<'_>) -> Result<(), String> {
    world.later(LOOK, Event::TidyUp);
    let Some(leader) = world.leader().filter(|_| !world.membership.is_busy()) else { return Ok(()) };
    let Some(manager) = &world.hosts[leader].manager else { return Ok(()) };
    let known: Vec<NodeId> = manager.store().nodes().iter().map(|node| node.id).collect();
    let stranger = world.hosts.iter().position(|host| !host.out && !known.contains(&host.node));
    if let Some(host) = stranger {
        world.trace(&format!("host {host} is not known any more, and joins anew"));
        membership::come_back_as_another(world, host, world.hosts[host].role);
        return Ok(());
    }
    let Some(gone) = known.into_iter().find(|node| world.host_of(*node).is_none()) else { return Ok(()) };
    world.trace(&format!("node {gone} is no more"));
    let remove = ControlRequest::RemoveNode { node: gone.to_string(), force: true };
    world.on_manager(leader, |manager, now| manager.control(now, &remove).map(drop))
}
