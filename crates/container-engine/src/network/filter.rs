//! The nftables rules in the node's network namespace. Rules for bridges, container ports and service ports are set
//! separately and applied together.

use std::collections::BTreeMap;

use overlay_network::rules::{BridgeRules, IngressRules, NodeRules, PublishedPort};
use overlay_network::{NetError, NetNamespace};

/// The inputs from which the node's firewall rules are generated.
#[derive(Default)]
pub(super) struct Filter {
    namespace: Option<NetNamespace>,
    bridges: Vec<BridgeRules>,
    published: BTreeMap<String, Vec<PublishedPort>>,
    ingress: Option<IngressRules>,
}

impl Filter {
    /// Replaces the list of bridges.
    pub fn set_bridges(&mut self, bridges: Vec<BridgeRules>) {
        self.bridges = bridges;
    }

    /// Sets a container's published ports. An empty list removes them. Returns whether anything changed.
    pub fn set_published(&mut self, container: &str, ports: Vec<PublishedPort>) -> bool {
        match ports.is_empty() {
            true => self.published.remove(container).is_some(),
            false => self.published.insert(container.to_owned(), ports.clone()) != Some(ports),
        }
    }

    /// Sets the ingress rules for service ports and returns the previous ones.
    pub fn set_ingress(&mut self, ingress: Option<IngressRules>) -> Option<IngressRules> {
        std::mem::replace(&mut self.ingress, ingress)
    }

    /// Applies the rules to the kernel. This call is idempotent.
    pub async fn apply(&mut self) -> Result<(), NetError> {
        let rules = NodeRules {
            bridges: self.bridges.clone(),
            published: self.published.values().flatten().cloned().collect(),
            ingress: self.ingress.clone(),
        };
        let namespace = match &self.namespace {
            Some(namespace) => namespace,
            None => self.namespace.insert(NetNamespace::current()?),
        };
        namespace.apply_node_rules(&rules).await.map(drop)
    }
}
