//! The swarm's settings, tokens and unlock key.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::*;

use super::error::{invalid, out_of_sequence, precondition};
use super::{ControlError, ControlErrorKind, ControlResponse, Decision, FreshSecrets, Rotate, validate};
use crate::ca;
use crate::store::{Store, StoreAction};

/// The minimum certificate lifetime. With a shorter lifetime, nodes would renew their certificates constantly.
const MIN_CERT_EXPIRY: Duration = Duration::from_secs(3600);

/// How long the ID of a removed node stays on the revocation list after the node's certificate expires, to allow for
/// clock skew.
const REVOKED_GRACE: Duration = Duration::from_hours(7 * 24);

/// The maximum heartbeat period. A larger value is almost certainly a mistake in the unit.
const MAX_HEARTBEAT: Duration = Duration::from_hours(24);

/// Returns the cluster object with its keys redacted. Join tokens aren't redacted, because users can ask a manager to
/// show them.
pub(super) fn get(store: &Store) -> Result<Decision, ControlError> {
    let mut cluster = Cluster::clone(stored(store)?);
    cluster.root_ca.key = SecretString::default();
    if let Some(rotation) = &mut cluster.root_ca.rotation {
        rotation.key = SecretString::default();
    }
    cluster.network_keys.clear();
    cluster.unlock_key = None;
    Ok(Decision::object(Object::Cluster(Arc::new(cluster))))
}

pub(super) fn unlock_key(store: &Store) -> Result<Decision, ControlError> {
    let key = stored(store)?.unlock_key.as_ref().map(|key| key.key.clone()).unwrap_or_default();
    Ok(Decision::Answer(ControlResponse::UnlockKey(key)))
}

/// Replaces the cluster's spec and rotates the secrets that `rotate` names. `fresh` holds newly generated secrets, and
/// is required only if a join token, the unlock key or the root CA needs a new value.
pub(super) fn update(
    now: Timestamp,
    store: &Store,
    version: Version,
    spec: &ClusterSpec,
    rotate: &Rotate,
    fresh: Option<&FreshSecrets>,
) -> Result<Decision, ControlError> {
    let current = stored(store)?;
    check(spec, &current.spec)?;
    if current.meta.version != version {
        return Err(out_of_sequence());
    }

    let mut cluster = Cluster::clone(current);
    cluster.spec = spec.clone();
    forget_expired(&mut cluster, now);

    if rotate.worker_token {
        cluster.root_ca.join_tokens.worker = token(current, &required(fresh)?.worker_token)?;
    }
    if rotate.manager_token {
        cluster.root_ca.join_tokens.manager = token(current, &required(fresh)?.manager_token)?;
    }

    if !spec.auto_lock_managers {
        cluster.unlock_key = None;
    } else if cluster.unlock_key.is_none() || rotate.unlock_key {
        cluster.unlock_key = Some(next_unlock_key(current, required(fresh)?)?);
    }

    let wants_new_root = spec.ca_force_rotate != current.spec.ca_force_rotate || rotate.root.is_some();
    if let Some(fresh) = fresh
        && let Some(root) = &fresh.root
    {
        rotate_root(&mut cluster.root_ca, root.clone(), fresh)?;
    } else if wants_new_root {
        return Err(ControlError::new(
            ControlErrorKind::Internal,
            "cannot rotate the CA: no new root certificate was supplied",
        ));
    }

    Ok(Decision::done(vec![StoreAction::Update(Object::Cluster(Arc::new(cluster)))]))
}

fn next_unlock_key(current: &Cluster, fresh: &FreshSecrets) -> Result<EncryptionKey, ControlError> {
    let lamport_time = current.unlock_key.as_ref().map_or(1, |key| key.lamport_time + 1);
    let key = fresh.unlock_key.clone();
    if key.0.len() != 32 {
        return Err(ControlError::new(ControlErrorKind::Internal, "the new unlock key must be 32 bytes long"));
    }
    Ok(EncryptionKey { subsystem: "unlock".to_owned(), key, lamport_time })
}

