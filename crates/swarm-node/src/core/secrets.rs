//! Generates the swarm's secrets with the system's cryptographic random number generator.

use ring::rand::{SecureRandom, SystemRandom};
use swarm_manager::ca::token_secret;
use swarm_manager::control_api::FreshSecrets;
use swarm_types::SecretBytes;

use super::{NodeError, NodeErrorKind};

/// Returns cryptographically secure random bytes, or `None` if the system's generator fails.
pub(super) fn random_bytes<const N: usize>() -> Option<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).is_ok().then_some(bytes)
}

/// Generates new join token secrets and a new unlock key.
pub(super) fn fresh_secrets() -> Result<FreshSecrets, NodeError> {
    let unlock: [u8; 32] = random_bytes().ok_or_else(no_random)?;
    Ok(FreshSecrets {
        worker_token: token_secret(random_bytes().ok_or_else(no_random)?),
        manager_token: token_secret(random_bytes().ok_or_else(no_random)?),
        unlock_key: SecretBytes(unlock.to_vec()),
        root: None,
    })
}

/// Returns the error to report when `random_bytes` fails.
pub(super) fn no_random() -> NodeError {
    NodeError::new(NodeErrorKind::Internal, "the system's random number generator failed")
}
