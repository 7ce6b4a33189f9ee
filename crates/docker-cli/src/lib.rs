//! A Docker-compatible CLI.
//!
//! [`command::resolve`] finds the command and [`flags`] parses its flags. The command's module under [`commands`]
//! builds requests with [`spec`], sends them with [`client`] and prints the result with [`formatter`].
//!
//! All I/O goes through [`context::Host`], so the same commands can drive an engine in a web page. [`native`] is the
//! Linux host, which provides sockets, the terminal, signals and files.
//!
//! `docker search` and `docker plugin` exist only to report that they are not supported.

pub mod command;
pub mod commands;
mod compat;
pub mod compose;
pub mod context;
pub mod credentials;
pub mod error;
pub mod flags;
pub mod formatter;
#[cfg(not(target_family = "wasm"))]
pub mod native;
pub mod progress;
pub mod spec;

pub use context::client;
#[cfg(not(target_family = "wasm"))]
pub use native::{main, main_observed, print_stack_drift};

/// The environment variable that overrides how long tasks must run, in milliseconds, before `docker service create`
/// considers them stable. Docker has no such variable.
///
/// swarmlab sets this variable to save time when it runs the solutions to exercises automatically. With hundreds of
/// solutions, the default wait of five seconds would add up. A shorter wait is safe, because the exercises have their
/// own checks that the tasks keep running.
pub const MONITOR: &str = "SWARMLAB_MONITOR_MS";
