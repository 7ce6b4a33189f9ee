//! The objects of a swarm as plain data.
//!
//! This crate defines everything that managers agree on and agents act on: nodes, services, tasks, networks, secrets,
//! configs and the cluster itself, along with typed IDs, states and time. Its only behaviour is to keep values valid
//! (states only advance, IDs print as 25 base-36 digits). It does no I/O, and `engine-api` handles conversion to the
//! Docker API's wire format.
//!
//! A `Spec` belongs to the user, and the system never edits it. The system's decisions (desired state, endpoint,
//! assignment) are stored in separate fields, and an agent's observations go in a `Status`.

mod cidr;
mod cluster;
mod dispatch;
mod endpoint;
mod id;
mod logs;
mod membership;
mod network;
mod node;
mod object;
mod resources;
mod secret;
mod service;
mod stall;
mod task;
mod time;

pub use cidr::*;
pub use cluster::*;
pub use dispatch::*;
pub use endpoint::*;
pub use id::*;
pub use logs::*;
pub use membership::*;
pub use network::*;
pub use node::*;
pub use object::*;
pub use resources::*;
pub use secret::*;
pub use service::*;
pub use stall::StallDetector;
pub use task::*;
pub use time::*;
