//! A model of one host's kernel, limited to overlay networking: a namespace per network and per container, the veth
//! pairs between them, and the nftables tables. It survives a daemon crash but not a power failure.

use std::collections::{BTreeMap, BTreeSet};

use network_plan::model::ModelNamespace;
use network_plan::overlay::{INGRESS, VXLAN};
use network_plan::rules::table::Table;
use network_plan::{LinkKind, Mac, Namespace, Step};
use swarm_types::*;

/// The namespace of an overlay network.
#[derive(Default)]
pub(crate) struct Overlay {
    pub namespace: ModelNamespace,
    /// The nftables table that the daemon manages in this namespace.
    pub table: Option<Table>,
    /// Maps the name of each veth in this namespace to its peer: the container's PID and the interface name.
    pub veths: BTreeMap<String, (u32, String)>,
}

/// A container's namespace.
pub(crate) struct ContainerNamespace {
    /// The container's ID.
    pub container: String,
    pub namespace: ModelNamespace,
}

#[derive(Default)]
pub(crate) struct Kernel {
    pub overlays: BTreeMap<NetworkId, Overlay>,
    /// The container namespaces, keyed by PID.
    pub containers: BTreeMap<u32, ContainerNamespace>,
    started: u32,
}

/// The reason why the kernel rejected a step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StepError {
    /// The VXLAN ID (VNI) is in use in another network's namespace.
    VniTaken(NetworkId),
    /// The step is invalid, so the plan has a bug.
    Invalid(String),
}

impl Kernel {
    /// Updates the set of running containers. Containers can start and exit even while the daemon is down. When a
    /// container exits, its veth pairs disappear.
    pub fn run(&mut self, running: &BTreeSet<String>) {
        let ended: Vec<u32> =
            self.containers.iter().filter(|(_, one)| !running.contains(&one.container)).map(|(pid, _)| *pid).collect();
        for pid in ended {
            self.containers.remove(&pid);
            for overlay in self.overlays.values_mut() {
                overlay.unplug_all(|(of, _)| *of == pid);
            }
        }

        let there: BTreeSet<&String> = self.containers.values().map(|one| &one.container).collect();
        let new: Vec<String> = running.iter().filter(|one| !there.contains(one)).cloned().collect();
        for container in new {
            self.started += 1;
            let inside = ContainerNamespace { container, namespace: ModelNamespace::default() };
            self.containers.insert(self.started, inside);
        }
    }

    /// Returns the PID of a container.
    pub fn pid_of(&self, container: &str) -> Option<u32> {
        self.containers.iter().find(|(_, one)| one.container == container).map(|(pid, _)| *pid)
    }

    /// Returns whether the veth `near` is paired with `interface` in the container with this PID.
    pub fn is_pair(&self, network: NetworkId, near: &str, pid: u32, interface: &str) -> bool {
        let far = self.overlays.get(&network).and_then(|overlay| overlay.veths.get(near));
        far.is_some_and(|(at, name)| *at == pid && name == interface)
    }

    /// Returns whether both ends of a veth pair are up.
    pub fn carries(&self, network: NetworkId, near: &str) -> bool {
        let Some(overlay) = self.overlays.get(&network) else { return false };
        let far = overlay.veths.get(near).and_then(|(pid, name)| Some((self.containers.get(pid)?, name)));
        overlay.namespace.is_up(near) && far.is_some_and(|(inside, name)| inside.namespace.is_up(name))
    }

    /// Executes a step in a network's namespace.
    pub fn execute(&mut self, network: NetworkId, step: &Step) -> Result<(), StepError> {
        if let Some(holder) = self.vni_conflict(network, step) {
            return Err(StepError::VniTaken(holder));
        }

        let wrong = |why: String| StepError::Invalid(format!("network {network}: {why}: {step:?}"));
        let overlay = self.overlays.get_mut(&network).ok_or_else(|| wrong("the namespace does not exist".into()))?;

        // The far end of a new veth pair appears in the container's namespace.
        if let Step::Create(link) = step
            && let LinkKind::Veth { peer, peer_mac, peer_namespace: Namespace::Pid(pid) } = &link.kind
        {
            let inside = self.containers.get_mut(pid).ok_or_else(|| wrong("the container has exited".into()))?;
            overlay.namespace.execute(step).map_err(wrong)?;
            inside.namespace.appear_far_end(peer, *peer_mac, link.mtu.unwrap_or(1500)).map_err(wrong)?;
            overlay.veths.insert(link.name.clone(), (*pid, peer.clone()));
            return Ok(());
        }
        overlay.namespace.execute(step).map_err(wrong)
    }

    /// If `step` creates a VXLAN link, returns the other network that already has its VXLAN ID.
    fn vni_conflict(&self, network: NetworkId, step: &Step) -> Option<NetworkId> {
        let Step::Create(link) = step else { return None };
        let LinkKind::Vxlan(wanted) = &link.kind else { return None };
        let holder = self.overlays.iter().find(|(id, overlay)| **id != network && overlay.vni() == Some(wanted.vni));
        holder.map(|(id, _)| *id)
    }

    /// Executes a step in a container's namespace.
    pub fn execute_inside(&mut self, pid: u32, step: &Step) -> Result<(), StepError> {
        let wrong = |why: String| StepError::Invalid(format!("process {pid}: {why}: {step:?}"));
        let inside = self.containers.get_mut(&pid).ok_or_else(|| wrong("the container has exited".into()))?;
        inside.namespace.execute(step).map_err(wrong)
    }

    /// Deletes a link in a network's namespace, along with its veth peer. Returns whether the link existed.
    pub fn delete_link(&mut self, network: NetworkId, name: &str) -> bool {
        let Some(overlay) = self.overlays.get_mut(&network) else { return false };
        if let Some((pid, far)) = overlay.veths.remove(name)
            && let Some(inside) = self.containers.get_mut(&pid)
        {
            inside.namespace.delete_link(&far);
        }
        overlay.namespace.delete_link(name)
    }

    /// Returns the links in a network's namespace that the daemon owns and may delete.
    pub fn own_links(&self, network: NetworkId) -> Vec<String> {
        let ours = |name: &&str| *name != "lo" && *name != INGRESS;
        let links = self.overlays.get(&network).into_iter().flat_map(|overlay| overlay.namespace.links());
        links.filter(ours).map(str::to_owned).collect()
    }
}

impl Overlay {
    pub fn vni(&self) -> Option<u32> {
        self.namespace.vxlan_of(VXLAN).map(|vxlan| vxlan.vni)
    }

    fn unplug_all(&mut self, of: impl Fn(&(u32, String)) -> bool) {
        let gone: Vec<String> = self.veths.iter().filter(|(_, far)| of(far)).map(|(near, _)| near.clone()).collect();
        for near in gone {
            self.veths.remove(&near);
            self.namespace.delete_link(&near);
        }
    }

    /// Returns the container and interface at the other end of a bridge port. Returns `None` unless both ends are up
    /// and the interface has the given MAC address.
    pub fn behind<'a>(&self, kernel: &'a Kernel, port: &str, mac: Mac) -> Option<(&'a ContainerNamespace, &str)> {
        let (pid, interface) = self.veths.get(port)?;
        let inside = kernel.containers.get(pid)?;
        let takes_it = inside.namespace.mac_of(interface) == Some(mac) && inside.namespace.is_up(interface);
        (takes_it && self.namespace.is_up(port)).then_some((inside, interface.as_str()))
    }
}
