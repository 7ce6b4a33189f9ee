//! The simulated world: the hosts and a single queue of events in virtual time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use swarm_agent::Input;
use swarm_manager::consensus::ConsensusError;
use swarm_manager::dispatcher::AgentNode;
use swarm_manager::manager::{Manager, RequestId};
use swarm_manager::store::Store;
use swarm_types::*;

use crate::client::{Client, ClientRequest, RESTART_DELAY};
use crate::data_plane::Planes;
use crate::disputes::Disputes;
use crate::gossip::GossipSim;
use crate::host::{Host, Process};
use crate::network::Network;
use crate::runtime::Timer;
use crate::scenario::{Op, START, Scenario, Violation};

mod away;
mod bootstrap;
mod certificates;
mod disaster;
mod error;
mod invariants;
mod locks;
mod membership;
mod ops;
mod outage;
mod outputs;
mod pause;
#[cfg(test)]
mod tests;
mod users;
mod views;

use disaster::{Backup, Recovery};
use error::SimError;
use invariants::Checker;
use locks::Locks;
use membership::Membership;
use users::PendingReads;

/// The summary of a successful run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The initial number of managers.
    pub managers: usize,
    /// The initial number of workers.
    pub workers: usize,
    /// The number of events processed.
    pub steps: u64,
    /// The virtual time that the run took.
    pub time: Duration,
    /// The number of acknowledged client requests.
    pub acknowledged: u64,
    /// A digest of all applied store changes. The same seed gives the same digest.
    pub digest: u64,
    /// A digest of all gossip events. The same seed gives the same digest.
    pub gossip: u64,
    /// A digest of the data plane steps. The same seed gives the same digest.
    pub data_planes: u64,
}

/// Runs a scenario to completion, calling `trace` with each line of the event log.
pub fn run(scenario: &Scenario, trace: &mut dyn FnMut(&str)) -> Result<Report, Violation> {
    let mut world = World::of(IdSource::from_seed(scenario.seed), scenario.managers, scenario.workers, trace);
    run_in(&mut world, scenario)
}

/// Like [`run`], but uses a `World` that the caller created for the scenario.
pub(crate) fn run_in(world: &mut World<'_>, scenario: &Scenario) -> Result<Report, Violation> {
    if let Err(error) = world.run_scenario(scenario) {
        let reason = error.to_string();
        return Err(Violation { at: world.elapsed(), reason, told: std::mem::take(&mut world.op_traces) });
    }
    Ok(Report {
        managers: world.managers,
        workers: world.hosts.len() - world.managers,
        steps: world.steps,
        time: world.elapsed(),
        acknowledged: world.client.acknowledged,
        digest: world.checker.digest(),
        gossip: world.gossip_sim.digest(),
        data_planes: world.planes.digest(),
    })
}

/// The delay before the client creates the last service of a run. By then, every node that was hit by a fault has
/// either come back or been marked as down.
const SETTLE_TIME: Duration = Duration::from_secs(32);
/// The interval between full checks while operations are being applied.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time limit for recovering from the last fault. It covers a leader election (at most 20 s), marking nodes as down
/// (30 s), and crashing tasks being rescheduled.
pub(crate) const RECOVERY_TIME: Duration = Duration::from_secs(300);

pub(crate) enum Event {
    Raft {
        from: usize,
        to: usize,
        bytes: Vec<u8>,
    },
    ConnectDone {
        host: usize,
        incarnation: u64,
        connection: u64,
        to: usize,
    },
    ToManager {
        host: usize,
        connection: u64,
        to: usize,
        to_incarnation: u64,
        message: Box<AgentMessage>,
    },
    ToAgent {
        from: usize,
        host: usize,
        incarnation: u64,
        connection: u64,
        message: Box<DispatcherMessage>,
    },
    Broken {
        host: usize,
        incarnation: u64,
        connection: u64,
    },
    DiskDone {
        host: usize,
        generation: u64,
        number: u64,
    },
    Container {
        host: usize,
        due: Timer,
    },
    Start {
        host: usize,
    },
    /// The operator enters the unlock key of a locked manager.
    Unlock {
        host: usize,
    },
    /// The node requests a certificate for its assigned role.
    Renew {
        host: usize,
        incarnation: u64,
    },
    /// A manager that is not in a Raft group requests a Raft ID.
    JoinGroup {
        host: usize,
        incarnation: u64,
    },
    /// The operator runs `docker swarm init --force-new-cluster` on a manager.
    ForceNewCluster {
        host: usize,
    },
    /// The operator compares the managers' node list with the actual hosts.
    ReconcileNodes,
    /// The operator performs the next step in replacing a host's node.
    Operator {
        host: usize,
    },
    /// An operation from the scenario, with its index.
    Op(usize, Op),
    Heal,
}

