//! The network configuration that a node receives from the managers, and the file that persists it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarm_types::{EncryptionKey, Network, NetworkAttachment, NetworkId, NodeId};

use crate::storage::{CheckedFile, StorageError};

/// Everything that a node needs to participate in the swarm's networks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NetworkFacts {
    /// This node's ID.
    pub node: NodeId,
    /// The node's hostname.
    pub name: String,
    /// The node's advertise address.
    pub address: IpAddr,
    /// The node's address for VXLAN traffic.
    pub data_path: IpAddr,
    /// The UDP port for VXLAN traffic. The default is 4789.
    pub data_path_port: u16,
    /// The managers' addresses, which the node contacts first to join the gossip cluster.
    pub managers: Vec<IpAddr>,
    /// The network encryption keys.
    pub keys: Vec<EncryptionKey>,
    /// The networks that this node participates in.
    pub networks: Vec<Arc<Network>>,
    /// This node's load balancer addresses on each network.
    pub attachments: BTreeMap<NetworkId, NetworkAttachment>,
}

impl NetworkFacts {
    /// Returns whether `other` has a different node ID or data path port, and so is from another swarm. Such a change
    /// invalidates all existing network state.
    pub(super) fn has_different_identity(&self, other: &Self) -> bool {
        (self.node, self.data_path_port) != (other.node, other.data_path_port)
    }

    /// Returns whether the other nodes reach the node at different addresses in `other`.
    pub(super) fn has_different_addresses(&self, other: &Self) -> bool {
        (self.address, self.data_path) != (other.address, other.data_path)
    }
}

/// The file that stores the [`NetworkFacts`]. It contains keys, so only its owner may read it.
pub(super) struct FactsFile(CheckedFile);

impl FactsFile {
    pub fn in_dir(dir: &Path) -> Self {
        Self(CheckedFile::new(dir.join("swarm-networks")))
    }

    /// Reads the stored network configuration. An unreadable file counts as missing, because the managers send the
    /// configuration again in the next session.
    pub fn read(&self) -> Option<NetworkFacts> {
        let bytes = match self.0.read() {
            Ok((bytes, _)) => bytes?,
            Err(error) => {
                tracing::warn!("failed to read the saved network configuration: {error}");
                return None;
            }
        };
        rmp_serde::from_slice(&bytes)
            .inspect_err(|error| tracing::warn!("failed to decode the saved network configuration: {error}"))
            .ok()
    }

    pub fn write(&self, facts: &NetworkFacts) -> Result<(), StorageError> {
        match rmp_serde::to_vec_named(facts) {
            Ok(bytes) => self.0.write(&bytes),
            Err(error) => {
                tracing::error!("failed to encode the network configuration: {error}");
                Ok(())
            }
        }
    }

    pub fn remove(&self) -> Result<(), StorageError> {
        self.0.remove()
    }
}
