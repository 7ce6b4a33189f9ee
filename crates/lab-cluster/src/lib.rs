//! Starts clusters of nodes and gives access to them: engines, port forwarding, probes and checks of this machine.
//!
//! This crate knows nothing about chapters or steps.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

pub mod background;
pub mod built_in;
pub mod copy;
pub mod editor;
pub mod engine;
pub mod forward;
pub mod home;
pub mod host_command;
pub mod host_http;
pub mod inspect;
pub mod interrupt;
pub mod local_node;
pub mod machine;
pub mod netview;
pub mod outside;
pub mod probe;
pub mod problems;
pub mod speed;
pub mod stand_ins;
pub mod stopwatch;
pub mod trial;
pub mod tunnel;
mod ufw;

pub use container_runtime::is_default_name;
pub use lab_images::IN_PAGE;
