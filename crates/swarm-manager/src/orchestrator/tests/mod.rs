//! Orchestrator tests, each a small scenario in virtual time. See [`harness`] for the conventions.

mod global;
mod harness;
mod jobs;
mod properties;
mod reaping;
mod replicated;
mod restarts;
mod updates;