/// A process's next timeout.
#[derive(Clone, Copy)]
struct Timeout {
    at: Timestamp,
    host: usize,
    process: Process,
}

struct Queued {
    at: Timestamp,
    serial: u64,
    event: Event,
}

impl PartialEq for Queued {
    fn eq(&self, other: &Self) -> bool {
        self.serial == other.serial
    }
}
impl Eq for Queued {}
impl PartialOrd for Queued {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Queued {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.serial).cmp(&(other.at, other.serial))
    }
}

pub(crate) struct World<'a> {
    pub now: Timestamp,
    pub random: IdSource,
    pub hosts: Vec<Host>,
    pub managers: usize,
    pub network: Network,
    pub client: Client,
    /// Whether faults are still being injected.
    pub faults: bool,
    pub pending_reads: PendingReads,
    pub checker: Checker,
    pub gossip_sim: GossipSim,
    pub planes: Planes,
    queue: BinaryHeap<Reverse<Queued>>,
    serial: u64,
    pub connections: u64,
    steps: u64,
    /// When each host's disk will have completed its queued writes.
    pub disk_ready: BTreeMap<usize, Timestamp>,
    /// The Raft IDs that have been assigned to joining managers. The key is the host that assigned the ID and the ID of
    /// the join request.
    pub members: BTreeMap<(usize, RequestId), u64>,
    pub membership: Membership,
    pub locks: Locks,
    /// The latest backup of a manager's disk.
    pub backup: Option<Backup>,
    pub recovery: Recovery,
    /// Identifies the current Raft group. Each `--force-new-cluster` starts a new group with a new number. A manager
    /// from an earlier group learns that it was dropped when it contacts a member of the current group.
    pub group: u64,
    /// The number of root certificates generated.
    pub roots: u64,
    /// A host that is down and must not be restarted yet.
    pub away: Option<usize>,
    next_check: Timestamp,
    /// The stores that were last compared and found to be consistent, as (host, manager generation, store version).
    compared: Vec<(usize, u64, Version)>,
    last_op: Timestamp,
    trace: &'a mut dyn FnMut(&str),
    /// The index of the operation being applied, used to attribute trace lines to it.
    current_op: Option<usize>,
    /// Injects a deliberate bug to test that the simulator finds it: while faults are enabled, disks acknowledge syncs
    /// without persisting anything.
    #[cfg(test)]
    pub disks_lie: bool,
    op_traces: BTreeMap<usize, String>,
}

impl<'a> World<'a> {
    /// Creates a world whose hosts have not formed a swarm yet.
    pub fn of(mut random: IdSource, managers: usize, workers: usize, trace: &'a mut dyn FnMut(&str)) -> Self {
        // Use a clone of the random source, so that seeding the subsystems doesn't affect the main random stream.
        let subsystem_seed = random.clone().next_u64();
        let gossip_sim = GossipSim::new(subsystem_seed, managers + workers, START);
        let planes = Planes::new(subsystem_seed, managers + workers);
        let hosts = (0..managers + workers).map(|number| Host::new(number, random.next_u64())).collect();

        Self {
            now: START,
            gossip_sim,
            planes,
            hosts,
            managers,
            network: Network::new(random.next_u64()),
            client: Client::new(random.next_u64()),
            faults: false,
            pending_reads: PendingReads::default(),
            checker: Checker::default(),
            random,
            queue: BinaryHeap::new(),
            serial: 0,
            connections: 0,
            steps: 0,
            disk_ready: BTreeMap::new(),
            members: BTreeMap::new(),
            membership: Membership::default(),
            locks: Locks::new(subsystem_seed),
            backup: None,
            recovery: Recovery::default(),
            group: 0,
            roots: 0,
            away: None,
            next_check: START,
            compared: Vec::new(),
            last_op: START,
            trace,
            current_op: None,
            #[cfg(test)]
            disks_lie: false,
            op_traces: BTreeMap::new(),
        }
    }

