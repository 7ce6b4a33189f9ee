//! The teacher's tools: the grader, and the server for a live class. The rules for both are in the `classroom` crate.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod assignment;
pub mod freeze;
pub mod grader;
pub mod live_class;
pub mod scaffold;
