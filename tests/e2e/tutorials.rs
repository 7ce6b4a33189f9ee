//! Tests what other people's Swarm courses use and the book doesn't.
#![allow(clippy::unwrap_used)]

mod engine;
mod programs;

const TOOLS: &str = "swarmlab/tools:1.0";
