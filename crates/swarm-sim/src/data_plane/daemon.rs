//! A model of how a host's daemon reconciles its overlay networks.
//!
//! The model runs the same `network_plan` steps, in the same order, as a real node's `networking` module and
//! `OverlayDriver`, and may crash before any step. In-memory network state is lost in a crash. The managers'
//! assignments survive on disk, and running containers can be rediscovered.
//!
//! Not modelled: the path from the node into the ingress network, DNS names, and conntrack flushing.

use std::collections::{BTreeMap, BTreeSet};

use network_plan::overlay::{self, OverlayPort, veth_name};
use network_plan::rules::overlay_table;
use network_plan::{DesiredOverlay, NetPlan, Step, Underlay, desired, diff};
use swarm_gossip::view::NetworkView;
use swarm_types::*;

use super::kernel::{Kernel, StepError};
use crate::endpoints::Local;

/// The reason why the daemon stopped working on a network.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The daemon crashed.
    Crashed,
    /// The network can't be set up yet, so the daemon will try again later.
    Retry,
    /// The model kernel rejected a step as invalid, which means that the plan has a bug.
    Invalid(String),
}

/// How much a reconciliation pass covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Only attaches and detaches containers, because the daemon has just started.
    Containers,
    /// Also reconciles every network.
    Networks,
    /// Also removes leftover namespaces.
    Audit,
}

/// The inputs to one reconciliation pass.
pub(crate) struct Inputs<'a> {
    pub underlay: Underlay,
    pub networks: &'a BTreeMap<NetworkId, std::sync::Arc<Network>>,
    pub attachments: &'a BTreeMap<NetworkId, NetworkAttachment>,
    pub local: &'a [Local],
    pub view: &'a dyn Fn(NetworkId) -> NetworkView,
}

#[derive(Default)]
pub(crate) struct Daemon {
    /// The desired state of each network that has a namespace on this host.
    pub desired: BTreeMap<NetworkId, DesiredOverlay>,
    /// The networks of each attached container, in interface order.
    joined: BTreeMap<String, Vec<NetworkId>>,
}

/// One reconciliation pass of a daemon against its host's kernel.
pub(crate) struct Reconciler<'a> {
    pub daemon: &'a mut Daemon,
    pub kernel: &'a mut Kernel,
    pub inputs: &'a Inputs<'a>,
    /// The number of steps left before the daemon crashes, or `None` if it doesn't crash.
    pub steps_left: Option<u64>,
    /// The number of steps executed.
    pub executed: u64,
}

