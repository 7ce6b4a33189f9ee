//! The request handlers, with one module per resource.

pub(crate) mod archives;
pub(crate) mod attach;
pub(crate) mod build;
mod container_filter;
pub(crate) mod containers;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod files;
mod filters;
pub(crate) mod images;
pub(crate) mod logs;
mod network_status;
pub(crate) mod networks;
pub(crate) mod nodes;
pub(crate) mod prune;
pub(crate) mod registry;
pub(crate) mod secrets;
pub(crate) mod services;
pub(crate) mod stats;
pub(crate) mod swarm;
pub(crate) mod system;
pub(crate) mod tasks;
pub(crate) mod volumes;