    /// Returns the current time on a host's clock.
    pub fn clock(&self, host: usize) -> Timestamp {
        self.hosts[host].time(self.now)
    }

    #[cfg(test)]
    fn disks_persist(&self) -> bool {
        !(self.disks_lie && self.faults)
    }

    #[cfg(not(test))]
    const fn disks_persist(&self) -> bool {
        true
    }

    fn elapsed(&self) -> Duration {
        self.now.since(START)
    }

    pub fn trace(&mut self, line: &str) {
        let at = self.elapsed();
        if let Some(op) = self.current_op {
            self.op_traces.entry(op).or_insert_with(|| line.to_owned());
        }
        (self.trace)(&format!("{:>9.3}s {line}", at.as_secs_f64()));
    }

    pub fn later(&mut self, wait: Duration, event: Event) {
        self.serial += 1;
        self.queue.push(Reverse(Queued { at: self.now.plus(wait), serial: self.serial, event }));
    }

    fn run_scenario(&mut self, scenario: &Scenario) -> Result<(), SimError> {
        self.client.failing_restart_delay = RESTART_DELAY * scenario.pace;
        self.gossip_sim.is_slow = scenario.pace > 1;

        self.form_swarm()?;
        self.run_operations(scenario)?;
        self.stop_faults()?;
        self.run_final_phase()?;
        self.check_at_rest()?;
        away::take_one_host_down(self)?;
        pause::pause_all_hosts(self)
    }

    fn run_operations(&mut self, scenario: &Scenario) -> Result<(), SimError> {
        self.faults = scenario.has_faults();
        for (position, (at, op)) in scenario.acts.iter().enumerate() {
            self.later(Duration::from_millis(*at), Event::Op(position, op.clone()));
        }

        let last = scenario.acts.iter().map(|(at, _)| *at).max().unwrap_or(0);
        let end = self.now.plus(Duration::from_millis(last));
        while self.now <= end {
            self.step()?;
        }
        Ok(())
    }

    /// Heals the network and restarts every host that is still in the swarm.
    fn stop_faults(&mut self) -> Result<(), SimError> {
        self.trace("faults stop");
        self.faults = false;
        self.heal();
        for host in 0..self.hosts.len() {
            if !self.hosts[host].is_up() && !self.hosts[host].out {
                self.start(host)?;
            }
        }
        membership::redirect_all_stranded(self)
    }

    /// Lets the client send its final requests, and waits for the swarm to converge.
    fn run_final_phase(&mut self) -> Result<(), SimError> {
        let deadline = self.now.plus(RECOVERY_TIME);
        self.until("a leader after the faults", deadline, |world| world.leader().is_some())?;
        self.client.start_final_phase(self.now.plus(SETTLE_TIME));
        self.client_turn(None)?;

        loop {
            self.advance_to(self.now.plus(Duration::from_secs(1)))?;
            membership::redirect_down_nodes(self)?;

            if self.client.has_more() {
                self.client_turn(None)?;
                if self.now > deadline {
                    return Err(SimError::FinalRequests { source: invariants::converged(self).err().map(Box::new) });
                }
                continue;
            }

            match self.check_converged() {
                Ok(()) => return Ok(()),
                Err(reason) if self.now > deadline => {
                    return Err(SimError::NotConverged { source: Box::new(reason) });
                }
                Err(_) => {}
            }
        }
    }

    fn check_converged(&self) -> Result<(), SimError> {
        invariants::converged(self)?;
        self.gossip_sim.check_all_connected(&self.network)?;
        Ok(())
    }

    /// Runs the checks that need a converged swarm.
    fn check_at_rest(&mut self) -> Result<(), SimError> {
        self.check_stores()?;
        self.client.history.check()?;
        invariants::at_rest(self)?;

        self.gossip_sim.run_until_converged(&self.network)?;
        self.check_views(Duration::ZERO)?;

        // The gossip simulation's clock moved ahead while gossip converged, so advance the rest of the simulation to
        // the same time.
        self.advance_to(self.gossip_sim.now())
    }

    /// Processes events and timeouts until the clock has reached `time`.
    fn advance_to(&mut self, time: Timestamp) -> Result<(), SimError> {
        while self.now < time {
            self.step()?;
        }
        Ok(())
    }

