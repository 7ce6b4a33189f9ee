//! Released names that only adapt to the current API. Those that `overlay` exports are in a `compat` module of their
//! own, because re-exporting them from here would form an import cycle.

use crate::model::ModelNamespace;
use crate::overlay::OverlayNetwork;
use crate::{DesiredOverlay, Mac, NetPlan, Observed, Step};

impl OverlayNetwork {
    /// Like [`validate`](Self::validate), but the error is a message for the user.
    pub fn check(&self) -> Result<(), String> {
        self.validate().map_err(|error| error.to_string())
    }
}

impl ModelNamespace {
    /// Executes one step. A step that the kernel would reject returns an error and changes nothing.
    pub fn execute(&mut self, step: &Step) -> Result<(), String> {
        self.execute_step(step).map_err(|error| error.to_string())
    }

    /// Adds this namespace's end of a veth pair. The pair itself is created by another namespace's plan.
    pub fn appear_far_end(&mut self, name: &str, mac: Option<Mac>, mtu: u32) -> Result<(), String> {
        self.add_veth_end(name, mac, mtu).map_err(|error| error.to_string())
    }
}

impl DesiredOverlay {
    /// The former name of `without_missing_veths`.
    #[deprecated(since = "0.2.0", note = "renamed to `without_missing_veths`")]
    pub fn without_missing_cables(&self, plan: NetPlan, observed: &Observed) -> NetPlan {
        self.without_missing_veths(plan, observed)
    }
}

/// The former name of `DesiredOverlay`.
#[deprecated(since = "0.2.0", note = "renamed to `DesiredOverlay`")]
pub type OverlayWish = DesiredOverlay;

/// The former name of `desired`.
#[deprecated(since = "0.2.0", note = "renamed to `desired`")]
pub mod wishes {
    pub use crate::desired::*;
}
