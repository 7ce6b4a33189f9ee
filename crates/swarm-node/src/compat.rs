//! Former names of methods, which released code may still use.

use std::time::Duration;

use swarm_types::SecretBytes;

use crate::ca::{CaError, Root};
use crate::core::NodeHandle;
use crate::storage::SealKey;

impl NodeHandle {
    /// The former name of [`Self::wait_for_leader`].
    #[deprecated(since = "0.2.0", note = "renamed to `wait_for_leader`")]
    pub async fn led(&self, timeout: Duration) {
        self.wait_for_leader(timeout).await;
    }
}

impl Root {
    /// The former name of [`Self::re_sign`].
    #[deprecated(since = "0.2.0", note = "renamed to `re_sign`")]
    pub fn sign_anew(&self, other: &str) -> Result<String, CaError> {
        self.re_sign(other)
    }
}

impl SealKey {
    /// The former name of [`Self::generate`].
    #[deprecated(since = "0.2.0", note = "renamed to `generate`")]
    pub fn draw() -> std::io::Result<SecretBytes> {
        Self::generate()
    }
}
