//! Runs the steps of a lab on a cluster and checks them. It finds chapters and labs, executes commands, runs students'
//! answers for grading and writes reports. The mdBook preprocessor is here too, so that the book shows the same steps
//! that are run.
//!
//! This crate knows nothing about a learner's progress.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod answer;
pub mod assignment;
pub mod book;
mod compat;
pub mod content;
pub mod digest;
pub mod error;
pub mod executor;
pub mod fixtures;
pub mod folder;
pub mod incidents;
pub mod listener;
pub mod live;
pub mod outline;
pub mod output;
pub mod paths;
pub mod preprocessor;
pub mod recordings;
pub mod released;
pub mod replay;
pub mod report;
pub mod samples;
mod say;
pub mod states;
pub mod steps;
pub mod tasks;
pub mod text;
pub mod worker_pool;
