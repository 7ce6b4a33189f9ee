//! Root CA rotation. The choice of issuer and intermediate certificate matches that of a real node (see `issuing` and
//! `renewal` in `swarm-node`).

use swarm_manager::ca::SECRET_DIGITS;
use swarm_manager::control_api::{ControlRequest, FreshSecrets, Rotate};
use swarm_types::*;

use crate::credentials::public_key;
use crate::world::World;
use crate::world::error::{InvariantError, SimError};

/// Asks the leader to rotate the root CA.
pub(crate) fn rotate(world: &mut World<'_>) -> Result<(), SimError> {
    let Some(leader) = world.leader() else { return Ok(()) };
    let cluster = world.hosts[leader].manager.as_ref().and_then(|manager| manager.store().cluster());
    let Some(cluster) = cluster.map(|cluster| Cluster::clone(cluster)) else { return Ok(()) };

    world.roots += 1;
    let number = world.roots;
    let certificate = format!("root {number}");
    let root = RootRotation {
        digest: format!("sha256:{number:064x}"),
        public_key: public_key(&certificate),
        replaces: cluster.root_ca.digest.clone(),
        certificate,
        ..RootRotation::default()
    };

    world.trace(&format!(
        "request to host {leader}: rotate the CA to {}, replacing {}",
        root.certificate, cluster.root_ca.certificate
    ));
    let request = ControlRequest::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(ClusterSpec { ca_force_rotate: cluster.spec.ca_force_rotate + 1, ..cluster.spec }),
        rotate: Rotate::default(),
        fresh: Some(secrets_with(root, number)),
    };
    world.on_manager(leader, |manager, now| manager.control(now, &request).map(drop))
}

/// Returns the new secrets that a node would generate for a rotation to `root`. The join token secrets are derived from
/// `number`.
pub(crate) fn secrets_with(root: RootRotation, number: u64) -> FreshSecrets {
    let secret = |role: char| SecretString(format!("{role}{number:0width$}", width = SECRET_DIGITS - 1));
    FreshSecrets { worker_token: secret('w'), manager_token: secret('m'), root: Some(root), ..FreshSecrets::default() }
}

/// Checks that the last rotation has completed on every host.
pub(crate) fn converged(world: &World<'_>, cluster: &Cluster, away: Option<NodeId>) -> Result<(), InvariantError> {
    let root = &cluster.root_ca;
    if away.is_none()
        && let Some(new) = &root.rotation
    {
        return Err(InvariantError::RotationUnfinished { new: new.certificate.clone(), old: root.certificate.clone() });
    }
    let behind = |host: &&crate::host::Host| Some(host.node) != away && host.credentials.trusts != root.certificate;
    match world.hosts.iter().find(behind) {
        Some(host) => Err(InvariantError::WrongTrustRoot {
            addr: host.addr.clone(),
            trusts: host.credentials.trusts.clone(),
            root: root.certificate.clone(),
        }),
        None => Ok(()),
    }
}