    /// Returns the leader's host. If two managers claim to be the leader, picks the one with the newer store.
    pub fn leader(&self) -> Option<usize> {
        let leads = |host: &usize| self.hosts[*host].manager.as_ref().is_some_and(Manager::is_leader);
        let version = |host: &usize| self.hosts[*host].manager.as_ref().map(|m| m.store().version());
        (0..self.hosts.len()).filter(|host| self.hosts[*host].group == self.group).filter(leads).max_by_key(version)
    }

    fn leader_store(&self) -> Option<&Store> {
        self.hosts[self.leader()?].store()
    }

    pub fn until(&mut self, what: &str, deadline: Timestamp, done: impl Fn(&Self) -> bool) -> Result<(), SimError> {
        while !done(self) {
            if self.now > deadline {
                return Err(SimError::Timeout { what: what.to_owned() });
            }
            self.step()?;
        }
        Ok(())
    }

    /// Processes the next event or timeout, whichever comes first.
    pub fn step(&mut self) -> Result<(), SimError> {
        self.steps += 1;
        let event_at = self.queue.peek().map(|Reverse(queued)| queued.at);
        let timeout = self.next_timeout();

        // First run gossip up to the time of the next event or timeout. Gossip events don't count as steps, so that
        // gossip doesn't affect when faults happen.
        if let Some(next) = [event_at, timeout.map(|timeout| timeout.at)].into_iter().flatten().min() {
            self.gossip_sim.run_until(next, &self.network)?;
        }

        // An event goes before a timeout that is due at the same time.
        if let Some(timeout) = timeout
            && event_at.is_none_or(|event_at| timeout.at < event_at)
        {
            self.handle_timeout(timeout)?;
        } else if let Some(Reverse(queued)) = self.queue.pop() {
            self.now = self.now.max(queued.at);
            self.handle(queued.event)?;
        }

        if self.now >= self.next_check {
            // The longer the swarm has gone without a scenario operation, the less often the invariants are checked.
            let quiet = self.now.since(self.last_op) / 4;
            self.next_check = self.now.plus(quiet.clamp(CHECK_INTERVAL, CHECK_INTERVAL * 12));
            self.check_stores()?;
            self.check_views(views::PROPAGATION_TIME)?;
        }
        Ok(())
    }

    fn next_timeout(&self) -> Option<Timeout> {
        let timeouts = self.hosts.iter().map(Host::timeout).enumerate();
        timeouts
            .filter_map(|(host, timeout)| timeout.map(|(at, process)| Timeout { at, host, process }))
            .min_by_key(|timeout| timeout.at)
    }

    fn handle_timeout(&mut self, Timeout { at, host, process }: Timeout) -> Result<(), SimError> {
        self.now = self.now.max(at);
        if process == Process::Manager {
            return self.on_manager(host, |manager, now| manager.tick(now));
        }

        let now = self.clock(host);
        if let Some(agent) = &mut self.hosts[host].agent {
            agent.tick(now);
        }
        self.drain(host)
    }

    fn handle(&mut self, event: Event) -> Result<(), SimError> {
        match event {
            Event::Raft { from, to, bytes } => self.deliver_raft(from, to, &bytes)?,
            Event::ConnectDone { host, incarnation, connection, to } => {
                self.connect_done(host, incarnation, connection, to)?
            }
            Event::ToManager { host, connection, to, to_incarnation, message } => {
                self.deliver_to_manager(host, connection, to, to_incarnation, *message)?
            }
            Event::ToAgent { from, host, incarnation, connection, message } => {
                self.deliver_to_agent(from, host, incarnation, connection, *message)?
            }
            Event::Broken { host, incarnation, connection } => self.connection_broken(host, incarnation, connection)?,

            Event::DiskDone { host, generation, number } => self.disk_done(host, generation, number)?,
            Event::Container { host, due } => {
                let outcome = self.hosts[host].runtime.due(due);
                self.runtime_outcome(host, outcome)?;
            }

            Event::Start { host } if self.hosts[host].is_locked() => {
                self.trace(&format!("host {host} is locked"));
                let wait = self.locks.unlock_delay();
                self.later(wait, Event::Unlock { host });
            }
            Event::Start { host } | Event::Unlock { host } => {
                if !self.hosts[host].is_up() && !self.hosts[host].out && self.away != Some(host) {
                    self.start(host)?;
                }
            }

            Event::Renew { host, incarnation } => membership::renew(self, host, incarnation)?,
            Event::JoinGroup { host, incarnation } => membership::join_group(self, host, incarnation)?,
            Event::ForceNewCluster { host } => disaster::force_new_cluster(self, host)?,
            Event::ReconcileNodes => disaster::reconcile_nodes(self)?,
            Event::Operator { host } => membership::operate(self, host)?,

            Event::Op(position, op) => self.apply_op(position, op)?,
            Event::Heal => {
                self.trace("network heals");
                self.heal();
            }
        }
        Ok(())
    }

