//! Runs a swarm node by connecting the sans-I/O control plane and agent to the disk, the network and the clock.
//!
//! - `core` is the event loop, which other crates use through [`core::NodeHandle`].
//! - `storage` persists the Raft log, snapshots and the node's identity.
//! - `ca` issues and verifies certificates.
//! - `transport` implements the protocol on 2377/tcp.
//! - `agent_io` and [`runner`] pass the agent's commands to the task runner.
//! - `networking` configures the data plane from the managers' allocations and from gossip.
//!
//! This crate doesn't create containers or serve the Docker Engine API. `node-daemon` combines those with a node.

pub mod agent_io;
pub mod ca;
pub mod clock;
mod compat;
pub mod core;
pub mod gossip_io;
pub mod networking;
pub mod runner;
pub mod storage;
pub mod transport;
