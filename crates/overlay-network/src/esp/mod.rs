//! Encrypted overlay networks. VXLAN traffic between nodes travels in ESP packets (RFC 4303, IP protocol 50), encrypted
//! with AES-GCM (RFC 4106).
//!
//! Docker Engine uses the kernel's ESP implementation. Many kernels don't include it, and loading it requires root, so
//! we implement ESP on a thread in the daemon.
//!
//! - `packet` is the packet format, and `associations` manages the keys. Neither does I/O.
//! - `tunnel` sets up the network namespace that encrypted networks send into.
//! - `worker` is the thread that moves packets between that namespace and the node's network.
//! - `segments` splits and coalesces large TCP packets, and `batch` sends and receives many packets per system call.
//!   Together they keep the per-packet cost low.

mod associations;
mod batch;
mod datagram;
mod packet;
mod segments;
mod tunnel;
mod worker;

pub(crate) use tunnel::EspTunnel;
pub use tunnel::{PIN, can_encrypt};
