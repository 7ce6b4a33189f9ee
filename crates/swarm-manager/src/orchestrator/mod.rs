//! Creates tasks for services and keeps them in line with each service's spec.
//!
//! There are three components, and each decides from the store alone:
//!
//! - [`ServiceOrchestrator`] creates, replaces and stops tasks. It reconciles each dirty service slot by slot, where a
//!   slot is a replica number or, for global services, a node. It handles scaling (`replicated`, `global`,
//!   `jobs`), terminated tasks and lost nodes (`restart`), and outdated specs (`update`). These form one
//!   component so that a single proposal holds all decisions about a service, and no two of them conflict over a slot.
//! - [`TaskReaper`] deletes tasks that exceed the history limit, or that are marked for removal and have stopped.
//! - [`ConstraintEnforcer`] rejects tasks on nodes that no longer meet their constraints or have their resources.
//!
//! The only state kept between calls that isn't in the store is the progress of running updates, which a new leader
//! reconstructs from the tasks. The scheduler chooses nodes, and the allocator assigns addresses.

mod constraint_enforcer;
mod global;
mod jobs;
mod pass;
mod replicated;
mod restart;
mod services;
mod slot;
mod task_reaper;
mod update;

#[cfg(test)]
mod tests;

pub use constraint_enforcer::ConstraintEnforcer;
pub use services::ServiceOrchestrator;
pub use task_reaper::TaskReaper;
