//! Tests of the nftables rules with real packets. They work as root and as an unprivileged user, because each test
//! re-executes itself in new user, network and mount namespaces.
#![allow(clippy::unwrap_used)]

mod balancing;
mod differences;
mod faults;
mod isolation;
mod listing;
mod namespaces;
mod node;
mod overlay;
mod publishing;
use crate::reexec;
mod speed;
