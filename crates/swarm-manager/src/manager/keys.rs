//! The keys that encrypt gossip and overlay traffic. They are generated when the swarm is created and rotated
//! periodically.
//!
//! Each subsystem has three keys. The newest key isn't used yet, so that every node has time to receive it. The middle
//! key encrypts traffic. The oldest key still decrypts traffic from nodes that haven't switched yet. A rotation adds a
//! key and drops the oldest, like SwarmKit's key manager. The caller supplies the key material, because this crate has
//! no cryptographic random source.

use std::time::Duration;

use swarm_types::*;

use super::{Manager, Output};
use crate::consensus::ConsensusError;
use crate::store::StoreAction;

/// The subsystems that have keys: `networking:gossip`, and `networking:ipsec` for encrypted overlays.
pub const KEY_SUBSYSTEMS: [&str; 2] = ["networking:gossip", "networking:ipsec"];

/// The length of a key in bytes (AES-128).
pub const KEY_BYTES: usize = 16;

/// The number of keys per subsystem.
const KEYS_PER_SUBSYSTEM: usize = 3;

/// The interval between network key rotations, counted from the time that the current leader was elected.
pub const KEY_ROTATION: Duration = Duration::from_hours(12);

/// Generates the keys for a new swarm. `draw` must return cryptographically random bytes. Returns `None` if `draw`
/// fails.
pub fn first_network_keys(mut draw: impl FnMut() -> Option<[u8; KEY_BYTES]>) -> Option<Vec<EncryptionKey>> {
    let mut keys = Vec::new();
    for _ in 0..KEYS_PER_SUBSYSTEM {
        keys = rotated(&keys, &mut draw)?;
    }
    Some(keys)
}

fn rotated(keys: &[EncryptionKey], draw: &mut impl FnMut() -> Option<[u8; KEY_BYTES]>) -> Option<Vec<EncryptionKey>> {
    let newest = keys.iter().map(|key| key.lamport_time).max().unwrap_or(0);
    let mut rotated = Vec::new();
    for (subsystem, lamport_time) in KEY_SUBSYSTEMS.into_iter().zip(newest + 1..) {
        let mut ring: Vec<EncryptionKey> = keys.iter().filter(|key| key.subsystem == subsystem).cloned().collect();
        ring.sort_by_key(|key| key.lamport_time);
        let key = SecretBytes(draw()?.to_vec());
        ring.push(EncryptionKey { subsystem: subsystem.to_owned(), key, lamport_time });
        let surplus = ring.len().saturating_sub(KEYS_PER_SUBSYSTEM);
        rotated.extend(ring.into_iter().skip(surplus));
    }
    Some(rotated)
}

impl Manager {
    /// Rotates the network keys in response to [`Output::RotateNetworkKeys`]. `draw` must return cryptographically
    /// random bytes. If it fails, the old keys are kept.
    pub fn rotate_network_keys(
        &mut self,
        now: Timestamp,
        mut draw: impl FnMut() -> Option<[u8; KEY_BYTES]>,
    ) -> Result<(), ConsensusError> {
        if self.is_leader()
            && let Some(cluster) = self.store.cluster()
        {
            let keys = if cluster.network_keys.is_empty() {
                first_network_keys(draw)
            } else {
                rotated(&cluster.network_keys, &mut draw)
            };
            if let Some(keys) = keys {
                // If this proposal is dropped, the current keys stay in use until the next rotation.
                let action = StoreAction::SetNetworkKeys { id: cluster.id, keys };
                let atomic = false;
                self.propose(now, vec![action], atomic);
            }
        }

        self.run(now)
    }

    /// Schedules the next key rotation. Called when this manager becomes the leader.
    pub(super) fn plan_key_rotation(&mut self, now: Timestamp) {
        let none = self.store.cluster().is_some_and(|cluster| cluster.network_keys.is_empty());
        self.keys_due = if none { now } else { now.plus(KEY_ROTATION) };
    }

    pub(super) fn request_key_rotation(&mut self, now: Timestamp) {
        if self.leading.is_some() && self.keys_due <= now {
            self.keys_due = now.plus(KEY_ROTATION);
            self.outputs.push_back(Output::RotateNetworkKeys);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_adds_a_key_and_drops_the_oldest_of_each_subsystem() {
        let mut next = 0u8;
        let mut draw = || {
            next += 1;
            Some([next; KEY_BYTES])
        };
        let first = first_network_keys(&mut draw).unwrap();
        let second = rotated(&first, &mut draw).unwrap();

        let subsystem_keys = |keys: &[EncryptionKey], subsystem: &str| -> Vec<(u64, u8)> {
            let ring = keys.iter().filter(|key| key.subsystem == subsystem);
            ring.map(|key| (key.lamport_time, key.key.0[0])).collect()
        };
        assert_eq!(subsystem_keys(&first, "networking:gossip"), [(1, 1), (3, 3), (5, 5)]);
        assert_eq!(subsystem_keys(&first, "networking:ipsec"), [(2, 2), (4, 4), (6, 6)]);
        assert_eq!(subsystem_keys(&second, "networking:gossip"), [(3, 3), (5, 5), (7, 7)]);
        assert_eq!(subsystem_keys(&second, "networking:ipsec"), [(4, 4), (6, 6), (8, 8)]);
    }
}
