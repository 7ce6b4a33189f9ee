//! Executes the outputs of a host's processes: disk writes, messages, connections and container commands.

use std::time::Duration;

use swarm_agent::{Input, Output as AgentOutput};
use swarm_manager::manager::{Answer, Manager, Output as ManagerOutput};
use swarm_types::*;

use crate::host::Host;
use crate::runtime::Outcome;
use crate::world::{Event, World};
use crate::world::{locks, membership};

impl World<'_> {
    /// Executes all pending outputs of the host's processes.
    pub fn drain(&mut self, host: usize) -> Result<(), String> {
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

    fn manager_output(&mut self, host: usize, output: ManagerOutput) -> Result<(), String> {
        match output {
            ManagerOutput::Persist(persist) => {
                let (generation, number) = (self.hosts[host].manager_generation, persist.number);
                let most = if persist.sync { 8_000 } else { 100 };
                if let Some((_, disk)) = &mut self.hosts[host].manager_disk {
                    disk.write(persist);
                }
                let ready = self.now.plus(Duration::from_micros(50 + self.random.below(most)));
                // Writes complete in order.
                let ready = self.disk_ready.get(&host).copied().map_or(ready, |last| ready.max(last));
                self.disk_ready.insert(host, ready);
                self.later(ready.since(self.now), Event::DiskDone { host, generation, number });
            }
            ManagerOutput::SendRaft { to, bytes, .. } => {
                let has = |h: &&Host| h.manager_disk.as_ref().is_some_and(|(config, _)| config.raft_id == to);
                if let Some(target) = self.hosts.iter().find(has).map(|h| h.node)
                    && let Some(to) = self.host_of(target)
                {
                    for wait in self.network.draw_copies() {
                        self.later(wait, Event::Raft { from: host, to, bytes: bytes.clone() });
                    }
                }
            }
            ManagerOutput::RotateNetworkKeys => {
                let mut random = IdSource::from_seed(self.random.next_u64());
                self.trace(&format!("host {host} rotates the network keys"));
                let draw = || Some(random.id::<ClusterKind>().bits().to_le_bytes());
                return self.on_manager(host, |manager, now| manager.rotate_network_keys(now, draw));
            }
            ManagerOutput::SendAgent { node, message } => {
                let Some(to) = self.host_of(node) else { return Ok(()) };
                let Some((connection, _)) = self.hosts[to].connection.filter(|(_, target)| *target == host) else {
                    return Ok(());
                };
                let (incarnation, wait) = (self.hosts[to].incarnation, self.in_order(to, connection, true));
                let message = Box::new(message);
                self.later(wait, Event::ToAgent { from: host, host: to, incarnation, connection, message });
            }
            ManagerOutput::Answered { request, answer } => {
                match &answer {
                    Ok(Answer::Member { raft_id, .. }) => {
                        let raft_id = *raft_id;
                        if !membership::joined_group(self, host, request, raft_id)? {
                            self.members.insert((host, request), raft_id);
                        }
                    }
                    Ok(Answer::Written) => membership::renewed(self, host, request)?,
                    _ => {}
                }
                let version = self.hosts[host].manager.as_ref().map(|m| m.store().version()).unwrap_or_default();
                if let Some(line) = self.client.on_response(host, request, answer, version, self.now) {
                    self.trace(&line);
                }
            }
            ManagerOutput::Applied(events) => {
                if let Some(manager) =
                    self.hosts[host].manager.as_ref().filter(|_| self.hosts[host].group == self.group)
                {
                    self.checker.applied(host, &events, manager.store())?;
                }
                locks::applied(self, host)?;
            }
            ManagerOutput::Leader { this, .. } => {
                if this {
                    self.trace(&format!("host {host} becomes the leader"));
                }
            }
            ManagerOutput::Replaced => {}
            ManagerOutput::Removed => membership::no_longer_member(self, host),
        }
        Ok(())
    }

    fn agent_output(&mut self, host: usize, output: AgentOutput) -> Result<(), String> {
        let incarnation = self.hosts[host].incarnation;
        match output {
            AgentOutput::Connect(peer) => {
                self.connections += 1;
                let connection = self.connections;
                // If this host's own manager knows the leader, connect directly to the leader, as a real node does.
                let leader = self.hosts[host].manager.as_ref().and_then(|manager| manager.leader().cloned());
                let peer = leader.unwrap_or(peer);
                // Look up the host by address, because its node ID may have changed.
                let to = self.hosts.iter().position(|target| target.manager_addr() == peer.addr);
                let Some(to) = to else { return Err(format!("host {host} tried to connect to an unknown manager")) };
                self.hosts[host].connection = Some((connection, to));
                self.hosts[host].arrival.clear();
                let wait = self.network.draw_delay() * 2;
                self.later(wait, Event::ConnectDone { host, incarnation, connection, to });
            }
            AgentOutput::Disconnect => self.hosts[host].connection = None,
            AgentOutput::Send(message) => {
                let Some((connection, to)) = self.hosts[host].connection else { return Ok(()) };
                let (to_incarnation, wait) = (self.hosts[to].incarnation, self.in_order(host, connection, false));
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
            AgentOutput::Session(facts) => {
                self.recovery.session_received(host, self.now);
                self.hosts[host].set_attachments(&facts.node.attachments);
                self.hosts[host].newest_key = facts.network_keys.iter().map(|k| k.lamport_time).max().unwrap_or(0);
                if !facts.managers.is_empty() {
                    self.hosts[host].managers = facts.managers;
                }
                if self.hosts[host].credentials.trust(&facts.trust_root) {
                    self.trace(&format!("host {host} trusts {}", facts.trust_root));
                }
                self.hosts[host].expected_issuer = facts.issuer;
                membership::role_assigned(self, host, &facts.node);
            }
            AgentOutput::Left => membership::left(self, host),
        }
        Ok(())
    }

    pub fn runtime_outcome(&mut self, host: usize, outcome: Outcome) -> Result<(), String> {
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
    fn in_order(&mut self, host: usize, connection: u64, to_agent: bool) -> Duration {
        let at = self.now.plus(self.network.draw_delay());
        let last = self.hosts[host].arrival.entry((connection, to_agent)).or_default();
        *last = at.max(*last);
        last.since(self.now)
    }
}
