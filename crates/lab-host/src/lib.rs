//! A hosted class: `swarmlab class open --host` runs every student's lab on the teacher's machine.
//!
//! ```text
//! browsers --HTTPS--> door --Unix sockets--> a seat for each student: `serve`'s workbench, and its sandbox
//!                      |                        ^
//!                      +------- host -----------+  orders and status, once a second
//! ```
//!
//! The `door` checks links, serves the files that all students share, and passes WebSockets and published ports on. The `host` has
//! all state: it starts the [seats](lab_sandbox::seat), keeps the `queue` and the exam's clock, and feeds the live class's
//! [room](classroom::room). What must outlive it is in the `store`. When a student's exam is over, `collect` puts it into the gradebook.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod capacity;
mod collect;
mod door;
pub mod exam;
mod host;
mod links;
pub mod material;
pub mod open;
mod pages;
mod queue;
mod seat_process;
mod store;
mod tls;

pub use collect::visit;
