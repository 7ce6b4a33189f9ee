//! A node's agent, which runs the tasks that the managers assign to it and reports their status.
//!
//! This crate is pure and sans-I/O. The daemon feeds an [`Agent`] with time, messages and runtime events, and carries
//! out its outputs. Make the calls in this order:
//!
//! 1. Call [`Agent::new`], then send [`Input::Restored`] once with the tasks that [`Output::Persist`] wrote to disk (an
//!    empty list on the first start).
//! 2. Call [`Agent::handle`] for every input, and [`Agent::tick`] whenever the deadline from [`Agent::poll_timeout`]
//!    passes.
//! 3. After either call, drain [`Agent::poll_output`] until it returns `None`.
//!
//! # Task lifecycle
//!
//! ```text
//! ASSIGNED -> ACCEPTED -> PREPARING -> READY -> STARTING -> RUNNING -> COMPLETE or FAILED
//!                             |                    |           |
//!                          REJECTED              FAILED     SHUTDOWN (on request, from any state)
//! ```
//!
//! A task stays in `READY` for as long as that is its desired state. With a health check, `STARTING` lasts until the
//! container is healthy. When a task is no longer assigned, the agent stops it, removes its container and forgets it.
//! Losing the session stops nothing: tasks keep running and are reconciled with the next session's complete set of
//! assignments.
//!
//! # Out of scope
//!
//! `swarm-node` handles connections, files and containers. The agent doesn't act on certificates or the node's role,
//! and only passes that information on as [`Output::Session`].

mod agent;
mod compat;
mod connection;
mod input;
mod limits;
mod reporter;
mod task_controller;
mod worker;

pub use agent::{Agent, Config};
pub use input::{Input, Output, RuntimeCommand, RuntimeEvent, SessionFacts, StoredTask};
pub use limits::{MAX_ERR_BYTES, MAX_STATUSES_PER_MESSAGE, MAX_TASKS};
