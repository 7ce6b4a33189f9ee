//! `swarmlab learn`: a chapter as a workbook in one terminal. Text and checks on one side, a real shell on the other.
//!
//! ```text
//!  keys, mouse --> model (pure) --> deeds: type, open a shell, look at a step
//!  shells, watcher  --> news ----^        |
//!  chapter --> page --> prose (pure) --> draw <-- emulator
//! ```
//!
//! [`workbook`] holds the threads together. Everything that decides is pure and tested without a terminal; what the
//! watcher finds true stands in the progress file, as for `swarmlab check`. Without a terminal that can be drawn on,
//! [`plain`] says the same in lines.

mod areas;
mod draw;
mod emulator;
mod key_bytes;
mod keys;
mod model;
mod overlay;
mod page;
mod panel;
pub mod plain;
mod prose;
mod shell;
#[cfg(test)]
mod tests;
mod theme;
mod window;
pub mod workbook;
mod wrap;
