//! The desired state of a node's data plane, and the steps to reach it. This crate is pure: it uses no netlink, clock
//! or files.
//!
//! A [`NetPlan`] is the desired state of a network namespace and [`Observed`] is its actual state. [`diff`] computes
//! the steps between them. [`overlay`] builds the plans for overlay networks, and [`rules`] builds their nftables
//! tables. [`desired`] derives the inputs for both from the managers' assignments and from gossip. [`Ipam`] allocates
//! addresses on a node's local networks.
//!
//! Nothing here reads or changes the kernel. The `overlay-network` crate applies plans on a node, and the simulator
//! applies them to a model.

mod compat;
pub mod desired;
mod desired_overlay;
mod diff;
mod ipam;
mod mac;
pub mod model;
mod namespace;
pub mod overlay;
mod pools;
pub mod rules;

#[allow(deprecated)]
pub use compat::{OverlayWish, wishes};
pub use desired_overlay::{DesiredOverlay, Underlay};
pub use diff::{Step, diff};
pub use ipam::{AddressPool, Ipam, IpamError, Lease};
pub use mac::Mac;
pub use namespace::*;
pub use pools::{SubnetPool, choose_local, choose_subnet};
