//! Starts clusters of nodes and gives access to them: engines, port forwarding, probes and checks of this machine.
//!
//! This crate knows nothing about chapters or steps.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

pub mod absent;
pub mod background;
pub mod copy;
pub mod editor;
pub mod engine;
pub mod forward;
pub mod host_command;
pub mod host_http;
pub mod interrupt;
pub mod local_node;
pub mod machine;
pub mod netview;
mod platform;
pub mod probe;
pub mod speed;
pub mod trial;
pub mod tunnel;

pub use container_runtime::is_default_name;

/// Whether this build is for the online book's emulated machine. Every reader downloads that build, so it has neither a
/// book of its own nor the commands for teachers and authors.
pub const IN_PAGE: bool = option_env!("SWARMLAB_IN_PAGE").is_some();
