//! Firewall rules for a namespace, and the nftables tables that implement them. Loading a table into the kernel is done
//! elsewhere.
//!
//! There are two levels, both plain data. [`OverlayRules`] and similar types describe the intent. They compile to a
//! [`table::Table`], whose text form matches the output of `nft list table`.

mod faults;
mod model;
mod node;
mod overlay_table;
pub mod table;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod text;

pub use faults::{TABLE as FAULT_TABLE, table as fault_table};
pub use model::*;
pub use node::{TABLE as NODE_TABLE, settings as node_settings, table as node_table};
pub use overlay_table::{TABLE as OVERLAY_TABLE, table as overlay_table};
