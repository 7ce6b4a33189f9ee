//! The terminal interface of `swarmlab learn`: a chapter's text and checks in one pane, and a real shell in the other.
//!
//! ```text
//! keys, mouse, watcher --> model (pure) --> effects: type, open a shell, watch a step
//!                                 |
//!                                 v
//! chapter --> page --> prose --> draw <-- emulator <-- shells
//! ```
//!
//! [`workbook`] runs the event loop and its threads. All decisions are made by pure code that is tested without a
//! terminal. The watcher records passed steps in the progress file, as `swarmlab check` does. [`plain`] is a line-based
//! alternative for when a full-screen interface isn't usable.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

mod areas;
mod details;
mod draw;
mod emulator;
mod hidden;
mod key_bytes;
mod keys;
mod layout;
mod model;
mod overlay;
mod page;
mod panel;
mod picture;
pub mod plain;
mod prose;
mod shell;
#[cfg(test)]
mod tests;
mod theme;
mod window;
pub mod workbook;
mod wrap;