    fn deliver_raft(&mut self, from: usize, to: usize, bytes: &[u8]) -> Result<(), SimError> {
        let Some(receiver) = &self.hosts[to].manager else { return Ok(()) };
        if !self.can_connect(from, to) {
            return Ok(());
        }
        if self.hosts[from].raft_id().is_some_and(|sender| receiver.has_left_behind(sender)) {
            membership::left_behind(self, from);
            return Ok(());
        }

        self.on_manager(to, |manager, now| match manager.handle_raft(now, bytes) {
            Err(error @ ConsensusError::Forgotten { .. }) => Err(error),
            // Ignore other errors, which only mean that a message for a former Raft member was rejected.
            _ => Ok(()),
        })
    }

    fn deliver_to_manager(
        &mut self,
        host: usize,
        connection: u64,
        to: usize,
        to_incarnation: u64,
        message: AgentMessage,
    ) -> Result<(), SimError> {
        if !self.hosts[host].is_connected(connection, to) {
            return Ok(());
        }
        if !self.network.reaches(host, to) {
            self.hosts[host].severed = Some(connection);
            return Ok(());
        }
        if self.hosts[to].incarnation != to_incarnation {
            return Ok(());
        }

        let from = &self.hosts[host];
        let peer = AgentNode { node_id: from.node, role: from.role, addr: from.addr.clone() };
        self.on_manager(to, |manager, now| manager.handle_agent(now, &peer, message))
    }

    fn deliver_to_agent(
        &mut self,
        from: usize,
        host: usize,
        incarnation: u64,
        connection: u64,
        message: DispatcherMessage,
    ) -> Result<(), SimError> {
        if self.hosts[host].incarnation != incarnation || !self.hosts[host].is_connected(connection, from) {
            return Ok(());
        }
        if !self.network.reaches(from, host) {
            self.hosts[host].severed = Some(connection);
            return Ok(());
        }

        if self.network.breaks() {
            return self.connection_broken(host, incarnation, connection);
        }
        self.agent_input(host, Input::Message(message))
    }

    fn connection_broken(&mut self, host: usize, incarnation: u64, connection: u64) -> Result<(), SimError> {
        let is_current = self.hosts[host].connection.is_some_and(|(current, _)| current == connection);
        if !is_current || self.hosts[host].incarnation != incarnation {
            return Ok(());
        }
        self.hosts[host].connection = None;
        self.agent_input(host, Input::Disconnected)
    }

    fn disk_done(&mut self, host: usize, generation: u64, number: u64) -> Result<(), SimError> {
        if self.hosts[host].manager.is_none() || self.hosts[host].manager_generation != generation {
            return Ok(());
        }
        if self.disks_persist()
            && let Some((_, disk)) = &mut self.hosts[host].manager_disk
        {
            disk.done(number);
        }
        self.on_manager(host, |manager, now| manager.persisted(now, number))
    }

    fn apply_op(&mut self, position: usize, op: Op) -> Result<(), SimError> {
        self.last_op = self.now;
        self.next_check = self.next_check.min(self.now.plus(CHECK_INTERVAL));

        self.current_op = Some(position);
        let result = ops::apply(self, op);
        self.current_op = None;
        result
    }

    pub fn heal(&mut self) {
        self.gossip_sim.record_disruption(&self.network, self.now);
        self.network.heal();
    }

    /// Reconciles the data planes and checks what hosts know about each other's endpoints.
    pub fn check_views(&mut self, grace: Duration) -> Result<(), SimError> {
        self.gossip_sim.introduce(&self.network, self.now);
        let now = self.now.max(self.gossip_sim.now);
        let at_rest = grace.is_zero();
        self.planes.reconcile_all(&self.gossip_sim, &self.hosts, now, self.faults, at_rest)?;

        let recovering = !at_rest && self.recovery.is_active(now);
        let disputes = if recovering { Disputes::find(&self.gossip_sim) } else { Disputes::default() };
        if !disputes.is_empty() {
            self.trace(&format!("tolerated until the nodes have caught up: {disputes:?}"));
        }

        views::check(&self.gossip_sim, &self.hosts, &self.network, now, grace, &self.planes, &disputes)?;
        if at_rest {
            self.planes.at_rest(&self.gossip_sim, &self.hosts)?;
        }
        Ok(())
    }

