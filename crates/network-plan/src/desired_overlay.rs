//! The desired state of one overlay network on one node. The plan for the network's namespace and its firewall rules
//! are derived from this state.
//!
//! Just after the daemon starts, the network's peers and services are still unknown. Until they are known, the plans
//! leave the kernel's existing entries for them unchanged. The caller decides when to apply the plans.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::overlay::{
    self, BRIDGE, INGRESS, IngressLink, OverlayNetwork, OverlayPort, RemotePort, RemoteState, VXLAN, conflicts_with,
    veth_name,
};
use crate::rules::{OverlayRules, VirtualService};
use crate::{NetPlan, Observed};

/// The address and port that a node uses for VXLAN traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Underlay {
    /// The node's own address for VXLAN packets. Behind NAT, it's the unspecified address of the underlay's family.
    pub data_path: IpAddr,
    /// The VXLAN UDP port.
    pub port: u16,
}

/// The desired state of one overlay network on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredOverlay {
    /// The network, with this node's own addresses on it.
    pub network: OverlayNetwork,
    /// The endpoints on other nodes, or `None` if they aren't known yet.
    pub peers: Option<BTreeSet<RemotePort>>,
    /// The network's services, or `None` if they aren't known yet.
    pub services: Option<Vec<VirtualService>>,
    /// The link through which traffic for published ports enters.
    pub ingress: Option<IngressLink>,
    /// This node's containers on the network, by endpoint ID.
    pub ports: BTreeMap<String, OverlayPort>,
}

impl DesiredOverlay {
    /// Creates the desired state for a network with no containers, and with unknown peers and services.
    pub fn new(network: OverlayNetwork) -> Self {
        Self { network, peers: None, services: None, ingress: None, ports: BTreeMap::new() }
    }

    /// Returns the plan for the network's namespace, including the containers' veth pairs.
    pub fn plan(&self, underlay: Underlay) -> NetPlan {
        let virtual_ips: Option<BTreeSet<IpAddr>> = self
            .services
            .as_ref()
            .map(|all| all.iter().flat_map(|service| service.virtual_ips.iter().copied()).collect());
        let surroundings = RemoteState {
            data_path: underlay.data_path,
            port: underlay.port,
            peers: self.peers.as_ref(),
            virtual_ips: virtual_ips.as_ref(),
        };

        let mut plan = overlay::namespace(&self.network, surroundings, self.ports.values());
        for veth in self.ports.values().map(|port| overlay::veth(&self.network, port)) {
            plan.links.extend(veth.links);
            plan.forwarding.extend(veth.forwarding);
        }
        plan
    }

    /// Removes from `plan` the containers' veth pairs that don't exist in `observed`, so that they aren't recreated. A
    /// pair may be missing because its container has exited, which can't be checked from inside the overlay's
    /// namespace.
    pub fn without_missing_veths(&self, mut plan: NetPlan, observed: &Observed) -> NetPlan {
        for veth in self.ports.keys().map(|endpoint| veth_name(endpoint)) {
            if !observed.links.contains_key(&veth) {
                plan.links.retain(|link| link.name != veth);
                plan.forwarding.remove(&veth);
            }
        }
        plan
    }

    /// Returns the namespace's plan without its sysctls. Use this smaller plan when nothing can have changed except
    /// addresses, neighbour entries and forwarding entries.
    pub fn tables(&self, underlay: Underlay) -> NetPlan {
        let mut plan = self.plan(underlay);
        plan.sysctls.clear();
        plan.sysctls_if_present.clear();
        plan
    }

    /// Returns whether the namespace has the links that the plan from [`Self::tables`] needs. If it doesn't, apply the
    /// full plan instead, because recreated links also need their sysctls set.
    pub fn has_its_links(observed: &Observed) -> bool {
        [BRIDGE, VXLAN].iter().all(|link| observed.links.contains_key(*link))
    }

    /// Returns the network's firewall rules, or `None` if the services aren't known yet.
    pub fn rules(&self) -> Option<OverlayRules> {
        Some(OverlayRules {
            subnets: self.network.subnets.iter().map(|subnet| subnet.subnet).collect(),
            load_balancer: self.network.load_balancer.iter().map(|cidr| cidr.address).collect(),
            services: self.services.clone()?,
            ingress_interface: self.ingress.as_ref().map(|_| INGRESS.to_owned()),
        })
    }

    /// Returns whether an endpoint on another node claims one of the container's addresses. If so, adding or removing
    /// the container changes the neighbour and forwarding tables.
    pub fn is_claimed(&self, port: &OverlayPort) -> bool {
        self.peers.iter().flatten().any(|peer| conflicts_with(peer, port))
    }
}
