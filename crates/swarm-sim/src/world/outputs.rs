//! Executes the outputs of a host's processes: disk writes, messages, connections and container commands.

use std::time::Duration;

use swarm_agent::{Input, Output as AgentOutput, SessionFacts};
use swarm_manager::control_api::ControlError;
use swarm_manager::manager::{Answer, Manager, Output as ManagerOutput, Persist, RequestId};
use swarm_types::*;

use crate::runtime::Outcome;
use crate::world::error::SimError;
use crate::world::{Event, World};
use crate::world::{locks, membership};

impl World<'_> {
    /// Executes all pending outputs of the host's processes.
    pub fn drain(&mut self, host: usize) -> Result<(), SimError> {
        loop {
            if let Some(output) = self.hosts[host].manager.as_mut().and_then(Manager::poll_output) {
                self.manager_output(host, output)?;
            } else if let Some(output) = self.hosts[host].agent.as_mut().and_then(|agent| agent.poll_output()) {
                self.agent_output(host, output)?;
            } else {
                self.gossip_sim.sync_host(host, &self.hosts[host], self.now, &self.network);
                return Ok(());
            }
        }
    }

    fn manager_output(&mut self, host: usize, output: ManagerOutput) -> Result<(), SimError> {
        match output {
            ManagerOutput::Persist(persist) => self.start_disk_write(host, persist),
            ManagerOutput::SendRaft { to, bytes, .. } => self.send_raft(host, to, &bytes),

            ManagerOutput::RotateNetworkKeys => {
                let mut random = IdSource::from_seed(self.random.next_u64());
                self.trace(&format!("host {host} rotates the network keys"));
                let draw = || Some(random.id::<ClusterKind>().bits().to_le_bytes());
                return self.on_manager(host, |manager, now| manager.rotate_network_keys(now, draw));
            }

            ManagerOutput::SendAgent { node, message } => {
                let Some(to) = self.host_of(node) else { return Ok(()) };
                let Some((connection, connected_manager)) = self.hosts[to].connection else { return Ok(()) };
                if connected_manager != host {
                    return Ok(());
                }
                let incarnation = self.hosts[to].incarnation;
                let wait = self.ordered_delay(to, connection, true);
                let message = Box::new(message);
                self.later(wait, Event::ToAgent { from: host, host: to, incarnation, connection, message });
            }

            ManagerOutput::Answered { request, answer } => self.handle_answer(host, request, answer)?,
            ManagerOutput::Applied(events) => {
                if self.hosts[host].group == self.group
                    && let Some(store) = self.hosts[host].store()
                {
                    self.checker.applied(host, &events, store)?;
                }
                locks::applied(self, host)?;
            }

            ManagerOutput::Leader { this: is_leader, .. } => {
                if is_leader {
                    self.trace(&format!("host {host} becomes the leader"));
                }
            }
            ManagerOutput::Replaced => {}
            ManagerOutput::Removed => membership::no_longer_member(self, host),
        }
        Ok(())
    }

    fn start_disk_write(&mut self, host: usize, persist: Persist) {
        let generation = self.hosts[host].manager_generation;
        let number = persist.number;
        let max_micros = if persist.sync { 8_000 } else { 100 };
        if let Some((_, disk)) = &mut self.hosts[host].manager_disk {
            disk.write(persist);
        }

        // Writes complete in order.
        let ready = self.now.plus(Duration::from_micros(50 + self.random.below(max_micros)));
        let ready = self.disk_ready.get(&host).copied().map_or(ready, |last| ready.max(last));
        self.disk_ready.insert(host, ready);
        self.later(ready.since(self.now), Event::DiskDone { host, generation, number });
    }

    fn send_raft(&mut self, from: usize, raft_id: u64, bytes: &[u8]) {
        let Some(target) = self.hosts.iter().find(|host| host.raft_id() == Some(raft_id)) else { return };
        let Some(to) = self.host_of(target.node) else { return };
        for wait in self.network.draw_copies() {
            self.later(wait, Event::Raft { from, to, bytes: bytes.to_vec() });
        }
    }

    /// Passes a manager's answer to the node or client that sent the request.
    fn handle_answer(
        &mut self,
        host: usize,
        request: RequestId,
        answer: Result<Answer, ControlError>,
    ) -> Result<(), SimError> {
        match answer {
            Ok(Answer::Member { raft_id, .. }) => {
                let handled = membership::joined_group(self, host, request, raft_id)?;
                if !handled {
                    // The request came from `form_swarm`, which waits for this entry.
                    self.members.insert((host, request), raft_id);
                }
            }
            Ok(Answer::Written) => membership::renewed(self, host, request)?,
            _ => {}
        }

        let version = self.hosts[host].store().map(|store| store.version()).unwrap_or_default();
        if let Some(line) = self.client.on_response(host, request, answer, version, self.now) {
            self.trace(&line);
        }
        Ok(())
    }

    fn agent_output(&mut self, host: usize, output: AgentOutput) -> Result<(), SimError> {
        match output {
            AgentOutput::Connect(peer) => self.start_connection(host, peer)?,
            AgentOutput::Disconnect => self.hosts[host].connection = None,
            AgentOutput::Send(message) => {
                let Some((connection, to)) = self.hosts[host].connection else { return Ok(()) };
                let to_incarnation = self.hosts[to].incarnation;
                let wait = self.ordered_delay(host, connection, false);
                let message = Box::new(message);
                self.later(wait, Event::ToManager { host, connection, to, to_incarnation, message });
            }

            AgentOutput::Runtime(command) => {
                crate::world::invariants::check_secrets_and_configs(&command)?;
                let outcome = self.hosts[host].runtime.command(&command);
                self.runtime_outcome(host, outcome)?;
            }
            AgentOutput::Persist(stored) => {
                crate::world::invariants::check_assigned(host, &stored.task)?;
                self.hosts[host].disk.write(stored.task.id, Some(stored));
            }
            AgentOutput::Forget(task) => self.hosts[host].disk.write(task, None),

            AgentOutput::Networks(networks) => {
                self.hosts[host].set_networks(&networks);
            }
            AgentOutput::Session(facts) => self.apply_session(host, *facts),
            AgentOutput::Left => membership::left(self, host),
        }
        Ok(())
    }

    fn start_connection(&mut self, host: usize, peer: ManagerPeer) -> Result<(), SimError> {
        // If this host's own manager knows the leader, connect directly to the leader, as a real node does.
        let leader = self.hosts[host].manager.as_ref().and_then(|manager| manager.leader().cloned());
        let peer = leader.unwrap_or(peer);
        // Look up the host by address, because its node ID may have changed.
        let to = self.hosts.iter().position(|target| target.manager_addr() == peer.addr);
        let Some(to) = to else { return Err(SimError::UnknownManager { host }) };

        self.connections += 1;
        let connection = self.connections;
        self.hosts[host].connection = Some((connection, to));
        self.hosts[host].arrival.clear();

        let incarnation = self.hosts[host].incarnation;
        let round_trip = self.network.draw_delay() * 2;
        self.later(round_trip, Event::ConnectDone { host, incarnation, connection, to });
        Ok(())
    }

    fn apply_session(&mut self, host: usize, facts: SessionFacts) {
        self.recovery.session_received(host, self.now);
        self.hosts[host].set_attachments(&facts.node.attachments);
        self.hosts[host].newest_key = facts.network_keys.iter().map(|key| key.lamport_time).max().unwrap_or(0);
        if !facts.managers.is_empty() {
            self.hosts[host].managers = facts.managers;
        }

        if self.hosts[host].credentials.trust(&facts.trust_root) {
            self.trace(&format!("host {host} trusts {}", facts.trust_root));
        }
        self.hosts[host].expected_issuer = facts.issuer;
        membership::role_assigned(self, host, &facts.node);
    }

    pub fn runtime_outcome(&mut self, host: usize, outcome: Outcome) -> Result<(), SimError> {
        for (wait, due) in outcome.due {
            self.later(wait, Event::Container { host, due });
        }
        for (task, event) in outcome.events {
            self.agent_input(host, Input::Runtime { task, event })?;
        }
        Ok(())
    }

    /// Returns the delay of the next message on a connection. A message never arrives before the previous message on
    /// the same connection.
    fn ordered_delay(&mut self, host: usize, connection: u64, to_agent: bool) -> Duration {
        let at = self.now.plus(self.network.draw_delay());
        let last = self.hosts[host].arrival.entry((connection, to_agent)).or_default();
        *last = at.max(*last);
        last.since(self.now)
    }
}
