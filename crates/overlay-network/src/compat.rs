//! Released names that only adapt to the current API. Those that `apply` and `dns` export are in a `compat` module of
//! their own, because re-exporting them from here would form an import cycle.

use crate::apply::{NetError, NetNamespace};
use crate::bridge::EndpointRequest;
use crate::inspect::View;
use crate::probe::test_features;

/// Tests each feature. Returns its name and, if it is unsupported, the kernel's error.
pub async fn probe() -> Vec<(&'static str, Result<(), String>)> {
    test_features().into_iter().map(|(name, result)| (name, result.map_err(|error| error.to_string()))).collect()
}

/// The former name of `EndpointRequest`.
#[deprecated(since = "0.2.0", note = "renamed to `EndpointRequest`")]
pub type EndpointWish = EndpointRequest;

/// The former name of `inspect`.
#[deprecated(since = "0.2.0", note = "renamed to `inspect`")]
pub mod look {
    pub use crate::inspect::*;
}

impl NetNamespace {
    /// The former name of `inspect`.
    #[deprecated(since = "0.2.0", note = "renamed to `inspect`")]
    pub async fn look(&self) -> Result<View, NetError> {
        self.inspect().await
    }
}
