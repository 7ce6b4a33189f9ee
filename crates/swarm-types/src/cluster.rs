//! The cluster object: settings, certificate authority and join tokens.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::*;

/// The cluster settings that the operator controls with `docker swarm update`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Name (`default`) and labels.
    pub annotations: Annotations,
    /// The number of old tasks to keep per slot. Docker's default is 5, and a negative value keeps all of them.
    pub task_history_retention_limit: i64,
    /// Raft settings.
    pub raft: RaftSpec,
    /// How often agents send heartbeats; default 5 s.
    pub heartbeat_period: Duration,
    /// The validity period of node certificates; default 90 days, minimum 1 hour.
    pub node_cert_expiry: Duration,
    /// A counter that is incremented to force a root CA rotation.
    #[serde(default)]
    pub ca_force_rotate: u64,
    /// External CAs that sign certificates instead of the managers.
    #[serde(default)]
    pub external_cas: Vec<ExternalCa>,
    /// The log driver for tasks that don't specify one.
    pub default_log_driver: Option<Driver>,
    /// Whether managers need the unlock key after a restart.
    pub auto_lock_managers: bool,
}

/// An external certificate authority that speaks the CFSSL protocol.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ExternalCa {
    /// The HTTPS URL that signing requests are sent to.
    pub url: String,
    /// Additional options. They are stored but never used.
    pub options: BTreeMap<String, String>,
    /// The root certificate of this external CA, in PEM. If empty, the swarm's current root certificate is assumed.
    pub certificate: String,
}

/// A root CA certificate supplied by the operator.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct GivenRoot {
    /// The certificate in PEM.
    pub certificate: String,
    /// The private key in PEM, or empty if an external CA holds it.
    pub key: SecretString,
}

/// Raft settings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftSpec {
    /// The number of log entries between snapshots; default 10,000.
    pub snapshot_interval: u64,
    /// The number of snapshots to keep in addition to the current one; default 0.
    pub keep_old_snapshots: u64,
    /// The number of log entries to keep after compaction so that slow followers can catch up; default 500.
    pub log_entries_for_slow_followers: u64,
    /// The number of ticks between leader heartbeats; default 1. One tick is one second.
    pub heartbeat_tick: u32,
    /// The number of ticks without a leader heartbeat before an election starts; default 10.
    pub election_tick: u32,
}

impl Default for RaftSpec {
    fn default() -> Self {
        Self {
            snapshot_interval: 10_000,
            keep_old_snapshots: 0,
            log_entries_for_slow_followers: 500,
            heartbeat_tick: 1,
            election_tick: 10,
        }
    }
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            annotations: Annotations::named("default"),
            task_history_retention_limit: 5,
            raft: RaftSpec::default(),
            heartbeat_period: Duration::from_secs(5),
            node_cert_expiry: Duration::from_hours(90 * 24),
            ca_force_rotate: 0,
            external_cas: Vec::new(),
            default_log_driver: None,
            auto_lock_managers: false,
        }
    }
}

/// The join tokens, in the form `SWMTKN-1-<root digest>-<secret>`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct JoinTokens {
    /// The token for joining as a worker.
    pub worker: SecretString,
    /// The token for joining as a manager.
    pub manager: SecretString,
}

/// The swarm's certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RootCa {
    /// The private key in PEM, or empty if an external CA holds it.
    pub key: SecretString,
    /// The root certificate in PEM.
    pub certificate: String,
    /// The certificate's digest, in the form `sha256:<hex>`.
    pub digest: String,
    /// The join tokens.
    pub join_tokens: JoinTokens,
    /// The root CA rotation in progress, if any.
    #[serde(default)]
    pub rotation: Option<RootRotation>,
}

/// The new root CA during a rotation. It replaces the old root CA once every node has a certificate from the new CA.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RootRotation {
    /// The new root certificate in PEM.
    pub certificate: String,
    /// The private key in PEM, or empty if an external CA holds it.
    pub key: SecretString,
    /// The new root certificate, cross-signed by the old root CA, in PEM. This intermediate certificate lets peers that
    /// trust only the old CA accept newly issued certificates.
    pub cross_signed: String,
    /// The certificate's digest, in the form `sha256:<hex>`.
    pub digest: String,
    /// The new root CA's public key in DER. Nodes use the public key to identify which CA issued their certificate.
    pub public_key: Vec<u8>,
    /// The digest of the old root certificate.
    pub replaces: String,
    /// The join tokens that take effect when the rotation completes. They must contain new secrets. A token consists
    /// only of a secret and the root certificate's public digest, so if the secrets were reused, anyone with an old
    /// token could derive the new token.
    #[serde(default)]
    pub join_tokens: JoinTokens,
}

/// An encryption key. Depending on its `subsystem`, it protects either the manager state on disk or the traffic between
/// nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EncryptionKey {
    /// The key's purpose: `networking:gossip`, `networking:ipsec` or `unlock`.
    pub subsystem: String,
    /// The key.
    pub key: SecretBytes,
    /// The key's generation number.
    pub lamport_time: u64,
}

/// The cluster object, which holds swarm-wide state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The cluster ID.
    pub id: ClusterId,
    /// Metadata maintained by the store.
    pub meta: Meta,
    /// The operator's settings.
    pub spec: ClusterSpec,
    /// The certificate authority.
    pub root_ca: RootCa,
    /// The encryption keys for overlay networking.
    #[serde(default)]
    pub network_keys: Vec<EncryptionKey>,
    /// The unlock key, if autolock is enabled.
    #[serde(default)]
    pub unlock_key: Option<EncryptionKey>,
    /// The pools that subnets are allocated from, in CIDR notation; default `10.0.0.0/8`.
    pub default_address_pool: Vec<String>,
    /// The prefix length of allocated subnets; default 24.
    pub subnet_size: u32,
    /// The VXLAN port; default 4789.
    pub data_path_port: u32,
    /// The revocation list: the IDs of removed nodes, each with the expiry time of the node's certificate. Managers
    /// reject these nodes' certificates even before they expire.
    #[serde(default)]
    pub revoked_nodes: Vec<(NodeId, Timestamp)>,
}

impl Cluster {
    /// Creates a cluster with Docker's default settings and no keys or certificates.
    pub fn new(id: ClusterId) -> Self {
        Self {
            id,
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            root_ca: RootCa::default(),
            network_keys: Vec::new(),
            unlock_key: None,
            default_address_pool: vec!["10.0.0.0/8".to_owned()],
            subnet_size: 24,
            data_path_port: 4789,
            revoked_nodes: Vec::new(),
        }
    }
}
