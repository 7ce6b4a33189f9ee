//! The node's identity: the membership state that must survive a restart, stored in a file that only the node can read.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_types::{ManagerPeer, NodeId, RaftSpec, SecretBytes, SecretString, Version};

use super::address::{is_local, source_addr};
use crate::ca::{CaError, Credentials};
use crate::storage::{CheckedFile, Repair, SealKey, StorageError};

/// The version of the file format.
const FORMAT_VERSION: u32 = 1;

/// The associated data (AAD) with which the keys are encrypted. It prevents them from being decrypted in another
/// context.
const ASSOCIATED_DATA: &[u8] = b"identity";

/// A node's identity.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Identity {
    pub format_version: u32,
    pub node: NodeId,
    /// The node's certificate, in PEM format.
    pub certificate: String,
    /// The node's private key, in PEM format.
    pub key: SecretString,
    /// The swarm's root CA certificate, in PEM format.
    pub root: String,
    /// The key that encrypts the Raft log.
    pub raft_key: SecretBytes,
    /// The node's Raft ID, once it has been added to the Raft group.
    pub raft_id: Option<u64>,
    /// The swarm's last known Raft settings.
    pub raft: RaftSpec,
    pub listen_addr: SocketAddr,
    pub advertise_addr: SocketAddr,
    /// Whether `advertise_addr` came from the route to a manager, rather than from the user.
    #[serde(default)]
    pub address_was_detected: bool,
    /// The address for overlay network traffic. `None` means the advertise address.
    #[serde(default)]
    pub data_path: Option<IpAddr>,
    /// The last known managers.
    pub managers: Vec<ManagerPeer>,
    /// `key` and `raft_key`, encrypted with the unlock key. With autolock enabled, the identity file stores this field
    /// and leaves `key` and `raft_key` empty. Without autolock, this field is `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sealed: Option<SecretBytes>,
    /// The key that encrypts `sealed`. It is never written to disk.
    #[serde(skip)]
    pub unlock_key: Option<SecretBytes>,
    /// The version of the cluster object that `unlock_key` came from. A restarted manager sees older versions of that
    /// object while it replays its Raft log. This field lets it ignore their outdated unlock keys.
    #[serde(default)]
    pub lock_version: Version,
}

impl Identity {
    /// Creates the identity of a new node.
    pub fn new(
        node: NodeId,
        certificate: String,
        key: SecretString,
        root: String,
        listen_addr: SocketAddr,
        advertise_addr: SocketAddr,
        managers: Vec<ManagerPeer>,
    ) -> std::io::Result<Self> {
        let raft_key = SealKey::generate()?;
        Ok(Self {
            format_version: FORMAT_VERSION,
            node,
            certificate,
            key,
            root,
            raft_key,
            raft_id: None,
            raft: RaftSpec::default(),
            listen_addr,
            advertise_addr,
            address_was_detected: false,
            data_path: None,
            managers,
            sealed: None,
            unlock_key: None,
            lock_version: Version::default(),
        })
    }

    /// Loads the identity from `dir`. Returns `None` if the node isn't in a swarm.
    pub fn load(dir: &Path) -> Result<(Option<Self>, Vec<Repair>), StorageError> {
        let (content, repairs) = file(dir).read()?;
        let Some(content) = content else { return Ok((None, repairs)) };
        let unusable = |reason: String| StorageError::Unusable { path: dir.join("identity"), reason };
        let identity: Self = serde_json::from_slice(&content).map_err(|error| unusable(error.to_string()))?;
        if identity.format_version != FORMAT_VERSION {
            let version = identity.format_version;
            return Err(unusable(format!(
                "has format version {version}, but this release supports only version {FORMAT_VERSION}"
            )));
        }
        Ok((Some(identity), repairs))
    }

    /// Writes the identity durably, encrypting its keys if there is an unlock key.
    pub fn store(&self, dir: &Path) -> Result<(), StorageError> {
        let content = match &self.unlock_key {
            Some(key) => self.locked(key).and_then(|locked| Ok(serde_json::to_vec_pretty(&locked)?)),
            None => serde_json::to_vec_pretty(self).map_err(std::io::Error::from),
        };
        let content =
            content.map_err(|source| StorageError::Io { action: "encode", path: dir.join("identity"), source })?;
        file(dir).write(&content)
    }

    /// Writes the identity after the unlock key was set, rotated or removed.
    ///
    /// The file is written twice, so that its backup copy is replaced too. The backup must neither expose the keys nor
    /// require the old unlock key.
    pub fn store_lock(&self, dir: &Path) -> Result<(), StorageError> {
        self.store(dir)?;
        self.store(dir)
    }

    fn locked(&self, unlock_key: &SecretBytes) -> std::io::Result<Self> {
        let seal =
            SealKey::new(unlock_key).ok_or_else(|| std::io::Error::other("the unlock key must be 32 bytes long"))?;
        let mut sealed = Vec::new();
        seal.seal(ASSOCIATED_DATA, &serde_json::to_vec(&(&self.key, &self.raft_key))?, &mut sealed)?;
        Ok(Self {
            key: SecretString::default(),
            raft_key: SecretBytes::default(),
            sealed: Some(SecretBytes(sealed)),
            ..self.clone()
        })
    }

    /// Returns whether the identity needs the unlock key before it can be used.
    pub fn is_locked(&self) -> bool {
        self.sealed.is_some()
    }

    /// Returns the identity with its keys decrypted, or `None` if `unlock_key` is wrong.
    pub fn unlocked(&self, unlock_key: SecretBytes) -> Option<Self> {
        let content = SealKey::new(&unlock_key)?.open(ASSOCIATED_DATA, &self.sealed.as_ref()?.0)?;
        let (key, raft_key) = serde_json::from_slice(&content).ok()?;
        Some(Self { key, raft_key, sealed: None, unlock_key: Some(unlock_key), ..self.clone() })
    }

    /// Detects the node's address again if the machine no longer has it, as Docker does when it starts. An address
    /// that the user chose stays, because it may be that of a NAT router.
    pub fn refresh_address(&mut self) {
        let old = self.advertise_addr.ip();
        if !self.address_was_detected || is_local(old) {
            return;
        }

        let mut others = self.managers.iter().filter(|manager| manager.node_id != self.node);
        if let Some(new) = others.find_map(|manager| source_addr(manager.addr.parse().ok()?)) {
            tracing::info!("this node's address has changed from {old} to {new}");
            self.advertise_addr.set_ip(new);
        }
    }

    /// Returns the node's TLS credentials.
    pub fn credentials(&self) -> Result<Credentials, CaError> {
        Credentials::new(&self.root, &self.certificate, &self.key)
    }
}

fn file(dir: &Path) -> CheckedFile {
    CheckedFile::new(dir.join("identity"))
}
