//! Load balancing, published ports, network isolation and fault injection, implemented with nftables.
//!
//! We own three tables and never touch any others: `swarmlab` in an overlay's namespace ([`OverlayRules`]), `swarmlab`
//! in the node's namespace ([`NodeRules`]), and `swarmlab-fault` in the node's namespace ([`FaultRule`]). The DNS
//! server adds a table of its own to each container. A lab's node also starts with iptables' `DOCKER-USER` chain, which is the user's to fill.
//!
//! In our measurements, load balancing costs 2 microseconds of CPU time per packet. Half of that time goes to conntrack
//! and NAT, and half to routing the packet through the namespace instead of bridging it. The rules themselves only see
//! a connection's first packet and add no measurable cost. Replacing 100 services with ten backends each takes 5 ms in
//! the kernel.
//!
//! `network-plan` defines the rules and their tables. This module loads the tables into the kernel and reads them back.

pub(crate) mod conntrack;
mod docker_user;
mod kernel;
pub(crate) mod lower;
pub(crate) mod raise;
pub(crate) mod support;

pub use network_plan::rules::*;
pub use support::IMITATE_MISSING;