impl Reconciler<'_> {
    /// Attaches and detaches containers, then reconciles every network. Returns the networks that need a retry.
    pub fn reconcile(&mut self, scope: Scope) -> Result<BTreeSet<NetworkId>, Stop> {
        let mut retry = BTreeSet::new();
        self.leave()?;
        for local in self.inputs.local {
            match self.join(local) {
                Err(Stop::Retry) => retry.extend(local.attachments.iter().map(|(network, _)| *network)),
                other => other?,
            }
        }
        if scope == Scope::Containers {
            return Ok(retry);
        }

        let known: BTreeSet<NetworkId> =
            self.inputs.networks.keys().chain(self.daemon.desired.keys()).copied().collect();
        for network in known {
            match self.reconcile_network(network) {
                Ok(()) => drop(retry.remove(&network)),
                Err(Stop::Retry) => drop(retry.insert(network)),
                Err(stop) => return Err(stop),
            }
        }

        if scope == Scope::Audit {
            self.retain()?;
        }
        Ok(retry)
    }

    /// Counts a step, or crashes the daemon if it has no steps left.
    fn count_step_or_crash(&mut self) -> Result<(), Stop> {
        match &mut self.steps_left {
            Some(0) => return Err(Stop::Crashed),
            Some(left) => *left -= 1,
            None => {}
        }
        self.executed += 1;
        Ok(())
    }

    fn leave(&mut self) -> Result<(), Stop> {
        let there: BTreeSet<&String> = self.inputs.local.iter().map(|one| &one.container).collect();
        let gone = |container: &&String| !there.contains(container);
        let left: Vec<String> = self.daemon.joined.keys().filter(gone).cloned().collect();
        for container in left {
            for network in self.daemon.joined.remove(&container).unwrap_or_default() {
                self.count_step_or_crash()?;
                self.kernel.delete_link(network, &veth_name(&container));
                let Some(desired) = self.daemon.desired.get_mut(&network) else { continue };
                if let Some(port) = desired.ports.remove(&container)
                    && desired.is_claimed(&port)
                {
                    self.apply_plan(network)?;
                }
            }
        }
        Ok(())
    }

    /// Attaches a container to all of its networks, in order, unless it already is attached to them.
    fn join(&mut self, local: &Local) -> Result<(), Stop> {
        let joined_networks = self.daemon.joined.get(&local.container).map_or(0, Vec::len);
        if joined_networks == local.attachments.len() {
            return Ok(());
        }
        let Some(pid) = self.kernel.pid_of(&local.container) else { return Err(Stop::Retry) };

        for (number, (network, addresses)) in local.attachments.iter().enumerate() {
            self.ensure(*network)?;
            let hosts: Vec<_> = addresses.iter().map(|cidr| cidr.address).collect();
            let mac =
                desired::mac(&hosts).ok_or_else(|| Stop::Invalid(format!("{} has no address", local.container)))?;
            let endpoint = local.container.clone();
            let interface = format!("eth{number}");
            self.attach(*network, &OverlayPort { endpoint, pid, interface, addresses: addresses.clone(), mac })?;

            // Record this attachment now, so that the container is detached from this network later even if attaching
            // it to the next network fails.
            let joined = self.daemon.joined.entry(local.container.clone()).or_default();
            let is_first_unrecorded = joined.len() == number;
            if is_first_unrecorded {
                joined.push(*network);
            }
        }
        Ok(())
    }

    fn reconcile_network(&mut self, id: NetworkId) -> Result<(), Stop> {
        // A network that is no longer assigned is removed once its last container has left.
        if !self.inputs.networks.get(&id).is_some_and(|network| desired::is_overlay(network)) {
            let used = self.daemon.joined.values().any(|networks| networks.contains(&id));
            if !used && self.daemon.desired.remove(&id).is_some() {
                self.remove(id)?;
            }
            return Ok(());
        }

        self.ensure(id)?;
        let view = (self.inputs.view)(id);
        let peers = desired::peers(&view);
        let services = desired::services(&view);

        // `ensure` has just applied the previous peers and services, so the new peers and services only need applying
        // if they have changed.
        let Some(desired) = self.daemon.desired.get_mut(&id) else { return Ok(()) };
        let old_peers = desired.peers.replace(peers);
        if old_peers != desired.peers {
            self.apply_tables(id)?;
        }

        let Some(desired) = self.daemon.desired.get_mut(&id) else { return Ok(()) };
        let old_services = desired.services.replace(services);
        if old_services != desired.services {
            self.apply_rules(id)?;
            self.apply_tables(id)?;
        }
        Ok(())
    }

    fn ensure(&mut self, id: NetworkId) -> Result<(), Stop> {
        let network = self.inputs.networks.get(&id).ok_or(Stop::Retry)?;
        let network = desired::overlay(network, self.inputs.attachments.get(&id)).map_err(|_| Stop::Retry)?;
        network.check().map_err(Stop::Invalid)?;
        self.kernel.overlays.entry(id).or_default();
        let desired = self.daemon.desired.entry(id).or_insert_with(|| DesiredOverlay::new(network.clone()));
        desired.network = network;
        self.apply_plan(id)?;
        self.repair(id)
    }

    fn apply_plan(&mut self, id: NetworkId) -> Result<(), Stop> {
        let Some(desired) = self.daemon.desired.get(&id) else { return Ok(()) };
        let plan = desired.plan(self.inputs.underlay);
        self.apply(id, plan)
    }

    fn apply_tables(&mut self, id: NetworkId) -> Result<(), Stop> {
        let Some(desired) = self.daemon.desired.get(&id) else { return Ok(()) };
        let plan = desired.tables(self.inputs.underlay);
        self.apply(id, plan)
    }

    fn apply(&mut self, id: NetworkId, plan: NetPlan) -> Result<(), Stop> {
        let (Some(desired), Some(overlay)) = (self.daemon.desired.get(&id), self.kernel.overlays.get(&id)) else {
            return Ok(());
        };
        let observed = overlay.namespace.observe(&plan);
        let plan = desired.without_missing_veths(plan, &observed);
        self.execute(id, &diff(&observed, &plan))
    }

    /// Executes steps in a network's namespace. Asks for a retry if another desired network still holds the VXLAN ID.
    fn execute(&mut self, id: NetworkId, steps: &[Step]) -> Result<(), Stop> {
        for step in steps {
            self.count_step_or_crash()?;
            let mut result = self.kernel.execute(id, step);
            if let Err(StepError::VniTaken(holder)) = result {
                if self.daemon.desired.contains_key(&holder) {
                    return Err(Stop::Retry);
                }
                // The VXLAN ID (VNI) is held by a network that a previous daemon process left behind. This daemon was
                // never told to remove that network, so remove it now.
                self.remove(holder)?;
                result = self.kernel.execute(id, step);
            }

            match result {
                Ok(()) => {}
                Err(StepError::VniTaken(_)) => return Err(Stop::Retry),
                Err(StepError::Invalid(why)) => return Err(Stop::Invalid(why)),
            }
        }
        Ok(())
    }

    fn repair(&mut self, id: NetworkId) -> Result<(), Stop> {
        self.apply_rules(id)?;
        let Some(desired) = self.daemon.desired.get(&id) else { return Ok(()) };
        let broken = desired.ports.values().filter(|port| !self.kernel.carries(id, &veth_name(&port.endpoint)));
        let alive = |port: &&OverlayPort| self.kernel.pid_of(&port.endpoint) == Some(port.pid);
        let broken: Vec<OverlayPort> = broken.filter(alive).cloned().collect();
        broken.iter().try_for_each(|port| self.attach(id, port))
    }

    fn apply_rules(&mut self, id: NetworkId) -> Result<(), Stop> {
        let Some(rules) = self.daemon.desired.get(&id).and_then(DesiredOverlay::rules) else { return Ok(()) };
        let table = overlay_table(&rules);
        if self.kernel.overlays.get(&id).is_some_and(|overlay| overlay.table != table) {
            self.count_step_or_crash()?;
            if let Some(overlay) = self.kernel.overlays.get_mut(&id) {
                overlay.table = table;
            }
        }
        Ok(())
    }

    /// Connects a container to a network's bridge with a veth pair.
    fn attach(&mut self, id: NetworkId, port: &OverlayPort) -> Result<(), Stop> {
        self.remove_stale_veth(id, port)?;

        // Set up the veth pair from the network's side, and then the interface inside the container.
        let Some(desired) = self.daemon.desired.get(&id) else { return Ok(()) };
        let veth = overlay::veth(&desired.network, port);
        let interface = overlay::interface(&desired.network, port);

        let Some(outside) = self.kernel.overlays.get(&id) else { return Ok(()) };
        self.execute(id, &diff(&outside.namespace.observe(&veth), &veth))?;

        let Some(inside) = self.kernel.containers.get(&port.pid) else { return Ok(()) };
        for step in diff(&inside.namespace.observe(&interface), &interface) {
            self.count_step_or_crash()?;
            self.kernel.execute_inside(port.pid, &step).map_err(|error| Stop::Invalid(format!("{error:?}")))?;
        }

        // If a remote endpoint also claims the new port's addresses, the network's entries must be updated.
        let Some(desired) = self.daemon.desired.get_mut(&id) else { return Ok(()) };
        let before = desired.ports.insert(port.endpoint.clone(), port.clone());
        let has_new_addresses =
            before.is_none_or(|before| before.mac != port.mac || before.addresses != port.addresses);
        if has_new_addresses && desired.is_claimed(port) {
            self.apply_plan(id)?;
        }
        Ok(())
    }

    /// Deletes a leftover veth that leads somewhere other than the port's interface.
    fn remove_stale_veth(&mut self, id: NetworkId, port: &OverlayPort) -> Result<(), Stop> {
        let name = veth_name(&port.endpoint);
        if self.kernel.is_pair(id, &name, port.pid, &port.interface) {
            return Ok(());
        }

        let inside = self.kernel.containers.get(&port.pid);
        if inside.is_some_and(|inside| inside.namespace.links().any(|link| link == port.interface)) {
            return Err(Stop::Invalid(format!(
                "{} already has a different interface named {}",
                port.endpoint, port.interface
            )));
        }
        self.count_step_or_crash()?;
        self.kernel.delete_link(id, &name);
        Ok(())
    }

    /// Removes a network's namespace, link by link.
    fn remove(&mut self, id: NetworkId) -> Result<(), Stop> {
        for link in self.kernel.own_links(id) {
            self.count_step_or_crash()?;
            self.kernel.delete_link(id, &link);
        }
        self.count_step_or_crash()?;
        self.kernel.overlays.remove(&id);
        Ok(())
    }

    /// Removes the namespaces of networks that this node no longer uses. Such namespaces are left behind when a daemon
    /// crashes before cleaning up.
    fn retain(&mut self) -> Result<(), Stop> {
        let left: Vec<NetworkId> = self.kernel.overlays.keys().copied().filter(|id| !self.uses(*id)).collect();
        left.into_iter().try_for_each(|id| self.remove(id))
    }

    fn uses(&self, id: NetworkId) -> bool {
        self.daemon.desired.contains_key(&id)
            || self.inputs.networks.contains_key(&id)
            || self.inputs.local.iter().any(|local| local.attachments.iter().any(|(network, _)| *network == id))
    }

    /// Returns the steps still needed to bring a network to its desired state. The list is empty after a successful
    /// reconciliation pass.
    pub fn due(&self, id: NetworkId) -> Vec<Step> {
        let (Some(desired), Some(overlay)) = (self.daemon.desired.get(&id), self.kernel.overlays.get(&id)) else {
            return Vec::new();
        };
        let plan = desired.plan(self.inputs.underlay);
        diff(&overlay.namespace.observe(&plan), &plan)
    }
}