fn required(fresh: Option<&FreshSecrets>) -> Result<&FreshSecrets, ControlError> {
    fresh.ok_or_else(|| {
        ControlError::new(ControlErrorKind::Internal, "cannot rotate: the request contains no new secrets")
    })
}

/// Starts a rotation to `root`. If that's the current certificate, replaces only the key and cancels any rotation.
fn rotate_root(root_ca: &mut RootCa, root: RootRotation, fresh: &FreshSecrets) -> Result<(), ControlError> {
    // Reject the new root certificate if it was generated to replace a root CA other than the current one. This
    // happens if the manager that generated it hadn't yet learned that the previous rotation was complete.
    if root.replaces != root_ca.digest {
        return Err(out_of_sequence());
    }

    if root.digest == root.replaces {
        root_ca.key = root.key;
        root_ca.rotation = None;
        return Ok(());
    }

    let digest = ca::sha256_of(&root.digest).map(ca::token_digest).unwrap_or_default();
    let worker = token_of(&digest, &fresh.worker_token)?;
    let manager = token_of(&digest, &fresh.manager_token)?;
    root_ca.rotation = Some(RootRotation { join_tokens: JoinTokens { worker, manager }, ..root });
    Ok(())
}

/// Validates the settings of a new swarm, using the same rules as [`super::ControlRequest::UpdateCluster`].
pub fn check_first_spec(spec: &ClusterSpec) -> Result<(), ControlError> {
    check(spec, &ClusterSpec::default())
}

fn check(spec: &ClusterSpec, current: &ClusterSpec) -> Result<(), ControlError> {
    if spec.node_cert_expiry < MIN_CERT_EXPIRY {
        return Err(invalid("minimum certificate expiry time is: 1h0m0s"));
    }
    if spec.heartbeat_period.is_zero() {
        return Err(invalid("heartbeat time period must be larger than zero"));
    }
    if spec.heartbeat_period > MAX_HEARTBEAT {
        return Err(invalid("heartbeat time period cannot be longer than 24h0m0s"));
    }

    if spec.annotations.name != current.annotations.name {
        return Err(invalid("modification of cluster name is not allowed"));
    }
    if spec.raft.heartbeat_tick == 0 || spec.raft.election_tick <= spec.raft.heartbeat_tick {
        return Err(invalid(
            "invalid raft settings: the election tick must be greater than the heartbeat tick, and both \
                            greater than zero",
        ));
    }

    for authority in &spec.external_cas {
        // Reject a non-HTTPS URL now. Docker only detects this mistake later, when it first needs a certificate.
        if !authority.url.starts_with("https://") {
            return Err(invalid(format!("external CA {}: invalid HTTP scheme: it must be https", authority.url)));
        }
    }

    validate::size("cluster spec", spec)
}

/// Builds a join token from a new secret and the current root certificate's digest.
fn token(cluster: &Cluster, secret: &SecretString) -> Result<SecretString, ControlError> {
    let digest = match ca::sha256_of(&cluster.root_ca.digest) {
        Some(digest) => ca::token_digest(digest),
        None => {
            ca::JoinToken::parse(&cluster.root_ca.join_tokens.worker.0)
                .map_err(|_| no_token("the digest of the swarm's root certificate is not known"))?
                .digest
        }
    };
    token_of(&digest, secret)
}

fn token_of(digest: &str, secret: &SecretString) -> Result<SecretString, ControlError> {
    let token = ca::format_token(digest, secret);
    ca::JoinToken::parse(&token.0).map_err(|_| no_token("the root digest or the new secret is malformed"))?;
    Ok(token)
}

fn no_token(reason: &str) -> ControlError {
    ControlError::new(ControlErrorKind::Internal, format!("cannot create a join token: {reason}"))
}

/// Removes nodes from the revocation list if their certificates expired more than `REVOKED_GRACE` ago.
pub(super) fn forget_expired(cluster: &mut Cluster, now: Timestamp) {
    cluster.revoked_nodes.retain(|(_, until)| now <= until.plus(REVOKED_GRACE));
}

pub(super) fn stored(store: &Store) -> Result<&Arc<Cluster>, ControlError> {
    store.cluster().ok_or_else(|| precondition("this swarm has not been initialised"))
}
