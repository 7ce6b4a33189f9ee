//! The control plane, which decides what should run where.
//!
//! This crate is pure and sans-I/O. Time, randomness, messages and disk results are inputs, and messages and disk
//! writes are outputs. Components communicate only through the [`store::Store`] and never import each other. Every
//! change to the store is a [`store::StoreAction`] that goes through the Raft log, so all managers' stores agree at the
//! same index.
//!
//! Every component implements [`component::Component`]: events mark objects as dirty, and `poll_actions` computes
//! changes from the current store. `manager::Manager` drives the components. It polls a component only after that
//! component's last proposal was applied or dropped, so a component always sees its own changes.

pub mod address_pools;
pub mod allocator;
pub mod ca;
mod compat;
pub mod component;
pub mod consensus;
pub mod constraint;
pub mod control_api;
pub mod dispatcher;
mod init_options;
pub mod manager;
pub mod orchestrator;
mod outdated;
pub mod scheduler;
pub mod store;
mod subnet;
pub mod task_template;
