//! Finds out whether this machine lets a program create a lab's sandbox, and what to do if it doesn't. `swarmlab doctor`,
//! every boot and the tests all ask here, so they agree.
//!
//! This crate is internal to the swarmlab binary and has no stable API.
#![cfg(target_os = "linux")]

mod platform;
mod probe;
mod remedy;

pub use platform::{Kernel, Platform};
pub use probe::{FEATURES, has_writable_cgroups, is_on_overlay, mount_kernel, parse, probe, report};
pub use remedy::{Machine, Remedy};
