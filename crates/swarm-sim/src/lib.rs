//! A deterministic simulation of a whole swarm in virtual time.
//!
//! Real managers ([`swarm_manager::manager::Manager`]), agents ([`swarm_agent::Agent`]) and gossip
//! ([`swarm_gossip::Gossip`]) run against a simulated network, disks and containers that fail in realistic ways:
//!
//! - Messages are lost, delayed, duplicated and reordered, and the network is partitioned.
//! - Processes are killed, and machines lose power along with their unsynced writes.
//! - Workers lose their disks, or leave and rejoin. Managers lose their disks and rejoin as new nodes.
//!
//! Meanwhile, clients create, scale, update and remove services, jobs, networks, secrets and configs. They publish
//! ports, attach containers, and drain, promote and demote nodes. In some runs an operator enables autolock
//! (`world::locks`).
//!
//! Gossip carries the networks, addresses and services of each node's tasks. Each host's resulting view
//! ([`swarm_gossip::view`]) is compared with what is actually running (`world::views`). Each host also has a model of
//! its kernel (`data_plane`). The real planning code ([`network_plan`]) must keep that model in line with the host's
//! view, despite crashes and manual changes. Packets are traced through these kernels between all containers.
//!
//! The same seed and commit produce the same run, event for event, so `cargo sim -- --seed N` replays a failure on any
//! machine. The `world::invariants` are checked after every step. Once the faults stop, the swarm must converge to
//! the desired state, and then converge again with one host down.
//!
//! Not modelled: certificate contents other than the issuer, wire encodings (except for gossip, messages are passed as
//! values), what runs inside containers, and real kernel behaviour. The tests in `overlay-network` compare the model
//! with a real kernel.

mod addresses;
mod client;
mod compat;
mod credentials;
mod data_plane;
mod digest;
mod disk;
mod disputes;
mod endpoints;
mod gossip;
mod history;
mod host;
mod linear;
mod network;
mod runtime;
mod scenario;
mod shrink;
mod world;

#[allow(deprecated)]
pub use compat::{Act, Story, Told};
pub use scenario::{Op, Reproducer, Scenario, Violation};
pub use shrink::shrink;
pub use world::{Report, run};
