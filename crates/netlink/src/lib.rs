//! A small netlink client. It covers links, addresses, routes, neighbours and qdiscs ([`route`]), nftables ([`filter`])
//! and connection tracking ([`conntrack`]).
//!
//! Building a [`Request`] and parsing a reply involve no I/O; a [`Socket`] exchanges them with the kernel.
//!
//! The crate implements only what this project needs. Crates that cover all of netlink take longer to compile than the
//! rest of the project combined, and link-only crates such as `rtnetlink` omit nftables or leave it to `nft` or a C
//! library.
//!
//! Constants come from the kernel's `linux/netlink.h` and the headers that each module names.

pub mod attributes;
mod compat;
pub mod conntrack;
pub mod filter;
pub mod route;
mod socket;
mod tap;

pub use attributes::Attributes;
pub use socket::{Error, Family, Message, Request, Socket};
pub use tap::{carry_unfinished, tap, tun};