    /// Returns whether two hosts can reach each other and accept each other's certificates.
    pub fn can_connect(&self, one: usize, other: usize) -> bool {
        self.network.reaches(one, other) && self.hosts[one].credentials.accept(&self.hosts[other].credentials)
    }

    fn connect_done(&mut self, host: usize, incarnation: u64, connection: u64, to: usize) -> Result<(), SimError> {
        if self.hosts[host].incarnation != incarnation || self.hosts[host].connection != Some((connection, to)) {
            return Ok(());
        }
        if self.hosts[to].manager.is_some() && self.can_connect(host, to) {
            return self.agent_input(host, Input::Connected);
        }
        self.hosts[host].connection = None;
        self.agent_input(host, Input::Disconnected)
    }

    pub fn start(&mut self, host: usize) -> Result<(), SimError> {
        let seed = self.random.next_u64();
        self.trace(&format!("host {host} starts as node {}", self.hosts[host].node));
        let now = self.clock(host);
        self.hosts[host].start(now, seed)?;
        membership::started(self, host);
        self.gossip_sim.start(host, &self.hosts[host], self.now, &self.network);
        self.drain(host)
    }

    /// Breaks every agent connection to this host's manager.
    pub fn break_connections_to(&mut self, target: usize) {
        for host in 0..self.hosts.len() {
            if let Some((connection, _)) = self.hosts[host].connection.filter(|(_, to)| *to == target) {
                let incarnation = self.hosts[host].incarnation;
                let wait = self.network.draw_delay();
                self.later(wait, Event::Broken { host, incarnation, connection });
            }
        }
    }

    pub fn agent_input(&mut self, host: usize, input: Input) -> Result<(), SimError> {
        let now = self.clock(host);
        if let Some(agent) = &mut self.hosts[host].agent {
            agent.handle(now, input);
        }
        self.drain(host)
    }

    pub fn on_manager(
        &mut self,
        host: usize,
        call: impl FnOnce(&mut Manager, Timestamp) -> Result<(), ConsensusError>,
    ) -> Result<(), SimError> {
        let now = self.clock(host);
        if let Some(manager) = &mut self.hosts[host].manager {
            call(manager, now).map_err(|source| SimError::Manager { host, source })?;
        }
        self.drain(host)
    }

    pub fn host_of(&self, node: NodeId) -> Option<usize> {
        self.hosts.iter().position(|host| host.node == node)
    }

    pub fn client_turn(&mut self, choice: Option<u64>) -> Result<(), SimError> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let Some(manager) = &self.hosts[leader].manager else { return Ok(()) };
        let busy = self.membership.is_busy();
        let Some(client_request) = self.client.next(self.now, manager.store(), busy, choice) else { return Ok(()) };
        self.submit(leader, client_request)
    }

    /// Sends a client request to a host's manager.
    pub fn submit(&mut self, host: usize, client_request: ClientRequest) -> Result<(), SimError> {
        self.trace(&format!("request to host {host}: {}", client_request.what));
        let now = self.clock(host);
        let Some(manager) = &mut self.hosts[host].manager else { return Ok(()) };
        let request =
            manager.control(now, &client_request.request).map_err(|source| SimError::ClientRequest { source })?;
        self.client.on_request(host, request, client_request, self.now);
        self.drain(host)
    }

    fn check_stores(&mut self) -> Result<(), SimError> {
        let managers: Vec<(usize, &Manager)> = self
            .hosts
            .iter()
            .enumerate()
            .filter(|(_, host)| host.group == self.group)
            .filter_map(|(number, host)| host.manager.as_ref().map(|manager| (number, manager)))
            .collect();

        // Comparing stores is expensive, so do it only if one of them has changed.
        let states = managers
            .iter()
            .map(|(host, manager)| (*host, self.hosts[*host].manager_generation, manager.store().version()));
        if !states.clone().eq(self.compared.iter().copied()) {
            self.checker.agree(&managers)?;
            self.compared = states.collect();
        }
        Ok(self.client.check_durability(&managers)?)
    }
}
