//! Converts flags to Engine API request bodies. This module does no I/O: callers pass in file contents and the IDs of
//! networks, secrets and configs.
//!
//! Specs are built and edited as JSON rather than as typed structs. `service update` reads a spec, changes a few fields
//! and sends the spec back, and a typed struct would lose any fields that this crate doesn't know about.

pub mod addresses;
pub mod authority;
pub mod container_flags;
pub mod create;
mod health;
pub mod json;
pub mod kinds;
pub(crate) mod mount;
mod network_request;
pub mod networks;
pub mod new_network;
pub mod ports;
pub mod run;
pub mod service_flags;
pub mod update;
pub mod values;
